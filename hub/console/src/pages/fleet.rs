//! The Fleet page: totals, the heat map, what awaits approval, the most frequent errors and the rollouts in progress.

use maud::{Markup, html};
use proto_wire::status::{
    Bundle, ErrorCount, GetSummaryRequest, GetSummaryResponse, HoldKind, ListBundlesRequest, ListRolloutsRequest,
    ResourceKind, Rollout, RolloutState, SourceDetails,
};

use super::{Grouping, UNGROUPED, filter, mark_field, no_clusters};
use crate::client::{ALL, Client, Commits, Result};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::map::Map;
use crate::view::{self, Tone, count, icon, state};

/// Entries of a card at the side. Its link leads to the rest.
const ENTRIES_SHOWN: usize = 6;

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    page.title = "Fleet".into();
    let filter = filter(at);
    page.follow(filter.clone(), &[ResourceKind::Cluster, ResourceKind::Rollout]);
    let (bundles, selector) = (filter.bundles.clone(), filter.selector.clone());
    let loaded = tokio::try_join!(
        client.list_rollouts(ListRolloutsRequest { bundles, selector, page_size: ALL, ..<_>::default() }),
        Grouping::load(client, at, &filter),
        client.get_summary(GetSummaryRequest { filter: Some(filter.clone()), ..<_>::default() }),
        client.list_bundles(ListBundlesRequest { page_size: ALL, ..<_>::default() }),
        client.sources(),
    );
    let (rollouts, grouping, summary, bundles, sources) = loaded.inspect_err(|_| {
        // A selector is invalid while it is being typed, and the form must not move or lose a value then.
        let grouping = view::select_field("by", "Group by", at.get("by"), &[("", "Automatic"), (UNGROUPED, "Nothing")]);
        page.add(Slot::Top, "header", view::header("Fleet", "", filters(at, &[], grouping)));
    })?;
    let bundle_count = rollouts.total_size.unsigned_abs();
    let (rollouts, bundles, sources) = (rollouts.rollouts, bundles.bundles, sources.sources);
    let commits = client.commits(rollouts.iter().map(|one| (&*one.bundle, one.change_commit())).collect()).await?;
    let total = summary.total.clone().unwrap_or_default();
    let sizes = [(total.clusters, "cluster"), (bundle_count, "bundle"), (total.deployments, "deployment")];
    let sizes = sizes.map(|(number, noun)| count(number, noun)).join(" · ");
    page.add(Slot::Top, "header", view::header("Fleet", sizes, filters(at, &bundles, grouping.field())));
    page.add(Slot::Top, "warnings", warnings(&summary));
    page.add(Slot::Top, "frozen", super::freezes::notices(client).await?);

    let list = Location::of("clusters", "").keeping(at, &["selector", "bundle", "only"]);
    let map = Map::new(grouping.map.groups, &grouping.key, list.clone());
    page.add(Slot::Top, "totals", map.totals());
    let title = if grouping.key.is_empty() { "Clusters".into() } else { format!("Clusters by {}", grouping.key) };
    let content = if map.total() > 0 { map.groups() } else { no_clusters(list.parameters().next().is_some()) };
    page.add(Slot::Main, "map", view::card(&title, html! { a href=(list) { "List" } }, content));
    page.add(Slot::Main, "map-names", map.names());
    page.add(Slot::Side, "approvals", approvals(&rollouts, &bundles, &sources, &commits));
    page.add(Slot::Side, "errors", errors(&summary, &list.with("only", "")));
    page.has_countdown = rollouts.iter().any(|rollout| rollout.failing.is_some());
    page.add(Slot::Side, "rollouts", unfinished(&rollouts, &commits));
    page.layout = "side-first";
    Ok(())
}

fn filters(at: &Location, bundles: &[Bundle], grouping: Markup) -> Markup {
    let mut options: Vec<(&str, &str)> = bundles.iter().map(|bundle| (&*bundle.name, &*bundle.name)).collect();
    options.sort_unstable();
    options.insert(0, ("", "All"));
    let fields = html! {
        (view::text_field(at, "selector", "Label selector", "region=eu,tier!=dev"))
        (view::select_field("bundle", "Bundle", at.get("bundle"), &options))
        (mark_field(at))
        (grouping)
    };
    view::filters(at, &[], fields)
}

fn warnings(summary: &GetSummaryResponse) -> Markup {
    let broken = summary.sources.iter().filter(|source| source.defects > 0 || !source.error.is_empty());
    let broken: Vec<_> = broken.collect();
    html! {
        @if summary.recovering {
            (view::notice(Tone::Bad, "The hub is in recovery mode and deploys nothing", html! {
                a href="/hub" { "See the hub" }
            }))
        }
        @if !broken.is_empty() {
            (view::notice(Tone::Wait, &format!("Problems in {}", count(broken.len(), "source")), html! {
                @for source in broken.iter().take(ENTRIES_SHOWN) {
                    a href={ "/sources#source-" (source.name) } { (source.name) }
                    @if source.error.is_empty() { " has " (count(source.defects, "error")) " in its files. " }
                    @else { " cannot be fetched. " }
                }
            }))
        }
    }
}

fn approvals(rollouts: &[Rollout], bundles: &[Bundle], sources: &[SourceDetails], commits: &Commits) -> Markup {
    let waves: Vec<_> = rollouts.iter().filter(|one| one.state() == RolloutState::AwaitingApproval).collect();
    let guarded = |bundle: &Bundle| {
        let hold = bundle.counts.as_ref()?.holds.iter().find(|hold| hold.kind() == HoldKind::Guard)?;
        rollouts.iter().any(|one| one.bundle == bundle.name).then(|| (bundle.name.clone(), hold.deployments))
    };
    let deletions: Vec<_> = bundles.iter().filter_map(guarded).collect();
    let rewinds: Vec<_> = sources.iter().filter(|source| !source.rewind_commit.is_empty()).collect();
    let total = waves.len() + deletions.len() + rewinds.len();
    let entry = |name: &str, link: String, details: Markup| {
        html! {
            li data-key=(link) {
                span.wait { (icon("waiting")) }
                div { strong.name { (name) } (details) }
                a.button href=(link) { "Review" span.visually-hidden { " " (name) } }
            }
        }
    };
    let content = html! {
        @if total == 0 { (view::empty("Nothing to approve", "A wave with `approval: required` waits here.")) } @else {
            ul.entries {
                @for one in waves {
                    (entry(&one.bundle, Location::of("rollouts", &one.bundle).to_string(), html! {
                        p { "Wave " strong { (one.wave) } } p { (view::commit_of(&one.bundle, one.change_commit(), commits)) }
                    }))
                }
                @for (bundle, clusters) in deletions {
                    (entry(&bundle, format!("{}#deletions", Location::of("bundles", &bundle)), html! {
                        p { "Deletions in " (count(clusters, "cluster")) }
                    }))
                }
                @for one in rewinds {
                    (entry(&one.name, format!("/sources#source-{}", one.name), html! { p { "Rewritten history" } }))
                }
            }
        }
    };
    view::card("Awaiting approval", html! { @if total > 0 { (total) } }, content)
}

fn errors(summary: &GetSummaryResponse, list: &Location) -> Markup {
    let error = |error: &ErrorCount| {
        html! {
            details.fold data-key={ (error.bundle) (error.message) } {
                summary {
                    span.stack {
                        span { strong.name { (error.bundle) } span.pill { (count(error.clusters, "cluster")) } }
                        span.clamp { (view::message(&error.message)) }
                        @if let Some(hint) = &error.hint { span.muted { (hint.message) } }
                    }
                }
                p.object {
                    "In " (view::some_clusters(&error.example_clusters, error.clusters)) ". "
                    a href=(list.clone().with("bundle", &error.bundle)) { "All clusters of this bundle" }
                }
            }
        }
    };
    let (first, rest) = summary.errors.split_at(ENTRIES_SHOWN.min(summary.errors.len()));
    let content = html! {
        @if first.is_empty() { (view::empty("No errors reported", "")) }
        @for one in first { (error(one)) }
        @if !rest.is_empty() {
            details.fold data-key="more" {
                summary { (count(rest.len() + summary.errors_omitted as usize, "more error")) }
                @for one in rest { (error(one)) }
                @if summary.errors_omitted > 0 { p.more { "Narrow the filter to see the rest." } }
            }
        }
    };
    view::card("Top errors", "", content)
}

fn unfinished(rollouts: &[Rollout], commits: &Commits) -> Markup {
    let is_unfinished = |one: &&Rollout| !matches!(one.state(), RolloutState::Succeeded | RolloutState::Incomplete);
    let shown: Vec<_> = rollouts.iter().filter(is_unfinished).take(ENTRIES_SHOWN).collect();
    let content = html! {
        @if shown.is_empty() { (view::empty("No rollout in progress", "Commit a change to a bundle to start one.")) } @else {
            ul.entries {
                @for one in shown {
                    li data-key=(one.bundle) { div {
                        p.spread { (view::bundle_link("rollouts", &one.bundle)) (state::current_rollout(one.state(), one.failing.as_ref())) }
                        (view::rollout_progress(one))
                        @if let Some(failing) = &one.failing { p { (view::message(&failing.message)) } }
                            @else if let Some(headline) = one.headline() { p { (view::message(&view::cause(headline))) } }
                        @if !one.failed_commit().is_empty() && one.failed_commit() == one.change_commit() {
                            p { (view::commit_of(&one.bundle, one.change_commit(), commits)) }
                            (view::author_of(&one.bundle, one.change_commit(), commits))
                        }
                    } }
                }
            }
        }
    };
    view::card("Rollouts", html! { a href="/rollouts" { "All rollouts" } }, content)
}

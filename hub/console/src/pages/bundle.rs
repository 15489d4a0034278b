//! The Bundle page: blocked deletions, which commit runs where, the history of releases, and each cluster's state.

use maud::{Markup, html};
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{
    Counts, Filter, GetSummaryRequest, HoldKind, ListBundleDeploymentsRequest, PastRollout, RolloutPhase, RolloutState,
};

use super::bundle_header::Overview;
use super::{Grouping, live_fields};
use crate::actions::{Action, deletions};
use crate::client::{Client, ROWS, Result, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, count, map, number, state};

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location, bundle: &str) -> Result<()> {
    let overview = Overview::start(page, client, at, bundle).await?;
    let at = &at.clone().with("done", "");
    if at.get("tab") == live_fields::TAB {
        return Box::pin(live_fields::fill(page, client, at, &overview.rollout.bundle)).await;
    }
    if overview.held_by(HoldKind::Guard) > 0 {
        let blocked = deletions::load(client, bundle).await?;
        let link = Action::ApproveDeletions.link(&overview.rollout).with("goal", &blocked.digest);
        let button = overview.button(Action::ApproveDeletions, Action::ApproveDeletions.label(), &link);
        page.add(Slot::Top, "deletions", view::card("Blocked deletions", button, blocked.list()));
    }
    page.add(Slot::Main, "commits", commits_by_group(client, at, &overview).await?);
    page.add(Slot::Side, "history", history(&overview));
    page.add(Slot::Main, "deployments", deployments(client, at, &overview).await?);
    Ok(())
}

async fn commits_by_group(client: &Client, at: &Location, overview: &Overview) -> Result<Markup> {
    let bundle = &overview.rollout.bundle;
    let grouping = Grouping::load(client, at, &of_bundle(bundle)).await?;
    let group_by = (!grouping.key.is_empty()).then(|| GroupBy::ByLabel(grouping.key.clone()));
    let request = GetSummaryRequest { filter: Some(of_bundle(bundle)), group_by, page_size: ROWS, ..<_>::default() };
    let mut found = client.get_summary(request).await?;
    found.groups.sort_by(|one, other| one.name.cmp(&other.name));
    let row = |name: Markup, counts: &Counts| {
        html! {
            tr {
                th scope="row" { (name) }
                td { (view::bundle_progress(counts)) }
                td {
                    @for one in &counts.commits {
                        p.row {
                            (view::commit(&one.commit, &overview.commits))
                            span.pill { (count(one.deployments, "cluster")) }
                        }
                    }
                    @if counts.commits.is_empty() { span.muted { "Not deployed yet" } }
                }
            }
        }
    };
    let rows = html! {
        (row(html! { "All clusters" }, &overview.counts))
        @for (name, counts) in found.groups.iter().filter_map(|group| Some((&group.name, group.counts.as_ref()?))) {
            @let link = map::narrowed(&at.without_query().keeping(at, &["by"]), &grouping.key, name);
            (row(html! {
                a.name href={ (link) "#deployments" } { @if name.is_empty() { "No " (grouping.key) } @else { (name) } }
            }, counts))
        }
    };
    let content = html! {
        (view::table(&["Group", "Healthy clusters", "Commits"], rows))
        @if !found.next_page_token.is_empty() { p.more { "Only the " (ROWS) " worst groups are shown." } }
    };
    Ok(view::card("Which commit runs where", view::filters(at, &["selector", "hold"], grouping.field()), content))
}

async fn deployments(client: &Client, at: &Location, overview: &Overview) -> Result<Markup> {
    let holds = at.get("hold").parse().into_iter().collect();
    let filter = Filter { selector: at.get("selector").into(), holds, ..of_bundle(&overview.rollout.bundle) };
    let request = ListBundleDeploymentsRequest {
        filter: Some(filter),
        page_size: ROWS,
        page_token: at.get("page").into(),
        ..<_>::default()
    };
    let found = client.list_bundle_deployments(request).await?;
    let rows = html! {
        @for (at, one) in found.deployments.iter().enumerate() {
            @let same = found.deployments.iter().take(at).find(|earlier| earlier.headline() == one.headline());
            tr data-key=(one.cluster) {
                th scope="row" { (view::cluster_link(&one.cluster)) }
                td { (state::deployment(one)) }
                td { (view::commit_id(&one.commit)) }
                td.text {
                    @if let Some(first) = same.filter(|_| one.headline().is_some_and(|headline| !headline.details.is_empty())) {
                        span.muted { "As in " (first.cluster) }
                    } @else { (view::headline(one.headline())) }
                }
            }
        }
    };
    let content = html! {
        @if found.deployments.is_empty() { (view::empty("No cluster matches", "Check the filters and the bundle's `targets`.")) }
        @else { (view::table(&["Cluster", "State", "Commit", "Details"], rows)) }
        (view::pager(at, &found.next_page_token))
    };
    let hold = at.get("hold").parse::<i32>().ok().and_then(|kind| HoldKind::try_from(kind).ok()).map(state::hold);
    let filtered = html! {
        @if hold.is_some() || !at.get("selector").is_empty() {
            (hold.unwrap_or_default()) " " (at.get("selector")) " · "
            a href=(at.without_query().keeping(at, &["by"])) { "Clear the filter" }
        } @else { "Worst first" }
    };
    Ok(view::card(&count(found.total_size, "cluster"), filtered, content))
}

fn history(overview: &Overview) -> Markup {
    let rollout = &overview.rollout;
    let current = rollout.history.iter().chain(&rollout.record).next_back();
    let entry = |past: &PastRollout, is_current: bool| {
        let target =
            |past: &PastRollout| if past.revision.is_empty() { past.release.clone() } else { past.revision.clone() };
        let is_restored = past.is_rollback && past.phase() == RolloutPhase::Done && past.not_rolled_back == 0;
        let mut all = rollout.history.iter().chain(&rollout.record);
        let rollback = all.find(|next| next.is_rollback && next.number == past.undone_by);
        let badge = match rollback {
            Some(rollback) if rollback.not_rolled_back == 0 => state::rollout(RolloutState::RolledBack),
            _ if is_restored => state::restored(),
            _ => state::past_rollout(past.phase()),
        };
        let is_bad = rollback.is_some() || matches!(past.phase(), RolloutPhase::Failed | RolloutPhase::Aborted);
        let can_return = !is_bad
            && !target(past).is_empty()
            && current.is_some_and(|current| target(past) != target(current))
            && Action::RollBack.applies_to(rollout);
        html! {
            li { div {
                p.spread { (view::commit(&past.commit, &overview.commits)) (badge) }
                p.muted {
                    @if is_current { strong { "Current" } " · " }
                    @if past.is_rollback { "Rollback · " }
                    (count(past.updated_clusters, "cluster"))
                    @if past.start_time.is_some() { " · " (view::timestamp(past.start_time.as_ref())) }
                    @if past.not_rolled_back > 0 { " · " (number(past.not_rolled_back)) " not rolled back" }
                    @if !past.failed.is_empty() {
                        " · " (number(past.failed.len() as u64 + u64::from(past.failed_omitted))) " failed"
                    }
                }
                @if let Some(by) = past.stopped_by.as_ref().or(past.requested_by.as_ref()) { p.muted { (view::attribution(by)) } }
                @if can_return && overview.may_operate {
                    p { a href=(Action::RollBack.link(rollout).with("release", &target(past))) {
                        "Roll back to " (view::short(&past.commit))
                    } }
                }
            } }
        }
    };
    let content = html! {
        @if rollout.record.is_none() && rollout.history.is_empty() { (view::empty("No releases yet", "Commit a change to the bundle to start one.")) } @else {
            ol.entries {
                @let started = rollout.history.iter().chain(&rollout.record).rev();
                @for (at, past) in started.enumerate() { (entry(past, at == 0)) }
            }
        }
    };
    view::card("History", "", content)
}

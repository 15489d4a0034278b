//! The Rollout page: the waves, the clusters that fail or wait, and what the rollout changes.

use maud::{Markup, html};
use proto_wire::status::{
    ClusterIssue, EarlierRollout, ErrorCount, Filter, Hold, HoldKind, ListBundleDeploymentsRequest,
    ListClustersRequest, ListEventsRequest, RolloutDetails, RolloutState,
};
use proto_wire::{millis, unix_millis};

use super::bundle_header::Overview;
use super::pipeline;
use crate::actions::{self, Action};
use crate::client::{ALL, Client, Result, names, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::state::{self, badge};
use crate::view::{self, Tone, changes, count, events};

/// The clusters that wait for one kind of reason.
struct Waiting {
    clusters: u32,
    /// The one whose hold ends first, and its hold.
    example: (String, Hold),
}

pub(crate) async fn fill(page: &mut Page, client: &Client, at: &Location, bundle: &str) -> Result<()> {
    let overview = Overview::start(page, client, at, bundle).await?;
    let (waiting, events) = tokio::try_join!(
        waiting(client, &overview),
        client.list_events(ListEventsRequest { bundles: names(bundle), page_size: 8, ..<_>::default() }),
    )?;
    let window = waiting.iter().map(|one| &one.example.1).find(|hold| hold.kind() == HoldKind::Window);
    let grace = offline_grace(client, &overview.rollout, &waiting).await?;
    page.has_countdown = overview.rollout.failing.is_some() || grace.is_some();
    page.add(Slot::Top, "notices", notices(&overview));
    page.add(Slot::Top, "grace", grace.unwrap_or_default());
    if let Some(frozen) = waiting.iter().find(|one| one.example.1.kind() == HoldKind::Frozen) {
        let notice = super::freezes::of_rollout(client, &overview.rollout, frozen.clusters, &frozen.example.1).await?;
        page.add(Slot::Top, "frozen", notice);
    }
    page.add(Slot::Top, "waves", pipeline::waves(&overview, window.and_then(|hold| hold.end_time.as_ref())));
    page.add(Slot::Main, "not-rolled-back", not_rolled_back(&overview.rollout));
    page.add(Slot::Main, "hints", hints(&overview));
    page.add(Slot::Main, "issues", issues(&overview.rollout, overview.may_operate));
    let found = actions::changes(client, &overview.rollout).await?;
    page.add(Slot::Main, "changes", changes::changes("What changes", &found));
    page.add(Slot::Side, "waiting", waiting_card(&overview.rollout, &waiting));
    let all = Location::of("audit", "").with("bundle", bundle).with("kind", "all");
    page.add(Slot::Side, "events", events::activity("Activity", &events.events, &all));
    Ok(())
}

/// Counts down the time that a cluster has to reconnect.
async fn offline_grace(client: &Client, rollout: &RolloutDetails, waiting: &[Waiting]) -> Result<Option<Markup>> {
    if rollout.state() != RolloutState::Running || waiting.iter().all(|one| one.example.1.kind() != HoldKind::Offline) {
        return Ok(None);
    }
    let filter = Filter { holds: vec![HoldKind::Offline.into()], ..of_bundle(&rollout.bundle) };
    let found =
        client.list_clusters(ListClustersRequest { filter: Some(filter), page_size: ALL, ..<_>::default() }).await?;
    let last_seen = found.clusters.iter().map(|cluster| (millis(cluster.last_seen_time), &cluster.name));
    let Some((seen, cluster)) = last_seen.max() else { return Ok(None) };
    let end = seen + crate::limits::CONSOLE_SILENCE_GRACE_SECS * 1_000;
    let text = html! { "The rollout treats it as offline " (view::time(end)) ", unless it reconnects." };
    Ok((end > view::now_millis()).then(|| view::notice(Tone::Wait, &format!("{cluster} has disconnected"), text)))
}

fn hints(overview: &Overview) -> Markup {
    let hints: Vec<_> = overview.errors.iter().filter_map(|error| Some((error, error.hint.as_ref()?))).collect();
    if hints.is_empty() {
        return html! {};
    }
    let is_shown =
        |error: &ErrorCount| overview.rollout.headline().is_some_and(|headline| headline.cause == error.cause);
    let content = html! {
        ul.entries {
            @for (error, hint) in hints {
                li { div {
                    p { strong { (hint.message) } }
                    @if !is_shown(error) { p.muted { (view::message(&error.message)) } }
                } }
            }
        }
    };
    view::card("Shared by failing clusters", "", content)
}

fn notices(overview: &Overview) -> Markup {
    let rollout = &overview.rollout;
    let badge = state::rollout(rollout.state());
    let is_stopped =
        !matches!(rollout.state(), RolloutState::Running | RolloutState::AwaitingApproval | RolloutState::Succeeded);
    let guarded = overview.held_by(HoldKind::Guard);
    let is_only_guarded = guarded > 0 && rollout.state() == RolloutState::Blocked && !rollout.blocked_by_defect;
    // An automatic rollback has the failure as its reason.
    let is_manual = rollout.is_rollback && rollout.record.as_ref().is_some_and(|own| own.requested_by.is_some());
    let failure = rollout.history.last().filter(|_| is_manual).and_then(|undone| undone.failed.first());
    html! {
        @if rollout.failing.is_some() {
            (cause_notice(rollout, Tone::Bad, state::FAILING.name))
        }
        @if guarded > 0 {
            (view::notice(Tone::Wait, &format!("The deletion guard is blocking {}", count(guarded, "cluster")), html! {
                a href={ (Location::of("bundles", &rollout.bundle)) "#deletions" } { "Review the deletions" }
            }))
        }
        @if is_stopped && !is_only_guarded && rollout.failing.is_none() { (cause_notice(rollout, badge.tone, badge.name)) }
        // The header has the commit, unless that is the one to which a rollback returns.
        @if !rollout.failed_commit().is_empty() && rollout.failed_commit() != rollout.change_commit() {
            (view::notice(Tone::Off, "The commit that failed", view::commit_in_full(rollout.failed_commit(), &overview.commits)))
        }
        @if let Some(failure) = failure {
            (view::notice(Tone::Off, &format!("The previous rollout failed in {}", failure.cluster), view::message(&failure.message)))
        }
        @for note in &rollout.notes { (view::notice(Tone::Off, "Note", view::message(note))) }
        @if rollout.unrendered_clusters > 0 {
            (view::notice(Tone::Wait, "Rendering", html! {
                "Generated values are ready for " (view::number(rollout.clusters.saturating_sub(rollout.unrendered_clusters)))
                " of " (count(rollout.clusters, "cluster")) ". The others keep what they run."
            }))
        }
        @if !rollout.awaited_clusters.is_empty() {
            (view::notice(Tone::Wait, "The wave waits for clusters that are gone, offline, suspended, not joined or without evidence", html! {
                span.links { @for cluster in &rollout.awaited_clusters {
                    @if overview.may_operate {
                        a href=(Action::Skip.link(rollout).with("cluster", cluster)) { "Skip " (cluster) }
                    } @else { (view::cluster_link(cluster)) }
                } }
            }))
        }
        @if overview.held_by(HoldKind::Promotion) > 0 {
            (view::notice(Tone::Off, "Git has changes that are not promoted to this stage", html! {
                a href=(Location::of("stages", "").with("bundle", &rollout.bundle)) { "See the stages" }
            }))
        }
        @if rollout.impaired {
            (view::notice(Tone::Wait, "No new updates are starting", html! {
                "Many clusters stopped reporting at once, and the hub may be the cause. If it is healthy, resume."
            }))
        }
        @if let Some(by) = &rollout.expedited_by {
            (view::notice(Tone::Busy, "Soak times, windows and budgets are ignored", html! {
                "Expedited " (view::attribution(by))
            }))
        }
        @if rollout.has_queued && rollout.state() == RolloutState::Running {
            (view::notice(Tone::Busy, "The wave finishes an earlier release first", html! {
                @if Action::Supersede.applies_to(rollout) { a href=(Action::Supersede.link(rollout)) { "Start it now" } }
            }))
        }
        @for earlier in rollout.earlier.iter().filter(|earlier| !earlier.replaced) { (earlier_notice(overview, earlier)) }
    }
}

/// An older release in a later wave.
fn earlier_notice(overview: &Overview, earlier: &EarlierRollout) -> Markup {
    let badge = state::rollout(earlier.state());
    let title = format!("Earlier commit {}: {}", view::short(&earlier.commit), badge.name.to_lowercase());
    let link = Action::Approve.link(&overview.rollout).with("goal", &view::hex(&earlier.goal));
    let text = html! {
        (view::message(&earlier.message))
        @if overview.may_operate && earlier.state() == RolloutState::AwaitingApproval {
            " " a href=(link.with("wave", &earlier.wave_index.to_string())) { "Review and approve it" }
        }
    };
    view::notice(badge.tone, &title, text)
}

/// A cause in some clusters is the title, because the header has the state.
fn cause_notice(rollout: &RolloutDetails, tone: Tone, state: &str) -> Markup {
    match rollout.headline().filter(|headline| !headline.place.is_empty()) {
        Some(headline) => view::notice(Tone::Bad, &view::cause(headline), view::message(&headline.details)),
        None => view::notice(tone, state, view::message(rollout.reason())),
    }
}

fn not_rolled_back(rollout: &RolloutDetails) -> Markup {
    let rows = html! {
        @for one in &rollout.not_rolled_back {
            tr data-key=(one.cluster) {
                th scope="row" { (view::cluster_link(&one.cluster)) }
                td.text { (view::message(&one.message)) }
            }
        }
    };
    let content = html! {
        (view::table(&["Cluster", "Reason"], rows))
        @if rollout.not_rolled_back_omitted > 0 { p.more { (count(rollout.not_rolled_back_omitted, "more cluster")) } }
    };
    html! { @if !rollout.not_rolled_back.is_empty() { (view::card("Not rolled back", "", content)) } }
}

fn issues(rollout: &RolloutDetails, may_operate: bool) -> Markup {
    let mut all: Vec<(&str, &ClusterIssue)> =
        rollout.waves.iter().flat_map(|wave| wave.issues.iter().map(|one| (&*wave.title, one))).collect();
    all.sort_by_key(|(_, one)| (!one.failed, !one.failing));
    let shown = all.len().min(crate::limits::CONSOLE_ROWS_MAX);
    let more =
        rollout.waves.iter().map(|wave| u64::from(wave.issues_omitted)).sum::<u64>() + (all.len() - shown) as u64;
    let rows = html! {
        @for (at, (wave, one)) in all.iter().take(shown).enumerate() {
            @let same = all.iter().take(at).find(|(_, earlier)| (one.failed || one.failing) && earlier.message == one.message);
            tr data-key=(one.cluster) {
                th scope="row" { (view::cluster_link(&one.cluster)) }
                td {
                    @if one.recovered { (badge(Tone::Good, "healthy", "Recovered")) }
                    @else if one.failed { (badge(Tone::Bad, "failing", "Failed")) }
                    @else if one.failing { (state::FAILING) }
                    @else if one.awaited { (badge(Tone::Off, "offline", "Waiting")) }
                    @else if one.held { (badge(Tone::Off, "offline", "Held")) }
                    @else if one.pulling { (badge(Tone::Busy, "progressing", "Pulling images")) }
                    @else { (badge(Tone::Busy, "progressing", "Updating")) }
                }
                td.nowrap data-label="Wave" { (wave) }
                td.text {
                    @if let Some((_, first)) = same { span.muted { "As in " (first.cluster) } } @else { (view::message(&one.message)) }
                    @if may_operate && Action::Skip.applies_to(rollout) {
                        p { a href=(Action::Skip.link(rollout).with("cluster", &one.cluster)) { "Skip " (one.cluster) } }
                    }
                }
            }
        }
    };
    let content = html! {
        (view::table(&["Cluster", "State", "Wave", "Details"], rows))
        @if more > 0 { p.more { (count(more, "more cluster")) } }
    };
    let list = html! { a href=(Location::of("clusters", "").with("bundle", &rollout.bundle)) { "All clusters" } };
    html! { @if shown > 0 { (view::card("Failed and updating clusters", list, content)) } }
}

async fn waiting(client: &Client, overview: &Overview) -> Result<Vec<Waiting>> {
    let mut all = Vec::new();
    for held in &overview.counts.holds {
        let filter = Filter { holds: vec![held.kind], ..of_bundle(&overview.rollout.bundle) };
        // Each cluster has a window of its own. Other holds of one kind differ little.
        let page_size = if held.kind() == HoldKind::Window { ALL } else { 1 };
        let request = ListBundleDeploymentsRequest { filter: Some(filter), page_size, ..<_>::default() };
        let found = client.list_bundle_deployments(request).await?.deployments.into_iter();
        let holds = found.filter_map(|one| Some((one.cluster, one.hold?)));
        let example = holds.min_by_key(|(_, hold)| hold.end_time.as_ref().map_or(u64::MAX, unix_millis));
        all.extend(example.map(|example| Waiting { clusters: held.deployments, example }));
    }
    Ok(all)
}

fn waiting_card(rollout: &RolloutDetails, waiting: &[Waiting]) -> Markup {
    let bundle = &rollout.bundle;
    let shown = rollout.headline().filter(|headline| !headline.place.is_empty()).map(view::cause);
    let content = html! {
        ul.entries {
            @for Waiting { clusters, example: (cluster, hold) } in waiting {
                li data-key=(hold.kind) { div {
                    p.spread {
                        strong { (state::hold(hold.kind())) }
                        @let list = Location::of("bundles", bundle).with("hold", &hold.kind.to_string());
                        a href={ (list) "#deployments" } {
                            (count(*clusters, "cluster"))
                        }
                    }
                    @if shown.as_ref().is_none_or(|cause| !hold.message.starts_with(cause)) {
                        p.muted { (view::cluster_link(cluster)) ": " (view::message(&hold.message)) }
                    }
                    @if hold.end_time.is_some() { p.muted { "Ends " (view::timestamp(hold.end_time.as_ref())) } }
                } }
            }
        }
    };
    html! { @if !waiting.is_empty() { (view::card("Why clusters wait", "", content)) } }
}

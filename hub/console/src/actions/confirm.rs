//! The confirmation page of an action: what it applies to, what it does, and a form for the reason.

use std::sync::Arc;

use maud::{Markup, html};
use proto_wire::status::{
    GetRolloutChangesRequest, ReleasedWave, ResourceKind, RolloutDetails, RolloutPhase, RolloutState, Wave, WaveState,
};

use super::form::{short_field, with_reason};
use super::{Action, changes, deletions, wave_name};
use crate::client::{Client, Result, of_bundle};
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, Tone, count};

/// The content of a confirmation page.
struct Review {
    /// Terms and their values.
    facts: Vec<(&'static str, Markup)>,
    /// A card with the changes or deletions.
    details: Markup,
    /// The exact target of a rollback.
    release: String,
}

pub(crate) async fn confirm(page: &mut Page, client: &Client, at: &Location) -> Result<()> {
    let (action, bundle) = (Action::of(at)?, at.get("bundle"));
    (page.title, page.layout) = (format!("{} {bundle}", action.label()), "narrow");
    page.follow(of_bundle(bundle), &[ResourceKind::Rollout]);
    let (rollout, may_operate) = tokio::try_join!(client.rollout(bundle), client.may_operate(bundle))?;
    let origin = action.origin(bundle);
    let header = html! {
        div.page-header { div {
            a.breadcrumb href=(origin) { (bundle) }
            h1 { (question(action)) }
            p.subtitle { (consequence(action, &rollout)) }
        } }
    };
    page.add(Slot::Top, "header", header);
    let review = match action {
        Action::ApproveDeletions => review_deletions(client, at).await?,
        Action::Approve if view::hex(&rollout.goal) != at.get("goal") => review_earlier(client, at, &rollout).await?,
        _ => review_rollout(client, at, action, &rollout).await?,
    };
    if !may_operate {
        let cause = html! { "This action needs the operator role for every cluster of " (bundle) "." };
        page.add(Slot::Top, "obstacle", view::notice(Tone::Bad, "Not allowed", cause));
    } else if review.is_none() {
        let next = html! { "This request no longer applies. " a href=(origin) { "Review the current state" } "." };
        page.add(Slot::Top, "obstacle", view::notice(Tone::Wait, "The rollout has changed since you saw it", next));
    }
    if let Some(review) = &review {
        let facts = html! { dl.properties { @for (term, value) in &review.facts { dt { (term) } dd { (value) } } } };
        page.add(Slot::Main, "facts", html! { div.card { (facts) } });
        page.add(Slot::Main, "details", review.details.clone());
    }
    page.add(Slot::Main, "form", form(client, at, action, review.as_ref().filter(|_| may_operate)));
    Ok(())
}

/// `None` if the deletions are no longer those that the user saw.
async fn review_deletions(client: &Client, at: &Location) -> Result<Option<Review>> {
    let blocked = deletions::load(client, at.get("bundle")).await?;
    Ok((!blocked.digest.is_empty() && blocked.digest == at.get("goal")).then(|| Review {
        facts: vec![("Bundle", html! { (at.get("bundle")) })],
        details: view::card("Blocked deletions", "", blocked.list()),
        release: String::new(),
    }))
}

/// The approval of a release that a newer one follows. `None` once it no longer waits at that wave.
async fn review_earlier(client: &Client, at: &Location, rollout: &RolloutDetails) -> Result<Option<Review>> {
    let earlier = rollout.earlier.iter().find(|earlier| {
        let is_shown = view::hex(&earlier.goal) == at.get("goal") && earlier.wave_index.to_string() == at.get("wave");
        is_shown && earlier.state() == RolloutState::AwaitingApproval
    });
    let Some(earlier) = earlier else { return Ok(None) };
    let request = GetRolloutChangesRequest {
        bundle: rollout.bundle.clone(),
        candidate_commit: view::hex(&earlier.goal),
        approve_wave: Some(earlier.wave_index),
        all_clusters: true,
        ..<_>::default()
    };
    let (found, commits) = tokio::try_join!(
        client.get_rollout_changes(request),
        client.commits(vec![(&rollout.bundle, &earlier.commit)])
    )?;
    let facts = vec![
        ("Bundle", html! { (rollout.bundle) }),
        ("Commit", view::commit_in_full(&earlier.commit, &commits)),
        ("Wave", html! { strong { (earlier.wave) } }),
        ("Releases", released(&found.released_waves)),
    ];
    let details = html! { (view::changes::unreached(&found)) (view::changes::changes("What changes", &found)) };
    Ok(Some(Review { facts, details, release: String::new() }))
}

/// `None` if the rollout is no longer the one that the user saw, or no longer needs the action.
async fn review_rollout(
    client: &Client,
    at: &Location,
    action: Action,
    rollout: &RolloutDetails,
) -> Result<Option<Review>> {
    let groups: Vec<Wave> =
        rollout.waves.iter().filter(|wave| wave.index.to_string() == at.get("wave")).cloned().collect();
    let is_due = action != Action::Approve || groups.iter().any(|wave| wave.state() == WaveState::AwaitingApproval);
    if view::hex(&rollout.goal) != at.get("goal") || !action.applies_to(rollout) || !is_due {
        return Ok(None);
    }
    let queued = matches!(action, Action::Supersede | Action::Unpin) && rollout.has_queued;
    let rollback_to = (action == Action::RollBack).then(|| at.get("release").to_owned());
    let shows_changes = queued || matches!(action, Action::Approve | Action::Expedite | Action::RollBack);
    // An approval is for the release on screen, also if an older one waits at the same wave.
    let candidate_commit = if action == Action::Approve { view::hex(&rollout.goal) } else { String::new() };
    let approve_wave = groups.first().filter(|_| action == Action::Approve).map(|wave| wave.index);
    // A preview is not cached, because it names the clusters that are offline or suspended now.
    let request = GetRolloutChangesRequest {
        bundle: rollout.bundle.clone(),
        rollback_to,
        queued,
        approve_wave,
        candidate_commit,
        all_clusters: true,
        ..<_>::default()
    };
    let found = if shows_changes {
        Arc::new(client.get_rollout_changes(request).await?)
    } else {
        changes(client, rollout).await?
    };
    if found.goal != rollout.goal {
        return Ok(None);
    }
    let commits = client.commits(vec![(&rollout.bundle, &rollout.commit), (&rollout.bundle, &found.commit)]).await?;
    let commit = |id: &str| view::commit_in_full(id, &commits);
    let sum =
        |waves: &[Wave], field: fn(&Wave) -> u32| count(waves.iter().map(field).map(u64::from).sum::<u64>(), "cluster");
    let mut facts = vec![("Bundle", html! { (rollout.bundle) })];
    facts.extend(match action {
        Action::Approve => [
            ("Commit", commit(&rollout.commit)),
            ("Wave", html! { strong { (wave_name(&groups)) } ", " (sum(&groups, |wave| wave.clusters)) }),
        ],
        Action::RollBack => [("From", commit(&rollout.commit)), ("To", commit(&found.commit))],
        _ => [
            ("Commit", commit(&rollout.commit)),
            ("Progress", html! {
                (sum(&rollout.waves, |wave| wave.healthy)) " updated, " (sum(&rollout.waves, |wave| wave.failed)) " failed"
            }),
        ],
    });
    if let Some(wave) = groups.first().filter(|wave| action == Action::Approve && wave.approvals_required > 0) {
        facts.push(("Approvals", approvals(wave)));
    }
    if action == Action::Approve {
        facts.push(("Releases", released(&found.released_waves)));
    }
    if queued {
        facts.push(("Queued", commit(&found.commit)));
    }
    let details = html! {
        @if shows_changes { (view::changes::unreached(&found)) (view::changes::changes("What changes", &found)) }
    };
    Ok(Some(Review { facts, details, release: found.rollback_target.clone() }))
}

fn approvals(wave: &Wave) -> Markup {
    html! {
        (wave.approvers.len()) " of " (wave.approvals_required) ". The wave starts with the last one."
        @for by in &wave.approvers { br; "Approved " (view::attribution(by)) }
    }
}

fn released(waves: &[ReleasedWave]) -> Markup {
    html! {
        @for wave in waves { p { (count(wave.clusters.len(), "cluster")) " in " (wave.label) } }
        @if waves.is_empty() { "No cluster changes before the next approval" }
    }
}

fn question(action: Action) -> &'static str {
    match action {
        Action::Approve => "Approve this wave?",
        Action::Pause => "Pause this rollout?",
        Action::Resume => "Resume this rollout?",
        Action::Retry => "Retry this rollout?",
        Action::RollBack => "Roll back this bundle?",
        Action::Unpin => "Follow Git again?",
        Action::Abort => "Abort this rollout?",
        Action::Skip => "Leave a cluster out of this rollout?",
        Action::Expedite => "Expedite this rollout?",
        Action::Supersede => "Start the queued change now?",
        Action::ApproveDeletions => "Delete these objects?",
    }
}

fn consequence(action: Action, rollout: &RolloutDetails) -> &'static str {
    match (action, rollout.phase()) {
        (Action::Approve, _) => "The wave's clusters start to update. The approval covers no later commit.",
        (Action::Pause, _) => {
            "No more clusters start to update until you resume, whatever is pushed. Those that are updating finish."
        }
        (Action::Resume, RolloutPhase::Failed) => {
            "The failed clusters are skipped, and the failing release goes to more clusters."
        }
        (Action::Resume, _) => "More clusters start to update.",
        (Action::Retry, RolloutPhase::Aborted) => "The withdrawn release is deployed again.",
        (Action::Retry, RolloutPhase::Running | RolloutPhase::Done)
            if rollout.is_rollback && rollout.waves.iter().all(|wave| wave.failed == 0) =>
        {
            "The release that was rolled back is deployed again, from the first wave."
        }
        (Action::Retry, _) => {
            "The failed clusters get a new deadline to become healthy. Those that reverted the release apply it again."
        }
        (Action::RollBack, _) => {
            "The clusters return to the earlier release without soak times, windows or approvals. Newer commits \
             then wait until Git reverts the change, or until you unpin the bundle."
        }
        (Action::Unpin, _) => {
            "The newest commit starts, although it does not revert what was stopped. Without a newer commit, nothing changes."
        }
        (Action::Abort, _) => {
            "No more clusters get this release, and newer commits wait for a revert or an approval. Clusters that have it \
             keep it; roll back to restore them."
        }
        (Action::Skip, _) => "The cluster keeps the release that it has, and its wave no longer waits for it.",
        (Action::Expedite, RolloutPhase::Paused) => {
            "Once the rollout is resumed, it ignores soak times, metric gates, windows and failure budgets."
        }
        (Action::Expedite, _) => {
            "Soak times, metric gates, windows and failure budgets are ignored, so failures no longer stop the rollout."
        }
        (Action::Supersede, _) => {
            "Each wave drops the release that it has begun, and takes the newest one that is cleared for it."
        }
        (Action::ApproveDeletions, _) => {
            "The approval covers only the deletions that are blocked now. It cannot be undone."
        }
    }
}

/// Without a review, the form keeps what the user has typed but cannot be sent.
fn form(client: &Client, at: &Location, action: Action, review: Option<&Review>) -> Markup {
    let is_destructive =
        matches!(action, Action::RollBack | Action::ApproveDeletions | Action::Abort | Action::Expedite);
    let fields = html! {
        @for name in ["bundle", "goal", "wave"] { input type="hidden" name=(name) value=(at.get(name)); }
        input type="hidden" name="release" value=(review.map_or("", |review| &review.release));
        @if action == Action::Skip { (short_field("cluster", "Cluster to skip", at.get("cluster"))) }
    };
    let class = if is_destructive { "danger" } else { "primary" };
    let button = html! { button class=(class) disabled[review.is_none()] { (action.label()) } };
    with_reason(client, at, fields, button, &action.origin(at.get("bundle")))
}

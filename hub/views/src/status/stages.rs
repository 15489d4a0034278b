//! Views of promotion: the stages of each pipeline, and what a commit waits for.

use hub_core::state::rollout::Attribution;
use hub_core::state::{Bundle, Candidate, Eligibility, Fleet, Outcome};
use roaring::RoaringBitmap;

use super::message::{Message, advice};
use super::replica::StatusSource;
use super::review::is_tested_upstream;
use super::rollout_summary::operator_wait;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageView {
    pub bundle: String,
    pub promoted_from: Option<String>,
    /// The first stage.
    pub pipeline: String,
    /// The number of stages before this one.
    pub depth: u32,
    /// The commit of the goal in force; `None` before the first promotion.
    pub commit: Option<String>,
    pub is_proven: bool,
    pub hotfix: Option<Attribution>,
    /// The newest eligible commit.
    pub next: Option<String>,
    /// The commits that await promotion, newest first.
    pub candidates: Vec<CandidateView>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CandidateView {
    pub commit: String,
    pub at_unix_millis: u64,
    pub state: Eligibility,
    pub message: String,
    /// The clusters for which it differs from the promoted commit.
    pub changed_clusters: u64,
}

/// Sorted by pipeline, depth and name.
#[must_use]
pub fn stages(fleet: &Fleet) -> Vec<StageView> {
    let mut views: Vec<StageView> = fleet.bundles().keys().filter_map(|name| stage(fleet, name)).collect();
    views.sort_by_cached_key(|view| (view.pipeline.clone(), view.depth));
    views
}

/// `None` if the bundle is in no pipeline.
#[must_use]
pub fn stage(fleet: &Fleet, name: &str) -> Option<StageView> {
    let bundle = fleet.bundles().get(name)?;
    let (stage, current) = (bundle.goals.stage().as_ref()?, bundle.current_candidate());
    let view = |candidate: &Candidate| {
        let (state, earlier) = fleet.delivery().eligibility(bundle, candidate);
        let changed_clusters = changed_clusters(bundle, candidate).map_or(0, |clusters| clusters.len());
        let mut message = fleet.delivery().describe_eligibility(name, bundle, candidate);
        if state == Eligibility::Eligible && changed_clusters > 0 && !is_tested_upstream(fleet, name, bundle, candidate)
        {
            message += "; untested: it changes no earlier stage";
        }
        let is_pinned = fleet.bundles().get(earlier).is_some_and(|earlier| earlier.goals.pinned().is_some());
        if state == Eligibility::Waiting && is_pinned {
            message += &format!("; that stage is pinned until `drover rollback {earlier} --unpin`");
        }
        let goal = candidate.content.as_ref().map(|content| &content.goal);
        if state == Eligibility::Eligible && goal.is_some_and(|goal| fleet.delivery().is_rejected(bundle, goal)) {
            message += "; blocked: it has a release that failed or was rolled back in this stage";
        }
        CandidateView {
            commit: candidate.commit().to_owned(),
            at_unix_millis: candidate.at_unix_millis,
            state,
            message,
            changed_clusters,
        }
    };
    let commit = current.map(Candidate::commit).or_else(|| Some(bundle.current_revision()?.commit.as_str()));
    Some(StageView {
        bundle: name.to_owned(),
        promoted_from: stage.from.clone(),
        pipeline: fleet.delivery().earlier_stages(bundle).last().unwrap_or(name).to_owned(),
        depth: fleet.delivery().earlier_stages(bundle).map(|_| 1_u32).sum(),
        commit: commit.filter(|commit| !commit.is_empty()).map(str::to_owned),
        is_proven: current
            .is_some_and(|current| current.outcome == Outcome::Proven && !bundle.goals.has_lapsed(current)),
        hotfix: current.and_then(|current| current.hotfix.clone()),
        next: fleet.delivery().next_candidate(bundle).map(|next| next.commit().to_owned()),
        candidates: stage.waiting().rev().map(view).collect(),
    })
}

fn changed_clusters(bundle: &Bundle, candidate: &Candidate) -> Option<RoaringBitmap> {
    let changed = candidate.content.as_ref()?.goal.changed_keys(bundle.goals.wanted().0);
    Some(changed.filter(|cluster| bundle.goals.latest_goal().contains_key(cluster)).collect())
}

/// A commit that a later stage has not promoted.
pub(super) struct Unpromoted {
    /// The clusters that it changes, or may change.
    pub(super) clusters: RoaringBitmap,
    pub(super) message: Message,
    /// Whether it will not be promoted without a fix or an operator.
    pub(super) has_failed: bool,
}

/// `includes` tells whether another commit is this one or a later one.
pub(super) fn unpromoted(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    (name, bundle): (&str, &Bundle),
    commit: &str,
    includes: impl Fn(&str) -> bool,
) -> Option<Unpromoted> {
    let (from, stage) = (bundle.goals.promoted_from()?, bundle.goals.stage().as_ref()?);
    let own = stage.candidates.iter().rfind(|candidate| candidate.has_commit(commit));
    let is_promoted = match (own, stage.get(stage.promoted)) {
        // A later fix does not make a withdrawn commit succeed.
        (Some(own), _)
            if own.revisions.is_empty() && fleet.delivery().eligibility(bundle, own).0 == Eligibility::RolledBack =>
        {
            false
        }
        (Some(own), _) => own.number <= stage.promoted,
        (None, Some(promoted)) => promoted.commits.iter().any(|other| includes(other)),
        (None, None) => bundle.past.last_commit().is_some_and(&includes),
    };
    if is_promoted {
        return None;
    }
    let clusters = own.and_then(|own| changed_clusters(bundle, own));
    let clusters = clusters.unwrap_or_else(|| bundle.goals.latest_goal().keys().copied().collect());
    let eligibility = |own| Message::from(fleet.delivery().eligibility_parts(name, bundle, own));
    let (cause, has_failed) = match own.map(|own| (own, fleet.delivery().eligibility(bundle, own).0)) {
        _ if bundle.goals.pinned().is_some() => {
            (advice("pinned until ", format!("drover rollback {name} --unpin"), ""), true)
        }
        Some((own, Eligibility::Eligible)) if stage.precedes_stop(own) => (eligibility(own), true),
        Some((_, Eligibility::Eligible)) => {
            let detail =
                operator_wait(fleet, replica, name, bundle).map(|(_, wait)| format!(" ({wait})")).unwrap_or_default();
            (Message::new(format!("eligible, and waiting for the rollout of an earlier commit{detail}")), false)
        }
        Some((own, Eligibility::Failed | Eligibility::RolledBack)) => {
            let (_, stopped_in) = fleet.delivery().eligibility(bundle, own);
            (
                eligibility(own).advise(advice("", format!("drover history {stopped_in} -o wide"), " has the cause")),
                true,
            )
        }
        Some((own, _)) => (eligibility(own), false),
        None => (Message::new(format!("waiting for a newer commit from {from}")), false),
    };
    Some(Unpromoted { clusters, message: cause.after("not promoted: "), has_failed })
}

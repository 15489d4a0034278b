//! Views of promotion: the stages of each pipeline, and what a commit waits for.

use hub_core::state::{Attribution, Fleet};
use hub_delivery::facts::Act;
use hub_releases::facts::{Branch, Progress, Standing};
use hub_releases::rules::holds::Hold;

use super::bundle_stage::BundleStage;
use super::rollout_model::Rollout;
use super::rollout_state::Phase;
use super::rollout_wait::approval_command;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageView {
    pub bundle: String,
    pub promoted_from: Option<String>,
    /// The first stage.
    pub pipeline: String,
    /// The number of stages before this one.
    pub depth: u32,
    /// The newest commit that has arrived, unless a stop keeps it out; `None` before the first promotion.
    pub commit: Option<String>,
    pub is_proven: bool,
    pub hotfix: Option<Attribution>,
    /// The newest commit that has arrived, and that a stop keeps out.
    pub next: Option<String>,
    /// The commits that await promotion, and older ones that can still be approved. Newest first.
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

/// Whether a commit can be promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eligibility {
    Eligible,
    /// An earlier stage may still pass it.
    Waiting,
    /// It has failed or was aborted in an earlier stage.
    Failed,
    RolledBack,
    /// An earlier stage went on to a newer commit without passing this one.
    Skipped,
}

impl Eligibility {
    /// The value used in JSON output.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Eligible => "eligible",
            Self::Waiting => "waiting",
            Self::Failed => "failed",
            Self::RolledBack => "rolled_back",
            Self::Skipped => "skipped",
        }
    }
}

/// Sorted by pipeline, depth and name.
#[must_use]
pub fn stages(fleet: &Fleet) -> Vec<StageView> {
    let mut views: Vec<StageView> = fleet.bundles().filter_map(|(name, _)| stage(fleet, name)).collect();
    views.sort_by_cached_key(|view| (view.pipeline.clone(), view.depth));
    views
}

/// `None` if the bundle is in no pipeline.
#[must_use]
pub fn stage(fleet: &Fleet, name: &str) -> Option<StageView> {
    let own = BundleStage::of(fleet.delivery(), name)?;
    let upstream = |stage: &BundleStage<'_>| BundleStage::by_id(own.delivery, stage.bundle.spec.promoted_from?);
    let earlier = Vec::from_iter(std::iter::successors(upstream(&own), upstream).take(own.record.members.len()));
    let mut members = own.delivery.members(own.app.id).map(|(_, bundle)| &bundle.spec);
    if earlier.is_empty() && !members.any(|spec| spec.is_declared && spec.promoted_from == Some(own.id)) {
        return None;
    }
    let shown = Rollout::shown(fleet, own.bundle);
    let running = shown.and_then(super::rollout_summary::deployed);
    let newer =
        own.app.live().iter().rev().take_while(|release| Some(release.number) > shown.map(|own| own.release.number));
    let newer = newer.filter_map(|release| Rollout::in_stage(own, release.number)).filter(|_| !earlier.is_empty());
    let mut candidates = Vec::from_iter(newer.map(|rollout| candidate(rollout, running)));
    let next = candidates.iter().find(|one| one.state == Eligibility::Eligible).map(|one| one.commit.clone());
    let older = shown.into_iter().flat_map(Rollout::older).filter(|older| !earlier.is_empty() && awaits_start(*older));
    let finished = own.app.last_finished(own.stage).and_then(|number| Rollout::in_stage(own, number));
    candidates.extend(older.map(|rollout| candidate(rollout, finished)));
    Some(StageView {
        bundle: own.name.to_owned(),
        promoted_from: earlier.first().map(|stage| stage.name.to_owned()),
        pipeline: earlier.last().unwrap_or(&own).name.to_owned(),
        depth: earlier.iter().map(|_| 1_u32).sum(),
        commit: running.map(|running| running.commit().to_owned()).filter(|commit| !commit.is_empty()),
        is_proven: running.is_some_and(|running| running.phase() == Phase::Done),
        hotfix: running.filter(|running| running.mark().is_hotfix).and_then(|running| running.decision(Act::Hotfix)),
        next,
        candidates,
    })
}

/// Whether an approval by name would start it, although a newer commit has arrived.
fn awaits_start(rollout: Rollout<'_>) -> bool {
    rollout.is_under_way()
        && rollout.waves().next().is_some_and(|first| rollout.clearance(first) == Some(Hold::Approval))
}

fn candidate(rollout: Rollout<'_>, running: Option<Rollout<'_>>) -> CandidateView {
    let (state, message) = eligibility(rollout);
    let (app, content) = (rollout.app, rollout.release.content);
    let before = running.map(|running| running.release.content).unwrap_or_default();
    let first = rollout.upstream().last().and_then(Rollout::record);
    CandidateView {
        commit: rollout.commit().to_owned(),
        at_unix_millis: first.map_or(0, |record| record.started_unix_millis),
        state,
        message,
        changed_clusters: app.differing(before, content, rollout.own.places()).len(),
    }
}

/// The message names no cluster.
fn eligibility(rollout: Rollout<'_>) -> (Eligibility, String) {
    if let Some(earlier) = rollout.withdrawn_upstream() {
        return match earlier.mark().standing {
            Standing::RolledBack => (Eligibility::RolledBack, format!("rolled back in {}", earlier.own.name)),
            _ => (Eligibility::Failed, format!("failed or was aborted in {}", earlier.own.name)),
        };
    }
    match rollout.release.marks.branch {
        Branch::Included => {}
        Branch::Reverted => return (Eligibility::Skipped, "reverted by a newer commit".into()),
        Branch::Removed => return (Eligibility::Skipped, "removed by a force-push".into()),
    }
    let Some(earlier) = rollout.upstream().filter(|earlier| earlier.front().is_some()).last() else {
        let from = rollout.upstream().next().map_or("a hotfix", |earlier| earlier.own.name);
        if awaits_start(rollout) {
            return (Eligibility::Eligible, format!("proven by {from}"));
        }
        let approve = approval_command(rollout.own.name, rollout);
        return (
            Eligibility::Eligible,
            format!("proven by {from}, but this stage was stopped; start it with `{approve}`"),
        );
    };
    let name = earlier.own.name;
    let is_stopped = earlier.front().is_some_and(|wave| {
        earlier.progress(wave) == Progress::Waiting && earlier.clearance(wave) == Some(Hold::Stopped)
    });
    let cause = match earlier.phase() {
        Phase::Superseded => {
            return (Eligibility::Skipped, format!("replaced by a newer commit before {name} proved it"));
        }
        Phase::Paused(_) => ", which is paused".into(),
        _ if is_stopped => format!(", which was stopped; start it there with `{}`", approval_command(name, earlier)),
        _ if earlier.own.bundle.wanted.is_empty() => ", which targets no cluster".into(),
        _ if earlier.own.managed().is_empty() => ", which has no cluster that has joined".into(),
        _ => " to prove it".into(),
    };
    (Eligibility::Waiting, format!("waiting for {name}{cause}"))
}

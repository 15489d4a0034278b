//! A bundle as snapshots store it. The order and names of the fields are part of the format.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use hub_desired::goal::{Bits, SiteDependency};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use imbl::{OrdMap, OrdSet, Vector};
use proto_model::{Digest, Permit};
use serde::{Deserialize, Serialize};

use super::{Assignments, Bundle, Declaration, Deletions, Goals, GuardHold, Past, Proofs, Reports};
use crate::state::rollout::{Attribution, Rollout};
use crate::state::{
    AppliedContent, ClusterId, Column, CommitResults, Frozen, GoalChanges, Grouped, Overrides, PairId, PastTransfer,
    QueuedGoal, Relabels, Release, RevertedChange, Revisions, RolloutRecord, Stage, TrackRecord, Verdicts, Withdrawal,
};

/// The parts of [`Bundle`] describe the fields. Those that earlier releases lack are left out while they are empty.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredBundle {
    pub path: String,
    pub declared: bool,
    pub goal: Column<PairId>,
    pub assigned: Column<PairId>,
    pub removing: Bits,
    #[serde(rename = "unseen")]
    pub unconfirmed: Column<u64>,
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    #[serde(rename = "told")]
    pub confirmed: Column<u64>,
    pub permits: OrdMap<ClusterId, Permit>,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "handing")]
    pub transferring: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "found")]
    pub discovered: Bits,
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub stale: bool,
    pub sync: Vec<Bits>,
    pub health: Vec<Bits>,
    pub drifted: Bits,
    pub suspended: Bits,
    pub installed: Bits,
    pub guard: Guard,
    pub goal_guard: Guard,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<RolloutPolicySpec>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Arc<Rollout>>,
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    #[serde(rename = "past")]
    pub history: Vector<RolloutRecord>,
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    #[serde(rename = "proved")]
    pub proven: Column<PairId>,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub missed: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "untried")]
    pub unproven: Bits,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "next")]
    pub queued: Option<Arc<QueuedGoal>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<(Digest, Attribution)>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rejected: BTreeSet<Digest>,
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub rejected_in: OrdSet<(ClusterId, PairId)>,
    pub deleted: OrdMap<ClusterId, Vec<(u64, u64)>>,
    pub emptied: OrdMap<ClusterId, u64>,
    pub held: OrdMap<ClusterId, GuardHold>,
    pub approved: OrdMap<ClusterId, Option<PairId>>,
    pub release: Digest,
    pub releases: Vector<Release>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub site_dependencies: Vec<SiteDependency>,
    #[serde(default, skip_serializing_if = "Revisions::is_empty")]
    pub revisions: Arc<Revisions>,
    #[serde(default, skip_serializing_if = "Grouped::is_empty")]
    pub commits: Arc<Grouped<String>>,
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    pub unrestored: Column<Option<PairId>>,
    #[serde(default, skip_serializing_if = "Frozen::is_empty")]
    pub frozen: Arc<Frozen>,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub crashing: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub reverted: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub deleting: Bits,
    #[serde(default, skip_serializing_if = "AppliedContent::is_empty")]
    pub applied: Arc<AppliedContent>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub charts: OrdMap<Digest, String>,
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub has_late_checks: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<Arc<Stage>>,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub gone_back: Bits,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recalled: Option<Arc<crate::state::Recalled>>,
    #[serde(default, skip_serializing_if = "Grouped::is_empty")]
    pub behind_since: Arc<Grouped<String>>,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub other_stages: Bits,
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub reverted_changes: Vector<RevertedChange>,
    #[serde(default, skip_serializing_if = "Verdicts::is_empty")]
    pub verdicts: Verdicts,
    #[serde(default, skip_serializing_if = "TrackRecord::is_empty")]
    pub track_record: TrackRecord,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<Arc<Withdrawal>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joint_failure: Option<Arc<crate::state::delivery::rollouts::joint_failures::JointFailure>>,
    #[serde(default, skip_serializing_if = "GoalChanges::is_empty")]
    pub changes: Arc<GoalChanges>,
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub past_transfers: Vector<PastTransfer>,
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    pub before_rename: Column<PairId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub keeps_stuck_pods: bool,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub overrides: Arc<Overrides>,
    #[serde(default, skip_serializing_if = "Relabels::is_empty")]
    pub relabels: Relabels,
    #[serde(default, skip_serializing_if = "CommitResults::is_empty")]
    pub results: Arc<CommitResults>,
}

impl From<Bundle> for StoredBundle {
    fn from(bundle: Bundle) -> Self {
        let Bundle { declaration, goals, past, assignments, reports, proofs, deletions, rollout } = bundle;
        Self {
            path: declaration.path,
            declared: declaration.declared,
            goal: goals.in_force,
            assigned: assignments.pairs,
            removing: assignments.removing,
            unconfirmed: reports.unconfirmed,
            confirmed: reports.confirmed,
            permits: assignments.permits,
            transferring: assignments.transferring,
            discovered: assignments.discovered,
            stale: goals.stale,
            sync: reports.sync,
            health: reports.health,
            drifted: reports.drifted,
            suspended: reports.suspended,
            installed: reports.installed,
            guard: deletions.guard,
            goal_guard: goals.guard,
            policy: goals.policy,
            rollout,
            history: past.rollouts,
            proven: proofs.proven,
            missed: proofs.missed,
            unproven: proofs.unproven,
            queued: goals.queued,
            pinned: goals.pinned,
            rejected: proofs.rejected,
            rejected_in: proofs.rejected_in,
            deleted: deletions.deleted,
            emptied: deletions.emptied,
            held: deletions.held,
            approved: deletions.approved,
            release: past.release,
            releases: past.releases,
            site_dependencies: declaration.site_dependencies,
            revisions: past.revisions,
            commits: assignments.commits,
            unrestored: assignments.unrestored,
            frozen: assignments.frozen,
            crashing: reports.crashing,
            reverted: reports.reverted,
            deleting: assignments.deleting,
            applied: assignments.applied,
            charts: past.charts,
            has_late_checks: declaration.has_late_checks,
            stage: goals.stage,
            gone_back: proofs.gone_back,
            recalled: proofs.recalled,
            behind_since: past.behind_since,
            other_stages: goals.other_stages,
            reverted_changes: past.reverted_changes,
            verdicts: reports.verdicts,
            track_record: proofs.track_record,
            withdrawal: proofs.withdrawal,
            joint_failure: proofs.joint_failure,
            changes: past.changes,
            past_transfers: past.transfers,
            before_rename: past.before_rename,
            depends_on: declaration.depends_on,
            keeps_stuck_pods: declaration.keeps_stuck_pods,
            overrides: declaration.overrides,
            relabels: goals.relabels,
            results: past.results,
        }
    }
}

impl From<StoredBundle> for Bundle {
    fn from(mut stored: StoredBundle) -> Self {
        let reports = stored.take_reports();
        let past = stored.take_past();
        Self {
            declaration: Declaration {
                path: stored.path,
                declared: stored.declared,
                site_dependencies: stored.site_dependencies,
                has_late_checks: stored.has_late_checks,
                depends_on: stored.depends_on,
                keeps_stuck_pods: stored.keeps_stuck_pods,
                overrides: stored.overrides,
            },
            goals: Goals {
                in_force: stored.goal,
                stale: stored.stale,
                guard: stored.goal_guard,
                policy: stored.policy,
                queued: stored.queued,
                pinned: stored.pinned,
                stage: stored.stage,
                other_stages: stored.other_stages,
                relabels: stored.relabels,
            },
            past,
            assignments: Assignments {
                pairs: stored.assigned,
                removing: stored.removing,
                permits: stored.permits,
                transferring: stored.transferring,
                discovered: stored.discovered,
                commits: stored.commits,
                unrestored: stored.unrestored,
                frozen: stored.frozen,
                deleting: stored.deleting,
                applied: stored.applied,
            },
            reports,
            proofs: Proofs {
                proven: stored.proven,
                missed: stored.missed,
                unproven: stored.unproven,
                rejected: stored.rejected,
                rejected_in: stored.rejected_in,
                gone_back: stored.gone_back,
                recalled: stored.recalled,
                track_record: stored.track_record,
                withdrawal: stored.withdrawal,
                joint_failure: stored.joint_failure,
            },
            deletions: Deletions {
                guard: stored.guard,
                deleted: stored.deleted,
                emptied: stored.emptied,
                held: stored.held,
                approved: stored.approved,
            },
            rollout: stored.rollout,
        }
    }
}

impl StoredBundle {
    fn take_past(&mut self) -> Past {
        Past {
            rollouts: take(&mut self.history),
            release: self.release,
            releases: take(&mut self.releases),
            revisions: take(&mut self.revisions),
            charts: take(&mut self.charts),
            behind_since: take(&mut self.behind_since),
            reverted_changes: take(&mut self.reverted_changes),
            changes: take(&mut self.changes),
            results: take(&mut self.results),
            transfers: take(&mut self.past_transfers),
            before_rename: take(&mut self.before_rename),
        }
    }

    fn take_reports(&mut self) -> Reports {
        Reports {
            unconfirmed: take(&mut self.unconfirmed),
            confirmed: take(&mut self.confirmed),
            sync: take(&mut self.sync),
            health: take(&mut self.health),
            drifted: take(&mut self.drifted),
            suspended: take(&mut self.suspended),
            installed: take(&mut self.installed),
            crashing: take(&mut self.crashing),
            reverted: take(&mut self.reverted),
            verdicts: take(&mut self.verdicts),
        }
    }
}

//! Decides whether an object must be applied, by comparing its desired, last applied and live states.
//!
//! An object has drifted when the fields owned by our field manager differ from those in the response to our last
//! apply. Detecting drift therefore needs no extra requests.

use proto_model::annotations::Prune;
use proto_model::decrypted::Redactor;
use proto_model::{Digest, GroupKind, Identity};

use crate::ledger::inventory::Tracked;
use crate::object::health::signal::Signal;
use crate::object::health::{self, Assessment, Checks, Workload};
use crate::object::live::{FieldPath, Kind, Live, OWNER_LABEL};
use crate::object::workload_owner::WorkloadOwner;

/// The last observed state of a live object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "nearly every object is live, so a box would save nothing")]
pub enum LiveState {
    /// The watch has not reported the object yet.
    #[default]
    Unknown,
    Absent,
    /// The object exists, but this bundle does not own it.
    Foreign,
    Live(LiveSummary),
}

/// A summary of a live object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveSummary {
    pub uid: String,
    /// The resourceVersion as a number; 0 if it is not numeric.
    pub resource_version: u64,
    /// Digest of the fields that our field manager owns.
    pub managed: Option<Digest>,
    /// If the object is being deleted, its remaining finalizers.
    pub deleting: Option<Vec<String>>,
    /// See [`Live::owner_uids`].
    pub owner_uids: Box<[String]>,
    /// See [`Live::reconcile_disabled`].
    pub reconcile_disabled: Option<Box<str>>,
    /// Whether an autoscaler set its replicas.
    pub scaled: bool,
    /// Whether a user's tool, such as kubectl, shares ownership of fields with a bundle.
    pub has_shared_fields: bool,
    /// For a webhook configuration, the names of its webhooks.
    pub webhooks: Box<[String]>,
    /// Whether a bundle owns `spec.replicas`.
    pub owns_replicas: bool,
    /// Fields that people set with kubectl and no bundle owns.
    pub manual_fields: Vec<FieldPath>,
    /// The hook run that created it.
    pub hook_run: Option<String>,
    /// Whether its annotations exclude it from pruning.
    pub is_kept: bool,
    /// Whether it lacks the owner label, which watches select on.
    pub is_unlabelled: bool,
    /// The storage that a PersistentVolumeClaim requests.
    pub claim_size: Option<Box<str>>,
    pub signal: Option<Box<Signal>>,
    pub assessment: Assessment,
    /// Set if its Pods can explain its health.
    pub workload: Option<Box<Workload>>,
    /// Set if it may have workloads behind it.
    pub owner: Option<Box<WorkloadOwner>>,
}

/// A controller's message may quote a decrypted value of its object.
fn redacted(mut assessment: Assessment, object: &serde_json::Value) -> Assessment {
    if !assessment.message.is_empty()
        && let Some(redactor) = Redactor::of(object)
    {
        assessment.message = assessment.message.redacted(&redactor);
    }
    assessment
}

fn claim_size(live: &Live) -> Option<&str> {
    let claim = live.object.as_ref().filter(|_| live.identity.kind.is("", "PersistentVolumeClaim"))?;
    claim["spec"]["resources"]["requests"]["storage"].as_str()
}

impl LiveSummary {
    /// Summarizes a live object for the bundle with this field manager. If only metadata was read but health depends on
    /// the status, the assessment in `before` is reused as long as the resourceVersion is the same.
    #[must_use]
    pub fn of(live: &Live, manager: &str, before: &LiveState, checks: &Checks) -> Self {
        let resource_version = live.resource_version.parse().unwrap_or(0);
        let assessment =
            match (&live.object, before) {
                (Some(object), _) => redacted(health::assess(&live.identity.kind, object, checks), object),
                (None, _) if checks.depth(&live.identity.kind) == crate::object::live::Depth::Metadata => {
                    if live.deleting { Assessment::progressing("is being deleted") } else { Assessment::healthy() }
                }
                (None, LiveState::Live(seen)) if seen.uid == live.uid && seen.resource_version == resource_version => {
                    seen.assessment.clone()
                }
                (None, _) => Assessment::unknown("status has not been read yet"),
            };
        let workload = match (&live.object, before) {
            (Some(object), _) => Workload::of(&live.identity.kind, object, checks).map(Box::new),
            (None, LiveState::Live(seen)) if seen.uid == live.uid && seen.resource_version == resource_version => {
                seen.workload.clone()
            }
            (None, _) => None,
        };
        let signal = match (&live.object, before) {
            (Some(object), _) => Signal::of(&live.identity.kind, object, manager, checks).map(Box::new),
            (None, LiveState::Live(seen)) if seen.uid == live.uid => seen.signal.clone(),
            (None, _) => None,
        };
        let owner = match (&live.object, before) {
            (None, LiveState::Live(seen)) if seen.uid == live.uid => seen.owner.clone(),
            (object, _) => WorkloadOwner::of(&live.identity, object.as_deref(), checks).map(Box::new),
        };
        Self {
            signal,
            owner,
            claim_size: claim_size(live).map(Box::from),
            uid: live.uid.clone(),
            resource_version,
            is_kept: live.prune == Prune::Keep,
            managed: live.managed.get(manager).copied(),
            deleting: live.deleting.then(|| live.finalizers.clone()),
            owner_uids: live.owner_uids.clone(),
            reconcile_disabled: live.reconcile_disabled.clone(),
            scaled: live.scaled,
            has_shared_fields: live.has_shared_fields,
            webhooks: live.webhooks.clone(),
            owns_replicas: live.owns_replicas,
            manual_fields: live.manual_fields.clone(),
            hook_run: live.hook_run.clone(),
            is_unlabelled: live
                .object
                .as_ref()
                .is_some_and(|object| object["metadata"]["labels"][OWNER_LABEL].is_null()),
            assessment,
            workload,
        }
    }

    /// Summarizes a workload behind a resource, whose `redactor` it takes. Its messages name it as `identity`. `None` if it
    /// is being deleted.
    pub(crate) fn of_owned(
        identity: &Identity,
        kind: &GroupKind,
        object: &serde_json::Value,
        redactor: Option<&Redactor>,
    ) -> Option<Self> {
        let checks = Checks::default();
        let workload = Workload::redacted_by(kind, object, &checks, redactor.cloned())?;
        let mut assessment = health::assess(kind, object, &checks);
        if !assessment.message.is_empty() {
            let message = format!("{} {}: {}", identity.kind.kind, identity.name, assessment.message);
            assessment.message = redactor.map(|redactor| redactor.redact(&message)).unwrap_or(message).into();
        }
        let live = Live::read(&Kind { kind: kind.clone(), version: "v1".into() }, &object["metadata"], None);
        Some(Self {
            assessment,
            workload: Some(Box::new(workload)),
            ..Self::of(&live, "", &LiveState::Unknown, &checks)
        })
    }
}

/// The reason to apply an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyReason {
    /// It was never applied, or its desired content changed.
    Content,
    /// Another client changed one of our fields.
    Drifted,
    /// It was deleted.
    Missing,
}

/// The next action for an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncAction {
    /// None: it matches the last apply.
    InSync,
    /// None yet: it was applied, but has not been observed since the spoke started.
    AwaitWatch,
    /// Read the live object.
    Get,
    Apply(ApplyReason),
    /// Wait for its deletion to finish.
    AwaitDeletion,
}

/// Chooses the next action. `bound` is the digest of the desired object, and `needs_get` forces a fresh read.
#[must_use]
pub fn sync_action(bound: Digest, tracked: &Tracked, observed: &LiveState, needs_get: bool) -> SyncAction {
    if needs_get {
        return SyncAction::Get;
    }
    let is_applied = tracked.applied == Some(bound);
    match observed {
        LiveState::Foreign => SyncAction::Get,
        // Establish ownership first: no watch reports the deletion of an object that is not in the inventory.
        LiveState::Live(_) if tracked.uid.is_none() => SyncAction::Get,
        LiveState::Live(seen) if seen.deleting.is_some() => SyncAction::AwaitDeletion,
        LiveState::Live(_) if !is_applied => SyncAction::Apply(ApplyReason::Content),
        LiveState::Live(seen) if Some(&seen.uid) != tracked.uid.as_ref() || seen.managed != tracked.managed => {
            SyncAction::Apply(ApplyReason::Drifted)
        }
        LiveState::Live(_) => SyncAction::InSync,
        LiveState::Absent if !is_applied => SyncAction::Apply(ApplyReason::Content),
        // A finished Job may have been cleaned up.
        LiveState::Absent if tracked.finished.is_some() => SyncAction::InSync,
        LiveState::Absent => SyncAction::Apply(ApplyReason::Missing),
        // Its owner may have changed while it was not being watched.
        LiveState::Unknown if tracked.uid.is_none() || !is_applied => SyncAction::Get,
        LiveState::Unknown => SyncAction::AwaitWatch,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tracked() -> Tracked {
        Tracked {
            version: "v1".into(),
            uid: Some("u".into()),
            managed: Some(Digest::of(b"m")),
            applied: Some(Digest::of(b"bound")),
            order: 0,
            ..Tracked::default()
        }
    }

    fn live() -> LiveSummary {
        LiveSummary {
            owner_uids: Box::default(),
            signal: None,
            claim_size: None,
            uid: "u".into(),
            resource_version: 1,
            managed: Some(Digest::of(b"m")),
            deleting: None,
            reconcile_disabled: None,
            owner: None,
            scaled: false,
            owns_replicas: false,
            manual_fields: Vec::new(),
            hook_run: None,
            has_shared_fields: false,
            webhooks: Box::default(),
            is_kept: false,
            is_unlabelled: false,
            assessment: Assessment::healthy(),
            workload: None,
        }
    }

    fn action_for(tracked: &Tracked, observed: LiveState) -> SyncAction {
        sync_action(Digest::of(b"bound"), tracked, &observed, false)
    }

    #[test]
    fn nothing_is_applied_again_after_a_restart() {
        assert_eq!(action_for(&tracked(), LiveState::Unknown), SyncAction::AwaitWatch);
        assert_eq!(action_for(&tracked(), LiveState::Live(live())), SyncAction::InSync);
    }

    #[test]
    fn distinguishes_new_content_drift_and_deletion() {
        let old = Tracked { applied: Some(Digest::of(b"old")), ..tracked() };
        assert_eq!(action_for(&old, LiveState::Live(live())), SyncAction::Apply(ApplyReason::Content));
        assert_eq!(action_for(&old, LiveState::Unknown), SyncAction::Get, "its owner may have changed");
        let lost_field = LiveSummary { managed: Some(Digest::of(b"less")), ..live() };
        assert_eq!(action_for(&tracked(), LiveState::Live(lost_field)), SyncAction::Apply(ApplyReason::Drifted));
        let replaced = LiveSummary { uid: "other".into(), ..live() };
        assert_eq!(action_for(&tracked(), LiveState::Live(replaced)), SyncAction::Apply(ApplyReason::Drifted));
        assert_eq!(action_for(&tracked(), LiveState::Absent), SyncAction::Apply(ApplyReason::Missing));
    }

    #[test]
    fn a_finished_job_may_vanish() {
        let finished = Tracked { finished: Some(true), ..tracked() };
        assert_eq!(action_for(&finished, LiveState::Absent), SyncAction::InSync);
        let of_old_content = Tracked { applied: Some(Digest::of(b"old")), finished: Some(true), ..tracked() };
        assert_eq!(action_for(&of_old_content, LiveState::Absent), SyncAction::Apply(ApplyReason::Content));
    }

    #[test]
    fn reads_objects_of_unknown_ownership_first() {
        let unresolved = Tracked { uid: None, applied: None, ..tracked() };
        assert_eq!(action_for(&unresolved, LiveState::Unknown), SyncAction::Get);
        assert_eq!(action_for(&unresolved, LiveState::Absent), SyncAction::Apply(ApplyReason::Content));
        assert_eq!(action_for(&tracked(), LiveState::Foreign), SyncAction::Get);
        let deleting = LiveSummary { deleting: Some(Vec::new()), ..live() };
        assert_eq!(action_for(&tracked(), LiveState::Live(deleting.clone())), SyncAction::AwaitDeletion);
        assert_eq!(action_for(&unresolved, LiveState::Live(deleting)), SyncAction::Get);
    }
}

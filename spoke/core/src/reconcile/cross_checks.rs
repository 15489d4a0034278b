//! Corrects the health of objects whose own status can mislead. It makes no requests.
//!
//! - A Rollout with a `workloadRef`, or a Canary, describes the previous revision until its controller notices the new one.
//! - A Canary keeps its phase if Flagger never starts, as while the primary is not ready.
//! - A Canary stays `Failed` after its workload has returned to the promoted revision.
//! - A Plan is `Complete` whenever it selects no node.
//! - A Secret has no status, even if its generated certificate has expired.

use proto_model::upgrade_path::Version;
use proto_model::{Digest, Health, Identity};

use super::bundle_state::Bundle;
use super::object_state::{Judgement, ObjectState};
use crate::effect::Now;
use crate::limits;
use crate::object::health::Assessment;
use crate::object::health::signal::{CanaryStatus, Signal};
use crate::object::progressive::{self, Subject};

const EXPIRY_CHECK_MILLIS: u64 = 60 * 60 * 1_000;

#[derive(Debug, Default)]
pub(super) struct CrossCheck {
    /// Replaces the object's own assessment.
    result: Option<Assessment>,
    /// The last desired revision of a Canary's subject.
    revision: Option<Digest>,
    /// Its `config_revision` when no analysis was awaited last.
    analysed_configs: Option<Digest>,
    wait: Option<AnalysisWait>,
}

/// The wait for Flagger to notice a revision. `Tracked::awaits_status` carries it across a restart.
#[derive(Clone, Copy, Debug, Default)]
struct AnalysisWait {
    /// The Canary's status before the revision was applied.
    before: Option<CanaryStatus>,
    /// `None` while Flagger cannot notice the revision.
    deadline: Option<u64>,
    /// The deadline has passed, and the primary still lacks the revision.
    is_overdue: bool,
}

impl<'a> Judgement<'a> {
    pub(super) fn cross_checked(self) -> Option<&'a Assessment> {
        self.object.readiness.cross_check.as_ref()?.result.as_ref()
    }

    pub(super) fn awaits_analysis(self) -> bool {
        self.object.readiness.cross_check.as_ref().is_some_and(|check| check.wait.is_some())
    }

    pub(super) fn is_unanalysed(self) -> bool {
        let wait = self.object.readiness.cross_check.as_ref().and_then(|check| check.wait);
        wait.is_some_and(|wait| wait.is_overdue)
    }

    fn signal(self) -> Option<&'a Signal> {
        self.object.live()?.signal.as_deref()
    }

    fn subject(self) -> Option<&'a Subject> {
        self.object.target.as_ref()?.subject.as_deref()
    }
}

pub(super) fn refresh(bundle: &mut Bundle, server_version: Option<&str>, time: Now) {
    let now = time.mono_millis;
    let checked = bundle.objects.iter().filter(|(_, object)| {
        object.judged().subject().is_some()
            || object.readiness.cross_check.is_some()
            || matches!(object.judged().signal(), Some(Signal::Plan { .. }))
    });
    let checks =
        checked.map(|(identity, object)| (identity.clone(), check(bundle, identity, object, server_version, now)));
    for (identity, check) in Vec::from_iter(checks) {
        let Some(object) = bundle.objects.get_mut(&identity) else { continue };
        let (wait, was_waiting) = (check.wait, object.judged().awaits_analysis());
        object.readiness.cross_check = Some(Box::new(check));
        if wait.is_some() != was_waiting {
            object.tracked.awaits_status = wait.is_some();
            bundle.mark_unsaved(now);
        }
        if let Some(deadline) = wait.filter(|wait| !wait.is_overdue).and_then(|wait| wait.deadline) {
            bundle.timer.wake_at(deadline);
        }
    }
    check_certificates(bundle, time);
}

/// The hub renews them in time, but a freeze, a pin or an approval can hold that rollout.
fn check_certificates(bundle: &mut Bundle, time: Now) {
    for object in bundle.objects.values_mut() {
        let Some(expiry) = object.target.as_ref().and_then(|target| target.expires_at_unix_secs) else { continue };
        match u64::try_from(expiry).unwrap_or_default().saturating_mul(1_000).saturating_sub(time.unix_millis) {
            0 => {
                let message =
                    "its generated certificate has expired; let the rollout that renews it reach this cluster";
                object.readiness.cross_check.get_or_insert_default().result = Some(Assessment::degraded(message));
            }
            // The wall clock may jump, or the machine may sleep.
            remaining => bundle.timer.wake_at(time.mono_millis + remaining.min(EXPIRY_CHECK_MILLIS)),
        }
    }
}

fn check(bundle: &Bundle, identity: &Identity, object: &ObjectState, server: Option<&str>, now: u64) -> CrossCheck {
    let result = match (object.judged().signal(), object.judged().subject()) {
        (_, Some(subject)) if progressive::is_canary(&identity.kind) => return canary(bundle, object, subject, now),
        (Some(Signal::Rollout { workload_generation }), Some(subject)) => {
            let is_behind = match workload_signal(bundle, subject) {
                Some(Signal::Workload { generation, .. }) => generation > workload_generation,
                _ => false,
            };
            is_behind.then(|| unnoticed(subject))
        }
        (Some(Signal::Plan { version }), _) if own_health(object) == Some(Health::Healthy) => plan(version, server),
        _ => None,
    };
    CrossCheck { result, ..CrossCheck::default() }
}

fn own_health(object: &ObjectState) -> Option<Health> {
    object.live().map(|live| live.assessment.health)
}

fn workload_signal<'a>(bundle: &'a Bundle, subject: &Subject) -> Option<&'a Signal> {
    bundle.objects.get(&subject.workload)?.judged().signal()
}

fn unnoticed(subject: &Subject) -> Assessment {
    Assessment::progressing(format!("its controller has not observed the change of {} yet", subject.workload))
}

fn plan(version: &str, server: Option<&str>) -> Option<Assessment> {
    let Some(server) = server.and_then(Version::parse) else {
        return Some(Assessment::unknown("is waiting for the API server's version"));
    };
    server.is_before(Version::parse(version)?).then(|| {
        Assessment::progressing(format!(
            "is Complete, but the API server runs {}; check the Plan's nodeSelector and concurrency",
            server.text
        ))
    })
}

fn canary(bundle: &Bundle, object: &ObjectState, subject: &Subject, now: u64) -> CrossCheck {
    let mut inputs = subject.configs.iter().chain([&subject.workload]).filter_map(|input| bundle.objects.get(input));
    let is_applied = inputs.all(ObjectState::is_applied);
    let wait = match object.readiness.cross_check.as_deref() {
        Some(CrossCheck { revision: Some(known), wait, .. }) if *known == subject.revision => *wait,
        Some(CrossCheck { revision: Some(_), .. }) => Some(AnalysisWait::default()),
        _ => (object.tracked.awaits_status || !is_applied).then(AnalysisWait::default),
    };
    let revision = Some(subject.revision);
    let analysed_configs = object.readiness.cross_check.as_ref().and_then(|check| check.analysed_configs);
    let Some(Signal::Canary(status)) = object.judged().signal() else {
        // A live Canary without a signal has a custom check.
        let wait = wait.filter(|_| object.live().is_none()).map(|wait| AnalysisWait { deadline: None, ..wait });
        return CrossCheck { result: None, revision, analysed_configs, wait };
    };
    let has_new_configs =
        status.tracks_configs && analysed_configs.is_some_and(|known| known != subject.config_revision);
    // Some changes start no analysis, such as a field that gets its default.
    let is_owed = own_health(object) == Some(Health::Healthy)
        && !subject.is_suspended
        && (has_new_configs || has_other_primary(bundle, object, subject));
    let wait = wait.and_then(|wait| wait.advance(status, is_applied, is_owed, now));
    let analysed_configs = if wait.is_none() { Some(subject.config_revision) } else { analysed_configs };
    let is_waiting = wait.is_some() && is_applied && !subject.is_suspended;
    let result = match own_health(object) {
        Some(Health::Progressing) => None,
        _ if is_waiting && status.is_suspended => {
            Some(Assessment::progressing("is suspended, so the change is not analysed; remove spec.suspend"))
        }
        _ if wait.is_some_and(|wait| wait.is_overdue) => Some(Assessment::progressing(
            "has not been analysed, so no Pod has tried the change; check that Flagger runs, and that all Pods of the \
             primary are ready",
        )),
        _ if is_waiting => Some(unnoticed(subject)),
        _ => is_reverted(status, workload_signal(bundle, subject)).then(Assessment::healthy),
    };
    CrossCheck { result, revision, analysed_configs, wait }
}

/// Whether the primary is known to have another Pod template than the Canary's workload.
fn has_other_primary(bundle: &Bundle, canary: &ObjectState, subject: &Subject) -> bool {
    let name = subject.workload.name.clone() + progressive::PRIMARY_SUFFIX;
    let primary = canary.owned().find(|(identity, _)| identity.name == name).and_then(|(_, object)| object.workload());
    let wanted = bundle.objects.get(&subject.workload).and_then(ObjectState::workload);
    primary.zip(wanted).is_some_and(|(primary, wanted)| primary.template.promoted_form != wanted.template.promoted_form)
}

/// A failed change of a ConfigMap alone leaves the same status as a revert, but its workload was applied before the failure.
fn is_reverted(status: &CanaryStatus, workload: Option<&Signal>) -> bool {
    let Some(Signal::Workload { applied_unix_secs: Some(applied), .. }) = workload else { return false };
    let is_applied_since =
        status.phase_since_unix_secs.is_some_and(|failed| failed <= applied + limits::CANARY_CLOCK_SKEW_SECS);
    status.has_failed && status.is_template_promoted && is_applied_since
}

impl AnalysisWait {
    /// Returns `None` when the wait is over.
    fn advance(self, status: &CanaryStatus, is_applied: bool, is_owed: bool, now: u64) -> Option<Self> {
        if !is_applied || status.is_suspended || status.is_promoting {
            return Some(Self { before: Some(*status), ..Self::default() });
        }
        let before = self.before.unwrap_or(*status);
        let has_new_template = status.template != before.template;
        let has_new_configs = status.configs != before.configs;
        // A failed Canary records a new revision first, and leaves that phase in a second write.
        let is_noticed = match status.has_failed {
            true => has_new_template && status.is_template_promoted && !has_new_configs,
            false => has_new_template || has_new_configs,
        };
        let millis = status.interval_secs.saturating_mul(limits::CANARY_WAIT_INTERVALS * 1000);
        let deadline = self.deadline.unwrap_or(now.saturating_add(millis));
        let is_overdue = now >= deadline;
        (!is_noticed && (!is_overdue || is_owed)).then_some(Self {
            before: Some(before),
            deadline: Some(deadline),
            is_overdue,
        })
    }
}

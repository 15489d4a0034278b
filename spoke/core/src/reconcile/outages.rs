//! Excuses the errors that an outage of something else explains, and ends that excuse.
//!
//! Example: the database in the bundle `data` is back at 12:00:00.
//!
//! | in a dependent | excused |
//! |---|---|
//! | a container that failed at 11:59 sits in its back-off until 12:04 | yes |
//! | it starts at 12:04 and fails again | no |
//! | a running Pod is not ready at 12:00:30 | yes |
//! | it is still not ready at 12:01 | no |
//! | a new image cannot be pulled at 11:59 | no |
//!
//! Times are Unix seconds, because they are compared with those of Pods.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Health, Identity};

use super::bundle_state::Bundle;
use super::exposure::Exposure;
use super::object_state::{Judgement, ObjectState, Obstacle, Standing};
use crate::effect::Now;
use crate::ledger::release::JobFailure;
use crate::limits;
use crate::object::health::pods::{Cause, Controller};
use crate::object::health::{self, Workload};

/// If several explain an error, the first is named.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outage {
    /// This bundle is down. It is a dependency, directly or through others.
    Dependency(String),
    Reboot,
    /// The spoke may have restarted because the whole site did.
    SpokeStart,
    /// A workload that had run is replacing its only Pod, as after a drain.
    Replacement,
    /// This workload of the bundle is starting or recovering. That excuses only the others.
    Neighbour(Identity),
    /// A fix, of this bundle or of one that watches it, is not in place yet. That excuses only the runs that began before.
    BeforeFix,
}

impl Outage {
    fn settle_secs(&self) -> u64 {
        match self {
            Self::Reboot => limits::REBOOT_SETTLE_SECS,
            Self::SpokeStart => limits::SPOKE_START_SETTLE_SECS,
            Self::Dependency(_) | Self::Replacement | Self::Neighbour(_) => limits::OUTAGE_SETTLE_SECS,
            Self::BeforeFix => 0,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Outages {
    /// With the time at which each has ended.
    recent: BTreeMap<Outage, Option<u64>>,
    /// Something did not work at the last pass.
    was_troubled: bool,
}

impl Outages {
    pub(super) fn on_spoke_start(&mut self) {
        self.recent.insert(Outage::SpokeStart, None);
    }

    pub(super) fn on_new_release(&mut self) {
        self.recent.retain(|outage, _| matches!(outage, Outage::Dependency(_)));
    }

    /// Whether a Job that was created at this time may have failed for an outage that the spoke has seen.
    pub(super) fn cover(&self, created_at: u64) -> bool {
        let mut seen =
            self.recent.iter().filter(|(outage, _)| !matches!(outage, Outage::SpokeStart | Outage::BeforeFix));
        seen.any(|(outage, ended)| ended.is_none_or(|ended| created_at < ended + outage.settle_secs()))
    }

    fn update(&mut self, ongoing: BTreeSet<Outage>, now: u64) {
        let memory = if self.was_troubled { limits::OUTAGE_MEMORY_SECS_MAX } else { limits::OUTAGE_MEMORY_SECS_MIN };
        self.recent.retain(|_, ended| now < *ended.get_or_insert(now) + memory);
        self.recent.extend(ongoing.into_iter().map(|outage| (outage, None)));
    }

    fn excuse(&self, identity: &Identity, object: &ObjectState, now: u64) -> Option<&Outage> {
        // The Jobs of a CronJob are excused one by one.
        if object.judged().is_own_fault()
            || object.judged().has_failed_for_good()
            || object.judged().job_problem().is_some()
        {
            return None;
        }
        let failed_run = object.judged().culprit().finding().and_then(|finding| finding.run_started_at);
        let began = failed_run.unwrap_or(now.saturating_sub(limits::OUTAGE_READINESS_SECS));
        let explains = |(outage, ended): &(&Outage, &Option<u64>)| {
            let applies = match outage {
                Outage::Neighbour(other) => other != identity,
                Outage::BeforeFix => failed_run.is_some(),
                _ => true,
            };
            applies && ended.is_none_or(|ended| began < ended + outage.settle_secs())
        };
        self.recent.iter().find(explains).map(|(outage, _)| outage)
    }

    /// A Job that waited for its dependency, and failed once that was back, has had its chance.
    fn blame(&self, job: &ObjectState, now: u64) -> JobFailure {
        let failed_at = job.judged().pods().and_then(|(_, monitor)| monitor.finding()?.run_ended_at).unwrap_or(now);
        match self.recent.iter().find(|(_, ended)| ended.is_none_or(|ended| failed_at <= ended)) {
            Some((Outage::Dependency(name), _)) if !job.judged().is_own_fault() => JobFailure::Dependency(name.clone()),
            _ => JobFailure::Own,
        }
    }
}

/// Decides which objects are excused. `down` names the dependencies that are down.
pub(super) fn observe(bundle: &mut Bundle, down: Vec<String>, time: Now) {
    let now = time.unix_millis / 1_000;
    let own = bundle.targets().filter_map(|(identity, object)| own_outage(identity, object.judged().culprit().object));
    let is_own_fix = bundle.release.is_fix && bundle.release.state.rollback.is_none();
    let awaits_fix = is_own_fix && !bundle.is_applied() || bundle.release.neighbours.awaits_fix;
    let ongoing =
        own.chain(down.into_iter().map(Outage::Dependency)).chain(awaits_fix.then_some(Outage::BeforeFix)).collect();
    let outages = &mut bundle.release.outages;
    outages.update(ongoing, now);
    outages.was_troubled = false;
    let mut is_changed = false;
    for (identity, object) in bundle.objects.iter_mut().filter(|(_, object)| object.target.is_some()) {
        object.readiness.excuse = None;
        let (health, _) = object.judged().health();
        if health == Health::Unknown {
            continue;
        }
        let has_failed = health == Health::Degraded && object.judged().has_failed_for_good();
        if has_failed != object.baseline.job_failure.is_some() {
            object.baseline.job_failure = has_failed.then(|| Box::new(outages.blame(object, now)));
            is_changed = true;
        }
        if health != Health::Healthy && matches!(object.judged().standing(), Standing::Waits | Standing::Fails) {
            outages.was_troubled = true;
            let excuse = outages.excuse(identity, object, now);
            if excuse.is_some() && object.judged().standing() == Standing::Fails {
                bundle.timer.wake_at(time.mono_millis + limits::POD_READ_SLOW_MILLIS);
            }
            object.readiness.excuse = excuse.cloned().map(Box::new);
        }
    }
    if is_changed {
        bundle.mark_unsaved(time.mono_millis);
    }
}

fn own_outage(identity: &Identity, object: &ObjectState) -> Option<Outage> {
    let (workload, monitor) = object.judged().pods().filter(|_| object.baseline.symptom.is_none())?;
    let facts = monitor.facts();
    let is_routine = monitor.cause().is_none_or(Cause::is_routine);
    let is_overdue = is_routine && object.judged().standing_unexcused() == Standing::Fails;
    if facts.was_rebooted && !is_overdue {
        return Some(Outage::Reboot);
    }
    // Flagger starts its target from zero for each analysis, while the primary serves.
    let is_delegated = object.target.as_ref().is_some_and(|target| target.delegation.is_some());
    if is_delegated || !workload.is_down() || !monitor.has_read() || monitor.is_between_runs() {
        return None;
    }
    let is_starting = is_routine && !is_overdue;
    let is_interrupted = is_starting && object.readiness.has_run && monitor.finding().is_some();
    if is_interrupted && !facts.has_restarted {
        return Some(Outage::Replacement);
    }
    // Two workloads must not keep excusing each other.
    let is_recovering =
        object.readiness.excuse.as_deref().is_some_and(|outage| !matches!(outage, Outage::Neighbour(_)));
    let is_missed = object.judged().exposure() == Exposure::Unserved && (is_starting || is_recovering);
    (is_interrupted || is_missed).then(|| Outage::Neighbour(identity.clone()))
}

/// Whether a bundle fails its dependents. If Services select some of its workloads, the others do not count.
pub(super) fn is_down(bundle: &Bundle) -> bool {
    let has_servers = bundle.targets().any(|(_, object)| object.judged().exposure() != Exposure::Unselected);
    bundle.targets().any(|(identity, object)| {
        let is_down = match object.judged().lasting_workload() {
            Some(workload) => is_workload_down(object, workload, has_servers),
            None if identity.kind.is("", "Service") => {
                object.readiness.loss.is_some() || bundle.release.ports.is_refused(identity)
            }
            // An operator's database, or a workload with a custom health check.
            None => {
                let judged = object.judged();
                let is_unhealthy = object.live().is_some_and(|live| !live.assessment.is_routine)
                    && matches!(judged.own_health().0, Health::Progressing | Health::Degraded)
                    && judged.job_problem().is_none()
                    && !judged.is_unanalysed();
                is_unhealthy && (identity.kind.group == "apps" || !health::is_built_in(&identity.kind.group))
                    || judged.behind().filter_map(Judgement::lasting_workload).any(Workload::is_down)
            }
        };
        is_down && object.judged().standing() != Standing::Unrelated(Obstacle::AlreadyBroken)
    })
}

fn is_workload_down(object: &ObjectState, workload: &Workload, has_servers: bool) -> bool {
    let is_resting = object.judged().pods().is_some_and(|(_, monitor)| monitor.is_between_runs());
    // The missing Pod may be a database's primary.
    let is_failing_over = workload.controller == Controller::StatefulSet
        && workload.lacks_ready_pods
        && object.judged().standing() == Standing::Waits;
    match object.judged().exposure() {
        _ if is_resting => false,
        Exposure::Unserved => true,
        Exposure::Served => is_failing_over || object.judged().is_scaled_to_zero_by_hand(),
        Exposure::Unselected => !has_servers && workload.is_down(),
    }
}

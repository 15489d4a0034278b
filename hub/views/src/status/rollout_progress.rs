//! How far a bundle is from what Git asks for, as sets of cluster numbers.

use hub_core::planner::{Connectivity, PlannerInputs, WaveProgress};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Column, Fleet, PairId};
use hub_desired::waves::{GroupMembers, wave_label};
use proto_model::failure::Failure;
use proto_model::{Health, Sync, time};
use roaring::RoaringBitmap;

use super::hold_kind::{Hold, HoldKind};
use super::message::{Message, advice};
use super::problem;
use super::replica::{ConnectionState, StatusSource};
use super::rollout_stop::active_rollout;
use super::words::{count_clusters, with_more};

/// Finds a bundle's hold in one cluster. It is passed down, because a wave's hold quotes that of a cluster in it.
pub(super) type OwnHold = fn(&Fleet, &dyn StatusSource, &str, &Bundle, u32) -> Option<Hold>;

/// The clusters whose reports say nothing about the present, or that Git no longer covers.
#[derive(Clone)]
pub(super) struct Availability {
    /// Offline, observing or not joined.
    pub(super) disconnected: RoaringBitmap,
    /// Not resynchronized since a hub recovery.
    unsynced: RoaringBitmap,
    /// No longer declared in Git. They keep their releases until an operator removes them.
    undeclared: RoaringBitmap,
}

impl Availability {
    /// From the leader's sample, without the clusters that are back or have yet to return after a restart or failover.
    pub(super) fn sampled(fleet: &Fleet, replica: &dyn StatusSource, connectivity: &Connectivity) -> Self {
        let is_away = |number: &u32| {
            let state = fleet.by_number(*number).map(|(name, record)| ConnectionState::read(replica, name, record));
            !matches!(state, Some(ConnectionState::Connected | ConnectionState::Unknown))
        };
        let mut away = &connectivity.disconnected & &connectivity.offline;
        away.extend((&connectivity.disconnected - &connectivity.offline).into_iter().filter(is_away));
        Self::new(fleet, away)
    }

    pub(super) fn new(fleet: &Fleet, mut disconnected: RoaringBitmap) -> Self {
        let (mut unsynced, mut undeclared) = (RoaringBitmap::new(), RoaringBitmap::new());
        for cluster in fleet.clusters().values() {
            if cluster.key.is_none() || cluster.observing {
                disconnected.insert(cluster.number);
            } else if !fleet.is_resynced(cluster) {
                unsynced.insert(cluster.number);
            }
            if cluster.is_undeclared() {
                undeclared.insert(cluster.number);
            }
        }
        Self { disconnected, unsynced, undeclared }
    }
}

pub(super) struct Progress {
    /// Clusters that should have the bundle, have it, or are removing it.
    pub(super) all: RoaringBitmap,
    /// Clusters that last reported passing with their assignment, whatever it is.
    reported: RoaringBitmap,
    /// Those of them that are connected.
    pub(super) settled: RoaringBitmap,
    /// Settled clusters that are assigned what Git asks for.
    pub(super) ready: RoaringBitmap,
    /// Disconnected clusters that last reported passing with what Git asks for, and so need nothing.
    pub(super) ready_when_last_seen: RoaringBitmap,
    /// Clusters that failed on what Git asks for and have not recovered.
    pub(super) failed: RoaringBitmap,
}

impl Progress {
    pub(super) fn of(bundle: &Bundle, availability: &Availability) -> Self {
        let Availability { disconnected, unsynced, undeclared, .. } = availability;
        let (wanted, ..) = bundle.goals.wanted();
        let targeted = wanted.key_set();
        let off_goal = wanted.changed_set(bundle.assigned());
        let at_goal = &targeted - &off_goal;
        let mut all = targeted | off_goal | &bundle.assignments.removing().0;
        if bundle.declaration.declared() {
            all -= undeclared;
        }
        let reported = bundle.passing() & &all;
        let mut failed = &*bundle.reports.with_sync(Sync::Failed) & (&at_goal | &bundle.assignments.removing().0);
        failed |= (&*bundle.reports.with_health(Health::Degraded) & &at_goal) - &reported;
        failed -= disconnected | excused_after_rollout(bundle);
        if let Some(rollout) = active_rollout(bundle).filter(|rollout| !rollout.is_rollback) {
            // The rollout gives the clusters that it updated until their deadline.
            failed -= &rollout.moved.0;
            let recorded = (&rollout.failed.0 - (&reported & &at_goal)) - (&rollout.skipped.0 & disconnected);
            failed |= if bundle.goals.queued().is_some() { recorded & &at_goal } else { recorded };
        }
        let mut ready_when_last_seen = (&reported & disconnected & &at_goal) - unsynced - &bundle.reports.reverted().0;
        if let Some(rollout) = &bundle.rollout {
            // These went offline before their soak had ended, and the release may be the cause.
            ready_when_last_seen -= rollout.unhealthy.key_set();
        }
        let settled = (&reported - disconnected) - unsynced;
        Self { ready: &settled & at_goal, ready_when_last_seen, failed: failed & &all, reported, settled, all }
    }

    /// The settled clusters that have the current rollout's release, which is not what Git asks for while that is queued.
    pub(super) fn on_release(&self, bundle: &Bundle) -> RoaringBitmap {
        match active_rollout(bundle).filter(|rollout| rollout.is_rollback || bundle.goals.queued().is_some()) {
            Some(rollout) => {
                let ahead = rollout.turns.ahead.0.clone();
                ((assigned_to(bundle, bundle.goal()) | ahead) & &self.settled) - stranded(bundle)
            }
            None => self.ready.clone(),
        }
    }

    /// The clusters that a rollback has restored, or had nothing to undo in.
    pub(super) fn restored(&self, bundle: &Bundle) -> RoaringBitmap {
        // A cluster sends no report on a bundle that it does not have, as after the rollback of a rename.
        let mut without_bundle = &self.all - bundle.assigned().key_set() - &bundle.assignments.removing().0;
        if bundle.is_rolling_back() {
            without_bundle -= bundle.goal().key_set();
        }
        (without_bundle | &self.reported) - bundle.assignments.unrestored().key_set()
    }

    /// The clusters that lists and details count as failed.
    pub(super) fn counted_as_failed(&self, bundle: &Bundle, availability: &Availability) -> RoaringBitmap {
        let rollout = active_rollout(bundle).filter(|rollout| has_failed_by_gate(rollout));
        let by_gate = rollout.map(|rollout| &rollout.failed.0 & &self.all).unwrap_or_default();
        by_gate | &self.failed | broken_earlier(bundle, availability)
    }
}

/// The clusters that keep the release which a rollback undoes, because its goal has nothing else for them.
pub(super) fn stranded(bundle: &Bundle) -> RoaringBitmap {
    let unrestored = bundle.assignments.unrestored().keys().copied().filter(|_| bundle.is_rolling_back());
    unrestored.filter(|cluster| bundle.has_goal(*cluster) && !bundle.can_restore(*cluster)).collect()
}

/// The clusters in which a finished release does not work, and another bundle is the likelier cause.
pub(super) fn excused_after_rollout(bundle: &Bundle) -> RoaringBitmap {
    if bundle.is_soaking() { RoaringBitmap::new() } else { bundle.with_effect(hub_core::state::Effect::is_excuse) }
}

/// A metric gate fails clusters that are healthy, so they have nothing to recover from.
fn has_failed_by_gate(rollout: &Rollout) -> bool {
    rollout.failure_causes.values().any(|cause| cause.is_by_metric_gate())
}

/// The failed clusters in which the release works again.
pub(super) fn recovered(bundle: &Bundle, rollout: &Rollout) -> RoaringBitmap {
    let works = |cluster: &u32| bundle.has_goal(*cluster) && bundle.is_passing(*cluster);
    if has_failed_by_gate(rollout) { RoaringBitmap::new() } else { rollout.failed.0.iter().filter(works).collect() }
}

/// A new cluster starts another rollout of a finished release, which must not hide where that release is broken.
pub(super) fn broken_earlier(bundle: &Bundle, availability: &Availability) -> RoaringBitmap {
    let last = bundle.past.rollouts().back().filter(|last| last.state == State::Done && !last.is_rollback);
    let repeats =
        |rollout: &&Rollout| rollout.revision.is_some() && rollout.revision == last.and_then(|last| last.revision);
    let Some(rollout) = active_rollout(bundle).filter(|rollout| rollout.state == State::Running).filter(repeats) else {
        return RoaringBitmap::new();
    };
    let broken = (bundle.reports.apply_failed() | &*bundle.reports.with_health(Health::Degraded))
        - bundle.passing()
        - &availability.disconnected;
    let had_release = |cluster: &u32| bundle.has_goal(*cluster) && rollout.previous_pairs.get(cluster) != Some(&None);
    broken.into_iter().filter(had_release).collect()
}

/// The clusters that are assigned their pair in `goal`.
pub(super) fn assigned_to(bundle: &Bundle, goal: &Column<PairId>) -> RoaringBitmap {
    goal.key_set() - goal.changed_set(bundle.assigned())
}

/// The cause or state of the first of `clusters`; `None` if there is none.
pub(super) fn describe_clusters(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    (name, bundle): (&str, &Bundle),
    clusters: &RoaringBitmap,
) -> Option<Message> {
    let status = |number: u32| {
        let Some((cluster, record)) = fleet.by_number(number) else {
            return ("a removed cluster", (&Failure::Offline).into());
        };
        let status = match ConnectionState::read(replica, cluster, record) {
            ConnectionState::Connected => {
                (&fleet.delivery().reported_failure(name, bundle, number, |bundle| replica.report(cluster, bundle)))
                    .into()
            }
            ConnectionState::Unknown => problem::ClusterStatus::State("expected to reconnect".into()),
            ConnectionState::Offline | ConnectionState::NotJoined => (&Failure::Offline).into(),
        };
        (cluster, status)
    };
    problem::of_clusters(clusters.iter().map(status), clusters.len(), "is")
}

/// Names the soak of the current wave; `None` unless its updated clusters are soaking at fleet time `now_millis`.
pub(super) fn describe_soak(bundle: &Bundle, rollout: &Rollout, now_millis: u64) -> Option<String> {
    let group = rollout.current.as_ref()?;
    let secs = rollout.policy.waves.get(group.wave as usize)?.soak.secs;
    let is_soaking = WaveProgress::of(bundle, rollout).is_soaking();
    let wave = wave_label(&rollout.policy, group);
    if let Some(hold) = describe_gate_hold(rollout) {
        Some(hold)
    } else if is_soaking && secs > 0 && now_millis < rollout.soak_end() {
        Some(format!("{wave} is soaking for {}", time::format_duration(secs)))
    } else {
        (is_soaking && rollout.awaits_gates()).then(|| format!("{wave} is waiting for its metric gates to pass"))
    }
}

/// Set while the current wave's soak or metric gates are still to come, because it counts some cluster as not healthy.
/// That includes one that has only just reconnected. Offline clusters delay this only until the others have soaked.
pub(super) fn describe_coming_soak(
    bundle: &Bundle,
    rollout: &Rollout,
    disconnected: &RoaringBitmap,
    now_millis: u64,
) -> Option<String> {
    let group = rollout.current.as_ref()?;
    let secs = rollout.policy.waves.get(group.wave as usize)?.soak.secs;
    if !rollout.is_in_progress() || rollout.skips_gates() || secs == 0 && !rollout.awaits_gates() {
        return None;
    }
    let unhealthy: RoaringBitmap = rollout.unhealthy.key_set();
    let awaited = unhealthy - &rollout.failed.0 - &rollout.skipped.0 - bundle.without_evidence();
    let is_coming = !awaited.is_subset(disconnected) || !awaited.is_empty() && now_millis < rollout.soak_end();
    let check =
        if secs > 0 { format!("soaks for {}", time::format_duration(secs)) } else { "checks its metric gates".into() };
    is_coming.then(|| format!("{} {check} once its clusters are healthy", wave_label(&rollout.policy, group)))
}

/// Set while the current wave's metric gates have no data.
pub(super) fn describe_gate_hold(rollout: &Rollout) -> Option<String> {
    let reason = rollout.gate_without_data()?;
    Some(format!("{} is held because {reason}", wave_label(&rollout.policy, rollout.current.as_ref()?)))
}

/// The offline and suspended clusters that the current wave waits for; empty if it also waits for anything else.
pub(super) fn awaited_clusters(bundle: &Bundle, offline: &RoaringBitmap) -> RoaringBitmap {
    active_rollout(bundle).map(|rollout| WaveProgress::of(bundle, rollout).absent(offline)).unwrap_or_default()
}

/// Continues "wave NAME" with a cluster that keeps the wave from ending, its hold, and how to go on.
pub(super) fn describe_awaited(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
    offline: &RoaringBitmap,
    own_hold: OwnHold,
) -> Option<Message> {
    let undecided = || super::verdicts::describe_undecided(fleet, replica, name, bundle, offline);
    let other_bundle = || super::application::describe_wait(fleet, name, bundle, |_| true);
    if let Some(cause) =
        super::verdicts::describe_absent(fleet, replica, name, bundle).or_else(undecided).or_else(other_bundle)
    {
        return Some(cause);
    }
    let awaited = awaited_clusters(bundle, offline);
    let (cluster, record) = fleet.by_number(awaited.min().or_else(|| first_unassigned(bundle))?)?;
    let skip = |before: &str| advice(before, format!("drover rollout skip {name} --cluster {cluster}"), "");
    let absent = |state: &str, remedy: &str| {
        let cause = with_more(format!("is waiting for {cluster}, which {state}"), awaited.len() - 1);
        Message::new(cause).advise(skip(&format!("{remedy} it, or run ")))
    };
    let hold = || own_hold(fleet, replica, name, bundle, record.number);
    Some(match record.key {
        _ if awaited.is_empty() => {
            let hold = hold().filter(|hold| !matches!(hold.kind, HoldKind::Offline | HoldKind::Rendering))?;
            hold.message.after(&format!("is waiting for {cluster}: "))
        }
        None => absent("has not joined", "join"),
        Some(_) if record.observing => absent("only observes", "remove --observe from"),
        Some(_) if offline.contains(record.number) => absent("is offline", "reconnect"),
        Some(_) => {
            let subject = with_more(format!("is waiting for {cluster}"), awaited.len() - 1);
            hold()?.message.after(&(subject + ": ")).advise(skip("to go on without it, run "))
        }
    })
}

/// Continues "wave NAME" if all that is left of the wave has disconnected too recently to count as offline.
pub(super) fn describe_reconnect_wait(fleet: &Fleet, bundle: &Bundle, connectivity: &Connectivity) -> Option<Message> {
    let rollout = active_rollout(bundle)?;
    let wave = WaveProgress::of(bundle, rollout);
    let updating = rollout.unhealthy.keys().copied().collect::<RoaringBitmap>() & wave.due();
    let left = (updating | wave.unassigned().collect::<RoaringBitmap>()) - &rollout.failed.0 - &connectivity.offline;
    let first = fleet.names().get(&left.min()?).filter(|_| left.is_subset(&connectivity.disconnected))?;
    let grace = time::format_duration(hub_core::limits::SILENCE_GRACE_SECS);
    Some(with_more(format!("is waiting for {first} to reconnect within {grace}"), left.len() - 1).into())
}

/// Continues "wave NAME" if all that is left of the wave waits for maintenance windows.
pub(super) fn describe_window_wait(inputs: &PlannerInputs, bundle: &Bundle, rollout: &Rollout) -> Option<String> {
    let group = rollout.current.as_ref()?;
    let has_windows = rollout.policy.waves.get(group.wave as usize)?.windows.is_some();
    if !has_windows || rollout.skips_gates() || rollout.in_flight() > 0 {
        return None;
    }
    let pending: RoaringBitmap = WaveProgress::of(bundle, rollout).unassigned().collect();
    let count = pending.len();
    let undeclared = inputs.without_window(rollout.policy.waves.get(group.wave as usize), &pending).len();
    let closed = inputs.window_closed(&rollout.policy, &GroupMembers::from([(group.clone(), pending)]));
    let cause = match undeclared {
        0 => String::new(),
        _ => format!("; add `maintenance` to the {} that Git gives none", count_clusters(undeclared)),
    };
    (count > 0 && closed.len() == count)
        .then(|| format!("is waiting for a maintenance window in {}{cause}", count_clusters(count)))
}

/// A cluster whose turn has come in a wave that updates nobody.
fn first_unassigned(bundle: &Bundle) -> Option<u32> {
    Some(WaveProgress::of(bundle, active_rollout(bundle)?)).filter(|wave| wave.is_idle())?.unassigned().next()
}

/// The clusters that are not assigned what Git asks for.
pub(super) fn outdated(bundle: &Bundle) -> impl Iterator<Item = u32> {
    bundle
        .goals
        .latest_goal()
        .changed_keys(bundle.assigned())
        .chain(&bundle.assignments.removing().0)
        .chain(&bundle.reports.reverted().0)
}

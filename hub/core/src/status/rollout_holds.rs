//! Explains why a rollout has not updated a cluster yet.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, time};
use roaring::RoaringBitmap;

use super::hold::{Hold, HoldKind, hold};
use super::rollout_progress::describe_awaited;
use super::rollout_stop::pinned_name;
use super::{BundleView, ClusterBundle, StatusSource};
use crate::planner::guard::QueuedTransfers;
use crate::planner::rollout::{self, GroupMembers, RolloutInputs, WaitReason, wave_label};
use crate::planner::sites::{self, SiteWaits};
use crate::planner::{self, PendingTransfers, PlannerInputs, pending_transfers};
use crate::source::window::Gate;
use crate::state::command::SiteDependency;
use crate::state::rollout::{Attribution, Rollout, State, WaveGroup, title};
use crate::state::{Bundle, Fleet, stored_text};

/// Caches wave groups and cross-bundle waits for the duration of one status request.
pub(super) struct RolloutHolds<'a> {
    fleet: &'a Fleet,
    inputs: PlannerInputs,
    groups: RefCell<BTreeMap<String, Arc<GroupMembers>>>,
    window_closed: RefCell<BTreeMap<String, Arc<RoaringBitmap>>>,
    awaited: RefCell<BTreeMap<String, BTreeSet<&'a str>>>,
    transfers: OnceCell<PendingTransfers<'a>>,
    queued: RefCell<Option<QueuedTransfers>>,
    awaited_queued_goals: RefCell<BTreeMap<String, Vec<(String, RoaringBitmap)>>>,
    site_waits: RefCell<BTreeMap<String, SiteWaits>>,
    awaited_clusters: RefCell<BTreeMap<String, Option<String>>>,
    rollback_causes: RefCell<BTreeMap<String, Option<String>>>,
    /// Whether to omit countdowns and the progress of other clusters. See [`Self::steady`].
    is_steady: bool,
    steady_rollouts: RefCell<BTreeMap<String, Arc<Rollout>>>,
}

impl<'a> RolloutHolds<'a> {
    pub(super) fn new(fleet: &'a Fleet, mut inputs: PlannerInputs) -> Self {
        // A replica that has just started has not received the leader's time yet.
        inputs.now_millis = inputs.now_millis.max(fleet.clock_millis);
        Self {
            fleet,
            inputs,
            groups: RefCell::default(),
            window_closed: RefCell::default(),
            awaited: RefCell::default(),
            transfers: OnceCell::new(),
            queued: RefCell::default(),
            awaited_queued_goals: RefCell::default(),
            site_waits: RefCell::default(),
            awaited_clusters: RefCell::default(),
            rollback_causes: RefCell::default(),
            is_steady: false,
            steady_rollouts: RefCell::default(),
        }
    }

    /// For the index, whose rows must not change with the time or with each report of another cluster. These holds have
    /// no countdown, do not name the running wave, and are never of kind `Slot`.
    pub(super) fn steady(fleet: &'a Fleet, inputs: PlannerInputs, queued: Option<QueuedTransfers>) -> Self {
        Self { is_steady: true, queued: RefCell::new(queued), ..Self::new(fleet, inputs) }
    }

    /// Supplies a bundle's wave groups and closed windows, so that they are not computed again.
    pub(super) fn preload(&self, name: &str, groups: &Arc<GroupMembers>, window_closed: &Arc<RoaringBitmap>) {
        self.groups.borrow_mut().insert(name.to_owned(), Arc::clone(groups));
        self.window_closed.borrow_mut().insert(name.to_owned(), Arc::clone(window_closed));
    }

    /// The cache to pass to the next call of [`Self::steady`].
    pub(super) fn into_queued_transfers(self) -> Option<QueuedTransfers> {
        self.queued.into_inner()
    }

    fn rollout_of(&self, target: &ClusterBundle<'_>) -> Option<Arc<Rollout>> {
        let rollout = target.bundle.rollout.as_ref()?;
        if !self.is_steady {
            return Some(with_readable_state(target.bundle, rollout));
        }
        let without_progress = || {
            let mut rollout = Arc::unwrap_or_clone(with_readable_state(target.bundle, rollout));
            rollout.unhealthy.clear();
            rollout.moved.0.clear();
            Arc::new(rollout)
        };
        let mut all = self.steady_rollouts.borrow_mut();
        Some(Arc::clone(all.entry(target.name.to_owned()).or_insert_with(without_progress)))
    }

    pub(super) fn inputs(&self) -> &PlannerInputs {
        &self.inputs
    }

    pub(super) fn groups(&self, name: &str, bundle: &Bundle, rollout: &Rollout) -> Arc<GroupMembers> {
        let mut all = self.groups.borrow_mut();
        let known = all.entry(name.to_owned());
        Arc::clone(known.or_insert_with(|| Arc::new(planner::wave_groups(self.fleet, bundle, &rollout.policy))))
    }

    fn window_closed(&self, name: &str, rollout: &Rollout, groups: &GroupMembers) -> Arc<RoaringBitmap> {
        let mut all = self.window_closed.borrow_mut();
        let known = all.entry(name.to_owned());
        Arc::clone(known.or_insert_with(|| Arc::new(self.inputs.window_closed(&rollout.policy, groups))))
    }

    /// The first dependency that is not ready at the cluster's site.
    pub(super) fn awaited_at_site(&self, target: &ClusterBundle<'_>) -> Option<SiteDependency> {
        target.bundle.site_dependencies.first()?;
        let mut all = self.site_waits.borrow_mut();
        let waits = all.entry(target.name.to_owned()).or_insert_with(|| sites::waits(self.fleet, target.bundle));
        waits.iter().find(|(_, clusters)| clusters.contains(target.record.number)).map(|(on, _)| on.clone())
    }

    /// The best available wall-clock time.
    fn unix_millis(&self) -> u64 {
        self.fleet.at_unix_millis.max(self.inputs.minute().unwrap_or_default() * 60_000)
    }

    /// The hold that the bundle's rollout places on a cluster, if any.
    pub(super) fn hold(&self, target: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
        if view.is_at_goal {
            return None;
        }
        let rollout = &*self.rollout_of(target)?;
        if target.bundle.queued.is_some() && target.bundle.has_goal(target.record.number) {
            return Some(self.with_rollback_cause(target, queued_goal_hold(target, rollout)));
        }
        let (none, groups) = (RoaringBitmap::new(), self.groups(target.name, target.bundle, rollout));
        let inputs = RolloutInputs {
            groups: &groups,
            off_goal: &none,
            held: &none,
            excluded: &none,
            suspended: &none,
            disconnected: &self.inputs.connectivity.disconnected,
            offline: &self.inputs.connectivity.offline,
            unenrolled: &self.inputs.connectivity.unenrolled,
            healthy: &none,
            apply_failed: &none,
            blocked: &none,
            frozen: &none,
            window_closed: &self.window_closed(target.name, rollout, &groups),
            now_millis: self.inputs.now_millis,
            is_impaired: self.inputs.connectivity.is_impaired,
        };
        let cluster = target.record.number;
        let Some(wait) = rollout::wait_reason(rollout, &inputs, cluster) else {
            // The pinned release may use variables that this cluster no longer defines.
            return target.bundle.pinned.as_ref().map(|pinned| pinned_hold(target, pinned));
        };
        let own = groups.iter().find(|(_, members)| members.contains(cluster)).map(|(own, _)| own);
        let (policy, now_millis) = (&rollout.policy, self.inputs.now_millis);
        let (kind, message) = describe_wait(target.name, rollout, &wait, now_millis);
        let mut hold = Hold { wave: own.map(|own| title(policy, own)), ..hold(kind, None, message) };
        match wait {
            WaitReason::Window => {
                let gate = self.inputs.gate_of(own.and_then(|own| policy.waves.get(own.wave as usize)), cluster);
                hold.until_unix_millis = if let Gate::Closed(opens) = gate { opens } else { None };
                hold.message = self.window_message(gate);
            }
            WaitReason::Wave { group, awaits_approval: false, .. } if self.is_steady => {
                hold.message = format!("waiting for {}", wave_label(policy, &group));
            }
            WaitReason::Wave { group, current: at, soaks_until_millis, .. } => {
                if let Some((at, cause)) = at.as_ref().zip(self.describe_awaited(target)) {
                    hold.message =
                        format!("waiting for {}; {} {cause}", wave_label(policy, &group), wave_label(policy, at));
                }
                hold.blocking_wave = at.map(|at| title(policy, &at));
                hold.until_unix_millis =
                    soaks_until_millis.map(|until| self.unix_millis() + until.saturating_sub(now_millis));
            }
            WaitReason::Failed(at) => hold.blocking_wave = Some(title(policy, &at)),
            WaitReason::Slot { slots } => hold.slots = Some(slots),
            WaitReason::Paused(by) | WaitReason::Aborted(by) => hold.by = Some(by.actor),
            WaitReason::Approval { .. }
            | WaitReason::Offline
            | WaitReason::Skipped
            | WaitReason::Impaired
            | WaitReason::Images => {}
        }
        super::prepull::add_to_hold(rollout, cluster, &mut hold);
        Some(self.with_rollback_cause(target, hold))
    }

    fn describe_awaited(&self, target: &ClusterBundle<'_>) -> Option<String> {
        let find = || describe_awaited(self.fleet, target.name, target.bundle, &self.inputs.connectivity.offline);
        self.awaited_clusters.borrow_mut().entry(target.name.to_owned()).or_insert_with(find).clone()
    }

    /// After a rollback, explains a `Failed` or `Aborted` hold with the failed cluster or the operator's reason.
    fn with_rollback_cause(&self, target: &ClusterBundle<'_>, mut hold: Hold) -> Hold {
        if matches!(hold.kind, HoldKind::Failed | HoldKind::Aborted) {
            let mut causes = self.rollback_causes.borrow_mut();
            let find = || super::rollback_cause(self.fleet, target.name, target.bundle);
            if let Some(cause) = causes.entry(target.name.to_owned()).or_insert_with(find) {
                hold.message.clone_from(cause);
            }
        }
        hold
    }

    /// The hold for a transfer with another bundle whose new goal is still queued.
    pub(super) fn queued_transfer_hold(&self, replica: &impl StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
        let find = || {
            let mut queued = self.queued.borrow_mut();
            let queued = queued.get_or_insert_default();
            queued.update(self.fleet, replica);
            queued.awaited(self.fleet, replica, target.name, target.bundle)
        };
        let mut behind = self.awaited_queued_goals.borrow_mut();
        let mut awaited = behind.entry(target.name.to_owned()).or_insert_with(find).iter();
        let (other, _) = awaited.find(|(_, clusters)| clusters.contains(target.record.number))?;
        let until = match self.fleet.bundles.get(other)?.pinned {
            Some(_) => format!("is pinned to an older release; run `drover rollback {other} --unpin`"),
            None => format!("is still in an older rollout; run `drover rollout supersede {other}` to end it"),
        };
        let message =
            format!("objects move between this bundle and {other}, so both must update together, but {other} {until}");
        Some(Hold { bundle: Some(other.clone()), ..hold(HoldKind::Owner, None, message) })
    }

    /// The next step for an operator when this bundle waits for `other`.
    pub(super) fn next_step(&self, replica: &impl StatusSource, target: &ClusterBundle<'_>, other: &str) -> String {
        let mut missing = self.missing_approvals(replica, target.name, target.record.number).into_iter();
        match missing.find(|(unapproved, _)| self.is_deadlocked(replica, target.name, unapproved)) {
            Some((unapproved, wave)) => {
                format!("this needs an approval: `drover rollout approve {unapproved} --wave {}`", wave + 1)
            }
            None => format!("run `drover explain {} {other}` to see why", target.cluster),
        }
    }

    /// The cluster's wave in a bundle's rollout, if that wave has not started and needs approval.
    fn unapproved_wave(&self, name: &str, cluster: u32) -> Option<u32> {
        let bundle = self.fleet.bundles.get(name)?;
        let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.state == State::Running)?;
        let groups = self.groups(name, bundle, rollout);
        let (group, _) = groups.iter().find(|(_, members)| members.contains(cluster))?;
        let comes_later = !rollout.has_passed(group) && rollout.current.as_ref() != Some(group);
        (comes_later && rollout.needs_approval(group)).then_some(group.wave)
    }

    /// Whether `other` waits for this bundle, directly or indirectly. That is a deadlock: `other` would ask for its
    /// approval only on reaching the wave, which it never does.
    fn is_deadlocked(&self, replica: &impl StatusSource, name: &str, other: &str) -> bool {
        let (mut open, mut seen) = (vec![other], BTreeSet::from([other]));
        while let Some(waiting) = open.pop() {
            let awaited = self.awaited(replica, waiting);
            if awaited.contains(&name) {
                return true;
            }
            open.extend(awaited.into_iter().filter(|next| seen.insert(next)));
        }
        false
    }

    /// The bundles that this bundle's current wave waits for: those with a later wave that needs approval, and
    /// dependencies that are not updated yet.
    fn awaited(&self, replica: &impl StatusSource, name: &str) -> BTreeSet<&'a str> {
        let bundle = self.fleet.bundles.get(name);
        let Some((bundle, rollout)) = bundle.and_then(|one| Some((one, one.rollout.as_ref()?))) else {
            return BTreeSet::new();
        };
        let needed = |at: u32| {
            let all =
                self.fleet.goal(bundle, at).and_then(|pair| replica.depends_on(&pair.variant)).unwrap_or_default();
            let others = all.into_iter().filter_map(|one| self.fleet.bundles.get_key_value(&one.bundle));
            others.filter(move |(_, other)| !other.has_goal(at)).map(|(other, _)| other.as_str())
        };
        let find = || {
            let is_stalled = rollout.in_flight() <= rollout.blocked.0.len();
            let approvals = rollout
                .members
                .0
                .iter()
                .filter(|_| is_stalled)
                .flat_map(|at| self.missing_approvals(replica, name, at));
            approvals.map(|(other, _)| other).chain(rollout.blocked.0.iter().flat_map(needed)).collect()
        };
        self.awaited.borrow_mut().entry(name.to_owned()).or_insert_with(find).clone()
    }

    /// The bundles that must update together with this one in a cluster, and whose wave there has not started and needs
    /// approval.
    fn missing_approvals(&self, replica: &impl StatusSource, name: &str, cluster: u32) -> Vec<(&'a str, u32)> {
        let others = self.fleet.bundles.keys().filter(|other| *other != name);
        let mut missing: Vec<_> =
            others.filter_map(|other| Some((other.as_str(), self.unapproved_wave(other, cluster)?))).collect();
        if !missing.is_empty() {
            let transfers = self.transfers.get_or_init(|| pending_transfers(self.fleet, replica)).get(&cluster);
            let together = planner::connected(transfers.map(Vec::as_slice).unwrap_or_default(), name);
            missing.retain(|(other, _)| together.contains(other));
        }
        missing
    }

    fn window_message(&self, gate: Gate) -> String {
        match (gate, self.inputs.minute()) {
            (_, None) => "the clocks of the hub replicas disagree, so all maintenance windows count as closed; \
                     synchronize the clocks"
                .into(),
            (Gate::Closed(Some(opens)), _) if self.is_steady => {
                format!("waiting for the maintenance window, which opens at {}", time::utc(opens))
            }
            (Gate::Closed(Some(opens)), Some(minute)) => {
                let left = (opens / 1_000).saturating_sub(minute * 60);
                format!(
                    "waiting for the maintenance window, which opens at {} (in {})",
                    time::utc(opens),
                    time::format_duration(left)
                )
            }
            _ => "the maintenance window never opens; check its schedule".into(),
        }
    }
}

/// The rollout for display. If the hub itself aborted it, the frozen reason in the state is replaced with a clear one.
pub(super) fn with_readable_state(bundle: &Bundle, rollout: &Arc<Rollout>) -> Arc<Rollout> {
    if !rollout.state.is_refused() {
        return Arc::clone(rollout);
    }
    let mut attempts = bundle.history.iter().rev().filter(|record| !record.is_rollback && !record.state.is_refused());
    let last_attempt = attempts.find(|record| record.release == rollout.release);
    if let Some(aborted) = last_attempt.filter(|one| matches!(one.state, State::Aborted(_)) && one.failed.is_empty()) {
        return Arc::new(Rollout { state: aborted.state.clone(), ..(**rollout).clone() });
    }
    let outcome = match last_attempt.map(|record| &record.failed[..]) {
        Some([only]) => format!("failed on {}", only.0),
        Some([first, ..]) => format!("failed on {} and other clusters", first.0),
        _ => "failed, was aborted or was rolled back earlier".into(),
    };
    let reason = format!("Git still asks for a release that {outcome}");
    let state = State::Aborted(Attribution { actor: stored_text::HUB.into(), reason });
    Arc::new(Rollout { state, ..(**rollout).clone() })
}

fn pinned_hold(target: &ClusterBundle<'_>, (release, attribution): &(Digest, Attribution)) -> Hold {
    let (bundle, release, by) = (target.name, pinned_name(target.bundle, release), attributed_to(attribution));
    let message = format!("pinned to {release} {by}; run `drover rollback {bundle} --unpin` to follow Git again");
    Hold { by: Some(attribution.actor.clone()), ..hold(HoldKind::Pinned, None, message) }
}

/// The hold for a cluster that has the current rollout's goal while a newer goal is queued.
fn queued_goal_hold(target: &ClusterBundle<'_>, rollout: &Rollout) -> Hold {
    let bundle = target.name;
    if let Some(pinned) = &target.bundle.pinned {
        return pinned_hold(target, pinned);
    }
    if rollout.is_rollback {
        let message =
            "the release in Git failed and is being rolled back; a fix can roll out once the rollback has finished";
        return hold(HoldKind::Failed, None, message);
    }
    let message = format!(
        "a newer release is queued behind the current rollout; run `drover rollout supersede {bundle}` to \
             start it now"
    );
    hold(HoldKind::Wave, None, message)
}

fn attributed_to(Attribution { actor, reason }: &Attribution) -> String {
    if reason.is_empty() { format!("by {actor}") } else { format!("by {actor}: {reason}") }
}

/// Includes the commit if it is known, so that the command cannot approve a newer release.
fn approval_hint(bundle: &str, rollout: &Rollout) -> String {
    match rollout.commit.get(..10) {
        Some(commit) => format!("is waiting for approval: `drover rollout approve {bundle} --commit {commit}`"),
        None => format!("is waiting for approval: `drover rollout approve {bundle}`"),
    }
}

pub(super) fn slot_message(slots: u64) -> String {
    format!("waiting for a free slot: the wave updates {slots} at a time (maxConcurrent)")
}

fn describe_wait(bundle: &str, rollout: &Rollout, wait: &WaitReason, now_millis: u64) -> (HoldKind, String) {
    let policy = &rollout.policy;
    match wait {
        WaitReason::Wave { group, current: at, soaks_until_millis, awaits_approval } => {
            let before = at.as_ref().map_or_else(|| "the first wave".into(), |at| wave_label(policy, at));
            let progress = match soaks_until_millis {
                Some(until) => {
                    format!(
                        "is soaking for another {}",
                        time::format_duration(until.saturating_sub(now_millis).div_ceil(1_000))
                    )
                }
                None if *awaits_approval => approval_hint(bundle, rollout),
                None => match rollout.gate_without_data() {
                    Some(reason) => format!("is held because {reason}"),
                    None => "is running".into(),
                },
            };
            (HoldKind::Wave, format!("waiting for {}; {before} {progress}", wave_label(policy, group)))
        }
        WaitReason::Slot { slots } => (HoldKind::Slot, slot_message(*slots)),
        WaitReason::Approval { wave: number } => {
            let group = WaveGroup { wave: *number, group: String::new() };
            let name = wave_label(policy, &group);
            (HoldKind::Approval, format!("{name} {}", approval_hint(bundle, rollout)))
        }
        WaitReason::Window => (HoldKind::Window, "the maintenance window is closed".into()),
        WaitReason::Images => (HoldKind::Images, "checking that the nodes have the release's images".into()),
        WaitReason::Offline => {
            (HoldKind::Offline, "the spoke is not connected; the cluster is updated when it reconnects".into())
        }
        WaitReason::Skipped => (HoldKind::Skipped, "an operator skipped this cluster in the current rollout".into()),
        WaitReason::Failed(group) => {
            let name = wave_label(policy, group);
            let next = format!(
                "push a fix or run `drover rollback {bundle}` (`drover rollout resume {bundle}` would deploy \
                     the failing release to more clusters)"
            );
            let cause = rollout.gate_failure().unwrap_or("too many clusters failed");
            (HoldKind::Failed, format!("{cause} in {name}; {next}"))
        }
        WaitReason::Paused(by) => (
            HoldKind::Paused,
            format!("the rollout was paused {}; continue it with `drover rollout resume {bundle}`", attributed_to(by)),
        ),
        WaitReason::Aborted(by) => (
            HoldKind::Aborted,
            format!("the rollout was aborted {}; push a fix or run `drover rollout retry {bundle}`", attributed_to(by)),
        ),
        WaitReason::Impaired => {
            let reason = "the rollout is on hold because clusters disconnected together and the hub may be the cause";
            (HoldKind::Impaired, format!("{reason}; if the hub is healthy, run `drover rollout resume {bundle}`"))
        }
    }
}

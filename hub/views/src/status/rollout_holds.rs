//! Gets the planner's decision for the status views, and words the reasons that come from a rollout.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use hub_core::planner::decision::Reason;
use hub_core::planner::guard::FleetDeletions;
use hub_core::planner::guard::QueuedTransfers;
use hub_core::planner::holds::{Decider, Decision};
use hub_core::planner::rollout::{self, GateInputs};
use hub_core::planner::waits::{self, QueueWait};
use hub_core::planner::{self, PendingTransfers, PlannerInputs, WaveProgress, pending_transfers};
use hub_core::state::rollout::{Attribution, Rollout, State};
use hub_core::state::{Bundle, Fleet, stored_text};
use hub_desired::source::catalog::spec::Wave;
use hub_desired::source::window::Gate;
use hub_desired::waves::{GroupMembers, WaveGroup, title, wave_label};
use proto_model::time;
use roaring::RoaringBitmap;

use super::hold_kind::{Hold, HoldKind, hold, hold_with};
use super::message::{Message, advice};
use super::replica::StatusSource;
use super::rollout_progress::{OwnHold, describe_awaited};
use super::rollout_stop::{
    active_rollout, advice_after_abort, end_of_rollback, failure_advice, has_withdrawn_release, pinned_name,
    waits_for_fix,
};
use super::target::ClusterBundle;
use super::words::attributed_to;

/// Caches wave groups and cross-bundle waits for the duration of one status request.
pub(super) struct RolloutHolds<'a> {
    fleet: &'a Fleet,
    inputs: PlannerInputs,
    groups: RefCell<BTreeMap<String, Arc<GroupMembers>>>,
    window_closed: RefCell<BTreeMap<String, Arc<RoaringBitmap>>>,
    awaited: RefCell<BTreeMap<String, BTreeSet<&'a str>>>,
    transfers: OnceCell<PendingTransfers<'a>>,
    /// The distinct values of `transfers`.
    links: OnceCell<BTreeSet<(&'a str, &'a str)>>,
    fleet_deletions: OnceCell<FleetDeletions<'a>>,
    decider: RefCell<Decider<'a>>,
    /// The clusters that `decisions` cover.
    scope: RefCell<RoaringBitmap>,
    decisions: RefCell<BTreeMap<String, Rc<Decision>>>,
    has_gates: bool,
    awaited_clusters: RefCell<BTreeMap<String, Option<Message>>>,
    stop_causes: RefCell<BTreeMap<String, Option<Message>>>,
    /// By the name of a dependency.
    waits_for_fix: RefCell<BTreeMap<String, bool>>,
    /// Whether to omit countdowns and the progress of other clusters. See [`Self::steady`].
    is_steady: bool,
}

impl<'a> RolloutHolds<'a> {
    pub(super) fn fleet_deletions(&self, replica: &dyn StatusSource) -> &FleetDeletions<'a> {
        self.fleet_deletions.get_or_init(|| FleetDeletions::of(self.fleet, replica))
    }

    pub(super) fn new(fleet: &'a Fleet, mut inputs: PlannerInputs) -> Self {
        // A replica that has just started has not received the leader's time yet.
        inputs.now_millis = inputs.now_millis.max(fleet.clock_millis());
        Self {
            fleet,
            inputs,
            groups: RefCell::default(),
            window_closed: RefCell::default(),
            awaited: RefCell::default(),
            transfers: OnceCell::new(),
            links: OnceCell::new(),
            fleet_deletions: OnceCell::new(),
            decider: RefCell::new(Decider::new(fleet, QueuedTransfers::default())),
            scope: RefCell::default(),
            decisions: RefCell::default(),
            has_gates: true,
            awaited_clusters: RefCell::default(),
            stop_causes: RefCell::default(),
            waits_for_fix: RefCell::default(),
            is_steady: false,
        }
    }

    /// For the index, whose rows must not change with the time or with each report of another cluster. These holds have
    /// no countdown, do not name the running wave, and are never of kind `Slot`.
    pub(super) fn steady(fleet: &'a Fleet, inputs: PlannerInputs, queued: Option<QueuedTransfers>) -> Self {
        Self {
            is_steady: true,
            decider: RefCell::new(Decider::new(fleet, queued.unwrap_or_default())),
            ..Self::new(fleet, inputs)
        }
    }

    /// Leaves out the reasons that need the wave groups.
    pub(super) fn without_gates(fleet: &'a Fleet, inputs: PlannerInputs) -> Self {
        Self { has_gates: false, ..Self::new(fleet, inputs) }
    }

    /// Names the clusters whose holds will be asked for.
    pub(super) fn set_scope(&self, clusters: RoaringBitmap) {
        self.scope.replace(clusters);
        self.decisions.borrow_mut().clear();
    }

    pub(super) fn decision(&self, replica: &dyn StatusSource, name: &str, bundle: &Bundle) -> Rc<Decision> {
        if let Some(known) = self.decisions.borrow().get(name) {
            return Rc::clone(known);
        }
        let connectivity = &self.inputs.connectivity;
        let scope = self.scope.borrow();
        let off_goal: &RoaringBitmap = &scope.iter().filter(|cluster| !bundle.has_goal(*cluster)).collect();
        let mut decision = self.decider.borrow_mut().decide(replica, name, bundle, off_goal, &connectivity.offline);
        if let Some(rollout) = bundle.rollout.as_ref().filter(|_| self.has_gates) {
            let groups = &self.groups(name, bundle, rollout);
            let window_closed = &bundle.awaiting_window(&(&*self.window_closed(name, rollout, groups) & off_goal));
            rollout::add_gates(
                &mut decision.holds,
                rollout,
                GateInputs { off_goal, missed: &bundle.proofs.missed().0, groups, window_closed, connectivity },
            );
        }
        Rc::clone(self.decisions.borrow_mut().entry(name.to_owned()).or_insert(Rc::new(decision)))
    }

    /// Supplies a bundle's wave groups and closed windows, so that they are not computed again.
    pub(super) fn preload(&self, name: &str, groups: &Arc<GroupMembers>, window_closed: &Arc<RoaringBitmap>) {
        self.groups.borrow_mut().insert(name.to_owned(), Arc::clone(groups));
        self.window_closed.borrow_mut().insert(name.to_owned(), Arc::clone(window_closed));
    }

    /// The cache to pass to the next call of [`Self::steady`].
    pub(super) fn into_queued_transfers(self) -> Option<QueuedTransfers> {
        Some(self.decider.into_inner().into_queued_transfers())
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

    /// The best available wall-clock time.
    fn unix_millis(&self) -> u64 {
        self.fleet.at_unix_millis().max(self.inputs.minute().unwrap_or_default() * 60_000)
    }

    /// Words a reason that the bundle's rollout gives.
    pub(super) fn gate_hold(
        &self,
        replica: &dyn StatusSource,
        target: &ClusterBundle<'_>,
        reason: Reason,
        own_hold: OwnHold,
    ) -> Option<Hold> {
        let ClusterBundle { name, bundle, cluster, .. } = *target;
        let number = target.record.number;
        let rollout = bundle.rollout.as_ref()?;
        let groups = self.has_gates.then(|| self.groups(name, bundle, rollout));
        let own = groups
            .iter()
            .flat_map(|groups| &**groups)
            .find(|(_, members)| members.contains(number))
            .map(|(group, _)| group);
        let policy = &rollout.policy;
        let mut found = match reason {
            Reason::Skipped => hold(
                HoldKind::Skipped,
                None,
                Message::new("an operator skipped this cluster in the current rollout").advise(advice(
                    "",
                    format!("drover rollout retry {name} --cluster {cluster}"),
                    " includes it again",
                )),
            ),
            Reason::Reverted => reverted_hold(name, bundle, rollout),
            Reason::Withdrawn | Reason::Stopped | Reason::Paused => stopped_hold(
                (name, bundle),
                &with_readable_state(bundle, rollout),
                advice_after_abort(self.fleet, name, bundle),
            )?,
            Reason::Approval | Reason::Approvers => {
                let wave = wave_label(policy, &WaveGroup { wave: own?.wave, group: String::new() });
                let hint = approval_hint_for(target, rollout, own.map(|own| own.wave));
                hold_with(HoldKind::Approval, None, hint.after(&(wave + " ")))
            }
            Reason::Impaired => {
                let cause =
                    "the rollout waits for clusters that disconnected together, as they do when the hub restarts";
                hold(
                    HoldKind::Impaired,
                    None,
                    Message::new(cause).advise_command(
                        "if that lasts and the hub is healthy, run ",
                        format!("drover rollout resume {name}"),
                    ),
                )
            }
            Reason::Offline => hold(
                HoldKind::Offline,
                None,
                Message::new("the spoke is not connected").detail("the cluster is updated when it reconnects"),
            ),
            Reason::Wave => self.wave_hold(replica, target, rollout, own?, own_hold),
            Reason::Window => self.window_hold(policy.waves.get(own?.wave as usize), number),
            Reason::Images => hold(HoldKind::Images, None, "checking that the nodes have the release's images"),
            _ => return None,
        };
        found.wave = own.map(|own| title(policy, own));
        super::prepull::add_to_hold(rollout, number, &mut found);
        Some(self.with_stop_cause(target, found))
    }

    /// Also says what the current wave is doing.
    fn wave_hold(
        &self,
        replica: &dyn StatusSource,
        target: &ClusterBundle<'_>,
        rollout: &Rollout,
        own: &WaveGroup,
        own_hold: OwnHold,
    ) -> Hold {
        let policy = &rollout.policy;
        let waiting = format!("waiting for {}", wave_label(policy, own));
        if self.is_steady && !rollout.is_awaiting_approval() {
            return hold(HoldKind::Wave, None, waiting);
        }
        let soak_left = WaveProgress::of(target.bundle, rollout).soak_left_millis(self.inputs.now_millis);
        let progress = if rollout.is_awaiting_approval() {
            approval_hint(target, rollout)
        } else if let Some(cause) = self.describe_awaited(replica, target, own_hold) {
            cause
        } else if let Some(millis) = soak_left {
            format!("is soaking for another {}", time::format_duration(millis.div_ceil(1_000))).into()
        } else {
            rollout
                .gate_without_data()
                .map_or_else(|| "is running".into(), |cause| format!("is held because {cause}").into())
        };
        let current =
            rollout.current.as_ref().map_or_else(|| "the first wave".into(), |group| wave_label(policy, group));
        Hold {
            blocking_wave: rollout.current.as_ref().map(|group| title(policy, group)),
            until_unix_millis: soak_left.map(|millis| self.unix_millis() + millis),
            ..hold_with(HoldKind::Wave, None, Message::new(waiting).and(&progress.after(&(current + " "))))
        }
    }

    /// It depends on other clusters' reports, so the index has none.
    pub(super) fn relapse_hold(&self, target: &ClusterBundle<'_>) -> Option<Hold> {
        let note = super::review::relapse_note(self.fleet, target.bundle).filter(|_| !self.is_steady)?;
        Some(hold(
            HoldKind::Wave,
            None,
            Message::new(note).detail("the rollout goes no further until it works there again"),
        ))
    }

    pub(super) fn catch_up_hold(target: &ClusterBundle<'_>) -> Hold {
        let name = target.name;
        let message = Message::new(
            "the release that this cluster has missed fails in others of its wave that caught up \
                 before it",
        )
        .advise_command(
            "push a fix, or go on without those with ",
            format!("drover rollout skip {name} --cluster NAME"),
        );
        hold(HoldKind::Failed, None, message)
    }

    /// Like [`Self::relapse_hold`], for a release that may have broken another bundle.
    pub(super) fn suspicion_hold(&self, target: &ClusterBundle<'_>) -> Option<Hold> {
        let cause = super::application::describe_suspicion(self.fleet, target.name, target.bundle);
        cause.filter(|_| !self.is_steady).map(|cause| hold(HoldKind::Wave, None, cause.after("the rollout ")))
    }

    /// Set while all slots of the cluster's wave are in use.
    pub(super) fn slot_hold(&self, target: &ClusterBundle<'_>) -> Option<Hold> {
        self.slot_hold_if(target, |rollout, _, slots| {
            WaveProgress::of(target.bundle, rollout)
                .lacks_slot(target.record.number, slots)
                .then(|| slot_message(slots))
        })
    }

    /// Set while the wave keeps its unused slots for clusters that wait for the other side of a transfer.
    pub(super) fn kept_slot_hold(&self, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
        self.slot_hold_if(target, |_, members, slots| {
            let transfers = self.transfers.get_or_init(|| pending_transfers(self.fleet, replica));
            let other =
                waits::slots_kept_for(self.fleet, transfers, target.name, members, slots, target.record.number)?;
            Some(format!("{}, and an earlier cluster waits to update together with {other}", slot_message(slots)))
        })
    }

    /// `message` gets the members and the slots of the cluster's group.
    fn slot_hold_if(
        &self,
        target: &ClusterBundle<'_>,
        message: impl FnOnce(&Rollout, &RoaringBitmap, u64) -> Option<String>,
    ) -> Option<Hold> {
        let rollout = target.bundle.rollout.as_ref().filter(|_| self.has_gates && !self.is_steady)?;
        let groups = self.groups(target.name, target.bundle, rollout);
        let (group, members) = groups.iter().find(|(_, members)| members.contains(target.record.number))?;
        let slots = rollout::slots(&rollout.policy, group, members.len());
        message(rollout, members, slots).map(|message| Hold {
            slots: Some(slots),
            wave: Some(title(&rollout.policy, group)),
            ..hold(HoldKind::Slot, None, message)
        })
    }

    /// The hold of a cluster whose goal from Git is queued.
    pub(super) fn queued_goal_hold(&self, target: &ClusterBundle<'_>) -> Option<Hold> {
        let name = target.name;
        match waits::in_queue(target.bundle)? {
            QueueWait::Pin => pinned_hold(target),
            QueueWait::FollowedRollback(leader) => {
                let message = Message::new(format!(
                    "this bundle follows the rollback of {leader}, because {}",
                    super::application::link_cause(target.bundle)
                ))
                .advise(end_of_rollback(self.fleet, leader));
                let is_dependent = target.bundle.turns().is_some_and(|turns| turns.shared_commit.is_some());
                let kind = if is_dependent { HoldKind::Dependency } else { HoldKind::Owner };
                Some(Hold { bundle: Some(leader.to_owned()), ..hold(kind, None, message) })
            }
            QueueWait::Rollback => {
                let message = Message::new("the release in Git failed and is being rolled back")
                    .detail("a fix can roll out once the rollback has finished or is stuck");
                Some(self.with_stop_cause(target, hold(HoldKind::Failed, None, message)))
            }
            QueueWait::Rollout => {
                let next_step = advice("run ", format!("drover rollout supersede {name}"), " to start it now");
                Some(hold(
                    HoldKind::Wave,
                    None,
                    Message::new("a newer release is queued behind the current rollout").advise(next_step),
                ))
            }
        }
    }

    fn describe_awaited(
        &self,
        replica: &dyn StatusSource,
        target: &ClusterBundle<'_>,
        own_hold: OwnHold,
    ) -> Option<Message> {
        let offline = &self.inputs.connectivity.offline;
        let find = || describe_awaited(self.fleet, replica, target.name, target.bundle, offline, own_hold);
        self.awaited_clusters.borrow_mut().entry(target.name.to_owned()).or_insert_with(find).clone()
    }

    /// The failure that has stopped a wave.
    fn failure_of(&self, target: &ClusterBundle<'_>) -> Option<Message> {
        let rollout = target.bundle.rollout.as_ref()?;
        let State::Failed(group) = &rollout.state else { return None };
        let failure = super::rollout_stop::describe_failures(&self.fleet.rollout_record(target.bundle, rollout, 0))?;
        let failure = failure.leading_to(&format!("{} failed", wave_label(&rollout.policy, group)));
        Some(failure.and(&failure_advice(target.name, target.bundle)))
    }

    /// Explains a `Failed` or `Aborted` hold with the failed cluster or the operator's reason.
    fn with_stop_cause(&self, target: &ClusterBundle<'_>, mut hold: Hold) -> Hold {
        if matches!(hold.kind, HoldKind::Failed | HoldKind::Aborted) && target.bundle.followed_rollback().is_none() {
            let mut causes = self.stop_causes.borrow_mut();
            let find = || {
                super::rollout_stop::rollback_cause(self.fleet, target.name, target.bundle)
                    .or_else(|| self.failure_of(target))
            };
            if let Some(cause) = causes.entry(target.name.to_owned()).or_insert_with(find) {
                hold.message.clone_from(cause);
            }
        }
        hold
    }

    /// The hold for a transfer with another bundle whose new goal is queued or not promoted.
    pub(super) fn queued_transfer_hold(&self, decision: &Decision, cluster: u32) -> Option<Hold> {
        let (other, _) = decision.queued_transfers.iter().find(|(_, clusters)| clusters.contains(cluster))?;
        let bundle = self.fleet.bundles().get(other)?;
        let until = match (bundle.goals.pinned(), bundle.goals.queued()) {
            (Some(_), _) => Message::new("is pinned to an older release")
                .advise_command("run ", format!("drover rollback {other} --unpin")),
            (None, _) if bundle.followed_rollback().is_some() => {
                let leader = bundle.followed_rollback()?;
                Message::new(format!("follows the rollback of {leader}")).advise(end_of_rollback(self.fleet, leader))
            }
            (None, Some(_)) if bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) => {
                Message::new("is being rolled back")
                    .advise_command("push a fix or run ", format!("drover rollout retry {other}"))
            }
            (None, Some(_)) => Message::new("is still in an older rollout").advise(advice(
                "run ",
                format!("drover rollout supersede {other}"),
                " to end it",
            )),
            (None, None) if bundle.goal().get(&cluster) == bundle.goals.latest_goal().get(&cluster) => {
                Message::new("is not rendered at this commit yet")
                    .advise_command("see ", format!("drover status {other}"))
            }
            (None, None) => Message::new("is waiting for the commit's promotion")
                .advise_command("see ", format!("drover get stages {other}")),
        };
        let message = until.after(&format!(
            "objects move between this bundle and {other}, so both must update together, but {other} "
        ));
        Some(Hold { bundle: Some(other.clone()), ..hold(HoldKind::Owner, None, message) })
    }

    /// The hold of a new cluster in which two bundles wait for each other, because they exchange objects in its peers.
    pub(super) fn first_install_hold(&self, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> Option<Hold> {
        let links = || {
            self.links.get_or_init(|| {
                self.transfers
                    .get_or_init(|| pending_transfers(self.fleet, replica))
                    .values()
                    .flatten()
                    .copied()
                    .collect()
            })
        };
        let number = target.record.number;
        let (other, _) =
            self.fleet.bundles().iter().filter(|(name, _)| *name != target.name).find(|(name, other)| {
                let gives = planner::awaits_first_install(other, target.bundle, number)
                    && links().contains(&(name, target.name));
                gives
                    || planner::awaits_first_install(target.bundle, other, number)
                        && links().contains(&(target.name, name))
            })?;
        let next_step = self.next_step(replica, target, other);
        let message = Message::new(format!(
            "objects move between this bundle and {other}, which has not been updated in this cluster \
                 yet"
        ))
        .advise(next_step);
        Some(Hold { bundle: Some(other.clone()), ..hold(HoldKind::Owner, None, message) })
    }

    /// The next step for an operator when this bundle waits for `other`.
    pub(super) fn next_step(&self, replica: &dyn StatusSource, target: &ClusterBundle<'_>, other: &str) -> Message {
        let mut missing = self.missing_approvals(replica, target.name, target.record.number).into_iter();
        match missing.find(|(unapproved, _)| self.is_deadlocked(replica, target.name, unapproved)) {
            Some((unapproved, wave)) => advice(
                "this needs an approval: ",
                format!("drover rollout approve {unapproved} --wave {}", wave + 1),
                "",
            ),
            None => advice("run ", format!("drover explain {} {other}", target.cluster), " to see why"),
        }
    }

    /// The next step for an operator when this bundle waits for the update of its dependency `other`. The dependency's own
    /// hold would suggest an unpin that changes nothing, or a retry that ships a withdrawn release.
    pub(super) fn dependency_step(&self, target: &ClusterBundle<'_>, other: &str) -> Message {
        let explain = || advice("run ", format!("drover explain {} {other}", target.cluster), " to see what holds it");
        let Some(bundle) = self.fleet.bundles().get(other) else { return explain() };
        let is_withdrawn =
            *self.waits_for_fix.borrow_mut().entry(other.to_owned()).or_insert_with(|| waits_for_fix(bundle));
        let unpin = advice("run ", format!("drover rollback {other} --unpin"), "");
        match (is_withdrawn, bundle.goals.pinned().is_some()) {
            (true, true) => unpin.after("its release in Git is withdrawn: revert that in Git, or push a fix and "),
            (true, false) => "its release in Git is withdrawn: revert that in Git, or push a fix".into(),
            (false, true) => unpin.after("it is pinned: "),
            (false, false) if bundle.awaits_thaw(target.record.number) => advice(
                "a freeze holds it: wait for the end, or have an admin run ",
                format!("drover rollout expedite {other} --through-freeze"),
                "",
            ),
            (false, false) => explain(),
        }
    }

    /// The dependency's part may have gone back only because this bundle's part had failed.
    pub(super) fn shared_commit_step(&self, target: &ClusterBundle<'_>, other: &str) -> Message {
        let step = self.dependency_step(target, other);
        let can_retry = |bundle: &Arc<Bundle>| {
            bundle
                .rollout
                .as_ref()
                .is_some_and(|rollout| rollout.state.is_refused() || matches!(rollout.state, State::Failed(_)))
        };
        match self.fleet.bundles().get(other).is_some_and(can_retry) {
            true => step.advise_command("if that part has no fault, run ", format!("drover rollout retry {other}")),
            false => step,
        }
    }

    /// The cluster's wave in a bundle's rollout, if that wave has not started and needs approval.
    fn unapproved_wave(&self, name: &str, cluster: u32) -> Option<u32> {
        let bundle = self.fleet.bundles().get(name)?;
        let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.state == State::Running)?;
        let groups = self.groups(name, bundle, rollout);
        let (group, _) = groups.iter().find(|(_, members)| members.contains(cluster))?;
        let comes_later = !rollout.has_passed(group) && rollout.current.as_ref() != Some(group);
        rollout.missing_approval(group).filter(|_| comes_later)
    }

    /// Whether `other` waits for this bundle, directly or indirectly. That is a deadlock: `other` would ask for its
    /// approval only on reaching the wave, which it never does.
    fn is_deadlocked(&self, replica: &dyn StatusSource, name: &str, other: &str) -> bool {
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
    fn awaited(&self, replica: &dyn StatusSource, name: &str) -> BTreeSet<&'a str> {
        let bundle = self.fleet.bundles().get(name);
        let Some((bundle, rollout)) = bundle.and_then(|one| Some((one, one.rollout.as_ref()?))) else {
            return BTreeSet::new();
        };
        let needed = |at: u32| {
            let all =
                self.fleet.goal(bundle, at).and_then(|pair| replica.depends_on(&pair.variant)).unwrap_or_default();
            let others = all.into_iter().filter_map(|one| self.fleet.bundles().get_key_value(&one.bundle));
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
    fn missing_approvals(&self, replica: &dyn StatusSource, name: &str, cluster: u32) -> Vec<(&'a str, u32)> {
        let others = self.fleet.bundles().keys().filter(|other| *other != name);
        let mut missing: Vec<_> =
            others.filter_map(|other| Some((other.as_str(), self.unapproved_wave(other, cluster)?))).collect();
        if !missing.is_empty() {
            let transfers = self.transfers.get_or_init(|| pending_transfers(self.fleet, replica)).get(&cluster);
            let together = planner::connected(transfers.map(Vec::as_slice).unwrap_or_default(), name);
            missing.retain(|(other, _)| together.contains(other));
        }
        missing
    }

    fn window_hold(&self, wave: Option<&Wave>, cluster: u32) -> Hold {
        if !self.inputs.without_window(wave, &[cluster].into()).is_empty() {
            let message = Message::new("its wave has `windows: cluster`, but the cluster has no maintenance window")
                .detail("add `maintenance` to its Cluster declaration");
            return hold(HoldKind::Window, None, message);
        }
        let gate = self.inputs.gate_of(wave, cluster);
        let until_unix_millis = if let Gate::Closed(opens) = gate { opens } else { None };
        Hold { until_unix_millis, ..hold(HoldKind::Window, None, self.window_message(gate)) }
    }

    fn window_message(&self, gate: Gate) -> Message {
        match (gate, self.inputs.minute()) {
            (_, None) => {
                Message::new("the clocks of the hub replicas disagree, so all maintenance windows count as closed")
                    .detail("synchronize the clocks")
            }
            (Gate::Closed(Some(opens)), _) if self.is_steady => {
                Message::new(format!("waiting for the maintenance window, which opens at {}", time::utc(opens)))
            }
            (Gate::Closed(Some(opens)), Some(minute)) => {
                let left = (opens / 1_000).saturating_sub(minute * 60);
                Message::new(format!(
                    "waiting for the maintenance window, which opens at {} (in {})",
                    time::utc(opens),
                    time::format_duration(left)
                ))
            }
            _ => Message::new("the maintenance window never opens").detail("check its schedule"),
        }
    }
}

/// The rollout for display. If the hub itself aborted it, the frozen reason in the state is replaced with a clear one.
pub(super) fn with_readable_state(bundle: &Bundle, rollout: &Arc<Rollout>) -> Arc<Rollout> {
    if !rollout.state.is_refused() {
        return Arc::clone(rollout);
    }
    let mut attempts =
        bundle.past.rollouts().iter().rev().filter(|record| !record.is_rollback && !record.state.is_refused());
    let same_release = attempts.clone().find(|record| record.release == rollout.release);
    let last_attempt = same_release.or_else(|| attempts.find(|record| has_withdrawn_release(bundle, record)));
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

pub(super) fn pinned_hold(target: &ClusterBundle<'_>) -> Option<Hold> {
    let (release, attribution) = target.bundle.goals.pinned().as_ref()?;
    let (bundle, release, by) = (target.name, pinned_name(target.bundle, release), attributed_to(attribution));
    // A rollback gives a cluster an earlier release if the pinned one was not cleared for it, or has failed there.
    let pinned_commit = target.bundle.current_revision().map(|revision| &revision.commit);
    let own = match target.bundle.assignments.commits().get(target.record.number) {
        Some(own) if !own.is_empty() && pinned_commit.is_some_and(|pinned| pinned != own) => {
            format!("; this cluster has its content of commit {own:.8}")
        }
        _ => String::new(),
    };
    let message = Message::new(format!("pinned to {release} {by}{own}")).advise(advice(
        "run ",
        format!("drover rollback {bundle} --unpin"),
        " to follow Git again",
    ));
    Some(Hold { by: Some(attribution.actor.clone()), ..hold_with(HoldKind::Pinned, None, message) })
}

pub(super) fn approval_hint(target: &ClusterBundle<'_>, rollout: &Rollout) -> Message {
    approval_hint_for(target, rollout, rollout.current.as_ref().map(|group| group.wave))
}

/// Such as `is waiting for approval by 2 signed-in users (so far user:ann)`.
pub(super) fn awaited_approval(rollout: &Rollout, wave: Option<u32>) -> String {
    let Some((required, given)) = wave.and_then(|wave| rollout.approvers_of(wave)) else {
        return "is waiting for approval".into();
    };
    let names: Vec<&str> = given.iter().map(|by| by.actor.as_str()).collect();
    let so_far = if names.is_empty() { String::new() } else { format!(" (so far {})", names.join(", ")) };
    format!("is waiting for approval by {required}{so_far}")
}

fn approval_hint_for(target: &ClusterBundle<'_>, rollout: &Rollout, wave: Option<u32>) -> Message {
    let bundle = target.name;
    let waiting = Message::new(awaited_approval(rollout, wave));
    if super::review::is_held_by_revert(rollout) {
        return waiting.advise_command(
            "warning: the head has reverted this change; see ",
            format!("drover rollout describe {bundle}"),
        );
    }
    waiting.ended_by(approval_command(bundle, target.bundle, rollout))
}

/// Includes the commit if it is known, so that the command cannot approve a newer release.
pub(super) fn approval_command(name: &str, bundle: &Bundle, rollout: &Rollout) -> String {
    let is_named = |commit: &&str| rollout.is_in_progress() && bundle.can_approve_by_commit(commit);
    match rollout.commit.get(..10).filter(is_named) {
        Some(commit) => format!("drover rollout approve {name} --commit {commit}"),
        None => format!("drover rollout approve {name}"),
    }
}

pub(super) fn slot_message(slots: u64) -> String {
    format!("waiting for a free slot: the wave updates {slots} at a time (maxConcurrent)")
}

fn reverted_hold(name: &str, bundle: &Bundle, rollout: &Rollout) -> Hold {
    // A force-push may have dropped the commit from a stage's candidates.
    let anyway = if bundle.goals.promoted_from().is_some() && bundle.can_approve_by_commit(&rollout.commit) {
        format!("to deploy it anyway, run `drover rollout hotfix {name} --commit {:.12}`", rollout.commit)
    } else {
        format!("see `drover rollout describe {name}`")
    };
    let message = Message::new("the head has reverted this change, so the cluster keeps what it runs");
    hold_with(HoldKind::Approval, None, message.detail(&anyway))
}

/// The hold of a rollout that has failed, is paused or was aborted.
pub(super) fn stopped_hold((bundle, state): (&str, &Bundle), rollout: &Rollout, after_abort: Message) -> Option<Hold> {
    let by_operator = |kind: HoldKind, by: &Attribution, next_step: Message| {
        let message =
            Message::new(format!("the rollout was {} {}", kind.as_str(), attributed_to(by))).advise(next_step);
        Hold { by: Some(by.actor.clone()), ..hold_with(kind, None, message) }
    };
    Some(match &rollout.state {
        State::Failed(group) => {
            let cause = rollout.gate_failure().unwrap_or("too many clusters failed");
            let message = Message::new(format!("{cause} in {}", wave_label(&rollout.policy, group)))
                .and(&failure_advice(bundle, state));
            Hold { blocking_wave: Some(title(&rollout.policy, group)), ..hold_with(HoldKind::Failed, None, message) }
        }
        State::Paused(by) => by_operator(
            HoldKind::Paused,
            by,
            advice("continue it with ", format!("drover rollout resume {bundle}"), ""),
        ),
        // A retry of a withdrawn commit is refused.
        State::Aborted(by) if by.actor == stored_text::PROMOTION => by_operator(
            HoldKind::Aborted,
            by,
            advice("the next eligible commit replaces it; see ", "drover get stages", ""),
        ),
        State::Aborted(by) => by_operator(HoldKind::Aborted, by, after_abort),
        State::Running | State::Done => return None,
    })
}

/// For a cluster that has all that was promoted. The text does not depend on other bundles, so neither does its row.
pub(super) fn promotion_hold(target: &ClusterBundle<'_>) -> Option<Hold> {
    waits::for_promotion(target.bundle, target.record.number).then(|| awaited_promotion(target))?
}

/// Also names what the stage's own rollout needs before it can take another commit.
pub(super) fn awaited_promotion(target: &ClusterBundle<'_>) -> Option<Hold> {
    let from = target.bundle.goals.promoted_from()?;
    let name = target.name;
    let own = active_rollout(target.bundle).and_then(|rollout| match &rollout.state {
        State::Running if rollout.is_awaiting_approval() => {
            Some(approval_hint(target, rollout).after("an earlier commit "))
        }
        State::Paused(_) => Some(stopped_hold((name, target.bundle), rollout, Message::default())?.message),
        State::Failed(_) | State::Aborted(_) => Some(
            Message::new("the rollout of an earlier commit has stopped")
                .advise_command("see ", format!("drover rollout describe {name}")),
        ),
        State::Running | State::Done => None,
    });
    // That commit may have failed there, which only the earlier stage knows.
    let cause =
        advice(format!("the newest commit has not been promoted from {from} ("), "drover get stages", " says why)");
    let message = cause.and(&own.unwrap_or_default());
    Some(Hold { bundle: Some(from.to_owned()), ..hold_with(HoldKind::Promotion, None, message) })
}

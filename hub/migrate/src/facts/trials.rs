//! Finds the release that each cluster runs, and records how that and earlier ones have fared there.

use hub_delivery::Delivery;
use hub_delivery::facts::Consent;
use hub_desired::source::catalog::spec::OnFailure;
use hub_releases::facts::{
    AppId, Application, Cluster, Clusters, Count, Flag, Metrics, Rendering, Secs, Verdict, Version, places,
};
use hub_releases::rules::restore;

use super::releases::Stage;
use super::steps::{History, Reach, Step};
use crate::state::rollout::{Rollout, State};
use crate::state::{GateVerdict, PairId};

/// The source of what a cluster is told to run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// It has never had the bundle.
    Nothing,
    Step(usize),
    /// No release has it any more.
    Forgotten,
    /// It stays as it is until a person resumes.
    Held,
}

/// One cluster in one stage.
struct Place<'a> {
    stage: &'a Stage<'a>,
    cluster: Cluster,
    /// Its number in the application, as a set.
    own: Clusters,
    origin: Origin,
}

pub(super) fn record(delivery: &mut Delivery, app: AppId, stages: &[Stage<'_>]) {
    let is_recovering = stages.iter().any(|stage| is_recovering(stage.history));
    let mut all = Vec::new();
    for stage in stages {
        for place in &stage.places {
            let cluster = places::cluster_of(place);
            let origin = if is_recovering { Origin::Held } else { origin(stage.history, cluster) };
            all.push(Place { stage, cluster, own: [place].into(), origin });
        }
    }
    adopt(delivery, app, &all);
    for place in &all {
        let rules = &mut delivery.rules.applications[app];
        place.record_trial(rules);
        place.record_skip(rules);
        place.record_ways_back(rules);
        place.record_failures(rules);
        place.record_approved_deletions(delivery);
    }
    if is_recovering {
        restore::end_history(&mut delivery.rules.applications[app]);
    }
}

fn is_recovering(history: &History<'_>) -> bool {
    history.old.fleet.delivery_view().recovery.pending().is_some() || history.old.own.goals.stale
}

fn origin(history: &History<'_>, cluster: Cluster) -> Origin {
    let old = &history.old;
    let bundle = old.running(cluster);
    let delivery = old.fleet.delivery();
    let pair = delivery.assigned(bundle, cluster).filter(|_| !delivery.is_stray(bundle, cluster));
    let step = history.step_with(cluster, pair);
    let is_left_out = history.rollback.is_some() && old.in_force(cluster) != pair && !will_roll_back(history, cluster);
    let is_unexplained = bundle.proofs.gone_back.contains(cluster) && !bundle.has_goal(cluster)
        || step.is_none() && bundle.assignments.discovered.contains(cluster);
    match (pair, step) {
        (Some(_), _) if is_left_out || is_unexplained => Origin::Held,
        (_, Some(index)) if pair.is_some() || history.steps[index].reach != Reach::Waiting => Origin::Step(index),
        (Some(_), _) => Origin::Forgotten,
        (None, _) => Origin::Nothing,
    }
}

/// In the new rules, nothing stops a rollback.
fn will_roll_back(history: &History<'_>, cluster: Cluster) -> bool {
    history.old.own.can_restore(cluster)
        && history.rollback.is_some_and(|rollback| matches!(rollback.state, State::Running | State::Done))
}

fn adopt(delivery: &mut Delivery, app: AppId, all: &[Place<'_>]) {
    let adopted = || all.iter().filter(|place| matches!(place.origin, Origin::Forgotten | Origin::Held));
    let released = |place: &Place<'_>| delivery.bundles[&place.stage.id].released(place.cluster);
    let pairs = Vec::from_iter(adopted().filter_map(|place| Some((place, released(place)?))));
    let running = Clusters::from_iter(pairs.iter().flat_map(|(place, _)| &place.own));
    let held = Clusters::from_iter(adopted().filter(|place| place.origin == Origin::Held).flat_map(|place| &place.own));
    let rules = &mut delivery.rules.applications[app];
    let rendering = Rendering { unknown: running.clone(), ..Rendering::default() };
    let content = restore::adopt(rules, &running, (&running, &rendering), &held);
    for (place, pair) in pairs {
        delivery.bundle_mut(place.stage.id).edit_goal(content, |goal| goal.set(&place.own, Some(pair)));
    }
}

impl Place<'_> {
    fn version(&self, app: &Application, step: usize) -> Version {
        app.releases[self.stage.releases[step]].version()
    }

    fn step_with(&self, id: Option<&PairId>) -> Option<usize> {
        let history = self.stage.history;
        history.step_with(self.cluster, Some(history.old.pair(id)?))
    }

    fn is_passing(&self) -> bool {
        self.stage.history.old.running(self.cluster).reports.is_passing_alone(self.cluster)
    }

    /// The bundle's forward rollout, with the number of its step.
    fn rollout(&self) -> Option<(usize, &Rollout)> {
        self.stage.history.steps.iter().enumerate().rev().find_map(|(index, step)| Some((index, step.rollout?)))
    }

    fn record_skip(&self, app: &mut Application) {
        let history = self.stage.history;
        let Some((index, rollout)) = self.rollout() else { return };
        // A head start can be on a queued goal that a newer one has replaced. The rollout would take that back.
        let is_ahead = self.origin == Origin::Forgotten && rollout.turns.ahead.contains(self.cluster);
        if is_ahead || rollout.skipped.contains(self.cluster) || rollout.accepted_failures.contains(self.cluster) {
            app.deployments.skipped_through.add(self.stage.releases[index], &self.own);
        } else if let Some(good) = history.steps[..index].iter().rposition(Step::is_good)
            // Only a cluster that was away catches up. Any other that is behind was left out of that rollout.
            && matches!(self.origin, Origin::Step(own) if own < good)
            && !history.old.own.proofs.missed.contains(self.cluster)
        {
            app.deployments.skipped_through.add(self.stage.releases[good], &self.own);
        }
    }

    fn record_trial(&self, app: &mut Application) {
        let history = self.stage.history;
        let Origin::Step(index) = self.origin else { return };
        let step = &history.steps[index];
        let version = self.version(app, index);
        let own = &mut app.deployments;
        own.runs.add(version, &self.own);
        own.verdict.add(if self.is_passing() { Verdict::Passing } else { Verdict::Starting }, &self.own);
        let has_returned = history.rollback.is_some_and(|rollback| rollback.moved.contains(self.cluster));
        if has_returned {
            own.flags.add(Flag::Returned, &self.own);
        }
        let has_passed_wave = step.rollout.is_some_and(|rollout| {
            rollout.passed.contains(self.cluster) && !rollout.failed.contains(self.cluster) && self.is_passing()
        });
        if step.reach == Reach::End || has_returned || has_passed_wave {
            self.record_pass(app, version);
        } else if let Some(rollout) = step.rollout {
            self.record_soak(app, rollout);
        }
    }

    fn record_pass(&self, app: &mut Application, version: Version) {
        let has_gate = app.releases.iter().flat_map(|one| &one.declaration.waves).any(|wave| wave.has_metric_gate);
        let own = &mut app.deployments;
        own.flags.add(Flag::Passed, &self.own);
        if !self.is_passing() {
            return;
        }
        own.soak.add(Count::Stopped(Secs::MAX), &self.own);
        if has_gate {
            own.measured.add(Count::Stopped(Secs::MAX), &self.own);
            own.metrics.add(Metrics::Good, &self.own);
        }
        own.worked.add((version.release.unwrap_or(0) as u64, version), &self.own);
        // With any count of blame, the first plan judges the trial again. That proves its values, which are unknown now.
        own.blame.add(Count::Stopped(0), &self.own);
    }

    /// The count runs again once the cluster is connected.
    fn record_soak(&self, app: &mut Application, rollout: &Rollout) {
        let Some(since_millis) = rollout.healthy_since.get(&self.cluster) else { return };
        let now_millis = self.stage.history.old.fleet.delivery_view().header.clock_millis();
        let count = Count::Stopped(now_millis.saturating_sub(*since_millis) / 1_000);
        app.deployments.soak.add(count, &self.own);
        if matches!(rollout.gate, Some(GateVerdict::Passed { .. })) {
            app.deployments.measured.add(count, &self.own);
        }
    }

    fn record_ways_back(&self, app: &mut Application) {
        let history = self.stage.history;
        let bundle = history.old.own;
        let last_good = match history.rollback {
            Some(_) => bundle.goal().get(&self.cluster),
            None => bundle.proofs.track_record.last_good.get(&self.cluster),
        };
        let mut previous = None;
        for index in [bundle.proofs.proven.get(&self.cluster), last_good].map(|id| self.step_with(id)) {
            let Some(index) = index.filter(|index| matches!(self.origin, Origin::Step(own) if *index < own)) else {
                continue;
            };
            let version = self.version(app, index);
            app.deployments.worked.add((self.stage.releases[index] as u64, version), &self.own);
            previous = Some(version);
        }
        previous.into_iter().for_each(|version| app.deployments.previous.add(version, &self.own));
    }

    fn record_failures(&self, app: &mut Application) {
        let history = self.stage.history;
        let bundle = history.old.own;
        let failed =
            bundle.proofs.track_record.failures_in(self.cluster).iter().filter_map(|id| self.step_with(Some(id)));
        // What it runs is judged below, or by the next reports.
        let mut steps = Vec::from_iter(failed.chain(self.before_takeover()));
        steps.retain(|index| self.origin != Origin::Step(*index));
        if let Some((index, rollout)) = self.rollout()
            && rollout.failed.contains(self.cluster)
            && !rollout.accepted_failures.contains(self.cluster)
            // After its end, a failure would now take the cluster back.
            && !(rollout.state == State::Done && rollout.policy.on_failure == OnFailure::Rollback)
        {
            steps.push(index);
            if rollout.members.contains(self.cluster) {
                app.deployments.trouble.add(self.stage.releases[index], &self.own);
            }
        }
        for index in steps {
            let content = self.version(app, index).content;
            app.deployments.failed.add(content, &self.own);
        }
    }

    /// The steps before the bundle took objects over from another. Which objects those are is unknown without bodies, so
    /// a rollback would delete them. As failed content, these steps are no way back.
    fn before_takeover(&self) -> std::ops::Range<usize> {
        let history = self.stage.history;
        let past = &history.old.own.past;
        let transfers = past.transfers.iter();
        let mut own =
            transfers.filter(|one| one.clusters.contains(self.cluster) && !one.installed.contains(self.cluster));
        let mut taken = past.releases().iter().flat_map(|release| release.took_over.values());
        let last = own.next_back().filter(|_| taken.any(|clusters| clusters.contains(self.cluster)));
        let first = last.and_then(|last| history.steps.iter().position(|step| step.revision == Some(last.revision)));
        0..first.filter(|first| matches!(self.origin, Origin::Step(own) if own >= *first)).unwrap_or(0)
    }

    fn record_approved_deletions(&self, delivery: &mut Delivery) {
        let history = self.stage.history;
        let Some(goal) = history.old.own.deletions.approved.get(&self.cluster) else { return };
        let pair = history.old.pair(goal.as_ref());
        let Some(index) = history.step_with(self.cluster, pair) else { return };
        // The cluster can get the same content with a later release.
        let same =
            (index..history.steps.len()).take_while(|later| history.steps[*later].goal.get(self.cluster) == pair);
        for later in same {
            let content = self.version(&delivery.rules.applications[self.stage.home.app], later).content;
            delivery.bundle_mut(self.stage.id).approved.put(&Consent { content, objects: None }, self.cluster, true);
        }
    }
}

//! Decides how far one bundle is with a commit, and whether the commit has failed in it.

use hub_delivery::facts::{Status, unrendered};
use hub_releases::facts::{Branch, Cause, Clusters, Flag, Number, Progress as Mark, Release, Union, places};
use hub_releases::rules::holds::Hold;
use proto_model::time::format_duration;

use super::bundle_stage::BundleStage;
use super::commit_evidence::Evidence;
use super::commit_position::{OwnRelease, Position};
use super::context::Context;
use super::failing::{Failing, FailingClusters};
use super::hold::describe_hold;
use super::message::Message;
use super::replica::ConnectionState;
use super::rollout_model::Rollout;
use super::rollout_progress::{Availability, Progress, describe_in};
use super::rollout_stop::{stop, stop_of};
use super::rollout_summary::operator_wait;
use super::words::{STOPPED, with_more};
use super::{freeze, hold_words, problem};

/// One bundle's progress with a commit, in the selected clusters.
pub(super) struct BundleOutcome<'a> {
    pub(super) name: &'a str,
    stage: BundleStage<'a>,
    release: &'a Release,
    pub(super) deployments: u64,
    pub(super) ready: u64,
    pub(super) offline: Clusters,
    /// Connected clusters that are not ready.
    pending: Clusters,
    /// Ready places whose trial has not passed, so that the release can still fail there.
    soaking: Clusters,
    pub(super) failure: Option<Message>,
    /// Whether the commit is too old to rule out a failure.
    pub(super) is_forgotten: bool,
    /// Whether the bundle has clusters that the caller must not learn of.
    is_partial: bool,
}

/// The selected clusters, and the state that all bundles are judged against.
pub(super) struct Scope<'c, 'a> {
    context: &'c Context<'a>,
    availability: Availability,
    selected: Clusters,
    /// No commit changes what these run: Git no longer declares them, or they are being removed.
    departing: Clusters,
    /// The disconnected clusters that are not known to be offline.
    reconnecting: Clusters,
}

impl<'c, 'a> Scope<'c, 'a> {
    /// Uses the replica's own view of connections: the leader's sample is older, and is missing after a restart.
    pub(super) fn new(context: &'c Context<'a>, selected: Clusters) -> Self {
        let (mut disconnected, mut reconnecting, mut departing) = <(Clusters, Clusters, Clusters)>::default();
        for (name, cluster) in context.fleet.clusters() {
            let state = ConnectionState::read(context.replica, name, cluster);
            disconnected.extend((state != ConnectionState::Connected).then_some(cluster.number));
            reconnecting.extend((state == ConnectionState::Unknown).then_some(cluster.number));
            departing.extend((cluster.is_undeclared() || !cluster.is_assignable()).then_some(cluster.number));
        }
        Self {
            context,
            availability: Availability::new(context.fleet, disconnected),
            selected,
            departing,
            reconnecting,
        }
    }

    /// `covered` is set for a caller who may see only those clusters. A bundle that a later commit has added has no
    /// outcome, unless it `is_named`. Then its first release stands in.
    pub(super) fn outcome(
        &self,
        position: &Position<'a>,
        name: &str,
        covered: Option<&Clusters>,
        is_named: bool,
    ) -> Option<BundleOutcome<'a>> {
        let stage = self.context.stage(name)?;
        let (own, is_forgotten) = own_release(position, stage, is_named)?;
        let selected = covered.map_or_else(|| self.selected.clone(), |covered| &self.selected & covered);
        let places = self.deployments(stage, own, &selected);
        let evidence = Evidence::of(stage.app, stage.stage, own, &places);
        let progress = Progress::of(self.context.fleet, stage.bundle, &self.availability);
        let trials = &stage.app.deployments;
        let has_entry = &progress.settled - stage.bundle.unassigned.all() - stage.bundle.with_status(Status::Removing);
        let working = places::within(&(&evidence.running | &evidence.ahead), &has_entry);
        let working = working & (targeted(stage, own.release) | &evidence.ahead);
        let finished = stage.app.last_finished(stage.stage);
        let untried = trials.runs.select(|version| version.release > finished) - trials.flags.get(&Flag::Passed);
        let ready = places::clusters_of(&(&working | &evidence.proven));
        let all = places::clusters_of(&places);
        let offline = (&all & &self.availability.disconnected) - &self.reconnecting - &ready;
        let mut outcome = BundleOutcome {
            name: stage.name,
            stage,
            release: own.release,
            deployments: all.len(),
            ready: ready.len(),
            pending: &all - &ready - &offline,
            offline,
            soaking: (working & untried) - &evidence.proven,
            failure: None,
            is_forgotten,
            is_partial: covered.is_some(),
        };
        // Once a later release has replaced the content, only its trials tell how it has fared.
        let broken = places::within(&(&evidence.running - &evidence.proven), &progress.failed);
        let recovered = places::within(&evidence.running, &ready);
        let failed = broken | (stage.app.failed_with(own.release.content, &places) - recovered);
        let failure = self.failure(&outcome, &failed, &evidence).filter(|_| !all.is_empty());
        let restricted = |cause| match covered {
            Some(_) => {
                describe_in(self.context, stage.name, &(&progress.failed & &selected)).unwrap_or_else(|| STOPPED.into())
            }
            None => cause,
        };
        outcome.failure = failure.map(|cause| restricted(cause).labelled(stage.name));
        Some(outcome)
    }

    /// The selected places that the release gives the bundle, or that have yet to remove it.
    fn deployments(&self, stage: BundleStage<'_>, own: OwnRelease<'_>, selected: &Clusters) -> Clusters {
        let release = own.release;
        let selected = places::within(stage.places(), &(selected - &self.departing));
        let present = stage.bundle.assigned() | stage.bundle.with_status(Status::Removing);
        let later = stage.app.deployments.runs.select(|version| version.release > Some(release.number));
        let all = (targeted(stage, release) & &selected) | (places::within(&selected, &present) - later);
        // A commit that only adds a cluster shares an older release, which is not rendered for that cluster at first.
        if !own.is_changed || stage.newest().is_some_and(|newest| newest.number == release.number) {
            return all;
        }
        let goals = stage.bundle.goals.get(&release.content).into_iter().flat_map(|goal| goal.variants(&all));
        let newer = goals.filter(|(variant, _)| *variant == unrendered().variant).map(|(_, own)| own).union();
        // A caller can ask for only those clusters that are newer than the commit.
        if all.is_subset(&newer) { all } else { all - newer }
    }

    fn failure(&self, outcome: &BundleOutcome<'_>, failed: &Clusters, evidence: &Evidence) -> Option<Message> {
        let BundleOutcome { stage, release, .. } = *outcome;
        let is_complete = outcome.ready == outcome.deployments;
        // An upgrade from 0.5.0 withdraws the commits that a later stage had skipped. They have had no rollout there.
        let is_skipped = is_complete && stage.record.rollout(stage.stage, release.number).is_none();
        let is_waiting = !outcome.pending.is_subset(&self.reconnecting);
        (self.describe_stop(stage, release.number).filter(|_| !release.is_open(stage.stage) && !is_skipped))
            .or_else(|| self.describe_failed(stage, release, failed))
            .or_else(|| self.stop_in_earlier_stage(stage, release).filter(|_| !is_complete))
            .or_else(|| self.describe_lost(release, &evidence.lost))
            .or_else(|| is_waiting.then(|| self.other_stop(outcome, evidence)).flatten())
    }

    fn describe_stop(&self, stage: BundleStage<'_>, release: Number) -> Option<Message> {
        let rollout = Rollout::of(self.context.fleet, stage.bundle, release)?;
        Some(stop_of(self.context.fleet, stage.name, rollout)?.message)
    }

    /// A failed cluster fails the commit even within the budget.
    fn describe_failed(&self, stage: BundleStage<'_>, release: &Release, failed: &Clusters) -> Option<Message> {
        let clusters = places::clusters_of(failed);
        let first = self.context.cluster_name(clusters.min()?)?;
        let has_content = |number: Number| {
            let other = stage.app.releases.find(number);
            other.is_some_and(|other| stage.app.differing(other.content, release.content, failed) != *failed)
        };
        let rollouts = stage.record.rollouts_of(stage.stage).filter(|rollout| rollout.release.is_some_and(has_content));
        let recorded = rollouts.flat_map(|rollout| &rollout.failed).filter(|one| clusters.contains(one.cluster));
        let causes = recorded.filter_map(|one| Some((self.context.cluster_name(one.cluster)?, (&*one.cause).into())));
        let running = places::clusters_of(&stage.app.running(release.content, failed));
        let cause = problem::of_clusters(causes, clusters.len(), "was")
            .or_else(|| describe_in(self.context, stage.name, &running));
        Some(cause.unwrap_or_else(|| with_more(format!("the release failed in {first}"), clusters.len() - 1).into()))
    }

    fn stop_in_earlier_stage(&self, stage: BundleStage<'_>, release: &Release) -> Option<Message> {
        let earlier = Rollout::in_stage(stage, release.number)?.withdrawn_upstream()?.own;
        Some(self.describe_stop(earlier, release.number)?.detail(&format!("that was in {}", earlier.name)))
    }

    fn describe_lost(&self, release: &Release, lost: &Clusters) -> Option<Message> {
        let cluster = self.context.cluster_name(lost.min()?)?;
        let cause = match release.marks.branch {
            Branch::Removed => format!("a force-push removed the commit before it reached {cluster}"),
            _ => format!("a later commit reverted the change before it reached {cluster}"),
        };
        Some(with_more(cause, lost.len() - 1).into())
    }

    /// The stop of another release that keeps the change from the pending clusters, until a person acts.
    fn other_stop(&self, outcome: &BundleOutcome<'_>, evidence: &Evidence) -> Option<Message> {
        let BundleOutcome { stage, release, .. } = *outcome;
        let rules = &stage.delivery.rules;
        let awaited = carrier(stage, release);
        if let Some(index) = front(awaited, stage)
            && hub_releases::clearance(rules, stage.app, awaited.number, index) == Some(Hold::Stopped)
        {
            let stopped = stage.in_stage(awaited.declaration.waves[index].stage)?;
            let mut stops = stage.app.header.stops.iter();
            let last = stops.rfind(|stop| stop.stage == stopped.stage && stop.release < awaited.number)?;
            let words = match last.cause {
                Cause::Person { .. } => "not deployed, because an earlier release was ",
                Cause::Failure(_) => "not deployed, because an earlier release failed: ",
            };
            return Some(self.describe_stop(stopped, last.release)?.after(words));
        }
        let is_replaced =
            awaited.number > release.number || places::within(&evidence.ahead, &outcome.pending).min().is_some();
        let is_stopped = is_replaced && stage.newest().is_some_and(|newest| !newest.is_open(stage.stage));
        let cause = is_stopped.then(|| stop(self.context.fleet, stage.name, stage.bundle)).flatten()?;
        Some(cause.message.labelled("with a newer commit"))
    }

    /// What the bundles wait for, preferring one that needs an operator; `None` if all are finished.
    pub(super) fn describe_wait(&self, bundles: &[BundleOutcome<'_>]) -> Option<Message> {
        let Context { fleet, replica, .. } = *self.context;
        let waiting = Vec::from_iter(bundles.iter().filter(|one| !one.pending.is_empty() || !one.soaking.is_empty()));
        let arrived = || waiting.iter().filter(|one| one.has_arrived());
        let first = arrived().next().or(waiting.first())?;
        let mut pending = arrived().filter(|one| !one.pending.is_empty());
        let operator =
            pending.find_map(|one| Some((one, operator_wait(fleet, replica, one.name, one.stage.bundle)?.1)));
        let frozen = arrived().filter(|_| operator.is_none()).find_map(|one| {
            let earlier_wave = || (!one.is_partial).then(|| freeze::freeze_wait(self.context, one.name)).flatten();
            let own = freeze::describe(fleet, one.name, &one.pending);
            Some((one, own.or_else(earlier_wave)?.into()))
        });
        let is_frozen = frozen.is_some();
        let (one, reason) = operator.or(frozen).unwrap_or_else(|| (first, self.describe_pending(first)));
        let reason =
            if one.is_partial && !is_frozen { "the rollout has not finished in your clusters".into() } else { reason };
        let others = match waiting.len() - 1 {
            0 => String::new(),
            1 => "1 more bundle is in progress".into(),
            more => format!("{more} more bundles are in progress"),
        };
        Some(reason.labelled(one.name).detail(&others))
    }

    /// The most urgent failure among the clusters that the commit waits for.
    pub(super) fn failing(&self, bundles: &[BundleOutcome<'_>]) -> Option<Failing> {
        let pending = bundles.iter().filter(|outcome| outcome.has_arrived() && !outcome.pending.is_empty());
        let failing = pending.filter_map(|one| FailingClusters::of(self.context, one.name)?.among(&one.pending));
        failing.min_by_key(|failing| failing.outlook.urgency())
    }

    /// Explains one cluster: preferably one that is updating, then one that soaks, then one of the earliest wave.
    fn describe_pending(&self, outcome: &BundleOutcome<'_>) -> Message {
        let BundleOutcome { stage, release, pending, .. } = outcome;
        let own = places::within(stage.places(), pending);
        let newer = stage.app.deployments.runs.select(|version| version.release >= Some(release.number));
        let updating = stage.app.running(release.content, &own) | (newer & &own);
        if updating.is_empty()
            && let Some(soak) = self.describe_soak(*stage, &outcome.soaking)
        {
            return soak;
        }
        let awaited = carrier(*stage, release);
        if let Some(index) = front(awaited, *stage).filter(|_| !outcome.has_arrived()) {
            let hold = hub_releases::clearance(&stage.delivery.rules, stage.app, awaited.number, index);
            let hold =
                hold_words::describe(self.context, *stage, awaited.number, index, hold.unwrap_or(Hold::Wave(None)));
            return match stage.in_stage(awaited.declaration.waves[index].stage) {
                Some(front) if hold.bundle.as_deref() != Some(front.name) => {
                    hold.message.detail(&format!("it is waiting for {}", front.name))
                }
                _ => hold.message,
            };
        }
        let earliest = || stage.waves_of(awaited.number, own.clone()).into_iter().next().map(|(_, places)| places);
        let candidates = if updating.is_empty() { earliest().unwrap_or_else(|| own.clone()) } else { updating };
        let candidates = places::clusters_of(&candidates);
        let hold = candidates.min().and_then(|cluster| describe_hold(self.context, stage.name, cluster));
        hold.or_else(|| describe_in(self.context, stage.name, &candidates)).unwrap_or_default()
    }

    fn describe_soak(&self, stage: BundleStage<'_>, soaking: &Clusters) -> Option<Message> {
        let place = soaking.min()?;
        let release = stage.version(places::cluster_of(place))?.release?;
        let wave = stage.wave_with(release, places::cluster_of(place))?;
        if hub_releases::in_doubt(&stage.delivery.rules, stage.app).contains(place) {
            return Some(hold_words::describe(self.context, stage, release, wave.index, Hold::Doubt(place)).message);
        }
        let reports = self.context.waves(stage, release);
        let report = reports.iter().find(|report| report.index == wave.index);
        let soak = report.and_then(|report| report.soak).map(|soak| soak.secs);
        let gate = stage.record.rollout(stage.stage, release).and_then(|rollout| rollout.gate.as_ref());
        let state = match (gate, soak.unwrap_or_else(|| wave.release.declaration.soak_secs(wave.index))) {
            (Some(gate), _) if gate.wave == wave.index => format!("is held because {}", gate.reason),
            (_, 0) if report.is_some_and(|report| !report.unmeasured.is_empty()) => {
                "is waiting for its metric gates to pass".into()
            }
            (_, 0) => "is soaking".into(),
            (_, secs) => format!("is soaking for {}", format_duration(secs)),
        };
        Some(format!("{} {state}", wave.label()).into())
    }
}

impl BundleOutcome<'_> {
    /// False while the commit awaits promotion to this bundle.
    fn has_arrived(&self) -> bool {
        self.stage.app.releases.since(self.release.number).iter().any(|release| release.has_arrived(self.stage.stage))
    }
}

/// Also returns whether the hub may have forgotten the commit's real release.
fn own_release<'a>(position: &Position<'a>, stage: BundleStage<'a>, is_named: bool) -> Option<(OwnRelease<'a>, bool)> {
    let has_bundle =
        |release: &Release| stage.notes(release.number).is_some_and(|notes| notes.members.contains_key(&stage.id));
    let releases = &stage.app.releases;
    let own = position.release(stage);
    if let Some(own) = own.filter(|own| has_bundle(own.release)) {
        let next = releases.since(own.release.number + 1).first();
        return Some((own, !own.is_changed && next.is_some_and(|next| next.number > own.release.number + 1)));
    }
    let first = releases
        .iter()
        .find(|release| has_bundle(release) && own.is_none_or(|own| own.release.number < release.number))?;
    let is_forgotten = own.is_none() && releases.first().is_some_and(|oldest| oldest.number > 0) && first.number > 0;
    // An application that was regrouped has started afresh from what its clusters ran.
    let has_adopted = own.is_none() && stage.app.versions().any(|version| version.release.is_none());
    (is_named || is_forgotten || has_adopted)
        .then_some((OwnRelease { release: first, is_changed: false }, is_forgotten))
}

/// The places to which the release gives the bundle.
fn targeted(stage: BundleStage<'_>, release: &Release) -> Clusters {
    stage.bundle.goals.get(&release.content).map(|goal| goal.clusters()).unwrap_or_default()
}

/// The release that brings the change to the clusters which lack it: its own for as long as that can go on.
fn carrier<'a>(stage: BundleStage<'a>, release: &'a Release) -> &'a Release {
    let can_go_on = |release: &&Release| {
        let is_overtaken = |index| hub_releases::is_overtaken(&stage.delivery.rules, stage.app, release.number, index);
        let is_live = release.number >= stage.app.header.first_release && release.marks.branch == Branch::Included;
        is_live && release.is_open(stage.stage) && front(release, stage).is_some_and(|index| !is_overtaken(index))
    };
    let mut all = stage.app.releases.since(release.number).iter().map(|release| &**release);
    all.find(can_go_on).or(stage.newest()).unwrap_or(release)
}

/// The release's waves up to the last one of the stage, in their order. A hotfix starts in its own stage.
fn waves_until(release: &Release, stage: BundleStage<'_>) -> Vec<usize> {
    let policy = &release.declaration;
    let previous = |index: &usize| {
        let own = policy.waves[*index].stage;
        policy
            .previous(*index)
            .filter(|other| policy.waves[*other].stage == own || !release.marks.stages[own].is_hotfix)
    };
    let last = policy.waves.iter().rposition(|wave| wave.stage == stage.stage);
    let mut waves = Vec::from_iter(std::iter::successors(last, previous));
    waves.reverse();
    waves
}

/// The first of those waves that has not passed the release.
fn front(release: &Release, stage: BundleStage<'_>) -> Option<usize> {
    waves_until(release, stage).into_iter().find(|index| release.marks.waves[*index].progress != Mark::Passed)
}

//! The events so far, arranged for the questions that the rules ask. All times are in milliseconds.

mod recording;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use super::command::Verb;
use super::event::{RolloutRow, Views};
use super::git::{App, Cluster, Commit, Labels, Quality, Revision, Scope, Tree};
use super::setup::{Bundle, DEADLINE_MILLIS, SOAK_MILLIS, Setup};
use crate::exemptions::{Exemption, Exemptions};

/// The longest time from the hub's decision to the change in a reachable cluster.
pub(super) const LATENCY_MILLIS: u64 = 2_000;
/// The end of a period that has not ended.
const OPEN: u64 = u64::MAX;

#[derive(Default)]
pub(super) struct Past {
    pub(super) setup: Setup,
    pub(super) now: u64,
    pub(super) head: Rc<Commit>,
    /// Indexed by commit number.
    pub(super) pushes: Vec<Push>,
    pub(super) clusters: BTreeSet<Cluster>,
    pub(super) runs: Vec<Run>,
    pub(super) orders: Vec<Order>,
    pub(super) periods: Vec<Period>,
    pub(super) restores: Vec<Restore>,
    pub(super) pulls: Vec<(Cluster, App, Revision)>,
    pub(super) exemptions: Exemptions,
    /// When the team had removed all obstacles, and fixed Git.
    pub(super) repaired_at: u64,
    readings: Vec<Reading>,
    backed_up_at: u64,
}

pub(super) struct Push {
    pub(super) at: u64,
    commit: Rc<Commit>,
}

impl Deref for Push {
    type Target = Commit;

    fn deref(&self) -> &Commit {
        &self.commit
    }
}

/// The time for which a cluster ran a revision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) bundle: Bundle,
    pub(super) revision: Revision,
    pub(super) from: u64,
    pub(super) until: u64,

    /// If the cluster went back to this revision, the first commit of the one that it left.
    pub(super) undoes: Option<usize>,
    /// Whether the spoke went back by itself, because it could not reach the hub.
    pub(super) is_site_revert: bool,
}

impl Run {
    pub(super) fn is_healthy(&self) -> bool {
        self.revision.is_healthy_in(self.cluster)
    }

    /// Whether a rollout must take it for a failure.
    pub(super) fn fails(&self) -> bool {
        !self.is_healthy() || self.revision.has(Quality::Slow) || self.revision.has(Quality::BreaksWeb)
    }
}

/// The start of a run.
#[derive(Clone)]
pub(super) struct Delivery {
    run: Run,
    /// The cluster's last run of the same bundle; `None` for a first install.
    pub(super) previous: Option<Run>,
    pub(super) store_id: Option<String>,
    /// Whether the cluster has never run this revision.
    pub(super) is_new: bool,
    /// The earliest time at which the hub may have sent it. A spoke can keep an assignment waiting.
    pub(super) sent_after: u64,
}

impl Delivery {
    /// Whether a cluster applies the first release of a bundle because it has just stopped observing.
    pub(super) fn is_first_observed(&self, past: &Past) -> bool {
        let is_first = self.has_just_stopped_observing(past) && past.is_in_first_rollout(self.bundle);
        past.exempts(Exemption::ObserverGetsFirstRelease, is_first)
    }

    pub(super) fn has_just_stopped_observing(&self, past: &Past) -> bool {
        self.previous.is_none()
            && past.was(Condition::Observing(self.cluster), past.now.saturating_sub(2 * LATENCY_MILLIS))
    }
}

impl Deref for Delivery {
    type Target = Run;

    fn deref(&self) -> &Run {
        &self.run
    }
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} got {} {}", self.cluster, self.bundle.app.name(), self.revision)
    }
}

/// A command for a bundle that the hub accepted.
pub(super) struct Order {
    pub(super) at: u64,
    pub(super) bundle: Bundle,
    pub(super) verb: Verb,
    pub(super) operator: u64,
    pub(super) is_suggested: bool,
    pub(super) answer: String,
    pub(super) rollout: RolloutRow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Offline(Cluster),
    Suspended(Cluster),
    SuspendedOnSite(Cluster),
    WorkloadPaused(Cluster),
    /// Lasts only a moment.
    Crashed(Cluster),
    /// Likewise.
    Slowed(Cluster),
    Undeclared(Cluster),
    /// Lasts only a moment, like `Relabelled`.
    Joined(Cluster),
    Relabelled(Cluster),
    Frozen(Scope),
    FrozenInGit(Scope),
    PoliciesForbidden,
    MetricsDown,
    /// Lasts only a moment.
    RenderingChanged,
    Observing(Cluster),
    AllAtOnce,
    /// With the number at the end of the name, because each name of a renamed bundle has its own pin.
    Pinned(Bundle, Option<u32>),
    /// From a restore until `drover hub resume`.
    HubPaused,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    pub(super) condition: Condition,
    pub(super) from: u64,
    pub(super) until: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Restore {
    pub(super) backed_up_at: u64,
    pub(super) at: u64,
}

struct Reading {
    at: u64,
    views: Rc<Views>,
}

/// A rollout as the views showed it at some time.
pub(super) struct Shown<'a> {
    pub(super) at: u64,
    pub(super) rollout: &'a RolloutRow,
}

impl Past {
    pub(super) fn exempts(&self, exemption: Exemption, condition: bool) -> bool {
        self.exemptions.applies(exemption, condition)
    }

    pub(super) fn labels(&self, cluster: Cluster) -> Labels {
        self.head.tree.labels(cluster)
    }

    /// The trees of a commit and of all later pushes.
    pub(super) fn trees_since(&self, commit: &Commit) -> impl Iterator<Item = &Tree> {
        self.pushes.iter().skip(commit.number).map(|push| &push.tree)
    }

    pub(super) fn members(&self, bundle: Bundle) -> impl Iterator<Item = Cluster> {
        self.clusters.iter().copied().filter(move |cluster| bundle.targets(self.labels(cluster).env))
    }

    pub(super) fn runs_in(&self, cluster: Cluster, app: App) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.cluster == cluster && run.bundle.app == app)
    }

    pub(super) fn runs_of(&self, bundle: Bundle) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.bundle == bundle)
    }

    pub(super) fn current(&self, cluster: Cluster, app: App) -> Option<&Run> {
        self.runs_in(cluster, app).next_back().filter(|run| run.until == OPEN)
    }

    /// When Pods got a run's revision. That is later than its start if the Deployment was paused.
    pub(super) fn tried_from(&self, run: &Run) -> u64 {
        let mut pauses = self
            .periods
            .iter()
            .filter(|period| period.condition == Condition::WorkloadPaused(run.cluster) && run.bundle.app == App::Web);
        let pause = pauses.find(|pause| (pause.from..pause.until).contains(&run.from));
        let tags = |run: &Run| [run.revision.manifest, run.revision.variable];
        let has_other_pods = |pause: &&Period| {
            self.runs_in(run.cluster, App::Web)
                .rfind(|earlier| earlier.from < pause.from)
                .is_none_or(|earlier| tags(earlier) != tags(run))
        };
        pause.filter(has_other_pods).map_or(run.from, |pause| pause.until)
    }

    pub(super) fn runs_head(&self, cluster: Cluster, app: App) -> bool {
        self.current(cluster, app).is_some_and(|run| run.revision == self.head.tree.revision(app, cluster))
    }

    /// The commits that can explain a run, oldest first.
    pub(super) fn commits_of<'a>(&'a self, run: &'a Run) -> impl DoubleEndedIterator<Item = &'a Push> {
        self.pushes.iter().filter(|push| self.explains(push, run))
    }

    /// A cluster that came to its bundle after a commit gets that commit with its own values. A value is its own if
    /// no older cluster of the bundle shares it.
    fn explains(&self, push: &Push, run: &Run) -> bool {
        let app = run.bundle.app;
        let asked = push.tree.revision(app, run.cluster);
        if (Revision { variable: run.revision.variable, ..asked }) != run.revision {
            return false;
        }
        let is_target = |tree: &Tree| tree.targets(run.bundle).any(|target| target == run.cluster);
        if self.trees_since(push).all(is_target) {
            return asked == run.revision;
        }
        self.trees_since(push).any(|later| {
            let has_value = |cluster| later.revision(app, cluster).variable == run.revision.variable;
            let is_peer = |peer| peer != run.cluster && later.labels(peer) == push.tree.labels(peer);
            let is_shared = push.tree.targets(run.bundle).any(|peer| is_peer(peer) && has_value(peer));
            push.tree.revision_with(app, run.cluster, later.labels(run.cluster)) == run.revision
                || has_value(run.cluster) && !is_shared
        })
    }

    /// Whether a condition has held at any time since `from`.
    pub(super) fn was(&self, condition: Condition, from: u64) -> bool {
        self.periods.iter().any(|period| period.condition == condition && period.until >= from)
    }

    pub(super) fn is(&self, condition: Condition) -> bool {
        self.was(condition, self.now)
    }

    pub(super) fn was_pinned(&self, bundle: Bundle, from: u64) -> bool {
        self.periods.iter().any(|period| {
            matches!(period.condition, Condition::Pinned(pinned, _) if pinned == bundle) && period.until >= from
        })
    }

    /// Whether a bundle has had `waves: [{}]` since `from`.
    pub(super) fn was_all_at_once(&self, bundle: Bundle, from: u64) -> bool {
        bundle.stage.is_none() && self.was(Condition::AllAtOnce, from)
    }

    /// Whether an operator has rolled back a bundle that this one has exchanged objects or shares a commit with, or that bundle may have failed.
    pub(super) fn may_follow_rollback(&self, delivery: &Delivery) -> bool {
        delivery.previous.is_some_and(|previous| self.may_have_followed(&previous, delivery))
    }

    pub(super) fn may_have_followed(&self, previous: &Run, run: &Run) -> bool {
        let owner = |commit: &Commit| commit.tree.content(App::Web).has_config_map;
        let Some(target) = self.commits_of(run).next() else { return false };
        let left = self.commits_of(previous).next().map_or(0, |push| push.number);
        let crosses_transfer =
            self.pushes.iter().take(left + 1).skip(target.number).any(|push| owner(push) != owner(target));
        crosses_transfer && self.may_have_gone_back(self.partner(run.bundle.app, run.cluster), previous.from)
            || self.undoes_shared_commit(previous, run)
    }

    /// Whether no rollout has ended since the bundle got its name. A rename without `replaces` makes a new bundle.
    pub(super) fn is_in_first_rollout(&self, bundle: Bundle) -> bool {
        let tree = &self.head.tree;
        let is_own = |name: &String| !tree.is_folder_renamed || *name == tree.name(bundle);
        !self
            .shown(bundle)
            .any(|shown| is_own(&shown.rollout.bundle) && shown.rollout.state == "done" && !shown.rollout.is_rollback)
    }

    /// The bundle that an application exchanges its ConfigMap with in a cluster.
    pub(super) fn partner(&self, app: App, cluster: Cluster) -> Bundle {
        self.setup.bundle(if app == App::Web { App::Db } else { App::Web }, self.labels(cluster).env)
    }

    pub(super) fn may_have_gone_back(&self, bundle: Bundle, from: u64) -> bool {
        self.was_pinned(bundle, from) || self.setup.rolls_back && self.had_failure(bundle, from)
    }

    /// Whether a cluster has been reachable, declared and unchanged since `from`.
    pub(super) fn is_steady(&self, cluster: Cluster, from: u64) -> bool {
        use Condition::{Joined, Observing, Offline, Relabelled, Suspended, SuspendedOnSite, Undeclared};
        let disturbances = [Offline, Suspended, SuspendedOnSite, Undeclared, Joined, Relabelled, Observing];
        disturbances.iter().all(|condition| !self.was(condition(cluster), from))
    }

    pub(super) fn has_relabelled_any(&self) -> bool {
        self.periods.iter().any(|period| matches!(period.condition, Condition::Relabelled(_)))
    }

    /// The opposite of [`Self::is_steady`]. A disturbance that has been over for a while counts only by the exemption.
    pub(super) fn was_absent(&self, exemption: Exemption, cluster: Cluster, from: u64) -> bool {
        let just_now = self.now.saturating_sub(2 * LATENCY_MILLIS);
        !self.is_steady(cluster, from.max(just_now)) || self.exempts(exemption, !self.is_steady(cluster, from))
    }

    /// Whether a workload kept the cluster from opening connections at a time, or just before.
    pub(super) fn was_cut_off(&self, cluster: Cluster, at: u64) -> bool {
        let mut runs = self.runs.iter().filter(|run| run.cluster == cluster && run.revision.cuts_off(cluster));
        runs.any(|run| run.from <= at && run.until >= at.saturating_sub(LATENCY_MILLIS))
    }

    pub(super) fn had_freeze(&self, from: u64) -> bool {
        self.freezes(from).next().is_some()
    }

    /// A cluster that loses its matching labels stays frozen.
    pub(super) fn was_frozen(&self, cluster: Cluster, from: u64) -> bool {
        let covers = |scope: Scope| self.pushes.iter().any(|push| scope.covers(cluster, push.tree.labels(cluster)));
        self.freezes(from).any(covers)
    }

    /// The scopes of the freezes since `from`.
    pub(super) fn freezes(&self, from: u64) -> impl Iterator<Item = Scope> {
        self.periods.iter().filter(move |period| period.until >= from).filter_map(|period| match period.condition {
            Condition::Frozen(scope) | Condition::FrozenInGit(scope) => Some(scope),
            _ => None,
        })
    }

    /// Whether a rollout of the bundle may have failed since `from`.
    pub(super) fn had_failure(&self, bundle: Bundle, from: u64) -> bool {
        // A failure of `db` fails no part of `web`, unless it is `web` that breaks.
        let breaks_web = || self.runs.iter().any(|run| run.until >= from && run.revision.has(Quality::BreaksWeb));
        // Without `dependsOn`, the hub cannot know why `web` fails.
        let takes_web_down = |run: &Run| {
            let is_declared = self.setup.is_linked() && self.setup.selects_dependency(self.labels(run.cluster));
            run.bundle.app == App::Db
                && run.until >= from
                && !is_declared
                && self.setup.web_needs_db
                && !run.is_healthy()
        };
        self.had_own_failure(bundle, from)
            || bundle.app == App::Web
                && self.exempts(Exemption::UndeclaredDependencyDown, self.runs.iter().any(takes_web_down))
            || (bundle.app == App::Db || breaks_web()) && self.may_share_fate(bundle, from)
    }

    /// Whether a cluster of the bundle was unhealthy or unreachable since `from`.
    pub(super) fn had_own_failure(&self, bundle: Bundle, from: u64) -> bool {
        let is_lost = |cluster| {
            self.was(Condition::Offline(cluster), from)
                || self.was(Condition::Crashed(cluster), from)
                || self.was(Condition::Slowed(cluster), from)
                || self.was_cut_off(cluster, self.now)
        };
        let was_lost_soon = |run: &Run| {
            let mut outages = self.periods.iter().filter(|period| period.condition == Condition::Offline(run.cluster));
            outages.any(|outage| outage.until >= run.from && outage.from <= run.from + DEADLINE_MILLIS + SOAK_MILLIS)
        };
        let was_hit = |run: &Run| {
            [Condition::Crashed, Condition::Slowed].iter().any(|fault| self.was(fault(run.cluster), from))
                || self.was_cut_off(run.cluster, self.now)
                || was_lost_soon(run) && is_lost(run.cluster)
        };
        let mut runs = self.runs_of(bundle).filter(|run| run.until >= from);
        if runs.any(|run| run.fails() || was_hit(run)) {
            return true;
        }
        let reached = self.runs_of(bundle).filter(|run| run.until >= from).map(|run| run.cluster);
        self.exempts(Exemption::FailureBesideOfflineCluster, reached.chain(self.members(bundle)).any(is_lost))
    }

    pub(super) fn orders_for(&self, bundle: Bundle) -> impl DoubleEndedIterator<Item = &Order> {
        self.orders.iter().filter(move |order| order.bundle == bundle)
    }

    pub(super) fn was_ordered(&self, bundle: Bundle, from: u64, is_meant: impl Fn(Verb) -> bool) -> bool {
        self.orders_for(bundle).any(|order| order.at >= from && is_meant(order.verb))
    }

    /// Whether an operator left a cluster out of a rollout since `from`, or of one that had the same revision for it.
    pub(super) fn was_skipped(&self, bundle: Bundle, cluster: Cluster, push: &Push, from: u64) -> bool {
        let is_same = |commit: usize| {
            self.pushes[commit].tree.revision(bundle.app, cluster) == push.tree.revision(bundle.app, cluster)
        };
        let mut skips = self.orders_for(bundle).filter(|order| order.verb == Verb::Skip(cluster));
        skips.any(|order| order.at >= from || order.rollout.commit.is_some_and(is_same))
    }

    pub(super) fn shown(&self, bundle: Bundle) -> impl DoubleEndedIterator<Item = Shown<'_>> {
        self.readings.iter().flat_map(move |reading| {
            let own = reading.views.rollouts.iter().filter(move |row| Bundle::named(&row.bundle) == bundle);
            own.map(|rollout| Shown { at: reading.at, rollout })
        })
    }

    /// Whether the bundle was shown as succeeded during a run, and the hub can still know that.
    pub(super) fn has_succeeded(&self, run: &Run) -> bool {
        let mut successes = self.shown(run.bundle).filter(|shown| shown.rollout.status == "succeeded");
        successes.any(|shown| (run.from..run.until).contains(&shown.at) && !self.is_forgotten(shown.at))
    }

    /// Whether a restore has erased the hub's memory of this time.
    pub(super) fn is_forgotten(&self, at: u64) -> bool {
        self.restores.iter().any(|restore| restore.backed_up_at < at && at <= restore.at)
    }

    /// Whether a cluster was connected at some time between an event and the loss of the hub.
    fn has_heard(&self, cluster: Cluster, at: u64, lost_at: u64) -> bool {
        let mut outages = self.periods.iter().filter(|period| period.condition == Condition::Offline(cluster));
        !outages.any(|outage| outage.from <= at && outage.until >= lost_at)
    }

    /// The same for any cluster that ran the bundle when the hub was lost.
    fn any_has_heard(&self, bundle: Bundle, at: u64, lost_at: u64) -> bool {
        let mut runs = self.runs_of(bundle).filter(|run| run.from <= lost_at && run.until >= lost_at);
        runs.any(|run| self.has_heard(run.cluster, at, lost_at))
    }

    /// Whether a restore has erased this time, and no connected spoke has a receipt for the bundle from after it.
    pub(super) fn is_unreported(&self, bundle: Bundle, at: u64) -> bool {
        let mut erasing = self.restores.iter().filter(|restore| restore.backed_up_at < at && at <= restore.at);
        erasing.any(|restore| {
            let mut runs = self.runs_of(bundle).filter(|run| run.from <= restore.at && run.until >= restore.at);
            !runs.any(|run| self.has_heard(run.cluster, at, restore.at) && self.is_steady(run.cluster, restore.at))
        })
    }

    /// The first of the consecutive pushes, up to this one, that have the same content for an application.
    pub(super) fn origin<'a>(&'a self, push: &'a Push, app: App) -> &'a Push {
        let earlier = self.pushes.iter().take(push.number).rev();
        earlier.take_while(|other| other.tree.content(app) == push.tree.content(app)).last().unwrap_or(push)
    }
}

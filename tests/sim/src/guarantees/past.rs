//! The events so far, arranged for the questions that the rules ask. All times are in milliseconds.

mod recording;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::rc::Rc;

use super::Verdict;
use super::command::Verb;
use super::git::{App, Cluster, Commit, Labels, Quality, Revision, Scope, Tree};
use super::setup::{Bundle, Setup};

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
}

impl Run {
    pub(super) fn is_healthy(&self) -> bool {
        self.revision.is_healthy_in(self.cluster)
    }

    /// Whether the hub may take it for a failure.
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
    /// Whether a rollback, or a site that undoes an update, can explain it.
    pub(super) may_be_return: bool,
    /// The earliest time at which the hub may have decided it. A cluster that is away applies it later.
    pub(super) sent_after: u64,
}

impl Delivery {
    pub(super) fn is_update(&self) -> bool {
        self.is_new && !self.may_be_return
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
    pub(super) commit: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Offline(Cluster),
    Suspended(Cluster),
    SuspendedOnSite(Cluster),
    WorkloadPaused(Cluster),
    Undeclared(Cluster),
    Observing(Cluster),
    Frozen(Scope),
    FrozenInGit(Scope),
    PoliciesForbidden,
    MetricsDown,
    /// From a restore until `drover hub resume`.
    HubPaused,
    /// A workload has crashed or slowed down by itself. This and the following ones last only a moment.
    Broken(Cluster),
    Joined(Cluster),
    Relabelled(Cluster),
    RenderingChanged,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    pub(super) condition: Condition,
    pub(super) from: u64,
    pub(super) until: u64,
}

impl Past {
    pub(super) fn labels(&self, cluster: Cluster) -> Labels {
        self.head.tree.labels(cluster)
    }

    /// The trees of a commit and of all later pushes.
    pub(super) fn trees_since(&self, commit: &Commit) -> impl Iterator<Item = &Tree> {
        self.pushes.iter().skip(commit.number).map(|push| &push.tree)
    }

    pub(super) fn runs_in(&self, cluster: Cluster, app: App) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.cluster == cluster && run.bundle.app == app)
    }

    pub(super) fn current(&self, cluster: Cluster, app: App) -> Option<&Run> {
        self.runs_in(cluster, app).next_back().filter(|run| run.until == OPEN)
    }

    /// When Pods got a run's revision. That is later than its start if the Deployment was paused.
    pub(super) fn tried_from(&self, run: &Run) -> u64 {
        let is_pause = |period: &&Period| {
            period.condition == Condition::WorkloadPaused(run.cluster)
                && (period.from..period.until).contains(&run.from)
        };
        let tags = |run: &Run| [run.revision.manifest, run.revision.variable];
        let has_other_pods = |pause: &&Period| {
            let earlier = self.runs_in(run.cluster, App::Web).rfind(|earlier| earlier.from < pause.from);
            run.bundle.app == App::Web && earlier.is_none_or(|earlier| tags(earlier) != tags(run))
        };
        self.periods.iter().find(is_pause).filter(has_other_pods).map_or(run.from, |pause| pause.until)
    }

    pub(super) fn runs_head(&self, cluster: Cluster, app: App) -> bool {
        self.current(cluster, app).is_some_and(|run| run.revision == self.head.tree.revision(app, cluster))
    }

    /// The commits that can explain a run, oldest first.
    pub(super) fn commits_of<'a>(&'a self, run: &'a Run) -> impl DoubleEndedIterator<Item = &'a Push> {
        self.pushes.iter().filter(|push| self.explains(push, run))
    }

    /// A cluster that came to its bundle after a commit gets that commit with its later labels, and its own value.
    fn explains(&self, push: &Push, run: &Run) -> bool {
        let app = run.bundle.app;
        let asked = push.tree.revision(app, run.cluster);
        let is_target = |tree: &Tree| tree.targets(run.bundle).any(|target| target == run.cluster);
        if self.trees_since(push).all(is_target) && !self.was(Condition::HubPaused, push.at) {
            return asked == run.revision;
        }
        self.trees_since(push).any(|later| {
            let relabelled = push.tree.revision_with(app, run.cluster, later.labels(run.cluster));
            let own = later.content(app).values.get(&Scope::Cluster(run.cluster));
            relabelled == run.revision || own.is_some_and(|own| Revision { variable: *own, ..asked } == run.revision)
        })
    }

    /// Succeeds if any commit that explains the delivery passes. Otherwise it gives the objection to the newest.
    pub(super) fn for_some_commit(&self, delivery: &Delivery, judge: impl Fn(&Push) -> Verdict) -> Verdict {
        let mut objection = "which no commit asks for".to_owned();
        for push in self.commits_of(delivery) {
            match judge(push) {
                Ok(()) => return Ok(()),
                Err(reason) => objection = reason,
            }
        }
        Err(format!("{delivery} {objection}"))
    }

    /// Whether a condition has held at any time since `from`.
    pub(super) fn was(&self, condition: Condition, from: u64) -> bool {
        self.periods.iter().any(|period| period.condition == condition && period.until >= from)
    }

    pub(super) fn is(&self, condition: Condition) -> bool {
        self.was(condition, self.now)
    }

    /// Whether the hub has known the cluster with the same labels since `from`.
    pub(super) fn is_established(&self, cluster: Cluster, from: u64) -> bool {
        use Condition::{Joined, Observing, Relabelled, Undeclared};
        [Undeclared, Joined, Relabelled, Observing].iter().all(|condition| !self.was(condition(cluster), from))
    }

    /// Whether an outage or a workload has kept the cluster from the hub since `from`.
    pub(super) fn was_unreachable(&self, cluster: Cluster, from: u64) -> bool {
        let cuts_off = |run: &Run| run.cluster == cluster && run.revision.cuts_off(cluster) && run.until >= from;
        self.was(Condition::Offline(cluster), from) || self.runs.iter().any(cuts_off)
    }

    /// Whether something that the hub may blame on the application has happened since `from`.
    pub(super) fn had_fault(&self, app: App, from: u64) -> bool {
        let is_fault = |run: &Run| match run.bundle.app {
            own if self.are_released_together(own, app) => run.fails(),
            App::Db => self.setup.takes_web_down(run.revision, run.cluster),
            App::Web => false,
        };
        // A site that loses the hub undoes all its unconfirmed updates.
        let is_hit = |cluster: &Cluster| {
            self.was(Condition::Broken(cluster), 0) || self.setup.reverts_at_site && self.was_unreachable(cluster, from)
        };
        self.runs.iter().any(|run| run.until >= from && is_fault(run)) || self.clusters.iter().any(is_hit)
    }

    fn are_released_together(&self, first: App, second: App) -> bool {
        first == second || self.setup.is_one_application
    }

    pub(super) fn orders_for(&self, bundle: Bundle) -> impl DoubleEndedIterator<Item = &Order> {
        self.orders.iter().filter(move |order| {
            order.bundle.stage == bundle.stage && self.are_released_together(order.bundle.app, bundle.app)
        })
    }

    /// For any stage of the application.
    pub(super) fn was_ordered(&self, app: App, from: u64, is_meant: impl Fn(Verb) -> bool) -> bool {
        self.orders
            .iter()
            .any(|order| self.are_released_together(order.bundle.app, app) && order.at >= from && is_meant(order.verb))
    }
}

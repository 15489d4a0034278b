//! Adds events to the [`Past`].

use std::rc::Rc;

use super::{Condition, Delivery, LATENCY_MILLIS, OPEN, Order, Past, Period, Push, Reading, Restore, Run};
use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::{Event, Exchange, SiteChange};
use crate::guarantees::git::{App, Cluster, Commit, EXTRAS, Env};
use crate::guarantees::setup::{Bundle, Dependency, Setup};

impl Past {
    pub(crate) fn new(setup: Setup) -> Self {
        Self { setup, ..Self::default() }
    }

    /// `None` unless the event gives a cluster another revision, or puts it in another stage.
    pub(crate) fn delivery(&self, event: &Event) -> Option<Delivery> {
        let Event::Deployed(cluster, workload) = event else { return None };
        let bundle = Bundle::named(&workload.owner);
        let previous = self.current(cluster, bundle.app).filter(|run| run.bundle == bundle).copied();
        if previous.is_some_and(|run| run.revision == workload.revision) {
            return None;
        }
        let mut run = Run {
            cluster,
            bundle,
            revision: workload.revision,
            from: self.now,
            until: OPEN,
            undoes: None,
            is_site_revert: false,
        };
        run.undoes = previous.and_then(|previous| self.undone_commit(&previous, &run));
        run.is_site_revert = previous.is_some_and(|previous| self.is_site_revert(&previous, &run));
        let is_new = self.runs_in(cluster, bundle.app).all(|earlier| earlier.revision != run.revision);
        Some(Delivery { run, previous, is_new, store_id: workload.store_id.clone(), sent_after: self.sent_after(&run) })
    }

    /// A site undoes all its unconfirmed changes, whichever of them has cut it off, and also if its link has failed.
    fn is_site_revert(&self, previous: &Run, run: &Run) -> bool {
        let since = self.now.saturating_sub(LATENCY_MILLIS);
        let is_unreachable =
            self.was(Condition::Offline(run.cluster), since) || self.was_cut_off(run.cluster, self.now);
        let may_revert = self.setup.reverts_at_site && run.bundle.targets(Env::Prod) && run.undoes.is_some();
        previous.revision.cuts_off(run.cluster) && !run.revision.cuts_off(run.cluster) || may_revert && is_unreachable
    }

    fn undone_commit(&self, previous: &Run, run: &Run) -> Option<usize> {
        let left = self.commits_of(previous).next()?.number;
        (self.commits_of(run).next_back()?.number < left).then_some(left)
    }

    fn sent_after(&self, run: &Run) -> u64 {
        let mut earliest = self.now.saturating_sub(LATENCY_MILLIS);
        let is_dependent = run.bundle.app == App::Web && self.setup.dependency == Some(Dependency::UntilCurrent);
        if is_dependent && self.current(run.cluster, App::Db).is_some_and(|db| db.from >= earliest) {
            earliest = earliest.min(self.commits_of(run).next().map_or(0, |push| push.at));
        }
        let delays = [Condition::SuspendedOnSite(run.cluster), Condition::Suspended(run.cluster)];
        let is_delay = |period: &&Period| delays.contains(&period.condition);
        while let Some(period) =
            self.periods.iter().filter(is_delay).find(|period| period.from < earliest && period.until >= earliest)
        {
            earliest = period.from;
        }
        earliest
    }

    pub(crate) fn add(&mut self, event: &Event, delivery: Option<Delivery>) {
        if let Some(Delivery { run, .. }) = delivery {
            self.end_run(run.cluster, run.bundle.app);
            self.runs.push(run);
        }
        match event {
            Event::Pushed(commit) => self.add_push(commit),
            Event::Answered(exchange) if exchange.answer.is_ok() => self.add_command(exchange),
            Event::Site(cluster, change) => self.add_site_change(cluster, *change),
            Event::Deleted(cluster, app) => self.end_run(cluster, *app),
            Event::Viewed(views) => self.readings.push(Reading { at: self.now, views: Rc::clone(views) }),
            Event::PoliciesForbidden(true) => self.begin(Condition::PoliciesForbidden, OPEN),
            Event::PoliciesForbidden(false) => self.end(Condition::PoliciesForbidden),
            Event::MetricsDown(true) => self.begin(Condition::MetricsDown, OPEN),
            Event::MetricsDown(false) => self.end(Condition::MetricsDown),
            Event::RenderingChanged => self.begin(Condition::RenderingChanged, self.now),
            Event::BackedUp => self.backed_up_at = self.now,
            Event::Repaired => self.repaired_at = self.now,
            Event::Restored => self.add_restore(),
            Event::Answered(_) | Event::Deployed(..) | Event::Ended => {}
        }
    }

    fn add_push(&mut self, commit: &Rc<Commit>) {
        for (cluster, labels) in &commit.tree.clusters {
            self.end(Condition::Undeclared(cluster));
            if self.clusters.contains(cluster) && self.labels(cluster) != *labels {
                self.begin(Condition::Relabelled(cluster), self.now);
            }
        }
        if commit.tree.freeze != self.head.tree.freeze {
            self.end_all(|condition| matches!(condition, Condition::FrozenInGit(_)));
            if let Some(freeze) = commit.tree.freeze {
                self.begin(Condition::FrozenInGit(freeze.scope), freeze.until_millis);
            }
        }
        match (self.head.tree.is_all_at_once, commit.tree.is_all_at_once) {
            (false, true) => self.begin(Condition::AllAtOnce, OPEN),
            (true, false) => self.end(Condition::AllAtOnce),
            _ => {}
        }
        self.head = Rc::clone(commit);
        self.pushes.push(Push { at: self.now, commit: Rc::clone(commit) });
    }

    fn add_command(&mut self, exchange: &Exchange) {
        match &exchange.command {
            Command::ResumeHub => self.end(Condition::HubPaused),
            Command::Suspend(cluster) => self.begin(Condition::Suspended(cluster), OPEN),
            Command::Resume(cluster) => self.end(Condition::Suspended(cluster)),
            Command::Freeze(scope) => self.begin(Condition::Frozen(*scope), OPEN),
            Command::Unfreeze => self.end_all(|condition| matches!(condition, Condition::Frozen(_))),
            Command::Replace(_) => {}
            Command::Steer { bundle, .. } if bundle == EXTRAS => {}
            Command::Steer { verb, bundle } => {
                let suffix = bundle.rsplit('-').next().and_then(|suffix| suffix.parse().ok());
                let bundle = Bundle::named(bundle);
                match verb {
                    Verb::RollBack(_) => self.begin(Condition::Pinned(bundle, suffix), OPEN),
                    Verb::Unpin => self.end(Condition::Pinned(bundle, suffix)),
                    _ => {}
                }
                let rollout = exchange.rollout.clone().unwrap_or_default();
                let answer = exchange.answer.clone().unwrap_or_default();
                self.orders.push(Order {
                    answer,
                    at: self.now,
                    bundle,
                    verb: *verb,
                    operator: exchange.operator,
                    is_suggested: exchange.is_suggested,
                    rollout,
                });
            }
        }
    }

    fn add_site_change(&mut self, cluster: Cluster, change: SiteChange) {
        match change {
            SiteChange::Joined => {
                self.clusters.insert(cluster);
                self.begin(Condition::Joined(cluster), self.now);
                self.end(Condition::WorkloadPaused(cluster));
                self.end(Condition::SuspendedOnSite(cluster));
                self.setup.apps().iter().for_each(|app| self.end_run(cluster, *app));
                if !self.head.tree.clusters.contains_key(cluster) {
                    self.begin(Condition::Undeclared(cluster), OPEN);
                }
            }
            SiteChange::PausedWorkload => self.begin(Condition::WorkloadPaused(cluster), OPEN),
            SiteChange::ResumedWorkload => self.end(Condition::WorkloadPaused(cluster)),
            SiteChange::CrashedWorkload => self.begin(Condition::Crashed(cluster), self.now),
            SiteChange::SlowedWorkload => self.begin(Condition::Slowed(cluster), self.now),
            SiteChange::Observing => self.begin(Condition::Observing(cluster), OPEN),
            SiteChange::StoppedObserving => self.end(Condition::Observing(cluster)),
            SiteChange::LostConnection => self.begin(Condition::Offline(cluster), self.now + LATENCY_MILLIS),
            SiteChange::Pulled(app, revision) => self.pulls.push((cluster, app, revision)),
            SiteChange::Disconnected => self.begin(Condition::Offline(cluster), OPEN),
            SiteChange::Reconnected => self.end(Condition::Offline(cluster)),
            SiteChange::SuspendedOnSite => self.begin(Condition::SuspendedOnSite(cluster), OPEN),
            SiteChange::ResumedOnSite => self.end(Condition::SuspendedOnSite(cluster)),
        }
    }

    /// The conditions that the hub stores return to their state at the backup, unless a spoke knows of a later one.
    fn add_restore(&mut self) {
        let is_stored = |period: &&Period| {
            matches!(period.condition, Condition::Suspended(_) | Condition::Frozen(_) | Condition::Pinned(..))
        };
        let is_recalled = |period: &&Period| match period.condition {
            Condition::Suspended(cluster) => period.until == OPEN && self.has_heard(cluster, period.from, self.now),
            Condition::Pinned(bundle, _) if period.until == OPEN => self.any_has_heard(bundle, period.from, self.now),
            Condition::Pinned(bundle, _) => self.any_has_heard(bundle, period.until, self.now),
            _ => false,
        };
        let (recalled, forgotten): (Vec<&Period>, Vec<&Period>) =
            self.periods.iter().filter(is_stored).partition(is_recalled);
        let kept = Vec::from_iter(recalled.iter().filter(|period| period.until == OPEN).map(|period| period.condition));
        let at_backup = forgotten.iter().filter(|period| (period.from..period.until).contains(&self.backed_up_at));
        let restored = Vec::from_iter(at_backup.map(|period| period.condition).filter(|one| !kept.contains(one)));
        let ended = Vec::from_iter(forgotten.iter().map(|period| period.condition).filter(|one| !kept.contains(one)));
        self.end_all(|condition| ended.contains(&condition));
        restored.into_iter().chain([Condition::HubPaused]).for_each(|condition| self.begin(condition, OPEN));
        self.restores.push(Restore { backed_up_at: self.backed_up_at, at: self.now });
    }

    fn begin(&mut self, condition: Condition, until: u64) {
        self.periods.push(Period { condition, from: self.now, until });
    }

    fn end(&mut self, ended: Condition) {
        self.end_all(|condition| condition == ended);
    }

    fn end_all(&mut self, has_ended: impl Fn(Condition) -> bool) {
        for period in self.periods.iter_mut().filter(|period| has_ended(period.condition)) {
            period.until = period.until.min(self.now);
        }
    }

    fn end_run(&mut self, cluster: Cluster, app: App) {
        for run in self.runs.iter_mut().filter(|run| run.cluster == cluster && run.bundle.app == app) {
            run.until = run.until.min(self.now);
        }
    }
}

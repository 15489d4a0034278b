//! Adds events to the [`Past`].

use std::rc::Rc;

use super::{Condition, Delivery, LATENCY_MILLIS, OPEN, Order, Past, Period, Push, Run};
use crate::guarantees::command::{Command, Verb};
use crate::guarantees::event::{Event, Exchange, SiteChange};
use crate::guarantees::git::{App, Cluster, Commit, EXTRAS};
use crate::guarantees::setup::{Bundle, Setup};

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
        let run = Run { cluster, bundle, revision: workload.revision, from: self.now, until: OPEN };
        Some(Delivery {
            run,
            previous,
            is_new: self.runs_in(cluster, bundle.app).all(|earlier| earlier.revision != run.revision),
            may_be_return: previous.is_some_and(|previous| self.may_return(&previous, &run)),
            store_id: workload.store_id.clone(),
            sent_after: self.sent_after(&run),
        })
    }

    fn may_return(&self, left: &Run, run: &Run) -> bool {
        let app = run.bundle.app;
        let oldest = self.commits_of(run).next().map(|push| push.number);
        let is_older = oldest < self.commits_of(left).next_back().map(|push| push.number);
        let since = self.commits_of(left).next().map_or(0, |push| push.at);
        let is_ordered =
            self.orders_for(run.bundle).any(|order| order.at >= since && matches!(order.verb, Verb::RollBack(_)));
        let is_undone = self.setup.reverts_at_site && self.was_unreachable(run.cluster, left.from);
        is_undone || is_older && (is_ordered || self.setup.rolls_back && self.had_fault(app, since))
    }

    fn sent_after(&self, run: &Run) -> u64 {
        let mut earliest = self.now.saturating_sub(LATENCY_MILLIS);
        // A spoke keeps a dependent waiting.
        if run.bundle.app == App::Web
            && self.setup.is_linked()
            && self.current(run.cluster, App::Db).is_some_and(|db| db.from >= earliest)
        {
            earliest = earliest.min(self.commits_of(run).next().map_or(0, |push| push.at));
        }
        let delays = [Condition::SuspendedOnSite, Condition::Suspended, Condition::Offline].map(|of| of(run.cluster));
        let away = self.periods.iter().filter(|period| delays.contains(&period.condition));
        let cut_off =
            self.runs.iter().filter(|other| other.cluster == run.cluster && other.revision.cuts_off(run.cluster));
        let gaps =
            Vec::from_iter(away.map(|one| (one.from, one.until)).chain(cut_off.map(|one| (one.from, one.until))));
        while let Some((from, _)) =
            gaps.iter().find(|(from, until)| *from < earliest && until.saturating_add(LATENCY_MILLIS) >= earliest)
        {
            earliest = *from;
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
            Event::PoliciesForbidden(true) => self.begin(Condition::PoliciesForbidden, OPEN),
            Event::PoliciesForbidden(false) => self.end(Condition::PoliciesForbidden),
            Event::MetricsDown(true) => self.begin(Condition::MetricsDown, OPEN),
            Event::MetricsDown(false) => self.end(Condition::MetricsDown),
            Event::RenderingChanged => self.begin(Condition::RenderingChanged, self.now),
            Event::BackedUp => self.backed_up_at = self.now,
            Event::Restored => self.add_restore(),
            Event::Answered(_) | Event::Deployed(..) | Event::Viewed(_) | Event::Repaired | Event::Ended => {}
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
            Command::Steer { verb, bundle } => self.orders.push(Order {
                at: self.now,
                bundle: Bundle::named(bundle),
                verb: *verb,
                operator: exchange.operator,
                commit: exchange.commit,
            }),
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
            SiteChange::CrashedWorkload | SiteChange::SlowedWorkload => {
                self.begin(Condition::Broken(cluster), self.now)
            }
            SiteChange::Observing => self.begin(Condition::Observing(cluster), OPEN),
            SiteChange::StoppedObserving => self.end(Condition::Observing(cluster)),
            SiteChange::LostConnection => self.begin(Condition::Offline(cluster), self.now + LATENCY_MILLIS),
            SiteChange::Disconnected => self.begin(Condition::Offline(cluster), OPEN),
            SiteChange::Reconnected => self.end(Condition::Offline(cluster)),
            SiteChange::SuspendedOnSite => self.begin(Condition::SuspendedOnSite(cluster), OPEN),
            SiteChange::ResumedOnSite => self.end(Condition::SuspendedOnSite(cluster)),
            SiteChange::Pulled(..) => {}
        }
    }

    /// The freezes of operators return to their state at the backup. A spoke can remember a suspension, so all of those
    /// may go on.
    fn add_restore(&mut self) {
        let is_stored = |period: &&Period| matches!(period.condition, Condition::Suspended(_) | Condition::Frozen(_));
        let stored = self.periods.iter().filter(is_stored);
        let at_backup = stored.filter(|period| (period.from..period.until).contains(&self.backed_up_at));
        let restored = Vec::from_iter(at_backup.map(|period| period.condition));
        self.end_all(|condition| matches!(condition, Condition::Frozen(_)));
        restored.into_iter().chain([Condition::HubPaused]).for_each(|condition| self.begin(condition, OPEN));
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

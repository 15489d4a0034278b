//! The checker's memory: what people have said, and what each cluster has been through.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::{Checker, Guarantee, require};
use crate::terms::{
    Cluster, Commit, Content, Declaration, Field, Metrics, Obstacle, Offline, Site, Stage, Value, Verdict, matches,
};

#[derive(Debug, Hash)]
pub struct Pushed {
    pub commit: Rc<Commit>,
    /// By application. One that Git no longer has keeps its policy, and has no settings.
    pub declarations: Vec<Rc<Declaration>>,
    pub renderer: Value,
}

/// One application in one cluster, as it really is.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub struct Seen {
    pub content: Option<Content>,
    pub verdict: Verdict,
    pub metrics: Metrics,
    /// A value of this application that breaks it, or another one.
    pub harm: Option<(Field, Value)>,
    pub is_at_fault: bool,
}

/// A command or a notification about one stage. The numbers are commits.
#[derive(Clone, Debug)]
pub enum Event {
    Approved { commit: usize, wave: usize },
    Unpinned(usize),
    Paused,
    Resumed,
    Retried(usize),
    Skipped { cluster: Cluster, commit: usize },
    Superseded,
    Hotfix(usize),
    Expedited { commit: usize, passes_freezes: bool },
    Stopped { base: Option<usize>, commit: usize, goes_back: bool },
    Failed { commit: usize, clusters: Vec<Cluster> },
}

/// The hub's input for one application. A restore takes it back to the backup.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Ledger {
    /// By commit and wave.
    pub(super) approvals: BTreeMap<(usize, usize), usize>,
    pub(super) paused: BTreeSet<Stage>,
    pub(super) hotfixes: BTreeSet<(usize, Stage)>,
    pub(super) expedited: BTreeSet<(usize, Stage)>,
    pub(super) through_freezes: BTreeSet<(usize, Stage)>,
    pub(super) stopped: Vec<Stopped>,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Stopped {
    pub(super) stage: Stage,
    pub(super) base: Option<usize>,
    pub(super) commit: usize,
    /// `None` if a person stopped it.
    pub(super) failed_in: Option<Vec<Cluster>>,
    pub(super) goes_back: bool,
    /// The commits that a person has let go on since.
    pub(super) allowed: BTreeSet<usize>,
}

/// The longest time for which a content has worked without a break.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Soak {
    pub(super) secs: u32,
    pub(super) with_good_metrics_secs: u32,
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Record {
    pub(super) stage: Option<Stage>,
    /// Its last assignment.
    pub(super) content: Option<Content>,
    pub(super) commit: Option<usize>,
    /// The last commit that started here before that one. A site that undoes an update runs it again.
    started_commit: Option<usize>,
    pub(super) has_gone_back: bool,
    /// As of its last connection.
    pub(super) seen: Seen,
    pub(super) streak: Soak,
    pub(super) worked: BTreeMap<Content, Soak>,
    pub(super) has_run: BTreeSet<Content>,
    /// Commits, each with the wave in which the cluster got it.
    pub(super) updates: BTreeSet<(usize, usize)>,
    /// The commits that were really at fault here.
    pub(super) faulty: BTreeSet<usize>,
    pub(super) has_ever_failed: bool,
    /// The contents with which it failed, and has not worked since.
    pub(super) broken_with: BTreeSet<Content>,
    /// The value that last did harm here and its commit, until the cluster works without going back.
    pub(super) harm: Option<((Field, Value), usize)>,
    /// The head when the cluster last could not take or try an update.
    pub(super) absent_at: Option<usize>,
    /// The head when it last joined, or was relabelled, replaced or skipped.
    pub(super) disturbed_at: Option<usize>,
    pub(super) skipped_through: Option<usize>,
    pub(super) differs_since_restore: bool,
}

impl Pushed {
    pub(super) fn content(&self, id: usize, cluster: Cluster) -> Content {
        let labels = &self.commit.labels[cluster];
        let declaration = if labels.is_empty() { None } else { self.declarations.get(id) };
        declaration.map(|declaration| declaration.render(labels, self.renderer)).unwrap_or_default()
    }
}

impl Checker {
    pub fn push(&mut self, pushed: Pushed) {
        let labels = &pushed.commit.labels;
        let number = pushed.commit.number;
        self.relabelled_at.resize(labels.len(), 0);
        self.ledgers.resize(pushed.declarations.len(), Ledger::default());
        self.records.resize(pushed.declarations.len(), vec![Record::default(); labels.len()]);
        for (cluster, labels) in labels.iter().enumerate() {
            let is_relabelled = self.history.last().is_some_and(|last| last.commit.labels[cluster] != *labels);
            if is_relabelled {
                self.relabelled_at[cluster] = number;
            }
            for (records, declaration) in self.records.iter_mut().zip(&pushed.declarations) {
                let record = &mut records[cluster];
                let wave = declaration.waves.iter().find(|wave| !labels.is_empty() && matches(&wave.selector, labels));
                let stage = wave.map(|wave| wave.stage);
                if record.stage != stage {
                    record.stage = stage;
                    record.forget();
                }
                if is_relabelled {
                    record.disturbed_at = Some(number);
                }
            }
        }
        self.history.push(Rc::new(pushed));
    }

    pub fn see(&mut self, sites: &[Site], seen: &[Vec<Seen>]) {
        self.sites = sites.to_vec();
        let head = Rc::clone(self.head());
        let now = Some(head.commit.number);
        for (id, records) in self.records.iter_mut().enumerate() {
            let is_unsettled = self.awaits_resume || records.iter().any(|record| record.differs_since_restore);
            for (cluster, record) in records.iter_mut().enumerate() {
                let site = sites[cluster];
                let seen = seen[id][cluster];
                if seen.is_at_fault {
                    record.faulty.extend(record.commit);
                }
                if site.is_online {
                    record.see(seen);
                    if record.differs_since_restore && seen.content.unwrap_or_default() == head.content(id, cluster) {
                        record.differs_since_restore = false;
                    }
                }
                if !site.is_online
                    || site.is_suspended
                    || site.is_frozen
                    || is_unsettled
                    || matches!(site.obstacle, Some((Obstacle::Unfit, _)))
                    || seen.verdict == Verdict::NoEvidence
                {
                    record.absent_at = now;
                }
                if !site.is_managed {
                    record.disturbed_at = now;
                }
            }
        }
    }

    pub fn elapse(&mut self, secs: u32) {
        let head = Rc::clone(self.head());
        for (records, declaration) in self.records.iter_mut().zip(&head.declarations) {
            let longest_secs = declaration.waves.iter().filter_map(|wave| wave.soak_secs).max().unwrap_or(0).max(60);
            let connected =
                records.iter_mut().zip(&self.sites).filter(|(_, site)| site.is_online).map(|(record, _)| record);
            for record in connected.filter(|record| record.works()) {
                record.streak.secs = longest_secs.min(record.streak.secs + secs);
                if record.seen.metrics == Metrics::Good {
                    record.streak.with_good_metrics_secs =
                        longest_secs.min(record.streak.with_good_metrics_secs + secs);
                }
                record.keep_streak();
            }
        }
    }

    fn check_failure(&mut self, id: usize, stage: Stage, commit: usize) {
        let mut waves = self.history[commit].declarations[id].waves.iter();
        let fails_offline = waves.any(|wave| wave.stage == stage && wave.offline == Offline::Fail);
        for (record, site) in self.records[id].iter_mut().zip(&self.sites) {
            record.faulty.extend((fails_offline && !site.is_online && record.stage == Some(stage)).then_some(commit));
        }
        let is_faulty = self.records[id].iter().any(|record| record.faulty.contains(&commit));
        self.note(Guarantee::WayBack, None, require(is_faulty, "a good release is marked as failed"));
    }

    pub fn hear(&mut self, id: usize, stage: Stage, event: Event) {
        let now = Some(self.head().commit.number);
        if let Event::Failed { commit, .. } = event {
            self.check_failure(id, stage, commit);
        }
        let ledger = &mut self.ledgers[id];
        if let Event::Approved { commit, .. }
        | Event::Unpinned(commit)
        | Event::Retried(commit)
        | Event::Hotfix(commit) = event
        {
            for stopped in ledger.stopped.iter_mut().filter(|stopped| stopped.stage == stage) {
                if stopped.commit < commit || stopped.commit == commit && matches!(event, Event::Retried(_)) {
                    stopped.allowed.insert(commit);
                }
            }
        }
        let allowed = BTreeSet::new();
        match event {
            Event::Approved { commit, wave } => *ledger.approvals.entry((commit, wave)).or_default() += 1,
            Event::Unpinned(_) | Event::Superseded => {}
            Event::Paused => ledger.paused.extend([stage]),
            Event::Resumed => {
                ledger.paused.remove(&stage);
                self.records[id].iter_mut().for_each(|record| record.differs_since_restore = false);
            }
            Event::Retried(commit) => {
                for record in self.records[id].iter_mut().filter(|record| record.stage == Some(stage)) {
                    record.harm = None;
                    record.broken_with.clear();
                    record.skipped_through = None;
                    if record.has_gone_back {
                        record.updates.retain(|(other, _)| *other != commit);
                    }
                    if record.seen.verdict == Verdict::Undone {
                        record.commit = record.started_commit;
                        record.content = record.seen.content;
                        record.seen.verdict = Verdict::Starting;
                    }
                }
            }
            Event::Skipped { cluster, commit } => {
                self.records[id][cluster].skipped_through = Some(commit);
                self.records[id][cluster].disturbed_at = now;
                self.records[id][cluster].updates.retain(|(other, _)| *other > commit);
            }
            Event::Hotfix(commit) => ledger.hotfixes.extend([(commit, stage)]),
            Event::Expedited { commit, passes_freezes } => {
                ledger.expedited.insert((commit, stage));
                ledger.through_freezes.extend(passes_freezes.then_some((commit, stage)));
            }
            Event::Stopped { base, commit, goes_back } => {
                ledger.stopped.push(Stopped { stage, base, commit, failed_in: None, goes_back, allowed });
            }
            Event::Failed { commit, clusters } => {
                let base = commit.checked_sub(1);
                ledger.stopped.push(Stopped {
                    stage,
                    base,
                    commit,
                    failed_in: Some(clusters),
                    goes_back: false,
                    allowed,
                });
            }
        }
    }

    pub fn restore(&mut self, backup: &Self) {
        self.awaits_resume = true;
        self.lost_commits.extend(backup.history.len()..self.history.len());
        self.ledgers = backup.ledgers.clone();
        for records in &mut self.records {
            for (record, site) in records.iter_mut().zip(&self.sites) {
                record.forget();
                record.content = if record.seen.verdict == Verdict::Undone {
                    record.seen.content
                } else {
                    record.seen.content.or(record.content)
                };
                record.differs_since_restore = site.is_managed;
                record.disturbed_at = Some(self.history.len() - 1);
            }
        }
    }

    pub fn resume_hub(&mut self) {
        self.awaits_resume = false;
    }

    pub fn replace(&mut self, cluster: Cluster) {
        let now = Some(self.head().commit.number);
        self.owners[cluster] = Default::default();
        for record in self.records.iter_mut().map(|records| &mut records[cluster]) {
            record.forget();
            record.content = None;
            record.updates.clear();
            record.disturbed_at = now;
        }
    }

    pub(super) fn record_move(
        &mut self,
        id: usize,
        cluster: Cluster,
        commit: Option<usize>,
        content: Content,
        wave: Option<usize>,
    ) {
        let record = &mut self.records[id][cluster];
        if matches!(record.seen.verdict, Verdict::Passing | Verdict::Failing) {
            record.started_commit = record.commit;
        }
        record.content = Some(content);
        record.commit = commit;
        record.has_gone_back = wave.is_none();
        record.seen = Seen { content: Some(content), ..Seen::default() };
        record.streak = Soak::default();
        record.has_run.insert(content);
        record.updates.extend(commit.zip(wave));
    }
}

impl Record {
    /// The cluster starts afresh with what it runs.
    fn forget(&mut self) {
        self.commit = None;
        self.started_commit = None;
        self.harm = None;
        self.has_gone_back = false;
        self.broken_with.clear();
        self.skipped_through = None;
    }

    fn works(&self) -> bool {
        self.content.is_some() && self.seen.verdict == Verdict::Passing && self.seen.harm.is_none()
    }

    fn see(&mut self, seen: Seen) {
        self.seen = seen;
        self.has_ever_failed |= seen.metrics == Metrics::Bad;
        let Some(content) = self.content else { return };
        if self.works() {
            self.keep_streak();
            self.broken_with.remove(&content);
            if !self.has_gone_back {
                self.harm = None;
            }
            return;
        }
        self.streak = Soak::default();
        if matches!(seen.verdict, Verdict::Failing | Verdict::Undone) {
            self.has_ever_failed = true;
            self.broken_with.insert(content);
        }
        if let (Some(harm), Some(commit)) = (seen.harm, self.commit) {
            self.has_ever_failed = true;
            self.harm = Some((harm, commit));
        }
    }

    fn keep_streak(&mut self) {
        let best = self.worked.entry(self.content.unwrap_or_default()).or_default();
        best.secs = best.secs.max(self.streak.secs);
        best.with_good_metrics_secs = best.with_good_metrics_secs.max(self.streak.with_good_metrics_secs);
    }
}

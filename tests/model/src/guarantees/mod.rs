//! Checks the guarantees of `docs/guarantees.md` from outside the model.
//!
//! The checker sees commits, what commands and notifications print, and what each cluster runs. Unlike the hub, it also
//! knows which release is really at fault. It knows releases only by their commits, and reads none of the hub's facts.

mod evidence;
mod gates;
mod ledger;
mod progress;
mod stops;

pub use ledger::{Event, Pushed, Seen};

use std::rc::Rc;

use crate::terms::{Cluster, Content, FIELDS, Site, Wave};
use ledger::{Ledger, Record};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guarantee {
    Gates,
    Evidence,
    Containment,
    Stops,
    WayBack,
    Progress,
    /// No guarantee of the rules: the engine does what the model does.
    Agreement,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Breach {
    pub guarantee: Guarantee,
    pub what: &'static str,
    pub place: Option<(usize, Cluster)>,
}

#[derive(Clone, Debug, Default, Hash)]
pub struct Checker {
    pub history: Vec<Rc<Pushed>>,
    /// The first one.
    pub breach: Option<Breach>,
    /// The hub remembers at least so many releases, and so many stops.
    pub remembered: usize,
    sites: Vec<Site>,
    /// By application.
    ledgers: Vec<Ledger>,
    /// By application, and then by cluster.
    records: Vec<Vec<Record>>,
    /// For each cluster, the last commit that changed its labels.
    relabelled_at: Vec<usize>,
    /// The commits between a backup and its restore.
    lost_commits: Vec<usize>,
    owners: Vec<[Option<usize>; FIELDS]>,
    awaits_resume: bool,
}

/// A cluster gets the content of a commit in one of that commit's waves.
#[derive(Clone, Copy)]
struct Update<'a> {
    checker: &'a Checker,
    id: usize,
    cluster: Cluster,
    commit: usize,
    content: Content,
    index: usize,
}

/// A description of the failure.
type Finding = Result<(), &'static str>;

fn require(holds: bool, otherwise: &'static str) -> Finding {
    if holds { Ok(()) } else { Err(otherwise) }
}

impl Checker {
    #[must_use]
    pub fn head(&self) -> &Rc<Pushed> {
        &self.history[self.history.len() - 1]
    }

    #[must_use]
    pub fn has_run(&self, id: usize, cluster: Cluster, content: Content) -> bool {
        self.records[id][cluster].has_run.contains(&content)
    }

    pub fn hear_disagreement(&mut self, what: &'static str) {
        self.note(Guarantee::Agreement, None, Err(what));
    }

    fn note(&mut self, guarantee: Guarantee, place: Option<(usize, Cluster)>, finding: Finding) {
        if let (None, Err(what)) = (&self.breach, finding) {
            self.breach = Some(Breach { guarantee, what, place });
        }
    }

    /// `wave` is `None` for a rollback.
    pub fn see_move(
        &mut self,
        id: usize,
        cluster: Cluster,
        commit: Option<usize>,
        content: Content,
        wave: Option<usize>,
    ) {
        let findings = match (commit, wave) {
            (Some(commit), Some(index)) => {
                let update = Update { checker: self, id, cluster, commit, content, index };
                vec![
                    (Guarantee::Gates, update.passes_gates()),
                    (Guarantee::Evidence, update.has_evidence()),
                    (Guarantee::Containment, update.spreads_no_harm()),
                    (Guarantee::Stops, update.respects_stops()),
                    (
                        Guarantee::WayBack,
                        require(self.records[id][cluster].commit < Some(commit), "a cluster goes back unasked"),
                    ),
                ]
            }
            _ => vec![(Guarantee::WayBack, self.may_go_back(id, cluster, commit, content))],
        };
        for (guarantee, finding) in findings {
            self.note(guarantee, Some((id, cluster)), finding);
        }
        self.record_move(id, cluster, commit, content, wave);
    }
}

impl<'a> Update<'a> {
    fn waves(self) -> &'a [Wave] {
        &self.checker.history[self.commit].declarations[self.id].waves
    }

    fn wave(self) -> &'a Wave {
        &self.waves()[self.index]
    }

    fn ledger(self) -> &'a Ledger {
        &self.checker.ledgers[self.id]
    }

    fn record(self, cluster: Cluster) -> &'a Record {
        &self.checker.records[self.id][cluster]
    }

    fn clusters(self) -> std::ops::Range<Cluster> {
        0..self.checker.sites.len()
    }

    /// The waves before this one, from the last stage that a hotfix names.
    fn earlier(self) -> impl Iterator<Item = Self> {
        let hotfixes = self
            .ledger()
            .hotfixes
            .iter()
            .filter(|(commit, stage)| *commit == self.commit && *stage <= self.wave().stage);
        let first_stage = hotfixes.map(|(_, stage)| *stage).max().unwrap_or(0);
        (0..self.index).map(move |index| Self { index, ..self }).filter(move |wave| wave.wave().stage >= first_stage)
    }

    fn is_expedited(self) -> bool {
        self.ledger().expedited.contains(&(self.commit, self.wave().stage))
    }

    /// The values that the cluster does not run yet, with their fields.
    fn news(self) -> impl Iterator<Item = (usize, u16)> {
        let old = self.record(self.cluster).content.unwrap_or_default();
        self.content.into_iter().enumerate().filter(move |(field, value)| old[*field] != *value)
    }
}

//! The truth about the clusters: what they run, and whether it works.

use super::{DAY_SECS, STEP_SECS, World};
use crate::guarantees::Seen;
use crate::rules::App;
use crate::terms::{Cluster, Content, Field, Label, Metrics, Obstacle, RENDERING, Site, Value, Verdict, matches};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Place {
    pub has_joined: bool,
    pub is_observing: bool,
    pub is_offline: bool,
    /// A release has cut it off, and its spoke cannot undo that.
    pub is_cut_off: bool,
    pub is_suspended: bool,
    pub is_suspended_on_site: bool,
    /// With the first commit that it concerns.
    pub obstacle: Option<(Obstacle, usize)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Workload {
    pub content: Option<Content>,
    previous: Option<Content>,
    age_secs: u32,
    pub(super) is_undone: bool,
    has_cut_off: bool,
    /// Until its next update.
    pub has_crashed: bool,
    pub is_slow: bool,
    /// Somebody has run `kubectl rollout pause`, so an update does not start.
    pub is_paused: bool,
}

/// The flaw of one value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Flaw {
    pub field: Field,
    pub value: Value,
    pub effect: Effect,
    pub clusters: Vec<Cluster>,
    pub after_secs: u32,
    /// It does no harm beside this value.
    pub cure: Option<(Field, Value)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// The application that has this field fails.
    Breaks(Field),
    Slow,
    CutsOff,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Freeze {
    pub selector: Vec<Label>,
    pub until_secs: u32,
    pub is_in_git: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Windows {
    #[default]
    Open,
    Closed,
    /// The first minute of a short day, or the third for clusters with this label.
    Daily {
        later: Label,
    },
}

impl Place {
    pub(super) fn is_away(self) -> bool {
        self.is_offline || self.is_cut_off
    }
}

impl Workload {
    pub(super) fn start(&mut self, content: Content) {
        let previous = if self.age_secs == 0 { self.previous } else { self.content };
        *self = Self { content: Some(content), previous, is_paused: self.is_paused, ..Self::default() };
    }

    fn has(&self, field: Field, value: Value) -> bool {
        self.content.is_some_and(|content| content[field] == value)
    }
}

impl World {
    pub(super) fn sites(&self) -> Vec<Site> {
        self.sites_at(self.now_secs)
    }

    pub(super) fn sites_at(&self, secs: u32) -> Vec<Site> {
        let site = |(place, labels): (&Place, &Vec<Label>)| Site {
            is_managed: place.has_joined && !place.is_observing,
            is_online: !place.is_away(),
            is_suspended: place.is_suspended || place.is_suspended_on_site,
            is_frozen: self.freezes.iter().any(|freeze| secs < freeze.until_secs && matches(&freeze.selector, labels)),
            is_window_open: match self.windows {
                Windows::Open => true,
                Windows::Closed => false,
                Windows::Daily { later } => secs % DAY_SECS / 60 == if labels.contains(&later) { 2 } else { 0 },
            },
            obstacle: place.obstacle,
        };
        self.places.iter().zip(&self.checker.head().commit.labels).map(site).collect()
    }

    /// The flaws of one application that show in a cluster now.
    fn active_flaws(&self, id: usize, cluster: Cluster) -> impl Iterator<Item = &Flaw> {
        let workload = &self.workloads[id][cluster];
        self.flaws.iter().filter(move |flaw| {
            let is_cure = |(field, value)| self.workloads.iter().any(|row| row[cluster].has(field, value));
            let shows = workload.has(flaw.field, flaw.value) && workload.age_secs > flaw.after_secs;
            shows && flaw.clusters.contains(&cluster) && !flaw.cure.is_some_and(is_cure)
        })
    }

    pub(super) fn observe(&self) -> Vec<Vec<Seen>> {
        let row = |id: usize| (0..self.places.len()).map(|cluster| self.observe_one(id, cluster)).collect();
        (0..self.workloads.len()).map(row).collect()
    }

    fn observe_one(&self, id: usize, cluster: Cluster) -> Seen {
        let workload = &self.workloads[id][cluster];
        let own = || self.active_flaws(id, cluster);
        let hits = |flaw: &Flaw, victim: &Workload| matches!(flaw.effect, Effect::Breaks(field) if victim.age_secs > 0 && !victim.has(field, 0));
        let mut all = (0..self.workloads.len()).flat_map(|other| self.active_flaws(other, cluster));
        let verdict = if workload.is_undone {
            Verdict::Undone
        } else if workload.age_secs == 0 {
            if workload.is_paused { Verdict::NoEvidence } else { Verdict::Starting }
        } else if workload.has_crashed || all.any(|flaw| hits(flaw, workload)) {
            Verdict::Failing
        } else {
            Verdict::Passing
        };
        let is_slow = workload.is_slow || own().any(|flaw| flaw.effect == Effect::Slow);
        let metrics = match (self.are_metrics_down || workload.age_secs == 0, is_slow) {
            (true, _) => Metrics::NoData,
            (false, true) => Metrics::Bad,
            (false, false) => Metrics::Good,
        };
        let harm = own().find(|flaw| self.workloads.iter().any(|row| hits(flaw, &row[cluster])));
        // Nobody can tell a crash without a cause from the fault of a release.
        let has_crash = self.workloads.iter().any(|row| row[cluster].has_crashed);
        Seen {
            content: workload.content,
            verdict,
            metrics,
            harm: harm.map(|flaw| (flaw.field, flaw.value)),
            is_at_fault: harm.is_some() || is_slow || has_crash || workload.has_cut_off,
        }
    }

    /// Returns whether any workload is still young enough to change.
    pub(super) fn age_workloads(&mut self) -> bool {
        let oldest_secs = self.flaws.iter().map(|flaw| flaw.after_secs).max().unwrap_or(0) + STEP_SECS;
        let mut has_aged = false;
        for cluster in 0..self.places.len() {
            let mut started = Vec::new();
            for (id, row) in self.workloads.iter_mut().enumerate() {
                let workload = &mut row[cluster];
                let is_stuck = workload.is_paused && workload.age_secs == 0;
                if workload.content.is_some() && workload.age_secs < oldest_secs && !is_stuck {
                    started.extend((workload.age_secs == 0).then_some(id));
                    workload.age_secs += STEP_SECS;
                    has_aged = true;
                }
            }
            if self.is_cut_off(cluster) {
                self.undo(cluster, &started);
            }
            self.places[cluster].is_cut_off = self.is_cut_off(cluster);
        }
        has_aged
    }

    /// A spoke gives an object to its owner in Git's head as soon as that has it, and deletes it only if the hub allows.
    pub(super) fn assign_owners(&mut self) {
        let apps = &self.hub.apps;
        for field in 0..RENDERING {
            let heir = apps.iter().find(|app| app.declaration.declares(field));
            for (cluster, owners) in self.owners.iter_mut().enumerate() {
                let holds = |app: &&App| app.deployments[cluster].content()[field] != 0;
                let owner = owners[field].map(|id| &apps[id]);
                let stays = |app: &&App| holds(app) || !self.hub.may_delete(app, field);
                owners[field] =
                    heir.filter(holds).or(owner.filter(stays)).or(apps.iter().find(holds)).map(|app| app.id);
            }
        }
    }

    fn is_cut_off(&self, cluster: Cluster) -> bool {
        (0..self.workloads.len()).any(|id| self.active_flaws(id, cluster).any(|flaw| flaw.effect == Effect::CutsOff))
    }

    /// A spoke that is cut off undoes every unconfirmed update, because it cannot tell which one did it.
    fn undo(&mut self, cluster: Cluster, unconfirmed: &[usize]) {
        for id in unconfirmed.iter().copied() {
            let head = self.checker.head();
            let mut waves = head.declarations[id].waves.iter();
            if waves.any(|wave| wave.reverts_at_site && matches(&wave.selector, &head.commit.labels[cluster])) {
                let has_cut_off = self.active_flaws(id, cluster).any(|flaw| flaw.effect == Effect::CutsOff);
                let workload = &mut self.workloads[id][cluster];
                workload.has_cut_off = has_cut_off;
                workload.content = workload.previous;
                workload.is_undone = true;
            }
        }
    }
}

//! Rules 3 and 4: a wave passes on evidence, and doubt holds.

use super::*;

const DEFAULT_SOAK_SECS: u32 = 60;

impl Turn<'_> {
    /// Why the wave has not passed yet.
    pub(super) fn passing_hold(self) -> Option<Hold> {
        let is_needed = |cluster: &Cluster| self.is_available(*cluster) || !self.hub.follows(Rule::LeavesAbsent);
        let mut unfinished = self.members().filter(is_needed).filter(|cluster| !self.is_done(*cluster));
        if let Some(cluster) = unfinished.find(|cluster| !self.has_failed(*cluster)) {
            let is_doubted = self.hub.is_in_doubt(self.app, cluster);
            return Some(if is_doubted { Hold::Doubt(cluster) } else { Hold::Wave(Some(cluster)) });
        }
        let changed: Vec<Cluster> = self.changed().collect();
        let testifies = |cluster: Cluster| self.is_done(cluster) || self.wave().continues() && self.has_failed(cluster);
        let has_witness = self.members().any(|cluster| changed.contains(&cluster) && testifies(cluster));
        if !changed.is_empty() && !has_witness && self.hub.follows(Rule::Witness) {
            return Some(Hold::Wave(self.members().find(|cluster| changed.contains(cluster)).or(Some(changed[0]))));
        }
        let is_empty = !self.hub.clusters().any(|cluster| self.is_in_stage(cluster));
        if is_empty && self.wave().stage + 1 < self.release.stages.len() && self.hub.follows(Rule::EmptyStages) {
            return Some(Hold::EmptyStage);
        }
        if self.app.paused.contains(&self.wave().stage) && self.wave().stage + 1 < self.release.stages.len() {
            return Some(Hold::Paused);
        }
        self.earlier_doubt().or_else(|| self.own_doubt(false)).map(Hold::Doubt)
    }

    /// Whether the cluster can try the release now, or `offline: wait` waits for it.
    pub(super) fn is_available(self, cluster: Cluster) -> bool {
        let is_reachable = self.hub.sites[cluster].is_online || self.wave().offline == Offline::Wait;
        let is_behind = self.deployment(cluster).release() < Some(self.release.number);
        match self.is_in(cluster) {
            true => is_reachable && self.verdict(cluster) != Some(Verdict::NoEvidence),
            false => self.absence_if(is_reachable, cluster).is_none() && is_behind,
        }
    }

    pub(super) fn has_failed(self, cluster: Cluster) -> bool {
        self.deployment(cluster).failed.contains(&self.content(cluster))
    }

    /// Whether the cluster has run the release for the soak.
    pub(super) fn is_done(self, cluster: Cluster) -> bool {
        let Some(trial) = self.deployment(cluster).trial else { return self.is_in(cluster) };
        let has_soaked = trial.verdict == Verdict::Passing && self.has_soaked(cluster, trial);
        self.is_in(cluster) && has_soaked && self.is_on_course(cluster)
    }

    /// Whether nothing speaks against the cluster's trial.
    pub(super) fn is_on_course(self, cluster: Cluster) -> bool {
        let Some(trial) = self.deployment(cluster).trial else { return false };
        let is_measured = trial.verdict == Verdict::Starting || trial.metrics == Metrics::Good;
        !self.hub.is_in_doubt(self.app, cluster) && (is_measured || !self.is_gated(cluster))
    }

    /// The waves whose soak and metric gates apply: this one, and for an untried change the earlier ones too.
    fn standards(self, cluster: Cluster) -> impl Iterator<Item = Self> {
        let inherits = self.untried(self.deployment(cluster).content()).next().is_some();
        let waves = std::iter::once(self).chain(self.earlier().take_while(move |_| inherits));
        waves.take_while(move |_| !self.stage().is_expedited)
    }

    pub(super) fn has_soaked(self, cluster: Cluster, trial: Trial) -> bool {
        let secs = if self.is_gated(cluster) { trial.measured_secs } else { trial.passing_secs };
        let soak = self.standards(cluster).map(Turn::own_soak_secs).max().unwrap_or(0);
        secs >= soak || !self.hub.follows(Rule::Soak)
    }

    pub(super) fn own_soak_secs(self) -> u32 {
        let waves = &self.release.declaration.waves;
        let is_first = self.index == 0 || waves[self.index - 1].stage != self.wave().stage;
        self.wave().soak_secs.unwrap_or(if is_first && self.index + 1 < waves.len() { DEFAULT_SOAK_SECS } else { 0 })
    }

    pub(super) fn is_gated(self, cluster: Cluster) -> bool {
        self.hub.follows(Rule::MetricGates) && self.standards(cluster).any(|turn| turn.wave().has_metric_gate)
    }

    /// The fields whose values a release has, and that have passed nowhere.
    fn untried(self, content: Content) -> impl Iterator<Item = Field> {
        let is_new = move |field: &Field| {
            !self.app.proven.contains(&(*field, content[*field])) && self.app.is_released(*field, content[*field])
        };
        (0..FIELDS).filter(move |field| is_new(field) && self.hub.follows(Rule::OneFirst))
    }

    /// After the first wave: a cluster of this wave or an earlier one of the stage that is already trying one of this cluster's untried changes.
    pub(super) fn pioneer(self, cluster: Cluster) -> Option<Cluster> {
        if self.earlier().next().is_none() || self.stage().is_expedited || self.wave().continues() {
            return None;
        }
        let content = self.content(cluster);
        let is_new = |field: &Field| self.deployment(cluster).content()[*field] != content[*field];
        self.hub.clusters().find(|other| {
            let deployment = self.deployment(*other);
            let is_peer = deployment.stage == Some(self.wave().stage) && deployment.trial.is_some();
            let tries = |field: Field| deployment.content()[field] == content[field];
            let is_ahead = || self.wave_of(*other).is_some_and(|index| index <= self.index);
            is_peer && !self.is_skipped(*other) && self.untried(content).filter(is_new).any(tries) && is_ahead()
        })
    }

    /// A failing cluster that keeps the release from this wave: in an earlier wave of the stage with any release, or in
    /// the stage before with this one.
    pub(super) fn earlier_doubt(self) -> Option<Cluster> {
        if self.has_passed() || self.stage().is_expedited || !self.hub.follows(Rule::EarlierDoubt) {
            return None;
        }
        let stage = self.wave().stage;
        self.earlier().take_while(|turn| turn.wave().stage + 1 >= stage).find_map(|turn| {
            let counts = |cluster: &Cluster| turn.wave().stage == stage || turn.is_in(*cluster);
            let is_failing = |cluster: &Cluster| {
                counts(cluster) && self.hub.is_in_doubt(self.app, *cluster) || turn.was_doubted(*cluster)
            };
            let mut failing = turn.members().filter(is_failing);
            let slow = turn.members().filter(counts).find(|cluster| turn.is_slow(*cluster));
            slow.or_else(|| failing.nth(turn.budget()))
        })
    }

    /// Replacing a release does not clear its name.
    fn was_doubted(self, cluster: Cluster) -> bool {
        let is_doubted = self.deployment(cluster).doubted.contains(&self.content(cluster));
        self.has_failed(cluster) || is_doubted && self.hub.follows(Rule::LastingDoubt)
    }

    pub(super) fn is_slow(self, cluster: Cluster) -> bool {
        self.deployment(cluster).trial.is_some_and(|trial| trial.metrics == Metrics::Bad) && self.is_gated(cluster)
    }

    /// One of the wave's troubled clusters, if they exceed the failure budget. They go first, and the others wait. For a
    /// cluster that is troubled itself, only those count in which this release is already failing.
    pub(super) fn own_doubt(self, goes_first: bool) -> Option<Cluster> {
        if self.stage().is_expedited || !self.hub.follows(Rule::TroubledFirst) {
            return None;
        }
        let is_failing = |cluster: Cluster| {
            let is_updated = self.deployment(cluster).release() == Some(self.release.number);
            is_updated && self.verdict(cluster) != Some(Verdict::Starting) && self.hub.is_in_doubt(self.app, cluster)
        };
        let troubled = self.members().filter(|cluster| self.is_troubled(*cluster) || self.is_missing(*cluster));
        troubled.filter(|cluster| !goes_first || is_failing(*cluster)).nth(self.budget())
    }

    /// The cluster is failing, or the last release failed there, and it has yet to show that this one works.
    pub(super) fn is_troubled(self, cluster: Cluster) -> bool {
        let deployment = self.deployment(cluster);
        let has_worked = deployment.has_worked(self.content(cluster));
        let had_trouble = deployment.trouble.is_some_and(|number| number <= self.release.number);
        let is_failing = deployment.release() <= Some(self.release.number) && self.hub.is_in_doubt(self.app, cluster);
        self.has_failed(cluster) || had_trouble && !has_worked || is_failing && !(has_worked && self.has_passed())
    }
}

//! Rule 2: each wave takes the newest release that is cleared for it.

use super::*;

impl Hub {
    /// Changes one mark, and returns whether it found one to change. A wave that can pass does so before it takes more.
    pub(super) fn advance_a_wave(&mut self, id: usize) -> bool {
        let app = &self.apps[id];
        let turns = || app.live().rev().flat_map(|release| self.turns(app, release));
        let change = |turn: Turn| Some((turn.release.number, turn.index, turn.next_mark()?));
        let begun = turns().filter(|turn| turn.has_begun()).find_map(change);
        let Some((number, index, mark)) = begun.or_else(|| turns().find_map(change)) else { return false };
        self.apps[id].releases[number].waves[index] = mark;
        true
    }
}

impl Turn<'_> {
    fn next_mark(self) -> Option<WaveMark> {
        if self.has_passed() || self.is_overtaken() || self.clearance_hold().is_some() {
            return None;
        }
        let canaries = self.choose_canaries();
        let progress = if !self.has_begun() {
            let busy = self.older().rfind(|older| older.has_begun()).filter(|older| older.is_advancing());
            let is_second = busy.is_some_and(|older| older.mark().progress == Progress::Overtaking);
            if is_second && self.hub.follows(Rule::NotTwice) {
                return None;
            }
            if busy.is_some() { Progress::Overtaking } else { Progress::Begun }
        } else if canaries != self.mark().canaries {
            self.mark().progress
        } else if self.passing_hold().is_none() {
            Progress::Passed
        } else {
            return None;
        };
        Some(WaveMark { progress, canaries, ..self.mark().clone() })
    }

    /// Whether a newer release has begun this wave. One whose policy lacks the wave needs only to have begun the stage.
    pub(super) fn is_overtaken(self) -> bool {
        self.app.kept().filter(|newer| newer.number > self.release.number).any(|newer| {
            let turns = || self.hub.turns(self.app, newer).filter(|turn| turn.wave().stage == self.wave().stage);
            let same = turns().find(|turn| self.is_named_like(turn.wave()));
            same.or_else(|| turns().next()).is_some_and(Turn::has_begun)
        })
    }

    /// Why the release is not cleared for this wave.
    pub(super) fn clearance_hold(self) -> Option<Hold> {
        let is_early = self.earlier().next().is_some_and(|previous| !previous.has_passed());
        if self.is_withdrawn() {
            return Some(if self.stage().standing == Standing::Failed { Hold::Failed } else { Hold::Withdrawn });
        }
        first([
            (Hold::Wave(None), is_early && self.hub.follows(Rule::WaveOrder)),
            (Hold::Withdrawn, self.hub.is_reverted(self.app, self.release)),
            (Hold::Stopped, self.is_stopped()),
            (Hold::Approval, !self.has_passed() && self.lacks_approval() && self.hub.follows(Rule::Approvals)),
        ])
    }

    fn lacks_approval(self) -> bool {
        let today = self.app.declaration.waves.iter().filter(|wave| self.is_named_like(wave));
        today.chain([self.wave()]).any(|wave| self.mark().approvals < wave.approvals)
    }

    /// Whether some cluster needs only time to get further with this release.
    fn is_advancing(self) -> bool {
        let needs_time = |cluster: Cluster| match self.deployment(cluster).verdict() {
            _ if !self.is_in(cluster) => {
                matches!(self.hold(cluster), None | Some(Hold::Window | Hold::Obstacle(Obstacle::Preparing)))
            }
            Some(Verdict::Starting) => true,
            _ => self.is_on_course(cluster) && !self.is_done(cluster),
        };
        let mut available =
            self.members().filter(|cluster| self.hub.sites[*cluster].is_online && self.is_available(*cluster));
        !self.has_passed() && !self.is_overtaken() && self.clearance_hold().is_none() && available.any(needs_time)
    }

    /// `take` chooses among the clusters that the release changes, and prefers troubled ones. Only an update makes a choice
    /// final. A canary of the previous release stays one if this release only undoes what it has.
    fn choose_canaries(self) -> Vec<Cluster> {
        let Some(take) = self.wave().take else { return Vec::new() };
        let changed: Vec<Cluster> = self.changed().collect();
        let take = take.of(changed.len()).max(1);
        let previous = self.older().rfind(|older| older.has_begun());
        let is_kept = |cluster: Cluster| match self.is_in(cluster) || self.has_failed(cluster) {
            true => self.mark().canaries.contains(&cluster),
            false => {
                let was_canary = previous.is_some_and(|older| older.mark().canaries.contains(&cluster));
                let is_final = self.mark().updated.contains(&cluster) && self.mark().canaries.contains(&cluster);
                (is_final || was_canary && !changed.contains(&cluster)) && self.is_available(cluster)
            }
        };
        let mut chosen: Vec<Cluster> = self.selected().filter(|cluster| is_kept(*cluster)).collect();
        let mut candidates: Vec<Cluster> =
            changed.iter().copied().filter(|cluster| self.is_available(*cluster)).collect();
        candidates.sort_by_key(|cluster| !self.is_troubled(*cluster));
        for cluster in candidates {
            let counted = || chosen.iter().filter(|other| changed.contains(other));
            let has = |cluster: Cluster, kind| self.hub.head.labels[cluster].contains(kind);
            let is_new_kind = |kind| has(cluster, kind) && !counted().any(|other| has(*other, kind));
            if !chosen.contains(&cluster) && (counted().count() < take || self.wave().cover.iter().any(is_new_kind)) {
                chosen.push(cluster);
            }
        }
        chosen.sort_unstable();
        chosen
    }

    /// The clusters that the wave could use, and that the release changes since the last one that the wave passed.
    pub(super) fn changed(self) -> impl Iterator<Item = Cluster> {
        let last_passed = self.older().rfind(|older| older.has_passed() && !older.is_withdrawn());
        let is_changed =
            move |cluster: Cluster| last_passed.is_none_or(|older| older.content(cluster) != self.content(cluster));
        self.selected().filter(move |cluster| {
            is_changed(*cluster) && self.wave_of(*cluster).is_none_or(|index| index >= self.index)
        })
    }
}

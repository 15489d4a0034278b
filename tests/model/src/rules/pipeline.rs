//! Rule 2: each wave takes the newest release that is cleared for it.

use super::turn::Turn;
use super::{Cluster, Hold, Hub, Progress, Rule, Standing, WaveMark};

impl Hub {
    /// Changes one mark, and returns whether it found one to change.
    pub(super) fn advance_a_wave(&mut self, id: usize) -> bool {
        let app = &self.apps[id];
        let mut turns = app.live().iter().rev().flat_map(|release| self.turns(app, release));
        let change = turns.find_map(|turn| Some((turn.release.number, turn.index, turn.next_mark()?)));
        drop(turns);
        let Some((number, index, mark)) = change else { return false };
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
            let is_second = busy.is_some_and(|older| older.mark().progress == Progress::Begun { has_overtaken: true });
            if is_second && self.hub.follows(Rule::NotTwice) {
                return None;
            }
            Progress::Begun { has_overtaken: busy.is_some() }
        } else if canaries != self.mark().canaries {
            self.mark().progress
        } else if self.passing_hold().is_none() {
            Progress::Passed
        } else {
            return None;
        };
        Some(WaveMark { approvals: self.mark().approvals, progress, canaries })
    }

    pub(super) fn is_overtaken(self) -> bool {
        self.in_releases(&self.app.releases[self.release.number + 1..]).any(Turn::has_begun)
    }

    /// Why the release is not cleared for this wave.
    pub(super) fn clearance_hold(self) -> Option<Hold> {
        let is_early = self.earlier().next().is_some_and(|previous| !previous.has_passed());
        if self.is_withdrawn() {
            Some(if self.stage().standing == Standing::Failed { Hold::Failed } else { Hold::Withdrawn })
        } else if is_early && self.hub.follows(Rule::WaveOrder) {
            Some(Hold::Wave(None))
        } else if self.hub.is_reverted(self.app, self.release) {
            Some(Hold::Withdrawn)
        } else if self.is_stopped() {
            Some(Hold::Stopped)
        } else if !self.has_passed() && self.mark().approvals < self.approvals_needed() {
            Some(Hold::Approval)
        } else {
            None
        }
    }

    fn approvals_needed(self) -> usize {
        let today = self.app.declaration.waves.iter().find(|wave| self.is_named_like(wave));
        let needed = self.wave().approvals.max(today.map_or(0, |wave| wave.approvals));
        if self.hub.follows(Rule::Approvals) { needed } else { 0 }
    }

    /// Whether some cluster needs only time to get further with this release.
    fn is_advancing(self) -> bool {
        let needs_time = |cluster: Cluster| match self.is_in(cluster) {
            true => self.is_available(cluster) && !self.is_done(cluster) && self.is_on_course(cluster),
            false => self.is_available(cluster) && matches!(self.hold(cluster), None | Some(Hold::Window)),
        };
        !self.has_passed() && self.clearance_hold().is_none() && self.members().any(needs_time)
    }

    /// `take` chooses among the clusters that the release changes, and prefers those in trouble.
    fn choose_canaries(self) -> Vec<Cluster> {
        let Some(take) = self.wave().take else { return Vec::new() };
        let mut candidates: Vec<Cluster> = self.candidates().filter(|cluster| self.is_available(*cluster)).collect();
        candidates.sort_by_key(|cluster| (!self.mark().canaries.contains(cluster), !self.is_troubled(*cluster)));
        let mut chosen = self.mark().canaries.clone();
        chosen.retain(|cluster| {
            let has_tried = self.is_in(*cluster) || self.has_failed(*cluster);
            self.selects(*cluster) && !self.is_skipped(*cluster) && (has_tried || candidates.contains(cluster))
        });
        for cluster in candidates {
            let has = |cluster: Cluster, kind| self.hub.head.labels[cluster].contains(kind);
            let is_new_kind = |kind| has(cluster, kind) && !chosen.iter().any(|other| has(*other, kind));
            if !chosen.contains(&cluster) && (chosen.len() < take || self.wave().cover.iter().any(is_new_kind)) {
                chosen.push(cluster);
            }
        }
        chosen
    }

    /// The clusters that could show whether the release works in this wave.
    pub(super) fn candidates(self) -> impl Iterator<Item = Cluster> {
        let last_passed = self.older().rfind(|older| older.has_passed() && !older.is_withdrawn());
        (0..self.hub.sites.len()).filter(move |cluster| {
            let is_taken =
                || self.hub.turn_of(self.app, self.release, *cluster).is_some_and(|turn| turn.index < self.index);
            let is_changed = last_passed.is_none_or(|older| older.content(*cluster) != self.content(*cluster));
            let needs_repair = || !self.is_in(*cluster) && self.is_troubled(*cluster);
            self.selects(*cluster) && !is_taken() && !self.is_skipped(*cluster) && (is_changed || needs_repair())
        })
    }
}

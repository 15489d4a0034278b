//! Guarantees 4 and 5: what was stopped stays stopped, and nothing goes back or away unasked.

use super::ledger::Stopped;
use super::{Checker, Finding, Guarantee, Update, require};
use crate::terms::{Cluster, Content, FIELDS, OnFailure, RENDERING, Wave, changes};

impl Update<'_> {
    pub(super) fn respects_stops(self) -> Finding {
        self.has_nothing_reverted()?;
        let stage = self.wave().stage;
        let recent = self.ledger().stopped.iter().rev().take(self.checker.remembered);
        let in_force = recent.filter(|stopped| stopped.allowed.iter().all(|commit| *commit > self.commit));
        for stopped in in_force.filter(|stopped| Some(self.commit) > stopped.base) {
            if stopped.failed_in.is_some() {
                let is_same = stopped.commit == self.commit
                    || stopped.commit < self.commit && self.index > 0 && self.is_untouched(stopped);
                require(stopped.stage != stage || !is_same, "a failed change is tried again untouched")?;
            } else if stopped.stage == stage {
                require(
                    self.commit > stopped.commit && !self.brings(stopped),
                    "a change that a person stopped goes on",
                )?;
            } else if self.commit <= stopped.commit && self.earlier().any(|wave| wave.wave().stage == stopped.stage) {
                let last = self.waves().iter().rposition(|wave| wave.stage == stage).unwrap_or(self.index);
                require(
                    Self { index: last, ..self }.has_shown(),
                    "a release that a person stopped goes on in a later stage",
                )?;
            }
        }
        Ok(())
    }

    fn has_nothing_reverted(self) -> Finding {
        let head = self.checker.head();
        require(
            self.commit == head.commit.number || head.commit.ancestors.contains(&self.commit),
            "a removed commit goes on",
        )?;
        let wanted = head.content(self.id, self.cluster);
        let oldest = (head.commit.number + 1).saturating_sub(self.checker.remembered);
        let known = (self.checker.relabelled_at[self.cluster].max(oldest)..self.commit)
            .filter(|commit| !self.checker.lost_commits.contains(commit));
        let earlier: Vec<Content> =
            known.filter_map(|commit| self.checker.deployable(commit, self.id, self.cluster)).collect();
        let is_reverted = |(field, value): (usize, u16)| {
            wanted[field] != value && earlier.iter().any(|content| content[field] == wanted[field])
        };
        require(!self.news().any(is_reverted), "a reverted change reaches another cluster")
    }

    /// Whether the cluster gets a value that the stopped commits put into Git, from where they put it.
    fn brings(self, stopped: &Stopped) -> bool {
        let settings = |commit: usize| self.checker.history[commit].declarations[self.id].settings.as_slice();
        let before = stopped.base.map(settings).unwrap_or_default();
        let mut added = settings(stopped.commit).iter().filter(|setting| !before.contains(setting));
        added.any(|setting| {
            settings(self.commit).contains(setting) && self.news().any(|new| new == (setting.field, setting.value))
        })
    }

    /// Whether the commit differs from the failed one only in values that the failed clusters have always run.
    fn is_untouched(self, stopped: &Stopped) -> bool {
        let clusters = stopped.failed_in.as_deref().unwrap_or_default();
        let content = |commit: usize, cluster: Cluster| self.checker.history[commit].content(self.id, cluster);
        let is_unrelated = |cluster: &Cluster| {
            let record = self.record(*cluster);
            let first = content(0, *cluster);
            let has_long_run_first = record.worked.get(&first).is_some_and(|soak| soak.with_good_metrics_secs >= 60);
            let is_original = |field: usize| record.has_run.iter().all(|content| content[field] == first[field]);
            let mut edits = changes(content(stopped.commit, *cluster), content(self.commit, *cluster));
            has_long_run_first && record.disturbed_at.is_none() && edits.all(is_original)
        };
        !clusters.is_empty() && clusters.iter().all(is_unrelated)
    }
}

impl Checker {
    /// `None` if the application did not exist at that commit, or had been renamed without `replaces`.
    fn deployable(&self, commit: usize, id: usize, cluster: Cluster) -> Option<Content> {
        let declaration = self.history[commit].declarations.get(id)?;
        let first = self.history.iter().find_map(|pushed| pushed.declarations.get(id))?;
        let is_named = declaration.name == first.name || !declaration.replaces.is_empty();
        is_named.then(|| self.history[commit].content(id, cluster))
    }

    pub(super) fn may_go_back(&self, id: usize, cluster: Cluster, commit: Option<usize>, content: Content) -> Finding {
        let record = &self.records[id][cluster];
        let current = record.commit.ok_or("a cluster goes back from what it brought along")?;
        let covers = |stopped: &Stopped| {
            Some(stopped.stage) == record.stage && stopped.base < Some(current) && current <= stopped.commit
        };
        let is_ordered = self.ledgers[id].stopped.iter().any(|stopped| stopped.goes_back && covers(stopped));
        let waves = &self.history[current].declarations[id].waves;
        let is_faulty = self.records[id].iter().any(|record| record.faulty.contains(&current));
        let rolls_back = |wave: &Wave| matches!(wave.on_failure, OnFailure::RollBack | OnFailure::RollBackBeforeHooks);
        require(is_ordered || is_faulty && waves.iter().any(rolls_back), "a good release is rolled back")?;
        require(commit < record.commit, "a rollback goes forward")?;
        require(self.sites[cluster].is_online && !self.sites[cluster].is_suspended, "a suspended cluster goes back")?;
        require(
            commit.and_then(|commit| self.sites[cluster].obstacle_to(commit)).is_none(),
            "a rollback passes an obstacle",
        )?;
        if record.has_run.contains(&content) {
            return Ok(());
        }
        let commit = commit.ok_or("a rollback invents content")?;
        let mut waves = (0..self.history[commit].declarations[id].waves.len()).map(|index| Update {
            checker: self,
            id,
            cluster,
            commit,
            content,
            index,
        });
        let wave = waves.find(|wave| {
            wave.selects(cluster) && wave.earlier().chain([*wave]).all(|wave| wave.is_approved() && wave.has_shown())
        });
        wave.ok_or("a rollback brings a release that has not passed the cluster's wave")?.respects_stops()
    }

    /// An object that moves between applications is never deleted on the way.
    pub fn see_owners(&mut self, owners: &[[Option<usize>; FIELDS]]) {
        for (cluster, (before, after)) in self.owners.clone().iter().zip(owners).enumerate() {
            for field in (0..RENDERING).filter(|field| after[*field].is_none()) {
                let Some(id) = before[field] else { continue };
                let head = self.head().declarations.iter().position(|declaration| declaration.declares(field));
                let finding =
                    require(head.is_none_or(|heir| heir == id), "an object is deleted although it only moved");
                self.note(Guarantee::WayBack, Some((id, cluster)), finding);
            }
        }
        self.owners = owners.to_vec();
    }
}

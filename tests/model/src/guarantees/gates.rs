//! Guarantee 1: nothing skips a gate.

use super::{Finding, Update, require};
use crate::terms::{Cluster, Dependency, RENDERING, Verdict, matches};

impl Update<'_> {
    pub(super) fn passes_gates(self) -> Finding {
        let site = self.checker.sites[self.cluster];
        let stage = self.wave().stage;
        let record = self.record(self.cluster);
        require(self.gives(self.cluster, self.content), "the content is not that of its commit")?;
        require(site.is_managed && site.is_online && !site.is_suspended, "a suspended or observing cluster changes")?;
        require(
            !site.is_frozen || self.ledger().through_freezes.contains(&(self.commit, stage)),
            "a freeze is skipped",
        )?;
        require(site.is_window_open || !self.wave().has_windows || self.is_expedited(), "a window is skipped")?;
        require(site.obstacle_to(self.commit).is_none(), "a cluster gets content that it must not")?;
        require(record.skipped_through < Some(self.commit), "a skipped cluster changes")?;
        require(record.content.is_none() || !self.ledger().paused.contains(&stage), "a pause is skipped")?;
        require(!self.checker.awaits_resume && !record.differs_since_restore, "a restored hub acts on a guess")?;
        require(self.is_own_wave(), "a cluster goes in a wave that is not its own")?;
        require(self.earlier().chain([self]).all(Self::is_approved), "an approval is skipped")?;
        let is_updating = |other: &Cluster| {
            let is_starting =
                self.record(*other).content.is_some() && self.record(*other).seen.verdict == Verdict::Starting;
            *other != self.cluster
                && self.checker.sites[*other].is_online
                && is_starting
                && self.is_member(*other)
                && self.came_in_this_wave(*other)
        };
        let updating = self.clusters().filter(is_updating).count();
        require(
            self.wave().max_concurrent.is_none_or(|limit| updating < self.at_most(limit).max(1)),
            "too many clusters update at once",
        )?;
        let dependencies = &self.checker.history[self.commit].declarations[self.id].dependencies;
        require(dependencies.iter().all(|dependency| self.is_met(dependency)), "a dependency is skipped")
    }

    fn came_in_this_wave(self, cluster: Cluster) -> bool {
        let record = self.record(cluster);
        let mut updates = record.updates.iter().filter(|(commit, _)| Some(*commit) == record.commit);
        updates.any(|(commit, index)| Self { commit: *commit, index: *index, ..self }.wave().name == self.wave().name)
    }

    fn is_own_wave(self) -> bool {
        let is_planned = |other: &Cluster| {
            let is_counted = self.is_member(*other) && self.is_novel_in(*other) && self.is_novel_in(self.cluster);
            *other != self.cluster
                && is_counted
                && self.record(*other).disturbed_at < Some(self.commit)
                && self.record(*other).commit == Some(self.commit)
        };
        match self.wave().take {
            Some(take) => {
                self.selects(self.cluster)
                    && self.clusters().filter(is_planned).count()
                        < self.at_most(take).max(1) + self.wave().cover.len().saturating_sub(1)
            }
            None => self.is_member(self.cluster),
        }
    }

    /// An approval that was added later counts for a wave that cannot have passed before.
    pub(super) fn is_approved(self) -> bool {
        let given = self.ledger().approvals.get(&(self.commit, self.index)).copied().unwrap_or(0);
        let today = self.checker.head().declarations[self.id].waves.iter();
        let mut added = today.filter(|wave| wave.name == self.wave().name && wave.stage == self.wave().stage);
        given >= self.wave().approvals && (added.all(|wave| given >= wave.approvals) || self.has_shown())
    }

    fn is_met(self, dependency: &Dependency) -> bool {
        let head = self.checker.head();
        let Some(id) = head.declarations.iter().position(|other| other.name == dependency.name) else { return true };
        let record = &self.checker.records[id][self.cluster];
        let runs = |commit: usize| Self { id, commit, ..self }.gives(self.cluster, record.content.unwrap_or_default());
        let is_current = (self.commit..self.checker.history.len()).any(runs);
        let is_ready = record.seen.verdict == Verdict::Passing && (is_current || !dependency.until_current);
        is_ready || !matches(&dependency.selector, &head.commit.labels[self.cluster])
    }

    /// Whether the commit gives the cluster this content, under labels and a renderer that it has had since.
    pub(super) fn gives(self, cluster: Cluster, content: crate::terms::Content) -> bool {
        let own = &self.checker.history[self.commit];
        if own.content(self.id, cluster) == content {
            return true;
        }
        let later = self.checker.history[self.commit..]
            .iter()
            .take(self.checker.relabelled_at[cluster].saturating_sub(self.commit) + 1);
        let Some(declaration) = own.declarations.get(self.id) else { return false };
        let mut renderings = later.map(|then| declaration.render(&then.commit.labels[cluster], content[RENDERING]));
        self.checker.relabelled_at[cluster] > self.commit && renderings.any(|rendering| rendering == content)
    }

    pub(super) fn selects(self, cluster: Cluster) -> bool {
        let labels = &self.checker.head().commit.labels[cluster];
        let is_in_stage =
            self.checker.sites[cluster].is_managed && self.record(cluster).stage == Some(self.wave().stage);
        is_in_stage && matches(&self.wave().selector, labels)
    }

    /// The clusters that are known to be in the wave. For a wave with `take`, those are the ones that it has updated.
    pub(super) fn is_member(self, cluster: Cluster) -> bool {
        let is_in = |wave: Self| {
            wave.selects(cluster)
                && (wave.wave().take.is_none() || self.record(cluster).updates.contains(&(self.commit, wave.index)))
        };
        is_in(self)
            && !(0..self.index).any(|index| is_in(Self { index, ..self }))
            && self.record(cluster).skipped_through < Some(self.commit)
    }
}

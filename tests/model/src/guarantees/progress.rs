//! Guarantee 6: the fleet gets to Git's head, and a rollback ends.

use super::{Checker, Guarantee, Update, require};
use crate::terms::{Cluster, Offline, RENDERING};

impl Checker {
    /// Whether the cluster is connected, and so are those in which the application has a dependency.
    #[must_use]
    pub fn is_reachable(&self, id: usize, cluster: Cluster) -> bool {
        let head = self.head();
        let labels = &head.commit.labels;
        let sites = head.declarations[id].dependencies.iter().flat_map(|dependency| &dependency.sites);
        let own: Vec<_> = sites.filter(|site| labels[cluster].contains(site)).collect();
        let mut needed =
            (0..labels.len()).filter(|other| *other == cluster || own.iter().any(|site| labels[*other].contains(site)));
        self.sites[cluster].is_managed && needed.all(|other| self.sites[other].is_online)
    }

    fn pairs(&self) -> Vec<(usize, Cluster)> {
        (0..self.records.len()).flat_map(|id| (0..self.sites.len()).map(move |cluster| (id, cluster))).collect()
    }

    /// Nothing advances any more without a person.
    pub fn at_rest(&mut self, is_quiet: bool) {
        self.note(Guarantee::Progress, None, require(is_quiet, "the hub never comes to rest"));
        for (id, cluster) in self.pairs() {
            let record = &self.records[id][cluster];
            let site = self.sites[cluster];
            let stopped = &self.ledgers[id].stopped;
            let is_left = stopped.last().is_some_and(|last| {
                let Some(base) = last.base else { return false };
                let is_undone = record.stage == Some(last.stage)
                    && record.commit.is_some_and(|commit| base < commit && commit <= last.commit);
                let was_there =
                    record.updates.iter().any(|(commit, _)| *commit == base) && record.disturbed_at < Some(base);
                let has_way_back = was_there && self.is_proven_base(id, cluster, base);
                last.goes_back && last.allowed.is_empty() && is_undone && has_way_back
            });
            let finding = require(
                !is_left || !site.is_online || site.is_suspended || site.obstacle.is_some(),
                "a rollback leaves a cluster behind",
            );
            self.note(Guarantee::Progress, Some((id, cluster)), finding);
        }
    }

    /// Whether the commit has worked in the cluster for long, and nothing has ever spoken against it.
    fn is_proven_base(&self, id: usize, cluster: Cluster, commit: usize) -> bool {
        let record = &self.records[id][cluster];
        let soak = record.worked.get(&self.history[commit].content(id, cluster));
        let is_stopped =
            self.ledgers[id].stopped.iter().any(|stopped| stopped.base < Some(commit) && commit <= stopped.commit);
        let is_lost = self.lost_commits.last().is_some_and(|lost| *lost >= commit) || record.absent_at >= Some(commit);
        let has_doubt = self.records.iter().any(|records| records[cluster].has_ever_failed);
        soak.is_some_and(|soak| soak.with_good_metrics_secs >= 60) && !is_stopped && !is_lost && !has_doubt
    }

    /// A cluster that is merely away holds nobody once another cluster of its wave has shown that the release works.
    pub fn hear_skip_advice(&mut self, id: usize, cluster: Cluster, commit: usize) {
        let content = self.history[commit].content(id, cluster);
        let count = self.history[commit].declarations[id].waves.len();
        let mut waves = (0..count).map(|index| Update { checker: self, id, cluster, commit, content, index });
        let has_witness = waves.any(|wave| {
            let is_witness = |other: Cluster| {
                other != cluster && wave.is_member(other) && wave.has_soaked(other) && wave.is_novel_in(other)
            };
            wave.wave().offline == Offline::Skip && wave.is_member(cluster) && wave.clusters().any(is_witness)
        });
        let record = &self.records[id][cluster];
        let is_innocent =
            self.records.iter().all(|records| !records[cluster].has_ever_failed && records[cluster].faulty.is_empty());
        let has_run_long = record.streak.with_good_metrics_secs >= 30 && record.commit.is_some();
        let is_needless = has_witness && is_innocent && has_run_long && !self.sites[cluster].is_online;
        self.note(
            Guarantee::Progress,
            Some((id, cluster)),
            require(!is_needless, "an offline cluster holds a proven release"),
        );
    }

    /// Git's head is good, and people have answered everything.
    pub fn at_end(&mut self) {
        for (id, cluster) in self.pairs() {
            if !self.is_reachable(id, cluster) {
                continue;
            }
            let wanted = self.head().content(id, cluster);
            let seen = self.records[id][cluster].seen;
            let finding =
                require(seen.content.unwrap_or_default() == wanted, "a reachable cluster does not run Git's head");
            self.note(Guarantee::Progress, Some((id, cluster)), finding);
            let is_owner = (0..RENDERING).all(|field| wanted[field] == 0 || self.owners[cluster][field] == Some(id));
            self.note(Guarantee::Progress, Some((id, cluster)), require(is_owner, "an object has the wrong owner"));
        }
    }

    /// Good commits have arrived without a pause since `first`, for longer than a release needs.
    pub fn after_busy_period(&mut self, id: usize, first: usize) {
        for cluster in 0..self.sites.len() {
            let has_advanced = !self.is_reachable(id, cluster) || self.records[id][cluster].commit >= Some(first);
            self.note(
                Guarantee::Progress,
                Some((id, cluster)),
                require(has_advanced, "a busy application starves a cluster"),
            );
        }
    }
}

//! Guarantees 2 and 3: a release goes on only on evidence, and harm does not spread.

use super::ledger::Soak;
use super::{Finding, Update, require};
use crate::terms::{Amount, Cluster, Field, Metrics, Value, Verdict, Wave, matches};

fn is_enough(soak: Soak, wave: &Wave) -> bool {
    let secs = if wave.has_metric_gate { soak.with_good_metrics_secs } else { soak.secs };
    secs >= wave.soak_secs.unwrap_or(0)
}

impl Update<'_> {
    pub(super) fn has_evidence(self) -> Finding {
        require(self.earlier().all(Self::has_shown), "an earlier wave has not shown that the release works")?;
        if self.earlier().next().is_none() || self.is_expedited() || self.wave().continues() {
            return Ok(());
        }
        let is_elsewhere = |(field, value): (Field, Value)| {
            let ahead = self.clusters().filter(|other| self.earlier().chain([self]).any(|wave| wave.is_member(*other)));
            ahead.map(|other| self.record(other)).any(|record| {
                let is_peer = record.stage == Some(self.wave().stage) && record.skipped_through < Some(self.commit);
                is_peer
                    && record.seen.verdict != Verdict::Undone
                    && record.content.is_some_and(|content| content[field] == value)
            })
        };
        let mut untried = self.news().filter(|(field, value)| !self.has_been_tried(*field, *value));
        require(!untried.any(is_elsewhere), "an untried change reaches a second cluster")
    }

    /// Whether the value has worked somewhere, for as long as a stage's first wave has asked for that value.
    fn has_been_tried(self, field: Field, value: Value) -> bool {
        let history = &self.checker.history;
        let policies = history.iter().filter_map(|pushed| pushed.declarations.get(self.id));
        let mut first_waves = policies
            .flat_map(|declaration| declaration.waves.chunk_by(|a, b| a.stage == b.stage).map(|waves| &waves[0]));
        let soaks = || {
            let all = self.clusters().flat_map(|cluster| &self.record(cluster).worked);
            all.filter(|(content, _)| content[field] == value).map(|(_, soak)| *soak)
        };
        let was_expedited = |(commit, _): &(usize, usize)| {
            self.clusters().any(|cluster| history[*commit].content(self.id, cluster)[field] == value)
        };

        first_waves.any(|wave| soaks().any(|soak| is_enough(soak, wave)))
            || self.ledger().expedited.iter().any(was_expedited)
    }

    pub(super) fn has_soaked(self, cluster: Cluster) -> bool {
        let mut worked = self.record(cluster).worked.iter();
        worked.any(|(content, soak)| {
            (is_enough(*soak, self.wave()) || self.is_expedited()) && self.gives(cluster, *content)
        })
    }

    /// Whether the commit gives the cluster something that no earlier commit did.
    pub(super) fn is_novel_in(self, cluster: Cluster) -> bool {
        let history = &self.checker.history;
        let content = history[self.commit].content(self.id, cluster);
        let mut earlier = (0..self.commit).map(|commit| Self { commit, ..self });
        content != crate::terms::Content::default() && !earlier.any(|earlier| earlier.gives(cluster, content))
    }

    /// Whether the release has worked for the soak in all the wave's clusters that were there for it, within the budget,
    /// and in at least one cluster if it changes any.
    pub(super) fn has_shown(self) -> bool {
        let since = Some(self.commit);
        let is_settled = |cluster: &Cluster| self.record(*cluster).disturbed_at < since;
        let was_there = |cluster: &Cluster| {
            let record = self.record(*cluster);
            record.absent_at < since && record.updates.iter().all(|(commit, _)| *commit <= self.commit)
        };
        let is_empty = |cluster: Cluster| self.gives(cluster, crate::terms::Content::default());
        let members = self.clusters().filter(|cluster| self.is_member(*cluster)).filter(is_settled).filter(was_there);
        let missing = members.filter(|cluster| !self.has_soaked(*cluster) && !is_empty(*cluster)).count();
        let is_candidate = |cluster: &Cluster| {
            if self.wave().take.is_some() { self.selects(*cluster) } else { self.is_member(*cluster) }
        };
        let needs_witness = !self.wave().continues()
            && self.clusters().filter(is_candidate).filter(is_settled).any(|cluster| self.is_novel_in(cluster));
        let may_testify = |cluster: &Cluster| self.selects(*cluster) || !is_settled(cluster);
        let has_witness = self.clusters().filter(may_testify).any(|cluster| self.has_soaked(cluster));
        let stage = self.wave().stage;
        let was_in_stage = |cluster: Cluster| {
            self.record(cluster).stage == Some(stage) || self.record(cluster).stage.is_some() && !is_settled(&cluster)
        };
        let is_deserted = self.waves().iter().any(|wave| wave.stage > stage) && !self.clusters().any(was_in_stage);
        self.is_expedited() || missing <= self.budget() && (has_witness || !needs_witness) && !is_deserted
    }

    /// The largest number of clusters that an amount of the wave can have meant.
    pub(super) fn at_most(self, amount: Amount) -> usize {
        let may_be_member = |cluster: &Cluster| {
            let record = self.record(*cluster);
            self.selects(*cluster) || record.stage.is_some() && record.disturbed_at >= Some(self.commit)
        };
        amount.of(self.clusters().filter(may_be_member).count())
    }

    fn budget(self) -> usize {
        if self.wave().continues() { self.clusters().len() } else { self.at_most(self.wave().budget) }
    }

    pub(super) fn spreads_no_harm(self) -> Finding {
        if self.is_expedited() {
            return Ok(());
        }
        let stage = self.wave().stage;
        let is_late = self.has_shown();
        for wave in self.earlier().filter(|wave| !is_late && wave.wave().stage + 1 >= stage) {
            let members = || wave.clusters().filter(|cluster| wave.is_member(*cluster));
            let is_same_stage = wave.wave().stage == stage;
            let is_broken = |cluster: &Cluster| {
                let record = self.record(*cluster);
                let pushed = &self.checker.history[self.commit];
                // In another stage, the commit gave the cluster another content than in this wave.
                let was_here = matches(&wave.wave().selector, &pushed.commit.labels[*cluster]);
                is_same_stage && record.seen.verdict == Verdict::Failing
                    || was_here && record.broken_with.contains(&pushed.content(self.id, *cluster))
            };
            require(
                members().filter(is_broken).count() <= wave.budget(),
                "a release goes on while an earlier wave is broken",
            )?;
            let is_slow = |cluster: Cluster| {
                let seen = self.record(cluster).seen;
                seen.metrics == Metrics::Bad
                    && seen.content == Some(self.checker.history[self.commit].content(self.id, cluster))
            };
            let is_gated = wave.wave().has_metric_gate && !wave.is_expedited();
            require(!is_gated || !members().any(is_slow), "a release goes on while an earlier wave's metrics are bad")?;
        }
        let record = self.record(self.cluster);
        let has_something_to_lose = record.content.is_some()
            && self.checker.records.iter().all(|records| !records[self.cluster].has_ever_failed);
        let is_victim = |other: &Cluster| {
            let harm = self
                .record(*other)
                .harm
                .filter(|(value, commit)| *commit <= self.commit && self.news().any(|new| new == *value));
            harm.is_some() && self.is_member(*other) && !self.has_soaked(*other)
        };
        let victims = self.clusters().filter(is_victim).count();
        require(
            !has_something_to_lose || victims <= self.budget(),
            "a change that has broken its wave reaches a working cluster",
        )
    }
}

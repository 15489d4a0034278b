//! Turns a publish into candidates.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::StageRole;

use super::{Candidate, CandidateContent, Stage};
use crate::state::command::{BundleHead, Publish};
use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, Column};

impl BundleHead {
    /// Whether its goal takes effect without a promotion.
    pub(in crate::state::delivery::releases) fn sets_goal(&self) -> bool {
        !self.is_held && self.stage.as_ref().and_then(StageRole::upstream).is_none()
    }
}

impl Bundle {
    pub(in crate::state::delivery::releases) fn set_role(&mut self, head: &BundleHead) {
        let Some(role) = &head.stage else {
            self.stage = None;
            self.other_stages.0.clear();
            return;
        };
        let stage = Arc::make_mut(self.stage.get_or_insert_default());
        if stage.from.as_deref() != role.upstream() {
            stage.from = role.upstream().map(str::to_owned);
            stage.drop_contents();
            stage.candidates.iter_mut().for_each(|candidate| candidate.upstream = None);
        }
        stage.is_held = false;
        stage.policy.clone_from(&head.policy);
    }
}

impl DeliveryHandler<'_> {
    /// Call it once the other bundles have their goals. `heads` are those of later and held stages. `is_rewritten`: the
    /// commit does not descend from the previous head.
    pub(in crate::state::delivery::releases) fn publish_stages(
        &mut self,
        publish: &Publish,
        heads: &[(&BundleHead, Column<u32>)],
        is_rewritten: bool,
    ) {
        heads.iter().for_each(|(head, goal)| self.store_head(head, goal));
        let prefix = format!("{}/", publish.source);
        let own =
            self.delivery.bundles.iter().filter(|(name, bundle)| bundle.stage.is_some() && name.starts_with(&prefix));
        let mut names: Vec<String> = own.map(|(name, _)| name.clone()).collect();
        names.sort_by_cached_key(|name| {
            self.delivery.bundles.get(name).map(|bundle| self.delivery.earlier_stages(bundle).count())
        });
        let mut contents = BTreeMap::new();
        for (head, goal) in heads.iter().filter(|(head, _)| !head.is_held) {
            contents.insert(&head.bundle, Arc::new(CandidateContent { goal: goal.clone(), guard: head.guard.clone() }));
        }
        for name in &names {
            self.record_candidate(name, publish, contents.get(name), is_rewritten);
            if is_rewritten {
                self.withdraw_force_pushed(name);
            }
        }
        let relabelled = self.record_other_stages(&names);
        self.advance_stages();
        contents.keys().for_each(|name| self.follow_targets(name));
        relabelled.iter().for_each(|name| self.release_relabelled(name));
        self.trim_candidates(&names);
    }

    /// Stores the parts of a head that need no promotion.
    fn store_head(&mut self, head: &BundleHead, goal: &Column<u32>) {
        if head.is_held {
            self.stage_mut(&head.bundle).into_iter().for_each(|stage| stage.is_held = true);
            return;
        }
        let mut bundle = self.delivery.bundle_or_new(&head.bundle);
        bundle.set_role(head);
        bundle.has_late_checks |= head.has_late_checks;
        bundle.declared = true;
        if bundle.releases.is_empty() {
            (bundle.guard, bundle.goal_guard) = (head.guard.clone(), head.guard.clone());
        }
        bundle.path.clone_from(&head.path);
        bundle.site_dependencies.clone_from(&head.site_dependencies);
        bundle.depends_on.clone_from(&head.depends_on);
        bundle.keeps_stuck_pods = head.keeps_stuck_pods;
        let earlier_policy = bundle.wanted().2.cloned();
        match &mut bundle.queued {
            Some(queued) => Arc::make_mut(queued).policy.clone_from(&head.policy),
            None => bundle.policy.clone_from(&head.policy),
        }
        bundle.update_metric_gates();
        self.follow_added_approvals(&mut bundle, earlier_policy.as_deref());
        if !head.chart.is_empty() {
            let pairs = goal.values().filter_map(|pair| self.delivery.pairs.pair(*pair));
            bundle.charts.extend(pairs.filter_map(|pair| Some((pair.variant, head.chart_of(&pair.variant)?.clone()))));
        }
        self.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
    }

    /// `content` is `None` if the commit left the stage unchanged.
    fn record_candidate(
        &mut self,
        name: &str,
        publish: &Publish,
        content: Option<&Arc<CandidateContent>>,
        is_rewritten: bool,
    ) {
        let Some(bundle) = self.delivery.bundles.get(name) else { return };
        let revision = bundle.revisions.newest().map(|newest| newest.id);
        let upstream = bundle.promoted_from().and_then(|from| self.delivery.bundles.get(from)?.stage.as_deref());
        let new = Candidate {
            number: self.header.revision() + 1,
            commits: vec![publish.commit.clone()],
            at_unix_millis: self.header.at_unix_millis(),
            upstream: upstream.filter(|stage| !stage.is_held).and_then(|stage| Some(stage.candidates.last()?.number)),
            content: content.or_else(|| bundle.stage.as_ref()?.latest()).cloned(),
            ..Candidate::default()
        };
        let heads = self.sources.by_name().get(&publish.source).map(|source| source.heads.clone()).unwrap_or_default();
        let Some(stage) = self.stage_mut(name) else { return };
        if is_rewritten {
            stage.drop_contents();
        }
        if stage.is_held {
            return;
        }
        let is_first = stage.from.is_none();
        match stage.candidates.last_mut() {
            Some(last) if is_first && last.revisions.last() == revision.as_ref() => {}
            _ if is_first => stage.promoted = stage.push(Candidate { revisions: Vec::from_iter(revision), ..new }),
            Some(last) if last.upstream == new.upstream && last.content == new.content => {
                if !last.commits.contains(&publish.commit) {
                    last.commits.push(publish.commit.clone());
                }
            }
            _ => {
                stage.push(new);
            }
        }
        for candidate in &mut stage.candidates {
            while candidate.commits.get(1).is_some_and(|commit| !heads.contains(commit)) {
                candidate.commits.remove(1);
            }
        }
    }
}

impl Stage {
    /// Returns the candidate's number, which is raised if one entry has several publishes.
    fn push(&mut self, candidate: Candidate) -> u64 {
        let number = candidate.number.max(self.candidates.last().map_or(0, |last| last.number + 1));
        self.candidates.push(Candidate { number, ..candidate });
        number
    }
}

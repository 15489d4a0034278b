//! Turns a publish into candidates.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::StageRole;

use super::{Candidate, CandidateContent, Stage};
use crate::state::command::{BundleHead, Publish};
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::releases::promotion::advance::{advance_stages, follow_targets};
use crate::state::delivery::releases::promotion::relabel::{record_other_stages, release_relabelled};
use crate::state::delivery::releases::promotion::retention::trim_candidates;
use crate::state::delivery::releases::publish::withdraw_force_pushed;
use crate::state::delivery::rollouts::metric_gate::update_metric_gates;
use crate::state::delivery::rollouts::policies::follow_added_approvals;
use crate::state::{Column, PairId};

impl BundleHead {
    /// Whether its goal takes effect without a promotion.
    pub(in crate::state::delivery) fn sets_goal(&self) -> bool {
        !self.is_held && self.stage.as_ref().and_then(StageRole::upstream).is_none()
    }
}

/// Call it once the other bundles have their goals. `heads` are those of later and held stages. `is_rewritten`: the
/// commit does not descend from the previous head.
pub(in crate::state::delivery::releases) fn publish_stages(
    handler: &mut DeliveryHandler<'_>,
    publish: &Publish,
    heads: &[(&BundleHead, Column<PairId>)],
    is_rewritten: bool,
) {
    heads.iter().for_each(|(head, goal)| store_head(handler, head, goal));
    let prefix = format!("{}/", publish.source);
    let own = handler
        .delivery
        .bundles
        .iter()
        .filter(|(name, bundle)| bundle.goals.stage.is_some() && name.starts_with(&prefix));
    let mut names: Vec<String> = own.map(|(name, _)| name.clone()).collect();
    names.sort_by_cached_key(|name| {
        handler.delivery.bundles.get(name).map(|bundle| handler.delivery.earlier_stages(bundle).count())
    });
    let mut contents = BTreeMap::new();
    for (head, goal) in heads.iter().filter(|(head, _)| !head.is_held) {
        contents.insert(&head.bundle, Arc::new(CandidateContent { goal: goal.clone(), guard: head.guard.clone() }));
    }
    for name in &names {
        let newest = |stage: &Stage| stage.candidates.last().map(|newest| newest.number);
        let before = handler.delivery.bundles.get(name).and_then(|bundle| newest(bundle.goals.stage.as_ref()?));
        record_candidate(handler, name, publish, contents.get(name), is_rewritten);
        if heads.iter().any(|(head, _)| head.bundle == *name && head.is_rerendering)
            && let Some(stage) = handler.stage_mut(name).filter(|stage| newest(stage) != before)
        {
            stage.candidates.last_mut().into_iter().for_each(|new| new.is_rerendering = true);
        }
        if is_rewritten {
            withdraw_force_pushed(handler, name);
        }
    }
    let relabelled = record_other_stages(handler, &names);
    advance_stages(handler);
    contents.keys().for_each(|name| follow_targets(handler, name));
    relabelled.iter().for_each(|name| release_relabelled(handler, name));
    trim_candidates(handler, &names);
}

/// Stores the parts of a head that need no promotion.
fn store_head(handler: &mut DeliveryHandler<'_>, head: &BundleHead, goal: &Column<PairId>) {
    if head.is_held {
        handler.stage_mut(&head.bundle).into_iter().for_each(|stage| stage.is_held = true);
        return;
    }
    let mut bundle = handler.delivery.bundle_or_new(&head.bundle);
    bundle.goals.set_role(head);
    bundle.declaration.has_late_checks |= head.has_late_checks;
    bundle.declaration.declared = true;
    if bundle.past.releases.is_empty() {
        (bundle.deletions.guard, bundle.goals.guard) = (head.guard.clone(), head.guard.clone());
    }
    bundle.declaration.path.clone_from(&head.path);
    bundle.declaration.site_dependencies.clone_from(&head.site_dependencies);
    bundle.declaration.depends_on.clone_from(&head.depends_on);
    bundle.declaration.keeps_stuck_pods = head.keeps_stuck_pods;
    let earlier_policy = bundle.goals.wanted().2.cloned();
    match &mut bundle.goals.queued {
        Some(queued) => Arc::make_mut(queued).policy.clone_from(&head.policy),
        None => bundle.goals.policy.clone_from(&head.policy),
    }
    update_metric_gates(&mut bundle);
    follow_added_approvals(handler, &mut bundle, earlier_policy.as_deref());
    if !head.chart.is_empty() {
        let pairs = goal.values().filter_map(|pair| handler.delivery.pairs.pair(*pair));
        bundle.past.charts.extend(pairs.filter_map(|pair| Some((pair.variant, head.chart_of(&pair.variant)?.clone()))));
    }
    handler.delivery.bundles.insert(head.bundle.clone(), Arc::new(bundle));
}

/// `content` is `None` if the commit left the stage unchanged.
pub(in crate::state::delivery) fn record_candidate(
    handler: &mut DeliveryHandler<'_>,
    name: &str,
    publish: &Publish,
    content: Option<&Arc<CandidateContent>>,
    is_rewritten: bool,
) {
    let Some(bundle) = handler.delivery.bundles.get(name) else { return };
    let revision = bundle.past.revisions.newest().map(|newest| newest.id);
    let upstream =
        bundle.goals.promoted_from().and_then(|from| handler.delivery.bundles.get(from)?.goals.stage.as_deref());
    let new = Candidate {
        number: handler.header.revision() + 1,
        commits: vec![publish.commit.clone()],
        at_unix_millis: handler.header.at_unix_millis(),
        upstream: upstream.filter(|stage| !stage.is_held).and_then(|stage| Some(stage.candidates.last()?.number)),
        content: content.or_else(|| bundle.goals.stage.as_ref()?.latest()).cloned(),
        ..Candidate::default()
    };
    let heads = handler.sources.by_name().get(&publish.source).map(|source| source.heads.clone()).unwrap_or_default();
    let Some(stage) = handler.stage_mut(name) else { return };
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
        last => {
            // The last one may be dropped, as when it was made while the upstream was being rendered.
            let is_rerendering = last.is_some_and(|last| last.is_rerendering && last.content == new.content);
            stage.push(Candidate { is_rerendering, ..new });
        }
    }
    for candidate in &mut stage.candidates {
        while candidate.commits.get(1).is_some_and(|commit| !heads.contains(commit)) {
            candidate.commits.remove(1);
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

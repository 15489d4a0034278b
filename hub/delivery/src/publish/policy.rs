//! Translates the policies and dependencies of an application's bundles into one declaration for the rules.
//!
//! A wave with `groupBy` becomes one wave for each value that its clusters have now. A value that is newer than the release
//! has its clusters in the last wave.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::changed_overrides;
use hub_desired::source::catalog::Amount;
use hub_desired::source::catalog::spec::{self, RolloutPolicySpec};
use hub_desired::source::selector::{Expression, Index, Operator, Selector};
use hub_desired::waves::{WaveGroup, title};
use hub_releases::facts::{AppId, Clusters, Union};
use hub_releases::policy::{self, Declaration, Dependency, Offline, OnFailure, Sample, Stage, Wave};
use proto_model::variant::Until;

use super::labels::{Choice, Kinds};
use crate::facts::{Delivery, Spec, wave_of};

impl Delivery {
    /// Also returns the wave and group of the policy that each wave stands for.
    pub(crate) fn declaration(&self, app: AppId, labels: &Index, watches_all: bool) -> (Declaration, Vec<WaveGroup>) {
        let mut stages = BTreeMap::<Stage, &Spec>::new();
        let mut upstream = BTreeMap::new();
        for (_, bundle) in self.members(app) {
            let spec = &*bundle.spec;
            if spec.is_declared {
                stages.insert(spec.stage(), spec);
                let before = spec.promoted_from.and_then(|id| self.bundles.get(&id)?.spec.home);
                upstream.extend(before.filter(|home| home.app == app).map(|home| (spec.stage(), home.stage)));
            } else if !bundle.entries.is_empty() {
                stages.entry(spec.stage()).or_insert(spec);
            }
        }
        let depth = |stage: &Stage| {
            std::iter::successors(upstream.get(stage), |stage| upstream.get(*stage)).take(stages.len()).count()
        };
        let mut order = Vec::from_iter(stages.iter());
        order.sort_by_key(|(stage, spec)| (!spec.is_declared, depth(stage)));
        let (waves, groups) = order.into_iter().flat_map(|(_, spec)| self.stage_waves(app, spec, labels)).unzip();
        let dependencies = self.dependencies(app);
        (Declaration { name: app.to_string(), waves, upstream, dependencies, watches_all }, groups)
    }

    fn stage_waves(&self, app: AppId, spec: &Spec, labels: &Index) -> Vec<(Wave, WaveGroup)> {
        let own = self.members(app).map(|(_, bundle)| bundle).filter(|bundle| bundle.spec.stage() == spec.stage());
        let clusters = own.clone().map(|bundle| bundle.wanted.clusters()).union();
        // A first installation can break nothing that runs.
        let skips_soak = spec.policy.has_built_in_waves() && own.clone().all(|bundle| bundle.entries.is_empty());
        let is_rerendered = own.clone().any(|bundle| bundle.spec.is_rerendered);
        let is_whole =
            |wave: &spec::Wave| wave.selector == Selector::default() && wave.take.is_none() && wave.group_by.is_none();
        let count = spec.policy.waves.len() + usize::from(!spec.policy.waves.last().is_some_and(is_whole));
        let mut waves = Vec::new();
        for index in (0..).take(count) {
            let declared = wave_of(&spec.policy, index);
            for (position, (group, selector)) in groups(&declared, labels, &clusters).into_iter().enumerate() {
                let group = WaveGroup { wave: index, group };
                let mut wave = translate(&spec.policy, &declared);
                wave.name = title(&spec.policy, &group);
                wave.stage = spec.stage();
                wave.selector = Choice::Labels(selector).encode();
                wave.approvals *= usize::from(position == 0);
                wave.approvals = wave.approvals.max(usize::from(is_rerendered && waves.is_empty()));
                wave.soak_secs = if skips_soak { Some(0) } else { wave.soak_secs };
                if let Some((sample, keys)) = wave.sample.as_mut().zip(declared.cover.clone()) {
                    sample.cover = Some(Kinds::Cover(keys, self.changed_overrides(app, spec.stage())).encode());
                }
                waves.push((wave, group));
            }
        }
        waves
    }

    /// Since the last release that has finished the stage.
    fn changed_overrides(&self, app: AppId, stage: Stage) -> BTreeSet<Selector> {
        let finished = self.app(app).last_finished(stage).map(|number| &self.records[&app].releases[&number]);
        let own = self.members(app).filter(|(_, bundle)| bundle.spec.stage() == stage);
        let changed = own.flat_map(|(id, bundle)| {
            let before = finished.and_then(|notes| notes.members.get(&id));
            changed_overrides(before.map_or(&[], |spec| &spec.overrides), &bundle.spec.overrides)
        });
        changed.collect()
    }

    /// The order within an application is up to its moves, except between two stages in the spokes of a site.
    fn dependencies(&self, app: AppId) -> Vec<Dependency> {
        let declared = self.members(app).filter(|(_, bundle)| bundle.spec.is_declared);
        let all =
            declared.flat_map(|(id, bundle)| bundle.spec.depends_on.iter().map(move |dependency| (id, dependency)));
        let dependencies = all.filter_map(|(id, dependency)| {
            let other = *self.names.get(&dependency.bundle)?;
            let home =
                self.bundles[&other].spec.home.filter(|home| home.app != app || dependency.same_label.is_some())?;
            Some(Dependency {
                name: home.app.to_string(),
                stage: Some(home.stage),
                selector: Choice::Dependents { bundle: id, selector: dependency.selector.clone().unwrap_or_default() }
                    .encode(),
                until_current: dependency.until == Until::Current || dependency.same_label.is_some(),
                sites: dependency.same_label.clone().map(|key| Kinds::Sites(key).encode()),
            })
        });
        dependencies.collect()
    }
}

/// The clusters without the label go first, and carry the wave's approval. A wave with `take` is one group.
fn groups(wave: &spec::Wave, labels: &Index, clusters: &Clusters) -> Vec<(String, Selector)> {
    let (Some(key), None) = (&wave.group_by, wave.take) else {
        return vec![(String::new(), wave.selector.clone())];
    };
    let selected = labels.select(&wave.selector) & clusters;
    let values = labels.values(key).filter(|(value, members)| !value.is_empty() && !members.is_disjoint(&selected));
    let (values, members): (Vec<String>, Vec<&Clusters>) =
        values.map(|(value, members)| (value.to_owned(), members)).unzip();
    let narrowed = |operator: Operator, values: Vec<String>| {
        let mut selector = wave.selector.clone();
        selector.match_expressions.push(Expression { key: key.clone(), operator, values });
        selector
    };
    let mut groups =
        Vec::from_iter(values.iter().map(|value| (value.clone(), narrowed(Operator::In, vec![value.clone()]))));
    if wave.approval != spec::Approval::None || groups.is_empty() || !selected.is_subset(&members.union()) {
        groups.insert(0, (String::new(), narrowed(Operator::NotIn, values)));
    }
    groups
}

fn translate(policy: &RolloutPolicySpec, wave: &spec::Wave) -> Wave {
    Wave {
        sample: wave.take.map(|take| Sample { take: amount(take), cover: None }),
        approvals: match &wave.approval {
            spec::Approval::None => 0,
            spec::Approval::Required => 1,
            spec::Approval::People(people) => people.count as usize,
        },
        soak_secs: wave.soak.map(|soak| soak.secs),
        grace_secs: policy.crash_grace().secs,
        max_concurrent: (wave.max_concurrent != Amount::Percent(100)).then(|| amount(wave.max_concurrent)),
        budget: amount(policy.failure_budget),
        has_metric_gate: !wave.metrics.is_empty(),
        on_failure: match policy.on_failure {
            spec::OnFailure::Pause => OnFailure::Pause,
            spec::OnFailure::Rollback if policy.pause_after_hooks == Some(true) => OnFailure::RollBackBeforeHooks,
            spec::OnFailure::Rollback => OnFailure::RollBack,
            spec::OnFailure::Continue => OnFailure::Continue,
        },
        offline: match policy.offline {
            spec::Offline::Skip => Offline::Skip,
            spec::Offline::Wait => Offline::Wait,
            spec::Offline::Fail => Offline::Fail,
        },
        reverts_at_site: policy.revert_if_cut_off.is_some(),
        ..Wave::default()
    }
}

fn amount(amount: Amount) -> policy::Amount {
    match amount {
        Amount::Count(count) => policy::Amount::Count(count),
        Amount::Percent(percent) => policy::Amount::Percent(percent.into()),
    }
}

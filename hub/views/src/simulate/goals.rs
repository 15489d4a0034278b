//! Makes the two commits of a simulation. They differ in one field that all clusters share, as a new image does.

use std::sync::Arc;

use hub_delivery::{Desired, Inputs, SourceGoals};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::{Digest, Settings, Variables, Variant};
use serde_json::json;

use super::hub::VirtualHub;
use super::scenario::{Change, Scenario};

pub(super) const BEFORE: &str = "before";
pub(super) const AFTER: &str = "after";

pub(super) fn at(commit: &str, scenario: &Scenario, hub: &mut VirtualHub) -> SourceGoals {
    let bundles = scenario.bundles.iter();
    let bundles = bundles.map(|(name, change)| (name.clone(), desired(commit, (name, change), scenario, hub)));
    SourceGoals { bundles: bundles.collect(), ..SourceGoals::default() }
}

fn desired(commit: &str, (name, change): (&str, &Change), scenario: &Scenario, hub: &mut VirtualHub) -> Desired {
    let is_present = |other: &String| scenario.bundles.contains_key(other);
    let object =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"commit": commit}});
    let objects = vec![hub.status.add(object.to_string().into_bytes())];
    let mut policy = if commit == BEFORE { RolloutPolicySpec::single_wave() } else { (*change.policy).clone() };
    for wave in &mut policy.waves {
        (wave.metrics, wave.prepull) = (Vec::new(), false);
    }
    let mut desired = Desired {
        inputs: Inputs { is_edited: true, ..Inputs::default() },
        application: change.application.clone(),
        promoted_from: change.promoted_from.clone().filter(is_present),
        policy_name: change.policy_name.clone(),
        policy: Arc::new(policy),
        depends_on: change.depends_on.iter().filter(|own| is_present(&own.bundle)).cloned().collect(),
        ..Desired::default()
    };
    for (dependencies, clusters) in &change.targets {
        let settings = Settings {
            // Bundles must not seem to share the object.
            namespace: Some(format!("n{}", Digest::of(name.as_bytes()).short())),
            depends_on: dependencies.iter().filter(|own| is_present(&own.bundle)).cloned().collect(),
            ..Settings::default()
        };
        let variant = hub.status.add(Variant { settings, objects: objects.clone() }.encode());
        desired.wanted.set(&hub.numbers(clusters), Some(Pair { variant, variables: Variables::default().digest() }));
    }
    desired
}

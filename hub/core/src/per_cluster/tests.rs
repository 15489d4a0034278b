//! Tests when a chart with generated values is published, filled or held, and the order of its renderings.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_desired::desired::*;
use hub_desired::testing::{bundle, catalog, snapshot};
use proto_model::generated::{GENERATED, TEMPLATE};
use proto_model::{Digest, Object};
use serde_json::json;

use super::testing;
use crate::publish;
use crate::state::Fleet;
use crate::state::command::Command;

const POLICY: &str = "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\n\
                      spec: {waves: [{selector: {matchLabels: {name: c}}}, {}]}\n";

fn fleet() -> Fleet {
    let mut fleet = Fleet::new("h");
    let (url, reference, path) = ("/r".into(), "main".into(), String::new());
    fleet = fleet.after(&Command::Source { source: "main".into(), url, reference, path, verified: false }).unwrap();
    let declared = ["a", "b", "c"].map(|name| (name.to_owned(), [("name".to_owned(), name.to_owned())].into()));
    fleet = fleet.after(&publish::declare(&fleet, "main", &declared.into()).unwrap()).unwrap();
    fleet
}

fn rendering(input: &RenderInput, content: &str, annotation: &str) -> Rendering {
    let metadata = json!({"name": "c", "annotations": {GENERATED: annotation}});
    let object = Object::new(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})).unwrap();
    Rendering {
        variant: Digest::of(content.as_bytes()),
        meta: VariantMeta::of(&input.settings, [&object]).unwrap().into(),
    }
}

/// Publishes a template that has been filled for some clusters. Lists what has changed, the defects and requested clusters.
fn publish(fleet: &mut Fleet, template: &str, rendered: &[&str]) -> String {
    let declarations = format!("{POLICY}---\n{}", bundle("b", "{path: b, targets: [{selector: {}}]}"));
    let snapshot = snapshot(&[("drover.yaml", &declarations), ("b/x.yaml", "x")]);
    let catalog = &catalog(&snapshot);
    let source_recipes = &source_recipes(catalog, &snapshot, "1.33".into());
    let clusters = &Vec::from_iter(fleet.clusters().iter().map(|(name, known)| publish::cluster_facts(name, known)));
    let (common, tools) = (&SharedDeclarations::of([catalog]), &Tools::default());
    let inputs = Inputs { catalog, common, source_recipes, clusters, renderings: &Renderings::default(), tools };
    let (input, mut renderings) = (goals(inputs, &Default::default()).missing.remove(0), Renderings::default());
    renderings.done.insert(input.digest, rendering(&input, template, TEMPLATE));
    for cluster in rendered {
        renderings.done.insert(
            input.digest_for(Purpose::GeneratedValues, cluster),
            rendering(&input, &format!("{template}{cluster}"), "[]"),
        );
    }
    let inputs = Inputs { renderings: &renderings, ..inputs };
    let before = fleet.clone();
    let goals = testing::publish(fleet, template, inputs);
    let [old, new] = [&before, fleet].map(|one| one.bundle("main/b").map(|own| own.wanted.clone()).unwrap_or_default());
    let mut lines = Vec::from_iter(match new.differences(&old).len() {
        _ if testing::releases(fleet) > testing::releases(&before) => Some("release".to_owned()),
        0 => None,
        filled => Some(format!("fill {filled}")),
    });
    lines.extend(goals.defects.into_iter().map(|defect| defect.message));
    lines.extend(goals.missing.into_iter().map(|input| input.instance.unwrap().cluster));
    lines.join(", ")
}

fn held(ready: u8, requested: &str) -> String {
    format!("is still being rendered: generated values are ready for {ready} of 3 clusters, {requested}")
}

#[test]
fn publishes_with_the_first_cluster_and_fills_only_what_was_promised() {
    let fleet = &mut fleet();
    assert_eq!(publish(fleet, "1", &[]), held(0, "c, a, b"));
    assert_eq!(publish(fleet, "1", &["c"]), "release, a, b");
    assert_eq!(publish(fleet, "1", &["c", "a"]), "fill 1, b");
    assert_eq!(publish(fleet, "2", &["b"]), "release, c, a");
    assert_eq!(publish(fleet, "2", &["a", "b", "c"]), "fill 2");
    // The same template from other files starts no rollout.
    assert_eq!(publish(fleet, "2", &["c"]), held(1, "a, b"));
    assert_eq!(publish(fleet, "2", &["a", "b", "c"]), "");
}

#[test]
fn joined_clusters_are_rendered_first() {
    let fleet = &mut fleet();
    fleet.edit_for_test().clusters.get_mut("b").unwrap().key = Some(Digest::default());
    assert_eq!(publish(fleet, "1", &["c"]), "release, b, a");
}

//! Tests which clusters a missing value or a failed rendering holds.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::{Digest, Object, Value};
use serde_json::json;

use super::*;
use crate::goal::withheld;
use crate::limits;
use crate::source::catalog::{Defect, Guard};
use crate::testing::{bundle, catalog, snapshot};

const REFERENCE: &str = "${cluster.labels.id}";

/// The way in which the label `id` reaches the objects.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Manifest,
    Early,
    Late,
    /// Only the run that generates a cluster's values sees it.
    Generated,
}

/// Stands for a chart that rejects the ids that start with `bad`.
fn render(route: Route, input: &RenderInput, renderings: &mut Renderings) {
    let is_bad = |id: &str| id.starts_with("bad");
    let mut late = input.late.iter().flat_map(|late| &late.clusters);
    let refused = late
        .find(|(_, values)| is_bad(&values[0]))
        .map(|(cluster, values)| RefusedValues { cluster: cluster.clone(), values: values.clone() });
    let instance = input.instance.as_ref().map(|instance| &*instance.cluster);
    if refused.is_some() || input.early.0.values().map(Value::text).chain(instance).any(is_bad) {
        let subject = refused.as_ref().map(|refused| format!(" for cluster {}", refused.cluster));
        let defects = vec![Defect::new("b/a.yaml", 1, format!("unknown id{}", subject.unwrap_or_default()))];
        renderings.failed.insert(input.digest);
        renderings.causes.insert(input.digest, RenderFailure { defects, refused }.into());
        return;
    }
    let id = if route == Route::Early { "" } else { REFERENCE };
    let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"id": id}});
    let mut meta = VariantMeta::of(&input.settings, [&Object::new(&manifest).unwrap()]).unwrap();
    meta.objects[0].is_template = route == Route::Generated && instance.is_none();
    renderings.done.insert(input.digest, Rendering { variant: Digest::of(b"v"), meta: meta.into() });
}

/// The goals once everything is rendered. An empty id is a cluster without the label.
fn evaluate(route: Route, ids: &[&str], mode: fn(SharedDeclarations<'_>) -> SharedDeclarations<'_>) -> Goals {
    let mut spec =
        json!({"path": "b", "targets": [{"selector": {}}], "variables": {"cluster": {"late": route == Route::Late}}});
    if matches!(route, Route::Early | Route::Late) {
        spec["render"] = json!({"helm": {"values": {"id": REFERENCE}}});
    }
    let snapshot = snapshot(&[("drover.yaml", &bundle("b", &spec.to_string())), ("b/Chart.yaml", "name: b")]);
    let catalog = &catalog(&snapshot);
    let source_recipes = &source_recipes(catalog, &snapshot, "1.33".into());
    let clusters = &Vec::from_iter((0..).zip(ids).map(|(number, id)| ClusterFacts {
        number,
        name: format!("{id}-{number}"),
        labels: (!id.is_empty()).then(|| ("id".to_owned(), (*id).to_owned())).into_iter().collect(),
        ..ClusterFacts::default()
    }));
    let common = &mode(SharedDeclarations::of([catalog]));
    let tools = &Tools::default();
    let mut renderings = Renderings::default();
    loop {
        let inputs = Inputs { catalog, common, source_recipes, clusters, renderings: &renderings, tools };
        let goals = goals(inputs, &Guard::default());
        let mut missing = goals.missing.clone();
        for part in goals.bundles.values().flat_map(|bundle| &bundle.per_cluster.unrendered) {
            let names = part.clusters.iter().map(|(number, _)| &clusters[*number as usize].name);
            missing.extend(names.map(|name| part.input_for(name)));
        }
        if missing.is_empty() {
            return goals;
        }
        for input in missing {
            assert!(!renderings.failed.iter().any(|failed| input.supersedes(failed)), "the hub would drop a result");
            render(route, &input, &mut renderings);
        }
    }
}

/// The route, an id that fails on it, and a part of the cause.
const FAILURES: [(Route, &str, &str); 7] = [
    (Route::Manifest, "", "cluster.labels.id has no value"),
    (Route::Early, "", "cluster.labels.id has no value"),
    (Route::Late, "", "cluster.labels.id has no value"),
    (Route::Generated, "", "cluster.labels.id has no value"),
    (Route::Early, "bad", "unknown id"),
    (Route::Late, "bad", "unknown id"),
    (Route::Generated, "bad", "unknown id"),
];

fn assert_held(goals: &Goals, cause: &str) {
    assert!(goals.bundles.is_empty() && goals.held["main/b"].contains(cause), "{goals:?}");
    assert!(goals.defects.iter().any(|defect| !defect.note && defect.message.contains(cause)), "{goals:?}");
}

#[test]
fn failure_withholds_only_its_clusters_and_changes_no_other_goal() {
    for (route, id, cause) in FAILURES {
        let goals = evaluate(route, &["a", "b", id, id], |hub| hub);
        let mut pairs = goals.bundles["main/b"].pairs.clone();
        let held: Vec<_> = pairs.extract_if(.., |(pair, _)| pair.variant == withheld::digest()).collect();
        assert_eq!(pairs, evaluate(route, &["a", "b"], |hub| hub).bundles["main/b"].pairs, "{route:?}");
        assert_eq!(held.len(), 1, "{route:?}: {held:?}");
        let (pair, clusters) = &held[0];
        assert_eq!(Vec::from_iter(clusters), [2, 3]);
        let reason = withheld::reason(&pair.variables).unwrap();
        assert!(reason.contains(cause) && reason.contains("in Git") && !reason.contains("-2"), "{reason}");
        assert!(goals.partial.contains("main/b") && !goals.defects.is_empty());
        assert!(goals.defects.iter().all(|defect| defect.note && defect.message.contains(cause)), "{goals:?}");
    }
}

#[test]
fn failure_of_every_cluster_is_a_defect() {
    for (route, id, cause) in FAILURES {
        assert_held(&evaluate(route, &[id, id], |hub| hub), cause);
    }
    assert_held(&evaluate(Route::Early, &["", "bad"], |hub| hub), "has no value");
}

#[test]
fn lint_fails_for_one_cluster() {
    for (route, id, cause) in FAILURES {
        assert_held(&evaluate(route, &["a", id], |lint| lint.with_examples()), cause);
    }
}

#[test]
fn too_many_refused_late_values_hold_the_bundle() {
    let bad = Vec::from_iter((0..=limits::LATE_REFUSALS_MAX).map(|number| format!("bad{number}")));
    let ids = Vec::from_iter(bad.iter().map(String::as_str).chain(["a"]));
    assert!(evaluate(Route::Late, &ids[1..], |hub| hub).held.is_empty());
    assert_held(&evaluate(Route::Late, &ids, |hub| hub), "unknown id");
}

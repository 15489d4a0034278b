//! Tests the goals of clusters that supply variables.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use proto_model::{Digest, Object};
use serde_json::json;

use super::*;
use crate::goal::withheld;
use crate::source::catalog::spec::{Declarable, May};
use crate::source::catalog::{Admissions, Cache, parse_within};
use crate::testing::{bundle, catalog, snapshot};

const SET: &str = "apiVersion: drover.dev/v1alpha1\nkind: VariableSet\nmetadata: {name: own}\n\
                   spec: {selector: {matchLabels: {cloud: aws}}, fromCluster: [v, fixed], fromSecret: [pw]}\n";

fn entries(text: &str) -> BTreeMap<String, String> {
    text.split(';').filter_map(|pair| pair.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// The values of one cluster, or the reason why it has none. `place` is `values`, or a pointer into a ConfigMap.
fn outcome(place: &str, reference: &str, stored: &str, may: Option<May>) -> String {
    let mut spec = json!({"path": "b", "targets": [{"selector": {}}], "variableSyntax": "flux",
        "variables": {"v": {"identity": true}, "pw": {}, "fixed": "git", "other": {}}});
    let mut manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": ""},
        "metadata": {"name": "c", "labels": {"a": ""}}});
    match manifest.pointer_mut(place) {
        Some(field) => *field = reference.into(),
        None => spec["render"] = json!({"helm": {"chart": ".", "values": {"a": reference}}}),
    }
    let declarations = format!("{SET}---\n{}", bundle("b", &spec.to_string()));
    let snapshot =
        snapshot(&[("drover.yaml", &declarations), ("b/Chart.yaml", "{apiVersion: v2, name: b, version: 1.0.0}")]);
    let mut catalog = catalog(&snapshot);
    catalog.may = may.map(|may| May { namespaces: Some(vec!["*".into()]), ..may });
    let (catalog, source_recipes) = (&catalog, &source_recipes(&catalog, &snapshot, "1.33".into()));
    let clusters =
        &[ClusterFacts { labels: entries("cloud=aws"), variables: Some(entries(stored)), ..Default::default() }];
    let (common, tools) = (&SharedDeclarations::of([catalog]), &Tools::default());
    let compute = |renderings: &Renderings| {
        goals(Inputs { catalog, common, source_recipes, clusters, renderings, tools }, &Default::default())
    };
    let (mut renderings, mut values) = (Renderings::default(), Vec::new());
    for input in compute(&renderings).missing {
        let meta = VariantMeta::of(&input.settings, [&Object::new(&manifest).unwrap()]).unwrap().into();
        renderings.done.insert(input.digest, Rendering { variant: Digest::of(b"v"), meta });
        values.extend(input.early.0);
    }
    let goals = compute(&renderings);
    let Some(goal) = goals.bundles.get("main/b") else { return format!("defect: {}", goals.held["main/b"]) };
    let PairContent { variant, variables } = goal.pairs[0].0.clone();
    if variant == withheld::digest() {
        return withheld::reason(&variables).unwrap().into();
    }
    let rules = goal.checked.get(&variant).map(|one| one.variant.settings.apply_rules);
    assert_eq!(rules, variables.secret_names().next().map(|_| 5));
    values
        .into_iter()
        .chain(variables.0.clone())
        .map(|(name, value)| format!("{name}={value};"))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn supplied_values_rank_below_git_and_bad_ones_withhold_the_goal() {
    for (place, reference, stored, expected) in [
        ("/data/a", "${v}${fixed}${pw}", "v=a\nb;fixed=own;secret/pw=", "fixed=git;pw=***;v=a\nb;"),
        ("/data/a", "${other}", "other=x", "defect: "),
        ("/data/a", "${v}", "secret/v=", "variable v has no value; add it to the cluster's ConfigMap"),
        ("/data/a", "${pw}", "pw=x", "variable pw has no value; add it to the cluster's Secret"),
        ("/data/a", "${v:=d}", "unset/v=", "v=;"),
        ("/data/a", "${v:=d}", "", "variable v has no value"),
        ("/data/a", "${v|int}", "v=x", "ConfigMap is not a valid int"),
        ("/data/a", "${v|json}", "v={}", "cannot be used with |json"),
        ("/data/a", "${pw|int}", "secret/pw=", "can only be text"),
        ("/metadata/name", "${v}", "v=x", "cannot be used in an object's name"),
        ("/metadata/labels/a", "${pw}", "secret/pw=", "cannot be used in a name, a label"),
        ("values", "${v}", "v=arn:aws:iam::1:role/a", "v=arn:aws:iam::1:role/a;"),
        ("values", "${v}", "", "variable v has no value"),
        ("values", "${v}", "v=a\nb: c", "may have only letters"),
        ("values", "${v}", "v=${pw}", "may have only letters"),
        ("values", "${pw}", "secret/pw=", "in Helm values or generators only with `late: true`"),
    ] {
        let found = outcome(place, reference, stored, None);
        let is_same_kind = found.starts_with("defect") == expected.starts_with("defect");
        assert!(found.contains(expected) && is_same_kind, "{reference} with {stored}: {found}");
    }
}

#[test]
fn other_sources_admit_nothing_and_need_a_grant_for_secrets() {
    let with = |may| outcome("/data/a", "${pw}", "secret/pw=", Some(may));
    assert!(with(May::default()).contains("add it to may.secretVariables"));
    assert_eq!(with(May { secret_variables: ["pw".to_owned()].into(), ..May::default() }), "pw=***;");
    let may = May { declare: [Declarable::VariableSet].into(), ..May::default() };
    let parsed = parse_within(&snapshot(&[("drover.yaml", SET)]), "team", Some(&may), None, &mut Cache::default());
    assert_eq!((parsed.defects.len(), Admissions::of(&parsed.catalog)), (2, Admissions::default()));
}

#[test]
fn only_admitted_names_are_kept() {
    let admissions = Admissions::of(&catalog(&snapshot(&[("drover.yaml", SET)])));
    let reported = entries("v=1;pw=2;other=3;secret/pw=;secret/other=");
    assert_eq!(admissions.filter(&entries("cloud=aws"), &reported), entries("v=1;secret/pw=;unset/fixed="));
    assert_eq!(admissions.filter(&entries("cloud=gcp"), &reported), entries(""));
}

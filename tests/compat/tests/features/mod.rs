//! Checks the table of features against the declaration schemas and the upgrade guide.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::fs;

use hub_desired::feature::Feature;
use hub_desired::source::catalog::schemas;
use serde_json::Value as Json;

/// Collects fields and string values in the notation of [`Feature::fields`].
fn collect(root: &Json, node: &Json, path: &str, found: &mut BTreeSet<String>) {
    let list = |key: &str| node[key].as_array().into_iter().flatten();
    let target = node["$ref"].as_str().map(|target| root.pointer(&target[1..]).unwrap());
    for part in
        target.into_iter().chain(["anyOf", "oneOf", "allOf"].into_iter().flat_map(list)).chain(node.get("items"))
    {
        collect(root, part, path, found);
    }
    found.extend(list("enum").chain(node.get("const")).filter_map(Json::as_str).map(|value| format!("{path}={value}")));
    for (name, field) in node["properties"].as_object().into_iter().flatten() {
        found.insert(format!("{path}.{name}"));
        collect(root, field, &format!("{path}.{name}"), found);
    }
    if let Some(values) = node.get("additionalProperties") {
        collect(root, values, &format!("{path}.*"), found);
    }
}

/// An older replica cannot decode a catalog with a field that it does not know, so each one must wait for a level.
#[test]
fn every_declaration_field_is_in_the_first_release_or_in_a_feature() {
    let mut fields = BTreeSet::new();
    for (kind, schema) in schemas() {
        fields.insert(kind.to_owned());
        collect(&schema, &schema["properties"]["spec"], kind, &mut fields);
    }
    let baseline: BTreeSet<&str> = include_str!("../../baseline-fields.txt").lines().collect();
    let gated: Vec<&str> = Feature::ALL.iter().flat_map(|feature| feature.fields()).copied().collect();
    let is_gated = |field: &str| {
        gated
            .iter()
            .filter_map(|gate| field.strip_prefix(gate))
            .any(|rest| rest.is_empty() || rest.starts_with(['.', '=']))
    };
    let ungated: Vec<&String> =
        fields.iter().filter(|field| !baseline.contains(&***field) && !is_gated(field)).collect();
    assert!(ungated.is_empty(), "add these to a feature in hub/desired/src/feature.rs: {ungated:?}");
    let unknown: Vec<&&str> = gated.iter().chain(&baseline).filter(|field| !fields.contains(**field)).collect();
    assert!(unknown.is_empty(), "no declaration has these fields: {unknown:?}");
}

#[test]
fn upgrade_guide_lists_the_features() {
    const HEADER: &str = "| Fleet level | Apply rules | Features |\n|---|---|---|\n";
    let newer = || Feature::ALL.iter().filter(|feature| feature.level() > 3);
    let rows: BTreeSet<(u32, u32)> = newer().map(|feature| (feature.level(), feature.apply_rules())).collect();
    let row = |(level, rules): (u32, u32)| {
        let features = newer().filter(|feature| (feature.level(), feature.apply_rules()) == (level, rules));
        let names: Vec<&str> = features.map(|feature| feature.description()).collect();
        format!("| {level} | {rules} | {} |", names.join("; "))
    };
    let table = rows.into_iter().map(row).collect::<Vec<_>>().join("\n");
    let path = tests_compat::checkout().join("docs/upgrading.md");
    let page = fs::read_to_string(&path).unwrap();
    let (before, rest) = page.split_once(HEADER).unwrap();
    let (listed, after) = rest.split_once("\n\n").unwrap();
    if std::env::var_os("UPDATE").is_some() {
        fs::write(path, format!("{before}{HEADER}{table}\n\n{after}")).unwrap();
    } else {
        assert_eq!(listed, table, "docs/upgrading.md is out of date; rerun with UPDATE=1 to rewrite it");
    }
}

//! Checks the table of features against the upgrade guide.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::fs;

use hub_desired::feature::Feature;

#[test]
fn upgrade_guide_lists_the_features() {
    const HEADER: &str = "| Apply rules | Features |\n|---|---|\n";
    let rows: BTreeSet<u32> = Feature::ALL.iter().map(|feature| feature.apply_rules()).collect();
    let row = |rules: u32| {
        let features = Feature::ALL.iter().filter(|feature| feature.apply_rules() == rules);
        let names: Vec<&str> = features.map(|feature| feature.description()).collect();
        format!("| {rules} | {} |", names.join("; "))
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

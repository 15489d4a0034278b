//! Tests the limit on clusters.

use std::collections::BTreeSet;

use super::*;

fn declare(fleet: &mut Fleet, numbers: std::ops::Range<usize>) -> Result<(), String> {
    let declared = numbers.map(|number| (format!("c{number}"), BTreeMap::new())).collect();
    let command = Command::Declare { source: "main".into(), declared, undeclared: BTreeSet::new() };
    apply(fleet, command).map(drop).map_err(|refused| refused.to_string())
}

#[test]
fn clusters_are_limited() {
    let mut fleet = Fleet::new("h");
    declare(&mut fleet, 0..50_000).unwrap();
    assert!(declare(&mut fleet, 50_000..50_001).unwrap_err().contains("at most 50000 clusters"));
    assert_eq!(fleet.clusters().len(), 50_000);
}

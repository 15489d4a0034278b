//! Tests the limit on clusters.

use std::collections::BTreeSet;

use super::*;

fn declare(fleet: &mut Fleet, numbers: std::ops::Range<usize>) -> Result<(), String> {
    let declared = numbers.map(|number| (format!("c{number}"), BTreeMap::new())).collect();
    let command = Command::Declare { source: "main".into(), declared, undeclared: BTreeSet::new() };
    apply(fleet, command).map(drop).map_err(|refused| refused.to_string())
}

#[test]
fn limit_on_clusters_rises_with_the_fleet_level() {
    let mut fleet = Fleet::at_level("h", 8);
    declare(&mut fleet, 0..20_000).unwrap();
    assert!(declare(&mut fleet, 20_000..20_001).unwrap_err().contains("20000 clusters until all its replicas"));
    apply(&mut fleet, Command::Level(9)).unwrap();
    declare(&mut fleet, 20_000..50_000).unwrap();
    assert!(declare(&mut fleet, 50_000..50_001).unwrap_err().contains("at most 50000 clusters"));
    assert_eq!(fleet.clusters().len(), 50_000);
}

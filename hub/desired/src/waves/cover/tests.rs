//! The stability and the limits of the choice.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::waves::{assign_groups, lint_policy};

fn policy(cover: &str) -> RolloutPolicySpec {
    serde_json::from_str(&format!(r#"{{"waves": [{{"take": 1, "cover": {cover}}}, {{}}]}}"#)).unwrap()
}

fn labels(number: u32) -> Labels {
    let hardware = if number % 10 == 9 { "arm" } else { "x86" };
    let mut labels = Labels::from([("hardware".into(), hardware.into()), ("id".into(), number.to_string())]);
    labels.extend((!number.is_multiple_of(3)).then(|| ("cloud".into(), (number % 3).to_string())));
    labels
}

fn canaries(size: u32, cover: &str, deferred: &[u32]) -> RoaringBitmap {
    let all = Vec::from_iter((0..size).map(labels));
    let candidate = |(number, labels)| Candidate { number, name: "", labels, is_deferred: deferred.contains(&number) };
    assign_groups(&policy(cover), &Vec::from_iter((0..).zip(&all).map(candidate))).pop_first().unwrap().1
}

#[test]
fn a_new_store_replaces_no_canary() {
    let chosen = |size| canaries(size, r#"["hardware", "cloud"]"#, &[]);
    for size in 10..120 {
        let before = chosen(size);
        let after = chosen(size + 1);
        assert_eq!(before, after);
        assert_eq!(BTreeSet::from_iter(after.iter().map(|number| number % 3)).len(), 3, "no label is a kind too");
    }
}

#[test]
fn only_a_cluster_of_the_same_kind_stands_in() {
    let with_arm = |deferred: &[u32]| {
        Vec::from_iter(canaries(30, r#"["hardware"]"#, deferred).iter().filter(|number| number % 10 == 9))
    };
    assert_eq!(with_arm(&[9, 19]), [29]);
    assert_eq!(with_arm(&[19, 29]), [9]);
    assert!(with_arm(&[9, 19, 29]).is_empty());
}

#[test]
fn lint_names_the_limit_and_an_unknown_label() {
    assert_eq!(canaries(30, r#"["id"]"#, &[]).len(), 21);
    let all = Vec::from_iter((0..30).map(labels));
    let clusters =
        (0..).zip(&all).map(|(number, labels)| Candidate { number, name: &labels["id"], labels, is_deferred: false });
    let notes = lint_policy(&policy(r#"["id", "hardwear"]"#), &Vec::from_iter(clusters), |_| &[]);
    assert!(notes[0].1.contains("hardwear, which none of the clusters has"), "{notes:?}");
    assert!(notes[1].1.contains("and 4 more, because cover adds at most 20 clusters"), "{notes:?}");
}

//! Checks the rules against sample objects. `tests/health` has one YAML file per project, in which each document
//! starts with a comment giving the expected health and a description. The `.out` file beside it has the expected
//! messages.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::fs;
use std::path::{Path, PathBuf};

use proto_model::{Health, HealthCheck, object};
use serde_json::Value as Json;

use super::super::{Assessment, Checks, assess, depth, gets_status};
use super::*;
use crate::object::live::Depth;

struct Case {
    /// The expected health.
    expected: String,
    name: String,
    object: Json,
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/health")
}

/// The cases in each file.
fn cases() -> Vec<(PathBuf, Vec<Case>)> {
    let mut paths: Vec<PathBuf> = fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "yaml"));
    paths.sort();
    paths.into_iter().map(|path| (path.clone(), read(&path))).collect()
}

fn read(path: &Path) -> Vec<Case> {
    let text = fs::read_to_string(path).unwrap();
    let documents = text.split("\n---\n").filter(|document| !document.trim().is_empty());
    documents
        .map(|document| {
            let heading = document.trim_start().lines().next().unwrap_or_default();
            let Some((expected_health, name)) = heading.strip_prefix("# ").and_then(|heading| heading.split_once(": "))
            else {
                panic!("{}: a document must begin with `# Health: description`, not {heading:?}", path.display());
            };
            let object = serde_saphyr::from_str(document).unwrap_or_else(|error| panic!("{heading}: {error}"));
            Case { expected: expected_health.into(), name: name.into(), object }
        })
        .collect()
}

/// Compares text with a golden file. `UPDATE=1` rewrites the file.
#[track_caller]
fn expect(path: &Path, found: &str) {
    if std::env::var_os("UPDATE").is_some() {
        fs::write(path, found).unwrap();
    }
    let expected = fs::read_to_string(path).unwrap_or_default();
    assert_eq!(found, expected, "{} differs; run with UPDATE=1 to rewrite it", path.display());
}

#[test]
fn sample_objects_have_the_expected_health() {
    let mut mismatches = String::new();
    let mut reasons = Vec::new();
    for (path, cases) in cases() {
        let mut found = String::new();
        for case in &cases {
            let identity = object::identity(&case.object).unwrap();
            let assessment = assess(&identity.kind, &case.object, &Checks::default());
            let routine = if assessment.is_routine { " (routine)" } else { "" };
            let line = format!("{}{routine}: {}\n  {identity}: {}\n", assessment.health, case.name, assessment.message);
            if assessment.health.to_string() != case.expected {
                mismatches.push_str(&format!("expected {} for {line}", case.expected));
            }
            assert_eq!(assessment.health == Health::Healthy, assessment.message.is_empty(), "{line}");
            found.push_str(&line);
        }
        reasons.push((path.with_extension("out"), found));
    }
    assert!(mismatches.is_empty(), "{mismatches}");
    reasons.iter().for_each(|(path, found)| expect(path, found));
}

#[test]
fn every_rule_has_an_object_that_is_healthy_and_one_that_is_not() {
    let all: Vec<(GroupKind, String)> = cases()
        .into_iter()
        .flat_map(|(_, cases)| cases)
        .map(|case| (object::identity(&case.object).unwrap().kind, case.expected))
        .collect();
    let mut missing = String::new();
    for row in table::LIBRARY.iter().flat_map(|family| family.rows) {
        let is_in_row = |kind: &GroupKind| {
            kind.group == row.group && (row.kinds == table::ANY || row.kinds.contains(&kind.kind.as_str()))
        };
        let has = |healthy: bool| {
            all.iter().any(|(kind, expected_health)| is_in_row(kind) && (expected_health == "Healthy") == healthy)
        };
        let has_no_status = matches!(row.health, KindHealth::NoStatus);
        if !has(true) || !(has_no_status || has(false)) {
            missing.push_str(&format!("{}\n", markdown::kinds(row)));
        }
    }
    assert!(missing.is_empty(), "no case for\n{missing}");
}

#[test]
fn custom_check_overrides_the_library() {
    let check = |api_version: &str, kind: &str| {
        let healthy = "object.metadata.name == 'other'".to_owned();
        let (title, api_version, kind) = ("HealthCheck main/c".into(), api_version.to_owned(), kind.to_owned());
        HealthCheck { title, api_version, kind, healthy, ..HealthCheck::default() }
    };
    let all = [check("cert-manager.io/v1", "Certificate"), check("monitoring.coreos.com/v1", "ServiceMonitor")];
    let checks = Checks::of(&all);
    for definition in &all {
        let object = serde_json::json!({
            "apiVersion": definition.api_version, "kind": definition.kind, "metadata": {"name": "x"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let kind = object::identity(&object).unwrap().kind;
        assert_eq!(assess(&kind, &object, &Checks::default()), Assessment::healthy());
        let found = assess(&kind, &object, &checks);
        let unmet = "HealthCheck main/c: waiting until `object.metadata.name == 'other'`";
        assert_eq!((found.health, found.message.as_str()), (Health::Progressing, unmet));
    }
}

#[test]
fn kinds_without_status_are_watched_by_metadata_and_not_awaited() {
    let kind = |group: &str, kind: &str| GroupKind { group: group.into(), kind: kind.into() };
    let monitor = kind("monitoring.coreos.com", "ServiceMonitor");
    assert_eq!((depth(&monitor), gets_status(&monitor)), (Depth::Metadata, false));
    let certificate = kind("cert-manager.io", "Certificate");
    assert_eq!((depth(&certificate), gets_status(&certificate)), (Depth::Whole, true));
    for (kind, lacks_status) in
        [(monitor, false), (certificate, true), (kind("networking.istio.io", "VirtualService"), false)]
    {
        let found = assess(&kind, &serde_json::json!({"metadata": {"name": "x"}}), &Checks::default());
        assert_eq!(found, Assessment { lacks_status, ..Assessment::healthy() }, "{kind}");
    }
}

#[test]
fn no_row_is_hidden_by_an_earlier_one() {
    let rows = || table::LIBRARY.iter().flat_map(|family| family.rows);
    for (at, row) in rows().enumerate() {
        for kind in row.kinds {
            let hides = rows()
                .take(at)
                .any(|other| other.group == row.group && (other.kinds.contains(kind) || other.kinds == table::ANY));
            assert!(!hides, "{kind}.{} is hidden by an earlier row", row.group);
        }
    }
}

#[test]
fn health_reference_matches_the_rules() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/health.md");
    let text = fs::read_to_string(&path).unwrap();
    let (start, end) = ("<!-- tables: made by the tests of spoke-core -->\n", "<!-- end of tables -->");
    let (before, rest) = text.split_once(start).unwrap();
    let (_, after) = rest.split_once(end).unwrap();
    expect(&path, &format!("{before}{start}\n{}\n{end}{after}", markdown::page()));
}

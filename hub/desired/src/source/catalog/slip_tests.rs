//! A slip in a declaration never widens a permission or opens a gate.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::*;
use crate::source::tree::{File, Mode, Snapshot};

/// Each declaration is a kind, a name and the fields of its spec.
fn read(declarations: &[(&str, &str, &str)], last: Option<&Parsed>) -> Parsed {
    let documents = declarations.iter().map(|(kind, name, spec)| {
        format!("{{apiVersion: {API_VERSION}, kind: {kind}, metadata: {{name: {name}}}, spec: {{{spec}}}}}\n")
    });
    let text = documents.collect::<Vec<_>>().join("---\n");
    let file = |path: &str| {
        (path.to_owned(), File { id: path.into(), mode: Mode::Regular, bytes: Some(text.as_bytes().into()) })
    };
    let snapshot = Snapshot {
        files: ["drover.yaml", "apps/shop/a.yaml", "apps/old/a.yaml"].map(file).into(),
        ..Snapshot::default()
    };
    parse(&snapshot, "main", last.map(|last| &last.catalog), &mut Cache::default())
}

#[track_caller]
fn assert_says(parsed: &Parsed, part: &str) {
    assert!(parsed.defects.iter().any(|defect| defect.to_string().contains(part)), "{part}: {:?}", parsed.defects);
}

fn freeze(fields: &str, last: Option<&Parsed>) -> Parsed {
    read(&[("Freeze", "sale", &format!("selector: {{}}, reason: sale, {fields}"))], last)
}

fn application_findings(specs: &[(&str, &str)]) -> Vec<String> {
    let specs =
        Vec::from_iter(specs.iter().map(|(name, spec)| (*name, format!("targets: [{{selector: {{}}}}], {spec}"))));
    let bundles = specs.iter().map(|(name, spec)| ("Bundle", *name, spec.as_str()));
    let policies = ["default", "fast"].map(|name| ("RolloutPolicy", name, "waves: [{}]"));
    let parsed = read(&Vec::from_iter(bundles.chain(policies)), None);
    let errors = parsed.defects.into_iter().filter(|defect| !defect.note);
    errors.chain(parsed.catalog.lint_applications()).map(|defect| defect.message).collect()
}

#[test]
fn lint_suggests_an_application_once_for_linked_bundles_with_one_policy() {
    let needs_db = "dependsOn: [{bundle: db}]";
    let found = application_findings(&[("api", needs_db), ("db", ""), ("mail", ""), ("web", needs_db)]);
    assert!(matches!(&found[..], [note] if note.starts_with("bundles api, db, web are linked")), "{found:?}");
    for db in ["rollout: fast", "application: data"] {
        assert_eq!(application_findings(&[("db", db), ("web", needs_db)]), [""; 0]);
    }
}

#[test]
fn the_bundles_of_an_application_start_together() {
    let (first, later) = ("application: shop", "application: shop, rollout: fast, promotedFrom: db");
    assert_eq!(application_findings(&[("db", first), ("db-prod", later), ("web", first)]), [""; 0]);
    let found = application_findings(&[("db", first), ("web", "application: shop, rollout: fast")]);
    assert!(found.concat().starts_with("main/web and main/db are both in the application shop"), "{found:?}");
    assert!(application_findings(&[("db", "application: My Shop")]).concat().contains("lower-case"));
}

#[test]
fn a_soak_that_was_stored_as_zero_is_not_unset() {
    let stored = r#"{"waves":[{"selector":{},"maxConcurrent":"100%","soak":"0s","approval":"none"}]}"#;
    let policy: RolloutPolicySpec = serde_json::from_str(stored).unwrap();
    assert_eq!(policy, RolloutPolicySpec::single_wave());
    assert!(serde_json::to_string(&policy).unwrap().contains(r#""soak":"0s""#));
    let declared = read(&[("RolloutPolicy", "default", "waves: [{}]")], None).catalog;
    assert_eq!(Catalog::decode(&declared.encode()).unwrap().policies["main/default"].spec.waves[0].soak, None);
}

#[test]
fn blank_key_keeps_the_last_valid_version() {
    let with = |namespaces: &str, account: &str, last| {
        let source = format!("url: 'https://git.example.com/a', may: {{namespaces: {namespaces}}}");
        let bundle = format!("targets: [{{selector: {{}}}}], serviceAccount: {account}");
        read(&[("Source", "team", &source), ("Bundle", "web", &bundle)], last)
    };
    let valid = with("[shop]", "shop/deployer", None);
    let blank = with("", "", Some(&valid));
    assert_says(&blank, "defect: may.namespaces has no value");
    assert_eq!(blank.catalog.sources["team"].spec.may.namespaces, Some(vec!["shop".into()]));
    assert!(blank.catalog.held.contains_key("main/web") && blank.catalog.bundles == valid.catalog.bundles);
}

#[test]
fn blank_key_widens_no_patch() {
    let with = |fields: &str| read(&[("Bundle", "web", &format!("targets: [{{selector: {{}}}}], {fields}"))], None);
    let patches = |target: &str| format!("patches: [{{target: {{{target}}}, patch: '$patch: delete'}}]");
    assert_says(&with(&patches("kind: ConfigMap, name: ")), "defect: patches.target.name has no value");
    let overridden = format!("overrides: [{{selector: {{}}, {}}}]", patches("name: debug, kind: "));
    assert_says(&with(&overridden), "defect: overrides.patches.target.kind has no value");
    assert_eq!(with(&patches("group: , kind: ConfigMap")).defects, []);
}

#[test]
fn failed_earlier_start_begins_a_freeze() {
    let valid = freeze("from: 2027-01-01T00:00:00Z, until: 2027-01-05T00:00:00Z", None);
    let moved = freeze("from: 2026-12-29 00:00, until: 2027-01-05T00:00:00Z", Some(&valid));
    assert_eq!(moved.catalog.freezes["sale"].spec.bounds(), (None, valid.catalog.freezes["sale"].spec.bounds().1));
    let later = freeze("from: 2027-01-02T00:00:00Z, until: 2027-01-05T00:00:00Z, resaon: a", Some(&valid));
    assert_eq!(later.catalog.freezes, valid.catalog.freezes);
}

#[test]
fn new_freeze_with_a_defect_holds_its_clusters() {
    for (fields, message) in [
        ("until: 2027-01-05", "not a time with a UTC offset"),
        ("until: 2027-11-31T00:00:00Z", "day that does not exist"),
        ("from: 2027-11-26T24:00:00Z", "after 23:59"),
        ("from: 2027-12-20T00:00:00Z, until: 2027-01-05T00:00:00Z", "later than from"),
        ("recurring: [{schedule: '0 16 * * 5', duration: 90}]", "needs a unit"),
        ("recurring: [{schedule: friday, duration: 9h}]", "friday"),
        ("untill: 2027-01-05T00:00:00Z", "unknown field"),
    ] {
        let parsed = freeze(fields, None);
        assert_says(&parsed, message);
        let spec = &parsed.catalog.freezes["sale"].spec;
        assert!(spec.bounds() == (None, None) && spec.recurring.is_empty() && spec.errors().is_empty(), "{spec:?}");
        assert!(read(&[], Some(&parsed)).catalog.freezes.is_empty());
    }
    let later = freeze("from: 2027-11-26T00:00:00Z, until: soon", None);
    assert!(matches!(later.catalog.freezes["sale"].spec.bounds(), (Some(_), None)));
}

#[test]
fn failed_extension_does_not_let_a_freeze_end() {
    let valid = freeze("until: 2027-01-05T00:00:00Z", None);
    assert_eq!(freeze("until: 2027-01-09", Some(&valid)).catalog.freezes["sale"].spec.until, None);
    assert_eq!(freeze("until: 2027-01-01T00:00:00Z, form: now", Some(&valid)).catalog.freezes, valid.catalog.freezes);
}

#[test]
fn limit_is_blamed_on_the_new_declaration() {
    let names: Vec<String> =
        (0..limits::FREEZES_MAX).map(|number| format!("old-{number}")).chain(["added".into()]).collect();
    let all: Vec<_> = names.iter().map(|name| ("Freeze", name.as_str(), "selector: {}, reason: sale")).collect();
    assert_says(&read(&all, Some(&read(&all[..limits::FREEZES_MAX], None))), "Freeze added exceeds");
}

#[test]
fn default_policy_that_was_never_valid_holds_its_bundles() {
    let parsed = read(
        &[("RolloutPolicy", "default", "waves: [{soak: long}]"), ("Bundle", "web", "targets: [{selector: {}}]")],
        None,
    );
    assert!(parsed.catalog.held.contains_key("main/web"));
}

#[test]
fn folder_pattern_that_matches_nothing_is_named() {
    let with = |patterns: &str| {
        read(&[("Bundle", "apps", &format!("targets: [{{selector: {{}}}}], folders: {{{patterns}}}"))], None)
    };
    for pattern in ["apps/old/**", "apps/old/*", "old", "apps\\old", "apps/Old", "apps"] {
        assert_says(&with(&format!("include: ['apps/*'], exclude: ['{pattern}']")), "matches no included folder");
    }
    assert_says(&with("include: [apps/shop, aps/old]"), "note: \"aps/old\" in folders.include");
    assert_says(&with("include: ['apps/*', '!apps/old']"), "defect: pattern");
    assert_eq!(with("include: ['apps/*'], exclude: [apps/old, 'apps/o*']").defects, []);
}

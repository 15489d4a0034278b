//! Tests the parts of the catalog that the golden cases do not cover, such as the cache and serialization.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use super::*;
use crate::source::tree::{File, Mode, Snapshot};

fn snapshot(files: &[(&str, &str, Option<&str>)]) -> Snapshot {
    let files = files.iter().map(|(path, id, text)| {
        let bytes = text.map(|text| Arc::from(text.as_bytes()));
        ((*path).to_owned(), File { id: (*id).to_owned(), mode: Mode::Regular, bytes })
    });
    Snapshot { commit: "c".into(), files: files.collect(), ..Snapshot::default() }
}

const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c1}\n\
                       spec: {variables: {a: 1.10, b: yes please, c: true}}\n";

#[test]
fn reuses_cached_files() {
    let mut cache = Cache::default();
    let first = parse(&snapshot(&[("drover.yaml", "1", Some(CLUSTER))]), "main", None, &mut cache);
    assert_eq!(first.defects, []);
    // The same blob id, without its content.
    let again = parse(&snapshot(&[("a/drover.yaml", "1", None)]), "main", None, &mut cache);
    assert_eq!(again.defects, []);
    assert_eq!(again.catalog.clusters["c1"].file, "a/drover.yaml");
    // Entries that the last snapshot did not use are evicted.
    let _ = parse(&snapshot(&[]), "main", None, &mut cache);
    let removed = parse(&snapshot(&[("drover.yaml", "1", None)]), "main", None, &mut cache);
    assert_eq!(removed.defects.len(), 1);
}

#[test]
fn round_trip_preserves_scalar_spelling() {
    let parsed = parse(&snapshot(&[("drover.yaml", "1", Some(CLUSTER))]), "main", None, &mut Cache::default());
    let back = Catalog::decode(&parsed.catalog.encode()).unwrap();
    assert_eq!(back, parsed.catalog);
    let value = |name: &str| back.clusters["c1"].spec.variables[name].0.clone();
    assert_eq!(value("a"), proto_model::Value::Number("1.10".into()));
    assert_eq!(value("b"), proto_model::Value::Text("yes please".into()));
    assert_eq!(value("c"), proto_model::Value::Bool(true));
}

#[test]
fn rejects_oversized_alias_expansion() {
    let text = "x".repeat(1_000);
    let many = vec!["*a"; 2_000].join(", ");
    let bomb = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\n\
         spec: {{render: {{helm: {{values: {{one: &a {text}, all: [{many}]}}}}}}, targets: [{{selector: {{}}}}]}}\n---\n{CLUSTER}"
    );
    let parsed = parse(&snapshot(&[("drover.yaml", "1", Some(&bomb))]), "main", None, &mut Cache::default());
    assert_eq!(parsed.defects.len(), 1, "{:?}", parsed.defects);
    let defect = &parsed.defects[0];
    assert!(defect.line == 1 && defect.message.contains("after expanding YAML aliases"), "{defect:?}");
    assert!(parsed.catalog.clusters.contains_key("c1"), "the file's other declaration is still read");
    assert!(parsed.catalog.encode().len() < 10_000);
}

#[test]
fn ignores_files_with_other_names() {
    let files = [("xdrover.yaml", "1", Some(CLUSTER)), ("xdrover.yml", "1", Some(CLUSTER))];
    assert_eq!(parse(&snapshot(&files), "main", None, &mut Cache::default()), Parsed::default());
}

#[test]
fn resolves_directories_within_the_source() {
    assert_eq!(directory("a/b/drover.yaml", "."), Some("a/b".into()));
    assert_eq!(directory("a/b/drover.yaml", "../c/./d/"), Some("a/c/d".into()));
    assert_eq!(directory("drover.yaml", "."), Some(String::new()));
    assert_eq!(directory("a/drover.yaml", "../.."), None);
    assert_eq!(directory("a/drover.yaml", "/etc"), None);
}

#[test]
fn unreadable_file_holds_its_bundles() {
    let bundle = |name: &str| {
        format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec: {{targets: []}}\n---\n"
        )
    };
    let good = format!("{}{}{CLUSTER}", bundle("a"), bundle("b"));
    let first = parse(&snapshot(&[("drover.yaml", "1", Some(&good))]), "main", None, &mut Cache::default());
    assert_eq!(first.defects, []);
    // Invalid YAML, a document that is not a declaration, and a file without content.
    for (broken, file, line) in [
        (Some(format!("{good}oops: [\n")), "drover.yaml:15: ", 15),
        (Some(format!("oops: 1\n---\n{CLUSTER}")), "drover.yaml:1: ", 1),
        (None, "drover.yaml: ", 0),
    ] {
        let files = snapshot(&[("drover.yaml", "2", broken.as_deref())]);
        let after = parse(&files, "main", Some(&first.catalog), &mut Cache::default());
        let named: Vec<_> = after.defects.iter().map(|item| (item.bundle.as_deref(), item.line)).collect();
        assert_eq!(named, [(Some("main/a"), line), (Some("main/b"), line)]);
        assert!(after.catalog.held["main/a"].starts_with(file), "{}", after.catalog.held["main/a"]);
        assert_eq!(after.catalog.bundles, first.catalog.bundles);
        assert_eq!(after.catalog.clusters["c1"].spec, first.catalog.clusters["c1"].spec);
    }
}

#[test]
fn team_may_query_only_listed_prometheus_servers() {
    let may = r#"{"namespaces": [], "declare": ["Bundle", "RolloutPolicy"],
        "prometheus": [{"url": "https://metrics.example/", "credentials": "team", "tenant": "a"}]}"#;
    let may: May = serde_json::from_str(may).unwrap();
    for (server, is_allowed) in [
        ("url: 'https://metrics.example', credentials: team, tenant: a, interval: 5s", true),
        ("url: 'https://other.example', credentials: team, tenant: a", false),
        ("url: 'https://metrics.example', credentials: root, tenant: a", false),
        ("url: 'https://metrics.example', credentials: team, tenant: b", false),
    ] {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {{name: default}}\n\
             spec: {{prometheus: {{{server}}}}}\n---\n\
             apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\nspec: {{targets: [{{selector: {{}}}}]}}"
        );
        let files = snapshot(&[("drover.yaml", "1", Some(&text))]);
        let parsed = parse_within(&files, "team", Some(&may), None, &mut Cache::default());
        assert_eq!(parsed.catalog.held.is_empty(), is_allowed, "{server}: {:?}", parsed.defects);
        assert!(parsed.defects.iter().all(|defect| defect.line == 4 && defect.message.contains("may.prometheus")));
    }
}

#[test]
fn only_the_root_source_watches_all_bundles() {
    let may: May = serde_json::from_str(r#"{"namespaces": [], "declare": ["Bundle", "RolloutPolicy"]}"#).unwrap();
    for (watch, may, defects) in [("all", None, 0), ("dependents", Some(&may), 0), ("all", Some(&may), 1)] {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {{name: default}}\nspec: {{watch: {watch}}}\n---\n\
             apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\nspec: {{targets: [{{selector: {{}}}}]}}"
        );
        let parsed =
            parse_within(&snapshot(&[("drover.yaml", "1", Some(&text))]), "team", may, None, &mut Cache::default());
        assert_eq!(parsed.defects.len(), defects, "{:?}", parsed.defects);
        assert!(parsed.defects.iter().all(|defect| defect.message.contains("only the root source can watch")));
    }
}

#[test]
fn a_policy_that_has_become_invalid_holds_only_its_bundles() {
    let declare = |kind: &str, name: &str, spec: &str| {
        format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
    };
    let bundles = declare("Bundle", "web", "path: web, targets: [{selector: {}}], rollout: slow")
        + &declare("Bundle", "db", "path: db, targets: [{selector: {}}]");
    let parse_with = |default: &str, slow: &str, last: Option<&Catalog>| {
        let (default, slow) = (declare("RolloutPolicy", "default", default), declare("RolloutPolicy", "slow", slow));
        let files = [("drover.yaml", &bundles), ("default.drover.yaml", &default), ("slow.drover.yaml", &slow)];
        let files = snapshot(&files.map(|(path, text)| (path, path, Some(text.as_str()))));
        parse(&files, "main", last, &mut Cache::default()).catalog
    };
    let valid = "waves: [{name: all}]";
    let last = parse_with(valid, valid, None);
    assert!(last.held.is_empty());
    for invalid in ["waves: [{name: all, aproval: required}]", "waves: [{name: all"] {
        assert_eq!(Vec::from_iter(parse_with(valid, invalid, Some(&last)).held.keys()), ["main/web"], "{invalid}");
        assert_eq!(Vec::from_iter(parse_with(invalid, valid, Some(&last)).held.keys()), ["main/db"], "{invalid}");
    }
}

#[test]
fn only_the_root_source_grants_enrollment() {
    let files = |grant: &str| {
        let text = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: mgmt}}\nspec: {{mayEnroll: [{grant}]}}"
        );
        snapshot(&[("drover.yaml", "1", Some(&text))])
    };
    let valid = files("{names: [shop-*], labels: {tier: store}, allowedLabels: {region: [eu]}}");
    let root = parse(&valid, "main", None, &mut Cache::default());
    assert!(
        root.defects.is_empty() && root.catalog.clusters.values().any(|one| !one.spec.may_enroll.is_empty()),
        "{:?}",
        root.defects
    );
    let team = parse_within(&valid, "team", Some(&May::default()), None, &mut Cache::default());
    assert!(!team.defects.is_empty() && team.catalog.clusters.is_empty());
    for (grant, part) in [
        ("{names: []}", "names is empty"),
        ("{names: [Shop]}", "lower-case"),
        ("{names: [a], namespaces: ['[']}", "namespaces: "),
        ("{names: [a], labels: {x: a}, allowedLabels: {x: [b]}}", "in both"),
        ("{names: [a], labels: {drover.dev/enrolled-by: b}}", "the hub sets"),
    ] {
        let parsed = parse(&files(grant), "main", None, &mut Cache::default());
        assert!(parsed.defects.iter().any(|defect| defect.message.contains(part)), "{grant}: {:?}", parsed.defects);
        assert!(parsed.catalog.clusters.values().all(|one| one.spec.may_enroll.is_empty()));
    }
}

#[test]
fn preflight_is_stored_only_if_set() {
    let catalog = |spec: &str| {
        let text = format!("apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: web}}\nspec: {spec}");
        let parsed = parse(&snapshot(&[("drover.yaml", "1", Some(&text))]), "main", None, &mut Cache::default());
        assert!(parsed.catalog.held.is_empty(), "{:?}", parsed.defects);
        parsed.catalog
    };
    let plain = catalog("{}");
    assert!(!String::from_utf8(plain.encode()).unwrap().contains("preflight"));
    for set in ["{preflight: false}", "{preflight: true}"].map(catalog) {
        assert_eq!(Catalog::decode(&set.encode()).unwrap(), set);
    }
}

#[test]
fn promotion_needs_a_known_upstream_and_no_cycle() {
    let parsed = |links: &[(&str, &str)]| {
        let header = "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\n";
        let mut text = format!("{header}metadata: {{name: dev}}\nspec: {{}}\n");
        for (name, from) in links {
            text += &format!("{header}metadata: {{name: {name}}}\nspec: {{promotedFrom: {from}}}\n");
        }
        parse(&snapshot(&[("drover.yaml", "1", Some(&text))]), "main", None, &mut Cache::default())
    };
    let names = ["dev", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
    let chain: Vec<(&str, &str)> = names.windows(2).map(|pair| (pair[1], pair[0])).collect();
    let valid = parsed(&chain[..9]).catalog;
    assert_eq!((valid.stages().len(), valid.held.len()), (10, 0));
    for (links, message) in [
        (vec![("j", "test")], "unknown bundle \"main/test\""),
        (vec![("j", "team/dev")], "same source"),
        (vec![("j", "j")], "cycle: main/j → main/j;"),
        (vec![("j", "a"), ("a", "j")], "cycle: main/j → main/a → main/j;"),
        (chain, "at most 10 stages"),
    ] {
        let held = parsed(&links).catalog.held;
        assert!(held["main/j"].contains(message), "{held:?}");
    }
}

#[test]
fn applications_must_not_wait_for_each_other() {
    let held = |specs: [&str; 3]| {
        let header = "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\n";
        let bundles = ["a", "b", "c"].into_iter().zip(specs);
        let text = String::from_iter(
            bundles.map(|(name, spec)| format!("{header}metadata: {{name: {name}}}\nspec: {{{spec}}}\n")),
        );
        parse(&snapshot(&[("drover.yaml", "1", Some(&text))]), "main", None, &mut Cache::default()).catalog.held
    };
    let (a, c) = ("application: base", "application: base, dependsOn: [{bundle: b}]");
    assert!(held([a, "application: base, dependsOn: [{bundle: a}]", c]).is_empty());
    assert!(held(["", "dependsOn: [{bundle: a}]", c]).is_empty());

    let cyclic = held([a, "dependsOn: [{bundle: a}]", c]);
    assert!(cyclic["main/a"].contains("cycle: application base → main/b → application base;"), "{cyclic:?}");
    assert_eq!(cyclic.len(), 3);

    let at_site = held([a, "application: base, dependsOn: [{bundle: a, sameLabel: site}]", ""]);
    assert!(at_site["main/b"].contains("give main/a another `application`"), "{at_site:?}");
}

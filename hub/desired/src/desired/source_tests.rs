//! Tests the permissions of additional sources, and the limits on the size of a source.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use proto_model::Digest;

use super::{SharedDeclarations, source_recipes};
use crate::limits;
use crate::source::catalog::spec::May;
use crate::source::catalog::{API_VERSION, Cache, Catalog, DurationSpec, Parsed, parse, parse_within};
use crate::source::tree::{File, Mode, Snapshot};

fn snapshot(files: &[(&str, &str)]) -> Snapshot {
    let files = files.iter().map(|(path, text)| {
        let id = Digest::of(text.as_bytes()).to_string();
        ((*path).to_owned(), File { id, mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) })
    });
    Snapshot { commit: "c".into(), files: files.collect(), ..Snapshot::default() }
}

fn document(kind: &str, name: &str, spec: &str) -> String {
    format!("apiVersion: {API_VERSION}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n---\n")
}

fn may(text: &str) -> May {
    serde_json::from_str(text).unwrap()
}

fn parse_team(text: &str, may: &May, last: Option<&Catalog>) -> Parsed {
    parse_within(&snapshot(&[("drover.yaml", text)]), "team", Some(may), last, &mut Cache::default())
}

fn messages(parsed: &Parsed) -> Vec<String> {
    parsed.defects.iter().map(ToString::to_string).collect()
}

#[test]
fn playbooks_need_permission() {
    let text = document("Bundle", "tills", "{render: {ansible: {playbook: site.yml}}}");
    let refused = parse_team(&text, &May::default(), None);
    assert!(refused.catalog.bundles.is_empty());
    assert!(messages(&refused)[0].contains("this source may not run playbooks; set may.ansible"));
    let allowed = parse_team(&text, &may(r#"{"ansible": true}"#), None);
    assert!(allowed.defects.is_empty() && allowed.catalog.bundles.contains_key("team/tills"));
    let revoked = parse_team(&text, &May::default(), Some(&allowed.catalog));
    assert!(revoked.catalog.held.contains_key("team/tills"));
}

#[test]
fn required_service_account_is_the_default_and_the_only_choice() {
    for (required, spec, expected) in [
        ("deployer", "{namespace: team-a}", Ok("team-a")),
        ("deployer", "{namespace: team-a, serviceAccount: team-a/deployer}", Ok("team-a")),
        ("tenants/deployer", "{}", Ok("tenants")),
        ("tenants/deployer", "{serviceAccount: tenants/deployer}", Ok("tenants")),
        ("deployer", "{}", Err("set the bundle's namespace")),
        ("deployer", "{namespace: team-a, serviceAccount: admin}", Err("remove the bundle's serviceAccount")),
        (
            "tenants/deployer",
            "{namespace: team-a, serviceAccount: deployer}",
            Err("as service account tenants/deployer"),
        ),
    ] {
        let limit = May { service_account: Some(required.into()), ..may(r#"{"namespaces": ["team-*"]}"#) };
        let catalog = parse_team(&document("Bundle", "web", spec), &limit, None).catalog;
        let recipes = source_recipes(&catalog, &snapshot(&[]), "1.33".into()).recipes;
        match expected {
            Ok(namespace) => {
                let account = recipes["team/web"].settings.service_account.clone().unwrap();
                assert_eq!((&*account.namespace, &*account.name), (namespace, "deployer"), "{spec}");
            }
            Err(message) => assert!(recipes.is_empty() && catalog.held["team/web"].contains(message), "{spec}"),
        }
    }
}

#[test]
fn source_declares_only_permitted_kinds() {
    let all = [
        document("Bundle", "web", "{rollout: slow}"),
        document("RolloutPolicy", "slow", "{}"),
        document("VariableSet", "mine", "{variables: {a: 1}}"),
        document("Cluster", "c", "{}"),
        document("Source", "more", "{url: \"https://h/x\"}"),
    ]
    .concat();
    let declaring = |kinds: &str| may(&format!(r#"{{"namespaces": [], "declare": [{kinds}]}}"#));
    let parsed = parse_team(&all, &declaring(r#""Bundle", "RolloutPolicy""#), None);
    assert_eq!(parsed.catalog.bundles.keys().collect::<Vec<_>>(), ["team/web"]);
    assert_eq!(parsed.catalog.policies.keys().collect::<Vec<_>>(), ["team/slow"]);
    assert!(parsed.catalog.clusters.is_empty() && parsed.catalog.variable_sets.is_empty());
    assert!(parsed.catalog.sources.is_empty(), "only the root source declares sources");
    let found = messages(&parsed);
    assert_eq!(found.len(), 3, "{found:?}");
    assert!(found[0].starts_with("drover.yaml:11: defect: this source may not declare a VariableSet"), "{found:?}");
    assert!(
        found[1].starts_with("drover.yaml:16: defect: a Cluster can only be declared in the root source"),
        "{found:?}"
    );
    assert!(
        found[2].starts_with("drover.yaml:21: defect: a Source can only be declared in the root source"),
        "{found:?}"
    );

    let more = parse_team(&all, &declaring(r#""Bundle", "RolloutPolicy", "VariableSet""#), None);
    assert_eq!(more.catalog.variable_sets.len(), 1);
    // A kind that is no longer permitted loses its last valid version, even if its file is unreadable.
    for text in [&*all, "oops: ["] {
        let less = parse_team(text, &declaring(r#""Bundle""#), Some(&more.catalog));
        assert!(less.catalog.variable_sets.is_empty() && less.catalog.policies.is_empty(), "{text}");
    }
    // Bundles are the exception: they are held unchanged.
    let none = parse_team(&all, &may(r#"{"declare": []}"#), Some(&more.catalog));
    assert!(none.catalog.held["team/web"].contains("may not declare a Bundle"), "{:?}", none.catalog.held);
    assert!(none.catalog.bundles.contains_key("team/web"));
    assert_eq!(none.defects.iter().filter(|defect| defect.bundle.as_deref() == Some("team/web")).count(), 1);
}

#[test]
fn source_without_namespaces_stays_declared_and_its_bundles_are_held() {
    let root = snapshot(&[("drover.yaml", &document("Source", "team", "{url: \"https://h/x\"}"))]);
    let root = parse(&root, "main", None, &mut Cache::default());
    assert!(messages(&root)[0].contains("defect: Source team has no may.namespaces"), "{:?}", root.defects);

    let text = document("Bundle", "web", "{namespace: shop}");
    let mut stored = parse_team(&text, &may(r#"{"namespaces": ["shop"]}"#), None).catalog;
    stored.may = Some(may(r#"{"declare": ["Bundle", "RolloutPolicy"]}"#));
    let stored = Catalog::decode(&stored.encode()).unwrap();
    for last in [Some(&stored), None] {
        let catalog = parse_team(&text, &root.catalog.sources["team"].spec.may, last).catalog;
        assert!(catalog.held["team/web"].contains("add `may: {namespaces: [shop]}`"), "{:?}", catalog.held);
        assert_eq!(catalog.bundles.contains_key("team/web"), last.is_some());
    }
}

#[test]
fn source_uses_the_default_policy_of_the_root_unless_it_may_declare_its_own() {
    let root = document("RolloutPolicy", "default", "{waves: [{name: gated, approval: required}]}")
        + &document("RolloutPolicy", "fast", "{waves: [{name: all}]}");
    let root = parse(&snapshot(&[("drover.yaml", &root)]), "main", None, &mut Cache::default()).catalog;
    let own = |name: &str| document("RolloutPolicy", name, "{waves: [{name: own}]}");
    let (closed, open) =
        (may(r#"{"namespaces": []}"#), may(r#"{"namespaces": [], "declare": ["Bundle", "RolloutPolicy"]}"#));
    for (may, spec, policy, expected) in [
        (&closed, "{}", String::new(), Ok("gated")),
        (&closed, "{rollout: default}", String::new(), Ok("gated")),
        (&closed, "{}", own("default"), Err("`may: {declare: [Bundle, RolloutPolicy]}`")),
        (&closed, "{rollout: mine}", own("mine"), Err("`may: {declare: [Bundle, RolloutPolicy]}`")),
        (&closed, "{rollout: fast}", String::new(), Err("`may: {rollouts: [default, fast]}`")),
        (&open, "{}", own("default"), Ok("own")),
    ] {
        let team = parse_team(&(document("Bundle", "web", spec) + &policy), may, None).catalog;
        match expected {
            Ok(wave) => {
                let policy = SharedDeclarations::of([&root, &team]).policy(&team, &team.bundles["team/web"]).unwrap();
                assert!(team.held.is_empty() && policy.waves[0].name.as_deref() == Some(wave), "{spec}: {policy:?}");
            }
            Err(line) => assert!(team.held["team/web"].contains(line), "{spec}: {:?}", team.held),
        }
        let without_default = Catalog::default();
        assert_eq!(
            SharedDeclarations::of([&without_default, &team]).default_policy(),
            None,
            "no team sets it for others"
        );
    }
}

#[test]
fn invalid_policy_of_the_root_holds_the_bundles_of_a_source() {
    let root = |approval: &str, last: Option<&Catalog>| {
        let text = document("RolloutPolicy", "default", &format!("{{waves: [{{name: all, approval: {approval}}}]}}"));
        parse(&snapshot(&[("drover.yaml", &text)]), "main", last, &mut Cache::default()).catalog
    };
    for limit in [r#"{"namespaces": []}"#, r#"{"namespaces": [], "rollouts": ["default"]}"#] {
        let team = parse_team(&document("Bundle", "web", "{}"), &may(limit), None).catalog;
        let policy = |root: Catalog| SharedDeclarations::of([&root, &team]).policy(&team, &team.bundles["team/web"]);
        assert!(policy(root("none", None)).is_ok());
        assert!(policy(root("requird", None)).is_err() && policy(root("requird", Some(&root("none", None)))).is_err());
    }
}

#[test]
fn bundle_stays_within_source_permissions() {
    let limit = may(r#"{"namespaces": ["team-*"]}"#);
    let text = document("Bundle", "a", "{namespace: team-a}")
        + &document("Bundle", "b", "{namespace: kube-system}")
        + &document("Bundle", "c", "{replaces: [main/web]}")
        + &document("Bundle", "d", "{serviceAccount: kube-system/admin}")
        + &document("Bundle", "e", "{serviceAccount: team-a/deployer}");
    let parsed = parse_team(&text, &limit, None);
    assert!(!parsed.catalog.held.contains_key("team/a"));
    assert!(
        parsed.catalog.held["team/b"].starts_with("drover.yaml:9: namespace kube-system is not allowed"),
        "{parsed:?}"
    );
    assert!(parsed.catalog.held.contains_key("team/c"), "must not replace a bundle of another source");
    let held = &parsed.catalog.held["team/d"];
    assert!(held.contains("namespace kube-system is not allowed"), "must not impersonate a foreign account: {held}");
    let recipes = source_recipes(&parsed.catalog, &snapshot(&[]), "1.33".into()).recipes;
    assert_eq!(recipes.keys().collect::<Vec<_>>(), ["team/a", "team/e"]);
}

#[test]
fn source_uses_only_permitted_chart_credentials() {
    let chart = |credentials: &str| {
        let helm = format!("{{oci: \"oci://r/charts\", chart: web, version: 1.0.0{credentials}}}");
        document("Bundle", "web", &format!("{{render: {{helm: {helm}}}}}"))
    };
    let may = |text: &str| May { namespaces: Some(Vec::new()), ..may(text) };
    let hold_reason =
        |text: &str, limit: &str| parse_team(text, &may(limit), None).catalog.held.get("team/web").cloned();
    assert_eq!(hold_reason(&chart(""), "{}"), None);
    assert_eq!(hold_reason(&chart(", credentials: charts"), r#"{"credentials": ["charts"]}"#), None);
    for limit in ["{}", r#"{"credentials": ["other"]}"#] {
        let held = hold_reason(&chart(", credentials: charts"), limit).unwrap();
        assert!(held.starts_with("drover.yaml:4: this source may not use credentials charts"), "{held}");
        assert!(held.contains("may.credentials"), "{held}");
    }
    // Credentials that are no longer permitted are not used for the last valid version either.
    let before = parse_team(&chart(", credentials: charts"), &may(r#"{"credentials": ["charts"]}"#), None);
    let after = parse_team(&chart(", credentials: charts"), &may("{}"), Some(&before.catalog));
    assert!(source_recipes(&after.catalog, &snapshot(&[]), "1.33".into()).recipes.is_empty());
}

#[test]
fn invalid_source_keeps_last_valid_version() {
    let root = |text: &str, last: Option<&Catalog>| {
        parse(&snapshot(&[("drover.yaml", text)]), "main", last, &mut Cache::default())
    };
    let good = root(
        &document("Source", "team", "{url: \"https://h/team.git\", poll: 5m, ref: v1, may: {namespaces: [a]}}"),
        None,
    );
    assert_eq!(messages(&good), <[&str; 0]>::default());
    let spec = &good.catalog.sources["team"].spec;
    assert_eq!((&*spec.reference, spec.poll), ("v1", Some(DurationSpec::minutes(5))));
    assert_eq!(Catalog::decode(&good.catalog.encode()).unwrap(), good.catalog);
    for broken in [document("Source", "team", "{url: \"https://me:hunter2@h/team.git\"}"), "oops: [".to_owned()] {
        let after = root(&broken, Some(&good.catalog));
        assert_eq!(after.catalog.sources["team"].spec, good.catalog.sources["team"].spec);
        assert!(!after.defects.is_empty() && !messages(&after).concat().contains("hunter2"), "{after:?}");
    }
    assert!(root("", Some(&good.catalog)).catalog.sources.is_empty(), "a removed source is dropped");
    let own = root(&document("Source", "main", "{url: \"https://h/x\"}"), None);
    assert!(own.catalog.sources.is_empty() && messages(&own).concat().contains("taken by the root source"), "{own:?}");
}

#[test]
fn reports_each_source_over_the_limit() {
    let mut text = String::new();
    for index in 0..limits::SOURCES_MAX + 2 {
        text += &document("Source", &format!("s{index:03}"), "{url: \"https://h/x\", may: {namespaces: [a]}}");
    }
    let parsed = parse(&snapshot(&[("drover.yaml", &text)]), "main", None, &mut Cache::default());
    assert_eq!(parsed.catalog.sources.len(), limits::SOURCES_MAX);
    assert_eq!(parsed.defects.len(), 2);
    assert!(parsed.defects[0].message.contains(&limits::SOURCES_MAX.to_string()), "{:?}", parsed.defects);
}

/// Each bundle has its own folder with `files` files, and depends on the previous bundle.
fn monorepo(bundles: usize, files: usize) -> Snapshot {
    let mut all = BTreeMap::new();
    let mut put = |path: String, text: &str| {
        let id = Digest::of(text.as_bytes()).to_string();
        all.insert(path, File { id, mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) });
    };
    for index in 0..bundles {
        let mut spec = "{targets: [{selector: {}}]".to_owned();
        if let Some(before) = index.checked_sub(1) {
            let _ = write!(spec, ", dependsOn: [{{bundle: b{before:05}}}]");
        }
        let folder = format!("apps/{:02}/b{index:05}", index % 100);
        put(format!("{folder}/drover.yaml"), &document("Bundle", &format!("b{index:05}"), &(spec + "}")));
        (0..files).for_each(|file| put(format!("{folder}/deep/er/{file}.yaml"), "a: 1"));
    }
    Snapshot { commit: "c".into(), files: all, ..Snapshot::default() }
}

#[test]
fn reports_bundle_over_the_limit() {
    let max = limits::BUNDLES_PER_SOURCE_MAX;
    let snapshot = monorepo(max + 1, 1);
    let parsed = parse(&snapshot, "main", None, &mut Cache::default());
    assert_eq!(parsed.catalog.bundles.len(), max);
    let [defect] = parsed.defects.as_slice() else { panic!("{:?}", parsed.defects) };
    assert_eq!(defect.bundle.as_deref(), Some("main/b10000"));
    assert!(defect.message.contains("limit of 10000") && defect.line == 1, "{defect}");
    assert!(parsed.catalog.held.contains_key("main/b10000"));
}

#[test]
fn parsing_scales_linearly() {
    // Ten times the bundles should take ten times as long, plus a margin for caches. Quadratic work would take
    // a hundred times as long.
    let time = |bundles: usize| {
        let snapshot = monorepo(bundles, 9);
        let mut best = Duration::MAX;
        for _ in 0..2 {
            let start = cpu_time();
            let parsed = parse(&snapshot, "main", None, &mut Cache::default());
            assert_eq!(source_recipes(&parsed.catalog, &snapshot, "1.33".into()).recipes.len(), bundles);
            best = best.min(cpu_time() - start);
        }
        best
    };
    let (small, large) = (time(500), time(5_000));
    assert!(large < 40 * small, "{small:?} for 500 bundles, {large:?} for 5,000");
}

#[test]
fn reports_large_cycle_and_many_unknown_dependencies_quickly() {
    let max = limits::BUNDLES_PER_SOURCE_MAX;
    let all = |on: &dyn Fn(usize) -> String| {
        let documents = (0..max).map(|index| {
            let spec = format!("{{dependsOn: [{{bundle: {}}}]}}", on(index));
            (format!("b{index:05}/drover.yaml"), document("Bundle", &format!("b{index:05}"), &spec))
        });
        let files: Vec<(String, String)> = documents.collect();
        snapshot(&files.iter().map(|(path, text)| (&**path, &**text)).collect::<Vec<_>>())
    };
    let start = cpu_time();
    let cycle = all(&|index| format!("b{:05}", (index + 1) % max));
    let parsed = parse(&cycle, "main", None, &mut Cache::default());
    assert_eq!((parsed.catalog.held.len(), parsed.defects.len()), (max, max));
    assert!(parsed.defects.iter().all(|defect| defect.message.len() < 500), "{}", parsed.defects[0]);
    let misspelled = all(&|index| format!("c{index:05}"));
    let parsed = parse(&misspelled, "main", None, &mut Cache::default());
    assert_eq!((parsed.catalog.held.len(), parsed.defects.len()), (max, max));
    // Linear work takes seconds; quadratic work would take hours.
    assert!(cpu_time() - start < Duration::from_secs(60), "{:?}", cpu_time() - start);
}

#[test]
fn holds_bundles_over_the_scanned_path_limit() {
    let mut files = BTreeMap::new();
    let mut put = |path: String, text: &str| {
        let bytes = Some(Arc::from(text.as_bytes()));
        files.insert(path, File { id: Digest::of(text.as_bytes()).to_string(), mode: Mode::Regular, bytes });
    };
    let documents: String = (0..25).map(|index| document("Bundle", &format!("b{index:02}"), "{}")).collect();
    put("drover.yaml".to_owned(), &documents);
    (0..100_000).for_each(|index| put(format!("{:02}/{index}.yaml", index % 100), "a: 1"));
    let snapshot = Snapshot { commit: "c".into(), files, ..Snapshot::default() };
    let parsed = parse(&snapshot, "main", None, &mut Cache::default());
    let wanted = source_recipes(&parsed.catalog, &snapshot, "1.33".into());
    assert_eq!((wanted.recipes.len(), wanted.held.len()), (20, 5), "{:?}", wanted.defects);
    let defect = &wanted.defects[0];
    assert!(defect.message.contains("2000000") && defect.line > 0 && defect.bundle.is_some(), "{defect}");
}

proptest::proptest! {
    // A source can contain arbitrary bytes. They must never cause a panic.
    #[test]
    fn arbitrary_bytes_do_not_panic(
        noise in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..60),
        at in proptest::prelude::any::<proptest::sample::Index>(),
        cut in 0usize..8,
    ) {
        let mut bytes = document("Bundle", "c1", "{variables: {a: 1.10, b: yes please, c: true}}").into_bytes();
        let at = at.index(bytes.len());
        let end = (at + cut).min(bytes.len());
        bytes.splice(at..end, noise);
        let file = File { id: "1".into(), mode: Mode::Regular, bytes: Some(bytes.into()) };
        let files = [("drover.yaml".to_owned(), file)].into();
        let snapshot = Snapshot { files, ..Snapshot::default() };
        let parsed = parse(&snapshot, "main", None, &mut Cache::default());
        let _ = source_recipes(&parsed.catalog, &snapshot, "1.33".into());
    }
}

/// Of this thread. Unlike elapsed time, it does not grow with the machine's other work.
fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let user_and_system = stat.rsplit(") ").next().unwrap().split(' ').skip(11).take(2);
    Duration::from_millis(10) * user_and_system.map(|ticks| ticks.parse::<u32>().unwrap()).sum::<u32>()
}

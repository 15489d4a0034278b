//! Tests policies that watch charts: declarations, permissions, indexes, versions and markers.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use hub_desired::image_polling::Scheduler;
use hub_desired::image_updates::check;
use hub_desired::source::catalog::spec::May;
use hub_desired::source::catalog::{Cache, Parsed, parse_within};
use hub_desired::source::image::{TagSelection, index};
use hub_desired::source::tree::{File, Mode, Snapshot};
use serde_json::json;

const WEB: &str = "repository: 'https://c.example/', chart: web, semver: 1.x";

fn snapshot(path: &str, text: &str) -> Snapshot {
    let file = File { id: "1".into(), mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) };
    Snapshot { files: [(path.into(), file)].into(), ..Snapshot::default() }
}

fn parse(spec: &str, may: Option<&May>) -> Parsed {
    let text = format!("apiVersion: drover.dev/v1alpha1\nkind: ImagePolicy\nmetadata: {{name: web}}\nspec: {{{spec}}}");
    parse_within(&snapshot("drover.yaml", &text), "team", may, None, &mut Cache::default())
}

#[test]
fn validates_the_url_and_the_rule() {
    for (url, fields, message) in [
        ("https://c.example/projects/a%2Fb/Helm", "chart: web, semver: 1.x", ""),
        ("oci://r.example:5000/charts/", "chart: web, semver: 1.x, pattern: rc", ""),
        ("https://c.example", "semver: 1.x", "set `chart`"),
        ("r.example/charts", "chart: web, semver: 1.x", "https:// or oci://"),
        ("http://c.example", "chart: web, semver: 1.x", "https:// or oci://"),
        ("https://ada:hunter2@c.example", "chart: web, semver: 1.x", "without credentials"),
        ("https://c.example/a/../b", "chart: web, semver: 1.x", "https:// or oci://"),
        ("https://c.example/a/%2e%2e/b", "chart: web, semver: 1.x", "https:// or oci://"),
        ("oci://harbor/charts", "chart: web, semver: 1.x", "full host name"),
        ("oci://r.example", "chart: charts/web, semver: 1.x", "must be a name"),
        ("oci://r.example", "chart: web, tag: latest", "chosen by `semver`"),
        ("oci://r.example", "chart: web, semver: 1.x, plainHttp: true", "with TLS"),
        ("https://c.example", "chart: web, semver: 1.x, cosignKey: a", "only OCI charts"),
    ] {
        let Parsed { catalog, defects } = parse(&format!("repository: '{url}', {fields}"), None);
        let text = format!("{defects:?}");
        assert!(text.contains(message) && !text.contains("hunter2"), "{url} {fields}: {text}");
        assert_eq!(catalog.image_policies.len(), usize::from(message.is_empty()), "{url} {fields}: {text}");
    }
}

#[test]
fn team_needs_a_permission_that_names_the_chart() {
    for (name, is_allowed) in [
        ("https://c.example/web", true),
        ("https://c.example/*", true),
        ("https://c.example/we", false),
        ("https://c.example/web/*", false),
        ("https://*", false),
        ("oci://c.example/*", false),
        ("c.example/*", false),
    ] {
        let may: May = serde_json::from_value(json!({"images": {"repositories": [{"name": name}]}})).unwrap();
        assert_eq!(parse(WEB, Some(&may)).catalog.image_policies.len(), usize::from(is_allowed), "{name}");
        assert!(parse(&format!("{WEB}, credentials: root"), Some(&may)).catalog.image_policies.is_empty());
    }
}

#[test]
fn charts_of_one_repository_share_a_poll() {
    let policy = |name: &str| {
        (name.to_owned(), parse(&WEB.replace("web", name), None).catalog.image_policies["web"].spec.clone())
    };
    let mut scheduler = Scheduler::default();
    scheduler.declare("team", ["web", "db"].map(policy));
    scheduler.observe("team", "commit", true);
    let [poll] = scheduler.start_polls(0).try_into().unwrap();
    assert!(poll.watch.has_index && poll.queries.len() == 2);
    assert!(
        poll.watch.repository.is_named("https://c.example") && !poll.watch.repository.is_named("https://d.example")
    );
}

#[test]
fn index_has_only_the_versions_of_the_chart() {
    let read = |text: &str| index::read(text.as_bytes(), &["web".to_owned()].into()).map(|index| json!(index));
    let yaml = "entries:\n  db: [{version: 8.0.0}]\n  web:\n  - {version: 1.1.0, digest: ab, dependencies: &a [{version: 9.0.0}]}\n  \
                - {dependencies: *a, description: version, icon: , version: 1.0.0}\n  - {digest: cd}\nother: {web: [{version: 7.0.0}]}";
    assert_eq!(read(yaml), Some(json!({"web": {"1.0.0": "", "1.1.0": "ab"}})));
    assert_eq!(read(r#"{"entries":{"web":[{"version":"1.0.0"}]}}"#), Some(json!({"web": {"1.0.0": ""}})));
    assert_eq!(read("entries: {}"), Some(json!({})));
    for invalid in ["", "<html>Sign in</html>", "entries: {web: [{version: 1.0.0}"] {
        assert_eq!(read(invalid), None, "{invalid}");
    }
}

#[test]
fn chooses_the_highest_version_in_the_range() {
    let rule = TagSelection { semver: Some("1.x".into()), ..TagSelection::default() }.compile().unwrap();
    let versions = ["1.9.0", "v1.10.0+up-2.1", "1.11.0-rc.1", "1.12", "1.13.0+a\nb: c", "2.0.0"].map(String::from);
    assert_eq!(rule.newest_version(&versions), Some("v1.10.0+up-2.1"));
    assert!(rule.is_ahead("1.10.0+up2", "1.9.0"));
}

#[test]
fn only_the_version_of_the_watched_chart_can_be_marked() {
    let dependency = |rest: &str| format!("dependencies:\n- name: web\n  repository: https://c.example\n  {rest}\n");
    let lint = |policy: &str, text: &str| {
        let text = text.replace('<', "# {\"$imagepolicy\": \"web").replace('>', "\"}");
        let (marked, problems) = check(&snapshot("Chart.yaml", &text), &parse(policy, None).catalog);
        (marked.len(), problems.iter().map(ToString::to_string).collect::<String>())
    };
    for rest in ["version: 1.0.0 <>", "version: &a 'v1.0.0+b' <:tag>"] {
        assert_eq!(lint(WEB, &dependency(rest)), (1, String::new()), "{rest}");
    }
    for (text, message) in [
        (dependency("version: 1.x <>"), "Chart.yaml:4: the marked version must be exact"),
        (dependency("version: 1.0.0 <:digest>"), "only its version"),
        (dependency("version: 1.0.0\nversion: 1.0.0 <>"), "mark its `version`"),
        (dependency("version: 1.0.0 <>\n]"), "valid YAML"),
        (dependency("version: 1.0.0 <>").replace("c.example", "d.example"), "does not watch"),
        (
            dependency("version: &a 1.0.0 <>\n- {name: db, repository: 'https://c.example', version: *a}"),
            "does not watch",
        ),
    ] {
        let (marked, problems) = lint(WEB, &text);
        assert!(marked == 0 && problems.contains(message), "{text}: {problems}");
    }
    let (_, problems) = lint("repository: c.example/web, semver: 1.x", &dependency("version: 1.0.0 <:tag>"));
    assert!(problems.contains("without its pin"), "{problems}");
}

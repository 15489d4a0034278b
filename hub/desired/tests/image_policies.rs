//! Tests the choice of tags, the validation and permissions of image policies, and the schedule of polls and writes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use hub_desired::image_polling::{Found, PolicyState, Poll, Polled, Scheduler};
use hub_desired::image_updates::{Image, Outcome, PolicyReport};
use hub_desired::source::catalog::spec::{ImagePolicySpec, May};
use hub_desired::source::catalog::{Cache, Catalog, Parsed, parse_within};
use hub_desired::source::image::Repository;
use hub_desired::source::tree::{File, Mode, Snapshot};
use serde_json::json;

fn parse(spec: &str, may: Option<&May>, last: Option<&Catalog>) -> Parsed {
    let text =
        format!("apiVersion: drover.dev/v1alpha1\nkind: ImagePolicy\nmetadata: {{name: web}}\nspec: {{{spec}}}\n");
    let file = File { id: "1".into(), mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) };
    let snapshot = Snapshot { files: [("drover.yaml".into(), file)].into(), ..Snapshot::default() };
    parse_within(&snapshot, "team", may, last, &mut Cache::default())
}

fn spec(fields: &str) -> ImagePolicySpec {
    let parsed = parse(&format!("repository: ghcr.io/acme/web, {fields}"), None, None);
    assert_eq!(parsed.defects, [], "{fields}");
    Catalog::decode(&parsed.catalog.encode()).unwrap().image_policies["web"].spec.clone()
}

fn newest(fields: &str, tags: &str) -> String {
    let tags: Vec<String> = tags.split(' ').map(Into::into).collect();
    spec(fields).selection().compile().unwrap().newest(&tags).unwrap_or("none").to_owned()
}

#[test]
fn semver_ranges_follow_flux() {
    let tags =
        "latest 3 2.9 0.2.1 0.3.0 1.2.3 v1.2.10 1.9.0 1.10.0 1.11.0-rc.2 1.11.0-rc.10 2.0.0 2.1.0-alpine 1.2.3.4";
    for (range, expected) in [
        (">=1.0.0 <2.0.0", "1.10.0"),
        (">= 1.0, < 1.10", "1.9.0"),
        ("1.x", "1.10.0"),
        ("1.2.*", "v1.2.10"),
        ("*", "2.0.0"),
        ("~1.2.3", "v1.2.10"),
        ("^0.2", "0.2.1"),
        ("^v1.2", "1.10.0"),
        ("=1.2.3", "1.2.3"),
        ("<=1.9", "1.9.0"),
        ("1.0 - 1.9.0", "1.9.0"),
        ("0.x || ~1.9", "1.9.0"),
        ("1.x, !=1.10.0", "1.9.0"),
        (">=1.0.0-0 <2.0.0", "1.11.0-rc.10"),
        ("^1.x-0", "1.11.0-rc.10"),
        (">=1.0.0-0", "2.1.0-alpine"),
        (">2.0.0", "none"),
    ] {
        assert_eq!(newest(&format!("semver: '{range}'"), tags), expected, "{range}");
    }
}

#[test]
fn tags_with_two_numbers_get_a_rule_that_follows_them() {
    let tags = "16.8 16.9 16.10 17.1 latest";
    let advice = |fields: &str| {
        spec(fields).selection().compile().unwrap().advice(&Vec::from_iter(tags.split(' ').map(String::from)))
    };
    assert_eq!(newest("semver: 16.x", tags), "none");
    let found = advice("semver: 16.x");
    let fields = found.strip_prefix("a version has three numbers; to follow tags such as 16.10, add ").unwrap();
    assert_eq!(newest(&format!("semver: 16.x, {}", fields.replace(" and ", ", ")), tags), "16.10");
    assert_eq!(advice("semver: 18.x"), "check its rule");
}

#[test]
fn patterns_filter_and_order_tags() {
    let tags = "main-ab-99 main-0f-100 dev-ff-500 main-cd-x 20260101120000000001 20260101120000000002";
    for (fields, expected) in [
        (r"order: numerical, pattern: '^main-[a-f0-9]+-(?P<ts>\d+)$', extract: $ts", "main-0f-100"),
        (r"order: numerical, reverse: true, pattern: '-(\d+)$', extract: '${1}'", "main-ab-99"),
        ("order: numerical", "20260101120000000002"),
        ("order: alphabetical, pattern: '(?i)^MAIN'", "main-cd-x"),
        ("tag: stable", "stable"),
        ("tag: '1.20'", "1.20"),
    ] {
        assert_eq!(newest(fields, tags), expected, "{fields}");
    }
    assert_eq!(newest("semver: 1.x, pattern: '^(.*)-alpine$', extract: $1", "1.9.0 1.2.0-alpine"), "1.2.0-alpine");
    assert_eq!(newest("order: alphabetical", &format!("a z\"z sha256-{}.sig", "0".repeat(64))), "a");
    let rule = spec("semver: 1.x").selection().compile().unwrap();
    assert!(rule.is_ahead("2.0.0", "1.9.0") && !rule.is_ahead("v1.9.0", "1.9.0") && !rule.is_ahead("latest", "1.9.0"));
}

#[test]
fn repositories_have_dockers_defaults() {
    for (written, host, path) in [
        ("nginx", "registry-1.docker.io", "library/nginx"),
        ("index.docker.io/nginx", "registry-1.docker.io", "library/nginx"),
        ("acme/web", "registry-1.docker.io", "acme/web"),
        ("localhost/web", "localhost", "web"),
        ("Registry.Example:5000/a/b__c", "registry.example:5000", "a/b__c"),
        ("[::1]:5000/web", "[::1]:5000", "web"),
    ] {
        let repository: Repository = written.parse().unwrap();
        assert_eq!((repository.api_host(), repository.path()), (host, path));
    }
    for bad in
        ["", "ghcr.io/", "ghcr.io/a/../b", "ghcr.io/Acme/web", "a.io:x/b", "a.io?x/b", "https://a.io/b", "u:p@a.io/b"]
    {
        assert!(bad.parse::<Repository>().is_err(), "{bad}");
    }
}

#[test]
fn invalid_policy_is_reported_and_stops() {
    let last = parse("repository: nginx, semver: 1.x", None, None).catalog;
    for (fields, message) in [
        ("", "chooses no tag"),
        ("semver: 1.x, tag: a", "only one of"),
        ("semver: '>=1.0 stable'", "\"stable\" is not a version"),
        ("semver: '1.x ||'", "empty range"),
        ("semver: 1.x, reverse: true", "only to `order`"),
        ("order: numerical, pattern: '('", "unclosed group"),
        ("order: numerical, pattern: '(?P<ts>.*)', extract: $time", "no group \"time\""),
        ("tag: 'v*'", "is not a tag"),
        ("tag: a, interval: 0s", "between 1s and 24h"),
        ("tag: a, cosignKey: cosign.pub", "public key in PEM"),
        ("tag: a, credentials: ../root", "must name a folder"),
        ("tag: a, git: {pullRequest: true}", "needs its own branch"),
        ("tag: a, git: {branch: 'a..b'}", "not a valid branch"),
        ("tag: a, git: {author: {name: 'a <b>'}}", "without < and >"),
    ] {
        let Parsed { catalog, defects } = parse(&format!("repository: nginx, {fields}"), None, Some(&last));
        assert!(defects.len() == 1 && defects[0].message.contains(message), "{fields}: {defects:?}");
        assert!(catalog.image_policies.is_empty());
    }
}

#[test]
fn tenant_is_limited_to_what_the_root_allows() {
    let repositories = json!([{"name": "ghcr.io/acme/*", "credentials": "acme"}, {"name": "nginx"}]);
    let may = json!({"images": {"repositories": repositories, "branches": ["images/*"], "gitCredentials": ["bot"]}});
    let may: May = serde_json::from_value(may).unwrap();
    for (fields, denied) in [
        ("ghcr.io/acme/a/b, credentials: acme, git: {branch: images/web, credentials: bot, signingKey: bot}", ""),
        ("docker.io/library/nginx", ""),
        ("ghcr.io/acme-other/web", "watch ghcr.io/acme-other/web"),
        ("example.com/ghcr.io/acme/web", "watch example.com"),
        ("nginx, credentials: acme", "use credentials acme"),
        ("nginx, plainHttp: true", "use plain HTTP"),
        ("nginx, git: {branch: main}", "push to branch main"),
        ("nginx, git: {credentials: root}", "use credentials root"),
        ("nginx, git: {signingKey: acme}", "use credentials acme"),
    ] {
        let Parsed { catalog, defects } = parse(&format!("tag: a, repository: {fields}"), Some(&may), None);
        assert_eq!(
            (catalog.image_policies.len(), defects.len()),
            if denied.is_empty() { (1, 0) } else { (0, 1) },
            "{fields}"
        );
        assert!(defects.iter().all(|defect| defect.message.contains(&format!("may not {denied}"))), "{defects:?}");
    }
    assert!(parse("tag: a, repository: nginx", Some(&May::default()), None).catalog.image_policies.is_empty());
}

fn declare(scheduler: &mut Scheduler, source: &str, fields: &str) {
    scheduler.declare(source, [("web".to_owned(), spec(fields))]);
    scheduler.observe(source, "commit", true);
}

fn image(tag: &str) -> Image {
    Image { name: "ghcr.io/acme/web".into(), tag: tag.into(), digest: "sha256:0".into() }
}

fn answer(scheduler: &mut Scheduler, poll: &Poll, found: Found, retry_after_millis: Option<u64>, now: u64) {
    let polled = Polled { found: vec![found; poll.queries.len()], retry_after_millis, at_unix_millis: 1 };
    scheduler.finish_poll(poll, polled, now);
}

/// Runs the one write that is due, and returns its image.
fn write(scheduler: &mut Scheduler, outcome: Outcome, now: u64) -> Option<Image> {
    let [write] = scheduler.start_writes(now).try_into().unwrap();
    assert!(scheduler.start_writes(now + 1_000_000).is_empty(), "one write at a time");
    let image = write.policies[0].1.clone();
    let report = PolicyReport { outcome, current: Vec::new(), problems: Vec::new() };
    scheduler.finish_write(write, [("web".to_owned(), report)].into(), now);
    image
}

#[test]
fn polls_are_shared_and_honour_retry_after() {
    let mut scheduler = Scheduler::default();
    declare(&mut scheduler, "a", "semver: 1.x");
    declare(&mut scheduler, "b", "semver: 2.x, interval: 1m");
    let [poll] = scheduler.start_polls(0).try_into().unwrap();
    assert!(poll.queries.len() == 2 && scheduler.start_polls(500_000).is_empty());
    answer(&mut scheduler, &poll, Found::Image(image("1.0.0")), None, 0);
    assert!(scheduler.start_polls(59_999).is_empty() && scheduler.start_polls(60_000).len() == 1);
    // A webhook during a poll is not lost, but it does not end a pause.
    assert!(scheduler.trigger("a", |_| true) && !scheduler.trigger("c", |_| true));
    answer(&mut scheduler, &poll, Found::Failed("429".into()), Some(2_000), 60_000);
    assert!(scheduler.start_polls(61_999).is_empty() && scheduler.start_polls(62_000).len() == 1);
    answer(&mut scheduler, &poll, Found::Failed("500".into()), None, 62_000);
    assert!(scheduler.start_polls(71_999).is_empty() && scheduler.start_polls(72_000).len() == 1);
    declare(&mut scheduler, "b", "semver: 2.x, credentials: other");
    assert_eq!(scheduler.start_polls(72_000).len(), 1, "other credentials get their own poll");
}

#[test]
fn writes_follow_the_current_policy_and_are_retried() {
    let mut scheduler = Scheduler::default();
    let state = |scheduler: &Scheduler| scheduler.statuses().next().unwrap().state;
    declare(&mut scheduler, "a", "semver: 2.x");
    let [outdated] = scheduler.start_polls(0).try_into().unwrap();
    declare(&mut scheduler, "a", "semver: 1.x");
    answer(&mut scheduler, &outdated, Found::Image(image("2.0.0")), None, 0);
    assert!(scheduler.start_writes(0).is_empty() && state(&scheduler) == PolicyState::Pending);

    let [poll] = scheduler.start_polls(1_000).try_into().unwrap();
    answer(&mut scheduler, &poll, Found::Image(image("1.0.0")), None, 1_000);
    assert_eq!(write(&mut scheduler, Outcome::Failed { message: "denied".into() }, 1_000), Some(image("1.0.0")));
    assert!(scheduler.start_writes(5_999).is_empty() && state(&scheduler) == PolicyState::Error);
    let proposed = Outcome::Proposed { branch: "b".into(), commit: "c".into(), pull_request: Some("url".into()) };
    write(&mut scheduler, proposed, 6_000);
    assert_eq!(state(&scheduler), PolicyState::PullRequestOpen);

    // An unsigned image does not withdraw the open pull request, and is never written.
    answer(&mut scheduler, &poll, Found::Unsigned(image("1.1.0")), None, 7_000);
    assert_eq!(write(&mut scheduler, Outcome::Current, 306_000), Some(image("1.0.0")));
    assert!(scheduler.start_writes(9_000_000).is_empty() && state(&scheduler) == PolicyState::Unsigned);
    scheduler.observe("a", "another commit", true);
    assert_eq!(write(&mut scheduler, Outcome::NoImage, 9_000_000), None);
}

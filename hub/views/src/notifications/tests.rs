//! Tests of declarations, permissions, requests and responses. `scan_tests` has those of the scan.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use hub_core::state::Source;
use hub_core::state::notifications::{QueuedMessage, StatusState};
use hub_desired::http_response::Response;
use hub_desired::source::catalog::spec::{EventType, May, ReceiverSpec, ReceiverType};
use hub_desired::source::catalog::{API_VERSION, Cache, Catalog, Parsed, parse_within};
use hub_desired::source::tree::{File, Mode, Snapshot};
use serde_json::{Value as Json, json};

use super::*;

pub(crate) fn document(kind: &str, name: &str, spec: &str) -> String {
    format!("apiVersion: {API_VERSION}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n---\n")
}

fn parse(documents: &[String], may: Option<&May>, last: Option<&Catalog>) -> Parsed {
    let text = documents.concat();
    let file = File { id: text.clone(), mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) };
    let snapshot = Snapshot { files: [("drover.yaml".to_owned(), file)].into(), ..Snapshot::default() };
    parse_within(&snapshot, if may.is_some() { "team" } else { "main" }, may, last, &mut Cache::default())
}

pub(crate) fn root_subscriptions(documents: &[String]) -> Subscriptions {
    let parsed = parse(documents, None, None);
    assert!(parsed.defects.iter().all(|defect| defect.note), "{:?}", parsed.defects);
    Subscriptions::new("main", &(&parsed.catalog).into(), |_| None)
}

fn chat(name: &str) -> String {
    document("Receiver", name, "{type: slack, credentials: c}")
}

#[test]
fn invalid_declarations_are_defects_that_quote_no_secret() {
    let git = document("Receiver", "git", "{type: gitea, address: 'https://h', credentials: c}");
    for (kind, spec, expected) in [
        ("Receiver", "{type: slack, address: 'https://h/hunter2', credentials: c}", "defect: a Slack URL is a secret"),
        ("Receiver", "{type: teams, address: 'https://h/hunter2', credentials: c}", "this URL is a secret"),
        ("Receiver", "{type: googleChat, address: 'https://h/hunter2', credentials: c}", "this URL is a secret"),
        ("Receiver", "{type: webhook, address: 'https://a:hunter2@h', credentials: c}", "has a user or a query"),
        ("Receiver", "{type: webhook, address: 'https://h?key=hunter2', credentials: c}", "has a user or a query"),
        ("Receiver", "{type: webhook, address: 'ftp://h', credentials: c}", "https://HOST/PATH"),
        ("Receiver", "{type: webhook, credentials: ../c}", "credentials"),
        ("Receiver", "{type: github, credentials: c}", "set address"),
        ("Receiver", "{type: gitea, address: 'https://h', credentials: c, repository: a/../b}", "OWNER/NAME"),
        ("Notification", "{receiver: chta}", "did you mean \"chat\""),
        ("Notification", "{receiver: chat, events: []}", "events is empty"),
        ("Notification", "{receiver: chat, events: [faild]}", "did you mean \"failed\""),
        ("Notification", "{receiver: chat, sources: [team]}", "unknown source"),
        ("Notification", "{receiver: chat, bundles: [main/web]}", "without their source"),
        ("Notification", "{receiver: chat, bundles: [web]}", "note: unknown bundle"),
        ("Notification", "{receiver: chat, maxOffline: 1}", "spec.maxOffline does not apply"),
        ("Notification", "{receiver: git, events: [failed]}", "spec.events does not apply"),
        ("Source", "{url: 'https://h/x', may: {namespaces: [], receivers: [mail]}}", "unknown receiver"),
    ] {
        let found = parse(&[chat("chat"), git.clone(), document(kind, "x", spec)], None, None).defects;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let is_expected = |text: &String| text.starts_with("drover.yaml:14: ") && text.contains(expected);
        assert!(found.len() == 1 && is_expected(&found[0]) && !found[0].contains("hunter2"), "{spec}: {found:?}");
    }
}

#[test]
fn invalid_declarations_keep_their_last_valid_version() {
    let good = parse(&[chat("chat"), document("Notification", "n", "{receiver: chat}")], None, None).catalog;
    assert_eq!(Catalog::decode(&good.encode()).unwrap(), good);
    for broken in [
        vec!["oops: [".to_owned()],
        vec![document("Receiver", "chat", "{}"), document("Notification", "n", "{}")],
        vec![chat("chat"), document("Notification", "n", "{receiver: other}")],
    ] {
        let kept = parse(&broken, None, Some(&good)).catalog;
        assert_eq!((&kept.receivers, &kept.notifications), (&good.receivers, &good.notifications), "{broken:?}");
    }
}

#[test]
fn a_tenant_gets_only_its_own_events_and_allowed_receivers() {
    let may = |names: &[&str]| May { receivers: names.iter().map(|name| (*name).into()).collect(), ..May::default() };
    let documents = [
        document("Notification", "own", "{receiver: team}"),
        document("Notification", "foreign", "{receiver: platform}"),
        document("Notification", "wide", "{receiver: team, sources: ['*']}"),
        chat("mine"),
    ];
    let parsed = parse(&documents, Some(&may(&["team"])), None);
    assert_eq!(parsed.defects.iter().map(|defect| defect.line).collect::<Vec<_>>(), [9, 14, 16]);
    assert!(parsed.catalog.receivers.is_empty() && parsed.catalog.notifications.keys().eq(["own"]));
    assert!(parse(&["oops: [".into()], Some(&may(&[])), Some(&parsed.catalog)).catalog.notifications.is_empty());

    let receivers = |allowed: &str, source: &str| {
        let team = document(
            "Source",
            "team",
            &format!("{{url: 'https://h/x', may: {{namespaces: [], receivers: [{allowed}]}}}}"),
        );
        let all = document("Notification", "all", "{receiver: platform, sources: ['*']}");
        let root = parse(&[chat("team"), chat("platform"), team, all], None, None).catalog;
        let subscriptions = Subscriptions::new("main", &(&root).into(), |_| Some((&parsed.catalog).into()));
        subscriptions.selecting(source, EventType::Failed).map(|spec| spec.receiver.clone()).collect::<Vec<_>>()
    };
    assert_eq!(receivers("team", "team"), ["platform", "team"]);
    assert_eq!(receivers("team", "main"), ["platform"]);
    assert_eq!(receivers("platform", "team"), ["platform"], "revoked before the source was read again");
}

fn build(receiver: Json, url: &str, subject: Subject, text: &str) -> Result<(String, Json), String> {
    let mut fleet = Fleet::new("h");
    fleet.edit_for_test().sources.insert("main".into(), Source { url: url.into(), ..Source::default() });
    let message = Message { source: "main".into(), commit: "c0ffee".into(), subject, text: text.into() };
    let receiver: ReceiverSpec = serde_json::from_value(receiver).unwrap();
    let Request { path, body, .. } =
        request(&fleet, &receiver, &QueuedMessage { number: 1, at_unix_millis: 0, message }, None)?;
    Ok((path, serde_json::from_str(&body).unwrap()))
}

#[test]
fn statuses_follow_each_servers_api() {
    let status = |protocol: &str, address: &str, url: &str| {
        let subject = Subject::Status { state: StatusState::Failure, context: "drover/main/n".into() };
        build(json!({"type": protocol, "address": address, "credentials": "c"}), url, subject, &"é🐛".repeat(200))
    };
    for (protocol, address, url, path) in [
        ("github", "https://h/api/v3", "git@h:acme/fleet.git", "/repos/acme/fleet"),
        ("gitlab", "https://h", "ssh://git@h:22/acme/ops/fleet.git", "/api/v4/projects/acme%2Fops%2Ffleet"),
        ("gitea", "https://h/git/", "https://h/git/acme/fleet/", "/api/v1/repos/acme/fleet"),
        ("gitea", "https://h/git", "git@h:git/fleet", "/api/v1/repos/git/fleet"),
    ] {
        assert_eq!(status(protocol, address, url).unwrap().0, format!("{path}/statuses/c0ffee"));
    }
    for url in ["/srv/acme/fleet", "file:///srv/fleet", "https://h/acme/../x", "https://h/a/b?c"] {
        assert!(status("gitea", "https://h", url).unwrap_err().contains("set repository"), "{url}");
    }
    let github = status("github", "https://h", "https://h/a/b").unwrap().1;
    let description = github["description"].as_str().unwrap();
    assert!(description.chars().count() == 140 && description.chars().all(|c| c.len_utf8() < 4));
    assert_eq!((&github["state"], &github["context"]), (&json!("failure"), &json!("drover/main/n")));
    let gitlab = status("gitlab", "https://h", "https://h/a/b").unwrap().1;
    assert_eq!((&gitlab["state"], &gitlab["name"]), (&json!("failed"), &json!("drover/main/n")));
    assert!(status("slack", "https://h", "https://h/a/b").is_err());
}

#[test]
fn gitlab_status_names_the_branch_or_tag() {
    let subject = Subject::Status { state: StatusState::Pending, context: "drover/main/n".into() };
    let message = Message { source: "main".into(), commit: "c0ffee".into(), subject, text: String::new() };
    let queued = QueuedMessage { number: 1, at_unix_millis: 0, message };
    for (protocol, reference, expected) in [
        ("gitlab", "release/1", Some("release/1")),
        ("gitlab", "refs/heads/main", Some("main")),
        ("gitlab", "refs/tags/v1", Some("v1")),
        ("gitlab", "refs/merge-requests/1/head", None),
        ("gitlab", "HEAD", None),
        ("gitlab", &"a".repeat(40), None),
        ("github", "main", None),
    ] {
        let mut fleet = Fleet::new("h");
        fleet
            .edit_for_test()
            .sources
            .insert("main".into(), Source { reference: reference.into(), ..Source::default() });
        let receiver = serde_json::from_value(json!({"type": protocol, "credentials": "c", "repository": "a/b"}));
        let body: Json =
            serde_json::from_str(&request(&fleet, &receiver.unwrap(), &queued, None).unwrap().body).unwrap();
        assert_eq!(body["ref"].as_str(), expected, "{reference}");
    }
}

#[test]
fn messages_link_to_their_page() {
    let rollout = Subject::Rollout { event: EventType::Failed, bundle: "main/web".into(), number: 1 };
    let status = Subject::Status { state: StatusState::Failure, context: "drover".into() };
    for (protocol, subject, field, expected) in [
        ("webhook", &rollout, "/data/url", "https://d.example/rollouts/main/web"),
        ("slack", &rollout, "/text", "a b\nhttps://d.example/rollouts/main/web"),
        ("googleChat", &Subject::Defects, "/text", "a b\nhttps://d.example/sources"),
        ("teams", &rollout, "/attachments/0/content/actions/0/url", "https://d.example/rollouts/main/web"),
        ("github", &status, "/target_url", "https://d.example/audit?q=c0ffee"),
    ] {
        let (subject, text) = (subject.clone(), "a b".to_owned());
        let message = Message { source: "main".into(), commit: "c0ffee".into(), subject, text };
        let queued = QueuedMessage { number: 1, at_unix_millis: 0, message };
        let receiver = serde_json::from_value(json!({"type": protocol, "credentials": "c", "repository": "a/b"}));
        let sent = request(&Fleet::new("h"), &receiver.unwrap(), &queued, Some("https://d.example")).unwrap();
        let body: Json = serde_json::from_str(&sent.body).unwrap();
        assert!(body.pointer(field).and_then(Json::as_str).is_some_and(|text| text.ends_with(expected)), "{body}");
    }
}

#[test]
fn chat_text_cannot_mention_or_link() {
    let text = "<!channel> @here & <https://x|y> image@sha256\u{202e}";
    let (_, body) = build(json!({"type": "slack", "credentials": "c"}), "", Subject::Defects, text).unwrap();
    let escaped = "&lt;!channel&gt; @\u{200b}here &amp; &lt;https://x|y&gt; image@sha256[U+202E]";
    assert!(body["text"].as_str().unwrap().ends_with(escaped) && body["mrkdwn"] == false, "{body}");
}

#[test]
fn only_transient_failures_are_retried() {
    use ReceiverType::{Github, Gitlab, Webhook};
    for (protocol, status, retry_after_secs, body, expected) in [
        (Webhook, 204, None, "", "Delivered"),
        (Webhook, 302, None, "", "Rejected"),
        (Webhook, 400, None, "Cannot transition status", "Rejected"),
        (Webhook, 429, None, "", "Retry"),
        (Webhook, 503, None, "", "Retry"),
        (Gitlab, 400, None, "Cannot transition status via :run from :running", "Delivered"),
        (Gitlab, 409, None, "", "Retry"),
        (Github, 403, None, "", "Rejected"),
        (Github, 403, Some(60), "", "Retry"),
        (Github, 422, None, "", "Rejected"),
    ] {
        let found = verdict(protocol, &Response { status, retry_after_secs, body: body.into() });
        assert!(format!("{found:?}").starts_with(expected), "{status}: {found:?}");
    }
    assert_eq!([1, 2, 3, u32::MAX].map(|failures| retry_delay_secs(failures, None)), [1, 2, 4, 300]);
    assert_eq!([0, 90, u64::MAX].map(|asked| retry_delay_secs(2, Some(asked))), [2, 90, 3_600]);
    let message =
        Message { source: String::new(), commit: String::new(), subject: Subject::Defects, text: String::new() };
    let queued = QueuedMessage { number: 1, at_unix_millis: 5, message };
    assert_eq!([0, 86_400_005, 86_400_006].map(|now| is_expired(&queued, now)), [false, false, true]);
}

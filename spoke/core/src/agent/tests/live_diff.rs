//! Tests live diffs between the cluster and the bound manifests, and the spoke's diff policy.

use proto_model::delta::{ToHub, ToSpoke};
use proto_model::live_diff::{BundleDiff, Change, FieldDiff};
use proto_model::object_list::ObjectQuery;
use proto_model::query::{Answer, Query, Question};
use proto_model::{Settings, limits};

use super::fake::{World, config, failure, permit};
use crate::agent::{DiffPolicy, Event};
use crate::port::Reason;

impl World {
    fn request_diff(&mut self, id: u64, bundle: &str) -> Option<Result<BundleDiff, String>> {
        self.hub(ToSpoke::Query { id, query: Query { bundle: bundle.into(), question: Question::Diff } });
        self.diff_response(id)
    }

    fn diff_response(&self, id: u64) -> Option<Result<BundleDiff, String>> {
        let mut responses = self.sent.iter().filter_map(|message| match message {
            ToHub::Answer { id: sent, result: Ok(Answer::Diff(diff)) } if *sent == id => Some(Ok(diff.clone())),
            ToHub::Answer { id: sent, result: Err(reason) } if *sent == id => Some(Err(reason.clone())),
            _ => None,
        });
        let first = responses.next();
        assert!(responses.next().is_none(), "expected one response per request");
        first
    }
}

fn describe_diff(diff: &BundleDiff) -> Vec<String> {
    let describe = |change: &Change| match change {
        Change::Missing => "missing".to_owned(),
        Change::Unwanted => "unwanted".to_owned(),
        Change::Unknown(reason) => format!("unknown: {reason}"),
        Change::Fields { fields, more } => {
            let fields: Vec<String> = fields
                .iter()
                .map(|FieldDiff { pointer, live, bound }| {
                    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| "nothing".into());
                    format!("{pointer} {} -> {}", text(live), text(bound))
                })
                .collect();
            format!("{} and {more} more", fields.join(", "))
        }
    };
    diff.objects.iter().map(|one| format!("{}: {}", one.object, describe(&one.change))).collect()
}

#[test]
fn diff_is_empty_after_apply() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    world.log();
    let diff = world.request_diff(7, "main/web").unwrap().unwrap();
    assert_eq!((describe_diff(&diff), diff.unchanged, diff.skipped, diff.generation), (Vec::new(), 2, 0, 1));
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("apply") || line.starts_with("store")), "{log:?}");
}

#[test]
fn tolerated_edits_are_no_difference() {
    let mut world = World::new();
    let ignore = vec![proto_model::variant::Ignore { name: Some("a".into()), drift_only: true, ..Default::default() }];
    world.assign("main/web", Settings { ignore, ..Settings::default() }, &[config("a", "1"), config("b", "1")]);
    for name in ["a", "b"] {
        world.object_mut(name).manifest["data"]["value"] = "theirs".into();
    }
    let diff = world.request_diff(7, "main/web").unwrap().unwrap();
    assert_eq!(Vec::from_iter(diff.objects.iter().map(|one| one.object.name.as_str())), ["b"]);
}

#[test]
fn reports_differences_per_object() {
    let mut world = World::new();
    let all = [config("a", "1"), config("b", "1"), config("c", "1"), config("d", "1")];
    world.assign("main/web", Settings::default(), &all);
    // The permit allows no deletions, and drift is not corrected while requests fail.
    world.assign_with("main/web", Settings::default(), &all[..3], permit(0));
    world.object_mut("a").manifest["data"]["value"] = "theirs".into();
    let identity = world.find("b");
    world.objects.remove(&identity);
    world.failures.insert("dry-run ConfigMap shop/c".into(), failure(Reason::Forbidden, "may not patch"));
    let diff = world.request_diff(1, "main/web").unwrap().unwrap();
    assert_eq!(
        describe_diff(&diff),
        [
            "ConfigMap shop/d: unwanted",
            "ConfigMap shop/a: /data/value \"theirs\" -> \"1\" and 0 more",
            "ConfigMap shop/b: missing",
            "ConfigMap shop/c: unknown: may not patch",
        ]
    );
}

#[test]
fn explains_why_a_diff_is_unavailable() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1")]);
    assert_eq!(
        world.request_diff(1, "main/other").unwrap().unwrap_err(),
        "the spoke has not received an assignment for bundle main/other yet"
    );
    world.agent.set_diff_policy(DiffPolicy::None);
    assert!(world.request_diff(2, "main/web").unwrap().unwrap_err().contains("--ask none"));
    world.restart();
    world.connect();
    world.agent.set_diff_policy(DiffPolicy::Diff);
    assert!(world.request_diff(3, "main/web").unwrap().is_ok());
}

#[test]
fn diff_ends_on_timeout_and_on_disconnect() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    world.is_held = true;
    assert_eq!(world.request_diff(1, "main/web"), None);
    assert!(world.request_diff(2, "main/web").unwrap().unwrap_err().contains("another diff"));
    world.advance(limits::LIVE_DIFF_MILLIS_MAX);
    let diff = world.diff_response(1).unwrap().unwrap();
    assert_eq!((diff.unchanged, diff.skipped), (0, 2));
    assert_eq!(world.request_diff(3, "main/web"), None);
    world.step(Event::Disconnected);
    world.connect();
    world.release();
    assert_eq!(world.diff_response(3), None, "the request ended with its session");
    assert_eq!(world.request_diff(4, "main/web").unwrap().unwrap().unchanged, 2);
}

#[test]
fn other_queries_are_answered_during_a_diff_even_if_unknown() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    world.is_held = true;
    assert_eq!(world.request_diff(1, "main/web"), None);
    world.hub(ToSpoke::UnknownQuery { id: 2 });
    assert!(world.diff_response(2).unwrap().unwrap_err().contains("upgrade the spoke"));
    let question = Question::Objects(ObjectQuery { after: None, limit: 1 });
    world.hub(ToSpoke::Query { id: 3, query: Query { bundle: "main/web".into(), question } });
    let page = world.sent.iter().find_map(|message| match message {
        ToHub::Answer { id: 3, result: Ok(Answer::Objects(page)) } => Some((page.objects.len(), page.total)),
        _ => None,
    });
    assert_eq!(page, Some((1, 2)));
    world.release();
    assert_eq!(world.diff_response(1).unwrap().unwrap().unchanged, 2);
}

#[test]
fn missing_object_would_be_created_only_if_the_server_accepts_it() {
    let mut world = World::new();
    let settings = Settings { namespace: Some("shop".into()), ..Settings::default() };
    world.assign("main/web", settings, &[config("a", "1"), config("b", "1"), config("c", "1")]);
    for name in ["a", "b", "c"] {
        let identity = world.find(name);
        world.objects.remove(&identity);
    }
    world.failures.insert("dry-run ConfigMap shop/b".into(), failure(Reason::Invalid, "denied by a policy"));
    world.failures.insert("dry-run ConfigMap shop/c".into(), failure(Reason::NoSuchNamespace, "no namespace"));
    let diff = world.request_diff(1, "main/web").unwrap().unwrap();
    let rejected = "ConfigMap shop/b: unknown: it is missing, and a dry-run of its creation failed: denied by a policy";
    assert_eq!(describe_diff(&diff), ["ConfigMap shop/a: missing", rejected, "ConfigMap shop/c: missing"]);
    assert!(world.objects.keys().all(|identity| identity.name != "a"), "a diff creates nothing");
}

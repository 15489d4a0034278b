//! Tests how the spoke computes and sends live fields.

use std::sync::Arc;

use proto_model::delta::{ToHub, ToSpoke};
use proto_model::live_fields::{FieldDefinition, FieldRequest, ObjectPattern, Reading};
use proto_model::variant::Drift;
use proto_model::{Settings, decrypted};
use serde_json::{Value as Json, json};

use super::fake::{World, config, failure, manifest};
use crate::agent::{DiffPolicy, Event};
use crate::port::{Depth, Observation, Reason};

fn world_with(manifests: &[Json]) -> World {
    let mut world = World::new();
    world.assign(
        "main/web",
        Settings { namespace: Some("shop".into()), drift: Drift::Report, ..Settings::default() },
        manifests,
    );
    world.advance(60_000);
    world.log();
    world
}

fn widget() -> Json {
    manifest("example.com/v1", "Widget", "w")
}

/// Each field is a kind and an expression.
fn request(world: &mut World, fields: &[(&str, &str)]) {
    let fields = fields.iter().map(|(kind, value)| FieldDefinition::new("f", ObjectPattern::named(kind, "*"), value));
    world.hub(ToSpoke::FieldRequest(FieldRequest { bundle: "main/web".into(), fields: Arc::new(fields.collect()) }));
}

/// The messages until the rate limit has passed, each with its values or reasons.
fn sent(world: &mut World) -> Vec<String> {
    world.advance(6_000);
    let text = |one: &Reading| one.value.as_ref().map_or_else(|error| error.reason.to_string(), ToString::to_string);
    let reports =
        world.sent.drain(..).filter_map(|one| if let ToHub::Fields(report) = one { Some(report) } else { None });
    reports.map(|report| report.readings.iter().map(text).collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn a_request_only_reads_and_watches() {
    let mut world = world_with(&[config("a", "1")]);
    request(&mut world, &[("ConfigMap", "size(object.data)")]);
    assert_eq!(sent(&mut world), ["1"]);
    let log = world.log();
    assert!(
        log.iter().all(|line| ["get ", "watch", "send Fields"].iter().any(|start| line.starts_with(start))),
        "{log:?}"
    );
    assert_eq!(world.watched.values().collect::<Vec<_>>(), [&Depth::Whole]);
    world.touch("a");
    world.advance(3_600_000);
    assert_eq!(world.log(), [""; 0]);
    request(&mut world, &[]);
    assert_eq!(world.watched.values().collect::<Vec<_>>(), [&Depth::Metadata]);
}

#[test]
fn changes_are_merged_and_sent_only_on_a_stream_that_asked() {
    let mut world = World::new();
    let fields = [("Widget", "object.status.n")];
    request(&mut world, &fields);
    world.assign("main/web", Settings { namespace: Some("shop".into()), ..Settings::default() }, &[widget()]);
    assert_eq!(sent(&mut world).last().unwrap(), "Expression");
    (1..=50).for_each(|n| world.set_status("w", json!({"n": n})));
    assert_eq!(sent(&mut world), ["1", "50"]);
    world.step(Event::Disconnected);
    world.set_status("w", json!({"n": 51}));
    world.connect();
    assert_eq!(sent(&mut world), [""; 0]);
    request(&mut world, &fields);
    assert!(matches!(&world.sent[..], [ToHub::Fields(report)] if report.readings[0].age_millis == 6_000));
    assert_eq!(sent(&mut world), ["51"]);
}

#[test]
fn a_field_without_a_current_value_says_why() {
    let mut world = world_with(&[widget(), config("a", "1"), config("b", "2")]);
    let field = ("Widget", "object.status.v");
    world.set_status("w", json!({"v": 1.5}));
    request(&mut world, &[field, ("ConfigMap", "1"), ("Service", "1")]);
    assert_eq!(sent(&mut world), ["1.5 SeveralObjects NoObject"]);
    request(&mut world, &[field]);
    assert_eq!(sent(&mut world), ["1.5"]);
    for (value, expected) in [(json!([1]), "Expression"), (json!("x".repeat(257)), "TooLong"), (json!(true), "true")] {
        world.set_status("w", json!({"v": value}));
        assert_eq!(sent(&mut world), [expected]);
    }
    let kind = world.watched.keys().find(|kind| kind.kind.kind == "Widget").unwrap().clone();
    world
        .step(Event::Observed(Observation::Lost { kind: kind.clone(), failure: failure(Reason::Unreachable, "down") }));
    assert_eq!(sent(&mut world), ["Unreadable"]);
    world.list(vec![kind]).into_iter().for_each(|event| world.step(event));
    assert_eq!(sent(&mut world), ["true"]);
    world.is_held = true;
    world.destroy("w");
    assert_eq!(sent(&mut world), ["Pending"]);
    world.release();
    assert_eq!(sent(&mut world), ["NoObject"]);
    world.agent.set_diff_policy(DiffPolicy::None);
    request(&mut world, &[field]);
    assert_eq!(sent(&mut world), ["Disabled"]);
}

#[test]
fn secrets_and_their_copies_are_never_read() {
    let mut marked = widget();
    marked["metadata"]["annotations"] = json!({decrypted::ANNOTATION: r#"["/spec/login/password", "/spec/pin"]"#});
    marked["spec"] = json!({"login": {"user": "ann", "password": "hunter2hunter2"}, "pin": 4711});
    let mut world = world_with(&[marked, manifest("v1", "Secret", "s")]);
    world.set_status("w", json!({"url": "pg://ann:hunter2hunter2@db", "code": 4711, "ready": 3}));
    let refused = [
        "object.spec.login.password",
        "object.spec.login['password'].startsWith('h')",
        "size(object.spec.login['pass' + 'word'])",
        "[object.spec].map(s, s.pin)[0] > 5",
        "object.status.url",
        "object.status.code",
    ];
    let mut fields = vec![("Widget", "object.spec.login.user"), ("Widget", "object.status.ready"), ("Secret", "1")];
    fields.extend(refused.map(|value| ("Widget", value)));
    request(&mut world, &fields);
    assert_eq!(sent(&mut world), [format!("ann 3{}", " Secret".repeat(7))]);
    assert!(world.watched.iter().any(|(kind, depth)| kind.kind.kind == "Secret" && *depth == Depth::Metadata));
    // The status still has the previous password.
    world.object_mut("w").manifest["spec"]["login"]["password"] = "another-one".into();
    world.touch("w");
    assert_eq!(sent(&mut world), [""; 0]);
}

//! Tests the note on a field that Git has removed, and that the stored object still has.

use serde_json::{Value as Json, json};

use super::shop::{Shop, deployment, ready};

const POD: &str = "/spec/template/spec";
const APP: &str = "/spec/template/spec/containers/0";

fn with(mut object: Json, parent: &str, fields: Json) -> Json {
    let map = object.pointer_mut(parent).and_then(Json::as_object_mut).unwrap();
    map.extend(fields.as_object().unwrap().clone());
    object
}

fn web(parent: &str, fields: Json) -> Json {
    with(deployment("web", 1), parent, fields)
}

fn inject(object: &mut Json) {
    let pod = json!({"nodeSelector": {"pool": "shared"}, "tolerations": [{"key": "spot"}, {"key": "gpu"}]});
    let app = json!({"env": [{"name": "PROXY", "value": "on"}], "resources": {"limits": {"cpu": "500m"}}});
    *object = with(with(object.take(), POD, pod), APP, app);
    object["metadata"]["labels"]["team"] = "shop".into();
    object["spec"]["replicas"] = 2.into();
}

/// The notes after a release from `before` to `after`.
fn notes(before: Json, after: Json, mutate: fn(&mut Json)) -> String {
    let mut shop = Shop::new(&[before]);
    shop.restart().after(10).world.mutate = mutate;
    format!("{:?}", shop.release(&[after]).after(20).status().notes)
}

#[test]
fn field_that_a_webhook_puts_back_gets_a_note() {
    for (parent, fields, pointer) in [
        ("/metadata", json!({"labels": {"team": "shop"}}), "/metadata/labels/team"),
        (POD, json!({"nodeSelector": {"pool": "shared"}}), "/spec/template/spec/nodeSelector/pool"),
        (POD, json!({"tolerations": [{"key": "gpu"}]}), "/spec/template/spec/tolerations/1/key"),
        (APP, json!({"env": [{"name": "PROXY", "value": "on"}]}), "/containers/0/env/0/name"),
        (APP, json!({"resources": {"limits": {"cpu": 2}}}), "/containers/0/resources/limits/cpu"),
        ("/spec", json!({"replicas": 2}), "/spec/replicas"),
    ] {
        let notes = notes(web(parent, fields), deployment("web", 2), inject);
        assert!(notes.contains(&format!("{pointer} (removed in Git)")), "{pointer}: {notes}");
    }
}

#[test]
fn note_stays_until_the_field_is_gone() {
    let mut shop = Shop::new(&[web(POD, json!({"nodeSelector": {"pool": "shared"}}))]);
    shop.world.mutate = inject;
    for version in [2, 3] {
        shop.release(&[deployment("web", version)]).pods("web", &[ready()]).after(20).end_rollout();
        assert!(format!("{:?}", shop.status().notes).contains("removed in Git"));
    }
    shop.world.mutate = |_| {};
    assert_eq!(shop.release(&[deployment("web", 4)]).pods("web", &[ready()]).after(20).status().notes, []);
}

fn set_defaults(object: &mut Json) {
    let app = json!({"imagePullPolicy": "IfNotPresent", "resources": {}, "terminationMessagePolicy": "File"});
    let pod = json!({"securityContext": {}, "dnsPolicy": "ClusterFirst", "terminationGracePeriodSeconds": 30});
    *object = with(with(object.take(), POD, pod), APP, app);
    *object = with(object.take(), "/spec", json!({"replicas": 1, "revisionHistoryLimit": 10}));
}

#[test]
fn defaults_additions_and_fields_of_other_managers_get_no_note() {
    let mut explicit = deployment("web", 1);
    set_defaults(&mut explicit);
    let pod = json!({"securityContext": {"runAsUser": 1}, "terminationGracePeriodSeconds": 60});
    let custom = with(web(POD, pod), "/spec", json!({"replicas": 3}));
    let share: fn(&mut Json) = |object| {
        object["metadata"]["labels"]["team"] = "shop".into();
        let fields = json!({"f:metadata": {"f:labels": {"f:team": {}}}});
        object["metadata"]["managedFields"] =
            json!([{"manager": "labeller", "operation": "Apply", "fieldsV1": fields}]);
    };
    for (before, mutate) in [
        (explicit, set_defaults as fn(&mut Json)),
        (custom, set_defaults),
        (web(APP, json!({"env": [{"name": "DEBUG", "value": "on"}]})), inject),
        (web(POD, json!({"tolerations": [{"key": "arm"}]})), inject),
        (web("/metadata", json!({"labels": {"team": "shop"}})), share),
    ] {
        let notes = notes(before, deployment("web", 2), mutate);
        assert!(!notes.contains("Git's value"), "{notes}");
    }
}

/// A known fault, listed in docs/known-faults.md: both should get a note. The response does not tell a webhook's value
/// from a default.
#[test]
fn known_fault_restored_field_that_may_have_a_default_gets_no_note() {
    let always = web(APP, json!({"imagePullPolicy": "Always"}));
    let restore = |object: &mut Json| *object = with(object.take(), APP, json!({"imagePullPolicy": "Always"}));
    assert!(!notes(always, deployment("web", 2), restore).contains("Git's value"));

    let cache = |spec: Json| json!({"apiVersion": "example.com/v1", "kind": "Cache", "metadata": {"name": "main", "namespace": "shop"}, "spec": spec});
    let restore = |object: &mut Json| object["spec"]["nodeSelector"] = json!({"pool": "shared"});
    let before = cache(json!({"nodeSelector": {"pool": "shared"}}));
    assert!(!notes(before, cache(json!({})), restore).contains("Git's value"));
}

/// A known fault, listed in docs/known-faults.md: it should get a note. Only the spoke's memory has the earlier fields.
#[test]
fn known_fault_restored_field_gets_no_note_after_a_restart_before_the_apply() {
    let mut shop = Shop::new(&[web(POD, json!({"nodeSelector": {"pool": "shared"}}))]);
    shop.world.mutate = inject;
    shop.world.is_held = true;
    shop.release(&[deployment("web", 2)]).world.is_held = false;
    shop.restart().after(20).pods("web", &[ready()]).after(20);
    assert_eq!(shop.world.object_mut("web").manifest["metadata"]["generation"], 2);
    assert_eq!(shop.status().notes, []);
}

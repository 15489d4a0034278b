//! Tests the note on a field that Git has removed, and that the stored object still has.

use serde_json::{Value as Json, json};

use super::fake::{config, failure, manifest};
use super::shop::{Shop, deployment, ready};
use crate::limits;
use crate::port::Reason;

const RECORD: &str = "removed-fields/main/shop";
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
    assert!(!shop.world.records.contains_key(RECORD));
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

#[test]
fn value_other_than_the_default_gets_a_note() {
    let always = || web(APP, json!({"imagePullPolicy": "Always"}));
    let restore = |object: &mut Json| *object = with(object.take(), APP, json!({"imagePullPolicy": "Always"}));
    assert!(notes(always(), deployment("web", 2), restore).contains("/imagePullPolicy (removed in Git)"));
    for image in ["web:latest", "registry.example.com:5000/web"] {
        assert!(!notes(always(), web(APP, json!({"image": image})), restore).contains("Git's value"), "{image}");
    }

    let slow = web(POD, json!({"terminationGracePeriodSeconds": 60}));
    let restore = |object: &mut Json| object["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 60.into();
    assert!(notes(slow, deployment("web", 2), restore).contains("/terminationGracePeriodSeconds (removed in Git)"));
}

#[test]
fn other_spelling_of_a_value_is_no_removal() {
    let range = |cpu: &str| {
        let metadata = json!({"name": "range", "namespace": "shop"});
        json!({"apiVersion": "v1", "kind": "LimitRange", "metadata": metadata, "spec": {"limits": [{"max": {"cpu": cpu}}]}})
    };
    let normalize = |object: &mut Json| object["spec"]["limits"][0]["max"]["cpu"] = "500m".into();
    assert!(!notes(range("500m"), range("0.5"), normalize).contains("Git's value"));
}

fn cache(spec: Json) -> Json {
    json!({"apiVersion": "example.com/v1", "kind": "Cache", "metadata": {"name": "main", "namespace": "shop"}, "spec": spec})
}

/// Git is about to remove every field of a Cache. Its CRD or a webhook will put each one back.
fn shop_with_cache() -> Shop {
    let spec = json!({"pool": "shared", "size": 5, "tls": {"mode": "on"}, "shards": {"a": [{"weight": 2}]}});
    let mut shop = Shop::new(&[cache(spec)]);
    let shard = json!({"items": {"properties": {"weight": {"default": 1}}}});
    let fields = json!({"pool": {}, "size": {"default": 1}, "tls": {"default": {"mode": "off"}}, "shards": {"additionalProperties": shard}});
    let mut crd = manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "caches.example.com");
    crd["spec"] =
        json!({"versions": [{"schema": {"openAPIV3Schema": {"properties": {"spec": {"properties": fields}}}}}]});
    shop.world.put(crd);
    shop.world.mutate =
        |object| object["spec"] = json!({"pool": "shared", "size": 5, "tls": {"mode": "off"}, "shards": {}});
    shop
}

#[test]
fn custom_resource_gets_a_note_for_fields_that_are_not_defaults_of_its_crd() {
    let mut shop = shop_with_cache();
    let notes = format!("{:?}", shop.release(&[cache(json!({}))]).after(20).status().notes);
    assert!(notes.contains("at /spec/pool (removed in Git), /spec/size (removed in Git);"), "{notes}");

    shop.world.mutate = |object| {
        object["spec"] = json!({"size": 1, "tls": {"mode": "off"}, "shards": {"a": [{"weight": 1}]}});
    };
    for spec in [json!({"shards": {"a": [{"weight": 1}]}, "tls": {"mode": "off"}}), json!({})] {
        let notes = format!("{:?}", shop.release(&[cache(spec)]).after(20).status().notes);
        assert!(!notes.contains("Git's value"), "{notes}");
    }
    assert!(!shop.world.records.contains_key(RECORD));
}

#[test]
fn fields_stay_undecided_while_the_crd_cannot_be_read() {
    let mut shop = shop_with_cache();
    shop.world.failures.insert("get CustomResourceDefinition".into(), failure(Reason::Server, "unavailable"));
    assert!(!format!("{:?}", shop.release(&[cache(json!({}))]).after(20).status().notes).contains("Git's value"));
    shop.world.failures.clear();
    let notes = format!("{:?}", shop.release(&[cache(json!({"shards": {}}))]).after(20).status().notes);
    assert!(notes.contains("/spec/pool (removed in Git)"), "{notes}");
}

#[test]
fn removal_outlasts_a_restart_before_the_apply() {
    let mut shop = Shop::new(&[web(POD, json!({"nodeSelector": {"pool": "shared"}}))]);
    shop.world.mutate = inject;
    // No later write succeeds than the one that commits the change.
    shop.world.full = Some("inventory/".into());
    shop.release(&[deployment("web", 2)]).world.full = None;
    assert_eq!(shop.world.object_mut("web").manifest["metadata"]["generation"], 1);
    shop.restart().after(20).pods("web", &[ready()]).after(20).end_rollout();
    assert!(format!("{:?}", shop.status().notes).contains("/nodeSelector/pool (removed in Git)"));

    shop.restart().after(20).release(&[deployment("web", 3)]).after(20);
    assert!(format!("{:?}", shop.status().notes).contains("/nodeSelector/pool (removed in Git)"));
}

#[test]
fn record_is_bounded_and_has_neither_keys_nor_values() {
    let mut large = config("large", "a");
    for number in 0..2 * limits::REMOVED_FIELDS_MAX {
        large["data"][format!("key{number}")] = "hunter2".into();
    }
    let mut shop = Shop::new(&[large]);
    shop.world.full = Some("inventory/".into());
    shop.release(&[config("large", "a")]);
    let record = String::from_utf8(shop.world.records[RECORD].clone()).unwrap();
    assert!(record.len() < 11 * limits::REMOVED_FIELDS_MAX + 200, "{}", record.len());
    assert!(!record.contains("key") && !record.contains("hunter2"));
}

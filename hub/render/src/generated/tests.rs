//! Tests masking and filling, with a function in place of the chart.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_desired::desired::RenderInput;
use proto_model::Object;
use proto_model::generated::{GENERATED, KEEP_DATA};
use serde_json::{Value as Json, json};

use super::*;
use crate::manifest::document::{self, Manifest};
use crate::manifest::validate::CERTIFICATE_REVISION;
use crate::rendered::GeneratedValues;

fn placed(manifests: &[Json]) -> Vec<Manifest> {
    manifests.iter().flat_map(|item| document::read("chart.yaml", item.to_string().as_bytes()).unwrap()).collect()
}

fn template(chart: impl Fn(&str) -> Vec<Json>, random: &str) -> (Vec<Object>, GeneratedValues) {
    let mut first = placed(&chart(random));
    let mut values = GeneratedValues::default();
    mask(&mut first, &placed(&chart("ZZotherZZ")), &mut values).unwrap();
    (first.iter().map(|item| Object::new(&item.node.to_json()).unwrap()).collect(), values)
}

/// The filled objects, and whether Helm had to run for them.
fn release(chart: impl Fn(&str) -> Vec<Json>, random: &str, previous: &[Object]) -> (Vec<Object>, bool) {
    let ((template, values), mut has_run) = (template(chart, random), false);
    let filled = instantiate(&RenderInput::default(), &template, previous, || {
        has_run = true;
        Ok(values)
    });
    (filled.unwrap().objects, has_run)
}

fn secret(name: &str, data: Json) -> Json {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})
}

fn database(host: &str) -> impl Fn(&str) -> Vec<Json> {
    move |password| {
        let mut login = secret("login", json!({"url": format!("postgres://app:{password}@{host}/db")}));
        login["data"] = json!({"password": STANDARD.encode(password)});
        let checksum = proto_model::Digest::of_json(&login).to_string();
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db", "annotations": {"sum": checksum}}});
        vec![login, pod]
    }
}

#[test]
fn keeps_password_when_surrounding_text_changes() {
    for password in ["firstPass1", "a b:c@\"d'e/é"] {
        let (first, _) = release(database("one"), password, &[]);
        assert_eq!(release(database("one"), "secondPass", &first), (first.clone(), false));
        let (second, has_run) = release(database("two"), "secondPass", &first);
        assert!(!has_run);
        assert_eq!(second[0].manifest()["data"]["password"], STANDARD.encode(password));
        assert_eq!(second[0].manifest()["stringData"]["url"], format!("postgres://app:{password}@two/db"));
        assert_ne!(second[1], first[1], "the checksum follows the Secret");
        assert_eq!(template(database("one"), password).0, template(database("one"), "secondPass").0);
    }
}

#[test]
fn stored_annotations_keep_their_format() {
    let annotations = &release(database("one"), "firstPass1", &[]).0[0].manifest()["metadata"]["annotations"];
    assert_eq!(annotations[KEEP_DATA], "password");
    assert_eq!(
        annotations[GENERATED],
        r#"[["37f73d210549","/data/password",0,10],["f3c356aa720d","/stringData/url",15,25]]"#
    );
}

#[test]
fn new_copy_reuses_value_and_new_value_is_generated() {
    let (first, _) = release(|random| vec![secret("a", json!({"password": random}))], "firstPass1", &[]);
    let more = |random: &str| {
        let token: String = random.chars().rev().collect();
        vec![secret("copy", json!({"same": random, "token": token})), secret("a", json!({"password": random}))]
    };
    let (second, _) = release(more, "secondPass", &first);
    assert_eq!(second[0].manifest()["stringData"], json!({"same": "firstPass1", "token": "ssaPdnoces"}));
}

#[test]
fn certificates_are_kept_or_replaced_together() {
    let pem = |body: &str| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
    let chart = |revision: &'static str| {
        move |random: &str| {
            let mut tls = secret("tls", json!({"ca.crt": pem(random), "tls.crt": pem(&random.repeat(2))}));
            tls["metadata"]["annotations"] = json!({CERTIFICATE_REVISION: revision});
            let ca = STANDARD.encode(pem(random));
            vec![tls, json!({"apiVersion": "x/v1", "kind": "Hook", "metadata": {"name": "h"}, "caBundle": ca})]
        }
    };
    let (first, _) = release(chart("1"), "first", &[]);
    assert_eq!(release(chart("1"), "second", &first).0, first);
    let (rotated, _) = release(chart("2"), "second", &first);
    assert_eq!(rotated[0].manifest()["stringData"], json!({"ca.crt": pem("second"), "tls.crt": pem("secondsecond")}));
    assert_eq!(rotated[1].manifest()["caBundle"], STANDARD.encode(pem("second")));
}

#[test]
fn rejects_random_name_except_on_hooks() {
    let named = |name: &str, annotations: &Json| {
        placed(&[json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "annotations": annotations}})])
    };
    let (plain, hook) = (json!({}), json!({"helm.sh/hook": "pre-install"}));
    assert!(
        mask(&mut named("db-abc", &plain), &named("db-xyz", &plain), &mut GeneratedValues::default())
            .unwrap_err()
            .message
            .contains("/metadata/name")
    );
    let mut first = named("db-abc", &hook);
    mask(&mut first, &named("db-xyz", &hook), &mut GeneratedValues::default()).unwrap();
    assert_eq!(first[0].display_name(), "Pod db-run");
}

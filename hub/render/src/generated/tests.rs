//! Tests masking and filling, with a function in place of the chart.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_desired::desired::{RenderInput, VariantMeta};
use proto_model::Object;
use proto_model::generated::{GENERATED, KEEP_DATA};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use serde_json::{Value as Json, json};

use super::*;
use crate::manifest::document::{self, Manifest};
use crate::manifest::validate::CERTIFICATE_REVISION;
use crate::rendered::{GeneratedValues, Rendered};

const DAY_SECS: i64 = 24 * 60 * 60;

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
    release_at(0, chart, random, previous)
}

fn release_at(day: i64, chart: impl Fn(&str) -> Vec<Json>, random: &str, previous: &[Object]) -> (Vec<Object>, bool) {
    let ((objects, generated), input, mut has_run) = (template(chart, random), RenderInput::default(), false);
    let meta = VariantMeta::of(&input.settings, &objects).unwrap();
    let mut template = Rendered { objects, meta, generated, ..Rendered::default() };
    record_certificates(&input, &mut template).unwrap();
    let values = template.generated;
    let filled = instantiate(&input, &template.objects, previous, day * DAY_SECS, || {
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

/// A chart on a day of 1970. Its certificates last 90 days, and the CA's key is in a Secret of its own.
fn webhook(day: i64, hosts: &[&str]) -> impl Fn(&str) -> Vec<Json> {
    move |password| {
        let params = |names: &[&str]| {
            let mut params = CertificateParams::new(Vec::from_iter(names.iter().map(|&name| name.to_owned()))).unwrap();
            let time =
                |day: i64| rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs((day * DAY_SECS) as u64);
            (params.not_before, params.not_after) = (time(day), time(day + 90));
            params
        };
        let [ca_key, key, signing_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let mut ca = params(&[]);
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params(hosts).signed_by(&key, &Issuer::from_params(&ca, &ca_key)).unwrap().pem();
        let ca = ca.self_signed(&ca_key).unwrap().pem();
        let own = json!({"ca.crt": ca, "tls.crt": certificate, "tls.key": key.serialize_pem(), "password": password,
                         "jwt.key": signing_key.serialize_pem()});
        let hook = json!({"apiVersion": "x/v1", "kind": "Hook", "metadata": {"name": "h"},
                          "caBundle": STANDARD.encode(&ca), "encoded": STANDARD.encode(&ca)});
        vec![secret("tls", own), secret("ca", json!({"ca.key": STANDARD.encode(ca_key.serialize_pem())})), hook]
    }
}

/// Checks that all certificates, their keys and their copies are new, and that nothing else is.
fn assert_renewed(before: &[Object], after: &[Object]) {
    let [old, new] = [before, after].map(|objects| Vec::from_iter(objects.iter().map(Object::manifest)));
    for (key, is_kept) in
        [("ca.crt", false), ("tls.crt", false), ("tls.key", false), ("password", true), ("jwt.key", true)]
    {
        assert_eq!(old[0]["stringData"][key] == new[0]["stringData"][key], is_kept, "{key}");
    }
    assert_ne!(old[1]["stringData"], new[1]["stringData"]);
    assert_eq!(new[1]["metadata"]["annotations"][KEEP_DATA], Json::Null, "the spoke must replace the CA's key");
    let ca = STANDARD.encode(new[0]["stringData"]["ca.crt"].as_str().unwrap());
    assert_eq!(new[2]["caBundle"], ca);
    assert_eq!(new[2]["encoded"].as_str().unwrap().trim_end_matches('='), ca.trim_end_matches('='));
}

#[test]
fn certificates_follow_their_names() {
    let (first, _) = release(webhook(0, &["a.example", "b.example"]), "firstPass1", &[]);
    assert_eq!(release(webhook(0, &["a.example", "b.example"]), "secondPass", &first), (first.clone(), false));
    for hosts in [&["a.example", "c.example"][..], &["a.example"], &["a.example", "b.example", "10.0.0.1"]] {
        assert_renewed(&first, &release(webhook(0, hosts), "secondPass", &first).0);
    }
}

#[test]
fn a_random_name_replaces_no_certificate() {
    let chart = |random: &str| webhook(0, &[random])(random);
    let (first, _) = release(chart, "firstPass1", &[]);
    assert_eq!(release(chart, "secondPass", &first).0, first);
}

#[test]
fn certificates_are_renewed_after_two_thirds_of_their_lifetime() {
    let renews_at = |objects: &[Object]| VariantMeta::of(&<_>::default(), objects).unwrap().renews_at_unix_secs();
    let (first, _) = release_at(1, webhook(1, &["a.example"]), "firstPass1", &[]);
    assert_eq!(renews_at(&first), Some(60 * DAY_SECS), "with the clusters of the same three days");
    assert_eq!(release_at(59, webhook(59, &["a.example"]), "secondPass", &first), (first.clone(), false));
    let (second, _) = release_at(60, webhook(60, &["a.example"]), "secondPass", &first);
    assert_renewed(&first, &second);
    assert_eq!(renews_at(&second), Some(120 * DAY_SECS));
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

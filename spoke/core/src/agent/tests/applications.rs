//! Tests the verdict on a bundle that is one part of an application: beside its dependencies and others' Services.

use proto_model::variant::Settings;
use proto_model::verdict::Verdict::{Failing, NoEvidence, Passing, Pending};
use serde_json::Value as Json;

use super::fake::config;
use super::shop::{SHOP, Shop, deployment, hook, ready, service, starting};
use crate::object::health::pods::tests::{running, waiting};

fn store(version: u32) -> [Json; 3] {
    [deployment("web", version), deployment("worker", version), service("web")]
}

/// During a soak and outside any rollout, with `db` as a direct and as an indirect dependency.
fn dependents() -> Vec<Shop> {
    let mut shops = Vec::new();
    for chain in [&["db"][..], &["db", "api"]] {
        let mut soaking = Shop::above(chain, &store(1));
        soaking.release(&store(2)).pods("web", &[ready()]).pods("worker", &[ready()]).after(60).is(Passing, "");
        shops.extend([soaking, Shop::above(chain, &store(1))]);
    }
    shops
}

#[test]
fn dependent_fails_promptly_while_its_dependency_looks_fine() {
    for mut shop in dependents() {
        shop.crash("worker").after(10).is_crashing("CrashLoopBackOff");
        shop.pods("worker", &[ready()]).after(20).is(Passing, "");
        shop.pods("web", &[running(1, false)]).after(10).is_crashing("not ready");
        assert!(!shop.status().is_own_fault);
    }
}

#[test]
fn crash_is_excused_until_a_container_fails_with_its_dependency_back() {
    for mut shop in dependents() {
        shop.pods("db", &[starting()]).crash("worker").after(2_000).is(Pending, "dependency main/db");
        shop.crash("worker").after(5).pods("db", &[ready()]).after(290).is(Pending, "dependency main/db");
        assert!(!shop.world.report(SHOP).has_crashing_update());
        shop.crash("worker").after(15).is_crashing("CrashLoopBackOff");
    }
}

#[test]
fn readiness_must_return_soon_after_the_dependency() {
    for mut shop in dependents() {
        shop.pods("db", &[starting()]).pods("web", &[running(1, false)]).after(200).is(Pending, "main/db");
        shop.pods("db", &[ready()]).after(50).is(Pending, "main/db").after(20).is_crashing("not ready");
    }
}

#[test]
fn healthy_application_causes_no_requests_outside_a_rollout() {
    let mut shop = Shop::above(&["db"], &store(1));
    shop.pods("db", &[starting()]).crash("worker").after(60).pods("db", &[ready()]).pods("worker", &[ready()]);
    shop.after(20).is(Passing, "").world.log();
    assert!(shop.after(3_600).world.log().iter().all(|line| !line.starts_with("list ")));
}

#[test]
fn dependency_that_still_serves_excuses_nothing() {
    let mut shop = Shop::above(&["db"], &[deployment("worker", 1)]);
    shop.world.assign("main/db", Settings::default(), &[deployment("db", 1), deployment("exporter", 1), service("db")]);
    shop.crash("exporter").after(60).crash("worker").after(10).is(Failing, "");
}

#[test]
fn outage_does_not_excuse_a_missing_image() {
    let mut shop = Shop::above(&["db"], &store(1));
    shop.pods("db", &[starting()]).release(&store(2)).pods("web", &[waiting("ErrImagePull", "not found")]);
    assert!(shop.after(30).is_crashing("not found").status().is_own_fault);
}

#[test]
fn update_of_a_server_excuses_the_rest_of_its_bundle_for_a_while() {
    let objects = |version| [deployment("db", version), deployment("worker", 1), service("db")];
    let mut shop = Shop::new(&objects(1));
    shop.release(&objects(2)).pods("db", &[starting()]).after(200).crash("worker").after(20).is(Pending, "");
    shop.pods("db", &[ready()]).after(200).is(Pending, "").crash("worker").after(15).is_crashing("worker");
}

#[test]
fn server_in_its_back_off_passes_its_excuse_on() {
    let mut shop = Shop::above(&["db"], &store(1));
    shop.pods("db", &[starting()]).crash("web").after(20).pods("db", &[ready()]);
    shop.after(100).crash("worker").after(100).is(Pending, "").crash("web").after(15).is(Failing, "");
}

#[test]
fn repaired_workload_is_no_longer_already_broken() {
    let mut shop = Shop::new(&store(1));
    shop.crash("worker").after(30).release(&store(2)).pods("web", &[ready()]).pods("worker", &[ready()]);
    shop.after(60).end_rollout().after(300).crash("worker").after(10).is(Failing, "");
}

#[test]
fn failed_hook_counts_unless_a_dependency_was_down() {
    let objects = |value| [config("settings", value), hook("migrate", "pre-upgrade")];
    let mut shop = Shop::above(&["db"], &objects("1"));
    shop.pods("db", &[starting()]).release(&objects("2")).after(20).end_job("migrate", "Failed").after(10);
    shop.pods("db", &[ready()]).after(2_000).restart().after(10).is(NoEvidence, "main/db was down");
    assert!(!shop.status().has_failed_hook);

    shop.world.destroy("migrate");
    shop.after(60).is(Pending, "").end_job("migrate", "Failed").after(5).is(Failing, "migrate");
    assert!(shop.pods("db", &[starting()]).after(20).status().has_failed_hook);
}

fn relabelled() -> Json {
    let mut web = deployment("web", 2);
    web["spec"]["template"]["metadata"]["labels"]["app"] = "api".into();
    web
}

fn behind_foreign_service() -> Shop {
    let mut shop = Shop::new(&[deployment("web", 1)]);
    shop.world.assign("other/edge", Settings::default(), &[service("web")]);
    shop
}

#[test]
fn foreign_service_must_keep_its_pods_and_ports() {
    for (web, port, text) in
        [(relabelled(), None, "no longer matches"), (deployment("web", 2), Some("x"), "targetPort")]
    {
        let mut shop = behind_foreign_service();
        shop.release(&[web]).after(30).pods("web", &[ready()]).is(Pending, "");
        shop.endpoints(port).after(15).is_crashing(text).restart().after(15).is_crashing("front");
        assert!(shop.status().is_own_fault && !format!("{:?}", shop.world.report(SHOP)).contains("edge"));
        shop.release(&[deployment("web", 3)]).pods("web", &[ready()]).endpoints(Some("http")).after(15).is(Passing, "");
    }
}

#[test]
fn foreign_service_may_follow_or_have_other_pods() {
    let mut shop = behind_foreign_service();
    shop.release(&[relabelled()]).pods("web", &[ready()]).after(15).is(Passing, "");
    shop.endpoints(None).world.assign("other/edge", Settings::default(), &[service("api")]);
    shop.after(15).is(Passing, "");
}

#[test]
fn foreign_service_may_be_empty_during_a_recreate() {
    let mut shop = behind_foreign_service();
    shop.release(&[deployment("web", 2)]).pods("web", &[starting()]).endpoints(None).after(300).is(Pending, "");
    shop.pods("web", &[ready()]).endpoints(Some("http")).after(15).is(Passing, "").end_rollout().world.log();
    assert!(shop.after(600).world.log().iter().all(|line| !line.starts_with("list ")));
}

//! Tests that a rollback restores the workloads, whatever else the failed release has done.

use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{NoEvidence, Passing};
use proto_model::{Permit, Sync};
use serde_json::{Value as Json, json};

use super::fake::{config, permit};
use super::shop::{SHOP, Shop, deployment, ready, service};

const ROLLBACK: Option<Rollback> =
    Some(Rollback { runs_upgrade_hooks: false, is_automatic: false, keeps_stuck_pods: false });

fn claim(size: &str) -> Json {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
        "spec": {"resources": {"requests": {"storage": size}}}, "status": {"phase": "Bound"}})
}

fn image(shop: &mut Shop) -> Json {
    shop.world.object_mut("web").manifest["spec"]["template"]["spec"]["containers"][0]["image"].clone()
}

/// Returns the rollback's permit, which would cover the claim if it did not keep it.
fn roll_back_a_new_claim() -> (Shop, Permit) {
    let mut shop = Shop::new(&[deployment("web", 1)]);
    shop.release(&[deployment("web", 2), claim("1Gi"), config("extra", "")]);
    let data = shop.world.find("data");
    let keeping = Permit { protected: [data.kind.clone()].into(), keep: [data].into(), ..permit(2) };
    shop.assign(&[deployment("web", 1)], keeping.clone(), ROLLBACK).pods("web", &[ready()]).after(5);
    shop.is(Passing, "needs an approval").restart().after(5).is(Passing, "needs an approval");
    assert!(shop.has("data") && !shop.has("extra"));
    (shop, keeping)
}

#[test]
fn kept_claim_is_deleted_only_with_another_permit() {
    let (mut shop, keeping) = roll_back_a_new_claim();
    shop.assign(&[deployment("web", 1)], Permit { keep: [].into(), ..keeping }, None).after(5);
    assert!(!shop.has("data") && !shop.world.report(SHOP).release.has_kept_objects);
}

#[test]
fn kept_claim_outlives_its_bundle() {
    let (mut shop, keeping) = roll_back_a_new_claim();
    shop.world.remove(SHOP, keeping);
    assert!(shop.after(5).has("data") && !shop.has("web"));
    assert_eq!(shop.world.report(SHOP).variant, None);
    assert!(!shop.world.records.contains_key("release/main/shop"));
}

#[test]
fn rollback_is_unfinished_while_a_kept_workload_gets_traffic() {
    let earlier = [deployment("web", 1), service("web")];
    let mut successor = deployment("next", 1);
    successor["spec"]["template"]["metadata"]["labels"]["app"] = "web".into();
    let mut shop = Shop::new(&earlier);
    shop.release(&[deployment("web", 1), service("web"), successor]).pods("next", &[ready()]);
    let keeping = Permit { keep: [shop.world.find("next")].into(), ..permit(0) };
    shop.assign(&earlier, keeping, ROLLBACK).after(10).is(NoEvidence, "Service front still sends requests");
    shop.pods("next", &[]).after(10).is(Passing, "needs an approval");
}

#[test]
fn grown_claim_keeps_its_size_in_a_rollback_and_fails_an_update() {
    for rollback in [ROLLBACK, None] {
        let mut shop = Shop::new(&[deployment("web", 1), claim("1Gi")]);
        shop.release(&[deployment("web", 2), claim("2Gi")]).world.immutable.insert("PersistentVolumeClaim".into());
        shop.assign(&[deployment("web", 1), claim("1Gi")], permit(0), rollback).pods("web", &[ready()]).after(5);
        assert_eq!(image(&mut shop), if rollback.is_some() { "web:1" } else { "web:2" });
        if rollback.is_some() {
            shop.restart().after(5).is(Passing, "refuses its earlier size");
        }
    }
}

#[test]
fn other_refusal_fails_the_rollback_but_the_workload_goes_back() {
    let mut shop = Shop::new(&[deployment("web", 1), config("settings", "1")]);
    shop.release(&[deployment("web", 2), config("settings", "2")]).world.immutable.insert("ConfigMap".into());
    shop.assign(&[deployment("web", 1), config("settings", "1")], permit(0), ROLLBACK).after(5);
    assert_eq!((image(&mut shop), shop.world.report(SHOP).sync), (json!("web:1"), Sync::Failed));
}

fn with_hooks(version: u32) -> [Json; 3] {
    let hook = |name: &str, events: &str| {
        json!({"apiVersion": "batch/v1", "kind": "Job", "status": {"conditions": [{"type": "Complete", "status": "True"}]},
            "metadata": {"name": name, "namespace": "shop", "annotations": {"helm.sh/hook": events}}})
    };
    [deployment("web", version), hook("migrate", "pre-install,pre-upgrade"), hook("undo", "pre-rollback")]
}

/// The hooks that were created since the last call.
fn hooks_run(shop: &mut Shop) -> Vec<String> {
    let log = shop.pods("web", &[ready()]).after(5).is(Passing, "").world.log();
    log.iter()
        .filter(|line| line.starts_with("apply Job"))
        .map(|line| line.rsplit(['/', ' ']).next().unwrap().to_owned())
        .collect()
}

#[test]
fn helm_hooks_run_as_in_helm_rollback_unless_the_policy_asks_for_upgrade_hooks() {
    for (runs_upgrade_hooks, expected) in [(false, "undo"), (true, "migrate")] {
        let mut shop = Shop::new(&with_hooks(1));
        assert_eq!(hooks_run(&mut shop), ["migrate"]);
        // A retry and its rollback run their hooks again.
        for _ in 0..2 {
            assert_eq!(hooks_run(shop.release(&with_hooks(2))), ["migrate"]);
            assert_eq!(
                hooks_run(shop.assign(
                    &with_hooks(1),
                    permit(0),
                    Some(Rollback { runs_upgrade_hooks, ..Rollback::default() })
                )),
                [expected]
            );
            assert_eq!(hooks_run(shop.restart()), [""; 0]);
        }
    }
}

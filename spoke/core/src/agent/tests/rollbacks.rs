//! Tests that a rollback restores the workloads, whatever else the failed release has done.

use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{NoEvidence, Passing};
use proto_model::{Permit, Sync};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{SHOP, Shop, deployment, hook, of_kind, ready, service, starting};
use crate::object::health::pods::tests::{pod, waiting};
use crate::port::Reason;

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
    shop.is(Passing, "its deletion is approved").restart().after(5).is(Passing, "its deletion is approved");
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
    shop.pods("next", &[]).after(10).is(Passing, "its deletion is approved");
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

#[test]
fn only_an_automatic_rollback_replaces_a_stuck_pod_by_default() {
    for (is_automatic, keeps_stuck_pods, stays) in [(true, false, false), (true, true, true), (false, false, true)] {
        let db = |version| [of_kind("StatefulSet", deployment("db", version))];
        let mut shop = Shop::new(&db(1));
        shop.release(&db(2)).crash("db").after(30);
        shop.world.object_mut("db-0").manifest["metadata"]["labels"]["controller-revision-hash"] = "undone".into();
        let rollback = Rollback { is_automatic, keeps_stuck_pods, ..Rollback::default() };
        shop.assign(&db(1), permit(0), Some(rollback)).restart().after(15);
        assert_eq!(shop.has("db-0"), stays);
    }
}

#[test]
fn rollback_resumes_a_deployment_once_if_its_pause_keeps_the_undone_pods() {
    for (undone_pods, is_forbidden) in [(1, false), (1, true), (0, false)] {
        let mut shop = Shop::new(&[deployment("web", 1)]);
        let pause = |web: &mut Json| {
            web["spec"]["paused"] = true.into();
            web["status"]["updatedReplicas"] = (1 - undone_pods).into();
        };
        if is_forbidden {
            shop.world.failures.insert("patch".into(), failure(Reason::Forbidden, "forbidden"));
        }
        shop.release(&[deployment("web", 2)]).crash("web").edit("web", pause).after(20);
        shop.assign(&[deployment("web", 1)], permit(0), ROLLBACK).after(10);
        let is_paused = shop.world.object_mut("web").manifest["spec"]["paused"] == true;
        assert_eq!(is_paused, is_forbidden || undone_pods == 0);
        if undone_pods > 0 {
            shop.edit("web", pause).restart().after(60).is(NoEvidence, "kubectl rollout resume");
        }
    }
}

fn with_migration(value: &str) -> [Json; 2] {
    [config("settings", value), hook("migrate", "pre-upgrade")]
}

#[test]
fn says_that_nothing_reverted_a_hook() {
    for result in ["Complete", "Failed"] {
        let mut shop = Shop::new(&with_migration("1"));
        assert!(!shop.status().has_unreverted_hook);
        let status = shop.release(&with_migration("2")).end_job("migrate", result).after(10).status();
        assert!(status.has_unreverted_hook && status.has_failed_hook == (result == "Failed"));
        shop.restart().after(5).assign(&with_migration("1"), permit(0), ROLLBACK).after(10).restart().after(10);
        let note = shop.is(Passing, "").status().notes[0].to_string();
        assert!(note.starts_with("Job.batch shop/migrate of the undone release ran, and nothing reverted it;"));
        let status = shop.assign(&[config("settings", "3")], permit(1), None).after(10).status();
        assert!(!status.has_unreverted_hook && status.notes.is_empty());
    }
}

#[test]
fn hook_that_never_started_or_has_a_rollback_hook_needs_no_warning() {
    let mut shop = Shop::new(&with_migration("1"));
    shop.world.put(pod("migrate-0", "migrate", shop.now(), waiting("ErrImagePull", "")));
    assert!(!shop.release(&with_migration("2")).after(60).status().has_unreverted_hook);

    let mut shop = Shop::new(&with_hooks(1));
    assert!(!shop.release(&with_hooks(2)).pods("web", &[ready()]).after(10).status().has_unreverted_hook);
    assert_eq!(shop.assign(&with_hooks(1), permit(0), ROLLBACK).after(10).status().notes, []);
}

#[test]
fn upgrade_during_a_stuck_rollback_replaces_no_pod() {
    let db = |version| [of_kind("StatefulSet", deployment("db", version))];
    // A spoke before 0.3.0 has left no record of the release.
    for has_record in [true, false] {
        let mut shop = Shop::new(&db(1));
        shop.release(&db(2)).crash("db").after(30);
        shop.world.object_mut("db-0").manifest["metadata"]["labels"]["controller-revision-hash"] = "undone".into();
        shop.assign(&db(1), permit(0), ROLLBACK).after(30);
        shop.world.records.retain(|key, _| has_record || !key.starts_with("release/"));
        shop.notice.rollback = Some(Rollback { is_automatic: true, ..Rollback::default() });
        assert!(shop.restart().after(600).has("db-0"));
    }
}

fn with_state_hooks(version: u32) -> Vec<Json> {
    let state = |name: &str, events: &str| {
        let mut hook = config(name, &version.to_string());
        hook["metadata"]["annotations"] = json!({"helm.sh/hook": events});
        hook
    };
    let hooks =
        [state("key", "pre-install"), state("before", "pre-install,pre-upgrade"), state("after", "post-upgrade")];
    [&with_hooks(version)[..], &hooks].concat()
}

fn state_values(shop: &mut Shop) -> [Json; 3] {
    ["key", "before", "after"].map(|name| shop.world.object_mut(name).manifest["data"]["value"].clone())
}

#[test]
fn hooks_that_are_state_go_back_before_the_pods_are_healthy() {
    for is_immutable in [false, true] {
        let mut shop = Shop::new(&with_state_hooks(1));
        for version in [2, 3] {
            hooks_run(shop.release(&with_state_hooks(version)));
        }
        assert_eq!(state_values(&mut shop), ["1", "3", "3"]);
        shop.world.immutable.extend(is_immutable.then(|| "ConfigMap".into()));
        shop.assign(&with_state_hooks(2), permit(0), ROLLBACK).pods("web", &[starting()]).after(5);
        assert_eq!(state_values(&mut shop), ["1", "2", "2"]);
        assert_eq!(hooks_run(&mut shop), ["undo"]);
        let log = shop.restart().after(60).world.log();
        assert!(!log.iter().any(|line| line.starts_with("apply") || line.starts_with("delete")), "{log:?}");
    }
}

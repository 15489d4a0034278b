//! Tests what counts against a release, and which failures do not wait for the deadline.

use proto_model::delta::ToHub;
use proto_model::time::utc;
use proto_model::verdict::Verdict::{Failing, NoEvidence, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, permit};
use super::shop::{SHOP, Shop, deployment, of_kind, ready, service, starting};
use crate::object::health::pods::tests::{exit, restarted, running, waiting};

fn updated(kind: &str) -> Shop {
    let objects = |version| [of_kind(kind, deployment("web", version)), service("web")];
    let mut shop = Shop::new(&objects(1));
    shop.release(&objects(2));
    shop
}

#[test]
fn service_without_pods_starts_the_grace_period_within_half_a_minute() {
    for kind in ["Deployment", "StatefulSet"] {
        for container in [waiting("CreateContainerConfigError", ""), waiting("ErrImagePull", ""), running(1, false)] {
            updated(kind).pods("web", std::slice::from_ref(&container)).after(30).is_crashing("");
            let mut shop = updated(kind);
            assert!(!shop.pods("web", &[ready(), container]).after(300).world.report(SHOP).has_crashing_update());
        }
    }
}

#[test]
fn unready_old_pods_make_a_slow_start_an_outage() {
    let mut shop = updated("Deployment");
    let container = running(shop.now(), false);
    shop.pods("web", &[container]).after(100).is(Pending, "");
    shop.edit("web", |web| web["status"]["replicas"] = 2.into()).after(10).is_crashing("not ready");
}

#[test]
fn slow_start_has_the_whole_deadline() {
    for (kind, has_started) in [("Deployment", false), ("StatefulSet", true)] {
        let mut shop = updated(kind);
        let mut container = running(shop.now(), false);
        container["started"] = has_started.into();
        shop.pods("web", &[container]).after(500).is(Pending, "").after(500);
        assert!(!shop.world.report(SHOP).has_crashing_update());
    }
}

#[test]
fn successor_of_a_removed_workload_is_no_first_installation() {
    for kind in ["Deployment", "StatefulSet"] {
        let next = of_kind(kind, deployment("next", 1));
        let mut shop = Shop::new(&[deployment("web", 1)]);
        shop.assign(std::slice::from_ref(&next), permit(1), None).crash("next").after(10).is_crashing("next");
        shop.restart().after(15).is_crashing("next");
        let mut shop = Shop::new(&[deployment("web", 1)]);
        shop.release(&[deployment("web", 1), next]).crash("next").after(10);
        assert!(!shop.world.report(SHOP).has_crashing_update());
    }
}

#[test]
fn unchanged_workload_that_stops_working_gets_the_grace_period() {
    let mut shop = Shop::new(&[deployment("worker", 1), config("role", "1")]);
    shop.release(&[deployment("worker", 1), config("role", "2")]).after(20).crash("worker").after(10).is_crashing("");
}

#[test]
fn pause_hides_no_crash() {
    let pause = |web: &mut Json| web["spec"]["paused"] = true.into();
    updated("Deployment").crash("web").after(20).edit("web", pause).after(1).is_crashing("exit code 1");
    let mut shop = updated("Deployment");
    shop.pods("web", &[starting()]).edit("web", pause).after(900).is(NoEvidence, "kubectl rollout resume");
    shop.crash("web").after(15).is_crashing("exit code 1");
}

fn evict(shop: &mut Shop, message: &str) {
    let uid = shop.world.object_mut("web-0").uid.clone();
    shop.world.put(json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": uid, "namespace": "shop"},
        "reason": "Evicted", "message": message, "involvedObject": {"uid": uid, "name": "web-0"}}));
    shop.pods("web", &[starting()]).after(10);
}

#[test]
fn evictions_count_although_the_controller_deletes_the_pod() {
    const OWN_LIMIT: &str = "Usage of EmptyDir volume \"archive\" exceeds the limit \"8Mi\". ";
    for kind in ["StatefulSet", "DaemonSet"] {
        let mut shop = updated(kind);
        for _ in 0..3 {
            evict(shop.pods("web", &[ready()]).after(30).is(Passing, ""), "The node was low on resource: memory.");
        }
        evict(shop.pods("web", &[ready()]).after(30), OWN_LIMIT);
        evict(shop.pods("web", &[ready()]).after(30).is(Pending, "evicted").after(60).is(Passing, ""), OWN_LIMIT);
        shop.is_crashing("archive").pods("web", &[ready()]).after(60).is(Failing, "evicted like others");
    }
}

fn cron_job(version: u32) -> [Json; 1] {
    [json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report", "namespace": "shop"},
        "spec": {"jobTemplate": {"spec": deployment("report", version)["spec"]}}})]
}

fn run_job<'a>(shop: &'a mut Shop, condition: &str) -> &'a mut Shop {
    let owner = shop.after(60).world.object_mut("report").uid.clone();
    let metadata = json!({"name": format!("report-{}", shop.now()), "namespace": "shop",
        "creationTimestamp": utc(shop.now() * 1_000), "ownerReferences": [{"uid": owner}]});
    shop.world.put(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata,
        "status": {"conditions": [{"type": condition, "status": "True", "reason": "BackoffLimitExceeded"}]}}));
    shop.after(20)
}

#[test]
fn changed_cron_job_is_judged_by_its_last_new_job() {
    let mut shop = Shop::new(&cron_job(1));
    run_job(&mut shop, "Complete").release(&cron_job(2)).after(20).is(Passing, "no Pod has tried");
    run_job(&mut shop, "Failed").is(Failing, "BackoffLimitExceeded").restart().after(20).is(Failing, "report-");
    assert!(!shop.world.report(SHOP).has_crashing_update() && !shop.status().has_failed_hook);
    run_job(&mut shop, "Failed").is_crashing("report-");
    assert_eq!(run_job(&mut shop, "Complete").is(Passing, "").end_rollout().after(5).status().notes, []);
    run_job(&mut shop, "Failed").is(Passing, "").release(&cron_job(3));
    run_job(&mut shop, "Failed").is(Passing, "as it had before");
}

#[test]
fn scheduled_job_may_fail_while_a_dependency_is_down() {
    let mut shop = Shop::above(&["db"], &cron_job(1));
    shop.release(&cron_job(2)).pods("db", &[starting()]);
    run_job(&mut shop, "Failed").pods("db", &[ready()]).after(1_000).is(Passing, "no Pod has tried");
    run_job(&mut shop, "Failed").is(Failing, "");
}

#[test]
fn each_consumer_must_try_its_configuration() {
    let objects = |version: u32, worker_version| {
        let mut worker = deployment("worker", worker_version);
        worker["spec"]["template"]["spec"]["volumes"] = json!([{"configMap": {"name": "settings"}}]);
        [deployment("web", version), worker, config("settings", &version.to_string())]
    };
    let mut shop = Shop::new(&objects(1, 1));
    shop.release(&objects(2, 1)).pods("web", &[ready()]).after(10).is(Passing, "with it in Deployment worker");
    assert_eq!(shop.release(&objects(2, 2)).pods("worker", &[ready()]).after(10).status().notes, []);
}

fn after_run(container: Json, code: i64, secs: u64, now: u64) -> Json {
    let mut last = exit(code, if code == 0 { "Completed" } else { "Error" }, now);
    last["terminated"]["startedAt"] = utc((now - secs) * 1_000).into();
    restarted(container, 4, last)
}

fn back_off(shop: &mut Shop, code: i64, run_secs: u64) -> &mut Shop {
    shop.pods("worker", &[after_run(waiting("CrashLoopBackOff", ""), code, run_secs, shop.now())]).after(80)
}

fn run_again(shop: &mut Shop) -> &mut Shop {
    shop.pods("worker", &[after_run(running(shop.now(), true), 0, 120, shop.now())]).after(120)
}

#[test]
fn worker_that_exits_by_design_keeps_passing() {
    let mut shop = Shop::new(&[deployment("worker", 1)]);
    back_off(&mut shop, 0, 120).is(Passing, "").world.sent.clear();
    back_off(run_again(&mut shop), 0, 120);
    assert!(!shop.world.sent.iter().any(|message| matches!(message, ToHub::Report(_))));
    shop.release(&[deployment("worker", 2)]).pods("worker", &[ready()]).after(120);
    run_again(back_off(&mut shop, 0, 120).is(Passing, "")).is(Passing, "");
}

#[test]
fn new_template_may_exit_only_as_its_predecessor_did() {
    for (did_before, code, run_secs, verdict) in
        [(true, 0, 100, Passing), (true, 0, 12, Failing), (true, 1, 120, Failing), (false, 0, 120, Failing)]
    {
        let mut shop = Shop::new(&[deployment("worker", 1)]);
        if did_before {
            // The workload's status does not show it.
            run_again(&mut shop);
        }
        shop.release(&[deployment("worker", 2)]).pods("worker", &[ready()]).after(20);
        back_off(&mut shop, code, run_secs).is(verdict, "").end_rollout().after(30).is(verdict, "");
    }
}

#[test]
fn real_crash_does_not_turn_later_planned_exits_into_crashes() {
    let mut shop = Shop::new(&[deployment("worker", 1)]);
    shop.release(&[deployment("worker", 2)]).pods("worker", &[ready()]).after(60).end_rollout();
    back_off(&mut shop, 0, 120).is(Passing, "");
    back_off(&mut shop, 1, 100).is(Failing, "");
    back_off(&mut shop, 0, 120).is(Passing, "");
}

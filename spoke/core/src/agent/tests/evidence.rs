//! Tests what counts against a release, and which failures do not wait for the deadline.

use proto_model::delta::ToHub;
use proto_model::time::utc;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, NoEvidence, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, permit};
use super::shop::{SHOP, Shop, deployment, of_kind, ready, service, starting};
use crate::object::health::pods::tests::{crash_loop, exit, pod, restarted, running, waiting};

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
fn workload_without_a_service_has_outages_too() {
    let mut shop = Shop::new(&[of_kind("DaemonSet", deployment("web", 1))]);
    shop.release(&[of_kind("DaemonSet", deployment("web", 2))]);
    shop.pods("web", &[starting()]).after(300).is(Pending, "");
    shop.pods("web", &[waiting("CreateContainerConfigError", "")]).after(30).is_crashing("CreateContainerConfigError");
}

fn pod_event(shop: &mut Shop, reason: &str, message: &str) {
    let uid = shop.world.object_mut("web-0").uid.clone();
    shop.world.put(json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": reason, "namespace": "shop"},
        "reason": reason, "message": message, "involvedObject": {"uid": uid}, "lastTimestamp": utc(shop.now() * 1_000)}));
}

#[test]
fn missing_volume_source_is_named_until_the_volumes_are_mounted() {
    let mut shop = updated("StatefulSet");
    let pod = &mut shop.pods("web", &[starting()]).world.object_mut("web-0").manifest;
    pod["spec"]["volumes"] = json!([{"secret": {"secretName": "tls"}}]);
    pod_event(&mut shop, "FailedMount", "MountVolume.SetUp failed for volume \"tls\" : secret \"tls\" not found");
    shop.after(35).is_crashing("Pod web-0: FailedMount: secret");
    let conditions = shop.world.object_mut("web-0").manifest["status"]["conditions"].as_array_mut().unwrap();
    conditions.push(json!({"type": "PodReadyToStartContainers", "status": "True"}));
    shop.after(20).is(Pending, "ContainerCreating");
}

#[test]
fn request_that_fits_no_node_is_an_outage_unless_a_node_is_coming() {
    for (memory, event, verdict) in [
        (Some("64Gi"), "FailedScheduling", Failing),
        (Some("64Gi"), "TriggeredScaleUp", Pending),
        (Some("64Gi"), "Nominated", Pending),
        (None, "FailedScheduling", Pending),
    ] {
        let mut next = of_kind("StatefulSet", deployment("web", 2));
        if let Some(memory) = memory {
            next["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"memory": memory}});
        }
        let mut shop = Shop::new(&[of_kind("StatefulSet", deployment("web", 1))]);
        let pod = &mut shop.release(&[next]).pods("web", &[starting()]).world.object_mut("web-0").manifest;
        let refusal = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "Insufficient memory"});
        (pod["spec"]["nodeName"], pod["status"]) = ("".into(), json!({"phase": "Pending", "conditions": [refusal]}));
        pod_event(&mut shop, event, "");
        shop.after(30).is(Pending, "Insufficient memory").after(30).is(verdict, "Insufficient memory");
        assert_eq!(shop.world.report(SHOP).has_crashing_update(), verdict == Failing);
    }
}

#[test]
fn scaling_up_during_an_update_passes_unless_git_asks_for_it() {
    for (replicas_in_git, verdict) in [(None, Passing), (Some(3), Pending)] {
        let mut next = deployment("web", 2);
        replicas_in_git.into_iter().for_each(|replicas| next["spec"]["replicas"] = replicas.into());
        let mut shop = Shop::new(&[deployment("web", 1)]);
        shop.release(&[next]).pods("web", &[starting(), starting()]).after(10).is(Pending, "");
        shop.pods("web", &[ready(), ready(), starting()]).after(10).is(verdict, "");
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

fn start_job(shop: &mut Shop, container: Json) -> &mut Shop {
    let owner = shop.after(60).world.object_mut("report").uid.clone();
    let metadata = json!({"name": "run", "namespace": "shop", "uid": "run",
        "creationTimestamp": utc(shop.now() * 1_000), "ownerReferences": [{"uid": owner}]});
    shop.world.put(json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}));
    shop.world.put(pod("run-0", "run", shop.now(), container));
    shop.after(20)
}

#[test]
fn unfinished_job_holds_the_soak_only_if_its_pod_fails() {
    for (container, verdict, text) in [
        (running(1, true), Passing, "no Pod has tried"),
        (crash_loop(2, 1_700_000_100), Pending, "Pod run-0, container app: CrashLoopBackOff"),
        (waiting("ErrImagePull", "not found"), Pending, "ImagePullBackOff"),
    ] {
        let mut shop = Shop::new(&cron_job(1));
        start_job(shop.release(&cron_job(2)), container).is(verdict, text);
        shop.world.object_mut("run").manifest["status"] =
            json!({"conditions": [{"type": "Complete", "status": "True"}]});
        assert_eq!(shop.after(20).is(Passing, "").status().notes, []);
    }
}

#[test]
fn failing_job_that_is_replaced_has_failed() {
    let mut shop = Shop::new(&cron_job(1));
    start_job(shop.release(&cron_job(2)), waiting("ErrImagePull", "not found"));
    shop.world.objects.retain(|identity, _| !identity.name.starts_with("run"));
    shop.after(20).is(Failing, "its Job run has failed with the change: Pod run-0");
}

#[test]
fn job_that_is_deleted_between_two_reads_is_judged_by_its_events() {
    for (reason, verdict) in [("BackoffLimitExceeded", Failing), ("Completed", Passing)] {
        let [mut next] = cron_job(2);
        next["spec"]["jobTemplate"]["spec"]["ttlSecondsAfterFinished"] = 0.into();
        let mut shop = Shop::new(&cron_job(1));
        let now = shop.release(&[next]).after(60).now();
        let stored = shop.world.object_mut("report");
        stored.manifest["metadata"]["uid"] = stored.uid.clone().into();
        stored.manifest["status"] = json!({"lastScheduleTime": utc(now * 1_000)});
        shop.world.put(json!({"apiVersion": "v1", "kind": "Event", "metadata": {"name": "end", "namespace": "shop"},
            "reason": reason, "involvedObject": {"name": format!("report-{}", now / 60)}}));
        shop.after(20).is(verdict, "");
    }
}

#[test]
fn rollback_names_the_job_that_cannot_start() {
    let mut shop = Shop::new(&cron_job(1));
    start_job(shop.release(&cron_job(2)), waiting("ErrImagePull", "not found"));
    shop.assign(&cron_job(1), permit(0), Some(Rollback::default())).after(20).is(Passing, "still has the Job run");
    shop.end_rollout().release(&cron_job(3)).after(20).end_rollout().after(60).is(Passing, "still has the Job run");
    shop.world.objects.retain(|identity, _| !identity.name.starts_with("run"));
    let notes = format!("{:?}", shop.after(20).status().notes);
    assert!(!notes.contains("still has the Job"), "{notes}");
}

#[test]
fn cron_job_without_a_history_of_successes_was_not_failing() {
    let without_history = |version| {
        let [mut cron_job] = cron_job(version);
        cron_job["spec"]["successfulJobsHistoryLimit"] = 0.into();
        [cron_job]
    };
    let succeed = |shop: &mut Shop| {
        let status = json!({"lastSuccessfulTime": utc(shop.after(60).now() * 1_000)});
        shop.world.object_mut("report").manifest["status"] = status;
    };
    let mut shop = Shop::new(&without_history(1));
    succeed(run_job(&mut shop, "Failed"));
    let uid = shop.release(&without_history(2)).world.object_mut("report").uid.clone();
    shop.world.object_mut("report").manifest["metadata"]["uid"] = uid.into();
    succeed(run_job(&mut shop, "Failed").is(Failing, "report-"));
    shop.after(20).is(Passing, "");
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
fn annotation_declares_exits_that_the_predecessor_lacked() {
    let mut next = deployment("worker", 2);
    next["spec"]["template"]["metadata"]["annotations"] = json!({"drover.dev/planned-exits": "true"});
    let mut shop = Shop::new(&[deployment("worker", 1)]);
    shop.release(&[next]).pods("worker", &[ready()]).after(20);
    back_off(back_off(&mut shop, 0, 120).is(Passing, ""), 1, 120).is(Failing, "exit code 1");
}

#[test]
fn undeclared_exit_with_zero_names_the_annotation() {
    let mut shop = Shop::new(&[deployment("worker", 1)]);
    shop.release(&[deployment("worker", 2)]).pods("worker", &[ready()]).after(20);
    back_off(&mut shop, 0, 120).is(Failing, "annotate its Pod template drover.dev/planned-exits");
}

#[test]
fn container_that_never_got_ready_does_not_exit_by_design() {
    for (was_ready, verdict) in [(true, Passing), (false, Failing)] {
        let mut shop = Shop::new(&[config("settings", "1")]);
        let (now, last_run) = (shop.after(500).now(), after_run(waiting("CrashLoopBackOff", ""), 0, 30, shop.now()));
        shop.release(&[config("settings", "1"), deployment("worker", 1)]).pods("worker", &[last_run]);
        let pod = &mut shop.world.object_mut("worker-0").manifest;
        pod["spec"]["containers"][0]["readinessProbe"] = json!({});
        pod["status"]["conditions"][0]["lastTransitionTime"] =
            utc((if was_ready { now } else { now - 200 }) * 1_000).into();
        shop.after(30).is(verdict, "");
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

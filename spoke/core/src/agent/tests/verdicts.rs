//! Tests the verdict on a release against what else happens in its cluster, in virtual time.

use proto_model::Health;
use proto_model::verdict::Verdict::{Failing, NoEvidence, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{SHOP, Shop, deployment, ready, service, starting};
use crate::object::health::pods::tests::{crash_loop, exit, restarted, running, waiting};
use crate::port::Reason;

fn crashing() -> Json {
    crash_loop(3, 100)
}

fn daemon_set(version: u32) -> Json {
    let mut object = deployment("web", version);
    object["kind"] = "DaemonSet".into();
    object
}

/// A container that is ready again, after a run of this length.
fn restarted_after(run_secs: u64, restarts: u32, now: u64) -> Json {
    let mut last = exit(137, "Error", now);
    last["terminated"]["startedAt"] = proto_model::time::utc((now - run_secs) * 1_000).into();
    restarted(running(now, true), restarts, last)
}

fn soaking() -> Shop {
    let mut shop = Shop::new(&[deployment("web", 1), service("web")]);
    shop.pods("web", &[ready(), ready()]);
    shop.release(&[deployment("web", 2), service("web")]).pods("web", &[ready(), starting()]).after(20).is(Pending, "");
    shop.pods("web", &[ready(), ready()]).after(5).is(Passing, "");
    shop
}

#[test]
fn scaling_and_evictions_change_the_health_and_not_the_verdict() {
    let mut shop = soaking();
    shop.pods("web", &[ready(), starting(), starting()]).is(Passing, "").after(300).is(Passing, "ContainerCreating");
    assert_eq!(shop.world.report(SHOP).health, Health::Progressing);
    shop.pods("web", &[starting()]).endpoints(None).after(60).is(Pending, "ContainerCreating");
    shop.pods("web", &[ready()]).endpoints(Some("http")).is(Passing, "");
}

#[test]
fn pods_that_stop_being_ready_are_no_eviction() {
    let mut shop = soaking();
    shop.pods("web", &[ready(), running(1, false)]).after(10).is(Pending, "not ready");
    shop.pods("web", &[running(1, false), running(1, false)]).after(10).is(Failing, "not ready");
}

#[test]
fn restarts_fail_a_release_that_reads_ready() {
    for (run_secs, restarts, verdict) in
        [(50, 1, Pending), (50, 2, Failing), (50, 3, Failing), (900, 2, Passing), (900, 3, Failing)]
    {
        let mut shop = soaking();
        let container = restarted_after(run_secs, restarts, shop.after(400).now());
        shop.pods("web", &[container]).after(10).is(verdict, "");
        assert_eq!(shop.world.report(SHOP).has_crashing_update(), restarts == 3);
        assert!(!shop.after(40).world.report(SHOP).has_crashing_update(), "only a further exit ends the grace period");
        shop.after(2 * run_secs).is(Passing, "");
    }
}

#[test]
fn reads_end_with_the_rollout_and_with_the_stream() {
    let ends: [fn(&mut Shop); 2] = [
        |shop| {
            shop.end_rollout();
        },
        |shop| shop.world.step(crate::agent::Event::Disconnected),
    ];
    for end in ends {
        let mut shop = soaking();
        let lists =
            |shop: &mut Shop| shop.after(600).world.log().iter().filter(|line| line.starts_with("list ")).count();
        assert!(lists(&mut shop) > 100);
        end(&mut shop);
        assert_eq!(lists(&mut shop), 0);
    }
}

#[test]
fn back_off_after_a_reboot_is_excused() {
    let mut shop = soaking();
    shop.restart().after(20).pods("web", &[crashing()]).after(400).is(Pending, "CrashLoopBackOff");
    assert!(!shop.world.report(SHOP).has_crashing_update());
    shop.pods("web", &[ready()]).after(200).is(Passing, "");
    shop.pods("web", &[crashing()]).after(20).is(Failing, "");
}

fn with_broken_printer() -> Shop {
    let mut shop = Shop::new(&[deployment("web", 1), deployment("printer", 1), config("settings", "1")]);
    shop.pods("printer", &[crashing()]).after(60);
    shop
}

#[test]
fn old_crash_is_named_and_blocks_neither_the_release_nor_its_pruning() {
    let mut shop = with_broken_printer();
    shop.assign(&[deployment("web", 2), deployment("printer", 1)], permit(1), None).pods("web", &[ready()]);
    shop.after(30).is(Passing, "already broken");
    let report = shop.world.report(SHOP);
    assert!(report.health == Health::Degraded && !report.has_crashing_update() && !shop.has("settings"));
    shop.restart().after(30).is(Passing, "already broken");
}

#[test]
fn change_to_a_broken_workload_counts_only_if_it_makes_a_difference() {
    for (container, verdict) in
        [(crashing(), NoEvidence), (ready(), Passing), (waiting("ImagePullBackOff", ""), Failing)]
    {
        let mut shop = with_broken_printer();
        shop.release(&[deployment("web", 1), deployment("printer", 2), config("settings", "1")]);
        shop.pods("printer", &[container]).after(90).is(verdict, "");
    }
    let objects = [deployment("web", 1), deployment("printer", 1), config("settings", "2")];
    with_broken_printer().release(&objects).after(30).is(NoEvidence, "already broken");
}

#[test]
fn fix_that_has_passed_fails_when_the_workload_breaks_as_before() {
    let new_image = [deployment("web", 1), deployment("printer", 2), config("settings", "1")];
    let new_config = [deployment("web", 1), deployment("printer", 1), config("settings", "2")];
    for objects in [new_image, new_config] {
        for (healthy_secs, has_ended, verdict) in [(30, false, NoEvidence), (30, true, Failing), (400, false, Failing)]
        {
            let mut shop = with_broken_printer();
            shop.release(&objects).pods("printer", &[ready()]).after(healthy_secs).is(Passing, "");
            if has_ended {
                shop.end_rollout();
            }
            shop.pods("printer", &[crashing()]).after(60).is(verdict, "");
        }
    }
}

#[test]
fn unrelated_workload_that_works_for_a_moment_stays_already_broken() {
    let mut shop = with_broken_printer();
    shop.release(&[deployment("web", 2), deployment("printer", 1), config("settings", "1")]).pods("web", &[ready()]);
    shop.pods("printer", &[ready()]).after(30).end_rollout();
    shop.pods("printer", &[crashing()]).after(60).is(Passing, "already broken");
}

#[test]
fn problem_has_its_pod_container_and_cause_as_fields() {
    let report = with_broken_printer().world.report(SHOP).clone();
    let parts = report.problems[0].parts.as_deref().unwrap();
    assert!(parts.pod.starts_with("printer") && parts.is_complete(), "{parts:?}");
    assert_eq!([&parts.container, &parts.state, &parts.detail], ["app", "CrashLoopBackOff", "exit code 1"]);
}

#[test]
fn damage_of_an_unfinished_release_counts_against_the_next() {
    let mut shop = Shop::new(&[deployment("web", 1), deployment("printer", 1)]);
    shop.release(&[deployment("web", 1), deployment("printer", 2)]).pods("printer", &[crashing()]).after(60).restart();
    shop.after(30)
        .release(&[deployment("web", 2), deployment("printer", 2)])
        .pods("web", &[ready()])
        .after(30)
        .is(Pending, "printer")
        .crash("printer")
        .after(30)
        .is(Failing, "printer");
}

#[test]
fn service_must_keep_its_endpoints_unless_that_is_declared() {
    let mut declared = service("wbe");
    declared["metadata"]["annotations"] = json!({"drover.dev/allow-empty": "true"});
    for (front, pods, port, verdict, text) in [
        (service("wbe"), 1, None, Failing, "its selector matches no Pod template"),
        (service("web"), 1, Some("metrics"), Failing, "targetPort"),
        (service("web"), 0, None, Passing, "has no Pods"),
        (declared, 1, None, Passing, ""),
    ] {
        let mut shop = Shop::new(&[deployment("web", 1), service("web")]);
        let web = |version| {
            let mut web = deployment("web", version);
            web["spec"]["replicas"] = pods.into();
            web
        };
        shop.release(&[web(2), front.clone()]).pods("web", &vec![ready(); pods]);
        assert_eq!(shop.world.report(SHOP).is_passing(), verdict == Passing, "a wave without a soak would end here");
        shop.after(1).endpoints(port).after(20).is(verdict, text).end_rollout();
        shop.release(&[web(3), front]).pods("web", &vec![ready(); pods]).after(20).is(verdict, text);
    }
}

#[test]
fn renamed_service_must_have_endpoints_too() {
    let mut renamed = service("wbe");
    renamed["metadata"]["name"] = "entrance".into();
    let mut shop = Shop::new(&[deployment("web", 1), service("web")]);
    shop.assign(&[deployment("web", 1), renamed], permit(1), None).endpoints(None).after(20).is(Failing, "entrance");
}

#[test]
fn service_that_had_no_endpoints_needs_none() {
    let mut shop = Shop::new(&[deployment("web", 1), service("other")]);
    shop.endpoints(None)
        .release(&[deployment("web", 2), service("other")])
        .pods("web", &[ready()])
        .after(60)
        .is(Passing, "");
}

#[test]
fn daemon_set_must_keep_a_node() {
    let mut misspelt = daemon_set(2);
    misspelt["spec"]["template"]["spec"]["nodeSelector"] = json!({"kubernetes.io/os": "Linux"});
    Shop::new(&[daemon_set(1)]).release(&[misspelt]).pods("web", &[]).after(10).is(Failing, "has lost all its nodes");
}

#[test]
fn lost_node_is_named_and_hides_no_crash() {
    for (pods, verdict, text) in [
        ([ready(), starting()], Passing, "node node1 is NotReady"),
        ([ready(), running(1, false)], NoEvidence, "node node1 is NotReady"),
        ([crashing(), starting()], Failing, "CrashLoopBackOff"),
    ] {
        Shop::new(&[daemon_set(1)])
            .lose_node("node1")
            .release(&[daemon_set(2)])
            .pods("web", &pods)
            .after(900)
            .is(verdict, text);
    }
    soaking().lose_node("node0").pods("web", &[starting()]).after(900).is(NoEvidence, "node node0 is NotReady");
}

#[test]
fn pause_proves_nothing_unless_it_is_in_git() {
    for (is_in_git, verdict, text) in
        [(false, NoEvidence, "kubectl rollout resume"), (true, Passing, "is paused in Git")]
    {
        let mut shop = Shop::new(&[deployment("web", 1), config("settings", "1")]);
        shop.world.object_mut("web-0").manifest["spec"]["volumes"] = json!([{"configMap": {"name": "settings"}}]);
        let mut next = deployment("web", 2);
        next["spec"]["paused"] = is_in_git.into();
        shop.assign(&[next], permit(1), None).edit("web", |web| {
            web["spec"]["paused"] = true.into();
            (web["status"]["observedGeneration"], web["status"]["updatedReplicas"]) = (2.into(), 0.into());
        });
        assert!(shop.after(900).is(verdict, text).has("settings"));
        let release = shop.world.report(SHOP).release;
        assert_eq!((release.idle_images, release.has_postponed_deletions), (vec!["web:2".to_owned()], is_in_git));
        assert!(!shop.pods("web", &[ready()]).after(5).is(Passing, "").has("settings"));
    }
}

#[test]
fn scaling_to_zero_proves_nothing_unless_it_is_in_git() {
    let mut shop = soaking();
    shop.pods("web", &[crashing()]).after(20).is(Failing, "CrashLoopBackOff");
    shop.pods("web", &[]).after(900).is(NoEvidence, "scaled to zero in the cluster");
    shop.release(&[deployment("web", 3), service("web")]).pods("web", &[]).after(60).is(NoEvidence, "scaled to zero");
    shop.pods("web", &[ready()]).after(20).is(Passing, "").end_rollout().pods("web", &[]).after(20).is(Passing, "");

    let mut stopped = deployment("web", 2);
    stopped["spec"]["replicas"] = 0.into();
    Shop::new(&[deployment("web", 1)]).release(&[stopped]).pods("web", &[]).after(20).is(Passing, "has no Pods");
}

#[test]
fn repeated_evictions_for_the_pods_own_limits_count_like_restarts() {
    for (message, evictions, verdict) in [
        ("Usage of EmptyDir volume \"tmp\" exceeds the limit \"1Mi\". ", 1, Passing),
        ("Usage of EmptyDir volume \"tmp\" exceeds the limit \"1Mi\". ", 2, Failing),
        ("Pod ephemeral local storage usage exceeds the total limit of containers 1Mi. ", 3, Failing),
        ("Container app exceeded its local ephemeral storage limit \"1Mi\". ", 3, Failing),
        ("The node was low on resource: memory. Container app was using 9Mi, request is 0. ", 3, Passing),
    ] {
        let mut shop = soaking();
        let mut evicted = shop.pods("web", &[ready()]).world.object_mut("web-0").manifest.clone();
        evicted["status"] = json!({"phase": "Failed", "reason": "Evicted", "message": message});
        for number in 1..=evictions {
            evicted["metadata"]["name"] = format!("web-{number}").into();
            shop.world.put(evicted.clone());
        }
        shop.after(40).is(verdict, if verdict == Failing { "limit" } else { "" });
    }
}

#[test]
fn service_must_not_move_to_a_workload_without_pods() {
    let mut green = deployment("green", 1);
    green["spec"]["replicas"] = 0.into();
    let mut shop = Shop::new(&[deployment("web", 1), service("web")]);
    shop.release(&[deployment("web", 1), green, service("green")]).pods("green", &[]).endpoints(None);
    shop.after(60).is(Pending, "has lost all its endpoints");
}

#[test]
fn optional_reference_postpones_the_deletion_until_its_pod_is_replaced() {
    let mut shop = Shop::new(&[deployment("web", 1), config("settings", "1")]);
    let volume = json!({"configMap": {"name": "settings", "optional": true}});
    shop.world.object_mut("web-0").manifest["spec"]["volumes"] = json!([volume]);
    let mut next = deployment("web", 2);
    next["spec"]["paused"] = true.into();
    shop.assign(&[next], permit(1), None).edit("web", |web| {
        (web["status"]["observedGeneration"], web["status"]["updatedReplicas"]) = (2.into(), 0.into());
    });
    assert!(shop.after(900).has("settings"));
    assert!(!shop.pods("web", &[ready()]).after(5).has("settings"));
}

#[test]
fn each_kind_of_required_reference_postpones_the_deletion() {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "namespace": "shop"}});
    for (spec, stays) in [
        (json!({"volumes": [{"secret": {"secretName": "key"}}]}), true),
        (json!({"volumes": [{"projected": {"sources": [{"secret": {"name": "key"}}]}}]}), true),
        (json!({"initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "key"}}}]}]}), true),
        (json!({"containers": [{"envFrom": [{"secretRef": {"name": "key"}}]}]}), true),
        (json!({"imagePullSecrets": [{"name": "key"}]}), true),
        (json!({"volumes": [{"secret": {"secretName": "key", "optional": true}}]}), false),
        (json!({"volumes": [{"configMap": {"name": "key"}}]}), false),
    ] {
        let mut shop = Shop::new(&[deployment("web", 1), secret.clone()]);
        shop.world.object_mut("web-0").manifest["spec"] = spec.clone();
        shop.assign(&[deployment("web", 1)], permit(1), None)
            .after(60)
            .is(Passing, if stays { "Pod web-0" } else { "" });
        assert_eq!(shop.has("key"), stays, "{spec}");
    }
}

#[test]
fn says_that_no_pod_has_tried_a_config_map() {
    let mut shop = Shop::new(&[deployment("web", 1), config("settings", "1")]);
    shop.release(&[deployment("web", 1), config("settings", "2")]).after(5).is(Passing, "changed without a restart");
}

#[test]
fn spoke_that_may_not_read_says_so_and_leaves_the_decision_to_health() {
    let mut shop = Shop::new(&[deployment("web", 1), service("web")]);
    shop.world.failures.insert("list ".into(), failure(Reason::Forbidden, "forbidden"));
    shop.release(&[deployment("web", 2), service("web")]).pods("web", &[ready()]).after(10);
    shop.is(Passing, "judged by its health alone").is(Passing, "not checked for endpoints");
    assert_eq!(shop.pods("web", &[ready(), starting()]).after(10).world.report(SHOP).release.verdict, None);
}

//! Tests releases that make the containers of an unchanged workload restart, while its Pods read Ready.

use proto_model::time::utc;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, Passing, Pending};
use serde_json::{Value as Json, json};

use super::fake::{config, permit};
use super::shop::{OTHER, SHOP, Shop, deployment, ready};
use crate::object::health::pods::tests::{crash_loop, exit, running};

const NOTE: &str = "has had a container restart since a release";

fn objects(setting: &str) -> [Json; 2] {
    [deployment("worker", 1), config("settings", setting)]
}

/// The container exits after this time, and is ready again at once. Its workload's status does not change.
fn restart_after<'a>(shop: &'a mut Shop, pod: &str, run_secs: u64) -> &'a mut Shop {
    let now = shop.after(run_secs).now();
    let status = &mut shop.world.object_mut(pod).manifest["status"]["containerStatuses"][0];
    let mut last = exit(1, "Error", now);
    last["terminated"]["startedAt"] = status["state"]["running"]["startedAt"].take();
    status["restartCount"] = (status["restartCount"].as_u64().unwrap() + 1).into();
    status["lastState"] = last;
    status["state"] = running(now, true)["state"].take();
    shop
}

fn installed() -> Shop {
    let mut shop = Shop::new(&objects("1"));
    shop.pods("worker", &[ready(), ready()]).after(60);
    shop
}

#[test]
fn restarts_of_an_unchanged_workload_fail_the_release() {
    let mut shop = installed();
    restart_after(shop.release(&objects("2")), "worker-0", 60).after(30).is(Pending, "exit code 1");
    restart_after(&mut shop, "worker-0", 30).after(30).is(Failing, "Pod worker-0, container app");
    assert!(!shop.world.report(SHOP).has_crashing_update(), "the other Pod works, so the node may be at fault");
    shop.assign(&objects("1"), permit(0), Some(Rollback::default())).after(150).is(Passing, "");
    assert_eq!(shop.status().notes, []);
}

#[test]
fn one_early_restart_of_an_unchanged_workload_pauses_the_soak() {
    for age_secs in [0, 86_400] {
        let mut shop = installed();
        let container = running(shop.now() - age_secs, true);
        shop.pods("worker", &[container]).release(&objects("2"));
        restart_after(&mut shop, "worker-0", 60).after(30).is(Pending, "exit code 1").after(150).is(Passing, NOTE);
    }
}

#[test]
fn slow_restarts_count_from_the_release() {
    let mut shop = installed();
    for _ in 0..5 {
        restart_after(&mut shop, "worker-0", 600);
    }
    shop.after(7_200).release(&objects("2"));
    for verdict in [Passing, Passing, Failing] {
        restart_after(&mut shop, "worker-0", 600).after(30).is(verdict, "");
    }
    // A fix replaces no Pod either, so the last exit stays in the status.
    shop.release(&objects("3")).after(30).is(Passing, "");
    for verdict in [Passing, Passing, Failing] {
        restart_after(&mut shop, "worker-0", 600).after(30).is(verdict, "");
    }
}

#[test]
fn workload_that_restarted_before_the_release_only_gets_a_note() {
    for run_secs in [60, 600] {
        let mut shop = installed();
        for _ in 0..3 {
            restart_after(&mut shop, "worker-0", run_secs);
        }
        let notes = format!("{:?}", shop.release(&objects("2")).after(5).is(Passing, "").status().notes);
        assert!(!notes.contains(NOTE), "{notes}");
        for _ in 0..4 {
            restart_after(&mut shop, "worker-0", run_secs).after(30).is(Passing, NOTE);
        }
    }
}

#[test]
fn earlier_evictions_of_an_unchanged_workload_do_not_count() {
    let mut shop = installed();
    let mut evicted = shop.world.object_mut("worker-0").manifest.clone();
    let message = "Usage of EmptyDir volume \"tmp\" exceeds the limit \"1Mi\". ";
    evicted["status"] = json!({"phase": "Failed", "reason": "Evicted", "message": message});
    for number in 2..6 {
        evicted["metadata"]["name"] = format!("worker-{number}").into();
        shop.world.put(evicted.clone());
    }
    shop.release(&objects("2")).after(120).is(Passing, "");
}

#[test]
fn pods_of_an_unchanged_workload_are_read_slowly_and_only_during_the_rollout() {
    let lists = |shop: &mut Shop| {
        shop.world.log();
        shop.after(300).world.log().iter().filter(|line| *line == "list Pod").count()
    };
    let mut shop = installed();
    assert_eq!(lists(&mut shop), 0);
    assert_eq!(lists(shop.release(&objects("2"))), 10);
    assert_eq!(lists(shop.end_rollout()), 0);
}

fn with_neighbour(is_dependent: bool) -> Shop {
    let mut shop = Shop::new(&[config("settings", "1")]);
    shop.add_neighbour(&[deployment("worker", 1)], is_dependent).pods("worker", &[ready()]).after(200);
    shop
}

#[test]
fn restarts_in_a_watched_bundle_fail_that_bundle() {
    for (is_dependent, watches_all, verdict) in
        [(true, false, Failing), (false, true, Failing), (false, false, Passing)]
    {
        let mut shop = with_neighbour(is_dependent);
        shop.notice.watches_all = watches_all;
        shop.release(&[config("settings", "2")]);
        for _ in 0..4 {
            restart_after(&mut shop, "worker-0", 60);
        }
        assert_eq!(shop.after(30).world.report(OTHER).release.verdict, Some(verdict));
        shop.assign(&[config("settings", "1")], permit(0), Some(Rollback::default())).after(400);
        assert!(shop.world.report(OTHER).is_passing());
        shop.world.log();
        assert_eq!(shop.after(600).world.log(), [""; 0]);
    }
}

#[test]
fn dependent_that_restarted_before_the_release_keeps_passing() {
    let mut shop = with_neighbour(true);
    for _ in 0..4 {
        restart_after(&mut shop, "worker-0", 600);
    }
    shop.release(&[config("settings", "2")]);
    for _ in 0..4 {
        assert!(restart_after(&mut shop, "worker-0", 60).after(30).world.report(OTHER).is_passing());
    }
    // These restarts are old by the time of the next release.
    shop.end_rollout().after(7_200).release(&[config("settings", "3")]);
    assert!(restart_after(&mut shop, "worker-0", 600).after(60).world.report(OTHER).is_passing());
}

/// The container has just exited again, and the kubelet waits before it restarts it.
fn back_off(shop: &mut Shop) -> &mut Shop {
    shop.after(10).crash("worker").after(40)
}

#[test]
fn fix_is_not_judged_by_a_crash_from_before_it() {
    for (mut shop, victim, first) in [(with_neighbour(true), OTHER, 1), (installed(), SHOP, 0)] {
        let objects = |setting: &str| objects(setting)[first..].to_vec();
        let verdict = |shop: &mut Shop| shop.world.report(victim).release.verdict;
        assert_eq!(verdict(back_off(shop.release(&objects("bad")))), Some(Failing));
        assert_eq!(verdict(shop.release(&objects("still bad")).after(280)), Some(Pending));
        assert_eq!(verdict(back_off(&mut shop)), Some(Failing));
        assert_eq!(verdict(shop.release(&objects("good")).after(280)), Some(Pending));
        assert_eq!(verdict(shop.pods("worker", &[ready()]).after(60)), Some(Passing));
    }
}

#[test]
fn worker_with_a_probe_may_not_begin_to_exit_with_zero() {
    for (did_before, verdict) in [(false, Failing), (true, Passing)] {
        let mut shop = with_neighbour(true);
        let exit_cleanly = |shop: &mut Shop| {
            let pod = &mut restart_after(shop, "worker-0", 30).world.object_mut("worker-0").manifest;
            pod["spec"]["containers"][0]["livenessProbe"] = json!({});
            pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"] = 0.into();
        };
        if did_before {
            exit_cleanly(&mut shop);
        }
        shop.release(&[config("settings", "2")]);
        (0..4).for_each(|_| exit_cleanly(&mut shop));
        assert_eq!(shop.after(30).world.report(OTHER).release.verdict, Some(verdict));

        let mut container = crash_loop(5, shop.now());
        container["lastState"] = exit(0, "Completed", shop.now());
        container["lastState"]["terminated"]["startedAt"] = utc((shop.now() - 30) * 1_000).into();
        shop.pods("worker", &[container]);
        shop.world.object_mut("worker-0").manifest["spec"]["containers"][0]["livenessProbe"] = json!({});
        assert_eq!(shop.end_rollout().after(60).world.report(OTHER).release.verdict, Some(verdict));
    }
}

#[test]
fn exits_from_an_earlier_attempt_do_not_excuse_the_next() {
    let interruptions: [fn(&mut Shop); 2] = [
        |shop| _ = shop.end_rollout().restart().after(200),
        |shop| _ = shop.assign(&[config("settings", "1")], permit(0), Some(Rollback::default())).after(400),
    ];
    for (was_restarting, verdict) in [(false, Failing), (true, Passing)] {
        for interrupt in interruptions {
            let mut shop = with_neighbour(true);
            if was_restarting {
                restart_after(&mut shop, "worker-0", 600);
            }
            let proven = shop.notice.compared_with;
            restart_after(shop.release(&[config("settings", "2")]), "worker-0", 60).after(30);
            interrupt(&mut shop);
            shop.notice.compared_with = proven;
            shop.release(&[config("settings", "2")]);
            for _ in 0..4 {
                restart_after(&mut shop, "worker-0", 60);
            }
            assert_eq!(shop.after(30).world.report(OTHER).release.verdict, Some(verdict));
        }
    }
}

fn cache(version: u32) -> Json {
    json!({"apiVersion": "example.com/v1", "kind": "Cache", "metadata": {"name": "main", "namespace": "shop"},
        "spec": {"version": version}})
}

fn operate_worker(shop: &mut Shop) -> &mut Shop {
    let mut worker = deployment("worker", 1);
    worker["metadata"]["ownerReferences"] = json!([{"uid": shop.world.object_mut("main").uid}]);
    shop.world.put(worker);
    shop.pods("worker", &[ready()]).after(60)
}

#[test]
fn restarts_behind_a_resource_fail_the_release_even_if_it_is_unchanged() {
    for version in [1, 2] {
        let mut shop = Shop::new(&[cache(1), config("settings", "1")]);
        operate_worker(&mut shop).release(&[cache(version), config("settings", "2")]);
        for _ in 0..4 {
            restart_after(&mut shop, "worker-0", 60);
        }
        shop.after(30).is(Failing, "Pod worker-0, container app");
        shop.assign(&[cache(1), config("settings", "1")], permit(0), Some(Rollback::default()))
            .after(400)
            .is(Passing, "");
        shop.world.log();
        assert_eq!(shop.after(600).world.log(), [""; 0]);
    }
}

#[test]
fn restarts_behind_a_dependents_resource_fail_the_dependent() {
    let mut shop = Shop::new(&[config("settings", "1")]);
    operate_worker(shop.add_neighbour(&[cache(1)], true)).release(&[config("settings", "2")]);
    for _ in 0..4 {
        restart_after(&mut shop, "worker-0", 60);
    }
    assert_eq!(shop.after(30).world.report(OTHER).release.verdict, Some(Failing));
}

#[test]
fn other_trouble_behind_an_unchanged_resource_holds_no_release() {
    let objects = |setting| [cache(1), config("settings", setting)];
    let mut shop = Shop::new(&objects("1"));
    operate_worker(&mut shop).crash("worker").after(60).release(&objects("2"));
    assert_eq!(shop.after(60).crash("worker").after(60).is(Passing, "").status().notes, []);

    let mut shop = Shop::new(&objects("1"));
    operate_worker(&mut shop).release(&objects("2")).after(60);
    let now = shop.now();
    shop.pods("worker", &[running(now, false)]).after(300).is(Passing, "");
}

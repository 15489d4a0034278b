//! Tests the verdict on Pods that their operator updates in place, as OpenKruise does.

use proto_model::verdict::Verdict::{Failing, Passing, Pending};
use serde_json::{Value as Json, json};

use super::shop::{Shop, ready};
use crate::object::health::pods::tests::{crash_loop, exit, pod, running};

fn clone_set(version: u32) -> [Json; 1] {
    [
        json!({"apiVersion": "apps.kruise.io/v1alpha1", "kind": "CloneSet", "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"version": version}}),
    ]
}

impl Shop {
    /// The container exits after this time, and is ready again at once.
    fn exit_after(&mut self, run_secs: u64, code: i64) -> &mut Self {
        let now = self.after(run_secs).now();
        self.edit("web-0", |pod| {
            let status = &mut pod["status"]["containerStatuses"][0];
            let mut last = exit(code, "Error", now);
            last["terminated"]["startedAt"] = status["state"]["running"]["startedAt"].take();
            status["restartCount"] = (status["restartCount"].as_u64().unwrap() + 1).into();
            status["lastState"] = last;
            status["state"] = running(now, true)["state"].take();
        })
    }

    /// Releases a version, for which the operator sets this field of the container.
    fn update_in_place(&mut self, version: u32, field: &str, code: i64) -> &mut Self {
        let value =
            if field == "image" { json!(format!("web:{version}")) } else { json!({"limits": {"cpu": version}}) };
        self.release(&clone_set(version)).after(1).edit("web-0", |pod| pod["spec"]["containers"][0][field] = value);
        self.exit_after(0, code)
    }
}

fn installed() -> Shop {
    let mut shop = Shop::new(&clone_set(1));
    let mut pod = pod("web-0", "", shop.now(), ready());
    pod["metadata"]["ownerReferences"] = json!([{"name": "web", "uid": shop.world.object_mut("web").uid}]);
    shop.world.put(pod);
    shop.after(60);
    shop
}

/// The Pod has had three updates, the last of them just now.
fn updated() -> Shop {
    let mut shop = installed();
    for version in 2..4 {
        shop.update_in_place(version, "image", 143).after(30).end_rollout().after(570);
    }
    shop.update_in_place(4, "image", 143);
    shop
}

#[test]
fn restart_that_an_update_asks_for_is_no_crash() {
    for (field, code, gap_secs) in [("image", 0, 600), ("image", 143, 600), ("image", 143, 30), ("resources", 137, 600)]
    {
        let mut shop = installed();
        for version in 2..7 {
            shop.update_in_place(version, field, code).after(30).is(Passing, "");
            shop.after(gap_secs).is(Passing, "").end_rollout();
        }
    }
}

#[test]
fn spoke_that_restarts_does_not_count_earlier_updates() {
    updated().after(30).restart().after(200).is(Passing, "");
}

#[test]
fn crashes_after_an_update_in_place_count_from_one() {
    let mut shop = updated();
    shop.exit_after(60, 1).after(30).is(Pending, "exit code 1");
    shop.exit_after(30, 1).after(30).is(Failing, "CrashLoopBackOff: exit code 1");

    let mut shop = updated();
    for verdict in [Passing, Passing, Failing] {
        shop.exit_after(600, 1).after(30).is(verdict, "");
    }
}

#[test]
fn fix_in_place_ends_a_crash_loop() {
    let mut shop = updated();
    let crashing = pod("web-0", "", 0, crash_loop(6, shop.now()))["status"].take();
    shop.edit("web-0", |pod| pod["status"] = crashing).after(30).is_crashing("Pod web-0");

    let mut repaired = running(shop.release(&clone_set(5)).after(30).is(Pending, "Pod web-0").now(), true);
    repaired["restartCount"] = 7.into();
    repaired["lastState"] = exit(1, "Error", shop.now());
    shop.edit("web-0", |web| {
        web["spec"]["containers"][0]["image"] = "web:5".into();
        web["status"] = pod("web-0", "", 0, repaired)["status"].take();
    });
    shop.after(40).is(Passing, "");
}

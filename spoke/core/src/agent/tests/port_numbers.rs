//! Tests releases that change the number to which a Service sends a port, or the ports of its Pods.

use proto_model::Permit;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, Passing};
use serde_json::{Value as Json, json};

use super::fake::{config, failure, permit};
use super::shop::{SHOP, Shop, deployment, ready, service};
use crate::port::{Reason, Reply};

const UNKNOWN: &str = "neither declare nor probe";

/// The container's declared port and its probe's port; 0 for none.
fn web(version: u32, [declared, probed]: [u16; 2]) -> Json {
    let mut web = deployment("web", version);
    let container = &mut web["spec"]["template"]["spec"]["containers"][0];
    if declared > 0 {
        container["ports"] = json!([{"containerPort": declared}]);
    }
    if probed > 0 {
        container["readinessProbe"] = json!({"httpGet": {"port": probed}});
    }
    web
}

fn front(target: impl Into<Json>) -> Json {
    let mut front = service("web");
    front["spec"]["ports"][0]["targetPort"] = target.into();
    front
}

fn installed(pod: [u16; 2]) -> Shop {
    let mut shop = Shop::new(&[web(1, pod), front(8080)]);
    shop.serves(&[("http", 8080)]);
    shop
}

fn release(shop: &mut Shop, objects: &[Json], number: u16) {
    shop.release(objects).pods("web", &[ready()]).serves(&[("http", number)]).after(30);
}

#[test]
fn only_a_change_to_an_unknown_number_counts() {
    for (before, after, number, verdict, is_named) in [
        // A slip in the Service, and a Service that has not followed its Pods.
        ([8080, 8080], [8080, 8080], 8081, Failing, true),
        ([8080, 8080], [9090, 9090], 8080, Failing, true),
        // The Pods say too little.
        ([8080, 0], [8080, 0], 8081, Passing, true),
        ([0, 8080], [0, 9000], 8080, Passing, true),
        ([9000, 9000], [9000, 9000], 8081, Passing, true),
        // Both have moved, in the second case with a stale declaration.
        ([8080, 8080], [9090, 9090], 9090, Passing, false),
        ([8080, 8080], [8080, 9090], 9090, Passing, false),
        // The number was unknown before too.
        ([0, 0], [0, 0], 8080, Passing, false),
        ([9000, 9000], [9001, 9001], 8080, Passing, false),
    ] {
        let mut shop = installed(before);
        release(&mut shop, &[web(2, after), front(number)], number);
        shop.is(verdict, if is_named { UNKNOWN } else { "" });
        assert!(is_named || shop.status().notes.is_empty(), "{before:?} {after:?} {number}");
    }
}

const REFUSED: &str = "now refuse connections to port";

fn only<const PORT: u16>(port: u16) -> Reply {
    if port == PORT { Reply::Accepted } else { Reply::Refused }
}

/// Its Pods declare no port, and listen on 8080.
fn listening() -> Shop {
    let mut shop = installed([0, 0]);
    shop.world.reply = only::<8080>;
    shop
}

fn connections(shop: &mut Shop) -> usize {
    shop.world.log().iter().filter(|line| line.starts_with("connect")).count()
}

#[test]
fn port_that_no_longer_answers_fails_until_it_is_corrected_or_rolled_back() {
    for is_rollback in [false, true] {
        let mut shop = listening();
        release(&mut shop, &[web(1, [0, 0]), front(8081)], 8081);
        shop.is_crashing("now refuse connections to port 8081").restart().after(200).is(Failing, REFUSED).end_rollout();
        release(&mut shop, &[web(2, [0, 0]), front(8081)], 8081);
        shop.is(Failing, REFUSED);
        shop.assign(&[web(2, [0, 0]), front(8080)], Permit::default(), is_rollback.then(Rollback::default));
        shop.serves(&[("http", 8080)]).after(30).is(Passing, "");
    }
}

#[test]
fn port_that_answers_needs_no_declaration() {
    let mut shop = installed([8080, 8080]);
    shop.world.reply = |_| Reply::Accepted;
    shop.world.log();
    release(&mut shop, &[web(1, [8080, 8080]), front(8081)], 8081);
    assert_eq!(shop.after(600).is(Passing, "").status().notes, []);
    assert_eq!(connections(&mut shop), 2, "one before the update, and one after it");
}

#[test]
fn pods_that_move_away_from_their_service_fail_in_any_bundle() {
    for is_own_service in [true, false] {
        let objects = |version| [web(version, [0, 0])].into_iter().chain(is_own_service.then(|| front(8080)));
        let mut shop = Shop::new(&Vec::from_iter(objects(1)));
        if !is_own_service {
            shop.add_neighbour(&[front(8080)], false);
        }
        shop.serves(&[("http", 8080)]).world.reply = only::<8080>;
        shop.release(&Vec::from_iter(objects(2))).world.reply = only::<9090>;
        shop.pods("web", &[ready()]).after(30).is(Failing, REFUSED);
        assert!(!shop.world.report(SHOP).has_crashing_update(), "without a probe, the Pods may still be starting");
    }
}

#[test]
fn other_pods_behind_a_service_must_answer_too() {
    let green = || deployment("green", 1);
    let mut selects_green = front(8080);
    selects_green["spec"]["selector"]["app"] = "green".into();
    let mut renamed = web(2, [0, 0]);
    renamed["metadata"] = green()["metadata"].take();
    for (before, after) in [
        (vec![web(1, [0, 0]), green(), front(8080)], vec![web(1, [0, 0]), green(), selects_green]),
        (vec![web(1, [0, 0]), front(8080)], vec![renamed, front(8080)]),
    ] {
        let mut shop = Shop::new(&before);
        shop.serves(&[("http", 8080)]).world.reply = only::<8080>;
        shop.assign(&after, permit(1), None).world.reply = only::<9090>;
        shop.pods("green", &[ready()]).after(30).is(Failing, REFUSED);
    }
}

#[test]
fn renamed_port_must_answer_too() {
    let mut renamed = front(8081);
    renamed["spec"]["ports"][0]["name"] = "web".into();
    listening()
        .release(&[web(1, [0, 0]), renamed])
        .serves(&[("web", 8081), ("metrics", 8080)])
        .after(30)
        .is(Failing, REFUSED);
}

#[test]
fn port_that_never_answered_is_no_evidence() {
    let mut with_metrics = front(8080);
    with_metrics["spec"]["ports"].as_array_mut().unwrap().push(json!({"name": "metrics", "port": 9100}));
    let mut shop = listening();
    shop.release(&[web(1, [0, 0]), with_metrics])
        .serves(&[("http", 8080), ("metrics", 9100)])
        .after(30)
        .is(Passing, "");
}

#[test]
fn network_policy_that_may_keep_the_spoke_out_is_no_evidence() {
    let policy = |app: &str| {
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "metadata": {"name": "ingress", "namespace": "shop"}, "spec": {"podSelector": {"matchLabels": {"app": app}}}})
    };
    let moved = [web(1, [0, 0]), front(8081)];
    for (app, verdict, text) in [("web", Passing, UNKNOWN), ("other", Failing, REFUSED)] {
        let mut shop = listening();
        shop.world.put(policy(app));
        release(&mut shop, &moved, 8081);
        shop.is(verdict, text);
    }

    for (rule, verdict) in [(json!({}), Failing), (json!({"from": [{"podSelector": {}}]}), Passing)] {
        let mut with_rule = policy("web");
        with_rule["spec"]["ingress"] = json!([rule]);
        let mut shop = listening();
        shop.world.put(with_rule);
        release(&mut shop, &moved, 8081);
        shop.is(verdict, "");
    }

    let mut shop = listening();
    shop.world.failures.insert("list NetworkPolicy".into(), failure(Reason::Forbidden, "forbidden"));
    release(&mut shop, &moved, 8081);
    shop.is(Passing, UNKNOWN);

    let mut shop = listening();
    shop.world.reply = |port| if port == 8080 { Reply::Accepted } else { Reply::Missing };
    release(&mut shop, &moved, 8081);
    shop.is(Passing, UNKNOWN);
}

#[test]
fn only_a_rollout_that_changes_a_service_or_its_pods_causes_connections() {
    let mut shop = listening();
    shop.release(&[web(1, [0, 0]), front(8080), config("settings", "1")]).after(30);
    assert_eq!(connections(shop.is(Passing, "").end_rollout()), 0);
    release(&mut shop, &[web(2, [0, 0]), front(8080), config("settings", "1")], 8080);
    assert_eq!(connections(shop.is(Passing, "").end_rollout().after(5)), 2);
    assert_eq!(shop.after(3_600).world.log(), [""; 0]);
}

#[test]
fn named_port_of_an_injected_sidecar_is_no_mismatch() {
    let mut shop = installed([8080, 8080]);
    release(&mut shop, &[web(2, [8080, 8080]), front("proxy")], 4180);
    assert_eq!(shop.is(Passing, "").status().notes, []);
}

#[test]
fn wrong_number_fails_until_it_is_corrected_or_rolled_back() {
    let pod = [8080, 8080];
    for is_rollback in [false, true] {
        let mut shop = installed(pod);
        release(&mut shop, &[web(1, pod), front(8081)], 8081);
        shop.is(Failing, UNKNOWN).restart().after(200).is(Failing, UNKNOWN).end_rollout();
        release(&mut shop, &[web(2, pod), front(8081)], 8081);
        shop.is(Failing, UNKNOWN);
        shop.assign(&[web(2, pod), front(8080)], Permit::default(), is_rollback.then(Rollback::default));
        shop.serves(&[("http", 8080)]).after(30).is(Passing, "");
    }
}

#[test]
fn pods_of_a_custom_resource_that_move_away_from_their_service_fail() {
    let objects = |version: u32| {
        let metadata = json!({"name": "main", "namespace": "shop"});
        let spec = json!({"version": version});
        [json!({"apiVersion": "example.com/v1", "kind": "Cache", "metadata": metadata, "spec": spec}), front(8080)]
    };
    let mut shop = Shop::new(&objects(1));
    shop.serves(&[("http", 8080)]).world.reply = only::<8080>;
    shop.release(&objects(2)).after(30).is(Passing, "").end_rollout();
    shop.release(&objects(3)).world.reply = only::<8000>;
    shop.after(30).is(Failing, REFUSED);
}

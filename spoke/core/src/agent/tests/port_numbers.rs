//! Tests releases that change the number to which a Service sends a port, or the ports of its Pods.

use proto_model::Permit;
use proto_model::verdict::Rollback;
use proto_model::verdict::Verdict::{Failing, Passing};
use serde_json::{Value as Json, json};

use super::shop::{Shop, deployment, ready, service};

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

/// A known fault, listed in docs/known-faults.md: nothing shows on which ports these Pods listen.
#[test]
fn known_fault_wrong_number_for_pods_without_ports_only_gets_a_note() {
    let mut shop = installed([0, 0]);
    release(&mut shop, &[web(1, [0, 0]), front(8081)], 8081);
    shop.is(Passing, UNKNOWN);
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

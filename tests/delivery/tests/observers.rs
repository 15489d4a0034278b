//! Observe mode. These spokes would apply any entry, like one that has been restarted without `--observe`.

use hub_delivery::Verb;
use tests_delivery::fleet::Fleet;

use crate::fixtures::{APPROVAL, assert_calm, three_clusters, two_waves, web};

/// [`web`], but `b` has only ever observed.
fn web_with_observer() -> Fleet {
    let mut fleet = three_clusters("");
    fleet.push().observe("b", true).bundle("web", "").image("web", "1").push().settle();
    fleet
}

fn compares_with_head(fleet: &Fleet) -> bool {
    let web = fleet.log().state().named("main/web").unwrap();
    web.released(2).is_some() && web.released(2) == web.wanted.get(2)
}

#[test]
fn an_observer_gets_the_head_before_any_wave_and_never_applies_it() {
    let mut fleet = web_with_observer();
    fleet.policy("default", &two_waves("", APPROVAL)).image("web", "2").push().settle();
    assert!(compares_with_head(&fleet));
    assert_eq!([fleet.tags("web"), fleet.bundles()], ["2 1 -", "web web web"]);
    assert_eq!(fleet.observe("b", false).settle().histories("web"), "1,2 1 1");
    assert_calm(&fleet);
}

#[test]
fn a_former_observer_waits_out_a_freeze() {
    let mut fleet = web_with_observer();
    fleet.freeze(&["b"], &[]).observe("b", false).settle();
    assert_eq!([fleet.tags("web"), fleet.bundles()], ["1 1 -", "web web -"]);
    assert_eq!(fleet.freeze(&[], &[]).settle().tags("web"), "1 1 1");
}

#[test]
fn a_managed_cluster_that_observes_for_a_while_keeps_its_release_and_misses_an_aborted_one() {
    let mut fleet = web("");
    fleet.observe("b", true).image("web", "2").push().run(60).command("web", &Verb::Abort).settle();
    assert!(compares_with_head(&fleet));
    assert_eq!(fleet.observe("b", false).settle().histories("web"), "1,2 1 1");
    assert_calm(&fleet);
    fleet.image("web", "3").push().command("web", &Verb::Unpin).settle();
    assert_eq!(fleet.tags("web"), "3 3 3");
}

#[test]
fn a_bundle_that_leaves_git_leaves_the_observer() {
    let mut fleet = web_with_observer();
    assert_eq!(fleet.bundle("db", "").image("db", "1").push().settle().bundles(), "db,web db,web db,web");
    assert_eq!(fleet.remove("db").push().approve_deletions("db").settle().bundles(), "web web web");
}

#[test]
fn an_observer_holds_nothing_after_a_restore() {
    let mut fleet = web_with_observer();
    let backup = fleet.log().backup();
    fleet.restore(&backup).resume_hub().settle().observe("b", false).settle();
    assert_eq!(fleet.tags("web"), "1 1 1");
}

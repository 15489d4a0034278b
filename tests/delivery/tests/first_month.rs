//! What a team does in its first month, in one fleet and without a policy at first.

use hub_delivery::Verb;
use hub_releases::rules::holds::Hold;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, ROLLS_BACK, assert_calm, two_waves};

fn count(tags: &str, tag: &str) -> usize {
    tags.split(' ').filter(|own| *own == tag).count()
}

#[test]
fn without_a_policy_a_change_goes_to_one_cluster_then_a_tenth_then_all() {
    let mut fleet = Fleet::default();
    (0..12).for_each(|number| _ = fleet.cluster(&format!("store-{number}"), ""));
    fleet.bundle("web", "").image("web", "1").push().run(2 * MINUTE);
    assert_eq!(count(&fleet.tags("web"), "1"), 12, "a first release skips the soak times of the built-in policy");

    fleet.image("web", "2").push().run(4 * MINUTE);
    assert_eq!(count(&fleet.tags("web"), "2"), 1);
    fleet.run(4 * MINUTE);
    assert!((2..=3).contains(&count(&fleet.tags("web"), "2")), "{}", fleet.tags("web"));
    fleet.run(4 * MINUTE);
    assert_eq!(count(&fleet.tags("web"), "2"), 12);
    assert_calm(&fleet);
}

#[test]
fn a_single_cluster_gets_each_commit_and_survives_a_bad_one() {
    let mut fleet = Fleet::default();
    fleet.cluster("laptop", "").bundle("web", "").image("web", "1").push().run(MINUTE);
    for tag in ["2", "bad3", "4"] {
        fleet.image("web", tag).push().settle();
    }
    assert_eq!(fleet.histories("web"), "1,2,bad3,4");
    assert_calm(&fleet);
}

#[test]
fn a_bundle_that_is_pushed_before_any_cluster_joins_reaches_them() {
    let mut fleet = Fleet::default();
    fleet.bundle("web", "").image("web", "1").push().run(MINUTE);
    fleet.image("web", "2").push().run(MINUTE);
    fleet.cluster("a", "").cluster("b", "").push().settle();
    assert_eq!(fleet.histories("web"), "2 2");
}

#[test]
fn a_month_of_releases_mistakes_and_new_clusters() {
    let mut fleet = Fleet::default();
    fleet.cluster("canary", "ring: canary").cluster("a", "");
    fleet.bundle("web", "variables: {greeting: hello}").image("web", "1").config("web", "text", "${greeting}");
    fleet.push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("text")], ["1 1", "hello hello"]);

    fleet.policy("default", &two_waves(ROLLS_BACK, APPROVAL)).image("web", "2").push().settle();
    assert_eq!((&*fleet.tags("web"), fleet.hold("web", "a")), ("2 1", Some(Hold::Approval)));
    fleet.approve("web").settle();

    fleet.image("web", "bad3").push().settle();
    assert_eq!(fleet.histories("web"), "1,2,bad3,2 1,2");
    fleet.cluster_with("b", "", "variables: {greeting: hej}").push().settle();
    assert_eq!([fleet.tags("web"), fleet.values("text")], ["2 2 2", "hello hello hej"]);

    fleet.image("web", "4").write("web/claim.yaml", yaml::volume_claim("uploads")).push().settle();
    fleet.approve("web").settle();
    fleet.roll_back("web").settle();
    assert_eq!([fleet.tags("web"), fleet.owners("PersistentVolumeClaim", "uploads")], ["2 2 2", "web web web"]);

    fleet.image("web", "5").push().command("web", &Verb::Unpin).settle().approve("web").settle();
    assert_eq!(fleet.tags("web"), "5 5 5");

    let uids = fleet.uids("Deployment", "web");
    fleet.rename("web", "shop").bundle("shop", "variables: {greeting: hello}, replaces: [web]").push().settle();
    fleet.remove("shop/text.yaml").push().settle().approve("shop").settle();
    assert_eq!([fleet.bundles(), fleet.values("text")], ["shop shop shop", "- - -"]);
    assert_eq!(fleet.uids("Deployment", "web"), uids);
    assert_calm(&fleet);
}

#[test]
fn a_mistake_in_a_file_changes_nothing_until_it_is_fixed() {
    let mut fleet = crate::fixtures::web_and_db("", "");
    for (path, text) in [("web/web.yaml", "kind: [Deployment"), ("web/drover.yaml", "spec: [")] {
        let good = fleet.head();
        assert_ne!(fleet.write(path, text).push_with_errors(), "");
        fleet.settle().check_out(&good).push().settle();
    }
    assert_eq!(fleet.histories("web"), "1 1 1");

    assert_ne!(fleet.write("web/web.yaml", "kind: [Deployment").image("db", "2").push_with_errors(), "");
    assert_eq!(fleet.settle().tags("db"), "2 2 2");
    assert_eq!(fleet.image("web", "2").push().settle().histories("web"), "1,2 1,2 1,2");
}

#[test]
fn a_fleet_at_rest_logs_nothing_and_a_commit_without_a_change_sends_nothing() {
    let mut fleet = crate::fixtures::web("");
    let orders = fleet.log().orders(1);
    let state = fleet.log().state().clone();
    assert!(*fleet.settle().log().state() == state);
    fleet.write("README.md", "The fleet").push().settle();
    assert_eq!(fleet.log().orders(1).generation, orders.generation);
    assert_eq!(fleet.log().orders(1).notices, []);
}

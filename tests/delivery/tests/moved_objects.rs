//! Rule 9: objects that move between bundles.

use hub_delivery::Verb;
use tests_delivery::fleet::{Fleet, MINUTE};
use tests_delivery::yaml;

use crate::fixtures::{APPROVAL, IN_SHOP, ROLLS_BACK, assert_calm, two_waves, web_and_db};

const CLAIM: &str = "PersistentVolumeClaim";

/// A claim of `web` that moves to `db`.
struct Move {
    fleet: Fleet,
    uids: String,
}

impl Move {
    /// The bundle that `gated` names needs an approval for the wave `rest`. The move is not pushed yet.
    fn prepare(policy: &str, gated: Option<&str>) -> Self {
        let mut fleet = web_and_db(policy, "");
        fleet.write("web/claim.yaml", yaml::volume_claim("data")).push().settle();
        if let Some(bundle) = gated {
            fleet.policy("gated", &two_waves(policy, APPROVAL)).bundle(bundle, "rollout: gated").push();
        }
        fleet.rename("web/claim.yaml", "db/claim.yaml");
        Self { uids: fleet.uids(CLAIM, "data"), fleet }
    }

    /// Also checks that no claim was ever deleted, and that no bundle is in trouble.
    #[track_caller]
    fn assert_owners(&mut self, owners: &str) {
        assert_eq!(self.fleet.settle().owners(CLAIM, "data"), owners);
        assert_eq!(self.fleet.uids(CLAIM, "data"), self.uids);
        assert_eq!([self.fleet.held_deletions("web"), self.fleet.held_deletions("db")], ["- - -"; 2]);
        assert_calm(&self.fleet);
    }
}

#[test]
fn a_move_needs_no_approval_and_can_be_reverted() {
    let mut case = Move::prepare("", None);
    case.fleet.push();
    case.assert_owners("db db db");
    case.fleet.rename("db/claim.yaml", "web/claim.yaml").push();
    case.assert_owners("web web web");
}

#[test]
fn a_move_that_is_reverted_halfway_deletes_nothing() {
    let mut case = Move::prepare("", None);
    case.fleet.push().run(MINUTE).rename("db/claim.yaml", "web/claim.yaml").push();
    case.assert_owners("web web web");
}

#[test]
fn the_former_owner_goes_on_while_the_new_one_awaits_approval() {
    let mut case = Move::prepare("", Some("db"));
    case.fleet.image("web", "2").push();
    case.assert_owners("db web web");
    assert_eq!(case.fleet.image("web", "3").push().settle().histories("web"), "1,2,3 1,2,3 1,2,3");
    case.fleet.approve("db");
    case.assert_owners("db db db");
}

#[test]
fn the_new_owner_goes_on_while_the_former_one_awaits_approval() {
    let mut case = Move::prepare("", Some("web"));
    case.fleet.image("web", "2").image("db", "2").push();
    case.assert_owners("db db db");
    assert_eq!([case.fleet.tags("web"), case.fleet.tags("db")], ["2 1 1", "2 2 2"]);
    case.fleet.approve("web");
    case.assert_owners("db db db");
}

#[test]
fn no_rollback_moves_the_object_back_or_deletes_it() {
    for order in [["web", "db"], ["db", "web"]] {
        let mut case = Move::prepare("", None);
        case.fleet.image("web", "2").image("db", "2").push().settle();
        for bundle in order {
            case.fleet.roll_back(bundle);
            case.assert_owners("db db db");
            assert_eq!(case.fleet.tags(bundle), "1 1 1");
        }
    }
}

#[test]
fn a_new_owner_that_fails_keeps_the_object_and_fails_alone() {
    let mut case = Move::prepare(ROLLS_BACK, None);
    case.fleet.image("web", "2").image("db", "bad2").push();
    case.assert_owners("db web web");
    assert_eq!([case.fleet.tags("web"), case.fleet.tags("db")], ["2 2 2", "1 1 1"]);
    case.fleet.image("db", "3").push();
    case.assert_owners("db db db");
}

#[test]
fn a_new_owner_whose_release_is_rejected_does_not_fail_the_former_one() {
    let mut case = Move::prepare("", None);
    let rejected = yaml::deployment("db", "2").replace("app: db", "app: other");
    case.fleet.image("web", "2").write("db/db.yaml", rejected).push().settle();
    assert_eq!(case.fleet.tags("web"), "2 2 2");
    case.fleet.image("db", "3").push();
    case.assert_owners("db db db");
}

#[test]
fn an_offline_cluster_makes_the_move_when_it_returns() {
    let mut case = Move::prepare("", None);
    case.fleet.site("b").set_offline(true);
    case.fleet.push().settle().image("web", "2").image("db", "2").push().settle().site("b").set_offline(false);
    case.assert_owners("db db db");
}

#[test]
fn a_merged_bundle_leaves_only_after_the_new_owner_has_its_objects() {
    let mut case = Move::prepare("", Some("db"));
    case.fleet.rename("web/web.yaml", "db/web.yaml").remove("web").push();
    case.assert_owners("db web web");
    case.fleet.approve("db");
    case.assert_owners("db db db");
    assert_eq!([case.fleet.bundles(), case.fleet.histories("web")], ["db db db", "1 1 1"]);
}

#[test]
fn a_split_gives_the_object_to_a_new_bundle() {
    let mut case = Move::prepare("", None);
    case.fleet.rename("db/claim.yaml", "storage/claim.yaml").bundle("storage", "").push();
    case.assert_owners("storage storage storage");
    case.fleet.roll_back("web");
    case.assert_owners("storage storage storage");
}

#[test]
fn a_moved_object_can_be_deleted_later() {
    let mut case = Move::prepare("", None);
    case.fleet.push().settle().remove("db/claim.yaml").push().settle().approve_deletions("db").settle();
    assert_eq!(case.fleet.owners(CLAIM, "data"), "- - -");
    assert_calm(&case.fleet);
}

#[test]
fn a_cluster_that_joins_halfway_gets_the_object_once() {
    for gated in ["web", "db"] {
        let mut case = Move::prepare("", Some(gated));
        case.fleet.image("web", "2").push().settle().cluster("c", "").push().settle();
        assert_calm(&case.fleet);
        assert_eq!(case.fleet.approve(gated).settle().owners(CLAIM, "data"), "db db db db");
        assert_calm(&case.fleet);
    }
}

#[test]
fn within_an_application_a_rollback_moves_the_object_back() {
    let mut case = Move::prepare("", None);
    case.fleet.rename("db/claim.yaml", "web/claim.yaml").bundle("web", IN_SHOP).bundle("db", IN_SHOP).push().settle();
    case.fleet.image("web", "2").push().settle().rename("web/claim.yaml", "db/claim.yaml").push();
    case.assert_owners("db db db");
    case.fleet.command("web", &Verb::RollBack { to: None });
    case.assert_owners("web web web");
}

#[test]
fn an_error_in_the_former_owner_does_not_fail_the_new_one() {
    let mut case = Move::prepare(ROLLS_BACK, None);
    assert_ne!(case.fleet.image("db", "2").write("web/typo.yaml", "kind: [").push_with_errors(), "");
    case.fleet.settle().remove("web/typo.yaml").push();
    case.assert_owners("db db db");
    assert_eq!(case.fleet.histories("db"), "1,2 1,2 1,2");
}

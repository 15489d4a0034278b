//! Content that the hub has changed, and not Git, waits for an approval.

use hub_releases::rules::holds::Hold;

use crate::fixtures::{IN_SHOP, three_clusters, web};

#[test]
fn the_same_rendering_needs_no_approval() {
    let mut fleet = web("");
    fleet.rerender().image("web", "2").push().settle();
    assert_eq!(fleet.tags("web"), "2 2 2");
}

#[test]
fn a_commit_that_touches_the_bundle_takes_the_new_rendering_along() {
    let mut fleet = web("");
    fleet.image("web", "rendered").rerender().settle();
    assert_eq!(fleet.tags("web"), "1 1 1");
    assert_eq!(fleet.hold("web", "canary"), Some(Hold::Approval));
    fleet.image("web", "2").push().settle();
    assert_eq!(fleet.histories("web"), "1,2 1,2 1,2");
}

#[test]
fn another_bundle_of_the_application_does_not_carry_it_past_the_approval() {
    let mut fleet = three_clusters("");
    fleet.bundle("db", IN_SHOP).image("db", "1").bundle("web", IN_SHOP).image("web", "1").push().settle();
    fleet.image("db", "rendered").rerender().settle();
    fleet.image("web", "2").push().settle();
    assert_eq!([fleet.tags("db"), fleet.tags("web")], ["1 1 1"; 2]);
    fleet.approve("web").settle();
    assert_eq!([fleet.tags("db"), fleet.tags("web")], ["rendered rendered rendered", "2 2 2"]);
    fleet.image("web", "3").push().settle();
    assert_eq!(fleet.tags("web"), "3 3 3");
}

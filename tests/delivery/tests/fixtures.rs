//! The fleets that scenarios start from.

use tests_delivery::fleet::Fleet;

pub(crate) const CANARY: &str = "{name: canary, selector: {matchLabels: {ring: canary}}, soak: 5m}";
pub(crate) const ROLLS_BACK: &str = "onFailure: rollback";
pub(crate) const APPROVAL: &str = "approval: required";
pub(crate) const IN_SHOP: &str = "application: shop";
pub(crate) const IN_STAGING: &str = "targets: [{selector: {matchLabels: {env: staging}}}]";
pub(crate) const IN_PRODUCTION: &str = "targets: [{selector: {matchLabels: {env: production}}}]";

/// A policy with the waves `canary` and `rest`. The arguments are further fields of the policy, and of `rest`.
pub(crate) fn two_waves(policy: &str, rest: &str) -> String {
    format!("waves: [{CANARY}, {{name: rest, {rest}}}], {policy}")
}

/// The clusters `canary`, `a` and `b`, and [`two_waves`] as the default policy. Nothing is pushed yet.
pub(crate) fn three_clusters(policy: &str) -> Fleet {
    let mut fleet = Fleet::default();
    fleet.cluster("canary", "ring: canary").cluster("a", "ring: rest").cluster("b", "ring: rest");
    fleet.policy("default", &two_waves(policy, ""));
    fleet
}

/// [`three_clusters`] that run `web:1`.
pub(crate) fn web(policy: &str) -> Fleet {
    let mut fleet = three_clusters(policy);
    fleet.bundle("web", "").image("web", "1").push().settle();
    assert_eq!(fleet.tags("web"), "1 1 1");
    fleet
}

/// Like [`web`], but from now on the wave `rest` has these fields.
pub(crate) fn web_with_rest(policy: &str, rest: &str) -> Fleet {
    let mut fleet = web(policy);
    fleet.policy("default", &two_waves(policy, rest)).push();
    fleet
}

/// [`three_clusters`] that run `db:1` and `web:1`. `spec` has further fields of the bundle `web`.
pub(crate) fn web_and_db(policy: &str, spec: &str) -> Fleet {
    let mut fleet = three_clusters(policy);
    fleet.bundle("db", "").image("db", "1").bundle("web", spec).image("web", "1").push().settle();
    assert_eq!([fleet.tags("db"), fleet.tags("web")], ["1 1 1"; 2]);
    fleet
}

/// Every connected spoke says that all its bundles are applied and work.
#[track_caller]
pub(crate) fn assert_calm(fleet: &Fleet) {
    assert_eq!(fleet.troubles(), [""; 0]);
}

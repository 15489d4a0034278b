//! Tests of the content that clusters have applied, as the versions matrix shows it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::state::command::{Command, OperatorAction, OperatorRequest};
use hub_releases::rules::memory::REMEMBERED;
use proto_model::{Health, Sync};

use super::{Axes, VersionIndex};
use crate::simulate::test_hub::{TestHub, WEB};

const POLICY: &str = r#"{"waves": [{}], "onFailure": "continue"}"#;
const APPLIED: (Sync, Health) = (Sync::Applied, Health::Healthy);
const FAILED: (Sync, Health) = (Sync::Failed, Health::Healthy);

struct World {
    hub: TestHub,
    index: VersionIndex,
}

impl World {
    /// Clusters `a` and `b` have applied `web:1`, of the chart `web-1.0.0`.
    fn new() -> Self {
        let mut world = Self { hub: TestHub::new(), index: VersionIndex::default() };
        world.hub.declare(WEB, "ab", POLICY).chart = "web-1.0.0".into();
        world.hub.commit();
        assert_eq!(world.shown(), "");
        world.hub.apply().goals.bundles.get_mut(WEB).unwrap().chart.clear();
        assert_eq!(world.shown(), "web:1 web-1.0.0 #1 ab");
        world
    }

    /// Each version's images, chart, commit and clusters. `+` marks a partial one and `?` an incomplete one.
    fn shown(&mut self) -> String {
        let (fleet, bodies) = (&self.hub.hub.fleet, &self.hub.hub.status);
        let (bundles, groups) = (vec![(WEB.into(), [0, 1].into())], vec![(String::new(), [0, 1].into())]);
        let axes = Axes { fleet: fleet.clone(), bundles, groups, offline: Default::default() };
        let [updated, built] = [&mut self.index, &mut VersionIndex::default()].map(|index| {
            let matrix = index.matrix(&axes, bodies);
            let versions = matrix.cells(None, None).flat_map(|cell| cell.versions).map(|count| {
                let version = count.version;
                let marks = "+".repeat(count.is_partial.into()) + &"?".repeat(version.is_incomplete.into());
                let commit = fleet.sources()["main"].heads.iter().position(|head| *head == *version.commit);
                let content = [&version.images[..], &version.charts].concat().join(" ");
                format!("{marks}{content} #{} {}", commit.map_or(0, |index| index + 1), count.example_clusters.concat())
            });
            versions.collect::<Vec<_>>().join(", ")
        });
        assert_eq!(updated, built);
        updated
    }
}

#[test]
fn versions_follow_reports_and_not_assignments() {
    let mut world = World::new();
    world.hub.push("2");
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 ab");
    world.hub.report("b", WEB, FAILED);
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 ab, +web:2 #2 b");
    world.hub.push("3");
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 ab, +web:2 #2 b");
    // A failed drift correction does not undo the release.
    world.hub.report("b", WEB, APPLIED).report("b", WEB, FAILED);
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 a, web:3 #3 b");
    world.hub.hub.queue.push(Command::Operator(OperatorRequest {
        groups: Vec::new(),
        request: "replace".into(),
        actor: "ann".into(),
        reason: String::new(),
        action: OperatorAction::ReplaceCluster("a".into()),
        answer: None,
    }));
    world.hub.pass(0);
    assert_eq!(world.shown(), "web:3 #3 b");
}

#[test]
fn applied_content_outlives_the_history() {
    let mut world = World::new();
    let first = world.hub.pair(WEB, "1").variant;
    world.hub.set_offline("a");
    for tag in (2..).take(2 * REMEMBERED) {
        world.hub.push(&tag.to_string());
        world.hub.apply();
    }
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 a, web:41 #41 b");
    assert_eq!(world.hub.set_offline("").hub.fleet.bundle(WEB).unwrap().assigned().len(), 2);
    assert_eq!(world.shown(), "web:1 web-1.0.0 #1 a, web:41 #41 b");
    assert!(world.hub.hub.fleet.referenced().contains(&first));
    world.hub.apply();
    assert_eq!(world.shown(), "web:41 #41 ab");
}

#[test]
fn unknown_content_is_marked_until_it_is_known() {
    let mut world = World::new();
    world.hub.push("2");
    let second = world.hub.apply().pair(WEB, "2").variant;
    let body = world.hub.hub.status.bodies.remove(&second).unwrap();
    assert_eq!(world.shown(), "? #2 ab");
    world.hub.hub.status.bodies.insert(second, body);
    assert_eq!(world.shown(), "web:2 #2 ab");
}

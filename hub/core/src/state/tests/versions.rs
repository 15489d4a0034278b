//! Tests of the content that clusters have applied, as the versions matrix shows it.

use proto_model::{Variables, Variant};
use serde_json::json;

use super::*;
use crate::status::versions::{Axes, VersionIndex};

struct World {
    hub: Hub,
    bodies: BTreeMap<Digest, Arc<[u8]>>,
    index: VersionIndex,
}

impl World {
    /// Clusters `a` and `b` have applied `web:1`.
    fn new(level: u32) -> Self {
        let mut world = Self { hub: Hub::new(&["a", "b"]), bodies: BTreeMap::new(), index: VersionIndex::default() };
        apply(&mut world.hub.fleet, Command::Level(level)).unwrap();
        world.release(1, "c1");
        assert_eq!(world.shown(), "");
        ["a", "b"].into_iter().for_each(|cluster| world.report(cluster, Sync::Applied, false));
        assert_eq!(world.shown(), "web:1 c1 ab");
        world
    }

    fn release(&mut self, tag: u32, commit: &str) -> Pair {
        let mut put = |body: Vec<u8>| {
            self.bodies.insert(Digest::of(&body), body.clone().into());
            Digest::of(&body)
        };
        let spec = json!({"containers": [{"image": format!("web:{tag}")}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
        let objects = vec![put(pod.to_string().into_bytes())];
        let variant = put(Variant { objects, ..Variant::default() }.encode());
        let pair = Pair { variant, variables: Variables::default().digest() };
        self.hub.facts.0.insert(variant, Identities::default());
        self.hub.publish(commit, &[("web", pair)]);
        pair
    }

    fn report(&mut self, cluster: &str, sync: Sync, suspended: bool) {
        let hub = &mut self.hub;
        let pair = hub.fleet.assigned(&hub.bundle("web"), hub.fleet.clusters[cluster].number).unwrap();
        let (bundle, generation) = ("main/web".into(), hub.generation(cluster));
        let report = Report { bundle, generation, sync, suspended, ..hub.healthy_report(&pair) };
        hub.queue.report(cluster.into(), hub.session(cluster), report);
        hub.run();
    }

    /// Each version's images, commit and clusters. `+` marks a partial one and `?` an incomplete one.
    fn shown(&mut self) -> String {
        let (bundles, groups) = (vec![("main/web".into(), [0, 1].into())], vec![(String::new(), [0, 1].into())]);
        let axes = Axes { fleet: self.hub.fleet.clone(), bundles, groups, offline: Default::default() };
        let [updated, built] = [&mut self.index, &mut VersionIndex::default()].map(|index| {
            let matrix = index.matrix(&axes, &self.bodies);
            let versions = matrix.cells(None, None).flat_map(|cell| cell.versions).map(|count| {
                let version = count.version;
                let marks = "+".repeat(count.is_partial.into()) + &"?".repeat(version.is_incomplete.into());
                format!("{marks}{} {} {}", version.images.concat(), version.commit, count.example_clusters.concat())
            });
            versions.collect::<Vec<_>>().join(", ")
        });
        assert_eq!(updated, built);
        updated
    }
}

#[test]
fn versions_follow_reports_and_not_assignments() {
    let mut world = World::new(LEVEL);
    world.release(2, "c2");
    world.report("a", Sync::Waiting, true);
    assert_eq!(world.shown(), "web:1 c1 ab");
    world.report("b", Sync::Failed, false);
    world.release(3, "c3");
    assert_eq!(world.shown(), "web:1 c1 ab, +web:2 c2 b");
    world.report("b", Sync::Applied, false);
    // A failed drift correction does not undo the release.
    world.report("b", Sync::Failed, false);
    assert_eq!(world.shown(), "web:1 c1 a, web:3 c3 b");
    world.release(4, "c4");
    world.release(3, "c5");
    world.report("b", Sync::Applied, false);
    assert_eq!(world.shown(), "web:1 c1 a, web:3 c5 b");
    apply(&mut world.hub.fleet, operator("replace", OperatorAction::ReplaceCluster("a".into()))).unwrap();
    assert_eq!(world.shown(), "web:3 c5 b");
    for tag in 4..=9 {
        world.release(tag, &format!("d{tag}"));
        world.report("b", Sync::Failed, false);
    }
    assert!(world.shown().starts_with("web:3 c5 b, +?  b, +web:5 d5 b"), "{}", world.shown());
}

#[test]
fn applied_content_outlives_the_history_and_a_sweep() {
    let mut world = World::new(LEVEL);
    let first = world.release(1, "c1");
    world.hub.fleet.record_chart("main/web", "web-1.0.0");
    let unused = world.release(2, "c2");
    world.hub.fleet.record_chart("main/web", "web-2.0.0");
    for tag in (3..).take(2 * limits::RELEASES_KEPT) {
        world.release(tag, &format!("c{tag}"));
        world.report("b", Sync::Applied, false);
    }
    let sweep = |world: &mut World, tag: u32| {
        for number in 0..3_000_u32 {
            world.hub.fleet.pairs.intern(Pair { variables: Digest::of(&number.to_be_bytes()), ..unused });
        }
        world.release(tag, "last");
        world.hub.fleet.referenced()
    };
    let kept = sweep(&mut world, 1_000);
    assert!(kept.contains(&first.variant) && !kept.contains(&unused.variant));
    assert_eq!(world.hub.bundle("web").charts.values().collect::<Vec<_>>(), ["web-1.0.0"]);
    world.report("b", Sync::Applied, false);
    assert_eq!(world.shown(), "web:1 c1 a, web:1000 last b");
    world.report("a", Sync::Applied, false);
    assert!(!sweep(&mut world, 1_001).contains(&first.variant));
}

#[test]
fn unknown_content_is_marked_until_it_is_known() {
    let mut world = World::new(8);
    let second = world.release(2, "c2");
    world.report("b", Sync::Applied, false);
    let body = world.bodies.remove(&second.variant).unwrap();
    assert_eq!(world.shown(), "?  a, ? c2 b");
    world.bodies.insert(second.variant, body);
    assert_eq!(world.shown(), "?  a, web:2 c2 b");
    assert!(world.hub.bundle("web").applied.is_empty(), "older replicas cannot read it");
    apply(&mut world.hub.fleet, Command::Level(LEVEL)).unwrap();
    world.release(3, "c3");
    assert_eq!(world.shown(), "?  a, web:2 c2 b");
}

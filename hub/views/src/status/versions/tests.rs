//! Tests of the content that clusters have applied, as the versions matrix shows it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_core::leader::proposals::ProposalQueue;
use hub_core::planner::guard::Facts;
use hub_core::publish::{self, DesiredBundle, Head};
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest};
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_desired::source::catalog::Guard;
use proto_model::{Digest, Health, Report, Sync, Variables, Variant};
use serde_json::json;

use super::*;

const WEB: &str = "main/web";

/// No release deletes anything, so the guard holds none.
struct NoObjects;

impl Facts for NoObjects {
    fn identities(&self, _: &Pair) -> Option<Arc<Identities>> {
        Some(Arc::default())
    }
}

struct World {
    fleet: Fleet,
    queue: ProposalQueue,
    bodies: BTreeMap<Digest, Arc<[u8]>>,
    index: VersionIndex,
}

impl World {
    /// Clusters `a` and `b` have applied `web:1`.
    fn new() -> Self {
        Self::with_chart("")
    }

    fn with_chart(chart: &str) -> Self {
        let mut world = Self {
            fleet: Fleet::new("h"),
            queue: ProposalQueue::new(),
            bodies: BTreeMap::new(),
            index: VersionIndex::default(),
        };
        world.queue.push(Command::Source {
            source: "main".into(),
            url: "/r".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        let declared = ["a", "b"].map(|name| (name.to_owned(), BTreeMap::new()));
        world.queue.push(publish::declare(&world.fleet, "main", &declared.into()).unwrap());
        world.run();
        world.release_chart(1, "c1", chart);
        assert_eq!(world.shown(), "");
        ["a", "b"].into_iter().for_each(|cluster| world.report(cluster, Sync::Applied, false));
        assert_eq!(world.shown(), "web:1 c1 ab");
        world
    }

    fn apply(&mut self, command: Command) {
        self.fleet.apply(&Entry { parent: self.fleet.revision(), at_unix_millis: 1, commands: vec![command] }).unwrap();
    }

    fn run(&mut self) {
        while let Some(next) = self.queue.next(&self.fleet, &NoObjects, &Guard::default(), 1_700_000_000_000) {
            assert_eq!(next.invalid_moves, []);
            assert_eq!(Entry::decode(&next.entry.encode()).unwrap(), next.entry);
            self.fleet.apply(&next.entry).unwrap();
            assert_eq!(Fleet::decode(&self.fleet.encode()).unwrap(), self.fleet);
        }
    }

    fn release(&mut self, tag: u32, commit: &str) -> Pair {
        self.release_chart(tag, commit, "")
    }

    fn release_chart(&mut self, tag: u32, commit: &str, chart: &str) -> Pair {
        let mut put = |body: Vec<u8>| {
            self.bodies.insert(Digest::of(&body), body.clone().into());
            Digest::of(&body)
        };
        let spec = json!({"containers": [{"image": format!("web:{tag}")}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec});
        let objects = vec![put(pod.to_string().into_bytes())];
        let variant = put(Variant { objects, ..Variant::default() }.encode());
        let pair = Pair { variant, variables: Variables::default().digest() };
        let web = DesiredBundle { path: "web".into(), goal: vec![(pair, [0, 1].into())], ..DesiredBundle::default() };
        let head = Head {
            source: "main".into(),
            commit: commit.into(),
            catalog: Digest::of(commit.as_bytes()),
            bundles: [(WEB.to_owned(), web)].into(),
            ..Head::default()
        };
        for mut command in publish::publish(&self.fleet, &head) {
            if let Command::Publish(last) = &mut command {
                last.bundles.iter_mut().for_each(|bundle| bundle.chart = chart.into());
            }
            self.queue.push(command);
        }
        self.run();
        pair
    }

    fn report(&mut self, cluster: &str, sync: Sync, suspended: bool) {
        let known = &self.fleet.clusters()[cluster];
        let pair = self.fleet.assigned(&self.fleet.bundles()[WEB], known.number).unwrap();
        let report = Report {
            bundle: WEB.into(),
            generation: known.generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync,
            health: Health::Healthy,
            drifted: false,
            suspended,
            installed: true,
            objects: 1,
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        };
        self.queue.report(cluster.into(), known.session_id(), report);
        self.run();
    }

    /// Each version's images, commit and clusters. `+` marks a partial one and `?` an incomplete one.
    fn shown(&mut self) -> String {
        let (bundles, groups) = (vec![("main/web".into(), [0, 1].into())], vec![(String::new(), [0, 1].into())]);
        let axes = Axes { fleet: self.fleet.clone(), bundles, groups, offline: Default::default() };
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
    let mut world = World::new();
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
    world.apply(Command::Operator(OperatorRequest {
        groups: Vec::new(),
        request: "replace".into(),
        actor: "ann".into(),
        reason: String::new(),
        action: OperatorAction::ReplaceCluster("a".into()),
    }));
    assert_eq!(world.shown(), "web:3 c5 b");
    for tag in 4..=9 {
        world.release(tag, &format!("d{tag}"));
        world.report("b", Sync::Failed, false);
    }
    assert!(world.shown().starts_with("web:3 c5 b, +?  b, +web:5 d5 b"), "{}", world.shown());
}

#[test]
fn applied_content_outlives_the_history_and_a_sweep() {
    let mut world = World::with_chart("web-1.0.0");
    let first = world.release(1, "c1");
    let unused = world.release_chart(2, "c2", "web-2.0.0");
    for tag in (3..).take(2 * limits::RELEASES_KEPT) {
        world.release(tag, &format!("c{tag}"));
        world.report("b", Sync::Applied, false);
    }
    let sweep = |world: &mut World, tag: u32| {
        for number in 0..3_000_u32 {
            world.fleet.edit_for_test().pairs.intern(Pair { variables: Digest::of(&number.to_be_bytes()), ..unused });
        }
        world.release(tag, "last");
        world.fleet.referenced()
    };
    let kept = sweep(&mut world, 1_000);
    assert!(kept.contains(&first.variant) && !kept.contains(&unused.variant));
    assert_eq!(world.fleet.bundles()[WEB].past.charts().values().collect::<Vec<_>>(), ["web-1.0.0"]);
    world.report("b", Sync::Applied, false);
    assert_eq!(world.shown(), "web:1 c1 a, web:1000 last b");
    world.report("a", Sync::Applied, false);
    assert!(!sweep(&mut world, 1_001).contains(&first.variant));
}

#[test]
fn unknown_content_is_marked_until_it_is_known() {
    let mut world = World::new();
    let second = world.release(2, "c2");
    // A hub of 0.1.0 has taken the same steps, and has not recorded what `a` has applied.
    let mut snapshot = include_bytes!("../commit_tests/snapshots/level-8-versions").as_slice();
    world.fleet = hub_migrate::OldFleet::read(&mut snapshot).unwrap().convert().unwrap();
    world.index = VersionIndex::default();
    let body = world.bodies.remove(&second.variant).unwrap();
    assert_eq!(world.shown(), "?  a, ? c2 b");
    world.bodies.insert(second.variant, body);
    assert_eq!(world.shown(), "?  a, web:2 c2 b");
    world.release(3, "c3");
    assert_eq!(world.shown(), "?  a, web:2 c2 b");
}

//! Tests of commit outcomes and rollout summaries, on a fleet that the real planner drives.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod application_tests;
mod backfill_tests;
mod cause_tests;
mod cover_tests;
mod deadline_tests;
mod decision_tests;
mod failing_tests;
mod freeze_tests;
mod guarantee_tests;
mod lapse_tests;
mod model_tests;
mod namespace_tests;
mod notification_tests;
mod observer_tests;
mod on_call_tests;
mod pending_tests;
mod promotion_tests;
mod result_tests;
mod revert_tests;
mod rollback_tests;
mod target_tests;
mod verdict_tests;
mod withheld_tests;
mod witness_tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::leader::proposals::ProposalQueue;
use hub_core::planner::guard::Facts;
use hub_core::planner::{Connectivity, PlannerInputs};
use hub_core::publish::{self, DesiredBundle};
use hub_core::state::Fleet;
use hub_core::state::command::{
    Command, OperatorAction, OperatorRequest, ResyncedBundle, ResyncedCluster, RolloutAction,
};
use hub_desired::goal::{Bits, Pair, UnrenderedGap};
use hub_desired::removals::Identities;
use hub_desired::source::catalog::{self, DefectReason, Guard};
use proto_model::ansible::Backend;
use proto_model::{Digest, GroupKind, Health, Identity, ObjectProblem, Report, Sync, Value, Variables, Variant};

use super::CommitState::{Failed, InProgress, Succeeded, Unknown};
use super::*;

const WEB: &str = "main/web";
const CLUSTERS: [&str; 3] = ["a", "b", "c"];
const CANARY: &str = r#"{"name": "canary", "selector": {"matchLabels": {"name": "a"}}"#;

/// Clusters `a` (the canary), `b` and `c`, on which commit 1 of bundle `web` is healthy.
struct Hub {
    fleet: Fleet,
    queue: ProposalQueue,
    replica: Replica,
    policy: String,
    /// The bundles of the next commit, with the name of their content.
    bundles: BTreeMap<&'static str, &'static str>,
    /// Other content for single clusters; empty to leave a cluster out.
    overrides: BTreeMap<&'static str, &'static str>,
    /// Each dependent with a dependency.
    dependencies: Vec<[&'static str; 2]>,
    defects: HeadDefects,
    /// Those of the accepted head, while `defects` has those of the next.
    published_defects: Vec<catalog::Defect>,
    gap: Option<UnrenderedGap>,
    /// The commits that the next one removes from the branch.
    force_pushed: Vec<String>,
    mono_millis: u64,
    unix_millis: u64,
}

#[derive(Default)]
struct Replica {
    offline: Vec<&'static str>,
    has_just_started: bool,
    reports: BTreeMap<(String, String), Arc<Report>>,
    inputs: PlannerInputs,
    defects: BTreeMap<String, Defect>,
    /// The variants that differ from one ConfigMap which any spoke can apply.
    contents: BTreeMap<Digest, Content>,
    bodies: BTreeMap<Digest, Arc<[u8]>>,
}

impl Replica {
    /// Commas separate the fields of the one manifest, and the values of the variables.
    fn add_bodies(&mut self, content: &str) {
        let (variant, variables) = content.split_once('/').unwrap_or((content, ""));
        let parts =
            |text: &str| Vec::from_iter(text.split(',').zip(0..).map(|(part, at)| (format!("p{at}"), part.to_owned())));
        let data = BTreeMap::from_iter(parts(variant));
        let manifest =
            serde_json::json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": data});
        let manifest = manifest.to_string().into_bytes();
        let objects = vec![Digest::of(&manifest)];
        self.bodies.insert(objects[0], manifest.into());
        self.bodies.insert(pair(content).variant, Variant { objects, ..Variant::default() }.encode().into());
        if !variables.is_empty() {
            let table =
                Variables::from_iter(parts(variables).into_iter().map(|(name, text)| (name, Value::Text(text))));
            self.bodies.insert(pair(content).variables, table.encode().into());
        }
    }
}

#[derive(Default)]
struct Content {
    /// The names of its ConfigMaps; `None` if its body is missing.
    objects: Option<&'static [&'static str]>,
    /// Replaces `objects`.
    identities: Option<Identities>,
    dependencies: Vec<proto_model::variant::Dependency>,
    apply_rules: u32,
    backend: Option<Backend>,
}

impl Facts for Replica {
    fn identities(&self, of: &Pair) -> Option<Arc<Identities>> {
        let has_extra = ["extra", "extra-template"].iter().any(|content| pair(content).variant == of.variant);
        let kind =
            |name: &str| GroupKind::of("v1", if name == "claim" { "PersistentVolumeClaim" } else { "ConfigMap" });
        let identity = |name: &str| Identity { kind: kind(name), namespace: "shop".into(), name: name.into() };
        if let Some(content) = self.contents.get(&of.variant) {
            let config_maps = content.objects?.iter().copied().map(identity);
            return Some(Arc::new(content.identities.clone().unwrap_or_else(|| config_maps.collect())));
        }
        Some(Arc::new(std::iter::once("web").chain(has_extra.then_some("extra")).map(identity).collect()))
    }

    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest).cloned()
    }

    fn variable_table(&self, digest: &Digest) -> Option<Arc<Variables>> {
        Variables::decode(&self.body(digest)?).ok().map(Arc::new)
    }

    /// The content `a,b` has the versions `a` and `b` of two objects.
    fn contents(&self, of: &Pair) -> Option<hub_desired::desired::Contents> {
        let versions = ["0,0", "1,0", "1,1", "0,1"].into_iter().find(|content| pair(content) == *of)?;
        let identity = |name: &str| Identity {
            kind: GroupKind::of("v1", "ConfigMap"),
            namespace: "shop".into(),
            name: name.into(),
        };
        Some(
            ["web", "proxy"]
                .into_iter()
                .map(identity)
                .zip(versions.split(',').map(|version| Digest::of(version.as_bytes())))
                .collect(),
        )
    }

    fn object_set(&self, variant: &Digest) -> Option<hub_core::planner::guard::ObjectSet> {
        let fixed = ["template", "extra-template"].map(pair).into_iter().find(|one| one.variant == *variant)?;
        self.identities(&fixed).as_deref().map(hub_core::planner::guard::ObjectSet::of)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<proto_model::variant::Dependency>> {
        Some(self.contents.get(variant).map(|content| content.dependencies.clone()).unwrap_or_default())
    }

    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        Some(self.contents.get(variant).map_or(0, |content| content.apply_rules))
    }

    fn backend(&self, variant: &Digest) -> Option<Backend> {
        self.contents.get(variant)?.backend
    }

    /// The template of `pending/x` is `x`.
    fn pending_template(&self, table: &Digest) -> Option<Digest> {
        Some(*table)
    }

    fn last_report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.report(cluster, bundle)
    }
}

impl StatusSource for Replica {
    fn awaits_reconnect(&self, _: &str) -> bool {
        self.has_just_started
    }

    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: !self.offline.contains(&cluster), ..Connection::default() })
    }

    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.reports.get(&(cluster.to_owned(), bundle.to_owned())).cloned()
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.clone()
    }

    fn defects(&self, _: &Digest) -> BTreeMap<String, Defect> {
        self.defects.clone()
    }
}

fn id(commit: u8) -> String {
    if commit < 10 { commit.to_string().repeat(40) } else { format!("{commit:a<40}") }
}

/// The part after a slash stands for the variables.
fn pair(content: &str) -> Pair {
    let (variant, variables) = match content.split_once('/') {
        Some((variant, variables)) => (variant, Digest::of(variables.as_bytes())),
        None => (content, Variables::default().digest()),
    };
    let variant = match variant {
        "withheld" => hub_desired::goal::withheld::digest(),
        "pending" => hub_desired::goal::pending::digest(),
        "unchecked" => hub_desired::goal::pending::unchecked_digest(),
        _ => Digest::of(variant.as_bytes()),
    };
    Pair { variant, variables }
}

impl Hub {
    fn new() -> Self {
        let mut hub = Self::empty();
        hub.commit(1, "one").settle();
        hub
    }

    /// Before commit 1.
    /// Continues from the snapshot of a hub at an earlier fleet level, which has been through the same steps as this one.
    fn upgrade_from(&mut self, mut snapshot: &[u8]) -> &mut Self {
        self.fleet = hub_migrate::OldFleet::read(&mut snapshot).unwrap().convert().unwrap();
        self.queue = ProposalQueue::new();
        self.offline(&[])
    }

    fn empty() -> Self {
        let mut hub = Self {
            fleet: Fleet::new("h"),
            queue: ProposalQueue::new(),
            replica: Replica::default(),
            policy: r#"{"waves": [{}]}"#.into(),
            bundles: BTreeMap::new(),
            overrides: BTreeMap::new(),
            dependencies: Vec::new(),
            defects: HeadDefects::default(),
            published_defects: Vec::new(),
            gap: None,
            force_pushed: Vec::new(),
            mono_millis: 0,
            unix_millis: 1_700_000_000_000,
        };
        hub.add_source("main");
        let labels = |name: &str| (name.to_owned(), BTreeMap::from([("name".to_owned(), name.to_owned())]));
        hub.apply(publish::declare(&hub.fleet, "main", &CLUSTERS.map(labels).into()).unwrap());
        for name in CLUSTERS {
            hub.fleet.edit_for_test().clusters.get_mut(name).unwrap().key = Some(Digest::default());
        }
        hub.offline(&[]);
        hub
    }

    fn add_source(&mut self, source: &str) -> &mut Self {
        let (url, reference) = ("/r".into(), "main".into());
        self.apply(Command::Source { source: source.into(), url, reference, path: source.into(), verified: false })
    }

    fn label(&mut self, cluster: &str, key: &str, value: &str) -> &mut Self {
        let mut labels = self.fleet.clusters()[cluster].labels();
        labels.insert(key.into(), value.into());
        let declared = [(cluster.to_owned(), labels)].into();
        self.apply(Command::Declare { source: "main".into(), declared, undeclared: <_>::default() })
    }

    fn apply(&mut self, command: Command) -> &mut Self {
        self.queue.push(command);
        self.advance(0)
    }

    fn advance(&mut self, minutes: u64) -> &mut Self {
        self.mono_millis += minutes * 60_000;
        self.unix_millis += minutes * 60_000 + 1;
        let _ = self.queue.poll_timers(&self.fleet, self.unix_millis, self.mono_millis);
        while let Some(next) = self.queue.next(&self.fleet, &self.replica, &Guard::default(), self.unix_millis) {
            self.fleet.apply(&next.entry).unwrap();
        }
        self.replica.inputs = self.queue.inputs().clone();
        self
    }

    /// A canary wave and a second wave, with extra fields for each and for the policy.
    fn waves(&mut self, canary: &str, rest: &str, policy: &str) -> &mut Self {
        self.policy = format!(r#"{{"waves": [{CANARY}{canary}}}, {{"name": "rest"{rest}}}]{policy}}}"#);
        self
    }

    fn on_failure(&mut self, action: &str) -> &mut Self {
        self.waves("", "", &format!(r#", "onFailure": "{action}""#))
    }

    fn commit(&mut self, commit: u8, content: &'static str) -> &mut Self {
        self.bundles.insert(WEB, content);
        self.publish(commit)
    }

    fn publish(&mut self, commit: u8) -> &mut Self {
        self.publish_with(commit, true)
    }

    /// Publishes other content for `web` that nobody has edited, as after an upgrade.
    fn render_again(&mut self, commit: u8, content: &'static str) -> &mut Self {
        self.bundles.insert(WEB, content);
        self.publish_with(commit, false)
    }

    fn publish_with(&mut self, commit: u8, is_edited: bool) -> &mut Self {
        self.bundles.values().chain(self.overrides.values()).for_each(|content| self.replica.add_bodies(content));
        let desired = |(name, content): (&&str, &&str)| {
            // A key is a cluster, or "BUNDLE in CLUSTER".
            let own = |cluster: &str| self.overrides.get(format!("{name} in {cluster}").as_str());
            let contents = CLUSTERS.map(|cluster| own(cluster).or(self.overrides.get(cluster)).unwrap_or(content));
            let goal = contents.into_iter().zip(0..).filter(|(content, _)| !content.is_empty());
            let goal = goal.map(|(content, cluster)| (pair(content), [cluster].into())).collect();
            let policy = Some(Arc::new(serde_json::from_str(&self.policy).unwrap()));
            let own = self.dependencies.iter().filter(|[dependent, _]| dependent == name);
            let depends_on = own.map(|[_, dependency]| (*dependency).to_owned()).collect();
            let desired = DesiredBundle { policy, goal, depends_on, ..Default::default() };
            (
                (*name).to_owned(),
                publish::BundleUpdate::new(&self.fleet, name, &desired).with_edit(&self.fleet, is_edited),
            )
        };
        let (bundles, gap) = (self.bundles.iter().map(desired).collect(), self.gap.clone());
        let publish::Head::<DesiredBundle> { catalog, defects, held, unchanged, .. } = publish::Head::default();
        let head = publish::Head {
            source: "main".into(),
            commit: id(commit),
            bundles,
            gap,
            catalog,
            defects,
            held,
            unchanged,
        };
        let before = std::mem::replace(&mut self.published_defects, self.defects.defects.clone());
        let earlier = std::mem::take(&mut self.defects.earlier);
        self.defects.earlier = publish::earlier_heads(&self.fleet, "main", &id(commit), &before, earlier);
        for mut command in publish::publish_updates(&self.fleet, head) {
            if let Command::Publish(publish) = &mut command {
                publish::add_removed_commits(publish, &self.fleet, &std::mem::take(&mut self.force_pushed));
            }
            self.queue.push(command);
        }
        self.advance(0)
    }

    /// Defines what a content name stands for.
    fn content(&mut self, name: &str, objects: &'static [&'static str]) -> &mut Content {
        self.replica
            .contents
            .entry(pair(name).variant)
            .or_insert(Content { objects: Some(objects), ..Content::default() })
    }

    /// Whether the clusters are assigned these contents of `web`; an empty one stands for no assignment.
    fn assigns(&self, contents: [&str; 3]) -> bool {
        let expected = contents.map(|content| (!content.is_empty()).then(|| pair(content)));
        [0, 1, 2].map(|cluster| self.fleet.assigned(&self.fleet.bundles()[WEB], cluster)) == expected
    }

    /// Replaces the state with a backup, and lets these clusters report what they were assigned.
    fn restore(&mut self, backup: Fleet, reporting: &[&str]) -> &mut Self {
        let lost = std::mem::replace(&mut self.fleet, backup.recovered(self.unix_millis));
        self.queue = ProposalQueue::new();
        self.offline(&[]);
        for name in reporting {
            let known = &lost.clusters()[*name];
            let run = lost.assigned(&lost.bundles()[WEB], known.number);
            let differs = run != self.fleet.assigned(&self.fleet.bundles()[WEB], known.number);
            let held = Vec::from_iter(differs.then(|| ResyncedBundle {
                bundle: WEB.into(),
                run,
                permit: <_>::default(),
                objects: None,
            }));
            self.apply(Command::Recount(ResyncedCluster {
                cluster: (*name).into(),
                session: 0,
                generation: known.generation,
                held,
                gone: Vec::new(),
                is_last: true,
                returned: None,
            }));
        }
        self
    }

    /// Publishes a commit with an error, which holds `bundle` if there is one.
    fn defect(&mut self, commit: u8, bundle: Option<&str>, message: &str) -> &mut Self {
        self.defect_with(commit, bundle, message, None)
    }

    fn defect_with(
        &mut self,
        commit: u8,
        bundle: Option<&str>,
        message: &str,
        reason: Option<DefectReason>,
    ) -> &mut Self {
        let (file, bundle) = ("web.yaml".into(), bundle.map(str::to_owned));
        self.gap = Some(UnrenderedGap { clusters: Bits::default(), only: bundle.clone() });
        if let Some(bundle) = &bundle {
            self.defects.since.entry(bundle.clone()).or_insert(self.unix_millis + 1);
            self.replica
                .defects
                .insert(bundle.clone(), Defect { message: message.into(), reason, since_unix_millis: None });
        }
        self.defects.defects =
            vec![catalog::Defect { file, line: 3, message: message.into(), bundle, note: false, reason }];
        self.publish(commit)
    }

    fn report(&mut self, cluster: &str, bundle: &str, sync: Sync, health: Health) -> &mut Self {
        self.report_with(cluster, bundle, (sync, health), |_| {})
    }

    fn report_with(
        &mut self,
        cluster: &str,
        bundle: &str,
        (sync, health): (Sync, Health),
        edit: impl Fn(&mut Report),
    ) -> &mut Self {
        let known = &self.fleet.clusters()[cluster];
        let pair = self.fleet.assigned(&self.fleet.bundles()[bundle], known.number);
        let problem = ObjectProblem::new(None, false, "bad image".into());
        let mut report = Report {
            bundle: bundle.into(),
            generation: known.generation,
            variant: pair.map(|pair| pair.variant),
            variables: pair.map(|pair| pair.variables).unwrap_or_default(),
            sync: if pair.is_some() { sync } else { Sync::Removing },
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: u64::from(pair.is_some()),
            problems: (health != Health::Healthy).then_some(problem).into_iter().collect(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        };
        edit(&mut report);
        self.replica.reports.insert((cluster.into(), bundle.into()), Arc::new(report.clone()));
        self.queue.report(cluster.into(), known.session_id(), report);
        self.advance(0)
    }

    fn healthy(&mut self, cluster: &str) -> &mut Self {
        self.report(cluster, WEB, Sync::Applied, Health::Healthy)
    }

    /// Reports Degraded, and lets the deadline pass.
    fn degrade(&mut self, cluster: &str) -> &mut Self {
        self.report(cluster, WEB, Sync::Applied, Health::Degraded).advance(16)
    }

    /// Reports every assignment of the connected clusters as healthy, until the planner has nothing more to assign.
    fn settle(&mut self) -> &mut Self {
        for cluster in CLUSTERS.repeat(3) {
            for name in self.fleet.bundles().keys().cloned().collect::<Vec<_>>() {
                if self.fleet.bundles().contains_key(&name) && !self.replica.offline.contains(&cluster) {
                    self.report(cluster, &name, Sync::Applied, Health::Healthy);
                }
            }
        }
        self
    }

    fn offline(&mut self, clusters: &[&'static str]) -> &mut Self {
        self.replica.offline = clusters.to_vec();
        let offline: roaring::RoaringBitmap = clusters.iter().map(|name| self.fleet.clusters()[*name].number).collect();
        let connectivity = Connectivity { disconnected: offline.clone(), offline, ..Connectivity::default() };
        self.queue.update_inputs(&self.fleet, connectivity, Arc::default(), Some(self.unix_millis / 60_000));
        self.advance(0)
    }

    fn operate(&mut self, action: OperatorAction) -> &mut Self {
        let request = format!("request-{}", self.fleet.revision());
        assert!(self.queue.push_request(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: "ann".into(),
            reason: "why".into(),
            action
        }));
        self.advance(0)
    }

    fn act(&mut self, action: RolloutAction) -> &mut Self {
        let goal = self.fleet.action_digest(&self.fleet.bundles()[WEB], &action);
        self.operate(OperatorAction::Rollout { bundle: WEB.into(), goal, action })
    }

    fn roll_back(&mut self) -> &mut Self {
        self.act(RolloutAction::RollBack {
            to: self.fleet.find_rollback_target(&self.fleet.bundles()[WEB], "").unwrap(),
        })
    }

    fn rewind(&mut self, commit: u8) -> &mut Self {
        self.apply(Command::Rewind { source: "main".into(), commit: id(commit) })
    }

    fn ask(&self, query: &CommitQuery) -> Result<CommitStatus, CommitQueryError> {
        commit_status(&self.fleet, &self.replica, |_| Some(self.defects.clone()), query)
    }

    fn status(&self, commit: u8) -> CommitStatus {
        self.ask(&query(commit)).unwrap()
    }
}

fn query(commit: u8) -> CommitQuery {
    CommitQuery { commit: id(commit), ..CommitQuery::default() }
}

type Scenario = fn(&mut Hub) -> &mut Hub;

const APPROVAL: &str = r#", "approval": "required""#;
const SOAK: &str = r#", "soak": "10m""#;
const WINDOW: &str = r#", "windows": [{"schedule": "0 2 * * *", "duration": "1h", "timezone": "UTC"}]"#;

/// Each scenario, with the state of commit 2 and a part of its message.
fn check(cases: &[(Scenario, CommitState, &str)]) {
    let differences: Vec<String> = (cases.iter().enumerate())
        .filter_map(|(at, (scenario, state, message))| {
            let status = scenario(&mut Hub::new()).status(2);
            let is_expected = status.state == *state && status.message.contains(message);
            (!is_expected).then(|| format!("case {at}: expected {state:?} with {message:?}, got {status:?}"))
        })
        .collect();
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn commit_waits_with_a_reason_until_everything_is_healthy() {
    check(&[
        (|hub| hub, Unknown, "has not seen this commit"),
        (|hub| hub.publish(2), Succeeded, "healthy"),
        (|hub| hub.commit(2, "two").healthy("a"), InProgress, "main/web: b is Pending (and 1 more cluster)"),
        (|hub| hub.commit(2, "one/2"), InProgress, "a is Pending"),
        (|hub| hub.commit(2, "two").settle(), Succeeded, "healthy"),
        (|hub| hub.waves("", "", "").commit(2, "two").settle(), Succeeded, "healthy"),
        (|hub| hub.waves("", APPROVAL, "").commit(2, "two").settle(), InProgress, "\"rest\" is waiting for approval"),
        (|hub| hub.waves(SOAK, "", "").commit(2, "two").settle(), InProgress, "\"canary\" is soaking for 10m"),
        (|hub| hub.waves("", SOAK, "").commit(2, "two").settle(), InProgress, "\"rest\" is soaking"),
        (|hub| hub.waves("", SOAK, "").commit(2, "two").settle().advance(10), Succeeded, "healthy"),
        (|hub| hub.waves("", WINDOW, "").commit(2, "two").settle(), InProgress, "maintenance window"),
        (|hub| hub.waves("", "", "").commit(2, "two").act(RolloutAction::Pause), InProgress, "paused by ann: why"),
        (
            |hub| hub.waves("", "", "").commit(2, "two").report("a", WEB, Sync::Applied, Health::Degraded),
            InProgress,
            "bad image (a)",
        ),
        (|hub| hub.offline(&["c"]).commit(2, "two").settle(), InProgress, "1 cluster offline or not joined"),
        (|hub| hub.rewind(2), InProgress, "rewrites the history"),
        (|hub| hub.commit(2, "two").commit(3, "three").settle().rewind(2), InProgress, "rewrites the history"),
        (
            |hub| hub.defect_with(2, Some(WEB), "", Some(DefectReason::Rendering)),
            InProgress,
            "main/web is still being rendered",
        ),
        (|hub| hub.add_source("team").commit(2, "two").settle(), InProgress, "source team has not accepted"),
        (
            |hub| {
                hub.gap = Some(UnrenderedGap { clusters: Bits::default(), only: Some("main/new".into()) });
                hub.publish(2)
            },
            InProgress,
            "not rendered yet",
        ),
    ]);
}

#[test]
fn selected_cluster_is_not_finished_before_its_wave_has_soaked() {
    let only_b = |hub: &Hub| hub.ask(&CommitQuery { selector: "name=b".parse().unwrap(), ..query(2) }).unwrap();
    let mut hub = Hub::new();
    hub.waves("", SOAK, "").commit(2, "two").healthy("a").healthy("b");
    let status = only_b(&hub);
    assert!(status.state == InProgress && status.message.contains("soaks for 10m once"), "{status:?}");
    assert_eq!(only_b(hub.advance(10)).state, InProgress, "c can still fail the wave");
    assert_eq!(only_b(hub.healthy("c")).state, InProgress);
    assert_eq!(only_b(hub.advance(10)).state, Succeeded);
}

#[test]
fn cluster_that_has_just_reconnected_still_has_to_soak() {
    let only_a = |hub: &Hub| hub.ask(&CommitQuery { selector: "name=a".parse().unwrap(), ..query(2) }).unwrap();
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").healthy("a").offline(&["a"]);
    // The replica sees the connection before the leader plans with it.
    hub.replica.offline.clear();
    assert_eq!(only_a(&hub).state, InProgress, "{:?}", only_a(&hub));
    assert_eq!(only_a(hub.offline(&[]).advance(10)).state, Succeeded);
}

#[test]
fn preview_starts_from_what_an_unfinished_rollout_left() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two/x").settle();
    hub.waves(r#", "approval": "required""#, "", "").commit(3, "two/y");
    let all = changes::rollout_transitions(&hub.fleet, &hub.fleet.bundles()[WEB]);
    let before: Vec<_> = all.iter().map(|one| one.before.unwrap()).collect();
    assert_eq!(before, ["two/x", "one", "one"].map(pair));
}

#[test]
fn abort_keeps_its_actor_when_git_repeats_the_release() {
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").commit(2, "two").act(RolloutAction::Abort).overrides.insert("c", "two/x");
    let bundle = &hub.publish(3).fleet.bundles()[WEB];
    let rollout = bundle.rollout.as_ref().unwrap();
    assert!(rollout.state.is_refused());
    assert_eq!(rollout_holds::with_readable_state(bundle, rollout).state, bundle.past.rollouts().back().unwrap().state);
}

#[test]
fn wave_names_the_absent_cluster_that_it_waits_for() {
    let summary = |hub: &Hub| rollout_summaries(&hub.fleet, &hub.replica).remove(0);
    let mut hub = Hub::new();
    hub.waves(SOAK, "", "").offline(&["a"]).commit(2, "two");
    let cause = "wave \"canary\" is waiting for a, which is offline; reconnect it, or run `drover rollout skip main/web \
                 --cluster a`";
    assert_eq!(
        (summary(&hub).message.to_string(), summary(&hub).awaited_clusters),
        (cause.into(), vec!["a".to_owned()])
    );
    assert!(hub.status(2).message.contains(cause), "{}", hub.status(2).message);
    // Once a cluster has tried the release, an offline one delays nothing.
    hub.offline(&["b"]).settle().advance(10);
    assert_eq!((&*summary(&hub).message, summary(&hub).awaited_clusters.len()), ("wave \"rest\" is running", 0));
}

#[test]
fn commit_fails_with_the_cause() {
    check(&[
        (|hub| hub.defect(2, Some(WEB), "invalid YAML"), Failed, "error in Git: web.yaml:3: invalid YAML"),
        (|hub| hub.defect(2, None, "invalid YAML"), Failed, "invalid YAML"),
        (|hub| hub.commit(2, "bad").degrade("b"), Failed, "main/web: bad image (b)"),
        (|hub| hub.commit(2, "bad").report("b", WEB, Sync::Failed, Health::Unknown), Failed, "bad image (b)"),
        (|hub| hub.degrade("b").publish(2), Failed, "bad image (b)"),
        (|hub| hub.on_failure("pause").commit(2, "bad").degrade("a"), Failed, "bad image (a); wave \"canary\" failed"),
        (
            |hub| hub.on_failure("continue").commit(2, "bad").degrade("a").healthy("b").healthy("c"),
            Failed,
            "bad image (a)",
        ),
        (|hub| hub.on_failure("continue").commit(2, "bad").degrade("a").settle(), Succeeded, "healthy"),
        (|hub| hub.on_failure("rollback").commit(2, "bad").degrade("a"), Failed, "bad image (a); being rolled back"),
        (|hub| hub.on_failure("rollback").commit(2, "bad").degrade("a").settle(), Failed, "bad image (a); rolled back"),
        (|hub| hub.waves("", "", "").commit(2, "two").act(RolloutAction::Abort), Failed, "aborted by ann: why"),
        (
            |hub| hub.waves("", "", "").commit(2, "two").settle().roll_back().settle(),
            Failed,
            "back by ann: why; pinned",
        ),
        (
            |hub| hub.waves("", "", "").commit(2, "two").settle().roll_back().settle().act(RolloutAction::Unpin),
            Failed,
            "rolled back by ann: why",
        ),
        (
            |hub| {
                hub.on_failure("rollback").commit(2, "flaky").degrade("a").settle();
                hub.act(RolloutAction::Retry { cluster: None }).settle()
            },
            Succeeded,
            "healthy",
        ),
    ]);
}

#[test]
fn later_commits_neither_hide_a_failure_nor_delay_a_success() {
    check(&[
        (|hub| hub.commit(2, "two").commit(3, "three"), InProgress, "Pending"),
        (|hub| hub.commit(2, "two").commit(3, "three").settle(), Succeeded, "healthy"),
        (|hub| hub.waves("", "", "").commit(2, "two").commit(3, "three").settle(), Succeeded, "healthy"),
        (|hub| hub.waves("", "", "").commit(2, "two").settle().waves(APPROVAL, "", "").commit(3, "x"), Succeeded, ""),
        (|hub| hub.waves(APPROVAL, "", "").commit(2, "one/2").commit(3, "one/3"), InProgress, "approval"),
        (
            |hub| hub.waves("", "", "").commit(2, "two").settle().commit(3, "x").settle().roll_back().settle(),
            Succeeded,
            "",
        ),
        (|hub| hub.on_failure("pause").commit(2, "two").commit(3, "bad").degrade("a"), Failed, "with a newer commit"),
        (|hub| hub.commit(2, "two").settle().defect(3, Some(WEB), "invalid YAML"), Succeeded, "healthy"),
        (|hub| hub.defect(2, Some(WEB), "invalid").defect(3, Some(WEB), "invalid"), Failed, "error in Git: web.yaml"),
        (
            |hub| hub.defect_with(2, Some(WEB), "", Some(DefectReason::Rendering)).defect(3, Some(WEB), "invalid"),
            Failed,
            "newer commit 33333333",
        ),
        (
            |hub| {
                hub.waves("", SOAK, "").commit(2, "two").settle().commit(3, "three");
                hub.act(RolloutAction::Supersede).settle()
            },
            Succeeded,
            "healthy",
        ),
    ]);
    for on_failure in ["pause", "rollback", "continue"] {
        // A new release, a revert, and both again for a change of variables only.
        for (broken, fix) in [("bad", "fix"), ("bad", "one"), ("one/bad", "one/fix"), ("one/bad", "one")] {
            let mut hub = Hub::new();
            hub.on_failure(on_failure).commit(2, broken).degrade("a").healthy("b").healthy("c");
            if on_failure == "rollback" {
                hub.settle();
            }
            hub.commit(3, fix).settle();
            let (case, broken) = (format!("{on_failure} {broken} {fix}"), hub.status(2));
            assert!(broken.state == Failed && broken.message.contains("bad image (a)"), "{case}: {broken:?}");
            assert_eq!(hub.status(3).state, Succeeded, "{case}: {:?}", hub.status(3));
            assert_eq!(rollout_summaries(&hub.fleet, &hub.replica)[0].state, RolloutState::Succeeded, "{case}");
            assert_ne!(metric_state(&hub.fleet, WEB, &hub.fleet.bundles()[WEB]), Some("failed"), "{case}");
        }
    }
}

#[test]
fn fix_that_is_queued_behind_a_rollback_is_in_progress() {
    let mut hub = Hub::new();
    hub.on_failure("rollback").commit(2, "bad").degrade("a").commit(3, "fix");
    assert_eq!((hub.status(2).state, hub.status(3).state), (Failed, InProgress));
    assert_eq!(hub.settle().status(3).state, Succeeded);
}

#[test]
fn commit_waits_for_its_deletions() {
    let mut hub = Hub::new();
    hub.bundles.clear();
    hub.publish(2);
    let held = hub.status(2);
    assert!(held.state == InProgress && held.message.contains("the deletion guard holds"), "{held:?}");
    assert_eq!(rollout_summaries(&hub.fleet, &hub.replica)[0].state, RolloutState::Blocked);
    let shown = hub_core::state::held_digest(&hub_core::state::held(&hub.fleet, &hub.fleet.bundles()[WEB]));
    let removing = hub.operate(OperatorAction::ApproveDeletions { bundle: WEB.into(), shown }).status(2);
    assert_eq!((removing.state, removing.deployments, removing.deployments_ready), (InProgress, 3, 0));
    assert!(hub.settle().status(2).message.starts_with("no deployment matches"));
}

#[test]
fn query_selects_clusters_and_bundles_and_tolerates_offline_clusters() {
    let mut hub = Hub::new();
    hub.offline(&["c"]).commit(2, "two").healthy("a").degrade("b");
    let cases: [(&str, &str, u64, CommitState); 6] = [
        ("name=a", "web", 0, Succeeded),
        ("name=b", "main/web", 0, Failed),
        ("name!=b", "web", 0, InProgress),
        ("name!=b", "web", 1, Succeeded),
        ("name=c", "web", 1, InProgress),
        ("name=z", "web", 1, Failed),
    ];
    for (selector, bundle, max_offline, state) in cases {
        let (bundles, parsed) = (vec![bundle.into()], selector.parse().unwrap());
        let status = hub.ask(&CommitQuery { bundles, selector: parsed, max_offline, ..query(2) }).unwrap();
        assert_eq!(status.state, state, "{selector} {max_offline}: {status:?}");
    }
    let all = hub.ask(&CommitQuery { commit: "2222222".into(), ..query(2) }).unwrap();
    assert_eq!((all.deployments, all.deployments_ready, all.offline), (3, 1, 1));
    assert_eq!((all.offline_clusters, all.source, all.commit), (vec!["c".to_owned()], "main".into(), id(2)));

    hub.healthy("b").offline(&[]).settle().defect(3, Some("main/new"), "invalid YAML");
    let of = |bundle: &str| hub.ask(&CommitQuery { bundles: vec![bundle.into()], ..query(3) }).map(|one| one.state);
    assert_eq!((of("web"), of("new")), (Ok(Succeeded), Ok(Failed)));
    assert!(matches!((of("wbe"), of("team/web")), (Err(CommitQueryError::NotFound(_)), Err(_))));
    for commit in ["", "222222", "main-branch"] {
        assert!(matches!(
            hub.ask(&CommitQuery { commit: commit.into(), ..query(2) }),
            Err(CommitQueryError::Invalid(_))
        ));
    }
    assert_eq!(commit_status(&hub.fleet, &hub.replica, |_| None, &query(3)).unwrap().state, InProgress);
}

#[test]
fn summary_tells_trouble_from_success() {
    let cases: [(Scenario, &str, &str, Option<&str>); 12] = [
        (|hub| hub, "succeeded", "", None),
        (|hub| hub.commit(2, "two"), "running", "a is Pending", None),
        (|hub| hub.commit(2, "bad").degrade("a"), "failed", "bad image (a)", None),
        (|hub| hub.defect(2, Some(WEB), "invalid YAML"), "blocked", "invalid YAML", None),
        (
            |hub| hub.waves("", "", "").offline(&["c"]).commit(2, "two").settle(),
            "incomplete",
            "1 cluster",
            Some("done"),
        ),
        (|hub| hub.waves(APPROVAL, "", "").commit(2, "two"), "awaiting_approval", "canary", Some("approval")),
        (|hub| hub.waves("", "", "").commit(2, "two").act(RolloutAction::Pause), "paused", "ann", Some("paused")),
        (|hub| hub.waves("", "", "").commit(2, "two").act(RolloutAction::Abort), "aborted", "ann", Some("aborted")),
        (
            |hub| hub.waves("", "", "").commit(2, "two").settle().roll_back().settle(),
            "rolled_back",
            "ann",
            Some("done"),
        ),
        (
            |hub| hub.on_failure("rollback").commit(2, "bad").degrade("a"),
            "rolling_back",
            "bad image (a)",
            Some("failed"),
        ),
        (
            |hub| hub.on_failure("rollback").commit(2, "bad").degrade("a").settle(),
            "rolled_back",
            "bad image (a); rolled back",
            Some("failed"),
        ),
        (
            |hub| hub.on_failure("continue").commit(2, "bad").degrade("a").degrade("b").degrade("c"),
            "failed",
            "bad image (a and 2 more)",
            Some("done"),
        ),
    ];
    for (at, (scenario, state, message, metric)) in cases.into_iter().enumerate() {
        let mut hub = Hub::new();
        scenario(&mut hub);
        let summary = rollout_summaries(&hub.fleet, &hub.replica).remove(0);
        assert!(summary.state.as_str() == state && summary.message.contains(message), "case {at}: {summary:?}");
        assert_eq!(metric_state(&hub.fleet, WEB, &hub.fleet.bundles()[WEB]), metric, "case {at}");
    }
}

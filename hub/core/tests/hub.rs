//! A leader with one replica and a body store. The tests play the spokes, and import all of this module.

pub(crate) use std::collections::BTreeMap;
pub(crate) use std::sync::Arc;

pub(crate) use hub_core::inputs::Connectivity;
pub(crate) use hub_core::leader::proposals::{Facts, Proposal, ProposalQueue};
pub(crate) use hub_core::state::command::{
    Command, Entry, OperatorAction, OperatorRequest, Publish, RolloutAction, Token,
};
pub(crate) use hub_core::state::{Cluster, CommandOutput, Fleet, Refused, SessionId};
pub(crate) use hub_core::{limits, publish};
pub(crate) use hub_delivery::facts::{Bundle, Entries, Status};
use hub_delivery::{Bodies, Cache, Desired, HeldDeletion, Inputs, Library, SourceGoals, held_digest};
pub(crate) use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::variant::{APPLY_RULES, Settings};
pub(crate) use proto_model::{Digest, Health, Report, Sync};
use proto_model::{Object, Variables, Variant};
use roaring::RoaringBitmap;

pub(crate) const MINUTE: u64 = 60_000;
pub(crate) const HOUR: u64 = 60 * MINUTE;

/// One cluster first, then the others after ten minutes.
pub(crate) const CANARY: &str = r#"{"waves": [{"take": 1, "soak": "10m"}, {}]}"#;

#[derive(Default)]
pub(crate) struct Store(pub(crate) BTreeMap<Digest, Arc<[u8]>>);

impl Bodies for Store {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.get(digest).cloned()
    }
}

impl Facts for Store {}

pub(crate) struct Hub {
    pub(crate) fleet: Fleet,
    pub(crate) queue: ProposalQueue,
    pub(crate) store: Store,
    pub(crate) now: u64,
    mono: u64,
    /// Of every published bundle.
    pub(crate) policy: Arc<RolloutPolicySpec>,
}

impl Hub {
    /// The clusters are declared and connected. They are numbered in the order of their names.
    pub(crate) fn new(clusters: &[&str]) -> Self {
        let mut hub = Self {
            fleet: Fleet::new("h"),
            queue: ProposalQueue::new(),
            store: Store::default(),
            now: 1_700_000_000_000,
            mono: 0,
            policy: Arc::new(RolloutPolicySpec::single_wave()),
        };
        let (source, url, reference) = ("main".into(), "/r".into(), "main".into());
        hub.queue.push(Command::Source { source, url, reference, path: String::new(), verified: false });
        hub.queue.push(Command::Token(Token { id: "all".into(), names: vec!["*".into()], ..token(10_000) }));
        hub.declare(clusters);
        clusters.iter().for_each(|cluster| hub.queue.push(enrol(cluster)));
        clusters.iter().for_each(|cluster| hub.queue.push(attach(cluster, 1)));
        hub.run();
        for cluster in clusters {
            hub.queue_rules(cluster, APPLY_RULES);
        }
        hub.advance(0);
        hub
    }

    /// Clusters `a`, `b` and `c`, in which `web` works. Later commits have the policy.
    pub(crate) fn running(policy: &str) -> (Self, Pair) {
        let mut hub = Self::new(&["a", "b", "c"]);
        let first = hub.release("c1", 2);
        ["a", "b", "c"].iter().for_each(|cluster| hub.report_healthy(cluster, first));
        hub.policy = Arc::new(serde_json::from_str(policy).unwrap());
        (hub, first)
    }

    /// Git declares exactly these.
    pub(crate) fn declare(&mut self, clusters: &[&str]) {
        let declared = clusters.iter().map(|name| ((*name).to_owned(), [("a".into(), "b".into())].into())).collect();
        self.run();
        while let Some(declare) = publish::declare(&self.fleet, "main", &declared) {
            self.queue.push(declare);
            self.run();
        }
    }

    pub(crate) fn queue_rules(&mut self, cluster: &str, rules: u32) {
        let command = hub_core::sync::admission::spoke_rules(&self.fleet, cluster, self.session(cluster), rules);
        command.into_iter().for_each(|command| self.queue.push(command));
    }

    pub(crate) fn variant(&mut self, kind: &str, names: &[String]) -> Pair {
        let manifest = |name| serde_json::json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "namespace": "shop"}});
        self.variant_of(Settings::default(), &Vec::from_iter(names.iter().map(manifest)))
    }

    pub(crate) fn variant_of(&mut self, settings: Settings, manifests: &[serde_json::Value]) -> Pair {
        let objects = Vec::from_iter(manifests.iter().map(|manifest| Object::new(manifest).unwrap()));
        let variant = Variant { settings, objects: objects.iter().map(|object| object.digest).collect() };
        self.store.0.extend(objects.into_iter().map(|object| (object.digest, object.body)));
        self.store.0.insert(variant.digest(), variant.encode().into());
        Pair { variant: variant.digest(), variables: Variables::default().digest() }
    }

    /// The next entry, whose bodies are stored.
    pub(crate) fn next(&mut self) -> Option<Proposal> {
        let next = self.queue.next(&self.fleet, &self.store, self.now)?;
        self.store.0.extend(next.bodies.iter().map(|(digest, (_, body))| (*digest, Arc::clone(body))));
        assert!(next.entry.encode().len() <= limits::ENTRY_BYTES_MAX);
        assert_eq!(Entry::decode(&next.entry.encode()).unwrap(), next.entry);
        Some(next)
    }

    pub(crate) fn run(&mut self) {
        let limit = self.fleet.revision() + 200;
        while let Some(next) = self.next() {
            self.fleet.apply(&next.entry).unwrap();
            assert!(self.fleet.revision() < limit, "the plans do not come to rest");
        }
        let snapshot = Fleet::decode(&self.fleet.encode()).unwrap();
        assert_eq!(snapshot, self.fleet);
        assert_eq!(snapshot.encode(), self.fleet.encode(), "replicas compare the digests of these bytes");
    }

    /// Only on the monotonic clock.
    pub(crate) fn advance(&mut self, minutes: u64) {
        self.mono += minutes * MINUTE;
        let _ = self.queue.poll_timers(&self.fleet, self.now, self.mono);
        self.run();
    }

    /// Exactly these clusters are offline.
    pub(crate) fn set_offline(&mut self, clusters: &[&str]) {
        let offline = self.numbers(clusters);
        self.set_connectivity(Connectivity { disconnected: offline.clone(), offline, ..Connectivity::default() });
    }

    pub(crate) fn set_connectivity(&mut self, connectivity: Connectivity) {
        self.queue.update_inputs(&self.fleet, connectivity, Arc::default(), Some(0));
        self.advance(0);
    }

    pub(crate) fn numbers(&self, clusters: &[&str]) -> RoaringBitmap {
        clusters.iter().map(|name| self.fleet.clusters()[*name].number).collect()
    }

    /// Publishes `web` with this many ConfigMaps.
    pub(crate) fn release(&mut self, commit: &str, objects: usize) -> Pair {
        let pair = self.variant("ConfigMap", &names(objects));
        self.publish(commit, &[("web", pair)]);
        pair
    }

    pub(crate) fn publish(&mut self, commit: &str, bundles: &[(&str, Pair)]) {
        let all = Vec::from_iter(self.fleet.clusters().keys().cloned());
        self.publish_to(commit, bundles, &Vec::from_iter(all.iter().map(String::as_str)));
    }

    pub(crate) fn publish_to(&mut self, commit: &str, bundles: &[(&str, Pair)], to: &[&str]) {
        self.queue_publish(commit, bundles, to);
        self.run();
    }

    pub(crate) fn queue_publish(&mut self, commit: &str, bundles: &[(&str, Pair)], to: &[&str]) {
        let desired = |(name, pair): &(&str, Pair)| {
            let desired = Desired {
                wanted: [(*pair, self.numbers(to))].into_iter().collect(),
                inputs: Inputs { is_edited: true, ..Inputs::default() },
                policy: Arc::clone(&self.policy),
                ..Desired::default()
            };
            (format!("main/{name}"), desired)
        };
        let goals = SourceGoals { bundles: bundles.iter().map(desired).collect(), ..SourceGoals::default() };
        let command = Publish { source: "main".into(), commit: commit.into(), ..Publish::default() };
        self.queue.push_publication(command, goals.into());
    }

    pub(crate) fn bundle(&self, name: &str) -> &Bundle {
        self.fleet.bundle(&format!("main/{name}")).unwrap()
    }

    pub(crate) fn entries(&self, name: &str) -> &Entries {
        &self.bundle(name).entries[&format!("main/{name}")]
    }

    pub(crate) fn assigned(&self, bundle: &str, cluster: u32) -> Option<Pair> {
        self.bundle(bundle).released(cluster)
    }

    pub(crate) fn is_at_goal(&self, name: &str) -> bool {
        self.fleet.names().keys().all(|number| self.assigned(name, *number) == self.bundle(name).wanted.get(*number))
    }

    /// The clusters whose entry of `web` has the pair.
    pub(crate) fn clusters_with(&self, pair: Pair) -> Vec<String> {
        let own = self.fleet.names().iter().filter(|(number, _)| self.assigned("web", **number) == Some(pair));
        own.map(|(_, name)| name.clone()).collect()
    }

    pub(crate) fn has_health(&self, bundle: &str, cluster: u32, health: Health) -> bool {
        self.entries(bundle).has(cluster, Status::Health(health))
    }

    fn held_deletions(&self, bundle: &str) -> Vec<HeldDeletion> {
        let library = Library { bodies: &self.store, cache: &Cache::default() };
        let now = self.queue.inputs().circumstances(&self.fleet);
        self.fleet.delivery().held_deletions(library, &now, &format!("main/{bundle}"))
    }

    /// The number of objects whose deletion waits for an approval, by cluster.
    pub(crate) fn held(&self, bundle: &str) -> BTreeMap<u32, usize> {
        self.held_deletions(bundle).iter().map(|held| (held.cluster, held.objects.len())).collect()
    }

    /// The approval of the deletions that are held now.
    pub(crate) fn approval(&self, bundle: &str) -> OperatorAction {
        OperatorAction::ApproveDeletions {
            bundle: format!("main/{bundle}"),
            shown: held_digest(&self.held_deletions(bundle)),
        }
    }

    pub(crate) fn approve(&mut self, bundle: &str, request: &str) -> String {
        self.request_as(request, self.approval(bundle)).unwrap()
    }

    pub(crate) fn act(&mut self, action: RolloutAction) -> Result<String, Refused> {
        self.request(OperatorAction::Rollout { bundle: "main/web".into(), goal: None, action })
    }

    pub(crate) fn request(&mut self, action: OperatorAction) -> Result<String, Refused> {
        self.request_as(&format!("request-{}", self.fleet.revision()), action)
    }

    pub(crate) fn request_as(&mut self, request: &str, action: OperatorAction) -> Result<String, Refused> {
        self.queue.push(operator(request, action));
        let next = self.next().unwrap();
        let outputs = self.fleet.apply(&next.entry);
        self.run();
        let message = |output| if let CommandOutput::Operator { message, .. } = output { Some(message) } else { None };
        Ok(outputs?.into_iter().find_map(message).unwrap())
    }

    pub(crate) fn generation(&self, cluster: &str) -> u64 {
        self.fleet.clusters()[cluster].generation
    }

    pub(crate) fn session(&self, cluster: &str) -> SessionId {
        self.fleet.clusters().get(cluster).map(Cluster::session_id).unwrap_or_default()
    }

    /// The bundle works or, without a pair, is gone.
    pub(crate) fn report(&mut self, cluster: &str, bundle: &str, generation: u64, pair: Option<Pair>) {
        let about = healthy_report(&pair.unwrap_or(hub_delivery::facts::unrendered()));
        let about = Report { bundle: format!("main/{bundle}"), generation, ..about };
        let report =
            if pair.is_some() { about } else { Report { variant: None, sync: Sync::Removing, objects: 0, ..about } };
        self.queue.report(cluster.into(), self.session(cluster), report);
        self.run();
    }

    pub(crate) fn report_healthy(&mut self, cluster: &str, pair: Pair) {
        self.report(cluster, "web", self.generation(cluster), Some(pair));
    }
}

/// Applied and Healthy at the first generation.
pub(crate) fn healthy_report(pair: &Pair) -> Report {
    Report {
        bundle: String::new(),
        generation: 1,
        variant: Some(pair.variant),
        variables: pair.variables,
        sync: Sync::Applied,
        health: Health::Healthy,
        drifted: false,
        suspended: false,
        installed: true,
        objects: 1,
        problems: Vec::new(),
        problems_more: 0,
        release: Default::default(),
        since_unix_millis: 0,
    }
}

pub(crate) fn enrol(cluster: &str) -> Command {
    Command::Enrol { cluster: cluster.into(), token: "all".into(), key: Digest::of(cluster.as_bytes()) }
}

pub(crate) fn attach(cluster: &str, session: u64) -> Command {
    Command::Attach {
        cluster: cluster.into(),
        session,
        presented: 0,
        uid: "u".into(),
        incarnation: 0,
        backend: <_>::default(),
        observing: false,
        is_fresh: false,
    }
}

pub(crate) fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("object-{n}")).collect()
}

pub(crate) fn token(uses: u32) -> Token {
    Token {
        id: "t".into(),
        secret: Digest::default(),
        names: vec!["edge-*".into()],
        labels: BTreeMap::new(),
        uses,
        expires_unix_millis: u64::MAX,
    }
}

pub(crate) fn operator(request: &str, action: OperatorAction) -> Command {
    Command::Operator(OperatorRequest {
        groups: Vec::new(),
        answer: None,
        request: request.into(),
        actor: "ann".into(),
        reason: String::new(),
        action,
    })
}

pub(crate) fn apply(fleet: &mut Fleet, command: Command) -> Result<Vec<CommandOutput>, Refused> {
    let entry = Entry { parent: fleet.revision(), at_unix_millis: 1, commands: vec![command] };
    fleet.apply(&entry)
}

//! Records a log with the commands and rows that no simulated fleet has: prepulls, metric gates, charts and host spokes.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use hub_core::leader::proposals::{Facts, ProposalQueue};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, GateResult, PrepullUpdate, Publish, Token};
use hub_delivery::facts::Pull;
use hub_delivery::{Bodies, Cache, Desired, GateVerdict, Library, SourceGoals};
use hub_desired::goal::Pair;
use proto_model::ansible::Backend;
use proto_model::live_fields::{FieldDefinition, ObjectPattern};
use proto_model::prepull::{Cause, Problem, Progress};
use proto_model::{Digest, Health, Report, Sync, Variables, Variant};
use serde_json::json;

use crate::replay::Log;

const WEB: &str = "main/web";

#[derive(Default)]
struct Store(BTreeMap<Digest, Arc<[u8]>>);

impl Store {
    fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.0.insert(digest, body.into());
        digest
    }
}

impl Bodies for Store {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.get(digest).cloned()
    }
}

impl Facts for Store {}

struct Leader {
    fleet: Fleet,
    queue: ProposalQueue,
    store: Store,
    log: Log,
}

/// A cluster whose pull fails and succeeds, and whose wave then lacks metrics, passes and fails.
pub(crate) fn record() -> Result<Log> {
    let fleet = Fleet::new("fixture");
    let mut leader = Leader { log: Log::new(&fleet), fleet, queue: ProposalQueue::new(), store: Store::default() };
    leader.join()?;
    leader.publish()?;
    for problem in [Some(Problem::new(Cause::Denied, "web:1", "fixture")), None] {
        let library = Library { bodies: &leader.store, cache: &Cache::default() };
        let now = leader.queue.inputs().circumstances(&leader.fleet);
        let goal = leader.fleet.delivery().prepulls(library, &now).pop().context("no cluster pulls")?.goal;
        let pull = problem.is_none().then_some(Pull::Ready);
        let progress = Progress { pulled: problem.is_none().into(), total: 1, problem, note: "fixture".into() };
        leader.run(Command::Prepull { bundle: WEB.into(), updates: vec![PrepullUpdate { goal, progress, pull }] })?;
    }
    leader.report()?;
    for verdict in [GateVerdict::NoData("fixture".into()), GateVerdict::Passed, GateVerdict::Failed("fixture".into())] {
        let wave = leader.fleet.delivery().gated_waves(0).pop().context("no wave is measured")?.id;
        leader.run(Command::MetricGate(GateResult { bundle: WEB.into(), wave, verdict }))?;
    }
    Ok(leader.log)
}

impl Leader {
    fn run(&mut self, command: Command) -> Result<()> {
        self.queue.push(command);
        self.settle()
    }

    fn settle(&mut self) -> Result<()> {
        while let Some(next) = self.queue.next(&self.fleet, &self.store, 0) {
            self.fleet.apply(&next.entry).with_context(|| format!("{:?}", next.entry))?;
            self.log.push(&next.entry, &self.fleet);
        }
        Ok(())
    }

    fn join(&mut self) -> Result<()> {
        let (url, reference) = ("https://git.example.com/fleet.git".into(), "main".into());
        self.run(Command::Source { source: "main".into(), url, reference, path: String::new(), verified: false })?;
        let field = FieldDefinition::new("expires", ObjectPattern::named("Certificate", "*"), "object.status.notAfter");
        self.run(Command::LiveFields { bundle: WEB.into(), fields: vec![field].into() })?;
        let (names, labels) = (vec!["*".into()], [("site".to_owned(), "berlin".to_owned())].into());
        let secret = Digest::of(b"fixture");
        self.run(Command::Token(Token {
            id: "t".into(),
            secret,
            names,
            labels,
            uses: 2,
            expires_unix_millis: u64::MAX,
        }))?;
        for (name, backend) in [("shop", Backend::Kubernetes), ("tills", Backend::Ansible)] {
            let (cluster, uid) = (name.to_owned(), name.into());
            self.run(Command::Enrol { cluster: cluster.clone(), token: "t".into(), key: Digest::of(name.as_bytes()) })?;
            self.run(Command::Attach {
                cluster,
                session: 1,
                presented: 0,
                uid,
                incarnation: 0,
                backend,
                observing: false,
                is_fresh: false,
            })?;
        }
        Ok(())
    }

    fn publish(&mut self) -> Result<()> {
        let policy = serde_json::from_value(json!({
            "prometheus": {"url": "https://metrics.example.com", "credentials": "metrics", "tenant": "shops"},
            "waves": [{"prepull": true, "soak": "5m", "metrics": [{"name": "errors", "query": "errors", "min": 0, "max": 0.1}]}],
        }))?;
        let spec = json!({"containers": [{"name": "web", "image": "web:1"}]});
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "web"}, "spec": spec});
        let objects = vec![self.store.add(pod.to_string().into_bytes())];
        let variant = self.store.add(Variant { objects, ..Variant::default() }.encode());
        let mut web = Desired { policy: Arc::new(policy), chart: "web-1.0.0".into(), ..Desired::default() };
        web.wanted.put(0, Some(Pair { variant, variables: Variables::default().digest() }));
        let goals = SourceGoals { bundles: [(WEB.to_owned(), web)].into(), ..SourceGoals::default() };
        let publish = Publish { source: "main".into(), commit: "0".repeat(40), ..Publish::default() };
        self.queue.push_publication(publish, goals.into());
        self.settle()
    }

    fn report(&mut self) -> Result<()> {
        let (name, known) = self.fleet.by_number(0).context("no cluster")?;
        let pair = self.fleet.bundle(WEB).and_then(|web| web.released(0)).context("the cluster has no entry")?;
        let report = Report {
            bundle: WEB.into(),
            generation: known.generation,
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
        };
        self.queue.report(name.to_owned(), known.session_id(), report);
        self.settle()
    }
}

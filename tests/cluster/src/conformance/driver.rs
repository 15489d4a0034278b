//! Runs the spoke's state machine against a test cluster. The driver acts as a minimal hub and executes the effects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::assign::{Assignment, Entry, RULES};
use proto_model::delta::{BodyPart, Delta, ToHub, ToSpoke, VariantPart};
use proto_model::live_diff::BundleDiff;
use proto_model::query::{Answer, Query, QueryResult, Question};
use proto_model::verdict::{Rollback, RolloutNotice, release_id};
use proto_model::{Fence, GroupKind, Object, Permit, Report, Settings, Variables, Variant};
use serde_json::Value as Json;
use spoke_core::port::{Cluster, Observation, Op, marked};
use spoke_core::{Agent, Effect, Event, Now, ledger};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::World;

/// The bundle that cases use by default.
pub const BUNDLE: &str = "main/web";
const TIMEOUT: Duration = Duration::from_secs(300);

/// One spoke. Its ledger is kept in memory; the `storage` cases cover ledger storage in the cluster.
pub struct Driver {
    agent: Agent,
    cluster: Arc<dyn Cluster>,
    sender: UnboundedSender<Event>,
    receiver: UnboundedReceiver<Event>,
    start: Instant,
    /// Simulated time added to the clock, in milliseconds.
    skipped: u64,
    wake: Option<u64>,
    /// ID of the latest ledger load request.
    load: u64,
    records: BTreeMap<String, Vec<u8>>,
    reports: BTreeMap<String, Report>,
    /// The generation at which each bundle was last assigned.
    since: BTreeMap<String, u64>,
    answer: Option<(u64, QueryResult)>,
    diff_requests: u64,
    entries: BTreeMap<String, Entry>,
    fence: Fence,
    writes: Vec<String>,
}

impl Driver {
    /// Returns a spoke that is connected and has no assignments.
    pub async fn new(world: &World) -> Self {
        let (sender, receiver) = unbounded_channel();
        let mut driver = Self {
            agent: Agent::new("conformance"),
            cluster: world.new_client().await,
            sender,
            receiver,
            start: Instant::now(),
            skipped: 0,
            wake: None,
            load: 0,
            records: BTreeMap::new(),
            reports: BTreeMap::new(),
            since: BTreeMap::new(),
            answer: None,
            diff_requests: 0,
            writes: Vec::new(),
            entries: BTreeMap::new(),
            // A hub ID per case keeps spokes that share a cluster from recognising each other's owner labels.
            fence: Fence { hub_id: world.namespace.clone(), epoch: 1, incarnation: 1, generation: 0 },
        };
        driver.start_agent();
        driver
    }

    /// The applies (`+name`) and deletions (`-name`) since the last call, in order and without immediate retries.
    pub fn writes(&mut self) -> String {
        self.writes.dedup();
        std::mem::take(&mut self.writes).join(" ")
    }

    fn start_agent(&mut self) {
        self.step(Event::Lease(true));
        self.step(Event::LedgerLoaded { id: self.load, records: self.records.clone(), cluster_uid: "u".into() });
        self.step(Event::Connected);
        self.receive(ToSpoke::Welcome {
            session_token: vec![1],
            want_holding: false,
            want_reports: true,
            want_recount: false,
            addresses: Vec::new(),
        });
    }

    /// Restarts the spoke, optionally without its ledger.
    pub async fn restart(&mut self, loses_ledger: bool) {
        self.run_for(500).await;
        self.execute_effect(Effect::Watch(BTreeMap::new()));
        // Responses that are still in flight die with the old process. The new agent would take them for its own.
        (self.sender, self.receiver) = unbounded_channel();
        if loses_ledger {
            self.records.clear();
            self.entries.clear();
            self.since.clear();
        }
        self.agent = Agent::new("conformance");
        self.reports.clear();
        self.start_agent();
    }

    /// Assigns manifests to [`BUNDLE`] and permits all deletions.
    pub fn assign(&mut self, settings: Settings, manifests: &[Json]) {
        self.assign_all(permit_all(), &[(BUNDLE, settings, manifests)]);
    }

    /// Assigns content to several bundles in one change.
    pub fn assign_all(&mut self, permit: Permit, bundles: &[(&str, Settings, &[Json])]) {
        let mut set = BTreeMap::new();
        let mut parts = Vec::new();
        for (bundle, settings, manifests) in bundles {
            let bodies: Vec<Object> = manifests.iter().map(|one| Object::new(one).unwrap()).collect();
            let objects = bodies.iter().map(|body| body.digest).collect();
            let variant = Variant { settings: settings.clone(), objects };
            let digest = variant.digest();
            let assignment =
                Assignment { variant: digest, variables: Variables::default(), permit: permit.clone(), rules: RULES };
            set.insert((*bundle).to_owned(), Entry::Run(assignment));
            let bytes = compressed(&variant.encode());
            parts.push(ToSpoke::Variant(VariantPart { digest, base: None, bytes }));
            let part = |body: Object| BodyPart { digest: body.digest, base: None, bytes: compressed(&body.body) };
            parts.extend(bodies.into_iter().map(|body| ToSpoke::Body(part(body))));
        }
        self.change(set);
        parts.into_iter().for_each(|part| self.receive(part));
    }

    /// Assigns [`BUNDLE`] as a rollback does.
    pub fn roll_back(&mut self, manifests: &[Json]) {
        let objects = manifests.iter().map(|one| Object::new(one).unwrap().digest).collect();
        let variant = Variant { settings: Settings::default(), objects };
        self.receive(ToSpoke::RolloutNotice(RolloutNotice {
            bundle: BUNDLE.into(),
            release: release_id(variant.digest(), Variables::default().digest()),
            compared_with: None,
            is_soaking: false,
            watches_all: false,
            rollback: Some(Rollback::default()),
            commit: String::new(),
        }));
        self.assign_all(permit_all(), &[(BUNDLE, Settings::default(), manifests)]);
    }

    /// Removes [`BUNDLE`] and permits all deletions.
    pub fn remove(&mut self) {
        self.remove_with(permit_all());
    }

    pub fn remove_with(&mut self, permit: Permit) {
        self.change(BTreeMap::from([(BUNDLE.to_owned(), Entry::Remove(permit))]));
    }

    fn change(&mut self, set: BTreeMap<String, Entry>) {
        let base = ledger::root(&self.entries);
        self.fence.generation += 1;
        for bundle in set.keys() {
            self.reports.remove(bundle);
            self.since.insert(bundle.clone(), self.fence.generation);
        }
        self.entries.extend(set.clone());
        self.receive(ToSpoke::Delta(Delta {
            fence: self.fence.clone(),
            fence_mac: vec![1],
            base,
            root: ledger::root(&self.entries),
            set,
            forget: Default::default(),
        }));
    }

    /// Advances the clock without sleeping.
    pub fn advance_clock(&mut self, millis: u64) {
        self.skipped += millis;
        self.step(Event::Tick);
    }

    pub async fn until<T>(&mut self, description: &str, predicate: impl FnMut(&Report) -> Option<T>) -> T {
        self.until_of(BUNDLE, description, predicate).await
    }

    pub async fn until_of<T>(
        &mut self,
        bundle: &str,
        description: &str,
        mut predicate: impl FnMut(&Report) -> Option<T>,
    ) -> T {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            if let Some(found) = self.reports.get(bundle).and_then(&mut predicate) {
                return found;
            }
            let wait = self.wake.map_or(TIMEOUT, |at| Duration::from_millis(at.saturating_sub(self.now().mono_millis)));
            tokio::select! {
                event = self.receiver.recv() => self.step(event.unwrap()),
                () = tokio::time::sleep(wait) => self.step(Event::Tick),
                () = tokio::time::sleep_until(deadline) => panic!("timed out waiting until {description}; last report: {:?}", self.reports.get(bundle)),
            }
        }
    }

    /// Runs the spoke until the report summary (sync, health and problems) contains `wanted`.
    pub async fn until_summary(&mut self, wanted: &str) -> String {
        self.until_summary_of(BUNDLE, wanted).await
    }

    pub async fn until_summary_of(&mut self, bundle: &str, wanted: &str) -> String {
        self.until_of(bundle, wanted, |report| {
            let problems: Vec<String> = report.problems.iter().map(format_problem).collect();
            let summary = format!("{} {} {}", report.sync, report.health, problems.join(" | "));
            summary.contains(wanted).then_some(summary)
        })
        .await
    }

    /// Requests a live diff of [`BUNDLE`].
    pub async fn diff(&mut self) -> BundleDiff {
        self.diff_requests += 1;
        self.answer = None;
        self.receive(ToSpoke::Query {
            id: self.diff_requests,
            query: Query { bundle: BUNDLE.into(), question: Question::Diff },
        });
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            if let Some((id, result)) = self.answer.take() {
                assert_eq!(id, self.diff_requests);
                let Ok(Answer::Diff(diff)) = result else { panic!("not a diff: {result:?}") };
                return diff;
            }
            let event = tokio::time::timeout_at(deadline, self.receiver.recv()).await;
            self.step(event.expect("timed out waiting for the diff").unwrap());
        }
    }

    /// Processes events for a fixed time.
    pub async fn run_for(&mut self, millis: u64) {
        let until = tokio::time::Instant::now() + Duration::from_millis(millis);
        while let Ok(event) = tokio::time::timeout_at(until, self.receiver.recv()).await {
            self.step(event.unwrap());
        }
        // Otherwise a request that failed once would never be retried.
        if self.wake.is_some_and(|at| at <= self.now().mono_millis) {
            self.step(Event::Tick);
        }
    }

    fn now(&self) -> Now {
        let millis = u64::try_from(self.start.elapsed().as_millis()).unwrap() + self.skipped;
        Now { mono_millis: millis, unix_millis: millis }
    }

    fn receive(&mut self, message: ToSpoke) {
        self.step(Event::Hub(message));
    }

    fn step(&mut self, event: Event) {
        for effect in self.agent.step(event, self.now()) {
            self.execute_effect(effect);
        }
    }

    fn execute_effect(&mut self, effect: Effect) {
        let (sender, cluster) = (self.sender.clone(), self.cluster.clone());
        match effect {
            Effect::Send(ToHub::Report(report)) => {
                // A delayed report may still refer to the previous assignment.
                let since = self.since.get(&report.bundle);
                if since.is_none_or(|since| report.generation >= *since) {
                    self.reports.insert(report.bundle.clone(), report);
                }
            }
            Effect::Send(ToHub::Answer { id, result }) => self.answer = Some((id, result)),
            // `start_agent` supplies the ledger.
            Effect::Load { id } => self.load = id,
            Effect::Send(_) => {}
            Effect::Store { token, write } => {
                self.records.extend(write.puts);
                write.deletes.iter().for_each(|key| drop(self.records.remove(key)));
                drop(sender.send(Event::Stored { token, result: Ok(()) }));
            }
            Effect::Execute { id, op } => {
                match &op {
                    Op::Apply { manifest, dry_run: false, .. } => {
                        self.writes.push(format!("+{}", manifest["metadata"]["name"].as_str().unwrap()));
                    }
                    Op::Delete { identity, .. } => self.writes.push(format!("-{}", identity.name)),
                    _ => {}
                }
                tokio::spawn(async move {
                    let outcome = cluster.execute(op).await;
                    drop(sender.send(Event::Done { id, outcome }));
                });
            }
            Effect::Probe { .. } => panic!("no assignment has a revert permit"),
            Effect::SendLog { .. } | Effect::KeepLog { .. } => panic!("this spoke has logs turned off"),
            Effect::RunPlaybook(_) | Effect::CancelPlaybook => panic!("a Kubernetes spoke runs no playbook"),
            Effect::ReadTree { .. } | Effect::Compare { .. } | Effect::DryRun { .. } | Effect::Prepull { .. } => {
                unreachable!("this hub asks for none of these")
            }
            Effect::Recover { only } => {
                tokio::spawn(async move { drop(sender.send(Event::Recovered(marked(&*cluster, only).await))) });
            }
            Effect::Watch(kinds) => {
                cluster.watch(kinds, Arc::new(move |seen: Observation| drop(sender.send(Event::Observed(seen)))));
            }
            Effect::RecordEvent(note) => {
                tokio::spawn(async move {
                    // Best effort, as in a real spoke; the case checks the recorded Events.
                    let _ = cluster.record_event(note).await;
                });
            }
            // Not written, because all cases on the real cluster would share one status ConfigMap.
            Effect::Publish { .. } => drop(sender.send(Event::Published(Ok(())))),
            Effect::SuspensionResponse { result, .. } => drop(result.unwrap()),
            Effect::Wake { at_mono_millis } => self.wake = at_mono_millis,
            Effect::Halt { reason: why } | Effect::EndSession { reason: why } => panic!("{why}"),
        }
    }
}

fn format_problem(problem: &proto_model::ObjectProblem) -> String {
    let object = problem.object.as_ref().map_or(String::new(), |object| format!("{object} "));
    format!("{object}{}", problem.message)
}

/// A permit that allows all deletions.
pub fn permit_all() -> Permit {
    let kinds = [("v1", "Namespace"), ("apiextensions.k8s.io/v1", "CustomResourceDefinition")];
    Permit {
        deletions: 1_000,
        protected: kinds
            .iter()
            .map(|(api, kind)| GroupKind::of(api, kind))
            .chain([proto_model::crd::field_kind()])
            .collect(),
        ..Permit::default()
    }
}

fn compressed(bytes: &[u8]) -> Arc<[u8]> {
    proto_wire::compress::compress(bytes, None).unwrap().into()
}

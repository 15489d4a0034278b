//! A leader with its fleet, in virtual time and without a log. The views' tests use it too.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::inputs::{Connectivity, Maintenance};
use hub_core::leader::proposals::ProposalQueue;
use hub_core::publish;
use hub_core::state::command::{Command, OperatorAction, OperatorRequest, Publish, RolloutAction, Token};
use hub_core::state::{Fleet, Refused};
use hub_core::sync::admission;
use hub_delivery::SourceGoals;
use hub_releases::facts::Clusters;
use proto_model::variant::APPLY_RULES;
use proto_model::{Digest, Health, Report, Sync};

use super::status_source::SimulatedStatus;

pub(crate) struct VirtualHub {
    pub(crate) fleet: Fleet,
    pub(crate) queue: ProposalQueue,
    pub(crate) status: SimulatedStatus,
    pub(crate) maintenance: Arc<Maintenance>,
    /// Since the start.
    pub(crate) now_millis: u64,
    source: String,
    start_unix_millis: u64,
    requests: u64,
}

impl VirtualHub {
    /// The clusters are declared with these labels, and have joined.
    pub(crate) fn new(
        source: &str,
        clusters: &BTreeMap<String, BTreeMap<String, String>>,
        start_unix_millis: u64,
    ) -> Result<Self, Refused> {
        let mut hub = Self {
            fleet: Fleet::new("simulation"),
            queue: ProposalQueue::new(),
            status: SimulatedStatus::default(),
            maintenance: Arc::default(),
            now_millis: 0,
            source: source.to_owned(),
            start_unix_millis,
            requests: 0,
        };
        hub.queue.push(Command::Source {
            source: source.into(),
            url: String::new(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        hub.queue.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: u32::MAX,
            expires_unix_millis: u64::MAX,
        }));
        hub.settle()?;
        while let Some(declare) = publish::declare(&hub.fleet, source, clusters) {
            hub.queue.push(declare);
            hub.settle()?;
        }
        for cluster in clusters.keys() {
            let key = Digest::of(cluster.as_bytes());
            hub.queue.push(Command::Enrol { cluster: cluster.clone(), token: "token".into(), key });
        }
        hub.settle()?;
        for (name, known) in hub.fleet.clusters() {
            let command = admission::spoke_rules(&hub.fleet, name, known.session_id(), APPLY_RULES);
            command.into_iter().for_each(|command| hub.queue.push(command));
        }
        hub.settle()?;
        Ok(hub)
    }

    pub(crate) fn unix_millis(&self) -> u64 {
        self.start_unix_millis + self.now_millis
    }

    pub(crate) fn numbers<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Clusters {
        names.into_iter().filter_map(|name| Some(self.fleet.clusters().get(name)?.number)).collect()
    }

    /// The milliseconds until the leader's next timer.
    pub(crate) fn poll_timers(&mut self) -> Option<u64> {
        self.queue.poll_timers(&self.fleet, self.unix_millis(), self.now_millis + 1)
    }

    /// Applies all that is queued, and all that follows from it at this time.
    pub(crate) fn settle(&mut self) -> Result<(), Refused> {
        let (now, offline) = (self.unix_millis(), self.numbers(&self.status.offline));
        let connectivity = Connectivity { disconnected: offline.clone(), offline, ..Connectivity::default() };
        self.queue.update_inputs(&self.fleet, connectivity, Arc::clone(&self.maintenance), Some(now / 60_000));
        self.poll_timers();
        while let Some(next) = self.queue.next(&self.fleet, &self.status, now) {
            self.status.bodies.extend(next.bodies.into_iter().map(|(digest, (_, body))| (digest, body)));
            self.fleet.apply(&next.entry)?;
        }
        self.status.inputs = self.queue.inputs().clone();
        Ok(())
    }

    pub(crate) fn publish(&mut self, commit: &str, goals: SourceGoals) -> Result<(), Refused> {
        let publish = Publish { source: self.source.clone(), commit: commit.into(), ..Publish::default() };
        self.queue.push_publication(publish, goals.into());
        self.settle()
    }

    /// Queues a command. With `groups`, each one comes from another person.
    pub(crate) fn request(&mut self, bundle: &str, action: RolloutAction, groups: Option<Vec<String>>) {
        self.requests += 1;
        let request = self.requests.to_string();
        self.queue.push(Command::Operator(OperatorRequest {
            actor: if groups.is_some() { format!("user:simulation-{request}") } else { "simulation".into() },
            groups: groups.unwrap_or_default(),
            request,
            reason: String::new(),
            action: OperatorAction::Rollout { bundle: bundle.to_owned(), goal: None, action },
            answer: None,
        }));
    }

    /// Queues a report on the cluster's current entry. A bundle that is being removed is reported as gone.
    pub(crate) fn report(&mut self, cluster: u32, bundle: &str, (sync, health): (Sync, Health)) {
        let Some((name, known)) = self.fleet.by_number(cluster) else { return };
        let pair = self.fleet.bundle(bundle).and_then(|own| own.entries.get(bundle)?.pair(cluster));
        let report = Report {
            bundle: bundle.to_owned(),
            generation: known.generation,
            variant: pair.map(|pair| pair.variant),
            variables: pair.map(|pair| pair.variables).unwrap_or_default(),
            sync,
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: pair.is_some().into(),
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: self.unix_millis(),
        };
        self.queue.report(name.to_owned(), known.session_id(), report);
    }
}

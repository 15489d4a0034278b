//! A simulated fleet that applies the commits of a case and prints its status. It uses the hub's real release
//! engine. Spokes report success unless the case scripts another report.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use anyhow::ensure;
use hub_core::inputs::{self, Maintenance, PlannerInputs};
use hub_core::leader::proposals::{Facts, ProposalQueue};
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, OperatorAction, OperatorRequest, Token};
use hub_delivery::facts::Status;
use hub_delivery::{Bodies, Cache, Library};
use hub_desired::goal::Pair;
use hub_render::worktree::{SOURCE, Worktree};
use hub_views::status::{self, BundleView, Connection, Defect, StatusSource};
use proto_model::ansible::Backend;
use proto_model::{Digest, Health, ObjectProblem, ProblemReason, Report, Sync};

use crate::case::{Commit, ScriptedReport};
use crate::print;

/// The start of simulated time, in Unix milliseconds.
pub(crate) const NOW: u64 = 1_700_000_000_000;

/// An in-memory hub and its spokes.
pub(crate) struct SimulatedFleet {
    pub(crate) fleet: Fleet,
    pub(crate) proposals: ProposalQueue,
    pub(crate) replica: ReplicaState,
    /// Whether rollout policies apply.
    pub(crate) has_rollouts: bool,
    /// Simulated time since the start.
    pub(crate) passed_millis: u64,
    /// The value of `passed_millis` when the current leader took over.
    pub(crate) led_since_millis: u64,
    /// Whether the replicas' clocks disagree, so that the wall time is unknown.
    pub(crate) clocks_differ: bool,
    pub(crate) maintenance: Arc<Maintenance>,
    /// The status lines after the previous step.
    pub(crate) shown: Vec<String>,
    request_count: u64,
}

/// A scripted report and the pair that it applies to; `None` for any pair.
pub(crate) type PairReport = (Option<Pair>, ScriptedReport);

/// A replica's unreplicated state.
#[derive(Default)]
pub(crate) struct ReplicaState {
    pub(crate) bodies: BTreeMap<Digest, Arc<[u8]>>,
    pub(crate) silent: BTreeSet<String>,
    /// Clusters whose spokes reject updates, with the reason.
    pub(crate) refused: BTreeMap<String, String>,
    /// Whether the hub itself may be the cause of disconnections.
    pub(crate) is_impaired: bool,
    /// Scripted reports, by cluster and bundle.
    pub(crate) scripted: BTreeMap<(String, String), Vec<PairReport>>,
    pub(crate) planner_inputs: PlannerInputs,
    reports: BTreeMap<(String, String), Arc<Report>>,
    pub(crate) defects: BTreeMap<Digest, BTreeMap<String, Defect>>,
}

impl Bodies for ReplicaState {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest).cloned()
    }
}

impl Facts for ReplicaState {
    fn last_report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.report(cluster, bundle)
    }
}

impl StatusSource for ReplicaState {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        let connected = !self.silent.contains(cluster);
        let nack = self.refused.get(cluster).cloned().map(Into::into);
        Some(Connection { connected, nack, seen_unix_millis: NOW, ..Connection::default() })
    }
    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.reports.get(&(cluster.to_owned(), bundle.to_owned())).cloned()
    }
    fn fetched_unix_millis(&self, _: &str) -> Option<u64> {
        Some(NOW)
    }
    fn since_unix_millis(&self, _: &str, _: &str) -> Option<u64> {
        Some(NOW)
    }
    fn planner_inputs(&self) -> PlannerInputs {
        self.planner_inputs.clone()
    }
    fn defects(&self, body: &Digest) -> BTreeMap<String, Defect> {
        self.defects.get(body).cloned().unwrap_or_default()
    }
}

impl SimulatedFleet {
    pub(crate) fn new(has_rollouts: bool) -> Self {
        let mut proposals = ProposalQueue::new();
        proposals.push(Command::Source {
            source: SOURCE.into(),
            url: "/repository".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        proposals.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: 1_000,
            expires_unix_millis: u64::MAX,
        }));
        Self {
            fleet: Fleet::new("h"),
            proposals,
            replica: ReplicaState::default(),
            has_rollouts,
            passed_millis: 0,
            led_since_millis: 0,
            clocks_differ: false,
            maintenance: Arc::default(),
            shown: Vec::new(),
            request_count: 0,
        }
    }

    /// Publishes a commit, runs the fleet until it settles, and appends its status.
    pub(crate) fn follow(
        &mut self,
        id: &str,
        commit: &Commit,
        tree: &Worktree,
        out: &mut String,
    ) -> anyhow::Result<()> {
        if !self.has_rollouts {
            self.replica.silent.clone_from(&commit.silent);
            let scripted = commit.reports.iter().map(|(key, status)| (key.clone(), vec![(None, status.clone())]));
            self.replica.scripted = scripted.collect();
        }
        let clusters = &tree.catalog().clusters;
        let declared = clusters.iter().map(|(name, item)| (name.clone(), item.labels.clone())).collect();
        self.run()?;
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &declared) {
            self.proposals.push(declare);
            self.run()?;
        }
        let fresh = self.fleet.clusters().iter().filter(|(_, known)| known.key.is_none());
        let names: Vec<String> = fresh.map(|(name, _)| name.clone()).collect();
        for cluster in names {
            let key = Digest::of(cluster.as_bytes());
            self.proposals.push(Command::Enrol { cluster, token: "token".into(), key });
        }
        self.run()?;
        self.connect_spokes()?;
        self.maintenance = Arc::new(inputs::maintenance(&self.fleet, [tree.catalog()]));
        let goals = self.goals(tree)?;
        if self.has_rollouts {
            self.script_reports(commit, &goals);
        }
        let found = self.publish(id, tree, goals)?;
        self.settle()?;
        for bundle in &commit.approved {
            self.approve(bundle)?;
            self.settle()?;
        }
        // Writing to a `String` cannot fail.
        let _ = print::defects(tree, out);
        found.iter().for_each(|defect| _ = writeln!(out, "hub: {}: {}", defect.file, defect.message));
        if self.has_rollouts {
            return self.steps(&commit.steps, out);
        }
        let _ = self.print(out);
        Ok(())
    }

    /// Opens a session for each new spoke, which tells the hub its backend. No spoke is too old.
    fn connect_spokes(&mut self) -> anyhow::Result<()> {
        let is_host = |name: &String| name.ends_with("-hosts");
        for (name, known) in self.fleet.clusters().iter().filter(|(_, known)| known.session == 0) {
            let (cluster, uid) = (name.clone(), name.clone());
            let backend = if is_host(name) { Backend::Ansible } else { Backend::Kubernetes };
            self.proposals.push(Command::Attach {
                cluster,
                session: 1,
                presented: 0,
                uid,
                incarnation: 0,
                backend,
                observing: false,
                is_fresh: false,
            });
            let (cluster, incarnation) = (name.clone(), known.session_id().incarnation);
            self.proposals.push(Command::SpokeRules { cluster, incarnation, session: 1, apply_rules: u32::MAX - 1 });
        }
        self.run()
    }

    /// Applies all pending proposals.
    pub(crate) fn run(&mut self) -> anyhow::Result<()> {
        self.update_planner_inputs();
        while let Some(next) = self.proposals.next(&self.fleet, &self.replica, self.now()) {
            self.replica.bodies.extend(next.bodies.into_iter().map(|(digest, (_, body))| (digest, body)));
            self.fleet.apply(&next.entry)?;
            if self.proposals.is_empty() {
                self.serve_backfills();
            }
        }
        Ok(())
    }

    /// Alternates between applying proposals and collecting reports until nothing changes.
    pub(crate) fn settle(&mut self) -> anyhow::Result<()> {
        loop {
            self.run()?;
            self.collect_reports();
            if self.proposals.is_empty() {
                return Ok(());
            }
            let before = self.fleet.revision();
            self.run()?;
            if self.fleet.revision() == before {
                return Ok(());
            }
        }
    }

    fn collect_reports(&mut self) {
        for (cluster, known) in self.fleet.clusters() {
            let is_served = known.quarantine.is_none() && !known.revoked;
            if !is_served || self.replica.silent.contains(cluster) || self.replica.refused.contains_key(cluster) {
                continue;
            }
            for (name, entries) in self.fleet.bundles().flat_map(|(_, bundle)| &bundle.entries) {
                let assigned = entries.pair(known.number);
                if assigned.is_none() && !entries.has(known.number, Status::Removing) {
                    continue;
                }
                let key = (cluster.clone(), name.clone());
                let scripted = self.replica.scripted.get(&key).filter(|_| assigned.is_some());
                let scripted = scripted
                    .and_then(|scripted| scripted.iter().rev().find(|(pair, _)| pair.is_none() || *pair == assigned));
                let report = report(name, known.generation, assigned, scripted.map(|(_, status)| status));
                self.replica.reports.insert(key, Arc::new(report.clone()));
                self.proposals.report(cluster.clone(), known.session_id(), report);
            }
        }
    }

    pub(crate) fn approve(&mut self, bundle: &str) -> anyhow::Result<()> {
        ensure!(self.fleet.bundle(bundle).is_some(), "no bundle {bundle}");
        let library = Library { bodies: &self.replica, cache: &Cache::default() };
        let now = self.proposals.inputs().circumstances(&self.fleet);
        let shown = hub_delivery::held_digest(&self.fleet.delivery().held_deletions(library, &now, bundle));
        self.operate(OperatorAction::ApproveDeletions { bundle: bundle.into(), shown })
    }

    /// Queues an operator's action for the next log entry.
    pub(crate) fn operate(&mut self, action: OperatorAction) -> anyhow::Result<()> {
        self.request_count += 1;
        let request = format!("request-{}", self.request_count);
        ensure!(
            self.proposals.push_request(OperatorRequest {
                groups: Vec::new(),
                answer: None,
                request,
                actor: "ann".into(),
                reason: "meant".into(),
                action
            }),
            "the proposal queue is full"
        );
        Ok(())
    }

    fn print(&self, out: &mut String) -> std::fmt::Result {
        for cluster in status::clusters(&self.fleet, &self.replica, &[], &[]) {
            write!(out, "in {}", cluster.cluster)?;
            match &cluster.hold {
                Some(hold) => writeln!(out, ", held ({}): {}", hold.kind.as_str(), hold.message)?,
                None => writeln!(out)?,
            }
            for bundle in &cluster.bundles {
                print_bundle(bundle, out)?;
            }
        }
        writeln!(out)
    }
}

fn print_bundle(bundle: &BundleView, out: &mut String) -> std::fmt::Result {
    let commit = bundle.newest_commit.as_deref().unwrap_or("none");
    let goal = if bundle.is_up_to_date { "" } else { ", not at its goal" };
    writeln!(out, "  {} of {commit}: {}, {}{goal}", bundle.bundle, bundle.sync, bundle.health)?;
    let Some(hold) = &bundle.hold else { return Ok(()) };
    writeln!(out, "    held ({}): {}", hold.kind.as_str(), hold.message)?;
    for object in &hold.objects {
        writeln!(out, "    would delete: {object}")?;
    }
    Ok(())
}

/// With the fields that a spoke sends beside the scripted message.
fn problem(status: &ScriptedReport) -> ObjectProblem {
    let (reason, other_bundle) = match status.message.split(' ').collect::<Vec<_>>()[..] {
        ["waits", "for", "bundle", other, ..] => (Some(ProblemReason::Dependency), Some(other.to_owned())),
        ["belongs", "to", "bundle", other, ..] => (Some(ProblemReason::OwnedByBundle), Some(other.to_owned())),
        ["exists,", "not", "ours:", ..] => (Some(ProblemReason::NotOwned), None),
        _ => (None, None),
    };
    let plain = ObjectProblem::new(None, status.sync == Sync::Failed, status.message.clone());
    ObjectProblem { reason, other_bundle, ..plain }
}

fn report(bundle: &str, generation: u64, assigned: Option<Pair>, scripted: Option<&ScriptedReport>) -> Report {
    let (sync, health) = match (assigned, scripted) {
        (None, _) => (Sync::Removing, Health::Unknown),
        (Some(_), None) => (Sync::Applied, Health::Healthy),
        (Some(_), Some(status)) => (status.sync, status.health),
    };
    Report {
        bundle: bundle.into(),
        generation,
        variant: assigned.map(|pair| pair.variant),
        variables: assigned.map(|pair| pair.variables).unwrap_or_default(),
        sync,
        health,
        drifted: false,
        suspended: false,
        installed: assigned.is_some(),
        objects: u64::from(assigned.is_some()),
        problems: scripted.map(problem).into_iter().collect(),
        problems_more: 0,
        release: Default::default(),
        since_unix_millis: NOW,
    }
}

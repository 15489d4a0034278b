//! Simulates the leader's poller: it declares the repository's clusters, publishes its head, and renders earlier commits.

use std::sync::{Arc, Mutex};

use hub_core::decisions::publish::Publication;
use hub_core::publish::{self, Findings};
use hub_core::state::Fleet;
use hub_core::state::command::{Backfill, Command, Publish};
use hub_desired::goal::UnrenderedGap;
use hub_desired::source::catalog::{Allowance, Guard};
use proto_model::Digest;

use super::{SimEvent, World};
use crate::bug::Bug;
use crate::invariants::Occurrence;
use crate::repo::{Member, SOURCE, full_name};

/// What a publish depends on.
#[derive(Debug, PartialEq)]
pub(super) struct Published {
    commit: String,
    members: Vec<Member>,
    /// The bundles that a restored hub knows only from spokes.
    unplaced: Vec<String>,
}

/// What the engine has found in the last head that it was given.
pub(super) type SharedFindings = Arc<Mutex<Findings>>;

impl World {
    pub(super) fn poll_repository(&mut self, replica: usize, term: u64) {
        if !self.is_leading(replica, term) {
            return;
        }
        if self.script.is_active {
            let next_tick = (self.now + 1).next_multiple_of(super::scripted::TICK_MILLIS);
            self.queue.put(next_tick, SimEvent::PollRepository { replica, term });
            return self.tick();
        }
        self.schedule(800, 1_200, SimEvent::PollRepository { replica, term });
        self.wake_hub();
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.leader_state) else { return };
        if lead.has_commands() && lead.is_publishing || !fleet.sources().contains_key(SOURCE) {
            return;
        }
        lead.is_publishing = true;
        if let Some(declare) = publish::declare(fleet, SOURCE, &self.repo.content.clusters) {
            return lead.push(declare);
        }
        let unplaced =
            fleet.bundles().filter(|(_, bundle)| bundle.spec.home.is_none()).map(|(name, _)| name.to_owned());
        let due = Published { commit: self.repo.commit_id(), members: members(fleet), unplaced: unplaced.collect() };
        if lead.published.as_ref() != Some(&due) {
            let fleet = fleet.clone();
            return self.publish(&fleet, due);
        }
        let requests = lead.queue.backfills().to_vec();
        lead.is_publishing = !requests.is_empty();
        // Only the earlier content shows whether the head changes anything for a new cluster.
        lead.published.take_if(|_| !requests.is_empty());
        for request in requests {
            let pairs = self.repo.earlier_pairs(&request.commit, &request.bundle, &due.members, &mut self.bodies);
            let commands = Backfill::answering(&request, |cluster| pairs.get(cluster));
            commands.into_iter().for_each(|command| lead.push(Command::Backfill(command)));
        }
    }

    fn publish(&mut self, fleet: &Fleet, due: Published) {
        let commit = due.commit.clone();
        let accepted = fleet.sources().get(SOURCE).and_then(|source| source.head.as_ref());
        let mut goals = self.repo.head(&due.members, &mut self.bodies);
        for desired in goals.bundles.values_mut() {
            desired.inputs.is_edited = accepted.is_none_or(|head| head.commit != commit);
            if self.bug == Some(Bug::GuardSkipped) {
                desired.guard = no_guard();
            }
        }
        let mut gap = None;
        if let Some((name, desired)) =
            self.repo.unrenderable().and_then(|name| goals.bundles.remove_entry(&full_name(name)))
        {
            self.check_invariants(&Occurrence::Unrendered { commit: &commit, goals: &desired.wanted });
            if self.bug == Some(Bug::RenderGapHidden) {
                goals.unchanged.insert(name);
            } else {
                gap = Some(UnrenderedGap { clusters: desired.wanted.clusters().into(), only: Some(name.clone()) });
                goals.held.insert(name, None);
            }
        }
        self.log(|| format!("hub: publishes commit {}", commit.trim_start_matches('0')));
        let publish = Publish {
            source: SOURCE.into(),
            catalog: Digest::of(commit.as_bytes()),
            commit,
            gap,
            ..Publish::default()
        };
        let publication = self.publication(goals.into());
        if let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) {
            lead.published = Some(due);
            lead.push_publication(publish, publication);
        }
    }

    /// Lets the publication leave its findings in this world.
    pub(super) fn publication(&mut self, publication: Publication) -> Publication {
        self.findings = SharedFindings::default();
        let shared = Arc::clone(&self.findings);
        let encode = move |findings: &Findings| {
            shared.lock().iter_mut().for_each(|own| **own = findings.clone());
            format!("{findings:?}").into_bytes()
        };
        Publication { defects: Some(Arc::new(encode)), ..publication }
    }

    /// Commits what the defects of the head ask for.
    pub(super) fn fix_defects(&mut self) {
        let published = self.leader_state().and_then(|lead| lead.published.as_ref());
        if published.is_some_and(|published| published.commit == self.repo.commit_id()) {
            self.repo.fix_names(&self.findings().defects);
        }
    }

    pub(super) fn findings(&self) -> Findings {
        self.findings.lock().map(|own| own.clone()).unwrap_or_default()
    }
}

fn no_guard() -> Guard {
    let open = Allowance { percent: Some(100), count: None };
    Guard { max_deleted_objects: open, max_emptied_clusters: open, protected_kinds: Default::default() }
}

/// Clusters that can receive assignments.
fn members(fleet: &Fleet) -> Vec<Member> {
    let assignable = fleet.clusters().iter().filter(|(_, cluster)| cluster.is_assignable());
    assignable
        .map(|(name, cluster)| Member { number: cluster.number, name: name.clone(), labels: cluster.labels() })
        .collect()
}

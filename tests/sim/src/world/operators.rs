//! Simulates operators, who commit, approve deletions, and enroll, replace, revoke and remove clusters.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, Token};
use hub_delivery::held_digest;
use proto_model::suspend::CLUSTER;
use proto_model::{Digest, Identity, Sync};

use super::{SimEvent, World};
use crate::counts::Event;
use crate::invariants::{Occurrence, owners};

#[derive(Debug, Default)]
pub(super) struct Operators {
    requests: u64,
    /// The number of local commands sent to spokes.
    pub(super) local_commands: u64,
    /// Unanswered requests, by id.
    pending: BTreeMap<String, OperatorRequest>,
    /// Answered requests and their answers, by id.
    answered: BTreeMap<String, (OperatorRequest, String)>,
    /// Clusters that the hub has reason to quarantine until they are replaced.
    pub(super) suspects: BTreeSet<String>,
    /// The number of join tokens created.
    tokens: u64,
    /// Whether the bundles are the stages of a pipeline.
    pub(super) promotes: bool,
}

/// The token that clusters join with.
pub(super) fn token() -> Token {
    numbered_token(0)
}

fn numbered_token(number: u64) -> Token {
    Token {
        id: format!("token-{number}"),
        secret: Digest::default(),
        names: vec!["*".into()],
        labels: BTreeMap::new(),
        uses: 1_000,
        expires_unix_millis: u64::MAX,
    }
}

impl World {
    pub(super) fn make_commit(&mut self) {
        if !self.is_injecting_faults {
            return;
        }
        self.schedule(500, 7_000, SimEvent::GitCommit);
        let event = self.repo.commit(&mut self.rng, &mut self.counts);
        let commit = self.repo.commit_id();
        self.log(|| format!("git: commit {}: {event:?}", commit.trim_start_matches('0')));
        let names: Vec<String> = self.repo.content.clusters.keys().cloned().collect();
        for name in names {
            if !self.sites.contains_key(&name) {
                self.build_site(&name);
            }
        }
        let names = self.clusters();
        if self.rng.chance(400)
            && let Some(name) = self.rng.pick(&names).cloned()
        {
            self.create_declared_object(&name);
        }
    }

    pub(super) fn run_operator(&mut self) {
        // Operators check less often once faults have stopped.
        let last = if self.is_injecting_faults { 4_000 } else { 15_000 };
        self.schedule(700, last, SimEvent::OperatorTurn);
        // Enrollment results come from the leader.
        let Some(fleet) = self.fleet().cloned() else { return };
        let names: Vec<String> = self.sites.keys().cloned().collect();
        for name in names {
            self.manage_cluster(&fleet, &name);
        }
        self.store_spoke_rules();
        if self.cut_offs.is_scripted {
            return;
        }
        // Everything else is read from any replica, which may be lagging.
        let replica_node = self.rng.pick(&self.hub.running()).and_then(|replica| self.hub.node(*replica));
        let Some(fleet) = replica_node.map(|node| node.fleet.clone()) else { return };
        if fleet.recovery().is_some() && (!self.is_injecting_faults || self.rng.chance(300)) {
            self.submit_operator_request(Event::HubResumed, OperatorAction::ResumeHub);
        }
        if !self.is_injecting_faults || self.rng.chance(300) {
            self.fix_defects();
        }
        self.approve(&fleet);
        self.act_on_freezes(&fleet);
        self.act_on_rollouts(&fleet);
        if !self.is_injecting_faults {
            self.clear_leftovers();
        }
        if self.is_injecting_faults {
            self.random_cluster_action(&fleet);
            self.repeat_answered_request();
        }
    }

    /// Enrolls, replaces or removes a cluster, depending on its state.
    fn manage_cluster(&mut self, fleet: &Fleet, name: &str) {
        let Some(known) = fleet.clusters().get(name) else {
            if self.repo.content.clusters.contains_key(name) {
                self.join(name, false);
            }
            return;
        };
        let has_other_key = self.sites.get(name).is_some_and(|site| known.key != Some(site.key));
        let is_away = has_other_key || known.revoked || known.quarantine.is_some();
        if known.declaration_removed && is_away && (!self.is_injecting_faults || self.rng.chance(200)) {
            self.expect_leftovers(name);
            self.submit_operator_request(Event::Removed, OperatorAction::RemoveCluster(name.to_owned()));
        } else if known.declaration_removed && (!self.is_injecting_faults || self.rng.chance(200)) {
            self.remove_cluster(name, known.leaving.is_some());
        } else if known.key.is_none() {
            self.operators.suspects.remove(name);
            self.join(name, true);
        } else if known.quarantine.is_some() || has_other_key {
            self.expect_leftovers(name);
            self.submit_operator_request(Event::Replaced, OperatorAction::ReplaceCluster(name.to_owned()));
        } else if known.revoked {
            self.join(name, false);
        }
    }

    /// Removes a cluster immediately, or lets it leave with or without deleting its objects.
    fn remove_cluster(&mut self, name: &str, is_leaving: bool) {
        let leave = |deletes_objects| OperatorAction::Leave { cluster: name.to_owned(), deletes_objects };
        match self.rng.below(10) {
            _ if is_leaving && !self.is_injecting_faults => {}
            0..=1 => {
                self.expect_leftovers(name);
                self.submit_operator_request(Event::Removed, OperatorAction::RemoveCluster(name.to_owned()));
            }
            2..=6 => self.submit_operator_request(Event::Left, leave(false)),
            _ => self.submit_operator_request(Event::LeftEmpty, leave(true)),
        }
    }

    /// Checks that a cluster that has left has no owner labels, except on untracked objects.
    pub(super) fn check_departed_cluster(&mut self, command: &Command) {
        let Command::Left { cluster } = command else { return };
        let Some(site) = self.sites.get(cluster).filter(|site| !site.has_leftovers) else { return };
        let is_labelled = |identity: &&Identity| {
            let marked = site.state.object(identity).is_some_and(|live| !owners(&live).is_empty());
            marked && !site.copies.contains(*identity)
        };
        let left: Vec<String> = site.state.identities().filter(is_labelled).map(ToString::to_string).collect();
        if !left.is_empty() {
            self.record_violation(
                "liveness",
                format!("{cluster} has left the fleet, but {left:?} still have owner labels"),
            );
        }
    }

    /// Manually deletes objects that no assignment will prune, and unlabelled objects that block an apply.
    fn clear_leftovers(&mut self) {
        let now = self.unix_millis();
        for name in self.clusters() {
            let Some(site) = self.sites.get(&name) else { continue };
            // Skip clusters that have no problem or have not changed since the last cleanup.
            let has_problem =
                self.reports(&name).is_some_and(|all| all.values().any(|report| report.sync != Sync::Applied));
            let version = (site.state.revision(), self.histories.get(&name).map_or(0, |all| all.roots.len()));
            if !site.has_leftovers && !has_problem || site.clear_at == Some(version) {
                continue;
            }
            let is_left = |identity: &&Identity| {
                let is_labelled = site.state.is_owned(identity);
                // Untracked objects block the deletion of their namespace or CRD.
                let is_tracked = is_labelled && !site.copies.contains(*identity);
                let is_of_container = identity.namespace.starts_with("team-") || identity.kind.kind == "Widget";
                let is_inside = is_of_container && !is_tracked;
                let is_blocking = is_inside || !is_labelled && self.is_declared(&name, identity);
                let is_leftover = site.has_leftovers && is_labelled;
                let is_ours = || site.copies.contains(*identity) || self.is_declared_by_owner(&name, identity);
                is_blocking || (is_leftover && !is_ours())
            };
            let left: Vec<Identity> = site.state.identities().filter(is_left).cloned().collect();
            if let Some(site) = self.sites.get_mut(&name).filter(|_| left.is_empty()) {
                site.clear_at = Some(version);
            }
            for identity in left {
                self.log(|| format!("{name}: manual cleanup of {identity}"));
                if let Some(site) = self.sites.get_mut(&name) {
                    site.state.remove(&identity, now);
                    site.unlabelled.insert(identity);
                }
            }
            self.after_change(&name);
        }
    }

    /// Whether a bundle named in the object's owner annotation declares it in the newest ledger root.
    fn is_declared_by_owner(&self, cluster: &str, identity: &Identity) -> bool {
        let live = self.sites.get(cluster).and_then(|site| site.state.object(identity));
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let (Some(live), Some(root)) = (live, last) else { return false };
        owners(&live).iter().any(|bundle| {
            let all = crate::history::expected(&self.bodies, root.entries.get(bundle));
            all.is_some_and(|all| all.contains_key(identity))
        })
    }

    /// Enrolls a spoke with a new token.
    fn join(&mut self, name: &str, with_new_key: bool) {
        self.operators.tokens += 1;
        let token = numbered_token(self.operators.tokens);
        let Some(site) = self.sites.get_mut(name) else { return };
        if with_new_key {
            site.key = Digest::of_parts([name.as_bytes(), &self.operators.tokens.to_be_bytes()]);
        }
        let enrol = Command::Enrol { cluster: name.to_owned(), token: token.id.clone(), key: site.key };
        let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) else { return };
        lead.push(Command::Token(token));
        lead.push(enrol);
        self.wake_hub();
    }

    /// Approves deletions that the guard holds: sometimes during fault injection, and always afterwards.
    fn approve(&mut self, fleet: &Fleet) {
        for (name, _) in fleet.bundles() {
            let held = self.held_deletions(fleet, name);
            if held.is_empty() {
                continue;
            }
            self.counts.event(Event::Held);
            if !self.is_injecting_faults || self.rng.chance(300) {
                self.check_invariants(&Occurrence::Approved(&held));
                let action = OperatorAction::ApproveDeletions { bundle: name.to_owned(), shown: held_digest(&held) };
                self.submit_operator_request(Event::Approved, action);
            }
        }
    }

    /// Sometimes replaces, revokes, suspends or resumes a random cluster.
    fn random_cluster_action(&mut self, fleet: &Fleet) {
        let names: Vec<String> = fleet.clusters().keys().cloned().collect();
        let Some(name) = self.rng.pick(&names).cloned() else { return };
        match self.rng.below(100) {
            0..=1 => {
                // Either the same cluster or a new one continues under the name.
                if self.rng.chance(500) {
                    self.kill_spoke(&name);
                    self.new_cluster(&name);
                }
                self.expect_leftovers(&name);
                self.submit_operator_request(Event::Replaced, OperatorAction::ReplaceCluster(name));
            }
            2..=3 => self.submit_operator_request(Event::Revoked, OperatorAction::RevokeCluster(name)),
            4..=15 => self.suspend(fleet, name),
            16..=22 => self.send_local_command(&name),
            _ => {}
        }
    }

    /// Suspends or resumes a cluster or one of its bundles.
    fn suspend(&mut self, fleet: &Fleet, cluster: String) {
        let suspended: Vec<String> = fleet.holds().suspensions_of(&cluster).into_keys().collect();
        if let Some(scope) = self.rng.pick(&suspended).cloned().filter(|_| self.rng.chance(500)) {
            let bundle = (scope != CLUSTER).then_some(scope);
            return self.submit_operator_request(Event::Resumed, OperatorAction::Resume { cluster, bundle });
        }
        let bundles: Vec<String> = fleet.bundles().map(|(name, _)| name.to_owned()).collect();
        let bundle = self.rng.pick(&bundles).cloned().filter(|_| self.rng.chance(700));
        let span_millis = self.rng.between(500, 15_000);
        self.submit_operator_request(
            Event::Suspended,
            OperatorAction::Suspend { cluster, bundle, duration_millis: span_millis },
        );
    }

    pub(super) fn submit_operator_request(&mut self, event: Event, action: OperatorAction) {
        if self.operators.pending.values().any(|act| act.action == action) {
            return;
        }
        self.operators.requests += 1;
        let act = OperatorRequest {
            groups: Vec::new(),
            request: format!("request-{}", self.operators.requests),
            actor: "ann".into(),
            reason: "it is meant".into(),
            action,
            answer: None,
        };
        self.counts.event(event);
        self.log(|| format!("operator: {:?}", act.action));
        self.operators.pending.insert(act.request.clone(), act.clone());
        self.propose(act);
    }

    fn propose(&mut self, act: OperatorRequest) {
        if let Some(lead) = self.hub.leader_node().and_then(|(node, _)| node.leader_state.as_mut()) {
            lead.push_operator_request(act);
        }
        self.wake_hub();
    }

    /// Repeats all unanswered requests.
    pub(super) fn repeat_pending_requests(&mut self) {
        let acts: Vec<OperatorRequest> = self.operators.pending.values().cloned().collect();
        acts.into_iter().for_each(|act| self.propose(act));
    }

    /// Forgets past answers, because a restored hub no longer knows them.
    pub(super) fn forget_answers(&mut self) {
        self.operators.answered.clear();
    }

    /// Sometimes repeats an answered request, to check that it is idempotent.
    fn repeat_answered_request(&mut self) {
        if !self.rng.chance(150) {
            return;
        }
        let answered: Vec<OperatorRequest> = self.operators.answered.values().map(|(act, _)| act.clone()).collect();
        if let Some(act) = self.rng.pick(&answered).cloned() {
            self.counts.event(Event::Repeated);
            self.propose(act);
        }
    }

    pub(super) fn record_answer(&mut self, request: &str, message: String) {
        if let Some((_, before)) = self.operators.answered.get(request)
            && *before != message
        {
            let violation = format!("the answer to {request} changed from {before:?} to {message:?}");
            return self.record_violation("replay", violation);
        }
        if let Some(act) = self.operators.pending.remove(request) {
            self.operators.answered.insert(request.to_owned(), (act, message));
        }
    }

    pub(super) fn drop_rejected_requests(&mut self, entry: &Entry) {
        for command in &entry.commands {
            if let Command::Operator(act) = command {
                self.operators.pending.remove(&act.request);
            }
        }
    }

    /// Checks that no cluster is quarantined without cause.
    pub(super) fn check_quarantine(&mut self, command: &Command) {
        if let Command::Quarantine { cluster, reason, .. } = command
            && !self.operators.suspects.contains(cluster)
        {
            self.record_violation("liveness", format!("{cluster} is quarantined without cause: {reason:?}"));
        }
    }
}

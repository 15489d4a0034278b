//! `Fleet::apply`: validates a log entry and stores its effects.
//!
//! **Invariant:** an entry takes effect completely or not at all. Nothing is planned here; the leader plans before it
//! proposes the entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::ansible::Backend;
use proto_model::{Digest, name};
use roaring::RoaringBitmap;

use super::{Bundle, Cluster, Column, Fleet, Head, SessionId, Staged};
use crate::limits;
use crate::state::command::{BundleHead, Command, Entry, GoalPart, Observation, Observations, Publish, Quarantine};

/// The result of one command, returned to its proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutput {
    Done,
    Operator { request: String, message: String },
}

/// The reason why an entry was refused. A refused entry has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The entry was built from another revision of the state.
    #[error("the entry was built from revision {made_from}, but the fleet state is at revision {now}")]
    StaleParent { made_from: u64, now: u64 },
    #[error("there is no {kind} {name:?}")]
    Unknown {
        /// For example `cluster`, `bundle` or `source`.
        kind: &'static str,
        name: String,
    },
    /// Any other reason. The text includes the next step for the operator.
    #[error("{0}")]
    Invalid(String),
}

impl Refused {
    pub(super) fn unknown(what: &'static str, name: &str) -> Self {
        Self::Unknown { kind: what, name: name.into() }
    }
}

impl Fleet {
    /// Applies one entry atomically. Every replica gets the same result, including a refusal.
    pub fn apply(&mut self, entry: &Entry) -> Result<Vec<CommandOutput>, Refused> {
        if entry.parent != self.revision {
            return Err(Refused::StaleParent { made_from: entry.parent, now: self.revision });
        }
        // Work on a clone, which only copies reference counts, so that a refusal leaves no changes behind.
        let mut next = self.clone();
        next.at_unix_millis = next.at_unix_millis.max(entry.at_unix_millis);
        let mut answers = Vec::with_capacity(entry.commands.len());
        let mut moved = BTreeSet::new();
        next.extend_transfer_permits(&entry.commands);
        next.record_new_owners(&entry.commands);
        next.record_possible_owners(&entry.commands);
        for command in &entry.commands {
            answers.push(next.apply_command(command, &mut moved)?);
        }
        next.advance_stages();
        next.update_frozen(self, &mut moved);
        for number in moved {
            next.raise_generation(number);
        }
        next.revision += 1;
        *self = next;
        Ok(answers)
    }

    /// Applies a command to this scratch copy and returns whether it succeeded.
    pub(crate) fn try_command(&mut self, command: &Command) -> bool {
        self.apply_command(command, &mut BTreeSet::new()).is_ok()
    }

    /// Clusters whose assignments change are added to `moved`.
    fn apply_command(&mut self, command: &Command, moved: &mut BTreeSet<u32>) -> Result<CommandOutput, Refused> {
        match command {
            Command::Source { source, url, reference, path, verified } => {
                self.set_source(source, url, reference, path)?;
                if let Some(known) = self.sources.get_mut(source) {
                    known.verified = *verified;
                }
            }
            Command::RoleBinding { name, spec } => self.set_role_binding(name, spec.as_ref())?,
            Command::LiveFields { bundle, fields } if fields.is_empty() => drop(self.live_fields.remove(bundle)),
            Command::LiveFields { bundle, fields } => drop(self.live_fields.insert(bundle.clone(), Arc::clone(fields))),
            Command::Freeze(command) => self.apply_freeze_command(command)?,
            Command::Forget { source } => self.forget_source(source)?,
            Command::Rewind { source, commit } => self.hold_rewind(source, commit)?,
            Command::Declare { source, declared, undeclared } => self.declare(source, declared, undeclared)?,
            Command::Rendered { renderings } => self.renderings.extend(renderings.iter().copied()),
            Command::Collect { renderings } => {
                for input in renderings {
                    self.renderings.remove(input);
                }
            }
            Command::Heads(part) => self.stage(part.publish).heads.push_back(Arc::new(part.clone())),
            Command::Goal(part) => self.stage(part.publish).parts.push_back(Arc::new(part.clone())),
            Command::Publish(publish) => self.publish(publish)?,
            Command::Fill { bundle, pairs } => self.fill(bundle, pairs),
            Command::Backfill(command) => self.backfill(command),
            Command::Token(token) => self.add_token(token)?,
            Command::ProvisionToken(command) => self.add_provision_token(command)?,
            Command::Enrol { cluster, token, key } => self.enrol(cluster, token, *key)?,
            Command::Attach { cluster, session, presented, uid, incarnation, backend } => {
                self.check_incarnation(cluster, *incarnation)?;
                self.attach(cluster, *session, *presented, uid, *backend)?;
            }
            Command::Quarantine { cluster, reason, incarnation } => {
                self.check_incarnation(cluster, *incarnation)?;
                self.quarantine(cluster, *reason)?;
            }
            Command::Recount(reported) => self.apply_resync(reported, moved)?,
            Command::Restore(finding) => self.record_finding(finding, moved)?,
            Command::Observe(observations) => self.observe(observations, moved)?,
            Command::Move(moves) => self.apply_moves(moves, moved)?,
            Command::Operator(request) => return self.apply_operator_request(request, moved),
            Command::Lapse(lapsed) => self.expire_suspensions(lapsed),
            Command::Left { cluster } => self.finish_cluster_removal(cluster)?,
            Command::JoinReplica { token, replica } => self.join_replica(token, *replica)?,
            Command::Notify(command) => self.apply_notify(command)?,
            Command::AgeRecipients { cluster, incarnation, session, recipients } => {
                let session = SessionId { incarnation: *incarnation, number: *session };
                self.set_age_recipients(cluster, session, recipients)?;
            }
            Command::Profile { cluster, incarnation, session, profile } => {
                self.set_profile(cluster, SessionId { incarnation: *incarnation, number: *session }, profile)?;
            }
            Command::Observing { cluster, incarnation, session, observing } => {
                self.set_observing(cluster, SessionId { incarnation: *incarnation, number: *session }, *observing)?;
            }
            Command::Level(level) => self.raise_level(*level)?,
            Command::SpokeRules { cluster, incarnation, session, apply_rules } => {
                self.set_spoke_rules(cluster, SessionId { incarnation: *incarnation, number: *session }, *apply_rules)?;
            }
            Command::Ca(event) => self.record_ca_event(event)?,
            Command::Pass(millis) => self.clock_millis += millis,
            Command::MetricGate(result) => self.record_gate_result(result),
            Command::Prepull { bundle, updates } => self.record_prepulls(bundle, updates),
            Command::Skipped { source, head, commits } => self.record_skipped(source, head, commits)?,
        }
        Ok(CommandOutput::Done)
    }

    /// The staging area of a publish. Parts of any other publish are discarded.
    fn stage(&mut self, publish: Digest) -> &mut Staged {
        let fresh = || Staged { publish, parts: imbl::Vector::new(), heads: imbl::Vector::new() };
        let staged = self.staged.get_or_insert_with(fresh);
        if staged.publish != publish {
            *staged = fresh();
        }
        staged
    }

    fn publish(&mut self, publish: &Publish) -> Result<(), Refused> {
        let (at, epoch) = (self.at_unix_millis, self.epoch);
        self.stage(publish.publish);
        let staged = self.staged.take().ok_or_else(|| Refused::unknown("publish", &publish.source))?;
        let staged_parts = staged.parts.len() + staged.heads.len();
        if staged_parts != publish.parts as usize {
            return Err(Refused::Invalid(format!(
                "only {staged_parts} of {} parts of commit {} were staged; the commit will be published again",
                publish.parts, publish.commit
            )));
        }
        let source =
            self.sources.get_mut(&publish.source).ok_or_else(|| Refused::unknown("source", &publish.source))?;
        let is_rewritten =
            source.head.is_none() || source.rewind.as_ref().is_some_and(|rewind| rewind.commit == publish.commit);
        if source.head.as_ref().is_none_or(|head| head.commit != publish.commit) {
            source.heads.push_back(publish.commit.clone());
            while source.heads.len() > limits::HEADS_KEPT {
                source.heads.pop_front();
            }
            // Only a new head clears a pending rewind. The same head is published again when a cluster joins.
            source.rewind = None;
        }
        source.published_in = epoch;
        source.head = Some(Head {
            commit: publish.commit.clone(),
            catalog: publish.catalog,
            defects: publish.defects,
            gap: publish.gap.clone(),
            at_unix_millis: at,
        });
        let before = self.bundles.clone();
        self.publish_goals(publish, &staged, is_rewritten)?;
        for head in staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles) {
            self.record_behind(&head.bundle, before.get(&head.bundle).map(|bundle| &**bundle), &publish.commit);
        }
        Ok(())
    }

    fn publish_goals(&mut self, publish: &Publish, staged: &Staged, is_rewritten: bool) -> Result<(), Refused> {
        let at = self.at_unix_millis;
        let all = || staged.heads.iter().flat_map(|part| &part.bundles).chain(&publish.bundles);
        let heads = || all().filter(|head| head.sets_goal());
        let mut stages: BTreeMap<&String, (&BundleHead, Column<u32>)> =
            all().filter(|head| !head.sets_goal()).map(|head| (&head.bundle, (head, Column::new()))).collect();
        let gone = || staged.heads.iter().flat_map(|part| &part.gone).chain(&publish.gone);
        let names = || heads().map(|head| &head.bundle).chain(gone());
        staged.parts.iter().for_each(|part| self.welcome_back(part));
        let withdrawn: Vec<_> = all().map(|head| self.withdrawn_before_rename(head)).collect();
        all().for_each(|head| self.inherit_history(head, &publish.commit));
        let before: Vec<_> = names().map(|name| self.bundles.get(name).map(Arc::clone)).collect();
        heads().for_each(|head| self.begin_goal(head, &publish.commit));
        for name in gone() {
            let mut bundle = self.bundle_or_new(name);
            bundle.declared = false;
            bundle.stage = None;
            bundle.stale = false;
            bundle.goal.clear();
            bundle.record_release(Digest::default(), &publish.commit, at);
            self.bundles.insert(name.clone(), Arc::new(bundle));
        }
        // A cluster's removal may have started after the goals were computed.
        let staying =
            self.clusters.values().filter(|known| known.leaving.is_none()).map(|known| known.number).collect();
        for part in &staged.parts {
            match stages.get_mut(&part.bundle) {
                Some((_, goal)) => self.read_part(part, &staying, goal)?,
                None => self.add_goals(part, &staying)?,
            }
        }
        heads().filter(|head| !head.chart.is_empty()).for_each(|head| self.record_chart(&head.bundle, &head.chart));
        for (head, clusters) in all().zip(&withdrawn) {
            self.reject_renamed(&head.bundle, clusters, stages.get(&head.bundle).map(|(_, goal)| goal));
        }
        for (name, before) in names().zip(&before) {
            self.handle_new_goal(name, before.as_deref(), &publish.commit);
            if is_rewritten {
                self.withdraw_force_pushed(name);
            }
            self.tidy_bundle(name);
        }
        self.publish_stages(publish, &Vec::from_iter(stages.into_values()), is_rewritten);
        self.forget_lost();
        self.sweep();
        Ok(())
    }

    /// Resets a bundle's goal, which the staged parts then fill in.
    fn begin_goal(&mut self, head: &BundleHead, commit: &str) {
        let mut bundle = self.bundle_or_new(&head.bundle);
        bundle.goal.clear();
        bundle.declared = true;
        bundle.set_role(head);
        bundle.has_late_checks |= head.has_late_checks;
        bundle.stale = false;
        bundle.path.clone_from(&head.path);
        bundle.goal_guard = head.guard.clone();
        bundle.policy.clone_from(&head.policy);
        bundle.site_dependencies.clone_from(&head.site_dependencies);
        if bundle.releases.is_empty() {
            bundle.guard = head.guard.clone();
        }
        bundle.record_release(head.release, commit, self.at_unix_millis);
        self.bundles.insert(head.bundle.clone(), Arc::new(bundle));
    }

    fn declare(
        &mut self,
        source: &str,
        declared: &BTreeMap<String, BTreeMap<String, String>>,
        undeclared: &BTreeSet<String>,
    ) -> Result<(), Refused> {
        for (cluster, labels) in declared {
            let mut known = self.cluster_or_new(cluster)?;
            known.declared = Some(labels.clone());
            known.declared_by = Some(source.into());
            known.declaration_removed = false;
            known.leaving = None;
            self.clusters.insert(cluster.clone(), known);
        }
        for cluster in undeclared {
            if let Some(known) = self.clusters.get_mut(cluster) {
                known.declaration_removed = true;
            }
        }
        Ok(())
    }

    fn read_part(&mut self, part: &GoalPart, staying: &RoaringBitmap, goal: &mut Column<u32>) -> Result<(), Refused> {
        let pairs: Vec<u32> = part.pairs.iter().map(|pair| self.pairs.intern(*pair)).collect();
        // The bodies of a pair are stored before it is published, so it is no longer lost.
        for pair in &part.pairs {
            self.lost.remove(pair);
        }
        for (cluster, index) in &part.clusters {
            let pair = usize::try_from(*index).ok().and_then(|index| pairs.get(index));
            let pair = pair.ok_or_else(|| {
                Refused::Invalid(format!("the goal of bundle {} refers to unknown pair {index}", part.bundle))
            })?;
            if staying.contains(*cluster) {
                goal.insert(*cluster, *pair);
            }
        }
        Ok(())
    }

    fn add_goals(&mut self, part: &GoalPart, staying: &RoaringBitmap) -> Result<(), Refused> {
        let mut bundle = self.bundle_or_new(&part.bundle);
        self.read_part(part, staying, &mut bundle.goal)?;
        if let Some(release) = bundle.releases.back_mut() {
            release.variants.extend(part.pairs.iter().map(|pair| pair.variant));
            // The same release can be published again for a different set of clusters.
            let listed: RoaringBitmap = part.clusters.iter().map(|(cluster, _)| *cluster).collect();
            release.clusters.values_mut().for_each(|clusters| clusters.0 -= &listed);
            for (cluster, index) in &part.clusters {
                let pair = usize::try_from(*index).ok().and_then(|index| part.pairs.get(index));
                let variant = pair.map(|pair| pair.variant).unwrap_or_default();
                release.clusters.entry(variant).or_default().0.insert(*cluster);
            }
        }
        self.bundles.insert(part.bundle.clone(), Arc::new(bundle));
        Ok(())
    }

    pub(super) fn bundle_or_new(&self, name: &str) -> Bundle {
        self.bundles.get(name).map_or_else(Bundle::new, |bundle| (**bundle).clone())
    }

    /// Once a bundle is at its goal, activates the goal's guard and clears approvals and holds. A bundle that is
    /// neither declared nor deployed anywhere is dropped.
    pub(super) fn tidy_bundle(&mut self, name: &str) {
        let mut bundle = self.bundle_or_new(name);
        bundle.drop_stale_approvals();
        bundle.expire_deletion_counts(self.at_unix_millis);
        if bundle.adopt_guard() {
            bundle.held.clear();
            bundle.approved.clear();
            if !bundle.declared && bundle.assigned.is_empty() && bundle.removing.0.is_empty() {
                self.bundles.remove(name);
                return;
            }
        }
        self.bundles.insert(name.into(), Arc::new(bundle));
    }

    fn sweep(&mut self) {
        if !self.pairs.wants_sweep() {
            return;
        }
        self.pairs.sweep(&self.used_pairs());
        self.drop_unused_charts();
    }

    pub(super) fn used_pairs(&self) -> RoaringBitmap {
        self.bundles
            .values()
            .flat_map(|bundle| {
                bundle
                    .goal
                    .values()
                    .chain(bundle.assigned.values())
                    .chain(bundle.proven.values())
                    .chain(bundle.applied.pairs())
                    .chain(bundle.stage.iter().flat_map(|stage| stage.pairs()))
                    .chain(bundle.rejected_in.iter().map(|(_, pair)| pair))
                    .chain(bundle.queued.iter().flat_map(|next| next.goal.values()))
                    .chain(bundle.rollout.iter().flat_map(|rollout| rollout.previous_pairs.values().flatten()))
                    .copied()
                    .chain(bundle.approved.values().filter_map(|pair| *pair).collect::<Vec<_>>())
            })
            .collect()
    }

    /// Refuses a command about an earlier incarnation, from a replica that has not seen the replacement yet. 0 matches
    /// any.
    fn check_incarnation(&self, cluster: &str, incarnation: u64) -> Result<(), Refused> {
        let is_another = |known: &Cluster| incarnation != 0 && known.incarnation != incarnation;
        if self.clusters.get(cluster).is_some_and(is_another) {
            return Err(Refused::Invalid(format!("cluster {cluster} has been replaced in the meantime")));
        }
        Ok(())
    }

    fn attach(
        &mut self,
        cluster: &str,
        session: u64,
        presented: u64,
        uid: &str,
        backend: Backend,
    ) -> Result<(), Refused> {
        let known = self.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        // The Hello predates the replacement, so its uid and session do not belong to the new cluster.
        if known.key.is_none() {
            return Err(Refused::Invalid(format!(
                "cluster {cluster} was replaced, and its replacement has not joined yet"
            )));
        }
        if session <= known.session {
            return Err(Refused::Invalid(format!(
                "session {session} of {cluster} is not newer than {}",
                known.session
            )));
        }
        known.session = session;
        known.expired_unix_millis = None;
        known.spoke_backend = backend;
        known.presented = known.presented.max(presented);
        if known.uid.is_none() {
            known.uid = Some(uid.into());
        }
        Ok(())
    }

    fn set_spoke_rules(&mut self, cluster: &str, session: SessionId, apply_rules: u32) -> Result<(), Refused> {
        let known = self.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        if known.session_id() != session {
            return Err(Refused::Invalid(format!("cluster {cluster} has a newer session")));
        }
        known.apply_rules = Some(apply_rules);
        Ok(())
    }

    fn quarantine(&mut self, cluster: &str, reason: Quarantine) -> Result<(), Refused> {
        let known = self.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        known.quarantine.get_or_insert(reason);
        Ok(())
    }

    fn observe(&mut self, observations: &Observations, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        let mut by_bundle: Vec<Vec<&Observation>> = vec![Vec::new(); observations.bundles.len()];
        for item in &observations.items {
            if let Some(list) = by_bundle.get_mut(item.bundle as usize) {
                list.push(item);
            }
        }
        // Replicas below level 3 do not keep this generation, and all replicas must reach the same state.
        let keeps_generation = self.supports(Feature::ConfirmedGenerations);
        for (name, items) in observations.bundles.iter().zip(by_bundle) {
            let Some(known) = self.bundles.get(name) else {
                continue;
            };
            let mut bundle = (**known).clone();
            for item in items {
                // Ignore reports that predate the current assignment.
                if bundle.is_stale_report(item.cluster, item.generation) {
                    continue;
                }
                match item.status {
                    Some(status) if bundle.assigned.contains_key(&item.cluster) => {
                        if let Some(at) = bundle.unconfirmed.remove(&item.cluster).filter(|_| keeps_generation) {
                            bundle.confirmed.insert(item.cluster, at);
                        }
                        bundle.record_status(item.cluster, status);
                        if self.supports(Feature::AppliedVersions) && !self.is_observing(item.cluster) {
                            bundle.record_applied(item.cluster);
                        }
                        bundle.update_rollout_health(item.cluster, self.clock_millis);
                    }
                    Some(status) if bundle.removing.contains(item.cluster) => {
                        bundle.record_status(item.cluster, status);
                    }
                    None if bundle.removing.contains(item.cluster) => {
                        bundle.mark_removed(item.cluster);
                        moved.insert(item.cluster);
                    }
                    _ => {}
                }
            }
            if bundle.queued.is_some() {
                // If only moves held by the guard remain, the queued goal can start.
                self.start_next_rollout(&mut bundle);
            }
            self.bundles.insert(name.clone(), Arc::new(bundle));
            self.tidy_bundle(name);
        }
        Ok(())
    }

    pub(super) fn cluster_or_new(&mut self, name: &str) -> Result<Cluster, Refused> {
        if let Some(known) = self.clusters.get(name) {
            return Ok(known.clone());
        }
        name::check_cluster(name).map_err(|error| Refused::Invalid(error.to_string()))?;
        if self.clusters.len() >= limits::CLUSTERS_BEFORE_UPGRADE_MAX && !self.supports(Feature::LargeFleets) {
            return Err(Refused::Invalid(format!(
                "a hub holds at most {} clusters until all its replicas are upgraded; see `drover hub status`",
                limits::CLUSTERS_BEFORE_UPGRADE_MAX
            )));
        }
        if self.clusters.len() >= limits::CLUSTERS_MAX {
            return Err(Refused::Invalid(format!(
                "a hub holds at most {} clusters; remove some with `drover cluster remove`",
                limits::CLUSTERS_MAX
            )));
        }
        let number = self.next_number;
        self.next_number += 1;
        self.names.insert(number, name.into());
        Ok(Cluster {
            number,
            incarnation: self.next_incarnation,
            since_unix_millis: self.at_unix_millis,
            ..Cluster::default()
        })
    }

    pub(super) fn raise_generation(&mut self, number: u32) {
        let Some(name) = self.names.get(&number).cloned() else {
            return;
        };
        if let Some(cluster) = self.clusters.get_mut(&name) {
            cluster.generation += 1;
        }
    }

    #[must_use]
    pub fn pair_of(&self, number: Option<u32>) -> Option<Pair> {
        self.pairs.pair(number?)
    }
}

//! `Fleet::apply`: passes each command of a log entry to the parts that it concerns.
//!
//! A part that is called later sees what the earlier ones have stored. For example, `sources` takes the staged goals
//! of a `Publish` and accepts the new head, and `delivery` then finds that head among the source's commits.
//!
//! **Invariant:** an entry takes effect completely or not at all. The leader plans and decides before it proposes the
//! entry.

use std::collections::{BTreeMap, BTreeSet};

use crate::feature::Feature;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::Digest;

use super::Fleet;
use crate::state::command::{Command, Entry, FreezeCommand, Publish, Quarantine, RestoreFinding, ResyncedCluster};
use crate::state::delivery::decisions::Answers;
use crate::state::{Cluster, CommandOutput, Refused, SessionId, stored_text};

impl Fleet {
    /// Applies one entry atomically. Every replica gets the same result, including a refusal.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<Vec<CommandOutput>, Refused> {
        if entry.parent != self.revision() {
            return Err(Refused::StaleParent { made_from: entry.parent, now: self.revision() });
        }
        // Work on a clone, which only copies reference counts, so that a refusal leaves no changes behind.
        let mut next = self.clone();
        next.answers = Answers::logged(entry.decisions().cloned());
        let outputs = next.run(entry, self)?;
        std::mem::take(&mut next.answers).check()?;
        *self = next;
        Ok(outputs)
    }

    /// Applies an entry to this copy of `before`.
    fn run(&mut self, entry: &Entry, before: &Self) -> Result<Vec<CommandOutput>, Refused> {
        self.header.advance_wall_clock(entry.at_unix_millis);
        let mut outputs = Vec::with_capacity(entry.commands.len());
        let mut moved = BTreeSet::new();
        self.delivery_handler().prepare_transfers(&entry.commands);
        for command in &entry.commands {
            outputs.push(self.apply_command(command, &mut moved)?);
        }
        self.delivery_handler().link_rollbacks();
        self.delivery_handler().advance_stages();
        self.delivery_handler().follow_recovery();
        self.follow_freezes(before, &mut moved);
        self.membership_handler().raise_generations(moved);
        self.header.raise_revision();
        Ok(outputs)
    }

    /// Clusters whose assignments change are added to `moved`.
    fn apply_command(&mut self, command: &Command, moved: &mut BTreeSet<u32>) -> Result<CommandOutput, Refused> {
        let id = |incarnation: &u64, session: &u64| SessionId { incarnation: *incarnation, number: *session };
        match command {
            Command::Source { source, url, reference, path, verified } => {
                self.source_handler().set_source(source, url, reference, path)?;
                self.source_handler().set_verified(source, *verified);
            }
            Command::Forget { source } => self.source_handler().forget_source(source)?,
            Command::Rewind { source, commit } => self.source_handler().hold_rewind(source, commit)?,
            Command::Skipped { source, head, commits } => {
                self.source_handler().record_skipped(source, head, commits)?
            }
            Command::LiveFields { bundle, fields } => self.source_handler().set_live_fields(bundle, fields),
            Command::Rendered { renderings } => self.source_handler().add_renderings(renderings),
            Command::Collect { renderings } => self.source_handler().remove_renderings(renderings),
            Command::Heads(part) => self.source_handler().stage_heads(part),
            Command::Goal(part) => self.source_handler().stage_goal(part),
            Command::Publish(publish) => self.publish(publish)?,
            Command::Fill { bundle, pairs } => self.delivery_handler().fill(bundle, pairs),
            Command::Backfill(command) => self.delivery_handler().backfill(command),
            Command::Move(moves) => self.delivery_handler().apply_moves(moves, moved)?,
            Command::Observe(observations) => self.delivery_handler().observe(observations, moved)?,
            Command::MetricGate(result) => self.delivery_handler().record_gate_result(result),
            Command::Prepull { bundle, updates } => self.delivery_handler().record_prepulls(bundle, updates),
            Command::Declare { source, declared, undeclared } => self.declare(source, declared, undeclared)?,
            Command::Token(token) => self.membership_handler().add_token(token)?,
            Command::ProvisionToken(command) => self.membership_handler().add_provision_token(command)?,
            Command::Enrol { cluster, token, key } => self.enrol(cluster, token, *key, moved)?,
            Command::Attach { cluster, session, presented, uid, incarnation, backend } => {
                self.membership.check_incarnation(cluster, *incarnation)?;
                self.membership_handler().attach(cluster, *session, *presented, uid, *backend)?;
            }
            Command::Quarantine { cluster, reason, incarnation } => self.quarantine(cluster, *reason, *incarnation)?,
            Command::SpokeRules { cluster, incarnation, session, apply_rules } => {
                self.membership_handler().set_spoke_rules(cluster, id(incarnation, session), *apply_rules)?;
            }
            Command::AgeRecipients { cluster, incarnation, session, recipients } => {
                self.membership_handler().set_age_recipients(cluster, id(incarnation, session), recipients)?;
            }
            Command::Profile { cluster, incarnation, session, profile } => {
                self.membership_handler().set_profile(cluster, id(incarnation, session), profile)?;
            }
            Command::Observing { cluster, incarnation, session, observing } => {
                self.set_observing(cluster, id(incarnation, session), *observing)?;
            }
            Command::Left { cluster } => self.finish_cluster_removal(cluster)?,
            Command::RoleBinding { name, spec } => self.access_handler().set_role_binding(name, spec.as_ref())?,
            Command::PermitPolicies { source, policies } => self.permit_policies(source, policies.as_deref())?,
            Command::JoinReplica { token, replica } => self.access_handler().join_replica(token, *replica)?,
            Command::Ca(event) => self.access_handler().record_ca_event(event)?,
            Command::Freeze(command) => self.apply_freeze_command(command)?,
            Command::Lapse(lapsed) => self.hold_handler().expire_suspensions(lapsed),
            Command::Recount(reported) => self.resync(reported, moved)?,
            Command::Restore(finding) => self.record_finding(finding, moved)?,
            Command::Notify(command) => self.outbox.apply(&self.header, command)?,
            Command::Level(level) => self.raise_level(*level)?,
            Command::Pass(millis) => self.header.advance_fleet_time(*millis),
            Command::SetClock(unix_millis) => self.set_clock(*unix_millis),
            Command::DoubtClock { since_unix_millis } => self.header.set_doubt(Some(*since_unix_millis)),
            Command::ConfirmClock => self.confirm_clock(),
            Command::Departed(departures) => self.membership_handler().record_departures(departures),
            Command::BackedUp => self.recovery.record_backup(&self.header),
            Command::Review { bundles } => self.delivery_handler().review(bundles),
            Command::Decided(_) => {}
            Command::Operator(request) => return self.apply_operator_request(request, moved),
        }
        Ok(CommandOutput::Done)
    }

    fn declare(
        &mut self,
        source: &str,
        declared: &BTreeMap<String, BTreeMap<String, String>>,
        undeclared: &BTreeSet<String>,
    ) -> Result<(), Refused> {
        let before = self.membership.clone();
        self.membership_handler().declare(source, declared, undeclared)?;
        self.delivery_handler().record_relabels(&before);
        Ok(())
    }

    fn quarantine(&mut self, cluster: &str, reason: Quarantine, incarnation: u64) -> Result<(), Refused> {
        self.membership.check_incarnation(cluster, incarnation)?;
        self.membership_handler().quarantine(cluster, reason)
    }

    /// The token can add labels.
    fn enrol(&mut self, cluster: &str, token: &str, key: Digest, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        let before = self.membership.clone();
        self.membership_handler().enrol(cluster, token, key)?;
        self.delivery_handler().record_relabels(&before);
        if let Some(replaced) = before.clusters().get(cluster).filter(|known| known.awaits_replacement()) {
            self.delivery_handler().readmit_replaced(replaced.number, moved);
        }
        Ok(())
    }

    fn publish(&mut self, publish: &Publish) -> Result<(), Refused> {
        let accepted = self.source_handler().accept_publish(publish)?;
        self.delivery_handler().publish(publish, &accepted)
    }

    /// Periods that began in the future begin now.
    fn set_clock(&mut self, unix_millis: u64) {
        let line = stored_text::clock_set_back(self.at_unix_millis());
        self.header.set_wall_clock(unix_millis);
        self.hold_handler().restart_future_suspensions();
        self.delivery_handler().redate_future_deletions();
        self.recovery.forget_future_backup(&self.header);
        self.audit.append(&self.header, stored_text::HUB, line, "");
    }

    fn confirm_clock(&mut self) {
        self.header.set_doubt(None);
        self.delivery_handler().redate_future_deletions();
    }

    fn permit_policies(&mut self, source: &str, policies: Option<&[RolloutPolicySpec]>) -> Result<(), Refused> {
        self.hold_handler().permit_policies(source, policies)?;
        self.delivery_handler().replace_outdated_rollouts(source);
        Ok(())
    }

    fn set_observing(&mut self, cluster: &str, session: SessionId, observing: bool) -> Result<(), Refused> {
        if let Some(number) = self.membership_handler().set_observing(cluster, session, observing)? {
            self.delivery_handler().follow_observe_mode(number, observing);
        }
        Ok(())
    }

    /// Completes a removal once the spoke has no bundles left.
    fn finish_cluster_removal(&mut self, name: &str) -> Result<(), Refused> {
        let cluster = self.clusters().get(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if cluster.leaving.is_none() || !self.delivery.bundles_in(cluster).is_empty() {
            return Err(Refused::Invalid(format!("cluster {name} is not being removed, or still has bundles")));
        }
        self.forget_cluster(&cluster.clone(), name);
        self.audit.append(&self.header, stored_text::HUB, stored_text::cluster_left(name), "");
        Ok(())
    }

    pub(super) fn forget_cluster(&mut self, cluster: &Cluster, name: &str) {
        self.delivery_handler().forget_cluster(cluster.number, name);
        self.hold_handler().forget_cluster(name);
        self.membership_handler().forget_cluster(cluster, name);
    }

    fn apply_freeze_command(&mut self, command: &FreezeCommand) -> Result<(), Refused> {
        self.require(Feature::Freezes)?;
        match command {
            FreezeCommand::Declare { id, name, spec } => self.hold_handler().declare_freeze(id, name, spec),
            FreezeCommand::Remove { id } => self.hold_handler().remove_freeze(id),
            FreezeCommand::Enter { id, phase } => self.hold_handler().enter_phase(id, *phase),
            FreezeCommand::Unpark => self.delivery_handler().unpark_thawed(),
        }
        Ok(())
    }

    /// Call it after the commands of an entry. `before` is the state before them.
    fn follow_freezes(&mut self, before: &Self, moved: &mut BTreeSet<u32>) {
        if !self.holds.has_active_freeze() && !before.delivery.has_frozen_clusters() {
            return;
        }
        self.hold_handler().update_freeze_members(&before.membership);
        let reassigned = self.delivery_view().reassigned_while_parked(&before.delivery);
        self.membership_handler().raise_generations(reassigned);
        self.delivery_handler().update_frozen(&before.delivery, &before.holds, moved);
    }

    /// Adopts the assignments that a spoke reported after a hub recovery.
    fn resync(&mut self, reported: &ResyncedCluster, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        let cluster = self.membership.resyncing_cluster(reported)?.clone();
        self.delivery_handler().apply_resync(&cluster, reported);
        if let Some(returned) = &reported.returned {
            self.require(Feature::Decisions)?;
            self.hold_handler().adopt_suspensions(&reported.cluster, &returned.suspensions);
        }
        if reported.is_last {
            self.membership_handler().finish_resync(reported);
            moved.insert(cluster.number);
        }
        Ok(())
    }

    fn record_finding(&mut self, finding: &RestoreFinding, moved: &mut BTreeSet<u32>) -> Result<(), Refused> {
        match finding {
            RestoreFinding::LostBodies(missing) => {
                self.mark_lost(missing);
                self.delivery_handler().forget_lost();
                Ok(())
            }
            RestoreFinding::StrayObjects { cluster, generation, bundle, objects } => {
                self.delivery_handler().record_stray_objects(cluster, *generation, bundle, objects, moved)
            }
            RestoreFinding::StrayBundle { cluster, generation, bundle, objects } => {
                self.delivery_handler().record_stray_bundle(cluster, *generation, bundle, *objects)
            }
            RestoreFinding::RefusedRenewal { cluster, expired_unix_millis } => {
                self.membership_handler().record_refused_renewal(cluster, *expired_unix_millis)
            }
        }
    }

    pub(super) fn mark_lost(&mut self, missing: &BTreeSet<Digest>) {
        if !missing.is_empty() {
            self.source_handler().remove_lost_renderings(missing);
            self.delivery_handler().mark_lost(missing);
        }
    }

    /// Adds the records that the later levels would have added.
    pub(crate) fn raise_to_last_level(&mut self) {
        // It is refused only at that level.
        let _ = self.raise_level(crate::feature::LEVEL);
    }

    /// Replaces the sentences of all stored failures. No entry can be applied after that.
    pub(crate) fn decode_failures(&mut self) {
        self.delivery.decode_failures();
    }

    fn raise_level(&mut self, level: u32) -> Result<(), Refused> {
        let previous = self.level();
        self.header.raise_level(level)?;
        let audit = self.audit().clone();
        self.delivery_handler().upgrade_bundles(previous, &audit);
        Ok(())
    }
}

//! `Fleet::apply`: passes each command of a log entry to the parts that it concerns.
//!
//! **Invariant:** an entry takes effect completely or not at all. What its commands mean for bundles is in its
//! [rows](Command::Rows), which the leader has decided.

use std::collections::BTreeSet;

use proto_model::Digest;

use super::Fleet;
use crate::state::command::{Command, Entry, FreezeCommand, Quarantine, RestoreFinding, ResyncedCluster};
use crate::state::{Cluster, CommandOutput, Refused, SessionId, stored_text};

impl Fleet {
    /// Applies one entry atomically. Every replica gets the same result, including a refusal.
    pub fn apply(&mut self, entry: &Entry) -> Result<Vec<CommandOutput>, Refused> {
        if entry.parent != self.revision() {
            return Err(Refused::StaleParent { made_from: entry.parent, now: self.revision() });
        }
        // Work on a clone, which only copies reference counts, so that a refusal leaves no changes behind.
        let mut next = self.at_time(entry.at_unix_millis);
        let outputs = entry.commands.iter().map(|command| next.run(command)).collect::<Result<_, _>>()?;
        next.header.raise_revision();
        next.update_roster();
        *self = next;
        Ok(outputs)
    }

    /// The state after one command of the next entry.
    pub(crate) fn after(&self, command: &Command) -> Result<Self, Refused> {
        let mut next = self.clone();
        next.run(command)?;
        next.update_roster();
        Ok(next)
    }

    pub(super) fn update_roster(&mut self) {
        self.roster.follow(&self.header, self.membership.clusters(), self.holds.suspensions());
    }

    fn run(&mut self, command: &Command) -> Result<CommandOutput, Refused> {
        let before = self.holds.has_active_freeze().then(|| self.membership.clone());
        let output = self.apply_command(command)?;
        if let Some(before) = before {
            self.hold_handler().update_freeze_members(&before);
        }
        Ok(output)
    }

    fn apply_command(&mut self, command: &Command) -> Result<CommandOutput, Refused> {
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
            Command::Publish(publish) => self.source_handler().accept_publish(publish)?,
            Command::Rows(part) => {
                let changed = self.delivery.store(part)?;
                self.membership_handler().raise_generations(changed);
            }
            Command::Backfill(_) | Command::MetricGate(_) | Command::Prepull { .. } => {}
            Command::Declare { source, declared, undeclared } => {
                self.membership_handler().declare(source, declared, undeclared)?;
            }
            Command::Token(token) => self.membership_handler().add_token(token)?,
            Command::ProvisionToken(command) => self.membership_handler().add_provision_token(command)?,
            Command::Enrol { cluster, token, key } => self.membership_handler().enrol(cluster, token, *key)?,
            Command::Attach { cluster, session, presented, uid, incarnation, backend, observing, .. } => {
                self.membership.check_incarnation(cluster, *incarnation)?;
                self.membership_handler().attach(cluster, *session, *presented, uid, *backend, *observing)?;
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

            Command::Left { cluster } => self.finish_cluster_removal(cluster)?,
            Command::RoleBinding { name, spec } => self.access_handler().set_role_binding(name, spec.as_ref())?,
            Command::PermitPolicies { source, policies } => {
                self.hold_handler().permit_policies(source, policies.as_deref())?
            }
            Command::JoinReplica { token, replica } => self.access_handler().join_replica(token, *replica)?,
            Command::Ca(event) => self.access_handler().record_ca_event(event)?,
            Command::Freeze(command) => self.apply_freeze_command(command),
            Command::Lapse(lapsed) => self.hold_handler().expire_suspensions(lapsed),
            Command::Recount(reported) => self.resync(reported)?,
            Command::Restore(finding) => self.record_finding(finding)?,
            Command::Notify(command) => self.outbox.apply(&self.header, command)?,
            Command::Pass(millis) => self.header.advance_fleet_time(*millis),
            Command::SetClock(unix_millis) => self.set_clock(*unix_millis),
            Command::DoubtClock { since_unix_millis } => self.header.set_doubt(Some(*since_unix_millis)),
            Command::ConfirmClock => self.header.set_doubt(None),
            Command::Departed(departures) => self.membership_handler().record_departures(departures),
            Command::BackedUp => self.recovery.record_backup(&self.header),
            Command::Operator(request) => return self.apply_operator_request(request),
        }
        Ok(CommandOutput::Done)
    }

    fn quarantine(&mut self, cluster: &str, reason: Quarantine, incarnation: u64) -> Result<(), Refused> {
        self.membership.check_incarnation(cluster, incarnation)?;
        self.membership_handler().quarantine(cluster, reason)
    }

    /// Periods that began in the future begin now.
    fn set_clock(&mut self, unix_millis: u64) {
        let line = stored_text::clock_set_back(self.at_unix_millis());
        self.header.set_wall_clock(unix_millis);
        self.hold_handler().restart_future_suspensions();
        self.recovery.forget_future_backup(&self.header);
        self.audit.append(&self.header, stored_text::HUB, line, "");
    }

    /// Completes a removal once the spoke has no bundles left.
    fn finish_cluster_removal(&mut self, name: &str) -> Result<(), Refused> {
        let cluster = self.clusters().get(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if cluster.leaving.is_none() || self.delivery().has_entries(cluster.number) {
            return Err(Refused::Invalid(format!("cluster {name} is not being removed, or still has bundles")));
        }
        self.forget_cluster(&cluster.clone(), name);
        self.audit.append(&self.header, stored_text::HUB, stored_text::cluster_left(name), "");
        Ok(())
    }

    pub(super) fn forget_cluster(&mut self, cluster: &Cluster, name: &str) {
        self.hold_handler().forget_cluster(name);
        self.membership_handler().forget_cluster(cluster, name);
    }

    fn apply_freeze_command(&mut self, command: &FreezeCommand) {
        match command {
            FreezeCommand::Declare { id, name, spec } => self.hold_handler().declare_freeze(id, name, spec),
            FreezeCommand::Remove { id } => self.hold_handler().remove_freeze(id),
            FreezeCommand::Enter { id, phase } => self.hold_handler().enter_phase(id, *phase),
        }
    }

    /// Records that a spoke has reported its entries to a recovered hub.
    fn resync(&mut self, reported: &ResyncedCluster) -> Result<(), Refused> {
        let number = self.membership.resyncing_cluster(reported)?.number;
        self.hold_handler().adopt_suspensions(&reported.cluster, &reported.suspensions);
        self.mark_lost(&reported.lost);
        if reported.is_last {
            self.membership_handler().finish_resync(reported);
            self.membership_handler().raise_generations([number]);
        }
        Ok(())
    }

    fn record_finding(&mut self, finding: &RestoreFinding) -> Result<(), Refused> {
        match finding {
            RestoreFinding::LostBodies(missing) => self.mark_lost(missing),
            RestoreFinding::FoundBodies(found) => self.recovery.unmark_lost(found),
            RestoreFinding::RefusedRenewal { cluster, expired_unix_millis } => {
                self.membership_handler().record_refused_renewal(cluster, *expired_unix_millis)?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn mark_lost(&mut self, missing: &BTreeSet<Digest>) {
        if !missing.is_empty() {
            self.source_handler().remove_lost_renderings(missing);
            self.recovery.mark_lost(missing);
        }
    }
}

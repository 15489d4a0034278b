//! Passes each operator request to the parts that it concerns, at most once, and records it in the audit log.

use proto_model::plural::counted;
use proto_model::time;

use super::Fleet;
use crate::state::command::{FreezeAction, OperatorAction, OperatorRequest};
use crate::state::{Attribution, CommandOutput, Refused, results, stored_text};

impl Fleet {
    /// Executes an operator request at most once. A repetition returns the stored result.
    pub(super) fn apply_operator_request(&mut self, request: &OperatorRequest) -> Result<CommandOutput, Refused> {
        if let Some(done) = self.requests().get(&request.request) {
            return Ok(CommandOutput::Operator { request: request.request.clone(), message: done.answer.clone() });
        }
        // The token itself shows a repetition.
        let new_token = match &request.action {
            OperatorAction::CreateToken(token) => Some(&token.id),
            _ => None,
        };
        if let Some(id) = new_token.filter(|id| self.tokens().contains_key(*id)) {
            let message = results::join_token_created(id);
            return Ok(CommandOutput::Operator { request: request.request.clone(), message });
        }
        let audit_line = stored_text::audit_line(self, &request.action);
        let message = self.execute_action(request)?;
        // A script that polls a log or prepares many sites must not use up the day's requests, which a rollback needs.
        if new_token.is_none() && !matches!(request.action, OperatorAction::ReadLog { .. }) {
            self.requests.remember(&self.header, &request.request, &message)?;
        }
        self.audit.append(&self.header, &request.actor, audit_line, &request.reason);
        Ok(CommandOutput::Operator { request: request.request.clone(), message })
    }

    fn execute_action(&mut self, request: &OperatorRequest) -> Result<String, Refused> {
        let by = Attribution { actor: request.actor.clone(), reason: request.reason.clone() };
        match &request.action {
            OperatorAction::CreateToken(token) => {
                self.membership_handler().add_token(token)?;
                Ok(results::join_token_created(&token.id))
            }
            OperatorAction::RevokeToken(id) => self.membership_handler().revoke_token(id),
            OperatorAction::CreateReplicaToken { id, secret, expires_unix_millis } => {
                self.access_handler().add_replica_token(id, *secret, *expires_unix_millis)
            }
            // The replicas are stored in the Raft log, outside `Fleet`. This only adds the audit line.
            OperatorAction::RemoveReplica(id) => Ok(results::replica_removed(format_args!("{id:016x}"))),
            OperatorAction::RemoveCluster(name) => self.remove_cluster(name),
            OperatorAction::Leave { cluster, deletes_objects } => self.start_cluster_removal(cluster, *deletes_objects),
            OperatorAction::Suspend { cluster, bundle, duration_millis } => {
                self.hold_handler().suspend(cluster, bundle.as_deref(), *duration_millis, &by)
            }
            OperatorAction::Resume { cluster, bundle } => self.hold_handler().resume(cluster, bundle.as_deref()),
            OperatorAction::BulkSuspension(bulk) => self.hold_handler().change_suspensions(bulk, &by),
            OperatorAction::Access(action) => {
                let result = self.access_handler().change_access(action, &by.actor)?;
                // The leader adds the approvals that a revocation has discarded.
                Ok(result + &request.answer.clone().and_then(Result::ok).unwrap_or_default())
            }
            OperatorAction::Ca(action) => self.access_handler().change_ca(action),
            OperatorAction::Freeze(FreezeAction::Start { spec, duration_millis }) => {
                self.hold_handler().start_freeze(spec, *duration_millis, &by.actor)
            }
            OperatorAction::Freeze(FreezeAction::End { names }) => self.hold_handler().end_freezes(names),
            OperatorAction::Freeze(FreezeAction::Expedite { .. }) => answer(request),
            OperatorAction::Backup => Ok(stored_text::BACKUP_STARTED.into()),
            OperatorAction::ReadLog { .. } => Ok(String::new()),
            OperatorAction::ResumeHub => self.resume_after_recovery(),
            OperatorAction::ReplaceCluster(name) => self.replace_cluster(name),
            OperatorAction::RevokeCluster(name) => self.membership_handler().revoke_cluster(name),
            OperatorAction::ApproveRewind { source, commit } => self.source_handler().approve_rewind(source, commit),
            OperatorAction::Rollout { .. } | OperatorAction::ApproveDeletions { .. } => {
                let answer = answer(request)?;
                if results::is_impairment_override(&answer) {
                    self.header.ignore_impairment();
                }
                Ok(answer)
            }
        }
    }

    /// Starts a cluster's removal. It gets no further assignments, and its objects are deleted or orphaned.
    fn start_cluster_removal(&mut self, name: &str, deletes_objects: bool) -> Result<String, Refused> {
        let cluster = self.membership.removable_cluster(name)?;
        if cluster.key.is_none() {
            return self.remove_cluster(name);
        }
        cluster.check_spoke_is_served(name)?;
        self.holds.check_not_suspended(name)?;
        if let Some(leaving) = cluster.leaving.as_ref().filter(|leaving| leaving.deletes_objects == deletes_objects) {
            return Ok(results::cluster_already_leaving(name, time::utc(leaving.since_unix_millis)));
        }
        self.membership_handler().mark_leaving(name, deletes_objects)?;
        let count = self.delivery().names_in(cluster.number).count();
        let result = if deletes_objects { results::cluster_leaving_with_deletions } else { results::cluster_leaving };
        Ok(result(name, counted(count, "bundle")))
    }

    /// Drops the cluster's record immediately. Its objects stay, with their owner labels.
    fn remove_cluster(&mut self, name: &str) -> Result<String, Refused> {
        let cluster = self.membership.removable_cluster(name)?;
        self.forget_cluster(&cluster, name);
        Ok(results::cluster_removed(name))
    }

    /// Frees the name for another cluster: a new incarnation enrolls with a new key and receives all assignments again.
    fn replace_cluster(&mut self, name: &str) -> Result<String, Refused> {
        let cluster = self.membership_handler().begin_incarnation(name)?;
        self.membership_handler().raise_generations([cluster.number]);
        Ok(results::cluster_replaced(name, cluster.incarnation))
    }

    fn resume_after_recovery(&mut self) -> Result<String, Refused> {
        self.recovery.resume()?;

        Ok(match self.unsynced().count() {
            0 => results::hub_resumed(),
            1 => results::hub_resumed_without_one(),
            count => results::hub_resumed_without(count),
        })
    }
}

/// The result of an action that the leader has decided.
fn answer(request: &OperatorRequest) -> Result<String, Refused> {
    let answer = request.answer.clone().unwrap_or_else(|| Err("the leader has not decided this request".into()));
    answer.map_err(Refused::Invalid)
}

//! Join tokens, cluster enrollment, and the dispatch and audit of operator requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use globset::Glob;
use hub_desired::feature::Feature;
use hub_desired::source::selector::check_label;
use proto_model::plural::counted;
use proto_model::{Digest, name};

use super::{
    Audit, CommandOutput, Fleet, HeldDeletion, Refused, Request, TokenState, held, held_digest, results, stored_text,
};
use crate::limits;
use crate::state::command::{OperatorAction, OperatorRequest, RolloutAction, Token};
use crate::state::rollout::Attribution;

impl Fleet {
    pub(super) fn add_token(&mut self, token: &Token) -> Result<(), Refused> {
        let now = self.at_unix_millis;
        // Keep an expired token that was used, so that its clusters can be listed, unless the table is full.
        let is_full = self.tokens.len() >= limits::JOIN_TOKENS_MAX;
        let kept = self
            .tokens
            .iter()
            .filter(|(_, one)| one.token.expires_unix_millis > now || !(one.used.is_empty() || is_full));
        self.tokens = kept.map(|(id, one)| (id.clone(), one.clone())).collect();
        if self.tokens.len() >= limits::JOIN_TOKENS_MAX {
            return Err(Refused::Invalid(format!(
                "a hub keeps at most {} join tokens; wait until some expire",
                limits::JOIN_TOKENS_MAX
            )));
        }
        if token.names.is_empty() {
            return Err(Refused::Invalid(
                "a join token needs the cluster names that may use it; pass --cluster or --names".into(),
            ));
        }
        for glob in &token.names {
            Glob::new(glob).map_err(|error| Refused::Invalid(format!("--names {glob:?}: {error}")))?;
            // A literal that is not a valid cluster name is a typo.
            if !glob.contains(['*', '?', '[', '{', '\\']) {
                name::check_cluster(glob).map_err(|error| Refused::Invalid(error.to_string()))?;
            }
        }
        if token.labels.len() > limits::CLUSTER_LABELS_MAX {
            let max = limits::CLUSTER_LABELS_MAX;
            return Err(Refused::Invalid(format!("a join token can have at most {max} labels")));
        }
        for (key, value) in &token.labels {
            check_label(key, value).map_err(|error| Refused::Invalid(format!("--label: {error}")))?;
        }
        let fresh =
            TokenState { token: token.clone(), made_at: self.revision + 1, used: imbl::OrdSet::new(), origin: None };
        self.tokens.entry(token.id.clone()).or_insert(fresh);
        Ok(())
    }

    /// Enrolls a cluster. Idempotent for the same token and key.
    pub(super) fn enrol(&mut self, cluster: &str, token_id: &str, key: Digest) -> Result<(), Refused> {
        let now = self.at_unix_millis;
        let state = self.tokens.get(token_id).cloned().ok_or_else(|| Refused::unknown("join token", token_id))?;
        let mut known = self.cluster_or_new(cluster)?;
        if known.key == Some(key) && known.token.as_deref() == Some(token_id) && !known.revoked {
            return Ok(());
        }
        if state.token.expires_unix_millis <= now {
            return Err(Refused::Invalid(format!(
                "join token {token_id} has expired; create a new one with `drover cluster join-token`"
            )));
        }
        let admitted = state
            .token
            .names
            .iter()
            .any(|glob| Glob::new(glob).is_ok_and(|glob| glob.compile_matcher().is_match(cluster)));
        if !admitted {
            return Err(Refused::Invalid(format!(
                "join token {token_id} is not valid for cluster {cluster:?}, only for {}",
                state.token.names.join(", ")
            )));
        }
        if state.used.len() >= state.token.uses as usize && !state.used.contains(cluster) {
            return Err(Refused::Invalid(format!(
                "join token {token_id} has reached its limit of {}; create a new one with `drover \
                     cluster join-token`",
                counted(state.used.len(), "use")
            )));
        }
        if state.made_at <= known.revoked_at {
            return Err(Refused::Invalid(format!(
                "the certificates of cluster {cluster} were revoked, which also invalidates older join \
                     tokens for it; create a new one with `drover cluster join-token --cluster {cluster}`"
            )));
        }
        self.check_token_origin(&state)?;
        if known.key.is_some_and(|held| held != key) {
            return Err(Refused::Invalid(format!(
                "cluster {cluster:?} is already enrolled with another key; if it was reinstalled, run \
                     `drover cluster replace {cluster}`, then join again"
            )));
        }
        // Losing its labels would take the bundles away from a cluster that only returns for a certificate of the new CA.
        if !(known.key.is_some() && self.is_on_old_ca(&known) && state.token.labels.is_empty()) {
            known.token_labels = state.token.labels.clone().into();
        }
        known.key = Some(key);
        // The cluster may still have assignments from before this enrollment.
        known.resynced_in = 0;
        known.expired_unix_millis = None;
        known.token = Some(token_id.into());
        known.revoked = false;
        self.clusters.insert(cluster.into(), known);
        if let Some(state) = self.tokens.get_mut(token_id) {
            state.used.insert(cluster.into());
        }
        Ok(())
    }

    /// Executes an operator request at most once. A repetition returns the stored result.
    pub(super) fn apply_operator_request(
        &mut self,
        operator_request: &OperatorRequest,
        moved: &mut BTreeSet<u32>,
    ) -> Result<CommandOutput, Refused> {
        if let Some(done) = self.requests.get(&operator_request.request) {
            return Ok(CommandOutput::Operator {
                request: operator_request.request.clone(),
                message: done.answer.clone(),
            });
        }
        let audit_line = stored_text::audit_line(self, &operator_request.action);
        let message = self.execute_action(operator_request, moved)?;
        // A script that polls a log must not use up the day's requests, which a rollback needs.
        if !matches!(operator_request.action, OperatorAction::ReadLog { .. }) {
            self.remember_request(&operator_request.request, &message)?;
        }
        self.append_audit(&operator_request.actor, audit_line, &operator_request.reason);
        Ok(CommandOutput::Operator { request: operator_request.request.clone(), message })
    }

    fn remember_request(&mut self, id: &str, answer: &str) -> Result<(), Refused> {
        let now = self.at_unix_millis;
        let oldest = now.saturating_sub(limits::REQUEST_KEPT_SECS * 1000);
        if self.requests.len() >= limits::REQUESTS_KEPT {
            let kept = self.requests.iter().filter(|(_, one)| one.at_unix_millis > oldest);
            self.requests = kept.map(|(id, one)| (id.clone(), one.clone())).collect();
        }
        if self.requests.len() >= limits::REQUESTS_KEPT {
            return Err(Refused::Invalid("too many operator requests in one day; try again later".into()));
        }
        self.requests.insert(id.to_owned(), Request { at_unix_millis: now, answer: answer.to_owned() });
        Ok(())
    }

    pub(super) fn append_audit(&mut self, actor: &str, audit_line: String, reason: &str) {
        let at_unix_millis = self.at_unix_millis;
        self.audit.push_back(Audit {
            at_unix_millis,
            actor: actor.to_owned(),
            action: audit_line,
            reason: reason.to_owned(),
        });
        while self.audit.len() > limits::AUDIT_KEPT {
            self.audit.pop_front();
        }
    }

    fn execute_action(&mut self, request: &OperatorRequest, moved: &mut BTreeSet<u32>) -> Result<String, Refused> {
        match &request.action {
            OperatorAction::CreateToken(token) => {
                self.add_token(token)?;
                Ok(results::join_token_created(&token.id))
            }
            OperatorAction::CreateReplicaToken { id, secret, expires_unix_millis } => {
                self.add_replica_token(id, *secret, *expires_unix_millis)
            }
            // Membership is stored in the Raft log, outside `Fleet`. This only adds the audit line.
            OperatorAction::RemoveReplica(id) => Ok(results::replica_removed(format_args!("{id:016x}"))),
            OperatorAction::RemoveCluster(name) => self.remove_cluster(name),
            OperatorAction::Leave { cluster, deletes_objects } => {
                self.start_cluster_removal(cluster, *deletes_objects, moved)
            }
            OperatorAction::Suspend { cluster, bundle, duration_millis } => {
                self.suspend(cluster, bundle.as_deref(), *duration_millis, (&request.actor, &request.reason))
            }
            OperatorAction::Resume { cluster, bundle } => self.resume(cluster, bundle.as_deref()),
            OperatorAction::BulkSuspension(bulk) => self.change_suspensions(bulk, (&request.actor, &request.reason)),
            OperatorAction::Access(action) => self.change_access(action, &request.actor),
            OperatorAction::Ca(action) => self.change_ca(action),
            OperatorAction::Freeze(action) => self.apply_freeze_action(action, request),
            OperatorAction::Backup => Ok(stored_text::BACKUP_STARTED.into()),
            OperatorAction::ReadLog { .. } => self.require(Feature::Logs).map(|()| String::new()),
            OperatorAction::ResumeHub => self.resume_after_recovery(),
            OperatorAction::ReplaceCluster(name) => self.replace_cluster(name, moved),
            OperatorAction::RevokeCluster(name) => {
                let cluster = self.clusters.get_mut(name).ok_or_else(|| Refused::unknown("cluster", name))?;
                cluster.revoked = true;
                cluster.revoked_at = self.revision + 1;
                Ok(results::cluster_revoked(name))
            }
            OperatorAction::ApproveRewind { source, commit } => {
                let known = self.sources.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
                match &mut known.rewind {
                    Some(rewind) if rewind.commit == *commit => {
                        rewind.approved = true;
                        Ok(results::rewind_approved(source, commit))
                    }
                    Some(rewind) => Err(Refused::Invalid(format!(
                        "the rewind of source {source} that awaits approval is to commit {}, not {commit}; \
                             review that commit and approve it instead",
                        rewind.commit
                    ))),
                    None => Err(Refused::Invalid(format!("source {source} has no rewind that awaits approval"))),
                }
            }
            OperatorAction::Rollout { bundle, goal, action } => {
                let by = Attribution { actor: request.actor.clone(), reason: request.reason.clone() };
                let done = match action {
                    RolloutAction::Retry { cluster } => {
                        self.retry_rollout((bundle, *goal), cluster.as_ref(), by, moved)?
                    }
                    _ => self.apply_rollout_action(bundle, *goal, action, by)?,
                };
                // The action may have brought the bundle to its goal, which activates the goal's guard.
                self.tidy_bundle(bundle);
                Ok(done)
            }
            OperatorAction::ApproveDeletions { bundle, shown } => self.approve_deletions(bundle, *shown, moved),
        }
    }

    fn approve_deletions(&mut self, bundle: &str, shown: Digest, moved: &mut BTreeSet<u32>) -> Result<String, Refused> {
        let known = self.bundles.get(bundle).ok_or_else(|| Refused::unknown("bundle", bundle))?;
        let held = held(self, known);
        if held.is_empty() || held_digest(&held) != shown {
            return Err(Refused::Invalid(format!(
                "the deletions held for bundle {bundle} have changed since they were shown; review them \
                     again with `drover explain`"
            )));
        }
        let mut next = (**known).clone();
        let mut permitted = Vec::new();
        for (cluster, deletion) in &held {
            match deletion {
                HeldDeletion::Move(_) => drop(next.approved.insert(*cluster, next.goal.get(cluster).copied())),
                HeldDeletion::Kept(_) => {
                    self.permit_kept_deletions(bundle, &mut next, *cluster)?;
                    permitted.push(*cluster);
                }
            }
        }
        moved.extend(permitted);
        self.bundles.insert(bundle.into(), Arc::new(next));
        Ok(results::deletions_approved(bundle, held.len()))
    }

    /// Frees the name for another cluster: a new incarnation enrolls with a new key and receives all assignments again.
    fn replace_cluster(&mut self, name: &str, moved: &mut BTreeSet<u32>) -> Result<String, Refused> {
        let cluster = self.clusters.get_mut(name).ok_or_else(|| Refused::unknown("cluster", name))?;
        if cluster.leaving.is_some() {
            return Err(Refused::Invalid(format!(
                "cluster {name} is being removed; run `drover cluster remove {name} --now`, then join the \
                     new spoke"
            )));
        }
        cluster.incarnation += 1;
        cluster.key = None;
        cluster.token = None;
        cluster.age_recipients = None;
        cluster.observing = false;
        cluster.profile = None;
        cluster.uid = None;
        cluster.apply_rules = None;
        // Session tokens include the incarnation, so the counter can restart.
        cluster.session = 0;
        cluster.presented = 0;
        cluster.quarantine = None;
        cluster.revoked = false;
        cluster.since_unix_millis = self.at_unix_millis;
        let (number, incarnation) = (cluster.number, cluster.incarnation);
        let generation = cluster.generation + 1;
        for (bundle, known) in self.bundles.clone() {
            let mut next = (*known).clone();
            next.clear_status(number);
            next.forget_applied(number);
            // The approval was for the previous cluster.
            next.approved.remove(&number);
            next.installed.0.remove(number);
            // Permits stay. If the same cluster re-enrolls, its deletions are still pending; a different cluster has
            // nothing to delete.
            if next.assigned.contains_key(&number) {
                next.unconfirmed.insert(number, generation);
                next.update_rollout_health(number, self.clock_millis);
            }
            if next != *known {
                self.bundles.insert(bundle, Arc::new(next));
            }
        }
        moved.insert(number);
        Ok(results::cluster_replaced(name, incarnation))
    }
}

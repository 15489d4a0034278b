//! Serves `Execute`: validates an operator's command and proposes it to the log as an audited request.

use std::sync::Arc;

use hub_core::access::Role;
use hub_core::decisions::operator;
use hub_core::state::command::{FreezeAction, OperatorAction, OperatorRequest, RolloutAction, Token};
use hub_core::state::{CommandResult, Fleet};
use hub_delivery::held_digest;
use hub_releases::rules::holds::Hold;
use hub_views::status::StatusSource as _;
use hub_views::status::context::Context;
use proto_model::Digest;
use proto_model::replica_token::ReplicaToken;
use proto_model::token::JoinToken;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{ApproveDeletions, CreateJoinToken, ExecuteRequest, ExecuteResponse};
use tonic::{Code, Status};

use super::names::suspension_scope;
use super::rollout_actions::{Steering, digest};
use super::suspensions::BulkRequest;
use crate::api::auth::{Caller, to_status};
use crate::api::invalid::invalid_field;
use crate::identity::Identity;
use crate::leader::{CommandError, LeaderHandle};
use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::unix_millis;
use crate::status::StatusStore;
use crate::storage::{BodyCache, LogReader};

/// Default lifetime of a join token.
const TTL_SECS: u64 = 3600;

fn response(applied_index: u64, stored: &str, hint: &str, token: String) -> ExecuteResponse {
    let CommandResult { code, message } = CommandResult::decode(stored);
    ExecuteResponse { applied_index, code: code.into(), message: message + hint, token }
}

pub(super) struct Commands {
    identity: Arc<Identity>,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    replicas: Replicas,
    leader: LeaderHandle,
    log: LogReader,
}

impl Commands {
    pub(super) fn new(
        identity: Arc<Identity>,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        replicas: Replicas,
        leader: LeaderHandle,
    ) -> Self {
        Self { log: replicas.log(), identity, bodies, status, replicas, leader }
    }

    /// Authorizes and executes a command. Neither its result nor its error names a bundle outside the caller's scope.
    pub(super) async fn execute(&self, caller: &Caller, request: ExecuteRequest) -> Result<ExecuteResponse, Status> {
        let resumed =
            if let Some(Command::Resume(args)) = &request.command { Some(args.cluster.clone()) } else { None };
        let result = self.authorize_and_propose(caller, request).await;
        let (Some(visible), fleet) = (caller.visible(), caller.state.fleet()) else { return result };
        let mask = |text: &str| match &resumed {
            Some(cluster) => visible.mask_suspensions(fleet, cluster, text),
            None => visible.mask(fleet, text),
        };
        match result {
            Ok(response) => Ok(ExecuteResponse { message: mask(&response.message), ..response }),
            Err(error) if error.code() == Code::FailedPrecondition => {
                Err(Status::failed_precondition(mask(error.message())))
            }
            // A denial repeats only the request. Masking it would show which of its names exist.
            Err(error) => Err(error),
        }
    }

    async fn authorize_and_propose(&self, caller: &Caller, request: ExecuteRequest) -> Result<ExecuteResponse, Status> {
        let id = match caller.rights.fleet_role() {
            Some(Role::Admin) => request.request_id.clone(),
            // Otherwise a guessed id would return the result of somebody else's request, or suppress it.
            _ => Digest::of(format!("{}\0{}", caller.actor(), request.request_id).as_bytes()).to_string(),
        };
        if let Err(denial) = caller.authorize(super::actions::of(&request)) {
            // A retry may arrive after the command has removed its own target, or changed what it takes.
            let done = caller.state.fleet().requests().get(&id).ok_or_else(|| to_status(denial))?;
            return Ok(response(caller.state.index, &done.answer, "", String::new()));
        }
        validate(&request.request_id, &request.reason)?;
        self.propose(caller, ExecuteRequest { request_id: id, ..request }).await
    }

    async fn propose(&self, caller: &Caller, request: ExecuteRequest) -> Result<ExecuteResponse, Status> {
        // The action names a goal of the state that was authorized, so the log refuses it if that goal has changed.
        let (operator, fleet) = (caller.actor(), caller.state.fleet());
        let ExecuteRequest { request_id, reason, command } = request;
        let command = command.ok_or_else(|| invalid_field("command", "command is required"))?;
        // A retry may arrive after the cluster was removed; the log remembers the request's result.
        let known = |cluster: String| {
            if fleet.clusters().contains_key(&cluster) || fleet.requests().contains_key(&request_id) {
                return Ok(cluster);
            }
            let message = format!("cluster {cluster:?} not found; list clusters with `drover get clusters`");
            Err(Status::not_found(message))
        };
        let scope = |cluster: &str, bundle| suspension_scope(fleet, &request_id, cluster, bundle);
        let (action, token) = match command {
            Command::AddReplica(args) => {
                let (action, token) = self.replica_token(&operator, &request_id, args.ttl_secs);
                (action, token.encode())
            }
            Command::ResumeHub(_) => (OperatorAction::ResumeHub, String::new()),
            Command::RemoveReplica(args) => {
                self.remove_replica(args.replica).await?;
                (OperatorAction::RemoveReplica(args.replica), String::new())
            }
            Command::CreateJoinToken(args) => {
                let (token, text) = self.join_token(&operator, &request_id, args);
                (OperatorAction::CreateToken(token), text)
            }
            Command::RevokeJoinToken(args) => (revoke_token(fleet, args.id)?, String::new()),
            Command::RemoveCluster(args) => {
                (remove(known(args.cluster)?, args.delete_objects, args.now)?, String::new())
            }
            Command::Suspend(args) => {
                let cluster = known(args.cluster)?;
                let bundle = scope(&cluster, args.bundle)?;
                let duration_millis = args.span_secs.saturating_mul(1_000);
                (OperatorAction::Suspend { cluster, bundle, duration_millis }, String::new())
            }
            Command::Resume(args) => {
                let cluster = known(args.cluster)?;
                (OperatorAction::Resume { bundle: scope(&cluster, args.bundle)?, cluster }, String::new())
            }
            Command::SuspendClusters(args) => return self.propose_bulk(caller, request_id, reason, args.into()).await,
            Command::ResumeClusters(args) => return self.propose_bulk(caller, request_id, reason, args.into()).await,
            freeze @ (Command::StartFreeze(_) | Command::EndFreeze(_) | Command::ExpediteThroughFreeze(_)) => {
                (super::freezes::action(caller, &request_id, &reason, freeze)?, String::new())
            }
            Command::ReplaceCluster(args) => (OperatorAction::ReplaceCluster(known(args.cluster)?), String::new()),
            Command::RevokeCluster(args) => (OperatorAction::RevokeCluster(known(args.cluster)?), String::new()),
            steering @ (Command::SteerRollout(_) | Command::PromoteCommit(_) | Command::ApproveDeletions(_)) => {
                return self.steer(caller, request_id, reason, steering).await;
            }
            Command::ApproveRewind(args) => {
                (OperatorAction::ApproveRewind { source: args.source, commit: args.head }, String::new())
            }
        };
        self.submit(caller, request_id, reason, action, token).await
    }

    async fn steer(
        &self,
        caller: &Caller,
        request_id: String,
        reason: String,
        command: Command,
    ) -> Result<ExecuteResponse, Status> {
        let fleet = caller.state.fleet();
        // A retry finds the state that the command itself has changed.
        if let Some(done) = fleet.requests().get(&request_id) {
            return Ok(response(caller.state.index, &done.answer, "", String::new()));
        }
        let steering = Steering { fleet, status: &self.status, bodies: &self.bodies };
        let (action, warnings) = match command {
            Command::SteerRollout(args) => steering.steer(args)?,
            Command::PromoteCommit(args) => steering.promote(args)?,
            Command::ApproveDeletions(args) => (approve_deletions(fleet, &self.status, args), Vec::new()),
            _ => return Err(Status::internal("the command is not about a rollout")),
        };
        let mut response = self.submit(caller, request_id, reason, action, String::new()).await?;
        response.message.extend(warnings.iter().flat_map(|warning| ["; ", warning.as_str()]));
        Ok(response)
    }

    async fn submit(
        &self,
        caller: &Caller,
        request_id: String,
        reason: String,
        action: OperatorAction,
        token: String,
    ) -> Result<ExecuteResponse, Status> {
        let groups = approver_groups(caller, &action);
        let act = OperatorRequest {
            request: request_id,
            actor: caller.actor(),
            reason,
            groups,
            action: action.clone(),
            answer: None,
        };
        let done = self.leader.operate(act).await.map_err(|error| match error {
            CommandError::Rejected(reason) => Status::failed_precondition(reason + &self.status_hint(&action)),
            other => Status::unavailable(other.to_string()),
        })?;
        Ok(response(done.index, &done.message, &self.status_hint(&action), token))
    }

    async fn propose_bulk(
        &self,
        caller: &Caller,
        request: String,
        reason: String,
        bulk: BulkRequest,
    ) -> Result<ExecuteResponse, Status> {
        // The retry of a resume would select nothing.
        if let Some(done) = caller.state.fleet().requests().get(&request) {
            return Ok(response(caller.state.index, &done.answer, "", String::new()));
        }
        let (action, warnings) = bulk.action(caller, &self.status)?;
        let done = self
            .leader
            .operate(OperatorRequest {
                groups: Vec::new(),
                request,
                actor: caller.actor(),
                reason,
                action,
                answer: None,
            })
            .await?;
        let hint: String = warnings.iter().flat_map(|warning| [". ", warning.as_str()]).collect();
        Ok(response(done.index, &done.message, &hint, String::new()))
    }

    /// Records a backup in the audit log and returns the index of that entry.
    pub(super) async fn audit_backup(&self, operator: String, request: String, reason: String) -> Result<u64, Status> {
        validate(&request, &reason)?;
        Ok(self
            .leader
            .operate(OperatorRequest {
                groups: Vec::new(),
                request,
                actor: operator,
                reason,
                action: OperatorAction::Backup,
                answer: None,
            })
            .await?
            .index)
    }

    /// Stores the time of a backup.
    pub(super) async fn record_backup(&self) -> Result<(), Status> {
        self.leader.command(hub_core::state::command::Command::BackedUp).await?;
        Ok(())
    }

    /// Text appended to the result from unreplicated status: whether the spoke is connected, and local suspensions.
    fn status_hint(&self, action: &OperatorAction) -> String {
        let connected = |cluster: &str| self.status.connection(cluster).filter(|connection| connection.connected);
        match action {
            OperatorAction::Freeze(FreezeAction::End { names }) => {
                super::freezes::others_hint(self.log.state().fleet(), names)
            }
            OperatorAction::Rollout { bundle, action: RolloutAction::Expedite, .. } => {
                let state = self.log.state();
                let cx = Context::new(state.fleet(), &*self.status);
                let is_frozen = cx.waiting(bundle).iter().any(|waiting| waiting.hold == Hold::Frozen);
                if is_frozen { ". Frozen clusters still wait, unless an admin adds --through-freeze" } else { "" }
                    .into()
            }
            OperatorAction::RemoveCluster(_) => "; its objects keep their owner labels".into(),
            OperatorAction::Leave { cluster, .. } if !self.log.state().fleet().clusters().contains_key(cluster) => {
                String::new()
            }
            OperatorAction::Leave { cluster, .. } if connected(cluster).is_none() => format!(
                ". Its spoke is not connected, so the cluster is removed when it reconnects. To remove it now \
                 and leave the owner labels on its objects, run `drover cluster remove {cluster} --now`"
            ),
            OperatorAction::Suspend { cluster, .. } if connected(cluster).is_none() => {
                ". Its spoke is not connected; the suspension takes effect when it reconnects".into()
            }
            OperatorAction::Resume { cluster, bundle } => {
                let local = self.status.locally_suspended(cluster, bundle.as_deref());
                if local.is_empty() {
                    return String::new();
                }
                let local = local.join(", ");
                format!(". Still suspended locally in the cluster: {local}; run `drover-spoke resume` there")
            }
            _ => String::new(),
        }
    }

    /// Derives the token from the operator and the request id, so a retry returns the same token although the secret is
    /// not stored.
    fn join_token(&self, operator: &str, request_id: &str, args: CreateJoinToken) -> (Token, String) {
        let (id, mut secret) = self.identity.mac.join_token(operator, request_id);
        let authority = self.identity.authority();
        if authority.sealed().is_some() {
            secret = JoinToken::secret_of_hub(&secret, authority.hub_id());
        }
        let ttl = if args.ttl_secs == 0 { TTL_SECS } else { args.ttl_secs };
        let token = Token {
            id: id.clone(),
            secret: Digest::of(secret.as_bytes()),
            names: args.names,
            labels: args.labels.into_iter().collect(),
            uses: args.uses.max(1),
            expires_unix_millis: unix_millis().saturating_add(ttl.saturating_mul(1000)),
        };
        let text = JoinToken { addresses: self.replicas.addresses(), ca: authority.digest(), id, secret };
        (token, text.encode())
    }

    /// Like [`Self::join_token`], for a replica.
    fn replica_token(&self, operator: &str, request_id: &str, ttl_secs: u64) -> (OperatorAction, ReplicaToken) {
        let (id, secret) = self.identity.mac.join_token(operator, &format!("replica {request_id}"));
        let ttl = if ttl_secs == 0 { limits::REPLICA_TOKEN_SECS } else { ttl_secs };
        let expires_unix_millis = unix_millis().saturating_add(ttl.saturating_mul(1_000));
        let action = OperatorAction::CreateReplicaToken {
            id: id.clone(),
            secret: Digest::of(secret.as_bytes()),
            expires_unix_millis,
        };
        let ca = self.identity.authority().roots_pem().to_owned();
        (action, ReplicaToken { addresses: self.replicas.addresses(), ca, id, secret })
    }

    /// Idempotent: succeeds if the replica has already been removed.
    async fn remove_replica(&self, id: u64) -> Result<(), Status> {
        if self.replicas.was_removed(id) { Ok(()) } else { self.replicas.change_membership(id, None).await }
    }
}

pub(crate) fn validate(request_id: &str, reason: &str) -> Result<(), Status> {
    if request_id.is_empty() || request_id.len() > limits::REQUEST_ID_BYTES_MAX {
        return Err(invalid_field(
            "request_id",
            format!("request_id must be 1 to {} bytes long; it makes retries idempotent", limits::REQUEST_ID_BYTES_MAX),
        ));
    }
    if reason.len() > limits::REASON_BYTES_MAX {
        return Err(invalid_field(
            "reason",
            format!("the reason is longer than {} bytes; shorten it", limits::REASON_BYTES_MAX),
        ));
    }
    Ok(())
}

/// The caller's groups that an approval may need. No others are stored, and none before a policy can name them.
fn approver_groups(caller: &Caller, action: &OperatorAction) -> Vec<String> {
    let OperatorAction::Rollout { bundle, action: RolloutAction::Approve { .. }, .. } = action else {
        return Vec::new();
    };
    let delivery = caller.state.fleet().delivery();
    let is_named = |group: &&String| operator::approver_groups(delivery, bundle).any(|named| named == *group);
    caller.claims.principal.groups.iter().filter(is_named).cloned().collect()
}

fn revoke_token(fleet: &Fleet, id: String) -> Result<OperatorAction, Status> {
    // The id is not repeated, because it may be a secret that was pasted by mistake.
    let unknown = || Status::failed_precondition("no join token has this id; list them with `drover get tokens`");
    fleet.tokens().contains_key(&id).then_some(OperatorAction::RevokeToken(id)).ok_or_else(unknown)
}

fn remove(cluster: String, deletes_objects: bool, now: bool) -> Result<OperatorAction, Status> {
    match (now, deletes_objects) {
        (true, true) => Err(invalid_field(
            "remove_cluster",
            "--now cannot be combined with --delete-objects: a cluster that is removed immediately cannot \
                 delete its objects",
        )),
        (true, false) => Ok(OperatorAction::RemoveCluster(cluster)),
        (false, _) => Ok(OperatorAction::Leave { cluster, deletes_objects }),
    }
}

/// Approves the deletions that were shown, or else those that the guard holds now.
fn approve_deletions(fleet: &Fleet, status: &StatusStore, args: ApproveDeletions) -> OperatorAction {
    let held_now = || held_digest(&Context::new(fleet, status).held_deletions(&args.bundle));
    // A digest of another length is not that of the held deletions either.
    let shown = digest(&args.goal).unwrap_or(Some(Digest::default())).unwrap_or_else(held_now);
    OperatorAction::ApproveDeletions { bundle: args.bundle, shown }
}

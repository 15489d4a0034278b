//! Starts, extends and finishes a CA rotation, and moves operators to the new CA, as audited requests.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hub_core::state::Fleet;
use hub_core::state::command::{CaAction, MovedOperator, OperatorAction, OperatorRequest};
use hub_desired::feature::Feature;
use proto_wire::access::rotate_ca_request::Step;
use proto_wire::{access as wire, timestamp};
use tonic::Status;

use super::lifetime;
use crate::api::auth::{Caller, credential_id};
use crate::api::control::validate;
use crate::api::invalid::invalid_field;
use crate::identity::{Identity, Name, Role, authority};
use crate::leader::LeaderHandle;
use crate::limits;
use crate::replicas::{ReplicaId, Replicas};
use crate::runtime::unix_millis;
use crate::storage::FleetState;

pub(super) struct CaRotations {
    pub(super) identity: Arc<Identity>,
    pub(super) replicas: Replicas,
    pub(super) leader: LeaderHandle,
}

impl CaRotations {
    pub(super) async fn describe(&self, fleet: &Fleet) -> Result<wire::CaRotation, Status> {
        let authority = self.identity.authority_at(fleet).await?;
        let rotation = wire::CaRotation {
            ca: authority.roots_pem().to_owned(),
            fingerprint: authority.digest().to_string(),
            ..wire::CaRotation::default()
        };
        let Some(ca) = fleet.ca() else { return Ok(rotation) };
        Ok(wire::CaRotation {
            overlapping: ca.is_overlapping(),
            start_time: timestamp(ca.started_unix_millis),
            end_time: timestamp(ca.ends_unix_millis),
            old_clusters: fleet.clusters_on_old_ca().into_iter().map(str::to_owned).collect(),
            old_operators: fleet
                .access_control()
                .operators_on_old_ca(unix_millis())
                .into_iter()
                .map(str::to_owned)
                .collect(),
            old_replicas: self.old_replicas(fleet),
            ..rotation
        })
    }

    fn old_replicas(&self, fleet: &Fleet) -> Vec<String> {
        let is_old = |id: &u64| fleet.ca().is_some_and(|ca| !ca.moved_replicas.contains(id));
        let members = self.replicas.members().into_iter().map(|member| member.id);
        members.filter(is_old).map(|id| ReplicaId(id).to_string()).collect()
    }

    /// `own_serial` names the CA of the caller's certificate, if it uses one.
    pub(super) async fn rotate(
        &self,
        caller: &Caller,
        own_serial: Option<u32>,
        request: wire::RotateCaRequest,
    ) -> Result<wire::RotateCaResponse, Status> {
        let (step, fleet) = (request.step(), caller.state.fleet());
        let wire::RotateCaRequest { request_id, reason, overlap_seconds, force, .. } = request;
        validate(&request_id, &reason)?;
        fleet.require(Feature::CaRotation).map_err(|refused| Status::failed_precondition(refused.to_string()))?;
        let overlap_secs =
            lifetime(overlap_seconds, limits::CA_OVERLAP_SECS, limits::CA_OVERLAP_SECS_MAX).map_err(|_| {
                let max = proto_model::time::format_duration(limits::CA_OVERLAP_SECS_MAX);
                invalid_field(
                    "overlap_seconds",
                    format!("the overlap is longer than the limit of {max}; choose a shorter one"),
                )
            })?;
        let action = match step {
            Step::Unspecified | Step::StartIntermediate | Step::StartSelfSigned => return Err(invalid_field("step", "step is required")),
            Step::Start => {
                let authority = self.identity.authority_at(fleet).await?;
                let keys = self.identity.mac.sealing_key().and_then(|key| authority.successor(&key, SystemTime::now()));
                let keys = keys.map_err(|error| Status::internal(format!("cannot create a CA: {error}")))?;
                CaAction::Start { keys: Box::new(keys), overlap_secs }
            }
            Step::Extend => CaAction::Extend { overlap_secs },
            Step::Finish => {
                self.check_finish(own_serial, force).await?;
                CaAction::Finish { force }
            }
        };
        let action = OperatorAction::Ca(action);
        let done = self.leader.operate(OperatorRequest {
            groups: Vec::new(),
            request: request_id,
            actor: caller.actor(),
            reason,
            action,
        });
        let done = done.await?;
        self.replicas.log().state_at(done.index).await?;
        let state = self.settled().await;
        Ok(wire::RotateCaResponse { message: done.message, rotation: Some(self.describe(state.fleet()).await?) })
    }

    /// The state, once all replicas have reported the new CA or have had the time to.
    async fn settled(&self) -> FleetState {
        let log = self.replicas.log();
        let mut applied = log.subscribe();
        let is_settled =
            |fleet: &Fleet| fleet.access_control().ca_overlap().is_none() || self.old_replicas(fleet).is_empty();
        let all_moved = async { while !is_settled(log.state().fleet()) && applied.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(Duration::from_secs(limits::CA_REPLICA_WAIT_SECS_MAX), all_moved).await;
        log.state()
    }

    /// The checks that need more than `Fleet`, which checks the clusters.
    async fn check_finish(&self, own_serial: Option<u32>, force: bool) -> Result<(), Status> {
        let state = self.settled().await;
        let Some(ca) = state.fleet().access_control().ca_overlap() else { return Ok(()) };
        let replicas = self.old_replicas(state.fleet()).join(", ");
        let refusal = if !ca.has_quorum(&self.replicas.voters()) {
            format!(
                "the hub would lose its quorum, because these replicas lack the new CA: {replicas}; start them first"
            )
        } else if force {
            return Ok(());
        } else if !replicas.is_empty() {
            format!(
                "finishing now would cut off the replicas that lack the new CA: {replicas}; start them, remove them \
                 with `drover hub remove`, or pass --force"
            )
        } else if own_serial.is_some_and(|serial| serial != ca.keys.serial) {
            "finishing now would lock you out, because your certificate is from the old CA; use a context file that \
             drover can update, or pass --force"
                .to_owned()
        } else {
            return Ok(());
        };
        Err(Status::failed_precondition(refusal))
    }

    /// The new certificate has the key, name, role and expiry of the caller's, so it is the same credential.
    pub(super) async fn move_caller(
        &self,
        caller: &Caller,
        request: wire::MoveToCurrentCaRequest,
    ) -> Result<wire::MoveToCurrentCaResponse, Status> {
        let (fleet, principal) = (caller.state.fleet(), &caller.claims.principal);
        let authority = self.identity.authority_at(fleet).await?;
        let mut response =
            wire::MoveToCurrentCaResponse { ca: authority.roots_pem().to_owned(), certificate: String::new() };
        // After the overlap, every valid certificate is from the current CA.
        if request.signing_request.is_empty() || authority.stage().is_finished {
            return Ok(response);
        }
        let signing_request = authority::Request::parse(request.signing_request.as_bytes())
            .map_err(|error| invalid_field("signing_request", error.to_string()))?;
        let id = credential_id(signing_request.key());
        if caller.authentication != wire::Authentication::Certificate || principal.credential.as_ref() != Some(&id) {
            return Err(invalid_field(
                "signing_request",
                "the signing request must be for the key of the caller's certificate",
            ));
        }
        let moved = MovedOperator {
            id: id.clone(),
            subject: principal.subject.clone(),
            role: principal.role,
            issued_unix_millis: principal.issued_unix_millis,
            expires_unix_millis: principal.expires_unix_millis,
        };
        // The same for every copy of a context, so that repeating the call does not fill the audit log.
        let request = format!("ca-{}-{id}", authority.stage().serial);
        let action = OperatorAction::Ca(CaAction::MoveOperator(moved));
        let done = self.leader.operate(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: caller.actor(),
            reason: String::new(),
            action,
        });
        let state = self.replicas.log().state_at(done.await?.index).await?;
        let record = state.fleet().access().credentials.get(&id).filter(|record| record.subject == principal.subject);
        let record = record.ok_or_else(|| Status::failed_precondition("this key belongs to another credential"))?;
        let name = Name::Operator { role: Role::granting(record.role), name: record.subject.name.clone() };
        let [start, end] = [record.created_unix_millis, record.expires_unix_millis]
            .map(|millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis));
        let certificate = authority.sign_until(&signing_request, &name, start, end);
        response.certificate = certificate.map_err(|error| Status::internal(error.to_string()))?;
        Ok(response)
    }
}

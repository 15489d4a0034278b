//! Starts, extends and finishes a CA rotation, and moves operators to the new CA, as audited requests.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hub_core::state::Fleet;
use hub_core::state::command::{CaAction, CaKeys, MovedOperator, OperatorAction, OperatorRequest};
use proto_wire::access::rotate_ca_request::Step;
use proto_wire::{access as wire, timestamp};
use tonic::Status;

use super::lifetime;
use crate::api::auth::{Caller, credential_id};
use crate::api::control::validate;
use crate::api::invalid::invalid_field;
use crate::identity::authority::{self, Intermediate};
use crate::identity::{self, Authority, Identity, Name, Role, unix_secs};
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
            expire_time: timestamp(unix_secs(authority.expiry()) * 1_000),
            expiring: authority.is_expiring(SystemTime::now()),
            issuer: authority.parent().unwrap_or_default().to_owned(),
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
        let wire::RotateCaRequest { request_id, reason, overlap_seconds, force, intermediate, .. } = request;
        validate(&request_id, &reason)?;
        if intermediate.is_some() != (step == Step::StartIntermediate) {
            return Err(invalid_field("intermediate", "intermediate and STEP_START_INTERMEDIATE require each other"));
        }
        let authority = self.identity.authority_at(fleet).await?;
        let old_expiry = authority.previous_expiry().unwrap_or_else(|| authority.expiry());
        let overlap_secs = || overlap_secs(overlap_seconds, old_expiry, SystemTime::now());
        let action = match step {
            Step::Unspecified => return Err(invalid_field("step", "step is required")),
            Step::Start | Step::StartIntermediate | Step::StartSelfSigned => {
                let keys = Box::new(self.next_keys(&authority, step, intermediate)?);
                CaAction::Start { keys, overlap_secs: overlap_secs()? }
            }
            Step::Extend => CaAction::Extend { overlap_secs: overlap_secs()? },
            Step::Finish => {
                self.check_finish(own_serial, force).await?;
                CaAction::Finish { force }
            }
        };
        let action = OperatorAction::Ca(action);
        let done = self.leader.operate(OperatorRequest {
            groups: Vec::new(),
            answer: None,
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

    fn next_keys(
        &self,
        current: &Authority,
        step: Step,
        intermediate: Option<wire::IntermediateCa>,
    ) -> Result<CaKeys, Status> {
        // The log answers a retry of the request that started this rotation, and refuses any other.
        if let Some(running) = current.sealed().filter(|keys| keys.previous.is_some()) {
            return Ok(running.clone());
        }
        if let (Step::Start, Some(parent)) = (step, current.parent()) {
            return Err(Status::failed_precondition(format!(
                "the hub's CA is an intermediate of `{parent}`; give the next one with --ca-cert and --ca-key, or leave \
                 that CA with --self-signed"
            )));
        }
        let create = || {
            let (sealing, now) = (self.identity.mac.sealing_key()?, SystemTime::now());
            let Some(wire::IntermediateCa { certificate, key }) = intermediate else {
                return current.successor(&sealing, now);
            };
            let intermediate = Intermediate { certificates: certificate.into(), key: key.into() };
            let hosts = identity::hosts(&self.identity.hub.advertise)?;
            let next = Authority::from_intermediate(current.hub_id(), &intermediate, &hosts, now)?;
            current.succeeded_by(&next, &sealing, now)
        };
        create().map_err(|error| match error {
            identity::Error::Unfit(_) => invalid_field("intermediate", error.to_string()),
            _ => Status::internal(format!("cannot create a CA: {error}")),
        })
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
        // A certificate that the old CA's expiry cut short gets its regular lifetime back. A recorded one has it in its record.
        let old_expiry = authority.previous_expiry().map(|expiry| unix_secs(expiry) * 1_000);
        let expires_unix_millis = if old_expiry == Some(principal.expires_unix_millis) {
            principal.issued_unix_millis + limits::OPERATOR_CERTIFICATE_SECS * 1_000
        } else {
            principal.expires_unix_millis
        };
        let moved = MovedOperator {
            id: id.clone(),
            subject: principal.subject.clone(),
            role: principal.role,
            issued_unix_millis: principal.issued_unix_millis,
            expires_unix_millis,
        };
        // The same for every copy of a context, so that repeating the call does not fill the audit log.
        let request = format!("ca-{}-{id}", authority.stage().serial);
        let action = OperatorAction::Ca(CaAction::MoveOperator(moved));
        let done = self.leader.operate(OperatorRequest {
            groups: Vec::new(),
            answer: None,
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

/// The old CA's certificates end with it, so an overlap cannot last longer.
fn overlap_secs(requested: u32, old_expiry: SystemTime, now: SystemTime) -> Result<u64, Status> {
    let left_secs = old_expiry.duration_since(now).unwrap_or_default().as_secs();
    let secs =
        lifetime(requested, limits::CA_OVERLAP_SECS.min(left_secs), limits::CA_OVERLAP_SECS_MAX).map_err(|_| {
            let max = proto_model::time::format_duration(limits::CA_OVERLAP_SECS_MAX);
            invalid_field(
                "overlap_seconds",
                format!("the overlap is longer than the limit of {max}; choose a shorter one"),
            )
        })?;
    if secs > left_secs {
        let expiry = identity::utc(old_expiry);
        let reason =
            format!("the old CA expires on {expiry}, and the overlap cannot last longer; choose a shorter one");
        return Err(invalid_field("overlap_seconds", reason));
    }
    Ok(secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overlap_ends_no_later_than_the_old_ca() {
        let now = SystemTime::now();
        let overlap = |requested, left_secs| overlap_secs(requested, now + Duration::from_secs(left_secs), now).ok();
        assert_eq!(overlap(0, limits::CA_OVERLAP_SECS_MAX), Some(limits::CA_OVERLAP_SECS));
        assert_eq!((overlap(0, 100), overlap(100, 100), overlap(101, 100)), (Some(100), Some(100), None));
    }
}

//! Creates and revokes certificates and API tokens, as audited requests.
//!
//! **Invariant:** a credential is handed out only after it is in the log, and is built from its record.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hub_core::access::{Bearer, Subject, SubjectKind};
use hub_core::state::Credential;
use hub_core::state::command::{AccessAction, OperatorAction, OperatorRequest};
use proto_model::Digest;
use proto_wire::access as wire;
use tonic::Status;

use super::{convert, lifetime};
use crate::api::auth::{Caller, credential_id};
use crate::api::control::validate;
use crate::api::invalid::invalid_field;
use crate::identity::{Identity, Name, Role, authority};
use crate::leader::{CommandOutput, LeaderHandle};
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::LogReader;

pub(super) struct Credentials {
    pub(super) identity: Arc<Identity>,
    pub(super) log: LogReader,
    pub(super) leader: LeaderHandle,
}

/// The request id and the reason.
type Audit = (String, String);

impl Credentials {
    pub(super) async fn create_operator(
        &self,
        caller: &Caller,
        request: wire::CreateOperatorRequest,
    ) -> Result<wire::CreateOperatorResponse, Status> {
        let wire::CreateOperatorRequest { request_id, reason, name, role, ttl_seconds, signing_request } = request;
        let subject = subject(SubjectKind::Operator, name)?;
        let ttl_secs = lifetime(ttl_seconds, limits::OPERATOR_CERTIFICATE_SECS, limits::CREDENTIAL_SECS_MAX)?;
        let signing_request = authority::Request::parse(signing_request.as_bytes())
            .map_err(|error| invalid_field("signing_request", error.to_string()))?;
        let id = credential_id(signing_request.key());
        let action = AccessAction::Issue { id: id.clone(), subject, role: convert::parse_role(role)?, ttl_secs };
        let record = self.issue(caller, (request_id, reason), &id, action).await?;
        let name = Name::Operator { role: Role::granting(record.role), name: record.subject.name.clone() };
        let [start, end] = [record.created_unix_millis, record.expires_unix_millis]
            .map(|millis| SystemTime::UNIX_EPOCH + Duration::from_millis(millis));
        let state = self.log.state();
        let authority = self.identity.authority_at(state.fleet()).await?;
        let certificate = authority.sign_until(&signing_request, &name, start, end);
        let certificate = certificate.map_err(|error| Status::internal(error.to_string()))?;
        Ok(wire::CreateOperatorResponse { credential: Some(convert::credential(&id, &record)), certificate })
    }

    pub(super) async fn create_api_token(
        &self,
        caller: &Caller,
        request: wire::CreateApiTokenRequest,
    ) -> Result<wire::CreateApiTokenResponse, Status> {
        let wire::CreateApiTokenRequest { request_id, reason, name, role, ttl_seconds } = request;
        let subject = subject(SubjectKind::Token, name)?;
        let ttl_secs = lifetime(ttl_seconds, limits::API_TOKEN_SECS, limits::CREDENTIAL_SECS_MAX)?;
        // Derived from the request, so that a retry returns the same token.
        let id = credential_id(Digest::of(format!("{}\0{request_id}\0{}", caller.actor(), subject.name).as_bytes()));
        let action = AccessAction::Issue { id: id.clone(), subject, role: convert::parse_role(role)?, ttl_secs };
        let record = self.issue(caller, (request_id, reason), &id, action).await?;
        let credential = Some(convert::credential(&id, &record));
        let token = Bearer::ApiToken(id, record.created_unix_millis).encode(&self.identity.mac);
        Ok(wire::CreateApiTokenResponse { credential, token })
    }

    pub(super) async fn revoke(
        &self,
        caller: &Caller,
        request: wire::RevokeCredentialsRequest,
    ) -> Result<wire::RevokeCredentialsResponse, Status> {
        let wire::RevokeCredentialsRequest { request_id, reason, kind, name, id, force } = request;
        let (subject, id) = (subject(convert::parse_kind(kind)?, name)?, Some(id).filter(|id| !id.is_empty()));
        let (own, recorded) = (&caller.claims.principal, &caller.state.fleet().access().credentials);
        // The caller is an admin, so sparing it means that one remains. The hub does not know of all the others.
        if !force && own.subject == subject && (id.is_none() || id == own.credential) {
            return Err(Status::failed_precondition(format!(
                "you are {subject}, and may be the last admin; revoke it with another admin's context, or pass --force"
            )));
        }
        let mut matching = recorded.iter().filter(|(key, _)| id.as_ref().is_none_or(|id| id == *key));
        let needs_record = id.is_some() || subject.kind == SubjectKind::Token;
        let is_recorded = matching.any(|(_, record)| record.subject == subject);
        if needs_record && !is_recorded {
            let with_id = if id.is_some() { " with this id" } else { "" };
            let list = if subject.kind == SubjectKind::Token { "token" } else { "operator" };
            return Err(Status::not_found(format!("there is no {subject}{with_id}; see `drover {list} list`")));
        }
        let covers_certificates = !needs_record && subject.kind == SubjectKind::Operator;
        let done = self.propose(caller, (request_id, reason), AccessAction::Revoke { subject, id }).await?;
        if covers_certificates {
            // Certificates hold whole seconds, so one that is issued offline in this second would count as revoked.
            tokio::time::sleep(Duration::from_millis(1_000 - unix_millis() % 1_000)).await;
        }
        let mut message = done.message;
        // A certificate that was issued offline has no record, so the name cannot be refused.
        if covers_certificates && !is_recorded {
            message
                .push_str("; warning: the hub knows no operator with this name; check it with `drover operator list`");
        }
        Ok(wire::RevokeCredentialsResponse { message })
    }

    async fn issue(&self, caller: &Caller, audit: Audit, id: &str, action: AccessAction) -> Result<Credential, Status> {
        let done = self.propose(caller, audit, action).await?;
        // For a known request id, the log ignores the action.
        self.log.state_at(done.index).await?.fleet().access().credentials.get(id).cloned().ok_or_else(|| {
            Status::already_exists("request_id was already used for a different request; generate a new one")
        })
    }

    async fn propose(&self, caller: &Caller, audit: Audit, action: AccessAction) -> Result<CommandOutput, Status> {
        let (request, reason) = audit;
        validate(&request, &reason)?;
        let request = OperatorRequest {
            groups: Vec::new(),
            answer: None,
            request,
            actor: caller.actor(),
            reason,
            action: OperatorAction::Access(action),
        };
        Ok(self.leader.operate(request).await?)
    }
}

fn subject(kind: SubjectKind, name: String) -> Result<Subject, Status> {
    let subject = Subject::new(kind, name);
    subject.check().map_err(|cause| invalid_field("name", cause))?;
    Ok(subject)
}

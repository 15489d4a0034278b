//! Implements `AccessService`: authorizes each call, describes the caller and exchanges sign-in codes and ID tokens.

mod ca;
mod convert;
mod credentials;
mod id_tokens;

use std::path::PathBuf;
use std::sync::Arc;

use hub_core::access::Role;
use proto_wire::{access as wire, timestamp};
use tonic::{Request, Response, Status};

use super::auth::{Action, Authenticator, Caller, Session, certificate};
use super::read::{read, respond};
use crate::api::invalid::invalid_field;
use crate::identity::Identity;
use crate::leader::LeaderHandle;
use crate::limits;
use crate::replicas::Replicas;

use ca::CaRotations;
use credentials::Credentials;
use id_tokens::IdTokens;

type Reply<T> = Result<Response<T>, Status>;

pub(crate) struct AccessService {
    auth: Authenticator,
    credentials: Credentials,
    ca: CaRotations,
    id_tokens: IdTokens,
    /// Empty without `--web`.
    web_url: String,
}

impl AccessService {
    pub(crate) fn new(
        auth: Authenticator,
        identity: Arc<Identity>,
        replicas: Replicas,
        leader: LeaderHandle,
        credentials_dir: Option<PathBuf>,
    ) -> Self {
        let credentials = Credentials { identity: Arc::clone(&identity), log: replicas.log(), leader: leader.clone() };
        let id_tokens = IdTokens::new(credentials_dir);
        Self { auth, credentials, id_tokens, ca: CaRotations { identity, replicas, leader }, web_url: String::new() }
    }

    pub(crate) fn with_web_url(self, url: Option<&str>) -> Self {
        Self { web_url: url.unwrap_or_default().to_owned(), ..self }
    }
}

#[tonic::async_trait]
impl wire::access_service_server::AccessService for AccessService {
    async fn get_caller(&self, request: Request<wire::GetCallerRequest>) -> Reply<wire::GetCallerResponse> {
        let caller = self.auth.require(&request, Action::Identify).await?;
        let (bundles, max) = (request.into_inner().bundles, limits::CALLER_BUNDLES_MAX);
        if bundles.len() > max {
            return Err(invalid_field("bundles", format!("bundles has more than {max} names; split the request")));
        }
        read(caller, move |caller| {
            let bundle_roles = bundle_roles(caller, bundles).collect();
            Ok(wire::GetCallerResponse { caller: Some(convert::caller(caller)), bundle_roles })
        })
        .await
    }

    async fn create_sign_in_code(
        &self,
        request: Request<wire::CreateSignInCodeRequest>,
    ) -> Reply<wire::CreateSignInCodeResponse> {
        let caller = self.auth.require(&request, Action::Identify).await?;
        let secs = lifetime(request.get_ref().ttl_seconds, limits::SIGN_IN_CODE_SECS, limits::SIGN_IN_CODE_SECS_MAX)?;
        let Session { token: code, expires_unix_millis } = self.auth.issue_sign_in_code(&caller, secs);
        let (expire_time, web_url) = (timestamp(expires_unix_millis), self.web_url.clone());
        Ok(Response::new(wire::CreateSignInCodeResponse { code, expire_time, web_url }))
    }

    async fn create_session(&self, request: Request<wire::CreateSessionRequest>) -> Reply<wire::CreateSessionResponse> {
        let Session { token, expires_unix_millis } = self.auth.redeem_sign_in_code(&request.get_ref().code).await?;
        Ok(Response::new(wire::CreateSessionResponse { token, expire_time: timestamp(expires_unix_millis) }))
    }

    async fn exchange_id_token(
        &self,
        request: Request<wire::ExchangeIdTokenRequest>,
    ) -> Reply<wire::ExchangeIdTokenResponse> {
        let Session { token, expires_unix_millis } =
            self.id_tokens.exchange(&self.auth, request.get_ref().id_token.trim()).await?;
        Ok(Response::new(wire::ExchangeIdTokenResponse { token, expire_time: timestamp(expires_unix_millis) }))
    }

    async fn create_operator(
        &self,
        request: Request<wire::CreateOperatorRequest>,
    ) -> Reply<wire::CreateOperatorResponse> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        self.credentials.create_operator(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn create_api_token(
        &self,
        request: Request<wire::CreateApiTokenRequest>,
    ) -> Reply<wire::CreateApiTokenResponse> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        self.credentials.create_api_token(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_credentials(
        &self,
        request: Request<wire::ListCredentialsRequest>,
    ) -> Reply<wire::ListCredentialsResponse> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        read(caller, |caller| Ok(convert::list(caller.state.fleet().access()))).await
    }

    async fn revoke_credentials(
        &self,
        request: Request<wire::RevokeCredentialsRequest>,
    ) -> Reply<wire::RevokeCredentialsResponse> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        self.credentials.revoke(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn get_ca_rotation(
        &self,
        request: Request<wire::GetCaRotationRequest>,
    ) -> Reply<wire::GetCaRotationResponse> {
        let caller = self.auth.require(&request, Action::ReadFleet).await?;
        let rotation = Some(self.ca.describe(caller.state.fleet()).await?);
        Ok(respond(wire::GetCaRotationResponse { rotation }, caller.is_stale))
    }

    async fn rotate_ca(&self, request: Request<wire::RotateCaRequest>) -> Reply<wire::RotateCaResponse> {
        let caller = self.auth.require(&request, Action::ManageHub).await?;
        let own = certificate(&request).filter(|_| caller.authentication == wire::Authentication::Certificate);
        let own_serial = own.map(|peer| peer.ca_serial);
        self.ca.rotate(&caller, own_serial, request.into_inner()).await.map(Response::new)
    }

    async fn move_to_current_ca(
        &self,
        request: Request<wire::MoveToCurrentCaRequest>,
    ) -> Reply<wire::MoveToCurrentCaResponse> {
        let caller = self.auth.require(&request, Action::Identify).await?;
        self.ca.move_caller(&caller, request.into_inner()).await.map(Response::new)
    }
}

fn bundle_roles(caller: &Caller, bundles: Vec<String>) -> impl Iterator<Item = (String, i32)> {
    let fleet = caller.state.fleet();
    let scopes = [Role::Admin, Role::Operator, Role::Viewer]
        .map(|role| (role, caller.rights.scope(role).map(|scope| scope.evaluate(fleet))));
    bundles.into_iter().map(move |bundle| {
        let mut scopes = scopes.iter();
        let found = scopes.find(|(_, scope)| scope.as_ref().is_none_or(|one| one.has_rollout(fleet, &bundle, None)));
        (bundle, convert::role(found.map(|(role, _)| *role)).into())
    })
}

/// The requested lifetime in seconds, where 0 selects the default.
fn lifetime(requested: u32, default: u64, max: u64) -> Result<u64, Status> {
    match u64::from(requested) {
        0 => Ok(default),
        secs if secs <= max => Ok(secs),
        _ => Err(invalid_field(
            "ttl_seconds",
            format!(
                "the lifetime is longer than the limit of {}; choose a shorter one",
                proto_model::time::format_duration(max)
            ),
        )),
    }
}

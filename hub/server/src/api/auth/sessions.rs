//! Issues sessions and sign-in codes. Neither is stored: each carries the credential that it derives from.
//!
//! **Invariant:** neither outlives the credential or session that created it.

use std::time::Duration;

use hub_core::access::{Action, Bearer, Claims, Principal, Subject, SubjectKind, authorize};
use hub_desired::source::catalog::spec::BindingSubjectKind;
use tonic::Status;

use super::{Authenticator, Caller, to_status};
use crate::limits;
use crate::runtime::unix_millis;

/// A session token or sign-in code. Does not implement `Debug`, because it is a secret.
pub(crate) struct Session {
    pub(crate) token: String,
    pub(crate) expires_unix_millis: u64,
}

fn claims(principal: Principal, lifetime_secs: u64) -> Claims {
    let now = unix_millis();
    let expires_unix_millis = principal.expires_unix_millis.min(now + lifetime_secs * 1_000);
    Claims { principal, issued_unix_millis: now, expires_unix_millis }
}

impl Authenticator {
    /// Issues a session for a user whom the identity provider has verified. If the groups do not fit into a token, only
    /// those that a role binding or an approval names are kept.
    pub(crate) fn issue_user_session(
        &self,
        name: &str,
        groups: Vec<String>,
        lifetime: Duration,
    ) -> Result<Session, Status> {
        let subject = Subject::new(SubjectKind::User, name);
        subject.check().map_err(|cause| Status::invalid_argument(format!("the provider returned an {cause}")))?;
        let (now, secs) = (unix_millis(), lifetime.as_secs().min(limits::USER_SESSION_SECS_MAX));
        let mut principal = Principal {
            subject,
            groups,
            matched: Vec::new(),
            role: None,
            credential: None,
            issued_unix_millis: now,
            expires_unix_millis: now + secs * 1_000,
        };
        self.session(claims(principal.clone(), secs)).or_else(|_| {
            let state = self.replicas.log().state();
            let bound = || state.fleet().access().bindings.values().flat_map(|binding| &binding.subjects);
            let approving = || {
                state.fleet().bundles().flat_map(|(name, _)| {
                    hub_core::decisions::operator::approver_groups(state.fleet().delivery(), name)
                })
            };
            principal.groups.retain(|name| {
                bound().any(|one| one.kind == BindingSubjectKind::Group && one.name == *name)
                    || approving().any(|group| group == name)
            });
            self.session(claims(principal, secs))
        })
    }

    pub(crate) fn issue_workload_session(&self, principal: Principal) -> Result<Session, Status> {
        self.session(claims(principal, limits::WORKLOAD_SESSION_SECS))
    }

    pub(crate) fn issue_sign_in_code(&self, caller: &Caller, lifetime_secs: u64) -> Session {
        let expires_unix_millis = caller.claims.expires_unix_millis;
        let claims = claims(Principal { expires_unix_millis, ..caller.claims.principal.clone() }, lifetime_secs);
        Session {
            token: claims.to_sign_in_code(&self.identity.session_mac()),
            expires_unix_millis: claims.expires_unix_millis,
        }
    }

    pub(crate) async fn redeem_sign_in_code(&self, code: &str) -> Result<Session, Status> {
        let code = Claims::from_sign_in_code(&self.identity.session_mac(), code).ok_or_else(|| {
            Status::unauthenticated("invalid sign-in code; check that it was copied completely and belongs to this hub")
        })?;
        if code.expires_unix_millis <= unix_millis() {
            let date = proto_model::time::utc(code.expires_unix_millis);
            return Err(Status::unauthenticated(format!("the sign-in code expired on {date}; create a new one")));
        }
        let (state, _) = self.state_at(0).await?;
        authorize(state.fleet(), &code.principal, Action::Identify, unix_millis()).map_err(to_status)?;
        self.session(claims(code.principal, limits::SESSION_SECS))
    }

    fn session(&self, claims: Claims) -> Result<Session, Status> {
        let expires_unix_millis = claims.expires_unix_millis;
        let token = Bearer::Session(claims).encode(&self.identity.session_mac());
        if token.len() > limits::BEARER_TOKEN_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "the user's groups do not fit into a session of {} bytes; name fewer of them in role bindings",
                limits::BEARER_TOKEN_BYTES_MAX
            )));
        }
        Ok(Session { token, expires_unix_millis })
    }
}

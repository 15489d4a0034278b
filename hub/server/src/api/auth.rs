//! Authenticates gRPC callers by their client certificate, and decides what they may do.
//!
//! Enrollment is authorized by tokens instead, and webhooks by their signatures. The health service is open to all.

use std::sync::Arc;
use std::time::SystemTime;

use tonic::{Request, Status};

use crate::identity::{Name, Peer, Role};
use crate::replicas::{REMOVED, Replicas};
use crate::tls::Remote;

/// The caller of a request.
enum Principal {
    /// No certificate of this hub.
    Anonymous,
    /// A certificate outside its validity period.
    Expired,
    Authenticated(Arc<Peer>),
}

/// What a request wants to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Read status and diffs, and use reflection.
    Read,
    /// Run commands and take backups.
    Administer,
    /// Open a spoke's sync stream.
    Sync,
    /// Call the service between replicas.
    Replicate,
}

/// Checks validity for every request, because a resumed TLS session skips certificate verification.
fn authenticate<T>(request: &Request<T>) -> Principal {
    match request.extensions().get::<Remote>().and_then(|remote| remote.peer.as_ref()) {
        None => Principal::Anonymous,
        Some(peer) if peer.is_valid_at(SystemTime::now()) => Principal::Authenticated(Arc::clone(peer)),
        Some(_) => Principal::Expired,
    }
}

/// The whole access policy. Returns the caller's certificate if the action is allowed.
fn authorize(principal: Principal, action: Action) -> Result<Arc<Peer>, Status> {
    let peer = match principal {
        Principal::Authenticated(peer) => peer,
        Principal::Anonymous => return Err(Status::unauthenticated(action.certificate_required())),
        Principal::Expired => return Err(Status::unauthenticated(action.certificate_expired())),
    };
    match (action, &peer.name) {
        (Action::Read, Name::Operator { .. })
        | (Action::Administer, Name::Operator { role: Role::Admin, .. })
        | (Action::Sync, Name::Cluster(_))
        | (Action::Replicate, Name::Replica(_)) => Ok(peer),
        (Action::Administer, Name::Operator { role, name }) => {
            Err(Status::permission_denied(format!("{name} has the read-only role {role}; this command requires admin")))
        }
        (Action::Read | Action::Administer, _) => Err(Status::permission_denied(
            "this call requires an operator's certificate, not a cluster's or a replica's",
        )),
        (Action::Sync, _) => Err(Status::permission_denied(
            "this call requires a cluster's certificate, not an operator's or a replica's",
        )),
        (Action::Replicate, _) => Err(Status::unauthenticated(action.certificate_required())),
    }
}

impl Action {
    fn certificate_required(self) -> &'static str {
        match self {
            Self::Read | Self::Administer => "an operator's client certificate is required; specify a context file",
            Self::Sync => "a cluster's client certificate is required; join with a token first",
            Self::Replicate => "a valid replica certificate is required",
        }
    }

    fn certificate_expired(self) -> &'static str {
        match self {
            Self::Read | Self::Administer => "client certificate expired; issue a new one with `drover-hub operator`",
            Self::Sync => "client certificate expired; renew it first",
            Self::Replicate => self.certificate_required(),
        }
    }
}

/// Authenticates and authorizes a request.
pub(super) fn require<T>(request: &Request<T>, action: Action) -> Result<Arc<Peer>, Status> {
    authorize(authenticate(request), action)
}

/// The id of the calling replica, which must not have been removed from the hub.
pub(super) fn require_member<T>(request: &Request<T>, replicas: &Replicas) -> Result<u64, Status> {
    match require(request, Action::Replicate)?.name {
        Name::Replica(id) if !replicas.was_removed(id) => Ok(id),
        _ => Err(Status::permission_denied(REMOVED)),
    }
}

/// An interceptor for services that do no authorization of their own.
pub(crate) fn only_operators(request: Request<()>) -> Result<Request<()>, Status> {
    require(&request, Action::Read).map(|_| request)
}

/// An interceptor that rejects other callers before their message is read.
pub(crate) fn only_replicas(request: Request<()>) -> Result<Request<()>, Status> {
    require(&request, Action::Replicate).map(|_| request)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto_model::Digest;
    use tonic::Code::{self, Ok as Allowed, PermissionDenied, Unauthenticated};

    use super::*;

    /// The status codes for Read, Administer, Sync and Replicate.
    fn codes(name: Option<Name>, not_after: SystemTime) -> [Code; 4] {
        let peer =
            name.map(|name| Peer { name, key: Digest::default(), not_before: SystemTime::UNIX_EPOCH, not_after });
        let mut request = Request::new(());
        request.extensions_mut().insert(Remote { address: ([127, 0, 0, 1], 0).into(), peer: peer.map(Arc::new) });
        [Action::Read, Action::Administer, Action::Sync, Action::Replicate]
            .map(|action| require(&request, action).map_or_else(|status| status.code(), |_| Allowed))
    }

    #[test]
    fn each_certificate_allows_only_its_own_actions() {
        let valid = SystemTime::now() + Duration::from_secs(3600);
        let operator = |role| Name::Operator { role, name: "ann".into() };
        for (name, expected) in [
            (operator(Role::Admin), [Allowed, Allowed, PermissionDenied, Unauthenticated]),
            (operator(Role::Viewer), [Allowed, PermissionDenied, PermissionDenied, Unauthenticated]),
            (Name::Cluster("a".into()), [PermissionDenied, PermissionDenied, Allowed, Unauthenticated]),
            (Name::Replica(7), [PermissionDenied, PermissionDenied, PermissionDenied, Allowed]),
        ] {
            assert_eq!(codes(Some(name.clone()), valid), expected, "{name:?}");
            assert_eq!(codes(Some(name), SystemTime::UNIX_EPOCH), [Unauthenticated; 4], "expired");
        }
        assert_eq!(codes(None, valid), [Unauthenticated; 4]);
    }
}

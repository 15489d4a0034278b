//! Authenticates spokes and replicas. They have no roles: each may call only its own service, with its certificate.

use std::sync::Arc;
use std::time::SystemTime;

use tonic::{Request, Status};

use super::certificate;
use crate::identity::{Name, Peer};
use crate::replicas::addressee::Addressee;
use crate::replicas::{REMOVED, Replicas};

/// The certificate of the calling spoke.
pub(crate) fn require_cluster<T>(request: &Request<T>) -> Result<Arc<Peer>, Status> {
    let Some(peer) = certificate(request) else {
        return Err(Status::unauthenticated("a cluster's client certificate is required; join with a token first"));
    };
    // A resumed TLS session skips certificate verification.
    if !peer.is_valid_at(SystemTime::now()) {
        return Err(Status::unauthenticated("client certificate expired; renew it first"));
    }
    match peer.name {
        Name::Cluster(_) => Ok(Arc::clone(peer)),
        _ => Err(Status::permission_denied(
            "this call requires a cluster's certificate, not an operator's or a replica's",
        )),
    }
}

fn require_replica<T>(request: &Request<T>) -> Result<u64, Status> {
    match certificate(request).filter(|peer| peer.is_valid_at(SystemTime::now())).map(|peer| &peer.name) {
        Some(Name::Replica(id)) => Ok(*id),
        _ => Err(Status::unauthenticated("a valid replica certificate is required")),
    }
}

/// The id of the calling replica, which must not have been removed from the hub, and must mean this replica.
pub(crate) fn require_member<T>(request: &Request<T>, replicas: &Replicas) -> Result<u64, Status> {
    let id = require_replica(request)?;
    // First, because the replicas from before a restore know the restored one only by the id of its predecessor.
    if replicas.was_removed(id) {
        return Err(Status::permission_denied(REMOVED));
    }
    Addressee(replicas.own_id()).check(request.metadata())?;
    Ok(id)
}

/// An interceptor that rejects other callers before their message is read.
pub(crate) fn only_replicas(request: Request<()>) -> Result<Request<()>, Status> {
    require_replica(&request).map(|_| request)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto_model::Digest;
    use tonic::Code::{self, Ok as Allowed, PermissionDenied, Unauthenticated};

    use super::*;
    use crate::identity::Role;
    use crate::tls::Remote;

    /// The status codes for a spoke's call and a replica's call.
    fn codes(name: Option<Name>, not_after: SystemTime) -> [Code; 2] {
        let peer = name.map(|name| Peer {
            name,
            key: Digest::default(),
            not_before: SystemTime::UNIX_EPOCH,
            not_after,
            ca_serial: 0,
            is_metered: false,
        });
        let mut request = Request::new(());
        request.extensions_mut().insert(Remote { address: ([127, 0, 0, 1], 0).into(), peer: peer.map(Arc::new) });
        [require_cluster(&request).err(), require_replica(&request).err()]
            .map(|status| status.map_or(Allowed, |status| status.code()))
    }

    #[test]
    fn each_certificate_allows_only_its_own_service() {
        let valid = SystemTime::now() + Duration::from_secs(3600);
        for (name, expected) in [
            (Name::Operator { role: Role::Admin, name: "ann".into() }, [PermissionDenied, Unauthenticated]),
            (Name::Cluster("a".into()), [Allowed, Unauthenticated]),
            (Name::Replica(7), [PermissionDenied, Allowed]),
        ] {
            assert_eq!(codes(Some(name.clone()), valid), expected, "{name:?}");
            assert_eq!(codes(Some(name), SystemTime::UNIX_EPOCH), [Unauthenticated; 2], "expired");
        }
        assert_eq!(codes(None, valid), [Unauthenticated; 2]);
    }
}

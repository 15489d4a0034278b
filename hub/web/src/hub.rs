//! The parts of the hub that the routes need.

use std::time::Duration;

use http::{HeaderValue, header};
use hub_console::Api;
use hub_listener::Slot;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceExt as _;

use crate::oidc::User;

/// Implemented by the hub's server.
pub trait Hub: Send + Sync + 'static {
    fn id(&self) -> &str;
    /// The gRPC services.
    fn services(&self) -> Routes;
    /// The gRPC addresses of all replicas, as `HOST:PORT`.
    fn addresses(&self) -> Vec<String>;
    /// The CA certificates of the gRPC port, in PEM.
    fn ca(&self) -> String;
    /// A secret of 32 bytes that is the same on every replica.
    fn sign_in_key(&self) -> Vec<u8>;
    /// Starts a session for a user whom the provider has authenticated.
    fn issue_session(&self, user: User, lifetime: Duration) -> Result<SessionToken, Status>;
}

/// Does not implement `Debug`, because the token is a secret.
pub struct SessionToken {
    pub token: String,
    pub expires_unix_millis: u64,
}

/// A connection to the gRPC services whose calls carry this `authorization`. If it is valid, the services release
/// `slot`, which is that of the client's connection.
pub(crate) fn connect(hub: &dyn Hub, mut authorization: Option<HeaderValue>, slot: Option<&Slot>) -> Api {
    let slot = slot.cloned();
    authorization.iter_mut().for_each(|value| value.set_sensitive(true));
    Api::new(hub.services().map_request(move |mut request: http::Request<Body>| {
        request.headers_mut().extend(authorization.clone().map(|value| (header::AUTHORIZATION, value)));
        if let Some(slot) = &slot {
            request.extensions_mut().insert(slot.clone());
        }
        request
    }))
}

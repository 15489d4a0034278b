//! The web console's pages. They are rendered on the server, from calls to the public gRPC API as the signed-in user.

use std::convert::Infallible;

use axum::Router;
use maud::{DOCTYPE, Markup, html};
use tonic::body::Body;
use tower::util::BoxCloneSyncService;

/// A connection to the hub's gRPC services, for the generated clients.
pub type Api = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The form field that carries [`Session::csrf_token`].
pub const CSRF_FIELD: &str = "csrf";

/// The signed-in user. Every request to [`pages`] must carry it as an extension.
#[derive(Clone)]
pub struct Session {
    /// Calls are authorized as the user.
    pub api: Api,
    pub csrf_token: String,
}

/// The routes that need a session.
pub fn pages() -> Router {
    Router::new()
}

/// The routes under `/assets/`, which need no session.
pub fn assets() -> Router {
    Router::new()
}

/// A page without navigation, for signing in and for errors outside a session.
#[must_use]
pub fn plain_page(title: &str, content: &Markup) -> Markup {
    html! { (DOCTYPE) html lang="en" { head { title { (title) } } body { main { h1 { (title) } (content) } } } }
}

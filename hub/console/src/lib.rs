//! The web console's pages. They are rendered on the server, from calls to the public gRPC API as the signed-in user.
//!
//! A page is a list of regions (`page`). `live` renders it again when the fleet changes and streams the regions that
//! differ, so the script in `assets/` has no templates of its own.
//!
//! **Invariant:** text from users and clusters reaches a page only through maud's escaping.

mod actions;
mod assets;
mod client;
mod layout;
pub mod limits;
mod live;
mod location;
mod log_tail;
mod page;
mod pages;
mod routes;
mod view;

use std::convert::Infallible;

use axum::Router;
use maud::Markup;
use tonic::body::Body;
use tower::util::BoxCloneSyncService;

/// A connection to the hub's gRPC services, for the generated clients.
pub type Api = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The form field that carries [`Session::csrf_token`].
pub const CSRF_FIELD: &str = "csrf";

/// The method and path pattern of every route of [`pages`], which is built from this list.
pub const ROUTES: &[(&str, &str)] = &[
    ("GET", "/"),
    ("GET", "/clusters"),
    ("GET", "/clusters/{cluster}"),
    ("GET", "/clusters/{cluster}/logs"),
    ("GET", "/clusters/{cluster}/object"),
    ("GET", "/rollouts"),
    ("GET", "/rollouts/{source}/{bundle}"),
    ("GET", "/stages"),
    ("GET", "/bundles"),
    ("GET", "/bundles/{source}/{bundle}"),
    ("GET", "/versions"),
    ("GET", "/images"),
    ("GET", "/sources"),
    ("GET", "/audit"),
    ("GET", "/audit/export"),
    ("GET", "/search"),
    ("GET", "/hub"),
    ("GET", "/actions/{action}"),
    ("POST", "/actions/{action}"),
    ("GET", "/live"),
];

/// The signed-in user. Every request to [`pages`] must carry it as an extension.
#[derive(Clone)]
pub struct Session {
    /// Calls are authorized as the user.
    pub api: Api,
    pub csrf_token: String,
}

/// The routes that need a session, with a fallback for unknown paths.
pub fn pages() -> Router {
    routes::router()
}

/// The routes under `/assets/`, which need no session.
pub fn assets() -> Router {
    assets::router()
}

/// A page without navigation, for signing in and for errors outside a session.
#[must_use]
pub fn plain_page(title: &str, content: &Markup) -> Markup {
    layout::plain(title, content)
}

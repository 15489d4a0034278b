//! Signing in and out. A session starts from a link of `drover ui` or at the OpenID Connect provider, and the browser
//! can pass it on to `drover login`.

pub(crate) mod cli;
pub(crate) mod link;
pub(crate) mod single_sign_on;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{HeaderMap, StatusCode};
use maud::{Markup, html};

use crate::body;
use crate::hub::SessionToken;
use crate::page::{notice, page, with_next};
use crate::state::{Shared, Web};

/// `GET /login`. It does not go on to the provider by itself, which would undo signing out.
pub(crate) async fn show(State(web): Shared, RawQuery(query): RawQuery) -> Response {
    let is_down = match &web.provider {
        Some(provider) => provider.is_down().await,
        None => false,
    };
    sign_in_page(&web, StatusCode::OK, is_down.then_some(single_sign_on::PROVIDER_DOWN), &next_page(&web, query))
}

/// `POST /logout`.
pub(crate) async fn sign_out(State(web): Shared, headers: HeaderMap) -> Response {
    let mut response = Redirect::to("/login").into_response();
    // Without the cookie, no CSRF token was checked.
    if web.cookies.session(&headers).is_some() {
        web.cookies.clear_session(response.headers_mut());
    }
    response
}

fn next_page(web: &Web, query: Option<String>) -> String {
    web.site.local_path(&query.and_then(|query| body::field(query, "next")).unwrap_or_default())
}

fn sign_in_page(web: &Web, status: StatusCode, problem: Option<&str>, next: &str) -> Response {
    // Absolute, because the provider returns to the public URL and the flow's cookie must be set there.
    let start = format!("{}{}", web.site.origin(), with_next("/login/oidc", next));
    let content: Markup = html! {
        @if let Some(problem) = problem { (notice(problem)) }
        @if let Some(provider) = &web.provider {
            p { a.button href=(start) { "Sign in with " (provider.host()) } }
            p { "With an operator's context, you can also get a link that signs you in:" }
        } @else {
            p { "This hub has no single sign-on. With an operator's context, get a link that signs you in:" }
        }
        pre { code { "drover ui" } }
    };
    page(status, "Sign in to Drover", &content)
}

/// Sets the session cookie and continues at `next`.
fn start_session(web: &Web, session: &SessionToken, next: &str) -> Response {
    let expires = UNIX_EPOCH + Duration::from_millis(session.expires_unix_millis);
    let lifetime = expires.duration_since(SystemTime::now()).unwrap_or_default();
    let mut response = Redirect::to(next).into_response();
    web.cookies.set_session(response.headers_mut(), &session.token, lifetime);
    response
}

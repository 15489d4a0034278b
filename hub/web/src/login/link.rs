//! Signs in with the link of `drover ui` or `drover up`: `/login/link#CODE`.
//!
//! Browsers send a fragment to no server, so the code stays out of access logs and referrers. A script posts it.

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};
use maud::html;
use proto_wire::access::CreateSessionRequest;
use proto_wire::access::access_service_client::AccessServiceClient;
use tonic::Code;

use super::{sign_in_page, start_session};
use crate::hub::{self, SessionToken};
use crate::page::page;
use crate::state::Shared;
use crate::{body, session};

pub(crate) async fn show() -> Response {
    let content = html! {
        // Without the query, an error page would have the link's URL, and opening a new link would not reload it.
        form method="post" action="/login/link?submitted" {
            p { label for="code" { "Sign-in code: the part after # in the link from " code { "drover ui" } } }
            p { input #code name="code" required autocomplete="off"; " " button { "Sign in" } }
        }
        script src="/login/link.js" {}
    };
    page(StatusCode::OK, "Sign in with a link", &content)
}

pub(crate) async fn script() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/javascript; charset=utf-8")], include_str!("link.js"))
}

pub(crate) async fn redeem(State(web): Shared, form: Body) -> Response {
    let code = match body::read(form).await {
        Ok(form) => body::field(form, "code").unwrap_or_default().trim().to_owned(),
        Err((status, cause)) => return session::refused(status, &cause),
    };
    let mut client = AccessServiceClient::new(hub::connect(&*web.hub, None, None));
    match client.create_session(CreateSessionRequest { code }).await.map(tonic::Response::into_inner) {
        Ok(session) => {
            let expires_unix_millis = session.expire_time.as_ref().map_or(0, proto_wire::unix_millis);
            start_session(&web, &SessionToken { token: session.token, expires_unix_millis }, "/")
        }
        Err(status) => {
            let (code, problem) = match status.code() {
                Code::Unauthenticated | Code::InvalidArgument | Code::PermissionDenied => {
                    (StatusCode::FORBIDDEN, "This link does not sign you in")
                }
                _ => (StatusCode::SERVICE_UNAVAILABLE, "The hub cannot check this link now"),
            };
            sign_in_page(&web, code, Some(&format!("{problem}: {}.", status.message())), "/")
        }
    }
}

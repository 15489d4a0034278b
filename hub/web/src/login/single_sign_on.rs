//! Sends the browser to the OpenID Connect provider, and starts a session when it returns.

use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use axum::extract::{RawQuery, State};
use axum::response::{IntoResponse as _, Redirect, Response};
use http::{HeaderMap, StatusCode};
use proto_model::{limits, printable};
use serde::{Deserialize, Serialize};
use tracing::{info, warn};

use super::{next_page, sign_in_page, start_session};
use crate::body;
use crate::hub::SessionToken;
use crate::oidc::{Attempt, Error, Provider};
use crate::seal::{self, Sealed};
use crate::state::{Shared, Web};

/// The path of the redirect URI that is registered with the provider.
pub(crate) const CALLBACK: &str = "/login/oidc/callback";
pub(super) const PROVIDER_DOWN: &str = "Single sign-on is unavailable, because the hub cannot reach the identity \
    provider or use its configuration. The hub's log has the cause. Certificates and links still work.";

/// The content of the sign-in cookie.
#[derive(Deserialize, Serialize)]
struct Pending {
    attempt: Attempt,
    next: String,
}

impl Sealed for Pending {
    const PURPOSE: &str = "oidc";
    const LIFETIME: Duration = Duration::from_secs(limits::SIGN_IN_SECS_MAX);
}

pub(crate) async fn start(State(web): Shared, RawQuery(query): RawQuery) -> Response {
    let next = next_page(&web, query);
    let Some(provider) = &web.provider else { return sign_in_page(&web, StatusCode::NOT_FOUND, None, &next) };
    let redirect = async {
        let (url, attempt) = provider.start().await?;
        let pending = web.sealer.seal(&Pending { attempt, next: next.clone() }, SystemTime::now())?;
        let mut response = Redirect::to(url.as_str()).into_response();
        web.cookies.set_sign_in(response.headers_mut(), &pending);
        Ok(response)
    };
    Box::pin(redirect).await.unwrap_or_else(|error| failed(&web, error, &next))
}

pub(crate) async fn finish(State(web): Shared, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    let Some(provider) = &web.provider else { return sign_in_page(&web, StatusCode::NOT_FOUND, None, "/") };
    let query = query.unwrap_or_default();
    let state = body::field(&query, "state").unwrap_or_default();
    let pending = web.cookies.sign_in(&headers).and_then(|text| web.sealer.open::<Pending>(&text, SystemTime::now()));
    let Some(Pending { attempt, next }) = pending.filter(|pending| seal::is_equal(&pending.attempt.state, &state))
    else {
        let problem = "This sign-in has expired, or was started in another tab or browser. Sign in again.";
        return sign_in_page(&web, StatusCode::BAD_REQUEST, Some(problem), "/");
    };
    let mut response = match Box::pin(authenticate(&web, provider, attempt, &query)).await {
        Ok(session) => start_session(&web, &session, &next),
        Err(error) => failed(&web, error, &next),
    };
    web.cookies.clear_sign_in(response.headers_mut());
    response
}

async fn authenticate(web: &Web, provider: &Provider, attempt: Attempt, query: &str) -> Result<SessionToken, Error> {
    let code = body::field(query, "code").ok_or_else(|| {
        let said = ["error", "error_description"].into_iter().filter_map(|name| body::field(query, name));
        anyhow!("the provider sent no authorization code ({:.200})", said.collect::<Vec<_>>().join(": "))
    })?;
    let user = provider.finish(attempt, code).await?;
    let name = printable::line(&user.name);
    let session = web.hub.issue_session(user, provider.session_lifetime());
    let session = session.map_err(|status| anyhow!("{}", status.message()))?;
    info!(user = name, "signed in through OpenID Connect");
    Ok(session)
}

fn failed(web: &Web, error: Error, next: &str) -> Response {
    match error {
        Error::Unavailable => sign_in_page(web, StatusCode::SERVICE_UNAVAILABLE, Some(PROVIDER_DOWN), next),
        Error::Failed(error) => {
            let cause = printable::line(&format!("{error:#}"));
            warn!("single sign-on failed: {cause}");
            sign_in_page(web, StatusCode::FORBIDDEN, Some(&format!("Signing in failed: {cause}.")), next)
        }
    }
}

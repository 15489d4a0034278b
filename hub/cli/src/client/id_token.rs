//! Exchanges a job's ID token for a session, and again whenever the session has ended.
//!
//! GitLab's token lasts as long as the job. GitHub's expires long before a session does, so there a new one is requested.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto_wire::access::ExchangeIdTokenRequest;
use proto_wire::access::access_service_client::AccessServiceClient;
use serde_json::Value as Json;
use url::Url;

use super::Client;
use crate::error::Error;

/// GitHub Actions sets both in a job with the permission `id-token: write`.
const GITHUB_URL_VAR: &str = "ACTIONS_ID_TOKEN_REQUEST_URL";
const GITHUB_TOKEN_VAR: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

#[derive(Clone)]
pub(super) struct IdToken {
    text: String,
    was_accepted: bool,
}

impl IdToken {
    pub(super) fn new(text: String) -> Self {
        Self { text, was_accepted: false }
    }
}

/// Replaces the advice for an operator with that for a job.
pub(super) fn for_job(error: Error) -> Error {
    match error {
        Error::Unauthenticated(cause) | Error::Forbidden(cause) => Error::JobDenied(cause),
        other => other,
    }
}

impl Client {
    pub(super) fn needs_session(&self) -> bool {
        self.id_token.is_some() && self.context.token.is_empty()
    }

    pub(super) async fn start_session(&mut self) -> Result<(), Error> {
        let Some(IdToken { text, was_accepted }) = self.id_token.clone() else { return Ok(()) };
        let refusal = match self.exchange(&text).await {
            Err(Error::Unauthenticated(refusal)) if was_accepted && std::env::var_os(GITHUB_URL_VAR).is_some() => {
                refusal
            }
            result => return result,
        };
        let renewed = renew_at_github(&text, self.request_timeout).await.map_err(|error| {
            let cause = format!("{refusal}; GitHub Actions gave no new ID token: {error:#}");
            let is_transient = |error: &reqwest::Error| error.status().is_none_or(|status| status.is_server_error());
            match error.downcast_ref().is_some_and(is_transient) {
                true => Error::Unavailable(cause),
                false => Error::JobDenied(cause),
            }
        })?;
        self.exchange(&renewed).await
    }

    async fn exchange(&mut self, id_token: &str) -> Result<(), Error> {
        let exchange = |channel| {
            let request = ExchangeIdTokenRequest { id_token: id_token.to_owned() };
            async move { AccessServiceClient::new(channel).exchange_id_token(request).await }
        };
        self.context.token = self.try_replicas(&exchange).await?.token;
        self.id_token = Some(IdToken { text: id_token.to_owned(), was_accepted: true });
        Ok(())
    }
}

/// Unverified. Of a list, it is the first item.
fn claim(token: &str, name: &str) -> Option<String> {
    let claims: Json = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()?;
    claims[name].as_str().or(claims[name][0].as_str()).map(str::to_owned)
}

/// Requests a token for the audience of the old one.
async fn renew_at_github(old: &str, timeout: Duration) -> anyhow::Result<String> {
    let variable = |name: &str| std::env::var(name).ok().with_context(|| format!("${name} is not set"));
    let mut url = Url::parse(&variable(GITHUB_URL_VAR)?)?;
    ensure!(url.scheme() == "https" || hub_http::is_loopback(&url), "${GITHUB_URL_VAR} is not an https URL");
    url.query_pairs_mut().append_pair("audience", &claim(old, "aud").context("the old one has no audience")?);
    let builder = hub_http::builder(&url, hub_http::Tls::default(), hub_http::Proxy::UnlessLoopback, timeout);
    let client = builder.user_agent(concat!("drover/", env!("CARGO_PKG_VERSION"))).build()?;
    let response = client.get(url).bearer_auth(variable(GITHUB_TOKEN_VAR)?).send().await;
    let mut response = response.and_then(reqwest::Response::error_for_status).map_err(reqwest::Error::without_url)?;
    let body = hub_http::read_body(&mut response, RESPONSE_BYTES_MAX).await?.context("its answer is too large")?;
    let answer: Json = serde_json::from_slice(&body).unwrap_or_default();
    let renewed = answer["value"].as_str().context("its answer has none")?;
    // The hub must not get an identity that the job did not choose.
    ensure!(claim(renewed, "iss") == claim(old, "iss"), "the old one is from another issuer");
    Ok(renewed.to_owned())
}

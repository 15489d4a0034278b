//! Sends requests to one receiver, with its credentials.
//!
//! **Invariant:** no error contains the address, which may be a secret.

use std::path::Path;
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use hub_credentials::ReceiverCredentials;
use hub_desired::http_response::Response;
use hub_desired::source::catalog::spec::{ReceiverSpec, ReceiverType};
use hub_git::{AppTokens, FetchError, GitHubApp, Permission};
use hub_http::{Proxy, error_chain, rate_limit_secs, secret_header};
use hub_views::notifications::{Request, Verdict};
use reqwest::Url;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use zeroize::Zeroizing;

use super::signature;
use crate::limits;
use crate::runtime::unix_millis;

pub(super) struct Client {
    http: reqwest::Client,
    address: Zeroizing<String>,
    authorization: Option<HeaderValue>,
    /// Supplies the token instead of `authorization`.
    app: Option<GitHubApp>,
    /// Empty unless the receiver is a webhook.
    keys: Vec<hmac::Key>,
}

impl Client {
    /// Reads the credentials, and blocks while it does.
    pub(super) fn load(spec: &ReceiverSpec, dir: Option<&Path>) -> Result<Self, String> {
        let ReceiverCredentials { access, address, signing_secrets } =
            hub_credentials::receiver(dir, &spec.credentials).map_err(|error| error.to_string())?;
        let missing = |file: &str| format!("{} has no file `{file}`; add it", access.location);
        let address = address.or_else(|| spec.address.clone().map(Zeroizing::new)).ok_or_else(|| missing("address"))?;
        let url = Url::parse(&address).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or("the receiver's address is not an HTTP or HTTPS URL")?;
        let keys = match spec.protocol {
            ReceiverType::Webhook => signature::keys(&signing_secrets.ok_or_else(|| missing("signing-secret"))?)
                .map_err(|reason| format!("{}/signing-secret: {reason}", access.location))?,
            _ => Vec::new(),
        };
        let app = match spec.protocol {
            ReceiverType::Github => {
                let folder = hub_credentials::folder_of(dir, &spec.credentials).map_err(|error| error.to_string())?;
                GitHubApp::load(&folder, &address).map_err(|error| error.to_string())?
            }
            _ => None,
        };
        let authorization = match (&access.login, spec.protocol.is_commit_status()) {
            (None, true) if app.is_some() => None,
            (None, true) => return Err(missing("token")),
            // The APIs of all three Git servers accept an access token in this form.
            (Some(login), true) => Some(Zeroizing::new(format!("Bearer {}", login.secret()))),
            (login, false) => login.as_ref().map(|login| login.header()),
        };
        let invalid = || format!("{}: the token is not valid in a header", access.location);
        let authorization = authorization.map(|value| secret_header(&value).ok_or_else(invalid)).transpose()?;
        let tls = hub_credentials::tls(&access).map_err(|error| error.to_string())?;
        let timeout = Duration::from_secs(limits::NOTIFICATION_REQUEST_SECS_MAX);
        let http = hub_http::builder(&url, tls, Proxy::UnlessLoopback, timeout).build();
        let http = http.map_err(|error| format!("cannot set up TLS: {}", error_chain(error)))?;
        Ok(Self { http, address, authorization, app, keys })
    }

    /// `Err` is the verdict on a request that got no response.
    pub(super) async fn send(&self, id: &str, request: &Request, tokens: &AppTokens) -> Result<Response, Verdict> {
        let retry = |reason| Verdict::Retry { reason, after_secs: None };
        let (Some(app), Some(repository)) = (&self.app, &request.repository) else {
            return self.post(id, request, None).await.map_err(retry);
        };
        // A repository on which the app is not installed must not block the statuses of the others.
        let verdict = |error: FetchError| match error {
            FetchError::Credentials { .. } => Verdict::Rejected(error.to_string()),
            _ => retry(error.to_string()),
        };
        let token = tokens.get(app, repository, Permission::WriteStatuses).await.map_err(verdict)?;
        let response = self.post(id, request, Some(&token.secret)).await.map_err(retry)?;
        if !(token.is_cached && matches!(response.status, 401 | 404)) {
            return Ok(response);
        }
        let token = tokens.renew(app, repository, Permission::WriteStatuses).await.map_err(verdict)?;
        self.post(id, request, Some(&token.secret)).await.map_err(retry)
    }

    async fn post(&self, id: &str, request: &Request, app_token: Option<&str>) -> Result<Response, String> {
        let Request { path, body, .. } = request;
        let base = if path.is_empty() { &self.address } else { self.address.trim_end_matches('/') };
        let mut request = self.http.post(format!("{base}{path}")).header(CONTENT_TYPE, "application/json");
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value);
        }
        if let Some(token) = app_token {
            request = request.bearer_auth(token);
        }
        if !self.keys.is_empty() {
            let now = unix_millis() / 1_000;
            let signature = signature::sign(&self.keys, id, now, body);
            request = request.header("webhook-id", id).header("webhook-timestamp", now);
            request = request.header("webhook-signature", signature);
        }
        let mut response = request.body(body.clone()).send().await.map_err(error_chain)?;
        let (status, retry_after_secs) = (response.status(), rate_limit_secs(response.headers(), SystemTime::now()));
        let mut body = Vec::new();
        // Only a client error's body can change the verdict, and the status stands even if the body breaks off.
        while status.is_client_error()
            && body.len() < limits::NOTIFICATION_RESPONSE_BYTES_MAX
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend(chunk.iter().take(limits::NOTIFICATION_RESPONSE_BYTES_MAX - body.len()));
        }
        Ok(Response { status: status.as_u16(), retry_after_secs, body: String::from_utf8_lossy(&body).into_owned() })
    }
}

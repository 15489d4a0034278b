//! Verifies the ID tokens of CI jobs and Pods against their issuers' keys.
//!
//! Such an issuer has no sign-in page, so its discovery document lacks fields that the library requires of a provider.
//! Which issuers, audiences and claims to accept is up to the caller.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::HeaderValue;
use hub_http::{Proxy, Tls};
use openidconnect::core::{CoreIdTokenVerifier, CoreJsonWebKeySet, CoreJwsSigningAlgorithm as Algorithm};
use openidconnect::{ClaimsVerificationError, ClientId, IssuerUrl, Nonce};
use proto_model::printable;
use proto_model::time::utc;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use tokio::sync::Mutex;
use tracing::warn;
use url::Url;

use super::IdToken;
use crate::limits;

/// Only public-key algorithms: the hub shares no secret with an issuer.
const ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RsaSsaPkcs1V15Sha256,
    Algorithm::RsaSsaPkcs1V15Sha384,
    Algorithm::RsaSsaPkcs1V15Sha512,
    Algorithm::RsaSsaPssSha256,
    Algorithm::EcdsaP256Sha256,
    Algorithm::EcdsaP384Sha384,
];

/// The message of each variant is meant for the caller, and never quotes the token.
pub enum TokenError {
    Invalid(String),
    NoKeys(String),
}

/// The CAs and the credential for requests to an issuer.
pub struct IssuerAccess {
    pub tls: Tls,
    pub authorization: Option<HeaderValue>,
}

/// The keys of each issuer that has been asked for.
#[derive(Default)]
pub struct Issuers(Mutex<HashMap<String, Arc<Mutex<KeyCache>>>>);

#[derive(Default)]
struct KeyCache {
    keys: CoreJsonWebKeySet,
    fetched_at: Option<Instant>,
    /// Set if the last request failed. That neither discards the keys nor prolongs their use.
    failed_at: Option<Instant>,
}

impl KeyCache {
    /// `None` without recent keys.
    fn check(&self, token: &IdToken, issuer: &str) -> Option<Result<(), ClaimsVerificationError>> {
        is_within(self.fetched_at, limits::ISSUER_KEYS_SECS).then(|| check_signature(token, issuer, self.keys.clone()))
    }

    async fn refresh(&mut self, issuer: &str, access: impl Future<Output = anyhow::Result<IssuerAccess>>) {
        if is_within(self.failed_at.or(self.fetched_at), limits::OIDC_DISCOVERY_SECS) {
            return;
        }
        match fetch_keys(issuer, access).await {
            Ok(keys) => *self = Self { keys, fetched_at: Some(Instant::now()), failed_at: None },
            Err(error) => {
                warn!(issuer, "cannot get the issuer's keys: {}", printable::line(&format!("{error:#}")));
                self.failed_at = Some(Instant::now());
            }
        }
    }
}

fn is_within(since: Option<Instant>, secs: u64) -> bool {
    since.is_some_and(|at| at.elapsed() < Duration::from_secs(secs))
}

/// A JWT's time may have a fraction, which is dropped. `None` if it is no number.
fn unix_secs(time: &Json) -> Option<u64> {
    Some(Duration::try_from_secs_f64(time.as_f64()?.max(0.0)).unwrap_or(Duration::MAX).as_secs())
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

fn malformed() -> TokenError {
    let expected = "expected a JWT with the claims iss, sub, aud, exp and iat";
    TokenError::Invalid(format!(
        "the ID token is malformed: {expected}; check that it was copied whole, without its JSON"
    ))
}

fn unverified_claims(token: &str) -> Result<Json, TokenError> {
    let payload = token.split('.').nth(1).filter(|_| token.len() <= limits::ID_TOKEN_BYTES_MAX);
    payload.and_then(|text| serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()).ok_or_else(malformed)
}

impl Issuers {
    /// The issuer that a token claims to have.
    pub fn named_in(token: &str) -> Result<String, TokenError> {
        unverified_claims(token)?["iss"].as_str().map(str::to_owned).ok_or_else(malformed)
    }

    /// Checks a token's signature, issuer and lifetime, and returns its claims. `access` runs only if keys are fetched.
    pub async fn verify(
        &self,
        issuer: &str,
        token: &str,
        access: impl Future<Output = anyhow::Result<IssuerAccess>>,
    ) -> Result<Json, TokenError> {
        let parsed: IdToken = token.parse().map_err(|_| malformed())?;
        let entry = Arc::clone(self.0.lock().await.entry(issuer.to_owned()).or_default());
        // Locked during a fetch, so that anonymous callers cannot multiply the requests to the issuer.
        let mut cache = entry.lock().await;
        let mut result = cache.check(&parsed, issuer);
        // The issuer may have a new key.
        if matches!(result, None | Some(Err(ClaimsVerificationError::SignatureVerification(_)))) {
            cache.refresh(issuer, access).await;
            result = cache.check(&parsed, issuer).filter(|_| cache.failed_at.is_none());
        }
        let claims = unverified_claims(token)?;
        let time = |name: &str| utc(unix_secs(&claims[name]).unwrap_or_default().saturating_mul(1_000));
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        let start = if claims["nbf"].is_null() { Some(0) } else { unix_secs(&claims["nbf"]) };
        let start = start.ok_or_else(|| {
            TokenError::Invalid("the ID token's claim `nbf` is not a number; correct it at the issuer".into())
        })?;
        Err(match result {
            Some(Ok(())) if start <= now + limits::ID_TOKEN_CLOCK_SKEW_SECS => return Ok(claims),
            Some(Ok(())) => {
                TokenError::Invalid(format!("the ID token is not valid before {}; check the clocks", time("nbf")))
            }
            Some(Err(ClaimsVerificationError::Expired(_))) => TokenError::Invalid(format!(
                "the ID token expired on {}; request a new one for each command, which lasts as long as the command",
                time("exp")
            )),
            Some(Err(_)) => TokenError::Invalid(format!(
                "the ID token has no valid signature by a key of {issuer}; pass it on unchanged, or try again in a few \
                 seconds if the issuer has just rotated its keys"
            )),
            None => TokenError::NoKeys(format!(
                "the hub cannot get the keys of {issuer}; its log has the cause. A private issuer needs `credentials` \
                 in the RoleBinding"
            )),
        })
    }
}

fn check_signature(token: &IdToken, issuer: &str, keys: CoreJsonWebKeySet) -> Result<(), ClaimsVerificationError> {
    let issuer =
        IssuerUrl::new(issuer.to_owned()).map_err(|error| ClaimsVerificationError::Other(error.to_string()))?;
    let verifier = CoreIdTokenVerifier::new_public_client(ClientId::new(String::new()), issuer, keys)
        .require_audience_match(false)
        .set_allowed_algs(ALGORITHMS);
    token.claims(&verifier, |_: Option<&Nonce>| Ok(())).map(drop)
}

async fn fetch_keys(
    issuer: &str,
    access: impl Future<Output = anyhow::Result<IssuerAccess>>,
) -> anyhow::Result<CoreJsonWebKeySet> {
    let IssuerAccess { tls, authorization } = access.await?;
    let url = Url::parse(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))?;
    let timeout = Duration::from_secs(limits::OIDC_REQUEST_SECS_MAX);
    let headers = authorization.into_iter().map(|value| (http::header::AUTHORIZATION, value)).collect();
    let client = hub_http::builder(&url, tls, Proxy::UnlessLoopback, timeout)
        .https_only(true)
        .default_headers(headers)
        .build()?;
    let discovery: Discovery = get(&client, url.as_str()).await?;
    ensure!(discovery.issuer == issuer, "{url} names another issuer, {:.200}", discovery.issuer);
    get(&client, &discovery.jwks_uri).await
}

async fn get<T: DeserializeOwned>(client: &reqwest::Client, url: &str) -> anyhow::Result<T> {
    let mut response = client.get(url).send().await?.error_for_status()?;
    let body = hub_http::read_body(&mut response, limits::OIDC_RESPONSE_BYTES_MAX).await?;
    serde_json::from_slice(&body.with_context(|| format!("{url} is too large"))?)
        .with_context(|| format!("{url} is malformed"))
}

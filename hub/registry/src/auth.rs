//! Answers a registry's authentication challenge with the login itself, or with a token from its token service.

use std::time::{Duration, Instant};

use hub_core::source::credentials::Login;
use proto_model::limits;
use reqwest::header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Response, Url};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{Error, response};

/// The lifetime of a token that states none, from the specification.
const TOKEN_SECS_DEFAULT: u64 = 60;
const TOKEN_SECS_MAX: u64 = 24 * 3_600;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Challenge {
    Basic,
    Bearer { realm: String, service: Option<String> },
}

/// The value of an `Authorization` header.
#[derive(Clone, Debug)]
pub(crate) struct Authorization {
    pub(crate) header: HeaderValue,
    expires: Option<Instant>,
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
    expires_in: Option<serde_json::Value>,
}

impl Challenge {
    /// Prefers a token, which also works without a login.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let values = headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let all: Vec<_> = values.flat_map(|text| http_auth::ChallengeParser::new(text).map_while(Result::ok)).collect();
        let find = |scheme: &str| all.iter().find(|one| one.scheme.eq_ignore_ascii_case(scheme));
        let bearer = find("bearer").and_then(|bearer| {
            let parameter = |name: &str| {
                bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, one)| one.to_unescaped())
            };
            Some(Self::Bearer { realm: parameter("realm")?, service: parameter("service") })
        });
        bearer.or_else(|| find("basic").map(|_| Self::Basic))
    }
}

/// Asks only for the right to pull from the repository, whatever scope the challenge names.
pub(crate) fn token_url(registry: &Url, realm: &str, service: Option<&str>, path: &str) -> Result<Url, Error> {
    let url = registry.join(realm).ok().filter(|url| is_as_safe(url, registry));
    let mut url = url.ok_or_else(|| response::invalid(registry, "names a token service without a valid HTTPS URL"))?;
    let service = service.map(|service| ("service", service));
    url.query_pairs_mut().extend_pairs(service).append_pair("scope", &format!("repository:{path}:pull"));
    Ok(url)
}

/// Whether going from `from` to `to` keeps TLS, and adds no login of the server's choice.
pub(crate) fn is_as_safe(to: &Url, from: &Url) -> bool {
    (to.scheme() == "https" || to.scheme() == from.scheme()) && to.username().is_empty() && to.password().is_none()
}

impl Authorization {
    pub(crate) fn of_login(login: &Login) -> Result<Self, Error> {
        let header = sensitive(&login.header());
        let header = header.ok_or_else(|| Error::Setup("the token of the credentials is not valid in a header".into()));
        Ok(Self { header: header?, expires: None })
    }

    pub(crate) async fn of_token(answer: Response) -> Result<Self, Error> {
        let url = answer.url().clone();
        let answer: Token = response::json(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX, "a token").await?;
        let token = answer.token.filter(|token| !token.is_empty()).or(answer.access_token).map(Zeroizing::new);
        let header = token.and_then(|token| sensitive(&Login::Bearer(token).header()));
        let header = header.ok_or_else(|| response::invalid(&url, "sent no valid token"))?;
        let secs = answer.expires_in.and_then(|secs| secs.as_u64()).filter(|secs| *secs > 0);
        let lifetime = Duration::from_secs(secs.unwrap_or(TOKEN_SECS_DEFAULT).min(TOKEN_SECS_MAX));
        Ok(Self { header, expires: Some(Instant::now() + lifetime * 9 / 10) })
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= Instant::now())
    }
}

fn sensitive(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

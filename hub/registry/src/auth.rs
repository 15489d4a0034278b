//! Answers a registry's authentication challenge with the login itself, or with a token from its token service.

use std::time::{Duration, Instant};

use hub_desired::source::credentials::Login;
use reqwest::header::{HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Response, Url};
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::{Error, limits, response};

/// The lifetime of a token that states none, from the specification.
const TOKEN_SECS_DEFAULT: u64 = 60;
const TOKEN_SECS_MAX: u64 = 24 * 3_600;
pub(crate) const PULL: &str = "pull";
/// Azure Container Registry lists tags only with this action.
pub(crate) const METADATA_READ: &str = "metadata_read";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Challenge {
    Basic,
    Bearer(TokenService),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenService {
    realm: String,
    service: Option<String>,
    /// Scopes such as `repository:acme/web:pull,push`, separated by spaces.
    scope: String,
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
            let scope = parameter("scope").unwrap_or_default();
            Some(Self::Bearer(TokenService { realm: parameter("realm")?, service: parameter("service"), scope }))
        });
        bearer.or_else(|| find("basic").map(|_| Self::Basic))
    }
}

impl TokenService {
    /// The repositories and actions that the challenge names, without those that write.
    pub(crate) fn read_scopes(&self) -> Vec<(&str, &str)> {
        let scopes = self.scope.split(' ').filter_map(|scope| scope.strip_prefix("repository:")?.rsplit_once(':'));
        let pairs = scopes.flat_map(|(path, actions)| actions.split(',').map(move |action| (path, action)));
        pairs.filter(|(_, action)| [PULL, METADATA_READ].contains(action)).collect()
    }

    /// Asks for each pair of a repository and an action.
    pub(crate) fn url(&self, registry: &Url, scopes: &[(&str, &str)]) -> Result<Url, Error> {
        let url = registry.join(&self.realm).ok().filter(|url| is_as_safe(url, registry));
        let mut url =
            url.ok_or_else(|| response::invalid(registry, "names a token service without a valid HTTPS URL"))?;
        let service = self.service.iter().map(|service| ("service", service));
        let scopes = scopes.iter().map(|(path, action)| ("scope", format!("repository:{path}:{action}")));
        url.query_pairs_mut().extend_pairs(service).extend_pairs(scopes);
        Ok(url)
    }
}

/// Whether going from `from` to `to` keeps TLS, and adds no login of the server's choice.
pub(crate) fn is_as_safe(to: &Url, from: &Url) -> bool {
    (to.scheme() == "https" || to.scheme() == from.scheme()) && to.username().is_empty() && to.password().is_none()
}

impl Authorization {
    pub(crate) fn of_login(login: &Login) -> Result<Self, Error> {
        let header = hub_http::secret_header(&login.header());
        let header = header.ok_or_else(|| Error::Setup("the token of the credentials is not valid in a header".into()));
        Ok(Self { header: header?, expires: None })
    }

    pub(crate) async fn of_token(answer: Response) -> Result<Self, Error> {
        let url = answer.url().clone();
        let answer: Token = response::json(answer, limits::REGISTRY_DOCUMENT_BYTES_MAX, "a token").await?;
        let token = answer.token.filter(|token| !token.is_empty()).or(answer.access_token).map(Zeroizing::new);
        let header = token.and_then(|token| hub_http::secret_header(&Login::Bearer(token).header()));
        let header = header.ok_or_else(|| response::invalid(&url, "sent no valid token"))?;
        let secs = answer.expires_in.and_then(|secs| secs.as_u64()).filter(|secs| *secs > 0);
        let lifetime = Duration::from_secs(secs.unwrap_or(TOKEN_SECS_DEFAULT).min(TOKEN_SECS_MAX));
        Ok(Self { header, expires: Some(Instant::now() + lifetime * 9 / 10) })
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= Instant::now())
    }
}

//! Sends requests to one repository: TLS, authentication and redirects.

use std::time::Duration;

use hub_desired::source::credentials::{Access, Login};
use hub_desired::source::image::Repository;
use hub_http::{Proxy, Tls};
use reqwest::header::{ACCEPT, AUTHORIZATION, LOCATION};
use reqwest::{Method, Response, StatusCode, Url};

use crate::auth::{self, Authorization, Challenge, METADATA_READ, PULL};
use crate::{Error, limits, response};

/// The authentication state of a [`Client`]. It can outlive the client, so that the next poll reuses the token.
#[derive(Debug, Default)]
pub struct Session {
    challenge: Option<Challenge>,
    token: Option<Authorization>,
    /// Whether any challenge has asked for [`METADATA_READ`], so that one token serves all requests.
    reads_metadata: bool,
    /// An anonymous token for the origin of this URL, to which the registry redirects.
    upstream: Option<(Url, Authorization)>,
}

/// A connection to one repository.
pub struct Client<'a> {
    pub(crate) repository: Repository,
    /// `/v2/PATH/` on the registry, or a chart repository's `/PATH/`.
    base: Url,
    access: Access,
    session: &'a mut Session,
    http: reqwest::Client,
    /// For token services and storage on other hosts. It has no client certificate.
    foreign: Option<reqwest::Client>,
    requests: u64,
}

impl<'a> Client<'a> {
    /// `session` must not have been used with another repository.
    pub fn new(
        repository: Repository,
        is_plain_http: bool,
        access: Access,
        session: &'a mut Session,
    ) -> Result<Self, Error> {
        let path = format!("v2/{}", repository.path());
        let access = access.for_repository(&repository.to_string()).map_err(Error::Setup)?;
        Self::at(repository, &path, is_plain_http, access, session)
    }

    /// A client for a chart repository, which serves only [`Self::index`].
    pub fn for_index(
        repository: Repository,
        is_plain_http: bool,
        access: Access,
        session: &'a mut Session,
    ) -> Result<Self, Error> {
        Self::at(repository.clone(), repository.path(), is_plain_http, access, session)
    }

    fn at(
        repository: Repository,
        path: &str,
        is_plain_http: bool,
        access: Access,
        session: &'a mut Session,
    ) -> Result<Self, Error> {
        let scheme = if is_plain_http { "http" } else { "https" };
        let slash = if path.is_empty() { "" } else { "/" };
        let base = Url::parse(&format!("{scheme}://{}/{path}{slash}", repository.api_host()));
        let base = base.map_err(|error| Error::Setup(format!("{repository} is not a valid address: {error}")))?;
        let tls = hub_credentials::tls(&access).map_err(|error| Error::Setup(error.to_string()))?;
        let http = builder(&base, tls).build().map_err(tls_error)?;
        Ok(Self { repository, base, access, session, http, foreign: None, requests: 0 })
    }

    /// The number of HTTP requests sent, including those for tokens and redirects.
    #[must_use]
    pub fn requests(&self) -> u64 {
        self.requests
    }

    /// `path` is relative to the repository, and made of checked tags and digests.
    pub(crate) fn url(&self, path: &str) -> Result<Url, Error> {
        self.base.join(path).map_err(|error| Error::Setup(format!("{path} is not a valid path: {error}")))
    }

    pub(crate) fn is_registry(&self, url: &Url) -> bool {
        url.origin() == self.base.origin()
    }

    /// A successful response, or `None` for status 404.
    pub(crate) async fn get(&mut self, url: &Url, accept: &str) -> Result<Option<Response>, Error> {
        let answer = self.request(Method::GET, url, accept).await?;
        self.found(answer).await
    }

    /// Like [`Self::get`], but sends the login unasked, as Helm does: a private chart repository may answer 404 without.
    pub(crate) async fn get_with_login(&mut self, url: &Url) -> Result<Option<Response>, Error> {
        let login = self.access.login.as_ref().map(Authorization::of_login).transpose()?;
        let answer = self.follow(&Method::GET, url, "*/*", login.as_ref()).await?;
        self.found(answer).await
    }

    pub(crate) async fn found(&self, answer: Response) -> Result<Option<Response>, Error> {
        match answer.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => Ok(Some(answer)),
            _ => Err(self.failure(answer).await),
        }
    }

    async fn failure(&self, answer: Response) -> Error {
        let name = &self.access.name;
        let advice = match (&self.access.login, self.session.reads_metadata) {
            (None, _) => "or set credentials with a login".to_owned(),
            (Some(_), false) => format!("and that credentials {name} may pull from it and have not expired"),
            (Some(_), true) => format!("and that credentials {name} have content/read and metadata/read on it"),
        };
        response::failure(answer, format!("check the repository's name, {advice}{}", self.access.denial_hint())).await
    }

    /// Sends a request to the registry, and again if the registry asks for authentication.
    pub(crate) async fn request(&mut self, method: Method, url: &Url, accept: &str) -> Result<Response, Error> {
        let sent = self.authorization().await?;
        let answer = self.follow(&method, url, accept, sent.as_ref()).await?;
        if !self.is_registry(answer.url()) {
            return Box::pin(self.retry_upstream(&method, answer, accept)).await;
        }
        // A token from before the credentials were given more rights must not be used until it expires.
        if matches!(answer.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            self.session.token = None;
        }
        let challenge = Challenge::of(answer.headers()).filter(|_| answer.status() == StatusCode::UNAUTHORIZED);
        let Some(challenge) = challenge else { return Ok(answer) };
        if let Challenge::Bearer(service) = &challenge {
            self.session.reads_metadata |= service.read_scopes().contains(&(self.repository.path(), METADATA_READ));
        }
        self.session.challenge = Some(challenge);
        match self.authorization().await? {
            // Repeating a wrong password could lock the account.
            Some(next) if sent.as_ref().is_none_or(|sent| sent.header != next.header) => {
                self.follow(&method, url, accept, Some(&next)).await
            }
            _ => Ok(answer),
        }
    }

    /// Answers the challenge of a host that the registry redirects to. That host never gets the login.
    async fn retry_upstream(&mut self, method: &Method, mut answer: Response, accept: &str) -> Result<Response, Error> {
        if answer.status() != StatusCode::UNAUTHORIZED {
            return Ok(answer);
        }
        let url = answer.url().clone();
        if let Some(Challenge::Bearer(service)) = Challenge::of(answer.headers()) {
            self.session.upstream = None;
            let token_url = service.url(&url, &service.read_scopes())?;
            answer = self.follow(&Method::GET, &token_url, "application/json", None).await?;
            if answer.status().is_success() {
                self.session.upstream = Some((url.clone(), Authorization::of_token(answer).await?));
                answer = self.follow(method, &url, accept, None).await?;
                if !matches!(answer.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                    return Ok(answer);
                }
            }
        }
        let (from, to) = (response::host(&self.base), response::host(&url));
        let advice = format!("{from} redirects to {to}, which gets no login; name that host in the repository");
        Err(response::failure(answer, advice).await)
    }

    async fn authorization(&mut self) -> Result<Option<Authorization>, Error> {
        let login = self.access.login.as_ref().map(Authorization::of_login).transpose()?;
        let service = match (&self.access.login, &self.session.challenge) {
            (Some(Login::Bearer(_)), _) | (_, Some(Challenge::Basic)) => return Ok(login),
            (_, None) => return Ok(None),
            (_, Some(Challenge::Bearer(service))) => service,
        };
        if let Some(token) = self.session.token.as_ref().filter(|token| !token.is_expired()) {
            return Ok(Some(token.clone()));
        }
        // The login is used only to read this repository, whatever else the challenge names.
        let actions = self.session.reads_metadata.then_some(METADATA_READ).into_iter().chain([PULL]);
        let url = service.url(&self.base, &actions.map(|action| (self.repository.path(), action)).collect::<Vec<_>>());
        // After a failure, the next request starts over, in case the token service has moved.
        let challenge = self.session.challenge.take();
        let answer = self.follow(&Method::GET, &url?, "application/json", login.as_ref()).await?;
        if !answer.status().is_success() {
            return Err(self.failure(answer).await);
        }
        self.session.token = Some(Authorization::of_token(answer).await?);
        self.session.challenge = challenge;
        Ok(self.session.token.clone())
    }

    /// Follows redirects. `authorization` is sent only to the origin of `first`.
    async fn follow(
        &mut self,
        method: &Method,
        first: &Url,
        accept: &str,
        authorization: Option<&Authorization>,
    ) -> Result<Response, Error> {
        let mut url = first.clone();
        for _ in 0..=limits::REGISTRY_REDIRECTS_MAX {
            let mut request = self.http_for(&url)?.request(method.clone(), url.clone()).header(ACCEPT, accept);
            let upstream = self.session.upstream.as_ref().filter(|(at, _)| at.origin() == url.origin());
            let upstream = upstream.map(|(_, token)| token).filter(|token| !token.is_expired());
            if let Some(authorization) = authorization.filter(|_| url.origin() == first.origin()).or(upstream) {
                request = request.header(AUTHORIZATION, authorization.header.clone());
            }
            self.requests += 1;
            let answer = request.send().await.map_err(|error| response::unreachable(&url, error))?;
            let location = response::header(answer.headers(), LOCATION).filter(|_| answer.status().is_redirection());
            let Some(location) = location else { return Ok(answer) };
            let next = url.join(location).ok().filter(|next| auth::is_as_safe(next, &url));
            url = next.ok_or_else(|| response::invalid(&url, "redirects to something other than an HTTPS URL"))?;
        }
        Err(response::invalid(first, format!("redirects more than {} times", limits::REGISTRY_REDIRECTS_MAX)))
    }

    fn http_for(&mut self, url: &Url) -> Result<reqwest::Client, Error> {
        if self.is_registry(url) {
            return Ok(self.http.clone());
        }
        if url.scheme() == "http" {
            return builder(url, Tls::default()).build().map_err(tls_error);
        }
        if let Some(client) = &self.foreign {
            return Ok(client.clone());
        }
        // A registry under a private CA may keep its blobs at a public host.
        let private = self.access.ca_certificates.as_deref().and_then(hub_http::authorities).unwrap_or_default();
        let client = builder(url, Tls::default()).tls_certs_merge(private).build().map_err(tls_error)?;
        Ok(self.foreign.insert(client).clone())
    }
}

fn builder(url: &Url, tls: Tls) -> reqwest::ClientBuilder {
    hub_http::builder(url, tls, Proxy::UnlessLoopback, Duration::from_secs(limits::REGISTRY_REQUEST_SECS_MAX))
}

fn tls_error(error: reqwest::Error) -> Error {
    Error::Setup(format!("cannot set up TLS: {}", hub_http::root_cause(error)))
}

//! Lists, opens and updates pull requests. The token goes only to the source's host, or to an API that the credentials
//! themselves name.

use std::path::Path;
use std::time::{Duration, SystemTime};

use hub_credentials::Credentials;
use hub_desired::http_response::Response;
use hub_desired::image_updates::Forge;
use hub_desired::image_updates::message::Images;
use hub_desired::image_updates::pull_requests::{PullRequest, PullRequests, Request, State};
use hub_desired::source::credentials::Login;
use hub_http::{Proxy, rate_limit_secs};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use reqwest::{Client, Method, Url};
use serde_json::Value as Json;
use tokio::task::spawn_blocking;

use super::WriteOptions;
use crate::error::{STDERR_CHARS_MAX, printable};
use crate::fetcher::{self, Fetcher};
use crate::github_app::Permission;
use crate::limits;
use crate::rate_limit::{Account, RateLimits};
use crate::source::{Location, Source, host};

pub(super) struct Api {
    requests: PullRequests,
    client: Client,
    login: Login,
    account: Account,
    rate_limits: RateLimits,
}

impl Api {
    pub(super) async fn new(
        fetcher: &Fetcher,
        source: &Source,
        location: &Location,
        write: &WriteOptions,
        base: &str,
    ) -> Result<Self, String> {
        let head = write.branch.as_deref().map(|name| name.strip_prefix("refs/heads/").unwrap_or(name));
        let head = head.filter(|head| *head != base);
        let head = head.ok_or("a pull request needs another branch than the tracked one: set `git.branch`")?;
        let (origin, path) =
            server(location).ok_or("a local repository has no pull requests: remove `git.pullRequest`")?;
        let no_token = "a pull request needs a token, also with SSH: add the file `token` to the credentials";
        let folder = source.credentials.clone().ok_or(no_token)?;
        let account = Account::Api { origin: origin.clone(), credentials: folder.clone() };
        let app = fetcher::github_app(source, location).await.map_err(|error| error.to_string())?;
        let forge = write.forge.or(Forge::of_host(&host(&source.url))).or(app.as_ref().map(|_| Forge::GitHub));
        let forge = forge.ok_or("the kind of Git server is unknown: set `git.forge` to github, gitlab or gitea")?;
        let (default, app_api) = (origin.clone(), app.as_ref().map(|(app, _)| app.api().to_owned()));
        let loaded = spawn_blocking(move || load(&folder, &default, app_api)).await;
        let (client, login, api) = loaded.map_err(|error| error.to_string())??;
        let login = match app {
            Some((app, repository)) => {
                let token = fetcher.app_tokens().get(&app, &repository, Permission::WritePullRequests).await;
                Login::Bearer(token.map_err(|error| error.to_string())?.secret)
            }
            // Only Gitea accepts a password.
            None if forge == Forge::Gitea => login.ok_or(no_token)?,
            None => Login::Bearer(login.ok_or(no_token)?.secret().to_owned().into()),
        };
        let requests = PullRequests::new(forge, &origin, &path, api.as_deref(), [head, base]);
        let requests = requests.ok_or_else(|| format!("{} does not end in OWNER/NAME: correct the URL", source.url))?;
        Ok(Self { requests, client, login, account, rate_limits: fetcher.rate_limits().clone() })
    }

    /// The open ones are read first, so that one that is closed meanwhile is not missed.
    pub(super) async fn list(&self) -> Result<Vec<PullRequest>, String> {
        let mut found: Vec<PullRequest> = Vec::new();
        for open in [true, false] {
            for page in 1..=limits::PULL_REQUEST_PAGES_MAX {
                let json = self.send(self.requests.list(open, page)).await?;
                let items = json.as_array().ok_or("the list of pull requests is malformed: check `git.forge`")?;
                for one in items.iter().filter_map(|item| self.requests.parse(item)) {
                    found.retain(|known| known.number != one.number);
                    found.push(one);
                }
                // Gitea's administrator can lower the page size.
                let is_short = items.len() < limits::PULL_REQUESTS_PER_PAGE_MAX && self.requests.forge != Forge::Gitea;
                if items.is_empty() || is_short {
                    break;
                }
            }
        }
        Ok(found)
    }

    /// Returns the URL of an open pull request that lists the images.
    pub(super) async fn ensure(&self, known: &[PullRequest], images: &Images) -> Result<String, String> {
        let open = |all: &[PullRequest]| all.iter().find(|one| one.state == State::Open).cloned();
        let existing = match open(known) {
            Some(existing) => existing,
            None => match self.send(self.requests.create(images)).await {
                Ok(json) => self.requests.parse(&json).ok_or("the new pull request is malformed: check `git.forge`")?,
                // Servers refuse a second pull request for a branch, and a former leader may have just opened one.
                Err(error) => open(&self.list().await?).ok_or(error)?,
            },
        };
        if existing.images != *images {
            self.send(self.requests.update(existing.number, images)).await?;
        }
        Ok(existing.url)
    }

    async fn send(&self, Request { method, url, body }: Request) -> Result<Json, String> {
        let limited = || {
            format!(
                "the token has reached the rate limit of {}; it will be retried when that ends",
                self.account.origin()
            )
        };
        if self.rate_limits.remaining(&self.account).is_some() {
            return Err(limited());
        }
        let place = format!("{method} {}", url.split('?').next().unwrap_or_default());
        let unreachable = |error: reqwest::Error| {
            let reason = printable(&hub_http::error_chain(error), STDERR_CHARS_MAX);
            format!("{place} failed ({reason}): check the files `apiURL` and `ca.pem` in the credentials")
        };
        let login = hub_http::secret_header(&self.login.header()).ok_or("the token is not ASCII: replace it")?;
        let method = Method::from_bytes(method.as_bytes()).map_err(|error| error.to_string())?;
        let mut request =
            self.client.request(method, &url).header(AUTHORIZATION, login).header(ACCEPT, "application/json");
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        let mut response = request.send().await.map_err(unreachable)?;
        let bytes = hub_http::read_body(&mut response, limits::PULL_REQUEST_RESPONSE_BYTES_MAX).await;
        let bytes =
            bytes.map_err(unreachable)?.ok_or_else(|| format!("{place} returned too much data: check `git.forge`"))?;
        let json: Json = serde_json::from_slice(&bytes).unwrap_or_default();
        let (status, retry_after_secs) =
            (response.status().as_u16(), rate_limit_secs(response.headers(), SystemTime::now()));
        if (Response { status, retry_after_secs, body: json["message"].to_string() }).is_rate_limited() {
            self.rate_limits.pause(&self.account, retry_after_secs);
            return Err(limited());
        }
        let advice = match status {
            200..=299 => return Ok(json),
            401 | 403 => "let the token read and write pull requests",
            300..=399 | 404 => "check `git.forge`, the token's access, and the file `apiURL` in the credentials",
            _ => "it will be retried",
        };
        let message = json["message"].as_str().map_or_else(|| json["message"].to_string(), str::to_owned);
        let message = printable(&message.replace(self.login.secret(), "***"), STDERR_CHARS_MAX);
        let message = if json["message"].is_null() { String::new() } else { format!(" ({message})") };
        Err(format!("{place} returned HTTP status {status}{message}: {advice}"))
    }
}

/// The origin of a remote's web server, and the repository's path.
fn server(location: &Location) -> Option<(String, String)> {
    match location {
        Location::Local(_) => None,
        Location::Http { url, .. } => {
            let path = url.splitn(4, '/').nth(3).unwrap_or_default();
            Some((url[..url.len() - path.len()].trim_end_matches('/').to_ascii_lowercase(), path.to_owned()))
        }
        Location::Ssh { url } => {
            let (_, path) =
                url.strip_prefix("ssh://").map_or_else(|| url.split_once(':'), |rest| rest.split_once('/'))?;
            Some((format!("https://{}", host(url)), path.to_owned()))
        }
    }
}

/// A client with the credentials' TLS settings, their login, and the API that they name.
fn load(
    folder: &Path,
    origin: &str,
    app_api: Option<String>,
) -> Result<(Client, Option<Login>, Option<String>), String> {
    let found = Credentials::load(folder).map_err(|error| error.to_string())?;
    let api = hub_credentials::api_url(folder).map_err(|error| error.to_string())?.or(app_api);
    let url = api.as_deref().unwrap_or(origin);
    let (Ok(Location::Http { .. }), Ok(url)) = (Location::parse(url), Url::parse(url)) else {
        return Err(format!("`apiURL` in {} is invalid: use an https:// URL without a user", folder.display()));
    };
    let timeout = Duration::from_secs(limits::PULL_REQUEST_SECS_MAX);
    let builder = hub_http::builder(&url, found.tls, Proxy::UnlessPlainHttp, timeout);
    Ok((builder.build().map_err(|error| format!("cannot create an HTTP client: {error}"))?, found.login, api))
}

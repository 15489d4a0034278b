//! Asks an HTTP server whether a ref has moved, with one request and no child process.
//!
//! The request is `ls-refs` of Git's protocol v2. Its answer is only compared with the mirror's head, so a server can do
//! no more with it than withhold a commit. A rate limit pauses all requests to that server. Every other outcome is left to
//! a fetch, which names the cause.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use gix::ObjectId;
use hub_credentials::Credentials;
use hub_desired::http_response::Response;
use hub_http::{Proxy, rate_limit_secs, read_body, secret_header};
use parking_lot::Mutex;
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use reqwest::{Client, RequestBuilder, Url};
use tokio::task::spawn_blocking;

use crate::error::FetchError;
use crate::fetcher::{Fetcher, github_app};
use crate::github_app::Permission;
use crate::source::{Fetched, Location, Reference, Source};
use crate::{limits, mirror};

/// The size of the hexadecimal length that starts each packet line.
const LENGTH_BYTES: usize = 4;
const DELIMITER: &str = "0001";
const FLUSH: &str = "0000";

/// The result of a [probe](Fetcher::probe).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probed {
    /// The ref points to the accepted commit, which is the mirror's head. No signature was verified.
    Unchanged(Fetched),
    /// The ref has moved, the mirror is not up to date, the server is down, or the source does not use HTTP.
    NeedsFetch,
    /// The request was refused or not understood, as by a server without protocol v2.
    Unanswered,
}

enum Answer {
    Listing(Vec<u8>),
    Throttled { retry_after_secs: Option<u64> },
    Down,
    Unusable,
}

/// Whether the scheme is `https`, and [`Credentials::tls_fingerprint`].
type ClientKey = (bool, u64);

/// Sources with the same TLS settings share their connections.
#[derive(Debug, Clone, Default)]
pub(crate) struct Clients(Arc<Mutex<BTreeMap<ClientKey, Client>>>);

impl Clients {
    /// Blocks while it builds a client.
    fn get(&self, url: &Url, credentials: &Credentials, timeout: Duration) -> Option<(ClientKey, Client)> {
        let key = (url.scheme() == "https", credentials.tls_fingerprint);
        let mut clients = self.0.lock();
        if let Some(known) = clients.get(&key) {
            return Some((key, known.clone()));
        }
        // Rotated certificates leave clients behind.
        if clients.len() > limits::SOURCES_MAX {
            clients.clear();
        }
        let builder = hub_http::builder(url, credentials.tls.clone(), Proxy::UnlessPlainHttp, timeout);
        let client = builder.pool_max_idle_per_host(limits::PROBE_IDLE_CONNECTIONS_MAX).build().ok()?;
        clients.insert(key, client.clone());
        Some((key, client))
    }
}

impl Fetcher {
    /// Fails only where a fetch would do harm: if the server limits requests, or does not answer in time.
    pub async fn probe(&self, source: &Source) -> Result<Probed, FetchError> {
        let location = Location::parse(&source.url)?;
        let Location::Http { url, .. } = &location else { return Ok(Probed::NeedsFetch) };
        let names = match Reference::parse(url, &source.reference)? {
            Reference::Commit(id) => return Ok(compare(source, id).await),
            Reference::Names(names) => names,
        };
        self.rate_limits().check_git(url)?;
        let Some((key, request)) = self.upload_pack(source, &location).await else { return Ok(Probed::Unanswered) };
        match send(request.body(ls_refs(&names))).await {
            Ok(Answer::Listing(body)) => match first_listed(&body, &names) {
                Some(id) => Ok(compare(source, id).await),
                None => Ok(Probed::Unanswered),
            },
            Ok(Answer::Throttled { retry_after_secs }) => Err(self.rate_limits().pause_git(url, retry_after_secs)),
            Ok(Answer::Unusable) => Ok(Probed::Unanswered),
            Err(error) if error.is_timeout() => {
                // Its connection may be dead.
                self.probe_clients().0.lock().remove(&key);
                let reason = format!("no answer within {} s", self.probe_timeout().as_secs());
                Err(FetchError::Unreachable { url: url.clone(), reason })
            }
            Ok(Answer::Down) | Err(_) => Ok(Probed::NeedsFetch),
        }
    }

    /// A request without its body; `None` if the credentials are not usable.
    async fn upload_pack(&self, source: &Source, location: &Location) -> Option<(ClientKey, RequestBuilder)> {
        let url = Url::parse(&format!("{}/git-upload-pack", location.url().trim_end_matches('/'))).ok()?;
        let (clients, timeout) = (self.probe_clients().clone(), self.probe_timeout());
        let (folder, server): (Option<PathBuf>, Url) = (source.credentials.clone(), url.clone());
        let loading = spawn_blocking(move || {
            let credentials = folder.as_deref().map(Credentials::load).transpose().ok()?.unwrap_or_default();
            Some((clients.get(&server, &credentials, timeout)?, credentials))
        });
        let ((key, client), mut credentials) = loading.await.ok()??;
        if credentials.has_app
            && let Some((app, repository)) = github_app(source, location).await.ok()?
        {
            let token = self.app_tokens().get(&app, &repository, Permission::ReadContents).await.ok()?;
            credentials.use_app_token(&token.secret);
        }
        let mut request = client
            .post(url)
            .header("git-protocol", "version=2")
            .header(CONTENT_TYPE, "application/x-git-upload-pack-request")
            .header(ACCEPT, "application/x-git-upload-pack-result")
            // Some hosts serve Git only to a client of this name.
            .header(USER_AGENT, concat!("git/drover-hub-", env!("CARGO_PKG_VERSION")));
        if let Some(login) = &credentials.login {
            request = request.header(AUTHORIZATION, secret_header(&login.header())?);
        }
        Some((key, request))
    }
}

async fn send(request: RequestBuilder) -> reqwest::Result<Answer> {
    let mut response = request.send().await?;
    let status = response.status().as_u16();
    let retry_after_secs = rate_limit_secs(response.headers(), SystemTime::now());
    let is_limited = Response { status, retry_after_secs, body: String::new() }.is_rate_limited();
    Ok(match status {
        200..=299 => read_body(&mut response, limits::PROBE_BYTES_MAX).await?.map_or(Answer::Unusable, Answer::Listing),
        _ if is_limited => Answer::Throttled { retry_after_secs },
        503 if retry_after_secs.is_some() => Answer::Throttled { retry_after_secs },
        502..=504 => Answer::Down,
        _ => Answer::Unusable,
    })
}

fn ls_refs(names: &[String]) -> String {
    let line = |text: &str| format!("{:04x}{text}\n", LENGTH_BYTES + text.len() + 1);
    let prefixes: String = names.iter().map(|name| line(&format!("ref-prefix {name}"))).collect();
    [&line("command=ls-refs"), DELIMITER, &prefixes, FLUSH].concat()
}

/// The object of the first of `names` that a complete listing has.
fn first_listed(listing: &[u8], names: &[String]) -> Option<ObjectId> {
    let (mut rest, mut refs) = (str::from_utf8(listing).ok()?, BTreeMap::new());
    while !rest.starts_with(FLUSH) {
        let length = usize::from_str_radix(rest.get(..LENGTH_BYTES)?, 16).ok()?;
        let mut words = rest.get(LENGTH_BYTES..length)?.trim_end_matches('\n').split(' ');
        let (id, name) = (words.next()?, words.next()?);
        refs.insert(name, id);
        rest = rest.get(length..)?;
    }
    ObjectId::from_hex(names.iter().find_map(|name| refs.get(name.as_str()))?.as_bytes()).ok()
}

async fn compare(source: &Source, listed: ObjectId) -> Probed {
    let dir = source.dir.clone();
    let mirrored = spawn_blocking(move || mirrored_commit(&dir, listed)).await.ok().flatten();
    match mirrored.filter(|commit| source.accepted.as_ref() == Some(commit)) {
        Some(commit) => Probed::Unchanged(Fetched { commit, unchanged: true }),
        None => Probed::NeedsFetch,
    }
}

/// The mirror's commit, if its head is the commit or tag `listed`.
fn mirrored_commit(dir: &Path, listed: ObjectId) -> Option<String> {
    let repository = mirror::open(dir).ok().filter(|_| !mirror::is_suspect(dir))?;
    let commit = mirror::head_commit(&repository).filter(|_| mirror::head_object(&repository) == Some(listed))?;
    Some(commit.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_listing_counts_and_a_branch_precedes_a_tag() {
        let names = ["refs/heads/v1".to_owned(), "refs/tags/v1".to_owned()];
        let line = |digit: &str, name: &str| format!("{:04x}{} {name}\n", 46 + name.len(), digit.repeat(40));
        let found = |listing: &str| first_listed(listing.as_bytes(), &names).map(|id| id.to_string());
        let (tag, other) = (line("1", "refs/tags/v1"), line("2", "refs/heads/v1.1"));
        assert_eq!(found(&format!("{other}{tag}0000")), Some("1".repeat(40)));
        assert_eq!(found(&format!("{tag}{}0000", line("3", "refs/heads/v1"))), Some("3".repeat(40)));
        for unusable in [&tag, &format!("{other}0000"), "", "0000", "0002", "0004", "ffffé", "<html>"] {
            assert_eq!(found(unusable), None, "{unusable}");
        }
    }
}

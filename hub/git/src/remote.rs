//! Talks to a remote repository: authenticates, resolves refs, fetches and classifies errors.

use std::any::Any;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gix::ObjectId;
use gix::credentials::helper::{Action, NextAction};
use gix::credentials::protocol::{Context, Outcome};
use gix::progress::Discard;
use gix::protocol::handshake::Ref;
use gix::protocol::transport::Protocol;
use gix::protocol::transport::client::blocking_io::http::options::FollowRedirects;
use gix::protocol::transport::client::blocking_io::{Transport, connect, http};
use gix::remote::fetch::{Prepare, RefMap, Shallow, Tags};
use gix::remote::{Connection, Direction, ref_map};
use gix::sec::identity::Credentials::UsernamePassword;
use hub_credentials::{Credentials, TOKEN_USER};
use hub_desired::source::credentials::Login;
use hub_http::{Tls, secret_header};
use reqwest::blocking::ClientBuilder;
use reqwest::header::{AUTHORIZATION, LOCATION};
use reqwest::redirect::Policy;

use crate::error::{FetchError, causes, explain};
use crate::source::{Location, Reference};
use crate::ssh::Ssh;
use crate::transport::FilteredTransport;
use crate::{limits, rate_limit};

/// Number of existing branches listed when a ref is missing.
const HINTS_MAX: usize = 5;
/// Path and query of the smart HTTP ref advertisement.
const REFS: &str = "/info/refs";
const SERVICE: &str = "service=git-upload-pack";

pub(crate) struct Remote<'a> {
    pub(crate) location: &'a Location,
    credentials: Option<&'a Credentials>,
    ssh: Option<Ssh>,
}

/// A source's ref, resolved on the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    /// The full ref name or object id to fetch.
    pub(crate) spec: String,
    /// The commit or tag object. The tag matters because only one of two tags on a commit may be signed.
    pub(crate) id: ObjectId,
}

type Connected<'a, 'repo> = Connection<'a, 'static, 'repo, FilteredTransport>;
/// A connection that has listed a ref and can go on to fetch it.
pub(crate) type Prepared<'repo> = Prepare<'static, 'repo, FilteredTransport>;

impl<'a> Remote<'a> {
    pub(crate) fn new(location: &'a Location, credentials: Option<&'a Credentials>) -> Result<Self, FetchError> {
        let ssh = match location {
            Location::Ssh { url } => Some(Ssh::new(url, credentials)?),
            Location::Local(_) | Location::Http { .. } => None,
        };
        Ok(Self { location, credentials, ssh })
    }

    /// Git configuration for the receiving repository, as `key=value`.
    pub(crate) fn settings(&self) -> Vec<String> {
        let mut settings = vec![format!("gitoxide.objects.allocLimit={}", limits::FETCH_OBJECT_BYTES_MAX)];
        if let Some(ssh) = &self.ssh {
            settings.extend([format!("core.sshCommand={}", ssh.command()), "ssh.variant=ssh".to_owned()]);
        }
        settings
    }

    /// Resolves the ref on the server.
    pub(crate) fn resolve(
        &self,
        repository: &gix::Repository,
        reference: &Reference,
        requested: &str,
    ) -> Result<Target, FetchError> {
        Ok(self.resolve_for_fetch(repository, reference, requested, "refs/drover/seen/0")?.0)
    }

    /// Like [`Self::resolve`]. Also returns the connection if it would fetch exactly the target into `local`, which saves a
    /// second login and listing.
    pub(crate) fn resolve_for_fetch<'repo>(
        &self,
        repository: &'repo gix::Repository,
        reference: &Reference,
        requested: &str,
        local: &str,
    ) -> Result<(Target, Option<Prepared<'repo>>), FetchError> {
        let names = match reference {
            Reference::Commit(id) => return Ok((Target { spec: id.to_string(), id: *id }, None)),
            Reference::Names(names) => names,
        };
        let spec = |(n, name): (usize, &String)| match n {
            0 => format!("+{name}:{local}"),
            _ => format!("+{name}:refs/drover/seen/{n}"),
        };
        let prepared = self.prepare(repository, &names.iter().enumerate().map(spec).collect::<Vec<_>>())?;
        let mappings = &prepared.ref_map().mappings;
        let target = names.iter().find_map(|name| {
            let found = mappings.iter().find(|m| m.remote.as_name().is_some_and(|n| n == name.as_str()))?;
            Some(Target { spec: name.clone(), id: found.remote.as_id()?.to_owned() })
        });
        let Some(target) = target else {
            drop(prepared);
            return Err(self.missing(repository, requested));
        };
        let is_exact = mappings.len() == 1 && names.first() == Some(&target.spec);
        Ok((target, is_exact.then_some(prepared)))
    }

    /// Looks up a full ref name. For a symbolic ref, the result names the ref that it points to.
    pub(crate) fn lookup(&self, repository: &gix::Repository, name: &str) -> Result<Option<Target>, FetchError> {
        let specs = [format!("+{name}:refs/drover/seen/0")];
        let refs = self.list(repository, &specs, true).map_err(|error| self.classify_error(&error))?;
        let Some(found) = refs.remote_refs.iter().find(|found| found.unpack().0 == name) else { return Ok(None) };
        let spec = match found {
            Ref::Symbolic { target, .. } => target.to_string(),
            _ => name.to_owned(),
        };
        Ok(found.unpack().1.map(|id| Target { spec, id: id.to_owned() }))
    }

    /// A transport for `git-receive-pack`, which has no protocol v2 and always needs the login.
    pub(crate) fn push_transport(&self, repository: &gix::Repository) -> Result<Box<dyn Transport + Send>, FetchError> {
        let open = || -> gix::Result<Box<dyn Transport + Send>> {
            let (url, _) = self.remote(repository, &[])?.sanitized_url_and_version(Direction::Fetch)?;
            let ssh = repository.ssh_connect_options()?;
            let mut transport = connect::connect(url, connect::Options { version: Protocol::V1, ssh, trace: false })?;
            let login = self.credentials.and_then(|credentials| credentials.login.clone());
            let (backend, follow_redirects) = (Some(self.backend(login)), FollowRedirects::None);
            transport.configure(&http::Options { backend, follow_redirects, ..http::Options::default() })?;
            Ok(transport)
        };
        open().map_err(|error| self.classify_error(&error))
    }

    /// Builds the error for a ref that was not found.
    fn missing(&self, repository: &gix::Repository, requested: &str) -> FetchError {
        let url = self.location.url();
        let all = ["+refs/heads/*:refs/drover/seen/*".to_owned()];
        let refs = match self.list(repository, &all, false) {
            Ok(refs) => refs,
            Err(error) => return self.classify_error(&error),
        };
        let names = refs.remote_refs.iter().map(|r| r.unpack());
        let mut heads = names.filter(|(_, id, _)| id.is_some()).map(|(name, ..)| name.to_string()).peekable();
        if heads.peek().is_none() {
            return FetchError::Empty { url };
        }
        let found =
            heads.filter_map(|name| Some(name.strip_prefix("refs/heads/")?.to_owned())).take(HINTS_MAX).collect();
        FetchError::MissingRef { url, reference: requested.to_owned(), found }
    }

    fn list(&self, repository: &gix::Repository, specs: &[String], only_these: bool) -> gix::Result<RefMap> {
        let remote = self.remote(repository, specs)?;
        let options = ref_map::Options { prefix_from_spec_as_filter_on_remote: only_these, ..Default::default() };
        Ok(self.connect(&remote)?.ref_map(Discard, options)?.0)
    }

    /// Fetches `target` into the ref `local`.
    pub(crate) fn receive(
        &self,
        repository: &gix::Repository,
        target: &Target,
        local: &str,
        shallow: Shallow,
    ) -> Result<(), FetchError> {
        self.receive_prepared(self.prepare(repository, &[format!("+{}:{local}", target.spec)])?, shallow)
    }

    pub(crate) fn receive_prepared(&self, prepared: Prepared<'_>, shallow: Shallow) -> Result<(), FetchError> {
        let received = prepared.with_shallow(shallow).receive(Discard, &gix::interrupt::IS_INTERRUPTED);
        received.map(drop).map_err(|error| self.classify_error(&error))
    }

    fn prepare<'repo>(
        &self,
        repository: &'repo gix::Repository,
        specs: &[String],
    ) -> Result<Prepared<'repo>, FetchError> {
        let remote = self.remote(repository, specs).map_err(|error| self.classify_error(&error))?;
        let connection = self.connect(&remote).map_err(|error| self.classify_error(&error))?;
        connection.prepare_fetch(Discard, ref_map::Options::default()).map_err(|error| self.classify_error(&error))
    }

    fn remote<'repo>(&self, repository: &'repo gix::Repository, specs: &[String]) -> gix::Result<gix::Remote<'repo>> {
        let remote = repository.remote_at_without_url_rewrite(self.location.url().as_str())?;
        remote.with_fetch_tags(Tags::None).with_refspecs(specs.iter().map(String::as_str), Direction::Fetch)
    }

    fn connect<'r, 'repo>(&self, remote: &'r gix::Remote<'repo>) -> gix::Result<Connected<'r, 'repo>> {
        let mut connection = remote.to_connection_with_transport(FilteredTransport::connect(remote)?);
        let mut login = self.credentials.and_then(|credentials| credentials.login.clone());
        if let Location::Http { loopback, .. } = self.location {
            // gix answers an authentication challenge only with basic auth, and never over plain HTTP. Bearer tokens
            // and loopback logins are therefore sent as a header.
            let header = login.take_if(|login| *loopback || matches!(login, Login::Bearer(_)));
            let options = http::Options {
                backend: Some(self.backend(header)),
                // Credentials must reach only the configured server.
                follow_redirects: FollowRedirects::None,
                ..http::Options::default()
            };
            connection = connection.with_transport_options(Box::new(options));
        }
        Ok(connection.with_credentials(move |action| Ok(supply_credentials(action, login.as_ref()))))
    }

    /// Configures TLS and the authorization header for the HTTP backend.
    fn backend(&self, header: Option<Login>) -> Arc<Mutex<dyn Any + Send + Sync>> {
        let mut backend =
            http::reqwest::Options { configure_client: Some(Box::new(self.client())), configure_request: None };
        if let Some(login) = header {
            backend.configure_request = Some(Box::new(move |request| {
                if let Some(value) = secret_header(&login.header()) {
                    request.headers_mut().insert(AUTHORIZATION, value);
                }
                Ok(())
            }));
        }
        Arc::new(Mutex::new(backend))
    }

    /// Configures the trusted CAs and the client certificate. gix builds its own blocking client.
    fn client(&self) -> impl FnMut(ClientBuilder) -> gix::Result<ClientBuilder> + Send + Sync + 'static {
        let Tls { authorities, identity } = self.credentials.map(|found| found.tls.clone()).unwrap_or_default();
        move |mut client| {
            if let Some(authorities) = &authorities {
                client = client.tls_certs_only(authorities.iter().cloned());
            }
            if let Some(identity) = &identity {
                client = client.identity(identity.clone());
            }
            Ok(client)
        }
    }

    /// Finds the redirect target of a server that did not answer like a Git server. gix does not report it.
    fn redirect_target(&self) -> Option<String> {
        let Location::Http { url, .. } = self.location else { return None };
        let client = self.client()(ClientBuilder::new()).ok()?.redirect(Policy::none());
        let requested = format!("{}{REFS}?{SERVICE}", url.trim_end_matches('/'));
        let mut request = client.build().ok()?.get(&requested);
        if let Some(login) = self.credentials.and_then(|credentials| credentials.login.as_ref()) {
            request = request.header(AUTHORIZATION, secret_header(&login.header())?);
        }
        let response = request.send().ok()?;
        let to = response.headers().get(LOCATION).filter(|_| response.status().is_redirection())?;
        // The location may be relative.
        let mut to = response.url().join(to.to_str().ok()?).ok()?;
        let is_stripped = to.set_username("").and_then(|()| to.set_password(None)).is_ok();
        // The query may contain credentials too.
        to.set_query(None);
        let to: String = to.as_str().chars().take(limits::URL_BYTES_MAX).collect();
        is_stripped.then(|| to.strip_suffix(REFS).unwrap_or(&to).to_owned())
    }

    /// Maps a gix error to an error that tells the operator what to fix.
    pub(crate) fn classify_error(&self, error: &gix::Error) -> FetchError {
        let error = self.classify_by_message(error);
        match &self.ssh {
            Some(ssh) => ssh.explain(error),
            None => error,
        }
    }

    fn classify_by_message(&self, error: &gix::Error) -> FetchError {
        let url = self.location.url();
        let reason = explain(error);
        let all = causes(error).join(": ");
        if contains_any(&all, &["hash sized 64", "extensions.objectFormat"]) {
            return FetchError::Unsupported { url, reason: crate::error::SHA256_UNSUPPORTED.into() };
        }
        if contains_any(&all, &["status 429"]) {
            // The parent sets the pause.
            return rate_limit::throttled(&url, Duration::ZERO);
        }
        if error.is_unauthenticated()
            || error.is_permission_denied()
            || contains_any(&all, &["status 401", "status 403", "No credentials"])
        {
            let reason = match self.credentials {
                Some(Credentials { uses_app: true, .. }) => {
                    " with the GitHub App's token (check that the app belongs to this server and owner)".to_owned()
                }
                Some(Credentials { login: Some(Login::Basic { user, .. }), .. }) if user == TOKEN_USER => format!(
                    " with the credentials given (username {TOKEN_USER}; on Bitbucket Cloud, set it to x-token-auth \
                     for an access token or x-bitbucket-api-token-auth for an API token)"
                ),
                Some(_) => " with the credentials given".to_owned(),
                None => String::new(),
            };
            return FetchError::AccessDenied { url, reason };
        }
        if let Location::Local(_) = self.location
            && contains_any(&all, &["valid git directory", "Could not access remote repository"])
        {
            return FetchError::NotARepository { url, reason: String::new() };
        }
        if contains_any(&all, &["invalid peer certificate", "UnknownIssuer"]) {
            let reason = format!(
                "its TLS certificate is not trusted ({reason}): add the issuing CA to ca.pem in the source's \
                     credentials"
            );
            return FetchError::Untrusted { url, reason };
        }
        if contains_any(&all, &["CertificateRequired", "CertificateUnknown", "status 400"]) {
            let reason = format!(
                " ({reason}): if it requires a client certificate, add client.pem and client.key to the \
                     source's credentials; otherwise"
            );
            return FetchError::AccessDenied { url, reason };
        }
        if error.is_resource_exhausted() {
            return FetchError::TooMuchMemory { url, max: limits::FETCH_OBJECT_BYTES_MAX as u64 };
        }
        if contains_any(&all, &["'smart' protocol"])
            && let Some(to) = self.redirect_target()
        {
            return FetchError::Redirected { url, to };
        }
        if contains_any(&all, &["status 404", "'smart' protocol"]) {
            return FetchError::NotARepository { url, reason: format!(" ({reason})") };
        }
        if contains_any(&all, &["error sending request", "status 5"]) {
            return FetchError::Unreachable { url, reason };
        }
        FetchError::Failed { url, reason }
    }
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

/// Answers an authentication challenge. Git's store and erase actions are ignored.
fn supply_credentials(action: Action, login: Option<&Login>) -> Option<Outcome> {
    let Action::Get(context) = action else { return None };
    let Some(Login::Basic { user, password }) = login else { return None };
    let credentials =
        UsernamePassword { username: user.clone(), password: password.to_string(), oauth_refresh_token: None };
    Some(Outcome { credentials, next: NextAction::from(Context { url: context.url, ..Context::default() }) })
}

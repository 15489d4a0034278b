//! Client for the hub's operator APIs. Authenticates with a certificate or token, and fails over between replicas.

mod ca;
mod credential;
mod discovery;
mod failures;
mod id_token;
mod incident;
mod pages;
mod snapshots;

use std::collections::BTreeSet;
use std::error::Error as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto_dial::{Dialer, Identity, Proxy, Tls, Trust};
use proto_model::limits;
use proto_model::token::WEBSOCKET_SCHEME;
use proto_wire::LEADERLESS;
use proto_wire::access::GetCallerRequest;
use proto_wire::access::access_service_client::AccessServiceClient;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{BackupPart, BackupRequest, ConfirmBackupRequest, ExecuteRequest, ExecuteResponse};
use proto_wire::status::ListReplicasRequest;
use proto_wire::status::status_service_client::StatusServiceClient;
use tonic::codec::Streaming;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response};

use crate::context::{Context, ID_TOKEN_ENV_VAR, TOKEN_ENV_VAR};
use crate::error::{Error, plain_cause};
use crate::output;

use credential::{BearerHeader, Validity};
use discovery::Discovered;
use failures::Failures;
use id_token::IdToken;
pub use pages::Page;
pub use snapshots::Snapshots;

/// A connection that authenticates its requests.
pub type Transport = InterceptedService<Channel, BearerHeader>;

/// Applies to each step: DNS, TCP, proxy and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Keep this in sync with the help of `--request-timeout`.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(20);
/// How long a command waits for the list of replicas, after its own response has arrived.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to keep retrying the addresses before a command fails.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Passes over the addresses if one is a `wss://` address, whose load balancer may pick another replica each time.
const BALANCED_PASSES_MIN: u32 = 3;
/// Delay between two passes over the addresses. It starts short, because a leader transfer is, and then doubles.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(250);
/// HTTP/2 keep-alive interval and timeout, which detect a dead watch.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// The global flags that say how to reach the hub.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The context file; `None` for the default one.
    pub context: Option<PathBuf>,
    /// `None` for [`REQUEST_TIMEOUT_DEFAULT`].
    pub request_timeout: Option<Duration>,
}

impl Settings {
    pub fn client(&self) -> Result<Client> {
        let request_timeout = self.request_timeout.unwrap_or(REQUEST_TIMEOUT_DEFAULT);
        let mut context = Context::load(self.context.as_deref())?;
        let [api_token, id_token] = [TOKEN_ENV_VAR, ID_TOKEN_ENV_VAR].map(|name| {
            let value = std::env::var_os(name).filter(|token| !token.is_empty());
            value.map(|token| token.to_string_lossy().trim().to_owned())
        });
        anyhow::ensure!(
            api_token.is_none() || id_token.is_none(),
            "both ${TOKEN_ENV_VAR} and ${ID_TOKEN_ENV_VAR} are set\nunset one of them"
        );
        if api_token.is_some() || id_token.is_some() {
            context = context.with_token(api_token.unwrap_or_default());
        }
        Ok(Client { request_timeout, id_token: id_token.map(IdToken::new), ..Client::new(context) })
    }
}

pub struct Client {
    context: Context,
    /// With one, the context's token is its session, or empty.
    id_token: Option<IdToken>,
    discovered: Discovered,
    /// Whether the connected replica has been asked for the addresses of the others.
    has_discovered: bool,
    has_warned_of_expiry: bool,
    has_followed_ca: bool,
    request_timeout: Duration,
    connection: Option<(String, Channel)>,
    /// The highest applied index seen so far. With it, another replica never returns an older fleet status.
    seen_index: u64,
}

impl Client {
    /// Does not connect until the first request.
    #[must_use]
    pub fn new(context: Context) -> Self {
        Self {
            discovered: Discovered::load(&context),
            id_token: None,
            has_discovered: false,
            has_warned_of_expiry: false,
            has_followed_ca: false,
            request_timeout: REQUEST_TIMEOUT_DEFAULT,
            context,
            connection: None,
            seen_index: 0,
        }
    }

    #[must_use]
    pub fn with_request_timeout(self, request_timeout: Duration) -> Self {
        Self { request_timeout, ..self }
    }

    /// Executes a command. Retries reuse the request id, so the command takes effect at most once.
    pub async fn execute(&mut self, command: Command, reason: &str) -> Result<ExecuteResponse, Error> {
        let request_id = request_id();
        let response = self
            .call_any_replica(|channel| {
                let request = ExecuteRequest {
                    request_id: request_id.clone(),
                    reason: reason.to_owned(),
                    command: Some(command.clone()),
                };
                async move { ControlClient::new(channel).execute(request).await }
            })
            .await?;
        self.seen_index = self.seen_index.max(response.applied_index);
        Ok(response)
    }

    /// Streams a backup archive. It counts as the last backup after [`Self::confirm_backup`].
    pub async fn backup(&mut self, reason: &str) -> Result<Streaming<BackupPart>, Error> {
        let request_id = request_id();
        self.call_any_replica(|channel| {
            let request =
                BackupRequest { request_id: request_id.clone(), reason: reason.to_owned(), will_confirm: true };
            async move { ControlClient::new(channel).backup(request).await }
        })
        .await
    }

    /// A hub that lacks the call has recorded the backup when it sent it.
    pub async fn confirm_backup(&mut self) -> Result<(), Error> {
        let call = |channel| async move { ControlClient::new(channel).confirm_backup(ConfirmBackupRequest {}).await };
        match self.call_any_replica(call).await {
            Ok(_) | Err(Error::Unsupported) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Calls `StatusService`. `request` may run more than once, on different replicas. A hub that is too old for the
    /// call gives [`Error::Unsupported`].
    pub async fn status_call<T>(
        &mut self,
        request: impl AsyncFn(StatusServiceClient<Transport>) -> tonic::Result<Response<T>>,
    ) -> Result<T, Error> {
        self.call_any_replica(|channel| request(status_service(channel))).await
    }

    /// Like [`Self::status_call`], for `AccessService`.
    pub async fn access_call<T>(
        &mut self,
        request: impl AsyncFn(AccessServiceClient<Transport>) -> tonic::Result<Response<T>>,
    ) -> Result<T, Error> {
        self.call_any_replica(|channel| request(AccessServiceClient::new(channel))).await
    }

    #[must_use]
    pub fn context(&self) -> &Context {
        &self.context
    }

    async fn call_any_replica<T, F, A>(&mut self, request: F) -> Result<T, Error>
    where
        F: Fn(Transport) -> A,
        A: Future<Output = Result<Response<T>, tonic::Status>>,
    {
        if self.id_token.is_none() {
            return self.try_replicas(&request).await;
        }
        if !self.needs_session() {
            match self.try_replicas(&request).await {
                // A command can outlast its session. Only the hub's clock decides when that ends.
                Err(Error::Unauthenticated(_)) => self.context.token.clear(),
                result => return result.map_err(id_token::for_job),
            }
        }
        Box::pin(self.start_session()).await.map_err(id_token::for_job)?;
        self.try_replicas(&request).await.map_err(id_token::for_job)
    }

    /// Asks one replica after another until one responds or `RETRY_TIMEOUT` passes. A response from a replica without a
    /// leader may be stale, so it is used only if no other replica responds.
    async fn try_replicas<T, F, A>(&mut self, request: &F) -> Result<T, Error>
    where
        F: Fn(Transport) -> A,
        A: Future<Output = Result<Response<T>, tonic::Status>>,
    {
        self.check_expiry(Validity::of_certificate(&self.context))?;
        let (started, header) = (Instant::now(), BearerHeader::new(&self.context)?);
        let mut delay = RETRY_DELAY_MIN;
        let is_balanced = self.addresses().iter().any(|address| address.starts_with(WEBSOCKET_SCHEME));
        let mut passes = 0;
        loop {
            let mut failures = Failures::default();
            let mut stale = None;
            let mut untried = self.addresses();
            while let Some((address, channel)) = Box::pin(self.connect(&mut untried, &mut failures.reasons)).await {
                let channel = Transport::new(channel, header.clone());
                let response = request(channel.clone());
                let Ok(response) = tokio::time::timeout(self.request_timeout, response).await else {
                    self.connection = None;
                    failures.slow.push((address, channel));
                    continue;
                };
                match response {
                    Ok(response) if response.metadata().contains_key(LEADERLESS) => {
                        self.connection = None;
                        stale.get_or_insert((address, response));
                    }
                    // Discovery needs the session.
                    Ok(response) if self.needs_session() => return Ok(response.into_inner()),
                    Ok(response) => {
                        Box::pin(self.discover(channel.clone())).await;
                        if let Some(current) = proto_wire::current_ca(response.metadata()) {
                            Box::pin(self.follow_ca(channel, current)).await;
                        }
                        return Ok(response.into_inner());
                    }
                    Err(status) if can_retry(&status) => {
                        self.connection = None;
                        failures.reasons.push(format!("{address}: {}", error_chain(&status)));
                        if status.code() == Code::Unavailable && status.source().is_none() {
                            failures.unavailable.push((address, channel));
                        }
                    }
                    Err(status) => return Err(Error::from_status(&status)),
                }
            }
            if let Some((address, response)) = stale {
                output::write_stderr(&format!(
                    "warning: hub replica {address} has no leader, so this output may be out of date"
                ));
                return Ok(response.into_inner());
            }
            passes += 1;
            let may_reach_another = is_balanced && passes < BALANCED_PASSES_MIN && failures.unavailable.is_empty();
            if !failures.slow.is_empty() || (started.elapsed() >= RETRY_TIMEOUT && !may_reach_another) {
                return Err(Box::pin(failures.into_error(&self.context, self.request_timeout)).await);
            }
            tokio::time::sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(2 * delay);
        }
    }

    /// Warns at most once.
    fn check_expiry(&mut self, validity: Option<Validity>) -> Result<(), Error> {
        let Some(validity) = validity else { return Ok(()) };
        let warning = validity.check(output::time::now_unix_millis())?;
        if let Some(warning) = warning.filter(|_| !std::mem::replace(&mut self.has_warned_of_expiry, true)) {
            output::write_stderr(&warning);
        }
        Ok(())
    }

    /// Asks for the addresses of all replicas and for a token's expiry, once per connection. A failure leaves the known
    /// addresses in place.
    async fn discover(&mut self, channel: Transport) {
        if std::mem::replace(&mut self.has_discovered, true) {
            return;
        }
        let mut access = AccessServiceClient::new(channel.clone());
        if !self.context.token.is_empty()
            && let Ok(Ok(response)) =
                tokio::time::timeout(DISCOVERY_TIMEOUT, access.get_caller(GetCallerRequest::default())).await
        {
            // The hub has accepted the token, so only the warning matters.
            let _ = self.check_expiry(response.get_ref().caller.as_ref().and_then(Validity::of_api_token));
        }
        // Any index above 0 spares the replica a round trip to the leader.
        let request = ListReplicasRequest { min_applied_index: 1, check_learners: false };
        let mut client = status_service(channel);
        if let Ok(Ok(response)) = tokio::time::timeout(DISCOVERY_TIMEOUT, client.list_replicas(request)).await
            && !response.metadata().contains_key(LEADERLESS)
        {
            self.discovered.update(&self.context, &response.get_ref().replicas);
        }
    }

    /// The addresses to try: the one that responded last, those of the context, then the discovered ones.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        let last = self.connection.iter().map(|(address, _)| address);
        let all = last.chain(&self.context.addresses).chain(self.discovered.addresses());
        let mut seen = BTreeSet::new();
        all.filter(|address| seen.insert(*address)).cloned().collect()
    }

    /// Connects to whichever of `untried` answers first. Removes that address and those that failed.
    async fn connect(&mut self, untried: &mut Vec<String>, reasons: &mut Vec<String>) -> Option<(String, Channel)> {
        if self.connection.is_none() {
            let unusable = |error| reasons.push(format!("cannot use the context's certificates: {error}"));
            let tls = self.tls().map_err(unusable).ok()?;
            let dialers = untried.iter().map(|address| dialer(address, tls.clone())).collect();
            let configure =
                |endpoint: Endpoint| endpoint.http2_keep_alive_interval(KEEP_ALIVE).keep_alive_timeout(KEEP_ALIVE);
            let race = Box::pin(proto_dial::race(dialers, configure)).await;
            for (address, error) in race.failures {
                untried.retain(|other| *other != address);
                reasons.push(error.to_string());
            }
            self.connection = race.winner;
            self.has_discovered = false;
        }
        self.connection.clone().inspect(|(address, _)| untried.retain(|other| other != address))
    }

    fn tls(&self) -> Result<Tls, rustls::Error> {
        let Context { ca, certificate, key, token, .. } = &self.context;
        let identity = (token.is_empty() && !certificate.is_empty()).then(|| Identity::from_pem(certificate, key));
        Tls::new(Trust::Roots(ca), identity.transpose()?).map(Tls::with_priority)
    }
}

fn dialer(address: &str, tls: Tls) -> Dialer {
    Dialer::new(address, tls, CONNECT_TIMEOUT).with_proxy(Proxy::from_env(), |error| {
        output::write_stderr(&format!("warning: connected to the hub without the proxy: {error}"));
    })
}

/// A page has at least one item, and a single item may exceed the default limit.
fn status_service(channel: Transport) -> StatusServiceClient<Transport> {
    StatusServiceClient::new(channel).max_decoding_message_size(limits::CONTROL_RESPONSE_BYTES_MAX)
}

/// Whether a retry may succeed. A rejected client certificate also appears as a broken connection, so it is retried and
/// reported with its cause after `RETRY_TIMEOUT`.
fn can_retry(status: &tonic::Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled)
        || (status.code() == Code::Unknown && status.source().is_some())
}

/// Formats an error and its causes without duplicates. tonic's own message is only "transport error".
fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut messages: Vec<String> = Vec::new();
    let mut next: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = next {
        let text = match error.downcast_ref::<tonic::Status>() {
            Some(status) => plain_cause(status.message()),
            None => plain_cause(&error.to_string()),
        };
        let is_duplicate = messages.iter().any(|message| message.contains(&text));
        if !is_duplicate && !text.is_empty() && text != "transport error" {
            messages.push(text);
        }
        next = error.source();
    }
    if messages.is_empty() { "connection lost".to_owned() } else { messages.join(": ") }
}

/// 128 random bits, so that no two commands share an id.
#[must_use]
pub fn request_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    pub(super) fn context(address: &str) -> Context {
        let context = serde_json::json!({"version": 1, "hub_id": "00", "addresses": [address], "ca": "", "certificate": "", "key": ""});
        serde_json::from_value(context).unwrap()
    }

    #[tokio::test]
    async fn slow_response_is_reported_as_a_timeout() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let channel = Endpoint::from_shared(format!("http://{}", silent.local_addr().unwrap())).unwrap().connect_lazy();
        let mut client = Client {
            connection: Some(("hub.invalid".into(), channel)),
            request_timeout: Duration::from_secs(1),
            ..Client::new(context("hub.invalid"))
        };
        let error = client.status_call::<()>(async |_| std::future::pending().await).await.unwrap_err();
        let message = error.to_string();
        assert!(message.starts_with("the request timed out: hub.invalid did not answer within 1s"), "{message}");
        assert!(message.contains("--request-timeout"), "{message}");
        assert_eq!(error.exit_code(), std::process::ExitCode::from(3));
    }

    #[test]
    fn connection_that_ends_early_is_described_without_a_link() {
        use std::io::Read as _;

        let provider = std::sync::Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.unwrap().with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth();
        let mut tls = rustls::ClientConnection::new(config.into(), "hub.invalid".try_into().unwrap()).unwrap();
        tls.read_tls(&mut std::io::empty()).unwrap();
        let ended = tls.reader().read(&mut [0]).unwrap_err();
        let message = error_chain(&tonic::Status::from_error(Box::new(ended)));
        assert_eq!(message, "the server closed the connection unexpectedly");
    }

    #[test]
    fn retries_only_transient_errors() {
        assert!(can_retry(&tonic::Status::unavailable("no leader")));
        assert!(can_retry(&tonic::Status::deadline_exceeded("late")));
        for status in [
            tonic::Status::not_found("no such cluster"),
            tonic::Status::permission_denied("viewer"),
            tonic::Status::failed_precondition("nothing is held"),
            tonic::Status::unknown("a reason"),
        ] {
            assert!(!can_retry(&status), "{status}");
        }
    }

    #[test]
    fn request_ids_are_unique_and_32_characters_long() {
        assert_ne!(request_id(), request_id());
        assert_eq!(request_id().len(), 32);
    }
}

//! Runs one sync stream to the hub, from Hello until it ends, and renews the client certificate over it.

use std::error::Error as StdError;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto_model::delta::{Refusal, ToHub, ToSpoke};
use proto_model::profile::Profile;
use proto_model::time::describe_clock_skew;
use proto_wire::WireError;
use proto_wire::sync::HubMessage;
use proto_wire::sync::sync_client::SyncClient;
use proto_wire::to_spoke::{FromHub, Reader};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tonic::codec::Streaming;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use crate::hub::channel::{Candidates, chain, is_expired};
use crate::hub::connection::{HubEvent, SHUTTING_DOWN};
use crate::hub::enroll;
use crate::hub::join_report::JoinReporter;
use crate::hub::outbox::{Outbox, Outgoing};
use crate::identity::hub_clock::unix_secs;
use crate::identity::roots;
use crate::identity::store::{Identity, Validity};
use crate::limits;

/// A failed attempt to establish a stream.
#[derive(Debug)]
pub(super) struct ConnectError {
    pub(super) reason: String,
    /// An early retry cannot succeed.
    pub(super) is_permanent: bool,
    /// Our certificate has expired by the hub's clock.
    pub(super) is_expired: bool,
    /// The hub answered, and refused to enroll this spoke.
    pub(super) is_rejected: bool,
}

impl ConnectError {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_permanent: false, is_expired: false, is_rejected: false }
    }

    pub(super) fn caused_by(error: &(dyn StdError + 'static), reason: String) -> Self {
        Self { is_expired: is_expired(error), ..Self::new(reason) }
    }
}

/// A reason that begins with the address that it is about.
pub(super) fn with_address(address: &str, reason: &str) -> String {
    if reason.starts_with(address) { reason.to_owned() } else { format!("{address}: {reason}") }
}

/// How an established stream ended.
#[derive(Debug)]
pub(super) enum StreamEnd {
    /// The connection was lost, or the hub or the agent closed it.
    Closed(String),
    Refused(Refusal),
    /// The hub asked for a retry instead of accepting the stream.
    Busy,
    /// The hub redirects to one of these addresses, or to any other replica if there are none.
    Redirected(Vec<String>),
    /// The certificate was renewed; the spoke reconnects to use it.
    Renewed,
}

impl StreamEnd {
    pub(super) fn reason(&self) -> String {
        match self {
            Self::Closed(reason) => reason.clone(),
            Self::Refused(refusal) => format!("the hub closed the session: {}", refusal.message()),
            Self::Busy => Self::Refused(Refusal::Retry).reason(),
            Self::Redirected(_) => "the hub redirected this spoke to another replica".into(),
            Self::Renewed => "reconnecting with the renewed certificate".into(),
        }
    }
}

/// Schedules certificate renewal requests.
#[derive(Debug)]
struct Renewal {
    at: SystemTime,
}

impl Renewal {
    /// Whether to request a certificate now. An unanswered request is repeated periodically.
    fn take_due(&mut self, now: SystemTime) -> bool {
        let is_due = now >= self.at;
        if is_due {
            self.at = now + Duration::from_secs(limits::RENEWAL_RETRY_SECS);
        }
        is_due
    }
}

pub(super) struct SyncStream<'a> {
    pub(super) identity: &'a mut Identity,
    pub(super) outbox: &'a Arc<Outbox>,
    pub(super) events: &'a mpsc::Sender<HubEvent>,
    /// Validity of the certificate that this connection uses.
    pub(super) validity: Validity,
    pub(super) address: &'a str,
    pub(super) reporter: &'a mut JoinReporter,
    pub(super) profile: watch::Receiver<Profile>,
}

impl SyncStream<'_> {
    /// Runs the stream until it ends. Ending before the hub's Welcome is an error.
    pub(super) async fn run(mut self, channel: Channel, reader: &mut Reader) -> Result<StreamEnd, ConnectError> {
        let welcome_deadline = Instant::now() + Duration::from_secs(limits::WELCOME_SECS_MAX);
        let response = tokio::select! {
            opened = open(channel, self.outbox) => opened?,
            reason = self.outbox.closed() => return Err(ConnectError::new(reason)),
            () = sleep_until(welcome_deadline) => return Err(welcome_timeout()),
        };
        let is_behind = |ca| self.identity.enrollment().is_some_and(|own| !roots::is_only(&own.roots, ca));
        let must_move = proto_wire::current_ca(response.metadata()).is_some_and(is_behind);
        let reported_skew_secs = self.compare_clocks(response.metadata());
        self.profile.mark_changed();
        let (mut messages, mut move_at) = (response.into_inner(), Instant::now());
        let mut renewal = Renewal { at: self.validity.renew_at(rand::random()) };
        let mut is_established = false;
        let (mut tick, mut receiving_at) = (Instant::now(), Instant::now());
        loop {
            let message = tokio::select! {
                reason = self.outbox.closed() => return closed(is_established, reason),
                () = sleep_until(welcome_deadline), if !is_established => return Err(welcome_timeout()),
                // Check every minute: one timer over days would not count the time that the machine is suspended.
                () = sleep_until(tick), if is_established => {
                    tick = Instant::now() + Duration::from_secs(60);
                    if self.has_clock_changed(reported_skew_secs) {
                        return Ok(StreamEnd::Closed("reconnecting to report that the clock was set".into()));
                    }
                    self.renew(&mut renewal);
                    self.identity.flush_or_warn().await;
                    self.reporter.connected();
                    continue;
                }
                () = sleep_until(move_at), if is_established && must_move => {
                    if self.move_to_new_ca().await {
                        return Ok(StreamEnd::Renewed);
                    }
                    let retry = Duration::from_secs(limits::CA_MOVE_RETRY_SECS);
                    move_at = Instant::now() + retry.mul_f64(1.0 + rand::random::<f64>());
                    continue;
                }
                Ok(()) = self.profile.changed(), if is_established => {
                    self.outbox.push(ToHub::Profile(Box::new(self.profile.borrow_and_update().clone())));
                    continue;
                }
                message = messages.message() => message,
            };
            let decoded = match message {
                Ok(Some(message)) => reader.accept(message),
                Ok(None) => return closed(is_established, "the hub closed the stream".into()),
                Err(status) if is_established => return Ok(StreamEnd::Closed(status_reason(&status))),
                Err(status) => return Err(ConnectError::caused_by(&status, status_reason(&status))),
            };
            match decoded.map_err(|error| decode_error(&error))? {
                None => self.report_receiving(&mut receiving_at),
                Some(FromHub::Move(addresses)) => return Ok(StreamEnd::Redirected(addresses)),
                Some(FromHub::Payload(message)) => {
                    if let Some(end) = self.handle_message(message, &mut is_established).await? {
                        return Ok(end);
                    }
                }
            }
        }
    }

    /// Takes the hub's time, and returns the skew. `None` if the hub does not compare clocks.
    fn compare_clocks(&self, response: &MetadataMap) -> Option<i64> {
        self.identity.clock().hear(proto_wire::clock_secs(response)?);
        let skew_secs = self.identity.clock().skew_secs(SystemTime::now());
        if let Some(skew) = describe_clock_skew(skew_secs) {
            warn!("this machine's {skew}; synchronize the clocks");
        }
        Some(skew_secs)
    }

    /// The two ends exchange their times only when a stream opens.
    fn has_clock_changed(&self, reported_skew_secs: Option<i64>) -> bool {
        let skew_secs = self.identity.clock().skew_secs(SystemTime::now());
        reported_skew_secs.is_some_and(|reported| reported.abs_diff(skew_secs) > limits::SPOKE_CLOCK_SKEW_SECS_MAX)
    }

    /// Rate-limited, because each event makes the agent take a step.
    fn report_receiving(&self, due: &mut Instant) {
        let now = Instant::now();
        if now >= *due && self.events.try_send(HubEvent::Receiving).is_ok() {
            *due = now + Duration::from_millis(limits::RECEIVING_MILLIS_MIN);
        }
    }

    async fn handle_message(
        &mut self,
        message: ToSpoke,
        is_established: &mut bool,
    ) -> Result<Option<StreamEnd>, ConnectError> {
        let refusal = match &message {
            ToSpoke::Certificate(pem) => return self.store_certificate(pem).map(Some),
            ToSpoke::Welcome { addresses, .. } => {
                self.identity.update_addresses(addresses).map_err(|error| ConnectError::new(error.to_string()))?;
                if !std::mem::replace(is_established, true) {
                    info!(address = self.address, "connected to the hub");
                }
                // The hub has accepted this connection's certificate. If that is the renewed one, drop the previous
                // one.
                if self.uses_renewed_certificate() {
                    self.identity.promote_renewed().map_err(|error| ConnectError::new(error.to_string()))?;
                }
                None
            }
            ToSpoke::Refused(Refusal::Retry) if !*is_established => Some(StreamEnd::Busy),
            ToSpoke::Refused(refusal) => Some(StreamEnd::Refused(*refusal)),
            _ => None,
        };
        if self.events.send(HubEvent::Message(message)).await.is_err() {
            return Ok(Some(StreamEnd::Closed(SHUTTING_DOWN.into())));
        }
        Ok(refusal)
    }

    /// Gets the hub's new CA and a certificate from it. After a failure the stream goes on with the old one.
    async fn move_to_new_ca(&mut self) -> bool {
        let mut hub = Candidates::new(self.address.to_owned(), []);
        let renewal = Box::pin(enroll::renew(self.identity, &mut hub));
        let renewed = tokio::time::timeout(Duration::from_secs(limits::CA_MOVE_SECS_MAX), renewal).await;
        let renewed = renewed.map_or_else(|_| Err("timed out".into()), |one| one.map_err(|error| error.to_string()));
        match &renewed {
            Ok(()) => info!("moved to the hub's new CA"),
            Err(reason) => warn!("cannot move to the hub's new CA; will retry: {reason}"),
        }
        renewed.is_ok()
    }

    fn uses_renewed_certificate(&self) -> bool {
        let next = self.identity.enrollment().and_then(|enrollment| enrollment.next.as_deref());
        next.and_then(Validity::of) == Some(self.validity)
    }

    fn renew(&self, renewal: &mut Renewal) {
        let clock = self.identity.clock();
        if clock.may_renew() && renewal.take_due(clock.now()) {
            match self.identity.signing_request() {
                Ok(request) => self.outbox.push(ToHub::Renew(request.into())),
                Err(error) => {
                    tracing::error!(%error, "cannot create a certificate signing request")
                }
            }
        }
    }

    fn store_certificate(&mut self, pem: &[u8]) -> Result<StreamEnd, ConnectError> {
        let chain = String::from_utf8(pem.to_vec()).unwrap_or_default();
        let validity = Validity::of(&chain).filter(|one| !one.has_expired(self.identity.clock().now()));
        if validity.is_none() || !self.identity.owns(&chain) {
            return Err(ConnectError::new(
                "the hub sent a certificate that is invalid, expired or not for this spoke's key",
            ));
        }
        self.identity.save_renewed(chain).map_err(|error| ConnectError::new(error.to_string()))?;
        self.identity.clock().record_renewal();
        info!("renewed the client certificate");
        Ok(StreamEnd::Renewed)
    }
}

async fn open(channel: Channel, outbox: &Arc<Outbox>) -> Result<Response<Streaming<HubMessage>>, ConnectError> {
    let mut client = SyncClient::new(channel).max_decoding_message_size(limits::SYNC_MESSAGE_BYTES_MAX);
    let mut request = Request::new(Outgoing(Arc::clone(outbox)));
    request.metadata_mut().insert(proto_wire::CLOCK, unix_secs(SystemTime::now()).into());
    let opened = client.connect(request).await;
    opened.map_err(|status| ConnectError::caused_by(&status, status_reason(&status)))
}

fn closed(is_established: bool, reason: String) -> Result<StreamEnd, ConnectError> {
    if is_established { Ok(StreamEnd::Closed(reason)) } else { Err(ConnectError::new(reason)) }
}

fn welcome_timeout() -> ConnectError {
    ConnectError::new("timed out waiting for the hub to accept the stream")
}

fn decode_error(error: &WireError) -> ConnectError {
    ConnectError::new(format!("cannot decode a message from the hub: {error}"))
}

fn status_reason(status: &Status) -> String {
    let cause = StdError::source(status).map(chain);
    match cause {
        Some(cause) if status.message().is_empty() => cause,
        Some(cause) if !status.message().contains(&cause) => {
            format!("{}: {cause}", status.message())
        }
        _ => format!("{} ({:?})", status.message(), status.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_request_is_repeated_after_a_delay() {
        let second = |n| SystemTime::UNIX_EPOCH + Duration::from_secs(n);
        let mut renewal = Renewal { at: second(1000) };
        assert!(!renewal.take_due(second(999)));
        assert!(renewal.take_due(second(1001)));
        assert!(!renewal.take_due(second(1000 + limits::RENEWAL_RETRY_SECS)));
        assert!(renewal.take_due(second(1001 + limits::RENEWAL_RETRY_SECS)));
    }
}

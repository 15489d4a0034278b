//! The task that keeps the spoke connected: it joins the hub, renews an expired certificate, runs a stream, and
//! reconnects with backoff when the stream ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto_dial::Tls;
use proto_model::delta::Refusal;
use proto_model::profile::Profile;
use proto_model::token::JoinToken;
use proto_wire::to_spoke::Reader;
use tokio::sync::{mpsc, watch};
use tonic::Code;
use tonic::transport::Channel;
use tracing::{debug, info, warn};

use crate::backoff::Backoff;
use crate::hub::addresses::Addresses;
use crate::hub::channel::Candidates;
use crate::hub::connection::{HubEvent, SHUTTING_DOWN};
use crate::hub::enroll::{self, EnrollError};
use crate::hub::join_report::JoinReporter;
use crate::hub::outbox::Outbox;
use crate::hub::probe::Route;
use crate::hub::stream::{ConnectError, StreamEnd, SyncStream, with_address};
use crate::hub::tls;
use crate::identity::roots;
use crate::identity::store::{Enrollment, Identity, Validity};

impl From<EnrollError> for ConnectError {
    fn from(error: EnrollError) -> Self {
        let is_permanent = match &error {
            EnrollError::Refused(status) => !matches!(
                status.code(),
                Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Unknown
            ),
            EnrollError::Connect(_) | EnrollError::TimedOut => false,
            _ => true,
        };
        Self { is_permanent, is_rejected: matches!(error, EnrollError::Refused(_)), ..Self::new(error.to_string()) }
    }
}

pub(crate) struct Reconnector {
    identity: Identity,
    token: Option<JoinToken>,
    events: mpsc::Sender<HubEvent>,
    /// Becomes true once the agent has loaded its ledger and can send Hello.
    ready: watch::Receiver<bool>,
    addresses: Addresses,
    backoff: Backoff,
    reporter: JoinReporter,
    /// The hub considers the certificate expired, whatever the local clock says.
    must_renew: bool,
    /// The hub rejects our identity. Joining with a newer token may help.
    must_join: bool,
    /// The last attempt with the renewed certificate failed, so the next one uses the previous certificate.
    renewed_cert_failed: bool,
    has_warned_of_ca: bool,
    /// The last failure of each address in this outage.
    causes: BTreeMap<String, String>,
    /// The TLS configuration and the chain that it presents. Cached because it holds the TLS session tickets.
    tls: Option<(String, Tls)>,
    channel: watch::Sender<Option<Channel>>,
    profile: watch::Sender<Profile>,
    /// Shared by all streams, because it holds the start of an interrupted part.
    reader: Reader,
    /// Replaces the usual ping interval.
    keepalive: Option<Duration>,
}

impl Reconnector {
    pub(crate) fn new(
        identity: Identity,
        token: Option<JoinToken>,
        events: mpsc::Sender<HubEvent>,
        ready: watch::Receiver<bool>,
        reporter: JoinReporter,
    ) -> Self {
        let known = identity.enrollment().map(|enrollment| enrollment.addresses.clone());
        let known = known.or_else(|| token.as_ref().map(|token| token.addresses.clone()));
        Self {
            addresses: Addresses::new(&known.unwrap_or_default(), rand::random()),
            identity,
            token,
            events,
            ready,
            backoff: Backoff::default(),
            reporter,
            must_renew: false,
            must_join: false,
            renewed_cert_failed: false,
            has_warned_of_ca: false,
            causes: BTreeMap::new(),
            tls: None,
            channel: watch::Sender::default(),
            profile: watch::Sender::default(),
            reader: Reader::default(),
            keepalive: None,
        }
    }

    /// Shortens the interval by up to 5%, so that a fleet is not pinged all at once.
    pub(crate) fn with_keepalive(self, longest_secs: Option<u64>) -> Self {
        let keepalive = longest_secs.map(|secs| Duration::from_secs(secs - rand::random_range(0..=secs / 20)));
        Self { keepalive, ..self }
    }

    /// The connection of the current stream, for other calls that need the client certificate.
    pub(crate) fn channel(&self) -> watch::Receiver<Option<Channel>> {
        self.channel.subscribe()
    }

    /// Takes the cluster's profile, which is sent on each stream and after each change.
    pub(crate) fn profile(&self) -> watch::Sender<Profile> {
        self.profile.clone()
    }

    /// Runs until the event loop has stopped.
    pub(crate) async fn run(mut self) {
        while !self.events.is_closed() {
            let mut hub = self.candidates();
            let result = self.attempt(&mut hub).await;
            if let Some(enrollment) = self.identity.enrollment() {
                self.addresses.update(&enrollment.addresses);
            }
            self.addresses.move_past(&hub.current);
            let (wait, reason) = match result {
                Ok(end) => {
                    let reason = with_address(&hub.current, &end.reason());
                    (self.after_stream(end, &hub.current), reason)
                }
                Err(error) => {
                    let wait = self.after_failure(error, &hub);
                    (wait, Vec::from_iter(self.causes.values().map(String::as_str)).join("; "))
                }
            };
            // Fails only if the event loop has stopped.
            let _ = self.events.send(HubEvent::Error(reason)).await;
            debug!(millis = wait.as_millis(), "waiting before reconnecting to the hub");
            tokio::time::sleep(wait).await;
        }
    }

    /// A new token may be from a restored hub, which has other addresses than the stored ones.
    fn candidates(&mut self) -> Candidates {
        let first = self.addresses.next();
        let of_token = self.token.iter().filter(|_| self.has_new_token()).flat_map(|token| &token.addresses);
        Candidates::new(first, self.addresses.upcoming().chain(of_token).cloned())
    }

    async fn attempt(&mut self, hub: &mut Candidates) -> Result<StreamEnd, ConnectError> {
        self.join_after_missed_rotation(hub).await;
        self.ensure_enrolled(hub).await?;
        self.identity.flush_or_warn().await;
        if self.ready.wait_for(|ready| *ready).await.is_err() {
            return Err(ConnectError::new(SHUTTING_DOWN));
        }
        let (tls, validity) = self.tls()?;
        let channel = hub.connect(tls.clone()).await.map_err(|error| ConnectError::new(error.to_string()))?;
        for (address, error) in &hub.failures {
            self.log_failure(address, &mut ConnectError::new(error.to_string()));
        }
        let address = hub.current.as_str();
        let mut addresses = self.identity.enrollment().map(|own| own.addresses.clone()).unwrap_or_default();
        addresses.retain(|other| other != address);
        addresses.insert(0, address.to_owned());
        let route = Box::new(Route { addresses, tls });
        let outbox = Arc::new(Outbox::new(self.reader.restart()));
        if self.events.send(HubEvent::Connected(Arc::clone(&outbox), route)).await.is_err() {
            return Err(ConnectError::new(SHUTTING_DOWN));
        }
        let (identity, events) = (&mut self.identity, &self.events);
        let stream = SyncStream {
            identity,
            outbox: &outbox,
            events,
            validity,
            address,
            reporter: &mut self.reporter,
            profile: self.profile.subscribe(),
        };
        self.channel.send_replace(Some(channel.clone()));
        let end = Box::pin(stream.run(channel, &mut self.reader)).await;
        self.channel.send_replace(None);
        outbox.close("the stream is closed");
        // Fails only if the event loop has stopped.
        let _ = self.events.send(HubEvent::Disconnected).await;
        end
    }

    /// Joins the hub if the spoke has never joined or must join again. Otherwise renews an expired certificate.
    async fn ensure_enrolled(&mut self, hub: &mut Candidates) -> Result<(), ConnectError> {
        let wants_to_join = self.identity.enrollment().is_none() || self.must_join;
        if let Some(token) = self.token.as_ref().filter(|_| wants_to_join) {
            let joined = enroll::join(&mut self.identity, token, hub).await.map_err(ConnectError::from);
            // Only a hub's answer settles it.
            self.must_join &= joined.as_ref().is_err_and(|error| !error.is_permanent);
            joined?;
            self.tls = None;
            info!(address = hub.current, "joined the hub");
            return Ok(());
        }
        let clock = self.identity.clock();
        let newest = self.identity.enrollment().and_then(Enrollment::newest_validity);
        let is_expired = newest.is_none_or(|validity| validity.has_expired(clock.now()));
        if (is_expired && clock.may_renew()) || self.must_renew {
            self.must_renew = false;
            if let Err(error) = enroll::renew(&mut self.identity, hub).await.map_err(ConnectError::from) {
                self.must_join = error.is_permanent && self.has_new_token();
                return Err(error);
            }
            self.tls = None;
            info!("renewed the expired client certificate");
        }
        Ok(())
    }

    /// Joins again if the token pins a CA that this spoke has never had. After a failure the old CA may still work.
    async fn join_after_missed_rotation(&mut self, hub: &mut Candidates) {
        let has_missed =
            |token: &&JoinToken| self.identity.enrollment().is_some_and(|own| !roots::knows_ca(own, token));
        let Some(token) = self.token.as_ref().filter(has_missed).filter(|_| self.has_new_token()) else { return };
        let joined = Box::pin(enroll::join(&mut self.identity, token, hub)).await;
        self.must_join &= joined.is_err();
        let address = hub.current.as_str();
        match joined {
            Ok(()) => info!(address, "joined the hub again, with its new CA"),
            Err(error @ EnrollError::Connect { .. }) => debug!(address, "cannot join the hub again: {error}"),
            Err(error) => warn!(address, "cannot join the hub again with the new token: {error}"),
        }
    }

    /// Adds the next step to the error of a spoke that may have missed a CA rotation, and logs it once per outage.
    fn explain_unknown_ca(&mut self, error: &mut ConnectError) {
        if self.identity.enrollment().is_none() || !proto_wire::mentions_unknown_ca(&error.reason) {
            return;
        }
        let hint = format!(
            "if the hub has rotated its CA and the overlap has ended, restart this spoke with a new token from `drover \
             cluster join-token --cluster {}`",
            self.identity.cluster()
        );
        if !std::mem::replace(&mut self.has_warned_of_ca, true) {
            warn!("the hub uses another CA than this spoke; {hint}");
        }
        error.reason = format!("{}; {hint}", error.reason);
    }

    fn has_new_token(&self) -> bool {
        let joined_by = self.identity.enrollment().map(|enrollment| enrollment.token_id.as_str());
        self.token.as_ref().is_some_and(|token| Some(token.id.as_str()) != joined_by)
    }

    fn tls(&mut self) -> Result<(Tls, Validity), ConnectError> {
        let Some(enrollment) = self.identity.enrollment() else {
            return Err(ConnectError::new("this spoke has not joined a hub yet"));
        };
        let next = enrollment.next.as_ref().filter(|_| !self.renewed_cert_failed);
        let chain = next.unwrap_or(&enrollment.certificates);
        let validity =
            Validity::of(chain).ok_or_else(|| ConnectError::new("cannot parse the stored client certificate"))?;
        if let Some((_, tls)) = self.tls.as_ref().filter(|(cached, _)| cached == chain) {
            return Ok((tls.clone(), validity));
        }
        let client_auth = Some((chain.as_str(), self.identity.key_der()));
        let mut tls = tls::enrolled(&enrollment.roots, client_auth, self.identity.clock())
            .map_err(|error| ConnectError::new(format!("cannot use the stored certificates: {error}")))?;
        if let Some(interval) = self.keepalive {
            tls = tls.with_keepalive(interval);
        }
        self.tls = Some((chain.clone(), tls.clone()));
        Ok((tls, validity))
    }

    /// Picks the next address after an established stream has ended, and returns the delay before reconnecting.
    fn after_stream(&mut self, end: StreamEnd, address: &str) -> Duration {
        self.renewed_cert_failed = false;
        self.has_warned_of_ca = false;
        // Each attempt costs a busy hub a TLS handshake, so the delay keeps growing until a stream is accepted.
        if !matches!(end, StreamEnd::Busy) {
            self.backoff.reset();
            self.causes.clear();
        }
        match end {
            StreamEnd::Closed(reason) => {
                info!(address, why = reason, "disconnected from the hub");
                self.addresses.stay(address);
                self.backoff.next(rand::random())
            }
            StreamEnd::Renewed => {
                self.addresses.stay(address);
                Duration::ZERO
            }
            StreamEnd::Redirected(addresses) => {
                info!(address, "the hub redirected this spoke to another replica");
                self.addresses.redirect(addresses, address);
                self.backoff.next(rand::random())
            }
            StreamEnd::Busy | StreamEnd::Refused(Refusal::Retry) => {
                debug!(address, "the hub is busy; backing off");
                self.backoff.busy(rand::random())
            }
            StreamEnd::Refused(refusal) => {
                warn!(address, "the hub closed the session: {}", refusal.message());
                self.must_join = self.has_new_token() && matches!(refusal, Refusal::Revoked | Refusal::Removed);
                if self.must_join {
                    // Each token is used to join at most once, so a short delay cannot cause a tight loop.
                    info!("joining the hub again with the new token");
                    self.addresses.stay(address);
                    return self.backoff.next(rand::random());
                }
                if refusal != Refusal::Displaced {
                    self.reporter.refused(refusal.message());
                }
                self.backoff.slow(rand::random())
            }
        }
    }

    /// Warns of each new cause at each address, and repeats a warning only if an operator has to act.
    fn log_failure(&mut self, address: &str, error: &mut ConnectError) {
        self.explain_unknown_ca(error);
        let cause = with_address(address, &error.reason);
        if self.causes.get(address) != Some(&cause) || error.is_permanent {
            warn!(address, "cannot connect to the hub: {}", error.reason);
        } else {
            debug!(address, "cannot connect to the hub: {}", error.reason);
        }
        self.causes.insert(address.to_owned(), cause);
    }

    fn after_failure(&mut self, mut error: ConnectError, hub: &Candidates) -> Duration {
        for (address, failure) in &hub.failures {
            let mut failure = ConnectError::new(failure.to_string());
            self.log_failure(address, &mut failure);
            self.reporter.failed(address, &failure, hub.count());
        }
        self.log_failure(&hub.current, &mut error);
        // A refused renewal is not final while a token remains to be tried.
        if !(self.must_join && error.is_permanent) {
            self.reporter.failed(&hub.current, &error, hub.count());
        }
        self.must_renew |= error.is_expired;
        self.renewed_cert_failed =
            !self.renewed_cert_failed && self.identity.enrollment().is_some_and(|enrollment| enrollment.next.is_some());
        if error.is_permanent { self.backoff.slow(rand::random()) } else { self.backoff.next(rand::random()) }
    }
}

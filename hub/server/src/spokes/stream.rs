//! Drives one spoke's sync stream, from Hello to disconnect.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use hub_core::leader::proposals::changes_fleet;
use hub_core::state::command::Command;
use hub_core::state::{Cluster, Fleet, SessionId};
use hub_core::sync::admission;
use hub_core::sync::blocker::Blocker;
use hub_core::sync::field_requests::FieldRequests;
use hub_core::sync::session::{Item, Session, SessionEvent, Target, remaining_suspensions};
use proto_model::delta::{Hello, Refusal, ToHub, ToSpoke};
use proto_model::resume::PartialPart;
use proto_model::{Digest, Fence, Report};
use proto_wire::partial::skip_received;
use proto_wire::sync::{HubMessage, SpokeMessage};
use proto_wire::{Encoded, Messages, WireError, to_hub, to_spoke};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use tracing::{debug, error, info, warn};

use super::admission::{admitted, record_failure};
use super::outgoing::{Batch, Sender as Out};
use super::profile::ProfileWriter;
use super::registry::StreamHandle;
use super::resync::Resync;
use super::strays::StrayWriter;
use super::{SpokeServer, addresses, trace, turn};
use crate::identity::authority::Request;
use crate::identity::{Name, Peer};
use crate::limits;
use crate::runtime::{stopping, unix_millis};
use crate::storage::EncodedPart;
use crate::when_woken::WhenWoken;

/// Why a stream ends.
#[derive(Debug)]
pub(super) enum End {
    /// The spoke disconnected, or the transport failed.
    Disconnected,
    /// The reason is sent to the spoke.
    Refused(Refusal),
    /// The hub is at fault. It is sent as an error, whose text a spoke of any version shows, unlike an unknown refusal.
    Blocked(Blocker),
    /// The spoke violated the protocol.
    ProtocolError(String),
    /// The spoke should use another replica: this one is stopping, has no leader or is behind the spoke.
    Redirect,
    /// The spoke should use these addresses, of a replica that has fewer spokes or no fault.
    Rebalance(Vec<String>),
}

pub(super) fn refused(reason: Refusal) -> HubMessage {
    let encoded = to_spoke::encode(&ToSpoke::Refused(reason)).unwrap_or_default();
    encoded.into_iter().next().unwrap_or_default()
}

pub(super) async fn serve(
    server: Arc<SpokeServer>,
    peer: Arc<Peer>,
    wait: Duration,
    clock_skew_secs: i64,
    inbound: Streaming<SpokeMessage>,
    out: Out,
) {
    let cluster = peer.name.common_name();
    let mut inbound = Inbound { messages: inbound, reader: to_hub::Reader::default() };
    // Short steps are boxed here and below, so that their state does not enlarge every stream's task.
    let attached = Box::pin(async {
        let hello = match inbound.first().await? {
            ToHub::Hello(hello) => hello,
            ToHub::ClusterError(cause) => return Err(record_failure(&server, &cluster, &peer, cause)),
            _ => return Err(End::ProtocolError("the first message must be a Hello".into())),
        };
        let confirmed = server.status.confirmed_sessions(&cluster);
        let (_attaching, place) = turn::wait(&server, &cluster, wait, &out).await?;
        let admitted = admitted(&server, &cluster, &peer, &hello, &confirmed).await?;
        let stream = SpokeStream::attach(&server, &cluster, &peer, hello, admitted).await?;
        Ok(Box::new(SpokeStream { resync: Resync::new(place), ..stream }))
    });
    let end = match attached.await {
        Ok(mut connection) => {
            info!(cluster, session = connection.id.number, "spoke connected");
            record_clock_skew(&server, &cluster, clock_skew_secs);
            server.metrics.streams.inc();
            let end = connection.run(&mut inbound, &out).await;
            server.metrics.streams.dec();
            connection.stream.queries.close();
            server.registry.detach(&cluster, &connection.stream);
            if !server.log.state().fleet().clusters().contains_key(&cluster) {
                server.registry.forget(&cluster);
            }
            end
        }
        Err(end) => {
            server.metrics.streams_refused.inc();
            end
        }
    };
    let last = match end {
        End::Disconnected => {
            debug!(cluster, "spoke disconnected");
            return;
        }
        End::Refused(reason) => {
            info!(cluster, reason = reason.message(), "ended a spoke's stream");
            Ok(refused(reason))
        }
        End::Blocked(blocker) => Err(Status::failed_precondition(format!("leave this cluster as it is: {blocker}"))),
        End::ProtocolError(reason) => {
            warn!(cluster, reason, "closed a spoke's stream after a protocol error");
            Err(Status::invalid_argument(reason))
        }
        End::Rebalance(addresses) => Ok(to_spoke::encode_move(addresses).unwrap_or_default()),
        End::Redirect => {
            debug!(cluster, "redirected a spoke to another replica");
            Ok(to_spoke::encode_move(server.other_addresses()).unwrap_or_default())
        }
    };
    // A spoke that does not read must not keep this task alive.
    let _ = timeout(Duration::from_secs(limits::HELLO_SECS_MAX), out.send(last.map(Batch::of))).await;
}

fn record_clock_skew(server: &SpokeServer, cluster: &str, skew_secs: i64) {
    if let Some(skew) = proto_model::time::describe_clock_skew(skew_secs) {
        warn!(cluster, "the spoke's {skew}");
        server.status.update_connection(cluster, |connection| connection.clock_skew_secs = skew_secs);
    }
}

/// Reassembles a spoke's messages from their chunks.
struct Inbound {
    messages: Streaming<SpokeMessage>,
    reader: to_hub::Reader,
}

impl Inbound {
    /// The next complete message. Cancel-safe.
    async fn next(&mut self) -> Result<ToHub, End> {
        loop {
            let message = match self.messages.message().await {
                Ok(Some(message)) => message,
                Ok(None) | Err(_) => return Err(End::Disconnected),
            };
            match self.reader.accept(message) {
                Ok(Some(incoming)) => return Ok(incoming),
                Ok(None) => {}
                Err(error) => return Err(End::ProtocolError(error.to_string())),
            }
        }
    }

    async fn first(&mut self) -> Result<ToHub, End> {
        let first = timeout(Duration::from_secs(limits::HELLO_SECS_MAX), self.next()).await;
        first.unwrap_or_else(|_| Err(End::ProtocolError("timed out waiting for Hello".into())))
    }
}

/// The remaining chunks of the message being sent.
struct Sending {
    messages: std::iter::Peekable<Messages<HubMessage>>,
    /// Whether it counts towards the delta byte metrics.
    is_content: bool,
}

/// An established stream.
struct SpokeStream<'a> {
    server: &'a Arc<SpokeServer>,
    cluster: &'a str,
    peer: &'a Peer,
    id: SessionId,
    stream: Arc<StreamHandle>,
    session: Session,
    fence: Fence,
    sending: Option<Sending>,
    /// Identifies the addresses in the last Welcome.
    sent_addresses: Digest,
    /// The start of a part that the spoke received on an earlier stream.
    partial: Option<Box<PartialPart>>,
    /// A renewed certificate to send next, in PEM.
    certificate: Option<Vec<u8>>,
    is_leaving: bool,
    /// Whether Fleet has changed since the delta in flight was computed.
    is_target_stale: bool,
    /// Whether the cluster's departure has been recorded in the log.
    departure_recorded: bool,
    /// The generation in the spoke's Hello.
    hello_generation: u64,
    age_recipients: proto_model::encrypted::AgeRecipients,
    profile: ProfileWriter,
    resync: Resync,
    strays: StrayWriter,
    fields: FieldRequests,
    opened_at: Instant,
    /// The apply rules from the spoke's Hello.
    apply_rules: u32,
    /// Whether the spoke has sent a message since its Hello.
    is_confirmed: bool,
    /// Whether to call [`Self::update_fleet`], because Fleet has changed or the last attempt failed.
    must_update_fleet: bool,
}

impl<'a> SpokeStream<'a> {
    /// Records the new session in the log.
    async fn attach(
        server: &'a Arc<SpokeServer>,
        cluster: &'a str,
        peer: &'a Peer,
        hello: Hello,
        admitted: admission::Admitted,
    ) -> Result<Self, End> {
        let session = admitted.session;
        server.leader.command(admitted.attach(cluster, &hello)).await.map_err(|refused| {
            debug!(cluster, %refused, "attach refused");
            End::Refused(Refusal::Retry)
        })?;
        let stream = server.registry.attach(cluster, session, &hello).ok_or(End::Refused(Refusal::Displaced))?;
        let opened = Self::open(server, cluster, peer, &hello, session, Arc::clone(&stream));
        if opened.is_err() {
            server.registry.detach(cluster, &stream);
            return opened;
        }
        // The spoke does not resend reports that this replica has, so submit them under the new session.
        for report in server.status.reports_of(cluster) {
            if changes_fleet(server.log.state().fleet(), cluster, session, &report) {
                server.leader.report(cluster, session, Report::clone(&report), Instant::now()).await;
            }
        }
        opened
    }

    fn open(
        server: &'a Arc<SpokeServer>,
        cluster: &'a str,
        peer: &'a Peer,
        hello: &Hello,
        id: SessionId,
        stream: Arc<StreamHandle>,
    ) -> Result<Self, End> {
        let state = server.log.state();
        let known = admission::check_identity(state.fleet(), cluster, peer.key).map_err(End::Refused)?;
        if known.incarnation != id.incarnation {
            return Err(End::Refused(Refusal::Retry));
        }
        let target = match state.fleet().is_resynced(known) {
            true => Some(target(server, state.fleet(), known).ok_or(End::Refused(Refusal::Retry))?),
            false => None,
        };
        let fence = target.as_ref().map(|target| target.fence.clone()).unwrap_or_default();
        let mut session = Session::open(hello, target, server.status.report_digest(cluster)).map_err(End::Refused)?;
        state.fleet().suspensions_to_send(cluster).iter().for_each(|all| session.suspend(all));
        session.follow_rollouts(state.fleet(), known);
        if session.is_current() {
            // No delta will be sent, so no ack will come.
            let held = fence.generation;
            server.status.update_connection(cluster, |connection| connection.acked_generation = held);
        }
        let mut fields = FieldRequests::default();
        fields.update(state.fleet(), known.number, hello.apply_rules);
        server.status.retain_fields(cluster, |bundle| fields.is_requested(bundle));
        Ok(Self {
            server,
            cluster,
            peer,
            id,
            stream,
            session,
            fence,
            sending: None,
            sent_addresses: Digest::default(),
            partial: hello.interrupted.partial.clone(),
            certificate: None,
            is_leaving: known.leaving.is_some(),
            is_target_stale: false,
            departure_recorded: false,
            // Without a hub id, the generation is not covered by a MAC.
            hello_generation: if hello.fence.hub_id.is_empty() { 0 } else { hello.fence.generation },
            age_recipients: hello.age_recipients.clone(),
            profile: ProfileWriter::default(),
            resync: Resync::default(),
            strays: StrayWriter::default(),
            fields,
            opened_at: Instant::now(),
            apply_rules: hello.apply_rules,
            is_confirmed: false,
            must_update_fleet: true,
        })
    }

    async fn run(&mut self, inbound: &mut Inbound, out: &Out) -> End {
        let stream = Arc::clone(&self.stream);
        let interrupted = std::pin::pin!(interrupted(self.server, self.peer, &stream));
        let mut interrupted = WhenWoken::new(interrupted);
        let retry = Duration::from_secs(limits::NACK_RETRY_SECS);
        let mut retry = tokio::time::interval_at(tokio::time::Instant::now() + retry, retry);
        let period = Duration::from_secs(limits::SYNC_PING_TIMEOUT_SECS);
        let mut probe_at = tokio::time::Instant::now() + period;
        loop {
            if let Err(end) = self.prepare() {
                return end;
            }
            if std::mem::take(&mut self.must_update_fleet) {
                self.update_fleet().await;
            }
            // The transport is usually ready, which saves a round of polls.
            if self.sending.is_some()
                && let Ok(permit) = out.try_reserve()
                && let Err(end) = self.send(permit)
            {
                return end;
            }
            let step = tokio::select! {
                end = &mut interrupted => Err(end),
                _ = retry.tick() => {
                    self.session.retry_rejected();
                    self.refresh()
                }
                () = stream.changed.notified() => self.refresh(),
                () = self.profile.due() => self.refresh(),
                () = tokio::time::sleep_until(probe_at), if self.peer.is_metered => {
                    probe_at = tokio::time::Instant::now() + period;
                    self.probe()
                }
                permit = out.reserve(), if self.sending.is_some() => match permit {
                    Ok(permit) => self.send(permit),
                    Err(_) => Err(End::Disconnected),
                },
                incoming = inbound.next() => match incoming {
                    Ok(incoming) => Box::pin(self.receive(incoming)).await,
                    Err(end) => Err(end),
                },
            };
            if let Err(end) = step {
                return end;
            }
        }
    }

    /// Keeps a long ping interval from letting a site that is cut off pass its wave.
    fn probe(&mut self) -> Result<(), End> {
        let state = self.server.log.state();
        let known = state.fleet().clusters().get(self.cluster).filter(|_| self.sending.is_none());
        match known.is_none_or(|known| self.session.probe(state.fleet(), known)) {
            true => Ok(()),
            false => Err(End::Disconnected),
        }
    }

    /// Encodes the next message, unless one is still being sent.
    fn prepare(&mut self) -> Result<(), End> {
        if self.sending.is_some() {
            return Ok(());
        }
        if let Some(pem) = self.certificate.take() {
            self.sending = Some(sending(&encoded(&ToSpoke::Certificate(pem))?, false));
            return Ok(());
        }
        let Some(item) = self.session.next(&*self.server.bodies) else {
            if let Some((id, query)) = self.stream.queries.next(Instant::now()) {
                let query = to_spoke::encode_query(id, &query).map_err(unencodable)?;
                self.sending = Some(sending(&query, false));
            } else if let Some(request) = self.fields.take_unsent() {
                self.sending = Some(sending(&encoded(&ToSpoke::FieldRequest(request))?, false));
            }
            return Ok(());
        };
        let (bodies, partial) = (&self.server.bodies, &mut self.partial);
        let mut part = |part, digest| require_part(part, &digest).map(|part| skip_received(part, partial));
        self.sending = Some(match item {
            Item::Welcome { want_holding, want_reports, want_recount } => {
                let mac = &self.server.identity.mac;
                let session_token = mac.session(self.cluster, self.id.incarnation, self.id.number);
                let addresses = self.server.replicas.addresses();
                self.sent_addresses = addresses::digest(&addresses);
                let welcome = ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, addresses };
                sending(&encoded(&welcome)?, false)
            }
            Item::ResumeRequest => sending(&encoded(&ToSpoke::ResumeRequest)?, false),
            Item::Delta(mut delta) => {
                trace::delta(self.server, self.cluster, &delta);
                delta.fence_mac = self.server.identity.mac.fence(self.cluster, &delta.fence);
                sending(&encoded(&ToSpoke::Delta(delta))?, true)
            }
            Item::Variant { digest, base } => sending(&part(bodies.variant_part(digest, base), digest)?, true),
            Item::Body { digest, base } => sending(&part(bodies.body_part(digest, base), digest)?, true),
            Item::Suspensions(all) => {
                sending(&encoded(&ToSpoke::Suspensions(remaining_suspensions(&all, unix_millis())))?, false)
            }
            Item::Notice(notice) => sending(&encoded(&ToSpoke::RolloutNotice(notice))?, false),
            Item::SuspensionRequest => sending(&encoded(&ToSpoke::ReceiptRequest)?, false),
            Item::Refused(reason) => return Err(End::Refused(reason)),
        });
        Ok(())
    }

    /// Proposes the changes to Fleet that this stream is responsible for.
    async fn update_fleet(&mut self) {
        for (subject, command) in self.unstored_properties() {
            if let Err(error) = Box::pin(self.server.leader.command(*command)).await {
                debug!(cluster = self.cluster, %error, "cannot store the spoke's {subject}; will retry");
                self.must_update_fleet = true;
            }
        }
        self.profile.write(self.server, self.cluster, self.id).await;
        if !self.strays.is_empty() {
            Box::pin(self.strays.write(self.server, self.cluster)).await;
        }
        if self.is_leaving {
            Box::pin(self.complete_removal()).await;
        }
    }

    fn unstored_properties(&self) -> Vec<(&'static str, Box<Command>)> {
        let state = self.server.log.state();
        let (fleet, cluster, id) = (state.fleet(), self.cluster, self.id);
        let commands = [
            ("apply rules", admission::spoke_rules(fleet, cluster, id, self.apply_rules)),
            ("CA", fleet.ca_of_spoke(cluster, id, self.peer.ca_serial)),
            ("age public keys", fleet.age_recipients_of_spoke(cluster, id, &self.age_recipients)),
        ];
        commands.into_iter().filter_map(|(subject, command)| Some((subject, Box::new(command?)))).collect()
    }

    /// Completes a cluster's removal once its spoke has acknowledged an empty assignment.
    async fn complete_removal(&mut self) {
        if self.departure_recorded {
            return;
        }
        let state = self.server.log.state();
        let fleet = state.fleet();
        let known = fleet.clusters().get(self.cluster).filter(|known| known.leaving.is_some());
        let has_left = known.is_some_and(|known| {
            self.session.holds(&fleet.fence(known)) && !fleet.delivery().has_entries(known.number)
        });
        if !has_left {
            return;
        }
        let command = Command::Left { cluster: self.cluster.to_owned() };
        // The resulting change to Fleet ends the stream. If this is rejected, Fleet changed too, and the loop tries
        // again.
        self.departure_recorded = self.server.leader.command(command).await.is_ok();
        self.must_update_fleet |= !self.departure_recorded;
    }

    /// Sends as many of the next messages as fit into one batch.
    fn send(&mut self, permit: mpsc::Permit<'_, Result<Batch, Status>>) -> Result<(), End> {
        let (mut batch, mut content_bytes, mut prepared) = (Batch::default(), 0, Ok(()));
        while let Some(sending) = &mut self.sending {
            let bytes = batch.fill(&mut sending.messages) as u64;
            content_bytes += if sending.is_content { bytes } else { 0 };
            if sending.messages.peek().is_some() {
                break;
            }
            self.sending = None;
            prepared = self.prepare();
        }
        if content_bytes > 0 {
            self.server.status.add_sent_bytes(self.cluster, content_bytes);
            self.server.metrics.delta_bytes.inc_by(content_bytes);
        }
        permit.send(Ok(batch));
        prepared
    }

    async fn receive(&mut self, incoming: ToHub) -> Result<(), End> {
        // A spoke may send these before it has stored the session token.
        let confirms = !matches!(incoming, ToHub::Profile(_) | ToHub::ClusterError(_));
        if confirms && !std::mem::replace(&mut self.is_confirmed, true) {
            self.server.status.confirm_session(self.cluster, self.id);
        }
        self.server.status.mark_seen(self.cluster);
        match self.session.receive(incoming) {
            None => {}
            Some(SessionEvent::Acked(generation)) => {
                debug!(generation, "the spoke has stored the delta");
                self.server.metrics.acks.inc();
                self.server.status.update_connection(self.cluster, |connection| {
                    connection.acked_generation = generation;
                    connection.nack = None;
                });
                if self.is_target_stale || self.is_leaving {
                    return self.refresh();
                }
            }
            Some(SessionEvent::Nacked(generation, message)) => {
                warn!(cluster = self.cluster, generation, "the spoke rejected a delta: {message}");
                let nack = Some(message.into());
                self.server.status.update_connection(self.cluster, |connection| connection.nack = nack);
                return self.refresh();
            }
            Some(SessionEvent::ResyncItem(recount)) => {
                let fits = self.resync.add(recount);
                return fits
                    .then_some(())
                    .ok_or_else(|| End::ProtocolError("the resync exceeds the size limits of a cluster".into()));
            }
            Some(SessionEvent::ResyncComplete(suspensions)) => {
                let resync = std::mem::take(&mut self.resync).with_suspensions(suspensions);
                let _turn = self.server.attaching.acquire().await;
                let result = Box::pin(resync.finish(self.server, self.cluster, self.id, self.hello_generation));
                let result = timeout(Duration::from_secs(limits::RECOUNT_SECS_MAX), result).await;
                if let Err(reason) = result.unwrap_or_else(|_| Err("timed out waiting for the other replicas".into())) {
                    warn!(cluster = self.cluster, reason, "cannot record the cluster's resync; the spoke will retry");
                    return Err(End::Refused(Refusal::Retry));
                }
                self.session.mark_resynced();
                return self.refresh();
            }
            Some(SessionEvent::Fields(report)) => {
                let now_millis = self.opened_at.elapsed().as_millis() as u64;
                self.fields.admit(&report, now_millis).map_err(|refused| End::ProtocolError(refused.to_string()))?;
                if self.fields.is_requested(&report.bundle) {
                    self.server.status.record_fields(self.cluster, self.id, report);
                }
            }
            Some(SessionEvent::Report(report)) => self.receive_report(report).await,
            Some(SessionEvent::Strays(strays)) => {
                self.strays.receive(strays);
                self.must_update_fleet = true;
            }
            Some(SessionEvent::ClusterError(message)) => self.record_cluster_error(message),
            Some(SessionEvent::Profile(profile)) => self.profile.receive(profile),
            Some(SessionEvent::Renew(csr)) => self.renew(&csr)?,
            Some(SessionEvent::Answer(id, result)) => self.stream.queries.respond(id, result),
            Some(SessionEvent::ProtocolError(what)) => return Err(End::ProtocolError(what.into())),
        }
        Ok(())
    }

    async fn receive_report(&mut self, report: Report) {
        let SpokeServer { metrics, status, log, leader, .. } = &**self.server;
        metrics.reports.inc();
        trace::report(self.server, self.cluster, &report);
        // Reports for unknown bundles must not take up the leader's queue, nor those that a spoke repeats to a new replica.
        // Any other one may have to replace a queued report.
        let is_news = match status.own_report(self.cluster, &report.bundle) {
            Some(_) => log.state().fleet().bundle(&report.bundle).is_some(),
            None => changes_fleet(log.state().fleet(), self.cluster, self.id, &report),
        };
        if status.record_report(self.cluster, &report) && is_news {
            leader.report(self.cluster, self.id, report, Instant::now()).await;
        }
    }

    fn record_cluster_error(&self, message: String) {
        self.server.status.update_connection(self.cluster, |connection| connection.cluster_error = message);
    }

    /// Checks that the spoke may still be served, and updates its target from Fleet.
    fn refresh(&mut self) -> Result<(), End> {
        self.must_update_fleet = true;
        let state = self.server.log.state();
        let known = admission::check_identity(state.fleet(), self.cluster, self.peer.key).map_err(End::Refused)?;
        if known.incarnation != self.id.incarnation {
            return Err(End::Refused(Refusal::Retry));
        }
        // The spoke has opened a newer stream on another replica.
        if known.session > self.id.number {
            return Err(End::Refused(Refusal::Displaced));
        }
        self.is_leaving = known.leaving.is_some();
        if self.stream.must_check_addresses.swap(false, Ordering::Acquire)
            && addresses::digest(&self.server.replicas.addresses()) != self.sent_addresses
        {
            self.session.repeat_welcome();
        }
        state.fleet().suspensions_to_send(self.cluster).iter().for_each(|all| self.session.suspend(all));
        self.session.follow_rollouts(state.fleet(), known);
        if self.fields.update(state.fleet(), known.number, self.apply_rules) {
            self.server.status.retain_fields(self.cluster, |bundle| self.fields.is_requested(bundle));
        }
        // The cluster needs a resync, which can only be requested at the start of a session.
        if !state.fleet().is_resynced(known) && !self.session.is_resyncing() {
            return Err(End::Refused(Refusal::Retry));
        }
        // There is no target until the resync is complete.
        if state.fleet().fence(known) == self.fence || !state.fleet().is_resynced(known) {
            return Ok(());
        }
        // Only one delta is in flight. The next one is computed after its ack, however often Fleet changes until then.
        self.is_target_stale = self.session.has_delta_in_flight();
        if self.is_target_stale {
            return Ok(());
        }
        // If a body is missing, it has been requested, and the stream is woken when it arrives.
        if let Some(target) = self.session.next_target(state.fleet(), known, |one| self.server.bodies.variables(one)) {
            self.fence = target.fence.clone();
            self.session.retarget(target);
        }
        Ok(())
    }

    /// Issues a new certificate for the enrolled key. A different key must join with a token.
    fn renew(&mut self, csr: &[u8]) -> Result<(), End> {
        let state = self.server.log.state();
        admission::check_identity(state.fleet(), self.cluster, self.peer.key).map_err(End::Refused)?;
        let request = Request::parse(csr).map_err(|error| End::ProtocolError(error.to_string()))?;
        if request.key() != self.peer.key {
            return Err(End::ProtocolError("a renewal must be for the enrolled key".into()));
        }
        let name = Name::Cluster(self.cluster.to_owned());
        // Only the Enroll service delivers a new CA, so a certificate of that CA proves that the spoke trusts it.
        let signed = self.server.identity.authority().sign_as(self.peer.ca_serial, &request, &name, SystemTime::now());
        let pem = signed.ok_or(End::Refused(Refusal::Retry))?.map_err(|error| End::ProtocolError(error.to_string()))?;
        self.certificate = Some(pem.into_bytes());
        Ok(())
    }
}

/// Resolves when the stream must end for a reason other than its own messages.
async fn interrupted(server: &SpokeServer, peer: &Peer, stream: &StreamHandle) -> End {
    let mut stop = server.stop.clone();
    let validity = peer.not_after.duration_since(SystemTime::now()).unwrap_or_default();
    tokio::select! {
        () = stream.displaced.notified() => {
            stream.destination.get().cloned().map_or(End::Refused(Refusal::Displaced), End::Rebalance)
        }
        () = stopping(&mut stop) => End::Redirect,
        () = tokio::time::sleep(validity) => End::Refused(Refusal::Retry),
    }
}

fn target(server: &SpokeServer, fleet: &Fleet, known: &Cluster) -> Option<Target> {
    Target::of(fleet, known, |digest| server.bodies.variables(digest))
}

fn sending(encoded: &Encoded<HubMessage>, is_content: bool) -> Sending {
    Sending { messages: encoded.messages().peekable(), is_content }
}

fn encoded(message: &ToSpoke) -> Result<Encoded<HubMessage>, End> {
    to_spoke::encode_shared(message).map_err(unencodable)
}

fn unencodable(error: WireError) -> End {
    // The catalog's limits should make this impossible.
    error!(%error, "a message to a spoke is too large");
    End::Refused(Refusal::Retry)
}

fn require_part(part: Option<EncodedPart>, digest: &Digest) -> Result<EncodedPart, End> {
    part.ok_or_else(|| {
        error!(%digest, "an assigned or requested body is not in the store");
        End::Refused(Refusal::Retry)
    })
}

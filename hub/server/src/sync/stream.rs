//! One spoke's stream.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_core::leader::proposals::is_news;
use hub_core::state::command::Command;
use hub_core::state::{Cluster, Fleet, SessionId};
use hub_core::sync::admission;
use hub_core::sync::session::{Item, News, Session, Target, told};
use prost::Message as _;
use proto_model::delta::{Hello, Refusal, ToHub, ToSpoke};
use proto_model::{Fence, Report, limits};
use proto_wire::sync::{HubMessage, SpokeMessage};
use proto_wire::{Encoded, Messages, to_hub, to_spoke};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Status, Streaming};
use tracing::{debug, error, info, warn};

use super::admission::admitted;
use super::recount::Counting;
use crate::hub::{Hub, stopping};
use crate::identity::authority::Request;
use crate::identity::{Name, Peer};
use crate::node;

type Out = mpsc::Sender<Result<HubMessage, Status>>;

/// How a stream ends.
#[derive(Debug)]
pub(super) enum End {
    /// The spoke went away, or the transport did.
    Gone,
    /// The spoke is told why.
    Refused(Refusal),
    /// The spoke does not speak the protocol.
    Broken(String),
    /// Another replica serves the spoke better: this one stops, hears no leader, or knows less than the spoke.
    Elsewhere,
}

/// The message of a refusal.
pub(super) fn refused(reason: Refusal) -> HubMessage {
    let encoded = to_spoke::encode(&ToSpoke::Refused(reason)).unwrap_or_default();
    encoded.into_iter().next().unwrap_or_default()
}

/// Serves one stream to its end.
pub(super) async fn serve(hub: Arc<Hub>, cluster: String, peer: Arc<Peer>, inbound: Streaming<SpokeMessage>, out: Out) {
    let mut inbound = Inbound { messages: inbound, reader: to_hub::Reader::default() };
    let end = match Live::attach(&hub, &cluster, &peer, &mut inbound).await {
        Ok(mut live) => {
            info!(cluster, session = live.id.number, "spoke attached");
            hub.metrics.streams.inc();
            let end = live.run(&mut inbound, &out).await;
            hub.metrics.streams.dec();
            live.stream.asks.close();
            hub.node.detach(&cluster, &live.stream);
            if !hub.state().fleet().clusters.contains_key(&cluster) {
                hub.node.forget(&cluster);
            }
            end
        }
        Err(end) => {
            hub.metrics.streams_refused.inc();
            end
        }
    };
    let last = match end {
        End::Gone => {
            debug!(cluster, "spoke went away");
            return;
        }
        End::Refused(reason) => {
            info!(cluster, reason = reason.message(), "stream ended");
            Ok(refused(reason))
        }
        End::Broken(reason) => {
            warn!(cluster, reason, "stream broken");
            Err(Status::invalid_argument(reason))
        }
        End::Elsewhere => {
            debug!(cluster, "spoke sent elsewhere");
            let others = hub.replicas.other_addresses().into_iter().take(limits::HUB_ADDRESSES_MAX).collect();
            Ok(to_spoke::encode_move(others).unwrap_or_default())
        }
    };
    // A peer that does not read must not keep the task.
    let _ = timeout(Duration::from_secs(limits::HELLO_SECS_MAX), out.send(last)).await;
}

/// The messages of a spoke, put together.
struct Inbound {
    messages: Streaming<SpokeMessage>,
    reader: to_hub::Reader,
}

impl Inbound {
    /// The next complete word. Cancelling it loses nothing.
    async fn next(&mut self) -> Result<ToHub, End> {
        loop {
            let message = match self.messages.message().await {
                Ok(Some(message)) => message,
                Ok(None) | Err(_) => return Err(End::Gone),
            };
            match self.reader.accept(message) {
                Ok(Some(word)) => return Ok(word),
                Ok(None) => {}
                Err(error) => return Err(End::Broken(error.to_string())),
            }
        }
    }

    async fn hello(&mut self) -> Result<Hello, End> {
        match timeout(Duration::from_secs(limits::HELLO_SECS_MAX), self.next()).await {
            Ok(Ok(ToHub::Hello(hello))) => Ok(hello),
            Ok(Ok(_)) => Err(End::Broken("the first message must be a Hello".into())),
            Ok(Err(end)) => Err(end),
            Err(_) => Err(End::Broken("no Hello came in time".into())),
        }
    }
}

/// What is on its way to the transport.
struct Going {
    messages: std::iter::Peekable<Messages<HubMessage>>,
    /// Whether its bytes count as sent content.
    counts: bool,
}

/// A stream that stands.
struct Live<'a> {
    hub: &'a Arc<Hub>,
    cluster: &'a str,
    peer: &'a Peer,
    id: SessionId,
    stream: Arc<node::Stream>,
    session: Session,
    fence: Fence,
    going: Option<Going>,
    /// A renewed certificate to send next, PEM.
    certificate: Option<Vec<u8>>,
    /// Whether the log knows that its cluster has left.
    has_parted: bool,
    /// The generation that the spoke came with.
    came_with: u64,
    /// What it holds, as far as it said so to a hub that lost it.
    counting: Counting,
    /// The apply rules from the spoke's Hello.
    apply_rules: u32,
}

impl<'a> Live<'a> {
    /// From the Hello to a session that stands in the log.
    async fn attach(hub: &'a Arc<Hub>, cluster: &'a str, peer: &'a Peer, inbound: &mut Inbound) -> Result<Self, End> {
        let hello = inbound.hello().await?;
        let admitted = admitted(hub, cluster, peer, &hello).await?;
        let session = admitted.session;
        hub.leader.command(admitted.attach(hub.state().fleet(), cluster, &hello)).await.map_err(|refused| {
            debug!(cluster, %refused, "attach refused");
            End::Refused(Refusal::Retry)
        })?;
        let stream = hub.node.attach(cluster, session, &hello).ok_or(End::Refused(Refusal::Displaced))?;
        let opened = Self::open(hub, cluster, peer, &hello, session, Arc::clone(&stream));
        if opened.is_err() {
            hub.node.detach(cluster, &stream);
            return opened;
        }
        // What the spoke need not say again holds from now on in this session.
        for report in hub.node.reports_of(cluster) {
            if is_news(hub.state().fleet(), cluster, session, &report) {
                hub.leader.report(cluster, session, Report::clone(&report), Instant::now()).await;
            }
        }
        opened
    }

    fn open(
        hub: &'a Arc<Hub>,
        cluster: &'a str,
        peer: &'a Peer,
        hello: &Hello,
        id: SessionId,
        stream: Arc<node::Stream>,
    ) -> Result<Self, End> {
        let state = hub.state();
        let known = admission::standing(state.fleet(), cluster, peer.key).map_err(End::Refused)?;
        if known.incarnation != id.incarnation {
            return Err(End::Refused(Refusal::Retry));
        }
        let target = match state.fleet().is_counted(known) {
            true => Some(target(hub, state.fleet(), known).ok_or(End::Refused(Refusal::Retry))?),
            false => None,
        };
        let fence = target.as_ref().map(|target| target.fence.clone()).unwrap_or_default();
        let mut session = Session::open(hello, target, hub.node.level(cluster)).map_err(End::Refused)?;
        state.fleet().suspensions_told(cluster).iter().for_each(|all| session.suspend(all));
        if session.is_current() {
            // Nothing is sent to it, so nothing will be acked.
            let held = fence.generation;
            hub.node.update(cluster, |connection| connection.acked_generation = held);
        }
        Ok(Self {
            hub,
            cluster,
            peer,
            id,
            stream,
            session,
            fence,
            going: None,
            certificate: None,
            has_parted: false,
            // Without a hub's id nothing vouches for the number.
            came_with: if hello.fence.hub_id.is_empty() { 0 } else { hello.fence.generation },
            counting: Counting::default(),
            apply_rules: hello.apply_rules,
        })
    }

    async fn run(&mut self, inbound: &mut Inbound, out: &Out) -> End {
        let mut stop = self.hub.stop.clone();
        let left = self.peer.not_after.duration_since(SystemTime::now()).unwrap_or_default();
        let mut expired = std::pin::pin!(tokio::time::sleep(left));
        let mut forsaken = std::pin::pin!(self.hub.replicas.clone().forsaken());
        let again = Duration::from_secs(limits::NACK_RETRY_SECS);
        let mut again = tokio::time::interval_at(tokio::time::Instant::now() + again, again);
        loop {
            if let Err(end) = self.prepare() {
                return end;
            }
            self.store_spoke_rules().await;
            self.part().await;
            let stream = Arc::clone(&self.stream);
            let step = tokio::select! {
                () = stream.displaced.notified() => Err(End::Refused(Refusal::Displaced)),
                () = stopping(&mut stop) => Err(End::Elsewhere),
                () = forsaken.as_mut() => Err(End::Elsewhere),
                () = expired.as_mut() => Err(End::Refused(Refusal::Retry)),
                _ = again.tick() => {
                    self.session.try_again();
                    self.look_again()
                }
                () = stream.changed.notified() => self.look_again(),
                room = out.reserve(), if self.going.is_some() => match room {
                    Ok(room) => {
                        self.send(room);
                        Ok(())
                    }
                    Err(_) => Err(End::Gone),
                },
                word = inbound.next() => match word {
                    Ok(word) => self.receive(word).await,
                    Err(end) => Err(end),
                },
            };
            if let Err(end) = step {
                return end;
            }
        }
    }

    /// Encodes the next thing to send, where there is one and nothing is on its way.
    fn prepare(&mut self) -> Result<(), End> {
        if self.going.is_some() {
            return Ok(());
        }
        if let Some(pem) = self.certificate.take() {
            self.going = Some(going(&encoded(&ToSpoke::Certificate(pem))?, false));
            return Ok(());
        }
        let Some(item) = self.session.next(&*self.hub.bodies) else {
            if let Some((id, bundle)) = self.stream.asks.next(Instant::now()) {
                self.going = Some(going(&encoded(&ToSpoke::Ask { id, bundle })?, false));
            }
            return Ok(());
        };
        let bodies = &self.hub.bodies;
        self.going = Some(match item {
            Item::Welcome { want_holding, want_reports, want_recount } => {
                let mac = &self.hub.identity.mac;
                let session_token = mac.session(self.cluster, self.id.incarnation, self.id.number);
                let addresses = self.hub.replicas.addresses();
                let welcome = ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, addresses };
                going(&encoded(&welcome)?, false)
            }
            Item::Delta(mut delta) => {
                delta.fence_mac = self.hub.identity.mac.fence(self.cluster, &delta.fence);
                going(&encoded(&ToSpoke::Delta(delta))?, true)
            }
            Item::Variant { digest, base } => going(&found(bodies.variant_part(digest, base), &digest)?, true),
            Item::Body { digest, base } => going(&found(bodies.body_part(digest, base), &digest)?, true),
            Item::Suspensions(all) => going(&encoded(&ToSpoke::Suspensions(told(&all, node::unix_millis())))?, false),
            Item::Refused(reason) => return Err(End::Refused(reason)),
        });
        Ok(())
    }

    /// Not part of `attach`, because the hub may reach the level that stores the rules while the stream is open.
    async fn store_spoke_rules(&mut self) {
        let command = admission::spoke_rules(self.hub.state().fleet(), self.cluster, self.id, self.apply_rules);
        if let Some(command) = command
            && let Err(error) = self.hub.leader.command(command).await
        {
            debug!(cluster = self.cluster, %error, "cannot store the spoke's apply rules; will retry");
        }
    }

    /// Says that a cluster which leaves has let go of everything, once its spoke has stored that it holds nothing.
    async fn part(&mut self) {
        if self.has_parted {
            return;
        }
        let state = self.hub.state();
        let fleet = state.fleet();
        let known = fleet.clusters.get(self.cluster).filter(|known| known.leaving.is_some());
        let has_left =
            known.is_some_and(|known| self.session.holds(&fleet.fence(known)) && fleet.bundles_in(known).is_empty());
        if !has_left {
            return;
        }
        let command = Command::Left { cluster: self.cluster.to_owned() };
        // The next change ends the stream. Where this is refused, something came between, which is a change, too.
        self.has_parted = self.hub.leader.command(command).await.is_ok();
    }

    fn send(&mut self, room: mpsc::Permit<'_, Result<HubMessage, Status>>) {
        let Some(going) = &mut self.going else { return };
        if let Some(message) = going.messages.next() {
            if going.counts {
                let bytes = message.encoded_len() as u64;
                self.hub.node.sent(self.cluster, bytes);
                self.hub.metrics.delta_bytes.inc_by(bytes);
            }
            room.send(Ok(message));
        }
        if going.messages.peek().is_none() {
            self.going = None;
        }
    }

    async fn receive(&mut self, word: ToHub) -> Result<(), End> {
        self.hub.node.heard(self.cluster, self.id);
        match self.session.receive(word) {
            None => {}
            Some(News::Acked(generation)) => {
                self.hub.metrics.acks.inc();
                self.hub.node.update(self.cluster, |connection| {
                    connection.acked_generation = generation;
                    connection.nack = None;
                });
                return self.look_again();
            }
            Some(News::Nacked(generation, message)) => {
                warn!(cluster = self.cluster, generation, "the spoke refused a delta: {message}");
                let nack = Some(message);
                self.hub.node.update(self.cluster, |connection| connection.nack = nack);
                return self.look_again();
            }
            Some(News::Recount(recount)) => {
                let fits = self.counting.take(recount);
                return fits.then_some(()).ok_or_else(|| End::Broken("it holds more than a cluster can have".into()));
            }
            Some(News::Recounted) => {
                let counting = std::mem::take(&mut self.counting);
                let heard = counting.finish(self.hub, self.cluster, self.id, self.came_with);
                let heard = timeout(Duration::from_secs(limits::RECOUNT_SECS_MAX), heard).await;
                if let Err(reason) = heard.unwrap_or_else(|_| Err("the other replicas do not answer".into())) {
                    warn!(cluster = self.cluster, reason, "what the spoke holds is not in the log; it says it again");
                    return Err(End::Refused(Refusal::Retry));
                }
                self.session.counted();
                return self.look_again();
            }
            Some(News::Report(report)) => {
                self.hub.metrics.reports.inc();
                // Whatever else a spoke makes up takes no place in the leader's queue.
                let is_known = self.hub.state().fleet().bundles.contains_key(&report.bundle);
                if self.hub.node.report(self.cluster, &report) && is_known {
                    self.hub.leader.report(self.cluster, self.id, report, Instant::now()).await;
                }
            }
            Some(News::Renew(csr)) => self.renew(&csr)?,
            Some(News::Answer(answer)) => self.stream.asks.answered(answer),
            Some(News::Protocol(what)) => return Err(End::Broken(what.into())),
        }
        Ok(())
    }

    /// Fleet changed: is this spoke still served, and what must it hold now?
    fn look_again(&mut self) -> Result<(), End> {
        let state = self.hub.state();
        let known = admission::standing(state.fleet(), self.cluster, self.peer.key).map_err(End::Refused)?;
        if known.incarnation != self.id.incarnation {
            return Err(End::Refused(Refusal::Retry));
        }
        // Its spoke has a later stream, at another replica.
        if known.session > self.id.number {
            return Err(End::Refused(Refusal::Displaced));
        }
        state.fleet().suspensions_told(self.cluster).iter().for_each(|all| self.session.suspend(all));
        // It joined again meanwhile, and a hub that was recovered asks for what it holds when a session begins.
        if !state.fleet().is_counted(known) && !self.session.is_counting() {
            return Err(End::Refused(Refusal::Retry));
        }
        // Until it has said what it holds, nobody can tell what it should.
        if state.fleet().fence(known) == self.fence || !state.fleet().is_counted(known) {
            return Ok(());
        }
        // One delta is under way at a time: what comes after it is worked out once it has arrived,
        // however often Fleet changes meanwhile.
        if self.session.is_under_way() {
            return Ok(());
        }
        // A body that is missing is an error that was told; it is looked for again.
        if let Some(target) = target(self.hub, state.fleet(), known) {
            self.fence = target.fence.clone();
            self.session.retarget(target);
        }
        Ok(())
    }

    /// Signs the enrolled key anew. Another key must join, with a token.
    fn renew(&mut self, csr: &[u8]) -> Result<(), End> {
        let state = self.hub.state();
        admission::standing(state.fleet(), self.cluster, self.peer.key).map_err(End::Refused)?;
        let request = Request::parse(csr).map_err(|error| End::Broken(error.to_string()))?;
        if request.key() != self.peer.key {
            return Err(End::Broken("a renewal must be for the enrolled key".into()));
        }
        let name = Name::Cluster(self.cluster.to_owned());
        let signed = self.hub.identity.authority.sign(&request, &name, SystemTime::now());
        let pem = signed.map_err(|error| End::Broken(error.to_string()))?;
        self.certificate = Some(pem.into_bytes());
        Ok(())
    }
}

fn target(hub: &Hub, fleet: &Fleet, known: &Cluster) -> Option<Target> {
    Target::of(fleet, known, |digest| hub.bodies.variables(digest))
}

fn going(encoded: &Encoded<HubMessage>, counts: bool) -> Going {
    Going { messages: encoded.messages().peekable(), counts }
}

fn encoded(word: &ToSpoke) -> Result<Encoded<HubMessage>, End> {
    to_spoke::encode_shared(word).map_err(|error| {
        // What was accepted into the fleet must fit; the limits of the catalog see to it.
        error!(%error, "a message to a spoke is too large");
        End::Refused(Refusal::Retry)
    })
}

fn found(part: Option<crate::bodies::Part>, digest: &proto_model::Digest) -> Result<crate::bodies::Part, End> {
    part.ok_or_else(|| {
        error!(%digest, "a body that is assigned or asked for is not in the store");
        End::Refused(Refusal::Retry)
    })
}

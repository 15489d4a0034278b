//! Simulates the streams between spokes and the hub. A stream preserves order but can delay messages and duplicate
//! reports. Messages are lost when a stream breaks, and may be replayed on the next one.

use proto_model::Digest;
use proto_model::delta::{ToHub, ToSpoke};
use spoke_core::Event;

use super::{SimEvent, World};
use crate::counts::Fault;
use crate::invariants::Occurrence;

/// One connection between a spoke and the hub.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) cluster: String,
    /// The replica at the other end.
    replica: usize,
    boot: u64,
    /// The key of the client certificate.
    key: Digest,
    at_spoke: bool,
    at_hub: bool,
    /// The connection is broken, and in-flight messages are lost.
    is_cut: bool,
    /// The connection drops all messages, and neither end has noticed.
    is_blackholed: bool,
    /// The arrival time of the last message in each direction.
    to_spoke_at: u64,
    to_hub_at: u64,
    /// Messages that the spoke has not read.
    unread: usize,
    /// The spoke reads nothing until this time.
    pub(super) stalled_until: u64,
}

/// Recent messages to a cluster, oldest first, which may be replayed on a later stream.
#[derive(Debug, Default)]
pub(super) struct StaleMessages {
    to_spoke: Vec<ToSpoke>,
}

const STALE_MESSAGES_MAX: usize = 24;

impl World {
    pub(super) fn dial(&mut self, cluster: &str, boot: u64) {
        let Some(site) = self.sites.get(cluster) else { return };
        let is_idle = site.spoke.as_ref().is_some_and(|spoke| spoke.stream.is_none());
        if site.boot != boot || !is_idle || self.script.offline.contains(cluster) {
            return;
        }
        let key = site.key;
        let replicas = if self.script.is_active { Vec::from_iter(self.hub.leader()) } else { self.hub.running() };
        let Some(replica) = self.rng.pick(&replicas).copied().filter(|_| !self.is_cut_off(cluster)) else {
            let again = SimEvent::Dial { cluster: cluster.to_owned(), boot };
            return self.schedule(200, 2_000, again);
        };
        self.next_stream += 1;
        let stream = self.next_stream;
        self.streams.insert(
            stream,
            Stream {
                cluster: cluster.to_owned(),
                replica,
                boot,
                key,
                at_spoke: true,
                at_hub: true,
                is_cut: false,
                is_blackholed: false,
                to_spoke_at: self.now,
                to_hub_at: self.now,
                unread: 0,
                stalled_until: 0,
            },
        );
        self.set_stream(cluster, Some(stream));
        self.schedule(2, 40, SimEvent::StreamEstablished { stream });
    }

    fn set_stream(&mut self, cluster: &str, stream: Option<u64>) {
        if let Some(spoke) = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut()) {
            spoke.stream = stream;
        }
    }

    pub(super) fn establish_stream(&mut self, stream: u64) {
        let Some(connection) = self.streams.get(&stream).filter(|connection| connection.at_spoke && !connection.is_cut)
        else {
            return;
        };
        let (cluster, boot) = (connection.cluster.clone(), connection.boot);
        self.step(&cluster, boot, Event::Connected);
        self.replay_stale_messages(&cluster, stream);
    }

    /// Sometimes replays messages from an earlier stream on this one.
    fn replay_stale_messages(&mut self, cluster: &str, stream: u64) {
        if !self.is_injecting_faults || !self.rng.chance(self.odds().stale_replay) {
            return;
        }
        // Until a spoke has stored the restored hub's new epoch, only the stream distinguishes old messages from new
        // ones.
        let agreed = &self.hub.committed;
        let held = self.histories.get(cluster).and_then(|history| history.last());
        let is_before = held.is_some_and(|root| root.fence.epoch < agreed.epoch());
        if is_before || agreed.clusters().get(cluster).is_some_and(|known| !agreed.is_resynced(known)) {
            return;
        }
        let Some(late) = self.stale_messages.get(cluster) else { return };
        let to_spoke = late.to_spoke.clone();
        let from = self.rng.index(to_spoke.len());
        let mut at = self.now + self.rng.between(1, 300);
        for message in to_spoke.into_iter().skip(from) {
            self.counts.fault(Fault::StaleMessage);
            at += self.rng.between(0, 5);
            self.queue.put(at, SimEvent::DeliverToSpoke { stream, message: Box::new(message) });
        }
    }

    pub(super) fn send_to_hub(&mut self, stream: u64, message: ToHub) {
        let wait = self.rng.between(1, 25);
        let Some(connection) = self.streams.get_mut(&stream).filter(|connection| connection.at_spoke) else { return };
        connection.to_hub_at = connection.to_hub_at.max(self.now + wait);
        if connection.is_blackholed {
            return self.counts.fault(Fault::MessagesLost);
        }
        let at = connection.to_hub_at;
        if self.is_injecting_faults && matches!(message, ToHub::Report(_)) && self.rng.chance(30) {
            self.counts.fault(Fault::ReportDuplicated);
            self.queue.put(at, SimEvent::DeliverToHub { stream, message: Box::new(message.clone()) });
        }
        self.queue.put(at, SimEvent::DeliverToHub { stream, message: Box::new(message) });
    }

    pub(super) fn send_to_spoke(&mut self, stream: u64, message: ToSpoke) {
        let mut wait = self.rng.between(1, 25);
        if self.is_injecting_faults && self.rng.chance(10) {
            self.counts.fault(Fault::Delayed);
            wait += self.rng.between(100, 1_500);
            // Some parts are so late that the spoke requests them. That would only hide planted bugs.
            if self.bug.is_none() && wait > 1_000 && matches!(message, ToSpoke::Variant(_) | ToSpoke::Body(_)) {
                wait += proto_model::limits::NEED_MILLIS_MAX;
            }
        }
        let Some(connection) = self.streams.get_mut(&stream).filter(|connection| connection.at_hub) else { return };
        connection.to_spoke_at = connection.to_spoke_at.max(self.now + wait).max(connection.stalled_until);
        connection.unread += 1;
        if matches!(message, ToSpoke::Delta(_) | ToSpoke::Variant(_) | ToSpoke::Body(_)) {
            let late = self.stale_messages.entry(connection.cluster.clone()).or_default();
            late.to_spoke.push(message.clone());
            if late.to_spoke.len() > STALE_MESSAGES_MAX {
                late.to_spoke.remove(0);
            }
        }
        if connection.is_blackholed {
            return self.counts.fault(Fault::MessagesLost);
        }
        self.queue.put(connection.to_spoke_at, SimEvent::DeliverToSpoke { stream, message: Box::new(message) });
    }

    /// The number of messages on a stream that its spoke has not read.
    pub(super) fn unread_messages(&self, stream: u64) -> usize {
        self.streams.get(&stream).map_or(usize::MAX, |connection| connection.unread)
    }

    pub(super) fn replica_of(&self, stream: u64) -> usize {
        self.streams.get(&stream).map_or(usize::MAX, |connection| connection.replica)
    }

    pub(super) fn key_of(&self, stream: u64) -> Digest {
        self.streams.get(&stream).map(|connection| connection.key).unwrap_or_default()
    }

    /// The sending cluster and its key, or `None` if the message was lost.
    pub(super) fn arrived_at_hub(&mut self, stream: u64) -> Option<(String, Digest)> {
        let connection = self.streams.get(&stream)?;
        if connection.is_cut {
            self.counts.fault(Fault::MessagesLost);
            return None;
        }
        (connection.at_hub && self.hub.node(connection.replica).is_some())
            .then(|| (connection.cluster.clone(), connection.key))
    }

    pub(super) fn deliver_to_spoke(&mut self, stream: u64, message: ToSpoke) {
        let Some(connection) = self.streams.get_mut(&stream) else { return };
        if connection.is_cut || !connection.at_spoke {
            return self.counts.fault(Fault::MessagesLost);
        }
        if connection.stalled_until > self.now {
            let at = connection.stalled_until;
            return self.queue.put(at, SimEvent::DeliverToSpoke { stream, message: Box::new(message) });
        }
        connection.unread = connection.unread.saturating_sub(1);
        let (cluster, boot) = (connection.cluster.clone(), connection.boot);
        self.step(&cluster, boot, Event::Hub(message));
        self.pump(stream);
    }

    pub(super) fn spoke_notices_close(&mut self, stream: u64) {
        let Some(connection) = self.streams.get_mut(&stream).filter(|connection| connection.at_spoke) else { return };
        connection.at_spoke = false;
        let (cluster, boot) = (connection.cluster.clone(), connection.boot);
        self.log(|| format!("{cluster}: its stream closed"));
        self.set_stream(&cluster, None);
        self.step(&cluster, boot, Event::Disconnected);
        self.schedule(20, 1_500, SimEvent::Dial { cluster, boot });
        self.forget_stream(stream);
    }

    pub(super) fn hub_notices_close(&mut self, stream: u64) {
        let Some(connection) = self.streams.get_mut(&stream).filter(|connection| connection.at_hub) else { return };
        connection.at_hub = false;
        if let Some(node) = self.hub.node_mut(connection.replica) {
            node.streams.remove(&stream);
        }
        self.check_invariants(&Occurrence::StreamClosed { stream });
        self.forget_stream(stream);
    }

    /// Closes a stream at the spoke. Messages already sent may still arrive.
    pub(super) fn spoke_closes(&mut self, stream: u64) {
        let Some(connection) = self.streams.get_mut(&stream) else { return };
        connection.at_spoke = false;
        let at = connection.to_hub_at.max(self.now) + 1;
        self.queue.put(at, SimEvent::StreamClosedAtHub { stream });
    }

    /// Closes a stream at the hub. Messages already sent still arrive.
    pub(super) fn hub_closes(&mut self, stream: u64) {
        let Some(connection) = self.streams.get_mut(&stream).filter(|connection| connection.at_hub) else { return };
        connection.at_hub = false;
        let at = connection.to_spoke_at.max(self.now) + 1;
        if let Some(node) = self.hub.node_mut(connection.replica) {
            node.streams.remove(&stream);
        }
        self.queue.put(at, SimEvent::StreamClosedAtSpoke { stream });
        self.check_invariants(&Occurrence::StreamClosed { stream });
    }

    /// Breaks the connection. Each end notices after a random delay.
    pub(super) fn cut(&mut self, stream: u64) {
        if let Some(connection) = self.streams.get_mut(&stream) {
            connection.is_cut = true;
            self.schedule(1, 2_000, SimEvent::StreamClosedAtSpoke { stream });
            self.schedule(1, 2_000, SimEvent::StreamClosedAtHub { stream });
        }
    }

    /// Drops all messages silently, until the keepalive pings of both ends time out.
    pub(super) fn blackhole(&mut self, stream: u64) {
        if let Some(connection) = self.streams.get_mut(&stream) {
            connection.is_blackholed = true;
            self.schedule(10_000, 50_000, SimEvent::StreamClosedAtSpoke { stream });
            self.schedule(10_000, 50_000, SimEvent::StreamClosedAtHub { stream });
        }
    }

    /// Closes the streams of a replica whose process died.
    pub(super) fn cut_streams_of(&mut self, replica: usize) {
        let here = self.streams.iter().filter(|(_, connection)| connection.replica == replica);
        let streams: Vec<u64> = here.map(|(stream, _)| *stream).collect();
        for stream in streams {
            // If its machine died too, the spoke gets no connection reset.
            let is_silent = self.is_injecting_faults && self.rng.chance(150);
            let last = if is_silent { 30_000 } else { 200 };
            if let Some(connection) = self.streams.get_mut(&stream) {
                connection.is_cut = true;
                connection.at_hub = false;
            }
            self.check_invariants(&Occurrence::StreamClosed { stream });
            self.schedule(1, last, SimEvent::StreamClosedAtSpoke { stream });
        }
    }

    fn forget_stream(&mut self, stream: u64) {
        if self.streams.get(&stream).is_some_and(|connection| !connection.at_hub && !connection.at_spoke) {
            self.streams.remove(&stream);
        }
    }
}

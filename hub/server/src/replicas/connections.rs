//! Maintains mutual-TLS connections to the other replicas, one per traffic class, so that bulk transfers never delay
//! Raft.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use hub_core::state::command::CaStage;
use hub_raft::{Lane, Network, SendError};
use parking_lot::Mutex;
use proto_dial::{Dialer, Identity, Tls, Trust};
use proto_wire::peer::LogMessage;
use proto_wire::peer::peer_v2_client::PeerV2Client;
use tokio::sync::watch;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::addressee::Addressee;
use crate::identity::{Authority, Name};
use crate::limits;

/// The response to every request from a removed replica. Replicas compare this text, so it must not change.
pub(crate) const REMOVED: &str = "this replica was removed from the hub";

pub(super) const OTHER_RELEASE: &str = "it runs another release of drover-hub; upgrade all replicas";

pub(crate) type Client = PeerV2Client<InterceptedService<Channel, Addressee>>;

/// The connection pool. Clones share it.
#[derive(Clone)]
pub(crate) struct PeerConnections(Arc<Inner>);

struct Inner {
    authority: watch::Receiver<Arc<Authority>>,
    /// Set once the log is open.
    own_id: OnceLock<u64>,
    pool: Mutex<BTreeMap<(u64, Traffic), Pooled>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    Log(Lane),
    Bodies,
    /// Small requests.
    Control,
    /// The status stream, which carries every report.
    Status,
    /// One stream whose reader may stall. Its connection is not shared, so it takes no window or stream from other calls.
    Exclusive,
}

struct Pooled {
    address: String,
    channel: Channel,
    /// By the wall clock, so that a certificate from a wrong date is replaced.
    since: SystemTime,
    /// A channel keeps the certificate and roots that it was created with.
    ca: CaStage,
}

impl PeerConnections {
    pub(crate) fn new(authority: watch::Receiver<Arc<Authority>>) -> Self {
        Self(Arc::new(Inner { authority, own_id: OnceLock::new(), pool: Mutex::default() }))
    }

    /// Sets this replica's id, which is needed before any call.
    pub(crate) fn identify(&self, own_id: u64) {
        // Called once, right after the log is opened.
        let _ = self.0.own_id.set(own_id);
    }

    pub(super) fn client(&self, to: u64, address: &str, traffic: Traffic) -> Result<Client, Status> {
        let address = super::address::for_peers(address);
        if address.is_empty() {
            return Err(Status::unavailable(format!("replica {to:016x} has not announced its address")));
        }
        let mut pool = self.0.pool.lock();
        let max_age = Duration::from_secs(limits::REPLICA_CONNECTION_SECS_MAX);
        let ca = self.0.authority.borrow().stage();
        let is_reusable = |pooled: &&Pooled| {
            pooled.address == address && pooled.ca == ca && pooled.since.elapsed().is_ok_and(|age| age < max_age)
        };
        let channel = match pool.get(&(to, traffic)).filter(is_reusable) {
            Some(pooled) => pooled.channel.clone(),
            None if traffic == Traffic::Exclusive => self.connect(address, traffic)?,
            None => {
                let channel = self.connect(address, traffic)?;
                let (address, since) = (address.to_owned(), SystemTime::now());
                pool.insert((to, traffic), Pooled { address, channel: channel.clone(), since, ca });
                channel
            }
        };
        let max = limits::REPLICA_MESSAGE_BYTES_MAX;
        let client = PeerV2Client::with_interceptor(channel, Addressee(to));
        Ok(client.max_decoding_message_size(max).max_encoding_message_size(max))
    }

    /// Connects lazily, and reconnects after a failure. Never uses a proxy: a hub's `HTTPS_PROXY` is meant for Git.
    fn connect(&self, address: &str, traffic: Traffic) -> Result<Channel, Status> {
        let own_id = *self.0.own_id.get().ok_or_else(|| Status::unavailable("this replica is still starting"))?;
        let authority = Arc::clone(&self.0.authority.borrow());
        let issued = authority.issue(&Name::Replica(own_id), SystemTime::now());
        let (certificate, key) = issued.map_err(|error| Status::internal(error.to_string()))?;
        let tls = Identity::from_pem(&certificate, &key)
            .and_then(|identity| Tls::new(Trust::Roots(&authority.trusted_pem()), Some(identity)))
            .map(Tls::with_priority)
            .map_err(|error| Status::internal(error.to_string()))?;
        let ping = Duration::from_millis(limits::REPLICA_PING_MILLIS);
        let configure = |endpoint: Endpoint| {
            let window = match traffic {
                Traffic::Bodies => Some(limits::REPLICA_WINDOW_BYTES),
                Traffic::Exclusive => Some(limits::SYNC_WINDOW_BYTES),
                Traffic::Log(_) | Traffic::Control | Traffic::Status => None,
            };
            let endpoint = endpoint.initial_stream_window_size(window);
            endpoint.http2_keep_alive_interval(ping).keep_alive_timeout(ping).keep_alive_while_idle(true)
        };
        Dialer::new(address, tls, Duration::from_millis(limits::REPLICA_CONNECT_MILLIS_MAX))
            // A replica's handshake queues behind those of spokes when the whole fleet reconnects.
            .with_handshake_timeout(Duration::from_secs(limits::TLS_HANDSHAKE_SECS_MAX))
            .connect_lazy(configure)
            .map_err(|error| Status::unavailable(error.to_string()))
    }
}

impl Network for PeerConnections {
    async fn call(&self, to: u64, address: &str, lane: Lane, message: Vec<u8>) -> Result<Vec<u8>, SendError> {
        let mut client = self.client(to, address, Traffic::Log(lane)).map_err(|status| unanswered(&status))?;
        let response = client.log(LogMessage { message: message.into() }).await;
        response.map(|response| response.into_inner().message.into()).map_err(|status| unanswered(&status))
    }
}

fn unanswered(status: &Status) -> SendError {
    if is_removed_error(status) { SendError::Removed } else { SendError::Unreachable(cause(status).to_owned()) }
}

/// Whether the error comes from a replica with another fleet level, whose service has another name.
pub(super) fn is_other_release(status: &Status) -> bool {
    status.code() == Code::Unimplemented
}

pub(super) fn cause(status: &Status) -> &str {
    if is_other_release(status) { OTHER_RELEASE } else { status.message() }
}

/// Whether the error means that this replica was removed from the hub.
pub(super) fn is_removed_error(status: &Status) -> bool {
    status.code() == Code::PermissionDenied && status.message() == REMOVED
}

//! The reference server for `delivery`. It broadcasts to all clients and times their acks.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use anyhow::Result;
use bytes::Bytes;
use parking_lot::Mutex;
use proto_model::limits;
use proto_wire::sync::sync_server::{Sync, SyncServer};
use proto_wire::sync::{Chunk, HubMessage, SpokeMessage, hub_message::Kind};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, Streaming};

use crate::child;

/// Drover sends three messages for a change to one bundle: the assignment, the variant and the object.
const MESSAGES: usize = 3;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Folder with the certificates
    #[arg(long)]
    dir: PathBuf,
    /// Bytes of one broadcast to each client
    #[arg(long)]
    bytes: usize,
}

type Out = mpsc::Sender<Result<HubMessage, Status>>;

#[derive(Default)]
struct Shared {
    streams: Mutex<Vec<Out>>,
    acks: AtomicUsize,
    acked: Notify,
}

#[derive(Clone)]
struct Service(Arc<Shared>);

#[tonic::async_trait]
impl Sync for Service {
    type ConnectStream = ReceiverStream<Result<HubMessage, Status>>;

    async fn connect(
        &self,
        request: Request<Streaming<SpokeMessage>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let (out, messages) = mpsc::channel(16);
        let shared = Arc::clone(&self.0);
        shared.streams.lock().push(out);
        let mut inbound = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(_)) = inbound.message().await {
                shared.acks.fetch_add(1, Ordering::SeqCst);
                shared.acked.notify_one();
            }
        });
        Ok(Response::new(ReceiverStream::new(messages)))
    }
}

/// Serves until the process is killed. Each command triggers a broadcast and returns the time until the last ack.
pub(crate) async fn run(args: Args) -> Result<()> {
    let pem = |name: &str| std::fs::read_to_string(args.dir.join(name));
    let tls = ServerTlsConfig::new()
        .identity(Identity::from_pem(pem("server.pem")?, pem("server.key")?))
        .client_ca_root(Certificate::from_pem(pem("ca.pem")?));
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let address = listener.local_addr()?.to_string();
    let shared = Arc::new(Shared::default());
    let server = Server::builder()
        .tls_config(tls)?
        .initial_stream_window_size(limits::SYNC_WINDOW_BYTES)
        .initial_connection_window_size(limits::SYNC_WINDOW_BYTES)
        .add_service(SyncServer::new(Service(Arc::clone(&shared))));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true))));
    child::respond(&json!({"address": address}));
    let mut commands = child::commands();
    while commands.recv().await.is_some() {
        let micros = broadcast(&shared, args.bytes).await;
        child::respond(&json!({"micros": micros, "acks": shared.acks.load(Ordering::SeqCst)}));
    }
    Ok(())
}

async fn broadcast(shared: &Shared, bytes: usize) -> u64 {
    let streams = shared.streams.lock().clone();
    shared.acks.store(0, Ordering::SeqCst);
    let start = Instant::now();
    let data = Bytes::from(vec![7; bytes]);
    let size = bytes.div_ceil(MESSAGES).clamp(1, limits::SYNC_CHUNK_BYTES_MAX);
    for out in &streams {
        let mut rest = data.clone();
        while !rest.is_empty() {
            let data = rest.split_to(size.min(rest.len()));
            let kind = Some(Kind::Body(Chunk { data, last: rest.is_empty() }));
            // A disconnected client shows up as a missing ack.
            let _ = out.send(Ok(HubMessage { kind })).await;
        }
    }
    while shared.acks.load(Ordering::SeqCst) < streams.len() {
        shared.acked.notified().await;
    }
    u64::try_from(start.elapsed().as_micros()).unwrap_or(u64::MAX)
}

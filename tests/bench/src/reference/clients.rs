//! The reference clients for `delivery`. Each writes and syncs a record for every broadcast, then acks it.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use proto_model::limits;
use proto_wire::sync::sync_client::SyncClient;
use proto_wire::sync::{Ack, SpokeMessage, hub_message, spoke_message::Kind};
use serde_json::json;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use crate::child;
use crate::record::Record;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Folder with the certificates, and for the records
    #[arg(long)]
    dir: PathBuf,
    /// Address of the reference server
    #[arg(long)]
    address: String,
    /// Number of the first client
    #[arg(long)]
    first: usize,
    /// Number of clients
    #[arg(long)]
    count: usize,
    /// Size of the record that each client writes
    #[arg(long)]
    record_bytes: usize,
}

/// Runs until the process is killed.
pub(crate) async fn run(args: Args) -> Result<()> {
    let pem = |name: &str| std::fs::read_to_string(args.dir.join(name));
    let tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(pem("ca.pem")?))
        .identity(Identity::from_pem(pem("client.pem")?, pem("client.key")?))
        .domain_name("reference");
    let endpoint = Endpoint::from_shared(format!("https://{}", args.address))?
        .initial_stream_window_size(limits::SYNC_WINDOW_BYTES)
        .initial_connection_window_size(limits::SYNC_WINDOW_BYTES)
        .tcp_nodelay(true)
        .tls_config(tls)?;
    for number in args.first..args.first + args.count {
        let record = Record::open(&args.dir, number, args.record_bytes)?;
        let channel = endpoint.connect().await.context("a client of the reference cannot connect")?;
        let mut client = SyncClient::new(channel);
        let (sender, receiver) = mpsc::channel(4);
        let mut messages = client.connect(ReceiverStream::new(receiver)).await?.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(message)) = messages.message().await {
                if let Some(hub_message::Kind::Body(chunk)) = message.kind
                    && chunk.last
                {
                    record.store().await?;
                    let ack = Ack { generation: 1, root: Bytes::from_static(&[7; 32]) };
                    sender.send(SpokeMessage { kind: Some(Kind::Ack(ack)) }).await?;
                }
            }
            // Keep the client alive until here, because dropping it closes the connection.
            drop(client);
            Ok::<_, anyhow::Error>(())
        });
    }
    child::respond(&json!({"connected": args.count}));
    std::future::pending().await
}

//! Keeps one client connected, with a spoke's HTTP/2 settings, backoff and choice of replica.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::channel::mpsc::{UnboundedSender, unbounded};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto_dial::tunnel::{self, Transport, Tunnel};
use proto_dial::{Identity, SERVER_NAME, Tls, Trust};
use proto_model::delta::{Refusal, ToHub, ToSpoke};
use proto_model::token::websocket_endpoint;
use proto_wire::enroll::JoinRequest;
use proto_wire::enroll::enroll_client::EnrollClient;
use proto_wire::sync::sync_client::SyncClient;
use proto_wire::sync::{HubMessage, SpokeMessage};
use proto_wire::to_hub;
use proto_wire::to_spoke::{FromHub, Reader};
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::ServerName;
use spoke_agent::{Addresses, Backoff, limits};
use tokio::net::TcpSocket;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use super::ledger::Ledger;
use super::shared::Shared;
use crate::record::Record;

/// From the last message until a changed bundle is Healthy.
const PROGRESS: Duration = Duration::from_millis(200);

pub(super) struct Client {
    pub(super) name: String,
    pub(super) source: Ipv4Addr,
    pub(super) shared: Arc<Shared>,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) record: Option<Record>,
    /// Held until the first Welcome.
    pub(super) joining: Option<OwnedSemaphorePermit>,
    pub(super) is_welcomed: bool,
}

struct Stream {
    out: UnboundedSender<SpokeMessage>,
    messages: Streaming<HubMessage>,
    /// Dropping it closes the connection.
    _client: SyncClient<Channel>,
}

enum End {
    Failed(anyhow::Error),
    Closed,
    Busy,
    Redirected(Vec<String>),
}

impl Client {
    /// Returns only with an error that a retry cannot fix.
    pub(super) async fn run(mut self) -> Result<()> {
        let mut addresses = Addresses::new(&self.shared.token.addresses, rand::random());
        let (mut backoff, key, mut tls) =
            (Backoff::default(), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, None);
        loop {
            let address = addresses.next();
            let end = match Box::pin(self.open(&address, &key, &mut tls)).await {
                Ok((stream, first)) => self.serve(&address, stream, first).await.with_context(|| self.name.clone())?,
                Err(error) => End::Failed(error),
            };
            if std::mem::take(&mut self.is_welcomed) {
                *self.shared.counts.lock().by_address.entry(address.clone()).or_default() -= 1;
                backoff.reset();
                let announced = std::mem::take(&mut self.ledger.lock().addresses);
                if !announced.is_empty() {
                    addresses.update(&announced);
                }
            }
            let is_busy = matches!(end, End::Busy);
            match end {
                End::Failed(error) => self.shared.counts.lock().last_error = Some(format!("{address}: {error:#}")),
                End::Closed => addresses.stay(&address),
                End::Busy => {}
                End::Redirected(others) => {
                    self.shared.counts.lock().redirects += 1;
                    backoff.reset();
                    addresses.redirect(others, &address);
                }
            }
            sleep(if is_busy { backoff.busy(rand::random()) } else { backoff.next(rand::random()) }).await;
        }
    }

    /// Joins unless there is a certificate in `tls`, and returns a stream with the hub's answer to the Hello.
    async fn open(&self, address: &str, key: &KeyPair, tls: &mut Option<Tls>) -> Result<(Stream, HubMessage)> {
        let own = match tls.clone() {
            Some(own) => own,
            None => tls.insert(Box::pin(self.join(address, key)).await?).clone(),
        };
        let mut client = SyncClient::new(self.dial(address, own).await?);
        let (out, outgoing) = unbounded();
        send(&out, &self.ledger.lock().hello(&self.name))?;
        let answer = async {
            let mut messages = client.connect(outgoing).await?.into_inner();
            anyhow::Ok((messages.message().await?.context("the hub closed the stream")?, messages))
        };
        let (first, messages) = timeout(Duration::from_secs(limits::WELCOME_SECS_MAX), answer).await??;
        Ok((Stream { out, messages, _client: client }, first))
    }

    async fn join(&self, address: &str, key: &KeyPair) -> Result<Tls> {
        let token = &self.shared.token;
        let request = JoinRequest {
            token_id: token.id.clone(),
            secret: token.secret.clone(),
            cluster: self.name.clone(),
            csr: CertificateParams::default().serialize_request(key)?.pem()?.into(),
        };
        let channel = self.dial(address, Tls::new(Trust::Digest(token.ca), None)?).await?;
        let response = EnrollClient::new(channel).join(request).await?.into_inner();
        let identity = Identity::from_pem(str::from_utf8(&response.certificates)?, &key.serialize_pem())?;
        let tls = Tls::new(Trust::Roots(str::from_utf8(&response.roots)?), Some(identity))?;
        self.shared.counts.lock().joined += 1;
        Ok(tls)
    }

    async fn dial(&self, address: &str, tls: Tls) -> Result<Channel> {
        let websocket = websocket_endpoint(address);
        let (is_websocket, address) = (websocket.is_some(), websocket.as_deref().unwrap_or(address));
        let (source, target) = (SocketAddr::from((self.source, 0)), address.parse::<SocketAddr>()?);
        let connector = tower::service_fn(move |_: http::Uri| {
            let tls = tls.connector();
            Box::pin(async move {
                let socket = TcpSocket::new_v4()?;
                socket.bind(source)?;
                let stream = socket.connect(target).await?;
                stream.set_nodelay(true)?;
                // No outer TLS, which is what a hub gets from its load balancer.
                let stream: Transport = if is_websocket {
                    let url = format!("ws://{target}{}", tunnel::PATH);
                    let (socket, _) =
                        tokio_tungstenite::client_async_with_config(url, stream, Some(tunnel::config())).await?;
                    Box::new(Tunnel::new(socket))
                } else {
                    Box::new(stream)
                };
                anyhow::Ok(TokioIo::new(tls.connect(ServerName::try_from(SERVER_NAME)?, stream).await?))
            })
        });
        let endpoint = spoke_agent::configure_channel(Endpoint::from_shared(format!("http://{address}"))?);
        let connecting = Box::pin(endpoint.connect_with_connector(connector));
        Ok(timeout(Duration::from_secs(limits::CONNECT_SECS_MAX), connecting).await??)
    }

    async fn serve(&mut self, address: &str, mut stream: Stream, first: HubMessage) -> Result<End> {
        let (mut reader, mut is_reporting) = (Reader::default(), self.shared.is_reporting.subscribe());
        let mut decoded = reader.accept(first)?;
        loop {
            match decoded {
                None => {}
                Some(FromHub::Move(others)) => return Ok(End::Redirected(others)),
                Some(FromHub::Payload(ToSpoke::Refused(Refusal::Retry | Refusal::Displaced))) => return Ok(End::Busy),
                Some(FromHub::Payload(ToSpoke::Refused(refusal))) => bail!("refused: {}", refusal.message()),
                Some(FromHub::Payload(message)) => self.receive(address, message, &stream.out).await?,
            }
            if *is_reporting.borrow_and_update() {
                self.ledger.lock().take_reports().iter().try_for_each(|report| send(&stream.out, report))?;
            }
            let is_progressing = self.ledger.lock().is_progressing();
            decoded = tokio::select! {
                () = sleep(PROGRESS), if is_progressing => {
                    self.ledger.lock().finish_progress();
                    None
                }
                _ = is_reporting.changed() => None,
                message = stream.messages.message() => match message {
                    Ok(Some(message)) => reader.accept(message)?,
                    Ok(None) | Err(_) => return Ok(End::Closed),
                },
            };
        }
    }

    async fn receive(&mut self, address: &str, message: ToSpoke, out: &UnboundedSender<SpokeMessage>) -> Result<()> {
        if matches!(message, ToSpoke::Welcome { .. }) && !std::mem::replace(&mut self.is_welcomed, true) {
            drop(self.joining.take());
            let mut counts = self.shared.counts.lock();
            counts.sessions += 1;
            *counts.by_address.entry(address.to_owned()).or_default() += 1;
        }
        if matches!(message, ToSpoke::Welcome { want_recount: true, .. }) {
            self.ledger.lock().recounts().try_for_each(|recount| send(out, &recount))?;
        }
        let reply = self.ledger.lock().receive(message, &mut self.shared.content.lock())?;
        let Some(reply) = reply else { return Ok(()) };
        if matches!(reply, ToHub::Ack { .. }) {
            if let Some(record) = &self.record {
                record.store().await?;
            }
            self.shared.counts.lock().acks += 1;
        }
        send(out, &reply)
    }
}

fn send(out: &UnboundedSender<SpokeMessage>, payload: &ToHub) -> Result<()> {
    for message in to_hub::encode(payload)? {
        // The next read notices a closed stream.
        let _ = out.unbounded_send(message);
    }
    Ok(())
}

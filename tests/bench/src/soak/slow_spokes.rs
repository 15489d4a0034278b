//! Scripted spokes that can stop reading their streams.
//!
//! While they are stalled, nothing polls their streams, so their flow-control windows fill up. Their connections still
//! answer HTTP/2 pings, so the hub keeps them for as long as the stall lasts.

use std::time::Duration;

use anyhow::Result;
use hub_server::identity::Context;
use proto_model::delta::ToHub;
use proto_model::token::JoinToken;
use proto_wire::enroll::JoinRequest;
use proto_wire::enroll::enroll_client::EnrollClient;
use rcgen::KeyPair;
use tests_wire::hub::{channel, csr};
use tests_wire::spoke::{Spoke, Stream};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::replicas::{NUMBERS, ReplicaSet};

const RECONNECT_DELAY: Duration = Duration::from_millis(500);

/// The spokes run until the runtime is dropped.
pub(super) struct SlowSpokes {
    pub(super) names: Vec<String>,
    stalled: watch::Sender<bool>,
}

impl SlowSpokes {
    pub(super) fn start(hub: &ReplicaSet, runtime: &Handle, token: &str, count: usize) -> Result<Self> {
        let (token, stalled) = (JoinToken::parse(token.trim())?, watch::Sender::new(false));
        let names: Vec<String> = (0..count).map(|number| format!("slow-{number:05}")).collect();
        for (number, name) in names.iter().enumerate() {
            let (key, address) =
                (KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?, hub.address(NUMBERS[number % NUMBERS.len()]));
            let (token_id, secret) = (token.id.clone(), token.secret.clone());
            let request = JoinRequest { token_id, secret, cluster: name.clone(), csr: csr(&key)?.into() };
            let join = async || {
                let mut client = EnrollClient::new(channel(&hub.context, address, None)?);
                Ok(client.join(request.clone()).await?.into_inner())
            };
            let joined = hub.retry("a slow spoke has joined", || runtime.block_on(join()))?;
            let spoke = Spoke::new(name, String::from_utf8(joined.certificates.to_vec())?, key);
            runtime.spawn(run(spoke, hub.context.clone(), number, stalled.subscribe()));
        }
        Ok(Self { names, stalled })
    }

    pub(super) fn is_stalled(&self) -> bool {
        *self.stalled.borrow()
    }

    pub(super) fn set_stalled(&self, is_stalled: bool) {
        self.stalled.send_replace(is_stalled);
    }
}

async fn run(spoke: Spoke, context: Context, number: usize, mut stalled: watch::Receiver<bool>) {
    let mut work = Box::pin(stay_connected(spoke, context, number));
    while stalled.wait_for(|is_stalled| !is_stalled).await.is_ok() {
        let stall = async { stalled.wait_for(|is_stalled| *is_stalled).await.is_ok() };
        tokio::select! {
            biased;
            _ = stall => {}
            () = &mut work => return,
        }
    }
}

async fn stay_connected(mut spoke: Spoke, context: Context, number: usize) {
    for address in context.addresses.iter().cycle().skip(number) {
        // A stream ends when its replica is killed, busy or without a leader. The soak fails if a spoke stays away.
        let _ = sync(&mut spoke, &context, address).await;
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

async fn sync(spoke: &mut Spoke, context: &Context, address: &str) -> Result<()> {
    let mut stream = Stream::open(channel(context, address, Some(&spoke.credentials()))?).await?;
    stream.send(&ToHub::Hello(spoke.hello.clone())).await;
    spoke.sync_until(&mut stream, |_| false).await
}

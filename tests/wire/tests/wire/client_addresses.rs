//! Tests that a site which exceeds the hub's rates does not use them up for a site with another address.

use std::cell::Cell;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::{Result, ensure};
use hub_server::identity::authority::SERVER_NAME;
use hub_server::limits;
use proto_wire::enroll::RenewRequest;
use proto_wire::enroll::enroll_client::EnrollClient;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::{STEP_TIMEOUT, webhook};
use tokio::net::TcpSocket;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::webhooks::{SECRET, write_private_file};

const NOISY: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
const QUIET: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 3));

fn enroll_client(hub: &Hub, from: IpAddr) -> Result<EnrollClient<Channel>> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&hub.context.ca)).domain_name(SERVER_NAME);
    let endpoint = Endpoint::from_shared(format!("https://{}", hub.address()?))?.local_address(Some(from));
    Ok(EnrollClient::new(endpoint.tls_config(tls)?.connect_lazy()))
}

/// `is_served` sends one request from an address.
async fn check_shared(per_sec: u32, is_served: impl AsyncFn(IpAddr) -> Result<bool>) -> Result<()> {
    let served = Cell::new(0);
    let exhaust = async || {
        while is_served(NOISY).await? {
            served.set(served.get() + 1);
        }
        anyhow::Ok(())
    };
    timeout(STEP_TIMEOUT, Box::pin(async { tokio::try_join!(exhaust(), exhaust(), exhaust(), exhaust()) })).await??;
    ensure!(served.get() >= per_sec, "an address that was alone got only {} of {per_sec}", served.get());
    for number in 0..per_sec / 2 {
        ensure!(is_served(QUIET).await?, "request {number} of the quiet site was refused");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow end-to-end test"]
async fn noisy_site_leaves_others_their_share_of_enrollments_and_webhooks() -> Result<()> {
    let secrets = tempfile::tempdir()?;
    let secret = write_private_file(secrets.path(), "hook", SECRET)?;
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let hub = Hub::start_with_args(&files, &["--hooks", "127.0.0.1:0", "--hook-secret-file", &secret])?;

    let (noisy, quiet) = (enroll_client(&hub, NOISY)?, enroll_client(&hub, QUIET)?);
    let renew = async |from: IpAddr| {
        let mut client = if from == NOISY { noisy.clone() } else { quiet.clone() };
        let code = client.renew(RenewRequest::default()).await.map_or_else(|status| status.code(), |_| Code::Ok);
        ensure!(matches!(code, Code::PermissionDenied | Code::ResourceExhausted), "{code:?}");
        Ok(code != Code::ResourceExhausted)
    };
    check_shared(limits::ENROLMENTS_PER_SEC_MAX, renew).await?;

    let (hooks, headers) = (webhook::address(&hub, "hooks")?, webhook::signed_headers(SECRET, "ping", "{}"));
    let ping = async |from: IpAddr| {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::new(from, 0))?;
        let mut stream = socket.connect(hooks).await?.into_std()?;
        stream.set_nonblocking(false)?;
        // One write, because a refusal does not wait for the body.
        let request = format!("POST /hooks/github HTTP/1.1\r\nHost: hub\r\nContent-Length: 2\r\n{headers}\r\n{{}}");
        stream.write_all(request.as_bytes())?;
        let (status, body) = webhook::read_response(&mut stream)?;
        ensure!(matches!(status, 200..300 | 429), "{status}: {body}");
        Ok(status != 429)
    };
    check_shared(limits::WEBHOOKS_PER_SEC_MAX, ping).await
}

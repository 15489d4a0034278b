//! Sends oversized, malformed and half-open input to every port of a hub and a spoke.
//!
//! `messages` covers the sync stream of an enrolled spoke, and `webhooks` the bodies of signed webhooks.

use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use hub_server::limits;
use prost::Message as _;
use proto_wire::access::GetCallerRequest;
use proto_wire::enroll::JoinRequest;
use proto_wire::status::GetSummaryRequest;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rustls_pki_types::pem::PemObject as _;
use tests_tools::fleet::{self, wait_for};
use tests_tools::process::Process;
use tests_tools::{quick_or_full, sys};
use tests_wire::access::Caller;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::{STEP_TIMEOUT, procfs, raw, webhook};
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tonic::Code;
use tonic::transport::Endpoint;

use super::spoke_monitoring::start_spoke;
use super::webhooks::{SECRET, write_private_file};
use Port::{Bootstrap, Grpc, GrpcInTls, Hooks, Metrics, SpokeAdmin, SpokeMetrics, Web};

/// The size of one oversized input.
const INPUT_BYTES: usize = 128 * 1024 * 1024;
/// How much all inputs together may add to a program's peak memory.
const GROWTH_BYTES_MAX: u64 = INPUT_BYTES as u64 / 4;

const API: &str = "/api/drover.access.v1.AccessService/GetCaller";
const JOIN: &str = "/drover.enroll.v1.Enroll/Join";
/// The HTTP/2 preface, with an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The start of a TLS record of 512 bytes with a ClientHello.
const CLIENT_HELLO: &[u8] = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Port {
    /// Spokes, enrollment, replicas and operators share it.
    Grpc,
    /// The same, after a handshake without a client certificate.
    GrpcInTls,
    Bootstrap,
    Hooks,
    Web,
    Metrics,
    SpokeMetrics,
    SpokeAdmin,
}

trait Socket: Read + Write + Send {}
impl<T: Read + Write + Send> Socket for T {}

/// A hub with every listener, and a spoke.
struct Programs {
    spoke: Process,
    hub: Hub,
    /// The addresses that the hub's ready message lacks.
    bootstrap: String,
    spoke_metrics: String,
    token: String,
    _secrets: tempfile::TempDir,
}

impl Programs {
    fn start() -> Result<Self> {
        let secrets = tempfile::tempdir()?;
        let hook_secret = write_private_file(secrets.path(), "hook", SECRET)?;
        let bootstrap_secret = write_private_file(secrets.path(), "bootstrap", &"0".repeat(32))?;
        let (bootstrap, any) = (format!("127.0.0.1:{}", tests_tools::cluster::free_port()?), "127.0.0.1:0");
        let mut args = vec!["--poll", "1d", "--web", any, "--metrics", any, "--hooks", any];
        args.extend(["--hook-secret-file", &hook_secret, "--bootstrap-secret-file", &bootstrap_secret]);
        args.extend(["--bootstrap-listen", &bootstrap]);
        let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
        let hub = Hub::start_with_args(&files, &args)?;
        let token = hub.fleet.drover(&["token", "create", "ci"])?.trim().to_owned();
        let join_token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?;
        let (spoke, spoke_metrics) = start_spoke(&hub.fleet, &join_token)?;
        wait_for("the spoke connects", || Ok(hub.fleet.cluster("a").is_ok_and(|one| one["connected"] == true)))?;
        hub.fleet.wait_settled(&hub.head()?)?;
        Ok(Self { spoke, hub, bootstrap, spoke_metrics, token, _secrets: secrets })
    }

    fn connect(&self, port: Port) -> Result<Box<dyn Socket>> {
        let address = match port {
            Grpc => self.hub.address()?.parse()?,
            GrpcInTls => return Ok(Box::new(self.handshake(Grpc)??)),
            Bootstrap => self.bootstrap.parse()?,
            Hooks => webhook::address(&self.hub, "hooks")?,
            Web => webhook::address(&self.hub, "web")?,
            Metrics => webhook::address(&self.hub, "metrics")?,
            SpokeMetrics => self.spoke_metrics.parse()?,
            SpokeAdmin => {
                let socket = UnixStream::connect(self.hub.fleet.spoke_dir("a").join("spoke.sock"))?;
                socket.set_read_timeout(Some(STEP_TIMEOUT))?;
                socket.set_write_timeout(Some(STEP_TIMEOUT))?;
                return Ok(Box::new(socket));
            }
        };
        Ok(Box::new(webhook::connect(address)?))
    }

    fn handshake(&self, port: Port) -> Result<io::Result<impl Socket + use<>>> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.hub.context.ca.as_bytes())?)?;
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let mut config =
            builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let mut tls = ClientConnection::new(Arc::new(config), ServerName::try_from("drover-hub")?)?;
        let mut socket = self.connect(port)?;
        Ok(tls.complete_io(&mut socket).map(|_| StreamOwned::new(tls, socket)))
    }

    fn api_request(&self, connection: &str) -> String {
        let token = &self.token;
        format!(
            "GET {API} HTTP/1.1\r\nHost: localhost\r\nConnection: {connection}\r\nAuthorization: Bearer {token}\r\n\r\n"
        )
    }

    /// Sends one valid request on a new connection, without retries.
    fn check_serves(&self, port: Port) -> Result<()> {
        let (request, expected) = match port {
            Grpc | GrpcInTls => {
                let status = async {
                    Ok(self
                        .hub
                        .status_client(Some(&self.hub.admin()))?
                        .get_summary(GetSummaryRequest::default())
                        .await?)
                };
                let served: Result<_> =
                    tokio::runtime::Runtime::new()?.block_on(async { timeout(STEP_TIMEOUT, status).await? });
                return served.map(drop);
            }
            // A real call would add a replica, as in `bootstrap`. This client gets as far as the port's own certificate.
            Bootstrap => {
                let error = self.handshake(port)?.err().context("the bootstrap port has the hub's certificate")?;
                ensure!(error.to_string().contains("invalid peer certificate"), "{error}");
                return Ok(());
            }
            Hooks => {
                let headers = webhook::signed_headers(SECRET, "ping", "{}");
                (
                    format!("POST /hooks/github HTTP/1.1\r\nHost: hub\r\nContent-Length: 2\r\n{headers}\r\n{{}}"),
                    "HTTP/1.1 20",
                )
            }
            Web => (self.api_request("close"), "HTTP/1.1 200"),
            Metrics | SpokeMetrics => ("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n".into(), "HTTP/1.1 200"),
            SpokeAdmin => ("{\"version\":1,\"ask\":\"status\"}\n".into(), "\"Ok\""),
        };
        let mut socket = self.connect(port)?;
        socket.write_all(request.as_bytes())?;
        let response = until_closed(&mut socket)?;
        ensure!(response.contains(expected), "{port:?} does not serve a valid request: {response:?}");
        Ok(())
    }

    /// Runs `send`, and checks that every port still serves and that neither program's memory has grown.
    fn check_unharmed_by(&self, send: impl FnOnce() -> Result<()>) -> Result<()> {
        let peaks = || {
            for port in [Grpc, Bootstrap, Hooks, Web, Metrics, SpokeMetrics, SpokeAdmin] {
                self.check_serves(port).with_context(|| format!("{port:?}"))?;
            }
            anyhow::Ok([procfs::peak_rss_bytes(self.hub.pid()?)?, procfs::peak_rss_bytes(self.spoke.pid())?])
        };
        let before = peaks()?;
        send()?;
        let after = peaks()?;
        let is_level = before.iter().zip(after).all(|(before, after)| after < before + GROWTH_BYTES_MAX);
        ensure!(is_level, "the peak memory of hub and spoke grew from {before:?} to {after:?} bytes");
        Ok(())
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Everything that the program sends before it closes or resets the connection.
fn until_closed(socket: &mut dyn Socket) -> Result<String> {
    let mut response = Vec::new();
    match socket.read_to_end(&mut response) {
        Err(error) if is_timeout(&error) => bail!("the connection was not closed"),
        _ => Ok(String::from_utf8_lossy(&response).into_owned()),
    }
}

/// An HTTP/2 frame on stream 1, without flags.
fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, 0, 0, 0, 0, 1], payload].concat()
}

/// The ports, the start of the input, the bytes that follow it again and again, and a part of the response.
type Endless = (&'static [Port], Vec<u8>, Vec<u8>, &'static str);

fn endless_inputs() -> Vec<Endless> {
    const HTTP: &[Port] = &[Hooks, Web, Metrics, SpokeMetrics];
    let post =
        |path: &str, header: &str| format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{header}\r\n\r\n").into_bytes();
    let (long, chunked) = (format!("Content-Length: {INPUT_BYTES}"), "Transfer-Encoding: chunked");
    let tls_record = [b"\x16\x03\x01\x40\x00".as_slice(), &[0; 0x4000]].concat();
    let h2_header = [b"\0\x01a\x64".as_slice(), &[b'a'; 100]].concat();
    vec![
        (&[Grpc, GrpcInTls, Bootstrap], vec![], vec![0xff], ""),
        (&[Grpc, Bootstrap], b"GET / HTTP/1.1\r\n".into(), b"a: b\r\n".into(), ""),
        // A ClientHello of 16 MiB.
        (&[Grpc, Bootstrap], b"\x16\x03\x01\x00\x04\x01\xff\xff\xff".into(), tls_record, ""),
        // A frame of 16 MiB, and headers in endless CONTINUATION frames.
        (&[GrpcInTls, Web], [PREFACE, b"\xff\xff\xff\x01\0\0\0\0\x01"].concat(), vec![0], ""),
        (&[GrpcInTls, Web], [PREFACE, &frame(1, &h2_header)].concat(), frame(9, &h2_header), ""),
        (HTTP, vec![], vec![0xff], "HTTP/1.1 400"),
        (HTTP, b"GET /".into(), b"a".into(), "HTTP/1.1 431"),
        (HTTP, b"GET / HTTP/1.1\r\nLong: ".into(), b"a".into(), "HTTP/1.1 431"),
        (HTTP, b"GET / HTTP/1.1\r\n".into(), b"a: b\r\n".into(), "HTTP/1.1 431"),
        (HTTP, post("/", "Content-Length: -1"), b"a".into(), "HTTP/1.1 400"),
        (&[Metrics, SpokeMetrics], post("/other", &long), b"a".into(), "HTTP/1.1 404"),
        (&[Hooks], post("/hooks/github", &long), b"a".into(), "HTTP/1.1 401"),
        (&[Web], post(API, &long), b"[".into(), "HTTP/1.1 413"),
        (&[Web], post(API, chunked), b"10\r\n[[[[[[[[[[[[[[[[\r\n".into(), "HTTP/1.1 413"),
        (&[Web], post(API, chunked), b"z".into(), "HTTP/1.1 400"),
        (&[SpokeAdmin], vec![], b"[".into(), "longer than"),
        (&[SpokeAdmin], vec![], b"\xff\n".into(), "not a line of JSON"),
    ]
}

fn send_endless(programs: &Programs, port: Port, (_, start, filler, expected): &Endless) -> Result<()> {
    let (mut socket, block) = (programs.connect(port)?, filler.repeat(64 * 1024 / filler.len()));
    let mut input = std::iter::once(start).chain(std::iter::repeat_n(&block, INPUT_BYTES / block.len()));
    let error = input.try_for_each(|bytes| socket.write_all(bytes)).err().context("the whole input was read")?;
    ensure!(!is_timeout(&error), "the connection was not closed");
    let response = until_closed(&mut socket)?;
    ensure!(response.contains(expected), "expected {expected:?} in {response:?}");
    Ok(())
}

async fn send_bad_messages(programs: &Programs) -> Result<()> {
    let Programs { hub, token, .. } = programs;
    let (anonymous, admin) =
        (Caller::anonymous(&hub.context, hub.address()?)?, Caller::operator(&hub.context, hub.address()?)?);
    let (forged, limit) = (anonymous.with_token("drover_api_00-1.AAAA"), limits::CONTROL_MESSAGE_BYTES_MAX);
    for (caller, rpc, bytes, expected) in [
        (&anonymous, "drover.enroll.v1.Enroll/Join", 100, Code::Internal),
        (&anonymous, "drover.enroll.v1.Enroll/Join", limit, Code::OutOfRange),
        (&anonymous, "drover.peer.v1.Admission/Join", limit, Code::OutOfRange),
        (&anonymous, "grpc.health.v1.Health/Check", limit, Code::OutOfRange),
        (&anonymous, "drover.access.v1.AccessService/CreateSession", limit, Code::ResourceExhausted),
        (&forged, "drover.access.v1.AccessService/GetCaller", limit, Code::ResourceExhausted),
        (&anonymous, "drover.peer.v1.PeerV2/Log", limit, Code::Unauthenticated),
        (&anonymous, "drover.sync.v1.Sync/Connect", limit, Code::Unauthenticated),
        (&anonymous, "drover.control.v1.Control/Execute", limit, Code::Unauthenticated),
        (&forged, "drover.status.v1.StatusService/GetSummary", limit, Code::Unauthenticated),
        (&admin, "drover.control.v1.Control/Execute", limit + 1, Code::OutOfRange),
    ] {
        let result = timeout(STEP_TIMEOUT, caller.first(rpc, vec![0xff; bytes])).await?;
        ensure!(result.as_ref().is_err_and(|status| status.code() == expected), "{rpc}, {bytes} bytes: {result:?}");
    }
    // Each message is within the limit, but there is no end to them.
    let message = Bytes::from(JoinRequest { secret: "a".repeat(16 * 1024), ..Default::default() }.encode_to_vec());
    let messages = tokio_stream::iter(std::iter::repeat_n(message, INPUT_BYTES / (16 * 1024)));
    let status = raw::open(anonymous.channel.clone(), JOIN, messages).await.err().context("no refusal")?;
    ensure!(status.message().contains("More than one request message"), "{status}");
    // The message is within the limit, but an anonymous connection may send less.
    let refused = anonymous.first("drover.access.v1.AccessService/CreateSession", vec![0xff; limit]).await;
    let status = refused.err().context("no refusal")?;
    ensure!(status.message().contains("until it has presented valid credentials"), "{status}");
    // Each body is within the limit, but they share one connection.
    let web = Endpoint::from_shared(hub.fleet.endpoint("web")?)?.connect().await?;
    let body = || {
        tokio_stream::once(Bytes::from(vec![0; hub_web::limits::WEB_BODY_BYTES_MAX - 1024]))
            .chain(tokio_stream::pending())
    };
    let mut calls: tokio::task::JoinSet<_> = (0..3).map(|_| raw::open(web.clone(), API, body())).collect();
    let mut response = calls.join_next().await.context("no calls")???;
    // The response is not gRPC, and the error of reading it names the HTTP status.
    let status = response.message().await.err().context("the response is gRPC")?;
    ensure!(status.message().contains("413"), "{status}");
    // A valid token lifts the limit of its connection.
    let large = GetCallerRequest { bundles: vec!["main/web".into(); limits::ANONYMOUS_BODIES_BYTES_MAX / 8] };
    let result =
        anonymous.with_token(token).first("drover.access.v1.AccessService/GetCaller", large.encode_to_vec()).await;
    ensure!(!result.is_err_and(|status| status.code() == Code::ResourceExhausted));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn oversized_and_malformed_input_is_refused_in_bounded_memory() -> Result<()> {
    let programs = Programs::start()?;
    programs.check_unharmed_by(|| {
        for (row, input) in endless_inputs().iter().enumerate() {
            for port in input.0 {
                send_endless(&programs, *port, input).with_context(|| format!("row {row} on {port:?}"))?;
            }
        }
        tokio::runtime::Runtime::new()?.block_on(Box::pin(send_bad_messages(&programs)))
    })
}

#[test]
#[ignore = "slow end-to-end test"]
fn stalled_connections_time_out() -> Result<()> {
    let programs = Programs::start()?;
    let head = b"GET / HTTP/1.1\r\n".as_slice();
    let body = format!("POST {API} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{{");
    let mut inputs = vec![(Grpc, CLIENT_HELLO), (GrpcInTls, PREFACE), (Bootstrap, CLIENT_HELLO)];
    inputs.extend([(Hooks, head), (Metrics, head), (SpokeMetrics, head)]);
    // These take more than ten seconds.
    inputs.extend(quick_or_full(vec![], vec![(Web, head), (Web, PREFACE), (Web, body.as_bytes()), (SpokeAdmin, b"{")]));
    programs.check_unharmed_by(|| {
        let mut stalled = Vec::new();
        for (port, input) in inputs {
            let (silent, mut started) = (programs.connect(port)?, programs.connect(port)?);
            started.write_all(input)?;
            stalled.extend([(port, silent), (port, started)]);
        }
        let status = tokio::runtime::Runtime::new()?.block_on(async {
            let call = raw::open(programs.hub.channel(None)?, JOIN, tokio_stream::pending());
            timeout(STEP_TIMEOUT, call).await?.err().context("a request without a message was answered")
        })?;
        ensure!(status.code() == Code::DeadlineExceeded, "{status}");
        stalled.iter_mut().try_for_each(|(port, socket)| until_closed(socket).map(drop).context(format!("{port:?}")))
    })
}

#[test]
#[ignore = "slow end-to-end test"]
fn idle_connections_do_not_lock_out_a_client() -> Result<()> {
    let open_files = hub_listener::raise_file_limit();
    ensure!(open_files >= 4_096, "this test needs 4,096 open files, but the hard limit is {open_files}");
    let programs = Programs::start()?;
    let flood = |port: Port, limit: usize| {
        let mut signed_in = (port == Web).then(|| programs.connect(Web)).transpose()?;
        if let Some(socket) = &mut signed_in {
            socket.write_all(programs.api_request("keep-alive").as_bytes())?;
            socket.read_exact(&mut [0; "HTTP/1.1 200".len()])?;
        }
        let mut idle = (0..limit + 8).map(|_| programs.connect(port)).collect::<Result<Vec<_>>>()?;
        programs.check_serves(port)?;
        until_closed(&mut idle[0])?;
        if let Some(socket) = &mut signed_in {
            socket.write_all(programs.api_request("close").as_bytes())?;
            ensure!(until_closed(socket)?.contains("HTTP/1.1 200"), "an authenticated connection was closed");
        }
        anyhow::Ok(())
    };
    std::thread::scope(|scope| {
        let floods = [
            (Grpc, limits::TLS_HANDSHAKES_MAX),
            (Bootstrap, limits::BOOTSTRAP_HANDSHAKES_MAX),
            (Hooks, limits::WEBHOOK_CONNECTIONS_MAX),
            (Web, hub_web::limits::WEB_ANONYMOUS_CONNECTIONS_MAX),
            (Metrics, limits::METRICS_CONNECTIONS_MAX),
        ];
        let threads = floods.map(|(port, limit)| scope.spawn(move || flood(port, limit).context(format!("{port:?}"))));
        threads.into_iter().try_for_each(|thread| thread.join().unwrap())
    })?;
    ensure!(webhook::metric(&programs.hub, "drover_hub_streams")? == 1, "the spoke was disconnected");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn hub_that_runs_out_of_file_descriptors_closes_idle_connections() -> Result<()> {
    let programs = Programs::start()?;
    let pid = programs.hub.pid()?;
    let limit = Some(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count() as u64 + 32);
    let hub = Pid::from_raw(pid.try_into()?).context("no process id")?;
    prlimit(Some(hub), Resource::Nofile, Rlimit { current: limit, maximum: limit })?;
    let _idle = (0..48).map(|_| programs.connect(Grpc)).collect::<Result<Vec<_>>>()?;
    wait_for("the warning", || Ok(programs.hub.fleet.hub_log().contains("check the open file limit")))?;
    programs.check_serves(Grpc)
}

#[test]
#[ignore = "slow end-to-end test"]
fn hub_raises_its_open_file_limit() -> Result<()> {
    let fleet = fleet::Fleet::new()?;
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -Sn 256 && exec \"$@\"", "sh"]).arg(fleet::program("drover-hub")?);
    command.args(["run", "--listen", "127.0.0.1:0", "--print-ready", "--dir"]).arg(fleet.hub_dir());
    command.arg("--source").arg(fleet.repo.dir());
    let hub = Process::start("drover-hub", command, &fleet.dir().join("limited.log"))?;
    wait_for("the hub is ready", || Ok(std::fs::read_to_string(hub.log())?.contains("\"ready\":true")))?;
    let all = std::fs::read_to_string(format!("/proc/{}/limits", hub.pid()))?;
    let soft = all.lines().find_map(|line| line.strip_prefix("Max open files")?.split_whitespace().next());
    assert_eq!(soft, Some(&*sys::descriptor_limits()?.1.min(limits::OPEN_FILES_WANTED).to_string()));
    Ok(())
}

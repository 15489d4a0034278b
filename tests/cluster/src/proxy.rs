//! A fault-injecting proxy for a real API server. It delays, drops or answers requests.
//!
//! It uses plain HTTP towards the spoke and TLS towards the server, with one connection per request.

use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::{Value as Json, json};
use tests_tools::Cluster;

/// The method and path of a request.
#[derive(Clone, Debug)]
pub struct RequestHead {
    /// `GET`, `PATCH`, …
    pub method: String,
    /// Path and query.
    pub path: String,
}

impl RequestHead {
    /// Whether the request is a write other than a dry run.
    #[must_use]
    pub fn is_write(&self) -> bool {
        self.method != "GET" && !self.path.contains("dryRun=All")
    }

    /// Whether the request is for a bundle's object, as opposed to the spoke's own state or an Event.
    #[must_use]
    pub fn is_for_bundle_object(&self) -> bool {
        !self.path.contains("/drover-system/") && !self.path.contains("/events")
    }

    #[must_use]
    pub fn is_watch(&self) -> bool {
        self.path.contains("watch=true")
    }
}

/// The action to take on a request. It is chosen on the request's own thread, so the policy may block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProxyAction {
    /// Forward the request and its response.
    Forward,
    /// Forward the request and discard its response.
    DropResponse,
    /// Close the connection without forwarding the request.
    DropRequest,
    /// Send this response without forwarding the request.
    Respond(String),
}

/// Chooses the action for each request.
pub type ProxyPolicy = Arc<dyn Fn(&RequestHead) -> ProxyAction + Send + Sync>;

/// A running proxy. Its threads exit when their connections close.
#[derive(Debug)]
pub struct Proxy {
    kubeconfig: PathBuf,
    watches: Watches,
}

/// The client connections of open watches.
type Watches = Arc<Mutex<Vec<Weak<TcpStream>>>>;

struct Upstream {
    address: String,
    tls: Arc<ClientConfig>,
    policy: ProxyPolicy,
    /// Called after a response has been discarded.
    on_response_dropped: Arc<dyn Fn(&RequestHead) + Send + Sync>,
    watches: Watches,
}

impl Proxy {
    /// Starts a proxy for the cluster and writes a kubeconfig that points to it.
    pub fn start(
        cluster: &Cluster,
        kubeconfig: &Path,
        judge: ProxyPolicy,
        lost: Arc<dyn Fn(&RequestHead) + Send + Sync>,
    ) -> Result<Self> {
        crate::conformance::World::install_provider();
        let mut config = super::site::admin_config(cluster)?;
        let server = &mut config["clusters"][0]["cluster"];
        let address = server["server"].as_str().and_then(|url| url.strip_prefix("https://"));
        let address = address.context("no server in the kubeconfig")?.to_owned();
        let mut roots = RootCertStore::empty();
        let pem = std::fs::read(cluster.dir().join("apiserver.crt")).context("read the server's certificate")?;
        for certificate in CertificateDer::pem_slice_iter(&pem) {
            roots.add(certificate?)?;
        }
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?;
        let tls = Arc::new(builder.with_root_certificates(roots).with_no_client_auth());
        let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
        *server = json!({"server": format!("http://{}", listener.local_addr()?)});
        std::fs::write(kubeconfig, Json::to_string(&config)).context("write a kubeconfig")?;
        let watches = Watches::default();
        let upstream =
            Arc::new(Upstream { address, tls, policy: judge, on_response_dropped: lost, watches: watches.clone() });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (upstream, stream) = (upstream.clone(), Arc::new(stream));
                // On any error, the client sees a closed connection.
                thread::spawn(move || drop(upstream.serve(&stream)));
            }
        });
        Ok(Self { kubeconfig: kubeconfig.to_owned(), watches })
    }

    /// Closes all open watches, as a server restart would.
    pub fn end_watches(&self) {
        let watches = std::mem::take(&mut *self.watches.lock());
        for client in watches.iter().filter_map(Weak::upgrade) {
            // The client may have disconnected already.
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    /// The path of the kubeconfig that points to the proxy.
    #[must_use]
    pub fn kubeconfig(&self) -> PathBuf {
        self.kubeconfig.clone()
    }
}

impl Upstream {
    fn serve(&self, client: &Arc<TcpStream>) -> Result<()> {
        let (mut head, body) = read_request(BufReader::new(&**client))?;
        let mut parts = head.split_whitespace().map(str::to_owned);
        let request = RequestHead {
            method: parts.next().unwrap_or_default(),
            path: parts.next().context("no path in a request")?,
        };
        let verdict = (self.policy)(&request);
        let mut to_client = &**client;
        match verdict {
            ProxyAction::DropRequest => return Ok(()),
            ProxyAction::Respond(answer) => return to_client.write_all(answer.as_bytes()).context("answer"),
            ProxyAction::Forward | ProxyAction::DropResponse => {}
        }
        if request.is_watch() {
            let mut watches = self.watches.lock();
            watches.retain(|one| one.strong_count() > 0);
            watches.push(Arc::downgrade(client));
        }
        head.push_str("Connection: close\r\n\r\n");
        let mut server = self.connect()?;
        server.write_all(head.as_bytes())?;
        server.write_all(&body)?;
        server.flush()?;
        let mut buffer = vec![0; 64 * 1024];
        loop {
            // Treat a close without a TLS close_notify as the end of the response.
            let read = server.read(&mut buffer).unwrap_or(0);
            if read == 0 {
                break;
            }
            if verdict == ProxyAction::Forward {
                to_client.write_all(&buffer[..read])?;
            }
        }
        if verdict == ProxyAction::DropResponse {
            (self.on_response_dropped)(&request);
        }
        Ok(())
    }

    fn connect(&self) -> Result<StreamOwned<ClientConnection, TcpStream>> {
        let tcp = TcpStream::connect(&self.address)?;
        tcp.set_nodelay(true)?;
        let name = ServerName::try_from("127.0.0.1").context("invalid TLS server name")?;
        Ok(StreamOwned::new(ClientConnection::new(self.tls.clone(), name)?, tcp))
    }
}

/// Reads an HTTP/1.1 request. Returns its head, without the `Connection` header and the blank line, and its body.
pub(crate) fn read_request(mut reader: impl BufRead) -> Result<(String, Vec<u8>)> {
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        ensure!(reader.read_line(&mut line)? > 0, "the client hung up");
        if line.trim().is_empty() {
            break;
        }
        let lower = line.to_ascii_lowercase();
        if let Some(value) = lower.strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        if !lower.starts_with("connection:") {
            head.push_str(&line);
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok((head, body))
}

/// Builds an HTTP response with a Kubernetes `Status` body.
#[must_use]
pub fn status(code: u16, reason: &str, message: &str, headers: &str) -> String {
    let status = json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": reason, "code": code,
        "message": message});
    let body = status.to_string();
    format!(
        "HTTP/1.1 {code} {reason}\r\nContent-Type: application/json\r\n{headers}Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
}

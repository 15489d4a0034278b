//! A minimal HTTPS server for the API server to call, used as an admission webhook or an aggregated API server.

use std::io::{BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::Value as Json;
use tests_tools::Cluster;

use crate::conformance::World;
use crate::proxy::read_request;

/// Serves on 127.0.0.1 with the API server's own certificate until the process exits, and returns the port.
/// `handler` maps each request body (`Null` if it is not JSON) to an HTTP status and body.
pub fn serve(cluster: &Cluster, handler: impl Fn(&Json) -> (u16, Json) + Send + Sync + 'static) -> Result<u16> {
    World::install_provider();
    let chain = CertificateDer::pem_file_iter(cluster.dir().join("apiserver.crt"))?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(cluster.dir().join("apiserver.key"))?;
    let builder = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?;
    let tls = Arc::new(builder.with_no_client_auth().with_single_cert(chain, key)?);
    let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
    let (port, handler) = (listener.local_addr()?.port(), Arc::new(handler));
    std::thread::spawn(move || {
        for tcp in listener.incoming().flatten() {
            let (tls, handler) = (tls.clone(), handler.clone());
            // Errors are ignored: a client that disconnects will retry.
            std::thread::spawn(move || drop(serve_one(tcp, tls, &*handler)));
        }
    });
    Ok(port)
}

fn serve_one(tcp: TcpStream, tls: Arc<ServerConfig>, handler: &impl Fn(&Json) -> (u16, Json)) -> Result<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(tls)?, tcp);
    let (_, request) = read_request(BufReader::new(&mut stream))?;
    let (code, body) = handler(&serde_json::from_slice(&request).unwrap_or_default());
    let body = body.to_string();
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {code} \r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )?;
    stream.conn.send_close_notify();
    Ok(stream.flush()?)
}

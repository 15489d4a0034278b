//! A small HTTPS server for a real API server to call: an admission webhook, or the server of one more group.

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

/// Serves on a port of 127.0.0.1, which is the answer, until the process ends. `answer` gets the body of each request, `Null`
/// where that is no JSON, and gives HTTP status and body. The certificate is that of the cluster's own API server.
///
/// # Errors
/// No port is free, or the certificate can't be read.
pub fn serve(cluster: &Cluster, answer: impl Fn(&Json) -> (u16, Json) + Send + Sync + 'static) -> Result<u16> {
    World::install_provider();
    let chain = CertificateDer::pem_file_iter(cluster.dir().join("apiserver.crt"))?.collect::<Result<_, _>>()?;
    let key = PrivateKeyDer::from_pem_file(cluster.dir().join("apiserver.key"))?;
    let tls = Arc::new(ServerConfig::builder().with_no_client_auth().with_single_cert(chain, key)?);
    let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
    let (port, answer) = (listener.local_addr()?.port(), Arc::new(answer));
    std::thread::spawn(move || {
        for tcp in listener.incoming().flatten() {
            let (tls, answer) = (tls.clone(), answer.clone());
            // Whoever hangs up asks again.
            std::thread::spawn(move || drop(serve_one(tcp, tls, &*answer)));
        }
    });
    Ok(port)
}

fn serve_one(tcp: TcpStream, tls: Arc<ServerConfig>, answer: &impl Fn(&Json) -> (u16, Json)) -> Result<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(tls)?, tcp);
    let (_, asked) = read_request(BufReader::new(&mut stream))?;
    let (code, body) = answer(&serde_json::from_slice(&asked).unwrap_or_default());
    let body = body.to_string();
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {code} \r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    )?;
    stream.conn.send_close_notify();
    Ok(stream.flush()?)
}

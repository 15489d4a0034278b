//! Runs nginx as a reverse proxy that terminates TLS: for a registry with client certificates, or for WebSockets.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use tempfile::TempDir;

use crate::cluster::free_port;
use crate::process::{Listening, Process};
use crate::tools::{self, Program};

const START_MAX: Duration = Duration::from_secs(20);
/// Another process can take a free port before nginx binds it.
const TRIES: usize = 5;

/// A running nginx, killed on drop.
#[derive(Debug)]
pub struct Nginx {
    // Dropped before its folder.
    _process: Process,
    _dir: TempDir,
    port: u16,
    ca: String,
    client: (String, String),
}

impl Nginx {
    /// Starts a proxy for `origin` (`https://HOST:PORT`), without verifying the origin's certificate.
    pub fn proxy_for(origin: &str) -> Result<Self> {
        let server = format!(
            "ssl_client_certificate ca.pem;\n    ssl_verify_client on;\n    location / {{ proxy_pass {origin}; proxy_ssl_verify off; }}"
        );
        Self::start(None, "", &server)
    }

    /// Balances WebSockets over `backends` (`HOST:PORT`) on a port that the hubs already advertise. Its certificate is also
    /// valid for `hub.test` and `stripped.test`; requests for the latter lose their upgrade headers. Like a web application
    /// firewall, it refuses a request without a `User-Agent`.
    pub fn for_websockets(port: u16, backends: &[String]) -> Result<Self> {
        let servers: String = backends.iter().flat_map(|backend| ["server ", backend, " max_fails=0; "]).collect();
        let http = format!(
            "upstream hubs {{ {servers}}}\n  map $host $upgrade {{ default $http_upgrade; stripped.test ''; }}"
        );
        let server = "if ($http_user_agent = '') { return 403; }\n    \
                      location / {\n      proxy_pass http://hubs;\n      proxy_http_version 1.1;\n      \
                      proxy_set_header Upgrade $upgrade;\n      proxy_set_header Connection upgrade;\n    }";
        Self::start(Some(port), &http, server)
    }

    fn start(port: Option<u16>, http: &str, server: &str) -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for nginx")?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // Equal names would make each certificate look like its own issuer.
        params.distinguished_name.push(DnType::CommonName, "the CA");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let (certificate, key) = issued(&issuer, ExtendedKeyUsagePurpose::ServerAuth)?;
        for (name, text) in [("server.pem", certificate), ("server.key", key), ("ca.pem", issuer.pem())] {
            fs::write(dir.path().join(name), text)?;
        }
        let client = issued(&issuer, ExtendedKeyUsagePurpose::ClientAuth)?;
        for _ in 0..TRIES {
            let port = port.map_or_else(free_port, Ok)?;
            fs::write(dir.path().join("nginx.conf"), config(port, http, server))?;
            let mut process = Process::start("nginx", command(dir.path())?, &dir.path().join("nginx.log"))?;
            if let Listening::PortTaken = process.wait_listening(port, START_MAX)? {
                continue;
            }
            return Ok(Self { _process: process, _dir: dir, port, ca: issuer.pem(), client });
        }
        bail!("the chosen port was taken by another process {TRIES} times")
    }

    /// The proxy's address, as `https://HOST:PORT`.
    #[must_use]
    pub fn origin(&self) -> String {
        format!("https://localhost:{}", self.port)
    }

    /// The CA of its certificate, in PEM.
    #[must_use]
    pub fn ca(&self) -> &str {
        &self.ca
    }

    /// An accepted client certificate and its key, in PEM.
    #[must_use]
    pub fn client(&self) -> (&str, &str) {
        (&self.client.0, &self.client.1)
    }
}

fn issued(issuer: &CertifiedIssuer<'_, KeyPair>, usage: ExtendedKeyUsagePurpose) -> Result<(String, String)> {
    let mut params = CertificateParams::new(["localhost", "hub.test", "stripped.test"].map(str::to_owned))?;
    params.extended_key_usages = vec![usage];
    params.distinguished_name.push(DnType::CommonName, "not the CA");
    let key = KeyPair::generate()?;
    Ok((params.signed_by(&key, issuer)?.pem(), key.serialize_pem()))
}

fn command(dir: &Path) -> Result<Command> {
    let mut command = Command::new(tools::program(Program::Nginx)?);
    command.arg("-p").arg(dir).arg("-c").arg(dir.join("nginx.conf")).args(["-e", "stderr"]);
    Ok(command)
}

/// No master process, so that killing one process stops nginx. `user` then has no effect, but its default may not
/// exist.
fn config(port: u16, http: &str, server: &str) -> String {
    format!(
        "user root root;\ndaemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr info;\nevents {{}}\n\
         http {{\n  access_log off;\n  client_max_body_size 64m;\n  client_body_temp_path body;\n  \
         proxy_temp_path proxy;\n  fastcgi_temp_path fastcgi;\n  uwsgi_temp_path uwsgi;\n  scgi_temp_path scgi;\n  \
         {http}\n  server {{\n    listen 127.0.0.1:{port} ssl;\n    ssl_certificate server.pem;\n    \
         ssl_certificate_key server.key;\n    {server}\n  }}\n}}\n"
    )
}

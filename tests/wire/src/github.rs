//! A mock of GitHub Enterprise Server: an API that verifies a GitHub App's JWT and issues installation tokens, and
//! `git http-backend` behind those tokens.
//!
//! Its port is also an HTTP proxy, and it rejects clients that bypass that proxy. Its certificate is from a private CA.

use std::collections::BTreeMap;
use std::io::{BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value as Json, json};

use crate::git_http::Request;

pub const APP_ID: &str = "7";
pub const INSTALLATION_ID: &str = "42";
/// The app's key in both formats.
pub const KEY_PKCS1: &str = include_str!("../../../hub/git/tests/keys/app-pkcs1.pem");
pub const KEY_PKCS8: &str = include_str!("../../../hub/git/tests/keys/app-pkcs8.pem");
/// The start of every token.
pub const TOKEN_PREFIX: &str = "ghs_";

#[derive(Default)]
pub struct State {
    /// The work trees of the repositories of the owner `acme` on which the app is installed.
    repositories: BTreeMap<String, PathBuf>,
    /// The only valid token for each repository and set of permissions.
    current: BTreeMap<(String, String), String>,
    /// The repository and permissions of each token that was issued.
    pub issued: Vec<(String, Json)>,
    pub token_secs: i64,
    pub is_token_api_down: bool,
    /// Git requests with a token that is not the current one.
    pub rejected_fetches: usize,
    /// The commits that got a status.
    pub statuses: Vec<String>,
}

/// Serves until the process exits.
pub struct GitHub {
    port: u16,
    ca: String,
    state: Arc<Mutex<State>>,
}

impl GitHub {
    pub fn start() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let ca = tests_tools::gitea::certificates(dir.path())?;
        let chain = vec![CertificateDer::from_pem_file(dir.path().join("tls.crt"))?];
        let tls = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(dir.path().join("tls.key"))?)?;
        let (tls, listener) = (Arc::new(tls), TcpListener::bind("127.0.0.1:0")?);
        let state = Arc::new(Mutex::new(State { token_secs: 3_600, ..State::default() }));
        let github = Self { port: listener.local_addr()?.port(), ca, state: Arc::clone(&state) };
        std::thread::spawn(move || {
            for tcp in listener.incoming().flatten() {
                let (tls, state) = (Arc::clone(&tls), Arc::clone(&state));
                // The client reports a failed connection.
                std::thread::spawn(move || drop(serve(tcp, tls, &state)));
            }
        });
        Ok(github)
    }

    /// Serves a work tree as `acme/NAME`, with the app installed on it.
    pub fn install(&self, name: &str, tree: &Path) {
        self.state().repositories.insert(name.to_owned(), tree.to_owned());
    }

    pub fn revoke_tokens(&self) {
        self.state().current.clear();
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    #[must_use]
    pub fn url(&self, name: &str) -> String {
        format!("https://localhost:{}/acme/{name}.git", self.port)
    }

    #[must_use]
    pub fn api(&self) -> String {
        format!("https://localhost:{}/api/v3", self.port)
    }

    /// The CA of its certificate, in PEM.
    #[must_use]
    pub fn ca(&self) -> &str {
        &self.ca
    }

    /// The environment of a client. It overrides every proxy variable of the machine that affects HTTPS.
    #[must_use]
    pub fn proxy_env(&self) -> Vec<(String, String)> {
        let proxy = format!("http://127.0.0.1:{}", self.port);
        let variables = [("HTTPS_PROXY", &*proxy), ("https_proxy", &proxy), ("NO_PROXY", ""), ("no_proxy", "")];
        variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }
}

/// Also accepts a connection without the proxy for commit statuses, which are never proxied to loopback.
fn serve(mut tcp: TcpStream, tls: Arc<ServerConfig>, state: &Mutex<State>) -> Result<()> {
    let mut first = [0];
    let is_proxied = tcp.peek(&mut first)? == 1 && first == *b"C";
    if is_proxied {
        let connect = Request::read(&mut BufReader::new(&tcp))?;
        ensure!(connect.path == format!("localhost:{}", tcp.local_addr()?.port()), "not this server");
        tcp.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    }
    let mut stream = StreamOwned::new(ServerConnection::new(tls)?, tcp);
    let request = Request::read(&mut BufReader::new(&mut stream))?;
    ensure!(is_proxied || request.path.contains("/statuses/"), "the proxy was bypassed");
    let (status, headers, body) = match request.path.strip_prefix("/api/v3/") {
        Some(path) => {
            let (status, json) = state.lock().api(&request, path);
            (status, "Content-Type: application/json".to_owned(), json.to_string().into_bytes())
        }
        None => git(&request, state)?,
    };
    write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len())?;
    stream.write_all(&body)?;
    stream.conn.send_close_notify();
    Ok(stream.flush()?)
}

impl State {
    fn api(&mut self, request: &Request, path: &str) -> (u16, Json) {
        let error = |status, message: &str| (status, json!({"message": message}));
        let bearer = request.header("authorization").strip_prefix("Bearer ").unwrap_or_default();
        let route = (request.method.as_str(), &path.split('/').collect::<Vec<_>>()[..]);
        if request.header("user-agent").is_empty() {
            return error(403, "Please make sure your request has a User-Agent header");
        }
        if let ("POST", ["repos", "acme", name, "statuses", commit]) = route {
            if !self.accepts(name, &json!({"statuses": "write"}), bearer) {
                return error(401, "Bad credentials");
            }
            self.statuses.push((*commit).to_owned());
            return (201, json!({}));
        }
        if let Err(reason) = verify_jwt(bearer) {
            // Echoes the JWT, which the hub must not pass on.
            return error(401, &format!("{reason}: {bearer}"));
        }
        match route {
            _ if self.is_token_api_down => error(503, "Service unavailable"),
            ("GET", ["repos", "acme", name, "installation"]) if self.repositories.contains_key(*name) => {
                (200, json!({"id": INSTALLATION_ID.parse::<u64>().ok()}))
            }
            ("POST", ["app", "installations", INSTALLATION_ID, "access_tokens"]) => {
                let scope: Json = serde_json::from_slice(&request.body).unwrap_or_default();
                let name = scope["repositories"][0].as_str().unwrap_or_default().to_owned();
                if !self.repositories.contains_key(&name) {
                    return error(422, "There is at least one repository that does not exist or is not accessible");
                }
                let token = format!("{TOKEN_PREFIX}{}", self.issued.len());
                self.current.insert((name.clone(), scope["permissions"].to_string()), token.clone());
                self.issued.push((name, scope["permissions"].clone()));
                let expires_at = Timestamp::from_second(Timestamp::now().as_second() + self.token_secs);
                (201, json!({"token": token, "expires_at": expires_at.unwrap_or_default().to_string()}))
            }
            _ => error(404, "Not Found"),
        }
    }

    fn accepts(&self, name: &str, permissions: &Json, token: &str) -> bool {
        self.current.get(&(name.to_owned(), permissions.to_string())).is_some_and(|current| current == token)
    }
}

/// Applies the rules of GitHub's "Generating a JSON Web Token (JWT) for a GitHub App".
fn verify_jwt(jwt: &str) -> Result<()> {
    let [header, claims, signature] = jwt.split('.').collect::<Vec<_>>()[..] else { bail!("not a JWT") };
    let key = RsaKeyPair::from_pkcs8(PrivatePkcs8KeyDer::from_pem_slice(KEY_PKCS8.as_bytes())?.secret_pkcs8_der())?;
    UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key().as_ref())
        .verify(format!("{header}.{claims}").as_bytes(), &URL_SAFE_NO_PAD.decode(signature)?)
        .context("wrong signature")?;
    let decode = |part: &str| -> Result<Json> { Ok(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part)?)?) };
    let (header, claims, now) = (decode(header)?, decode(claims)?, Timestamp::now().as_second());
    ensure!(header["alg"] == "RS256", "wrong algorithm");
    ensure!(claims["iss"].to_string().trim_matches('"') == APP_ID, "unknown issuer");
    ensure!(claims["iat"].as_i64().is_some_and(|at| at <= now), "iat must be an integer in the past");
    ensure!(claims["exp"].as_i64().is_some_and(|at| now < at && at <= now + 600), "exp must be within ten minutes");
    Ok(())
}

/// Returns the status, the header lines and the body.
fn git(request: &Request, state: &Mutex<State>) -> Result<(u16, String, Vec<u8>)> {
    let (name, rest) =
        request.path.strip_prefix("/acme/").and_then(|path| path.split_once(".git")).context("not Git")?;
    let login = STANDARD.decode(request.header("authorization").trim_start_matches("Basic "))?;
    let token = str::from_utf8(&login)?.strip_prefix("x-access-token:").unwrap_or_default();
    let mut state = state.lock();
    if !state.accepts(name, &json!({"contents": "read"}), token) {
        state.rejected_fetches += usize::from(!login.is_empty());
        return Ok((401, "WWW-Authenticate: Basic realm=\"GitHub\"".to_owned(), Vec::new()));
    }
    let root = state.repositories.get(name).context("no repository")?.join(".git");
    drop(state);
    request.run_backend(&root, rest)
}

//! A container registry that records its requests. It has token authentication and paging, which the real one of the
//! tests lacks, and can give any answer.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use parking_lot::{Mutex, MutexGuard};
use proto_model::Digest;
use serde_json::json;

use crate::STEP_TIMEOUT;

pub const USER: &str = "ada";
pub const PASSWORD: &str = "hunter2";
const LOGIN: &str = "Basic YWRhOmh1bnRlcjI=";
pub const TOKEN: &str = "a-pull-token";

/// A status, header lines that each end in CRLF, and a body.
pub type Answer = (u16, String, String);

#[derive(Clone, Debug)]
pub struct Request {
    /// The method and the target, such as `GET /token`.
    pub line: String,
    pub authorization: Option<String>,
}

#[derive(Default)]
pub struct State {
    /// The tags of every repository.
    pub tags: Vec<String>,
    pub requests: Vec<Request>,
    /// Replaces the answer to requests whose line contains the text. `None` leaves them unanswered.
    pub fault: Option<(&'static str, Option<Answer>)>,
    is_stopped: bool,
}

/// Stops when dropped.
pub struct MockRegistry {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl MockRegistry {
    /// Listens on a free loopback port, without TLS.
    pub fn start(tags: impl IntoIterator<Item = impl Into<String>>) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let state =
            Arc::new(Mutex::new(State { tags: tags.into_iter().map(Into::into).collect(), ..State::default() }));
        let (address, shared) = (listener.local_addr()?, Arc::clone(&state));
        std::thread::spawn(move || {
            let mut hanging = Vec::new();
            for mut stream in listener.incoming().flatten().take_while(|_| !shared.lock().is_stopped) {
                let Ok(request) = read(&stream) else { continue };
                let answer = shared.lock().answer(request, address);
                let Some((status, headers, body)) = answer else {
                    hanging.push(stream);
                    continue;
                };
                let head =
                    format!("HTTP/1.1 {status} X\r\n{headers}connection: close\r\ncontent-length: {}", body.len());
                let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes());
            }
        });
        Ok(Self { address, state })
    }

    #[must_use]
    pub fn host(&self) -> String {
        self.address.to_string()
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The request lines since the last call.
    #[must_use]
    pub fn take_requests(&self) -> Vec<String> {
        self.state().requests.drain(..).map(|request| request.line).collect()
    }
}

impl Drop for MockRegistry {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        // Wakes the thread.
        let _ = TcpStream::connect(self.address);
    }
}

/// The digest that the registry reports for a tag.
#[must_use]
pub fn digest(tag: &str) -> String {
    format!("sha256:{}", Digest::of(tag.as_bytes()))
}

impl State {
    fn answer(&mut self, request: Request, address: SocketAddr) -> Option<Answer> {
        self.requests.push(request.clone());
        if let Some((_, answer)) = self.fault.as_ref().filter(|(text, _)| request.line.contains(text)) {
            return answer.clone();
        }
        let target = request.line.split(' ').nth(1).unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let number = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok());
        let empty = |status, headers: String| (status, headers, String::new());
        Some(match (path.split_once("/manifests/"), request.authorization.as_deref().unwrap_or_default()) {
            (_, LOGIN) if path == "/token" => {
                (200, String::new(), json!({"token": TOKEN, "expires_in": 3600}).to_string())
            }
            (_, sent) if sent.strip_prefix("Bearer ") != Some(TOKEN) => {
                empty(401, format!("www-authenticate: Bearer realm=\"http://{address}/token\",service=\"mock\"\r\n"))
            }
            (Some((_, tag)), _) if self.tags.iter().any(|known| known == tag) => {
                empty(200, format!("docker-content-digest: {}\r\n", digest(tag)))
            }
            (None, _) if path.ends_with("/tags/list") => {
                let (size, start) = (number("n=").unwrap_or(100), number("start=").unwrap_or(0));
                let page: Vec<_> = self.tags.iter().skip(start).take(size).collect();
                let link = format!("link: <{path}?n={size}&start={}>; rel=\"next\"\r\n", start + size);
                let link = if start + size < self.tags.len() { link } else { String::new() };
                (200, link, json!({"tags": page}).to_string())
            }
            _ => empty(404, String::new()),
        })
    }
}

fn read(stream: &TcpStream) -> Result<Request> {
    stream.set_read_timeout(Some(STEP_TIMEOUT))?;
    let mut head = BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let line = head.next().context("no request")?.trim_end_matches(" HTTP/1.1").to_owned();
    let authorization = head.filter_map(|line| Some(line.strip_prefix("authorization: ")?.to_owned())).last();
    Ok(Request { line, authorization })
}

//! `git http-backend` behind a plain HTTP server that counts requests, and can leave those for some repositories unanswered.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Seek as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use parking_lot::Mutex;

#[derive(Default)]
struct State {
    silent: BTreeSet<String>,
    /// By repository, the method of each request.
    requests: BTreeMap<String, Vec<String>>,
}

/// Serves the work trees in a folder until the process exits.
pub struct GitServer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl GitServer {
    pub fn start(folder: PathBuf) -> Result<Self> {
        let (listener, state) = (TcpListener::bind("127.0.0.1:0")?, Arc::<Mutex<State>>::default());
        let server = Self { address: listener.local_addr()?, state: Arc::clone(&state) };
        std::thread::spawn(move || {
            for tcp in listener.incoming().flatten() {
                let (folder, state) = (folder.clone(), Arc::clone(&state));
                // It ends with an error when the client closes the connection.
                std::thread::spawn(move || drop(serve(&tcp, &folder, &state)));
            }
        });
        Ok(server)
    }

    #[must_use]
    pub fn url(&self, name: &str) -> String {
        format!("http://{}/{name}.git", self.address)
    }

    /// From now on, requests for this repository are read and never answered.
    pub fn silence(&self, name: &str) {
        self.state.lock().silent.insert(name.to_owned());
    }

    /// The methods of the requests for a repository since the last call.
    #[must_use]
    pub fn take_requests(&self, name: &str) -> Vec<String> {
        self.state.lock().requests.remove(name).unwrap_or_default()
    }
}

fn serve(mut tcp: &TcpStream, folder: &Path, state: &Mutex<State>) -> Result<()> {
    tcp.set_nodelay(true)?;
    let mut reader = BufReader::new(tcp);
    loop {
        let request = Request::read(&mut reader)?;
        let (name, rest) = request.path.trim_start_matches('/').split_once(".git").context("not Git")?;
        let mut state = state.lock();
        state.requests.entry(name.to_owned()).or_default().push(request.method.clone());
        if state.silent.contains(name) {
            continue;
        }
        drop(state);
        let (status, headers, body) = request.run_backend(&folder.join(name).join(".git"), rest)?;
        let head = format!("HTTP/1.1 {status} OK\r\nContent-Length: {}\r\n{headers}\r\n\r\n", body.len());
        tcp.write_all(&[head.as_bytes(), &body].concat())?;
    }
}

pub(crate) struct Request {
    pub(crate) method: String,
    /// With the query.
    pub(crate) path: String,
    headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) fn read(reader: &mut impl BufRead) -> Result<Self> {
        let head: Vec<String> = reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let [method, path, _] = head.first().context("no request")?.split(' ').collect::<Vec<_>>()[..] else {
            bail!("not HTTP")
        };
        let headers = head.iter().filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
        let mut request = Self { method: method.to_owned(), path: path.to_owned(), headers, body: Vec::new() };
        request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut request.body)?;
        while request.header("transfer-encoding") == "chunked" {
            let length = usize::from_str_radix(&reader.lines().next().context("no chunk")??, 16)?;
            let mut chunk = vec![0; length + 2];
            reader.read_exact(&mut chunk)?;
            request.body.extend(&chunk[..length]);
            if length == 0 {
                break;
            }
        }
        Ok(request)
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// `rest` is the path below the repository `root`. Returns the status, the header lines and the body.
    pub(crate) fn run_backend(&self, root: &Path, rest: &str) -> Result<(u16, String, Vec<u8>)> {
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let mut body = tempfile::tempfile()?;
        body.write_all(&self.body)?;
        body.rewind()?;
        let mut backend = Command::new("git");
        backend.arg("http-backend").stdin(body).env("GIT_PROJECT_ROOT", root).env("GIT_HTTP_EXPORT_ALL", "1");
        backend.envs([("GIT_CONFIG_GLOBAL", "/dev/null"), ("PATH_INFO", path), ("QUERY_STRING", query)]);
        backend.env("REQUEST_METHOD", &self.method).env("CONTENT_TYPE", self.header("content-type"));
        let output = backend.env("GIT_PROTOCOL", self.header("git-protocol")).output()?.stdout;
        let end = output.windows(4).position(|part| part == b"\r\n\r\n").context("no CGI headers")?;
        Ok((200, String::from_utf8(output[..end].to_vec())?, output[end + 4..].to_vec()))
    }
}

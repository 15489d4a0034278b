//! Test repositories made with the git program, and a small HTTP server around `git http-backend`.

#![allow(
    dead_code,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "each test uses its part, and fails by panicking"
)]

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use hub_git::{FetchError, Fetched, Fetcher, Source};
use tempfile::TempDir;

/// Set when this test binary runs as the fetch child.
pub(crate) const CHILD: &str = "HUB_GIT_CHILD";

/// The body of the `child` test.
pub(crate) fn child() {
    if std::env::var_os(CHILD).is_some() {
        let _ = hub_git::child_run();
    }
}

pub(crate) fn child_args() -> [&'static str; 3] {
    ["--exact", "child", "--nocapture"]
}

pub(crate) fn fetcher() -> Fetcher {
    Fetcher::new(std::env::current_exe().unwrap(), child_args()).env(CHILD, "1")
}

pub(crate) async fn fetch(source: &Source) -> Result<Fetched, FetchError> {
    fetcher().fetch(source).await
}

/// A repository with a work tree.
pub(crate) struct Repo {
    pub(crate) dir: TempDir,
}

impl Repo {
    pub(crate) fn new() -> Self {
        let repo = Self { dir: tempfile::tempdir().unwrap() };
        repo.git(&["init", "-q", "-b", "main", "."]);
        repo
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn git(&self, args: &[&str]) -> String {
        git(self.path(), args)
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        let path = self.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    /// Commits a file and returns the commit id.
    pub(crate) fn commit(&self, path: &str, text: &str) -> String {
        self.write(path, text);
        self.git(&["add", "-A"]);
        self.git(&["commit", "-q", "--allow-empty", "-m", &format!("write {path}\n\nmore words")]);
        self.head()
    }

    pub(crate) fn head(&self) -> String {
        self.git(&["rev-parse", "HEAD"])
    }
}

pub(crate) fn git(dir: &Path, args: &[&str]) -> String {
    let output = Command::new("git")
        .current_dir(dir)
        .args(args)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .env("GIT_CONFIG_NOSYSTEM", "1")
        .envs([("GIT_AUTHOR_NAME", "Ada"), ("GIT_AUTHOR_EMAIL", "ada@example.com")])
        .envs([("GIT_COMMITTER_NAME", "Ada"), ("GIT_COMMITTER_EMAIL", "ada@example.com")])
        .output()
        .unwrap();
    assert!(output.status.success(), "git {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// A mirror's directory and the source that uses it.
pub(crate) struct Mirror {
    pub(crate) dir: TempDir,
    pub(crate) source: Source,
}

impl Mirror {
    pub(crate) fn of(url: &str, reference: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let source = Source {
            url: url.to_owned(),
            reference: reference.to_owned(),
            dir: dir.path().join("source"),
            credentials: None,
            signers: None,
            accepted: None,
        };
        Self { dir, source }
    }

    /// Follows the branch `main` of a local repository.
    pub(crate) fn main(repo: &Repo) -> Self {
        Self::of(repo.path().to_str().unwrap(), "main")
    }

    pub(crate) fn credentials(&mut self, text: &str) {
        use std::os::unix::fs::PermissionsExt as _;
        let path = self.dir.path().join("token");
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        self.source.credentials = Some(path);
    }

    /// Uses a credentials folder with these files, readable only by their owner.
    pub(crate) fn folder(&mut self, files: &[(&str, &str)]) {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = self.dir.path().join("credentials");
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir(&folder).unwrap();
        for (name, text) in files {
            std::fs::write(folder.join(name), text).unwrap();
            std::fs::set_permissions(folder.join(name), std::fs::Permissions::from_mode(0o600)).unwrap();
        }
        self.source.credentials = Some(folder);
    }

    pub(crate) fn git_dir(&self) -> PathBuf {
        self.source.dir.join("mirror.git")
    }
}

/// Asserts that a previously fetched commit is still fully readable.
pub(crate) async fn still_reads(mirror: &Mirror, commit: &str) {
    let tree = hub_git::read(&mirror.source.dir, commit, "", |_, _| true).await.unwrap();
    assert!(tree.snapshot.files.values().all(|file| file.bytes.is_some()));
}

/// The behaviour of a test server.
#[derive(Clone)]
pub(crate) enum Behavior {
    /// A normal Git server, optionally requiring this `Authorization` header.
    Git { root: PathBuf, authorization: Option<&'static str> },
    /// A Git server that fails when the pack is requested.
    Faulty { root: PathBuf, fault: Fault },
    /// With the protocol features of one kind of host.
    Host { root: PathBuf, host: Host },
    /// Never responds.
    Hang,
    /// Responds to every request with these bytes.
    Bytes(&'static [u8]),
    /// Redirects to another base URL.
    Redirect(String),
    /// Always responds 401, and records each `Authorization` header (empty if missing).
    RecordLogins(Arc<Mutex<Vec<String>>>),
    /// Responds with the bytes that a function returns.
    Custom(Arc<Responder>),
}

pub(crate) type Responder = dyn Fn(&Request) -> Vec<u8> + Send + Sync;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Host {
    V2,
    V0,
    /// Like Azure DevOps.
    V0WithoutDeepenRelative,
    /// Sends thin packs even if the client did not request them.
    AlwaysThin,
}

impl Host {
    fn respond(self, mut request: Request, root: &Path) -> Vec<u8> {
        use gix::bstr::ByteSlice as _;
        match self {
            Self::V2 => {}
            Self::V0 | Self::V0WithoutDeepenRelative => drop(request.headers.remove("git-protocol")),
            Self::AlwaysThin => request.body = request.body.replace("000eofs-delta", "000ethin-pack\n000eofs-delta"),
        }
        let response = request.run_backend(root);
        match self {
            // The replacement has the same length, which keeps the framing valid.
            Self::V0WithoutDeepenRelative => response.replace("deepen-relative", "unknown-feature"),
            _ => response,
        }
    }
}

/// A failure of the pack response.
#[derive(Clone, Copy)]
pub(crate) enum Fault {
    Hang,
    Status500,
    /// The connection closes halfway.
    Close,
    /// Some compressed bytes of the pack's first object are flipped. A flipped object header could instead declare a size
    /// above the memory limit, which is another error.
    Corrupt,
    /// The last bytes arrive after a delay.
    Slow,
}

impl Fault {
    fn respond(self, stream: &mut dyn Stream, mut response: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Hang => loop {
                thread::park();
            },
            Self::Status500 => b"HTTP/1.1 500 No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n".to_vec(),
            Self::Close => response[..response.len() / 2].to_vec(),
            Self::Corrupt => {
                for at in &pack_offsets(&response)[20..60] {
                    response[*at] ^= 0x55;
                }
                response
            }
            Self::Slow => {
                let end = response.split_off(response.len() - 100);
                let _ = stream.write_all(&response);
                let _ = stream.flush();
                thread::sleep(std::time::Duration::from_secs(5));
                end
            }
        }
    }
}

/// The offsets of the pack's bytes in an HTTP response. The progress lines between them depend on timing.
fn pack_offsets(response: &[u8]) -> Vec<usize> {
    const PACK_BAND: u8 = 1;
    let mut at = response.windows(4).position(|part| part == b"\r\n\r\n").unwrap() + 4;
    let mut offsets = Vec::new();
    while let Some(length) = response.get(at..at + 4) {
        // Lengths below 4 are delimiters without content.
        let length = usize::from_str_radix(str::from_utf8(length).unwrap(), 16).unwrap().max(4);
        if length > 4 && response[at + 4] == PACK_BAND {
            offsets.extend(at + 5..at + length);
        }
        at += length;
    }
    offsets
}

/// Starts a server on a free port. Its threads end with the test binary.
pub(crate) fn serve(behavior: Behavior) -> SocketAddr {
    serve_over(behavior, |stream| Some(Box::new(stream)))
}

pub(crate) trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

pub(crate) fn serve_over(
    behavior: Behavior,
    over: impl Fn(TcpStream) -> Option<Box<dyn Stream>> + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let over = Arc::new(over);
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (behavior, over) = (behavior.clone(), Arc::clone(&over));
            thread::spawn(move || {
                if let Some(mut stream) = over(stream.unwrap()) {
                    respond(&mut *stream, &behavior);
                }
            });
        }
    });
    address
}

const UNAUTHORIZED: &[u8] = b"HTTP/1.1 401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"git\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

fn respond(stream: &mut dyn Stream, behavior: &Behavior) {
    let Some(request) = Request::read(stream) else { return };
    let response = match behavior {
        Behavior::Hang => loop {
            thread::park();
        },
        Behavior::Host { root, host } => host.respond(request, root),
        Behavior::Custom(respond) => respond(&request),
        Behavior::Bytes(bytes) => bytes.to_vec(),
        Behavior::Redirect(base) => {
            // The query imitates a signed URL.
            let to = format!("{base}{}?{}&signature=s3cret", request.path, request.query);
            format!("HTTP/1.1 301 Moved\r\nLocation: {to}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
                .into_bytes()
        }
        Behavior::RecordLogins(logins) => {
            logins.lock().unwrap().push(request.headers.get("authorization").cloned().unwrap_or_default());
            UNAUTHORIZED.to_vec()
        }
        Behavior::Faulty { root, fault } => {
            let response = request.run_backend(root);
            let required = request.body.windows(13).any(|part| part == b"command=fetch");
            if required { fault.respond(stream, response) } else { response }
        }
        Behavior::Git { root, authorization: required } => {
            let sent = request.headers.get("authorization").map(String::as_str);
            match required {
                Some(required) if sent != Some(required) => UNAUTHORIZED.to_vec(),
                _ => request.run_backend(root),
            }
        }
    };
    let _ = stream.write_all(&response);
    let _ = stream.flush();
}

pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) query: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    fn read(stream: &mut dyn Stream) -> Option<Self> {
        let mut reader = BufReader::new(stream);
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let mut words = line.split_whitespace();
        let (method, target) = (words.next()?.to_owned(), words.next()?.to_owned());
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let mut headers = BTreeMap::new();
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).ok()?;
            let Some((name, value)) = line.trim_end().split_once(':') else { break };
            headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
        }
        let mut body = Vec::new();
        if headers.get("transfer-encoding").is_some_and(|v| v == "chunked") {
            loop {
                let mut size = String::new();
                reader.read_line(&mut size).ok()?;
                let size = u64::from_str_radix(size.trim(), 16).ok()?;
                let mut chunk = Vec::new();
                reader.by_ref().take(size + 2).read_to_end(&mut chunk).ok()?;
                if size == 0 {
                    break;
                }
                body.extend_from_slice(&chunk[..chunk.len() - 2]);
            }
        } else if let Some(length) = headers.get("content-length") {
            reader.by_ref().take(length.parse().ok()?).read_to_end(&mut body).ok()?;
        }
        Some(Self { method, path: path.to_owned(), query: query.to_owned(), headers, body })
    }

    pub(crate) fn run_backend(&self, root: &Path) -> Vec<u8> {
        let header = |name: &str| self.headers.get(name).cloned().unwrap_or_default();
        let mut child = Command::new("git")
            .arg("http-backend")
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .env("GIT_PROJECT_ROOT", root)
            .env("GIT_HTTP_EXPORT_ALL", "1")
            .env("REQUEST_METHOD", &self.method)
            .env("PATH_INFO", &self.path)
            .env("QUERY_STRING", &self.query)
            .env("CONTENT_TYPE", header("content-type"))
            .env("HTTP_CONTENT_ENCODING", header("content-encoding"))
            .env("GIT_PROTOCOL", header("git-protocol"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let body = self.body.clone();
        let writer = thread::spawn(move || drop(stdin.write_all(&body)));
        let output = child.wait_with_output().unwrap().stdout;
        writer.join().unwrap();
        let end = output.windows(4).position(|w| w == b"\r\n\r\n").expect("CGI headers");
        let head = String::from_utf8_lossy(&output[..end]).into_owned();
        let status = head.lines().find_map(|l| l.strip_prefix("Status: ")).unwrap_or("200 OK");
        let body = &output[end + 4..];
        let length = body.len();
        let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n{head}\r\n\r\n");
        let mut response = head.into_bytes();
        response.extend_from_slice(body);
        response
    }
}

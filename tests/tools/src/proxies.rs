//! Runs the proxies found between a site and its hub: tinyproxy for HTTP `CONNECT`, and HAProxy as an SNI router.

use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;

use crate::cluster::free_port;
use crate::fleet::WAIT;
use crate::process::{Listening, Process};
use crate::tools::{self, Program};

/// Another process can take a free port before the proxy binds it.
const TRIES: usize = 5;

/// A running proxy on 127.0.0.1, killed on drop.
#[derive(Debug)]
pub struct Proxy {
    // Dropped before its folder.
    process: Process,
    _dir: TempDir,
    pub port: u16,
}

impl Proxy {
    /// Starts tinyproxy for the user `ann` with the password `swordfish`. It allows `CONNECT` only to `ports`.
    pub fn connect(ports: &[u16], env: &[(String, String)]) -> Result<Self> {
        Self::start(Program::Tinyproxy, |command, dir, port| {
            let mut config = format!("Listen 127.0.0.1\nPort {port}\nTimeout 600\nBasicAuth ann swordfish\n");
            ports.iter().try_for_each(|port| writeln!(config, "ConnectPort {port}"))?;
            fs::write(dir.join("config"), config)?;
            command.args(["-d", "-c", "config"]).envs(env.iter().cloned());
            Ok(())
        })
    }

    /// Starts HAProxy, which passes TLS through to the loopback port of each host name in `routes`. It terminates TLS
    /// for `terminated.test`, closes connections for other names, and cuts those that are idle for 30 seconds.
    pub fn sni_router(routes: &[(&str, u16)]) -> Result<Self> {
        Self::start(Program::Haproxy, |command, dir, port| {
            let own = rcgen::generate_simple_self_signed(["terminated.test".to_owned()])?;
            fs::write(dir.join("own.pem"), own.cert.pem() + &own.signing_key.serialize_pem())?;
            let socket = dir.join("own.sock").display().to_string();
            let mut config = format!(
                "global\n maxconn 100\n nbthread 1\n noreuseport\n log stdout format raw daemon\n\
                 defaults\n mode tcp\n log global\n timeout connect 60s\n timeout client 30s\n \
                 timeout server 30s\n\
                 frontend router\n bind 127.0.0.1:{port}\n log-format \"%b ended with %ts\"\n \
                 tcp-request inspect-delay 60s\n tcp-request content accept if {{ req.ssl_hello_type 1 }}\n \
                 use_backend %[req.ssl_sni]\n\
                 frontend own\n bind {socket} ssl crt own.pem alpn h2\n mode http\n\
                 backend terminated.test\n server own {socket}\n"
            );
            for (host, port) in routes {
                writeln!(config, "backend {host}\n server hub 127.0.0.1:{port}")?;
            }
            fs::write(dir.join("config"), config)?;
            // Debian's package is unpacked with its libraries.
            let libraries = format!("../lib/{}-linux-gnu", env::consts::ARCH);
            let libraries = Path::new(command.get_program()).with_file_name(libraries);
            command.args(["-db", "-f", "config"]).env("LD_LIBRARY_PATH", libraries);
            Ok(())
        })
    }

    fn start(program: Program, configure: impl Fn(&mut Command, &Path, u16) -> Result<()>) -> Result<Self> {
        let (name, dir) = (program.file_name(), tempfile::tempdir().context("cannot make a temporary folder")?);
        for _ in 0..TRIES {
            let (port, mut command) = (free_port()?, Command::new(tools::program(program)?));
            configure(command.current_dir(dir.path()), dir.path(), port)?;
            let mut process = Process::start(name, command, &dir.path().join(format!("{name}.log")))?;
            if let Listening::Yes = process.wait_listening(port, WAIT)? {
                return Ok(Self { process, _dir: dir, port });
            }
        }
        bail!("the chosen port was taken by another process {TRIES} times")
    }

    /// A value for `HTTPS_PROXY`, with credentials as `USER:PASSWORD`.
    #[must_use]
    pub fn url(&self, credentials: &str) -> String {
        format!("http://{credentials}@127.0.0.1:{}", self.port)
    }

    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.process.log()).unwrap_or_default()
    }
}

//! Runs OpenSSH's server on loopback, as a host for Ansible or a Git server.
//!
//! bubblewrap gives it a user of its own, whose home is a temporary folder, so it needs neither root nor an account. Sessions
//! see the test's files and write them as the test's user.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::process::Process;
use crate::tools::{self, Program};
use crate::{fleet, ports};

const USER: &str = "drover";

/// A running sshd. It is killed on drop, with all its sessions.
#[derive(Debug)]
pub struct Sshd {
    // Dropped before its folder.
    _process: Process,
    dir: TempDir,
    port: u16,
}

impl Sshd {
    pub fn start() -> Result<Self> {
        let dir = tempfile::tempdir().context("cannot make a directory for sshd")?;
        let (path, port) = (dir.path(), ports::reserve(0)?);
        for key in ["host", "client"] {
            let mut keygen = Command::new(tools::program(Program::Ssh)?.with_file_name("ssh-keygen"));
            keygen.args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(path.join(key));
            fleet::run(keygen)?;
        }
        let at = path.display();
        let config = format!(
            "ListenAddress 127.0.0.1:{port}\nHostKey {at}/host\nAuthorizedKeysFile {at}/client.pub\nPidFile none\n\
             StrictModes no\nPasswordAuthentication no\nMaxSessions 100\nMaxStartups 100\nPerSourcePenalties no\n\
             Subsystem sftp internal-sftp\n"
        );
        let host_key = fs::read_to_string(path.join("host.pub"))?;
        for (name, text) in [
            ("config", config),
            ("passwd", format!("{USER}:x:1000:1000::{at}:/bin/sh\n")),
            ("group", format!("{USER}:x:1000:\n")),
            ("known_hosts", format!("[127.0.0.1]:{port} {host_key}")),
        ] {
            fs::write(path.join(name), text)?;
        }
        let mut process = Process::start("sshd", command(path)?, &path.join("sshd.log"))?;
        fleet::wait_for("sshd to listen", || {
            process.ensure_running()?;
            Ok(fs::read_to_string(process.log())?.contains("Server listening"))
        })?;
        Ok(Self { _process: process, dir, port })
    }

    /// The URL of a Git repository on this machine.
    #[must_use]
    pub fn git_url(&self, repository: &Path) -> String {
        format!("ssh://{USER}@127.0.0.1:{}{}", self.port, repository.display())
    }

    /// The files of a source's credentials, by name.
    pub fn credentials(&self) -> Result<Json> {
        let read = |name| fs::read_to_string(self.dir.path().join(name));
        Ok(json!({"ssh-key": read("client")?, "known_hosts": read("known_hosts")?}))
    }

    /// The inventory variables that reach this server. JSON is valid in a YAML inventory.
    pub fn host_variables(&self) -> Result<Json> {
        let at = self.dir.path().display();
        Ok(json!({
            "ansible_host": "127.0.0.1",
            "ansible_port": self.port,
            "ansible_user": USER,
            "ansible_ssh_private_key_file": format!("{at}/client"),
            "ansible_ssh_common_args": format!("-F none -o IdentitiesOnly=yes -o UserKnownHostsFile={at}/known_hosts"),
            "ansible_python_interpreter": tools::program(Program::AnsiblePlaybook)?.with_file_name("python3"),
            "ansible_pipelining": true,
        }))
    }
}

fn command(dir: &Path) -> Result<Command> {
    let mut command = Command::new(tools::program(Program::Bubblewrap)?);
    command.args(["--unshare-user", "--unshare-pid", "--die-with-parent", "--uid", "1000", "--gid", "1000"]);
    command.args(["--bind", "/", "/", "--dev", "/dev"]);
    for file in ["passwd", "group"] {
        command.arg("--ro-bind").arg(dir.join(file)).arg(Path::new("/etc").join(file));
    }
    command.arg(tools::program(Program::Sshd)?).args(["-D", "-e", "-f"]).arg(dir.join("config"));
    Ok(command)
}

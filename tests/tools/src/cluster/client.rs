//! Administrator access to a running test cluster, from any process.

use std::ffi::OsStr;
use std::io::{Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{fs, thread};

use anyhow::{Context, Result, bail};

use super::commands;
use crate::{Program, process};

/// Administrator access to a running cluster.
#[derive(Clone, Debug)]
pub struct Client {
    pub(super) dir: PathBuf,
}

impl Client {
    /// The variable in which `testkube test` passes the work directory of the shared cluster.
    pub const SHARED_VARIABLE: &str = "DROVER_TEST_SHARED_CLUSTER";

    /// The cluster that all test processes of a `testkube test` run share.
    #[must_use]
    pub fn shared() -> Option<Self> {
        std::env::var_os(Self::SHARED_VARIABLE).map(|dir| Self { dir: dir.into() })
    }

    /// The kubeconfig of an administrator (user `admin`, group `system:masters`), an absolute path.
    #[must_use]
    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    /// The work directory, with a log file for each program.
    #[must_use]
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Runs kubectl against the cluster. A non-zero exit status is not an error.
    pub fn kubectl<I: IntoIterator<Item: AsRef<OsStr>>>(&self, args: I) -> Result<Output> {
        let mut command = self.command()?;
        command.args(args);
        process::output(command)
    }

    /// Runs kubectl with `input` on stdin and returns its stdout. Fails on a non-zero exit status.
    pub fn kubectl_text<I: IntoIterator<Item: AsRef<OsStr>>>(&self, args: I, input: &str) -> Result<String> {
        let mut file = tempfile::tempfile().context("cannot make a temporary file")?;
        file.write_all(input.as_bytes()).and_then(|()| file.rewind()).context("cannot write a temporary file")?;
        let mut command = self.command()?;
        command.args(args).stdin(file);
        let shown = format!("{:?}", command.get_args().skip(2).collect::<Vec<_>>());
        let output = process::output(command)?;
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("kubectl {shown} on the cluster in {}: {}\n{errors}", self.dir.display(), output.status);
        }
        String::from_utf8(output.stdout).with_context(|| format!("kubectl {shown} printed something other than text"))
    }

    /// The body of a GET request; `None` for 404. Use it for polling: starting kubectl costs far more than the request.
    pub fn get_raw(&self, path: &str) -> Result<Option<String>> {
        let config = fs::read_to_string(self.kubeconfig())?;
        let field =
            |key| config.lines().find_map(|line| line.trim().strip_prefix(key)).context("incomplete kubeconfig");
        let roots = reqwest::Certificate::from_pem_bundle(&fs::read(self.dir.join("apiserver.crt"))?)?;
        let request = || {
            let client = reqwest::blocking::Client::builder().no_proxy().tls_certs_only(roots).build()?;
            let response = client.get(format!("{}{path}", field("server: ")?)).bearer_auth(field("token: ")?).send()?;
            if response.status() == reqwest::StatusCode::NOT_FOUND {
                return Ok(None);
            }
            Ok(Some(response.error_for_status()?.text()?))
        };
        // The blocking client must not run on a thread of an async test.
        thread::scope(|scope| scope.spawn(request).join()).ok().context("the request panicked")?
    }

    fn command(&self) -> Result<Command> {
        let mut command = commands::base(&self.dir, Program::Kubectl)?;
        command.env("KUBECACHEDIR", self.dir.join("kubectl-cache")).env("KUBERC", "off");
        command.arg("--kubeconfig").arg(self.kubeconfig());
        Ok(command)
    }
}

//! Tests the sandbox, and how Helm and Kustomize are located and cleaned up.

use std::io::{ErrorKind, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hub_render::exec::Limits;
use hub_render::{Options, Programs, Tool};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use tests_tools::process::Process;
use tests_tools::sys;

use crate::case::{Case, programs, programs_with};

/// Makes this binary act as the hub in [`killing_the_hub_kills_helm`].
const HUB_ARG: &str = "__hub";
/// Makes this binary act as the hub in [`sandbox_is_complete_without_namespaces`].
const CONTAINER_ARG: &str = "__container";

/// Acts as a fake Helm. When asked for its version, it tries forbidden operations and prints those that succeed.
pub(crate) fn fake_helm_main() -> Option<ExitCode> {
    match std::env::args().nth(1)?.as_str() {
        "version" => {
            let violations = sandbox_violations();
            let answer = if violations.is_empty() { "v4.0.0".to_owned() } else { violations.join(",") };
            // On failure, the renderer reports stderr.
            let _ = writeln!(std::io::stderr(), "{answer}");
            let _ = writeln!(std::io::stdout(), "{answer}");
            Some(if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        HUB_ARG => Some(hub_main()),
        CONTAINER_ARG => Some(container_main().map_or_else(
            |error| {
                let _ = writeln!(std::io::stderr(), "{error:#}");
                ExitCode::FAILURE
            },
            |()| ExitCode::SUCCESS,
        )),
        _ => None,
    }
}

fn sandbox_violations() -> Vec<String> {
    let mut violations = Vec::new();
    for file in ["/etc/passwd", "/etc/hostname", "/proc/1/environ", "/root", "/tmp", "/home"] {
        if std::fs::read(file).is_ok() || std::fs::read_dir(file).is_ok() {
            violations.push(format!("reads {file}"));
        }
    }
    for file in ["/tmp/drover-spy", "drover-spy", "/drover-spy"] {
        if std::fs::write(file, "x").is_ok() {
            violations.push(format!("writes {file}"));
        }
    }
    let home = std::env::var_os("HOME").map(PathBuf::from).unwrap_or_default();
    if std::fs::write(home.join("scratch"), "x").is_err() {
        violations.push("cannot write to its home".into());
    }
    if Command::new("/bin/true").status().is_ok() {
        violations.push("runs other programs".into());
    }
    let address = std::net::SocketAddr::from(([127, 0, 0, 1], 9));
    // Nothing listens on this port, so a working network would refuse the connection.
    match TcpStream::connect_timeout(&address, Duration::from_secs(1)) {
        Err(error) if matches!(error.kind(), ErrorKind::NetworkUnreachable | ErrorKind::PermissionDenied) => {}
        other => violations.push(format!("connects: {:?}", other.map(drop))),
    }
    let sent = UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.send_to(b"x", address));
    if sent.is_ok() {
        violations.push("sends".into());
    }
    let known = ["HOME", "TMPDIR", "LC_ALL", "TZ", "GOMEMLIMIT", "KUSTOMIZE_PLUGIN_HOME"];
    for (name, _) in std::env::vars().filter(|(name, _)| !known.contains(&&**name) && !name.starts_with("HELM_")) {
        violations.push(format!("sees ${name}"));
    }
    violations
}

pub(crate) fn program_can_access_only_its_input() -> Result<()> {
    let spy = std::env::current_exe()?;
    let programs = Programs::new(Options { helm: Some(spy), ..Options::default() });
    ensure!(programs.sandbox_warnings().is_empty(), "{:?}", programs.sandbox_warnings());
    ensure!(programs.problem(Tool::Helm).is_none(), "{:?}", programs.problem(Tool::Helm));
    ensure!(programs.helm_version().as_deref() == Some("4.0.0"));
    Ok(())
}

/// Forbids `unshare`, as the default seccomp profiles of container runtimes do.
fn container_main() -> Result<()> {
    let denied = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    let rules = [(libc::SYS_unshare, Vec::new())].into();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, denied, std::env::consts::ARCH.try_into()?)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)?;
    program_can_access_only_its_input()?;
    let (programs, object) = (programs()?, "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n");
    let kustomization = Case::of(&[("kustomization.yaml", "resources: [x.yaml]\n"), ("x.yaml", object)]).kustomize("");
    for case in [Case::template(object), kustomization] {
        let rendered = case.render(&programs).map_err(crate::case::to_error)?;
        ensure!(crate::case::manifests(&rendered).iter().any(|one| one["metadata"]["name"] == "x"));
    }
    Ok(())
}

pub(crate) fn sandbox_is_complete_without_namespaces() -> Result<()> {
    // Installs the programs, which may need the restricted call.
    programs()?;
    let output = Command::new(std::env::current_exe()?).arg(CONTAINER_ARG).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

pub(crate) fn reports_wrapper_script() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let (shim, helm) = (temporary.path().join("helm"), tests_tools::tools::program(tests_tools::Program::Helm)?);
    std::fs::write(&shim, format!("#!/bin/sh\nexec '{}' \"$@\"\n", helm.display()))?;
    std::fs::set_permissions(&shim, std::fs::Permissions::from_mode(0o755))?;
    let programs = Programs::new(Options { helm: Some(shim), ..Options::default() });
    let expected = "is a wrapper script, which cannot run in the sandbox; pass the real executable with --helm FILE";
    let defect = Case::template("a: b").defect(&programs)?;
    ensure!(defect.message.contains(expected), "{defect}");
    // mise and snap link each program's name to one launcher.
    let link = temporary.path().join("kustomize");
    std::os::unix::fs::symlink("/bin/false", &link)?;
    let problem = Programs::new(Options { kustomize: Some(link), ..Options::default() }).problem(Tool::Kustomize);
    let expected = "launcher such as mise or snap, pass the real executable with --kustomize FILE";
    ensure!(problem.as_ref().is_some_and(|problem| problem.contains(expected)), "{problem:?}");
    Ok(())
}

fn hub_main() -> ExitCode {
    let case = Case::template("{{ range until 100000 }}{{ range until 100000 }}{{ end }}{{ end }}");
    let Ok(programs) = programs() else { return ExitCode::FAILURE };
    // Render on a secondary thread, as the hub does.
    let rendered = std::thread::spawn(move || case.render(&programs).is_ok()).join();
    if rendered.is_ok_and(|is_ok| is_ok) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn runs(pid: u32) -> bool {
    let state = |stat: String| stat.rsplit(')').next().map(|rest| rest.trim_start().starts_with('Z'));
    std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| state(stat) == Some(false))
}

pub(crate) fn killing_the_hub_kills_helm() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let mut command = Command::new(std::env::current_exe()?);
    // The killed hub leaves its scratch folder here, where it is cleaned up.
    command.arg(HUB_ARG).env("TMPDIR", temporary.path());
    let mut hub = Process::start("hub", command, &temporary.path().join("log"))?;
    let is_helm =
        |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.contains("template"));
    let mut helm = None;
    tests_tools::fleet::wait_for("the hub runs helm", || {
        helm = sys::children(hub.pid())?.into_iter().find(is_helm);
        ensure!(hub.exit_status()?.is_none(), "the hub has ended");
        Ok(helm.is_some())
    })?;
    let helm = helm.context("helm is there")?;
    hub.kill();
    tests_tools::fleet::wait_for("helm ends", || Ok(!runs(helm)))
}

pub(crate) fn reports_missing_program() -> Result<()> {
    let nowhere = PathBuf::from("/nonexistent/helm");
    let options = Options { helm: Some(nowhere.clone()), kustomize: Some("/".into()), ..Options::default() };
    let programs = Programs::new(options);
    ensure!(programs.helm_version().is_none() && programs.kustomize_version().is_none());
    Case::template("a: b").assert_defect(&programs, "app", 0, "needs helm: --helm /nonexistent/helm")?;
    Case::template("a: b").assert_transient(&programs, true)?;
    let case = Case::of(&[("kustomization.yaml", "resources: []\n")]).kustomize("");
    case.assert_defect(&programs, "kustomization.yaml", 0, "needs kustomize: --kustomize / is not a file")
}

pub(crate) fn reports_unsupported_version() -> Result<()> {
    // This program prints no Helm version.
    let programs = Programs::new(Options { helm: Some("/bin/true".into()), ..Options::default() });
    let problem = programs.problem(Tool::Helm).unwrap_or_default();
    ensure!(problem.contains("reported no recognizable version; install helm 3.14 up to 4.x"), "{problem}");
    let programs = crate::case::programs()?;
    ensure!(programs.helm_version().is_some_and(|version| version.starts_with("4.")), "{:?}", programs.helm_version());
    ensure!(programs.kustomize_version().is_some_and(|version| version.starts_with("5.")));
    Ok(())
}

/// A program installed later is found, and a replaced one is not run under the old version.
pub(crate) fn detects_replaced_program() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let (helm, other) = (temporary.path().join("helm"), temporary.path().join("other"));
    let programs = Programs::new(Options { helm: Some(helm.clone()), ..Options::default() });
    ensure!(programs.helm_version().is_none(), "helm is not installed yet");
    std::fs::copy(tests_tools::tools::program(tests_tools::Program::Helm)?, &helm)?;
    let version = programs.helm_version().context("helm is now installed")?;
    let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: x}\n";
    let mut case = Case::template(text);
    case.input.tools.helm = Some(version);
    case.render(&programs).map_err(crate::case::to_error)?;
    case.input.tools.helm = Some("3.99.0".into());
    case.assert_defect(&programs, "app", 0, "version changed from 3.99.0 to 4.")?;
    case.assert_transient(&programs, true)?;
    std::fs::copy("/bin/true", &other)?;
    std::fs::rename(&other, &helm)?;
    ensure!(programs.helm_version().is_none(), "the executable was replaced");
    Ok(())
}

pub(crate) fn removes_work_directories() -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let scratch = temporary.path().join("render");
    let limits = Limits { secs: 1, ..Limits::default() };
    let given = programs_with(limits)?;
    drop(given);
    let helm = tests_tools::tools::program(tests_tools::Program::Helm)?;
    let programs =
        Programs::new(Options { helm: Some(helm), scratch: Some(scratch.clone()), limits, ..Options::default() });
    ensure!(
        Case::template("{{ range until 100000 }}{{ range until 100000 }}{{ end }}{{ end }}").render(&programs).is_err()
    );
    ensure!(entries(&scratch)? == 0, "{} are left", entries(&scratch)?);
    Ok(())
}

fn entries(folder: &Path) -> Result<usize> {
    Ok(std::fs::read_dir(folder)?.count())
}

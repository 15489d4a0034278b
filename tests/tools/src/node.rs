//! A single-node cluster with a real kubelet, containerd, kube-proxy, CoreDNS and a registry. `node.sh` builds it; this
//! module checks the machine and supplies the pinned programs.
//!
//! The node has its own namespaces and no route out, so only commands that run inside it can reach it. They find it
//! through the variables below.

use std::env;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use crate::tools::{self, Program};
use crate::{fleet, pins};

/// Names an administrator's kubeconfig for a throwaway cluster.
pub const KUBECONFIG_VARIABLE: &str = "DROVER_TEST_KUBECONFIG";
/// Names a registry that the tests can push to and that cluster can pull from, under the same name.
pub const REGISTRY_VARIABLE: &str = "DROVER_TEST_REGISTRY";
/// Set only inside this node: an address of the node, which the registry's name resolves to.
pub const ADDRESS_VARIABLE: &str = "DROVER_TEST_NODE_ADDRESS";

/// The pinned programs that `node.sh` finds on its `PATH`.
const ON_PATH: [Program; 12] = [
    Program::Etcd,
    Program::KubeApiserver,
    Program::KubeControllerManager,
    Program::KubeScheduler,
    Program::Kubectl,
    Program::Kubelet,
    Program::KubeProxy,
    Program::Coredns,
    Program::Containerd,
    Program::Runc,
    Program::Registry,
    Program::Crane,
];
const SYSTEM_PROGRAMS: [&str; 6] = ["bash", "ip", "nsenter", "openssl", "setpriv", "unshare"];
/// The node mounts its own folders over these.
const HIDDEN_FOLDERS: [&str; 3] = ["/run", "/var/lib", "/var/log"];

/// Whether the node is for `make test-operators`.
#[must_use]
pub fn has_operators() -> bool {
    env::var_os("DROVER_TEST_OPERATORS").is_some_and(|value| !value.is_empty())
}

/// The reasons why this machine cannot run the node; empty if it can.
pub fn obstacles() -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork", "--mount-proc", "true"]);
    let is_writable = |path: &str| fs::OpenOptions::new().write(true).open(path).is_ok();
    let has_overlay = fs::read_to_string("/proc/filesystems").is_ok_and(|list| list.contains("overlay"));
    for (is_met, need) in [
        (fleet::run(unshare).is_ok(), "root, with the right to create namespaces"),
        (is_writable("/sys/fs/cgroup/memory/cgroup.procs"), "writable cgroups of version 1"),
        (Path::new("/proc/sys/net/bridge").exists(), "the kernel module br_netfilter"),
        (has_overlay, "the kernel module overlay"),
        (!pins::wants_oldest_kubernetes(), "the default Kubernetes version; unset DROVER_TEST_KUBERNETES"),
    ] {
        found.extend((!is_met).then(|| format!("it needs {need}")));
    }
    let missing = SYSTEM_PROGRAMS.iter().filter(|name| tools::on_path(name).is_none());
    found.extend(missing.map(|name| format!("it needs {name} on PATH")));
    for program in Program::NODE_ONLY {
        if tools::installed(program)?.is_none() {
            found.extend(tools::source_to_install(program).err().map(|error| error.to_string()));
        }
    }
    for path in [dir()?, tools::cache_dir()?, script()] {
        let hidden = HIDDEN_FOLDERS.iter().find(|folder| path.starts_with(folder));
        found.extend(hidden.map(|folder| format!("it hides {folder}, which contains {}", path.display())));
    }
    Ok(found)
}

/// The folder with the node's state and logs, in Cargo's target folder.
fn dir() -> Result<PathBuf> {
    let program = env::current_exe().context("cannot find this program's path")?;
    Ok(program.ancestors().nth(2).context("this program is not in a target folder")?.join("node"))
}

fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("node.sh")
}

/// A command for `node.sh`, to act on a node that is already running.
pub fn command() -> Result<Command> {
    let mut command = Command::new(script());
    command.env("NODE_DIR", dir()?);
    Ok(command)
}

/// Like [`command`], with the pinned programs on `PATH`.
pub fn command_with_programs() -> Result<Command> {
    let mut command = command()?;
    let further: &[Program] = if has_operators() { &[Program::Kine, Program::Kustomize] } else { &[] };
    command.env("PATH", tools::path_with(&[&ON_PATH, further].concat())?);
    Ok(command)
}

/// Like [`command`], with everything that starting the node needs. Installs missing programs.
pub fn start_command() -> Result<Command> {
    let obstacles = obstacles()?;
    ensure!(
        obstacles.is_empty(),
        "this machine cannot run the node: {}\nname a throwaway cluster with {KUBECONFIG_VARIABLE} and \
         {REGISTRY_VARIABLE} instead",
        obstacles.join("; ")
    );
    let mut command = command_with_programs()?;
    command.env("NODE_CNI_DIR", tools::program(Program::CniPlugins)?.with_file_name(""));
    command.env("NODE_IPTABLES", tools::program(Program::Iptables)?).env("NODE_IMAGE", busybox_image()?);
    Ok(command)
}

/// An image with only BusyBox, as an archive for `crane push`. Its default command sleeps.
pub fn busybox_image() -> Result<PathBuf> {
    let busybox = tools::program(Program::Busybox)?;
    let key = format!("busybox-image-{}", hex::encode(&Sha256::digest(fs::read(&busybox)?)[..8]));
    let folder = tools::cached(&key, |folder| {
        let root = folder.join("root");
        for (name, mode) in [("", 0o755), ("bin", 0o755), ("etc", 0o755), ("tmp", 0o1777)] {
            fs::create_dir_all(root.join(name))?;
            fs::set_permissions(root.join(name), fs::Permissions::from_mode(mode))?;
        }
        fs::copy(&busybox, root.join("bin/busybox"))?;
        let mut list = Command::new(&busybox);
        list.arg("--list");
        for applet in fleet::run(list)?.lines().filter(|applet| *applet != "busybox") {
            symlink("busybox", root.join("bin").join(applet))?;
        }
        let tar = |arguments: &[&str]| {
            let mut tar = Command::new("tar");
            tar.current_dir(folder).args(["--create", "--owner=0", "--group=0"]).args(arguments);
            fleet::run(tar).map(drop)
        };
        tar(&["--file=layer.tar", "--directory=root", "."])?;
        let layer = format!("sha256:{}", hex::encode(Sha256::digest(fs::read(folder.join("layer.tar"))?)));
        let config = json!({
            "architecture": architecture(),
            "os": "linux",
            "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "2147483647"]},
            "rootfs": {"type": "layers", "diff_ids": [layer]},
        });
        fs::write(folder.join("config.json"), config.to_string())?;
        let manifest = json!([{"Config": "config.json", "Layers": ["layer.tar"]}]);
        fs::write(folder.join("manifest.json"), manifest.to_string())?;
        tar(&["--file=image.tar", "manifest.json", "config.json", "layer.tar"])
    })?;
    Ok(folder.join("image.tar"))
}

/// This machine's architecture, as images name it.
#[must_use]
pub const fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

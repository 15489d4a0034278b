//! Runs `examples/hybrid-site` with `drover up`: real ansible-core, a real sshd for the canary's till, and a real API server
//! for the canary's cluster.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{self, Repo, program};
use tests_tools::process::{self, Process};
use tests_tools::sshd::Sshd;
use tests_tools::tools::{self, Program};
use tests_tools::{Cluster, Options};

/// Not UTF-8, and with the syntax of both Drover's and Ansible's variables.
const FIRMWARE: &[u8] = b"\xff\x00${currency} {{ currency }}";

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples")
}

struct Stores {
    // Stopped before its folder is removed.
    _up: Process,
    repo: Repo,
    dir: tempfile::TempDir,
}

/// A command whose home is an empty folder, with Ansible and `drover` on `PATH`.
fn command(dir: &Path, file: impl Into<OsString>) -> Result<Command> {
    let tools = tools::path_with(&[Program::AnsiblePlaybook, Program::Ssh])?;
    let path = std::env::join_paths([fleet::programs_dir()?].into_iter().chain(std::env::split_paths(&tools)))?;
    let mut command = Command::new(file.into());
    command.env("PATH", path).env("HOME", dir.join("home")).env("DROVER_CONTEXT", dir.join("work/context.json"));
    command.env("LC_ALL", "C.UTF-8").env_remove("XDG_CACHE_HOME");
    Ok(command)
}

impl Stores {
    fn start(cluster: &Cluster, sshd: &Sshd) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::create_dir(dir.path().join("home"))?;
        let repo = Repo::new(dir.path().join("source"))?;
        repo.copy(&examples().join("hybrid-site"))?;
        let inventory = json!({"tills": {"hosts": {"till-1": sshd.host_variables()?}}});
        repo.write("tills/inventory/berlin.yml", &inventory.to_string())?;
        repo.write("tills/inventory/denver.yml", "tills: {hosts: {till-1: {ansible_connection: local}}}\n")?;
        repo.write("roles/device_config/files/flash.sh", "#!/bin/sh\n")?;
        let files = repo.dir().join("roles/device_config/files");
        fs::set_permissions(files.join("flash.sh"), fs::Permissions::from_mode(0o755))?;
        fs::write(files.join("firmware.bin"), FIRMWARE)?;
        edit(&repo, "tills/drover.yaml", "checkInterval: 20s", "checkInterval: 0s")?;
        repo.commit("Two stores")?;
        let mut up = command(dir.path(), program("drover")?)?;
        up.args(["up", "-o", "json", "--source"]).arg(repo.dir()).arg("--dir").arg(dir.path().join("work"));
        up.arg("--kubeconfig").arg(cluster.kubeconfig());
        let up = Process::start("drover up", up, &dir.path().join("up.log"))?;
        ["hub", "berlin-hosts"]
            .iter()
            .for_each(|name| process::keep_log(&dir.path().join(format!("work/logs/{name}.log"))));
        Ok(Self { _up: up, repo, dir })
    }

    fn drover(&self, arguments: &[&str]) -> Result<String> {
        let mut drover = command(self.dir.path(), program("drover")?)?;
        drover.args(arguments);
        fleet::run(drover)
    }

    /// Waits until the hub answers, and `condition` holds for its status.
    fn wait(&self, what: &str, condition: impl Fn(&Json) -> bool) -> Result<Json> {
        let status = || Ok(serde_json::from_str(&self.drover(&["status", "-o", "json"]).unwrap_or("null".into()))?);
        fleet::wait_for_value(what, status, condition)
    }

    fn wait_settled(&self, commit: &str) -> Result<()> {
        let has_spokes = |status: &Json| {
            status["clusters"].as_array().into_iter().flatten().filter(|one| one["connected"] == true).count() == 3
        };
        self.wait("the stores to settle", |status| has_spokes(status) && fleet::is_settled(status, commit)).map(drop)
    }

    fn till(&self, site: &str) -> PathBuf {
        self.dir.path().join(format!("work/hosts/{site}-hosts/till-1.conf"))
    }

    fn has_release(&self, site: &str, release: &str) -> Result<bool> {
        Ok(fs::read_to_string(self.till(site))?.contains(&format!("release = {release}\n")))
    }
}

fn edit(repo: &Repo, path: &str, from: &str, to: &str) -> Result<()> {
    let text = fs::read_to_string(repo.dir().join(path))?;
    ensure!(text.contains(from), "{path} has no {from:?}");
    repo.write(path, &text.replace(from, to))
}

fn deployed_release(cluster: &Cluster) -> Result<String> {
    let arguments = ["get", "-n", "shop", "configmap", "checkout", "-o", "jsonpath={.data.requiredTillRelease}"];
    cluster.kubectl_text(arguments, "")
}

#[test]
#[ignore = "needs an API server, Ansible and ssh"]
fn one_commit_rolls_through_hosts_and_clusters() -> Result<()> {
    let (cluster, sshd) = (Cluster::start(Options::bare("berlin"))?, Sshd::start()?);
    let stores = Stores::start(&cluster, &sshd)?;
    stores.wait_settled(stores.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    let expected = "# till-1 in berlin\ncurrency = EUR\nrelease = 2.4\n";
    assert_eq!(fs::read_to_string(stores.till("berlin"))?, expected);
    assert!(fs::read_to_string(stores.till("denver"))?.contains("currency = USD"));
    assert_eq!(deployed_release(&cluster)?, "2.4");

    failed_task_stops_at_the_canary(&stores, &cluster)?;
    inventory_is_accepted_by_ansible(&stores)?;

    // The fix checks how files arrive, and turns on drift checks.
    let checks = format!(
        "ansible.builtin.assert: {{that: [\
         \"lookup('pipe', role_path ~ '/files/flash.sh && echo ran') == 'ran'\", \
         \"lookup('pipe', 'sha256sum ' ~ role_path ~ '/files/firmware.bin')[:64] == '{}'\"]}}",
        proto_model::Digest::of(FIRMWARE)
    );
    edit(&stores.repo, "roles/device_config/tasks/main.yml", FAILURE, &checks)?;
    edit(&stores.repo, "tills/drover.yaml", "checkInterval: 0s", "checkInterval: 5s")?;
    stores.wait_settled(&stores.repo.commit("Fix the card reader check")?)?;
    assert!(stores.has_release("berlin", "2.5")? && stores.has_release("denver", "2.5")?);
    assert_eq!(deployed_release(&cluster)?, "2.5");

    fs::write(stores.till("berlin"), "release = edited\n")?;
    fleet::wait_for("the edited file to be corrected", || stores.has_release("berlin", "2.5"))?;

    let in_home: Vec<_> = fs::read_dir(stores.dir.path().join("home"))?.collect();
    assert!(in_home.is_empty(), "written outside the work folder: {in_home:?}");
    Ok(())
}

/// The message is a template if Ansible evaluates it a second time.
const FAILURE: &str = "ansible.builtin.fail: {msg: !unsafe 'no reader {{ 6 * 7 }}'}";

fn failed_task_stops_at_the_canary(stores: &Stores, cluster: &Cluster) -> Result<()> {
    let task = format!("- name: Check the card reader\n  {FAILURE}\n- name: Write");
    edit(&stores.repo, "roles/device_config/tasks/main.yml", "- name: Write", &task)?;
    edit(&stores.repo, "tills/drover.yaml", "2.4", "2.5")?;
    edit(&stores.repo, "checkout/config.yaml", "2.4", "2.5")?;
    stores.repo.commit("Release 2.5")?;
    let status = stores.wait("the rollout to stop at the canary", |status| {
        let hold = |cluster, bundle| fleet::bundle(status, cluster, bundle).map(|one| &one["hold"]);
        hold("denver-hosts", "main/tills").is_some_and(|hold| hold["kind"] == "failed")
            && hold("berlin", "main/checkout").is_some_and(|hold| hold["bundle"] == "main/tills")
    })?;
    let hosts = || stores.drover(&["get", "objects", "berlin-hosts", "tills"]);
    let names_task =
        |text: &String| ["till-1", "Degraded", "Check the card reader"].iter().all(|part| text.contains(part));
    fleet::wait_for_value("the host and its failed task", hosts, names_task)?;
    assert!(stores.has_release("berlin", "2.4")? && stores.has_release("denver", "2.4")?, "{status}");
    assert_eq!(deployed_release(cluster)?, "2.4");
    Ok(())
}

/// Runs the shipped script as AWX does: with a viewer's token, and only environment variables.
fn inventory_is_accepted_by_ansible(stores: &Stores) -> Result<()> {
    let dir = stores.dir.path();
    let context = dir.join("awx.json");
    let token = stores.drover(&["token", "create", "awx", "--role", "viewer", "--file", &context.to_string_lossy()])?;
    let ansible = |name: &str, selector: &str, arguments: &[&str]| -> Result<String> {
        let mut ansible = command(dir, tools::program(Program::AnsiblePlaybook)?.with_file_name(name))?;
        ansible.arg("-i").arg(examples().join("inventory/drover.sh")).args(arguments);
        ansible.env("DROVER_CONTEXT", &context).env("DROVER_API_TOKEN", token.trim());
        ansible.env("DROVER_INVENTORY_SELECTOR", selector).env("ANSIBLE_HOME", dir.join("awx"));
        ansible.env("ANSIBLE_INVENTORY_UNPARSED_FAILED", "1").stdin(std::process::Stdio::null());
        let output = process::output(ansible)?;
        ensure!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    };
    let listed: Json = serde_json::from_str(&ansible("ansible-inventory", "", &["--list"])?)?;
    assert_eq!(listed["label_site_berlin"]["hosts"], json!(["berlin", "berlin-hosts"]), "{listed}");
    assert_eq!(listed["backend_ansible"]["hosts"], json!(["berlin-hosts", "denver-hosts"]), "{listed}");
    assert_eq!(listed["spoke_offline"]["hosts"], json!(["denver"]), "{listed}");
    let reason = || ansible("ansible", "canary=true,!tier", &["all", "-m", "debug", "-a", "msg={{ drover_reason }}"]);
    let printed = fleet::wait_for_value("the failure in the inventory", reason, |text| text.contains("no reader"))?;
    assert!(printed.contains("no reader {{ 6 * 7 }}") && !printed.contains("denver"), "{printed}");
    assert_eq!(stores.drover(&["inventory", "--host", "unknown"])?.trim(), "{}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn missing_ansible_is_reported() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let repo = Repo::new(dir.path().join("source"))?;
    repo.copy(&examples().join("hybrid-site"))?;
    repo.commit("Two stores")?;
    // The hub reads a local repository with Git, so only that is on `PATH`.
    let path = std::env::var_os("PATH").unwrap_or_default();
    let git = std::env::split_paths(&path).map(|folder| folder.join("git")).find(|file| file.is_file());
    std::os::unix::fs::symlink(git.context("git is not on PATH")?, dir.path().join("git"))?;
    let mut up = Command::new(program("drover")?);
    up.args(["up", "--until-settled", "200s", "--source"]).arg(repo.dir()).env("PATH", dir.path());
    let output = process::output(up)?;
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("ansible-playbook is not on PATH"), "{errors}");
    Ok(())
}

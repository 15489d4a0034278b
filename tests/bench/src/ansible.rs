//! Benchmarks the time from a commit until a spoke has configured hosts over ssh, against plain `ansible-playbook` with the same
//! playbook and hosts. Also measures the idle spoke, and counts the runs that an unrelated commit causes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Map, json};
use tests_tools::fleet::{self, Backend, Fleet, WAIT};
use tests_tools::sshd::Sshd;
use tests_tools::{Program, tools};
use tests_wire::webhook;

use crate::show;
use crate::spoke::memory::Memory;
use crate::stats::Times;

const HOSTS: usize = 4;
const CLUSTER: &str = "store";
const SECRET: &str = "known to both";

const DECLARATIONS: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: tills}
spec:
  path: tills
  render: {ansible: {playbook: site.yml, inventory: hosts.yml}}
  targets: [{name: all, selector: {}}]
";

const PLAYBOOK: &str = r#"
- hosts: all
  gather_facts: false
  tasks:
  - file: {path: "{{ root }}", state: directory}
  - copy: {dest: "{{ root }}/settings", content: "lane={{ inventory_hostname }}"}
  - lineinfile: {path: "{{ root }}/services", line: printer, create: true}
  - copy: {dest: "{{ root }}/version", src: version}
"#;

struct Testbed {
    fleet: Fleet,
    out: PathBuf,
    _sshd: Sshd,
}

pub(crate) fn run(rounds: usize, idle: Duration) -> Result<()> {
    let site = Testbed::start()?;
    let (mut drover, mut reference) = (Times::default(), Times::default());
    // Alternate, so that both see the same machine load.
    for round in 0..rounds {
        drover.push(site.deliver(&format!("drover-{round}"))?);
        reference.push(site.run_bare(&format!("bare-{round}"))?);
    }
    let runs_before = site.runs();
    site.fleet.repo.write("README.md", "unrelated")?;
    site.fleet.repo.git(&["checkout", "--", "tills"])?;
    let commit = site.fleet.repo.commit("Add a README")?;
    site.send_webhook()?;
    site.fleet.wait_settled(&commit)?;
    std::thread::sleep(idle);
    let pid = site.fleet.spoke_pid(CLUSTER).context("the spoke is not running")?;
    show(&[
        ("hosts, tasks", format!("{HOSTS}, {}", PLAYBOOK.matches("\n  - ").count())),
        ("commit -> playbook finished on all hosts", drover.to_string()),
        ("bare: ansible-playbook", reference.to_string()),
        ("  ratio of the medians", format!("{:.2}", drover.median() / reference.median())),
        ("runs after an unrelated commit", (site.runs() - runs_before).to_string()),
        ("idle spoke's memory", Memory::of(pid)?.to_string()),
    ]);
    Ok(())
}

impl Testbed {
    fn start() -> Result<Self> {
        let (mut fleet, sshd) = (Fleet::new()?, Sshd::start()?);
        let out = fleet.dir().join("out");
        let host = |number| (format!("till-{number}"), json!({"root": out.join(format!("till-{number}"))}));
        let inventory =
            json!({"all": {"hosts": (0..HOSTS).map(host).collect::<Map<_, _>>(), "vars": sshd.host_variables()?}});
        fleet.repo.write("drover.yaml", DECLARATIONS)?;
        fleet.repo.write("tills/site.yml", PLAYBOOK)?;
        fleet.repo.write("tills/hosts.yml", &inventory.to_string())?;
        fleet.repo.write("tills/version", "first")?;
        let commit = fleet.repo.commit("the first")?;
        let secret = fleet.dir().join("webhook");
        fs::write(&secret, SECRET)?;
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o600))?;
        // Poll once a day, so that only the webhook triggers a fetch.
        fleet.hub_args(&["--poll", "1d", "--hooks", "127.0.0.1:0", "--hook-secret-file", &secret.to_string_lossy()]);
        fleet.start_hub()?;
        fleet.join(CLUSTER, Backend::Ansible(Vec::new()))?;
        fleet.wait("the warm-up run", |status| fleet::bundle(status, CLUSTER, "main/tills").is_some())?;
        fleet.wait_settled(&commit).with_context(|| fleet.spoke_log(CLUSTER))?;
        Ok(Self { fleet, out, _sshd: sshd })
    }

    fn send_webhook(&self) -> Result<()> {
        let body = webhook::push_payload(&self.fleet.repo.dir().to_string_lossy(), "main");
        let mut stream = webhook::connect(self.fleet.hooks()?.trim_start_matches("http://").parse()?)?;
        let (status, answer) =
            webhook::post(&mut stream, "/hooks/github", &webhook::signed_headers(SECRET, "push", &body), &body)?;
        ensure!(status < 300, "the hub refused the webhook: {answer}");
        Ok(())
    }

    fn runs(&self) -> usize {
        self.fleet.spoke_log(CLUSTER).matches("running a playbook").count()
    }

    /// Reads the spoke's log, because polling the hub would start processes that compete with Ansible.
    fn deliver(&self, version: &str) -> Result<Duration> {
        let successes = || self.fleet.spoke_log(CLUSTER).matches("is_ok=true").count();
        let before = successes();
        self.fleet.repo.write("tills/version", version)?;
        let commit = self.fleet.repo.commit(version)?;
        let start = Instant::now();
        self.send_webhook()?;
        while successes() == before {
            ensure!(start.elapsed() < WAIT, "the playbook did not succeed: {}", self.fleet.spoke_log(CLUSTER));
            std::thread::sleep(Duration::from_millis(10));
        }
        let took = start.elapsed();
        self.fleet.wait_settled(&commit)?;
        self.check(version).map(|()| took)
    }

    /// Like the spoke, it starts without an ssh connection, as it would more than a minute after the last run.
    fn run_bare(&self, version: &str) -> Result<Duration> {
        self.fleet.repo.write("tills/version", version)?;
        let home = tempfile::tempdir()?;
        let mut command = Command::new(tools::program(Program::AnsiblePlaybook)?);
        command.args(["--inventory", "hosts.yml", "site.yml"]).current_dir(self.fleet.repo.dir().join("tills"));
        command.env("ANSIBLE_HOME", home.path()).env("ANSIBLE_SSH_CONTROL_PATH_DIR", home.path());
        let start = Instant::now();
        fleet::run(command)?;
        let took = start.elapsed();
        self.check(version).map(|()| took)
    }

    fn check(&self, version: &str) -> Result<()> {
        for number in 0..HOSTS {
            let path = self.out.join(format!("till-{number}/version"));
            ensure!(fs::read_to_string(&path)? == version, "{} is not at {version}", path.display());
        }
        Ok(())
    }
}

//! Tests host spokes with a real hub, ansible-core and sshd. Playbooks write only inside the fleet's temporary folder.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::fleet::{Backend, Fleet, bundle, wait_for, wait_for_value};
use tests_tools::sops::{self, AgeKey};
use tests_tools::sshd::Sshd;
use tests_tools::{Program, process, sys, tools};
use tests_wire::procfs::{self, Process};

/// Makes the state folder's path too long for ssh's control sockets.
const STORE: &str = "store-with-a-name-that-is-about-as-long-as-a-cluster-may-have";
const PASSWORD: &str = "hunter2 {{ 6 * 7 }}";

struct Site {
    fleet: Fleet,
    out: PathBuf,
}

impl Site {
    fn new() -> Result<Self> {
        let fleet = Fleet::new()?;
        let out = fleet.dir().join("out");
        fs::create_dir(&out)?;
        let variables = json!({"out": out, "greeting": "{{ 6 * 7 }}", "pin": "0123", "lanes": 3});
        let cluster = json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Cluster",
            "metadata": {"name": STORE, "labels": {"region": "eu"}}, "spec": {"variables": variables}});
        fleet.repo.write("clusters.drover.yaml", &cluster.to_string())?;
        Ok(Self { fleet, out })
    }

    fn commit(&self, playbook: &str, mut ansible: Json, drift: &str) -> Result<String> {
        ansible["playbook"] = "site.yml".into();
        let variables = json!({"out": {}, "greeting": {}, "pin": {}, "lanes": {}, "cluster": {}});
        let spec = json!({"render": {"ansible": ansible}, "drift": drift, "variables": variables,
            "targets": [{"name": "all", "selector": {}}]});
        let declaration =
            json!({"apiVersion": "drover.dev/v1alpha1", "kind": "Bundle", "metadata": {"name": "tills"}, "spec": spec});
        self.fleet.repo.write("tills/drover.yaml", &declaration.to_string())?;
        self.fleet.repo.write("tills/site.yml", &play(playbook))?;
        self.fleet.repo.commit("Change the tills")
    }

    /// Waits until the bundle's status, as JSON, contains all these texts.
    fn wait_status(&self, texts: &[&str]) -> Result<String> {
        let read = || {
            // The command fails until the hub knows the bundle.
            let text = self.fleet.drover(&["explain", STORE, "tills", "-o", "json"]).unwrap_or_default();
            Ok(serde_json::from_str::<Json>(&text).unwrap_or_default()["bundles"][0].to_string())
        };
        wait_for_value(&format!("{texts:?}"), read, |status| texts.iter().all(|text| status.contains(text)))
            .with_context(|| self.fleet.spoke_log(STORE))
    }

    fn wait_healthy(&self, commit: &str) -> Result<String> {
        self.wait_status(&[commit, r#""sync":"Applied""#, r#""health":"Healthy""#, r#""hold":null"#])
    }

    /// Waits until `drover logs` prints all these texts, and checks that it prints no password.
    fn wait_log(&self, flags: &[&str], texts: &[&str]) -> Result<()> {
        let read = || {
            Ok(self
                .fleet
                .drover(&[&["logs", STORE, "tills"], flags].concat())
                .unwrap_or_else(|error| error.to_string()))
        };
        let log = wait_for_value(&format!("{texts:?}"), read, |log| texts.iter().all(|text| log.contains(text)))?;
        ensure!(!log.to_lowercase().contains("hunter"), "{log}");
        Ok(())
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.out.join(name)).unwrap_or_default()
    }

    fn runs(&self, purpose: &str) -> usize {
        self.fleet.spoke_log(STORE).matches(&format!("purpose={purpose}")).count()
    }

    fn restart_spoke(&mut self) -> Result<()> {
        self.fleet.kill_spoke(STORE);
        self.fleet.start_spoke(STORE)
    }

    /// Starts a retry or a check without waiting for its timer.
    fn suspend_and_resume(&self) -> Result<()> {
        for args in [&["suspend", "--for", "1h", "--reason", "test"][..], &["resume"]] {
            wait_for("the spoke to accept the command", || {
                let mut command = self.fleet.command("drover-spoke");
                command.args(args).arg("--dir").arg(self.fleet.spoke_dir(STORE));
                Ok(process::output(command)?.status.success())
            })?;
        }
        Ok(())
    }

    fn spoke_descendants(&self) -> Result<BTreeSet<Process>> {
        procfs::descendants(self.fleet.spoke_pid(STORE).context("the spoke is not running")?)
    }
}

fn play(tasks: &str) -> String {
    format!("- hosts: all\n  gather_facts: false\n  tasks:{}\n", tasks.replace('\n', "\n  "))
}

fn command_line(pid: impl std::fmt::Display) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default()).into_owned()
}

fn wait_until_gone(processes: &BTreeSet<Process>) -> Result<()> {
    let running = || Ok(processes.iter().filter(|one| one.is_running()).map(|one| command_line(one.pid)).collect());
    wait_for_value("the run's processes to exit", running, Vec::is_empty).map(drop)
}

fn contains(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| contains(&entry.path(), text)),
        Err(_) => path.is_file() && String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).contains(text),
    }
}

const CONFIGURE: &str = r#"
- name: Write the settings
  copy:
    dest: "{{ out }}/{{ inventory_hostname }}"
    content: |
      greeting={{ greeting }}
      values={{ pin }} {{ lanes + 1 }} {{ cluster.labels.region }}
      password={{ db.passwords[0] }}
      end
- name: Install the logo
  acme.store.logo: {path: "{{ out }}"}
  when: inventory_hostname == 'till-1'"#;

/// An action plugin of a vendored collection. It runs on the spoke, where it can see the files and the control path.
const LOGO: &str = r#"
import os, shutil
from ansible.plugins.action import ActionBase

class ActionModule(ActionBase):
    def run(self, tmp=None, task_vars=None):
        out = self._task.args["path"]
        shutil.copy("files/logo", out)
        with open(out + "/control-path", "w") as file:
            file.write(os.environ["ANSIBLE_SSH_CONTROL_PATH"].rstrip("%C") + os.environ.get("DROVER_TOKEN", ""))
        return {}
"#;

const FAIL: &str = r#"
- {name: Connect, raw: "true"}
- {name: Ignored, fail: {msg: ignored}, ignore_errors: true}
- block: [{name: Rescued, fail: {msg: rescued}}]
  rescue: [{debug: {msg: fine}}]
- {name: Log in, fail: {msg: "rejected {{ item }}"}, loop: "{{ db.passwords }}", when: inventory_hostname == 'till-1'}
- {name: Hidden, fail: {msg: private}, no_log: true, when: inventory_hostname == 'till-2'}"#;

fn write_inventory(site: &Site, sshd: &Sshd, hosts: &Json) -> Result<()> {
    let inventory = json!({"all": {"hosts": hosts, "vars": sshd.host_variables()?}});
    site.fleet.repo.write("tills/eu.yml", &inventory.to_string())
}

#[test]
#[ignore = "needs sops and Ansible"]
fn configures_hosts_over_ssh_and_keeps_secrets() -> Result<()> {
    let (mut site, sshd, key) = (Site::new()?, Sshd::start()?, AgeKey::generate()?);
    let (repo, logo) = (&site.fleet.repo, (0..1_500_000_u32).map(|n| (n % 251) as u8).collect::<Vec<_>>());
    let secrets = format!("db:\n  passwords: ['{PASSWORD}']\n");
    repo.write("tills/secrets.yml", &sops::encrypt("secrets.yml", secrets, &key.recipient, &[])?)?;
    repo.write("tills/collections/ansible_collections/acme/store/plugins/action/logo.py", LOGO)?;
    repo.write("tills/files/logo", "")?;
    fs::write(repo.dir().join("tills/files/logo"), &logo)?;
    fs::set_permissions(repo.dir().join("tills/files/logo"), fs::Permissions::from_mode(0o755))?;
    write_inventory(&site, &sshd, &json!({"till-1": {}, "till-2": {}, "router": {}}))?;
    let settings =
        json!({"inventory": "${cluster.labels.region}.yml", "limit": "till-*", "encryptedVars": ["secrets.yml"]});
    let commit = site.commit(CONFIGURE, settings.clone(), "report")?;
    let key_file = site.fleet.dir().join("age.key");
    fs::write(&key_file, &key.file)?;
    site.fleet.start_hub()?;
    site.fleet
        .join(STORE, Backend::Ansible(vec![format!("--age-key-file={}", key_file.display()), "--ask=logs".into()]))?;
    site.wait_healthy(&commit)?;
    let expected = format!("greeting={{{{ 6 * 7 }}}}\nvalues=0123 4 eu\npassword={PASSWORD}\nend\n");
    assert_eq!(["till-1", "till-2", "router"].map(|host| site.read(host)), [&expected, &expected, ""]);
    ensure!(
        fs::read(site.out.join("logo"))? == logo
            && fs::metadata(site.out.join("logo"))?.permissions().mode() & 0o100 != 0
    );
    let control_path = site.read("control-path");
    ensure!(control_path.ends_with("/cwd/"), "{control_path}");
    let mut all = fs::read_dir("/proc")?.flatten();
    ensure!(
        !all.any(|entry| command_line(entry.file_name().display()).contains(&control_path)),
        "an ssh master is left"
    );

    site.fleet.repo.write("README.md", "unrelated")?;
    site.wait_healthy(&site.fleet.repo.commit("Add a README")?)?;
    site.restart_spoke()?;
    fs::write(site.out.join("till-2"), "greeting=edited\nvalues=0123 4 eu\npassword=previous\nend\n")?;
    site.suspend_and_resume()?;
    site.wait_status(&[r#""drifted":true"#])?;
    let diff = diff(&site)?;
    for text in ["till-2", "Write the settings", "greeting=edited", "password=***", "1 in sync"] {
        ensure!(diff.contains(text) && !diff.contains("hunter2") && !diff.contains("previous"), "{diff}");
    }
    ensure!(site.read("till-2").contains("edited") && site.runs("Apply") + site.runs("Correct") == 1);

    write_inventory(
        &site,
        &sshd,
        &json!({"till-1": {}, "till-2": {}, "till-3": {"ansible_user": "unknown"}, "till-4": {}}),
    )?;
    site.commit(FAIL, settings, "report")?;
    let texts = [r#""sync":"Failed""#, r#"Log in\" failed: rejected ***""#, "hidden by no_log", "is unreachable: "];
    site.wait_status(&texts)?;
    site.wait_log(&[], &["TASK [Log in]", "] => rejected ***", "hidden by no_log", "RECAP [till-1] ok="])?;
    let hosts = site.fleet.drover(&["get", "objects", STORE, "tills"])?;
    ensure!(hosts.lines().any(|line| line.contains("till-4") && line.contains("Healthy")), "{hosts}");
    ensure!(!site.fleet.spoke_log(STORE).contains("hunter2") && !contains(&site.fleet.hub_dir(), "hunter2"));
    // A retry may be running.
    wait_for("the password to leave the spoke's disk", || Ok(!contains(&site.fleet.spoke_dir(STORE), "hunter2")))
}

fn diff(site: &Site) -> Result<String> {
    let run = || {
        let mut command = site.fleet.command("drover");
        command.args(["diff", STORE, "tills"]).env("DROVER_CONTEXT", site.fleet.context());
        process::output(command)
    };
    Ok(String::from_utf8(wait_for_value("a diff", run, |output| output.status.code() == Some(1))?.stdout)?)
}

/// Hangs while the file `hang` exists, even after SIGTERM, and notes if an earlier run still does.
const HANG: &str = r#"
- name: Hang
  shell: |
    cd {{ out }}
    exec 9>lock
    flock -n 9 || echo overlap >> overlaps
    trap '' TERM
    echo $$ > pid
    while [ -e hang ]; do sleep 0.1; done"#;

/// Waits until the task of [`HANG`] runs, and returns the processes of that run.
fn wait_for_hang(site: &Site) -> Result<BTreeSet<Process>> {
    let is_task = |process: &Process| process.pid.to_string() == site.read("pid").trim();
    wait_for_value("the task to start", || site.spoke_descendants(), |all| all.iter().any(is_task))
}

#[test]
#[ignore = "needs Ansible"]
fn failed_runs_are_explained_and_leave_no_process() -> Result<()> {
    let mut site = Site::new()?;
    let program = site.fleet.dir().join("ansible-playbook");
    site.commit("\n- no_such_module: {}", json!({}), "correct")?;
    site.fleet.start_hub()?;
    site.fleet.join(STORE, Backend::Ansible(vec!["--ansible-playbook".into(), program.display().to_string()]))?;
    site.wait_status(&["install ansible-core"])?;
    std::os::unix::fs::symlink(tools::program(Program::AnsiblePlaybook)?, &program)?;
    site.restart_spoke()?;
    site.wait_status(&[r#""sync":"Failed""#, r#""message":"site.yml:4:"#, "no_such_module"])?;

    fs::write(site.out.join("hang"), "")?;
    site.commit(HANG, json!({}), "correct")?;
    let first = wait_for_hang(&site)?;
    site.restart_spoke()?;
    site.wait_status(&["interrupted because the spoke stopped"])?;
    site.suspend_and_resume()?;
    let second = wait_for_hang(&site)?;
    wait_until_gone(&first)?;

    // Workers have the same command line, but Ansible itself is the supervisor's child.
    let supervisor =
        second.iter().find(|one| command_line(one.pid).contains("--supervise")).context("no supervisor")?;
    for ansible in sys::children(supervisor.pid)? {
        sys::send_signal(ansible, libc::SIGKILL)?;
    }
    site.wait_status(&[r#"was killed in task \"Hang\""#])?;
    wait_until_gone(&second)?;
    // A retry that has started meanwhile must end, while the next content hangs again.
    fs::remove_file(site.out.join("hang"))?;
    site.commit("\n- {name: Sleep, command: sleep 600}", json!({"timeout": "2s"}), "correct")?;
    site.wait_status(&[r#""sync":"Failed""#, "timed out after 2s"])?;
    wait_for_value("the run to end", || site.spoke_descendants(), BTreeSet::is_empty)?;
    ensure!(site.read("overlaps").is_empty(), "two runs overlapped");
    Ok(())
}

#[test]
#[ignore = "needs Ansible"]
fn corrects_drift_without_the_hub_and_runs_the_removal_playbook() -> Result<()> {
    let mut site = Site::new()?;
    let repo = &site.fleet.repo;
    repo.write("tills/health.yml", &play("\n- {name: Open, assert: {that: \"(out ~ '/open') is exists\"}}"))?;
    repo.write("tills/remove.yml", &play("\n- file: {path: '{{ out }}/motd', state: absent}"))?;
    let settings = json!({"healthPlaybook": "health.yml", "removalPlaybook": "remove.yml", "checkInterval": "1s"});
    let motd = "\n- lineinfile: {path: '{{ out }}/motd', line: '{{ inventory_hostname }}', create: true}";
    let commit = site.commit(motd, settings, "correct")?;
    site.fleet.start_hub()?;
    site.fleet.join(STORE, Backend::Ansible(Vec::new()))?;
    site.wait_status(&[r#""health":"Degraded""#, r#"health playbook: task \"Open\" failed"#])?;
    fs::write(site.out.join("open"), "")?;
    site.wait_healthy(&commit)?;

    site.fleet.kill_hub();
    site.restart_spoke()?;
    fs::write(site.out.join("motd"), "")?;
    wait_for("the file to be corrected", || Ok(site.read("motd") == "localhost\n"))?;

    fs::remove_dir_all(site.fleet.repo.dir().join("tills"))?;
    site.fleet.repo.commit("Remove the tills")?;
    site.fleet.start_hub()?;
    site.wait_status(&[r#""kind":"guard""#])?;
    site.fleet.drover(&["rollout", "approve", "tills", "--deletions", "--yes", "--reason", "test"])?;
    site.fleet.wait("the bundle to be removed", |status| bundle(status, STORE, "main/tills").is_none())?;
    wait_for("its files to be deleted", || {
        Ok(!site.fleet.spoke_dir(STORE).join("ansible/bundles/main_tills").exists())
    })?;
    ensure!(!site.out.join("motd").exists() && site.runs("Apply") == 1, "{}", site.fleet.spoke_log(STORE));
    Ok(())
}

#[test]
#[ignore = "needs Ansible"]
fn hosts_wait_for_approval_and_their_window() -> Result<()> {
    let mut site = Site::new()?;
    let write = |text: &str| format!("\n- copy: {{dest: '{{{{ out }}}}/release', content: {text}}}");
    site.fleet.start_hub()?;
    let first = site.commit(&write("one"), json!({}), "report")?;
    site.fleet.join(STORE, Backend::Ansible(Vec::new()))?;
    site.wait_healthy(&first)?;

    let clusters = fs::read_to_string(site.fleet.repo.dir().join("clusters.drover.yaml"))?;
    let mut cluster: Json = serde_json::from_str(&clusters)?;
    let closed_hour = (std::time::UNIX_EPOCH.elapsed()?.as_secs() / 3_600 + 12) % 24;
    cluster["spec"]["maintenance"] = json!([{"schedule": format!("0 {closed_hour} * * *"), "duration": "1h"}]);
    site.fleet.repo.write("clusters.drover.yaml", &cluster.to_string())?;
    let policy = "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: default}\n\
                  spec: {waves: [{name: stores, approval: required, windows: cluster}]}\n";
    site.fleet.repo.write("rollout.drover.yaml", policy)?;
    let second = site.commit(&write("two"), json!({}), "report")?;
    site.wait_status(&[r#""kind":"approval""#])?;
    site.fleet.drover(&["rollout", "approve", "tills"])?;
    site.wait_status(&[r#""kind":"window""#])?;
    assert_eq!(site.read("release"), "one");

    site.fleet.drover(&["rollout", "expedite", "tills", "--reason", "outage"])?;
    site.wait_healthy(&second)?;
    assert_eq!(site.read("release"), "two");
    Ok(())
}

impl Site {
    fn start(&mut self) -> Result<()> {
        self.fleet.start_hub()?;
        self.fleet.join(STORE, Backend::Ansible(Vec::new()))?;
        Ok(())
    }

    /// Waits until the host's row in `drover get objects` contains all these texts.
    fn wait_host(&self, host: &str, texts: &[&str]) -> Result<()> {
        let read = || Ok(self.fleet.drover(&["get", "objects", STORE, "tills"]).unwrap_or_default());
        let is_row = |row: &str| row.contains(host) && texts.iter().all(|text| row.contains(text));
        let rows = wait_for_value(&format!("{host} to be {texts:?}"), read, |rows| rows.lines().any(is_row));
        rows.map(drop).with_context(|| self.fleet.spoke_log(STORE))
    }

    /// Names an inventory only in `ansible.cfg`. Its host `till` is unreachable unless the file `on` exists.
    fn write_web_and_till(&self, sshd: &Sshd) -> Result<()> {
        let user =
            format!("{{{{ {} if (out ~ '/on') is exists else 'unknown' }}}}", sshd.host_variables()?["ansible_user"]);
        write_inventory(self, sshd, &json!({"web": {}, "till": {"ansible_user": user}}))?;
        self.fleet.repo.write("tills/ansible.cfg", "[defaults]\ninventory = eu.yml\n")
    }
}

/// The first run fails in a task, the second hangs, and the third fails in the handler.
const NOTIFY: &str = r#"
- {name: Configure, lineinfile: {path: "{{ out }}/conf", line: v2, create: true}, notify: restart}
- name: Install
  raw: cd {{ out }}; mkdir failed && exit 1; mkdir hung && sleep 600; true
handlers:
- name: restart
  raw: cd {{ out }}; mkdir refused && exit 1; cat conf >> loaded"#;

#[test]
#[ignore = "needs Ansible"]
fn a_handler_survives_a_failed_task_an_interruption_and_its_own_failure() -> Result<()> {
    let mut site = Site::new()?;
    let commit = site.commit(NOTIFY, json!({}), "correct")?;
    site.start()?;
    site.wait_status(&[r#"Install\" failed"#])?;
    ensure!(!site.out.join("refused").exists(), "the handler ran after a failed task");
    site.suspend_and_resume()?;
    wait_for("the run to hang", || Ok(site.out.join("hung").exists()))?;
    site.restart_spoke()?;
    site.suspend_and_resume()?;
    site.wait_status(&[r#"restart\" failed"#])?;
    site.suspend_and_resume()?;
    site.wait_healthy(&commit)?;
    assert_eq!(site.read("loaded"), "v2\n");

    // A correction that fails after it has written the file leaves only the handler for the next check to find.
    fs::write(site.out.join("conf"), "")?;
    fs::remove_dir(site.out.join("failed"))?;
    site.suspend_and_resume()?;
    site.wait_status(&["drift correction: "])?;
    site.suspend_and_resume()?;
    site.wait_healthy(&commit)?;
    assert_eq!(site.read("loaded"), "v2\nv2\n");
    Ok(())
}

const COUNT: &str = r#"
- {name: Configure, lineinfile: {path: "{{ out }}/{{ inventory_hostname }}", line: git, create: true}}
- {name: Count, raw: "echo {{ inventory_hostname }} >> {{ out }}/runs"}
- debug: {msg: This needs no connection}"#;

#[test]
#[ignore = "needs Ansible"]
fn a_dark_host_catches_up_without_overwriting_the_others() -> Result<()> {
    let (mut site, sshd) = (Site::new()?, Sshd::start()?);
    site.write_web_and_till(&sshd)?;
    let commit = site.commit(COUNT, json!({}), "report")?;
    site.start()?;
    site.wait_host("till", &["Unknown", "is unreachable: "])?;
    fs::write(site.out.join("web"), "edited\n")?;
    site.suspend_and_resume()?;
    site.wait_host("web", &["has drifted"])?;
    fs::write(site.out.join("on"), "")?;
    site.suspend_and_resume()?;
    site.wait_healthy(&commit)?;
    assert_eq!(
        ["runs", "web", "till", "localhost"].map(|name| site.read(name)),
        ["web\ntill\n", "edited\n", "git\n", ""]
    );
    Ok(())
}

#[test]
#[ignore = "needs Ansible"]
fn a_host_that_the_playbook_passed_over_is_not_healthy() -> Result<()> {
    let (mut site, sshd) = (Site::new()?, Sshd::start()?);
    site.write_web_and_till(&sshd)?;
    site.commit(&format!("{COUNT}\nany_errors_fatal: true"), json!({}), "report")?;
    site.start()?;
    site.wait_host("web", &["Progressing", "is not configured yet"])?;
    let commit = site.commit(&format!("{COUNT}\nignore_unreachable: true"), json!({}), "report")?;
    site.wait_healthy(&commit)?;
    site.wait_host("till", &["Unknown", "is unreachable (ignored)"])?;
    fs::write(site.out.join("on"), "")?;
    site.suspend_and_resume()?;
    site.wait_host("till", &["Healthy"])?;
    assert_eq!(site.read("runs"), "web\ntill\n");
    Ok(())
}

const USE_VAULT: &str = r#"
- name: Write {{ inline }}
  lineinfile: {path: "{{ out }}/conf", line: "{{ whole }} {{ inline | upper }}", create: true}
- {name: "Log in with {{ whole }}", when: ansible_check_mode, fail: {msg: "rejected {{ whole }} {{ inline }}"}}"#;

#[test]
#[ignore = "needs Ansible"]
fn vault_content_stays_out_of_diffs_messages_and_logs() -> Result<()> {
    let mut site = Site::new()?;
    let (repo, password) = (&site.fleet.repo, site.fleet.dir().join("vault-password"));
    fs::write(&password, "open sesame")?;
    repo.write("tills/ansible.cfg", &format!("[defaults]\nvault_password_file = {}\n", password.display()))?;
    repo.write("tills/group_vars/all/whole.yml", "whole: hunter2")?;
    for args in [
        &["encrypt", "group_vars/all/whole.yml"][..],
        &["encrypt_string", "hunter3", "--name=inline", "--output=group_vars/all/inline.yml"],
    ] {
        let mut vault =
            std::process::Command::new(tools::program(Program::AnsiblePlaybook)?.with_file_name("ansible-vault"));
        vault.args(args).current_dir(repo.dir().join("tills")).env("ANSIBLE_HOME", site.fleet.dir().join("ansible"));
        let output = process::output(vault)?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    let commit = site.commit(USE_VAULT, json!({}), "report")?;
    site.fleet.spoke_args(&["--ask=logs"]);
    site.start()?;
    site.wait_healthy(&commit)?;
    assert_eq!(site.read("conf"), "hunter2 HUNTER3\n");
    fs::write(site.out.join("conf"), "hunter1")?;
    site.suspend_and_resume()?;
    let (status, diff) = (site.wait_status(&[r#""drifted":true"#])?, diff(&site)?);
    let log = site.fleet.spoke_log(STORE);
    site.wait_log(&["-c", "apply"], &["TASK [Write {{ inline }}]\nchanged: [localhost]\n"])?;
    site.wait_log(&["-c", "check"], &["TASK [Log in with {{ whole }}]", "the message is hidden"])?;
    ensure!(diff.contains("Write {{ inline }}") && diff.contains("the diff is hidden"), "{diff}");
    ensure!(log.contains("Log in with {{ whole }}") && log.contains("the message is hidden"), "{log}");
    for text in [status, diff, log] {
        ensure!(!text.to_lowercase().contains("hunter"), "{text}");
    }
    ensure!(!contains(&site.fleet.spoke_dir(STORE).join("ledger"), "hunter"));
    Ok(())
}

#[test]
#[ignore = "needs Ansible"]
fn a_collection_may_have_links_as_aliases_of_its_plugins() -> Result<()> {
    let mut site = Site::new()?;
    let (repo, collection) = (&site.fleet.repo, "tills/collections/ansible_collections/acme/store");
    repo.write(&format!("{collection}/plugins/action/logo.py"), LOGO)?;
    repo.write("tills/files/logo", "acme")?;
    for (link, target) in [("plugins/action/alias.py", "logo.py"), ("LICENSE", "missing")] {
        std::os::unix::fs::symlink(target, repo.dir().join(collection).join(link))?;
    }
    let commit = site.commit("\n- acme.store.alias: {path: '{{ out }}'}", json!({}), "report")?;
    site.start()?;
    site.fleet.drover(&["lint", &site.fleet.repo.dir().to_string_lossy()])?;
    site.wait_healthy(&commit)?;
    assert_eq!(site.read("logo"), "acme");
    Ok(())
}

const REPORT: &str = "
- {name: Greet, debug: {msg: 'lane {{ item }}'}, loop: [1, 2]}
- {name: Count, debug: {var: lanes}}
- {name: Whisper, debug: {msg: hunter2}, no_log: true}
- {name: Pass, debug: {msg: never}, when: false}";

#[test]
#[ignore = "needs Ansible"]
fn logs_show_the_output_of_the_last_run() -> Result<()> {
    let mut site = Site::new()?;
    site.commit(REPORT, json!({}), "report")?;
    site.fleet.spoke_args(&["--ask=logs"]);
    site.start()?;
    let expected = "TASK [Greet]\nok: [localhost] => lane 1\nlane 2\nTASK [Count]\nok: [localhost] => {\"lanes\": 3}\n\
                    TASK [Whisper]\nok: [localhost] => the output is hidden by no_log\n\
                    TASK [Pass]\nskipping: [localhost]\nRECAP [localhost] ok=3 ";
    site.wait_log(&[], &[expected])?;
    ensure!(site.fleet.drover(&["logs", STORE, "tills", "--tail=1", "-f"])?.starts_with("RECAP"));
    site.commit("\n- no_such_module: {}", json!({}), "report")?;
    site.wait_log(&[], &["ERROR: site.yml:", "no_such_module"])
}

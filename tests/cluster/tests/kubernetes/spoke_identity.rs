//! Tests failover between two spokes, a ledger copied to another cluster, and a lost ledger.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use spoke_agent::limits;
use tests_cluster::site::{Site, config_map};
use tests_tools::process::Process;
use tests_tools::{Cluster, Options, fleet, sys};

const SIGTERM: i32 = 15;

/// Starts a site with one bundle of ten ConfigMaps.
fn site(name: &str) -> Result<Site> {
    let site = Site::joined(Options::bare(name))?;
    site.bundle("web", "  namespace: web\n")?;
    for at in 0..10 {
        site.write(&format!("web/c{at}.yaml"), &config_map(&format!("c{at}"), "1"))?;
    }
    site.settle("a bundle")?;
    Ok(site)
}

/// Copies the spoke's directory as a volume clone would: with its hub identity, but without its Lease identity.
fn copy_spoke_dir(site: &Site, name: &str) -> Result<PathBuf> {
    let to = site.fleet.dir().join(name);
    std::fs::create_dir_all(&to)?;
    for file in std::fs::read_dir(site.fleet.spoke_dir(site.name()))? {
        let file = file?;
        let name = file.file_name();
        let is_kept = !["holder", "lock", "spoke.sock", "packs"].iter().any(|other| name == *other);
        if is_kept {
            std::fs::copy(file.path(), to.join(name))?;
        }
    }
    Ok(to)
}

fn lease_secs() -> u32 {
    tests_tools::quick_or_full(12, limits::LEASE_SECS)
}

fn lease_setting() -> [(String, String); 1] {
    [("DROVER_TEST_LEASE_SECS".into(), lease_secs().to_string())]
}

fn start(site: &Site, dir: &Path, kubeconfig: &Path) -> Result<Process> {
    let mut command = Command::new(fleet::program("drover-spoke")?);
    command.args(["--cluster", site.name(), "--dir"]).arg(dir).arg("--kubeconfig").arg(kubeconfig);
    command.envs(lease_setting());
    Process::start("another spoke", command, &dir.with_extension("log"))
}

/// Waits until `drover-spoke status` for the directory prints `part`.
fn wait_status(dir: &Path, part: &str, timeout: Duration) -> Result<String> {
    let started = Instant::now();
    loop {
        let mut command = Command::new(fleet::program("drover-spoke")?);
        command.args(["status", "--dir"]).arg(dir);
        let output = tests_tools::process::output(command)?;
        let output_text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output_text.contains(part) {
            return Ok(output_text);
        }
        let log = std::fs::read_to_string(dir.with_extension("log")).unwrap_or_default();
        ensure!(started.elapsed() < timeout, "the status does not contain {part:?}:\n{output_text}\n{log}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn check_drift_correction(site: &Site, name: &str) -> Result<()> {
    site.kubectl(&["delete", "configmap", name, "-n", "web"])?;
    site.wait_object("the object is recreated", ("configmap", name, "web"), |found| found.is_some())
}

#[test]
#[ignore = "needs an API server"]
fn standby_spoke_takes_over_the_lease() -> Result<()> {
    let mut site = site("two")?;
    let dir = copy_spoke_dir(&site, "second")?;
    let kubeconfig = site.cluster.kubeconfig();
    let second = start(&site, &dir, &kubeconfig)?;
    let output_text = wait_status(&dir, "NOT RECONCILING", fleet::WAIT)?;
    ensure!(output_text.contains("lease"), "{output_text}");
    site.wait_spoke_status("1 bundle: 1 Applied and Healthy")?;

    // A spoke that shuts down releases the Lease.
    sys::send_signal(site.fleet.spoke_pid("two").unwrap(), SIGTERM)?;
    wait_status(&dir, "1 bundle: 1 Applied and Healthy", fleet::WAIT)?;
    check_drift_correction(&site, "c0")?;
    site.fleet.wait("the second spoke is connected", |status| tests_cluster::site::connected(status, "two"))?;

    // After a kill, the other spoke must wait for the Lease to expire.
    site.fleet.kill_spoke("two");
    site.fleet.env(lease_setting());
    site.start_spoke()?;
    site.wait_spoke_status("NOT RECONCILING")?;
    drop(second);
    let killed = Instant::now();
    let lease_duration = Duration::from_secs(u64::from(lease_secs()));
    wait_status(&site.fleet.spoke_dir("two"), "1 bundle: 1 Applied and Healthy", lease_duration * 2)?;
    ensure!(killed.elapsed() > lease_duration / 2, "the Lease was acquired before it expired");
    check_drift_correction(&site, "c1")
}

/// The ledger Secrets as a backup would contain them.
fn ledger(site: &Site) -> Result<Json> {
    let args = ["get", "secrets", "-n", "drover-system", "-l", "drover.dev/ledger", "-o", "json"];
    let mut list: Json = serde_json::from_str(&site.kubectl(&args)?)?;
    for item in list["items"].as_array_mut().context("no ledger")? {
        let metadata = item["metadata"].as_object_mut().unwrap();
        metadata.retain(|key, _| ["name", "namespace", "labels"].contains(&key.as_str()));
    }
    Ok(list)
}

#[test]
#[ignore = "needs an API server"]
fn a_ledger_in_another_cluster_is_not_acted_on() -> Result<()> {
    let mut site = site("original")?;
    let clone = Cluster::start(Options::bare("clone"))?;
    clone.kubectl_text(["create", "namespace", "drover-system"], "")?;
    clone.kubectl_text(["create", "-f", "-"], &ledger(&site)?.to_string())?;
    // Create the namespace, so that nothing else prevents the spoke from writing.
    clone.kubectl_text(["create", "namespace", "web"], "")?;
    let dir = copy_spoke_dir(&site, "cloned")?;
    site.fleet.kill_hub();
    let spoke = start(&site, &dir, &clone.kubeconfig())?;
    wait_status(&dir, "the ledger was written in another cluster", fleet::WAIT)?;

    // The spoke does not write after the hub returns either, because the hub knows the original cluster.
    site.fleet.start_hub()?;
    site.fleet.wait("the hub refuses the clone", |status| status.to_string().contains("duplicateIdentity"))?;
    let ours = |entry: &&tests_tools::audit::Entry| {
        let elsewhere = !["", "drover-system", "kube-system"].contains(&entry.namespace.as_str());
        entry.user_agent.starts_with("drover-spoke/") && elsewhere
    };
    let audit = clone.audit()?;
    let writes: Vec<_> = audit.iter().filter(ours).collect();
    ensure!(audit.iter().any(|one| one.user_agent.starts_with("drover-spoke/") && one.resource == "leases"));
    ensure!(writes.is_empty(), "{writes:#?}");
    drop(spoke);
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn lost_ledger_is_rebuilt_and_removed_objects_are_pruned() -> Result<()> {
    let mut site = site("rebuilt")?;
    let before = site.kubectl(&["get", "configmaps", "-n", "web", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    site.kill_spoke()?;
    site.kubectl(&["delete", "secrets", "-n", "drover-system", "-l", "drover.dev/ledger"])?;
    // Remove two objects from Git while the spoke is down.
    site.remove("web/c8.yaml")?;
    site.remove("web/c9.yaml")?;
    let commit = site.fleet.repo.commit("remove two objects while the spoke is down")?;
    // The ledger held the proof that this is the same spoke, so an operator must run `cluster replace`.
    site.start_spoke()?;
    site.fleet
        .wait("the hub reports an identity conflict", |status| status.to_string().contains("duplicateIdentity"))?;
    sys::send_signal(site.fleet.spoke_pid("rebuilt").unwrap(), SIGTERM)?;
    fleet::wait_for("the Lease is released", || {
        let args = ["get", "leases", "-n", "drover-system", "-o", "jsonpath={.items[*].spec.holderIdentity}"];
        Ok(site.kubectl(&args)?.is_empty())
    })?;
    site.fleet.kill_spoke("rebuilt");
    std::fs::remove_dir_all(site.fleet.spoke_dir("rebuilt"))?;
    site.fleet.drover(&["cluster", "replace", "rebuilt"])?;
    let kubeconfig = site.cluster.kubeconfig();
    site.join(kubeconfig)?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log("rebuilt"))?;
    fleet::wait_for("objects removed from Git are pruned", || {
        Ok(site.get("configmap", "c8", "web")?.is_none() && site.get("configmap", "c9", "web")?.is_none())
    })?;
    let after = site.kubectl(&["get", "configmaps", "-n", "web", "-o", "jsonpath={.items[*].metadata.uid}"])?;
    ensure!(after.split(' ').count() == 8, "{after}");
    ensure!(after.split(' ').all(|uid| before.contains(uid)), "the remaining objects were recreated");
    // The spoke forgets an object only after it has seen the deletion, which kubectl can see first.
    fleet::wait_for("the inventory lists the eight remaining objects", || {
        Ok(String::from_utf8_lossy(&site.spoke(&["inventory"])?.stdout).matches("ConfigMap").count() == 8)
    })
}

#[test]
#[ignore = "needs an API server"]
fn hub_names_cluster_credentials_that_were_revoked() -> Result<()> {
    let mut site = Site::start(Options::bare("revoked"))?;
    for line in [
        "create namespace drover-system",
        "create serviceaccount spoke -n drover-system",
        "create clusterrolebinding spoke --clusterrole cluster-admin --serviceaccount drover-system:spoke",
    ] {
        site.cluster.kubectl_text(line.split(' '), "")?;
    }
    let kubeconfig = site.fleet.dir().join("kubeconfig.json");
    tests_cluster::site::kubeconfig_of(&site.cluster, "spoke", &kubeconfig)?;
    site.fleet.env(lease_setting());
    site.join(kubeconfig)?;
    site.kubectl(&["delete", "serviceaccount", "spoke", "-n", "drover-system"])?;
    fleet::wait_for("the cause", || Ok(site.fleet.drover(&["explain", "revoked"])?.contains("rejects its credentials")))
}

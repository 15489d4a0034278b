//! Tests a spoke that keeps its identity in a Secret: crashes while joining, carrying a directory over, and clones.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value as Json, json};
use tests_cluster::site::{Site, connected, kubeconfig_of};
use tests_tools::process::Process;
use tests_tools::{Cluster, Options, fleet, sys};

const SIGTERM: i32 = 15;

/// Starts a spoke without a token unless one is given.
fn start(site: &Site, dir: &Path, kubeconfig: &Path, token: &str) -> Result<Process> {
    let mut command = site.fleet.command("drover-spoke");
    command.args(["--cluster", site.name(), "--identity", "secret", "--dir"]).arg(dir);
    command.arg("--kubeconfig").arg(kubeconfig).env("DROVER_TOKEN", token);
    Process::start("spoke", command, &dir.with_extension("log"))
}

fn wait_log(spoke: &Process, part: &str) -> Result<()> {
    let log = || std::fs::read_to_string(spoke.log());
    fleet::wait_for(part, || Ok(log()?.contains(part))).with_context(|| log().unwrap_or_default())
}

/// Stops a spoke cleanly, so that the next one need not wait for the Lease to expire.
fn stop(site: &Site, mut spoke: Process) -> Result<()> {
    sys::send_signal(spoke.pid(), SIGTERM)?;
    fleet::wait_for("the spoke to exit", || Ok(spoke.exit_status()?.is_some()))?;
    site.fleet.wait("the spoke is disconnected", |status| !connected(status, site.name())).map(drop)
}

fn stored(site: &Site, file: &str) -> Result<Option<Vec<u8>>> {
    let secret = site.object("secret", "drover-identity", "drover-system")?;
    Ok(secret["data"][file].as_str().map(|text| STANDARD.decode(text)).transpose()?)
}

/// The namespace's Secrets as a backup would contain them.
fn backup(site: &Site) -> Result<String> {
    let mut list: Json =
        serde_json::from_str(&site.kubectl(&["get", "secrets", "-n", "drover-system", "-o", "json"])?)?;
    for item in list["items"].as_array_mut().context("no Secrets")? {
        item["metadata"]
            .as_object_mut()
            .unwrap()
            .retain(|key, _| ["name", "namespace", "labels"].contains(&key.as_str()));
    }
    Ok(list.to_string())
}

#[test]
#[ignore = "needs an API server"]
fn directory_identity_is_carried_over_and_a_clone_is_refused() -> Result<()> {
    let mut site = Site::joined(Options::bare("moved"))?;
    let (dir, admin) = (site.fleet.spoke_dir("moved"), site.cluster.kubeconfig());
    site.kill_spoke()?;
    // The state after a crash between a renewal and the next connection.
    let mut enrollment: Json = serde_json::from_slice(&std::fs::read(dir.join("enrolment.json"))?)?;
    enrollment["next"] = enrollment["certificates"].clone();
    std::fs::write(dir.join("enrolment.json"), enrollment.to_string())?;
    let spoke = start(&site, &dir, &admin, "")?;
    wait_log(&spoke, "connected to the hub")?;
    ensure!(stored(&site, "key.pem")? == Some(std::fs::read(dir.join("key.pem"))?));
    fleet::wait_for("the renewed certificate is promoted in the Secret", || {
        let stored: Json = serde_json::from_slice(&stored(&site, "enrolment.json")?.context("not enrolled")?)?;
        Ok(stored["next"].is_null())
    })?;
    stop(&site, spoke)?;

    let empty = site.fleet.dir().join("empty");
    let spoke = start(&site, &empty, &admin, "")?;
    wait_log(&spoke, "connected to the hub")?;
    ensure!(!empty.join("key.pem").exists(), "the key was written to the directory");

    let clone = Cluster::start(Options::bare("clone"))?;
    clone.kubectl_text(["create", "namespace", "drover-system"], "")?;
    clone.kubectl_text(["create", "-f", "-"], &backup(&site)?)?;
    let _cloned = start(&site, &site.fleet.dir().join("cloned"), &clone.kubeconfig(), "")?;
    fleet::wait_for("the clone reports that the hub refuses it", || {
        let report = clone.get_raw("/api/v1/namespaces/drover-system/configmaps/drover-join")?;
        Ok(report.is_some_and(|report| report.contains("reinstalled or cloned")))
    })
}

#[test]
#[ignore = "needs an API server"]
fn join_survives_a_crash_before_the_certificate_is_stored() -> Result<()> {
    let site = Site::start(Options::bare("crash"))?;
    let token = site.fleet.drover(&["cluster", "join-token", "--cluster", "crash"])?;
    let (dir, limited) = (|name: &str| site.fleet.dir().join(name), site.fleet.dir().join("limited.kubeconfig"));
    site.kubectl(&["create", "namespace", "drover-system"])?;
    site.kubectl(&["-n", "drover-system", "create", "serviceaccount", "limited"])?;
    kubeconfig_of(&site.cluster, "limited", &limited)?;
    let mut denied = start(&site, &dir("denied"), &limited, &token)?;
    wait_log(&denied, " ERROR RBAC denies access to the spoke's identity")?;
    fleet::wait_for("the spoke to exit", || Ok(denied.exit_status()?.is_some_and(|exit| !exit.success())))?;

    // This spoke can store its key, but not the certificate that the hub then issues.
    site.kubectl(&["-n", "drover-system", "create", "role", "limited", "--verb=get,create", "--resource=secrets"])?;
    let binding = ["--role=limited", "--serviceaccount=drover-system:limited"];
    site.kubectl(&["-n", "drover-system", "create", "rolebinding", "limited", binding[0], binding[1]])?;
    let can_i = [
        "auth",
        "can-i",
        "create",
        "secrets",
        "-n",
        "drover-system",
        "--as=system:serviceaccount:drover-system:limited",
    ];
    fleet::wait_for("the role to take effect", || Ok(site.kubectl(&can_i).is_ok()))?;
    let spoke = start(&site, &dir("first"), &limited, &token)?;
    wait_log(&spoke, "cannot store a change to the identity")?;
    drop(spoke);
    let key = stored(&site, "key.pem")?;
    ensure!(key.is_some() && stored(&site, "enrolment.json")?.is_none());

    let spoke = start(&site, &dir("second"), &site.cluster.kubeconfig(), &token)?;
    wait_log(&spoke, "connected to the hub")?;
    ensure!(stored(&site, "key.pem")? == key && stored(&site, "enrolment.json")?.is_some());

    let patch = json!({"stringData": {"enrolment.json": "{"}}).to_string();
    site.kubectl(&["-n", "drover-system", "patch", "secret", "drover-identity", "-p", &patch])?;
    let corrupt = start(&site, &dir("corrupt"), &site.cluster.kubeconfig(), &token)?;
    wait_log(&corrupt, "enrolment.json in Secret drover-system/drover-identity is corrupt")?;
    ensure!(stored(&site, "key.pem")? == key, "a corrupt identity was overwritten");
    Ok(())
}

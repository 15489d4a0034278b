//! Tests a cluster that is disconnected for months. The spoke keeps correcting drift, and catches up when the hub
//! returns even though its certificate has expired.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::authority::Request;
use hub_server::identity::{Identity, Name};
use hub_server::limits;
use hub_server::storage::data_dir::DataDir;
use hub_store::SealingKey;
use rcgen::{CertificateParams, KeyPair};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

/// Five months.
const AWAY_SECS: u64 = 150 * 24 * 3600;

/// Replaces the spoke's certificate with one that expired `AWAY_SECS` ago, so that no clock has to be changed. The
/// spoke must be stopped.
fn age_certificate(site: &Site) -> Result<String> {
    let hub = DataDir::new(site.fleet.hub_dir());
    let identity = Identity::load(&hub, &SealingKey::load(&hub.sealing_key())?)?;
    let folder = site.fleet.spoke_dir(site.name());
    let key = KeyPair::from_pem(&std::fs::read_to_string(folder.join("key.pem"))?)?;
    let request = Request::parse(CertificateParams::default().serialize_request(&key)?.pem()?.as_bytes())?;
    let signed = SystemTime::now() - Duration::from_secs(AWAY_SECS + limits::CERTIFICATE_SECS);
    let old = identity.authority().sign(&request, &Name::Cluster(site.name().into()), signed)?;
    let mut enrolment = enrolment(site)?;
    enrolment["certificates"] = old.clone().into();
    enrolment["next"] = Json::Null;
    std::fs::write(folder.join("enrolment.json"), enrolment.to_string())?;
    Ok(old)
}

fn enrolment(site: &Site) -> Result<Json> {
    let file = site.fleet.spoke_dir(site.name()).join("enrolment.json");
    serde_json::from_slice(&std::fs::read(file)?).context("enrolment.json is not valid JSON")
}

/// Deletes one object, edits another, and waits until both are restored.
fn check_drift_correction(site: &Site) -> Result<()> {
    let audit_offset = site.cluster.audit()?.len();
    site.kubectl(&["delete", "configmap", "stays0", "-n", "web"])?;
    site.kubectl(&["patch", "configmap", "stays1", "-n", "web", "-p", r#"{"data":{"key":"theirs"}}"#])?;
    site.wait_object("the object is recreated", ("configmap", "stays0", "web"), |found| found.is_some())?;
    site.wait_object("drift is corrected", ("configmap", "stays1", "web"), |found| {
        found.is_some_and(|item| item["data"]["key"] == "1")
    })?;
    // A write is visible before it is in the audit log, where it would count towards the test's next step.
    let written = || -> Result<BTreeSet<String>> {
        let writes = site.cluster.audit()?.into_iter().skip(audit_offset).filter(|item| {
            let is_write = item.verb == "patch" && item.code < 300 && !item.uri.contains("dryRun");
            is_write && item.user_agent.starts_with("drover-spoke/") && item.namespace == "web"
        });
        Ok(writes.map(|item| item.name).collect())
    };
    let has_both = |names: &BTreeSet<String>| names.contains("stays0") && names.contains("stays1");
    fleet::wait_for_value("both corrections in the audit log", written, has_both).map(drop)
}

#[test]
#[ignore = "needs an API server"]
fn spoke_catches_up_after_months_offline_without_reapplying() -> Result<()> {
    let mut site = Site::joined(Options::bare("offline"))?;
    site.bundle("web", "  namespace: web\n")?;
    let stays: String = (0..10).map(|at| config_map(&format!("stays{at}"), "1")).collect();
    site.write("web/stays.yaml", &stays)?;
    site.write("web/changes.yaml", &config_map("changes", "1"))?;
    site.write("web/goes.yaml", &config_map("goes", "1"))?;
    site.bundle("beside", "  namespace: beside\n")?;
    site.write("beside/all.yaml", &config_map("beside", "1"))?;
    site.settle("before the hub stops")?;

    site.fleet.kill_hub();
    site.wait_spoke_status("UNREACHABLE")?;
    check_drift_correction(&site)?;
    site.fleet.kill_spoke("offline");
    let old = age_certificate(&site)?;
    site.start_spoke()?;
    check_drift_correction(&site)?;
    ensure!(enrolment(&site)?["certificates"] == old.as_str());

    site.write("web/changes.yaml", &config_map("changes", "2"))?;
    site.write("web/comes.yaml", &config_map("comes", "1"))?;
    site.remove("web/goes.yaml")?;
    let commit = site.fleet.repo.commit("changes while offline")?;
    let audit_offset = site.cluster.audit()?.len();
    site.fleet.start_hub()?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log("offline"))?;
    fleet::wait_for("objects removed from Git are pruned", || Ok(site.get("configmap", "goes", "web")?.is_none()))?;
    ensure!(site.object("configmap", "changes", "web")?["data"]["key"] == "2");

    ensure!(
        enrolment(&site)?["certificates"] != old.as_str(),
        "the spoke reconnected without renewing its certificate"
    );
    let audit = site.cluster.audit()?;
    let writes = audit.iter().skip(audit_offset).filter(|item| {
        let is_write = ["create", "update", "patch", "delete"].contains(&item.verb.as_str());
        is_write && item.user_agent.starts_with("drover-spoke/") && ["web", "beside"].contains(&item.namespace.as_str())
    });
    let written: BTreeSet<&str> =
        writes.filter(|item| item.resource == "configmaps").map(|item| item.name.as_str()).collect();
    ensure!(written == BTreeSet::from(["changes", "comes", "goes"]), "{written:?}");
    Ok(())
}

//! Tests bundle suspension, a deleted ledger, and removing a cluster from the fleet with and without its objects.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map, connected};
use tests_tools::audit::Entry;
use tests_tools::{Options, fleet, sys};

const SIGTERM: i32 = 15;

/// Every object of `main/web`, in the order of applying.
const WEB: [(&str, &str, &str); 4] =
    [("namespace", "web", ""), ("configmap", "config", "web"), ("service", "web", "web"), ("deployment", "web", "web")];

const MANIFESTS: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: run, image: "registry.example/run:1"}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Namespace
metadata: {name: web}
---
"#;

/// The cases share one cluster, which is removed, rejoins and is removed again.
#[test]
#[ignore = "needs an API server"]
fn suspension_ledger_loss_and_cluster_removal() -> Result<()> {
    let mut site = Site::joined(Options::full("leaving"))?;
    site.bundle("web", "  namespace: web\n")?;
    site.write("web/all.yaml", &(MANIFESTS.to_owned() + &config_map("config", "ours")))?;
    site.bundle("beside", "  namespace: beside\n")?;
    site.write("beside/all.yaml", &config_map("config", "ours"))?;
    site.settle("two bundles")?;
    a_suspended_bundle_is_not_corrected(&site)?;
    a_removed_ledger_is_written_again(&mut site)?;
    removal_keeps_objects(&site)?;
    rejoined_cluster_adopts_its_objects(&mut site)?;
    removal_with_delete_objects_deletes_everything(&site)
}

/// Edits a bundle's ConfigMap by hand.
fn edit(site: &Site, namespace: &str) -> Result<()> {
    site.kubectl(&["patch", "configmap", "config", "-n", namespace, "-p", r#"{"data":{"key":"theirs"}}"#]).map(drop)
}

fn wait_corrected(site: &Site, namespace: &str) -> Result<()> {
    site.wait_object("drift is corrected", ("configmap", "config", namespace), |found| {
        found.is_some_and(|item| item["data"]["key"] == "ours")
    })
}

/// Runs a `drover-spoke` command and parses its JSON output.
fn spoke_json(site: &Site, args: &[&str]) -> Result<Json> {
    let output = site.spoke(&[args, &["-o", "json"]].concat())?;
    let errors = String::from_utf8_lossy(&output.stderr);
    serde_json::from_slice(&output.stdout).with_context(|| format!("drover-spoke {args:?}: {errors}"))
}

/// Suspends through the hub, then through the spoke.
fn a_suspended_bundle_is_not_corrected(site: &Site) -> Result<()> {
    let flags = ["--for", "10m", "--reason", "a test"];
    for is_at_hub in [true, false] {
        if is_at_hub {
            site.fleet.drover(&[&["suspend", site.name(), "web"], &flags[..]].concat())?;
        } else {
            spoke_json(site, &[&["suspend", "web"], &flags[..]].concat())?;
        }
        fleet::wait_for("the spoke to report the suspension", || {
            Ok(spoke_json(site, &["status"])?["suspended"][0]["bundle"] == "main/web")
        })?;
        edit(site, "web")?;
        // One watch delivers both edits in order.
        edit(site, "beside")?;
        wait_corrected(site, "beside")?;
        site.fleet.wait("the hub reports the suspension and the drift", |status| {
            let web = fleet::bundle(status, site.name(), "main/web");
            web.is_some_and(|item| item["suspended"] == true && item["drifted"] == true)
        })?;
        ensure!(site.object("configmap", "config", "web")?["data"]["key"] == "theirs");
        if is_at_hub {
            site.fleet.drover(&["resume", site.name(), "web"])?;
        } else {
            spoke_json(site, &["resume", "web"])?;
        }
        wait_corrected(site, "web")?;
    }
    Ok(())
}

/// The names of the ledger Secrets.
fn ledger(site: &Site) -> Result<Vec<String>> {
    let args = ["get", "secrets", "-n", "drover-system", "-l", "drover.dev/ledger", "-o", "name"];
    Ok(site.kubectl(&args)?.lines().map(str::to_owned).collect())
}

/// The spoke's writes to objects of `main/web` after `audit_offset` in the audit log.
fn writes(site: &Site, audit_offset: usize) -> Result<Vec<Entry>> {
    let is_match = |item: &Entry| {
        let is_in_bundle = item.namespace == "web" || (item.resource == "namespaces" && item.name == "web");
        let is_read = ["get", "list", "watch"].contains(&item.verb.as_str()) || item.uri.contains("dryRun=All");
        item.user_agent.starts_with("drover-spoke/") && is_in_bundle && !is_read && item.resource != "events"
    };
    Ok(site.cluster.audit()?.into_iter().skip(audit_offset).filter(is_match).collect())
}

/// The rewritten ledger must be complete, so that a spoke can start from it without a hub.
fn a_removed_ledger_is_written_again(site: &mut Site) -> Result<()> {
    let (before, audit_offset) = (ledger(site)?, site.cluster.audit()?.len());
    ensure!(before.len() > 2, "{before:?}");
    site.kubectl(&["delete", "secrets", "-n", "drover-system", "-l", "drover.dev/ledger"])?;
    site.write("beside/more.yaml", &config_map("more", "1"))?;
    site.settle("trigger a ledger write")?;
    fleet::wait_for("the Event", || {
        let args = ["get", "events", "-n", "drover-system", "-o", "jsonpath={.items[*].reason}"];
        Ok(site.kubectl(&args)?.split(' ').any(|reason| reason == "LedgerRewritten"))
    })?;
    ensure!(ledger(site)?.len() == before.len(), "{before:?} {:?}", ledger(site)?);
    site.fleet.kill_hub();
    site.fleet.kill_spoke("leaving");
    site.start_spoke()?;
    site.wait_spoke_status("2 bundles: 2 Applied and Healthy")?;
    let inventory = spoke_json(site, &["inventory", "web"])?.to_string();
    for (kind, name, namespace) in WEB {
        let uid = site.object(kind, name, namespace)?["metadata"]["uid"].to_string();
        ensure!(inventory.contains(&uid), "{kind} {name}: {inventory}");
    }
    ensure!(writes(site, audit_offset)?.is_empty(), "{:#?}", writes(site, audit_offset)?);
    site.fleet.start_hub()?;
    site.fleet.wait("the spoke is back", |status| connected(status, "leaving")).map(drop)
}

/// Removes the cluster from Git and then from the fleet.
pub(crate) fn leave(site: &Site, args: &[&str]) -> Result<()> {
    site.remove("drover.yaml")?;
    site.fleet.repo.commit("no such cluster")?;
    site.fleet.wait("the cluster is undeclared", |status| status["clusters"][0]["hold"].is_string())?;
    site.fleet.drover(&[&["cluster", "remove", site.name()], args].concat()).map(drop)
}

fn has_left(site: &Site) -> Result<()> {
    let left = site
        .fleet
        .wait("the hub has removed the cluster", |status| status["clusters"].as_array().is_some_and(Vec::is_empty));
    left.with_context(|| site.fleet.spoke_log(site.name()))?;
    // Only the empty ledger root remains.
    fleet::wait_for("the spoke has cleared its state", || {
        let spoke_status = spoke_json(site, &["status"])?;
        Ok(spoke_status["hub"]["id"] == "" && spoke_status["bundles"].as_array().is_some_and(Vec::is_empty))
    })?;
    ensure!(ledger(site)?.len() == 1, "{:?}", ledger(site)?);
    Ok(())
}

/// The UID, spec and data of each object, which orphaning must not change.
fn object_contents(site: &Site) -> Result<Vec<[Json; 3]>> {
    let of = |(kind, name, namespace)| {
        let object = site.object(kind, name, namespace)?;
        Ok([object["metadata"]["uid"].clone(), object["spec"].clone(), object["data"].clone()])
    };
    WEB.into_iter().map(of).collect()
}

/// Counts the objects with Drover's owner label, owner annotation and field manager.
fn ownership_counts(site: &Site) -> Result<[usize; 3]> {
    let mut marked = [0; 3];
    for (kind, name, namespace) in WEB {
        let metadata = site.object(kind, name, namespace)?["metadata"].clone();
        marked[0] += usize::from(metadata["labels"]["drover.dev/owner"].is_string());
        marked[1] += usize::from(metadata["annotations"]["drover.dev/owned-by"].is_string());
        marked[2] += usize::from(metadata["managedFields"].to_string().contains("\"drover/main/web\""));
    }
    Ok(marked)
}

fn removal_keeps_objects(site: &Site) -> Result<()> {
    let before = object_contents(site)?;
    ensure!(ownership_counts(site)? == [WEB.len(); 3], "{:?}", ownership_counts(site)?);
    leave(site, &[])?;
    has_left(site)?;
    ensure!(ownership_counts(site)? == [0; 3], "{:?}", ownership_counts(site)?);
    ensure!(object_contents(site)? == before);
    Ok(())
}

/// The same cluster joins the same hub again.
fn rejoined_cluster_adopts_its_objects(site: &mut Site) -> Result<()> {
    let before = object_contents(site)?;
    sys::send_signal(site.fleet.spoke_pid("leaving").unwrap(), SIGTERM)?;
    fleet::wait_for("the Lease is released", || {
        let args = ["get", "leases", "-n", "drover-system", "-o", "jsonpath={.items[*].spec.holderIdentity}"];
        Ok(site.kubectl(&args)?.is_empty())
    })?;
    site.fleet.kill_spoke("leaving");
    std::fs::remove_dir_all(site.fleet.spoke_dir("leaving"))?;
    let declared = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: leaving}\n";
    site.write("drover.yaml", declared)?;
    let commit = site.fleet.repo.commit("declare the cluster again")?;
    let kubeconfig = site.cluster.kubeconfig();
    site.join(kubeconfig)?;
    site.fleet.wait_settled(&commit).with_context(|| site.fleet.spoke_log("leaving"))?;
    ensure!(object_contents(site)? == before, "the object was recreated");
    Ok(())
}

fn removal_with_delete_objects_deletes_everything(site: &Site) -> Result<()> {
    let audit_offset = site.cluster.audit()?.len();
    leave(site, &["--delete-objects"])?;
    site.fleet.wait("the guard holds both", |status| {
        let held = |name| fleet::bundle(status, site.name(), name).is_some_and(|item| item["hold"]["kind"] == "guard");
        held("main/web") && held("main/beside")
    })?;
    ensure!(writes(site, audit_offset)?.is_empty(), "{:#?}", writes(site, audit_offset)?);
    for bundle in ["beside", "web"] {
        site.fleet.drover(&["rollout", "approve", bundle, "--deletions", "--reason", "meant"])?;
    }
    has_left(site)?;
    for (kind, name, namespace) in WEB {
        ensure!(site.get(kind, name, namespace)?.is_none(), "{kind} {name} still exists");
    }
    let gone: Vec<_> = writes(site, audit_offset)?.into_iter().map(|item| (item.verb, item.resource)).collect();
    let expected = ["deployments", "services", "configmaps", "namespaces"];
    ensure!(
        gone.iter().map(|(verb, resource)| (&verb[..], &resource[..])).eq(expected.map(|item| ("delete", item))),
        "{gone:?}"
    );
    Ok(())
}

//! Tests a spoke whose cluster is restored from a backup or reinstalled.

use anyhow::{Result, ensure};
use spoke_core::port::{Cluster as _, LedgerStorage as _};
use spoke_kube::{Access, KubeCluster};
use tests_cluster::site::{Site, config_map};
use tests_tools::audit::Entry;
use tests_tools::{Cluster, Options};

fn wait_value(site: &Site, name: &str, value: &'static str) -> Result<()> {
    site.wait_object(&format!("{name} has {value}"), ("configmap", name, "web"), |found| {
        found.is_some_and(|item| item["data"]["key"] == value)
    })
}

/// Deploys a bundle, takes a backup, and then changes, adds and removes one object each.
fn deploy_and_back_up(site: &mut Site, backup: &std::path::Path) -> Result<()> {
    site.bundle("web", "  namespace: web\n")?;
    site.write("web/config.yaml", &config_map("config", "1"))?;
    site.write("web/old.yaml", &config_map("old", "1"))?;
    site.settle("as in the backup")?;
    site.cluster.back_up(backup)?;
    site.write("web/config.yaml", &config_map("config", "2"))?;
    site.write("web/new.yaml", &config_map("new", "1"))?;
    site.remove("web/old.yaml")?;
    site.settle("changes after the backup")
}

#[test]
#[ignore = "needs an API server"]
fn restored_cluster_converges_to_git() -> Result<()> {
    let mut site = Site::joined(Options::bare("restored"))?;
    let backup = site.fleet.dir().join("backup");
    deploy_and_back_up(&mut site, &backup)?;

    // Restore while the spoke is stopped, as in disaster recovery.
    site.kill_spoke()?;
    site.cluster.restore(Some(&backup))?;
    ensure!(site.object("configmap", "config", "web")?["data"]["key"] == "1");
    ensure!(site.get("configmap", "old", "web")?.is_some() && site.get("configmap", "new", "web")?.is_none());
    site.start_spoke()?;
    wait_value(&site, "config", "2")?;
    wait_value(&site, "new", "1")?;
    site.wait_object("objects removed from Git are pruned", ("configmap", "old", "web"), |found| found.is_none())?;

    // Restore while the spoke runs. The hub detects that the state differs from the last session.
    site.cluster.restore(Some(&backup))?;
    site.fleet
        .wait("the hub reports an identity conflict", |status| status.to_string().contains("duplicateIdentity"))?;
    Ok(())
}

fn approve(site: &Site, bundle: &str) -> Result<()> {
    tests_tools::fleet::wait_for("deletions to approve", || {
        Ok(site.fleet.drover(&["rollout", "approve", bundle, "--deletions", "--yes"]).is_ok())
    })
}

/// Deploys `web` and `mailer`, calls `back_up`, and then removes `mailer` and the only ServiceAccount of `web`.
fn remove_after(site: &mut Site, back_up: impl FnOnce(&mut Site) -> Result<()>) -> Result<()> {
    for name in ["web", "mailer"] {
        site.bundle(name, "  namespace: web\n")?;
        site.write(&format!("{name}/config.yaml"), &config_map(name, "1"))?;
    }
    site.write("web/worker.yaml", "apiVersion: v1\nkind: ServiceAccount\nmetadata: {name: worker}\n")?;
    site.settle("as in the backup")?;
    back_up(site)?;
    site.remove("web/worker.yaml")?;
    site.remove("mailer")?;
    let commit = site.fleet.repo.commit("remove both")?;
    approve(site, "mailer")?;
    site.fleet.wait_settled(&commit)?;
    site.write("web/config.yaml", &config_map("web", "2"))?;
    site.settle("a change that permits no deletion")?;
    ensure!(
        site.get("configmap", "mailer", "web")?.is_none() && site.get("serviceaccount", "worker", "web")?.is_none()
    );
    Ok(())
}

fn strays_are_shown_and_need_an_approval(site: &Site) -> Result<()> {
    for (bundle, kind, name) in [("web", "ServiceAccount", "worker"), ("mailer", "ConfigMap", "mailer")] {
        let object = format!("{kind} web/{name}");
        site.wait_explained(&format!("main/{bundle}"), &[&object, "approv"])?;
        tests_tools::fleet::wait_for("the status to name it", || Ok(site.fleet.drover(&["status"])?.contains(name)))?;
        let mut diff = site.fleet.command("drover");
        diff.args(["diff", site.name(), bundle]).env("DROVER_CONTEXT", site.fleet.context());
        let diff = tests_tools::process::output(diff)?;
        ensure!(String::from_utf8_lossy(&diff.stdout).contains(&object), "{diff:?}");
        ensure!(site.get(kind, name, "web")?.is_some(), "{object} was deleted without an approval");
        approve(site, bundle)?;
        site.wait_object("its deletion", (kind, name, "web"), |found| found.is_none())?;
    }
    site.fleet
        .wait("mailer is gone", |status| tests_tools::fleet::bundle(status, site.name(), "main/mailer").is_none())?;
    wait_value(site, "web", "2")
}

#[test]
#[ignore = "needs an API server"]
fn what_an_etcd_restore_brings_back_goes_through_the_guard() -> Result<()> {
    let mut site = Site::joined(Options::bare("etcd"))?;
    let backup = site.fleet.dir().join("backup");
    remove_after(&mut site, |site| site.cluster.back_up(&backup))?;
    site.kill_spoke()?;
    site.cluster.restore(Some(&backup))?;
    site.start_spoke()?;
    strays_are_shown_and_need_an_approval(&site)
}

/// Velero creates each missing object with a new uid, and then puts its `managedFields` back.
#[test]
#[ignore = "needs an API server"]
fn what_a_velero_restore_brings_back_goes_through_the_guard() -> Result<()> {
    let (mut site, mut backup) = (Site::joined(Options::bare("velero"))?, Vec::<serde_json::Value>::new());
    remove_after(&mut site, |site| {
        for object in ["serviceaccount/worker", "configmap/mailer"] {
            backup.push(serde_json::from_str(&site.kubectl(&[
                "get",
                object,
                "-n",
                "web",
                "-o",
                "json",
                "--show-managed-fields",
            ])?)?);
        }
        Ok(())
    })?;
    for mut object in backup {
        let patch = serde_json::json!({"metadata": {"managedFields": object["metadata"]["managedFields"].take()}});
        object["metadata"]["uid"].take();
        object["metadata"]["resourceVersion"].take();
        let name = site
            .cluster
            .kubectl_text(["create", "--field-manager=velero-server", "-o", "name", "-f", "-"], &object.to_string())?;
        site.kubectl(&["patch", name.trim(), "-n", "web", "--type=merge", "-p", &patch.to_string()])?;
    }
    strays_are_shown_and_need_an_approval(&site)
}

/// The spoke's writes outside its own namespace after `audit_offset` in the audit log.
fn written(site: &Site, audit_offset: usize) -> Result<Vec<String>> {
    let all = site.cluster.audit()?;
    let ours = all[audit_offset..].iter().filter(|item| item.user_agent.starts_with("drover-spoke/"));
    let is_own = |item: &Entry| item.namespace == "drover-system" || item.name == "drover-system";
    let writes = ours.filter(|item| ["create", "update", "patch", "delete"].contains(&item.verb.as_str()));
    Ok(writes
        .filter(|item| !is_own(item) && item.code < 300)
        .map(|item| format!("{} {}", item.verb, item.uri))
        .collect())
}

#[test]
#[ignore = "needs an API server"]
fn reinstalled_cluster_gets_no_writes_until_approved() -> Result<()> {
    let mut site = Site::joined(Options::bare("reinstalled"))?;
    site.bundle("web", "  namespace: web\n")?;
    site.write("web/config.yaml", &config_map("config", "1"))?;
    site.settle("before")?;

    // Reinstall while the spoke runs, so that it sees all its objects disappear.
    let audit_offset = site.cluster.audit()?.len();
    site.cluster.restore(None)?;
    site.fleet
        .wait("the hub reports an identity conflict", |status| status.to_string().contains("reinstalled or cloned"))?;
    ensure!(written(&site, audit_offset)?.is_empty(), "{:#?}", written(&site, audit_offset)?);

    // Reinstall while the spoke is stopped, and create an unrelated object with the same name.
    site.kill_spoke()?;
    site.cluster.restore(None)?;
    site.kubectl(&["create", "namespace", "web"])?;
    site.kubectl(&["create", "configmap", "config", "-n", "web", "--from-literal=key=theirs"])?;
    let audit_offset = site.cluster.audit()?.len();
    site.start_spoke()?;
    site.wait_spoke_status("UNREACHABLE")?;
    ensure!(written(&site, audit_offset)?.is_empty(), "{:#?}", written(&site, audit_offset)?);
    ensure!(site.object("configmap", "config", "web")?["data"]["key"] == "theirs");
    Ok(())
}

async fn client(cluster: &Cluster) -> KubeCluster {
    let access = Access::Kubeconfig { path: cluster.kubeconfig(), context: None };
    KubeCluster::connect(&access, cluster.dir().join("packs")).await.unwrap()
}

/// Cached cluster state is invalid after a restore or reinstall. The process must lose the Lease once, so that it
/// reloads everything when it reacquires it.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an API server"]
async fn lease_detects_restored_or_reinstalled_cluster() {
    drop(rustls::crypto::aws_lc_rs::default_provider().install_default());
    let mut real = Cluster::start(Options::bare("earlier")).unwrap();
    let cluster = client(&real).await;
    let lease = || async { cluster.lease("a".into(), 75).await.unwrap() };
    assert!(lease().await);
    let before = cluster.uid().await.unwrap();
    let backup = real.dir().join("backup");
    real.back_up(&backup).unwrap();
    assert!(lease().await, "a server restart must keep the Lease");

    real.restore(Some(&backup)).unwrap();
    assert!(!lease().await && lease().await, "a restore must lose the Lease once");

    real.restore(None).unwrap();
    assert!(!lease().await, "a reinstall must lose the Lease");
    assert_ne!(cluster.uid().await.unwrap(), before);
    assert!(lease().await);
}

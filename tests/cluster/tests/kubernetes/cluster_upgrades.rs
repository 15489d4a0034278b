//! Rolls out the upgrade guide's declarations. The test plays system-upgrade-controller on the canary's real API server.
//!
//! That server cannot change its version, so the Plan that completes is for the OS. One for k3s must stay at its first step.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_cluster::site::Site;
use tests_tools::{Options, fleet};

const GUIDE: &str = include_str!("../../../../docs/guides/cluster-upgrades.md");
const CLUSTERS: &str = "\
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: lab, labels: {tier: lab}}}
---
{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: store}}
";
const CRD: &str = "\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: plans.upgrade.cattle.io}
spec:
  group: upgrade.cattle.io
  scope: Namespaced
  names: {kind: Plan, plural: plans}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
";

fn asked(site: &Site) -> Result<Json> {
    Ok(site.object("plan", "server", "system-upgrade")?["spec"]["version"].take())
}

/// Waits until the Plan asks for a version, and writes its status.
fn report(site: &Site, version: &str, complete: &str) -> Result<()> {
    site.wait_object(version, ("plan", "server", "system-upgrade"), |plan| {
        plan.is_some_and(|plan| plan["spec"]["version"] == version)
    })?;
    let conditions = json!([{"type": "Complete", "status": complete, "reason": "SyncJob"}]);
    let patch = json!({"status": {"latestVersion": version.replace('+', "-"), "conditions": conditions}}).to_string();
    site.kubectl(&[
        "patch",
        "plan",
        "server",
        "-n",
        "system-upgrade",
        "--subresource=status",
        "--type=merge",
        "-p",
        &patch,
    ])
    .map(drop)
}

fn server_minor(site: &Site) -> Result<u32> {
    let server: Json = serde_json::from_str(&site.cluster.get_raw("/version")?.context("no version")?)?;
    Ok(server["minor"].as_str().context("no minor")?.trim_end_matches('+').parse()?)
}

/// Creates the finished Plan of an earlier upgrade.
fn install_plan(site: &Site, version: &str) -> Result<()> {
    let plan = json!({"apiVersion": "upgrade.cattle.io/v1", "kind": "Plan", "metadata": {"name": "server"}, "spec": {"version": version}});
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, plan.to_string())?;
    site.kubectl(&["create", "namespace", "system-upgrade"])?;
    site.kubectl(&["create", "-n", "system-upgrade", "-f", &file.path().to_string_lossy()])?;
    report(site, version, "True")
}

fn store_has_started(site: &Site) -> Result<bool> {
    let status = site.fleet.status()?;
    Ok(fleet::bundle(&status, "store", "main/k3s").context("the store has no goal")?["hold"].is_null())
}

#[test]
#[ignore = "needs an API server"]
fn a_late_canary_takes_each_step_across_a_reboot_and_holds_the_next_wave() -> Result<()> {
    let mut site = Site::joined(Options::bare("lab"))?;
    let minor = server_minor(&site)?;
    let [first, second, last] = [1, 2, 3].map(|step| format!("v1.{}.1+os1", minor + step));
    let blocks: Vec<&str> = GUIDE.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let plan = |target: &str| {
        blocks[1].replace("v1.32.9+k3s1", &first).replace("v1.33.6+k3s1", &second).replace("v1.34.2+k3s1", target)
    };
    site.write("drover.yaml", CLUSTERS)?;
    site.bundle("controller", "")?;
    site.write("controller/crd.yaml", CRD)?;
    site.fleet.join_all(&["store"])?;
    site.settle("the controller")?;
    install_plan(&site, &format!("v1.{minor}.1+os1"))?;
    let declarations = blocks[0].replace(", soak: 1h", "").replace(", windows: cluster", "");
    site.write("k3s/drover.yaml", &declarations.replace("rollout: upgrades", "rollout: upgrades, adopt: always"))?;
    site.write("k3s/plan.yaml", &plan(&last))?;
    site.fleet.repo.commit("three minor versions ahead")?;
    let images = site.fleet.drover(&["render", "--images", "--source", &site.fleet.repo.dir().to_string_lossy()])?;
    let expected =
        [&first, &second, &last].map(|tag| format!("docker.io/rancher/k3s-upgrade:{}", tag.replace('+', "-")));
    assert_eq!(Vec::from_iter(images.lines()), expected);

    site.wait_explained("k3s", &[&format!("is upgrading to {first} first")])?;
    site.kill_spoke()?;
    report(&site, &first, "False")?;
    site.cluster.stop_apiserver();
    site.cluster.start_apiserver()?;
    ensure!(!store_has_started(&site)?, "the wave did not wait for the reboot");
    site.start_spoke()?;
    site.wait_explained("k3s", &[&format!("on the way to {last}: condition Complete is False")])?;
    assert_eq!(asked(&site)?, first);
    report(&site, &first, "True")?;
    report(&site, &second, "True")?;
    site.wait_sync("main/k3s", "Applied")?;
    site.wait_explained("k3s", &["has not resolved the version yet"])?;
    ensure!(!store_has_started(&site)?, "the previous version's status passed the wave");
    report(&site, &last, "True")?;
    fleet::wait_for("the next wave", || store_has_started(&site))?;

    site.write("k3s/plan.yaml", &plan(&second))?;
    site.fleet.repo.commit("go back")?;
    site.wait_explained("k3s", &[&format!("refusing the downgrade from {last} to {second}")])?;
    assert_eq!(asked(&site)?, last);
    Ok(())
}

#[test]
#[ignore = "needs an API server"]
fn a_complete_plan_that_upgraded_no_node_stays_at_its_step() -> Result<()> {
    let site = Site::joined(Options::bare("lab"))?;
    let minor = server_minor(&site)?;
    let [first, last] = [1, 2].map(|step| format!("v1.{}.1+k3s1", minor + step));
    let metadata =
        json!({"name": "server", "namespace": "system-upgrade", "annotations": {"drover.dev/upgrade-path": first}});
    let plan =
        json!({"apiVersion": "upgrade.cattle.io/v1", "kind": "Plan", "metadata": metadata, "spec": {"version": last}});
    site.kubectl(&["create", "namespace", "system-upgrade"])?;
    site.bundle("k3s", "")?;
    site.write("k3s/crd.yaml", CRD)?;
    site.settle("the controller")?;
    site.write("k3s/plan.yaml", &plan.to_string())?;
    site.fleet.repo.commit("two minor versions ahead")?;
    report(&site, &first, "True")?;
    site.wait_explained("k3s", &["is Complete, but the API server runs"])?;
    assert_eq!(asked(&site)?, first);
    Ok(())
}

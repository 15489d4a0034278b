//! Releases that an earlier hub has withdrawn, and that the new one renders differently.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_compat::baseline::{self, Baseline};
use tests_tools::fleet::{self, Fleet};
use tests_tools::{Program, tools};

const CLUSTERS: [&str; 2] = ["lab", "store"];
const BUNDLES: [&str; 3] = ["aborted", "undone", "good"];

const FLEET: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: lab, labels: {tier: lab}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: store}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: quick}
spec: {waves: [{name: all}]}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: slow}
spec: {waves: [{name: lab, selector: {matchLabels: {tier: lab}}, soak: 1h}, {name: rest}]}
";

/// A chart that prints the Kubernetes version.
fn write_bundle(fleet: &Fleet, name: &str, policy: &str, release: u32) -> Result<()> {
    let spec = format!("{{namespace: shop, rollout: {policy}, targets: [{{selector: {{}}}}]}}");
    let declaration =
        format!("apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec: {spec}\n");
    let data = format!("{{release: '{release}', kubernetes: '{{{{ .Capabilities.KubeVersion.Version }}}}'}}");
    let template = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {data}\n");
    fleet.repo.write(&format!("{name}/drover.yaml"), &declaration)?;
    fleet.repo.write(&format!("{name}/Chart.yaml"), &format!("apiVersion: v2\nname: {name}\nversion: 1.0.0\n"))?;
    fleet.repo.write(&format!("{name}/templates/config.yaml"), &template)
}

/// `None` until the cluster has applied its assignment.
fn variant(status: &Json, cluster: &str, bundle: &str) -> Option<Json> {
    let found = fleet::bundle(status, cluster, &format!("main/{bundle}"))?;
    (found["sync"] == "Applied").then(|| found["variant"].clone())
}

fn wait_for_change(fleet: &Fleet, before: &Json, clusters: &[&str], bundle: &str) -> Result<Json> {
    let has_changed = |status: &Json, cluster: &str| {
        variant(status, cluster, bundle).is_some_and(|now| Some(now) != variant(before, cluster, bundle))
    };
    fleet.wait(&format!("{bundle} to change"), |status| clusters.iter().all(|cluster| has_changed(status, cluster)))
}

fn rollout(fleet: &Fleet, bundle: &str) -> Result<Json> {
    Ok(serde_json::from_str(&fleet.drover(&["rollout", "describe", bundle, "-o", "json"])?)?)
}

/// The variant that Git's head gives the lab.
fn goal(fleet: &Fleet, bundle: &str) -> Result<Json> {
    let mut found: Json = serde_json::from_str(&fleet.drover(&["explain", "lab", bundle, "-o", "json"])?)?;
    Ok(found["bundles"][0]["goal_variant"].take())
}

fn wait_for_state(fleet: &Fleet, bundle: &str, state: &str) -> Result<()> {
    fleet::wait_for(&format!("{bundle} to be {state}"), || Ok(rollout(fleet, bundle)?["state"] == state))
}

/// Approves a new rendering, once it waits for that.
fn approve(fleet: &Fleet, bundle: &str) -> Result<()> {
    let is_waiting = |row: &str| row.contains(&format!("/{bundle} ")) && row.contains("awaiting approval");
    fleet::wait_for("the new rendering", || Ok(fleet.drover(&["rollout", "list"])?.lines().any(is_waiting)))?;
    fleet.drover(&["rollout", "approve", bundle]).map(drop)
}

pub(crate) fn withdrawn_releases_stay_out_when_their_rendering_changes(from: Baseline) -> Result<()> {
    let mut fleet = Fleet::with_programs(&baseline::programs(from)?)?;
    fleet.use_helm(&tools::program(Program::Helm)?);
    fleet.hub_args(&["--kube-version", "1.31"]);
    fleet.repo.write("fleet.drover.yaml", FLEET)?;
    BUNDLES.iter().try_for_each(|name| write_bundle(&fleet, name, "quick", 1))?;
    let first = fleet.repo.commit("first release")?;
    fleet.start_hub()?;
    fleet.join_all(&CLUSTERS)?;
    let installed = fleet.wait_settled(&first)?;
    BUNDLES.iter().try_for_each(|name| wait_for_state(&fleet, name, "done"))?;

    write_bundle(&fleet, "aborted", "slow", 2)?;
    write_bundle(&fleet, "undone", "quick", 2)?;
    fleet.repo.commit("second release")?;
    wait_for_change(&fleet, &installed, &["lab"], "aborted")?;
    fleet.drover(&["rollout", "abort", "aborted"])?;
    let released = wait_for_change(&fleet, &installed, &CLUSTERS, "undone")?;
    fleet.drover(&["rollback", "undone"])?;
    let before = wait_for_change(&fleet, &released, &CLUSTERS, "undone")?;
    fleet.drover(&["rollback", "undone", "--unpin"])?;
    wait_for_state(&fleet, "undone", "aborted")?;
    let withdrawn = [goal(&fleet, "aborted")?, goal(&fleet, "undone")?];

    fleet.kill_hub();
    fleet.repo.write("README.md", "This commit touches no bundle.\n")?;
    fleet.repo.commit("unrelated")?;
    fleet.use_programs(&fleet::programs_dir()?);
    // This hub renders for the version that the spokes report.
    fleet.hub_args(&[]);
    fleet.start_hub()?;
    for cluster in CLUSTERS {
        fleet.kill_spoke(cluster);
        fleet.start_spoke(cluster)?;
    }
    approve(&fleet, "good")?;
    wait_for_change(&fleet, &before, &CLUSTERS, "good")?;
    for (name, old) in BUNDLES.into_iter().zip(withdrawn) {
        fleet::wait_for("the new rendering", || Ok(goal(&fleet, name)? != old))?;
        let new = rollout(&fleet, name)?;
        ensure!(
            new["state"] == "aborted" || new["is_rollback"] == true,
            "the new rendering of {name} has started: {new:#}"
        );
        for cluster in CLUSTERS {
            let expected = variant(&before, cluster, name).context("it was applied")?;
            fleet.wait("the old content", |status| variant(status, cluster, name).as_ref() == Some(&expected))?;
        }
    }

    write_bundle(&fleet, "aborted", "quick", 3)?;
    let fix = fleet.repo.commit("a fix")?;
    fleet.wait("the fix", |status| status["sources"][0]["commit"] == fix)?;
    // Both were stopped by a person, so even a fix waits for one.
    fleet.drover(&["rollout", "approve", "aborted", "--commit", &fix])?;
    fleet.drover(&["rollout", "approve", "undone"])?;
    wait_for_change(&fleet, &before, &CLUSTERS, "aborted")?;
    wait_for_change(&fleet, &before, &CLUSTERS, "undone").map(drop)
}

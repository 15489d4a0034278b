//! Tests a fleet of real clusters end to end: commits are applied, restarts cause no writes, removed objects are
//! pruned, and the guard prevents accidental deletion.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{self, Backend, Fleet};
use tests_tools::{Cluster, Options};

/// Two real clusters that run `examples/retail`, behind a simulated staging cluster.
struct Run {
    fleet: Fleet,
    clusters: BTreeMap<&'static str, Cluster>,
    commit: String,
}

const NAMES: [&str; 2] = ["dc-frankfurt", "store-berlin"];
/// A kind with many server defaults, which the example lacks.
const CRON_JOB: &str = "{apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {schedule: '30 1 * * *', \
    jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: reindex, image: busybox}]}}}}}}";

impl Run {
    fn start() -> Result<Self> {
        let options = NAMES.iter().map(|name| Options::full(name)).collect();
        let clusters: BTreeMap<_, _> = NAMES.into_iter().zip(Cluster::start_all(options)?).collect();
        let mut fleet = Fleet::new()?;
        fleet.repo.copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/retail"))?;
        fleet.repo.write("reindex/nightly.yaml", CRON_JOB)?;
        let commit = fleet.repo.commit("the retail example")?;
        fleet.use_renderers()?;
        fleet.start_hub()?;
        fleet.join("staging", Backend::Memory)?;
        for (name, cluster) in &clusters {
            fleet.join(name, Backend::Kube(cluster.kubeconfig()))?;
        }
        let mut run = Self { fleet, clusters, commit };
        run.settle()?;
        Ok(run)
    }

    fn settle(&mut self) -> Result<()> {
        self.fleet.wait("all clusters connected", |status| {
            let all = status["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
            all.iter().filter(|item| item["connected"] == true).count() == NAMES.len() + 1
        })?;
        self.fleet.wait_settled(&self.commit).map(drop)
    }

    fn commit(&mut self, message: &str) -> Result<()> {
        self.commit = self.fleet.repo.commit(message)?;
        self.settle()
    }

    fn kubectl(&self, cluster: &str, args: &[&str]) -> Result<String> {
        self.clusters.get(cluster).context("no such cluster")?.kubectl_text(args, "")
    }

    /// Every object with our label, and its resourceVersion.
    fn owned(&self, cluster: &str) -> Result<BTreeMap<String, String>> {
        let kinds = "configmaps,services,serviceaccounts,deployments,statefulsets,jobs,ingresses,\
                     networkpolicies,resourcequotas,limitranges,roles,rolebindings,namespaces,\
                     customresourcedefinitions";
        let args = ["get", kinds, "-A", "-l", "drover.dev/owner", "-o", "json"];
        let list: Json = serde_json::from_str(&self.kubectl(cluster, &args)?)?;
        let items = list["items"].as_array().cloned().unwrap_or_default();
        Ok(items
            .iter()
            .map(|item| {
                let text = |pointer| item.pointer(pointer).and_then(Json::as_str).unwrap_or("");
                let name = format!("{} {}/{}", text("/kind"), text("/metadata/namespace"), text("/metadata/name"));
                (name, text("/metadata/resourceVersion").to_owned())
            })
            .collect())
    }

    /// The spoke's writes after audit log offset `since`, as "verb resource namespace/name". Excludes the Lease, the
    /// ledger and Events.
    fn writes(&self, cluster: &str, since: usize) -> Result<Vec<String>> {
        let audit = self.clusters.get(cluster).context("no such cluster")?.audit()?;
        Ok(audit
            .iter()
            .skip(since)
            .filter(|entry| {
                ["create", "update", "patch", "delete", "deletecollection"].contains(&entry.verb.as_str())
                    && entry.user == "admin"
                    && entry.user_agent.starts_with("drover-spoke/")
                    && entry.namespace != "drover-system"
                    && entry.resource != "events"
            })
            .map(|entry| format!("{} {} {}/{}", entry.verb, entry.resource, entry.namespace, entry.name))
            .collect())
    }

    fn audit_len(&self, cluster: &str) -> Result<usize> {
        Ok(self.clusters.get(cluster).context("no such cluster")?.audit()?.len())
    }
}

/// The steps share one fleet and depend on each other.
#[test]
#[ignore = "needs an API server and Helm"]
fn fleet_applies_commits_and_makes_no_other_changes() -> Result<()> {
    let mut run = Run::start()?;
    deployments_are_available(&run)?;
    nothing_differs(&run)?;
    change_is_applied(&mut run)?;
    drift_is_corrected_without_hub(&mut run)?;
    restarted_hub_resends_nothing(&mut run)?;
    restarted_spoke_reapplies_nothing(&mut run)?;
    drift_is_corrected(&run)?;
    foreign_object_is_not_adopted(&mut run)?;
    removing_a_file_prunes_its_object(&mut run)?;
    an_empty_repository_is_held(&mut run)?;
    approved_deletion_is_executed(&mut run)
}

fn deployments_are_available(run: &Run) -> Result<()> {
    for name in NAMES {
        let args = ["get", "deployments", "-A", "-l", "drover.dev/owner", "-o", "json"];
        let list: Json = serde_json::from_str(&run.kubectl(name, &args)?)?;
        let items = list["items"].as_array().cloned().unwrap_or_default();
        ensure!(!items.is_empty(), "{name} has no Deployment");
        for item in items {
            let available = item["status"]["conditions"]
                .as_array()
                .is_some_and(|all| all.iter().any(|one| one["type"] == "Available" && one["status"] == "True"));
            ensure!(available, "{name}: {} is not Available", item["metadata"]["name"]);
        }
    }
    Ok(())
}

/// Server defaults and fields added by controllers must not appear in the diff.
fn nothing_differs(run: &Run) -> Result<()> {
    let status = run.fleet.status()?;
    for cluster in status["clusters"].as_array().context("no clusters")? {
        let name = cluster["cluster"].as_str().context("a cluster without a name")?;
        if !NAMES.contains(&name) {
            continue;
        }
        for bundle in cluster["bundles"].as_array().context("no bundles")? {
            let bundle = bundle["bundle"].as_str().context("a bundle without a name")?;
            // `drover diff` exits with 1 if anything differs.
            let diff: Json = serde_json::from_str(&run.fleet.drover(&["diff", name, bundle, "-o", "json"])?)?;
            ensure!(diff["in_sync"].as_u64() > Some(0), "{name} {bundle}: {diff}");
        }
    }
    Ok(())
}

fn change_is_applied(run: &mut Run) -> Result<()> {
    let path = run.fleet.repo.dir().join("storefront/config.yaml");
    let text = std::fs::read_to_string(&path)?;
    let before = run.owned("store-berlin")?;
    std::fs::write(&path, text.replace("Welcome to our shops!", "Hello from Git"))?;
    run.commit("a new banner")?;
    let args = ["get", "configmap", "storefront", "-n", "shop", "-o", "jsonpath={.data.banner}"];
    for name in NAMES {
        ensure!(run.kubectl(name, &args)? == "Hello from Git");
    }
    let after = run.owned("store-berlin")?;
    ensure!(before.keys().eq(after.keys()), "the change added or removed objects");
    Ok(())
}

fn drift_is_corrected_without_hub(run: &mut Run) -> Result<()> {
    run.fleet.kill_hub();
    let owned = run.owned("store-berlin")?;
    run.kubectl("store-berlin", &["delete", "configmap", "storefront", "-n", "shop"])?;
    fleet::wait_for("the ConfigMap to come back without a hub", || {
        Ok(run.owned("store-berlin")?.keys().eq(owned.keys()))
    })
}

fn restarted_hub_resends_nothing(run: &mut Run) -> Result<()> {
    // Wait for the writes caused by the previous step's drift to finish.
    wait_idle(run)?;
    let before: Vec<_> = NAMES.iter().map(|name| run.owned(name)).collect::<Result<_>>()?;
    let counts: Vec<_> = NAMES.iter().map(|name| run.audit_len(name)).collect::<Result<_>>()?;
    run.fleet.start_hub()?;
    run.settle()?;
    for (at, name) in NAMES.iter().enumerate() {
        let sent = run.fleet.cluster(name)?["sent_delta_bytes"].as_u64();
        ensure!(sent == Some(0), "{name} was sent {sent:?} bytes");
        let writes = run.writes(name, counts[at])?;
        ensure!(writes.is_empty(), "{name}: {writes:?}");
        ensure!(run.owned(name)? == before[at], "{name}: a resourceVersion changed");
    }
    Ok(())
}

/// Waits until no spoke has written for a second.
fn wait_idle(run: &Run) -> Result<()> {
    let mut counts = Vec::new();
    fleet::wait_for("writes to end", || {
        let now: Vec<_> = NAMES.iter().map(|name| Ok(run.writes(name, 0)?.len())).collect::<Result<_>>()?;
        counts.push(now);
        let last = counts.iter().rev().take(10).collect::<Vec<_>>();
        Ok(last.len() == 10 && last.iter().all(|item| *item == last[0]))
    })
}

fn restarted_spoke_reapplies_nothing(run: &mut Run) -> Result<()> {
    let before = run.owned("store-berlin")?;
    let audit_offset = run.audit_len("store-berlin")?;
    run.fleet.kill_spoke("store-berlin");
    run.fleet.wait("the spoke to disconnect", |status| {
        status["clusters"]
            .as_array()
            .is_some_and(|all| all.iter().any(|item| item["cluster"] == "store-berlin" && item["connected"] == false))
    })?;
    run.fleet.start_spoke("store-berlin")?;
    run.settle()?;
    wait_idle(run)?;
    let writes = run.writes("store-berlin", audit_offset)?;
    ensure!(writes.is_empty(), "{writes:?}");
    ensure!(run.owned("store-berlin")? == before);
    ensure!(run.fleet.cluster("store-berlin")?["sent_delta_bytes"] == 0);
    Ok(())
}

fn drift_is_corrected(run: &Run) -> Result<()> {
    let audit_offset = run.audit_len("dc-frankfurt")?;
    let patch = r#"{"data":{"banner":"edited by hand"}}"#;
    run.kubectl("dc-frankfurt", &["patch", "configmap", "storefront", "-n", "shop", "-p", patch])?;
    let args = ["get", "configmap", "storefront", "-n", "shop", "-o", "jsonpath={.data.banner}"];
    fleet::wait_for("the banner to be corrected", || Ok(run.kubectl("dc-frankfurt", &args)? == "Hello from Git"))?;
    wait_idle(run)?;
    let writes = run.writes("dc-frankfurt", audit_offset)?;
    ensure!(writes == ["patch configmaps shop/storefront"], "{writes:?}");
    Ok(())
}

fn foreign_object_is_not_adopted(run: &mut Run) -> Result<()> {
    let args = ["create", "configmap", "foreign", "-n", "shop", "--from-literal=a=theirs"];
    run.kubectl("store-berlin", &args)?;
    let manifest = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: foreign}\ndata: {a: ours}\n";
    run.fleet.repo.write("storefront/foreign.yaml", manifest)?;
    run.commit = run.fleet.repo.commit("add a ConfigMap that already exists in the cluster")?;
    let status = run.fleet.wait("the refusal", |status| {
        fleet::bundle(status, "store-berlin", "main/storefront").is_some_and(|bundle| bundle["sync"] == "Failed")
    })?;
    let hold = &fleet::bundle(&status, "store-berlin", "main/storefront").context("gone")?["hold"];
    let message = hold["message"].as_str().unwrap_or_default();
    ensure!(message.contains("exists, not ours") && message.contains("foreign"), "{hold}");
    let args = ["get", "configmap", "foreign", "-n", "shop", "-o", "jsonpath={.data.a}"];
    ensure!(run.kubectl("store-berlin", &args)? == "theirs");
    std::fs::remove_file(run.fleet.repo.dir().join("storefront/foreign.yaml"))?;
    run.commit("without it")?;
    ensure!(run.kubectl("store-berlin", &args)? == "theirs", "a foreign object must not be deleted");
    Ok(())
}

fn removing_a_file_prunes_its_object(run: &mut Run) -> Result<()> {
    wait_idle(run)?;
    let before = run.owned("store-berlin")?;
    std::fs::remove_file(run.fleet.repo.dir().join("policies/limits.yaml"))?;
    run.commit("no limits")?;
    let mut gone = Vec::new();
    fleet::wait_for("the object to be pruned", || {
        let after = run.owned("store-berlin")?;
        gone = before.keys().filter(|name| !after.contains_key(*name)).cloned().collect();
        Ok(!gone.is_empty())
    })?;
    ensure!(gone == ["LimitRange shop/defaults"], "{gone:?}");
    wait_idle(run)?;
    let after = run.owned("store-berlin")?;
    let moved: Vec<_> = after.iter().filter(|(name, version)| before.get(*name) != Some(*version)).collect();
    // Workload status changes on its own, so compare the object count instead of resourceVersions.
    ensure!(after.len() + 1 == before.len(), "{moved:?}");
    Ok(())
}

fn an_empty_repository_is_held(run: &mut Run) -> Result<()> {
    for name in ["checkout", "inventory-db", "monitoring", "platform", "policies", "reindex", "storefront"] {
        std::fs::remove_dir_all(run.fleet.repo.dir().join(name))?;
    }
    let commit = run.fleet.repo.commit("empty")?;
    let before = run.owned("store-berlin")?;
    let status = run.fleet.wait("the guard to hold every bundle in every cluster", |status| {
        status["sources"][0]["commit"] == commit.as_str()
            && NAMES.iter().all(|name| {
                let clusters = status["clusters"].as_array().map(Vec::as_slice).unwrap_or_default();
                let cluster = clusters.iter().find(|item| item["cluster"] == *name);
                cluster.and_then(|item| item["bundles"].as_array()).is_some_and(|bundles| {
                    !bundles.is_empty() && bundles.iter().all(|bundle| bundle["hold"]["kind"] == "guard")
                })
            })
    })?;
    ensure!(fleet::bundle(&status, "store-berlin", "main/storefront").is_some());
    let explained = run.fleet.drover(&["explain", "store-berlin", "main/storefront"])?;
    ensure!(explained.contains("Deployment.apps shop/storefront"), "{explained}");
    wait_idle(run)?;
    ensure!(run.owned("store-berlin")?.keys().eq(before.keys()), "objects were deleted despite the guard");
    Ok(())
}

fn approved_deletion_is_executed(run: &mut Run) -> Result<()> {
    let storefront_count =
        |owned: &BTreeMap<String, String>| owned.keys().filter(|name| name.ends_with(" shop/storefront")).count();
    // The storefront stays until the bundles that depend on it are gone.
    for dependent in ["main/checkout", "main/reindex"] {
        run.fleet.drover(&["rollout", "approve", dependent, "--deletions", "--reason", "meant"])?;
        run.fleet.wait("the dependent to go", |status| fleet::bundle(status, "store-berlin", dependent).is_none())?;
    }
    let before = run.owned("store-berlin")?;
    ensure!(storefront_count(&before) > 0);
    run.fleet.drover(&["rollout", "approve", "main/storefront", "--deletions", "--reason", "meant"])?;
    fleet::wait_for("the storefront to be deleted", || Ok(storefront_count(&run.owned("store-berlin")?) == 0))?;
    run.fleet.wait("the hub to remove the bundle", |status| {
        fleet::bundle(status, "store-berlin", "main/storefront").is_none()
    })?;
    let after = run.owned("store-berlin")?;
    ensure!(after.len() + storefront_count(&before) == before.len(), "other objects were deleted too");
    let audit = run.fleet.drover(&["get", "audit", "-o", "json"])?;
    ensure!(audit.contains("approved deletions of main/storefront") && audit.contains("meant"));
    Ok(())
}

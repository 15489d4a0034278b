//! Tests recovery of a hub whose state is older than its spokes': from a backup, or from one surviving replica.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{self, Backend, Fleet, program, run};
use tests_tools::process;
use tests_wire::history::History;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;

/// The first two are declared in [`DECLARATIONS`].
const CLUSTERS: [&str; 20] = [
    "a", "b", "c1", "c2", "c3", "c4", "c5", "c6", "c7", "c8", "c9", "c10", "c11", "c12", "c13", "c14", "c15", "c16",
    "c17", "c18",
];

/// Declares the first `count` clusters and the bundle `web`.
fn declared(count: usize) -> String {
    let item =
        |name: &&str| format!("---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}}}\n");
    DECLARATIONS.to_owned() + &CLUSTERS[2..count].iter().map(item).collect::<String>()
}

/// Declares the first `count` clusters, `web` and one more bundle.
fn declared_with(count: usize, name: &str) -> String {
    let (bundle, declared) = ("apiVersion: drover.dev/v1alpha1\nkind: Bundle", declared(count));
    format!(
        "{declared}---\n{bundle}\nmetadata: {{name: {name}}}\nspec:\n  path: {name}\n  namespace: shop\n  targets: \
         [{{name: all, selector: {{}}}}]\n"
    )
}

/// Starts `count` clusters and waits until they run `web` and `old`.
fn fleet_of(count: usize) -> Result<Fleet> {
    let mut fleet = Fleet::new()?;
    fleet.repo.write("drover.yaml", &declared_with(count, "old"))?;
    for (name, value) in [("web", "one"), ("old", "one")] {
        fleet.repo.write(&format!("{name}/{name}.yaml"), &config_map(name, value))?;
    }
    fleet.repo.commit("first")?;
    fleet.start_hub()?;
    for cluster in &CLUSTERS[..count] {
        fleet.join(cluster, Backend::Memory)?;
    }
    let is_deployed = |status: &Json, cluster: &&str| {
        ["web", "old"].iter().all(|name| {
            let bundle = fleet::bundle(status, cluster, &format!("main/{name}"));
            bundle.is_some_and(|item| item["sync"] == "Applied" && item["health"] == "Healthy")
        })
    };
    fleet.wait("all clusters run both bundles", |status| {
        CLUSTERS[..count].iter().all(|cluster| is_deployed(status, cluster))
    })?;
    Ok(fleet)
}

/// Waits until the guard holds a bundle's deletion in `a` and `b`, then approves it.
fn approve(fleet: &Fleet, bundle: &str) -> Result<()> {
    let is_held = |status: &Json, cluster| {
        fleet::bundle(status, cluster, &format!("main/{bundle}")).is_some_and(|item| item["hold"]["kind"] == "guard")
    };
    fleet.wait(&format!("{bundle} is held"), |status| is_held(status, "a") && is_held(status, "b"))?;
    fleet.drover(&["rollout", "approve", bundle, "--deletions"]).map(drop)
}

/// Restores the hub from a backup at its previous address, and starts it.
pub(super) fn restore(fleet: &mut Fleet, backup: &str) -> Result<Json> {
    fleet.kill_hub();
    let (dir, context) = (fleet.hub_dir(), fleet.context());
    let port = std::fs::read_to_string(dir.join("port"))?;
    std::fs::remove_dir_all(&dir)?;
    std::fs::remove_file(&context)?;
    let mut restore = Command::new(program("drover")?);
    restore.args(["hub", "restore", backup, "--advertise", &format!("127.0.0.1:{port}"), "-o", "json", "--dir"]);
    restore.arg(&dir).env("DROVER_CONTEXT", &context);
    let restored = run(restore)?;
    std::fs::write(dir.join("port"), port)?;
    fleet.start_hub()?;
    Ok(serde_json::from_str(&restored)?)
}

/// Waits until every spoke has stored its newest assignments. The status drops a removed bundle before that.
fn wait_acknowledged(fleet: &Fleet) -> Result<()> {
    let read = || -> Result<Json> { Ok(serde_json::from_str(&fleet.drover(&["get", "clusters", "-o", "json"])?)?) };
    let is_current = |item: &Json| item["acked_generation"] == item["generation"];
    let all_current = |list: &Json| list["clusters"].as_array().is_some_and(|items| items.iter().all(is_current));
    fleet::wait_for_value("all spokes to acknowledge their assignments", read, all_current).map(drop)
}

/// Whether the hub sent only the new epoch's fence.
fn sent_nothing(cluster: &Json) -> bool {
    cluster["sent_delta_bytes"].as_u64().is_some_and(|bytes| bytes < 400)
}

fn all_have_reported(status: &Json) -> bool {
    status["recovery"]["unreported_clusters"] == 0
}

/// Twenty clusters are ahead of the backup: `web` changed, `old` was removed and `extra` was added. Git also has a
/// commit that the hub never deployed.
#[test]
#[ignore = "slow end-to-end test"]
fn restore_from_old_backup_changes_nothing_until_resumed() -> Result<()> {
    let mut fleet = fleet_of(CLUSTERS.len())?;
    let backup = fleet.dir().join("hub.tar.zst").display().to_string();
    fleet.drover(&["hub", "backup", "--unencrypted", &backup, "--reason", "friday"])?;
    fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    fleet.repo.git(&["rm", "-rq", "old"])?;
    fleet.repo.write("extra/extra.yaml", &config_map("extra", "one"))?;
    fleet.repo.write("drover.yaml", &declared_with(CLUSTERS.len(), "extra"))?;
    let second = fleet.repo.commit("second")?;
    approve(&fleet, "old")?;
    fleet.wait("old is gone", |status| {
        fleet::is_settled(status, &second) && fleet::bundle(status, "a", "main/old").is_none()
    })?;
    wait_acknowledged(&fleet)?;
    // A running hub could deploy the next commit.
    fleet.kill_hub();
    fleet.repo.write("web/web.yaml", &config_map("web", "three"))?;
    fleet.repo.git(&["rm", "-rq", "extra"])?;
    fleet.repo.write("drover.yaml", &declared(CLUSTERS.len()))?;
    let third = fleet.repo.commit("third")?;

    let restored = restore(&mut fleet, &backup)?;
    ensure!(restored["clusters"] == CLUSTERS.len(), "{restored}");
    let status = fleet.wait("all clusters have reported their assignments", |status| {
        all_have_reported(status) && status["sources"][0]["commit"] == *third
    })?;
    for cluster in CLUSTERS {
        let kind = |name: &str| {
            fleet::bundle(&status, cluster, &format!("main/{name}")).map(|item| item["hold"]["kind"].clone())
        };
        ensure!(kind("web") == Some("recovery".into()) && kind("old").is_none(), "{status:#}");
        ensure!(kind("extra").is_some(), "extra must still be installed: {status:#}");
        let item = fleet.cluster(cluster)?;
        ensure!(sent_nothing(&item), "{item}");
    }
    let text = fleet.drover(&["status"])?;
    ensure!(text.starts_with("hub: recovered from") && text.contains("drover hub resume"), "{text}");

    fleet.drover(&["hub", "resume", "--reason", "looked at it"])?;
    // No cluster runs Git's head, so each bundle waits for a person. The undeclared one also needs approval to be deleted.
    for bundle in ["web", "extra"] {
        fleet.drover(&["rollout", "resume", bundle])?;
    }
    approve(&fleet, "extra")?;
    fleet.wait("extra is gone", |status| {
        fleet::is_settled(status, &third) && fleet::bundle(status, "a", "main/extra").is_none()
    })?;
    for cluster in CLUSTERS {
        let history = History::read(&fleet.spoke_log(cluster))?;
        history.check(&["shop/old", "shop/extra"]).with_context(|| format!("the history of {cluster}"))?;
    }
    let audit = fleet.drover(&["get", "audit"])?;
    ensure!(audit.contains("looked at it"), "{audit}");
    Ok(())
}

/// The backup is current, so the only step needed is `drover hub resume`.
#[test]
#[ignore = "slow end-to-end test"]
fn restore_from_current_backup_sends_nothing() -> Result<()> {
    let mut fleet = fleet_of(2)?;
    let backup = fleet.dir().join("hub.tar.zst").display().to_string();
    fleet.drover(&["hub", "backup", "--unencrypted", &backup])?;
    restore(&mut fleet, &backup)?;
    fleet.wait("all clusters have reported their assignments", all_have_reported)?;
    fleet.drover(&["hub", "resume"])?;
    let head = fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    fleet.wait("recovery has ended", |status| status["recovery"].is_null() && fleet::is_settled(status, &head))?;
    for cluster in ["a", "b"] {
        let item = fleet.cluster(cluster)?;
        ensure!(sent_nothing(&item), "{item}");
    }
    let third = "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: c}\n";
    fleet.repo.write("drover.yaml", &(declared_with(2, "old") + third))?;
    fleet.repo.commit("a third cluster")?;
    fleet.join("c", Backend::Memory)?;
    fleet.wait("the new cluster runs web", |status| {
        fleet::bundle(status, "c", "main/web").is_some_and(|item| item["sync"] == "Applied")
    })?;
    let again = fleet.drover(&["hub", "resume"]).unwrap_err().to_string();
    ensure!(again.contains("nothing to resume"), "{again}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn backup_requires_admin_and_is_audited() -> Result<()> {
    let fleet = fleet_of(2)?;
    let (context, file) = (fleet.dir().join("eve.json"), fleet.dir().join("stolen"));
    let mut operator = Command::new(program("drover-hub")?);
    operator.args(["operator", "--name", "eve", "--role", "viewer", "--dir"]).arg(fleet.hub_dir());
    run({
        operator.arg("--context").arg(&context);
        operator
    })?;
    let mut backup = Command::new(program("drover")?);
    backup.args(["hub", "backup", "--unencrypted"]).arg(&file).env("DROVER_CONTEXT", &context);
    let refused = process::output(backup)?;
    ensure!(!refused.status.success() && !file.exists(), "{refused:?}");
    fleet.drover(&["hub", "backup", "--unencrypted", &file.display().to_string(), "--reason", "friday"])?;
    let audit: Json = serde_json::from_str(&fleet.drover(&["get", "audit", "-o", "json"])?)?;
    let lines = audit["audit"].as_array().context("no audit")?;
    ensure!(lines.iter().any(|item| item["reason"] == "friday" && item["actor"] == "admin"), "{audit:#}");
    // A truncated backup is rejected.
    let whole = std::fs::read(&file)?;
    std::fs::write(&file, &whole[..whole.len() / 2])?;
    let mut restore = Command::new(program("drover")?);
    restore.args(["hub", "restore", "--advertise", "127.0.0.1:1", "--dir"]).arg(fleet.dir().join("half")).arg(&file);
    restore.env("DROVER_CONTEXT", fleet.dir().join("half.json"));
    let refused = String::from_utf8_lossy(&process::output(restore)?.stderr).into_owned();
    ensure!(refused.contains("incomplete or corrupt backup"), "{refused}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn recovers_from_one_replica_of_three() -> Result<()> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join("a", Backend::Memory)?;
    let first = hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    hub.fleet.wait_settled(&first)?;
    for number in 1..=3 {
        hub.kill(number);
    }
    let mut recover = Command::new(program("drover-hub")?);
    recover.args(["recover", "--dir"]).arg(hub.dir(1));
    run(recover)?;
    hub.start_replica(1)?;
    hub.wait_for("the recovered replica is the only member", |items| {
        items.len() == 1 && items.iter().all(|item| item["role"] == "leader")
    })?;
    hub.fleet.wait("the cluster has reported its assignments", all_have_reported)?;
    hub.fleet.drover(&["hub", "resume"])?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("second")?;
    hub.fleet.wait_settled(&second)?;
    // One of the lost replicas restarts and learns that it was removed.
    hub.start_replica(2)?;
    fleet::wait_for("the removed replica exits", || Ok(!hub.is_running(2)?))?;
    hub.join(4)?;
    hub.wait_for("a new replica votes", |items| items.len() == 2 && items.iter().all(|item| item["role"] != "learner"))
        .map(drop)
}

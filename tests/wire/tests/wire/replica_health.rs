//! Tests that a hub knows of a hung disk, a wrong clock and an offline store, and that none does lasting harm.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use tests_tools::fleet::{wait_for, wait_for_value};
use tests_tools::prometheus::Prometheus;
use tests_wire::faults::FaultConfig;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;

use crate::notifications::document;

const HOUR_MILLIS: i64 = 3_600_000;

/// Both spokes connect to the first replica, before the others join.
fn hub(replicas: usize) -> Result<Replicas> {
    let declarations = DECLARATIONS.replace("  path: web", "  path: web\n  rollout: open");
    let policy =
        document("RolloutPolicy", "open", "waves: [{name: all, windows: [{schedule: '0 0 * * *', duration: 24h}]}]");
    let files =
        [("drover.yaml", &*declarations), ("open.drover.yaml", &policy), ("web/web.yaml", &config_map("web", "first"))];
    let mut hub = Replicas::start_with_faults_and_args(1, &files, &["--metrics", "127.0.0.1:0"])?;
    hub.fleet.join_all(&["a", "b"])?;
    (2..=replicas).try_for_each(|number| hub.join(number))?;
    hub.wait_for("all are ready", |all| all.len() == replicas && all.iter().all(|one| one["ready"] == true))?;
    hub.update_context_addresses()?;
    deploy(&hub, "release-1", &["a", "b"])?;
    Ok(hub)
}

fn holds(hub: &Replicas, cluster: &str, value: &str) -> Result<bool> {
    Ok(String::from_utf8_lossy(&fs::read(hub.fleet.spoke_dir(cluster).join("cluster/cluster.journal"))?)
        .contains(value))
}

fn deploy(hub: &Replicas, value: &str, clusters: &[&str]) -> Result<()> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    hub.fleet.repo.commit(value)?;
    clusters.iter().try_for_each(|cluster| wait_for(&format!("{value} in {cluster}"), || holds(hub, cluster, value)))
}

fn await_output(hub: &Replicas, line: &str, code: i32, text: &str) -> Result<()> {
    wait_for_value(text, || hub.try_drover(line), |output| output.0 == code && output.1.contains(text)).map(drop)
}

fn set_clock(hub: &Replicas, replica: usize, clock_millis: i64) -> Result<()> {
    hub.fault_injector()?.set(replica, FaultConfig { clock_millis, ..FaultConfig::default() })
}

fn end_manual_freeze(hub: &Replicas) -> Result<()> {
    let freezes = hub.fleet.drover(&["get", "freezes"])?;
    let name = freezes.split_whitespace().find(|word| word.starts_with("manual-")).unwrap_or_default();
    hub.fleet.drover(&["unfreeze", name, "--reason", "resolved"]).map(drop)
}

/// Scrapes the first replica. promtool tests the rules' delays, which are left out here.
fn prometheus(hub: &Replicas) -> Result<Prometheus> {
    let rules = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/monitoring/alerts.yaml"))?;
    let file = hub.fleet.dir().join("alerts.yaml");
    fs::write(&file, Vec::from_iter(rules.lines().filter(|line| !line.starts_with("    for: "))).join("\n"))?;
    Prometheus::start(&[("drover-hub", &hub.fleet.endpoint("metrics")?.replace("http://", ""))], &file)
}

#[test]
#[ignore = "needs Prometheus"]
fn a_hung_disk_a_wrong_clock_and_a_missing_backup_are_reported_and_strand_no_cluster() -> Result<()> {
    let hub = hub(3)?;
    let prometheus = prometheus(&hub)?;
    let fires = |alert: &str| prometheus.wait_series(&format!("ALERTS{{alertname='{alert}', alertstate='firing'}}"));
    fires("DroverHubBackupOld")?;
    await_output(&hub, "hub status", 0, "Last backup: none recorded")?;
    hub.fleet.drover(&["hub", "backup", "--unencrypted", &hub.fleet.dir().join("backup").to_string_lossy()])?;
    await_output(&hub, "hub status", 0, "Last backup: 2")?;
    // The replicas that are not scraped count as down.
    let alerts = "ALERTS{alertname=~'DroverHub(BackupOld|ClockSkew|ReplicaStalled)'}";
    wait_for("no alerts", || Ok(prometheus.query(alerts)?.is_empty()))?;

    hub.fleet.drover(&["freeze", "--all", "--for", "3h", "--reason", "sale"])?;
    deploy(&hub, "release-2", &[])?;
    set_clock(&hub, 1, 5 * HOUR_MILLIS)?;
    fires("DroverHubClockSkew")?;
    await_output(&hub, "hub status", 1, "has a clock that is off by +")?;
    hub.fleet.drover(&["cluster", "join-token", "--cluster", "unused"])?;
    set_clock(&hub, 1, 0)?;
    await_output(&hub, "explain a", 0, "sale")?;
    ensure!(!holds(&hub, "a", "release-2")?, "the freeze has ended");
    end_manual_freeze(&hub)?;

    hub.fault_injector()?.set(1, FaultConfig { sync_millis: i64::MAX, ..FaultConfig::default() })?;
    deploy(&hub, "release-3", &["a", "b"])?;
    fires("DroverHubReplicaStalled")?;
    await_output(&hub, "hub status", 1, "is not ready: its disk does not complete writes")?;
    hub.fault_injector()?.set(1, FaultConfig::default())?;
    hub.wait_for("all are ready", |all| all.iter().all(|one| one["ready"] == true)).map(drop)
}

/// A replica that starts with a wrong clock has nothing to compare it with.
#[test]
#[ignore = "slow end-to-end test"]
fn freezes_windows_and_history_return_after_a_wrong_year() -> Result<()> {
    let mut hub = hub(1)?;
    let until = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(3);
    let freeze = document("Freeze", "sale", &format!("selector: {{}}, reason: sale, until: '{until:.0}'"));
    hub.fleet.repo.write("freeze.drover.yaml", &freeze)?;
    hub.fleet.repo.commit("freeze")?;
    hub.fleet.drover(&["freeze", "--all", "--for", "3h", "--reason", "incident"])?;
    let await_both = |hub: &Replicas| {
        wait_for_value(
            "two freezes",
            || hub.fleet.drover(&["get", "freezes"]),
            |list| list.matches("active").count() == 2,
        )
    };
    await_both(&hub)?;
    for clock_millis in [365 * 24 * HOUR_MILLIS, 0] {
        hub.kill(1);
        set_clock(&hub, 1, clock_millis)?;
        hub.start_replica(1)?;
        let metrics = hub.fleet.endpoint("metrics")? + "/metrics";
        wait_for("a log entry", || {
            Ok(!tests_tools::prometheus::get(&metrics)?.1.contains("drover_hub_propose_seconds_count 0"))
        })?;
    }
    await_both(&hub)?;
    await_output(&hub, "get audit", 0, "set the log's time back from")?;
    end_manual_freeze(&hub)?;
    hub.fleet.repo.git(&["rm", "-q", "freeze.drover.yaml"])?;
    deploy(&hub, "release-2", &["a", "b"])?;
    await_output(&hub, "get events -o json", 0, "resolved")
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_store_that_was_offline_before_keeps_its_last_seen_time_and_holds_no_failover() -> Result<()> {
    let mut hub = hub(3)?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    wait_for_value("the rollout", || hub.fleet.drover(&["rollout", "list"]), |list| list.contains("succeeded"))?;
    let index = hub.fleet.status()?["applied_index"].as_u64();
    hub.fleet.kill_spoke("b");
    hub.fleet.wait("the departure is in the log", |status| status["applied_index"].as_u64() > index)?;
    let before = hub.fleet.cluster("b")?;
    (1..=3).for_each(|number| hub.kill(number));
    (1..=3).try_for_each(|number| hub.start_replica(number))?;
    hub.wait_for("all are ready", |all| all.iter().all(|one| one["ready"] == true))?;
    let after = hub.fleet.cluster("b")?;
    ensure!(
        ["seen", "version"].iter().all(|field| after[field].is_string() && after[field] == before[field]),
        "{after}"
    );
    hub.kill(hub.leader()?);
    deploy(&hub, "release-2", &["a"])
}

//! Benchmarks a wave of connected clusters from its approval until the last cluster is Healthy, against updating the
//! same clusters all at once.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use tests_wire::hub::{Hub, config_map};

use crate::connected::{Connected, wait_applied};
use crate::stats::Times;
use crate::{RunSize, log, show};

/// The number of commits per strategy.
const ROUNDS: usize = 3;

const BUNDLE: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, targets: [{name: all, selector: {}}]}
";

/// Each rollout strategy: its name, its wave, and whether it requires approval.
const STRATEGIES: [(&str, &str, bool); 3] = [
    ("all at once, without waves", "{}", false),
    ("one wave, all at a time", "{approval: required, maxConcurrent: 100%}", true),
    ("one wave, a tenth at a time", "{approval: required, maxConcurrent: 10%}", true),
];

pub(crate) async fn run(shape: RunSize) -> Result<()> {
    let files = [("drover.yaml", BUNDLE), ("web/web.yaml", &config_map("web", "first"))];
    let mut fleet = Connected::start(Hub::start_with_args(&files, &log::ARGS)?, shape).await?;
    show(&[("clusters, commits per strategy", format!("{}, {ROUNDS}", shape.spokes))]);
    let mut before = None;
    for (name, wave, needs_approval) in STRATEGIES {
        let policy = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {{name: default}}\nspec: {{waves: [{wave}]}}\n"
        );
        fleet.wait_settled(&fleet.hub.commit("rollout.drover.yaml", &policy)?)?;
        let mut times = Times::default();
        for round in 0..ROUNDS {
            times.push(time_rollout(&mut fleet, &format!("{name}, {round}"), needs_approval)?);
        }
        let ratio = before.map(|before| format!(", {:.2} times as long", times.median() / before)).unwrap_or_default();
        show(&[(name, format!("{times}{ratio}"))]);
        before.get_or_insert(times.median());
    }
    Ok(())
}

/// Times one commit, from when clusters may be updated to the last resulting change.
fn time_rollout(fleet: &mut Connected, value: &str, needs_approval: bool) -> Result<std::time::Duration> {
    fleet.broadcast("mark")?;
    let before = fleet.read()?.get("acks_total");
    let head = fleet.hub.commit("web/web.yaml", &config_map("web", value))?;
    let mut approved = None;
    if needs_approval {
        fleet.wait_until("the rollout needs approval", |now| now.get("rollouts{state=\"approval\"}") == 1)?;
        approved = Some(SystemTime::now());
        fleet.hub.fleet.drover(&["rollout", "approve", "main/web"])?;
    }
    fleet.wait_stored()?;
    let ended = fleet.wait_settled(&head)?;
    wait_applied(&mut fleet.spokes, "web", value, fleet.shape.timeout())?;
    let start = approved.unwrap_or(log::of_commit(&fleet.hub, "fetched a new commit", &head)?);
    if needs_approval {
        let text = fleet.hub.fleet.drover(&["rollout", "describe", "web", "-o", "json"])?;
        let rollout: serde_json::Value = serde_json::from_str(&text)?;
        ensure!(
            rollout["state"] == "done" && rollout["healthy"] == fleet.shape.spokes,
            "the rollout did not complete: {rollout:#}"
        );
    }
    let acks = fleet.read()?.get("acks_total") - before;
    ensure!(acks == fleet.shape.spokes as u64, "expected one ack per cluster, got {acks}");
    ended.duration_since(start).context("the rollout wrote no log entry")
}

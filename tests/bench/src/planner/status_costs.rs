//! Times the status index, its queries and a watch in this process, while every bundle awaits approval. It uses only
//! interfaces that 0.3.0 has too, so that the same file measures both.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hub_views::status;
use hub_views::status::index::{Filter, ReplicaChanges, StatusIndex, Watcher};

use super::{PlannerBench, bundle};
use crate::show;

const CLUSTERS: usize = 10_000;
const BUNDLES: usize = 30;
const ROUNDS: usize = 5;
const POLICY: &str = r#"{"waves": [{"take": 1, "approval": "required"}, {"take": "10%"}, {}]}"#;

fn fastest<T>(mut work: impl FnMut() -> T) -> String {
    let mut best = Duration::MAX;
    for _ in 0..ROUNDS {
        let start = Instant::now();
        black_box(work());
        best = best.min(start.elapsed());
    }
    format!("{:.3} ms", best.as_secs_f64() * 1_000.0)
}

fn build(bench: &PlannerBench) -> StatusIndex {
    let mut index = StatusIndex::default();
    index.update(&bench.fleet, bench, &ReplicaChanges::default());
    index.update_rollouts(bench);
    index
}

fn memory_kib(field: &str) -> Result<u64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(field)).with_context(|| format!("no {field}"))?;
    Ok(value.trim_end_matches("kB").trim().parse()?)
}

pub(crate) fn run() -> Result<()> {
    let mut bench = PlannerBench::new(CLUSTERS, BUNDLES)?;
    let settled = fastest(|| build(&bench));
    bench.publish("after", bench.after, Some(Arc::new(serde_json::from_str(POLICY)?)));
    bench.tick()?;
    let waiting = fastest(|| build(&bench));
    let index = build(&bench);
    let all = Filter::default();
    // The program's own pages depend on what else is linked into it.
    let peak_kib = memory_kib("VmHWM:")?.saturating_sub(memory_kib("RssFile:")?);
    show(&[
        ("clusters, bundles", format!("{CLUSTERS}, {BUNDLES}")),
        ("index, settled", settled),
        ("index, all waiting", waiting),
        ("summary", fastest(|| index.select(&all).total())),
        ("all deployments", fastest(|| index.select(&all).deployments(None).count())),
        ("rollouts", fastest(|| status::rollout_summaries(&bench.fleet, &bench))),
        ("details of one bundle", fastest(|| status::clusters(&bench.fleet, &bench, &[], &[bundle(0)]))),
        (
            "snapshot of a watch",
            fastest(|| {
                Watcher::new(all.clone(), BTreeSet::new(), None).poll(&index, |change| {
                    black_box(change);
                    true
                })
            }),
        ),
        ("peak memory, without the program", format!("{peak_kib} KiB")),
    ]);
    Ok(())
}

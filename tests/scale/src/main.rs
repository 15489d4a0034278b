//! Compares the cost of one release of every bundle with that in 0.5.0. `make bench-engine` builds both and runs it.
//!
//! `tests-scale BASELINE` prints the table. `tests-scale CLUSTERS BUNDLES same|own` measures one release, and prints JSON.
//! With `own`, each cluster has a variable of its own.

#![allow(clippy::print_stdout, reason = "a benchmark prints")]

mod engine;
mod release;

use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail, ensure};

use release::Costs;

const CLUSTERS: u32 = 10_000;
const MANY_CLUSTERS: u32 = hub_desired::limits::CLUSTERS_MAX as u32;
const BUNDLES: usize = 30;
const ROUNDS: usize = 3;

fn main() -> Result<()> {
    match &Vec::from_iter(std::env::args().skip(1))[..] {
        [baseline] => compare(Path::new(baseline)),
        [clusters, bundles, values] => {
            let costs = release::measure(clusters.parse()?, bundles.parse()?, values == "own")?;
            println!("{}", serde_json::to_string(&costs)?);
            Ok(())
        }
        _ => bail!("usage: tests-scale BASELINE, or tests-scale CLUSTERS BUNDLES same|own"),
    }
}

/// Each measurement has a process of its own, so that no other counts towards its memory.
fn run(program: &Path, clusters: u32, values: &str) -> Result<Costs> {
    let output = Command::new(program).args([&clusters.to_string(), &BUNDLES.to_string(), values]).output()?;
    ensure!(output.status.success(), "{}: {}", program.display(), String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn compare(baseline: &Path) -> Result<()> {
    let own = std::env::current_exe()?;
    println!("| Variables | Measurement | Result | Reference | Ratio |\n|---|---|---|---|---|");
    for (values, title) in [("same", "None"), ("own", "One for each cluster")] {
        let mut all = [Vec::new(), Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            all[0].push(run(baseline, CLUSTERS, values)?);
            all[1].push(run(&own, CLUSTERS, values)?);
            all[2].push(run(&own, MANY_CLUSTERS, values)?);
        }
        let lowest =
            |figure: fn(&Costs) -> f64| all.each_ref().map(|own| own.iter().map(figure).fold(f64::MAX, f64::min));
        let figures = [
            ("Planning and applying", "ms", 0.5, lowest(|costs| (costs.planning + costs.applying).as_secs_f64() * 1e3)),
            ("Peak memory", "MiB", 1.0, lowest(|costs| costs.peak_kib as f64 / 1024.0)),
            ("Log", "KiB", 1.2, lowest(|costs| costs.log_bytes as f64 / 1024.0)),
        ];
        for (name, unit, target, [old, new, many]) in figures {
            let scaled = many * f64::from(CLUSTERS) / f64::from(MANY_CLUSTERS);
            println!(
                "| {title} | {name} | {new:.0} {unit} | {old:.0} {unit} in 0.5.0 | {} |",
                ratio(new / old, target)
            );
            println!(
                "| | The same with {MANY_CLUSTERS} clusters, for each {CLUSTERS} | {scaled:.0} {unit} | {new:.0} {unit} | {} |",
                ratio(scaled / new, 1.2)
            );
        }
    }
    Ok(())
}

fn ratio(ratio: f64, target: f64) -> String {
    if ratio <= target { format!("{ratio:.2}, target {target}") } else { format!("**{ratio:.2}, misses {target}**") }
}

//! Measures a new store on the hub of a connected fleet, and `plan` and `lint` in a checkout.

use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use proto_wire::control::GetBundles;
use proto_wire::control::get_request::What;
use tests_tools::fleet::{self, Repo};
use tests_tools::sys;
use tests_tools::tools::{self, Program};

use super::{Size, StoreHub, connect, repository};
use crate::stats::Times;
use crate::{folder, progress, show};

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let stores = usize::from(size.count);
    // Just too many to check each store's late values, so that both fleets do the same work.
    let small = new_stores((stores / 10).max(hub_core::limits::LATE_CHECKED_SETS_MAX + 1), rounds)?;
    let large = new_stores(stores, rounds)?;
    show(&[
        ("one new store / the first load", format!("{:.3}; the target is 0.1", large.1.median() / large.0)),
        ("  / that with a tenth of the stores", format!("{:.2}; the target is 2", large.1.median() / small.1.median())),
    ]);
    Ok(())
}

/// The hub's CPU time for the first load in milliseconds, and for each new store.
fn new_stores(stores: usize, rounds: usize) -> Result<(f64, Times)> {
    let subject = StoreHub::start(&repository::files(stores), &[])?;
    let (first, mut added) = (subject.finish(&subject.hub.head()?)?, Times::default());
    let _clients = connect(&subject.hub.fleet, 0..stores, 1)?;
    subject.wait_healthy(stores)?;
    for round in 1..=rounds {
        added.push(subject.cost_of(&repository::store_files(stores + round))?);
    }
    let bundles = progress::get(&subject.hub.context, subject.hub.address()?, What::Bundles(GetBundles {}))?.bundles;
    let complete = bundles.iter().filter(|bundle| bundle.clusters as usize == stores + rounds).count();
    ensure!(complete == repository::BUNDLES - repository::STAGES.len(), "goals are missing: {bundles:?}");
    show(&[
        (&format!("{stores} stores: hub CPU for the first load"), format!("{first:.2?}")),
        ("  for one new store", added.to_string()),
    ]);
    Ok((first.as_secs_f64() * 1_000.0, added))
}

pub(crate) fn checkout(size: Size, baseline: Option<&Path>) -> Result<()> {
    let stores = usize::from(size.count);
    let (_temp_dir, dir) = folder()?;
    let repo = Repo::new(dir.join("fleet"))?;
    repository::commit(&repo, &repository::files(stores))?;
    let (path, text) = repository::manifests("app-09", "second");
    repo.write(&path, &text)?;
    let changed = format!("{} to change", 10 * stores);
    for (args, expected) in [(&["lint"][..], "0 defects"), (&["plan", "--against", "HEAD"], &changed)] {
        let (cpu, bytes) = cost(&fleet::program("drover")?, args, repo.dir(), expected)?;
        show(&[(&format!("{}: CPU, peak memory", args[0]), format!("{cpu:.2?}, {} MiB", bytes >> 20))]);
        if let Some(baseline) = baseline {
            let (old_cpu, old_bytes) = cost(&baseline.join("drover"), args, repo.dir(), expected)?;
            let ratios = format!("{:.2}, {:.2}", cpu.div_duration_f64(old_cpu), bytes as f64 / old_bytes as f64);
            show(&[("  the baseline; the ratios", format!("{old_cpu:.2?}, {} MiB; {ratios}", old_bytes >> 20))]);
        }
    }
    Ok(())
}

/// Renders a published chart with `drover lint`. Its archive is the only subchart of a bundle.
pub(crate) fn large_chart(chart: Option<&Path>, baseline: Option<&Path>, rounds: usize) -> Result<()> {
    let Some((chart, baseline)) = chart.zip(baseline) else {
        show(&[("skipped", "it needs --chart-archive and --baseline".into())]);
        return Ok(());
    };
    let (_temp_dir, dir) = folder()?;
    let declarations = "{apiVersion: drover.dev/v1alpha1, kind: Cluster, metadata: {name: one}}\n---\n\
                        {apiVersion: drover.dev/v1alpha1, kind: Bundle, metadata: {name: app}, spec: {targets: [selector: {}]}}";
    fs::write(dir.join("drover.yaml"), declarations)?;
    fs::write(dir.join("Chart.yaml"), "{apiVersion: v2, name: app, version: 1.0.0}")?;
    fs::create_dir(dir.join("charts"))?;
    fs::copy(chart, dir.join("charts/large.tgz")).with_context(|| format!("cannot read {}", chart.display()))?;
    let mut own = Times::default();
    let mut old = Times::default();
    for _ in 0..rounds {
        own.push(cost(&fleet::program("drover")?, &["lint"], &dir, " 0 defects")?.0);
        old.push(cost(&baseline.join("drover"), &["lint"], &dir, " 0 defects")?.0);
    }
    show(&[
        ("CPU to render the chart", own.to_string()),
        ("  the baseline", old.to_string()),
        ("  the ratio", format!("{:.2}; the target is 1.1", own.median() / old.median())),
    ]);
    Ok(())
}

/// The CPU time with that of Helm, and the peak memory. The summary must contain `expected`.
fn cost(program: &Path, args: &[&str], dir: &Path, expected: &str) -> Result<(Duration, u64)> {
    let mut command = Command::new(program);
    command.args(args).arg("--helm").arg(tools::program(Program::Helm)?);
    #[allow(clippy::zombie_processes, reason = "`wait_with_usage` reaps it")]
    let mut child = command.current_dir(dir).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let mut summary = String::new();
    child.stderr.take().context("the program has no pipe")?.read_to_string(&mut summary)?;
    let usage = sys::wait_with_usage(child.id())?;
    ensure!(summary.contains(expected), "drover {}: expected {expected:?} in {summary}", args[0]);
    Ok(usage)
}

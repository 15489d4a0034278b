//! Measures a new store on the hub of a connected fleet, and `plan` and `lint` in a checkout.

use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tests_tools::fleet::{self, Repo};
use tests_tools::sys;
use tests_tools::tools::{self, Program};

use super::{Size, StoreHub, connect, repository};
use crate::figure::Figure;
use crate::stats::Times;
use crate::{folder, progress, show};

pub(crate) fn run(size: Size, rounds: usize) -> Result<()> {
    let stores = usize::from(size.count);
    let fewer = stores.div_ceil(10);
    let ((_, among_fewer), (first, added)) = (new_stores(fewer, rounds)?, new_stores(stores, rounds)?);
    Figure::of_times("Hub CPU for one new store", &added, &first.into(), "for the first load").target(0.1).record();
    Figure::of_times("The same", &added, &among_fewer, &format!("with {fewer} stores")).target(2.0).record();
    Ok(())
}

/// The hub's CPU time for the first load, and for each new store.
fn new_stores(stores: usize, rounds: usize) -> Result<(Duration, Times)> {
    let subject = StoreHub::start(&repository::files(stores), &[])?;
    let (first, mut added) = (subject.finish(&subject.hub.head()?)?, Times::default());
    let _clients = connect(&subject.hub.fleet, 0..stores, 1)?;
    subject.wait_healthy(stores)?;
    for round in 1..=rounds {
        added.push(subject.cost_of(&repository::store_files(stores + round))?);
    }
    let bundles = progress::bundles(&subject.hub.context, subject.hub.address()?)?;
    let complete = bundles.iter().filter(|bundle| bundle.clusters as usize == stores + rounds).count();
    ensure!(complete == repository::BUNDLES - repository::STAGES.len(), "goals are missing: {bundles:?}");
    show(&[
        (&format!("{stores} stores: hub CPU for the first load"), format!("{first:.2?}")),
        ("  for one new store", added.to_string()),
    ]);
    Ok((first, added))
}

pub(crate) fn checkout(size: Size) -> Result<()> {
    let stores = usize::from(size.count);
    let (_temp_dir, dir) = folder()?;
    let repo = Repo::new(dir.join("fleet"))?;
    repository::commit(&repo, &repository::files(stores))?;
    let (path, text) = repository::manifests("app-09", "second");
    repo.write(&path, &text)?;
    let changed = format!("{} to change", 10 * stores);
    for (args, expected) in [(&["lint"][..], "0 defects"), (&["plan", "--against", "HEAD"], &changed)] {
        let (cpu, bytes) = cost(&fleet::program("drover")?, args, repo.dir(), expected)?;
        let result = format!("{}, {} MiB", Times::from(cpu).brief(), bytes >> 20);
        Figure::new(format!("CPU and peak memory of `drover {}`", args[0]), result).record();
    }
    Ok(())
}

/// Compares plans that change every entry of a container's `env`.
pub(crate) fn long_list(rounds: usize) -> Result<()> {
    const ENTRIES: usize = 20_000;
    let (long, short) = (plan_list(ENTRIES, rounds)?, plan_list(ENTRIES / 10, rounds)?);
    let measurement = format!("CPU of `drover plan` for {ENTRIES} changed entries of a list");
    Figure::of_times(measurement, &long, &short, "for a tenth").target(12.0).record();
    Ok(())
}

fn plan_list(entries: usize, rounds: usize) -> Result<Times> {
    let (_temp_dir, dir) = folder()?;
    let repo = Repo::new(dir.join("fleet"))?;
    let declaration = |kind: &str, spec: &str| {
        format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: web}}\nspec: {{{spec}}}\n")
    };
    let bundle = declaration("Bundle", "path: web, namespace: shop, targets: [selector: {}]");
    repo.write("drover.yaml", &(declaration("Cluster", "") + &bundle))?;
    let write = |value: &str| {
        let env = Vec::from_iter((0..entries).map(|number| json!({"name": format!("E{number}"), "value": value})));
        let spec = json!({"template": {"spec": {"containers": [{"name": "web", "image": "web:1", "env": env}]}}});
        let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec});
        repo.write("web/web.json", &web.to_string())
    };
    write("old")?;
    repo.commit("first")?;
    write("new")?;
    let mut times = Times::default();
    for _ in 0..rounds {
        times.push(cost(&fleet::program("drover")?, &["plan", "--against", "HEAD"], repo.dir(), "1 to change")?.0);
    }
    Ok(times)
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

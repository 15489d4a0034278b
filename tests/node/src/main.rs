//! Tests on real Pods. `make test-node` and `make test-node-short` run this program; it takes the arguments of a test
//! binary.
//!
//! A cluster has one spoke, so all scenarios share one [`site::Site`] and run in one process, each with its own bundle
//! and namespace. If `DROVER_DIST` names the output of `make dist`, Drover is installed from its images and charts, and
//! the slow scenarios run too. Otherwise the debug programs run as processes.
//!
//! With `DROVER_TEST_MATRIX`, it runs the [`matrix`] instead, which needs the cluster to itself. With
//! `DROVER_TEST_APPLICATION=NAME`, it plays the releases of that [`application`]. `tests-node --install NAME` must have
//! run outside the node before. With `DROVER_TEST_OPERATORS`, it runs the scenarios of [`operators`].

mod application;
mod bundle;
mod cluster;
mod cut_off;
mod manifests;
mod matrix;
mod migration;
mod operators;
mod packaged;
mod processes;
mod scenarios;
mod site;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use libtest_mimic::{Arguments, Trial};

use bundle::Bundle;
use cluster::Cluster;
use scenarios::{Needs, Scenario};
use site::Site;

fn main() -> Result<ExitCode> {
    if let [_, flag, name] = std::env::args().collect::<Vec<_>>().as_slice()
        && flag == "--install"
    {
        return application::install(name).map(|()| ExitCode::SUCCESS);
    }
    let mut arguments = Arguments::from_args();
    if let Some(name) = std::env::var("DROVER_TEST_APPLICATION").ok().filter(|name| !name.is_empty()) {
        return application::run(arguments, &name);
    }
    let dist = std::env::var_os("DROVER_DIST").filter(|dist| !dist.is_empty()).map(PathBuf::from);
    if std::env::var_os("DROVER_TEST_MATRIX").is_some_and(|value| !value.is_empty()) {
        return matrix::run(&arguments, dist.as_deref());
    }
    if tests_tools::node::has_operators() {
        return run_with_operators(arguments);
    }
    let mut scenarios = scenarios::all();
    scenarios.retain(|scenario| dist.is_some() || matches!(scenario.needs, Needs::Nothing | Needs::OwnNode));
    let releases = if dist.is_none() { application::quick_scenarios()? } else { Vec::new() };
    let plays_releases =
        releases.iter().any(|release| !arguments.is_filtered_out(&Trial::test(&release.name, || Ok(()))));
    if arguments.list {
        let names = scenarios.iter().chain(&releases).map(|scenario| Trial::test(&scenario.name, || Ok(())));
        return Ok(libtest_mimic::run(
            &arguments,
            names.chain([migration::NAME, cut_off::NAME].map(|name| Trial::test(name, || Ok(())))).collect(),
        )
        .exit_code());
    }
    // Scenarios mostly wait.
    arguments.test_threads.get_or_insert(scenarios.len());

    let cluster = Arc::new(Cluster::from_environment()?);
    let own = Arc::clone(&cluster);
    let migration =
        Trial::test(migration::NAME, move || migration::run(&own).map_err(|error| format!("{error:#}").into()));
    let own = Arc::clone(&cluster);
    let cut_off = Trial::test(cut_off::NAME, move || cut_off::run(&own).map_err(|error| format!("{error:#}").into()));
    // These run the debug programs, and each needs the cluster without another spoke.
    let trials = vec![
        migration.with_ignored_flag(dist.is_some()),
        cut_off.with_ignored_flag(dist.is_some() || cluster.node_address.is_none()),
    ];
    let alone = libtest_mimic::run(&Arguments { test_threads: Some(1), ..arguments.clone() }, trials);
    let cluster = Arc::into_inner(cluster).context("a scenario still holds the cluster")?;

    if plays_releases && cluster.node_address.is_some() {
        application::push_quick_images(&cluster)?;
    }
    let site = Arc::new(Site::start(cluster, dist.as_deref())?);
    let (last, first): (Vec<_>, Vec<_>) = scenarios.into_iter().partition(|one| one.needs == Needs::HubRestart);
    let (mut passed, mut failed) = (alone.num_passed, alone.num_failed);
    // Starting the stores would slow the other scenarios past their short deadlines.
    for group in [first, releases, last].into_iter().filter(|group| !group.is_empty()) {
        let trials = group.into_iter().map(|scenario| trial(&site, scenario));
        let conclusion = libtest_mimic::run(&arguments, trials.collect());
        passed += conclusion.num_passed;
        failed += conclusion.num_failed;
        if conclusion.has_failed() {
            writeln!(io::stdout(), "logs of Drover: {}", site.save_logs()?.display())?;
        }
    }
    // `.ci/run` reads this line.
    writeln!(io::stdout(), "node tests: {passed} passed, {failed} failed")?;
    Ok(if failed == 0 && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run_with_operators(mut arguments: Arguments) -> Result<ExitCode> {
    let cluster = Cluster::from_environment()?;
    let _controllers = operators::start(&cluster)?;
    let site = Arc::new(Site::start(cluster, None)?);
    let trials = Vec::from_iter(operators::all().into_iter().map(|scenario| trial(&site, scenario)));
    arguments.test_threads.get_or_insert(trials.len());
    let conclusion = libtest_mimic::run(&arguments, trials);
    if conclusion.has_failed() {
        writeln!(io::stdout(), "logs of Drover and the controllers: {}", site.save_logs()?.display())?;
    }
    Ok(conclusion.exit_code())
}

fn trial(site: &Arc<Site>, scenario: Scenario) -> Trial {
    let Scenario { name, needs, run } = scenario;
    let is_ignored = needs == Needs::OwnNode && site.cluster.node_address.is_none();
    let site = Arc::clone(site);
    let test = Trial::test(name.clone(), move || {
        let bundle = Bundle { site: &site, name: &name };
        run(&bundle).map_err(|error| format!("{error:#}\n\n{}", bundle.diagnosis()).into())
    });
    test.with_ignored_flag(is_ignored)
}

//! The release matrix: good and bad releases on three nodes, each against a disturbance of the cluster.
//!
//! A *cell* is one release under one disturbance, with a bundle and a namespace of its own. The cells of a *round* run at
//! the same time, with a new hub and new spokes. Drover's status decides no result: see [`judge`].

mod cell;
mod disturbance;
mod judge;
mod releases;
mod round;
mod testbed;

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Result;
use libtest_mimic::{Arguments, Trial};

use crate::cluster::Cluster;
use cell::{Cell, Disturbance};

/// Scaling affects only the scaled bundles, so it needs no round of its own.
const ROUNDS: [&[Disturbance]; 4] = [
    &[Disturbance::None, Disturbance::Scaling],
    &[Disturbance::Drain],
    &[Disturbance::DeadNode],
    &[Disturbance::PowerCut],
];

pub(crate) fn run(arguments: &Arguments, dist: Option<&Path>) -> Result<ExitCode> {
    let named = |cell: &Cell| Trial::test(&cell.name, || Ok(()));
    let mut cells = cell::all();
    cells.retain(|cell| !arguments.is_filtered_out(&named(cell)));
    if arguments.list {
        return Ok(libtest_mimic::run(arguments, cells.iter().map(named).collect()).exit_code());
    }
    let cluster = Cluster::from_environment()?;
    let (mut passed, mut failed) = (0, 0);
    for disturbances in ROUNDS {
        let cells: Vec<&Cell> = cells.iter().filter(|cell| disturbances.contains(&cell.disturbance)).collect();
        let Some(last) = cells.last() else { continue };
        let started = Instant::now();
        if passed + failed > 0 {
            testbed::clear(&cluster)?;
        }
        let results = round::run(&cluster, dist, last.disturbance, &cells)?;
        let report = |(cell, result): (&&Cell, Result<(), String>)| Trial::test(&cell.name, move || Ok(result?));
        let conclusion = libtest_mimic::run(arguments, cells.iter().zip(results).map(report).collect());
        passed += conclusion.num_passed;
        failed += conclusion.num_failed;
        writeln!(io::stdout(), "the round took {} s\n", started.elapsed().as_secs())?;
    }
    writeln!(io::stdout(), "release matrix: {passed} passed, {failed} failed")?;
    Ok(if failed == 0 && passed > 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

//! Runs the benchmarks of `docs/benchmarks.md`, and writes their figures into it and into the README.
//!
//! The page is also the record of what has run, so a second call continues where the first has stopped.

mod origin;
mod table;

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use clap::Parser as _;

use crate::{figure, show};
use origin::Origin;

const PAGE: &str = "docs/benchmarks.md";
const README: &str = "README.md";

/// Each benchmark's name, and the flags that the page's figures have.
const DEFAULT: [&str; 15] = [
    "delivery --rounds 3",
    "websockets --spokes 3000 --rounds 7",
    "failover --kills 5",
    "push --pushed 10,200 --rounds 9",
    "spoke --objects 1000 --rounds 3 --idle-secs 30",
    "thin-link",
    "everyday --rounds 5",
    "checkout",
    "long-list --rounds 5",
    "incident --rounds 5",
    "repositories --rounds 9 --idle-secs 60",
    "late-check --rounds 5",
    "watch-all",
    "cover",
    "hints",
];
const LONG: [&str; 4] = [
    "recovery --scale-clusters 30000 --rounds 1",
    "scale --scale-commits 2 --scale-raft-timeouts regions",
    "metered-link",
    "retention",
];

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run these benchmarks, even if the page has them for this commit [default: those that it lacks]
    #[arg(long, value_delimiter = ',', conflicts_with = "long")]
    only: Vec<String>,
    /// Also run the benchmarks that take more than ten minutes
    #[arg(long)]
    long: bool,
}

fn name(line: &str) -> &str {
    line.split(' ').next().unwrap_or(line)
}

fn all() -> impl Iterator<Item = &'static str> + Clone {
    DEFAULT.into_iter().chain(LONG)
}

fn parse(line: &str) -> Result<crate::Args> {
    Ok(crate::Args::try_parse_from(["tests-bench", "--only"].into_iter().chain(line.split(' ')))?)
}

impl Args {
    fn select(&self, page: &str, origin: &Origin) -> Result<Vec<&'static str>> {
        if self.only.is_empty() {
            let wanted = all().filter(|line| self.long || DEFAULT.contains(line));
            return Ok(wanted.filter(|line| !table::has(page, line, origin)).collect());
        }
        let names = Vec::from_iter(all().map(name)).join(", ");
        let find = |wanted: &String| {
            all().find(|line| name(line) == wanted).with_context(|| format!("{PAGE} has no {wanted}; use {names}"))
        };
        self.only.iter().map(find).collect()
    }
}

/// Call it in the root of the repository. A benchmark that fails keeps its earlier figures, and the others still run.
pub(crate) fn run(args: &Args) -> Result<()> {
    let (page, origin, mut failed) = (read(PAGE)?, Origin::find()?, Vec::new());
    show(&[("commit, hardware", format!("{}, {}", origin.commit, origin.hardware))]);
    for line in args.select(&page, &origin)? {
        let start = Instant::now();
        let result = crate::measure(&parse(line)?);
        let figures = figure::take_recorded();
        if let Err(error) = result {
            show(&[("failed", format!("{error:#}"))]);
            failed.push(name(line));
            continue;
        }
        write(PAGE, &table::replace(&read(PAGE)?, line, &origin, start.elapsed(), &figures)?)?;
        write(README, &table::with_results(&read(README)?, &figures))?;
    }
    ensure!(failed.is_empty(), "{} failed; see the output above, and run `make bench` again", failed.join(", "));
    Ok(())
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {path}; run this in the root of the repository"))
}

/// An interrupted run leaves the file whole.
fn write(path: &str, text: &str) -> Result<()> {
    let new = Path::new(path).with_extension("new");
    fs::write(&new, text).and_then(|()| fs::rename(&new, path)).with_context(|| format!("cannot write {path}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::time::Duration;

    use super::*;

    fn read_from_root(path: &str) -> String {
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
    }

    #[test]
    fn a_second_run_skips_what_this_commit_has_measured_on_this_hardware() {
        let origin = |commit: &str, hardware: &str| Origin { commit: commit.into(), hardware: hardware.into() };
        let (here, mut page) = (origin("abc", "two cores"), read_from_root(PAGE));
        let select = |long, page: &str, origin| Args { only: Vec::new(), long }.select(page, origin).unwrap();
        for (done, line) in DEFAULT.into_iter().enumerate() {
            assert_eq!(select(false, &page, &here), DEFAULT[done..]);
            page = table::replace(&page, line, &here, Duration::ZERO, &[]).unwrap();
        }
        assert_eq!(select(true, &page, &here), LONG);
        let others = [origin("def", "two cores"), origin("abc", "four cores")];
        others.iter().for_each(|other| assert_eq!(select(false, &page, other), DEFAULT));
        let only = |name: &str| Args { only: vec![name.into()], long: false }.select(&page, &here).ok();
        assert_eq!([only("cover"), only("covers")], [Some(vec!["cover"]), None]);
    }

    #[test]
    fn every_benchmark_has_valid_flags_and_a_place_on_the_page() {
        let (page, origin) = (read_from_root(PAGE), Origin { commit: String::new(), hardware: String::new() });
        for line in all() {
            parse(line).unwrap();
            table::replace(&page, line, &origin, Duration::ZERO, &[]).unwrap();
        }
    }
}

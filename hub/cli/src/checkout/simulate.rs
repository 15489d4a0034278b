//! `drover simulate PATH`: how a change would cross the fleet, played through with the hub's own planner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result};
use hub_core::desired::ClusterFacts;
use hub_core::planner::facts::Shelf;
use hub_core::simulate::{Change, Outcome, Play, Site, simulate};
use hub_core::state::command::Pair;
use hub_render::worktree::Offline;
use proto_model::Digest;
use proto_model::time::span;
use serde::Deserialize;

use crate::checkout::{Renders, Seen, hint};
use crate::error::Error;
use crate::fleet::status::defect_line;
use crate::output::rollout::{Event, Simulation};
use crate::output::table::{Cell, Table};
use crate::output::{self, Output, time};

/// Defects that are named; the rest are counted.
const DEFECTS_NAMED: usize = 20;

/// Arguments of `drover simulate`.
#[derive(clap::Args)]
pub struct Arguments {
    /// The folder that the source reads
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Only this bundle; repeat for more
    #[arg(long = "bundle", value_name = "NAME")]
    bundles: Vec<String>,
    /// What `drover get clusters -o json` wrote: these clusters alone, declared or not, dark where they are not connected
    #[arg(long, value_name = "FILE")]
    fleet: Option<PathBuf>,
    /// A cluster that does not get well on anything new; repeat for more
    #[arg(long = "fail", value_name = "CLUSTER")]
    failing: Vec<String>,
    /// So many of the clusters are dark
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=100))]
    offline: u64,
    /// Another seed lets others be dark, and clusters get well in another order
    #[arg(long, default_value_t = 0)]
    seed: u64,
    #[command(flatten)]
    seen: Seen,
    #[command(flatten)]
    renders: Renders,
    #[command(flatten)]
    output: Output,
}

/// Plays it through; exit code 1 if it does not come to its end, or the folder has defects.
///
/// # Errors
/// The folder cannot be read, or a name is none.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let live = arguments.fleet.as_deref().map(read_fleet).transpose()?;
    let joined = live.iter().flatten().map(|(name, one)| (name.clone(), one.labels.clone()));
    let role = arguments.seen.role()?.with_joined(joined.collect());
    let offline = Offline::load(&arguments.path, &role, &arguments.renders.renderer())?;
    hint(&role, &offline);
    let play = play(arguments, live.as_ref(), &offline)?;
    let outcome = simulate(play).context("the hub would not take this")?;
    let document = document(&outcome);
    arguments.output.show(&document, |look| table(&document).text(look))?;
    output::tell(&summary(&outcome));
    let is_sound = tell_defects(&offline);
    Ok(if outcome.stopped.is_none() && is_sound { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Names what would keep the hub from some of it; whether there is nothing. `drover lint` does not know the clusters of
/// `--fleet`, and may find nothing.
fn tell_defects(offline: &Offline) -> bool {
    let wrong: Vec<_> = offline.lint().into_iter().filter(|defect| !defect.note).collect();
    for one in wrong.iter().take(DEFECTS_NAMED) {
        let line = (one.line != 0).then_some(one.line);
        output::tell(&defect_line(&one.file, line, &format!("defect: {}", one.message)));
    }
    if !wrong.is_empty() {
        let more = wrong.len().saturating_sub(DEFECTS_NAMED);
        let more = if more > 0 { format!(", {more} of them not named here") } else { String::new() };
        let them = output::count(wrong.len() as u64, "defect");
        output::tell(&format!("{them} would keep the hub from some of it{more}"));
    }
    wrong.is_empty()
}

fn play(arguments: &Arguments, live: Option<&BTreeMap<String, Cluster>>, offline: &Offline) -> Result<Play> {
    let declared = &offline.catalog().clusters;
    let chance = |name: &str| {
        let digest = Digest::of_parts([&arguments.seed.to_be_bytes()[..], name.as_bytes()]);
        u64::from(u16::from_be_bytes([digest.0[0], digest.0[1]])) % 100
    };
    let site = |one: &ClusterFacts| {
        let name = &one.name;
        let is_lost = live.and_then(|live| live.get(name)).is_some_and(|one| !one.connected);
        let maintenance = declared.get(name).map(|item| item.spec.maintenance.clone()).unwrap_or_default();
        let is_dark = is_lost || chance(name) < arguments.offline;
        Site { labels: one.labels.clone(), maintenance, is_dark, fails: arguments.failing.contains(name) }
    };
    let there = offline.clusters().iter().filter(|one| live.is_none_or(|live| live.contains_key(&one.name)));
    let clusters: BTreeMap<String, Site> = there.map(|one| (one.name.clone(), site(one))).collect();
    if let Some(name) = arguments.failing.iter().find(|name| !clusters.contains_key(*name)) {
        return Err(Error::NotFound(format!("there is no cluster {name:?} here")).into());
    }
    if clusters.is_empty() {
        let message = "there is no cluster here that a change could reach: declare some, or give --fleet what `drover get \
                       clusters -o json` writes";
        return Err(Error::NotFound(message.into()).into());
    }
    let mut facts = Shelf::default();
    let mut bundles = BTreeMap::new();
    let wanted: BTreeSet<String> = arguments.bundles.iter().map(|name| crate::programs::full_bundle(name)).collect();
    if let Some(name) = wanted.iter().find(|name| !offline.goals().bundles.contains_key(*name)) {
        return Err(Error::NotFound(format!("there is no bundle {name:?} here that could be rolled out")).into());
    }
    let is_wanted = |name: &String| wanted.is_empty() || wanted.contains(name);
    for (full, goal) in offline.goals().bundles.iter().filter(|(name, _)| is_wanted(name)) {
        let mut change = Change { policy: Arc::clone(&goal.policy), goal: Vec::new() };
        for (content, numbers) in &goal.pairs {
            let rendered =
                offline.rendered(full, &content.variant).with_context(|| format!("{full} is not rendered"))?;
            let pair = Pair { variant: content.variant, variables: content.variables.digest() };
            facts.add_variant(pair.variant, rendered.meta.clone());
            facts.add_variables(pair.variables, Arc::new(content.variables.clone()));
            let there = offline.clusters().iter().filter(|one| numbers.contains(one.number));
            change.goal.push((pair, there.map(|one| one.name.clone()).collect()));
        }
        bundles.insert(full.clone(), change);
    }
    Ok(Play { clusters, bundles, facts, seed: arguments.seed, start_unix_millis: time::now_unix_millis() })
}

/// What is read of `drover get clusters -o json`.
#[derive(Deserialize)]
struct Clusters {
    clusters: Vec<Cluster>,
}

#[derive(Deserialize)]
struct Cluster {
    cluster: String,
    connected: bool,
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

/// The clusters of a fleet.
fn read_fleet(path: &Path) -> Result<BTreeMap<String, Cluster>> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let read: Clusters = serde_json::from_slice(&text)
        .with_context(|| format!("{} is not what `drover get clusters -o json` writes", path.display()))?;
    Ok(read.clusters.into_iter().map(|one| (one.cluster.clone(), one)).collect())
}

fn document(outcome: &Outcome) -> Simulation {
    let event = |event: &hub_core::simulate::Event| Event {
        at_secs: event.at_millis / 1_000,
        bundle: event.bundle.clone(),
        message: event.message.clone(),
    };
    Simulation {
        events: outcome.events.iter().map(event).collect(),
        ended_secs: outcome.ended_millis / 1_000,
        stopped: outcome.stopped.clone(),
        wanted: outcome.wanted,
        reached: outcome.reached,
    }
}

/// What happens, a line each.
#[must_use]
pub fn table(simulation: &Simulation) -> Table {
    let mut table = Table::new(&["AFTER", "BUNDLE", "WHAT"]);
    for event in &simulation.events {
        table.push(vec![Cell::from(span(event.at_secs)), Cell::from(&event.bundle), Cell::from(&event.message)]);
    }
    table
}

fn summary(outcome: &Outcome) -> String {
    let after = span(outcome.ended_millis / 1_000);
    let reached = format!("{} of {} clusters have what they should", outcome.reached, outcome.wanted);
    match &outcome.stopped {
        None => format!("done after {after}; {reached}"),
        Some(why) => format!("it does not come to its end by itself: {why}\n{reached} after {after}"),
    }
}

//! `drover simulate`: runs the hub's release rules in virtual time to show how a change would roll out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result};
use hub_desired::desired::{BundleGoals, ClusterFacts};
use hub_desired::source::catalog::full_name;
use hub_desired::source::catalog::spec::DependsOn;
use hub_render::worktree::Worktree;
use hub_views::simulate::{Change, Outcome, Scenario, SimulatedCluster, simulate};
use proto_model::Digest;
use proto_model::time::format_duration;
use serde::Deserialize;

use crate::checkout::{RenderOptions, SourceOptions, describe_role};
use crate::error::Error;
use crate::output::rollout::{Event, Simulation};
use crate::output::table::{Cell, Table};
use crate::output::{self, Output, defect_line, time};

/// Further defects are only counted.
const DEFECTS_SHOWN: usize = 20;

#[derive(clap::Args)]
pub struct Arguments {
    /// Directory with the declarations; the one that the hub's source points to
    #[arg(default_value = ".")]
    path: PathBuf,
    /// Simulate only this bundle (repeatable)
    #[arg(long = "bundle", value_name = "NAME")]
    bundles: Vec<String>,
    /// Simulate exactly the clusters in this output of `drover get clusters -o json`; disconnected ones are offline
    #[arg(long, value_name = "FILE")]
    fleet: Option<PathBuf>,
    /// Make the new release fail on this cluster (repeatable)
    #[arg(long = "fail", value_name = "CLUSTER")]
    failing: Vec<String>,
    /// Percentage of clusters that are offline
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=100))]
    offline: u64,
    /// Random seed that decides which clusters are offline and the order in which clusters become healthy
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Start at this date or time, such as 2026-11-27T09:00:00Z, to test windows and freezes [default: now]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| proto_model::time::parse_time_at(text, time::now_unix_millis()))]
    at: Option<u64>,
    #[command(flatten)]
    source_options: SourceOptions,
    #[command(flatten)]
    render_options: RenderOptions,
    #[command(flatten)]
    output: Output,
}

/// Runs the simulation. Exits 1 if a rollout does not finish or the working tree has defects.
pub fn run(arguments: &Arguments) -> Result<ExitCode> {
    let live = arguments.fleet.as_deref().map(read_fleet).transpose()?;
    let joined = live.iter().flatten().map(|(name, cluster)| (name.clone(), cluster.labels.clone()));
    let role = arguments.source_options.role()?.with_joined(joined.collect());
    let offline = Worktree::load(&arguments.path, &role, &arguments.render_options.renderer())?;
    describe_role(&role, &offline);
    let play = play(arguments, live.as_ref(), &offline)?;
    let outcome = simulate(play).context("the hub would reject this change")?;
    let document = document(&outcome);
    arguments.output.show(&document, |display| table(&document).text(display))?;
    output::write_stderr(&summary(&outcome));
    let is_clean = report_defects(&offline);
    Ok(if outcome.stopped.is_none() && is_clean { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the defects and returns true if there are none. They are listed here because `drover lint` does not know the
/// clusters from `--fleet` and may miss them.
fn report_defects(offline: &Worktree) -> bool {
    let defects: Vec<_> = offline.lint().into_iter().filter(|defect| !defect.note).collect();
    for defect in defects.iter().take(DEFECTS_SHOWN) {
        let line = (defect.line != 0).then_some(defect.line);
        output::write_stderr(&defect_line(&defect.file, line, &format!("defect: {}", defect.message)));
    }
    if !defects.is_empty() {
        let more = defects.len().saturating_sub(DEFECTS_SHOWN);
        let more = if more > 0 { format!(" ({more} not shown)") } else { String::new() };
        let total = output::count(defects.len() as u64, "defect");
        output::write_stderr(&format!("{total} would block part of this change{more}"));
    }
    defects.is_empty()
}

fn play(arguments: &Arguments, live: Option<&BTreeMap<String, Cluster>>, offline: &Worktree) -> Result<Scenario> {
    let declared = &offline.catalog().clusters;
    let percentile = |name: &str| {
        let digest = Digest::of_parts([&arguments.seed.to_be_bytes()[..], name.as_bytes()]);
        u64::from(u16::from_be_bytes([digest.0[0], digest.0[1]])) % 100
    };
    let site = |cluster: &ClusterFacts| {
        let name = &cluster.name;
        let is_disconnected = live.and_then(|live| live.get(name)).is_some_and(|cluster| !cluster.connected);
        let maintenance = declared.get(name).map(|item| item.spec.maintenance.clone()).unwrap_or_default();
        let is_dark = is_disconnected || percentile(name) < arguments.offline;
        SimulatedCluster {
            labels: cluster.labels.clone(),
            maintenance,
            is_offline: is_dark,
            fails: arguments.failing.contains(name),
        }
    };
    let included = offline.clusters().iter().filter(|cluster| live.is_none_or(|live| live.contains_key(&cluster.name)));
    let clusters: BTreeMap<String, SimulatedCluster> =
        included.map(|cluster| (cluster.name.clone(), site(cluster))).collect();
    if let Some(name) = arguments.failing.iter().find(|name| !clusters.contains_key(*name)) {
        return Err(Error::NotFound(format!("--fail: cluster {name:?} is not in the simulated fleet")).into());
    }
    if clusters.is_empty() {
        let message =
            "no clusters to simulate; declare some, or pass the output of `drover get clusters -o json` with --fleet";
        return Err(Error::NotFound(message.into()).into());
    }
    let mut bundles = BTreeMap::new();
    let wanted: BTreeSet<String> = arguments.bundles.iter().map(|name| crate::fleet::qualify_bundle(name)).collect();
    if let Some(name) = wanted.iter().find(|name| !offline.goals().bundles.contains_key(*name)) {
        return Err(Error::NotFound(format!("--bundle: bundle {name:?} does not exist or cannot be rolled out")).into());
    }
    let is_wanted = |name: &String| wanted.is_empty() || wanted.contains(name);
    for (full, goal) in offline.goals().bundles.iter().filter(|(name, _)| is_wanted(name)) {
        bundles.insert(full.clone(), change(offline, full, goal)?);
    }
    let freezes = offline.root_catalog().freezes.values().cloned().collect();
    let start_unix_millis = arguments.at.unwrap_or_else(time::now_unix_millis);
    Ok(Scenario { clusters, bundles, seed: arguments.seed, freezes, start_unix_millis })
}

fn change(offline: &Worktree, full: &str, goal: &BundleGoals) -> Result<Change> {
    let item = offline.catalog().bundles.get(full).with_context(|| format!("bundle {full} is not declared"))?;
    let qualify = |other: &String| full_name(&item.source, other);
    let mut targets = Vec::new();
    for (content, numbers) in &goal.pairs {
        let rendered =
            offline.rendered(full, &content.variant).with_context(|| format!("bundle {full} was not rendered"))?;
        let included = numbers.iter().filter_map(|number| offline.clusters().get(number as usize));
        targets.push((rendered.meta.depends_on.clone(), included.map(|cluster| cluster.name.clone()).collect()));
    }
    let dependencies = item.spec.depends_on.iter();
    Ok(Change {
        policy_name: offline.catalog().policy_name(&item.spec).to_owned(),
        policy: Arc::clone(&goal.policy),
        targets,
        application: item.spec.application.clone(),
        promoted_from: item.spec.promoted_from.as_ref().map(qualify),
        depends_on: dependencies.map(|own| DependsOn { bundle: qualify(&own.bundle), ..own.clone() }).collect(),
    })
}

/// The fields of `drover get clusters -o json` that the simulation uses.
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

fn read_fleet(path: &Path) -> Result<BTreeMap<String, Cluster>> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let parsed: Clusters = serde_json::from_slice(&text)
        .with_context(|| format!("{} is not the output of `drover get clusters -o json`", path.display()))?;
    Ok(parsed.clusters.into_iter().map(|cluster| (cluster.cluster.clone(), cluster)).collect())
}

fn document(outcome: &Outcome) -> Simulation {
    let event = |event: &hub_views::simulate::Event| Event {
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

#[must_use]
pub fn table(simulation: &Simulation) -> Table {
    let mut table = Table::new(&["AFTER", "BUNDLE", "EVENT"]);
    for event in &simulation.events {
        table.push(vec![
            Cell::from(format_duration(event.at_secs)),
            Cell::from(&event.bundle),
            Cell::from(&event.message),
        ]);
    }
    table
}

fn summary(outcome: &Outcome) -> String {
    let after = format_duration(outcome.ended_millis / 1_000);
    let reached = format!("{} of {} clusters updated", outcome.reached, outcome.wanted);
    match &outcome.stopped {
        None => format!("finished after {after}; {reached}"),
        Some(reason) => format!("the rollout would not finish: {reason}\n{reached} after {after}"),
    }
}

//! Benchmarks a commit that changes one bundle, in a repository with one bundle and in one with many.

use anyhow::Result;

use crate::show;
use crate::standalone_hub::{CommitTiming, StandaloneHub};
use crate::stats::Times;

/// Keeps a file of declarations below its size limit.
const CLUSTERS_PER_FILE: usize = 1_000;

// Not a doc comment, because clap would show it as the program's description.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct FleetSize {
    /// Number of declared clusters in `restart` and `commits`
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..))]
    fleet_clusters: u16,
    /// Number of bundles on each cluster in `restart` and `commits`
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(1..))]
    fleet_bundles: u16,
    /// Number of objects per bundle [default: 100 in `restart`, 4 in `commits`]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    fleet_objects: Option<u16>,
    /// Measure only the commits to every bundle in `restart`
    #[arg(long)]
    pub(crate) no_restarts: bool,
}

impl FleetSize {
    pub(crate) fn clusters(self) -> usize {
        self.fleet_clusters.into()
    }

    pub(crate) fn bundles(self) -> usize {
        self.fleet_bundles.into()
    }

    pub(crate) fn objects_or(self, default: u16) -> usize {
        self.fleet_objects.unwrap_or(default).into()
    }
}

#[derive(Default)]
struct Cost {
    until_idle: Times,
    cpu: Times,
}

impl Cost {
    fn push(&mut self, timing: CommitTiming) {
        self.until_idle.push(timing.until_idle);
        self.cpu.push(timing.cpu);
    }
}

pub(crate) fn run(size: FleetSize, rounds: usize) -> Result<()> {
    let (small, _) = StandaloneHub::start(&files(size, 1), &[])?;
    let (large, first) = StandaloneHub::start(&files(size, size.bundles()), &[])?;
    let (mut one, mut many) = (Cost::default(), Cost::default());
    // Alternate, so that both hubs see the same machine load. The first round is a warm-up.
    for round in 0..=rounds {
        let change = [object(0, 0, &format!("round-{round}"))];
        let (small_timing, large_timing) = (small.commit(&change)?, large.commit(&change)?);
        if round > 0 {
            one.push(small_timing);
            many.push(large_timing);
        }
    }
    let ratio = |many: &Times, one: &Times| format!("{:.2}", many.median() / one.median());
    show(&[
        ("declared clusters, bundles per cluster", format!("{}, 1 and {}", size.clusters(), size.bundles())),
        ("seen -> log idle, 1 bundle", one.until_idle.to_string()),
        ("seen -> log idle, all bundles", many.until_idle.to_string()),
        ("  ratio of the medians", ratio(&many.until_idle, &one.until_idle)),
        ("hub's CPU for one commit, 1 bundle", one.cpu.to_string()),
        ("hub's CPU for one commit, all bundles", many.cpu.to_string()),
        ("  ratio of the medians", ratio(&many.cpu, &one.cpu)),
        ("first publish of all bundles for all clusters", format!("{:.1} s", first.until_idle.as_secs_f64())),
        ("  hub's CPU for it", format!("{:.1} s", first.cpu.as_secs_f64())),
        ("hub's memory, 1 bundle and all", format!("{} and {}", mib(&small)?, mib(&large)?)),
    ]);
    Ok(())
}

fn mib(hub: &StandaloneHub) -> Result<String> {
    Ok(format!("{:.0} MiB", hub.rss_bytes()? as f64 / 1024.0 / 1024.0))
}

/// Declares `count` clusters, each with its own `site` variable.
pub(crate) fn clusters(count: usize) -> Vec<(String, String)> {
    let declaration = |cluster| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: cluster-{cluster:04}}}\n\
             spec: {{variables: {{site: s{cluster}}}}}\n"
        )
    };
    let file = |first: usize| {
        let numbers = first..count.min(first + CLUSTERS_PER_FILE);
        (format!("clusters-{first}.drover.yaml"), numbers.map(declaration).collect::<String>())
    };
    (0..count).step_by(CLUSTERS_PER_FILE).map(file).collect()
}

/// Declares a bundle for all clusters that uses the `site` variable.
pub(crate) fn bundle(number: usize) -> (String, String) {
    let declaration = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{number:04}}}\n\
         spec: {{namespace: shop, variables: {{site: {{}}}}, targets: [{{name: all, selector: {{}}}}]}}\n"
    );
    (format!("bundle-{number:04}/drover.yaml"), declaration)
}

fn files(size: FleetSize, bundles: usize) -> Vec<(String, String)> {
    let mut files = clusters(size.clusters());
    for one in 0..bundles {
        files.push(bundle(one));
        files.extend((0..size.objects_or(4)).map(|number| object(one, number, "first")));
    }
    files
}

/// A ConfigMap whose content differs per cluster.
fn object(bundle: usize, number: usize, value: &str) -> (String, String) {
    let text = format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{bundle}-{number}}}\n\
         data: {{site: \"${{site}}\", value: \"{value}\"}}\n"
    );
    (format!("bundle-{bundle:04}/object-{number}.yaml"), text)
}

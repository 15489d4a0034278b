//! Benchmarks a commit that changes one bundle, in a repository with one bundle and in one with many.

use anyhow::Result;

use crate::show;
use crate::standalone_hub::{CommitTiming, StandaloneHub};
use crate::stats::Times;

/// Declared clusters; each runs every bundle.
const CLUSTERS: usize = 1_000;
/// The number of bundles in the large repository, and of ConfigMaps per bundle.
const BUNDLES: usize = 1_000;
const OBJECTS: usize = 4;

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

pub(crate) fn run(rounds: usize) -> Result<()> {
    let (small, _) = StandaloneHub::start(&files(1), &[])?;
    let (large, first) = StandaloneHub::start(&files(BUNDLES), &[])?;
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
        ("declared clusters, bundles per cluster", format!("{CLUSTERS}, 1 and {BUNDLES}")),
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
pub(crate) fn clusters(count: usize) -> (String, String) {
    let declaration = |cluster| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: cluster-{cluster:04}}}\n\
             spec: {{variables: {{site: s{cluster}}}}}\n"
        )
    };
    ("clusters.drover.yaml".to_owned(), (0..count).map(declaration).collect())
}

fn files(bundles: usize) -> Vec<(String, String)> {
    let mut files = vec![clusters(CLUSTERS)];
    for bundle in 0..bundles {
        let declaration = format!(
            "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{bundle:04}}}\n\
             spec: {{namespace: shop, variables: {{site: {{}}}}, targets: [{{name: all, selector: {{}}}}]}}\n"
        );
        files.push((format!("bundle-{bundle:04}/drover.yaml"), declaration));
        files.extend((0..OBJECTS).map(|number| object(bundle, number, "first")));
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

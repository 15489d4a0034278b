//! Checks that the examples have no defects, and that each of their bundles targets a cluster.

use std::path::Path;

use anyhow::{Result, ensure};
use hub_render::Renderer;
use hub_render::worktree::{SourceRole, Worktree};

#[test]
fn retail_example_has_no_defects() -> Result<()> {
    check_example("retail", 5)
}

#[test]
fn edge_waves_example_has_no_defects() -> Result<()> {
    check_example("edge-waves", 1)
}

#[test]
fn hybrid_site_example_has_no_defects() -> Result<()> {
    check_example("hybrid-site", 2)
}

#[test]
fn smoke_test_example_has_no_defects() -> Result<()> {
    check_example("smoke-test", 1)
}

/// Checks an example that must have at least `bundles` bundles.
fn check_example(example: &str, bundles: usize) -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples").join(example);
    let tree = Worktree::load(&folder, &SourceRole::default(), &Renderer::default())?;
    let found = tree.lint();
    let defects: Vec<String> = found.iter().filter(|found| !found.note).map(ToString::to_string).collect();
    ensure!(defects.is_empty(), "{}", defects.join("\n"));
    ensure!(tree.goals().bundles.len() >= bundles, "expected at least {bundles} bundles");
    for (name, goal) in &tree.goals().bundles {
        ensure!(!goal.pairs.is_empty(), "{name} reaches no cluster");
        for cluster in tree.clusters() {
            if goal.pairs.iter().any(|(_, numbers)| numbers.contains(cluster.number)) {
                ensure!(!tree.render(name, &cluster.name)?.is_empty(), "{name} is empty");
            }
        }
    }
    Ok(())
}

//! Checks that an example has no defects, and that each of its bundles targets a cluster.

use std::path::Path;

use anyhow::{Result, ensure};
use hub_render::Renderer;
use hub_render::worktree::{SourceRole, Worktree};

/// Checks an example that must have at least `bundles` bundles.
pub fn check_example(example: &str, bundles: usize, renderer: &Renderer) -> Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples").join(example);
    let tree = Worktree::load(&folder, &SourceRole::default(), renderer)?;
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

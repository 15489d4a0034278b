//! Notes on image markers that cannot be used, and on image policies without a marker.

use std::path::Path;

use hub_desired::image_updates::{check, is_candidate};
use hub_desired::source::catalog::{Catalog, Defect};
use hub_desired::source::tree::Snapshot;

use super::tree::{self, TreeError};
use crate::limits;

/// They are notes because the hub deploys such a commit, and a team may leave some markers to Flux while it migrates.
pub(super) fn notes(root: &Path, catalog: &Catalog, mut snapshot: Snapshot) -> Result<Vec<Defect>, TreeError> {
    // So far, only the declarations and the files of bundles have been read.
    let (deployed, _) = check(&snapshot, catalog);
    let unread = snapshot.files.keys().filter(|path| is_candidate(path) && !snapshot.requested.contains(*path));
    let unread = unread.cloned().collect();
    tree::read(root, &mut snapshot, unread)?;
    let (marked, problems) = check(&snapshot, catalog);
    let unused = catalog.image_policies.values().filter(|policy| !deployed.contains(&policy.name)).map(|policy| {
        let name = &policy.name;
        let message = if marked.contains(name) {
            format!("ImagePolicy {name} has markers only in files that no bundle reads; mark the line that is deployed")
        } else {
            let line = if policy.spec.chart.is_some() { "the chart's `version` line" } else { "an image's line" };
            format!("ImagePolicy {name} updates nothing; end {line} with # {{\"$imagepolicy\": \"{name}\"}}")
        };
        Defect::new(&policy.file, policy.line, message)
    });
    let problems = problems.into_iter().map(|problem| Defect::new(&problem.path, problem.line, problem.message));
    Ok(unused.chain(problems).take(limits::DEFECTS_MAX).map(Defect::as_note).collect())
}

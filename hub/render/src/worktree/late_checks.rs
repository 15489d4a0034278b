//! Checks each set of late values in a working tree, as the hub does before a cluster's turn.

use hub_desired::desired::{Purpose, RenderInput};
use proto_model::Digest;

use crate::error::{RenderError, ok_if_empty, truncate_defects};
use crate::parallel::parallel_map;
use crate::rendered::Rendered;
use crate::renderer::LateScope;

/// Fails with the defects of the sets that differ from `shared`, the rendering of `input`.
pub(super) fn run(
    scope: &LateScope,
    input: &RenderInput,
    shared: &Rendered,
    render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync,
) -> Result<(), RenderError> {
    let mut defects = failures(scope, input, shared, render).into_iter().flat_map(|(_, error)| error.defects).collect();
    truncate_defects(&mut defects);
    Ok(ok_if_empty(defects)?)
}

/// The digest and the error of each check that fails.
pub(super) fn failures(
    scope: &LateScope,
    input: &RenderInput,
    shared: &Rendered,
    render: impl Fn(&RenderInput) -> Result<Rendered, RenderError> + Sync,
) -> Vec<(Digest, RenderError)> {
    let Some(late) = &input.late else { return Vec::new() };
    let clusters = match scope {
        LateScope::Cluster(name) => Vec::from_iter(late.clusters.contains_key(name).then_some(name.as_str())),
        LateScope::All => late.representatives(),
    };
    let variant = shared.variant.digest();
    let check = |index: usize| {
        let check = input.for_cluster(Purpose::LateCheck, clusters[index], variant);
        render(&check).err().map(|error| (check.digest, error))
    };
    let mut errors = parallel_map(clusters.len(), check);
    errors.sort_by_key(|(index, _)| *index);
    errors.into_iter().filter_map(|(_, error)| error).collect()
}

//! Tells a rendering that this machine could not finish, as after a time-out, from a defect in the files.
//!
//! A worktree reports both as `RenderFailed`, so its failed bundles are rendered again for the typed error.

use std::collections::VecDeque;

use hub_desired::desired::{
    Inputs, RecipeOptions, RenderPlan, Renderings, SharedDeclarations, kube_version, source_recipes,
};
use hub_desired::source::catalog::{Defect, DefectReason};
use hub_desired::source::tree::Snapshot;
use hub_render::Renderer;
use hub_render::worktree::Worktree;

pub(super) fn failure(worktree: &Worktree, snapshot: &Snapshot, renderer: &Renderer) -> Option<Defect> {
    let mut failed = worktree.lint();
    failed.retain(|defect| !defect.note && defect.reason == Some(DefectReason::RenderFailed));
    failed.first()?;
    let catalog = worktree.catalog();
    let options = RecipeOptions { kube_version: &renderer.kube_version, is_local: true, decryption_key: None };
    let inputs = Inputs {
        catalog,
        common: &SharedDeclarations::of([catalog]).with_examples(),
        source_recipes: &source_recipes(catalog, snapshot, options),
        clusters: worktree.clusters(),
        renderings: &Renderings::default(),
        tools: &renderer.tools(),
    };
    for bundle in catalog.bundles.keys() {
        let Some(defect) = failed.iter().find(|defect| defect.bundle.as_ref() == Some(bundle)) else { continue };
        let mut plan = RenderPlan::of(inputs, |input| input.bundle == *bundle);
        let (mut pending, mut is_lasting) = (VecDeque::from(plan.inputs()), false);
        while let Some(input) = pending.pop_front() {
            match renderer.render(&input, |path| snapshot.read(path).cloned(), &|| true) {
                Err(error) if error.is_transient => return error.defects.into_iter().next(),
                Err(_) => is_lasting = true,
                Ok(rendered) if rendered.variant == kube_version::variant() => {
                    pending.extend(plan.split_by_version(inputs.clusters, |probe| *probe == input.digest));
                }
                // The checks of late values are further renderings, which can have failed.
                Ok(_) => is_lasting |= input.late.is_some(),
            }
        }
        if !is_lasting {
            return Some(defect.clone());
        }
    }
    None
}

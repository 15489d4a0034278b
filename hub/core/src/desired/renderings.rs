//! Holds the results of the renderer, and finds the result for each cluster of a bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use roaring::RoaringBitmap;

use super::combination::{Clusters, Combination};
use super::failures::Failures;
use super::input::{RefusedValues, RenderInput};
use super::meta::VariantMeta;
use crate::limits;
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect, DefectReason};

/// A successful rendering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rendering {
    pub variant: Digest,
    pub meta: Arc<VariantMeta>,
}

/// An error in a rendering's input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RenderFailure {
    pub defects: Vec<Defect>,
    pub refused: Option<RefusedValues>,
}

/// Render results, by the digest of their input.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Renderings {
    pub done: BTreeMap<Digest, Rendering>,
    pub failed: BTreeSet<Digest>,
    /// The goals report these, because only they know whether other clusters render. The caller reports the rest of
    /// `failed`, such as a timeout.
    pub causes: BTreeMap<Digest, Arc<RenderFailure>>,
    /// For `lint` and `plan`: goals keep the placeholders of generated values.
    pub is_preview: bool,
}

impl Renderings {
    /// The variant of an input whose chart generates values, and which therefore needs one more rendering for each cluster.
    #[must_use]
    pub fn template(&self, input: &RenderInput) -> Option<Digest> {
        self.done.get(&input.digest).filter(|done| !self.is_preview && done.meta.is_template()).map(|done| done.variant)
    }
}

/// The clusters for which a template has not been filled yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Unrendered {
    /// The input of the template.
    pub input: RenderInput,
    pub template: Digest,
    /// The number of each cluster, and the digest of its input.
    pub clusters: Vec<(u32, Digest)>,
}

/// The renderings of one bundle, each with its clusters.
#[derive(Default)]
pub(super) struct BundleRenderings<'a> {
    pub(super) complete: Vec<(&'a Rendering, RoaringBitmap)>,
    pub(super) templates: Vec<(&'a Rendering, RoaringBitmap)>,
    pub(super) unrendered: Vec<Unrendered>,
    /// Shared inputs without a result.
    pub(super) missing: Vec<RenderInput>,
    /// Whether a rendering failed in a way that belongs to no cluster.
    pub(super) has_failed: bool,
    pub(super) failures: Failures,
}

/// Looks up the renderings of one bundle.
pub(super) struct Lookup<'a> {
    pub(super) item: &'a Declared<BundleSpec>,
    pub(super) clusters: Clusters<'a>,
    pub(super) renderings: &'a Renderings,
}

impl<'a> Lookup<'a> {
    pub(super) fn find(&self, combinations: Vec<Combination>, failures: Failures) -> BundleRenderings<'a> {
        let mut found = BundleRenderings { failures, ..BundleRenderings::default() };
        for combination in combinations {
            let Some(Combination { input, clusters }) = self.without_refused(combination, &mut found) else { continue };
            match self.renderings.done.get(&input.digest) {
                None if self.renderings.failed.contains(&input.digest) => self.fail(&input, &clusters, &mut found),
                None => found.missing.push(input),
                Some(shared) if self.renderings.template(&input).is_none() => found.complete.push((shared, clusters)),
                Some(template) => self.add_instances(Combination { input, clusters }, template, &mut found),
            }
        }
        found
    }

    /// Withholds the clusters whose late values the renderer refused. The others get a new input, which is checked anew.
    fn without_refused(&self, mut rest: Combination, found: &mut BundleRenderings<'a>) -> Option<Combination> {
        for _ in 0..=limits::LATE_REFUSALS_MAX {
            let Some(cause) = self.renderings.causes.get(&rest.input.digest) else { return Some(rest) };
            let Some(refused) = &cause.refused else { return Some(rest) };
            let names = rest.input.drop_late_values(refused);
            let members = rest.clusters.iter().filter_map(|number| self.clusters.by_number.get(&number));
            let members = members.filter(|cluster| names.contains(&cluster.name));
            let members: RoaringBitmap = members.map(|cluster| cluster.number).collect();
            let reason = reason(cause).replace(&format!("cluster {}", refused.cluster), "this cluster");
            found.failures.withhold(&members, reason);
            found.failures.defects.extend(cause.defects.iter().cloned());
            rest.clusters -= members;
            if rest.clusters.is_empty() {
                return None;
            }
        }
        found.has_failed = true;
        None
    }

    fn add_instances(&self, combination: Combination, template: &'a Rendering, found: &mut BundleRenderings<'a>) {
        let Combination { input, clusters } = combination;
        let mut waiting = Vec::new();
        for cluster in clusters.iter().filter_map(|number| self.clusters.by_number.get(&number)) {
            let digest = input.digest_for(&cluster.name);
            match self.renderings.done.get(&digest) {
                Some(own) => found.complete.push((own, [cluster.number].into())),
                None if self.renderings.failed.contains(&digest) => {
                    self.fail(&input.for_cluster(&cluster.name, template.variant), &[cluster.number].into(), found);
                }
                None => waiting.push((cluster.number, digest)),
            }
        }
        if !waiting.is_empty() {
            found.unrendered.push(Unrendered { input, template: template.variant, clusters: waiting });
        }
        found.templates.push((template, clusters));
    }

    fn fail(&self, input: &RenderInput, clusters: &RoaringBitmap, found: &mut BundleRenderings<'a>) {
        let cause = self.renderings.causes.get(&input.digest);
        // A spoke's value may also make the program run out of time, which has no cause here.
        if input.depends_on_spoke() && input.instance.is_none() && !self.renderings.is_preview {
            let reason = reported_reason(input);
            let defect = self.item.defect("spec.render", &reason).with_reason(DefectReason::RenderFailed);
            found.failures.defects.push(defect);
            found.failures.defects.extend(cause.iter().flat_map(|cause| &cause.defects).cloned().map(Defect::as_note));
            found.failures.withhold(clusters, reason);
        } else if let Some(cause) = cause {
            found.failures.defects.extend(cause.defects.iter().cloned());
            found.failures.withhold(clusters, reason(cause));
        } else {
            found.has_failed = true;
        }
    }
}

fn reason(cause: &RenderFailure) -> String {
    let first = cause.defects.first().map(|defect| format!(": {}: {}", defect.file, defect.message));
    format!("rendering fails{}; correct the cluster's values or the bundle in Git", first.unwrap_or_default())
}

/// The reason for an input that has values or facts from the cluster.
fn reported_reason(input: &RenderInput) -> String {
    let values = input.supplied.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let facts = input.baseline.as_ref().map(|_| "facts".to_owned());
    let parts = [facts, (!values.is_empty()).then(|| format!("value of {values}"))];
    format!(
        "rendering fails with the cluster's {}; the notes in `drover get sources -o json` have the cause",
        Vec::from_iter(parts.into_iter().flatten()).join(" and ")
    )
}

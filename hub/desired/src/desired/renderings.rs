//! Holds the results of the renderer, and finds the result for each cluster of a bundle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use proto_model::profile::KUBERNETES;
use roaring::RoaringBitmap;

use super::combination::{Clusters, Combination};
use super::failures::Failures;
use super::input::{Purpose, RefusedValues, RenderInput};
use super::meta::VariantMeta;
use super::{facts, kube_version};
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
    /// For `lint` and `plan`: goals keep the placeholders of generated values, and the caller checks late values.
    pub is_preview: bool,
    /// `done` has no earlier result whose certificates were due for renewal at this time.
    pub renewed_at_unix_secs: i64,
}

impl Renderings {
    /// Whether the input is a probe whose chart needs a rendering for each version.
    #[must_use]
    pub fn reads_version(&self, input: &Digest) -> bool {
        self.done.get(input).is_some_and(|rendering| rendering.variant == kube_version::digest())
    }

    /// When the next generated certificate is due.
    #[must_use]
    pub fn next_renewal_unix_secs(&self) -> Option<i64> {
        let all = self.done.values().filter_map(|rendering| rendering.meta.renews_at_unix_secs());
        all.filter(|at| *at > self.renewed_at_unix_secs).min()
    }

    /// The renderings that each cluster needs after the shared one.
    pub(super) fn purposes(&self, input: &RenderInput, shared: &Rendering) -> Vec<Purpose> {
        let check = input.late.is_some().then_some(Purpose::LateCheck);
        let generation = shared.meta.is_template().then_some(Purpose::GeneratedValues);
        check.into_iter().chain(generation).filter(|_| !self.is_preview).collect()
    }
}

/// The clusters for which a template has not been filled or checked yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Unrendered {
    pub purpose: Purpose,
    /// The input of the template.
    pub input: RenderInput,
    pub template: Digest,
    /// The number of each cluster, and the digest of its input.
    pub clusters: Vec<(u32, Digest)>,
}

impl Unrendered {
    #[must_use]
    pub fn input_for(&self, cluster: &str) -> RenderInput {
        self.input.for_cluster(self.purpose, cluster, self.template)
    }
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
    pub(super) has_late_checks: bool,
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
            if !self.renderings.reads_version(&combination.input.digest) {
                self.add(combination, false, &mut found);
                continue;
            }
            let parts = self.by_version(&combination, &mut found);
            let has_rendered = parts.iter().any(|part| self.renderings.done.contains_key(&part.input.digest));
            parts.into_iter().for_each(|part| self.add(part, has_rendered, &mut found));
        }
        found
    }

    /// Splits a probe, and withholds the clusters whose version is unknown.
    fn by_version(&self, probe: &Combination, found: &mut BundleRenderings<'a>) -> Vec<Combination> {
        let members = probe.clusters.iter().filter_map(|number| self.clusters.by_number.get(&number).copied());
        let (parts, waiting) = kube_version::split(probe, members);
        for cluster in waiting {
            found.failures.await_report(cluster.number, facts::unknown(KUBERNETES, cluster));
        }
        parts
    }

    /// `has_rendered`: the same input renders for another Kubernetes version.
    fn add(&self, combination: Combination, has_rendered: bool, found: &mut BundleRenderings<'a>) {
        let Some(Combination { input, clusters }) = self.without_refused(combination, found) else { return };
        found.has_late_checks |= input.late.is_some();
        match self.renderings.done.get(&input.digest) {
            None if self.renderings.failed.contains(&input.digest) => self.fail(&input, &clusters, has_rendered, found),
            None => found.missing.push(input),
            Some(shared) if self.renderings.purposes(&input, shared).is_empty() => {
                let passed = self.without_failed_checks(&input, clusters, found);
                found.complete.push((shared, passed));
            }
            Some(template) => self.add_instances(Combination { input, clusters }, template, found),
        }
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
            found.failures.withhold(&members, reason(cause));
            found.failures.defects.extend(cause.defects.iter().cloned());
            rest.clusters -= members;
            if rest.clusters.is_empty() {
                return None;
            }
        }
        found.has_failed = true;
        None
    }

    /// A preview waits for no check of late values, but withholds the clusters of those that have failed.
    fn without_failed_checks(
        &self,
        input: &RenderInput,
        clusters: RoaringBitmap,
        found: &mut BundleRenderings<'a>,
    ) -> RoaringBitmap {
        if !self.renderings.is_preview || input.late.is_none() || self.renderings.causes.is_empty() {
            return clusters;
        }
        for cluster in clusters.iter().filter_map(|number| self.clusters.by_number.get(&number)) {
            if let Some(cause) = self.renderings.causes.get(&input.digest_for(Purpose::LateCheck, &cluster.name)) {
                found.fail(Some(cause), &[cluster.number].into());
            }
        }
        clusters - found.failures.clusters()
    }

    fn add_instances(&self, combination: Combination, template: &'a Rendering, found: &mut BundleRenderings<'a>) {
        let Combination { input, clusters } = combination;
        let mut results: BTreeMap<u32, &Rendering> = BTreeMap::new();
        let mut incomplete = RoaringBitmap::new();
        let mut parts = Vec::new();
        for purpose in self.renderings.purposes(&input, template) {
            let mut waiting = Vec::new();
            for cluster in clusters.iter().filter_map(|number| self.clusters.by_number.get(&number)) {
                let digest = input.digest_for(purpose, &cluster.name);
                if let Some(own) = self.renderings.done.get(&digest) {
                    results.extend((purpose == Purpose::GeneratedValues).then_some((cluster.number, own)));
                    continue;
                }
                incomplete.insert(cluster.number);
                if self.renderings.failed.contains(&digest) {
                    found.fail(self.renderings.causes.get(&digest), &[cluster.number].into());
                } else {
                    waiting.push((cluster.number, digest));
                }
            }
            parts.push(Unrendered { purpose, input: input.clone(), template: template.variant, clusters: waiting });
        }
        for mut part in parts {
            part.clusters.retain(|(number, _)| !found.failures.clusters().contains(*number));
            found.unrendered.extend((!part.clusters.is_empty()).then_some(part));
        }
        if template.meta.is_template() {
            results.retain(|number, _| !incomplete.contains(*number));
            found.complete.extend(results.into_iter().map(|(number, own)| (own, [number].into())));
        } else {
            found.complete.push((template, &clusters - incomplete));
        }
        found.templates.push((template, clusters));
    }

    fn fail(
        &self,
        input: &RenderInput,
        clusters: &RoaringBitmap,
        has_rendered: bool,
        found: &mut BundleRenderings<'a>,
    ) {
        let cause = self.renderings.causes.get(&input.digest);
        // A spoke's value or version may also make the program run out of time, which has no cause here.
        if (input.depends_on_spoke() || has_rendered && cause.is_none()) && !self.renderings.is_preview {
            let reason = reported_reason(input);
            let defect = self.item.defect("spec.render", &reason).with_reason(DefectReason::RenderFailed);
            found.failures.defects.push(defect);
            found.failures.defects.extend(cause.iter().flat_map(|cause| &cause.defects).cloned().map(Defect::as_note));
            found.failures.withhold(clusters, reason);
        } else {
            found.fail(cause, clusters);
        }
    }
}

impl BundleRenderings<'_> {
    /// The finished renderings and the failures of some clusters. A rendering that has no clusters at all stays.
    pub(super) fn within(&self, scope: &RoaringBitmap) -> Self {
        let [complete, templates] = [&self.complete, &self.templates].map(|all| {
            let used = all.iter().filter(|(_, clusters)| clusters.is_empty() || !clusters.is_disjoint(scope));
            used.map(|(rendering, clusters)| (*rendering, clusters & scope)).collect()
        });
        let mut failures = self.failures.clone();
        failures.retain(scope);
        Self { complete, templates, failures, has_late_checks: self.has_late_checks, ..Self::default() }
    }

    fn fail(&mut self, cause: Option<&Arc<RenderFailure>>, clusters: &RoaringBitmap) {
        let Some(cause) = cause else { return self.has_failed = true };
        // Half of a large fleet can differ. Each cluster still has its own reason.
        if cause.refused.is_none() || self.failures.defects.len() < limits::DEFECTS_PER_BUNDLE_MAX {
            self.failures.defects.extend(cause.defects.iter().cloned());
        }
        self.failures.withhold(clusters, reason(cause));
    }
}

fn reason(cause: &RenderFailure) -> String {
    let first = cause.defects.first().map(|defect| format!(": {}: {}", defect.file, defect.message));
    let mut first = first.unwrap_or_default();
    if let Some(refused) = &cause.refused {
        first = first.replace(&format!("cluster {}", refused.cluster), "this cluster");
    }
    format!("rendering fails{first}; correct the cluster's values or the bundle in Git")
}

/// The reason for an input that has values or facts from the cluster.
fn reported_reason(input: &RenderInput) -> String {
    let values = input.supplied.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let facts = (input.baseline.is_some() || values.is_empty()).then(|| "facts".to_owned());
    let parts = [facts, (!values.is_empty()).then(|| format!("value of {values}"))];
    format!(
        "rendering fails with the cluster's {}; the notes in `drover get sources -o json` have the cause",
        Vec::from_iter(parts.into_iter().flatten()).join(" and ")
    )
}

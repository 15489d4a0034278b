//! Decides whether a failure holds only the clusters that it hits, or the whole bundle.
//!
//! | Failure | Other clusters have content | None has | `lint` and `plan` |
//! |---|---|---|---|
//! | a value or fact that the cluster must report | withheld | withheld | a defect, unless it is assumed |
//! | a value from Git, a file that it chooses, or a rendering | withheld, with a note | a defect | a defect |
//!
//! **Invariant:** a cluster's reason names no other cluster. It is part of the goal, and a scoped viewer can read it.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::variables::{ClusterFacts, SharedDeclarations};
use crate::limits;
use crate::source::catalog::Defect;

/// The failures of one bundle.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Failures {
    by_reason: BTreeMap<String, RoaringBitmap>,
    clusters: RoaringBitmap,
    /// The reasons that only the clusters themselves can remove.
    unreported: Vec<String>,
    /// The failures that a commit can fix.
    pub(super) defects: Vec<Defect>,
}

impl Failures {
    /// Withholds clusters because of Git. The caller adds the defects. A cluster keeps its first reason.
    pub(super) fn withhold(&mut self, clusters: &RoaringBitmap, reason: String) {
        let new = clusters - &self.clusters;
        if !new.is_empty() {
            self.clusters |= &new;
            *self.by_reason.entry(reason).or_default() |= new;
        }
    }

    /// Withholds a cluster because of defects in its own files.
    pub(super) fn reject(&mut self, cluster: &ClusterFacts, defects: Vec<Defect>) {
        for defect in defects.into_iter().map(Defect::sanitized) {
            self.withhold(&[cluster.number].into(), format!("{}: {}", defect.file, defect.message));
            if self.defects.len() < limits::DEFECTS_PER_BUNDLE_MAX {
                self.defects
                    .push(Defect { message: format!("cluster {}: {}", cluster.name, defect.message), ..defect });
            }
        }
    }

    /// Withholds a cluster whose own value or fact is missing or unusable.
    pub(super) fn await_report(&mut self, cluster: u32, reason: String) {
        if !self.unreported.contains(&reason) {
            self.unreported.push(reason.clone());
        }
        self.withhold(&[cluster].into(), reason);
    }

    /// Forgets the other clusters. The defects stay.
    pub(super) fn retain(&mut self, kept: &RoaringBitmap) {
        self.clusters &= kept;
        self.by_reason.retain(|_, clusters| {
            *clusters &= kept;
            !clusters.is_empty()
        });
        self.unreported.retain(|reason| self.by_reason.contains_key(reason));
    }

    pub(super) fn clusters(&self) -> &RoaringBitmap {
        &self.clusters
    }

    pub(super) fn unreported(&self) -> &[String] {
        &self.unreported
    }

    /// The sets are disjoint.
    pub(super) fn by_reason(&self) -> &BTreeMap<String, RoaringBitmap> {
        &self.by_reason
    }

    /// `has_content`: some cluster has not failed.
    pub(super) fn hold_bundle(&self, common: &SharedDeclarations<'_>, has_content: bool) -> bool {
        !(self.defects.is_empty() || has_content && common.isolates_failures())
    }

    /// The defects, for a bundle that they do not hold.
    pub(super) fn into_notes(self, common: &SharedDeclarations<'_>) -> Vec<Defect> {
        if common.is_check() {
            return self.defects;
        }
        self.defects.into_iter().map(|defect| Defect { reason: None, ..defect.as_note() }).collect()
    }
}

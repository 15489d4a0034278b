//! The hub's judgement of a bundle, from its deployments.
//!
//! In a large fleet some cluster is always offline. It must not hide what the others report, so it counts only if it
//! lacks a change.

use proto_model::Sync;
use roaring::RoaringBitmap;

use super::query::SelectedBundle;
use super::tables::Facet;
use super::{ConnectionState, Group, ScopedIndex, Selection, Severity};
use crate::status::message::Message;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundleAssessment {
    pub severity: Severity,
    pub headline: Option<Message>,
    /// The cluster that the headline is about; empty if it is about the whole bundle.
    pub cluster: String,
}

impl Selection<'_> {
    /// A bundle's severity, and the first cluster that has it.
    pub(super) fn bundle_severity(&self, bundle: &SelectedBundle<'_>) -> (Severity, Option<u32>) {
        let with = |severity| bundle.with(&Facet::Severity(severity));
        let has_defect = self.index.defect(bundle.name).is_some();
        if bundle.clusters.is_empty() {
            // A bundle that a defect keeps from being published has no deployments, but needs attention.
            return (if has_defect { Severity::Unknown } else { Severity::Settled }, None);
        }
        if let Some(cluster) = with(Severity::Degraded).min() {
            return (Severity::Degraded, Some(cluster));
        }
        let unknown = with(Severity::Unknown);
        if unknown.len() == bundle.clusters.len() {
            return (Severity::Unknown, unknown.min());
        }
        let connected = self.index.clusters.by_connection.get(&ConnectionState::Connected);
        if let Some(cluster) = with(Severity::Progressing).min().or_else(|| (&unknown & connected).min()) {
            return (Severity::Progressing, Some(cluster));
        }
        match with(Severity::Behind).min().or_else(|| lacking_a_change(bundle, &unknown).min()) {
            Some(cluster) => (Severity::Behind, Some(cluster)),
            None => (Severity::Settled, None),
        }
    }

    /// `None` unless the group is one of [`Self::by_bundle`].
    #[must_use]
    pub fn assess_bundle(&self, group: &Group, scoped: Option<&ScopedIndex<'_>>) -> Option<BundleAssessment> {
        let bundle = self.bundles.get(group.bundle?)?;
        let (severity, worst) = (group.key.0, group.worst_cluster);
        let defect = match scoped {
            Some(scoped) => scoped.defect(bundle.name),
            None => self.index.defect(bundle.name).map(|defect| defect.message.clone()),
        };
        if let Some(defect) = defect.filter(|_| severity != Severity::Degraded) {
            let headline = Some(Message::new(format!("error in Git: {defect}")));
            return Some(BundleAssessment { severity, headline, cluster: String::new() });
        }
        let Some(number) = worst else {
            return Some(BundleAssessment { severity, headline: None, cluster: String::new() });
        };
        let (cluster, row) = (&self.index.clusters.rows.get(number)?.name, bundle.table.rows.get(number)?);
        let masked = scoped.map(|scoped| scoped.deployment(bundle.name, row));
        let headline = masked.as_ref().unwrap_or(row).headline_or_state().labelled(cluster);
        Some(BundleAssessment { severity, headline: Some(headline), cluster: cluster.to_string() })
    }
}

fn lacking_a_change(bundle: &SelectedBundle<'_>, clusters: &RoaringBitmap) -> RoaringBitmap {
    let facets = &bundle.table.facets;
    (clusters - facets.get(&Facet::Sync(Sync::Applied))) | (clusters & facets.get(&Facet::Outdated))
}

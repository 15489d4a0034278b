//! Limits the status views to a caller's scope.
//!
//! For a bundle that is only partly in the scope, the caller learns the state of its rollout, because that decides what
//! happens to the caller's clusters. Counts cover only those clusters, and texts that can describe others are replaced.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::access::{Coverage, Visible};
use hub_core::per_cluster::STILL_RENDERING;
use hub_core::state::Fleet;
use hub_desired::source::catalog::DefectReason;

use super::bundle_view::BundleView;
use super::cluster_view::ClusterView;
use super::deployment::Deployment;
use super::hold_kind::{Hold, HoldKind};
use super::rollout_summary::RolloutSummary;
pub(super) use super::words::STOPPED;

/// The replacement for the message of a defect that can name clusters outside the scope.
pub(super) fn defect_message(reason: Option<DefectReason>) -> &'static str {
    if reason == Some(DefectReason::Rendering) {
        STILL_RENDERING
    } else {
        "an error in Git; its details are outside your scope"
    }
}

/// The replacement for a hold's message in a partly covered bundle; `None` if it concerns only the cluster itself.
fn hold_message(kind: HoldKind, defect: Option<DefectReason>) -> Option<&'static str> {
    match kind {
        HoldKind::Failed | HoldKind::Aborted => Some(STOPPED),
        HoldKind::Wave => Some("waiting for an earlier wave or rollout"),
        HoldKind::Slot => Some("waiting for a free slot in the wave (maxConcurrent)"),
        HoldKind::Defect => Some(defect_message(defect)),
        _ => None,
    }
}

/// Drops the clusters and deployments outside the scope.
#[must_use]
pub fn clusters(fleet: &Fleet, visible: &Visible, mut views: Vec<ClusterView>) -> Vec<ClusterView> {
    let mut is_partial = BTreeMap::<String, bool>::new();
    views.retain(|view| visible.has_cluster(fleet, &view.cluster));
    for ClusterView { cluster, bundles, .. } in &mut views {
        bundles.retain(|view| visible.has_deployment(fleet, cluster, &view.bundle));
        for view in bundles {
            let find = |name: &String| visible.coverage(fleet, name) != Coverage::Full;
            let is_partial = *is_partial.entry(view.bundle.clone()).or_insert_with_key(find);
            deployment(fleet, visible, view, is_partial);
        }
    }
    views
}

fn restrict_hold(fleet: &Fleet, visible: &Visible, hold: &mut Hold, is_partial: bool) {
    match hold_message(hold.kind, hold.defect).filter(|_| is_partial) {
        Some(message) => (hold.message, hold.blocking_wave, hold.slots) = (message.into(), None, None),
        None => hold.message = hold.message.masked(|text| visible.mask(fleet, text)),
    }
    hold.bundle.take_if(|other| hold.kind != HoldKind::Dependency && !visible.has_source(other));
}

pub(super) fn restrict(fleet: &Fleet, visible: &Visible, deployment: &mut Deployment, is_partial: bool) {
    if let Some(hold) = &mut deployment.hold {
        restrict_hold(fleet, visible, Arc::make_mut(hold), is_partial);
    }
    if let Some(problem) = deployment.problem.as_mut().map(Arc::make_mut) {
        problem.message = visible.mask(fleet, &problem.message);
        if let Some(fields) = &mut problem.fields {
            let texts = fields.parts.texts_mut().into_iter().chain([&mut fields.object, &mut fields.message]);
            texts.for_each(|text| *text = visible.mask(fleet, text));
        }
    }
}

fn deployment(fleet: &Fleet, visible: &Visible, view: &mut BundleView, is_partial: bool) {
    restrict(fleet, visible, &mut view.deployment, is_partial);
    view.failing = view.failing.take().map(|failing| failing.masked(fleet, visible));
    if let Some(report) = view.report.as_mut().filter(|report| !report.problems.is_empty()) {
        for problem in &mut Arc::make_mut(report).problems {
            let parts = problem.parts.iter_mut().flat_map(|parts| parts.texts_mut());
            parts.chain([&mut problem.message]).for_each(|text| *text = visible.mask(fleet, text));
        }
    }
}

fn masked_summary(fleet: &Fleet, visible: &Visible, mut summary: RolloutSummary) -> RolloutSummary {
    summary.earlier.iter_mut().for_each(|one| one.message = one.message.masked(|text| visible.mask(fleet, text)));
    let notes = summary.notes.iter().map(|note| visible.mask(fleet, note)).collect();
    let failing = summary.failing.map(|failing| failing.masked(fleet, visible));
    RolloutSummary { message: summary.message.masked(|text| visible.mask(fleet, text)), failing, notes, ..summary }
}

/// Limits a rollout's summary to the scope.
#[must_use]
pub fn rollout_summary(
    fleet: &Fleet,
    (visible, coverage): (&Visible, &Coverage),
    summary: RolloutSummary,
) -> Option<RolloutSummary> {
    match coverage {
        Coverage::None => None,
        Coverage::Full => Some(masked_summary(fleet, visible, summary)),
        Coverage::Part(covered) => summary.within(fleet, covered),
    }
}

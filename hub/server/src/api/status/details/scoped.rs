//! Limits sources and rollouts to a caller's scope.

use hub_core::access::{Coverage, Visible};
use hub_core::state::Fleet;
use hub_views::status;
use proto_wire::status::{ClusterIssue, PastRollout, RolloutDetails, SourceDetails};

use super::rollouts::{rollout, with_unrestored};
use crate::status::StatusStore;

pub(super) fn sources(fleet: &Fleet, visible: Option<&Visible>, mut sources: Vec<SourceDetails>) -> Vec<SourceDetails> {
    let Some(visible) = visible else { return sources };
    sources.retain(|source| visible.has_source(&source.name));
    for source in &mut sources {
        if !visible.has_whole_source(&source.name) {
            source
                .defects
                .retain(|one| !one.bundle.is_empty() && visible.coverage(fleet, &one.bundle) == Coverage::Full);
            source.defects_omitted = 0;
        }
        source.defects.iter_mut().for_each(|defect| defect.message = visible.mask(fleet, &defect.message));
    }
    sources
}

/// Like [`super::rollouts::rollouts`].
pub(super) fn rollouts(
    store: &StatusStore,
    fleet: &Fleet,
    visible: &Visible,
    bundles: &[String],
) -> Vec<RolloutDetails> {
    let restrict = |whole: RolloutDetails| {
        let mut own = match visible.coverage(fleet, &whole.bundle) {
            Coverage::None => return None,
            Coverage::Full => whole,
            coverage @ Coverage::Part(_) => partial(store, fleet, (visible, &coverage), whole)?,
        };
        let current = own.waves.iter_mut().flat_map(|wave| &mut wave.issues);
        let past = own.history.iter_mut().chain(&mut own.record).flat_map(|past| &mut past.failed);
        current.chain(past).for_each(|issue| issue.message = visible.mask(fleet, &issue.message));
        let failing = own.failing.iter_mut().flat_map(|failing| [&mut failing.cause, &mut failing.message]);
        own.notes
            .iter_mut()
            .chain(failing)
            .chain([&mut own.message])
            .for_each(|text| *text = visible.mask(fleet, text));
        own.not_rolled_back.iter_mut().for_each(|one| one.message = visible.mask(fleet, &one.message));
        own.waves.iter_mut().for_each(|wave| wave.metric_gate = visible.mask(fleet, &wave.metric_gate));
        Some(own)
    };
    super::rollouts::rollouts(store, fleet, bundles).into_iter().filter_map(restrict).collect()
}

/// Derives the progress again for the covered clusters. The history keeps only what is known to concern them.
fn partial(
    store: &StatusStore,
    fleet: &Fleet,
    scope: (&Visible, &Coverage),
    whole: RolloutDetails,
) -> Option<RolloutDetails> {
    let (name, (visible, Coverage::Part(covered))) = (&whole.bundle, scope) else { return None };
    let mut own =
        with_unrestored(store, fleet, Some(covered), rollout(status::rollout_within(fleet, store, name, covered)?));
    let titles: Vec<String> = own.waves.iter().map(|wave| wave.title.clone()).collect();
    if !titles.contains(&own.failed_wave) {
        own.failed_wave.clear();
    }
    let restrict = |mut past: PastRollout| {
        past.waves.retain(|wave| titles.contains(&wave.title));
        past.failed.retain(|ClusterIssue { cluster, .. }| visible.has_deployment(fleet, cluster, name));
        PastRollout { updated_clusters: 0, failed_omitted: 0, not_rolled_back: past.not_rolled_back.min(1), ..past }
    };
    let record = whole.record.map(|record| PastRollout {
        updated_clusters: own.updated_clusters,
        phase: own.phase,
        ..restrict(record)
    });
    Some(RolloutDetails { history: whole.history.into_iter().map(restrict).collect(), record, ..own })
}

//! Serves `ListStages`.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::access::Coverage;
use hub_desired::source::selector::Selector;
use hub_views::status::{self, CandidateView, Eligibility, StageView};
use proto_wire::status as wire;
use tonic::Status;

use super::fleet_wire::{convert_enum, count};
use super::paging::Page;
use super::{names, rollouts};
use crate::api::auth::Caller;
use crate::status::StatusStore;

pub(super) fn list(
    caller: &Caller,
    store: &StatusStore,
    request: &wire::ListStagesRequest,
) -> Result<wire::ListStagesResponse, Status> {
    let query = wire::ListStagesRequest { bundles: request.bundles.clone(), ..<_>::default() };
    let page = Page::<(String, u32, String)>::new(request.page_size, &request.page_token, &query)?;
    let (fleet, visible) = (caller.state.fleet(), caller.visible());
    let named = names::bundles(fleet, visible.as_ref(), &request.bundles)?;
    let coverage =
        |stage: &StageView| visible.as_ref().map_or(Coverage::Full, |visible| visible.coverage(fleet, &stage.bundle));
    let key = |stage: &StageView| (stage.pipeline.clone(), stage.depth, stage.bundle.clone());
    let mut found = status::stages(fleet);
    let selected = found.iter().filter(|stage| named.is_empty() || named.contains(&stage.bundle));
    let pipelines: BTreeSet<String> = selected.map(|stage| stage.pipeline.clone()).collect();
    found.retain(|stage| {
        pipelines.contains(&stage.pipeline) && Some(key(stage)) > page.after && coverage(stage) != Coverage::None
    });
    let (stages, next_page_token) = page.fill(found.into_iter().map(|stage| {
        let is_whole = coverage(&stage) == Coverage::Full;
        (key(&stage), to_wire(stage, is_whole))
    }));
    let stages = with_rollouts(caller, store, stages)?;
    Ok(wire::ListStagesResponse { stages, next_page_token, applied_index: caller.state.index })
}

fn with_rollouts(caller: &Caller, store: &StatusStore, stages: Vec<wire::Stage>) -> Result<Vec<wire::Stage>, Status> {
    // No names would select every bundle.
    if stages.is_empty() {
        return Ok(stages);
    }
    let bundles: Vec<String> = stages.iter().map(|stage| stage.bundle.clone()).collect();
    let summaries = rollouts::select(caller, store, &bundles, &Selector::default())?;
    let now_millis = status::fleet_time(caller.state.fleet(), store);
    let mut by_name: BTreeMap<_, _> =
        summaries.iter().map(|summary| (summary.bundle.clone(), rollouts::to_wire(summary, now_millis))).collect();
    Ok(stages.into_iter().map(|stage| wire::Stage { rollout: by_name.remove(&stage.bundle), ..stage }).collect())
}

/// `is_whole`: whether the caller may see all clusters of the bundle.
pub(super) fn to_wire(stage: StageView, is_whole: bool) -> wire::Stage {
    let candidate = |candidate: CandidateView| wire::Candidate {
        commit: candidate.commit,
        eligibility: eligibility(candidate.state).into(),
        message: candidate.message,
        accept_time: proto_wire::timestamp(candidate.at_unix_millis),
        changed_clusters: is_whole.then_some(count(candidate.changed_clusters)),
    };
    wire::Stage {
        bundle: stage.bundle,
        promoted_from: stage.promoted_from.unwrap_or_default(),
        pipeline: stage.pipeline,
        depth: stage.depth,
        commit: stage.commit.unwrap_or_default(),
        proven: stage.is_proven,
        hotfix: stage.hotfix.map(|by| wire::Attribution { actor: by.actor, reason: by.reason }),
        rollout: None,
        next_commit: stage.next.unwrap_or_default(),
        candidates: stage.candidates.into_iter().map(candidate).collect(),
    }
}

convert_enum!(eligibility, Eligibility, Eligibility: Eligible Waiting Failed RolledBack Skipped);

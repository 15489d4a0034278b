//! Serves queries about rollouts and the outcome of commits.

use std::sync::Arc;

use hub_delivery::facts::Bundle;
use hub_desired::source::selector::Selector;
use hub_views::status::index::Order;
use hub_views::status::{
    self, CommitQuery, CommitQueryError, CommitState, Failing, HeadDefects, RolloutState, RolloutSummary, scoped,
};
use proto_model::Digest;
use proto_wire::status as wire;
use tonic::Status;

use super::fleet_wire::{convert_enum, count, headline, order, severity};
use super::paging::Page;
use super::{Reply, names};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::read::read;
use crate::status::StatusStore;
use crate::storage::BodyCache;

pub(crate) struct RolloutQueries {
    pub(super) status: Arc<StatusStore>,
    bodies: Arc<BodyCache>,
}

impl RolloutQueries {
    pub(crate) fn new(status: Arc<StatusStore>, bodies: Arc<BodyCache>) -> Self {
        Self { status, bodies }
    }

    pub(super) async fn list_rollouts(
        &self,
        caller: Caller,
        request: wire::ListRolloutsRequest,
    ) -> Reply<wire::ListRolloutsResponse> {
        let query = wire::ListRolloutsRequest { page_size: 0, page_token: String::new(), ..request.clone() };
        let page = Page::<(u8, String)>::new(request.page_size, &request.page_token, &query)?;
        let selector = names::selector(&request.selector)?;
        let order = order(request.order_by)?;
        let is_invalid = |state: &&i32| **state == 0 || wire::RolloutState::try_from(**state).is_err();
        if let Some(state) = request.states.iter().find(is_invalid) {
            return Err(invalid_field("states", format!("states contains {state}, which is not a rollout state")));
        }
        let store = Arc::clone(&self.status);
        read(caller, move |caller| {
            let mut summaries = select(caller, &store, &request.bundles, &selector)?;
            let is_wanted = |one: &RolloutSummary| request.states.contains(&state_to_wire(one.state).into());
            summaries.retain(|one| request.states.is_empty() || is_wanted(one));
            let now_millis = status::fleet_time(caller.state.fleet(), &*store);
            // The sort is stable, and the summaries are sorted by name.
            let rank = |summary: &RolloutSummary| if order == Order::Name { 0 } else { summary.rank() };
            summaries.sort_by_key(rank);
            let keyed = summaries.iter().map(|one| ((rank(one), one.bundle.clone()), one));
            let rest = keyed.filter(|(key, _)| page.after.as_ref().is_none_or(|after| key > after));
            let (rollouts, next_page_token) = page.fill(rest.map(|(key, one)| (key, to_wire(one, now_millis))));
            let total_size = i32::try_from(summaries.len()).unwrap_or(i32::MAX);
            Ok(wire::ListRolloutsResponse { rollouts, next_page_token, total_size })
        })
        .await
    }

    pub(super) async fn get_commit_status(
        &self,
        caller: Caller,
        request: wire::GetCommitStatusRequest,
    ) -> Reply<wire::GetCommitStatusResponse> {
        let wire::GetCommitStatusRequest { commit, bundles, selector, max_offline } = request;
        let selector = names::selector(&selector)?;
        let query = CommitQuery { commit, bundles, selector, max_offline: max_offline.into() };
        let (store, bodies) = (Arc::clone(&self.status), Arc::clone(&self.bodies));
        read(caller, move |caller| {
            let defects = |body: &Digest| bodies.defects(body).map(HeadDefects::from);
            let found = match caller.visible() {
                Some(visible) => status::commit_status_within(caller.state.fleet(), &*store, defects, &query, &visible),
                None => status::commit_status(caller.state.fleet(), &*store, defects, &query),
            };
            match found {
                Ok(status) => Ok(commit_to_wire(status, status::fleet_time(caller.state.fleet(), &*store))),
                Err(CommitQueryError::Invalid(message)) => Err(invalid_field("commit", message)),
                Err(CommitQueryError::NotFound(message)) => Err(Status::not_found(message)),
            }
        })
        .await
    }
}

/// The rollouts of the named bundles, or of all bundles, that target a cluster that matches `selector`.
pub(super) fn select(
    caller: &Caller,
    store: &StatusStore,
    bundles: &[String],
    selector: &Selector,
) -> Result<Vec<RolloutSummary>, Status> {
    let (fleet, visible) = (caller.state.fleet(), caller.visible());
    let named = names::bundles(fleet, visible.as_ref(), bundles)?;
    let matching: Option<Vec<u32>> = (*selector != Selector::default()).then(|| {
        fleet.clusters().values().filter(|cluster| cluster.matches_filter(selector)).map(|one| one.number).collect()
    });
    let summaries = status::rollout_summaries_where(fleet, store, |name: &str, bundle: &Bundle| {
        let covered = visible.as_ref().map(|visible| visible.clusters_of(name));
        let is_target = |cluster: &u32| {
            covered.as_ref().is_none_or(|own| own.contains(*cluster)) && bundle.wanted.get(*cluster).is_some()
        };
        (named.is_empty() || named.contains(name)) && matching.as_ref().is_none_or(|all| all.iter().any(is_target))
    });
    let Some(visible) = visible else { return Ok(summaries) };

    let restrict = |summary: RolloutSummary| {
        let failing =
            summary.failing.as_ref().and_then(|_| status::failing_within(fleet, store, &summary.bundle, &visible));
        let coverage = visible.coverage(fleet, &summary.bundle);
        let mut own = scoped::rollout_summary(fleet, (&visible, &coverage), summary)?;
        own.failing = failing;
        Some(own)
    };
    Ok(summaries.into_iter().filter_map(restrict).collect())
}

fn commit_to_wire(status: status::CommitStatus, now_millis: u64) -> wire::GetCommitStatusResponse {
    wire::GetCommitStatusResponse {
        state: commit_state(status.state).into(),
        headline: Some(headline(&status.message)),
        message: status.message.into(),
        source: status.source,
        commit: status.commit,
        deployments: count(status.deployments),
        deployments_ready: count(status.deployments_ready),
        offline: count(status.offline),
        offline_clusters: status.offline_clusters,
        failing: status.failing.map(|failing| failing_to_wire(failing, now_millis)),
    }
}

pub(crate) fn to_wire(summary: &RolloutSummary, now_millis: u64) -> wire::Rollout {
    wire::Rollout {
        bundle: summary.bundle.clone(),
        number: summary.number,
        commit: summary.commit.clone(),
        state: state_to_wire(summary.state).into(),
        message: summary.message.to_string(),
        assessment: Some(assessment(summary, now_millis)),
        wave: summary.wave.clone(),
        clusters: count(summary.clusters),
        healthy_clusters: count(summary.healthy_clusters),
        unrendered_clusters: count(summary.unrendered_clusters),
        failed_clusters: count(summary.failed_clusters),
        start_time: proto_wire::timestamp(summary.start_unix_millis),
        end_time: proto_wire::timestamp(summary.end_unix_millis),
        failing: summary.failing.clone().map(|failing| failing_to_wire(failing, now_millis)),
    }
}

pub(super) fn assessment(summary: &RolloutSummary, now_millis: u64) -> wire::RolloutAssessment {
    wire::RolloutAssessment {
        severity: severity(summary.severity()).into(),
        headline: summary.headline(now_millis).as_ref().map(headline),
        up_to_date: summary.is_up_to_date,
        change_commit: summary.change_commit.clone(),
        rank: summary.rank().into(),
        failed_commit: summary.failed_commit().to_owned(),
        restored_clusters: summary.restored_clusters.map(count),
    }
}

/// `now_millis` is fleet time.
pub(super) fn failing_to_wire(failing: Failing, now_millis: u64) -> wire::Failing {
    wire::Failing {
        message: failing.message(now_millis).into(),
        remaining_millis: failing.outlook.remaining_millis(now_millis),
        action: failing.outlook.action.as_str().into(),
        bundle: failing.bundle,
        cluster: failing.cluster,
        clusters: count(failing.clusters),
        cause: failing.cause.into(),
    }
}

convert_enum!(commit_state, CommitState, CommitState: Unknown InProgress Succeeded Failed);
convert_enum!(state_to_wire, RolloutState, RolloutState:
    Failed RollingBack RolledBack Aborted Blocked Paused AwaitingApproval Incomplete Running Succeeded);

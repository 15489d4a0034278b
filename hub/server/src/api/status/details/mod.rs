//! Serves the queries whose details the status index does not keep, from the fleet's state.

pub(in crate::api) mod convert;
mod follow;
mod rollouts;
mod scoped;
mod snapshot;
mod variables;
mod views;

use std::sync::Arc;

use hub_desired::source::selector::Selector;
use hub_views::status::index::{Filter, StatusIndex};
use hub_views::status::{RolloutState, StatusSource as _};
use proto_wire::{status as wire, timestamp};
use tokio::sync::Semaphore;
use tonic::Status;

use super::fleet_wire::{bundle_assessment, count};
use super::paging::Page;
use super::rollouts::{assessment, failing_to_wire, select, state_to_wire};
use super::{Reply, names};
use crate::api::auth::{Authenticator, Caller};
use crate::api::read::read;
use crate::limits;
use crate::replicas::{Obstacle, Replicas};
use crate::runtime::StopSignal;
use crate::status::{Indexer, StatusStore};
use crate::storage::BodyCache;

pub(in crate::api) use views::Views;

#[derive(Clone)]
pub(crate) struct DetailQueries {
    auth: Authenticator,
    views: Arc<Views>,
    indexer: Arc<Indexer>,
    watches: Arc<Semaphore>,
    stop: StopSignal,
}

impl DetailQueries {
    pub(crate) fn new(
        auth: Authenticator,
        status: Arc<StatusStore>,
        indexer: Arc<Indexer>,
        bodies: Arc<BodyCache>,
        replicas: Replicas,
        stop: StopSignal,
    ) -> Self {
        let watches = Arc::new(Semaphore::new(limits::WATCHES_MAX));
        Self { auth, views: Arc::new(Views { status, bodies, replicas }), indexer, watches, stop }
    }

    pub(in crate::api) async fn check_learners(&self, replicas: &mut [wire::Replica]) {
        for learner in replicas.iter_mut().filter(|replica| !replica.voter) {
            let obstacle = match learner.reachable {
                true => self.views.replicas.obstacle_to_voting(learner.id).await,
                false => Some(Obstacle::Unreachable),
            };
            learner.not_voting_reason = obstacle.map(|obstacle| obstacle.to_string()).unwrap_or_default();
        }
    }

    pub(in crate::api) async fn read<T: Send + 'static>(
        &self,
        caller: Caller,
        compute: impl FnOnce(&Views, &Caller) -> Result<T, Status> + Send + 'static,
    ) -> Reply<T> {
        let views = Arc::clone(&self.views);
        read(caller, move |caller| compute(&views, caller)).await
    }

    pub(super) async fn get_rollout(
        &self,
        caller: Caller,
        request: wire::GetRolloutRequest,
    ) -> Reply<wire::GetRolloutResponse> {
        self.read(caller, move |views, caller| {
            let bundles = names::bundles(caller.state.fleet(), caller.visible().as_ref(), &[request.bundle])?;
            Ok(wire::GetRolloutResponse {
                rollout: rollouts_with_state(views, caller, &Vec::from_iter(bundles))?.pop(),
            })
        })
        .await
    }

    pub(super) async fn list_rollout_details(
        &self,
        caller: Caller,
        request: wire::ListRolloutDetailsRequest,
    ) -> Reply<wire::ListRolloutDetailsResponse> {
        let query = wire::ListRolloutDetailsRequest { page_size: 0, page_token: String::new(), ..request.clone() };
        let page = Page::new(request.page_size, &request.page_token, &query)?;
        let selector = names::selector(&request.selector)?;
        self.read(caller, move |views, caller| {
            let named = names::bundles(caller.state.fleet(), caller.visible().as_ref(), &request.bundles)?;
            let mut rollouts = rollouts_with_state(views, caller, &Vec::from_iter(named))?;
            if selector != Selector::default() {
                let selected = select(caller, &views.status, &request.bundles, &selector)?;
                rollouts.retain(|rollout| selected.binary_search_by(|one| one.bundle.cmp(&rollout.bundle)).is_ok());
            }
            let (rollouts, next_page_token) = page.fill_by_name(rollouts, |rollout| &rollout.bundle);
            Ok(wire::ListRolloutDetailsResponse { rollouts, next_page_token, applied_index: caller.state.index })
        })
        .await
    }

    pub(super) async fn list_sources(
        &self,
        caller: Caller,
        request: wire::ListSourcesRequest,
    ) -> Reply<wire::ListSourcesResponse> {
        let page = Page::new(request.page_size, &request.page_token, &())?;
        self.read(caller, move |views, caller| {
            let (sources, next_page_token) = page.fill_by_name(views.sources(caller), |source| &source.name);
            let sources = sources.into_iter().map(|source| views.with_fetch_age(source)).collect();
            Ok(wire::ListSourcesResponse { sources, next_page_token, applied_index: caller.state.index })
        })
        .await
    }

    pub(super) async fn list_bundle_details(
        &self,
        caller: Caller,
        request: wire::ListBundleDetailsRequest,
    ) -> Reply<wire::ListBundleDetailsResponse> {
        let query = wire::ListBundleDetailsRequest { page_size: 0, page_token: String::new(), ..request.clone() };
        let page = Page::new(request.page_size, &request.page_token, &query)?;
        let selector = names::selector(&request.selector)?;
        let indexer = Arc::clone(&self.indexer);
        self.read(caller, move |views, caller| {
            let named = names::bundles(caller.state.fleet(), caller.visible().as_ref(), &request.bundles)?;
            let mut bundles = views.bundles(caller, named.clone(), selector.clone());
            let filter = Filter { bundles: named, selector, scope: caller.scope(), ..Filter::default() };
            indexer.read_current(|index| assess_bundles(index, &filter, &mut bundles));
            let (bundles, next_page_token) = page.fill_by_name(bundles, |bundle| &bundle.name);
            Ok(wire::ListBundleDetailsResponse { bundles, next_page_token, applied_index: caller.state.index })
        })
        .await
    }

    pub(super) async fn list_join_tokens(
        &self,
        caller: Caller,
        request: wire::ListJoinTokensRequest,
    ) -> Reply<wire::ListJoinTokensResponse> {
        let page = Page::new(request.page_size, &request.page_token, &())?;
        self.read(caller, move |_, caller| {
            let (tokens, next_page_token) =
                page.fill_by_name(convert::join_tokens(caller.state.fleet()), |token| &token.id);
            Ok(wire::ListJoinTokensResponse { tokens, next_page_token, applied_index: caller.state.index })
        })
        .await
    }
}

/// Takes the assessments that `ListBundles` returns. `bundles` is sorted by name.
fn assess_bundles(index: &StatusIndex, filter: &Filter, bundles: &mut [wire::BundleDetails]) {
    let scoped = filter.scope.as_ref().map(|scope| index.within(scope));
    let selection = index.select(filter);
    for group in selection.by_bundle() {
        if let Ok(at) = bundles.binary_search_by(|bundle| bundle.name.as_str().cmp(group.name())) {
            bundles[at].assessment = selection.assess_bundle(&group, scoped.as_ref()).map(bundle_assessment);
        }
    }
}

/// Takes each rollout's state from the summary that `ListRollouts` returns, so that the two cannot disagree.
fn rollouts_with_state(
    views: &Views,
    caller: &Caller,
    bundles: &[String],
) -> Result<Vec<wire::RolloutDetails>, Status> {
    let has_defect = |bundle: &str| {
        let source = bundle.split('/').next().and_then(|name| caller.state.fleet().sources().get(name));
        let head = source.and_then(|source| source.head.as_ref());
        let delivery = caller.state.fleet().delivery();
        let home = delivery.named(bundle).and_then(|own| own.spec.home);
        head.is_some_and(|head| views.status.defects(&head.defects).contains_key(bundle))
            || home.is_some_and(|home| delivery.rules.applications[home.app].has_defect())
    };
    let mut rollouts = views.rollouts(caller, bundles);
    let now_millis = hub_views::status::fleet_time(caller.state.fleet(), &*views.status);
    for summary in select(caller, &views.status, bundles, &Selector::default())? {
        let Ok(at) = rollouts.binary_search_by(|rollout| rollout.bundle.cmp(&summary.bundle)) else { continue };
        let rollout = &mut rollouts[at];
        rollout.assessment = Some(assessment(&summary, now_millis));
        rollout.clusters = count(summary.clusters);
        rollout.healthy_clusters = count(summary.healthy_clusters);
        rollout.failed_clusters = count(summary.failed_clusters);
        rollout.set_state(state_to_wire(summary.state));
        rollout.blocked_by_defect = summary.state == RolloutState::Blocked && has_defect(&summary.bundle);
        rollout.unrendered_clusters = u32::try_from(summary.unrendered_clusters).unwrap_or(u32::MAX);
        rollout.awaited_clusters = summary.awaited_clusters;
        rollout.notes = summary.notes;
        rollout.earlier = summary.earlier.into_iter().map(rollouts::earlier).collect();
        if matches!(summary.state, RolloutState::AwaitingApproval | RolloutState::Blocked) && !bundles.is_empty() {
            rollout.notes.extend(super::changes::coverage_notes(caller, &*views.status, &summary.bundle));
        }
        rollout.failing = summary.failing.map(|failing| failing_to_wire(failing, now_millis));
        rollout.message = summary.message.into();
        rollout.start_time = timestamp(summary.start_unix_millis);
    }
    Ok(rollouts)
}

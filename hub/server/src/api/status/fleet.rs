//! Serves queries about clusters, bundles and deployments from the status index.

use std::cmp::Reverse;
use std::sync::Arc;

use hub_desired::source::selector::check_label;
use hub_views::status::index::{
    ClusterRow, Deployment, Filter, Group, GroupKey, Order, ScopedIndex, Severity, StatusIndex,
};
use proto_model::printable::truncate;
use proto_wire::status as wire;
use proto_wire::status::get_summary_request::GroupBy;
use tonic::Status;

use super::fleet_wire::{self, count};
use super::paging::Page;
use super::watch::Watches;
use super::{Reply, WatchStream};
use crate::api::auth::{Action, Caller};
use crate::api::invalid::invalid_field;
use crate::api::read::{read, respond};
use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::StopSignal;
use crate::status::{Indexer, SourceSummary};

pub(crate) struct FleetQueries {
    indexer: Arc<Indexer>,
    replicas: Replicas,
    watches: Watches,
}

impl FleetQueries {
    pub(crate) fn new(indexer: Arc<Indexer>, replicas: Replicas, stop: StopSignal) -> Self {
        Self { watches: Watches::new(Arc::clone(&indexer), replicas.clone(), stop), indexer, replicas }
    }

    /// Answers from an index that has at least everything that the leader has applied.
    async fn query<T: Send + 'static>(
        &self,
        caller: Caller,
        filter: Option<wire::Filter>,
        answer: impl FnOnce(&StatusIndex, Filter, Option<&ScopedIndex<'_>>) -> Result<T, Status> + Send + 'static,
    ) -> Reply<T> {
        let indexer = Arc::clone(&self.indexer);
        read(caller, move |caller| {
            indexer.read_current(|index| {
                let scoped = caller.scope().map(|scope| index.within(&scope));
                answer(index, fleet_wire::filter(index, caller.scope(), filter)?, scoped.as_ref())
            })
        })
        .await
    }

    pub(super) async fn get_summary(
        &self,
        caller: Caller,
        mut request: wire::GetSummaryRequest,
    ) -> Reply<wire::GetSummaryResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        if let Some(GroupBy::ByLabel(key)) = &request.group_by {
            check_by_label(key)?;
        }
        let indexer = Arc::clone(&self.indexer);
        self.query(caller, request.filter.clone(), move |index, filter, scoped| {
            let selection = index.select(&filter);
            let worst_first = |groups: Vec<Group>| {
                let page = Page::<GroupKey>::new(size, &token, &request)?;
                Ok::<_, Status>(page.fill(following(&groups, &page).map(|group| {
                    let counts = Some(fleet_wire::counts(&selection.counts(group)));
                    (group.key.clone(), wire::Group { name: group.name().to_owned(), counts, ..Default::default() })
                })))
            };
            let (groups, next_page_token) = match &request.group_by {
                Some(GroupBy::ByBundle(true)) => worst_first(selection.by_bundle())?,
                Some(GroupBy::ByLabel(key)) => worst_first(selection.by_label(key))?,
                Some(GroupBy::ByBundle(false)) | None => worst_first(Vec::new())?,
                Some(GroupBy::ByField(name)) => {
                    super::live_fields::check(index, &filter, name)?;
                    let page = Page::<Option<String>>::new(size, &token, &request)?;
                    let groups = selection.by_field(name, page.after.as_ref().map(|value| value.as_deref()));
                    page.fill(groups.map(|group| (group.value.map(str::to_owned), fleet_wire::field_group(&group))))
                }
            };
            let (errors, omitted) = selection.errors();
            let hints = index.hint_search(&filter);
            Ok(wire::GetSummaryResponse {
                total: Some(fleet_wire::counts(&selection.total())),
                groups,
                next_page_token,
                errors: errors
                    .iter()
                    .map(|error| masked(fleet_wire::error(error, hints.find(error)), scoped))
                    .collect(),
                errors_omitted: count(omitted as u64),
                sources: indexer.sources(index.fleet()).into_iter().filter_map(|one| source(one, scoped)).collect(),
                recovering: index.fleet().recovery().is_some(),
            })
        })
        .await
    }

    pub(super) async fn list_clusters(
        &self,
        caller: Caller,
        mut request: wire::ListClustersRequest,
    ) -> Reply<wire::ListClustersResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        let order = fleet_wire::order(request.order_by)?;
        let page = Page::<(Severity, String)>::new(size, &token, &request)?;
        self.query(caller, request.filter, move |index, filter, scoped| {
            let selection = index.select(&filter);
            let after = page.after.as_ref().map(|(severity, name)| (*severity, name.as_str()));
            let keyed = |row: &ClusterRow| {
                ((order.rank(row.assessment.severity), row.name.to_string()), fleet_wire::cluster(row))
            };
            let (clusters, next_page_token) = match scoped {
                Some(scoped) => page.fill(scoped.clusters(&selection, order, after).iter().map(keyed)),
                None if order == Order::Name => {
                    page.fill(selection.clusters_by_name(after.map(|(_, name)| name)).map(keyed))
                }
                None => page.fill(selection.clusters(after).map(keyed)),
            };
            Ok(wire::ListClustersResponse {
                clusters,
                next_page_token,
                total_size: total_size(selection.cluster_count()),
            })
        })
        .await
    }

    pub(super) async fn list_age_recipients(
        &self,
        caller: Caller,
        mut request: wire::ListAgeRecipientsRequest,
    ) -> Reply<wire::ListAgeRecipientsResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        let page = Page::<String>::new(size, &token, &request)?;
        self.query(caller, request.filter, move |index, filter, _| {
            // Sorted by name and not by severity, so that a change of health moves no cluster between pages.
            let mut names: Vec<String> = index.select(&filter).clusters(None).map(|row| row.name.to_string()).collect();
            names.retain(|name| Some(name) > page.after.as_ref());
            names.sort();
            let (clusters, next_page_token) = page.fill(names.into_iter().filter_map(|name| {
                let keys = super::age_recipients::of(&name, index.fleet().clusters().get(&name)?);
                Some((name, keys))
            }));
            Ok(wire::ListAgeRecipientsResponse { clusters, next_page_token })
        })
        .await
    }

    pub(super) async fn get_cluster_map(
        &self,
        caller: Caller,
        request: wire::GetClusterMapRequest,
    ) -> Reply<wire::GetClusterMapResponse> {
        if !request.by_label.is_empty() {
            check_by_label(&request.by_label)?;
        }
        self.query(caller, request.filter, move |index, filter, _| {
            Ok(super::cluster_map::response(&index.select(&filter), &request.by_label))
        })
        .await
    }

    pub(super) async fn list_bundles(
        &self,
        caller: Caller,
        mut request: wire::ListBundlesRequest,
    ) -> Reply<wire::ListBundlesResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        let order = fleet_wire::order(request.order_by)?;
        let page = Page::<GroupKey>::new(size, &token, &request)?;
        self.query(caller, request.filter, move |index, filter, scoped| {
            let selection = index.select(&filter);
            let key = |group: &Group| match order {
                Order::WorstFirst => group.key.clone(),
                Order::Name => (Severity::Settled, Reverse(0), group.name().to_owned()),
            };
            let mut groups = selection.by_bundle();
            groups.sort_by_cached_key(key);
            let rest = groups.iter().skip_while(|group| Some(key(group)) <= page.after);
            let (bundles, next_page_token) = page.fill(rest.map(|group| {
                let defect = match scoped {
                    Some(scoped) => scoped.defect(group.name()),
                    None => index.defect(group.name()).map(|defect| defect.message.clone()),
                };
                let reason = index.defect(group.name()).and_then(|defect| defect.reason);
                let bundle = wire::Bundle {
                    name: group.name().to_owned(),
                    health: fleet_wire::health(group.worst.health()).into(),
                    assessment: selection.assess_bundle(group, scoped).map(fleet_wire::bundle_assessment),
                    counts: Some(fleet_wire::counts(&selection.counts(group))),
                    defect: defect.unwrap_or_default(),
                    defect_reason: reason.map(|reason| reason.to_string()).unwrap_or_default(),
                };
                (key(group), bundle)
            }));
            Ok(wire::ListBundlesResponse { bundles, next_page_token, total_size: total_size(groups.len() as u64) })
        })
        .await
    }

    pub(super) async fn list_bundle_deployments(
        &self,
        caller: Caller,
        mut request: wire::ListBundleDeploymentsRequest,
    ) -> Reply<wire::ListBundleDeploymentsResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        let order = fleet_wire::order(request.order_by)?;
        let page = Page::<(Severity, String, String)>::new(size, &token, &request)?;
        self.query(caller, request.filter, move |index, filter, scoped| {
            let selection = index.select(&filter);
            let after =
                page.after.as_ref().map(|(severity, cluster, bundle)| (*severity, cluster.as_str(), bundle.as_str()));
            let keyed = |(cluster, bundle, row): (&str, &str, &Deployment)| {
                let masked = scoped.map(|scoped| scoped.deployment(bundle, row));
                let key = (order.rank(row.severity()), cluster.to_owned(), bundle.to_owned());
                (key, fleet_wire::deployment(cluster, bundle, masked.as_ref().unwrap_or(row)))
            };
            let (deployments, next_page_token) = match order {
                Order::WorstFirst => page.fill(selection.deployments(after).map(keyed)),
                Order::Name => page.fill(
                    selection.deployments_by_name(after.map(|(_, cluster, bundle)| (cluster, bundle))).map(keyed),
                ),
            };
            let total_size = total_size(selection.deployment_count());
            Ok(wire::ListBundleDeploymentsResponse { deployments, next_page_token, total_size })
        })
        .await
    }

    pub(super) async fn watch(&self, caller: Caller, request: wire::WatchRequest) -> Reply<WatchStream> {
        let admitted = self.watches.admit(&request, caller.scope().is_some())?;
        let checked = self.query(caller.clone(), request.filter, |_, filter, _| Ok(filter)).await?;
        let responses = self.watches.start(admitted, checked.into_inner());
        Ok(respond(caller.guard(self.replicas.log(), Action::Read, responses), caller.is_stale))
    }
}

fn masked(error: wire::ErrorCount, scoped: Option<&ScopedIndex<'_>>) -> wire::ErrorCount {
    match scoped {
        Some(scoped) => {
            wire::ErrorCount { message: scoped.mask(&error.message), cause: scoped.mask(&error.cause), ..error }
        }
        None => error,
    }
}

/// `None` if the source is outside the scope.
pub(super) fn source(mut summary: SourceSummary, scoped: Option<&ScopedIndex<'_>>) -> Option<wire::Source> {
    if let Some(scoped) = scoped.filter(|scoped| !scoped.visible().has_whole_source(&summary.name)) {
        summary.defects =
            scoped.visible().has_source(&summary.name).then(|| scoped.defective_bundles(&summary.name))?;
    }
    Some(fleet_wire::source(summary))
}

pub(super) fn check_by_label(key: &str) -> Result<(), Status> {
    let key = truncate(key.to_owned(), limits::STATUS_TEXT_BYTES_MAX);
    check_label(&key, "").map_err(|cause| invalid_field("by_label", format!("by_label: {cause}")))
}

/// The groups after the previous page.
fn following<'a>(groups: &'a [Group], page: &'a Page<GroupKey>) -> impl Iterator<Item = &'a Group> {
    groups.iter().skip_while(|group| Some(&group.key) <= page.after.as_ref())
}

fn total_size(matches: u64) -> i32 {
    i32::try_from(matches).unwrap_or(i32::MAX)
}

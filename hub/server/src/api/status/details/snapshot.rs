//! Serves `GetFleetStatus`: selects the clusters, and cuts their status into messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::source::selector::Selector;
use hub_views::status::index::Filter;
use prost::Message as _;
use proto_wire::status::{FleetStatus, GetFleetStatusRequest, GetFleetStatusResponse};
use tonic::Request;

use super::{DetailQueries, Views};
use crate::api::auth::{Action, Caller, Guarded};
use crate::api::status::{Reply, names};
use crate::limits;
use crate::status::Indexer;

impl DetailQueries {
    pub(in crate::api::status) async fn get_fleet_status(
        &self,
        caller: Caller,
        request: Request<GetFleetStatusRequest>,
    ) -> Reply<Guarded<GetFleetStatusResponse>> {
        let query = request.get_ref().clone();
        let selector = names::selector(&query.selector)?;
        if !query.allow_missing {
            let (fleet, visible) = (caller.state.fleet(), caller.visible());
            query.clusters.iter().try_for_each(|name| names::check_cluster(fleet, visible.as_ref(), name))?;
            names::bundles(fleet, visible.as_ref(), &query.bundles)?;
        }
        let (follow, min_applied_index, indexer) = (query.follow, query.min_applied_index, Arc::clone(&self.indexer));
        let compute = move |views: &Views, caller: &Caller| {
            let bundles = names::lenient_bundles(caller, &query.bundles);
            let clusters = select(&indexer, caller, &query, &selector, &bundles);
            parts(views.status(caller, clusters.as_deref(), &bundles))
        };
        if follow {
            return self.follow(&caller, request.map(drop), min_applied_index, compute);
        }
        let parts = self.read(caller.clone(), move |views, caller| Ok(compute(views, caller))).await?;
        let log = self.views.replicas.log();
        Ok(parts.map(|parts| caller.guard(log, Action::Read, futures::stream::iter(parts.into_iter().map(Ok)))))
    }
}

/// The names of the selected clusters; `None` for all. The index finds them, so that only their views are computed.
fn select(
    indexer: &Indexer,
    caller: &Caller,
    query: &GetFleetStatusRequest,
    selector: &Selector,
    bundles: &[String],
) -> Option<Vec<String>> {
    let is_by_state = query.unhealthy || query.behind || query.suspended;
    if !is_by_state && *selector == Selector::default() {
        return (!query.clusters.is_empty()).then(|| query.clusters.clone());
    }
    let filter = Filter {
        selector: selector.clone(),
        clusters: query.clusters.iter().cloned().collect(),
        bundles: if is_by_state { bundles.iter().cloned().collect() } else { BTreeSet::new() },
        unhealthy: query.unhealthy,
        behind: query.behind,
        suspended: query.suspended,
        scope: caller.scope(),
        ..Filter::default()
    };
    Some(indexer.read_current(|index| index.select(&filter).clusters(None).map(|row| row.name.to_string()).collect()))
}

/// Returns at least one part. Only a single large source or cluster makes one exceed a page.
fn parts(mut status: FleetStatus) -> Vec<GetFleetStatusResponse> {
    let (mut sources, clusters) = (std::mem::take(&mut status.sources), std::mem::take(&mut status.clusters));
    sources.sort_by(|a, b| a.name.cmp(&b.name));
    let (mut parts, mut part, mut bytes) = (Vec::new(), status.clone(), 0);
    let mut make_room = |part: &mut FleetStatus, size: usize| {
        if bytes > 0 && bytes + size > limits::PAGE_BYTES_MAX {
            parts.push(GetFleetStatusResponse { part: Some(std::mem::replace(part, status.clone())), complete: false });
            bytes = 0;
        }
        bytes += size;
    };
    for source in sources {
        make_room(&mut part, source.encoded_len());
        part.sources.push(source);
    }
    for cluster in clusters {
        make_room(&mut part, cluster.encoded_len());
        part.clusters.push(cluster);
    }
    parts.push(GetFleetStatusResponse { part: Some(part), complete: true });
    parts
}

#[cfg(test)]
mod tests {
    use proto_wire::status::{ClusterDetails, SourceDetails};

    use super::*;

    #[test]
    fn snapshot_is_cut_into_pages_of_which_the_last_completes_it() {
        let shape = |status| -> Vec<_> {
            let parts = parts(status).into_iter().map(|message| (message.part.unwrap_or_default(), message.complete));
            parts
                .map(|(part, complete)| (part.applied_index, part.sources.len(), part.clusters.len(), complete))
                .collect()
        };
        let cluster = ClusterDetails { name: "x".repeat(limits::PAGE_BYTES_MAX / 3), ..ClusterDetails::default() };
        let (sources, clusters) = (vec![SourceDetails::default()], vec![cluster; 5]);
        let status = FleetStatus { applied_index: 7, sources, clusters, recovery: None };
        assert_eq!(shape(status), [(7, 1, 2, false), (7, 0, 2, false), (7, 0, 1, true)]);
        assert_eq!(shape(FleetStatus::default()), [(0, 0, 0, true)]);
    }
}

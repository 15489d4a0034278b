//! Answers `ListVersions` and `CompareVersions` from stored content, without asking any spoke.

use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_views::status::StatusSource;
use hub_views::status::changes::{Transition, compare};
use hub_views::status::versions::{Cell, Grouping, ImagePattern, VersionCount, VersionIndex, applied_content};
use parking_lot::Mutex;
use proto_model::Digest;
use proto_model::hook::Event;
use proto_wire::status as wire;
use proto_wire::status::list_versions_request::GroupBy;
use tonic::Status;

use super::fleet_wire::{self, count};
use super::paging::Page;
use super::{Reply, changes, fleet, names};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::read::read;
use crate::status::{Indexer, StatusStore};
use crate::storage::BodyCache;

#[derive(Clone)]
pub(crate) struct VersionQueries {
    indexer: Arc<Indexer>,
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    versions: Arc<Mutex<VersionIndex>>,
}

impl Bodies for VersionQueries {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest)
    }
}

impl VersionQueries {
    pub(crate) fn new(indexer: Arc<Indexer>, bodies: Arc<BodyCache>, status: Arc<StatusStore>) -> Self {
        Self { status, indexer, bodies, versions: Arc::default() }
    }

    pub(super) async fn list(
        &self,
        caller: Caller,
        mut request: wire::ListVersionsRequest,
    ) -> Reply<wire::ListVersionsResponse> {
        let (size, token) = (std::mem::take(&mut request.page_size), std::mem::take(&mut request.page_token));
        let page = Page::<(String, String)>::new(size, &token, &request)?;
        let wire::ListVersionsRequest { filter, group_by, image, .. } = request;
        let grouping = match group_by {
            Some(GroupBy::ByLabel(key)) => fleet::check_by_label(&key).map(|()| Grouping::Label(key))?,
            Some(GroupBy::ByCluster(true)) => Grouping::Cluster,
            Some(GroupBy::ByCluster(false)) | None => Grouping::None,
        };
        let pattern = (!image.is_empty()).then(|| image.parse::<ImagePattern>()).transpose();
        let pattern = pattern.map_err(|cause| invalid_field("image", format!("image: {cause}")))?;
        let this = self.clone();
        read(caller, move |caller| {
            let axes = this.indexer.read_current(|index| {
                fleet_wire::filter(index, caller.scope(), filter).map(|filter| index.select(&filter).axes(&grouping))
            })?;
            let mut versions = this.versions.lock();
            let matrix = versions.matrix(&axes, &this);
            let after = page.after.as_ref().map(|(bundle, group)| (bundle.as_str(), group.as_str()));
            let cells = matrix.cells(pattern.as_ref(), after).map(|found| cell(found, pattern.as_ref(), &*this.status));
            let (cells, next_page_token) =
                page.fill(cells.map(|cell| ((cell.bundle.clone(), cell.group.clone()), cell)));
            let incomplete_deployments = count(matrix.incomplete_deployments());
            Ok(wire::ListVersionsResponse { cells, next_page_token, incomplete_deployments })
        })
        .await
    }

    pub(super) async fn compare(
        &self,
        caller: Caller,
        request: wire::CompareVersionsRequest,
    ) -> Reply<wire::CompareVersionsResponse> {
        let bodies = Arc::clone(&self.bodies);
        read(caller, move |caller| {
            let (fleet, visible) = (caller.state.fleet(), caller.visible());
            let name = names::bundles(fleet, visible.as_ref(), std::slice::from_ref(&request.bundle))?;
            let name = name.into_iter().next().unwrap_or_default();
            let covered = visible.as_ref().map(|visible| visible.clusters_of(&name));
            let applied = |cluster: &str| {
                names::check_cluster(fleet, visible.as_ref(), cluster)?;
                let number = fleet.clusters().get(cluster).map(|known| known.number);
                let number = number.filter(|number| covered.as_ref().is_none_or(|covered| covered.contains(*number)));
                let content = number.and_then(|number| applied_content(fleet, &name, number));
                number.zip(content).ok_or_else(|| {
                    Status::failed_precondition(format!(
                        "cluster {cluster} has not reported {name} as Applied; see `drover explain {cluster}`"
                    ))
                })
            };
            let ((_, before), (cluster, after)) = (applied(&request.from_cluster)?, applied(&request.to_cluster)?);
            let transition = Transition { cluster, before: Some(before), after: Some(after) };
            let found = compare(&[transition], Event::Upgrade, &|digest| bodies.store().get(digest).ok().flatten());
            Ok(wire::CompareVersionsResponse {
                changes: found.sets.into_iter().next().map(|set| changes::change_set(fleet, set, 1)),
                variables: found.variables.into_iter().map(|(change, _)| changes::field(change)).collect(),
                variables_omitted: count(found.variables_omitted as u64),
            })
        })
        .await
    }
}

fn cell(cell: Cell<'_>, pattern: Option<&ImagePattern>, status: &dyn StatusSource) -> wire::VersionCell {
    let version = |found: VersionCount<'_>| {
        let images = found.version.images.iter().filter(|image| pattern.is_none_or(|pattern| pattern.matches(image)));
        let report = found.not_running_example.and_then(|cluster| status.report(cluster, cell.bundle));
        let is_idle = |image: &String| report.as_ref().is_some_and(|report| report.release.idle_images.contains(image));
        wire::Version {
            not_running: count(found.not_running),
            not_running_images: images.clone().map(ToString::to_string).filter(is_idle).collect(),
            images: images.map(|image| String::from(&**image)).collect(),
            charts: found.version.charts.iter().map(ToString::to_string).collect(),
            commit: String::from(&*found.version.commit),
            incomplete: found.version.is_incomplete,
            partial: found.is_partial,
            clusters: count(found.clusters),
            example_clusters: found.example_clusters.into_iter().map(str::to_owned).collect(),
            offline: count(found.offline),
            unconfirmed: count(found.unconfirmed),
        }
    };
    wire::VersionCell {
        bundle: cell.bundle.to_owned(),
        group: cell.group.to_owned(),
        versions: cell.versions.into_iter().map(version).collect(),
        versions_omitted: count(cell.versions_omitted),
        clusters: count(cell.clusters),
        unreported: count(cell.unreported),
    }
}

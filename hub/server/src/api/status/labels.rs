//! Lists the labels of the clusters in the caller's scope.

use std::collections::BTreeMap;

use proto_wire::status as wire;
use tonic::Status;

use super::paging::Page;
use crate::api::auth::Caller;

pub(super) fn list(caller: &Caller, request: &wire::ListLabelsRequest) -> Result<wire::ListLabelsResponse, Status> {
    let page = Page::<(String, String)>::new(request.page_size, &request.page_token, &request.search)?;
    let covered = caller.visible().map(|visible| visible.clusters());
    let clusters = caller.state.fleet().clusters().values();
    let clusters = clusters.filter(|cluster| covered.as_ref().is_none_or(|covered| covered.contains(cluster.number)));
    let mut counts: BTreeMap<(String, String), u32> = BTreeMap::new();
    for label in clusters.flat_map(|cluster| cluster.labels()) {
        *counts.entry(label).or_default() += 1;
    }
    let search = request.search.to_lowercase();
    let found = counts.into_iter().filter(|(label, _)| {
        Some(label) > page.after.as_ref() && format!("{}={}", label.0, label.1).to_lowercase().contains(&search)
    });
    let (labels, next_page_token) = page
        .fill(found.map(|(label, clusters)| (label.clone(), wire::Label { key: label.0, value: label.1, clusters })));
    Ok(wire::ListLabelsResponse { labels, next_page_token })
}

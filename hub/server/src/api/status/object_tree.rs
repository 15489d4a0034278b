//! Serves `ListObjectTree` and `GetObject`: asks a cluster's spoke for live objects and their descendants.

use proto_model::object_list::is_listable;
use proto_model::object_tree::{ContainerSummary, ObjectTree, TreeNode, TreeQuery, WarningEvent};
use proto_model::query::{Answer, Question};
use proto_model::{GroupKind, Identity};
use proto_wire::{status as wire, timestamp};
use tonic::Status;

use super::objects::{object, page_query, token_after};
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::spokes::{QueryError, SpokeCaller};

pub(super) async fn list(
    spokes: &SpokeCaller,
    caller: &Caller,
    request: wire::ListObjectTreeRequest,
) -> Result<wire::ListObjectTreeResponse, Status> {
    let wire::ListObjectTreeRequest { cluster, bundle, page_size, page_token } = request;
    let bundle = caller.deployed_bundle(&cluster, bundle)?;
    let (scope, query) = page_query(wire::ListObjectsRequest { cluster, bundle, page_size, page_token })?;
    let tree = ask(spokes, caller, &scope.cluster, &scope.bundle, TreeQuery::Page(query)).await?;
    let last = tree.nodes.iter().rfind(|node| node.depth == 0).filter(|_| tree.has_more);
    Ok(wire::ListObjectTreeResponse {
        next_page_token: last.map(|last| token_after(&last.status, &scope)).transpose()?.unwrap_or_default(),
        nodes: tree.nodes.into_iter().map(node).collect(),
        total_size: i32::try_from(tree.total).unwrap_or(i32::MAX),
        gaps: tree.gaps,
    })
}

pub(super) async fn get(
    spokes: &SpokeCaller,
    caller: &Caller,
    request: wire::GetObjectRequest,
) -> Result<wire::GetObjectResponse, Status> {
    let (cluster, wanted) = (request.cluster, request.object.unwrap_or_default());
    let bundle = caller.deployed_bundle(&cluster, request.bundle)?;
    let kind = GroupKind { group: wanted.group, kind: wanted.kind };
    let wanted = Identity { kind, namespace: wanted.namespace, name: wanted.name };
    if !is_listable(&wanted) {
        let limit = limits::OBJECT_LIST_NAME_BYTES_MAX;
        return Err(invalid_field("object", format!("the object needs a kind and a name, of at most {limit} bytes")));
    }
    let tree = ask(spokes, caller, &cluster, &bundle, TreeQuery::Object(wanted.clone())).await?;
    if tree.nodes.is_empty() {
        return Err(Status::not_found(format!(
            "{wanted} was deleted, or does not belong to {bundle} in {cluster}; `drover get objects {cluster} {bundle} \
             --tree` lists the current objects"
        )));
    }
    Ok(wire::GetObjectResponse {
        nodes: tree.nodes.into_iter().map(node).collect(),
        owners: tree.owners.into_iter().map(name).collect(),
        warnings: tree.events.into_iter().map(warning).collect(),
        manifest: tree.manifest,
        gaps: tree.gaps,
    })
}

/// Hides the names of bundles outside the caller's scope. A shared Namespace lists all its owners.
async fn ask(
    spokes: &SpokeCaller,
    caller: &Caller,
    cluster: &str,
    bundle: &str,
    query: TreeQuery,
) -> Result<ObjectTree, Status> {
    let answer = spokes.ask(cluster, bundle, Question::Tree(query)).await?;
    let Answer::Tree(tree) = &*answer else { return Err(QueryError::WrongAnswer.into()) };
    let mut tree = tree.clone();
    if let Some(visible) = caller.visible() {
        let messages = tree.nodes.iter_mut().map(|node| &mut node.status.message);
        let texts = messages.chain(tree.events.iter_mut().map(|event| &mut event.message)).chain([&mut tree.manifest]);
        texts.for_each(|text| *text = visible.mask(caller.state.fleet(), text));
    }
    Ok(tree)
}

fn node(node: TreeNode) -> wire::ObjectNode {
    wire::ObjectNode {
        object: Some(object(&node.status)),
        depth: node.depth,
        children_omitted: node.omitted_children,
        create_time: timestamp(node.created_unix_millis),
        pod: node.pod.map(|pod| wire::PodDetails {
            restarts: pod.restarts(),
            phase: pod.phase,
            node: pod.node,
            containers: pod.containers.into_iter().map(container).collect(),
        }),
    }
}

fn container(container: ContainerSummary) -> wire::ContainerDetails {
    let ContainerSummary { name, image, is_init, is_ready, restarts, state, last_exit } = container;
    wire::ContainerDetails { name, image, init: is_init, ready: is_ready, restarts, state, last_exit }
}

fn name(Identity { kind: GroupKind { group, kind }, namespace, name }: Identity) -> wire::ObjectName {
    wire::ObjectName { group, kind, namespace, name }
}

fn warning(WarningEvent { object, reason, message, count, last_unix_millis }: WarningEvent) -> wire::ObjectWarning {
    wire::ObjectWarning { object: Some(name(object)), reason, message, count, last_time: timestamp(last_unix_millis) }
}

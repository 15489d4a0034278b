//! Converts questions about a bundle's tree of objects, and their answers, to and from protobuf.

use proto_model::limits;
use proto_model::object_tree::{ContainerSummary, ObjectTree, PodSummary, TreeNode, TreeQuery, WarningEvent};

use super::report::{read_identity, write_identity};
use super::{WireError, at_most, object_list, required};
use crate::sync::tree_question::Subject;
use crate::{status, sync as msg};

pub(super) fn write_question(query: &TreeQuery) -> msg::TreeQuestion {
    let subject = match query {
        TreeQuery::Page(page) => Subject::Page(object_list::write_question(page)),
        TreeQuery::Object(identity) => Subject::Object(write_identity(identity)),
    };
    msg::TreeQuestion { subject: Some(subject) }
}

pub(super) fn read_question(question: msg::TreeQuestion) -> Result<TreeQuery, WireError> {
    Ok(match question.subject.ok_or(WireError::UnknownField("query"))? {
        Subject::Page(page) => TreeQuery::Page(object_list::read_question(page)?),
        Subject::Object(identity) => TreeQuery::Object(read_identity(identity)?),
    })
}

pub(super) fn write_tree(tree: &ObjectTree) -> msg::ObjectTree {
    let ObjectTree { nodes, gaps, total, has_more, owners, events, manifest } = tree.clone();
    let event = |WarningEvent { object, reason, message, count, last_unix_millis }: WarningEvent| msg::WarningEvent {
        object: Some(write_identity(&object)),
        reason,
        message,
        count,
        last_unix_millis,
    };
    let (nodes, events) = (nodes.into_iter().map(write_node).collect(), events.into_iter().map(event).collect());
    let owners = owners.iter().map(write_identity).collect();
    msg::ObjectTree { nodes, gaps, total, has_more, owners, events, manifest }
}

pub(super) fn read_tree(tree: msg::ObjectTree) -> Result<ObjectTree, WireError> {
    let msg::ObjectTree { nodes, gaps, total, has_more, owners, events, manifest } = tree;
    at_most("tree.gaps", gaps.len(), limits::TREE_GAPS_MAX)?;
    at_most("tree.events", events.len(), limits::TREE_EVENTS_MAX)?;
    at_most("tree.manifest", manifest.len(), limits::LIVE_MANIFEST_BYTES_MAX)?;
    let nodes = nodes.into_iter().map(read_node).collect::<Result<_, _>>()?;
    let owners = owners.into_iter().map(read_identity).collect::<Result<_, _>>()?;
    let events = events.into_iter().map(read_event).collect::<Result<_, _>>()?;
    Ok(ObjectTree { nodes, gaps, total, has_more, owners, events, manifest })
}

fn read_event(event: msg::WarningEvent) -> Result<WarningEvent, WireError> {
    let msg::WarningEvent { object, reason, message, count, last_unix_millis } = event;
    let object = read_identity(required("event.object", object)?)?;
    Ok(WarningEvent { object, reason, message, count, last_unix_millis })
}

fn write_node(node: TreeNode) -> msg::TreeNode {
    let TreeNode { status, depth, omitted_children, created_unix_millis, pod } = node;
    let pod = pod.map(|PodSummary { phase, node, containers }| {
        let containers = containers.into_iter().map(|container| {
            let ContainerSummary { name, image, is_init, is_ready, restarts, state, last_exit } = container;
            msg::ContainerSummary { name, image, is_init, is_ready, restarts, state, last_exit }
        });
        msg::PodSummary { phase, node, containers: containers.collect() }
    });
    msg::TreeNode {
        status: Some(object_list::write_object(&status)),
        depth,
        omitted_children,
        created_unix_millis,
        pod,
    }
}

fn read_node(node: msg::TreeNode) -> Result<TreeNode, WireError> {
    let msg::TreeNode { status, depth, omitted_children, created_unix_millis, pod } = node;
    at_most("node.depth", depth as usize, limits::TREE_DEPTH_MAX as usize)?;
    let pod = pod.map(|msg::PodSummary { phase, node, containers }| {
        let containers = containers.into_iter().map(|container| {
            let msg::ContainerSummary { name, image, is_init, is_ready, restarts, state, last_exit } = container;
            ContainerSummary { name, image, is_init, is_ready, restarts, state, last_exit }
        });
        PodSummary { phase, node, containers: containers.collect() }
    });
    let status = object_list::read_object(required("node.status", status)?)?;
    Ok(TreeNode { status, depth, omitted_children, created_unix_millis, pod })
}

/// A list is a tree without descendants, so that a client can show both in one way.
impl From<status::ListObjectsResponse> for status::ListObjectTreeResponse {
    fn from(list: status::ListObjectsResponse) -> Self {
        let status::ListObjectsResponse { objects, next_page_token, total_size } = list;
        let nodes = objects.into_iter().map(|object| status::ObjectNode { object: Some(object), ..Default::default() });
        Self { nodes: nodes.collect(), next_page_token, total_size, gaps: Vec::new() }
    }
}

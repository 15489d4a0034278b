//! Answers a question about the tree, within the size of one answer.

use std::cmp::Reverse;

use proto_model::Identity;
use proto_model::object_list::ObjectPage;
use proto_model::object_tree::{ObjectTree, TreeNode, is_named};
use proto_model::printable::truncate;
use serde_json::Value as Json;

use super::walk::{Entry, Walk, is_child_kind};
use super::{Root, Scope, events};
use crate::limits;
use crate::port::Cluster;

/// An upper bound for the numbers, protobuf tags and lengths of one node or container.
const FRAMING_BYTES: usize = 64;
/// What is left of each string in a manifest that is too large.
const CUT_STRING_BYTES: usize = 1_024;
const CUT_DEPTH_MAX: usize = 16;

/// A question, with all that the agent knows about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeRead {
    pub scope: Scope,
    pub subject: Subject,
    pub now_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    Page(ObjectPage),
    Object(Identity),
}

impl TreeRead {
    /// The caller sets the time limit.
    pub async fn run(self, cluster: &dyn Cluster) -> Result<ObjectTree, String> {
        let Self { scope, subject, now_unix_millis } = self;
        let result = match subject {
            Subject::Page(page) => {
                let walk = Walk::run(cluster, scope_of_page(scope, &page), None, now_unix_millis).await;
                Ok(page_tree(walk, &page))
            }
            Subject::Object(wanted) => {
                let scope = scope_of_object(scope, &wanted);
                object_tree(Walk::run(cluster, scope, Some(wanted.clone()), now_unix_millis).await, &wanted).await
            }
        };
        result.map_err(|reason| truncate(reason, limits::FAILURE_BYTES_MAX))
    }
}

fn scope_of_page(scope: Scope, page: &ObjectPage) -> Scope {
    let roots = page.objects.iter().map(|status| {
        // The page has shortened a name that no cluster would accept.
        let invalid = || Root { status: status.clone(), version: String::new(), uid: None, marks: Default::default() };
        scope.roots.iter().find(|root| root.status.object == status.object).cloned().unwrap_or_else(invalid)
    });
    Scope { roots: roots.collect(), account: scope.account }
}

fn scope_of_object(mut scope: Scope, wanted: &Identity) -> Scope {
    if scope.roots.iter().any(|root| root.status.object == *wanted) {
        scope.roots.retain(|root| root.status.object == *wanted);
    } else if !is_child_kind(&wanted.kind.kind) || scope.roots.iter().any(|root| is_named(&root.status.object, wanted))
    {
        scope.roots.retain(|root| is_named(&root.status.object, wanted));
    } else if !wanted.namespace.is_empty() {
        scope.roots.retain(|root| root.status.object.namespace == wanted.namespace);
    }
    scope
}

fn page_tree(walk: Walk<'_>, page: &ObjectPage) -> ObjectTree {
    let (mut rows, mut listed) = (Rows::new(&walk.entries), 0);
    while listed < page.objects.len() && rows.bytes < limits::OBJECT_LIST_BYTES_MAX {
        rows.add(listed, 0, rows.bytes + limits::SUBTREE_BYTES_MAX);
        listed += 1;
    }
    let has_more = page.has_more || listed < page.objects.len();
    ObjectTree { nodes: rows.nodes, gaps: walk.reader.gaps, total: page.total, has_more, ..ObjectTree::default() }
}

async fn object_tree(mut walk: Walk<'_>, wanted: &Identity) -> Result<ObjectTree, String> {
    let Some(index) = find(&walk, wanted)? else { return Ok(ObjectTree::default()) };
    let mut tree = ObjectTree::default();
    if let Some(manifest) = walk.entries[index].manifest.take() {
        tree.manifest = manifest.to_string();
        if tree.manifest.len() > limits::LIVE_MANIFEST_BYTES_MAX {
            tree.manifest = shorten(manifest);
            let limit = limits::LIVE_MANIFEST_BYTES_MAX / 1024;
            walk.reader.note(format!("the manifest is larger than {limit} KiB; each cut is marked with …"));
        }
        tree.events = events::warnings(&mut walk, index).await;
    } else if walk.entries[index].uid.is_none() {
        let identity = walk.entries[index].identity();
        walk.reader.note(format!("{identity} does not exist in the cluster, or the bundle does not own it"));
    }
    tree.owners = walk.lineage(index).skip(1).map(|owner| walk.entries[owner].identity().clone()).collect();
    tree.owners.reverse();
    let mut rows = Rows::new(&walk.entries);
    rows.add(index, 0, limits::SUBTREE_BYTES_MAX);
    Ok(ObjectTree { nodes: rows.nodes, gaps: walk.reader.gaps, ..tree })
}

/// `None` only if the object is known not to be there.
fn find(walk: &Walk<'_>, wanted: &Identity) -> Result<Option<usize>, String> {
    let mut named = walk.entries.iter().map(Entry::identity).enumerate().filter(|(_, object)| is_named(object, wanted));
    match (named.next(), named.next()) {
        (Some((_, first)), Some((_, second))) if first != wanted => {
            Err(format!("the bundle has both {first} and {second}; give the namespace or the API group"))
        }
        (Some((index, _)), _) => Ok(Some(index)),
        (None, _) if walk.reader.gaps.is_empty() => Ok(None),
        (None, _) => Err(format!("{wanted} was not found in what could be read: {}", walk.reader.gaps.join("; "))),
    }
}

/// Lists entries depth first.
struct Rows<'a> {
    entries: &'a [Entry],
    /// Ordered by the worst object in or below each child.
    children: Vec<Vec<usize>>,
    nodes: Vec<TreeNode>,
    bytes: usize,
}

impl<'a> Rows<'a> {
    fn new(entries: &'a [Entry]) -> Self {
        let mut worst: Vec<_> = entries.iter().map(|entry| entry.rank).collect();
        let mut children: Vec<Vec<usize>> = vec![Vec::new(); entries.len()];
        for (index, entry) in entries.iter().enumerate().rev() {
            children[index].sort_by_key(|child| (Reverse(worst[*child]), *child));
            let Some(parent) = entry.parent else { continue };
            // A Deployment keeps ten empty ReplicaSets as its history.
            let is_empty = entry.identity().kind.is("apps", "ReplicaSet") && children[index].is_empty();
            if !(is_empty && entry.is_scaled_down) {
                worst[parent] = worst[parent].max(worst[index]);
                children[parent].push(index);
            }
        }
        Self { entries, children, nodes: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, index: usize, depth: u32, bytes_max: usize) {
        let (mut node, at) = (TreeNode { depth, ..self.entries[index].node.clone() }, self.nodes.len());
        if let Some(pod) = &mut node.pod {
            let omitted = pod.containers.len().saturating_sub(limits::TREE_CONTAINERS_MAX);
            pod.containers.truncate(limits::TREE_CONTAINERS_MAX);
            node.omitted_children = omitted as u32;
        }
        self.bytes += bytes(&node);
        self.nodes.push(node);
        for (position, child) in std::mem::take(&mut self.children[index]).into_iter().enumerate() {
            if position < limits::TREE_CHILDREN_MAX && depth < limits::TREE_DEPTH_MAX && self.bytes < bytes_max {
                self.add(child, depth + 1, bytes_max);
            } else {
                self.nodes[at].omitted_children += 1;
            }
        }
    }
}

fn bytes(node: &TreeNode) -> usize {
    let sum = |texts: &[&String]| FRAMING_BYTES + texts.iter().map(|text| text.len()).sum::<usize>();
    let pod = node.pod.as_ref().map_or(0, |pod| {
        let containers = pod.containers.iter();
        let sizes = containers
            .map(|container| sum(&[&container.name, &container.image, &container.state, &container.last_exit]));
        sum(&[&pod.phase, &pod.node]) + sizes.sum::<usize>()
    });
    sum(&[&node.status.object.to_string(), &node.status.message]) + pod
}

/// Cuts long strings, and then the deepest levels, until the manifest fits.
fn shorten(mut manifest: Json) -> String {
    let mut attempts = (0..=CUT_DEPTH_MAX).rev().map(|depth| {
        cut(&mut manifest, depth);
        manifest.to_string()
    });
    attempts.find(|text| text.len() <= limits::LIVE_MANIFEST_BYTES_MAX).unwrap_or_default()
}

fn cut(value: &mut Json, depth: usize) {
    match value {
        Json::String(text) => *text = truncate(std::mem::take(text), CUT_STRING_BYTES),
        Json::Array(_) | Json::Object(_) if depth == 0 => *value = "…".into(),
        Json::Array(items) => items.iter_mut().for_each(|item| cut(item, depth - 1)),
        Json::Object(fields) => fields.values_mut().for_each(|field| cut(field, depth - 1)),
        _ => {}
    }
}

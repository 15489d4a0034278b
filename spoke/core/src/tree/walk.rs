//! Finds the descendants of a bundle's objects.
//!
//! Each namespace is listed once for each kind, owners before the kinds that they create. A page is summarized before the
//! next is read, so memory does not grow with the size of the objects.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::object_tree::{TreeNode, is_named};
use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use super::reader::{Listing, Reader, Selector, items, text};
use super::secrets::Secrets;
use super::summary::{Rank, summarize};
use super::{Root, Scope};
use crate::limits;
use crate::object::health::is_built_in;
use crate::port::Cluster;

const CLAIM: &str = "PersistentVolumeClaim";

/// The group and kind of each possible child, with the built-in kinds that create it. A custom resource may create any.
const CHILDREN: [(&str, &str, &[&str]); 8] = [
    ("apps", "Deployment", &[]),
    ("apps", "StatefulSet", &[]),
    ("apps", "DaemonSet", &[]),
    ("batch", "CronJob", &[]),
    ("apps", "ReplicaSet", &["Deployment"]),
    ("batch", "Job", &["CronJob"]),
    ("", "Pod", &["ReplicaSet", "StatefulSet", "DaemonSet", "Job", "ReplicationController"]),
    ("", CLAIM, &["StatefulSet", "Pod"]),
];

pub(super) struct Walk<'a> {
    pub(super) reader: Reader<'a>,
    /// The scope's roots in their order, and then each descendant after its parent.
    pub(super) entries: Vec<Entry>,
    by_uid: BTreeMap<String, usize>,
    /// The object whose manifest is kept.
    wanted: Option<Identity>,
    now_secs: u64,
}

pub(super) struct Entry {
    pub(super) node: TreeNode,
    pub(super) uid: Option<String>,
    pub(super) parent: Option<usize>,
    pub(super) rank: Rank,
    /// `None` if the object was not read. Its children cannot be masked then, so they are left out.
    pub(super) secrets: Option<Secrets>,
    /// Masked.
    pub(super) manifest: Option<Json>,
    pub(super) is_scaled_down: bool,
    /// A root that has yet to be read.
    unread: Option<Root>,
    /// Labels that all its ReplicaSets and Pods have.
    selector: Selector,
    /// A StatefulSet's claims have no owner by default. Their names are one of these and an ordinal.
    claim_prefixes: Vec<String>,
    has_ephemeral_claims: bool,
}

impl Entry {
    fn new(node: TreeNode, uid: Option<String>) -> Self {
        Self {
            node,
            uid,
            parent: None,
            rank: Rank::default(),
            secrets: None,
            manifest: None,
            is_scaled_down: false,
            unread: None,
            selector: Selector::new(),
            claim_prefixes: Vec::new(),
            has_ephemeral_claims: false,
        }
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.node.status.object
    }

    fn may_create(&self, kind: &str, creators: &[&str]) -> bool {
        let own = &self.identity().kind;
        match kind {
            _ if self.uid.is_none() || self.unread.is_none() && self.secrets.is_none() => false,
            _ if !is_built_in(&own.group) => true,
            CLAIM => self.has_ephemeral_claims || !self.claim_prefixes.is_empty(),
            _ => creators.contains(&own.kind.as_str()),
        }
    }

    fn has_claim(&self, claim: &Identity) -> bool {
        let mut ordinals = self.claim_prefixes.iter().filter_map(|prefix| claim.name.strip_prefix(prefix.as_str()));
        claim.namespace == self.identity().namespace && ordinals.any(|ordinal| ordinal.parse::<u32>().is_ok())
    }
}

/// Whether an object of this kind, in any case, can be a descendant.
pub(super) fn is_child_kind(kind: &str) -> bool {
    CHILDREN.iter().any(|(_, child, _)| child.eq_ignore_ascii_case(kind))
}

fn is_workload(kind: &GroupKind) -> bool {
    is_built_in(&kind.group) && CHILDREN.iter().any(|(_, _, creators)| creators.contains(&kind.kind.as_str()))
}

impl<'a> Walk<'a> {
    pub(super) async fn run(cluster: &'a dyn Cluster, scope: Scope, wanted: Option<Identity>, now_millis: u64) -> Self {
        let reader = Reader::new(cluster, scope.account);
        let mut walk =
            Self { reader, entries: Vec::new(), by_uid: BTreeMap::new(), wanted, now_secs: now_millis / 1000 };
        let mut namespaces = BTreeSet::new();
        for root in scope.roots {
            let identity = root.status.object.clone();
            let entry = Entry::new(root.status.clone().into(), root.uid.clone());
            let index = walk.push(Entry { unread: Some(root), ..entry });
            // A custom resource is read only once it turns out to have a child.
            if is_workload(&identity.kind) || walk.is_wanted(&identity) {
                walk.read_root(index).await;
            }
            namespaces.insert(identity.namespace);
        }
        namespaces.remove("");
        for namespace in namespaces {
            for (kind, creators) in child_kinds() {
                if let Some(labels) = walk.selector(&namespace, &kind.kind, creators) {
                    walk.add_children(&namespace, kind, labels).await;
                }
            }
        }
        walk
    }

    pub(super) fn index_of(&self, uid: &str) -> Option<usize> {
        self.by_uid.get(uid).copied()
    }

    /// An entry and then its owners.
    pub(super) fn lineage(&self, index: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(index), |index| self.entries[*index].parent)
    }

    fn is_wanted(&self, identity: &Identity) -> bool {
        self.wanted.as_ref().is_some_and(|wanted| is_named(identity, wanted))
    }

    fn push(&mut self, entry: Entry) -> usize {
        let index = self.entries.len();
        self.by_uid.extend(entry.uid.clone().map(|uid| (uid, index)));
        self.entries.push(entry);
        index
    }

    async fn read_root(&mut self, index: usize) {
        let Some(Root { status, version, uid: Some(uid), marks }) = self.entries[index].unread.take() else { return };
        let Some(object) = self.reader.get(&status.object, &version, &uid).await else { return };
        let mut entry = self.entry(status.object.clone(), &object, Secrets::of_root(&object, marks));
        // The reconciler also knows of custom checks and failed applies.
        entry.node.status = status;
        self.entries[index] = entry;
    }

    fn entry(&self, identity: Identity, object: &Json, secrets: Secrets) -> Entry {
        let labels = object["spec"]["selector"]["matchLabels"].as_object().filter(|_| is_workload(&identity.kind));
        let labels = labels.into_iter().flatten();
        let is_stateful = identity.kind.is("apps", "StatefulSet");
        let claims = items(object, "/spec/volumeClaimTemplates").iter().filter(|_| is_stateful);
        let (node, rank) = summarize(&identity, object, &secrets, self.now_secs);
        Entry {
            rank,
            manifest: self.is_wanted(&identity).then(|| secrets.mask(object)),
            secrets: Some(secrets),
            is_scaled_down: object["spec"]["replicas"] == 0,
            selector: labels.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect(),
            claim_prefixes: claims
                .map(|claim| format!("{}-{}-", text(claim, "/metadata/name"), identity.name))
                .collect(),
            has_ephemeral_claims: items(object, "/spec/volumes").iter().any(|volume| volume["ephemeral"].is_object()),
            ..Entry::new(node, Some(text(object, "/metadata/uid").to_owned()))
        }
    }

    /// The labels that the children of all possible parents share; `None` if there is no such parent.
    fn selector(&self, namespace: &str, kind: &str, creators: &[&str]) -> Option<Selector> {
        let mut parents = self
            .entries
            .iter()
            .filter(|entry| entry.identity().namespace == namespace && entry.may_create(kind, creators));
        let mut shared = parents.next()?.selector.clone();
        parents.for_each(|parent| shared.retain(|key, value| parent.selector.get(key) == Some(&*value)));
        // A claim that was restored from a backup may lack the labels.
        Some(if kind == CLAIM { Selector::new() } else { shared })
    }

    async fn add_children(&mut self, namespace: &str, kind: GroupKind, labels: Selector) {
        let mut listing = Listing::new(kind.clone(), namespace, labels, Selector::new());
        while let Some(page) = self.reader.next_page(&mut listing).await {
            for object in page {
                let name = text(&object, "/metadata/name").to_owned();
                let identity = Identity { kind: kind.clone(), namespace: namespace.to_owned(), name };
                let Some(parent) = self.parent_of(&identity, &object) else { continue };
                if self.descendants() == limits::TREE_DESCENDANTS_MAX {
                    let limit = limits::TREE_DESCENDANTS_MAX;
                    return self.reader.note(format!("only the first {limit} descendants were examined"));
                }
                self.read_root(parent).await;
                let Some(secrets) = &self.entries[parent].secrets else { continue };
                let entry = self.entry(identity, &object, secrets.of_child(&object));
                self.push(Entry { parent: Some(parent), ..entry });
            }
        }
    }

    fn descendants(&self) -> usize {
        self.entries.len() - self.entries.partition_point(|entry| entry.parent.is_none())
    }

    fn parent_of(&self, identity: &Identity, object: &Json) -> Option<usize> {
        if self.by_uid.contains_key(text(object, "/metadata/uid")) {
            return None;
        }
        // Any bundle can share a Namespace or CRD, so only an owner in the child's namespace counts.
        let owners = items(object, "/metadata/ownerReferences");
        let mut known = owners.iter().filter_map(|owner| self.index_of(text(owner, "/uid")));
        let owner = known.find(|index| self.entries[*index].identity().namespace == identity.namespace);
        let is_free_claim = identity.kind.kind == CLAIM
            && owners.is_empty()
            && proto_model::object::label(object, crate::port::OWNER_LABEL).is_none();
        if is_free_claim { self.entries.iter().position(|entry| entry.has_claim(identity)) } else { owner }
    }
}

fn child_kinds() -> [(GroupKind, &'static [&'static str]); 8] {
    CHILDREN.map(|(group, kind, creators)| (GroupKind { group: group.into(), kind: kind.into() }, creators))
}

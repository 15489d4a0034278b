//! Checks whether deleting a Namespace or CRD would also delete objects that Drover does not own.
//!
//! Kubernetes deletes a Namespace's contents with it, and a CRD's custom resources with it. Neither is deleted while it
//! contains an object that is in no inventory, except for objects that the platform injects and dependents of
//! inventoried objects. Cluster backends list the objects and feed them to a [`ContentsScan`]; the decision is made
//! only here.

mod injected;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

use crate::limits;

use injected::Origin;

/// The obstacles to deleting a Namespace or CRD.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The first few objects that Drover does not own.
    pub foreign: Vec<Identity>,
    /// The first few kinds that could not be listed, with the reason. These block the deletion too.
    pub unlisted: Vec<(GroupKind, String)>,
    /// There were too many objects to check.
    pub is_too_full: bool,
}

impl Contents {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.foreign.is_empty() && self.unlisted.is_empty() && !self.is_too_full
    }

    /// Describes the obstacle, worded to follow the object's name.
    #[must_use]
    pub fn describe(&self) -> String {
        if let Some(((kind, reason), _)) = self.unlisted.split_first()
            && self.foreign.is_empty()
        {
            return format!("may contain objects that Drover does not manage: cannot list kind {kind} ({reason})");
        }
        if self.foreign.is_empty() {
            let max = limits::CONTENTS_OBJECTS_MAX;
            return format!("contains more than {max} objects, too many to check their ownership; delete them first");
        }
        let names: Vec<String> = self.foreign.iter().map(ToString::to_string).collect();
        format!("contains objects that Drover does not manage: {}; delete or move them first", names.join(", "))
    }
}

/// The relevant metadata of one listed object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub identity: Identity,
    pub uid: String,
    /// uids of its owners, from `metadata.ownerReferences`.
    pub owners: Vec<String>,
    origin: Origin,
}

impl ListedObject {
    #[must_use]
    pub fn read(kind: &GroupKind, metadata: &Json) -> Self {
        let text = |of: &Json, key: &str| of.get(key).and_then(Json::as_str).unwrap_or_default().to_owned();
        let owners = metadata.get("ownerReferences").and_then(Json::as_array);
        let identity =
            Identity { kind: kind.clone(), namespace: text(metadata, "namespace"), name: text(metadata, "name") };
        Self {
            origin: Origin::of(&identity, metadata),
            identity,
            uid: text(metadata, "uid"),
            owners: owners.into_iter().flatten().map(|owner| text(owner, "uid")).collect(),
        }
    }
}

/// Classifies listed objects as foreign or safe to delete. They may arrive in any order.
#[derive(Debug, Default)]
pub struct ContentsScan {
    inventoried: Arc<BTreeSet<String>>,
    /// uids of the direct and indirect dependents of inventoried objects.
    owned: BTreeSet<String>,
    /// Objects whose owners have not been seen yet, by uid.
    unresolved: BTreeMap<String, ListedObject>,
    /// Service accounts and role bindings that may be deleted with the namespace.
    anchors: BTreeSet<Identity>,
    /// Objects that count as injected only beside an anchor, which may be listed later.
    companions: Vec<ListedObject>,
    seen: usize,
    contents: Contents,
}

impl ContentsScan {
    /// `inventoried` contains the uids of all objects in all inventories.
    #[must_use]
    pub fn new(inventoried: Arc<BTreeSet<String>>) -> Self {
        Self { inventoried, ..Self::default() }
    }

    pub fn add(&mut self, member: ListedObject) {
        self.seen += 1;
        if self.seen > limits::CONTENTS_OBJECTS_MAX {
            self.contents.is_too_full = true;
        } else if self.inventoried.contains(&member.uid) || member.origin == Origin::Injected {
            self.add_anchor(member.identity);
        } else if matches!(member.origin, Origin::InjectedWith(_)) {
            self.companions.push(member);
        } else {
            self.check_owners(member);
        }
    }

    fn add_anchor(&mut self, identity: Identity) {
        if injected::can_anchor(&identity.kind) {
            self.anchors.insert(identity);
        }
    }

    fn resolve_companions(&mut self) {
        // The listing stopped early, so anchors may be missing. Deletion is blocked already.
        if self.is_decided() {
            return;
        }
        let mut companions = std::mem::take(&mut self.companions);
        // Service accounts go first, because they anchor their Secrets.
        companions.sort_by_key(|member| !injected::can_anchor(&member.identity.kind));
        for member in companions {
            match &member.origin {
                Origin::InjectedWith(anchor) if self.anchors.contains(anchor) => self.add_anchor(member.identity),
                _ => self.check_owners(member),
            }
        }
    }

    fn check_owners(&mut self, member: ListedObject) {
        if member.owners.is_empty() {
            self.add_foreign(member.identity);
        } else if self.is_owned(&member) {
            self.owned.insert(member.uid);
        } else {
            self.unresolved.insert(member.uid.clone(), member);
        }
    }

    pub fn cannot_list(&mut self, kind: GroupKind, reason: impl Into<String>) {
        if self.contents.unlisted.len() < limits::CONTENTS_NAMED_MAX {
            self.contents.unlisted.push((kind, reason.into()));
        }
    }

    /// Whether deletion is already blocked, so that listing can stop.
    #[must_use]
    pub fn is_decided(&self) -> bool {
        !self.contents.foreign.is_empty() || self.contents.is_too_full
    }

    #[must_use]
    pub fn finish(mut self) -> Contents {
        self.resolve_companions();
        loop {
            let owned = self.unresolved.values().filter(|object| self.is_owned(object));
            let owned: Vec<String> = owned.map(|object| object.uid.clone()).collect();
            if owned.is_empty() {
                break;
            }
            self.unresolved.retain(|uid, _| !owned.contains(uid));
            self.owned.extend(owned);
        }
        for member in std::mem::take(&mut self.unresolved).into_values() {
            self.add_foreign(member.identity);
        }
        self.contents
    }

    fn add_foreign(&mut self, identity: Identity) {
        if self.contents.foreign.len() < limits::CONTENTS_NAMED_MAX {
            self.contents.foreign.push(identity);
        }
    }

    // Kubernetes garbage-collects an object only when all of its owners are gone.
    fn is_owned(&self, member: &ListedObject) -> bool {
        member.owners.iter().all(|uid| self.inventoried.contains(uid) || self.owned.contains(uid))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn member(kind: &str, name: &str, owners: &[&str]) -> ListedObject {
        let references: Vec<Json> = owners.iter().map(|uid| json!({"uid": uid})).collect();
        let metadata =
            json!({"name": name, "namespace": "shop", "uid": format!("uid-{name}"), "ownerReferences": references});
        ListedObject::read(&GroupKind::of("v1", kind), &metadata)
    }

    fn scan_all(members: &[ListedObject]) -> Contents {
        let inventoried = ["uid-ours".to_owned(), "uid-also".to_owned()];
        let mut scan = ContentsScan::new(Arc::new(inventoried.into()));
        members.iter().cloned().for_each(|object| scan.add(object));
        scan.finish()
    }

    #[test]
    fn injected_and_owned_objects_do_not_block_deletion() {
        let contents = scan_all(&[
            member("ServiceAccount", "default", &[]),
            member("ConfigMap", "kube-root-ca.crt", &[]),
            member("Event", "anything", &[]),
            member("ConfigMap", "ours", &[]),
            // Order does not matter: this Pod is listed before its ReplicaSet.
            member("Pod", "pod", &["uid-set"]),
            member("ReplicaSet", "set", &["uid-ours"]),
            member("Lease", "both", &["uid-ours", "uid-also"]),
        ]);
        assert!(contents.is_empty(), "{contents:?}");
    }

    #[test]
    fn the_first_few_foreign_objects_are_named() {
        let names = ["a", "b", "c", "d"];
        let all: Vec<ListedObject> = names.iter().map(|name| member("ConfigMap", name, &[])).collect();
        let contents = scan_all(&all);
        assert_eq!(contents.foreign.len(), limits::CONTENTS_NAMED_MAX);
        assert_eq!(
            contents.describe(),
            "contains objects that Drover does not manage: ConfigMap shop/a, ConfigMap shop/b, ConfigMap \
                 shop/c; delete or move them first"
        );
        for object in [
            member("ServiceAccount", "deployer", &[]),
            member("Secret", "default", &[]),
            member("Pod", "of-theirs", &["uid-theirs"]),
            member("Pod", "of-both", &["uid-ours", "uid-theirs"]),
        ] {
            assert_eq!(scan_all(std::slice::from_ref(&object)).foreign, [object.identity]);
        }
    }

    #[test]
    fn unlistable_kinds_and_too_many_objects_block_deletion() {
        let mut scan = ContentsScan::new(Arc::default());
        scan.cannot_list(GroupKind::of("example.com/v1", "Widget"), "forbidden");
        assert!(!scan.is_decided(), "listing continues, to find a foreign object to name");
        let contents = scan.finish();
        assert!(!contents.is_empty());
        assert_eq!(
            contents.describe(),
            "may contain objects that Drover does not manage: cannot list kind Widget.example.com (forbidden)"
        );
        let all: Vec<ListedObject> =
            (0..=limits::CONTENTS_OBJECTS_MAX).map(|n| member("Pod", &n.to_string(), &["uid-ours"])).collect();
        let contents = scan_all(&all);
        assert!(contents.is_too_full && !contents.is_empty() && contents.describe().contains("too many"));
    }

    fn object(api_version: &str, kind: &str, name: &str, mut metadata: Json) -> ListedObject {
        metadata["name"] = name.into();
        metadata["namespace"] = "shop".into();
        metadata["uid"] = format!("uid-{name}").into();
        ListedObject::read(&GroupKind::of(api_version, kind), &metadata)
    }

    fn account_secret(name: &str, account: &str) -> ListedObject {
        object("v1", "Secret", name, json!({"annotations": {"kubernetes.io/service-account.name": account}}))
    }

    fn injected_objects() -> Vec<ListedObject> {
        let registry = json!({"annotations": {"openshift.io/internal-registry-auth-token.service-account": "ours"}});
        let copied = json!({"labels": {"olm.copiedFrom": "operators"}});
        vec![
            member("ConfigMap", "istio-ca-root-cert", &[]),
            member("ConfigMap", "openshift-service-ca.crt", &[]),
            object("v1", "ConfigMap", "trust", json!({"labels": {"trust.cert-manager.io/bundle": "trust"}})),
            account_secret("builder-dockercfg-x7k2p", "builder"),
            account_secret("default-token-x7k2p", "default"),
            object("v1", "Secret", "ours-dockercfg-x7k2p", registry),
            member("ServiceAccount", "builder", &[]),
            member("ServiceAccount", "default", &[]),
            member("ServiceAccount", "ours", &[]),
            object("rbac.authorization.k8s.io/v1", "RoleBinding", "system:image-builders", json!({})),
            object("authorization.openshift.io/v1", "RoleBinding", "system:image-pullers", json!({})),
            object("operators.coreos.com/v1alpha1", "ClusterServiceVersion", "operator.v1", copied),
        ]
    }

    #[test]
    fn injected_objects_do_not_block_deletion_in_any_order() {
        let mut members = injected_objects();
        assert_eq!(scan_all(&members), Contents::default());
        members.reverse();
        assert_eq!(scan_all(&members), Contents::default());
    }

    #[test]
    fn objects_that_only_resemble_injected_ones_block_deletion() {
        for foreign in [
            member("Secret", "istio-ca-root-cert", &[]),
            member("Secret", "builder-dockercfg-b2c4d", &[]),
            member("ServiceAccount", "deployer", &[]),
            member("PersistentVolumeClaim", "data", &["uid-builder"]),
            account_secret("default-token-admin", "default"),
            account_secret("theirs-token-x7k2p", "theirs"),
            object("v1", "ConfigMap", "copy", json!({"labels": {"trust.cert-manager.io/bundle": "trust"}})),
            object("rbac.authorization.k8s.io/v1", "RoleBinding", "admin", json!({})),
            object("operators.coreos.com/v1alpha1", "ClusterServiceVersion", "original.v1", json!({})),
        ] {
            let mut members = injected_objects();
            members.push(foreign.clone());
            assert_eq!(scan_all(&members).foreign, [foreign.identity]);
        }
    }
}

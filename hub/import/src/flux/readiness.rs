//! Finds the objects that must be Ready before a Kustomization or ResourceSet is, so that its dependents wait for their
//! bundles too.
//!
//! With `wait`, those are the objects that it applies. Otherwise they are the ones in `healthChecks`.

use std::collections::{BTreeMap, BTreeSet};

use super::Applied;
use super::kustomization::common;
use super::roots::is_application;
use super::sources::{key_at, key_of};
use crate::object::Object;
use crate::unit::Unit;

/// The applications of one cluster, by their keys.
#[derive(Default)]
pub(super) struct Readiness {
    nodes: BTreeMap<String, Node>,
}

#[derive(Default)]
struct Node {
    /// The applications that it applies.
    children: BTreeSet<String>,
    /// Its `dependsOn`, and that of its parents.
    needs: BTreeSet<String>,
    /// The applications that must be Ready before it is.
    awaited: BTreeSet<String>,
    /// Its health checks that name no application.
    checks: Vec<Identity>,
    objects: Vec<Identity>,
    /// Set for a release, whose objects are not listed.
    release_namespace: Option<String>,
}

struct Identity {
    kind: String,
    /// Empty for any.
    namespace: String,
    name: String,
}

impl Node {
    fn has(&self, wanted: &Identity) -> bool {
        self.objects.iter().any(|object| {
            let is_anywhere = object.namespace.is_empty() || wanted.namespace.is_empty();
            object.kind == wanted.kind
                && object.name == wanted.name
                && (is_anywhere || object.namespace == wanted.namespace)
        })
    }
}

impl Readiness {
    pub(super) fn add(&mut self, applied: &Applied, children: &[Applied]) {
        let object = &applied.object;
        let spec = object.get("spec");
        let node = self.nodes.entry(key_of(object)).or_default();
        let applications = children.iter().map(|child| &child.object).filter(|child| is_application(child.kind()));
        node.children.extend(applications.map(key_of));
        node.needs.extend(common(applied).needs.into_iter().map(|need| need.name));
        if object.kind() == "HelmRelease" {
            node.release_namespace = spec.get("targetNamespace").text().or_else(|| Some(object.namespace().into()));
        }
        if spec.get("wait").is_true() {
            return node.awaited.extend(node.children.iter().cloned());
        }
        for check in spec.get("healthChecks").items() {
            let [kind, namespace, name] =
                ["kind", "namespace", "name"].map(|key| check.get(key).text().unwrap_or_default());
            if is_application(&kind) {
                node.awaited.insert(key_at(&check, "", object));
            } else {
                node.checks.push(Identity { kind, namespace, name });
            }
        }
    }

    pub(super) fn add_objects(&mut self, owner: &Object, objects: &[Object]) {
        let identity = |object: &Object| Identity {
            kind: object.kind().to_owned(),
            namespace: object.namespace().to_owned(),
            name: object.name().to_owned(),
        };
        self.nodes.entry(key_of(owner)).or_default().objects.extend(objects.iter().map(identity));
    }

    /// Lets each unit provide the applications that wait for it.
    pub(super) fn assign(mut self, units: &mut [Unit]) {
        for key in Vec::from_iter(self.nodes.keys().cloned()) {
            let owners: Vec<String> =
                self.nodes[&key].checks.iter().flat_map(|check| self.owners(&key, check)).collect();
            self.nodes.entry(key).or_default().awaited.extend(owners);
        }
        let awaited: Vec<_> = self.nodes.keys().map(|key| (key, self.reach(key, |node| vec![&node.awaited]))).collect();
        for unit in units {
            let Some(own) = unit.provides.first().cloned() else { continue };
            let waiting = awaited.iter().filter(|(key, others)| **key != own && others.contains(&own));
            unit.provides.extend(waiting.map(|(key, _)| (*key).clone()));
        }
    }

    /// The other applications that may deploy the object of a health check. One that starts only after the check has passed
    /// cannot be among them.
    fn owners(&self, key: &str, check: &Identity) -> Vec<String> {
        if self.nodes.get(key).is_some_and(|node| node.has(check)) {
            return Vec::new();
        }
        let starts_earlier = |other: &&String| {
            *other != key && !self.reach(other, |node| vec![&node.needs, &node.awaited]).contains(key)
        };
        let listed: Vec<&String> = self.nodes.keys().filter(|other| self.nodes[*other].has(check)).collect();
        if !listed.is_empty() {
            return listed.into_iter().filter(starts_earlier).cloned().collect();
        }
        let descendants = self.reach(key, |node| vec![&node.children]);
        let candidates: Vec<&String> = descendants.iter().filter(starts_earlier).collect();
        let is_beside = |other: &&String| {
            self.nodes.get(*other).is_some_and(|node| node.release_namespace.as_ref() == Some(&check.namespace))
        };
        let releases: Vec<&String> = candidates.iter().copied().filter(is_beside).collect();
        if releases.is_empty() { candidates } else { releases }.into_iter().cloned().collect()
    }

    /// The keys to which `edges` lead from `start`, directly or not.
    fn reach(&self, start: &str, edges: fn(&Node) -> Vec<&BTreeSet<String>>) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let mut open = vec![start];
        while let Some(key) = open.pop() {
            let next = self.nodes.get(key).into_iter().flat_map(edges).flatten();
            open.extend(next.filter(|other| found.insert((*other).clone())).map(String::as_str));
        }
        found
    }
}

//! One side of a comparison: a variant's manifests before and after a cluster's variables are bound.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::ignored_fields;
use proto_model::{Identity, Settings, Variables, ansible, bind, encrypted, object, restart};
use serde_json::Value as Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Unbound,
    Bound,
}

pub(super) struct Content<'a> {
    settings: &'a Settings,
    variables: Variables,
    unbound: Vec<Json>,
    /// `None` where binding changes nothing.
    bound: Vec<Option<Json>>,
}

/// Whether a manifest can be part of a restart, as its cause or its subject.
pub(super) fn concerns_pods(manifest: &Json) -> bool {
    bind::is_workload(manifest) || manifest["kind"] == "ConfigMap" || manifest["kind"] == "Secret"
}

impl<'a> Content<'a> {
    /// `None` if the variables do not fit.
    pub(super) fn new(settings: &'a Settings, unbound: Vec<Json>, variables: Variables) -> Option<Self> {
        let mut bound = Vec::new();
        for manifest in &unbound {
            // Ansible gets the variables beside its files.
            let result = settings.ansible.is_none().then(|| bind::bind(manifest, &variables, &settings.binds));
            bound.push(result.transpose().ok()?.filter(|result| result != manifest));
        }
        Some(Self { settings, variables, unbound, bound })
    }

    fn manifests(&self, form: Form) -> impl Iterator<Item = &Json> {
        let both = self.unbound.iter().zip(&self.bound);
        both.map(move |(unbound, bound)| bound.as_ref().filter(|_| form == Form::Bound).unwrap_or(unbound))
    }

    /// They have no restart stamp, which is a digest of Secret values.
    pub(super) fn objects(&self, form: Form) -> Option<BTreeMap<Identity, &Json>> {
        let objects = self.manifests(form).map(|manifest| {
            let mut identity = object::identity(manifest).ok()?;
            // The name of a file is its escaped path.
            if let Some(path) = manifest["path"].as_str().filter(|_| ansible::is_file(&identity.kind)) {
                identity.name = manifest["part"].as_u64().map_or(path.into(), |part| format!("{path} (part {part})"));
            }
            Some((identity, manifest))
        });
        objects.collect()
    }

    /// The workloads whose Pods are replaced on the way from `before`, by their names before binding.
    pub(super) fn restarts(&self, before: &Content<'_>, form: Form) -> BTreeSet<Identity> {
        let (old, mut new) = (before.stamped(form), self.stamped(form));
        new.retain(|identity, new| {
            old.get(identity).is_some_and(|old| restart::replaces_pods(old, &self.updated(identity, old, new)))
        });
        new.into_keys().collect()
    }

    /// An existing object after the update. Its ignored fields keep their values.
    pub(super) fn updated(&self, identity: &Identity, old: &Json, new: &Json) -> Json {
        let mut identity = identity.clone();
        if identity.namespace.is_empty() {
            identity.namespace = self.settings.namespace.clone().unwrap_or_default();
        }
        ignored_fields::updated(old, new, &ignored_fields::pointers(&identity, new, self.settings))
    }

    fn stamped(&self, form: Form) -> BTreeMap<Identity, Json> {
        let (mut identities, mut objects, mut are_bound) = (Vec::new(), Vec::new(), Vec::new());
        for (manifest, (unbound, bound)) in self.manifests(form).zip(self.unbound.iter().zip(&self.bound)) {
            let Some(mut identity) = object::identity(unbound).ok().filter(|_| concerns_pods(unbound)) else {
                continue;
            };
            if identity.namespace.is_empty() {
                identity.namespace = self.settings.namespace.clone().unwrap_or_default();
            }
            identities.push(identity);
            objects.push(manifest.clone());
            // Without a key, any new ciphertext may be a new value.
            are_bound.push(bound.is_some() || manifest.get(encrypted::FILES_FIELD).is_some());
        }
        bind::stamp(&mut objects, &are_bound, self.settings, &self.variables);
        identities.into_iter().zip(objects).collect()
    }
}

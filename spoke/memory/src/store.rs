//! Stores and deletes objects, and triggers the consequences: watch events, controller timers, finalizers and CRD
//! registration.

use std::sync::Arc;

use proto_model::{Digest, GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_core::port::Outcome;

use crate::crd::Custom;
use crate::resolve::namespace_identity;
use crate::state::{State, Stored, is_deleting, stored, time};

/// Like the watch history of an API server, that of deleted Jobs is short.
const DELETED_JOBS_MAX: usize = 100;

impl State {
    /// The uid for the next new object. It stays the same until the revision changes.
    pub(crate) fn next_uid(&self) -> String {
        let digest = Digest::of_parts([self.name.as_bytes(), &self.revision.to_be_bytes()]);
        let text = digest.to_string();
        format!("{}-{}-4{}-8{}-{}", &text[..8], &text[8..12], &text[13..16], &text[17..20], &text[20..32])
    }

    /// Stores an object and notifies watches. A terminating object without finalizers is removed instead.
    pub(crate) fn commit(&mut self, identity: &Identity, mut object: Json, spec_changed: bool, now: u64) -> Stored {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = self.revision.to_string().into();
        let since = match self.objects.get(identity) {
            Some(before) if !spec_changed => before.since,
            _ => now,
        };
        // A paused Deployment keeps the Pods of its earlier template.
        if object["spec"]["paused"] == true
            && identity.kind.is("apps", "Deployment")
            && self
                .objects
                .get(identity)
                .is_some_and(|before| before.json()["spec"]["template"] != object["spec"]["template"])
        {
            object["status"]["updatedReplicas"] = 0.into();
        }
        let body: Arc<[u8]> = object.to_string().into_bytes().into();
        let after = stored(&object, body, since);
        if is_deleting(&object) && !has_finalizers(&object) {
            self.erase(identity);
            return after;
        }
        let before = self.objects.insert(identity.clone(), after.clone());
        self.changed(identity);
        self.notify(identity, before.as_ref(), Some(&after));
        if spec_changed || is_deleting(&object) {
            self.timers.insert((now, identity.clone()));
        }
        after
    }

    /// Removes an object, ignoring its finalizers.
    pub(crate) fn erase(&mut self, identity: &Identity) {
        let Some(before) = self.objects.remove(identity) else {
            return;
        };
        self.revision += 1;
        self.changed(identity);
        self.notify(identity, Some(&before), None);
        if identity.kind.is("apiextensions.k8s.io", "CustomResourceDefinition")
            && let Some(custom) = Custom::read(&before.json())
        {
            self.custom_kinds.remove(&custom.kind);
            self.kinds_changed();
        }
        // This may have been the last object that blocked a terminating namespace or CRD.
        let definitions = GroupKind { group: "apiextensions.k8s.io".into(), kind: "CustomResourceDefinition".into() };
        let mut waiting: Vec<Identity> = self.of_kind(&definitions).map(|(definition, _)| definition.clone()).collect();
        waiting.push(namespace_identity(&identity.namespace));
        self.timers.extend(waiting.into_iter().map(|i| (0, i)));
    }

    /// Deletes an object as the API does: immediately, or once its finalizers are removed.
    pub(crate) fn mark_deleted(&mut self, identity: &Identity, now: u64) {
        let Some(stored) = self.objects.get(identity) else {
            return;
        };
        let mut object = stored.json();
        if is_deleting(&object) {
            return;
        }
        if identity.kind.is("batch", "Job") {
            self.deleted_jobs.push_back((self.revision, stored.clone()));
            if self.deleted_jobs.len() > DELETED_JOBS_MAX {
                self.deleted_jobs.pop_front();
            }
        }
        if identity.kind.is("", "Namespace") {
            object["status"]["phase"] = "Terminating".into();
        }
        if identity.kind.is("apiextensions.k8s.io", "CustomResourceDefinition") {
            object["metadata"]["finalizers"] = json!([crate::controllers::CLEANUP]);
        }
        object["metadata"]["deletionTimestamp"] = time(now).into();
        object["metadata"]["deletionGracePeriodSeconds"] = 0.into();
        self.commit(identity, object, true, now);
    }

    pub(crate) fn deleted_jobs(&self, namespace: &str, since: Option<&str>) -> Outcome {
        let since = since.and_then(|revision| revision.parse().ok()).unwrap_or(self.revision);
        let jobs = self.deleted_jobs.iter().filter(|(revision, _)| *revision >= since).map(|(_, job)| job.json());
        let items = jobs.filter(|job| job["metadata"]["namespace"] == namespace).collect();
        Outcome::Page { items, next: Some(self.revision.to_string()) }
    }

    fn changed(&mut self, identity: &Identity) {
        if let Some(changes) = &mut self.changes {
            changes.insert(identity.clone());
        }
    }

    /// Starts serving the kind of an established CRD.
    pub(crate) fn register_crd(&mut self, identity: &Identity) {
        if !identity.kind.is("apiextensions.k8s.io", "CustomResourceDefinition") {
            return;
        }
        let Some(object) = self.objects.get(identity).map(Stored::json) else {
            return;
        };
        if crate::status::condition(&object, "Established")
            && let Some(custom) = Custom::read(&object)
        {
            self.custom_kinds.insert(custom.kind.clone(), custom);
            self.kinds_changed();
        }
    }

    pub(crate) fn of_kind<'a>(&'a self, kind: &'a GroupKind) -> impl Iterator<Item = (&'a Identity, &'a Stored)> {
        let first = Identity { kind: kind.clone(), namespace: String::new(), name: String::new() };
        self.objects.range(first..).take_while(move |(identity, _)| identity.kind == *kind)
    }
}

fn has_finalizers(object: &Json) -> bool {
    let some = |list: &Json| list.as_array().is_some_and(|items| !items.is_empty());
    some(&object["metadata"]["finalizers"]) || object["kind"] == "Namespace" && some(&object["spec"]["finalizers"])
}

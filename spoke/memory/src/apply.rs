//! Simulates server-side apply, and creates, updates and deletes by other clients.

use proto_model::{Identity, object};
use serde_json::{Value as Json, json};
use spoke_core::port::{Failure, Kind, Live, Reason};

use crate::fault::Verb;
use crate::fields::{Elem, Fields};
use crate::managed_fields::{Editor, Managers};
use crate::merge::{compare, fields_of, merge, prune};
use crate::resolve::Resolved;
use crate::state::{State, Stored, fail, is_deleting, live, time};

/// Metadata without a field manager: fields that the server sets, and the object's name and namespace.
const UNOWNED: [&str; 10] = [
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "name",
    "namespace",
    "resourceVersion",
    "selfLink",
    "uid",
];

impl State {
    /// Server-side apply, with force.
    pub(crate) fn apply(&mut self, manifest: &Json, manager: &str, dry_run: bool, now: u64) -> Result<Live, Failure> {
        let (resolved, identity) = self.target(manifest)?;
        self.check_faults(if dry_run { Verb::DryRun } else { Verb::Apply }, &identity)?;
        let wanted = owned_part(&resolved, manifest);
        let set = resolved
            .check_types(manifest)
            .and_then(|()| field_set(&resolved, &wanted))
            .map_err(|reason| type_error(manifest, &identity, &reason))?;
        let old = self.objects.get(&identity).map(Stored::json);
        preconditions(&resolved, manifest, &identity, old.as_ref())?;
        let mut managers = old.as_ref().map(Managers::read).unwrap_or_default();
        let mut new = match &old {
            None => {
                self.check_namespace(&resolved, &identity)?;
                wanted
            }
            Some(old) => merged(&resolved, old, &wanted, &managers, manager, &set),
        };
        if let Some(old) = &old {
            let changes = compare(resolved.schema(), &owned_part(&resolved, old), &new);
            managers.take(manager, "Apply", &changes.changed);
            managers.take(manager, "Apply", &changes.removed);
        }
        let api_version = manifest["apiVersion"].as_str().unwrap_or_default();
        managers.set(manager, "Apply", api_version, set, &time(now));
        self.admit(&resolved, &identity, old.as_ref(), &mut new, &managers, now)?;
        let unchanged = old.as_ref() == Some(&new);
        let stored = match (dry_run, unchanged, self.objects.get(&identity)) {
            (false, false, _) => self.put(&resolved, &identity, old.as_ref(), new, now),
            (_, true, Some(stored)) => stored.clone(),
            _ => Stored { body: new.to_string().into_bytes().into(), uid: String::new(), labelled: false, since: now },
        };
        Ok(live(&resolved.kind, &stored, true).with_status(resolved.status))
    }

    /// Creates an object as another client would, with the operation `Update`.
    ///
    /// # Errors
    /// The object is invalid or already exists, or its kind or namespace is missing.
    pub fn create(&mut self, manifest: &Json, manager: &str, now_millis: u64) -> Result<Live, Failure> {
        let (resolved, identity) = self.target(manifest)?;
        if self.objects.contains_key(&identity) {
            let message = format!("{} {:?} already exists", resolved.qualified_name(), identity.name);
            return Err(fail(Reason::Conflict, message));
        }
        self.check_namespace(&resolved, &identity)?;
        let mut new = owned_part(&resolved, manifest);
        let mut managers = Managers::default();
        let api_version = manifest["apiVersion"].as_str().unwrap_or_default();
        let set = field_set(&resolved, &new).unwrap_or_default();
        managers.set(manager, "Update", api_version, set, &time(now_millis));
        self.admit(&resolved, &identity, None, &mut new, &managers, now_millis)?;
        let stored = self.put(&resolved, &identity, None, new, now_millis);
        Ok(live(&resolved.kind, &stored, true))
    }

    /// Updates an object as another client would: `manager` takes ownership of the fields that it changes.
    ///
    /// # Errors
    /// The object does not exist, or the change is invalid.
    pub fn edit(
        &mut self,
        identity: &Identity,
        manager: &str,
        change: impl FnOnce(&mut Json),
        now_millis: u64,
    ) -> Result<Live, Failure> {
        self.edit_by(Editor { manager, subresource: "" }, identity, change, now_millis)
    }

    pub(crate) fn edit_by(
        &mut self,
        editor: Editor<'_>,
        identity: &Identity,
        change: impl FnOnce(&mut Json),
        now_millis: u64,
    ) -> Result<Live, Failure> {
        let Some(old) = self.objects.get(identity).map(Stored::json) else {
            return Err(fail(Reason::Invalid, format!("{identity} not found")));
        };
        let resolved = self.resolve(&kind_of(&old))?;
        let mut edited = old.clone();
        change(&mut edited);
        let mut managers = Managers::read(&edited);
        let mut new = owned_part_and_status(&edited);
        let changes = compare(resolved.schema(), &owned_part_and_status(&old), &new);
        let api_version = old["apiVersion"].as_str().unwrap_or_default();
        managers.edited(editor, api_version, &changes, &time(now_millis));
        self.admit(&resolved, identity, Some(&old), &mut new, &managers, now_millis)?;
        if let Some(status) = edited.get("status") {
            new["status"] = status.clone();
        }
        let stored = if new == old {
            self.objects
                .get(identity)
                .cloned()
                .unwrap_or_else(|| self.put(&resolved, identity, Some(&old), new, now_millis))
        } else {
            self.put(&resolved, identity, Some(&old), new, now_millis)
        };
        Ok(live(&resolved.kind, &stored, true))
    }

    /// Deletes an object as another client would. Returns whether it existed.
    pub fn remove(&mut self, identity: &Identity, now_millis: u64) -> bool {
        let existed = self.objects.contains_key(identity);
        self.mark_deleted(identity, now_millis);
        existed
    }

    fn target(&self, manifest: &Json) -> Result<(Resolved, Identity), Failure> {
        let identity =
            object::identity(manifest).map_err(|reason| fail(Reason::Invalid, format!("the manifest {reason}")))?;
        let resolved = self.resolve(&kind_of(manifest))?;
        let identity = resolved.scoped(&identity)?;
        Ok((resolved, identity))
    }

    /// Sets the server's metadata and defaults on the new version of an object, and validates it.
    fn admit(
        &self,
        resolved: &Resolved,
        identity: &Identity,
        old: Option<&Json>,
        new: &mut Json,
        managers: &Managers,
        now: u64,
    ) -> Result<(), Failure> {
        let metadata = old
            .map(|old| old["metadata"].clone())
            .unwrap_or_else(|| json!({"uid": self.next_uid(), "creationTimestamp": time(now)}));
        for key in UNOWNED {
            if let Some(value) = metadata.get(key) {
                new["metadata"][key] = value.clone();
            }
        }
        new["metadata"]["name"] = identity.name.as_str().into();
        if !identity.namespace.is_empty() {
            new["metadata"]["namespace"] = identity.namespace.as_str().into();
        }
        if resolved.status {
            match old.and_then(|old| old.get("status")) {
                Some(status) => new["status"] = status.clone(),
                None => {
                    new.as_object_mut().map(|map| map.remove("status"));
                }
            }
        }
        resolved.set_defaults(new, self.revision);
        let invalid = |reason: String| {
            let kind = &identity.kind;
            fail(Reason::Invalid, format!("{kind} {:?} is invalid: {reason}", identity.name))
        };
        resolved.check(old, new).map_err(invalid)?;
        if let Some(old) = old.filter(|old| is_deleting(old)) {
            let finalizers = |object: &Json| object["metadata"]["finalizers"].as_array().cloned().unwrap_or_default();
            let before = finalizers(old);
            if finalizers(new).iter().any(|name| !before.contains(name)) {
                return Err(invalid(
                    "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted"
                        .into(),
                ));
            }
        }
        if resolved.generation {
            let before = old.and_then(|old| old["metadata"]["generation"].as_u64()).unwrap_or(0);
            let same = old.is_some_and(|old| desired(old) == desired(new));
            new["metadata"]["generation"] = if same { before } else { before + 1 }.into();
        }
        managers.write(new);
        Ok(())
    }

    fn put(&mut self, resolved: &Resolved, identity: &Identity, old: Option<&Json>, new: Json, now: u64) -> Stored {
        let spec_changed = old.is_none_or(|old| desired(old) != desired(&new));
        let is_crd = resolved.kind.kind.is("apiextensions.k8s.io", "CustomResourceDefinition");
        let stored = self.commit(identity, new, spec_changed, now);
        if is_crd && old.is_some() {
            self.register_crd(identity);
        }
        stored
    }
}

/// Merges an apply into the live object, and removes omitted fields that only this manager owned.
fn merged(resolved: &Resolved, old: &Json, wanted: &Json, managers: &Managers, manager: &str, set: &Fields) -> Json {
    let schema = resolved.schema();
    let mut new = merge(schema, &owned_part(resolved, old), wanted);
    if let Some(last) = managers.fields(manager, "Apply") {
        let mut kept = managers.of_others(manager, "Apply");
        kept.extend(set);
        prune(schema, &mut new, last, &kept);
    }
    for key in ["apiVersion", "kind"] {
        new[key] = wanted[key].clone();
    }
    if new.get("metadata").is_none() {
        new["metadata"] = json!({});
    }
    new
}

fn preconditions(resolved: &Resolved, manifest: &Json, identity: &Identity, old: Option<&Json>) -> Result<(), Failure> {
    for key in ["uid", "resourceVersion"] {
        let Some(wanted) = manifest["metadata"].get(key).filter(|v| !v.is_null()) else {
            continue;
        };
        // A creation disregards the resourceVersion.
        if old.map_or(key == "uid", |old| old["metadata"][key] != *wanted) {
            let message = format!(
                "Operation cannot be fulfilled on {} {:?}: the object has been modified ({key} differs); read it again",
                resolved.qualified_name(),
                identity.name
            );
            return Err(fail(Reason::Conflict, message));
        }
    }
    Ok(())
}

/// The fields that a manifest sets, except apiVersion and kind.
fn field_set(resolved: &Resolved, part: &Json) -> Result<Fields, String> {
    let mut set = fields_of(resolved.schema(), part, "")?;
    for key in ["apiVersion", "kind"] {
        set.children.remove(&Elem::Field(key.into()));
    }
    Ok(set)
}

/// The part of an object that managers can own. It excludes the server's metadata, and the status if that is a
/// subresource.
fn owned_part(resolved: &Resolved, object: &Json) -> Json {
    let mut part = owned_part_and_status(object);
    if resolved.status
        && let Some(map) = part.as_object_mut()
    {
        map.remove("status");
    }
    part
}

fn owned_part_and_status(object: &Json) -> Json {
    let mut part = object.clone();
    drop_nulls(&mut part);
    if let Some(metadata) = part.get_mut("metadata").and_then(Json::as_object_mut) {
        metadata.retain(|key, _| !UNOWNED.contains(&key.as_str()));
    }
    part
}

fn drop_nulls(value: &mut Json) {
    match value {
        Json::Object(map) => {
            map.retain(|_, below| !below.is_null());
            map.values_mut().for_each(drop_nulls);
        }
        Json::Array(items) => items.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// The part of an object whose changes increment `metadata.generation`: everything except metadata and status.
fn desired(object: &Json) -> Json {
    let mut part = object.clone();
    if let Some(map) = part.as_object_mut() {
        map.remove("metadata");
        map.remove("status");
    }
    part
}

fn type_error(manifest: &Json, identity: &Identity, reason: &str) -> Failure {
    let message = format!(
        "failed to create typed patch object ({}/{}; {}, Kind={}): {reason}",
        identity.namespace,
        identity.name,
        manifest["apiVersion"].as_str().unwrap_or_default(),
        identity.kind.kind
    );
    fail(Reason::Invalid, message)
}

pub(crate) fn kind_of(manifest: &Json) -> Kind {
    let api_version = manifest["apiVersion"].as_str().unwrap_or_default();
    let kind = manifest["kind"].as_str().unwrap_or_default();
    let version = api_version.rsplit_once('/').map_or(api_version, |(_, version)| version);
    Kind { kind: proto_model::GroupKind::of(api_version, kind), version: version.into() }
}

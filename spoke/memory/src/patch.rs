//! Simulates JSON merge patches, the scale subresource, and lists of full objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::{Identity, object};
use serde_json::Value as Json;
use spoke_core::limits;
use spoke_core::port::{Failure, Kind, Outcome, PageQuery, Pod, PodPage, Reason};

use crate::fault::Verb;
use crate::managed_fields::Editor;
use crate::state::{State, fail};

/// The object to patch, and its preconditions.
pub(crate) struct PatchTarget<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) version: &'a str,
    pub(crate) uid: &'a str,
    pub(crate) resource_version: &'a str,
}

impl State {
    pub(crate) fn patch(&mut self, target: &PatchTarget<'_>, patch: &Json, now: u64) -> Result<Outcome, Failure> {
        self.check_faults(Verb::Patch, target.identity)?;
        let kind = Kind { kind: target.identity.kind.clone(), version: target.version.into() };
        let resolved = self.resolve(&kind)?;
        let identity = resolved.scoped(target.identity)?;
        let Some(old) = self.object(&identity) else {
            return Err(fail(
                Reason::Conflict,
                format!("{} {:?} no longer exists", resolved.qualified_name(), identity.name),
            ));
        };
        let is = |field: &str, wanted: &str| old["metadata"][field].as_str() == Some(wanted);
        if !is("uid", target.uid) || !is("resourceVersion", target.resource_version) {
            let message = format!(
                "Operation cannot be fulfilled on {} {:?}: the object has been modified",
                resolved.qualified_name(),
                identity.name
            );
            return Err(fail(Reason::Conflict, message));
        }
        let live = self.edit(&identity, "drover-spoke", |object| json_patch::merge(object, patch), now)?;
        Ok(Outcome::Patched(live.with_status(resolved.status)))
    }

    /// Scales an object through the scale subresource, as an autoscaler does.
    ///
    /// # Errors
    /// The object does not exist or cannot be scaled.
    pub fn scale(&mut self, identity: &Identity, manager: &str, replicas: u32, now: u64) -> Result<(), Failure> {
        let change = |object: &mut Json| object["spec"]["replicas"] = replicas.into();
        self.edit_by(Editor { manager, subresource: "scale" }, identity, change, now).map(drop)
    }

    pub(crate) fn list(
        &mut self,
        kind: &Kind,
        namespace: &str,
        name: &str,
        labels: &BTreeMap<String, String>,
    ) -> Result<Outcome, Failure> {
        let of_all = Identity { kind: kind.kind.clone(), namespace: namespace.into(), name: name.into() };
        self.check_faults(Verb::List, &of_all)?;
        self.resolve(kind)?;
        let is_match = |identity: &Identity| {
            identity.kind == kind.kind
                && (namespace.is_empty() || identity.namespace == namespace)
                && (name.is_empty() || identity.name == name)
        };
        let has_labels =
            |object: &Json| labels.iter().all(|(key, value)| object::label(object, key) == Some(value.as_str()));
        let identities = self.identities().filter(|identity| is_match(identity));
        let objects = identities.filter_map(|identity| self.object(identity)).filter(has_labels);
        Ok(Outcome::Listed(objects.take(limits::LIST_PAGES_MAX * limits::LIST_OBJECTS_MAX).map(Arc::new).collect()))
    }

    pub(crate) fn list_pods(
        &mut self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
        after: Option<&str>,
    ) -> Result<Outcome, Failure> {
        let (items, next) = self.list_page(&PageQuery {
            needs_only_metadata: false,
            kind: Kind { kind: proto_model::GroupKind::of("v1", "Pod"), version: "v1".into() },
            namespace: namespace.into(),
            labels: labels.clone(),
            fields: BTreeMap::new(),
            page: after.map(str::to_owned),
        })?;
        Ok(Outcome::Pods(PodPage { pods: items.iter().filter_map(Pod::read).collect(), next }))
    }

    /// Returns a page and the token of the next, which is the name of the last object before it.
    pub(crate) fn list_page(&mut self, query: &PageQuery) -> Result<(Vec<Json>, Option<String>), Failure> {
        let PageQuery { kind: Kind { kind, .. }, namespace, labels, fields, page, .. } = query;
        self.check_faults(
            Verb::List,
            &Identity { kind: kind.clone(), namespace: namespace.clone(), name: String::new() },
        )?;
        let after = page.as_ref().and_then(|token| token.split_once('/'));
        let is_listed = |identity: &Identity| {
            (namespace.is_empty() || identity.namespace == *namespace)
                && Some((&*identity.namespace, &*identity.name)) > after
        };
        let is_selected = |object: &Json| {
            labels.iter().all(|(key, value)| object::label(object, key) == Some(value.as_str()))
                && fields.iter().all(|(path, value)| *path.split('.').fold(object, |field, key| &field[key]) == *value)
        };
        let objects = self.of_kind(kind).filter(|(identity, _)| is_listed(identity)).map(|(_, stored)| stored.json());
        let mut matches = objects.filter(is_selected);
        let items: Vec<Json> = matches.by_ref().take(limits::POD_PAGE_OBJECTS).collect();
        let last = matches.next().and(items.last()).and_then(|last| object::identity(last).ok());
        Ok((items, last.map(|last| format!("{}/{}", last.namespace, last.name))))
    }
}

//! Binds a bundle for a comparison, with the functions that an apply uses.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Identity, ObjectProblem, Variables, object};
use serde_json::Value as Json;

use crate::age_keys::AgeKeys;
use crate::ledger::pack::Content;
use crate::object::problem::describe;
use crate::object::target::{self, DesiredObjects, Scopes};
use crate::port::{Cluster, Kind, Op, Outcome, Reason};

#[derive(Clone, PartialEq)]
pub(super) struct Assigned {
    pub(super) name: String,
    pub(super) content: Content,
    pub(super) variables: Variables,
    pub(super) keys: AgeKeys,
    /// Its inventory.
    pub(super) owned: BTreeSet<Identity>,
}

pub(super) struct Bound {
    pub(super) desired: DesiredObjects,
    /// Includes the objects of unknown kinds, which have no target.
    pub(super) manifests: BTreeMap<Identity, Json>,
}

/// Remembers the scopes of kinds for one page.
pub(super) struct Discovery<'a> {
    pub(super) cluster: &'a dyn Cluster,
    scopes: Scopes,
}

/// Describes a response that is not the expected one.
pub(super) fn cause(outcome: Outcome) -> String {
    if let Outcome::Failed(failure) = outcome {
        failure.message
    } else {
        "the response does not fit the request".into()
    }
}

impl<'a> Discovery<'a> {
    pub(super) fn new(cluster: &'a dyn Cluster) -> Self {
        Self { cluster, scopes: Scopes::new() }
    }

    /// `None` if the kind is not served.
    pub(super) async fn is_namespaced(&mut self, kind: &Kind) -> Result<Option<bool>, String> {
        if !self.scopes.contains_key(kind) {
            match self.cluster.execute(Op::Discover(kind.clone())).await {
                Outcome::Discovered { namespaced, .. } => self.scopes.extend([(kind.clone(), namespaced)]),
                Outcome::Failed(failure) if failure.reason == Reason::NoSuchKind => {}
                other => return Err(cause(other)),
            }
        }
        Ok(self.scopes.get(kind).copied())
    }
}

impl Assigned {
    pub(super) async fn bind(&self, discovery: &mut Discovery<'_>) -> Result<Bound, String> {
        let bound = self.bind_with(&discovery.scopes)?;
        if bound.desired.unknown.is_empty() {
            return Ok(bound);
        }
        drop(bound.manifests);
        for kind in bound.desired.unknown.keys() {
            discovery.is_namespaced(kind).await?;
        }
        self.bind_with(&discovery.scopes)
    }

    fn bind_with(&self, scopes: &Scopes) -> Result<Bound, String> {
        let first = |problems: Vec<ObjectProblem>| problems.first().map(describe).unwrap_or_default();
        let settings = &self.content.variant().settings;
        let manifests = target::bind_all(&self.content, &self.variables, scopes, &self.keys).map_err(first)?;
        let mut desired = target::desired_objects(&manifests, settings.namespace.as_deref(), scopes).map_err(first)?;
        desired.apply_settings(settings, &manifests);
        let manifests =
            manifests.into_iter().filter_map(|manifest| Some((object::identity(&manifest).ok()?, manifest)));
        Ok(Bound { desired, manifests: manifests.collect() })
    }
}

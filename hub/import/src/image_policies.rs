//! Merges the image policies of all clusters into one declaration each, named so that existing markers find it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::image_updates::{is_candidate, markers};
use serde_json::Value as Json;

use crate::finding::{Cause, Finding, Level, Place};
use crate::paths::{OUTPUT_FOLDER, label, within};
use crate::repository::Repository;

/// A policy with the settings of one automation that commits it.
#[derive(Clone)]
pub(crate) struct ImagePolicy {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) origin: Place,
    /// Null if the policy was skipped. It still occupies its name, so that its markers match no other policy.
    pub(crate) spec: Json,
    /// The folders in which the old tool edits its markers.
    pub(crate) folders: Vec<String>,
    pub(crate) blockers: BTreeSet<Finding>,
}

impl ImagePolicy {
    pub(crate) fn block(&mut self, text: &str) {
        let message = format!("ImagePolicy {}: {text}", self.name);
        self.blockers.insert(Finding {
            level: Level::Disabled,
            place: self.origin.clone(),
            message,
            cause: Cause::ImageUpdates,
        });
    }
}

/// By the name of the declaration.
pub(crate) fn merge(repository: &Repository<'_>, found: Vec<ImagePolicy>) -> BTreeMap<String, ImagePolicy> {
    let mut merged: BTreeMap<(String, String), ImagePolicy> = BTreeMap::new();
    for policy in found {
        let known = merged.entry((policy.name.clone(), policy.namespace.clone())).or_insert_with(|| policy.clone());
        if known.spec.is_null() {
            known.spec = policy.spec;
            known.block("it could not be read for every cluster; check that this form suits all of its markers");
        } else if known.spec != policy.spec {
            known.block(
                "clusters or automations define it differently, and a hub has one policy per name; copy it under a new \
                 name for each, and change their markers",
            );
        }
        known.folders.extend(policy.folders);
        known.blockers.extend(policy.blockers);
    }
    let is_shared = |name: &str| merged.keys().filter(|(other, _)| label(other) == label(name)).count() > 1;
    let mut named = BTreeMap::new();
    for ((name, namespace), policy) in merged.iter().filter(|(_, policy)| !policy.spec.is_null()) {
        let name = if is_shared(name) { label(&format!("{namespace}-{name}")) } else { label(name) };
        named.insert(name, policy.clone());
    }
    check_markers(repository, &mut named);
    named
}

/// Drover edits every marker in a source, so one that the old tool left alone disables the policy.
fn check_markers(repository: &Repository<'_>, policies: &mut BTreeMap<String, ImagePolicy>) {
    let names: BTreeSet<String> = policies.keys().cloned().collect();
    for path in
        repository.snapshot.files.keys().filter(|path| is_candidate(path) && within(OUTPUT_FOLDER, path).is_none())
    {
        for mark in repository.snapshot.read(path).map(|bytes| markers::scan(bytes).marks).unwrap_or_default() {
            let Some(policy) = mark.policy.resolve(&names).and_then(|name| policies.get_mut(name)) else { continue };
            let is_edited = mark.policy.namespace.as_ref() == Some(&policy.namespace)
                && policy.folders.iter().any(|folder| within(folder, path).is_some());
            if !is_edited && !policy.folders.is_empty() {
                let message = format!(
                    "ImagePolicy {}: Flux leaves this line alone because of its namespace or `update.path`, and Drover \
                     would update it; remove the marker unless you want that",
                    policy.name
                );
                policy
                    .blockers
                    .insert(Finding::at(Level::Disabled, path, mark.line, message).because(Cause::ImageUpdates));
            }
        }
    }
}

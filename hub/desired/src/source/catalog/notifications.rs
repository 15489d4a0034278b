//! Validates receivers and notifications, and their references to other declarations.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::name;

use super::spec::{ALL_SOURCES, NotificationSpec, ReceiverSpec, ReceiverType};
use super::validate::Finding;
use super::{Catalog, Declared, Defect, full_name};
use crate::limits;
use crate::source::yaml::unknown;

pub(super) fn validate_receiver(item: &Declared<ReceiverSpec>, out: &mut Vec<Finding>) {
    let ReceiverSpec { protocol, address, credentials, repository } = &item.spec;
    let mut defect = |path: &str, message: &str| out.push(Finding::defect(item.line_of(path), message));
    if let Err(error) = name::check_label("credentials", credentials, 63) {
        defect("spec.credentials", &error.to_string());
    }
    match (protocol, address) {
        (ReceiverType::Slack, Some(_)) => defect(
            "spec.address",
            "a Slack URL is a secret; move it to the file `address` of the credentials, and replace it if it was pushed",
        ),
        (ReceiverType::Teams | ReceiverType::GoogleChat, Some(_)) => defect(
            "spec.address",
            "this URL is a secret; move it to the file `address` of the credentials, and replace it if it was pushed",
        ),
        (_, Some(address)) => check_address(address).unwrap_or_else(|message| defect("spec.address", message)),
        (ReceiverType::Webhook | ReceiverType::Slack | ReceiverType::Teams | ReceiverType::GoogleChat, None) => {}
        (ReceiverType::Github, None) => defect("spec.type", "set address to the API's URL: https://api.github.com"),
        (_, None) => defect("spec.type", "set address to the server's URL, such as https://git.example.com"),
    }
    match repository {
        Some(_) if !protocol.is_commit_status() => {
            defect("spec.repository", "repository applies only to the types github, gitlab and gitea; remove it");
        }
        Some(path) if !is_repository(path) => defect("spec.repository", "repository must have the form OWNER/NAME"),
        _ => {}
    }
}

/// The error never quotes the URL, which may contain a secret.
fn check_address(address: &str) -> Result<(), &'static str> {
    let rest = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://")).unwrap_or_default();
    let authority = rest.split('/').next().unwrap_or_default();
    if authority.is_empty() || address.chars().any(|c| c.is_control() || c.is_whitespace()) {
        Err("address must have the form https://HOST/PATH")
    } else if address.len() > limits::URL_BYTES_MAX {
        Err("address is too long")
    } else if authority.contains('@') || address.contains(['?', '#']) {
        Err(
            "address has a user or a query, which may be secret; put such a URL in the file `address` of the credentials",
        )
    } else {
        Ok(())
    }
}

/// Whether `path` has two or more segments that are safe in a URL. GitLab allows nested groups.
#[must_use]
pub fn is_repository(path: &str) -> bool {
    let is_segment = |segment: &str| {
        !matches!(segment, "" | "." | "..") && segment.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    path.len() <= limits::URL_BYTES_MAX && path.contains('/') && path.split('/').all(is_segment)
}

pub(super) fn validate_notification(item: &Declared<NotificationSpec>, out: &mut Vec<Finding>) {
    let NotificationSpec { receiver, sources, bundles, events, .. } = &item.spec;
    let mut defect = |path: &str, message: String| out.push(Finding::defect(item.line_of(path), message));
    if let Err(error) = name::check_label("receiver", receiver, 63) {
        defect("spec.receiver", error.to_string());
    }
    for (path, names) in [("spec.sources", sources), ("spec.bundles", bundles)] {
        if names.len() > limits::NOTIFICATION_FILTERS_MAX {
            defect(
                path,
                format!("{path} has {} entries; the limit is {}", names.len(), limits::NOTIFICATION_FILTERS_MAX),
            );
        }
    }
    if let Some(error) = bundles.iter().find_map(|bundle| name::check_bundle(bundle).err()) {
        defect("spec.bundles", format!("{error}; name bundles without their source"));
    }
    if events.as_ref().is_some_and(BTreeSet::is_empty) {
        defect("spec.events", "events is empty; list some, or remove the field to get the default ones".into());
    }
}

/// Replaces each notification that has an invalid reference by its version in `last`, if that is still valid.
pub(super) fn check_references(catalog: &mut Catalog, last: &Catalog, defects: &mut BTreeSet<Defect>) {
    for (name, item) in std::mem::take(&mut catalog.notifications) {
        let valid = match invalid_reference(catalog, &item) {
            None => Some(item),
            Some(defect) => {
                defects.insert(defect);
                last.notifications.get(&name).filter(|last| invalid_reference(catalog, last).is_none()).cloned()
            }
        };
        defects.extend(valid.as_ref().and_then(|item| unknown_bundle(catalog, item)));
        catalog.notifications.extend(valid.map(|item| (name, item)));
    }
    for source in catalog.sources.values() {
        let missing = source.spec.may.receivers.iter().find(|name| !catalog.receivers.contains_key(*name));
        let message = missing.map(|name| unknown("receiver", name, &names(&catalog.receivers)));
        defects.extend(message.map(|message| source.defect("spec.may.receivers", message)));
    }
}

fn invalid_reference(catalog: &Catalog, item: &Declared<NotificationSpec>) -> Option<Defect> {
    let NotificationSpec { receiver, sources, events, max_offline, .. } = &item.spec;
    if let Some(may) = &catalog.may {
        if !may.receivers.contains(receiver) {
            let message = format!("this source may not use receiver {receiver}; add it to may.receivers of its Source");
            return Some(item.defect("spec.receiver", message));
        }
        let message = "only the root source can report on other sources; remove sources";
        return sources.iter().any(|source| *source != item.source).then(|| item.defect("spec.sources", message));
    }
    let Some(declared) = catalog.receivers.get(receiver) else {
        return Some(item.defect("spec.receiver", unknown("receiver", receiver, &names(&catalog.receivers))));
    };
    let known = [names(&catalog.sources), vec![item.source.as_str(), ALL_SOURCES]].concat();
    if let Some(source) = sources.iter().find(|source| !known.contains(&source.as_str())) {
        return Some(item.defect("spec.sources", unknown("source", source, &known)));
    }
    let (path, is_set, gets) = match declared.spec.protocol.is_commit_status() {
        true => ("spec.events", events.is_some(), "commit statuses"),
        false => ("spec.maxOffline", max_offline.is_some(), "events"),
    };
    is_set.then(|| item.defect(path, format!("receiver {receiver} gets {gets}, so {path} does not apply; remove it")))
}

/// Only a note, because a notification should also cover the removal of its bundle.
fn unknown_bundle(catalog: &Catalog, item: &Declared<NotificationSpec>) -> Option<Defect> {
    let is_declared = |name: &&String| {
        let name = full_name(&item.source, name);
        catalog.bundles.contains_key(&name) || catalog.held.contains_key(&name)
    };
    let name = item.spec.bundles.iter().find(|name| !is_declared(name)).filter(|_| item.spec.sources.is_empty())?;
    let known: Vec<&str> = catalog.bundles.values().map(|bundle| &*bundle.name).collect();
    Some(item.defect("spec.bundles", unknown("bundle", name, &known)).as_note())
}

fn names<S>(declared: &BTreeMap<String, S>) -> Vec<&str> {
    declared.keys().map(String::as_str).collect()
}

/// Adds the declarations of `last` that `is_kept` selects, unless they are declared again.
pub(super) fn keep<S: Clone>(
    current: &mut BTreeMap<String, Declared<S>>,
    last: &BTreeMap<String, Declared<S>>,
    is_kept: impl Fn(&Declared<S>) -> bool,
) {
    for (name, item) in last.iter().filter(|(_, item)| is_kept(item)) {
        current.entry(name.clone()).or_insert_with(|| item.clone());
    }
}

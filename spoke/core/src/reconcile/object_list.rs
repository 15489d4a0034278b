//! Answers `drover get objects` from what the reconciler already knows, without requests to the cluster.

use std::collections::BTreeSet;

use proto_model::object_list::{ObjectHealth, ObjectPage, ObjectQuery};
use proto_model::report::abridge_message;
use proto_model::{Health, Identity, decrypted};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use super::report::summarize_object;
use super::watches::Watches;
use crate::backend::DiffPolicy;
use crate::ledger::pack::Content;
use crate::ledger_store::LedgerStore;
use crate::object::diff::LiveState;
use crate::tree::{Root, Scope};

pub(super) fn list(
    bundles: &Bundles,
    watches: &Watches,
    policy: DiffPolicy,
    name: &str,
    query: &ObjectQuery,
) -> Result<ObjectPage, String> {
    if policy == DiffPolicy::None {
        return Err("live queries are disabled on this spoke; start it without `--ask none`".into());
    }
    let bundle = assigned(bundles, name)?;
    Ok(query.select(bundle.objects.iter().map(|(identity, object)| {
        let (health, message) = assess(identity, object, watches);
        (identity, health, message)
    })))
}

pub(super) fn scope(bundles: &Bundles, watches: &Watches, store: &LedgerStore, name: &str) -> Result<Scope, String> {
    let (bundle, content) = (assigned(bundles, name)?, store.contents().get(name));
    let roots = bundle.objects.iter().map(|(identity, object)| {
        let (health, message) = assess(identity, object, watches);
        Root {
            status: ObjectHealth { object: identity.clone(), health, message: abridge_message(message) },
            version: object.tracked.version.clone(),
            uid: object.tracked.uid.clone().filter(|_| object.exists()),
            marks: content.and_then(|content| desired_marks(content, object)).unwrap_or_default(),
        }
    });
    Ok(Scope { account: bundle.account.clone(), roots: roots.collect() })
}

fn assigned<'a>(bundles: &'a Bundles, name: &str) -> Result<&'a Bundle, String> {
    bundles.get(name).ok_or_else(|| format!("the spoke has not received an assignment for bundle {name} yet"))
}

pub(super) fn desired_marks(content: &Content, object: &ObjectState) -> Option<BTreeSet<String>> {
    if let Some(target) = object.target.as_ref().filter(|target| !target.marks.is_empty()) {
        return Some(target.marks.clone());
    }
    let body = content.body(content.variant().objects.get(object.target.as_ref()?.index)?)?;
    let has_marks =
        |text: &&str| text.contains(decrypted::ANNOTATION) || text.contains(proto_model::generated::GENERATED);
    let text = std::str::from_utf8(body).ok().filter(has_marks)?;
    Some(decrypted::paths(&[&serde_json::from_str(text).ok()?]))
}

/// Like the bundle's report, except that a failed or pending change counts towards health, so that it is listed first.
fn assess<'a>(identity: &'a Identity, object: &'a ObjectState, watches: &'a Watches) -> (Health, &'a str) {
    let summary = summarize_object(identity, object, watches.failure(&identity.kind));
    let is_degraded = summary.is_applied && summary.health == Health::Degraded;
    match summary.failure {
        Some((message, is_final)) if is_final || is_degraded => (Health::Degraded, message),
        Some((message, _)) => (Health::Progressing, message),
        None if object.target.is_none() => (Health::Progressing, "is no longer desired and has not been removed yet"),
        None if !summary.is_applied => (Health::Progressing, "is not applied yet"),
        None if summary.health == Health::Healthy && object.observed == LiveState::Absent => {
            match object.tracked.finished {
                Some(true) => (Health::Healthy, "succeeded and was deleted"),
                _ => (Health::Unknown, "is not in the cluster, because this hook is not due"),
            }
        }
        None if summary.is_drifted && summary.message.is_empty() => (summary.health, "was changed outside Drover"),
        None => (summary.health, summary.message),
    }
}

//! Notes the fields that an apply has stored with another value than it sent, or although Git has removed them.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::{GroupKind, Identity, crd};
use serde_json::Value as Json;

use super::{ObjectHandler, Task};
use crate::object::ignore::Segment;
use crate::object::removed_fields::{self, Apply, Field};
use crate::object::{defaults, health, lost_fields, overridden_values};
use crate::port::{Kind, Live, Op, Outcome};
use crate::reconcile::drift;
use crate::reconcile::request::Action;

/// How the stored object differs from Git.
pub(super) struct Differences {
    kind: Kind,
    stored: Arc<Json>,
    /// JSON pointers.
    replaced: BTreeSet<String>,
    restored: Vec<Field>,
    /// Restored fields of a custom resource, which may be defaults of its CRD.
    undecided: Vec<Field>,
}

pub(super) fn find(handler: &mut ObjectHandler<'_>, sent: &Json, live: &Live) -> Option<Differences> {
    let manager = handler.field_manager();
    let object = handler.object_mut()?;
    let stored = live.object.as_ref()?;
    let apply = Apply { sent, stored, manager: &manager, ignored: &object.target.as_ref()?.ignored };
    let kind = &live.identity.kind;
    let mut restored = removed_fields::take_restored(&mut object.removed_fields, &apply);
    let mut undecided = Vec::new();
    if health::is_built_in(&kind.group) {
        restored.retain(|field| !defaults::is_built_in_default(kind, sent, stored, &field.path));
    } else {
        let metadata = [Segment::Key("metadata".into())];
        undecided.extend(restored.extract_if(.., |field| !field.path.starts_with(&metadata)));
    }
    object.removed_fields.extend(restored.iter().chain(&undecided).map(|field| field.hash));
    Some(Differences {
        kind: Kind { kind: kind.clone(), version: live.version.clone() },
        stored: Arc::clone(stored),
        replaced: overridden_values::find(sent, stored, apply.ignored),
        restored,
        undecided,
    })
}

/// If the CRD cannot be read, its resource's fields stay undecided until the next apply.
pub(super) async fn note(task: &Task, mut differences: Differences) -> Option<()> {
    let mut defaulted = Vec::new();
    if !differences.undecided.is_empty()
        && let Some(crd) = read_crd(task, differences.kind.clone()).await
    {
        let Differences { stored, restored, undecided, .. } = &mut differences;
        defaulted.extend(undecided.extract_if(.., |field| defaults::is_crd_default(&crd, stored, &field.path)));
        restored.append(undecided);
    }
    task.step(move |handler| record(handler, differences, &defaulted)).await
}

async fn read_crd(task: &Task, kind: Kind) -> Option<Arc<Json>> {
    let Outcome::Discovered { resource, .. } = task.send(Action::Definition, Op::Discover(kind)).await else {
        return None;
    };
    let kind = GroupKind::of("apiextensions.k8s.io/v1", crd::KIND);
    let get = Op::Get { identity: Identity { kind, namespace: String::new(), name: resource }, version: "v1".into() };
    let Outcome::Got(crd) = task.send(Action::Definition, get).await else { return None };
    crd?.object
}

fn record(handler: &mut ObjectHandler<'_>, differences: Differences, defaulted: &[Field]) -> Option<()> {
    let Differences { replaced: mut pointers, restored, .. } = differences;
    pointers.extend(restored.iter().map(|field| format!("{} (removed in Git)", lost_fields::pointer(&field.path))));
    let note = (!pointers.is_empty()).then(|| drift::list_pointers(&pointers).into());
    let object = handler.object_mut()?;
    for field in defaulted {
        object.removed_fields.remove(&field.hash);
    }
    if object.baseline.overridden != note || !defaulted.is_empty() {
        object.baseline.overridden = note;
        handler.mark_unsaved();
    }
    Some(())
}

//! Finds the CRDs and Namespaces that Kubernetes would collect after their owner is deleted.

use std::collections::BTreeMap;

use proto_model::{GroupKind, Identity, crd};

use super::Task;
use crate::object::contents::ListedObject;
use crate::port::{Kind, Op, Outcome, PageQuery, Reason};
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

/// `None` after a failure, which is recorded.
pub(super) async fn find(task: &Task, owner_uid: &str) -> Option<Vec<Identity>> {
    let mut owned = Vec::new();
    for kind in [GroupKind::of("apiextensions.k8s.io/v1", crd::KIND), GroupKind::of("v1", "Namespace")] {
        let mut page = None;
        loop {
            match task.send(Action::Other, list(&kind, page)).await {
                Outcome::Page { items, next } => {
                    let listed = items.iter().map(|item| ListedObject::read(&kind, &item["metadata"]));
                    let own = listed.filter(|object| object.owners.iter().any(|uid| uid == owner_uid));
                    owned.extend(own.map(|object| object.identity));
                    page = next;
                }
                // An account that may delete the owner need not be allowed to list these.
                Outcome::Failed(failure) if failure.reason == Reason::Forbidden => break,
                other => {
                    task.step(|handler| handler.fail(Operation::Delete, &into_failure(other))).await;
                    return None;
                }
            }
            if page.is_none() {
                break;
            }
        }
    }
    let first = owned.first().cloned().map(Box::new);
    task.step(|handler| handler.update_object(|object| object.owned_shared = first)).await;
    Some(owned)
}

fn list(kind: &GroupKind, page: Option<String>) -> Op {
    Op::ListPage(PageQuery {
        kind: Kind { kind: kind.clone(), version: "v1".into() },
        namespace: String::new(),
        labels: BTreeMap::new(),
        fields: BTreeMap::new(),
        page,
        needs_only_metadata: true,
    })
}

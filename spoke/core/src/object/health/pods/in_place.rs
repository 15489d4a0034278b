//! Separates a release's restarts from the others, in Pods that an operator updates in place.
//!
//! Such a Pod keeps its uid, and the kubelet counts each new image as a restart.
//!
//! | container | `restartCount` | restarts that count |
//! |---|---|---|
//! | before the release | 2 | |
//! | with its new image | 3 | 0, and its last exit is no failure |
//! | after a crash | 4 | 1 |

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Digest;

use crate::object::pod::{ContainerState, Pod};

/// By the Pod's uid and the container's name.
type Containers = BTreeMap<(String, String), Sample>;

#[derive(Clone, Copy, Debug)]
struct Sample {
    /// Digest of what a running Pod can change only with a restart.
    spec: Digest,
    restarts: u32,
}

/// The containers of one owner's Pods. It outlasts a change of their template.
#[derive(Debug, Default)]
pub(crate) struct InPlaceUpdates {
    /// From the last read before the release or, if there was none, from the first.
    before: Option<Arc<Containers>>,
    latest: Option<Arc<Containers>>,
}

#[derive(Debug)]
pub(crate) struct InPlaceScan {
    before: Option<Arc<Containers>>,
    seen: Containers,
}

impl InPlaceUpdates {
    pub(crate) fn on_new_release(&mut self) {
        self.before.clone_from(&self.latest);
    }

    /// A read before the release sees the Pods as they are.
    pub(crate) fn start_scan(&self, has_release: bool) -> InPlaceScan {
        let before = if has_release { self.before.clone() } else { Some(Arc::default()) };
        InPlaceScan { before, seen: Containers::new() }
    }

    pub(crate) fn finish_scan(&mut self, scan: InPlaceScan) {
        let seen = Arc::new(scan.seen);
        self.before.get_or_insert_with(|| Arc::clone(&seen));
        self.latest = Some(seen);
    }
}

impl InPlaceScan {
    pub(super) fn add(&mut self, pod: &Pod) {
        let specs = pod.spec.init_containers.iter().chain(&pod.spec.containers);
        for status in pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses) {
            let Some(container) = specs.clone().find(|container| container.name == status.name) else { continue };
            // A new revision can also restart a container for a variable that comes from the Pod's labels.
            let resources = Digest::of_json(&container.resources);
            let spec = Digest::of_parts([container.image.as_bytes(), pod.revision().as_bytes(), &resources.0[..]]);
            let key = (pod.metadata.uid.clone(), status.name.clone());
            self.seen.insert(key, Sample { spec, restarts: status.restart_count });
        }
    }

    /// The Pod without the restart that its update asks for, and without earlier ones. Those of an unchanged template are left
    /// to [`super::Restarts`].
    pub(super) fn since_release(&self, pod: &Pod, has_new_template: bool) -> Pod {
        let before = self.before.as_deref().unwrap_or(&self.seen);
        let mut rest = pod.clone();
        for status in rest.status.init_container_statuses.iter_mut().chain(&mut rest.status.container_statuses) {
            let key = (pod.metadata.uid.clone(), status.name.clone());
            let Some((before, now)) = before.get(&key).zip(self.seen.get(&key)) else { continue };
            let is_updated = before.spec != now.spec;
            if is_updated || has_new_template {
                status.restart_count = status.restart_count.saturating_sub(before.restarts + u32::from(is_updated));
            }
            if is_updated && status.restart_count == 0 && status.state.running.is_some() {
                status.last_state = ContainerState::default();
            }
        }
        rest
    }
}

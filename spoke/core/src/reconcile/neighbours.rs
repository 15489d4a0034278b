//! Extends the watch of a soaking release to the other bundles that it can break.
//!
//! | the other bundle | what the spoke reads there | who answers for a fault |
//! |---|---|---|
//! | depends on the release's bundle, or the rollout has `watch: all` | Pods, and what is behind its resources | the hub decides, from that bundle's verdict |
//! | has objects in a namespace whose admission the release changes | what is behind its resources | the release, for a refused Job |

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{Digest, Identity, ObjectProblem, ProblemReason};

use super::bundle_state::{Bundle, Bundles};
use super::dependencies;
use super::object_state::ObjectState;
use super::queue::WorkQueue;
use crate::ledger_store::LedgerStore;
use crate::status::report;

/// The namespaces in which a release changes whether the API server admits Jobs and Pods. The empty name means all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AdmissionScope(BTreeSet<String>);

impl AdmissionScope {
    /// A removed object leaves the inventory, so `removals` keeps its namespace. Returns whether that has grown.
    pub(super) fn add_changes(
        &mut self,
        objects: &BTreeMap<Identity, ObjectState>,
        removals: &mut BTreeSet<String>,
    ) -> bool {
        let mut has_grown = false;
        for (identity, object) in objects {
            let is_changed = object.target.is_some() && (object.baseline.is_changed || !object.is_applied());
            let namespace = match (identity.kind.group.as_str(), identity.kind.kind.as_str()) {
                ("", "ServiceAccount") | ("scheduling.k8s.io", "PriorityClass") | ("node.k8s.io", "RuntimeClass")
                    if object.awaits_pruning() =>
                {
                    has_grown |= removals.insert(identity.namespace.clone());
                    continue;
                }
                ("", "ResourceQuota" | "LimitRange") | ("admissionregistration.k8s.io", _) if is_changed => {
                    &identity.namespace
                }
                ("", "Namespace") if is_changed => &identity.name,
                _ => continue,
            };
            self.0.insert(namespace.clone());
        }
        self.0.extend(removals.iter().cloned());
        has_grown
    }

    pub(super) fn covers(&self, namespace: &str) -> bool {
        self.0.contains("") || self.0.contains(namespace)
    }
}

/// The scope of a release's watch over other bundles.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Reach {
    release: Digest,
    watches_all: bool,
    admission: AdmissionScope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Watch {
    Resources,
    PodsAndResources,
}

/// One bundle's part in these watches.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    reach: Option<Reach>,
    /// This bundle's release follows a proven one, and has not begun to watch the others.
    pub(super) is_fresh: bool,
    /// A Job of another bundle that the API server has refused since this bundle's release.
    pub(super) blocked: Option<ObjectProblem>,
    /// The bundles whose releases watch this one.
    watchers: BTreeMap<String, Watch>,
    /// The namespaces whose admission those releases change, and the time of their last apply or prune.
    pub(super) admission: AdmissionScope,
    pub(super) written_at: Option<u64>,
    /// The owners whose Jobs those releases are on record for having blocked.
    pub(super) suspects: Vec<Identity>,
    /// They are not this bundle's fault, so its own report leaves them out.
    refusals: Vec<(Identity, String)>,
    /// One of those releases is a fix whose own objects do not work yet.
    pub(super) awaits_fix: bool,
}

impl Neighbours {
    pub(super) fn watchers(&self) -> impl Iterator<Item = &String> {
        self.watchers.keys()
    }

    pub(super) fn watch_pods(&self) -> bool {
        self.watchers.values().any(|watch| *watch == Watch::PodsAndResources)
    }
}

/// Drops the bundle's watchers whose soak has ended, and takes over the state of the others.
pub(super) fn follow_watchers(bundles: &mut Bundles, name: &str) {
    let Some(bundle) = bundles.get_mut(name) else { return };
    let mut watchers = std::mem::take(&mut bundle.release.neighbours.watchers);
    let mut admission = AdmissionScope::default();
    let mut written_at = None;
    let mut suspects = Vec::new();
    let mut awaits_fix = false;
    watchers.retain(|other, watch| {
        let Some(other) = bundles.get(other) else { return false };
        let release = &other.release;
        let Some(reach) = &release.neighbours.reach else { return false };
        awaits_fix |= *watch == Watch::PodsAndResources && release.is_fix && !other.has_done_its_part();
        if !reach.admission.0.is_empty() {
            admission.0.extend(reach.admission.0.iter().cloned());
            written_at = written_at.max(release.written_at);
            suspects.extend(release.state.blocked.clone());
        }
        true
    });
    if let Some(neighbours) = bundles.get_mut(name).map(|bundle| &mut bundle.release.neighbours) {
        neighbours.watchers = watchers;
        neighbours.admission = admission;
        neighbours.written_at = written_at;
        neighbours.suspects = suspects;
        neighbours.awaits_fix = awaits_fix;
    }
}

/// Starts the watches of the bundle's release, and collects what they have found for it.
pub(super) fn watch_others(
    bundles: &mut Bundles,
    queue: &mut WorkQueue,
    store: &LedgerStore,
    name: &str,
    watches_all: bool,
    now: u64,
) {
    let blocked = find_blocked(bundles, name);
    let Some(bundle) = bundles.get_mut(name) else { return };
    if let Some(problem) = blocked.as_ref().filter(|problem| problem.object != bundle.release.state.blocked) {
        bundle.release.state.blocked.clone_from(&problem.object);
        bundle.mark_unsaved(now);
    }
    let release = &mut bundle.release;
    // A refusal is followed until it ends.
    let reach = (release.is_soaking || blocked.is_some()).then(|| Reach {
        release: release.state.id,
        watches_all,
        admission: release.admission.clone(),
    });
    release.neighbours.blocked = blocked;
    if release.neighbours.reach == reach {
        return;
    }
    let before = std::mem::replace(&mut release.neighbours.reach, reach.clone());
    let Some(reach) = reach else { return };
    let is_new_release = before.is_none_or(|before| before.release != reach.release);
    let is_fresh = std::mem::take(&mut release.neighbours.is_fresh);
    for (other, bundle) in bundles.iter_mut().filter(|(other, _)| *other != name) {
        let watch = if reach.watches_all || dependencies::transitive(store, other).contains(name) {
            Watch::PodsAndResources
        } else if shares_namespace(bundle, &reach.admission) {
            Watch::Resources
        } else {
            continue;
        };
        if watch == Watch::PodsAndResources && is_new_release && !bundle.release.is_soaking {
            count_restarts_from_now(bundle, is_fresh, now);
        }
        bundle.release.neighbours.watchers.insert(name.to_owned(), watch);
        queue.push(other);
    }
}

fn shares_namespace(bundle: &Bundle, admission: &AdmissionScope) -> bool {
    !admission.0.is_empty() && bundle.objects.keys().any(|identity| admission.covers(&identity.namespace))
}

fn count_restarts_from_now(bundle: &mut Bundle, is_fresh: bool, now: u64) {
    // The exits since another release began to watch are not from before the releases.
    if is_fresh && !bundle.release.neighbours.watch_pods() {
        bundle.forget_earlier_exits(now);
    }
    bundle.release.reads_earlier_exits &= is_fresh;
    for object in bundle.objects.values_mut() {
        object.reset_restarts();
        if let Some(monitor) = &mut object.readiness.pods {
            monitor.is_stale = true;
        }
    }
}

fn find_blocked(bundles: &Bundles, name: &str) -> Option<ObjectProblem> {
    let admission = &bundles.get(name)?.release.neighbours.reach.as_ref()?.admission;
    if admission.0.is_empty() {
        return None;
    }
    let watched = bundles.values().filter(|other| other.release.neighbours.watchers.contains_key(name));
    let mut refusals = watched.flat_map(|other| &other.release.neighbours.refusals);
    let (identity, message) = refusals.find(|(identity, _)| admission.covers(&identity.namespace))?;
    Some(report::problem(identity, false, message).with_reason(ProblemReason::ReplicaFailure))
}

/// Collects the refused Jobs that a watching release may have caused. Returns whether they have changed.
pub(super) fn update_refusals(bundle: &mut Bundle) -> bool {
    let admission = &bundle.release.neighbours.admission;
    let exposed = bundle.targets().filter(|(identity, _)| admission.covers(&identity.namespace));
    let refusals = Vec::from_iter(exposed.filter_map(|(identity, object)| {
        Some((identity.clone(), object.judged().job_check()?.events.refusal_without_change.clone()?))
    }));
    let has_changed = refusals != bundle.release.neighbours.refusals;
    bundle.release.neighbours.refusals = refusals;
    has_changed
}

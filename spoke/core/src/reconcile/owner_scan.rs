//! Finds the workloads and Jobs behind some resources of one namespace, by their owner references.
//!
//! Example: the bundle has the resource `Kafka/events`.
//!
//! | listed | its owner | result |
//! |---|---|---|
//! | Deployment `events-exporter` | `Kafka/events` | a workload |
//! | Pods `events-0` and `events-1` | `StrimziPodSet/events`, which names a KafkaNodePool with the label of `Kafka/events`; both are read once | one workload |
//! | Pod `events-exporter-6f6` | a ReplicaSet | left to its Deployment |
//!
//! A page is summarized before the next is requested.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::decrypted::Redactor;
use proto_model::{Digest, GroupKind, Identity};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::job_runs::{JobScan, created_at};
use super::request::into_failure;
use crate::limits;
use crate::object::diff::LiveSummary;
use crate::object::health::is_built_in;
use crate::object::pod::Pod;
use crate::object::workload_owner::{WorkloadOwner, is_cron_job, judges_its_workloads, owner_by_label};
use crate::port::{Kind, Op, Outcome, PageQuery, Reason};

/// CronJobs come before the Jobs that they own.
const KINDS: [(&str, &str); 7] = [
    ("batch/v1", "CronJob"),
    ("batch/v1", "Job"),
    ("apps/v1", "Deployment"),
    ("apps/v1", "StatefulSet"),
    ("apps/v1", "DaemonSet"),
    ("apps/v1", "ReplicaSet"),
    ("v1", "Pod"),
];

/// Selects the Events that [`super::job_events`] judges.
const REFUSALS: [(&str, &str); 2] = [("involvedObject.apiVersion", "batch/v1"), ("reason", "FailedCreate")];

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct OwnerReference {
    api_version: String,
    kind: String,
    name: String,
    uid: String,
}

#[derive(Debug, Default)]
pub(super) struct Owners {
    references: Vec<OwnerReference>,
    by_label: Option<Identity>,
}

impl Owners {
    fn of(object: &Json) -> Self {
        Self { references: references(object), by_label: None }
    }

    fn include(&self, root: &Root) -> bool {
        self.references.iter().any(|owner| owner.uid == root.uid) || self.by_label.as_ref() == Some(&root.identity)
    }
}

/// The owners of the objects between a resource and its workloads, by uid.
pub(super) type Ancestry = BTreeMap<String, Owners>;

/// One of the resources that a scan is for, with its results so far.
#[derive(Debug)]
pub(super) struct Root {
    pub(super) identity: Identity,
    pub(super) desired_digest: Digest,
    pub(super) was_applied: bool,
    pub(super) is_bystander: bool,
    pub(super) uid: String,
    pub(super) owner: WorkloadOwner,
    pub(super) found: Found,
}

#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) workloads: BTreeMap<Identity, LiveSummary>,
    /// The creation time of each unfinished Job among them.
    pub(super) jobs_created_at: BTreeMap<Identity, u64>,
    pub(super) jobs: JobScan,
    pub(super) is_incomplete: bool,
    /// By the uid of their owner.
    bare_pods: BTreeMap<String, BarePods>,
}

/// Long-running Pods that a custom resource owns without a workload.
#[derive(Debug)]
struct BarePods {
    owner_name: String,
    count: u64,
    ready: u64,
    newest: Json,
}

#[derive(Debug)]
pub(super) struct OwnerScan {
    namespace: String,
    pub(super) roots: Vec<Root>,
    pub(super) started_at: u64,
    pub(super) ancestry: Ancestry,
    pub(super) pages: usize,
    /// The kinds that may not be read.
    pub(super) forbidden: BTreeSet<String>,
    /// The kinds that are left, with the current one last.
    kinds: Vec<GroupKind>,
    /// The rest of the current page, and the token of the next. `None` before a kind's first page.
    page: Option<(Vec<Json>, Option<String>)>,
    /// The owner that is being read.
    asked: Option<OwnerReference>,
    /// Where the history of deleted Jobs was read up to.
    pub(super) deletions_until: Option<String>,
    deletions: Deletions,
}

/// The read of the Jobs that were deleted since the last scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deletions {
    Due,
    Requested,
    /// The current page has them.
    Received,
    Done,
}

enum Search {
    Root(usize),
    Unread(OwnerReference),
    None,
}

fn references(object: &Json) -> Vec<OwnerReference> {
    Vec::deserialize(&object["metadata"]["ownerReferences"]).unwrap_or_default()
}

fn metadata<'a>(object: &'a Json, field: &str) -> &'a str {
    object["metadata"][field].as_str().unwrap_or_default()
}

impl OwnerScan {
    pub(super) fn new(namespace: String, roots: Vec<Root>, ancestry: Ancestry, now: u64) -> Self {
        let reads_deletions = !namespace.is_empty() && roots.iter().any(Root::may_delete_jobs);
        let wanted = match namespace.as_str() {
            // Jobs, ReplicaSets and Pods are too many to list in a whole cluster.
            "" => &KINDS[2..5],
            _ if roots.iter().all(|root| is_cron_job(&root.identity)) => &KINDS[..2],
            _ => &KINDS[..],
        };
        let needs_events = !namespace.is_empty() && roots.iter().any(|root| root.was_applied);
        let wanted = wanted.iter().chain(needs_events.then_some(&("v1", "Event")));
        let kinds = wanted.rev().map(|(api_version, kind)| GroupKind::of(api_version, kind)).collect();
        Self {
            namespace,
            roots,
            started_at: now,
            ancestry,
            pages: 0,
            forbidden: BTreeSet::new(),
            kinds,
            page: None,
            asked: None,
            deletions_until: None,
            deletions: if reads_deletions { Deletions::Due } else { Deletions::Done },
        }
    }

    /// `None` once the scan is complete.
    pub(super) fn next_request(&mut self) -> Option<Op> {
        while let Some(kind) = self.kinds.last().cloned() {
            if self.deletions == Deletions::Due && kind.kind == "Job" {
                self.deletions = Deletions::Requested;
                return Some(Op::DeletedJobs { namespace: self.namespace.clone(), since: self.deletions_until.take() });
            }
            let Some((items, next)) = &mut self.page else { return Some(Op::ListPage(self.query(kind, None))) };
            if let Some(object) = items.pop() {
                if let Some(unread) = self.add(&kind, &object) {
                    let op = get(&unread, metadata(&object, "namespace"));
                    self.page.as_mut()?.0.push(object);
                    self.asked = Some(unread);
                    return Some(op);
                }
            } else if let Some(token) = next.take() {
                if self.pages < limits::POD_PAGES_MAX {
                    return Some(Op::ListPage(self.query(kind, Some(token))));
                }
                self.roots.iter_mut().for_each(|root| root.found.is_incomplete = true);
            } else if self.deletions == Deletions::Received {
                self.deletions = Deletions::Done;
                self.page = None;
            } else {
                self.kinds.pop();
                self.page = None;
            }
        }
        if let Some(job) = self.roots.iter().find_map(|root| root.found.jobs.unseen_job()) {
            let fields = [("involvedObject.name".to_owned(), job.to_owned())].into();
            return Some(Op::ListPage(PageQuery { fields, ..self.query(GroupKind::of("v1", "Event"), None) }));
        }
        self.roots.iter_mut().for_each(Root::add_bare_pods);
        None
    }

    /// Returns `false` if the scan has failed, and is to be repeated.
    pub(super) fn on_response(&mut self, outcome: Outcome) -> bool {
        let asked = self.asked.take();
        let (items, next) = match outcome {
            Outcome::Page { items, next } => (items, next),
            Outcome::Got(live) => (Vec::from_iter(live.and_then(|live| live.object).map(Arc::unwrap_or_clone)), None),
            other => match into_failure(other).reason {
                Reason::Forbidden if self.kinds.last().is_some_and(|kind| kind.is("", "Event")) => {
                    self.roots.iter_mut().for_each(|root| root.found.jobs.events.is_forbidden = true);
                    (Vec::new(), None)
                }
                Reason::Forbidden => {
                    let kind = asked.as_ref().map(|owner| &owner.kind).or(self.kinds.last().map(|kind| &kind.kind));
                    self.forbidden.insert(kind.map_or("Event", String::as_str).to_owned());
                    (Vec::new(), None)
                }
                Reason::NoSuchKind | Reason::NoSuchNamespace | Reason::Invalid => (Vec::new(), None),
                _ => return false,
            },
        };
        if let Some(owner) = asked {
            let owners = items.first().map(|object| Owners { by_label: owner_by_label(object), ..Owners::of(object) });
            self.ancestry.insert(owner.uid, owners.unwrap_or_default());
        } else if self.deletions == Deletions::Requested {
            self.deletions = Deletions::Received;
            self.deletions_until = next;
            // A page is worked off from its end.
            self.page = Some((items.into_iter().rev().collect(), None));
        } else if self.kinds.is_empty() {
            let root = self.roots.iter_mut().find(|root| root.found.jobs.unseen_job().is_some());
            root.into_iter().for_each(|root| root.found.jobs.add_events_of_unseen_job(&items));
        } else {
            self.pages += 1;
            self.page = Some((items, next));
        }
        true
    }

    fn query(&self, kind: GroupKind, page: Option<String>) -> PageQuery {
        let fields: &[_] = if kind.is("", "Event") { &REFUSALS } else { &[] };
        let fields = fields.iter().map(|(field, value)| ((*field).to_owned(), (*value).to_owned())).collect();
        let (kind, namespace) = (Kind { kind, version: "v1".into() }, self.namespace.clone());
        PageQuery { kind, namespace, labels: BTreeMap::new(), fields, page, needs_only_metadata: false }
    }

    /// Returns the owner that must be read first, if there is one.
    fn add(&mut self, kind: &GroupKind, object: &Json) -> Option<OwnerReference> {
        let (uid, owners) = (metadata(object, "uid"), Owners::of(object));
        if kind.kind == "Event" {
            self.add_refusal(object);
            return None;
        }
        if kind.kind == "CronJob" {
            for root in self.roots.iter_mut().filter(|root| root.uid == uid) {
                root.found.jobs.add_cron_job(object);
                // The watch of a CronJob has only its metadata, and an Event may quote its template.
                root.owner.redactor = Redactor::of(object);
            }
            if !owners.references.is_empty() {
                self.ancestry.insert(uid.to_owned(), owners);
            }
            return None;
        }
        if kind.group == "apps" && owners.references.is_empty() {
            let installers = self.roots.iter_mut().filter(|root| root.owner.has_installed(object));
            installers.for_each(|root| root.add(kind, object));
            return None;
        }
        match self.search(&owners, limits::OWNER_DEPTH_MAX, false) {
            Search::Root(index) if self.deletions == Deletions::Received => self.roots[index].add_deleted_job(object),
            Search::Root(index) => self.roots[index].add(kind, object),
            Search::Unread(owner) => return Some(owner),
            Search::None => {}
        }
        None
    }

    fn add_refusal(&mut self, event: &Json) {
        let Ok(subject) = OwnerReference::deserialize(&event["involvedObject"]) else { return };
        let search = self.search(&Owners { references: vec![subject], by_label: None }, limits::OWNER_DEPTH_MAX, false);
        for (index, root) in self.roots.iter_mut().enumerate() {
            let is_about_owner = matches!(search, Search::Root(found) if found == index);
            root.found.jobs.add_refusal(event, is_about_owner, root.owner.redactor.as_ref());
        }
    }

    /// A workload answers for its own Pods, so the search passes one only on the way from something that such a Pod owns.
    fn search(&self, owners: &Owners, depth: usize, is_above_pod: bool) -> Search {
        if let Some(index) = self.roots.iter().position(|root| owners.include(root)) {
            return Search::Root(index);
        }
        if depth == 0 || self.roots.iter().all(|root| is_cron_job(&root.identity)) {
            return Search::None;
        }
        for owner in &owners.references {
            let kind = GroupKind::of(&owner.api_version, &owner.kind);
            let is_above_pod = is_above_pod || kind.is("", "Pod");
            let is_read = is_above_pod || !is_built_in(&kind.group);
            let found = match self.ancestry.get(&owner.uid) {
                _ if judges_its_workloads(&kind) || kind.group == "apps" && !is_above_pod => Search::None,
                Some(next) => self.search(next, depth - 1, is_above_pod),
                None if is_read && self.ancestry.len() < limits::OWNER_READS_MAX => Search::Unread(owner.clone()),
                None => Search::None,
            };
            if !matches!(found, Search::None) {
                return found;
            }
        }
        Search::None
    }
}

fn get(owner: &OwnerReference, namespace: &str) -> Op {
    let kind = GroupKind::of(&owner.api_version, &owner.kind);
    let version = owner.api_version.rsplit('/').next().unwrap_or_default().to_owned();
    Op::Get { identity: Identity { kind, namespace: namespace.to_owned(), name: owner.name.clone() }, version }
}

impl Root {
    /// The status and Events of a CronJob show its deleted Jobs.
    fn may_delete_jobs(&self) -> bool {
        !self.is_bystander && !is_cron_job(&self.identity)
    }

    fn add_deleted_job(&mut self, job: &Json) {
        if self.may_delete_jobs() {
            self.found.jobs.add_deleted_job(job);
        }
    }

    fn add(&mut self, kind: &GroupKind, object: &Json) {
        let (namespace, name) = (metadata(object, "namespace").to_owned(), metadata(object, "name").to_owned());
        let identity = Identity { kind: kind.clone(), namespace, name };
        match kind.kind.as_str() {
            "Pod" => return self.add_pod(object),
            "ReplicaSet" if object["spec"]["replicas"] == 0 => return,
            // Its deletion can fail its Pods.
            "Job" if self.may_delete_jobs() && !metadata(object, "deletionTimestamp").is_empty() => return,
            "Job" if self.found.jobs.add_job(object) => return,
            "Job" => drop(self.found.jobs_created_at.insert(identity.clone(), created_at(object))),
            _ => {}
        }
        self.add_workload(identity, kind, object);
    }

    fn add_workload(&mut self, identity: Identity, kind: &GroupKind, object: &Json) {
        if self.found.workloads.len() == limits::OWNED_WORKLOADS_MAX {
            self.found.is_incomplete = true;
        } else if let Some(live) = LiveSummary::of_owned(&identity, kind, object, self.owner.redactor.as_ref()) {
            self.found.workloads.insert(identity, live);
        }
    }

    /// A Pod that runs to completion is a step of its owner, whose status has the result.
    fn add_pod(&mut self, object: &Json) {
        let Some((pod, owner)) = Pod::read(object).zip(references(object).into_iter().next()) else { return };
        if !matches!(pod.spec.restart_policy.as_str(), "" | "Always") || pod.is_terminating() || pod.has_ended() {
            return;
        }
        let first = || BarePods { owner_name: owner.name, count: 0, ready: 0, newest: object.clone() };
        let pods = self.found.bare_pods.entry(owner.uid).or_insert_with(first);
        pods.count += 1;
        pods.ready += u64::from(pod.is_ready());
        if created_at(object) > created_at(&pods.newest) {
            pods.newest = object.clone();
        }
    }

    /// The Pods of one owner are judged as a ReplicaSet, whose template is the newest of them.
    fn add_bare_pods(&mut self) {
        for (uid, BarePods { owner_name, count, ready, mut newest }) in std::mem::take(&mut self.found.bare_pods) {
            let namespace = metadata(&newest, "namespace").to_owned();
            let identity = Identity { kind: GroupKind::of("v1", "Pod"), namespace, name: format!("{owner_name}-*") };
            newest["spec"].as_object_mut().and_then(|spec| spec.remove("nodeName"));
            let marks = json!({"uid": newest["metadata"]["uid"], "annotations": newest["metadata"]["annotations"]});
            let replica_set = json!({
                "metadata": {"uid": uid},
                "spec": {"replicas": count, "template": {"metadata": marks, "spec": newest["spec"]}},
                "status": {"observedGeneration": 0, "replicas": count, "readyReplicas": ready, "availableReplicas": ready},
            });
            self.add_workload(identity, &GroupKind::of("apps/v1", "ReplicaSet"), &replica_set);
        }
    }
}

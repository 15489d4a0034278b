//! Executes the agent's effects against the fake cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, Identity, object};
use serde_json::Value as Json;

use super::fake::{StoredObject, World, failure};
use super::log::describe;
use crate::agent::{Effect, Event};
use crate::limits;
use crate::object::contents::{Contents, ContentsScan, ListedObject};
use crate::port::{
    Failure, Kind, Live, Marked, OWNER_ANNOTATION, Observation, Op, Outcome, OwnerMark, Pod, PodPage, Reason, Write,
};

impl World {
    pub(super) fn run_effect(&mut self, effect: Effect) -> Vec<Event> {
        match effect {
            Effect::Load { .. } if self.is_load_held => Vec::new(),
            Effect::Load { id } => vec![self.loaded(id)],
            Effect::Send(message) => {
                self.sent.push(message);
                Vec::new()
            }
            Effect::Store { token, write } => {
                vec![Event::Stored { token, result: self.store(write) }]
            }
            Effect::Execute { id, op } => self.execute(id, op),
            Effect::Recover { .. } if self.is_recovery_held => Vec::new(),
            Effect::ReadTree { .. } | Effect::Compare { .. } | Effect::DryRun { .. } | Effect::Prepull { .. } => {
                Vec::new()
            }
            Effect::Recover { only } => {
                let all = self.objects.iter().map(|(identity, stored)| live(identity, stored));
                let is_listed = |live: &Live| !self.unlisted.keys().any(|kind| kind.kind == live.identity.kind);
                let is_requested =
                    |live: &Live| only.is_empty() || only.iter().any(|one| one.kind == live.identity.kind);
                let marked = all.filter(|live| !live.owners.is_empty() && is_listed(live) && is_requested(live));
                let found = marked.map(|live| Live { object: None, ..live }).collect();
                vec![Event::Recovered(Ok(Marked { found, unlisted: self.unlisted.clone() }))]
            }
            Effect::Watch(kinds) => {
                let new = kinds.keys().filter(|kind| !self.watched.contains_key(*kind));
                let new: Vec<Kind> = new.cloned().collect();
                self.watched = kinds;
                self.list(new)
            }
            Effect::Probe { id } => {
                let is_cut_off = self.objects.keys().any(|one| one.name == "deny");
                vec![Event::Probed { id, result: if is_cut_off { Err("no route".into()) } else { Ok(()) } }]
            }
            Effect::KeepLog { .. } => Vec::new(),
            Effect::SendLog { .. } => panic!("this spoke has logs turned off"),
            Effect::RunPlaybook(_) | Effect::CancelPlaybook => panic!("a Kubernetes spoke runs no playbook"),
            Effect::EndSession { .. } => vec![Event::Disconnected],
            Effect::Halt { .. } | Effect::SuspensionResponse { .. } => Vec::new(),
            Effect::RecordEvent(event) => {
                self.events.push(event);
                Vec::new()
            }
            Effect::Publish { data } => {
                self.published.push(data);
                let error = self.failures.get("publish").cloned();
                let error = error.or_else(|| self.stores_fail.then(|| failure(Reason::Server, "unavailable")));
                vec![Event::Published(error.map_or(Ok(()), Err))]
            }
            Effect::Wake { at_mono_millis } => {
                self.wake = at_mono_millis;
                Vec::new()
            }
        }
    }

    /// Returns the result of loading the ledger now.
    pub(super) fn loaded(&self, id: u64) -> Event {
        Event::LedgerLoaded { id, records: self.records.clone(), cluster_uid: "cluster".into() }
    }

    fn store(&mut self, write: Write) -> Result<(), Failure> {
        if self.stores_fail {
            return Err(failure(Reason::Server, "etcd is unavailable"));
        }
        if self.has_other_writer {
            return Err(failure(Reason::Conflict, "written by another spoke"));
        }
        if std::mem::take(&mut self.is_ledger_gone) {
            return Err(failure(Reason::Gone, "the Secret was removed"));
        }
        for (key, value) in write.puts {
            if self.full.as_ref().is_some_and(|full| key.starts_with(full)) {
                return Err(failure(Reason::NoRoom, "ledger is full"));
            }
            self.records.insert(key, value);
        }
        for key in write.deletes {
            self.records.remove(&key);
        }
        match std::mem::take(&mut self.is_response_lost) {
            true => Err(failure(Reason::Server, "timed out")),
            false => Ok(()),
        }
    }

    fn execute(&mut self, id: u64, op: Op) -> Vec<Event> {
        let done = |outcome| Event::Done { id, outcome };
        let text = describe(&op);
        let failed = self.failures.iter().find(|(part, _)| text.contains(*part));
        if let Some((_, failure)) = failed {
            return vec![done(Outcome::Failed(failure.clone()))];
        }
        match op {
            Op::Discover(kind) => {
                let namespaced =
                    kind.kind.is("postgresql.cnpg.io", "Cluster") || !kind.kind.kind.starts_with("Cluster");
                let resource = format!("{}s.{}", kind.kind.kind.to_lowercase(), kind.kind.group);
                vec![done(Outcome::Discovered { namespaced, resource })]
            }
            Op::EnsureNamespace(name) => {
                self.namespaces.insert(name);
                vec![done(Outcome::NamespaceReady)]
            }
            Op::Get { identity, .. } => {
                let found = self.objects.get(&identity).map(|stored| live(&identity, stored));
                vec![done(Outcome::Got(found))]
            }
            Op::Contents { of, inventoried } => {
                vec![done(Outcome::Contents(self.contents(&of, inventoried)))]
            }
            Op::Apply { manifest, manager, dry_run } => self.execute_apply(id, manifest, manager, dry_run),
            Op::DryRunCreate { .. } => vec![done(Outcome::Creatable)],
            Op::Delete { identity, uid, resource_version, .. } => self.delete(id, identity, uid, &resource_version),
            Op::Patch { identity, uid, resource_version, patch, .. } => {
                vec![done(self.patch(&identity, &uid, &resource_version, &patch))]
            }
            Op::List { kind, .. } => {
                let sets = self.objects.iter().filter(|(one, _)| {
                    one.kind == kind.kind
                        && ["ReplicaSet", "ControllerRevision", "EndpointSlice", "NetworkPolicy"]
                            .contains(&&*one.kind.kind)
                });
                vec![done(Outcome::Listed(sets.map(|(_, set)| Arc::new(set.manifest.clone())).collect()))]
            }
            Op::ListPods { labels, page, .. } => vec![done(Outcome::Pods(self.pods(&labels, page.as_deref())))],
            Op::ListPage(query) => {
                let is_selected = |object: &Json| {
                    let field = |path: &str| path.split('.').fold(object, |value, key| &value[key]);
                    query.fields.iter().all(|(path, value)| field(path) == value)
                };
                let items = self
                    .objects
                    .iter()
                    .filter(|(one, item)| one.kind == query.kind.kind && is_selected(&item.manifest));
                vec![done(Outcome::Page { items: items.map(|(_, item)| item.manifest.clone()).collect(), next: None })]
            }
            Op::DeletedJobs { since, .. } => {
                let items = since.map(|since| self.deleted_jobs[since.parse().unwrap()..].to_vec()).unwrap_or_default();
                vec![done(Outcome::Page { items, next: Some(self.deleted_jobs.len().to_string()) })]
            }
            Op::Connect(addresses) => {
                vec![done(Outcome::Connected(addresses.iter().map(|address| (self.reply)(address.port())).collect()))]
            }
            Op::As(_, op) => self.execute(id, *op),
        }
    }

    fn execute_apply(&mut self, id: u64, mut manifest: Json, manager: String, dry_run: bool) -> Vec<Event> {
        let done = |outcome| Event::Done { id, outcome };
        let stored = self.objects.get(&object::identity(&manifest).unwrap());
        let metadata = manifest["metadata"].as_object_mut().unwrap();
        // Workloads in these tests bring a `uid` for their Pods' owner references. That one is content, not a precondition.
        let uid = metadata.remove("uid");
        let required = uid.as_ref().and_then(Json::as_str).filter(|uid| {
            uid.strip_prefix('u').is_some_and(|serial| serial.parse::<u64>().is_ok())
                || stored.is_some_and(|stored| stored.uid == *uid)
        });
        let is_replaced = required.is_some_and(|uid| stored.is_none_or(|stored| stored.uid != uid));
        let own_uid = if required.is_some() {
            stored.and_then(|stored| stored.manifest["metadata"].get("uid").cloned())
        } else {
            uid
        };
        metadata.extend(own_uid.map(|uid| ("uid".to_owned(), uid)));
        let must_not_exist =
            metadata.remove("resourceVersion").is_some_and(|version| version == crate::port::MUST_NOT_EXIST);
        if is_replaced || must_not_exist && stored.is_some() {
            return vec![done(Outcome::Failed(failure(Reason::Conflict, "it was modified")))];
        }
        let identity = object::identity(&manifest).unwrap();
        if self.immutable.contains(&identity.kind.kind) && self.objects.contains_key(&identity) {
            let error = failure(Reason::Invalid, "field is immutable");
            return vec![done(Outcome::Failed(error))];
        }
        if dry_run {
            return vec![done(Outcome::Applied(self.dry_run_result(manifest)))];
        }
        let live = self.apply(manifest, manager);
        let mut events = vec![done(Outcome::Applied(live.clone()))];
        if self.watched.keys().any(|kind| kind.kind == live.identity.kind) {
            events.push(Event::Observed(Observation::Seen(live)));
        }
        events
    }

    fn pods(&self, labels: &BTreeMap<String, String>, after: Option<&str>) -> PodPage {
        let matches = self.objects.iter().filter(|(identity, stored)| {
            let has_labels = labels.iter().all(|(key, value)| object::label(&stored.manifest, key) == Some(value));
            identity.kind.is("", "Pod") && Some(identity.name.as_str()) > after && has_labels
        });
        let read = |(_, stored): (_, &StoredObject)| {
            let mut pod = Pod::read(&stored.manifest).unwrap();
            (pod.metadata.uid, pod.metadata.resource_version) =
                (stored.uid.clone(), stored.resource_version.to_string());
            pod
        };
        let pods: Vec<Pod> = matches.take(limits::POD_PAGE_OBJECTS).map(read).collect();
        let next = pods.get(limits::POD_PAGE_OBJECTS - 1).map(|last| last.name().to_owned());
        PodPage { pods, next }
    }

    /// Lists the objects in a namespace, or in the API group of a CRD.
    fn contents(&self, of: &Identity, inventoried: Arc<BTreeSet<String>>) -> Contents {
        let group = of.name.split_once('.').map_or("", |(_, group)| group);
        let is_contained = |one: &Identity| match of.kind.kind.as_str() {
            "Namespace" => one.namespace == of.name,
            _ => one.kind.group == group,
        };
        let mut scan = ContentsScan::new(inventoried);
        for (identity, stored) in self.objects.iter().filter(|(identity, _)| is_contained(identity)) {
            let mut member = ListedObject::read(&identity.kind, &stored.manifest["metadata"]);
            member.uid.clone_from(&stored.uid);
            scan.add(member);
        }
        scan.finish()
    }

    fn dry_run_result(&self, manifest: Json) -> Live {
        let identity = object::identity(&manifest).unwrap();
        let stored = StoredObject {
            uid: String::new(),
            resource_version: 0,
            manifest,
            managed: BTreeMap::new(),
            deleting: false,
            finalizers: Vec::new(),
        };
        live(&identity, &stored)
    }

    fn apply(&mut self, manifest: Json, manager: String) -> Live {
        let identity = object::identity(&manifest).unwrap();
        self.serial += 1;
        let serial = self.serial;
        let managed = Digest::of_json(&manifest);
        let stored = self.objects.entry(identity.clone()).or_insert_with(|| StoredObject {
            uid: format!("u{serial}"),
            resource_version: serial,
            manifest: Json::Null,
            managed: BTreeMap::new(),
            deleting: false,
            finalizers: Vec::new(),
        });
        if identity.kind.is_shared() && stored.manifest["metadata"]["labels"] != manifest["metadata"]["labels"] {
            // Applying a different manifest takes fields from the previous managers.
            stored.managed.values_mut().for_each(|digest| *digest = Digest::of(b"less"));
        }
        let status = stored.manifest.get("status").cloned();
        let stays_paused = stored.manifest["spec"]["paused"] == true && manifest["spec"]["paused"].is_null();
        stored.manifest = manifest;
        (self.mutate)(&mut stored.manifest);
        if stays_paused {
            stored.manifest["spec"]["paused"] = true.into();
        }
        if let Some(status) = status {
            stored.manifest["status"] = status;
        }
        if stored.managed.insert(manager, managed) != Some(managed) {
            stored.resource_version = serial;
        }
        live(&identity, stored)
    }

    /// Sets and removes labels and annotations, and stores `paused` and `managedFields` as given.
    fn patch(&mut self, identity: &Identity, uid: &str, resource_version: &str, patch: &Json) -> Outcome {
        let Some(stored) = self.objects.get_mut(identity) else {
            return Outcome::Failed(failure(Reason::Conflict, "not found"));
        };
        if stored.uid != uid || stored.resource_version.to_string() != resource_version {
            return Outcome::Failed(failure(Reason::Conflict, "it was modified"));
        }
        self.serial += 1;
        stored.resource_version = self.serial;
        for map in ["labels", "annotations"] {
            for (name, value) in patch["metadata"][map].as_object().into_iter().flatten() {
                if let Some(all) = stored.manifest["metadata"][map].as_object_mut() {
                    all.remove(name);
                    all.extend((!value.is_null()).then(|| (name.clone(), value.clone())));
                }
            }
        }
        if let Some(paused) = patch["spec"].get("paused") {
            stored.manifest["spec"]["paused"] = paused.clone();
        }
        if let Some(list) = patch["metadata"].get("managedFields") {
            stored.manifest["metadata"]["managedFields"] = list.clone();
        }
        if let Some(spec) = patch.get("spec") {
            merge_patch(&mut stored.manifest["spec"], spec);
        }
        Outcome::Patched(live(identity, stored))
    }

    fn delete(&mut self, id: u64, identity: Identity, uid: String, resource_version: &str) -> Vec<Event> {
        let done = |outcome| Event::Done { id, outcome };
        match self.objects.get_mut(&identity) {
            Some(stored) if stored.uid != uid => {
                vec![done(Outcome::Failed(failure(Reason::Conflict, "uid differs")))]
            }
            Some(stored) if stored.resource_version.to_string() != resource_version => {
                vec![done(Outcome::Failed(failure(Reason::Conflict, "resourceVersion differs")))]
            }
            Some(stored) if !stored.finalizers.is_empty() => {
                stored.deleting = true;
                let seen = live(&identity, stored);
                vec![done(Outcome::Deleted), Event::Observed(Observation::Seen(seen))]
            }
            Some(_) => {
                self.objects.remove(&identity);
                vec![done(Outcome::Deleted), Event::Observed(Observation::Gone { identity, uid })]
            }
            None => vec![done(Outcome::Deleted)],
        }
    }
}

pub(super) fn live(identity: &Identity, stored: &StoredObject) -> Live {
    let owners: Vec<OwnerMark> = object::annotation(&stored.manifest, OWNER_ANNOTATION)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    Live {
        identity: identity.clone(),
        version: "v1".into(),
        uid: stored.uid.clone(),
        resource_version: stored.resource_version.to_string(),
        deleting: stored.deleting,
        finalizers: stored.finalizers.clone(),
        owner_uids: crate::object::live::owner_uids(&stored.manifest["metadata"]),
        owners,
        managed: stored.managed.clone(),
        reconcile_disabled: crate::object::live::disabled_message(&stored.manifest["metadata"]),
        prune: proto_model::ObjectPolicy::read_live(&stored.manifest).prune,
        scaled: false,
        owns_replicas: false,
        manual_fields: Vec::new(),
        hook_run: object::annotation(&stored.manifest, proto_model::hook::RUN).map(str::to_owned),
        webhooks: stored.manifest["webhooks"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|webhook| Some(webhook["name"].as_str()?.to_owned()))
            .collect(),
        has_shared_fields: crate::object::managed_fields::has_shared_fields(&stored.manifest["metadata"]),
        changed_by: crate::object::competing_manager::last_writer(&stored.manifest["metadata"]),
        has_status: identity.kind.kind == "Gadget",
        object: Some(Arc::new(stored.manifest.clone())),
    }
}

fn merge_patch(target: &mut Json, patch: &Json) {
    let (Some(fields), Some(changes)) = (target.as_object_mut(), patch.as_object()) else {
        return target.clone_from(patch);
    };
    for (name, value) in changes {
        if value.is_null() {
            fields.remove(name);
        } else {
            merge_patch(fields.entry(name).or_insert(Json::Null), value);
        }
    }
}

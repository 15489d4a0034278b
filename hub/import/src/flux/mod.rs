//! Follows Flux's Kustomizations from each cluster's folder, as its controllers would.

mod images;
mod kustomization;
mod release;
mod sources;
mod substitute;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::limits;
use serde_json::json;

use crate::context::{Context, Labels};
use crate::finding::{Finding, Level};
use crate::inspect::{self, OwnObjects};
use crate::object::Object;
use crate::paths::{base_name, child, label, parent, within};
use crate::unit::{Engine, Unit};
use sources::Pool;

/// The namespace, folder, GitRepository and Kustomization that `flux bootstrap` creates.
const SYSTEM: &str = "flux-system";

const OWN: OwnObjects = OwnObjects { matches: is_own, group: ".*[.]fluxcd[.]io", kind: ".*" };

fn is_own_group(group: &str) -> bool {
    group.ends_with(".fluxcd.io") || group == "fluxcd.controlplane.io"
}

fn is_own(object: &Object) -> bool {
    is_own_group(object.group())
}

/// A Kustomization or HelmRelease, with what it inherits from the Kustomization that applies it.
struct Pending {
    object: Object,
    parent: Unit,
}

/// The state of one cluster.
struct Reader<'a> {
    context: &'a Context<'a>,
    pool: Pool,
    kustomizations: Vec<Pending>,
    releases: Vec<Pending>,
    images: Vec<images::Applied>,
    seen: BTreeSet<String>,
}

pub(crate) fn read(context: &Context<'_>) {
    let repository = &context.repository;
    context.report(repository.unreadable(|_, text| text.contains(".fluxcd.io/")));
    let own: Vec<_> = repository
        .all_documents()
        .filter(|one| is_own_group(one.group()) && one.node.get("metadata").is_some())
        .collect();
    if own.is_empty() {
        return;
    }
    let folders = cluster_folders(context);
    for (name, folder) in &folders {
        let (mut reader, cluster) = Reader::new(context, name);
        reader.bootstrap(folder, &cluster);
        reader.run();
    }
    if folders.is_empty() {
        let text = "there is no clusters/NAME or flux-system folder, so everything is imported for the cluster default";
        context.report([Finding::at(Level::Note, ".", 0, text)]);
        let (mut reader, cluster) = Reader::new(context, "default");
        // A Kustomization can patch the releases that it applies, so those are read through it.
        let has_kustomizations = own.iter().any(|document| document.text("kind") == "Kustomization");
        for document in repository.all_documents() {
            if !(has_kustomizations && document.text("kind") == "HelmRelease") {
                context.reached.borrow_mut().insert(document.file.clone());
                reader.add(Object::of(document), &cluster);
            }
        }
        reader.run();
    }
    for document in own.into_iter().filter(|document| !context.reached.borrow().contains(&document.file)) {
        let advice = "no imported Kustomization applies it; if it is in use, apply it from a cluster's folder";
        context.report([Object::of(document).root().skip(advice)]);
    }
}

/// By cluster name: the folders that were bootstrapped, and the other ones directly in `clusters`.
fn cluster_folders(context: &Context<'_>) -> BTreeMap<String, String> {
    let repository = &context.repository;
    let is_bootstrap =
        |folder: &&&str| base_name(folder) == SYSTEM && repository.has_file(&child(folder, "gotk-sync.yaml"));
    let mut folders: Vec<&str> = repository.folders.iter().filter(is_bootstrap).map(|folder| parent(folder)).collect();
    let is_new = |folder: &&str| folders.iter().all(|known| within(folder, known).or(within(known, folder)).is_none());
    let is_cluster = |folder: &&str| parent(folder) == "clusters" && !matches!(base_name(folder), "base" | "common");
    let others: Vec<&str> = repository.folders.iter().copied().filter(is_cluster).filter(is_new).collect();
    folders.extend(others);
    let name = |folder: &str| label(folder.rsplit_once("clusters/").map_or(folder, |(_, name)| name));
    let mut by_name = BTreeMap::new();
    for folder in folders {
        let name = if folder.is_empty() { "default".to_owned() } else { name(folder) };
        by_name.insert(crate::paths::free_name(&name, |name| !by_name.contains_key(name)), folder.to_owned());
    }
    by_name
}

impl<'a> Reader<'a> {
    /// Also returns the unit that the cluster's first objects inherit from.
    fn new(context: &'a Context<'a>, cluster: &str) -> (Self, Unit) {
        let selectors = vec![context.cluster(cluster, Labels::new())];
        let (kustomizations, releases, images) = (Vec::new(), Vec::new(), Vec::new());
        let reader = Self { context, pool: Pool::default(), kustomizations, releases, images, seen: BTreeSet::new() };
        (reader, Unit { variant: cluster.to_owned(), selectors, ..Unit::default() })
    }

    /// Queues the Kustomization for the cluster's folder. Flux's own installation is never imported.
    fn bootstrap(&mut self, folder: &str, cluster: &Unit) {
        let (context, system) = (self.context, child(folder, SYSTEM));
        let unit = |engine| Unit { engine, ..cluster.clone() };
        let built = context
            .repository
            .kustomization(&system)
            .and_then(|_| inspect::objects(context, &unit(Engine::Kustomize { folder: system.clone() })).ok());
        let written = inspect::objects(context, &unit(Engine::manifests(&system))).unwrap_or_default();
        built.unwrap_or(written).into_iter().filter(is_own).for_each(|object| self.add(object, cluster));
        if self.kustomizations.iter().all(|pending| pending.object.name() != SYSTEM) {
            let spec = json!({"path": child(&context.options.folder, folder), "prune": true,
                "sourceRef": {"kind": "GitRepository", "name": SYSTEM}});
            let json = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
                "metadata": {"name": SYSTEM, "namespace": SYSTEM}, "spec": spec});
            self.add(Object::new(json, vec![inspect::position(folder, 0)]), cluster);
        }
    }

    fn add(&mut self, object: Object, parent: &Unit) {
        let is_data = matches!(object.kind(), "ConfigMap") && object.group().is_empty();
        if !(is_own(&object) || is_data) || !self.seen.insert(sources::key_of(&object)) {
            return;
        }
        let advice = match (object.group().split('.').next().unwrap_or_default(), object.kind()) {
            (_, "Kustomization" | "HelmRelease") if object.name().is_empty() => {
                "it has no name; add one and import again"
            }
            (_, "Kustomization") => return self.kustomizations.push(Pending { object, parent: parent.clone() }),
            (_, "HelmRelease") => return self.releases.push(Pending { object, parent: parent.clone() }),
            ("source" | "", _) => return self.pool.add(object),
            ("image", "ImagePolicy" | "ImageRepository" | "ImageUpdateAutomation") => {
                return self.images.push((object, parent.blockers.clone()));
            }
            ("notification", "Receiver") => "give the hub a webhook with --hooks",
            ("notification", _) => "declare a Receiver and a Notification",
            _ => "it has no equivalent; write bundles for anything that it deploys",
        };
        self.context.report([object.root().skip(advice)]);
    }

    fn run(mut self) {
        let mut count = 0;
        while !self.kustomizations.is_empty() {
            // Another Kustomization may provide a source or ConfigMap that this one needs.
            let ready = self.kustomizations.iter().position(|pending| self.pool.has_inputs(&pending.object));
            let Pending { object, parent } = self.kustomizations.remove(ready.unwrap_or_default());
            count += 1;
            if count > limits::BUNDLES_PER_CLUSTER_MAX {
                let advice = format!("the cluster has more than {} Kustomizations; merge some", count - 1);
                return self.context.report([object.root().skip(&advice)]);
            }
            match kustomization::read(self.context, &self.pool, &object, &parent) {
                Ok(applied) => applied.into_iter().for_each(|(object, inherited)| self.add(object, &inherited)),
                Err(finding) => self.context.report([finding]),
            }
        }
        for Pending { object, parent } in &self.releases {
            self.context.report(release::read(self.context, &self.pool, object, parent).err());
        }
        images::read(self.context, &self.pool, &self.images);
        self.pool.report_unused(self.context);
    }
}

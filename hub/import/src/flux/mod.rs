//! Follows Flux's Kustomizations from each cluster's root, as its controllers would.

mod artifact;
mod bootstrap;
mod envsubst;
mod images;
mod kept;
mod kustomization;
mod layers;
mod readiness;
mod release;
mod release_values;
mod remote;
mod resource_set;
mod roots;
mod sources;
mod substitute;
mod supplied;

use std::collections::BTreeSet;
use std::rc::Rc;

use proto_model::limits;

use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::inspect::OwnObjects;
use crate::object::{Document, Object};
use crate::unit::Unit;
use bootstrap::Bootstrap;
use readiness::Readiness;
use sources::{Pool, key_at, key_of};
use substitute::Substitution;
use supplied::Unresolved;

/// The namespace, folder, GitRepository and Kustomization that `flux bootstrap` creates.
const SYSTEM: &str = "flux-system";

pub(crate) const OWN: OwnObjects = OwnObjects { matches: is_own, group: ".*[.]fluxcd[.]io", kind: ".*" };

fn is_own_group(group: &str) -> bool {
    group.ends_with(".fluxcd.io") || group == "fluxcd.controlplane.io"
}

fn is_own(object: &Object) -> bool {
    is_own_group(object.group())
}

/// Whether Flux can take variables or values from it.
fn is_data(object: &Object) -> bool {
    matches!(object.kind(), "ConfigMap" | "Secret") && object.group().is_empty()
}

/// An object as it is in the cluster.
struct Applied {
    object: Object,
    /// The settings that it inherits from the Kustomization that applies it.
    parent: Unit,
    /// See [`Unit::documents`].
    documents: Vec<Rc<Document>>,
    unresolved: Unresolved,
}

impl Applied {
    fn at_root(context: &Context<'_>, object: Object, cluster: &Unit) -> Self {
        let documents = crate::comments::document_at(context, &object.root().place()).into_iter().collect();
        Self { object, parent: cluster.clone(), documents, unresolved: Unresolved::default() }
    }

    fn skip(&self, context: &Context<'_>, finding: Finding) {
        // A variable without a value can be the reason why a path or a source is missing.
        let cause = self.unresolved.check(&self.object).into_iter().next();
        let cause = cause.map(|cause| Finding { level: Level::Skipped, ..cause });
        context.report([finding.clone()]);
        context.skip_application(self.object.name(), &self.parent.selectors, cause.unwrap_or(finding));
    }
}

/// The state of one cluster.
struct Reader<'a> {
    context: &'a Context<'a>,
    /// The cluster's first objects inherit from it.
    cluster: Unit,
    pool: Pool,
    /// Kustomizations and ResourceSets.
    parents: Vec<Applied>,
    releases: Vec<Applied>,
    images: Vec<images::Applied>,
    /// The keys of the first Kustomizations and of the image objects.
    seen: BTreeSet<String>,
}

pub(crate) fn read(context: &Context<'_>) {
    let repository = &context.repository;
    context.report(repository.unreadable(|_, text| text.contains(".fluxcd.io/")));
    let own: Vec<_> = repository
        .all_documents()
        .filter(|one| is_own_group(one.group()) && one.node.get("metadata").is_some() || roots::is_instance_values(one))
        .collect();
    if own.is_empty() && context.options.roots.is_empty() {
        return;
    }
    artifact::detect(context, &own);
    let roots = roots::find(context, &own);
    context.aliases.replace(roots::aliases(context, &roots));
    for (name, paths) in roots {
        let mut reader = Reader::new(context, &name);
        paths.iter().for_each(|path| reader.start(&own, path));
        reader.run();
    }
    for document in own.into_iter().filter(|document| !context.reached.borrow().contains(&document.file)) {
        let object = Object::of(document);
        if roots::is_application(object.kind()) {
            context.unreached(&object);
        } else if !matches!(object.kind(), "FluxInstance" | "") {
            let advice =
                "not applied, because no cluster's root leads to it; if it is in use, pass --cluster NAME=PATH";
            context.report([object.root().skip(advice).because(Cause::Unreached)]);
        }
    }
}

impl<'a> Reader<'a> {
    fn new(context: &'a Context<'a>, name: &str) -> Self {
        let selectors = vec![context.cluster(name, Labels::new())];
        let cluster = Unit { variant: name.to_owned(), selectors, ..Unit::default() };
        let (parents, releases, images) = (Vec::new(), Vec::new(), Vec::new());
        Self { context, cluster, pool: Pool::default(), parents, releases, images, seen: BTreeSet::new() }
    }

    /// Queues the objects of a root.
    fn start(&mut self, own: &[&Rc<Document>], path: &str) {
        let (context, cluster) = (self.context, self.cluster.clone());
        let (repository, at_root) = (&context.repository, |object| Applied::at_root(context, object, &cluster));
        let path = repository.real(path);
        if repository.has_chart(&path) {
            let advice = "Flux does not start at a chart; give --cluster a folder or file with Kustomizations";
            return context.report([Finding::at(Level::Skipped, &path, 0, advice).because(Cause::Cluster)]);
        }
        if !repository.folders.contains(&*path) {
            context.reached.borrow_mut().insert(path.clone());
            for object in repository.documents(&path).iter().map(Object::of) {
                let synced = roots::sync_of(&object).and_then(|sync| sync.get("path").text());
                match synced.and_then(|path| sources::local_folder(context, &path)) {
                    Some(folder) => self.start(own, &folder),
                    None => self.add(at_root(object)),
                }
            }
            return;
        }
        let Bootstrap { kustomization, applies_itself, others } = bootstrap::read(context, own, &path, &cluster);
        self.pool.root_sources.insert(key_at(&kustomization.get("spec.sourceRef"), "GitRepository", &kustomization));
        self.seen.insert(key_of(&kustomization));
        others.into_iter().for_each(|object| self.add(at_root(object)));
        let mut first = at_root(kustomization);
        if applies_itself && let Some(substitution) = Substitution::read(context, &self.pool, &first) {
            (first.object, first.unresolved) = substitution.apply(&first.object, &first.object);
        }
        self.parents.push(first);
    }

    fn add(&mut self, applied: Applied) {
        let (context, object) = (self.context, &applied.object);
        if !(is_own(object) || is_data(object)) || self.seen.contains(&key_of(object)) {
            return;
        }
        let is_application = roots::is_application(object.kind());
        let advice = match (object.group().split('.').next().unwrap_or_default(), object.kind()) {
            _ if is_application && object.name().is_empty() => "it has no name; add one and import again",
            _ if is_application && !context.define(&self.cluster.variant, object) => return,
            (_, "Kustomization" | "ResourceSet") => return self.parents.push(applied),
            (_, "HelmRelease") => return self.releases.push(applied),
            ("source" | "", _) | (_, "ResourceSetInputProvider") => return self.pool.add(applied),
            ("image", "ImagePolicy" | "ImageRepository" | "ImageUpdateAutomation") => {
                self.seen.insert(key_of(object));
                let blockers = [applied.unresolved.check(object), applied.parent.blockers].concat();
                return self.images.push((applied.object, blockers));
            }
            (_, "FluxInstance") => return context.report([object.finding(Level::Note, "Flux itself is left out")]),
            ("notification", "Receiver") => "give the hub a webhook with --hooks",
            ("notification", _) => "declare a Receiver and a Notification",
            _ => "it has no equivalent; write bundles for anything that it deploys",
        };
        context.report([object.root().skip(advice)]);
    }

    fn run(mut self) {
        let (context, mut count) = (self.context, 0);
        let first_unit = context.units.borrow().len();
        let mut readiness = Readiness::default();
        while !self.parents.is_empty() {
            // Another Kustomization may provide a source or ConfigMap that this one needs.
            let missing = self.parents.iter().map(|parent| self.pool.missing_inputs(&parent.object));
            // An object is read once, with the blockers of the first parent that applies it.
            let is_disabled =
                |one: &Applied| one.object.json["spec"]["suspend"] == true || !one.parent.blockers.is_empty();
            let ranks = missing.zip(self.parents.iter().map(is_disabled));
            let next = ranks.enumerate().min_by_key(|(_, rank)| *rank).map(|(index, _)| index);
            let parent = self.parents.remove(next.unwrap_or_default());
            count += 1;
            let children = if count > limits::BUNDLES_PER_CLUSTER_MAX {
                let most = limits::BUNDLES_PER_CLUSTER_MAX;
                Err(parent.object.root().skip(&format!("the cluster has more than {most} Kustomizations; merge some")))
            } else if parent.object.kind() == "ResourceSet" {
                resource_set::read(context, &self.pool, &parent)
            } else {
                kustomization::read(context, &self.pool, &parent, &mut readiness)
            };
            match children {
                Ok(children) => {
                    readiness.add(&parent, &children);
                    children.into_iter().for_each(|child| self.add(child));
                }
                Err(finding) => parent.skip(context, finding),
            }
        }
        for applied in &self.releases {
            release::read(context, &self.pool, applied).unwrap_or_else(|finding| applied.skip(context, finding));
            readiness.add(applied, &[]);
        }
        readiness.assign(&mut context.units.borrow_mut()[first_unit..]);
        images::read(context, &self.pool, &self.images);
        self.pool.report_unused(context);
    }
}

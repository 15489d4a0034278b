//! Follows roots to their Applications, and those to the Applications that they deploy.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use hub_desired::limits;
use hub_desired::source::selector::Selector;

use super::clusters::{self, Clusters, SECRET_LABEL, Secrets};
use super::{application, set};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level, Place};
use crate::inspect::{self, OwnObjects};
use crate::object::Object;
use crate::paths::{OUTPUT_FOLDER, parent, within};
use crate::unit::{Chart, Engine, Unit};

pub(super) const API_VERSION: &str = "argoproj.io/v1alpha1";

pub(crate) const OWN: OwnObjects =
    OwnObjects { matches: is_own, group: "argoproj.io", kind: "Application|ApplicationSet|AppProject" };

/// Argo Rollouts and Workflows share the group, and their objects are deployed.
fn is_own(object: &Object) -> bool {
    object.group() == "argoproj.io" && matches!(object.kind(), "Application" | "ApplicationSet" | "AppProject")
}

/// Also true if the kind is misspelt, and false for most patches.
pub(super) fn is_application(object: &Object) -> bool {
    let has = |key: &&str| object.json["spec"].get(key).is_some();
    object.group() == "argoproj.io" && ["destination", "generators"].iter().any(has)
}

fn names_own_kind(text: &str) -> bool {
    text.contains(API_VERSION) && {
        let dense = text.replace([' ', '"', '\''], "");
        dense.contains("kind:Application") || dense.contains("kind:AppProject")
    }
}

/// A file or folder that something other than an Application in Git applies.
#[derive(Clone)]
pub(super) struct Root {
    /// The cluster in which its Argo CD runs; `None` if the repository is taken to have one Argo CD.
    pub(super) cluster: Option<String>,
    pub(super) path: String,
    pub(super) values_files: Vec<String>,
}

/// Shared by all walks, so that each parent is rendered once.
pub(super) struct Index {
    /// The files that can have Argo CD's own objects.
    pub(super) own_files: BTreeSet<String>,
    /// The files that can have cluster Secrets.
    pub(super) secret_files: BTreeSet<String>,
    rendered: RefCell<BTreeMap<String, Result<Vec<Object>, String>>>,
}

impl Index {
    pub(super) fn new(context: &Context<'_>) -> Self {
        let (repository, mut own_files, mut secret_files) = (&context.repository, BTreeSet::new(), BTreeSet::new());
        let is_original = |file: &&String| {
            repository.real(file) == **file
                && (repository.is_parsed(file) || repository.chart_of_template(file).is_some())
        };
        for file in repository.snapshot.files.keys().filter(is_original) {
            let text = repository.text(file);
            let mut in_group = repository.documents(file).iter().filter(|one| one.group() == "argoproj.io");
            if names_own_kind(&text) || in_group.any(|document| is_application(&Object::of(document))) {
                own_files.insert(file.clone());
            }
            if text.contains(SECRET_LABEL) && text.contains("Secret") {
                secret_files.insert(file.clone());
            }
        }
        Self { own_files, secret_files, rendered: RefCell::default() }
    }

    fn objects(&self, context: &Context<'_>, unit: &Unit) -> Result<Vec<Object>, String> {
        let overlay = unit.engine.folder().and_then(|folder| context.overlays.borrow().get(folder).cloned());
        let inputs = (&unit.engine, overlay, &unit.settings, &unit.values_files, &unit.values, &unit.patches);
        let mut rendered = self.rendered.borrow_mut();
        match rendered.entry(format!("{inputs:?}")).or_insert_with(|| inspect::objects(context, unit)) {
            Ok(objects) => Ok(objects.iter().map(|object| object.with(object.json.clone())).collect()),
            Err(error) => Err(error.clone()),
        }
    }
}

/// Where a walk went.
#[derive(Default)]
pub(super) struct Trace {
    /// The files of the roots, and of the Applications that deploy Applications or cluster Secrets.
    pub(super) files: BTreeSet<String>,
    /// The number of those files that it reached without passing a disabled Application.
    pub(super) certain_files: usize,
    /// The folders from which a kustomization, a chart or an Application took Applications.
    pub(super) folders: BTreeSet<String>,
    /// Whether an Application deploys Applications.
    pub(super) has_parent: bool,
    /// The Applications whose children are unknown.
    pub(super) unbuilt: BTreeSet<Place>,
    /// Whether a bundle is for Argo CD's own cluster.
    pub(super) deploys_locally: bool,
    /// Whether a bundle is for a cluster that its Application names.
    pub(super) deploys_elsewhere: bool,
    pub(super) secrets: Secrets,
}

/// What an object inherits from the Applications above it.
#[derive(Clone)]
struct Ancestry {
    clusters: Rc<Clusters>,
    depth: usize,
    /// A parent that would render differently can have other children.
    blockers: Vec<Finding>,
}

pub(super) struct Walk<'a> {
    context: &'a Context<'a>,
    index: &'a Index,
    secrets: &'a Secrets,
    installations: BTreeMap<Option<String>, Rc<Clusters>>,
    /// The disabled units. They are followed last, because an Application is read once, with the blockers of that visit.
    postponed: VecDeque<(Unit, Ancestry)>,
    trace: Trace,
}

impl<'a> Walk<'a> {
    pub(super) fn run(context: &'a Context<'a>, index: &'a Index, secrets: &'a Secrets, roots: &[Root]) -> Trace {
        let mut walk = Self {
            context,
            index,
            secrets,
            installations: BTreeMap::new(),
            postponed: VecDeque::new(),
            trace: Trace::default(),
        };
        roots.iter().for_each(|root| walk.root(root));
        walk.trace.certain_files = walk.trace.files.len();
        while let Some((unit, ancestry)) = walk.postponed.pop_front() {
            walk.unit(unit, &ancestry);
        }
        walk.trace
    }

    /// Like [`Self::run`], and leaves the context ready for the next survey.
    pub(super) fn survey(scratch: &'a Context<'a>, index: &'a Index, secrets: &'a Secrets, roots: &[Root]) -> Trace {
        let trace = Self::run(scratch, index, secrets, roots);
        drop((scratch.definitions.take(), scratch.clusters.take(), scratch.units.take(), scratch.missed.take()));
        trace
    }

    fn installation(&mut self, cluster: Option<String>) -> Rc<Clusters> {
        let read = || Rc::new(Clusters::read(self.context, cluster.clone(), self.secrets));
        Rc::clone(self.installations.entry(cluster.clone()).or_insert_with(read))
    }

    fn root(&mut self, root: &Root) {
        let (context, repository) = (self.context, &self.context.repository);
        let ancestry = Ancestry { clusters: self.installation(root.cluster.clone()), depth: 0, blockers: Vec::new() };
        let path = repository.real(&root.path);
        let report = |level, cause, text: String| context.report([Finding::at(level, &path, 0, text).because(cause)]);
        let objects = if repository.folders.contains(&*path) {
            let unit = root_unit(context, root, &path);
            self.trace.files.extend(inspect::files(context, &unit).iter().map(|file| repository.real(file)));
            self.index.objects(context, &unit).inspect(|objects| self.note_folders(&unit, objects))
        } else {
            self.trace.files.insert(path.clone());
            Ok(repository.documents(&path).iter().map(Object::of).collect())
        };
        let objects = match objects {
            Ok(objects) => objects,
            Err(error) => {
                let text = format!("cannot list the Applications of {}: {error}", ancestry.clusters.local);
                let finding = Finding::at(Level::Skipped, &path, 0, text).because(Cause::Defect);
                return context.skip_application(&ancestry.clusters.local, &[], finding);
            }
        };
        let others = objects.iter().filter(|object| !is_own(object) && !clusters::is_secret(object));
        let kinds: BTreeSet<&str> = others.map(Object::kind).filter(|kind| !kind.is_empty()).collect();
        objects.iter().for_each(|object| self.object(object, &ancestry));
        let deploys_root = |unit: &Unit| unit.engine.folder() == Some(&*path);
        let is_deployed = context.units.borrow().iter().any(deploys_root)
            || self.postponed.iter().any(|(unit, _)| deploys_root(unit));
        if !kinds.is_empty() && !is_deployed {
            let text = format!(
                "only Argo CD's own objects are read from a root, not its {}; if an Application deploys it, save \
                 that here and give it as the root",
                Vec::from_iter(kinds).join(", ")
            );
            report(Level::Untranslated, Cause::Unreached, text);
        }
    }

    fn note_folders(&mut self, unit: &Unit, objects: &[Object]) {
        for object in objects.iter().filter(|object| is_application(object)) {
            let own = unit.engine.folder().filter(|folder| within(OUTPUT_FOLDER, folder).is_none());
            self.trace.folders.extend(own.map(str::to_owned));
            self.trace.folders.insert(parent(&object.root().place().file).to_owned());
        }
    }

    fn object(&mut self, object: &Object, ancestry: &Ancestry) {
        let (context, clusters) = (self.context, &*ancestry.clusters);
        if let Some(cluster) = clusters::from_secret(context, object) {
            let known = self.trace.secrets.entry(clusters.installation.clone()).or_default();
            known.insert(cluster.name.clone(), cluster);
        }
        if !is_own(object) {
            clusters::report_indirect(context, object);
            if is_application(object) {
                context.report([object.get("kind").skip("expected Application or ApplicationSet; correct it")]);
            }
            return;
        }
        if object.kind() == "AppProject" {
            return context.report([object.root().skip(
                "projects are not translated; use a Source with `may.namespaces` for its limits, a RoleBinding for its roles \
                 and a RolloutPolicy with `windows` for its sync windows",
            )]);
        }
        if !application::define(context, clusters, object, object.kind(), object.namespace()) {
            return;
        }
        let is_too_many = context.definitions.borrow().len() > limits::BUNDLES_PER_SOURCE_MAX;
        let units = match object.kind() {
            _ if ancestry.depth > limits::KUSTOMIZATION_DEPTH_MAX || is_too_many => Err(object
                .root()
                .skip("there are too many Applications, or they are nested too deeply; check for a loop")),
            "Application" => application::read(context, clusters, object, None),
            _ => set::read(context, clusters, object),
        };
        match units {
            Ok(units) => {
                for unit in units {
                    match unit.blockers.is_empty() {
                        true => self.unit(unit, ancestry),
                        false => self.postponed.push_back((unit, ancestry.clone())),
                    }
                }
            }
            Err(finding) => context.skip_application(object.name(), &clusters.selectors_of(context, object), finding),
        }
    }

    /// Keeps a unit without the Applications that it deploys, and reads those.
    fn unit(&mut self, mut unit: Unit, ancestry: &Ancestry) {
        let (context, index, place) = (self.context, self.index, unit.origin.clone());
        let finding = |level, text: String| Finding::at(level, &place.file, place.line, text);
        unit.blockers.extend_from_slice(&ancestry.blockers);
        let files = inspect::files(context, &unit);
        let files: BTreeSet<String> = files.iter().map(|file| context.repository.real(file)).collect();
        let may_have_own = !files.is_disjoint(&index.own_files);
        let mut objects = Vec::new();
        if may_have_own || !files.is_disjoint(&index.secret_files) {
            self.trace.files.extend(files);
            match index.objects(context, &unit) {
                Ok(rendered) => objects = rendered,
                Err(error) if may_have_own => {
                    let text = format!("cannot list the Applications that {} deploys: {error}", unit.name);
                    self.trace.has_parent = true;
                    self.trace.unbuilt.insert(place.clone());
                    return context.add([unit], &[finding(Level::Disabled, text).because(Cause::Defect)]);
                }
                Err(_) => {}
            }
        }
        self.note_folders(&unit, &objects);
        let (installations, blockers) = (self.receivers(&unit, &objects, ancestry), unit.blockers.clone());
        if inspect::strip(context, &mut unit, &objects, &OWN) || !may_have_own {
            self.trace.deploys_locally |= unit.variant == ancestry.clusters.local;
            self.trace.deploys_elsewhere |= unit.variant != ancestry.clusters.local && !unit.variant.is_empty();
            context.add([unit], &[]);
        } else {
            let text = format!("{} deploys only Argo CD's own objects, so it needs no bundle", unit.name);
            context.report(unit.blockers.into_iter().chain([finding(Level::Note, text)]));
        }
        for clusters in installations {
            let ancestry = Ancestry { clusters, depth: ancestry.depth + 1, blockers: blockers.clone() };
            objects.iter().for_each(|object| self.object(&object.with(object.json.clone()), &ancestry));
        }
    }

    /// The installations that get a unit's objects: an Application in another cluster is for the Argo CD there.
    fn receivers(&mut self, unit: &Unit, objects: &[Object], ancestry: &Ancestry) -> Vec<Rc<Clusters>> {
        let (context, own) = (self.context, &ancestry.clusters);
        let has_children = objects.iter().any(is_application);
        self.trace.has_parent |= has_children;
        if unit.variant == own.local || objects.is_empty() {
            return vec![Rc::clone(own)];
        }
        let mut names = context.known_clusters();
        names.retain(|name, labels| unit.targets(labels) && (has_children || *name == own.local));
        for object in objects.iter().filter(|object| names.is_empty() && is_application(object)) {
            let advice =
                format!("no known cluster gets its parent {}; declare the Clusters, and import again", unit.name);
            context.skip_application(object.name(), &[], object.root().skip(&advice).because(Cause::Cluster));
        }
        let installation =
            |name: String| if name == own.local { Rc::clone(own) } else { self.installation(Some(name)) };
        names.into_keys().map(installation).collect()
    }
}

fn root_unit(context: &Context<'_>, root: &Root, folder: &str) -> Unit {
    let repository = &context.repository;
    let engine = if repository.kustomization(folder).is_some() && root.values_files.is_empty() {
        Engine::Kustomize { folder: folder.to_owned() }
    } else if repository.has_chart(folder) {
        Engine::Helm { chart: Chart::Folder(folder.to_owned()), release: "root".into() }
    } else {
        // Neither kubectl nor Argo CD reads subfolders by default.
        Engine::Manifests { folder: folder.to_owned(), include: vec!["*.{yaml,yml,json}".into()], exclude: Vec::new() }
    };
    let (origin, values_files) = (Place { file: folder.to_owned(), line: 0 }, root.values_files.clone());
    let mut unit = Unit { engine, origin, values_files, selectors: vec![Selector::default()], ..Unit::default() };
    unit.settings.namespace = Some(application::NAMESPACE.into());
    unit
}

//! The inputs of one import, and the units and findings that it has produced so far.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::lock::Origin;
use hub_desired::source::catalog::spec::HelmSpec;
use hub_desired::source::catalog::{self, Cache, Catalog, Defect};
use hub_desired::source::selector::Selector;
use hub_desired::source::tree::{File, Mode, Snapshot};
use serde_json::Value as Json;

use crate::finding::{Cause, Finding, Level, Place};
use crate::image_policies::ImagePolicy;
use crate::object::{Field, Object, Rule};
use crate::paths::{join, label, public_url, repository_id, within};
use crate::repository::Repository;
use crate::selectors::{NAME_LABEL, labelled};
use crate::unit::{Chart, Missed, Unit};

/// Describes the Git repository that the imported folder is in.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// If there is none, every URL is taken for this repository.
    pub urls: Vec<String>,
    /// The branches or tags that count as the checked-out content.
    pub refs: Vec<String>,
    /// The folder's path within the repository.
    pub folder: String,
    /// If there are any, no other roots are looked for. A cluster can have several.
    pub roots: Vec<Root>,
    /// The bundles to disable, and the files and folders whose applications are left out.
    pub skipped: Vec<String>,
    /// The bundles that keep an object which others have too. Earlier ones win.
    pub preferred: Vec<String>,
    pub takes_over_releases: bool,
    /// The files of the last import, by path.
    pub earlier: BTreeMap<String, Generated>,
    /// The folder that CI pushes as Flux's OCI artifact, from the imported one; detected if `None`.
    pub artifact_folder: Option<String>,
    pub layout: Layout,
    pub held: Held,
    /// Set if 0.3.0 or an earlier version grouped the applications. Other groups would move running objects.
    pub keeps_groups: bool,
    /// The files of the last import that keep the meaning which 0.3.0 gave their settings.
    pub outdated: BTreeSet<String>,
}

/// The form of the bundles. An update keeps it, because another form would move objects and start rollouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Layout {
    /// Targets name clusters, Helm values have their variables filled in, and any setting that differs splits a bundle.
    PerCluster,
    #[default]
    Shared,
}

/// The applications that stay disabled although they can be translated, because an earlier version could not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Held {
    /// All that the last import did not enable.
    AllNew,
    /// By their ids.
    Only(BTreeSet<String>),
}

impl Default for Held {
    fn default() -> Self {
        Self::Only(BTreeSet::new())
    }
}

impl Options {
    pub(crate) fn is_shared(&self) -> bool {
        self.layout == Layout::Shared
    }

    /// The path of a unit's enabled file in the last import. One of a Git generator is recorded only if it has its own.
    pub(crate) fn enabled_file(&self, unit: &Unit) -> Option<&String> {
        let id = unit.id();
        let own = self.earlier.iter().find(|(_, file)| file.applications.contains(&id));
        let of_glob = || {
            let name = label(&unit.glob.as_ref()?.0.declaration);
            let is_glob = |id: &String| id.ends_with("/folders") && id.starts_with(&name);
            let files = self.earlier.iter().filter(|(_, file)| file.applications.iter().any(is_glob));
            files.min_by_key(|(path, _)| path.len())
        };
        own.or_else(of_glob).filter(|(_, file)| !file.is_disabled).map(|(path, _)| path)
    }

    /// Whether the last import left restarts on for this unit. An update keeps that, because it must change no cluster.
    pub(crate) fn restarted_pods(&self, unit: &Unit) -> bool {
        let file = self.enabled_file(unit).and_then(|path| self.earlier.get(path));
        file.is_some_and(|file| !file.text.contains("restartOnChange: false"))
    }

    pub(crate) fn was_enabled(&self, unit: &Unit) -> bool {
        self.enabled_file(unit).is_some()
    }
}

/// A file as an import wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Generated {
    pub text: String,
    pub is_disabled: bool,
    /// Opaque ids of the applications in a bundle.
    pub applications: BTreeSet<String>,
}

/// The objects of a bundle for a cluster, if it can be rendered.
type Objects = dyn Fn(&str, &str) -> Option<Vec<Json>>;

pub struct Linted {
    /// With notes.
    pub defects: Vec<Defect>,
    pub objects: Box<Objects>,
}

/// Where the old tool starts on one cluster. The paths exist, are from the imported folder, and are empty for its root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    /// A valid name.
    pub cluster: String,
    /// A file, or a folder of manifests, with a kustomization or with a chart.
    pub path: String,
    /// Only for a chart.
    pub values_files: Vec<String>,
}

/// Helm and Kustomize. A snapshot that is passed here can lack the content of files that are not YAML.
pub trait Programs {
    /// The objects of a bundle for a cluster.
    fn render(&self, snapshot: Snapshot, bundle: &str, cluster: &str) -> Result<Vec<Json>, String>;
    /// Evaluates a tree as `drover lint` does.
    fn lint(&self, snapshot: Snapshot) -> Linted;
    /// Adds the content of these files. One that cannot be read stays without.
    fn read(&self, snapshot: &mut Snapshot, paths: BTreeSet<String>);
    /// The newest version of a chart within the range that `origin` names.
    fn newest_version(&self, origin: &Origin, credentials: Option<&str>) -> Result<String, String>;
}

pub(crate) type Labels = BTreeMap<String, String>;

/// A config management plugin of Argo CD.
pub(crate) struct Plugin {
    pub(crate) name: String,
    pub(crate) file: String,
    pub(crate) spec: Json,
}

pub(crate) struct Context<'a> {
    pub(crate) repository: Repository<'a>,
    pub(crate) options: &'a Options,
    pub(crate) programs: &'a dyn Programs,
    /// The declarations that the tree already has.
    pub(crate) catalog: Catalog,
    pub(crate) units: RefCell<Vec<Unit>>,
    pub(crate) image_policies: RefCell<Vec<ImagePolicy>>,
    pub(crate) clusters: RefCell<BTreeMap<String, Labels>>,
    /// By cluster, the name that its root's folder gives it, if that is another one: `east` for `clusters/prod/east`.
    pub(crate) aliases: RefCell<BTreeMap<String, String>>,
    /// The text of new kustomizations, by folder.
    pub(crate) overlays: RefCell<BTreeMap<String, String>>,
    /// The text of `objects.yaml` in those folders that have one.
    pub(crate) generated: RefCell<BTreeMap<String, String>>,
    pub(crate) findings: RefCell<BTreeSet<Finding>>,
    /// The files that the old tool reads.
    pub(crate) reached: RefCell<BTreeSet<String>>,
    pub(crate) missed: RefCell<Vec<Missed>>,
    /// The `spec` and place of each application, by scope, kind, namespace and name.
    pub(crate) definitions: RefCell<BTreeMap<[String; 4], (Json, Place)>>,
    /// The ConfigMaps and other files whose values were copied.
    pub(crate) copied: RefCell<BTreeSet<Place>>,
    /// The root of Flux's OCI artifact of this repository.
    pub(crate) artifact_folder: RefCell<Option<String>>,
    pub(crate) plugins: OnceCell<Vec<Plugin>>,
    versions: RefCell<BTreeMap<Origin, Result<String, String>>>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, options: &'a Options, programs: &'a dyn Programs) -> Self {
        Self {
            repository: Repository::new(snapshot),
            options,
            programs,
            catalog: catalog::parse(snapshot, "main", None, &mut Cache::default()).catalog,
            units: RefCell::default(),
            image_policies: RefCell::default(),
            clusters: RefCell::default(),
            aliases: RefCell::default(),
            overlays: RefCell::default(),
            generated: RefCell::default(),
            findings: RefCell::default(),
            reached: RefCell::default(),
            missed: RefCell::default(),
            definitions: RefCell::default(),
            copied: RefCell::default(),
            artifact_folder: RefCell::new(options.artifact_folder.clone()),
            plugins: OnceCell::new(),
            versions: RefCell::default(),
        }
    }

    pub(crate) fn report(&self, findings: impl IntoIterator<Item = Finding>) {
        self.findings.borrow_mut().extend(findings);
    }

    pub(crate) fn note(&self, field: &Field<'_>, level: Level, text: &str) {
        self.report([field.finding(level, text)]);
    }

    /// Reports the unread fields of an object, and returns those that disable its bundles.
    pub(crate) fn unread(&self, object: &Object, rules: &[Rule]) -> Vec<Finding> {
        let (blockers, others): (Vec<_>, Vec<_>) =
            object.unread(rules).into_iter().partition(|finding| finding.level == Level::Disabled);
        self.report(others);
        self.report(object.unlisted());
        blockers
    }

    pub(crate) fn add(&self, units: impl IntoIterator<Item = Unit>, blockers: &[Finding]) {
        for mut unit in units {
            unit.blockers.extend_from_slice(blockers);
            self.units.borrow_mut().push(unit);
        }
    }

    /// Declares a cluster, and returns the selector for it alone.
    pub(crate) fn cluster(&self, name: &str, labels: Labels) -> Selector {
        let name = label(name);
        let labels = labels.into_iter().chain([(NAME_LABEL.to_owned(), name.clone())]);
        self.clusters.borrow_mut().entry(name.clone()).or_default().extend(labels);
        labelled(NAME_LABEL, &name)
    }

    /// The imported and the declared clusters, with the labels that they will have.
    pub(crate) fn known_clusters(&self) -> BTreeMap<String, Labels> {
        let mut clusters = self.clusters.borrow().clone();
        for (name, declared) in &self.catalog.clusters {
            // A renamed cluster keeps its label.
            if let Some(former) = declared.labels.get(NAME_LABEL).filter(|former| *former != name) {
                clusters.remove(former);
            }
            clusters.entry(name.clone()).or_default().extend(declared.labels.clone());
        }
        clusters
    }

    /// Fails if `url` is another repository than the imported one.
    pub(crate) fn check_repository(&self, field: &Field<'_>, url: &str) -> Result<(), Finding> {
        let urls = &self.options.urls;
        if urls.is_empty() {
            let message = format!(
                "the folder has no Git remote, so {} is taken to be this repository; if it is not, pass --repo",
                public_url(url)
            );
            self.report([Finding::at(Level::Note, ".", 0, message).because(Cause::Source)]);
        } else if !urls.iter().any(|own| repository_id(own) == repository_id(url)) {
            let advice = format!(
                "{} is another repository; copy this file into a checkout of it, import there and declare it as a \
                 Source, or pass --repo if it is this repository",
                public_url(url)
            );
            return Err(field.skip(&advice).because(Cause::Source));
        }
        Ok(())
    }

    /// A blocker if the field names another revision than the one that the hub will follow.
    pub(crate) fn check_revision(&self, field: &Field<'_>) -> Option<Finding> {
        let revision = field.text()?;
        let short = revision.trim_start_matches("refs/heads/");
        let advice = format!(
            "{revision} can differ from the files here, and all bundles of a source follow one ref; pass --ref if \
             the hub will follow it, or move the bundle to a Source with that `ref`"
        );
        let is_own = short == "HEAD" || self.options.refs.iter().any(|own| own == short);
        (!is_own).then(|| field.finding(Level::Disabled, &advice).because(Cause::Revision))
    }

    /// Converts a path from the root of the repository. `None` if it leaves the imported folder.
    pub(crate) fn path(&self, path: &str) -> Option<String> {
        within(&self.options.folder, &join("", path)?).map(str::to_owned)
    }

    /// Like [`Self::path`], for a folder that must exist. Follows symbolic links.
    pub(crate) fn folder(&self, field: &Field<'_>, path: &str) -> Result<String, Finding> {
        let outside = format!("{path} is outside the imported folder; import the root of the repository");
        let folder = self.path(path).ok_or_else(|| field.skip(&outside).because(Cause::File))?;
        let folder = self.repository.real(&folder);
        if self.repository.folders.contains(&*folder) {
            return Ok(folder);
        }
        let advice = format!("{path} is not a folder here; correct the path, or import the checkout that has it");
        Err(field.skip(&advice).because(Cause::File))
    }

    /// A published chart. A version range becomes the version that the old tool would install now. `at` has the version.
    pub(crate) fn published(&self, unit: &mut Unit, url_at: &Field<'_>, at: &Field<'_>, chart: Chart) -> Chart {
        let Chart::Published { url: full_url, name, mut version, credentials } = chart else { return chart };
        let url = public_url(&full_url);
        let (repo, oci) = if url.starts_with("oci://") { (None, Some(url.clone())) } else { (Some(url.clone()), None) };
        let spec = HelmSpec { repo, oci, chart: name.clone(), version: Some("0".into()), ..HelmSpec::default() };
        match Origin::of(&spec) {
            _ if url != full_url => {
                unit.block(
                    url_at,
                    "the chart's URL has credentials, which were left out; set `render.helm.credentials`",
                );
            }
            Err((field, message)) => {
                let place = if matches!(field, "repo" | "oci") { url_at } else { at };
                unit.block(place, &format!("{message}; correct it in `render.helm`"));
            }
            Ok(Some(origin)) if is_range(&version) => {
                let range = if version.is_empty() { "*".to_owned() } else { version.clone() };
                let origin = Origin { version: range.clone(), ..origin };
                let newest = || self.programs.newest_version(&origin, credentials.as_deref());
                match self.versions.borrow_mut().entry(origin.clone()).or_insert_with(newest).clone() {
                    Ok(newest) => {
                        let text = format!("{range} is now pinned to {newest}; upgrade by editing `version`");
                        self.report([at.finding(Level::Note, &text).because(Cause::Version)]);
                        version = newest;
                    }
                    Err(error) => {
                        let advice = format!("cannot resolve {range}: {error}; set the installed `version`");
                        unit.blockers.push(at.finding(Level::Disabled, &advice).because(Cause::Version));
                    }
                }
            }
            Ok(_) => {}
        }
        Chart::Published { url, name, version, credentials }
    }

    /// The text of files of any type, also of new kustomizations. A file that cannot be read is left out.
    pub(crate) fn texts(&self, files: &[String]) -> BTreeMap<String, String> {
        let mut snapshot = self.snapshot();
        let paths: Vec<String> = files.iter().map(|file| self.repository.real(file)).collect();
        let is_unread = |path: &&String| snapshot.files.get(*path).is_some_and(|file| file.bytes.is_none());
        let unread = paths.iter().filter(is_unread).cloned().collect();
        self.programs.read(&mut snapshot, unread);
        let text = |path: &String| {
            let bytes = snapshot.files.get(path).filter(|file| file.mode.is_file())?.bytes.as_deref()?;
            Some(String::from_utf8_lossy(bytes).into_owned())
        };
        files.iter().zip(&paths).filter_map(|(file, path)| Some((file.clone(), text(path)?))).collect()
    }

    /// The tree with the new kustomizations.
    pub(crate) fn snapshot(&self) -> Snapshot {
        let mut snapshot = self.repository.snapshot.clone();
        for (folder, text) in self.overlays.borrow().iter() {
            put(&mut snapshot, &format!("{folder}/kustomization.yaml"), text);
        }
        for (folder, text) in self.generated.borrow().iter() {
            put(&mut snapshot, &format!("{folder}/objects.yaml"), text);
        }
        snapshot
    }
}

pub(crate) fn put(snapshot: &mut Snapshot, path: &str, text: &str) {
    let file = File { id: path.to_owned(), mode: Mode::Regular, bytes: Some(text.as_bytes().into()) };
    snapshot.files.insert(path.to_owned(), file);
    snapshot.requested.insert(path.to_owned());
}

fn is_range(version: &str) -> bool {
    let numbers = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    version.contains(' ')
        || numbers.split('.').count() != 3
        || numbers.split('.').any(|part| part.parse::<u64>().is_err())
}

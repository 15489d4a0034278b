//! Does the work of `helm dependency build`, which needs a network, for each chart that is a folder of the source.
//!
//! **Invariant:** a dependency gets a chart of a version that it accepts, or is a defect. `helm template` would render
//! another version without its alias, and so without its values.

use std::sync::Arc;

use hub_desired::desired::{HelmIgnore, read_chart_file};
use hub_desired::source::catalog::{Defect, DefectReason};

use super::archive::{ChartBudget, unpack};
use super::chart::{Chart, ChartLocation};
use super::metadata::{ChartMetadata, Dependency};
use crate::engine::input::{Files, below, join, resolve};
use crate::error::{at_file, ok_if_empty};
use crate::limits;

/// The archive of a dependency in `drover.lock`.
pub(super) struct Pinned<'a> {
    /// The folder in the source of the chart that declares it.
    pub(super) parent: &'a str,
    pub(super) metadata: ChartMetadata,
    pub(super) bytes: Arc<[u8]>,
}

/// Adds all subcharts to a chart's own files.
pub(super) fn assemble(
    root: ChartLocation,
    files: Files,
    source: &Files,
    pinned: &[Pinned<'_>],
    notes: &mut Vec<Defect>,
) -> Result<Chart, Vec<Defect>> {
    let mut chart = Chart { files, ..Chart::default() };
    if !chart.files.contains_key("Chart.yaml") {
        let (ChartLocation::Folder(file) | ChartLocation::Archive(file)) = root;
        return Err(vec![at_file(&file, "not a Helm chart: Chart.yaml is missing")]);
    }
    if matches!(root, ChartLocation::Folder(_)) {
        chart.ignore_rules.insert(String::new(), HelmIgnore::of(|path| chart.files.get(path).map(AsRef::as_ref)));
    }
    chart.locations.insert(String::new(), root);
    let mut budget = ChartBudget::default();
    if let Some(reason) = chart.files.values().find_map(|bytes| budget.consume(bytes.len()).err()) {
        return Err(vec![chart.defect("Chart.yaml", 0, reason)]);
    }
    let mut assembly = Assembly { chart, source, pinned, budget, notes };
    assembly.register("");
    assembly.complete("", 0)?;
    Ok(assembly.chart)
}

struct Assembly<'a> {
    chart: Chart,
    source: &'a Files,
    pinned: &'a [Pinned<'a>],
    budget: ChartBudget,
    notes: &'a mut Vec<Defect>,
}

/// A chart whose dependencies are being added.
struct Parent<'a> {
    /// In the top-level chart.
    folder: &'a str,
    /// In the source.
    location: String,
    metadata: ChartMetadata,
}

impl Parent<'_> {
    fn defect(&self, dependency: &Dependency, problem: &str) -> Defect {
        let message = format!("dependency {} {problem}", dependency.name);
        Defect::new(&join(&self.location, self.metadata.file), dependency.line, message)
    }

    fn mismatch(&self, dependency: &Dependency, found: &ChartMetadata, place: &str) -> Defect {
        let ChartMetadata { name, version, .. } = found;
        let problem = match &*dependency.version {
            _ if name.is_empty() => format!("has an invalid Chart.yaml in {place}; correct that file"),
            _ if *name != dependency.name => {
                format!("is named {name} in {place}; use that name, with an alias if needed")
            }
            "" => format!("has no version, so Helm would drop its alias; add `version: {version}`"),
            wanted => format!("needs version {wanted}, but {place} has {version}; change one of them"),
        };
        self.defect(dependency, &problem)
    }
}

impl Assembly<'_> {
    fn register(&mut self, folder: &str) {
        self.chart.charts.insert(folder.to_owned(), ChartMetadata::read(&self.chart.files, folder));
    }

    fn complete(&mut self, folder: &str, depth: usize) -> Result<(), Vec<Defect>> {
        let file = join(folder, "Chart.yaml");
        if depth > limits::CHART_DEPTH_MAX {
            let message = format!("subcharts are nested more than {} deep", limits::CHART_DEPTH_MAX);
            return Err(vec![self.chart.defect(&file, 0, message)]);
        }
        if self.chart.ignore_rules.keys().any(|packed| file.starts_with(&format!("{packed}/"))) {
            self.chart.files.entry(file.clone()).and_modify(drop_empty_dependencies);
        }
        let archives = self.open_subcharts(folder).map_err(|defect| vec![defect])?;
        // Helm takes a packed chart as it is.
        if let Some((_, ChartLocation::Folder(root), inside)) = self.chart.locate(&file) {
            let location = resolve(&join(root, inside), "..").unwrap_or_default();
            let metadata = self.chart.charts.get(folder).cloned().unwrap_or_default();
            self.build(&Parent { folder, location, metadata }, &archives)?;
        }
        let children: Vec<String> = self.chart.children(folder).map(|(child, _)| child.clone()).collect();
        children.iter().try_for_each(|child| self.complete(child, depth + 1))
    }

    /// Registers the entries of `charts/` that Helm loads, and returns the archives among them.
    fn open_subcharts(&mut self, folder: &str) -> Result<Vec<String>, Defect> {
        let charts = join(folder, "charts");
        let entries = below(&self.chart.files, &charts).filter_map(|(path, _)| {
            let name = path.strip_suffix("/Chart.yaml").or(path.ends_with(".tgz").then_some(path))?;
            let is_loaded =
                !name.contains('/') && !name.starts_with(['_', '.']) && !self.chart.is_ignored(&join(&charts, path));
            is_loaded.then(|| join(&charts, name))
        });
        let mut archives = Vec::new();
        for path in Vec::from_iter(entries) {
            if let Some(bytes) = self.chart.files.remove(&path) {
                self.add_archive(&path, &bytes)?;
                archives.push(path);
            } else {
                self.register(&path);
            }
        }
        Ok(archives)
    }

    fn add_archive(&mut self, path: &str, bytes: &[u8]) -> Result<(), Defect> {
        let files = unpack(bytes, &mut self.budget).map_err(|reason| self.chart.defect(path, 0, reason))?;
        let location = self.chart.defect(path, 0, String::new()).file;
        self.chart.locations.insert(path.to_owned(), ChartLocation::Archive(location));
        self.chart.files.extend(files.into_iter().map(|(inside, bytes)| (join(path, &inside), bytes)));
        self.register(path);
        Ok(())
    }

    /// `archives` are those that the source has in the parent's `charts/`.
    fn build(&mut self, parent: &Parent<'_>, archives: &[String]) -> Result<(), Vec<Defect>> {
        let declared = &parent.metadata.dependencies;
        let mut undeclared = Vec::new();
        for path in archives {
            let found = self.chart.charts.get(path).cloned().unwrap_or_default();
            if declared.iter().all(|entry| entry.name != found.name) {
                undeclared.push(path);
            } else if self.is_outdated(parent, &found) {
                self.chart.remove_subchart(path);
            }
        }
        let known = self.chart.charts.len();
        ok_if_empty(declared.iter().filter_map(|entry| self.provide(parent, entry).err()).collect())?;
        for path in undeclared.into_iter().filter(|_| parent.folder.is_empty() && !declared.is_empty()) {
            let message = "no dependency names this archive, so `helm dependency build` would delete it; list it in the \
                           chart's dependencies, or delete it";
            let defect = self.chart.defect(path, 0, message.into());
            // A chart that has all its dependencies needs no such build.
            if self.chart.charts.len() > known {
                return Err(vec![defect]);
            }
            self.notes.push(defect.as_note());
        }
        Ok(())
    }

    /// Whether a build replaces an archive. Helm repackages the top-level chart's local dependencies every time.
    fn is_outdated(&self, parent: &Parent<'_>, archive: &ChartMetadata) -> bool {
        let named = || parent.metadata.dependencies.iter().filter(|entry| entry.name == archive.name);
        let is_local = |entry| self.local_folder(parent, entry).is_some();
        let is_used = named().any(|entry| entry.accepts(archive) && !(parent.folder.is_empty() && is_local(entry)));
        let has_other =
            |entry| is_local(entry) || self.is_present(parent, entry) || pin_of(self.pinned, parent, entry).is_some();
        !is_used && named().all(has_other)
    }

    fn is_present(&self, parent: &Parent<'_>, dependency: &Dependency) -> bool {
        self.chart.children(parent.folder).any(|(_, chart)| dependency.accepts(chart))
    }

    fn local_folder(&self, parent: &Parent<'_>, dependency: &Dependency) -> Option<String> {
        let folder = resolve(&parent.location, dependency.repository.strip_prefix("file://")?)?;
        self.source.contains_key(&join(&folder, "Chart.yaml")).then_some(folder)
    }

    fn provide(&mut self, parent: &Parent<'_>, dependency: &Dependency) -> Result<(), Defect> {
        let is_present = self.is_present(parent, dependency);
        let local = self.local_folder(parent, dependency).filter(|_| parent.folder.is_empty() || !is_present);
        if let Some(local) = local {
            let found = ChartMetadata::read(self.source, &local);
            check_local(parent, dependency, &found, &local)?;
            if !is_present {
                let path = self.archive_path(parent, dependency, &found)?;
                self.add_folder(&path, &local)
                    .map_err(|reason| parent.defect(dependency, &format!("cannot be added: {reason}")))?;
            }
            return Ok(());
        }
        match pin_of(self.pinned, parent, dependency) {
            _ if is_present => Ok(()),
            Some(pin) => self.add_archive(&self.archive_path(parent, dependency, &pin.metadata)?, &pin.bytes),
            None => self.check_unmatched(parent, dependency),
        }
    }

    fn archive_path(
        &self,
        parent: &Parent<'_>,
        dependency: &Dependency,
        found: &ChartMetadata,
    ) -> Result<String, Defect> {
        let name = format!("{}-{}.tgz", found.name, found.version).replace('/', "-");
        let path = join(parent.folder, &format!("charts/{name}"));
        if self.chart.is_ignored(&path) {
            return Err(parent.defect(dependency, &hidden(&name)));
        }
        if self.chart.charts.contains_key(&path) {
            return Err(parent.defect(dependency, &format!("is not the chart in charts/{name}; delete that archive")));
        }
        Ok(path)
    }

    /// Does the work of `helm package`.
    fn add_folder(&mut self, path: &str, local: &str) -> Result<(), String> {
        let rules = HelmIgnore::of(|name| self.source.get(&join(local, name)).map(AsRef::as_ref));
        if let Some(line) = rules.invalid_line() {
            return Err(format!("Helm refuses the pattern in {local}/.helmignore:{line}; correct it, and use no `**`"));
        }
        for (inside, bytes) in below(self.source, local).filter(|(inside, _)| !rules.is_ignored(inside)) {
            self.budget.consume(bytes.len())?;
            self.chart.files.insert(join(path, inside), bytes.clone());
        }
        self.chart.locations.insert(path.to_owned(), ChartLocation::Folder(local.to_owned()));
        self.chart.ignore_rules.insert(path.to_owned(), rules);
        self.register(path);
        Ok(())
    }

    /// For a dependency without a chart that it accepts.
    fn check_unmatched(&self, parent: &Parent<'_>, dependency: &Dependency) -> Result<(), Defect> {
        let is_remote = dependency.repository.contains("://") && !dependency.repository.starts_with("file://");
        let pins =
            self.pinned.iter().filter(|pin| pin.parent == parent.location).map(|pin| ("drover.lock", &pin.metadata));
        let mut all = self
            .chart
            .children(parent.folder)
            .map(|(_, chart)| ("charts/", chart))
            .chain(pins.filter(|_| dependency.version.is_empty()));
        if let Some((place, found)) = all.find(|(_, chart)| chart.name == dependency.name) {
            // Helm checks no versions below the top level, and only an alias would be lost.
            if !parent.folder.is_empty() && dependency.alias.is_none() {
                return Ok(());
            }
            let mut defect = parent.mismatch(dependency, found, place);
            defect.message += if is_remote { ", or run `drover lock`" } else { "" };
            return Err(defect);
        }
        let charts = join(&parent.location, "charts");
        let is_hidden = |path: &&str| {
            let is_chart =
                path.starts_with(&dependency.name) && (path.ends_with(".tgz") || path.ends_with("/Chart.yaml"));
            is_chart && self.chart.is_ignored(&join(parent.folder, &format!("charts/{path}")))
        };
        if let Some(name) = below(self.source, &charts).map(|(path, _)| path).find(is_hidden) {
            return Err(parent.defect(dependency, &hidden(name)));
        }
        if let Some(path) = dependency.repository.strip_prefix("file://") {
            let problem =
                format!("is not in charts/, and the source has no Chart.yaml in {path}; correct its repository");
            return Err(parent.defect(dependency, &problem));
        }
        let problem = "is not in charts/, and is not pinned; give it an https:// or oci:// repository, run `drover lock` \
                       and commit drover.lock";
        Err(parent.defect(dependency, problem).with_reason(DefectReason::NotPinned))
    }
}

/// `helm package` rewrites each Chart.yaml, without an empty list. Helm treats the subcharts of such a chart differently.
fn drop_empty_dependencies(chart_file: &mut Arc<[u8]>) {
    let mut metadata = read_chart_file(chart_file).map(|root| root.to_json()).unwrap_or_default();
    if metadata["dependencies"].as_array().is_some_and(Vec::is_empty) {
        metadata["dependencies"].take();
        *chart_file = metadata.to_string().into_bytes().into();
    }
}

fn pin_of<'a>(pinned: &'a [Pinned<'a>], parent: &Parent<'_>, dependency: &Dependency) -> Option<&'a Pinned<'a>> {
    pinned.iter().find(|pin| pin.parent == parent.location && dependency.accepts(&pin.metadata))
}

fn check_local(parent: &Parent<'_>, dependency: &Dependency, found: &ChartMetadata, local: &str) -> Result<(), Defect> {
    if !dependency.accepts(found) {
        return Err(parent.mismatch(dependency, found, local));
    }
    let locked = parent.metadata.locked.iter().find(|entry| entry.repository == dependency.repository);
    let Some(locked) = locked.filter(|locked| !locked.accepts(found)) else { return Ok(()) };
    let problem = format!(
        "is locked at version {}, but {local} has {}; run `helm dependency update`, or delete the chart's lock file",
        locked.version, found.version
    );
    Err(parent.defect(dependency, &problem))
}

fn hidden(name: &str) -> String {
    format!("is hidden from Helm, because .helmignore matches charts/{name}; narrow that rule, as in `/*.tgz`")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn files(list: &[(&str, &str)]) -> Files {
        list.iter().map(|(path, text)| ((*path).to_owned(), Arc::from(text.as_bytes()))).collect()
    }

    fn chart(list: &[(&str, &str)]) -> Result<Chart, Vec<Defect>> {
        let source = files(list);
        let own = below(&source, "app").map(|(path, bytes)| (path.to_owned(), bytes.clone())).collect();
        assemble(ChartLocation::Folder("app".into()), own, &source, &[], &mut Vec::new())
    }

    #[test]
    fn finds_subcharts_by_name_and_alias() {
        let chart = chart(&[
            ("app/Chart.yaml", "name: app\ndependencies:\n- {name: redis, version: 1.x, alias: cache}\n"),
            ("app/charts/folder/Chart.yaml", "name: redis\nversion: 1.0.0"),
            ("app/charts/folder/templates/a.yaml", "x"),
            ("app/templates/NOTES.txt", "x"),
        ])
        .unwrap();
        assert_eq!(chart.path_of("app/charts/cache/templates/a.yaml"), "charts/folder/templates/a.yaml");
        assert_eq!(chart.path_of("app/templates/b.yaml"), "templates/b.yaml");
        assert_eq!(chart.templates().map(|(path, _)| path).collect::<Vec<_>>(), ["charts/folder/templates/a.yaml"]);
    }

    #[test]
    fn copies_local_dependencies() {
        let chart = chart(&[
            ("app/Chart.yaml", "name: app\ndependencies:\n- {name: lib, repository: 'file://../lib'}\n"),
            ("lib/Chart.yaml", "name: lib\nversion: 1.0.0"),
            ("lib/templates/a.yaml", "x"),
        ])
        .unwrap();
        assert!(chart.files.contains_key("charts/lib-1.0.0.tgz/templates/a.yaml"));
        let defect = chart.defect("charts/lib-1.0.0.tgz/templates/a.yaml", 3, "x".into());
        assert_eq!((defect.file.as_str(), defect.line), ("lib/templates/a.yaml", 3));
    }

    #[test]
    fn reports_line_of_missing_dependency() {
        let defects = chart(&[
            ("app/Chart.yaml", "name: app\ndependencies:\n- name: a\n- name: redis\n"),
            ("app/charts/a/Chart.yaml", "name: a"),
        ])
        .unwrap_err();
        assert_eq!((defects[0].file.as_str(), defects[0].line, defects.len()), ("app/Chart.yaml", 4, 1));
        assert!(defects[0].message.contains("redis"), "{defects:?}");
    }

    #[test]
    fn dependencies_share_one_limit() {
        let many: String =
            (0..20).map(|index| format!("- {{name: lib{index}, repository: 'file://../lib{index}'}}\n")).collect();
        let mut list = vec![("app/Chart.yaml".to_owned(), format!("name: app\ndependencies:\n{many}"))];
        for name in (0..20).map(|index| format!("lib{index}")) {
            list.push((format!("{name}/Chart.yaml"), format!("name: {name}")));
            list.extend((0..1_000).map(|index| (format!("{name}/f{index}"), String::new())));
        }
        let list: Vec<(&str, &str)> = list.iter().map(|(path, text)| (&**path, &**text)).collect();
        let defects = chart(&list).unwrap_err();
        // The tenth dependency exceeds the limit, and later ones are not copied.
        assert_eq!((&*defects[0].file, defects[0].line), ("app/Chart.yaml", 12), "{defects:?}");
        assert!(defects[0].message.contains("have more than 10000 files"), "{defects:?}");
    }

    #[test]
    fn dependency_cycle_stops_at_depth_limit() {
        let defects = chart(&[
            ("app/Chart.yaml", "name: app\ndependencies:\n- {name: b, repository: 'file://../b'}\n"),
            ("b/Chart.yaml", "name: b\ndependencies:\n- {name: app, repository: 'file://../app'}\n"),
        ])
        .unwrap_err();
        assert!(defects.iter().any(|one| one.message.contains("deep")), "{defects:?}");
    }
}

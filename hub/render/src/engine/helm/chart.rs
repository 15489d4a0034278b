//! Assembles a chart with all its subcharts as Helm will read it, and maps its files back to the source for error
//! messages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::source::catalog::{Defect, DefectReason};
use hub_desired::source::yaml::{self, Node};

use super::archive::{ChartBudget, unpack};
use crate::engine::input::{Files, below, join, resolve};
use crate::error::at_file;
use crate::limits;

#[derive(Debug)]
pub(super) struct Chart {
    /// By path in the chart; packed subcharts are unpacked.
    pub(super) files: Files,
    /// The chart and each subchart, by folder. The top-level chart has the empty key.
    charts: BTreeMap<String, ChartMetadata>,
    /// The source location of each folder that does not share its parent's.
    locations: BTreeMap<String, ChartLocation>,
}

/// The location of a chart in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChartLocation {
    Folder(String),
    /// The path of an archive.
    Archive(String),
}

/// The relevant fields of a Chart.yaml.
#[derive(Clone, Debug, Default)]
struct ChartMetadata {
    name: String,
    /// The file that declares the dependencies, by its path in the chart.
    file: String,
    dependencies: Vec<Dependency>,
}

#[derive(Clone, Debug)]
struct Dependency {
    name: String,
    alias: Option<String>,
    repository: String,
    line: u32,
}

impl Chart {
    /// Assembles a chart: unpacks archived subcharts, and copies local dependencies (`repository: file://../x`) into
    /// `charts/`.
    pub(super) fn of(root: ChartLocation, files: Files, source: &Files) -> Result<Self, Vec<Defect>> {
        let mut chart =
            Self { files, charts: BTreeMap::new(), locations: BTreeMap::from([(String::new(), root.clone())]) };
        let mut defects = Vec::new();
        if !chart.files.contains_key("Chart.yaml") {
            let (ChartLocation::Folder(file) | ChartLocation::Archive(file)) = root;
            return Err(vec![at_file(&file, "not a Helm chart: Chart.yaml is missing")]);
        }
        let mut budget = ChartBudget::default();
        if let Some(reason) = chart.files.values().find_map(|bytes| budget.consume(bytes.len()).err()) {
            return Err(vec![chart.defect("Chart.yaml", 0, reason)]);
        }
        let mut pending = vec![(String::new(), 0)];
        while let Some((folder, depth)) = pending.pop() {
            if depth > limits::CHART_DEPTH_MAX {
                let message = format!("subcharts are nested more than {} deep", limits::CHART_DEPTH_MAX);
                defects.push(chart.defect(&join(&folder, "Chart.yaml"), 0, message));
                break;
            }
            chart.charts.insert(folder.clone(), read_metadata(&chart.files, &folder));
            if let Err(defect) = chart.unpack_subcharts(&folder, &mut budget) {
                defects.push(defect);
            }
            if let Err(defect) = chart.copy_local_dependencies(&folder, source, &mut budget) {
                defects.push(defect);
                break;
            }
            pending.extend(chart.children(&folder).into_iter().map(|child| (child, depth + 1)));
        }
        // A subchart that failed to unpack would also be reported as missing.
        if defects.is_empty() {
            defects.extend(chart.missing_dependencies());
        }
        if defects.is_empty() { Ok(chart) } else { Err(defects) }
    }

    /// The templates of the chart and its subcharts, by path in the chart, except NOTES.txt.
    pub(super) fn templates(&self) -> impl Iterator<Item = (&str, &Arc<[u8]>)> {
        self.charts.keys().flat_map(|folder| {
            let templates = join(folder, "templates/");
            self.files
                .iter()
                .filter(move |(path, _)| path.starts_with(&templates) && !path.ends_with("/NOTES.txt"))
                .map(|(path, bytes)| (path.as_str(), bytes))
        })
    }

    /// The files at or below a path in the chart and in each subchart.
    pub(super) fn in_each(&self, path: &str) -> impl Iterator<Item = (&String, &Arc<[u8]>)> {
        self.charts.keys().flat_map(move |folder| {
            let prefix = join(folder, path);
            self.files.range(prefix.clone()..).take_while(move |(path, _)| path.starts_with(&prefix))
        })
    }

    /// A defect in a file of the chart, located in the source.
    pub(super) fn defect(&self, path: &str, line: u32, message: String) -> Defect {
        let contains_path =
            |prefix: &str| prefix.is_empty() || path.strip_prefix(prefix).is_some_and(|rest| rest.starts_with('/'));
        let locations = self.locations.iter().filter(|(prefix, _)| contains_path(prefix));
        let Some((prefix, location)) = locations.max_by_key(|(prefix, _)| prefix.len()) else {
            return Defect::new(path, line, message);
        };
        let inside = path[prefix.len()..].trim_start_matches('/');
        match location {
            ChartLocation::Folder(folder) => Defect::new(&join(folder, inside), line, message),
            ChartLocation::Archive(file) if line == 0 => at_file(file, format!("{inside}: {message}")),
            ChartLocation::Archive(file) => at_file(file, format!("{inside}:{line}: {message}")),
        }
    }

    /// Translates a path in Helm's output, such as `app/charts/redis/templates/x.yaml`, to the path in the chart. Helm
    /// uses chart names and aliases instead of folder names.
    pub(super) fn path_of(&self, helm_path: &str) -> String {
        let mut rest = helm_path.split_once('/').map_or("", |(_, rest)| rest);
        let mut folder = String::new();
        while let Some((name, inside)) = rest.strip_prefix("charts/").and_then(|rest| rest.split_once('/')) {
            let Some(child) = self.child(&folder, name) else { break };
            (folder, rest) = (child, inside);
        }
        join(&folder, rest)
    }

    fn child(&self, folder: &str, name: &str) -> Option<String> {
        let aliases = self.charts.get(folder).map(|entry| entry.dependencies.as_slice()).unwrap_or_default();
        let real = aliases.iter().find(|entry| entry.alias.as_deref() == Some(name)).map_or(name, |entry| &entry.name);
        self.children(folder).into_iter().find(|child| self.charts.get(child).is_some_and(|entry| entry.name == real))
    }

    /// The folders of the subcharts of a chart.
    fn children(&self, folder: &str) -> Vec<String> {
        let charts = join(folder, "charts");
        let names = below(&self.files, &charts).filter_map(|(rest, _)| rest.strip_suffix("/Chart.yaml"));
        names.filter(|name| !name.contains('/')).map(|name| join(&charts, name)).collect()
    }

    fn unpack_subcharts(&mut self, folder: &str, budget: &mut ChartBudget) -> Result<(), Defect> {
        let charts = join(folder, "charts");
        let packed: Vec<String> = below(&self.files, &charts)
            .filter_map(|(name, _)| name.strip_suffix(".tgz").filter(|name| !name.contains('/')))
            .map(ToOwned::to_owned)
            .collect();
        for name in packed {
            let (path, target) = (join(&charts, &format!("{name}.tgz")), join(&charts, &name));
            let Some(bytes) = self.files.remove(&path) else { continue };
            let files = unpack(&bytes, budget).map_err(|reason| self.defect(&path, 0, reason))?;
            let location = self.defect(&path, 0, String::new()).file;
            self.locations.insert(target.clone(), ChartLocation::Archive(location));
            self.files.extend(files.into_iter().map(|(inside, bytes)| (join(&target, &inside), bytes)));
        }
        Ok(())
    }

    /// Copies local dependencies into `charts/`.
    fn copy_local_dependencies(
        &mut self,
        folder: &str,
        source: &Files,
        budget: &mut ChartBudget,
    ) -> Result<(), Defect> {
        let Some(ChartLocation::Folder(location)) = self.locations.get(folder).cloned() else { return Ok(()) };
        let Some(ChartMetadata { file, dependencies, .. }) = self.charts.get(folder).cloned() else { return Ok(()) };
        let children = self.children(folder);
        let mut vendored: BTreeSet<String> =
            children.iter().map(|child| read_metadata(&self.files, child).name).collect();
        for dependency in dependencies {
            let local = dependency.repository.strip_prefix("file://").and_then(|path| resolve(&location, path));
            let Some(local) = local.filter(|_| !vendored.contains(&dependency.name)) else { continue };
            let target = join(&join(folder, "charts"), &dependency.name);
            let mut exists = false;
            for (inside, bytes) in below(source, &local) {
                budget.consume(bytes.len()).map_err(|reason| {
                    self.defect(&file, dependency.line, format!("cannot add this dependency: {reason}"))
                })?;
                self.files.insert(join(&target, inside), bytes.clone());
                exists = true;
            }
            if exists {
                vendored.insert(read_metadata(&self.files, &target).name);
                self.locations.insert(target, ChartLocation::Folder(local));
            }
        }
        Ok(())
    }

    fn missing_dependencies(&self) -> Vec<Defect> {
        let mut defects = Vec::new();
        for (folder, chart) in self.charts.iter().filter(|(_, chart)| !chart.dependencies.is_empty()) {
            let children = self.children(folder);
            let name = |child: &String| self.charts.get(child).map(|entry| &*entry.name);
            let vendored: BTreeSet<&str> = children.iter().filter_map(name).collect();
            for dependency in chart.dependencies.iter().filter(|entry| !vendored.contains(&*entry.name)) {
                let name = &dependency.name;
                let message = format!(
                    "dependency {name} is not in charts/, and is not pinned; give it an https:// or oci:// \
                     repository, run `drover lock` and commit drover.lock"
                );
                defects.push(self.defect(&chart.file, dependency.line, message).with_reason(DefectReason::NotPinned));
            }
        }
        defects
    }
}

/// The names of the charts in a chart's `charts/`. [`Chart::of`] reports archives that cannot be read.
pub(super) fn vendored_names(files: &Files, folder: &str) -> BTreeSet<String> {
    let (charts, mut budget) = (join(folder, "charts"), ChartBudget::default());
    let names = below(files, &charts).filter_map(|(path, bytes)| match path.split_once('/') {
        Some((child, "Chart.yaml")) => Some(read_metadata(files, &join(&charts, child)).name),
        None if path.ends_with(".tgz") => Some(read_metadata(&unpack(bytes, &mut budget).ok()?, "").name),
        _ => None,
    });
    names.collect()
}

/// Reads a chart's metadata as far as possible. Errors are left for Helm to report.
fn read_metadata(files: &Files, folder: &str) -> ChartMetadata {
    let read = |name: &str| {
        let path = join(folder, name);
        let document = yaml::read(files.get(&path)?).ok()?.into_iter().next()?;
        Some((path, document.root))
    };
    let Some((path, root)) = read("Chart.yaml") else { return ChartMetadata::default() };
    let name = root.get("name").and_then(Node::text).unwrap_or_default().to_owned();
    // Charts with `apiVersion: v1` list their dependencies in requirements.yaml.
    let (file, dependencies) = match root.get("dependencies") {
        None => read("requirements.yaml").map_or((path, Vec::new()), |(path, root)| (path, dependencies(&root))),
        Some(_) => (path, dependencies(&root)),
    };
    ChartMetadata { name, file, dependencies }
}

fn dependencies(root: &Node) -> Vec<Dependency> {
    let text = |node: &Node, field| node.get(field).and_then(Node::text).map(ToOwned::to_owned);
    let entry = |node: &Node| {
        let (alias, repository) = (text(node, "alias"), text(node, "repository").unwrap_or_default());
        Some(Dependency { name: text(node, "name")?, alias, repository, line: node.line })
    };
    root.list("dependencies").iter().filter_map(entry).collect()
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
        Chart::of(ChartLocation::Folder("app".into()), own, &source)
    }

    #[test]
    fn finds_subcharts_by_name_and_alias() {
        let chart = chart(&[
            ("app/Chart.yaml", "name: app\ndependencies:\n- {name: redis, alias: cache}\n"),
            ("app/charts/folder/Chart.yaml", "name: redis\n"),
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
            ("lib/Chart.yaml", "name: lib\n"),
            ("lib/templates/a.yaml", "x"),
        ])
        .unwrap();
        assert!(chart.files.contains_key("charts/lib/templates/a.yaml"));
        let defect = chart.defect("charts/lib/templates/a.yaml", 3, "x".into());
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
            (0..20).map(|index| format!("- {{name: lib{index}, repository: 'file://../lib'}}\n")).collect();
        let mut list = vec![("app/Chart.yaml".to_owned(), format!("name: app\ndependencies:\n{many}"))];
        list.push(("lib/Chart.yaml".to_owned(), "name: lib".to_owned()));
        list.extend((0..1_000).map(|index| (format!("lib/f{index}"), String::new())));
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

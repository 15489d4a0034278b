//! Collects the files of a chart stored in the source, including the local charts that it depends on through
//! `repository: file://…`.

use std::collections::{BTreeSet, VecDeque};

use proto_model::printable::truncate;

use super::collector::{InputCollector, PathKind};
use super::input::{Chart, Subchart};
use super::lock::Origin;
use super::paths::{IN_SUBMODULE, join};
use super::tracked::TrackedTree;
use crate::limits;
use crate::source::image::chart_satisfies;
use crate::source::yaml::{self, Data, Node};

/// Adds a chart and its transitive dependencies to `reader`. Uses a queue, because a chain of dependencies can be too
/// long for recursion.
pub(super) fn collect_files(root: &str, reader: &mut InputCollector<'_>) {
    let mut done = BTreeSet::from([root.to_owned()]);
    let mut pending = VecDeque::from([(root.to_owned(), 0)]);
    // These have been added with their parent.
    let mut subfolders = BTreeSet::new();
    while let Some((folder, depth)) = pending.pop_front() {
        let Some(chart) = join(&folder, "Chart.yaml") else { continue };
        if !subfolders.contains(&folder) && !reader.add_folder(&folder) {
            let max = limits::CHART_FILES_MAX;
            let message = format!("the chart has more than {max} files; move it to its own folder, or split it");
            return reader.defect(&chart, 0, &message);
        }
        let (file, local_dependencies) = dependencies(&folder, chart, reader);
        for (line, dependency) in local_dependencies {
            if !done.insert(dependency.clone()) {
                continue;
            }
            if depth >= limits::CHART_DEPTH_MAX {
                let max = limits::CHART_DEPTH_MAX;
                let message =
                    format!("chart dependency {dependency} is nested more than {max} deep; flatten the dependencies");
                return reader.defect(&file, line, &message);
            }
            pending.push_back((dependency, depth + 1));
        }
        for subchart in unpacked_subcharts(&folder, reader) {
            if done.insert(subchart.clone()) {
                subfolders.insert(subchart.clone());
                pending.push_back((subchart, depth + 1));
            }
        }
    }
}

/// The folders in a chart's `charts/` that Helm loads.
fn unpacked_subcharts(folder: &str, reader: &mut InputCollector<'_>) -> Vec<String> {
    let Some(prefix) = join(folder, "charts").map(|charts| charts + "/") else { return Vec::new() };
    let names = reader.suffixes_after(&prefix).filter_map(|rest| rest.strip_suffix("/Chart.yaml"));
    let mut names: Vec<String> =
        names.filter(|name| !name.contains('/') && !name.starts_with(['_', '.'])).map(str::to_owned).collect();
    if !names.is_empty() {
        let rules = reader.helm_ignore(folder);
        names.retain(|name| !rules.is_ignored(&format!("charts/{name}/Chart.yaml")));
    }
    names.iter().map(|name| format!("{prefix}{name}")).collect()
}

/// The first document of a Chart.yaml, a requirements.yaml or their lock, as Helm reads it.
#[must_use]
pub fn read_chart_file(bytes: &[u8]) -> Option<Node> {
    Some(yaml::read_lenient(bytes).ok()?.0.into_iter().next()?.root)
}

/// Such as `podinfo-6.5.0`, the form of `helm list`.
pub(super) fn name_and_version(chart: &Chart, snapshot: TrackedTree<'_>) -> Option<String> {
    let text = match chart {
        Chart::Archive { origin, .. } => match (origin.archive_url(), origin.manifest_digest()) {
            (Some(url), _) => url.split('?').next()?.rsplit('/').next()?.trim_end_matches(".tgz").to_owned(),
            (_, Some(digest)) => format!("{}@{digest}", origin.chart),
            _ => format!("{}-{}", origin.chart, origin.version),
        },
        Chart::Folder(folder) => {
            let root = read_chart_file(snapshot.read(&snapshot.resolve(&join(folder, "Chart.yaml")?).ok()?)?)?;
            format!("{}-{}", scalar(&root, "name"), scalar(&root, "version"))
        }
    };
    Some(truncate(text, limits::VERSION_TEXT_BYTES_MAX))
}

/// The file that declares a chart's dependencies (requirements.yaml for `apiVersion: v1` charts), and the line and
/// folder of each local one. Unreadable files are left for Helm to report.
fn dependencies(folder: &str, chart: String, reader: &mut InputCollector<'_>) -> (String, Vec<(u32, String)>) {
    let local = |dependency: &Node| {
        let repository = dependency.get("repository")?;
        Some((repository.line, join(folder, repository.text()?.strip_prefix("file://")?)?))
    };
    for file in [join(folder, "requirements.yaml"), Some(chart.clone())].into_iter().flatten() {
        if reader.kind_at(&file) != PathKind::File {
            continue;
        }
        let root = reader.content(&file).and_then(|bytes| read_chart_file(&bytes));
        reader.remotes.is_partial |= root.is_none();
        let Some(root) = root else { continue };
        if let Some(Data::List(all)) = root.get("dependencies").map(|node| &node.data) {
            pin_dependencies(folder, &file, all, reader);
            for dependency in all {
                // A copy in `charts/` takes the place of the folder.
                let copy = join(folder, &format!("charts/{}", scalar(dependency, "name"))).unwrap_or_default();
                if let Some((line, path)) = local(dependency)
                    && reader.suffixes_after(&copy).next().is_none()
                    && reader.try_resolve(&path).is_ok()
                    && reader.kind_at(&path) == PathKind::Submodule
                {
                    reader.defect(&file, line, &format!("chart dependency {path} {IN_SUBMODULE}"));
                }
            }
            return (file, all.iter().filter_map(local).collect());
        }
    }
    (chart, Vec::new())
}

/// Adds the pinned dependencies that are not in `charts/`. The renderer reports missing ones, because only it can look
/// into archives.
fn pin_dependencies(folder: &str, file: &str, dependencies: &[Node], reader: &mut InputCollector<'_>) {
    let mut helm_lock = None;
    for (index, dependency) in dependencies.iter().enumerate() {
        let (name, url) = (scalar(dependency, "name"), scalar(dependency, "repository"));
        let Ok(mut origin) = Origin::in_repository(url, name, scalar(dependency, "version")) else { continue };
        if is_in_charts(folder, name, scalar(dependency, "version"), reader) {
            continue;
        }
        if is_range(&origin.version)
            && let Some(lock) = helm_lock.get_or_insert_with(|| read_helm_lock(file, reader))
            && let all = lock.list("dependencies")
            && let Some(locked) = all.get(index).into_iter().chain(all).find(|item| scalar(item, "name") == name)
        {
            // Both must hold, so that an outdated Chart.lock fails instead of overriding the range.
            let both = |range: &str| format!("{}, ={}", range.trim(), scalar(locked, "version"));
            origin.version = origin.version.split("||").map(both).collect::<Vec<_>>().join(" || ");
        }
        if let Some(chart) = reader.pinned_chart(&origin) {
            reader.additions.subcharts.push(Subchart { parent: folder.to_owned(), chart });
        }
    }
}

fn read_helm_lock(declaring_file: &str, reader: &mut InputCollector<'_>) -> Option<Node> {
    let file = format!("{}.lock", declaring_file.strip_suffix(".yaml")?);
    let bytes = (reader.kind_at(&file) == PathKind::File).then(|| reader.content(&file))??;
    read_chart_file(&bytes)
}

fn is_range(version: &str) -> bool {
    let numbers = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    numbers.split('.').count() != 3 || numbers.split('.').any(|part| part.parse::<u64>().is_err())
}

/// An archive of another version does not count, because `helm dependency build` replaces it.
fn is_in_charts(folder: &str, name: &str, range: &str, reader: &InputCollector<'_>) -> bool {
    let Some(prefix) = join(folder, &format!("charts/{name}")) else { return false };
    reader.suffixes_after(&prefix).any(|rest| {
        let suffix = rest.strip_suffix(".tgz").or(rest.strip_suffix("/Chart.yaml"));
        let fits = |version: &str| range.is_empty() || !rest.ends_with(".tgz") || chart_satisfies(version, range);
        suffix.is_some_and(|suffix| {
            suffix.is_empty() || suffix.strip_prefix('-').is_some_and(|version| !is_range(version) && fits(version))
        })
    })
}

/// A string or number as written; empty if the field is missing.
pub(super) fn scalar<'n>(node: &'n Node, field: &str) -> &'n str {
    match node.get(field).map(|node| &node.data) {
        Some(Data::Text(text) | Data::Number(_, text)) => text,
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::source::tree::{File, Mode, Snapshot};

    fn snapshot(files: impl Iterator<Item = (String, String)>) -> Snapshot {
        let file = |(path, text): (String, String)| {
            (path, File { id: text.clone(), mode: Mode::Regular, bytes: Some(Arc::from(text.into_bytes())) })
        };
        Snapshot { files: files.map(file).collect::<BTreeMap<_, _>>(), ..Snapshot::default() }
    }

    fn chain(length: usize) -> Snapshot {
        let text = |index| format!("name: c\ndependencies:\n- name: d\n  repository: file://../c{}\n", index + 1);
        snapshot((0..length).map(|index| (format!("c{index}/Chart.yaml"), text(index))))
    }

    #[test]
    fn limits_dependency_depth() {
        let too_deep = chain(limits::CHART_DEPTH_MAX + 1);
        let mut reader = InputCollector::new(&too_deep);
        collect_files("c0", &mut reader);
        assert_eq!(
            reader.defects.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["c10/Chart.yaml:4: defect: chart dependency c11 is nested more than 10 deep; flatten the dependencies"]
        );
        let good = snapshot([("c0/Chart.yaml".to_owned(), "name: c".to_owned())].into_iter());
        let mut reader = InputCollector::new(&good);
        collect_files("c0", &mut reader);
        assert_eq!((reader.defects.len(), reader.files().len()), (0, 1));
        // Neither the work nor the stack grows with the length of the chain.
        let long = chain(20_000);
        let mut reader = InputCollector::new(&long);
        collect_files("c0", &mut reader);
        assert_eq!((reader.defects.len(), reader.files().len()), (1, limits::CHART_DEPTH_MAX + 1));
    }

    #[test]
    fn reads_requirements_yaml() {
        let files = [
            ("a/Chart.yaml", "name: a"),
            ("a/requirements.yaml", "dependencies:\n- {name: b, repository: \"file://../b\"}\n"),
            ("b/Chart.yaml", "name: b"),
            ("b/templates/b.yaml", "b"),
            ("c/Chart.yaml", "name: c"),
        ];
        let all = snapshot(files.into_iter().map(|(path, text)| (path.to_owned(), text.to_owned())));
        let mut reader = InputCollector::new(&all);
        collect_files("a", &mut reader);
        let taken: Vec<&str> = files.iter().map(|(path, _)| *path).filter(|path| !path.starts_with('c')).collect();
        assert_eq!(reader.files().iter().map(|file| &*file.path).collect::<Vec<_>>(), taken);
    }

    #[test]
    fn stops_scanning_at_the_file_limit() {
        let files = (0..3 * limits::CHART_FILES_MAX).map(|index| (format!("f/{index:06}"), String::new()));
        let large = snapshot(files.chain([("Chart.yaml".to_owned(), "name: c".to_owned())]));
        let mut reader = InputCollector::new(&large);
        collect_files("", &mut reader);
        assert_eq!(
            reader.defects[0].to_string(),
            format!(
                "Chart.yaml: defect: the chart has more than {} files; move it to its own folder, or split it",
                limits::CHART_FILES_MAX
            )
        );
        assert!(reader.scanned_paths <= limits::CHART_FILES_MAX + 1, "{} paths", reader.scanned_paths);
    }
}

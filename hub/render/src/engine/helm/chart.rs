//! A chart with all its subcharts, and the place of each file in the source.
//!
//! An archive is kept as a folder of the archive's name, so that its templates can be read and rewritten. Helm gets it
//! packed again, because `.helmignore` reaches into folders but not into archives.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use hub_desired::desired::HelmIgnore;
use hub_desired::source::catalog::Defect;

use super::archive;
use super::metadata::ChartMetadata;
use crate::engine::input::{Files, below, join};
use crate::error::at_file;

#[derive(Debug, Default)]
pub(super) struct Chart {
    /// By path in the chart.
    pub(super) files: Files,
    /// The chart and each subchart, by folder. The top-level chart has the empty key.
    pub(super) charts: BTreeMap<String, ChartMetadata>,
    /// The source of the top-level chart, and of each folder that stands for an archive.
    pub(super) locations: BTreeMap<String, ChartLocation>,
    /// The rules of those `locations` that are folders.
    pub(super) ignore_rules: BTreeMap<String, HelmIgnore>,
}

/// The location of a chart in the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ChartLocation {
    Folder(String),
    /// The path of an archive.
    Archive(String),
}

impl Chart {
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

    /// The innermost entry of `locations` that contains a file, and the file's path from there.
    pub(super) fn locate<'p>(&self, path: &'p str) -> Option<(&'p str, &ChartLocation, &'p str)> {
        let splits = path.rmatch_indices('/').map(|(end, _)| (&path[..end], &path[end + 1..]));
        splits.chain([("", path)]).find_map(|(folder, inside)| Some((folder, self.locations.get(folder)?, inside)))
    }

    /// Whether a `.helmignore` hides a file from Helm.
    pub(super) fn is_ignored(&self, path: &str) -> bool {
        let place = self.locate(path).and_then(|(folder, _, inside)| Some((self.ignore_rules.get(folder)?, inside)));
        place.is_some_and(|(rules, inside)| rules.is_ignored(inside))
    }

    /// A defect in a file of the chart, located in the source.
    pub(super) fn defect(&self, path: &str, line: u32, message: String) -> Defect {
        let Some((_, location, inside)) = self.locate(path) else { return Defect::new(path, line, message) };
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

    /// The folder of the subchart with this name or alias.
    pub(super) fn child(&self, folder: &str, key: &str) -> Option<String> {
        let declared = self.charts.get(folder)?.dependencies.iter().find(|entry| entry.key() == key);
        let matching = self.children(folder).find(|(_, chart)| declared.is_some_and(|entry| entry.accepts(chart)));
        matching.or_else(|| self.children(folder).find(|(_, chart)| chart.name == key)).map(|(child, _)| child.clone())
    }

    /// The direct subcharts of a chart, by folder.
    pub(super) fn children(&self, folder: &str) -> impl Iterator<Item = (&String, &ChartMetadata)> {
        let prefix = join(folder, "charts/");
        let start = prefix.len();
        let inside = self.charts.range(prefix.clone()..).take_while(move |(child, _)| child.starts_with(&prefix));
        inside.filter(move |(child, _)| !child[start..].contains('/'))
    }

    pub(super) fn remove_subchart(&mut self, folder: &str) {
        let prefix = format!("{folder}/");
        self.files.retain(|path, _| !path.starts_with(&prefix));
        self.charts.remove(folder);
        self.locations.remove(folder);
    }

    fn is_archive(&self) -> bool {
        matches!(self.locations.get(""), Some(ChartLocation::Archive(_)))
    }

    /// Its path in the work directory.
    pub(super) fn argument(&self) -> &'static str {
        if self.is_archive() { "chart.tgz" } else { "chart" }
    }

    /// The files for the work directory, with some templates replaced or added.
    pub(super) fn packed(&self, replaced: &BTreeMap<String, String>) -> io::Result<Files> {
        let mut files = self.files.clone();
        files.extend(replaced.iter().map(|(path, text)| (path.clone(), text.as_bytes().into())));
        // In reverse, an archive comes before the one that contains it.
        for folder in self.locations.keys().rev().filter(|folder| !folder.is_empty()) {
            let packed = archive::pack(below(&files, folder))?;
            let paths: BTreeSet<String> = below(&files, folder).map(|(inside, _)| join(folder, inside)).collect();
            paths.iter().for_each(|path| drop(files.remove(path)));
            files.insert(folder.clone(), packed.into());
        }
        if self.is_archive() {
            return Ok(Files::from([(self.argument().to_owned(), archive::pack(below(&files, ""))?.into())]));
        }
        Ok(files.into_iter().map(|(path, bytes)| (join(self.argument(), &path), bytes)).collect())
    }
}

//! Replaces the files and folders of one cluster with paths that have variables.

use super::{Comparison, find_word, is_version};
use crate::path_variables::{self, CLUSTER_NAME, FOLDER, content_path, set_content_path};
use crate::paths::{base_name, within};
use crate::unit::{Chart, Engine, Unit};

/// The same path of the application in another cluster.
struct OtherPath<'a> {
    cluster: &'a str,
    path: &'a str,
}

impl<'a> Comparison<'a> {
    /// `None` if a particular path cannot have variables.
    pub(super) fn replace_paths(&self, newcomer: &mut Unit) -> Option<()> {
        let files = self.other_paths(|unit| unit.values_files.iter().map(String::as_str).collect());
        let mut count = 0;
        for file in &mut newcomer.values_files {
            if let Some(template) = self.template(file, &files, &path_variables::numbered("valuesFile", count)) {
                *file = template;
                count += 1;
            }
        }
        let patches = self.other_paths(patch_files);
        if patch_files(self.unit).iter().any(|file| self.template(file, &patches, "patch").is_some()) {
            return None;
        }
        let folders = self.other_paths(|unit| Vec::from_iter(content_path(&unit.engine)));
        if let Some(template) = content_path(&self.unit.engine).and_then(|own| self.template(own, &folders, FOLDER)) {
            let takes_variables = match (&self.unit.engine, &self.unit.glob) {
                (Engine::Kustomize { .. }, Some((_, matched))) => within(matched, &template).is_some(),
                (Engine::Helm { chart: Chart::Folder(_), .. }, _) | (_, Some(_)) => false,
                _ => true,
            };
            takes_variables.then(|| set_content_path(&mut newcomer.engine, template))?;
        }
        Some(())
    }

    fn other_paths(&self, paths: impl Fn(&'a Unit) -> Vec<&'a str>) -> Vec<OtherPath<'a>> {
        let of_unit = |unit: &'a Unit| paths(unit).into_iter().map(|path| OtherPath { cluster: &unit.variant, path });
        self.others.iter().copied().flat_map(of_unit).collect()
    }

    /// `None` unless the path is particular. `role` ends the name of a new variable.
    fn template(&self, path: &str, others: &[OtherPath<'_>], role: &str) -> Option<String> {
        if others.iter().any(|other| other.path == path) {
            return None;
        }
        if let Some(template) = self.by_name(path, others, role != FOLDER) {
            return Some(template);
        }
        let mut segments: Vec<String> = path.split('/').map(str::to_owned).collect();
        let differences = |other: &OtherPath<'_>| -> Vec<usize> {
            let pairs = other.path.split('/').zip(&segments).enumerate();
            pairs.filter(|(_, (theirs, own))| theirs != own).map(|(index, _)| index).collect()
        };
        let alike = others.iter().filter(|other| other.path.split('/').count() == segments.len());
        let with_alias = self.alias_position(path, role != FOLDER);
        let positions = alike.map(differences).min_by_key(Vec::len);
        let positions = positions.unwrap_or_else(|| vec![with_alias.unwrap_or(segments.len() - 1)]);
        // A new kustomization stands for the folders and settings in it.
        let wraps_particular = self.context.overlays.borrow().get(path).is_some_and(|text| self.names_cluster(text));
        if self.others.is_empty() && !wraps_particular && with_alias.is_none() {
            return None;
        }
        for (count, position) in positions.into_iter().enumerate() {
            let variable = path_variables::name(&self.prefix, &path_variables::numbered(role, count));
            let segment = &segments[position];
            if !(segment.is_empty()
                || segment == "$from"
                || is_version(segment)
                || self.is_followed(segment, &variable))
            {
                segments[position] = format!("${{{variable}}}");
            }
        }
        Some(segments.join("/")).filter(|template| template != path)
    }

    /// The folder that is named after the cluster's root, or else the file that has that name in its own.
    fn alias_position(&self, path: &str, is_file: bool) -> Option<usize> {
        let alias = self.alias.as_deref()?;
        let is_in_file_name = is_file && find_word(base_name(path), alias).is_some();
        let folder = path.split('/').position(|segment| segment == alias);
        folder.or(is_in_file_name.then(|| path.matches('/').count()))
    }

    /// The path with a reference for the cluster's name. Within a folder's name, as `home` in `home-assistant`, that can be
    /// a coincidence, unless another cluster has such a folder too.
    fn by_name(&self, path: &str, others: &[OtherPath<'_>], is_file: bool) -> Option<String> {
        let replace = |is_wanted: &dyn Fn(&str) -> bool| {
            let segments = path.split('/').map(|segment| match find_word(segment, self.cluster) {
                Some(start) if is_wanted(segment) => {
                    format!("{}{CLUSTER_NAME}{}", &segment[..start], &segment[start + self.cluster.len()..])
                }
                _ => segment.to_owned(),
            });
            Some(segments.collect::<Vec<_>>().join("/")).filter(|template| template != path)
        };
        let is_confirmed =
            |template: &String| others.iter().any(|other| template.replace(CLUSTER_NAME, other.cluster) == other.path);
        let is_certain = |segment: &str| {
            self.names_cluster(segment) && (segment == self.cluster || is_file && path.ends_with(segment))
        };
        replace(&|_| true).filter(is_confirmed).or_else(|| replace(&is_certain))
    }
}

pub(super) fn patch_files(unit: &Unit) -> Vec<&str> {
    unit.patches.iter().filter_map(|patch| patch["path"].as_str()).collect()
}

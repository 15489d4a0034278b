//! Picks a cluster's match for each path with variables, and puts it into the render input.
//!
//! **Invariant:** only values from Git choose a path. A spoke could otherwise ask for the files of another cluster.

use std::collections::BTreeMap;

use super::input::{Engine, Values};
use super::recipe::{EngineInput, PathChoice, PathRole, Recipe};
use crate::source::catalog::spec::BundleSpec;
use crate::source::catalog::{Declared, Defect};
use crate::source::path_template::fill;
use crate::source::tree::is_vendored;

/// By the index in [`Recipe::choices`]. An optional path that does not exist has no entry, so all clusters without it
/// share a rendering.
pub(super) type ChosenPaths = BTreeMap<usize, String>;

impl Recipe {
    pub(super) fn choose_paths(
        &self,
        item: &Declared<BundleSpec>,
        engine_input: usize,
        overrides: &[usize],
        value_of: impl Fn(&str) -> Option<String>,
    ) -> Result<ChosenPaths, Vec<Defect>> {
        let mut pending = Vec::new();
        // The baseline of a rendering lacks the overrides that facts select, and so can have another chart.
        let mut by_labels = overrides.to_vec();
        by_labels.retain(|index| item.spec.overrides.get(*index).is_some_and(|extra| !extra.selector.uses_facts()));
        pending
            .extend(overrides.iter().filter_map(|index| self.overrides.get(*index)).flat_map(|extra| &extra.choices));
        for input in [overrides, &by_labels].into_iter().filter_map(|list| self.engine_input(engine_input, list)) {
            pending.extend(input.choices.iter().chain(&input.stands_for));
        }
        let mut chosen = ChosenPaths::new();
        while let Some(&index) = pending.pop() {
            let choice: &PathChoice = &self.choices[index];
            let defect = |message| vec![item.defect(&choice.path.field, message)];
            let path = fill(&choice.path.template, &value_of).map_err(defect)?;
            match choice.matches.get(&path) {
                Some(found) => pending.extend(&found.as_ref().map_err(Clone::clone)?.choices),
                None if choice.path.is_optional => continue,
                None => return Err(defect(missing(choice.path.role, &path))),
            }
            chosen.insert(index, path);
        }
        Ok(chosen)
    }

    pub(super) fn chosen(&self, index: usize, paths: &ChosenPaths) -> Option<&EngineInput> {
        self.choices.get(index)?.matches.get(paths.get(&index)?)?.as_ref().ok()
    }

    /// Replaces the templates among an input's values files and components.
    pub(super) fn fill_paths(&self, input: &mut EngineInput, paths: &ChosenPaths) {
        for index in std::mem::take(&mut input.choices) {
            let declared = &self.choices[index].path;
            let found = self.chosen(index, paths);
            let path = match found.map(|found| &found.engine) {
                Some(Engine::Kustomize { root }) => Some(root),
                _ => paths.get(&index),
            };
            let replace =
                |entry: &mut String| *entry != declared.template || path.map(|path| entry.clone_from(path)).is_some();
            match (&mut input.engine, declared.role) {
                (Engine::Helm(helm), PathRole::ValuesFile) => {
                    helm.values_files.retain_mut(replace);
                    helm.values.retain_mut(|layer| if let Values::File(file) = layer { replace(file) } else { true });
                }
                (Engine::Kustomize { .. }, PathRole::Component) => input.additions.components.retain_mut(replace),
                _ => continue,
            }
            if let Some(found) = found {
                input.files.extend(found.files.iter().cloned());
                input.additions.extend(&found.additions);
            }
        }
    }
}

fn missing(role: PathRole, path: &str) -> String {
    let (noun, alternative) = match role {
        PathRole::Content => ("folder", "leave the cluster out of the targets"),
        PathRole::ValuesFile => ("values file", "write the entry as {path: …, optional: true}"),
        PathRole::Component => ("component", "write the entry as {path: …, optional: true}"),
    };
    match path.splitn(3, '/').nth(2).filter(|_| is_vendored(path)) {
        Some(remote) => format!(
            "{noun} /{remote} is not in the pinned copy of `from`; add it there and run `drover lock --update`, or {alternative}"
        ),
        None => format!("{noun} {path} does not exist; add it, or {alternative}"),
    }
}

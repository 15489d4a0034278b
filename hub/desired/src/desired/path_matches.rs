//! Prepares every file or folder that a path with variables can lead to, because a recipe knows no clusters.
//! `chosen_paths` then picks one for each cluster.

use std::collections::BTreeMap;

use super::collector::{InputCollector, PathKind};
use super::paths::join;
use super::recipe::{DeclaredPath, EngineInput, PathChoice, PathRole, RecipeBuild, RecipeBuilder};
use crate::limits;
use crate::source::catalog::spec::PathEntry;
use crate::source::path_template::{escape, has_variables, names};

impl RecipeBuilder<'_> {
    /// The engine input for a folder, which is given from the bundle's content. `collect` builds that of one match.
    pub(super) fn content(
        &self,
        field: &str,
        folder: &str,
        build: &mut RecipeBuild,
        collect: impl Fn(&str, &mut RecipeBuild) -> EngineInput,
    ) -> EngineInput {
        let Some(template) = join(build.content_folder(), &escape(folder)) else {
            build.defects.push(self.item.defect(field, format!("path {folder:?} is outside the source")));
            return EngineInput::default();
        };
        if !has_variables(folder) && !self.has_variable_origin() {
            return collect(&template, build);
        }
        let field = if has_variables(folder) { field } else { "spec.from.path" };
        let path = DeclaredPath { field: field.into(), template, role: PathRole::Content, is_optional: false };
        let choice = self.choice(path, build, collect);
        let first = choice.inputs().find_map(|input| input.chart.clone());
        let chart = first.filter(|first| choice.inputs().all(|input| input.chart.as_ref() == Some(first)));
        build.recipe.choices.push(choice);
        EngineInput { stands_for: Some(build.recipe.choices.len() - 1), chart, ..EngineInput::default() }
    }

    pub(super) fn has_variable_origin(&self) -> bool {
        self.item.spec.from.as_ref().is_some_and(|from| has_variables(&from.path))
    }

    /// The path or template of a values file or component, and its additions to a rendering. `None` if it is left out.
    pub(super) fn entry(
        &self,
        field: &str,
        entry: &PathEntry,
        role: PathRole,
        build: &mut RecipeBuild,
        collect: impl Fn(&str, &mut RecipeBuild) -> EngineInput,
    ) -> Option<(String, EngineInput)> {
        let (folder, written) = build.place(entry.path());
        let Some(template) = join(&folder, &escape(written)) else {
            build.defects.push(self.item.defect(field, format!("path {written:?} is outside the source")));
            return None;
        };
        let is_template = has_variables(written) || self.has_variable_origin() && has_variables(&template);
        if !is_template {
            let is_left_out =
                entry.is_optional() && InputCollector::new(self.snapshot).kind_at(&template) == PathKind::Missing;
            return (!is_left_out).then(|| (template.clone(), collect(&template, build)));
        }
        let path =
            DeclaredPath { field: field.into(), template: template.clone(), role, is_optional: entry.is_optional() };
        // All charts of a bundle share its values files.
        let index = build.recipe.choices.iter().position(|known| known.path == path).unwrap_or_else(|| {
            let choice = self.choice(path, build, collect);
            build.recipe.choices.push(choice);
            build.recipe.choices.len() - 1
        });
        Some((template, EngineInput { choices: vec![index], ..EngineInput::default() }))
    }

    fn choice(
        &self,
        path: DeclaredPath,
        build: &mut RecipeBuild,
        collect: impl Fn(&str, &mut RecipeBuild) -> EngineInput,
    ) -> PathChoice {
        let mut reader = InputCollector::new(self.snapshot);
        let found = reader.matching(&path.template);
        build.absorb(&mut reader);
        let copied =
            build.copy.as_ref().filter(|_| path.role == PathRole::Content).map_or(0, |copy| copy.other_files.len());
        let mut matches = BTreeMap::new();
        for found in found {
            let max = limits::INPUT_FILES_PER_SOURCE_MAX;
            if build.scanned_paths > max {
                let message = format!("the matches of this path read more than {max} files together; narrow it");
                build.defects.push(self.item.defect(&path.field, message));
                break;
            }
            let known = build.defects.len();
            let input = collect(&found, build);
            let defects = build.defects.split_off(known);
            build.scanned_paths += input.files.len() + copied;
            // An invalid file may name remote content, whose pins must stay.
            build.remotes.is_partial |= defects.iter().any(|defect| defect.file != self.item.file);
            matches.insert(found, if defects.is_empty() { Ok(input) } else { Err(defects) });
        }
        PathChoice { names: names(&path.template), path, matches }
    }
}

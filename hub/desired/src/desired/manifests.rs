//! Selects the files of a bundle of plain manifests.

use std::collections::BTreeSet;

use globset::GlobSet;
use serde_json::Value as Json;

use super::collector::{InputCollector, PathKind};
use super::input::InputFile;
use super::paths::{IN_SUBMODULE, INVALID_NAME, globset, is_in_nested_bundle, join, relative};
use super::recipe::{EngineInput, RecipeBuild, RecipeBuilder};
use super::walk::{Entry, Step, walk};
use crate::limits;
use crate::source::catalog::Defect;
use crate::source::path_template::has_variables;
use crate::source::tree::{Mode, is_declaration, is_vendored};

impl RecipeBuilder<'_> {
    pub(super) fn manifests(&self, folder: &str, build: &mut RecipeBuild) -> EngineInput {
        let mut files = self.manifest_files(folder, build).unwrap_or_else(|defect| {
            build.defects.push(defect);
            Vec::new()
        });
        files.sort_by(|a, b| a.path.cmp(&b.path));
        EngineInput { files, ..EngineInput::default() }
    }

    /// A misspelled path must not look like an empty bundle, which would delete its objects.
    fn check_folder(&self, path: &str) -> Result<(), Defect> {
        let message = match self.snapshot.get(path) {
            _ if self.snapshot.is_folder(path) => return Ok(()),
            Some(file) if file.mode.is_file() => {
                format!("{path} is a file; set path to its folder, and list the file in include")
            }
            Some(_) => format!("{path} is a submodule, which Drover does not read; set path to a folder"),
            None if InputCollector::new(self.snapshot).kind_at(path) == PathKind::Submodule => {
                format!("{path} {IN_SUBMODULE}")
            }
            None if has_variables(path) => {
                "path takes no variables; use them in manifests.path, kustomize.path, valuesFiles or from.path".into()
            }
            None => format!(
                "folder {path} does not exist; correct the path, or remove the declaration to delete the bundle"
            ),
        };
        let field = if self.item.spec.manifests_path().is_some() { "spec.render.manifests" } else { "spec.path" };
        Err(self.item.defect(field, message))
    }

    fn globs(&self, globs: &[String], field: &str) -> Result<GlobSet, Defect> {
        globset(globs).map_err(|error| self.item.defect(field, error.to_string()))
    }

    /// Whether a file below the bundle's folder is Drover's own, or belongs to another bundle.
    fn is_foreign(&self, file: &str, folder: &str) -> bool {
        if self.item.spec.from.is_some() {
            return relative(file, folder).is_some_and(|path| is_vendored(path) || is_declaration(path));
        }
        is_in_nested_bundle(file, folder, self.boundaries) || is_vendored(file) || self.snapshot.declares(file)
    }

    /// Whether a linked folder has files that `include` would match if it were an ordinary one.
    fn has_included_files(&self, link: &str, inside: &str, include: &GlobSet) -> bool {
        let Ok(target) = self.snapshot.resolve(link) else { return false };
        let mut paths = self.snapshot.below(&target).filter_map(|(path, _)| relative(path, &target));
        paths.any(|path| include.is_match(format!("{inside}/{path}")))
    }

    /// A pattern in `exclude` such as `drafts` or `./old.yaml`, which matches no file although it names included ones.
    fn missed_exclusion(&self, files: &[InputFile], folder: &str) -> Option<Defect> {
        self.item.spec.exclude.iter().enumerate().find_map(|(index, pattern)| {
            let path = pattern.trim_start_matches("./").trim_matches('/');
            if path.contains(['*', '?', '[', '{', '\\']) {
                return None;
            }
            let full = join(folder, path)?;
            let file = files.iter().find(|file| file.path == full || relative(&file.path, &full).is_some())?;
            let correct = if file.path == full { path.to_owned() } else { format!("{path}/**") };
            let message = format!(
                "{pattern:?} in exclude matches no file, so {} would be deployed; write {correct:?}",
                file.path
            );
            Some(self.item.defect(&format!("spec.exclude.{index}"), message))
        })
    }

    fn manifest_files(&self, folder: &str, build: &mut RecipeBuild) -> Result<Vec<InputFile>, Defect> {
        self.check_folder(folder)?;
        let spec = &self.item.spec;
        let (include, exclude) =
            (self.globs(&spec.include, "spec.include")?, self.globs(&spec.exclude, "spec.exclude")?);
        // The bundle's patch files are not manifests.
        let patch = |patch: &Json| join(&build.recipe.path, patch.get("path")?.as_str()?);
        let all = spec.overrides.iter().flat_map(|one| &one.patches).chain(&spec.patches);
        let patches: BTreeSet<String> = all.filter_map(patch).collect();
        let (mut files, mut reader) = (Vec::new(), InputCollector::new(self.snapshot));
        let is_complete = walk(self.snapshot, folder, |path, entry| {
            let is_linked = !matches!(entry, Entry::Stored(stored, _) if stored == path);
            reader.has_links |= is_linked;
            reader.scanned_paths += usize::from(is_linked);
            if reader.scanned_paths > limits::CHART_SCANNED_PATHS_MAX {
                return Step::Stop;
            }
            let inside = relative(path, folder).unwrap_or(path);
            if self.is_foreign(path, folder) || exclude.is_match(inside) || patches.contains(path) {
                return Step::Next;
            }
            if let Entry::BrokenLink(error) = &entry {
                reader.request_link(error);
            }
            let note = |message: String| Defect::new(path, 0, message).as_note();
            match (entry, include.is_match(inside)) {
                (Entry::FolderLink, true) => return Step::Follow,
                // Releases skipped such links, so following one unasked would deploy new objects with an upgrade.
                (Entry::FolderLink, false) => {
                    let message =
                        format!("the linked folder is not deployed; add {inside:?} to the bundle's include or exclude");
                    match self.has_included_files(path, inside, &include) {
                        true => reader.defect(path, 0, &message),
                        false => build.notes.push(note(message)),
                    }
                }
                (Entry::BrokenLink(error), true) => reader.defect(path, 0, &error.to_string()),
                (Entry::BrokenLink(error), false) => build.notes.push(note(error.to_string())),
                (Entry::Stored(..), false) if is_linked && self.snapshot.has(path) => {}
                (Entry::Stored(stored, file), _) if file.mode == Mode::Submodule => {
                    let message = "is a Git submodule, which Drover does not read; add it to the bundle's exclude";
                    let (file, line, message) = self.snapshot.submodules().locate(stored, message);
                    reader.defect(&file, line, &message);
                }
                (Entry::Stored(_, file), _) if file.mode == Mode::InvalidName => reader.defect(path, 0, INVALID_NAME),
                (Entry::Stored(stored, file), true) => files.push(InputFile::new(path, stored, &file.id)),
                (Entry::Stored(..), false) => {}
            }
            Step::Next
        });
        build.absorb(&mut reader);
        build.defects.extend(self.missed_exclusion(&files, folder));
        let max = limits::CHART_SCANNED_PATHS_MAX;
        let message = format!("the bundle's symbolic links lead to more than {max} paths; link smaller folders");
        if is_complete { Ok(files) } else { Err(self.item.defect("spec.include", message)) }
    }
}

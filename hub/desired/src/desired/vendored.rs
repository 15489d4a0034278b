//! Selects the files of a remote repository that `drover lock` copies into the source. Links become copies.

use std::collections::BTreeSet;

use super::chart;
use super::collector::{InputCollector, PathKind};
use super::early_binding::ListedVariables;
use super::input::{Additions, InputFile};
use super::kustomization::{NAMES, closure};
use super::paths::{IN_SUBMODULE, below, join};
use super::remote::RemoteBase;
use crate::source::path_template::has_variables;
use crate::source::tree::{Mode, Snapshot};

const MANIFEST_SUFFIXES: [&str; 3] = [".yaml", ".yml", ".json"];
/// These would change how Git commits the copy.
const GIT_FILES: [&str; 2] = [".gitignore", ".gitattributes"];

#[derive(Debug, Default)]
pub struct Selection {
    pub files: Vec<InputFile>,
    /// The other fields are final only once this is empty.
    pub needed_files: BTreeSet<String>,
    /// Why a copy would be incomplete. Other faults show when the copy is rendered.
    pub errors: Vec<String>,
}

#[must_use]
pub fn select(base: &RemoteBase, remote: &Snapshot) -> Selection {
    let (mut selection, mut reader) = (Selection::default(), InputCollector::new(remote));
    if base.reads.is_empty() {
        selection.add_kustomization(&base.path, remote);
        if selection.files.is_empty() {
            selection.errors.push(format!("folder /{} has no kustomization.yaml; correct the URL", base.path));
        }
        return selection;
    }
    for path in &base.reads {
        if has_variables(path) || base.optional.contains(path) {
            for found in reader.matching(path) {
                selection.add_path(&found, remote, &mut reader);
            }
        } else if !selection.add_path(path, remote, &mut reader) {
            selection.errors.push(format!("folder /{path} has no manifests, chart or kustomization; correct the path"));
        }
    }
    selection.check_links(&reader.additions);
    selection.needed_files.append(&mut reader.needed_files);
    selection.errors.extend(reader.defects.iter().map(|defect| format!("{}: {}", defect.file, defect.message)));
    selection.files.extend(reader.files());
    selection.files.retain(|file| file.path.rsplit('/').next().is_none_or(|name| !GIT_FILES.contains(&name)));
    if selection.files.is_empty() && selection.errors.is_empty() {
        selection.errors.push("nothing there matches the bundle's paths; correct them or the ref".into());
    }
    selection
}

impl Selection {
    /// Returns `false` for a folder with nothing to deploy.
    fn add_path(&mut self, path: &str, remote: &Snapshot, reader: &mut InputCollector<'_>) -> bool {
        match reader.kind_at(path) {
            PathKind::File => reader.add_file(path),
            PathKind::Folder if remote.is_folder(path) => return self.add_folder(path, remote, reader),
            PathKind::Folder => self.errors.push(linked_folder(path)),
            PathKind::Link => {}
            PathKind::Submodule => self.errors.push(format!("/{path} {IN_SUBMODULE}")),
            PathKind::Missing => self.errors.push(format!("/{path} does not exist there; correct the path or the ref")),
        }
        true
    }

    /// Takes what any engine would read, so that the copy does not depend on `render`, `include` or `exclude`.
    fn add_folder(&mut self, folder: &str, remote: &Snapshot, reader: &mut InputCollector<'_>) -> bool {
        let has = |name: &str| join(folder, name).is_some_and(|path| remote.files.contains_key(&path));
        let (is_kustomization, is_chart) = (NAMES.into_iter().any(has), has("Chart.yaml"));
        if is_kustomization {
            self.add_kustomization(folder, remote);
        }
        if is_chart {
            chart::collect_files(folder, reader);
        }
        let (is_plain, mut is_empty) = (!is_kustomization && !is_chart, true);
        for (path, file) in below(remote, folder) {
            if is_plain && matches!(file.mode, Mode::Submodule | Mode::InvalidName) {
                self.errors.push(format!("/{path} is a submodule or has an invalid name; choose another folder"));
            } else if MANIFEST_SUFFIXES.iter().any(|end| path.ends_with(end))
                && (is_plain || reader.try_resolve(path).is_ok())
                && reader.kind_at(path) == PathKind::File
            {
                reader.add_file(path);
                is_empty = false;
            }
        }
        !(is_plain && is_empty)
    }

    fn add_kustomization(&mut self, folder: &str, remote: &Snapshot) {
        let found = closure(folder, remote, &ListedVariables::new());
        if !found.files.is_empty() && !remote.is_folder(folder) {
            self.errors.push(linked_folder(folder));
        }
        self.check_links(&found.additions);
        self.needed_files.extend(found.needed_files);
        self.files.extend(found.files);
    }

    fn check_links(&mut self, additions: &Additions) {
        self.errors.extend(additions.broken_links.iter().map(|link| link.message.clone()));
        self.errors.extend(additions.linked_folders.keys().map(|path| linked_folder(path)));
    }
}

/// A copy in the link's place would give `..` another meaning.
fn linked_folder(path: &str) -> String {
    format!(
        "folder /{path} is behind a symbolic link; name the link's target instead, or copy the files into the source"
    )
}

//! The file tree of one commit as a value: paths, blob ids, and the content of the files that were requested.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::limits;

/// The tree of one commit, below the source's path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The full commit id; empty for a working tree.
    pub commit: String,
    /// Keys are relative to the source's path, separated by `/` and without a leading slash.
    pub files: BTreeMap<String, File>,
    /// Paths whose content was requested. One that still has no content is too large or not a file.
    pub requested: BTreeSet<String>,
    /// Read only if the tree has submodules.
    pub submodules: Submodules,
}

/// The difference between two snapshots that have the same links, submodules and invalid names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The commit of the earlier snapshot.
    pub base: String,
    /// The files that were added, edited or removed.
    pub paths: Vec<String>,
    /// Whether any was added or removed.
    pub has_new_layout: bool,
}

impl Changes {
    /// Whether the catalog may differ. `folders` declarations depend on the layout.
    #[must_use]
    pub fn affects_declarations(&self) -> bool {
        self.has_new_layout || self.paths.iter().any(|path| is_declaration(path))
    }
}

/// The locations of submodule entries in `.gitmodules`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Submodules {
    /// The path of `.gitmodules` relative to the source's path, such as `../.gitmodules`.
    pub file: String,
    /// The line of each submodule, by its path relative to the source's path.
    pub lines: BTreeMap<String, u32>,
}

impl Submodules {
    /// Parses `.gitmodules` for a source in `folder` of its repository (empty for the root).
    #[must_use]
    pub fn read(bytes: &[u8], folder: &str) -> Self {
        let folder: Vec<&str> = folder.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
        let prefix: String = folder.iter().map(|part| format!("{part}/")).collect();
        let mut modules = Self { file: "../".repeat(folder.len()) + GIT_MODULES, lines: BTreeMap::new() };
        for (number, line) in (1..).zip(String::from_utf8_lossy(bytes).lines()) {
            let value = line.split_once('=').filter(|(key, _)| key.trim() == "path").map(|(_, value)| value.trim());
            let Some(path) = value.map(|value| value.trim_matches('"')) else { continue };
            if let Some(path) = path.strip_prefix(&prefix) {
                modules.lines.insert(path.trim_end_matches('/').to_owned(), number);
            }
        }
        modules
    }

    /// The file, line and message of a defect about a submodule: its entry in `.gitmodules` if it has one, or else its
    /// own path.
    pub(crate) fn locate(&self, path: &str, message: &str) -> (String, u32, String) {
        match self.lines.get(path) {
            Some(line) => (self.file.clone(), *line, format!("{path} {message}")),
            None => (path.to_owned(), 0, format!("{message} (not listed in {GIT_MODULES})")),
        }
    }
}

pub const GIT_MODULES: &str = ".gitmodules";

/// Worded to follow a path.
pub const IN_SUBMODULE: &str = "is in a Git submodule, which Drover does not read; name its repository in the bundle's `from`, or as a remote base";

/// A tree entry other than a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// The Git blob id in hexadecimal. Equal ids mean equal content.
    pub id: String,
    pub mode: Mode,
    /// The content, if it was requested and is within `limits::FILE_BYTES_MAX`.
    pub bytes: Option<Arc<[u8]>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mode {
    Regular,
    Executable,
    /// A symbolic link; its content is the target.
    Symlink,
    /// Has no content in this repository.
    Submodule,
    /// An entry whose name is not UTF-8, has control characters, is too long or is reserved. It is never read, and its
    /// path is for display only.
    InvalidName,
}

impl Mode {
    #[must_use]
    pub fn is_file(self) -> bool {
        matches!(self, Self::Regular | Self::Executable)
    }
}

impl Snapshot {
    /// Whether a file holds declarations. A source opts in to the `.yml` names with a `drover.yml` at its root, because
    /// elsewhere such a file may be a manifest or a leftover.
    #[must_use]
    pub fn declares(&self, path: &str) -> bool {
        let opts_in = |bytes: &Arc<[u8]>| {
            let text = String::from_utf8_lossy(bytes);
            text.contains(crate::source::catalog::API_VERSION) || !text.contains("apiVersion")
        };
        is_declaration(path) && (path.ends_with(".yaml") || self.read("drover.yml").is_some_and(opts_in))
    }

    #[must_use]
    pub fn read(&self, path: &str) -> Option<&Arc<[u8]>> {
        self.files.get(path)?.bytes.as_ref()
    }
}

/// Joins `folder` (empty, or ending in `/`) and an entry's name, and returns whether the name is valid. An invalid name
/// is escaped, because paths are printed to terminals and logs.
#[must_use]
pub fn path_of(folder: &str, name: &[u8]) -> (String, bool) {
    let is_long = folder.len() + name.len() > limits::TREE_PATH_BYTES_MAX;
    match std::str::from_utf8(name) {
        Ok(text) if !is_long && is_valid_name(text) => (format!("{folder}{text}"), true),
        _ => {
            let escaped: String = String::from_utf8_lossy(name).escape_default().take(80).collect();
            (format!("{folder}{escaped}"), false)
        }
    }
}

fn is_valid_name(text: &str) -> bool {
    !matches!(text, "" | "." | "..")
        && !text.contains('/')
        && !text.contains(char::is_control)
        && !text.eq_ignore_ascii_case(".git")
}

/// The folder at the root of a source where `drover lock` stores remote Kustomize bases.
pub const VENDOR_FOLDER: &str = "drover.vendor";

/// Whether a path is below [`VENDOR_FOLDER`].
#[must_use]
pub fn is_vendored(path: &str) -> bool {
    path.strip_prefix(VENDOR_FOLDER).is_some_and(|rest| rest.starts_with('/'))
}

/// Whether a file is named like a declaration file, and so must be read before parsing. [`Snapshot::declares`] decides
/// whether it is one.
#[must_use]
pub fn is_declaration(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let stem = name.strip_suffix(".yaml").or_else(|| name.strip_suffix(".yml"));
    stem.is_some_and(|stem| stem == "drover" || stem.ends_with(".drover")) && !is_vendored(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locates_submodules_in_gitmodules() {
        let text =
            b"[submodule \"a\"]\n\tpath = fleet/vendor/a\n\turl = https://h/a\n[submodule \"b\"]\n  path=\"other/b\"\n";
        let root = Submodules::read(text, "");
        assert_eq!(root.file, ".gitmodules");
        assert_eq!(root.lines, [("fleet/vendor/a".to_owned(), 2), ("other/b".to_owned(), 5)].into());
        let below = Submodules::read(text, "/fleet/");
        assert_eq!(below.lines, [("vendor/a".to_owned(), 2)].into());
        assert_eq!(below.locate("vendor/a", "is one"), ("../.gitmodules".into(), 2, "vendor/a is one".into()));
        let unnamed = ("x".into(), 0, "is one (not listed in .gitmodules)".into());
        assert_eq!(below.locate("x", "is one"), unnamed);
    }

    #[test]
    fn escapes_invalid_names() {
        assert_eq!(path_of("a/", "ü b.yaml".as_bytes()), ("a/ü b.yaml".to_owned(), true));
        for (name, escaped) in [
            (&b"x\xff"[..], "a/x\\u{fffd}"),
            (b"two\nlines", "a/two\\nlines"),
            (b"\x1b[31mred", "a/\\u{1b}[31mred"),
            (b"..", "a/.."),
            (b".GIT", "a/.GIT"),
        ] {
            assert_eq!(path_of("a/", name), (escaped.to_owned(), false));
        }
        assert!(!path_of(&format!("{}/", "d".repeat(limits::TREE_PATH_BYTES_MAX)), b"x").1);
    }
}

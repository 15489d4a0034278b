//! Reads the input files of a rendering within the size limits, and resolves paths among them.

use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) use hub_desired::desired::resolve;
use hub_desired::desired::{Base, RenderInput};
use hub_desired::source::catalog::{Defect, DefectReason};
use proto_model::Digest;

use crate::error::{at_file, too_large, too_many_bytes};
use crate::limits;

/// Contents by path.
pub(crate) type Files = BTreeMap<String, Arc<[u8]>>;

/// Reads a file of the source, or a chart under its [`archive_path`].
pub(crate) type Read<'a> = &'a (dyn Fn(&str) -> Option<Arc<[u8]>> + Sync);

/// The path under which a rendering reads a remote chart.
pub(crate) fn archive_path(digest: &Digest) -> String {
    format!("charts/{digest}.tgz")
}

/// The digest of a remote base in `drover.lock`, over the paths and contents below a folder.
pub(crate) fn folder_digest(files: &Files, folder: &str) -> String {
    let parts = below(files, folder).flat_map(|(path, bytes)| [path.as_bytes(), &**bytes]);
    format!("sha256:{}", Digest::of_parts(parts))
}

/// Checks the stored copy of remote content against `drover.lock`.
pub(crate) fn verify_base(url: &str, base: &Base, files: &Files) -> Result<(), Vec<Defect>> {
    if folder_digest(files, &base.folder) == base.digest {
        return Ok(());
    }
    let message = format!("this copy of {url} does not match drover.lock; run `drover lock` and commit all its files");
    Err(vec![at_file(&base.folder, message).with_reason(DefectReason::NotPinned)])
}

/// Checks the copy of a bundle's `from`.
pub(crate) fn verify_copy(input: &RenderInput, read: Read<'_>) -> Result<(), Vec<Defect>> {
    let Some(copy) = &input.additions.copy else { return Ok(()) };
    let files =
        input.files.iter().chain(&copy.other_files).filter_map(|file| Some((file.path.clone(), read(&file.path)?)));
    verify_base(&copy.url, &copy.base, &files.collect())
}

pub(crate) const LFS_POINTER_ERROR: &str =
    "the file is a Git LFS pointer, which Drover does not resolve; commit the file itself";

pub(crate) fn is_lfs_pointer(bytes: &[u8]) -> bool {
    bytes.starts_with(b"version https://git-lfs.github.com/")
}

/// Reads an input's files in order, and reports those that exceed the size limits.
pub(crate) fn within_limits<'a>(
    input: &'a RenderInput,
    read: impl Fn(&str) -> Option<Arc<[u8]>>,
    defects: &mut Vec<Defect>,
) -> Vec<(&'a str, Arc<[u8]>)> {
    let (mut contents, mut total) = (Vec::with_capacity(input.files.len()), 0usize);
    for file in &input.files {
        let Some(bytes) = read(&file.path) else {
            defects.push(at_file(&file.path, too_large()));
            continue;
        };
        total = total.saturating_add(bytes.len());
        if total > limits::BUNDLE_BYTES_MAX {
            defects.push(at_file(&file.path, too_many_bytes()));
            break;
        }
        contents.push((&*file.path, bytes));
    }
    contents
}

/// Reads all files of an input. Git LFS pointers are defects in the files for which `is_needed` is true.
pub(crate) fn collect(
    input: &RenderInput,
    read: impl Fn(&str) -> Option<Arc<[u8]>>,
    is_needed: impl Fn(&str) -> bool,
) -> Result<Files, Vec<Defect>> {
    let (mut files, mut defects) = (Files::new(), Vec::new());
    for (path, bytes) in within_limits(input, read, &mut defects) {
        if is_lfs_pointer(&bytes) && is_needed(path) {
            defects.push(Defect::new(path, 1, LFS_POINTER_ERROR));
            continue;
        }
        files.insert(path.to_owned(), bytes);
    }
    if defects.is_empty() { Ok(files) } else { Err(defects) }
}

/// Joins a folder and a path. The empty folder is the root.
pub(crate) fn join(folder: &str, path: &str) -> String {
    match (folder, path) {
        ("", path) => path.to_owned(),
        (folder, "") => folder.to_owned(),
        (folder, path) => format!("{folder}/{path}"),
    }
}

/// The files below a folder, by their path relative to it.
pub(crate) fn below<'a>(files: &'a Files, folder: &str) -> impl Iterator<Item = (&'a str, &'a Arc<[u8]>)> {
    let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
    // Keys with a common prefix are adjacent.
    files.range(prefix.clone()..).map_while(move |(path, bytes)| Some((path.strip_prefix(&*prefix)?, bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_paths_outside_the_source() {
        assert_eq!(resolve("a/b", "../c/./d").as_deref(), Some("a/c/d"));
        assert_eq!(resolve("", "x/").as_deref(), Some("x"));
        assert_eq!(resolve("a", "..").as_deref(), Some(""));
        assert_eq!(resolve("a", "../../x"), None);
        assert_eq!(resolve("a", "/etc/passwd"), None);
    }
}

//! Reads a commit's tree and file contents into a snapshot, without a checkout.

mod changes;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;

use gix::ObjectId;
use gix::objs::tree::EntryKind;
use hub_desired::source::catalog::Defect;
use hub_desired::source::inventory::Inventory;
use hub_desired::source::tree::{Changes, File, GIT_MODULES, Mode, Snapshot, Submodules, is_declaration, path_of};

use crate::error::ReadError;
use crate::history::{corrupt, on_mirror, parse};
use crate::limits;

pub use changes::read_declarations;

/// A snapshot and the defects found while reading it.
#[derive(Debug, Clone, Default)]
pub struct Tree {
    pub snapshot: Snapshot,
    /// Invalid paths and oversized files, at most [`limits::DEFECTS_MAX`].
    pub defects: Vec<Defect>,
    /// The trees and the bytes of declarations that were read for it, including those that later commits replaced.
    /// Trees are limited because nested references to one tree can expand exponentially.
    trees: usize,
    declaration_bytes: u64,
    /// Whether it has invalid names or unread declarations, whose effect is not confined to one path.
    is_irregular: bool,
}

/// Reads the tree of a commit below the folder `path` (empty for the root): every path with its Git id and mode, and
/// the content of the files for which `want` returns true. `want` gets the path relative to the folder. A declaration
/// above [`limits::DECLARATION_BYTES_MAX`], or past the total of [`limits::DECLARATIONS_BYTES_MAX`], is left without
/// content, and the parser reports it.
///
/// `dir` is the directory of a [`crate::Source`], or any local repository, bare or not.
///
/// # Errors
/// The commit is missing or corrupt, or has more than [`limits::TREE_PATHS_MAX`] paths.
pub async fn read(
    dir: &Path,
    commit: &str,
    path: &str,
    want: impl Fn(&str, &File) -> bool + Send + 'static,
) -> Result<Tree, ReadError> {
    let (commit, path) = (commit.to_owned(), path.to_owned());
    on_mirror(dir.to_owned(), move |repository| {
        let root = root_tree(repository, &commit)?;
        let mut reader = Reader { repository, commit: &commit, path: &path, tree: Tree::default() };
        let folder = reader.folder(root)?;
        reader.walk(folder)?;
        reader.contents(&want)?;
        reader.modules(root)?;
        reader.tree.snapshot.commit.clone_from(&commit);
        Ok(reader.tree)
    })
    .await
}

fn root_tree(repository: &gix::Repository, commit: &str) -> Result<ObjectId, ReadError> {
    let id = parse(commit)?;
    let missing = |_| ReadError::NoCommit { commit: commit.to_owned() };
    let size = repository.find_header(id).map_err(missing)?.size();
    check_size(size, limits::TREE_BYTES_MAX)
        .map_err(|reason| too_large(commit, &format!("the commit object {reason}")))?;
    let found = repository.find_commit(id).map_err(missing)?;
    Ok(found.tree_id().map_err(|error| corrupt(commit, &error))?.detach())
}

/// Adds a declaration to `total` if it is within the limits. It counts once per path, because each path is parsed.
fn admit_declaration(size: u64, total: &mut u64) -> bool {
    let fits = size <= limits::DECLARATION_BYTES_MAX as u64 && *total + size <= limits::DECLARATIONS_BYTES_MAX as u64;
    *total += if fits { size } else { 0 };
    fits
}

/// Loads the content of `paths` into a snapshot by object id, without walking the tree again. Skips paths that are not
/// files, are unknown or already have content. Returns a defect for each oversized file, at most
/// [`limits::DEFECTS_MAX`]. After an error the snapshot is unchanged.
pub async fn fill(
    dir: &Path,
    snapshot: &mut Snapshot,
    paths: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<Vec<Defect>, ReadError> {
    let wanted: Vec<(String, File)> = paths
        .into_iter()
        .filter_map(|path| Some((path.as_ref().to_owned(), snapshot.files.get(path.as_ref())?.clone())))
        .filter(|(_, file)| file.bytes.is_none())
        .collect();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let commit = snapshot.commit.clone();
    let (filled, defects) = on_mirror(dir.to_owned(), move |repository| {
        let (mut filled, mut defects) = (Vec::with_capacity(wanted.len()), Vec::new());
        let mut blobs = Blobs::new(repository, &commit);
        for (path, mut file) in wanted {
            match blobs.read(&path, &mut file)? {
                None => filled.push((path, file)),
                Some(defect) if defects.len() < limits::DEFECTS_MAX => defects.push(defect),
                Some(_) => {}
            }
        }
        Ok((filled, defects))
    })
    .await?;
    snapshot.files.extend(filled);
    Ok(defects)
}

/// Brings an inventory up to date, with one file in memory at a time. `changes` are those since its last commit.
pub async fn inspect(
    dir: &Path,
    snapshot: &Snapshot,
    changes: Option<&Changes>,
    mut inventory: Inventory,
) -> Result<Inventory, ReadError> {
    let paths = inventory.outdated(snapshot, changes).into_iter();
    let files = Vec::from_iter(paths.filter_map(|path| Some((snapshot.files.get(&path)?.clone(), path))));
    if files.is_empty() {
        return Ok(inventory);
    }
    let commit = snapshot.commit.clone();
    on_mirror(dir.to_owned(), move |repository| {
        for (mut file, path) in files {
            // A file that is too large can be no manifest.
            Blobs::new(repository, &commit).read(&path, &mut file)?;
            inventory.inspect(&path, file.bytes.as_deref().unwrap_or_default());
        }
        Ok(inventory)
    })
    .await
}

/// Returns the sizes of the given files in bytes, without reading them. Skips paths that are unknown or not files.
pub async fn sizes(
    dir: &Path,
    snapshot: &Snapshot,
    paths: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<BTreeMap<String, u64>, ReadError> {
    let of = |path: &str| snapshot.files.get(path).filter(|file| has_content(file)).map(|file| file.id.clone());
    let paths = paths.into_iter().filter_map(|path| Some((path.as_ref().to_owned(), of(path.as_ref())?)));
    let wanted: BTreeMap<String, String> = paths.collect();
    let commit = snapshot.commit.clone();
    on_mirror(dir.to_owned(), move |repository| {
        let blobs = Blobs::new(repository, &commit);
        wanted.into_iter().map(|(path, id)| Ok((path, blobs.size(parse(&id)?)?))).collect()
    })
    .await
}

fn has_content(file: &File) -> bool {
    !matches!(file.mode, Mode::Submodule | Mode::InvalidName)
}

/// Reads each blob once, however many paths refer to it.
struct Blobs<'a> {
    repository: &'a gix::Repository,
    commit: &'a str,
    read: HashMap<ObjectId, Arc<[u8]>>,
}

impl<'a> Blobs<'a> {
    fn new(repository: &'a gix::Repository, commit: &'a str) -> Self {
        Self { repository, commit, read: HashMap::new() }
    }

    fn size(&self, id: ObjectId) -> Result<u64, ReadError> {
        self.repository.find_header(id).map(|header| header.size()).map_err(|error| corrupt(self.commit, &error))
    }

    /// Reads one file, or returns a defect if it is too large.
    fn read(&mut self, path: &str, file: &mut File) -> Result<Option<Defect>, ReadError> {
        if !has_content(file) {
            return Ok(None);
        }
        let id = parse(&file.id)?;
        if let Some(known) = self.read.get(&id) {
            file.bytes = Some(Arc::clone(known));
            return Ok(None);
        }
        let defect = |message| Defect::new(path, 0, message);
        if let Err(reason) = check_size(self.size(id)?, limits::FILE_BYTES_MAX) {
            return Ok(Some(defect(format!("the file {reason}: split it"))));
        }
        let mut blob = match self.repository.find_blob(id) {
            Ok(blob) => blob,
            Err(error) if error.is_resource_exhausted() => {
                let reason = "the file is stored as a Git delta against an object that is too large to unpack: remove it \
                     and add it again";
                return Ok(Some(defect(reason.to_owned())));
            }
            Err(error) => return Err(corrupt(self.commit, &error)),
        };
        let bytes: Arc<[u8]> = Arc::from(blob.take_data());
        self.read.insert(id, Arc::clone(&bytes));
        file.bytes = Some(bytes);
        Ok(None)
    }
}

/// Checks a size limit. The error is the end of a sentence about the object.
fn check_size(size: u64, max: usize) -> Result<(), String> {
    if size > max as u64 { Err(format!("has {size} bytes, more than the limit of {max}")) } else { Ok(()) }
}

fn too_large(commit: &str, reason: &str) -> ReadError {
    ReadError::TooLarge { commit: commit.to_owned(), reason: reason.to_owned() }
}

struct Reader<'a> {
    repository: &'a gix::Repository,
    commit: &'a str,
    path: &'a str,
    tree: Tree,
}

impl<'a> Reader<'a> {
    fn folder(&self, mut tree: ObjectId) -> Result<ObjectId, ReadError> {
        let missing = || ReadError::NoFolder { commit: self.commit.to_owned(), path: self.path.to_owned() };
        for name in self.path.split('/').filter(|name| !name.is_empty() && *name != ".") {
            let found = self.tree(tree)?;
            let entry = found.find_entry(name).ok_or_else(missing)?;
            tree = match entry.kind() {
                EntryKind::Tree => entry.object_id(),
                EntryKind::Commit => {
                    return Err(ReadError::InSubmodule { commit: self.commit.to_owned(), path: self.path.to_owned() });
                }
                _ => return Err(missing()),
            };
        }
        Ok(tree)
    }

    fn walk(&mut self, root: ObjectId) -> Result<(), ReadError> {
        let mut pending = vec![(String::new(), root)];
        while let Some((prefix, id)) = pending.pop() {
            self.tree.trees += 1;
            if self.tree.trees > limits::TREE_PATHS_MAX {
                return Err(self.too_many());
            }
            let tree = self.tree(id)?;
            for entry in tree.iter() {
                let entry = entry.map_err(|error| corrupt(self.commit, &error))?;
                let (path, is_name) = path_of(&prefix, entry.filename());
                self.tree.is_irregular |= !is_name;
                let mode = match entry.kind() {
                    _ if !is_name => Mode::InvalidName,
                    EntryKind::Tree => {
                        pending.push((format!("{path}/"), entry.object_id()));
                        continue;
                    }
                    EntryKind::Blob => Mode::Regular,
                    EntryKind::BlobExecutable => Mode::Executable,
                    EntryKind::Link => Mode::Symlink,
                    EntryKind::Commit => Mode::Submodule,
                };
                let file = File { id: entry.oid().to_string(), mode, bytes: None };
                self.tree.snapshot.files.insert(path, file);
                if self.tree.snapshot.files.len() > limits::TREE_PATHS_MAX {
                    return Err(self.too_many());
                }
            }
        }
        Ok(())
    }

    /// Reads a tree object within the size limit.
    fn tree(&self, id: ObjectId) -> Result<gix::Tree<'a>, ReadError> {
        let size = self.repository.find_header(id).map_err(|error| corrupt(self.commit, &error))?.size();
        check_size(size, limits::TREE_BYTES_MAX)
            .map_err(|reason| too_large(self.commit, &format!("one of its folders {reason}")))?;
        self.repository.find_tree(id).map_err(|error| corrupt(self.commit, &error))
    }

    fn contents(&mut self, want: &impl Fn(&str, &File) -> bool) -> Result<(), ReadError> {
        let mut blobs = Blobs::new(self.repository, self.commit);
        for (path, file) in &mut self.tree.snapshot.files {
            if !has_content(file) || !want(path, file) {
                continue;
            }
            if is_declaration(path)
                && !admit_declaration(blobs.size(parse(&file.id)?)?, &mut self.tree.declaration_bytes)
            {
                self.tree.is_irregular = true;
                continue;
            }
            if let Some(defect) = blobs.read(path, file)?
                && self.tree.defects.len() < limits::DEFECTS_MAX
            {
                self.tree.defects.push(defect);
            }
        }
        Ok(())
    }

    /// Reads `.gitmodules` if the tree has submodules.
    fn modules(&mut self, root: ObjectId) -> Result<(), ReadError> {
        if !self.tree.snapshot.files.values().any(|file| file.mode == Mode::Submodule) {
            return Ok(());
        }
        let found = self.tree(root)?;
        let Some(entry) = found.find_entry(GIT_MODULES).filter(|entry| entry.mode().is_blob()) else {
            return Ok(());
        };
        let id = entry.object_id();
        let size = self.repository.find_header(id).map_err(|error| corrupt(self.commit, &error))?.size();
        // An oversized file is treated as empty.
        if size <= limits::FILE_BYTES_MAX as u64 {
            let blob = self.repository.find_blob(id).map_err(|error| corrupt(self.commit, &error))?;
            self.tree.snapshot.submodules = Submodules::read(&blob.data, self.path);
        }
        Ok(())
    }

    fn too_many(&self) -> ReadError {
        let (commit, path) = (self.commit.to_owned(), self.path.to_owned());
        ReadError::TooManyPaths { commit, path, max: limits::TREE_PATHS_MAX }
    }
}

//! Reads and compares trees, and collects new objects in a pack. New objects never enter the mirror, which therefore
//! holds only commits that the server accepted.

use std::collections::BTreeMap;
use std::io::Write as _;

use flate2::Compression;
use flate2::write::ZlibEncoder;
use gix::ObjectId;
use gix::bstr::{BString, ByteSlice as _};
use gix::hash::Kind::Sha1;
use gix::objs::tree::{EntryKind, EntryMode};
use gix::objs::{Kind, WriteTo as _};

use crate::error::explain;
use crate::limits;

/// A tree's entry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) mode: EntryMode,
    pub(super) id: ObjectId,
}

/// A path that is not a folder, in two trees.
pub(super) struct Change {
    pub(super) path: BString,
    pub(super) old: Option<Entry>,
    pub(super) new: Option<Entry>,
}

/// New entries by path. `None` deletes a file.
pub(super) type Edits = BTreeMap<BString, Option<Entry>>;

pub(super) fn unreadable(error: gix::Error) -> String {
    format!("cannot read the fetched repository: {}", explain(&error))
}

fn entries(repository: &gix::Repository, tree: Option<ObjectId>) -> Result<BTreeMap<BString, Entry>, String> {
    let Some(tree) = tree else { return Ok(BTreeMap::new()) };
    let tree = repository.find_tree(tree).map_err(unreadable)?;
    let decoded = tree.decode().map_err(unreadable)?;
    let entries = decoded.entries.iter();
    Ok(entries.map(|entry| (entry.filename.to_owned(), Entry { mode: entry.mode, id: entry.oid.to_owned() })).collect())
}

fn subtree(entry: Option<Entry>) -> Option<ObjectId> {
    entry.filter(|entry| entry.mode.is_tree()).map(|entry| entry.id)
}

/// The entry at a path. Symlinks are not followed.
pub(super) fn find(repository: &gix::Repository, root: ObjectId, path: &[u8]) -> Result<Option<Entry>, String> {
    let mut entry = Some(Entry { mode: EntryKind::Tree.into(), id: root });
    for name in path.split_str("/").filter(|name| !name.is_empty()) {
        entry = entries(repository, subtree(entry))?.get(name.as_bstr()).copied();
    }
    Ok(entry)
}

/// The tree of a commit's folder.
pub(super) fn folder(repository: &gix::Repository, commit: ObjectId, path: &str) -> Result<Option<ObjectId>, String> {
    find(repository, root(repository, commit)?, path.as_bytes()).map(subtree)
}

pub(super) fn root(repository: &gix::Repository, commit: ObjectId) -> Result<ObjectId, String> {
    Ok(repository.find_commit(commit).map_err(unreadable)?.tree_id().map_err(unreadable)?.detach())
}

/// The content of a regular file within the size limit.
pub(super) fn content(repository: &gix::Repository, entry: Entry) -> Result<Option<Vec<u8>>, String> {
    let is_small = || repository.find_header(entry.id).map(|header| header.size() <= limits::FILE_BYTES_MAX as u64);
    if !entry.mode.is_blob() || !is_small().map_err(unreadable)? {
        return Ok(None);
    }
    Ok(Some(repository.find_blob(entry.id).map_err(unreadable)?.take_data()))
}

/// The files that differ between two trees, sorted by path.
pub(super) fn diff(
    repository: &gix::Repository,
    old: Option<ObjectId>,
    new: Option<ObjectId>,
) -> Result<Vec<Change>, String> {
    let (mut changes, mut pending, mut trees) = (Vec::new(), vec![(BString::default(), old, new)], 0);
    while let Some((prefix, old, new)) = pending.pop() {
        if old == new {
            continue;
        }
        trees += 1;
        if trees.max(changes.len()) > limits::TREE_PATHS_MAX {
            return Err(format!("a commit has more than {} paths: choose a narrower path", limits::TREE_PATHS_MAX));
        }
        let (old, new) = (entries(repository, old)?, entries(repository, new)?);
        for name in old.keys().chain(new.keys().filter(|name| !old.contains_key(*name))) {
            let (old, new) = (old.get(name).copied(), new.get(name).copied());
            if old == new {
                continue;
            }
            let path = [prefix.as_slice(), name.as_slice()].concat();
            pending.push(([&path[..], b"/"].concat().into(), subtree(old), subtree(new)));
            let [old, new] = [old, new].map(|entry| entry.filter(|entry| !entry.mode.is_tree()));
            if old != new {
                changes.push(Change { path: path.into(), old, new });
            }
        }
    }
    changes.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(changes)
}

/// The objects that the server lacks.
#[derive(Default)]
pub(super) struct Pack(BTreeMap<ObjectId, (Kind, Vec<u8>)>);

impl Pack {
    pub(super) fn get(&self, id: ObjectId) -> Option<&[u8]> {
        self.0.get(&id).map(|(_, data)| data.as_slice())
    }

    pub(super) fn add(&mut self, kind: Kind, data: Vec<u8>) -> Result<ObjectId, String> {
        let id = gix::objs::compute_hash(Sha1, kind, &data).map_err(unreadable)?;
        self.0.insert(id, (kind, data));
        Ok(id)
    }

    /// Adds the trees that result from editing `tree`, and returns the top one. `None` if it has become empty.
    pub(super) fn add_tree(
        &mut self,
        repository: &gix::Repository,
        tree: Option<ObjectId>,
        edits: Edits,
    ) -> Result<Option<ObjectId>, String> {
        let mut entries = entries(repository, tree)?;
        let (mut files, mut folders) = (Edits::new(), BTreeMap::<BString, Edits>::new());
        for (path, entry) in edits {
            match path.split_once_str("/") {
                Some((name, rest)) => folders.entry(name.into()).or_default().insert(rest.into(), entry),
                None => files.insert(path, entry),
            };
        }
        for (name, edits) in folders {
            let id = self.add_tree(repository, subtree(entries.get(&name).copied()), edits)?;
            let file = files.entry(name).or_default();
            *file = file.or(id.map(|id| Entry { mode: EntryKind::Tree.into(), id }));
        }
        for (name, entry) in files {
            match entry {
                Some(entry) => entries.insert(name, entry),
                None => entries.remove(&name),
            };
        }
        if entries.is_empty() {
            return Ok(None);
        }
        let entry = |(filename, Entry { mode, id })| gix::objs::tree::Entry { mode, filename, oid: id };
        let mut tree = gix::objs::Tree { entries: entries.into_iter().map(entry).collect() };
        // Git sorts a folder as if its name ended in a slash.
        tree.entries.sort();
        let mut data = Vec::new();
        tree.write_to(&mut data).map_err(|error| format!("cannot write a Git tree: {error}"))?;
        self.add(Kind::Tree, data).map(Some)
    }

    /// Encodes a pack file of version 2, without deltas.
    pub(super) fn encode(&self) -> Result<Vec<u8>, String> {
        let count = u32::try_from(self.0.len()).map_err(|error| error.to_string())?;
        let mut pack = [&b"PACK\0\0\0\x02"[..], &count.to_be_bytes()].concat();
        for (kind, data) in self.0.values() {
            let code: u8 = match kind {
                Kind::Commit => 1,
                Kind::Tree => 2,
                Kind::Blob => 3,
                Kind::Tag => 4,
            };
            // The type and four bits of the size, then seven bits per byte. The top bit says that more follow.
            let (mut byte, mut size) = ((code << 4) | (data.len() & 0x0f) as u8, data.len() >> 4);
            while size > 0 {
                pack.push(byte | 0x80);
                (byte, size) = ((size & 0x7f) as u8, size >> 7);
            }
            pack.push(byte);
            let mut encoder = ZlibEncoder::new(&mut pack, Compression::default());
            encoder.write_all(data).and_then(|()| encoder.try_finish()).map_err(|error| error.to_string())?;
        }
        let mut hasher = gix::hash::hasher(Sha1);
        hasher.update(&pack);
        pack.extend_from_slice(hasher.try_finalize().map_err(unreadable)?.as_bytes());
        Ok(pack)
    }
}

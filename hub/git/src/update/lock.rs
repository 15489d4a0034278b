//! Writes `drover.lock` in the commit that changes the versions of charts.

use std::collections::BTreeSet;

use gix::ObjectId;
use gix::bstr::{BString, ByteSlice as _};
use gix::objs::Kind;
use hub_desired::desired::lock::{LOCK_FILE, Lock};
use hub_desired::image_updates::message::Images;
use hub_desired::image_updates::{markers, pins};

use super::branch::{self, Branch};
use super::marked::{File, Scanner};
use super::objects::{self, Change, Edits, Entry, Pack};

/// The lock of the tracked branch.
pub(super) struct Tracked {
    pub(super) lock: Lock,
    /// From the root of the repository.
    pub(super) path: BString,
    entry: Entry,
    commit: ObjectId,
}

impl Tracked {
    pub(super) fn read(scanner: &Scanner<'_>, commit: ObjectId) -> Result<Self, String> {
        let (repository, path) = (scanner.repository, BString::from(format!("{}{LOCK_FILE}", scanner.folder)));
        let entry = objects::find(repository, objects::root(repository, commit)?, &path)?;
        let entry = entry.ok_or_else(|| format!("the source has no {LOCK_FILE}: run `drover lock` and commit it"))?;
        Ok(Self { lock: parse(repository, Some(entry))?, path, entry, commit })
    }
}

fn parse(repository: &gix::Repository, entry: Option<Entry>) -> Result<Lock, String> {
    let Some(entry) = entry else { return Ok(Lock::default()) };
    let bytes = objects::content(repository, entry)?;
    let bytes = bytes
        .ok_or_else(|| format!("{LOCK_FILE} is a link or too large: commit the file that `drover lock` writes"))?;
    Lock::read(&bytes).map_err(|(line, _)| format!("{LOCK_FILE}:{line} is invalid: run `drover lint` and correct it"))
}

/// The lock of a commit that is being built.
pub(super) struct LockEdit<'a> {
    scanner: &'a Scanner<'a>,
    pub(super) tracked: Tracked,
    /// With the pins of the proposal's branch.
    pub(super) merged: Lock,
    /// The full names of the charts that this commit or the branch updates.
    charts: BTreeSet<String>,
}

impl<'a> LockEdit<'a> {
    /// `None` if no chart is involved. `changes` are those of the branch called `name`.
    pub(super) fn start(
        scanner: &'a Scanner<'a>,
        head: ObjectId,
        images: &Images,
        branch: Option<&Branch>,
        changes: &[Change],
        name: &str,
    ) -> Result<Option<Self>, String> {
        // A chart that leaves the proposal gets its earlier version back, and so needs its earlier pin.
        let proposed = branch.into_iter().flat_map(|branch| &branch.own).flat_map(|commit| commit.images.values());
        let path = format!("{}{LOCK_FILE}", scanner.folder);
        let change = changes.iter().find(|change| change.path == path.as_bytes());
        let charts = images.values().chain(proposed.filter(|_| change.is_some())).filter(|image| image.is_chart());
        let charts: BTreeSet<String> = charts.map(|chart| chart.name.clone()).collect();
        if charts.is_empty() {
            return Ok(None);
        }
        let tracked = Tracked::read(scanner, head)?;
        let side = |entry| parse(scanner.repository, entry).map_err(|reason| format!("on branch {name}, {reason}"));
        let merged = match change {
            Some(change) => pins::merge(&side(change.old)?, &side(change.new)?, &tracked.lock, &charts),
            None => Some(tracked.lock.clone()),
        };
        let merged = merged.ok_or_else(|| branch::conflict(&tracked.path, name))?;
        Ok(Some(Self { scanner, tracked, merged, charts }))
    }

    /// Adds the lock for the edited `files` to the commit. Returns whether it has content that only the branch vouches
    /// for.
    pub(super) fn finish(
        &self,
        images: &Images,
        files: &[File],
        edits: &mut Edits,
        pack: &mut Pack,
    ) -> Result<bool, String> {
        let mut locks = [self.merged.clone(), self.tracked.lock.clone()];
        for (policy, chart) in images.iter().filter(|(_, image)| image.is_chart()) {
            for mark in files.iter().flat_map(|file| self.scanner.marks(file, policy)) {
                locks.iter_mut().try_for_each(|lock| pins::add(lock, mark, chart))?;
            }
        }
        self.remove_unused(&mut locks, edits, pack)?;
        let [text, without_branch] = locks.map(|lock| lock.write());
        let has_carried = text != without_branch;
        if text != self.tracked.lock.write() {
            let id = pack.add(Kind::Blob, text.into_bytes())?;
            edits.insert(self.tracked.path.clone(), Some(Entry { id, ..self.tracked.entry }));
        }
        Ok(has_carried)
    }

    fn remove_unused(&self, locks: &mut [Lock], edits: &Edits, pack: &Pack) -> Result<(), String> {
        let (repository, folder) = (self.scanner.repository, &self.scanner.folder);
        let origins = locks.iter().flat_map(|lock| &lock.charts).map(|pin| pin.origin.clone());
        let mut unused: BTreeSet<_> = origins.filter(|origin| pins::is_managed(origin, &self.charts)).collect();
        let all = objects::diff(repository, None, objects::folder(repository, self.tracked.commit, folder)?)?;
        let mut entries: Edits = all.into_iter().map(|change| (change.path, change.new)).collect();
        entries.extend(
            edits.iter().filter_map(|(path, entry)| Some((path.strip_prefix(folder.as_bytes())?.into(), *entry))),
        );
        for (path, entry) in entries {
            // The copies in drover.vendor can use pins too.
            let Some(entry) = entry.filter(|_| markers::is_yaml(&path.to_str_lossy())) else { continue };
            let bytes = match pack.get(entry.id) {
                Some(bytes) => bytes.to_vec(),
                None => objects::content(repository, entry)?.unwrap_or_default(),
            };
            unused.retain(|origin| !pins::is_used(origin, &bytes));
        }
        for lock in locks {
            lock.charts.retain(|pin| !unused.contains(&pin.origin));
        }
        Ok(())
    }
}

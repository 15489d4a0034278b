//! Finds the marked lines in a source's folder, and assigns them to policies.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use gix::ObjectId;
use gix::bstr::{BString, ByteSlice as _};
use hub_desired::image_updates::Problem;
use hub_desired::image_updates::charts::{self, Charts};
use hub_desired::image_updates::markers::{self, Mark, Scan};

use super::objects::{self, Entry};
use crate::limits;

/// A file with markers.
pub(super) struct File {
    /// Relative to the source's folder.
    pub(super) path: BString,
    pub(super) entry: Entry,
    pub(super) scan: Rc<Scan>,
}

pub(super) struct Scanner<'a> {
    pub(super) repository: &'a gix::Repository,
    /// The source's folder: empty, or with a final slash.
    pub(super) folder: String,
    policies: &'a BTreeSet<String>,
    charts: &'a Charts,
    scans: RefCell<HashMap<ObjectId, Rc<Scan>>>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(
        repository: &'a gix::Repository,
        path: &str,
        policies: &'a BTreeSet<String>,
        charts: &'a Charts,
    ) -> Self {
        let folder = path.split('/').filter(|name| !matches!(*name, "" | ".")).flat_map(|name| [name, "/"]).collect();
        Self { repository, folder, policies, charts, scans: RefCell::default() }
    }

    pub(super) fn scan(&self, bytes: &[u8]) -> Rc<Scan> {
        Rc::new(charts::scan(bytes, self.policies, self.charts))
    }

    /// `None` for a symlink, a submodule, and a file without markers.
    pub(super) fn file(&self, path: &[u8], entry: Option<Entry>) -> Result<Option<File>, String> {
        let Some(entry) = entry.filter(|entry| entry.mode.is_blob() && markers::is_candidate(&path.to_str_lossy()))
        else {
            return Ok(None);
        };
        let mut scans = self.scans.borrow_mut();
        let scan = match scans.get(&entry.id) {
            Some(scan) => Rc::clone(scan),
            None => self.scan(&objects::content(self.repository, entry)?.unwrap_or_default()),
        };
        scans.insert(entry.id, Rc::clone(&scan));
        Ok((*scan != Scan::default()).then(|| File { path: path.into(), entry, scan }))
    }

    pub(super) fn files(&self, commit: ObjectId) -> Result<Vec<File>, String> {
        let tree = objects::folder(self.repository, commit, &self.folder)?;
        let tree =
            tree.ok_or_else(|| format!("commit {commit} has no folder {:?}: check the source's path", self.folder))?;
        let (mut files, mut count) = (Vec::new(), 0);
        for change in objects::diff(self.repository, None, Some(tree))? {
            let Some(file) = self.file(&change.path, change.new)? else { continue };
            count += file.scan.marks.len() + file.scan.unusable.len();
            if count > limits::IMAGE_MARKERS_MAX {
                let max = limits::IMAGE_MARKERS_MAX;
                return Err(format!("the source has more than {max} image markers: set each image in one place"));
            }
            files.push(file);
        }
        Ok(files)
    }

    pub(super) fn marks<'f>(&self, file: &'f File, policy: &str) -> Vec<&'f Mark> {
        file.scan.marks.iter().filter(|mark| mark.policy.resolve(self.policies) == Some(policy)).collect()
    }

    /// The unusable markers of a policy, or with `None` the markers that belong to no policy.
    pub(super) fn problems(&self, files: &[File], policy: Option<&str>) -> Vec<Problem> {
        let of = |file: &File| markers::problems(&file.path.to_str_lossy(), &file.scan, self.policies, policy);
        files.iter().flat_map(of).take(limits::DEFECTS_MAX).collect()
    }
}

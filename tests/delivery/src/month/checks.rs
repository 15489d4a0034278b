//! Judges a generated month by what the clusters hold.
//!
//! | When | What must hold |
//! |---|---|
//! | Each step | An object of the first commit stays, with its uid, for as long as Git has it |
//! | | No claim is deleted before a person has seen it in an approval |
//! | | Beyond the canaries, no image arrives before its approval, and none that crashes |
//! | | No spoke reports `Failed`, as it would for two owners or too small a permit |
//! | The end | Every cluster has exactly the objects of Git's head, and all bundles work |

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{ProblemReason, Sync};

use super::tree::{Tree, kind_of};
use crate::site::Site;

/// What the checks remember of one cluster.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub(super) is_canary: bool,
    pub(super) was_canary: bool,
    pub(super) approved_deletions: BTreeSet<String>,
    uids: BTreeMap<String, String>,
    /// How many tags of each Deployment have been checked.
    checked_tags: BTreeMap<String, usize>,
}

/// What the team has done so far.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// Every object that Git has had.
    pub(super) objects: BTreeSet<String>,
    /// The objects that every commit has had.
    pub(super) permanent: BTreeSet<String>,
    /// For each gated Deployment, the highest number of a tag that an approval can have covered.
    pub(super) approved_tags: BTreeMap<String, usize>,
    /// Whether a `resume` may have sent a failing release on.
    pub(super) has_resumed: bool,
    /// Whether a bundle has left Git. The claims that only the cluster still has lose their owner with it.
    pub(super) has_removed_bundle: bool,
}

impl Observed {
    pub(super) fn new(is_canary: bool) -> Self {
        Self { is_canary, was_canary: is_canary, ..Self::default() }
    }

    pub(super) fn check(&mut self, site: &Site, record: &Record) -> Result<(), String> {
        for name in &record.objects {
            self.check_uid(site, name, record)?;
            self.check_tags(site, name, record)?;
        }
        let mut reports = site.entries().keys().filter_map(|bundle| site.report(bundle));
        match reports.find(|report| {
            report.sync == Sync::Failed && !report.has_reason(ProblemReason::CutOff) && site.is_connected()
        }) {
            Some(report) => Err(format!("{} is Failed: {}", report.bundle, report.problems[0].message)),
            None => Ok(()),
        }
    }

    fn check_uid(&mut self, site: &Site, name: &str, record: &Record) -> Result<(), String> {
        let uid = site.uid(kind_of(name), name);
        let before = self.uids.remove(name);
        let is_deleted = before.is_some() && before != uid;
        self.uids.extend(uid.map(|uid| (name.to_owned(), uid)));
        if is_deleted && record.permanent.contains(name) {
            return Err(format!("{name} was deleted, although every commit has it"));
        }
        if is_deleted && kind_of(name) == "PersistentVolumeClaim" && !self.approved_deletions.contains(name) {
            return Err(format!("{name} was deleted without an approval"));
        }
        Ok(())
    }

    fn check_tags(&mut self, site: &Site, name: &str, record: &Record) -> Result<(), String> {
        let history = site.tag_history(name);
        let checked = self.checked_tags.insert(name.into(), history.len()).unwrap_or(0);
        for tag in history[checked..].iter().filter(|tag| *tag != "-" && !self.was_canary) {
            if tag.starts_with("bad") && !record.has_resumed {
                return Err(format!("{name}:{tag} has passed the canary"));
            }
            let number: usize = tag.trim_start_matches("bad").parse().unwrap();
            if record.approved_tags.get(name).is_some_and(|approved| number > *approved) {
                return Err(format!("{name}:{tag} has arrived without an approval"));
            }
        }
        Ok(())
    }

    /// The differences between the cluster and Git's head.
    pub(super) fn differences(&self, site: &Site, record: &Record, head: &Tree) -> Vec<String> {
        let declared = head.all_objects();
        let mut found = Vec::new();
        for name in &record.objects {
            let folder = declared.get(name).map(|folder| &head.folders[folder]);
            // A bundle that keeps an object for later stays under its former name.
            let names = folder.into_iter().flat_map(|folder| folder.replaces.iter().chain([&folder.bundle]));
            let expected = Vec::from_iter(names.map(|name| format!("main/{}", head.stage_name(name, self.is_canary))));
            let owner = site.uid(kind_of(name), name).map(|_| site.owner(kind_of(name), name).unwrap_or_default());
            let may_be_orphan =
                record.has_removed_bundle && folder.is_none() && kind_of(name) == "PersistentVolumeClaim";
            let is_right = |owner: &String| expected.contains(owner) || may_be_orphan && owner.is_empty();
            if !owner.as_ref().map_or(expected.is_empty(), is_right) {
                found.push(format!("{name} has the owner {owner:?}, not {expected:?}"));
            }
            let tag = site.tag_history(name).last();
            if head.folders.get(name).is_some_and(|folder| tag != Some(&folder.tag)) {
                found.push(format!("{name} has the tag {tag:?}"));
            }
        }
        if site.entries().len() != head.folders.len() {
            found.push(format!("its bundles are {:?}", site.entries().keys()));
        }
        found
    }
}

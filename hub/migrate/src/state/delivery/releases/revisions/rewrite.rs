//! Reads and replaces the content of one cluster in all revisions.

use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::Digest;

use super::{Content, Revision, Revisions, Undo};
use crate::state::{Bundle, ClusterId, Delivery};

impl Delivery {
    /// The cluster's content in each revision, oldest first.
    pub(in crate::state::delivery) fn contents_of<'a>(
        &self,
        bundle: &'a Bundle,
        cluster: ClusterId,
    ) -> Vec<Option<Content<'a>>> {
        let mut content = self.newest_content(bundle, cluster);
        let mut all = Vec::new();
        for revision in bundle.past.revisions.iter().rev() {
            all.push(content);
            content = revision.undo.apply_to(cluster, content);
        }
        all.reverse();
        all
    }
}

impl Revisions {
    /// Adds a revision with its predecessor's content, after `after` but before the newest. Returns those that follow it.
    pub(in crate::state::delivery) fn insert(
        &mut self,
        after: Option<Digest>,
        id: Digest,
        commit: &str,
        release: Digest,
    ) -> Option<Vec<Digest>> {
        let newest = self.list.len().checked_sub(1)?;
        let at = self.list.iter().position(|one| Some(one.id) == after).map_or(newest, |at| newest.min(at + 1));
        let later = self.list.iter().skip(at).map(|one| one.id).collect();
        self.list.insert(at, Arc::new(Revision::new(id, commit, release, Undo::default())));
        Some(later)
    }

    /// The inverse of [`Delivery::contents_of`]. The last content must be the cluster's goal from Git.
    pub(in crate::state::delivery) fn set_contents(&mut self, cluster: ClusterId, contents: &[Option<(Pair, &str)>]) {
        let steps = contents.iter().zip(contents.iter().skip(1));
        for (revision, (earlier, later)) in self.list.iter_mut().skip(1).zip(steps) {
            Arc::make_mut(revision).undo.set(cluster, *earlier, *later);
        }
        if let Some(Some((_, commit))) = contents.last() {
            self.commits.insert((*commit).to_owned(), [cluster].into());
        }
    }
}

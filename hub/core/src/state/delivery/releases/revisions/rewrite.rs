//! Reads and replaces the content of one cluster in all revisions.

use std::sync::Arc;

use hub_desired::goal::Pair;

use super::{Content, Revisions};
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
    /// The inverse of [`Delivery::contents_of`]. The last content must be the cluster's goal from Git.
    pub(in crate::state::delivery::releases) fn set_contents(
        &mut self,
        cluster: ClusterId,
        contents: &[Option<(Pair, &str)>],
    ) {
        let steps = contents.iter().zip(contents.iter().skip(1));
        for (revision, (earlier, later)) in self.list.iter_mut().skip(1).zip(steps) {
            Arc::make_mut(revision).undo.set(cluster, *earlier, *later);
        }
        if let Some(Some((_, commit))) = contents.last() {
            self.commits.insert((*commit).to_owned(), [cluster].into());
        }
    }
}

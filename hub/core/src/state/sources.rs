//! Adds and removes sources, and holds rewinds for approval.

use std::cmp::Ordering;
use std::sync::Arc;

use hub_desired::feature::Feature;
use proto_model::name;

use super::{Fleet, Refused, Rewind, Source, stored_text};
use crate::limits;

impl Fleet {
    pub(super) fn set_source(&mut self, source: &str, url: &str, reference: &str, path: &str) -> Result<(), Refused> {
        name::check_source(source).map_err(|error| Refused::Invalid(error.to_string()))?;
        let known = self.sources.get(source);
        let same = known.is_some_and(|one| one.url == url && one.reference == reference && one.path == path);
        if known.is_none() && self.sources.len() > limits::SOURCES_MAX {
            return Err(Refused::Invalid(format!(
                "a hub can follow at most {} additional sources",
                limits::SOURCES_MAX
            )));
        }
        if !same {
            if let Some(head) = known.and_then(|one| one.head.as_ref()) {
                let head = &head.commit;
                self.append_audit(stored_text::HUB, stored_text::source_moved(source, head), "");
            }
            let fresh = Source { url: url.into(), reference: reference.into(), path: path.into(), ..Source::default() };
            self.sources.insert(source.into(), fresh);
        }
        Ok(())
    }

    /// Refused while the source has bundles, because nothing could update or remove them afterwards.
    pub(super) fn forget_source(&mut self, source: &str) -> Result<(), Refused> {
        let prefix = format!("{source}/");
        if let Some((remaining, _)) =
            self.bundles.range(prefix.clone()..).next().filter(|(name, _)| name.starts_with(&prefix))
        {
            return Err(Refused::Invalid(format!("source {source} still has bundle {remaining}")));
        }
        self.sources.remove(source).map(drop).ok_or_else(|| Refused::unknown("source", source))
    }

    pub(super) fn record_skipped(&mut self, source: &str, head: &str, commits: &[String]) -> Result<(), Refused> {
        let known = self.sources.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
        known.skipped.retain(|(commit, _)| !commits.contains(commit));
        known.skipped.extend(commits.iter().map(|commit| (commit.clone(), head.to_owned())));
        while known.skipped.len() > limits::SKIPPED_COMMITS_KEPT {
            known.skipped.pop_front();
        }
        Ok(())
    }

    /// Orders two commits of a bundle's source. One that the source no longer remembers counts as the oldest.
    pub fn commit_order(&self, bundle: &str, left: &str, right: &str) -> Ordering {
        let source = self.sources.get(bundle.split('/').next().unwrap_or_default());
        let position = |commit: &str| source?.heads.iter().rposition(|head| head == commit);
        position(left).cmp(&position(right))
    }

    /// Keeps the goals from before a force-push from reaching more clusters. Call it once the bundle has the new one.
    pub(super) fn withdraw_force_pushed(&mut self, name: &str) {
        let Some(known) = self.bundles.get(name).filter(|_| self.supports(Feature::Guarantees)) else { return };
        let mut bundle = super::Bundle::clone(known);
        bundle.missed.0 -= known.proven.changed_keys(known.latest_goal()).collect::<roaring::RoaringBitmap>();
        if bundle.promoted_from().is_some() {
            bundle.mark_force_pushed();
        } else if !bundle.is_rolling_back() {
            self.start_queued(&mut bundle);
        }
        self.bundles.insert(name.into(), Arc::new(bundle));
    }

    pub(super) fn hold_rewind(&mut self, source: &str, commit: &str) -> Result<(), Refused> {
        let at = self.at_unix_millis;
        let known = self.sources.get_mut(source).ok_or_else(|| Refused::unknown("source", source))?;
        if known.head.as_ref().is_some_and(|head| head.commit == commit) {
            // The ref is back at the accepted head. A later rewind to the same commit needs a new approval.
            known.rewind = None;
        } else if known.rewind.as_ref().is_none_or(|rewind| rewind.commit != commit) {
            known.rewind = Some(Rewind { commit: commit.into(), since_unix_millis: at, approved: false });
        }
        Ok(())
    }
}

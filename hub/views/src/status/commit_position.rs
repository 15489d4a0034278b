//! Places a commit among the heads of its source, and finds the release that has it.

use hub_core::state::Source;
use hub_delivery::Delivery;
use hub_releases::facts::{Branch, Commit, Release};

use super::bundle_stage::BundleStage;

/// A commit's place among the accepted heads of a source.
pub(super) struct Position<'a> {
    pub(super) name: &'a str,
    pub(super) source: &'a Source,
    pub(super) commit: &'a str,
    /// The index of the first head that includes the commit.
    pub(super) at: usize,
    /// The same, unless that head was replaced before it was rendered. Then it is the next one that was not.
    pub(super) rendered_at: usize,
}

impl<'a> Position<'a> {
    pub(super) fn head(&self, index: usize) -> &'a str {
        self.source.heads.get(index).map_or(self.commit, String::as_str)
    }

    pub(super) fn is_last(&self, index: usize) -> bool {
        index + 1 >= self.source.heads.len()
    }

    /// The number that releases have for a head. After a force-push, only the head's own releases still know it.
    pub(super) fn number(&self, delivery: &Delivery, index: usize) -> Commit {
        let heads = delivery.sources.get(self.name).map_or(&[][..], |source| &source.heads);
        let released = |commit: &str| {
            let apps = delivery.rules.applications.iter();
            let releases = apps.flat_map(|app| app.releases.iter().map(move |release| (app.id, release)));
            let own = releases.filter(|(app, release)| {
                delivery.notes(*app, release.version()).is_some_and(|notes| {
                    notes.commit == commit && notes.members.values().any(|spec| spec.source() == self.name)
                })
            });
            own.map(|(_, release)| release.commit).max()
        };
        let number = (0..=index).rev().map(|index| self.head(index)).find_map(|commit| {
            heads.iter().rfind(|(_, head)| head == commit).map(|(number, _)| *number).or_else(|| released(commit))
        });
        number.unwrap_or_default()
    }

    /// The release that has what the commit asks of the application; `None` if all that the hub has are newer.
    pub(super) fn release(&self, stage: BundleStage<'a>) -> Option<OwnRelease<'a>> {
        let [own, rendered] = [self.at, self.rendered_at].map(|index| self.number(stage.delivery, index));
        let mut releases = stage.app.releases.iter().map(|release| &**release);
        if let Some(release) = releases.clone().rfind(|release| release.commit == own) {
            return Some(OwnRelease { release, is_changed: true });
        }
        let is_removed = |release: &Release| release.marks.branch == Branch::Removed;
        let release = (releases.clone().rfind(|release| release.commit <= rendered && !is_removed(release)))
            .or_else(|| releases.rfind(|release| release.commit <= rendered))?;
        Some(OwnRelease { release, is_changed: release.commit > own })
    }
}

#[derive(Clone, Copy)]
pub(super) struct OwnRelease<'a> {
    pub(super) release: &'a Release,
    /// False if the commit left the application as it was, and so shares the release of an earlier one.
    pub(super) is_changed: bool,
}

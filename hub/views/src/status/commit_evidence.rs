//! Finds the places of a stage that have a commit's change, have had it, or will never get it.
//!
//! A wave can skip a release. Release 5 changes the image, and a cluster goes from release 4 to a later one:
//!
//! | The later release | For release 5, the cluster |
//! |---|---|
//! | changes something else, or the image again | has the change, once that release has passed there |
//! | sets the image back | has lost it |
//! | replaces release 5 by a force-push | has lost it, unless the content is the same |

use hub_releases::facts::{Application, Branch, Clusters, ContentId, Release, Union, Version};
use hub_releases::policy::Stage;

use super::commit_position::OwnRelease;

pub(super) struct Evidence {
    /// They are told to run the commit's content.
    pub(super) running: Clusters,
    /// They are told to run a later release that has the change.
    pub(super) ahead: Clusters,
    /// The change has passed its trial there, and a later release changes them again.
    pub(super) proven: Clusters,
    /// Git has taken the change back before they had it.
    pub(super) lost: Clusters,
}

struct Change<'a> {
    app: &'a Application,
    release: &'a Release,
    /// The content before the commit; `None` if the commit changed nothing.
    before: Option<ContentId>,
}

impl Evidence {
    pub(super) fn of(app: &Application, stage: Stage, own: OwnRelease<'_>, places: &Clusters) -> Self {
        let release = own.release;
        let earlier = app.releases.iter().rfind(|earlier| earlier.commit < release.commit);
        let before = own.is_changed.then(|| earlier.map(|earlier| earlier.content).unwrap_or_default());
        let change = Change { app, release, before };
        let running = app.running(release.content, places);
        let later = app.releases.since(release.number + 1);
        let Some(newest) = later.last() else {
            return Self { running, ahead: Clusters::new(), proven: Clusters::new(), lost: Clusters::new() };
        };
        let is_open = |version: &Version| {
            let known = version.release.and_then(|number| app.releases.find(number));
            known.is_some_and(|other| other.number >= release.number && other.is_open(stage))
        };
        let runs = app.deployments.runs.split(places).filter(|(version, _)| is_open(version));
        let ahead = runs.map(|(version, own)| change.kept_in(*version, &own)).union() - &running;
        let worked = app.deployments.worked.split(places).filter(|((_, version), _)| is_open(version));
        let worked = worked.map(|((_, version), own)| change.kept_in(*version, &own)).union();
        let worked = worked | change.worked_before(places);
        let replaced = later.iter().map(|later| app.differing(release.content, later.content, places)).union();
        let lost = places - change.kept_in(newest.version(), places) - &worked - &running - &ahead;
        Self { running, ahead, proven: worked & replaced, lost }
    }
}

impl Change<'_> {
    /// Those of the places in which this version, which is no older than the commit, has its change.
    fn kept_in(&self, version: Version, places: &Clusters) -> Clusters {
        let (app, own) = (self.app, self.release.content);
        let Some(before) = self.before.filter(|_| version.content != own) else { return places.clone() };
        let is_removed = |release: &Release| release.marks.branch == Branch::Removed;
        let later = version.release.and_then(|number| app.releases.find(number));
        if is_removed(self.release) && !later.is_some_and(|later| is_removed(later)) {
            let changed = app.differing(before, own, places) - app.unknown(own) - app.unknown(version.content);
            return places - app.differing(own, version.content, &changed);
        }
        places - app.undone([before, own, version.content], places)
    }

    /// The places that needed no update for the commit, because its content was the last that had worked there.
    fn worked_before(&self, places: &Clusters) -> Clusters {
        let own = &self.app.deployments;
        let is_older = |version: &Version| version.release < Some(self.release.number);
        let behind = own.runs.select(is_older) & places;
        let mut rest = places - (&behind - self.app.running(self.release.content, &behind));
        let mut found = Clusters::new();
        for ((_, version), worked) in own.worked.iter().rev().filter(|((_, version), _)| is_older(version)) {
            let last = worked & &rest;
            rest -= &last;
            found |= &last - self.app.differing(version.content, self.release.content, &last);
        }
        found
    }
}

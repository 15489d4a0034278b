//! Rule 8: a dependency must work, and have its part of each commit that changed both. `until: current` adds its other
//! earlier changes.

use std::sync::Arc;

use super::turn::Turn;
use crate::facts::{Application, Branch, Clusters, Commit, Release, Site, Union, Verdict, places};
use crate::policy::Dependency;

/// Those of the clusters that wait for a dependency.
pub(crate) fn waiting(turn: Turn<'_>, among: &Clusters) -> Clusters {
    turn.release.declaration.dependencies.iter().map(|dependency| waiting_for(turn, dependency, among)).union()
}

fn waiting_for(turn: Turn<'_>, dependency: &Dependency, among: &Clusters) -> Clusters {
    let hub = turn.scene.hub;
    let Some(other) = hub.named(&dependency.name) else { return Clusters::new() };
    let subject = among & hub.labels.select(&dependency.selector);
    let mut releases = turn.app().live().iter().rev().filter(|own| own.number <= turn.release.number);
    let shared_commit = releases.find_map(|own| {
        let due = as_of(other, own.commit).filter(|due| dependency.until_current || due.commit == own.commit)?;
        Some((own.number, due))
    });
    let Some((number, due)) = shared_commit else { return lacking(turn, dependency, (other, None), &subject) };
    // A cluster that has its own part of that commit has waited for the other part already.
    let ahead = &subject & turn.deployments().at_least(number);
    lacking(turn, dependency, (other, None), &ahead) | lacking(turn, dependency, (other, Some(due)), &(subject - ahead))
}

/// Those of the clusters for which the other application does not work, or lacks the release that is due.
fn lacking(
    turn: Turn<'_>,
    dependency: &Dependency,
    (other, due): (&Application, Option<&Release>),
    subject: &Clusters,
) -> Clusters {
    let theirs = other.deployments.stage.select(|stage| dependency.stage.is_none_or(|named| named == *stage));
    if dependency.sites.is_none() {
        let ready = ready(other, due, &places::within(&theirs, &places::clusters_of(subject)));
        return subject - places::within(subject, &places::clusters_of(&ready));
    }
    let sites = turn.scene.hub.labels.groups(dependency.sites.as_ref()).filter(|site| !site.is_disjoint(subject));
    let needed = sites.clone().union() & turn.scene.sites(Site::Managed) & theirs;
    let behind = &needed - ready(other, due, &needed);
    sites.filter(|site| !site.is_disjoint(&behind)).union() & subject
}

fn ready(app: &Application, due: Option<&Release>, among: &Clusters) -> Clusters {
    let working = among & app.deployments.with_verdict(Verdict::Passing);
    match due {
        Some(due) => {
            app.releases.since(due.number).iter().map(|release| app.running(release.content, &working)).union()
        }
        None => working,
    }
}

/// The application's newest release up to this commit.
pub(crate) fn as_of(app: &Application, commit: Commit) -> Option<&Release> {
    let on_branch = app.live().iter().filter(|release| release.marks.branch != Branch::Removed);
    on_branch.map(Arc::as_ref).rfind(|release| release.commit <= commit)
}

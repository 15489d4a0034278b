//! Rule 8: a dependency must work, and have its change of the same commit. `until: current` adds its earlier changes.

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
    let theirs = other.deployments.stage.select(|stage| dependency.stage.is_none_or(|named| named == *stage));
    if dependency.sites.is_none() {
        let ready = ready(turn, dependency, other, &places::within(&theirs, &places::clusters_of(&subject)));
        return &subject - places::within(&subject, &places::clusters_of(&ready));
    }
    let sites = hub.labels.groups(dependency.sites.as_ref()).filter(|site| !site.is_disjoint(&subject));
    let mut needed = sites.clone().union() & turn.scene.sites(Site::Managed) & theirs;
    // An application moves as a whole in each cluster, so its dependents cannot wait for each other.
    if other.id == turn.app().id {
        needed -= hub.labels.select(&dependency.selector);
    }
    let behind = &needed - ready(turn, dependency, other, &needed);
    sites.filter(|site| !site.is_disjoint(&behind)).union() & &subject
}

fn ready(turn: Turn<'_>, dependency: &Dependency, other: &Application, among: &Clusters) -> Clusters {
    let working = among & other.deployments.with_verdict(Verdict::Passing);
    match as_of(other, turn.release.commit) {
        Some(due) if dependency.until_current || due.commit == turn.release.commit => {
            other.releases.since(due.number).iter().map(|release| other.running(release.content, &working)).union()
        }
        _ => working,
    }
}

/// The application's newest release up to this commit.
pub(crate) fn as_of(app: &Application, commit: Commit) -> Option<&Release> {
    let on_branch = app.live().iter().filter(|release| release.marks.branch != Branch::Removed);
    on_branch.map(Arc::as_ref).rfind(|release| release.commit <= commit)
}

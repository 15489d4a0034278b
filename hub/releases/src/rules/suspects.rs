//! Rule 8: a release fails only where nothing else can be the cause.
//!
//! Example: `web` depends on `db`, and `web` fails in a cluster.
//!
//! | running trials there | in doubt | blamed |
//! |---|---|---|
//! | `db` | both | `db` |
//! | `web` | `web` | `web` |
//! | both | both | neither |

use crate::facts::{Application, Clusters, Flag, Hub, Union, Verdict};

/// Where one application is a suspect.
#[derive(Debug)]
pub(crate) struct Suspicion {
    /// It fails there, or may be why another application does.
    pub(crate) in_doubt: Clusters,
    /// Its update is the only suspect of its own failure, or of that of a dependent which worked before it.
    pub(crate) blamed: Clusters,
}

impl Suspicion {
    pub(crate) fn of(hub: &Hub, app: &Application) -> Self {
        let own = &app.deployments;
        let mut in_doubt = own.with_verdict(Verdict::Undone) | own.with_flag(Flag::Broken);
        let mut blamed = Clusters::new();
        for broken in exposed(hub, app).filter(|other| !other.deployments.with_flag(Flag::Broken).is_empty()) {
            let mut alone = broken.deployments.with_verdict(Verdict::Failing).clone();
            let mut suspected = Clusters::new();
            for (suspect, clusters) in suspects(hub, broken) {
                if suspect.id == app.id {
                    suspected = clusters;
                } else {
                    alone -= suspect.beside(&clusters, broken);
                }
            }
            let alone = broken.beside(&alone, app) & &suspected;
            in_doubt |= suspected;
            if broken.id == app.id {
                blamed |= alone;
            } else if broken.header.needs.contains(&app.id) {
                blamed |= alone - own.with_flag(Flag::FoundDamage);
            }
        }
        if !blamed.is_empty() {
            blamed &= own.at_least(0) - own.with_flag(Flag::Returned);
        }
        Self { in_doubt, blamed }
    }
}

fn can_break(app: &Application, other: &Application) -> bool {
    other.id == app.id || app.header.declaration.watches_all || other.header.needs.contains(&app.id)
}

/// The applications for whose failure this one can be a suspect, including itself.
pub(crate) fn exposed<'a>(hub: &'a Hub, app: &'a Application) -> impl Iterator<Item = &'a Application> {
    hub.applications.iter().filter(|other| can_break(app, other))
}

/// The clusters in which a dependent of the application is broken.
pub(crate) fn damage(hub: &Hub, app: &Application) -> Clusters {
    let dependents = hub.applications.iter().filter(|other| other.header.needs.contains(&app.id));
    dependents.map(|other| other.beside(other.deployments.with_flag(Flag::Broken), app)).union()
}

/// A running trial is a suspect, and so is a dependency that does not work. Without those, a release that has passed in the
/// cluster is one until it has finished its stage.
fn suspects<'a>(hub: &'a Hub, broken: &Application) -> Vec<(&'a Application, Clusters)> {
    let damaged = broken.deployments.with_flag(Flag::Broken);
    let mut found = Vec::new();
    let mut explained = Clusters::new();
    for app in hub.applications.iter().filter(|app| can_break(app, broken)) {
        let own = &app.deployments;
        let possible =
            if app.id == broken.id { damaged.clone() } else { damaged - broken.deployments.with_flag(Flag::OwnFault) };
        let present = broken.beside(&possible, app) & own.runs.all() & own.stage.all();
        let mut settled = (&present & own.with_flag(Flag::Passed)) - own.unseen_beside.get(&broken.id);
        if broken.header.needs.contains(&app.id) {
            settled &= own.with_verdict(Verdict::Passing);
        }
        let running = present - &settled;
        explained |= app.beside(&running, broken);
        found.push((app, running, settled & unfinished(app)));
    }
    found.into_iter().map(|(app, running, recent)| (app, running | (recent - broken.beside(&explained, app)))).collect()
}

/// The clusters whose release has not finished their stage, and nor has a newer one.
fn unfinished(app: &Application) -> Clusters {
    let stages = app.deployments.stage.iter().map(|(stage, clusters)| {
        let first = app.last_finished(*stage).map_or(0, |number| number + 1);
        app.deployments.at_least(first) & clusters
    });
    stages.union()
}

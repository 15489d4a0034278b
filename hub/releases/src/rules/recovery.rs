//! Rule 10: after a restore, a cluster waits until it runs Git's head, or a person frees it.

use crate::facts::{Application, Clusters, Hub};

/// Frees the clusters that are seen to run Git's head.
pub(crate) fn confirm(app: &mut Application, online: &Clusters) {
    let seen = app.deployments.unconfirmed.get(&()) & online;
    if let Some(newest) = app.live().last()
        && !seen.is_empty()
        && !app.has_defect()
    {
        let current = app.running(newest.content, &seen);
        app.deployments.unconfirmed.clear(&current);
    }
}

/// Those of the clusters that wait for a person. While any does, so do the empty ones.
pub(crate) fn held(hub: &Hub, app: &Application, among: &Clusters) -> Clusters {
    let unconfirmed = app.deployments.unconfirmed.get(&());
    if hub.awaits_resume {
        among.clone()
    } else if unconfirmed.is_empty() {
        Clusters::new()
    } else {
        among - (app.deployments.runs.all() - unconfirmed)
    }
}

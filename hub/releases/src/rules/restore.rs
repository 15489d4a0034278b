//! Rule 10: a restore adopts, and asks.

use std::sync::Arc;

use super::commits::{self, Head};
use super::owners;
use crate::facts::{Application, Cells, Clusters, ContentId, Deployments, Hub, Site, Version};
use crate::policy::Declaration;

/// One application as the spokes run it.
pub struct Found {
    pub declaration: Arc<Declaration>,
    /// The clusters that have it, even if it is empty there.
    pub clusters: Clusters,
    pub cells: Cells,
}

/// Turns a backup into a running hub. Each cluster keeps what it runs, and Git's head becomes a new release.
pub fn restore(hub: &mut Hub, found: &[Found], head: &impl Head) {
    hub.awaits_resume = true;
    for app in &mut hub.applications {
        app.header_mut().first_release = app.releases.len();
    }
    for Found { declaration, clusters, cells } in found {
        let id = owners::declare(hub, declaration);
        let app = &mut hub.applications[id];
        let base = app.releases.last().map_or(ContentId::default(), |release| release.marks.content);
        let content = app.add_content(base, clusters, cells);
        app.deployments = Deployments::default();
        app.deployments.start_trials(Version { release: None, content }, clusters);
        app.deployments.unconfirmed.add((), hub.sites.get(&Site::Managed));
    }
    commits::push(hub, head);
}

/// Frees the clusters that are seen to run Git's head.
pub(crate) fn confirm(app: &mut Application, online: &Clusters) {
    let seen = app.deployments.unconfirmed.get(&()) & online;
    if let Some(newest) = app.releases.last()
        && !seen.is_empty()
        && !app.has_defect()
    {
        let current = app.running(newest.marks.content, &seen);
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

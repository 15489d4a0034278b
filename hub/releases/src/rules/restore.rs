//! Rule 10: a restore adopts, and asks.

use std::sync::Arc;

use super::commits::{self, Head};
use super::owners;
use crate::facts::{Cells, Clusters, Deployments, Hub, Site, Version};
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
        app.header_mut().first_release = app.releases.next_number();
    }
    for Found { declaration, clusters, cells } in found {
        let id = owners::declare(hub, declaration);
        let app = &mut hub.applications[id];
        let before = app.clone();
        let (content, changed) = app.add_content(clusters, cells);
        app.note_values(&before, changed);
        app.deployments = Deployments::default();
        app.deployments.start_trials(Version { release: None, content }, clusters);
        app.deployments.unconfirmed.add((), hub.sites.get(&Site::Managed));
    }
    commits::push(hub, head);
}

//! Rule 9: names and owners come from Git's head.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::facts::{AppId, Application, Hub};
use crate::policy::{Declaration, Object};

/// Whether a spoke may delete an object that has left the application. One that has been in several applications stays for
/// as long as Git's head has it, so no rollout or rollback deletes it on its way.
#[must_use]
pub fn may_delete(hub: &Hub, app: &Application, object: Object) -> bool {
    let mut in_git =
        hub.applications.iter().flat_map(|app| app.header.unannounced_rename.iter().chain([&app.header.declaration]));
    let is_declared = in_git.any(|declaration| declaration.objects.contains(&object));
    let owners = hub.applications.iter().filter(|app| has_had(app, object)).count();
    !is_declared || owners <= 1 && app.header.declaration.objects.contains(&object)
}

fn has_had(app: &Application, object: Object) -> bool {
    app.releases.iter().any(|release| release.declaration.objects.contains(&object))
}

/// Gives each application its declaration from a new head.
pub(crate) fn identify(hub: &mut Hub, declarations: &[Arc<Declaration>]) {
    let named = Vec::from_iter(declarations.iter().map(|declaration| find(hub, declaration)));
    for app in &mut hub.applications {
        app.header_mut().unannounced_rename = None;
        if !named.contains(&Some(app.id)) {
            Arc::make_mut(&mut app.header_mut().declaration).objects.clear();
        }
    }
    for (declaration, id) in declarations.iter().zip(&named) {
        let mut gone = hub.applications.iter_mut().filter(|app| !named.contains(&Some(app.id)) && !app.has_defect());
        if id.is_none()
            && let Some(app) = gone.find(|app| shares_objects(app, declaration))
        {
            app.header_mut().unannounced_rename = Some(Arc::clone(declaration));
        } else {
            declare(hub, declaration);
        }
    }
    for id in 0..hub.applications.len() {
        hub.applications[id].header_mut().needs = needs(hub, id);
    }
}

pub(crate) fn declare(hub: &mut Hub, declaration: &Arc<Declaration>) -> AppId {
    let id = find(hub, declaration).unwrap_or(hub.applications.len());
    if id == hub.applications.len() {
        hub.applications.push(Application { id, ..Application::default() });
    }
    hub.applications[id].header_mut().declaration = Arc::clone(declaration);
    id
}

fn find(hub: &Hub, declaration: &Declaration) -> Option<AppId> {
    hub.applications.iter().position(|app| {
        let name = &app.header.declaration.name;
        *name == declaration.name || declaration.replaces.contains(name)
    })
}

fn shares_objects(app: &Application, declaration: &Declaration) -> bool {
    app.releases.last().is_some_and(|release| !release.declaration.objects.is_disjoint(&declaration.objects))
}

fn needs(hub: &Hub, id: AppId) -> BTreeSet<AppId> {
    let mut found = BTreeSet::new();
    let mut pending = vec![id];
    while let Some(next) = pending.pop() {
        let dependencies = hub.applications[next].header.declaration.dependencies.iter();
        let local = dependencies.filter(|dependency| dependency.sites.is_none());
        let ids = local.filter_map(|dependency| Some(hub.named(&dependency.name)?.id));
        pending.extend(ids.filter(|id| found.insert(*id)));
    }
    found
}

//! Rule 1: every change is a release.
//!
//! For a new head, the caller first [`declare`]s each application, [`place`]s its clusters, and adds a [`release`] if
//! the head changes what any of them would get. It then [`settle`]s them all.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::memory;
use super::turn::{Moment, Scene};
use crate::facts::{
    AppId, Application, Branch, Changes, Clusters, Column, Commit, ContentId, Hub, Labels, Marks, Release, Rendering,
    Shared, StageMark, WaveMark,
};
use crate::obstacles::NoObstacles;
use crate::policy::{Declaration, Grouping, Selector, Stage};

/// The heads of all sources.
pub trait Head {
    /// Whether the commit is its source's head, or an ancestor of that.
    fn includes(&self, commit: Commit) -> bool;

    /// The declared clusters that match.
    fn select(&self, selector: &Selector) -> Clusters;

    /// The clusters with each value of the labels.
    fn group(&self, grouping: &Grouping) -> Vec<Clusters>;

    /// Tests lower it, so that short histories forget something.
    fn remembered(&self) -> usize {
        memory::REMEMBERED
    }
}

/// Gives an application its declaration from Git's head, and adds it if it is new.
pub fn declare(hub: &mut Hub, id: AppId, declaration: Arc<Declaration>) -> &mut Application {
    let app = hub.applications.entry(id);
    if app.header.declaration != declaration {
        app.header_mut().declaration = declaration;
    }
    app
}

/// Holds the application, or frees it.
pub fn set_defect(app: &mut Application, has_defect: bool) {
    if app.has_defect() != has_defect {
        app.header_mut().has_defect = has_defect;
    }
}

/// Drops an application that runs nowhere, or whose bundles have gone to others.
pub fn remove(hub: &mut Hub, id: AppId) {
    hub.applications.remove(id);
    for app in hub.applications.iter_mut() {
        app.deployments.unseen_beside.retain(|other| *other != id);
    }
}

/// Puts the clusters into their stages. Those whose stage changes are new there, so `render` gives each existing release
/// for them.
pub fn place(app: &mut Application, stages: Column<Stage>, render: impl Fn(&Release, &Clusters) -> Rendering) {
    let moved = app.deployments.stage.difference(&stages).all();
    if !moved.is_empty() {
        let before = app.clone();
        app.deployments.stage = stages;
        let changed = app.rerender(&moved, |release| render(release, &moved));
        app.note_values(&before, changed);
    }
}

/// Adds a release that is like the newest one outside `scope`. Returns its content.
pub fn release(app: &mut Application, commit: Commit, scope: &Clusters, rendering: &Rendering) -> ContentId {
    let before = app.clone();
    let declaration = Arc::clone(&app.header.declaration);
    let content = app.add_content();
    let changed = app.render(content, scope, rendering);
    let marks = Marks {
        branch: Branch::Included,
        waves: vec![WaveMark::default(); declaration.waves.len()],
        stages: vec![StageMark::default(); declaration.stage_count()],
    };
    let number = app.releases.next_number();
    app.releases.push(Arc::new(Release { number, commit, declaration, content, marks }));
    app.note_values(&before, changed);
    content
}

/// Supplies content that was unknown for the clusters in `scope`.
pub fn fill(app: &mut Application, content: ContentId, scope: &Clusters, rendering: &Rendering) {
    let before = app.clone();
    let changed = app.render(content, scope, rendering);
    app.note_values(&before, changed);
    mark_reverts(app);
}

/// Follows the heads' labels and dependencies. The `changed` applications also forget old releases, and learn which are
/// reverted.
pub fn settle(hub: &mut Hub, head: &impl Head, changed: &[AppId]) {
    hub.labels = resolve_labels(hub, head);
    for id in hub.applications.ids() {
        let needs = needs(hub, id);
        if needs != hub.applications[id].header.needs {
            hub.applications[id].header_mut().needs = needs;
        }
    }
    for id in changed {
        let app = &mut hub.applications[*id];
        for release in app.releases.clone().iter() {
            set_branch(app, release, if head.includes(release.commit) { Branch::Included } else { Branch::Removed });
        }
    }
    for id in changed {
        let mut next = hub.applications[*id].clone();
        // The needed releases depend on the facts alone.
        let moment = Moment { now: 0, obstacles: &NoObstacles };
        memory::forget(&Scene::new(hub, &hub.applications[*id], moment), &mut next, head.remembered());
        mark_reverts(&mut next);
        hub.applications[*id] = next;
    }
}

fn resolve_labels(hub: &Hub, head: &impl Head) -> Labels {
    let policies = hub.applications.iter().flat_map(|app| {
        let released = app.releases.iter().map(|release| &release.declaration);
        released.chain([&app.header.declaration])
    });
    let selectors = BTreeSet::from_iter(policies.clone().flat_map(|declaration| declaration.selectors()));
    let groupings = BTreeSet::from_iter(policies.flat_map(|declaration| declaration.groupings()));
    let mut selected = Column::default();
    selectors.into_iter().for_each(|selector| selected.set(selector.clone(), head.select(selector)));
    let groups = groupings
        .into_iter()
        .map(|grouping| (grouping.clone(), head.group(grouping).into_iter().map(Shared::from).collect()));
    Labels { selected: Arc::new(selected), groups: groups.collect() }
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

/// A release is reverted if the newest one sets a field back to a value that it had before that release.
fn mark_reverts(app: &mut Application) {
    let Some(newest) = app.releases.last().map(|release| release.content) else { return };
    // For each field, the clusters in which no release so far has the newest value.
    let mut unprecedented = Changes::new();
    // The clusters for which no release so far is known. `None` means all.
    let mut unseen: Option<Clusters> = None;
    for release in app.releases.clone().iter() {
        let mut changes = app.contents.changes(release.content, newest);
        let unknown = app.unknown(release.content);
        let mut is_set_back = false;
        if let Some(unseen) = &unseen {
            for (field, clusters) in &mut changes {
                let novel = unprecedented.get(field).map_or_else(|| unseen.clone(), |novel| novel | unseen);
                is_set_back |= !clusters.is_subset(&novel);
                *clusters &= novel;
            }
        }
        for (field, novel) in unprecedented.iter().filter(|(_, novel)| !novel.is_disjoint(unknown)) {
            *changes.entry(*field).or_default() |= novel & unknown;
        }
        unprecedented = changes;
        unseen = Some(unseen.map_or_else(|| unknown.clone(), |unseen| unseen & unknown));
        if is_set_back && release.marks.branch == Branch::Included {
            set_branch(app, release, Branch::Reverted);
        }
    }
}

fn set_branch(app: &mut Application, release: &Release, branch: Branch) {
    if branch != release.marks.branch {
        app.releases.edit(release.number).marks.branch = branch;
    }
}

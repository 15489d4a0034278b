//! Rule 1: every change is a release.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::owners;
use crate::facts::{
    Application, Branch, Cells, Changes, Clusters, Column, Commit, ContentId, Hub, Labels, Marks, Release, Shared,
    StageMark, WaveMark,
};
use crate::policy::{Declaration, Grouping, Selector};

/// Git's head, with the hub's renderings of it.
pub trait Head {
    fn commit(&self) -> Commit;

    fn declarations(&self) -> &[Arc<Declaration>];

    /// Whether the commit is the head or one of its ancestors.
    fn includes(&self, commit: Commit) -> bool;

    /// The declared clusters that match.
    fn select(&self, selector: &Selector) -> Clusters;

    /// The clusters with each value of the labels.
    fn group(&self, grouping: &Grouping) -> Vec<Clusters>;

    /// At least the clusters for which the head renders the application differently than that commit did.
    fn changed_since(&self, name: &str, commit: Commit) -> Clusters;

    /// The application at a commit, for these clusters with today's labels. It is empty if the commit lacks the name.
    fn render(&self, name: &str, commit: Commit, clusters: &Clusters) -> Cells;
}

/// Takes a new head, or a new rendering of the same files.
pub fn push(hub: &mut Hub, head: &impl Head) {
    owners::identify(hub, head.declarations());
    hub.labels = resolve_labels(hub, head);
    for app in &mut hub.applications {
        if !app.has_defect() {
            let moved = place(app, &hub.labels, head);
            release(app, moved, head);
        }
        mark_reverts(app, head);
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

/// A cluster that enters a stage is new there, and the existing releases are rendered for it. Returns the clusters whose
/// stage has changed.
fn place(app: &mut Application, labels: &Labels, head: &impl Head) -> Clusters {
    let mut stages = Column::default();
    for wave in app.header.declaration.waves.iter().rev() {
        stages.assign(wave.stage, labels.select(&wave.selector));
    }
    let mut difference = app.deployments.stage.clone();
    difference.toggle(&stages);
    let moved = difference.all();
    if moved.is_empty() {
        return moved;
    }
    app.deployments.stage = stages;
    app.deployments.forget_history(&moved);
    for release in app.releases.clone() {
        let cells = head.render(&release.declaration.name, release.commit, &moved);
        app.release_mut(release.number).marks.content = app.add_content(release.marks.content, &moved, &cells);
    }
    moved
}

fn release(app: &mut Application, moved: Clusters, head: &impl Head) {
    let declaration = Arc::clone(&app.header.declaration);
    let newest = app.releases.last().cloned();
    let scope = match &newest {
        Some(newest) => moved | head.changed_since(&declaration.name, newest.commit),
        None => app.deployments.stage.all(),
    };
    let cells = head.render(&declaration.name, head.commit(), &(app.deployments.stage.all() & &scope));
    let base = newest.map_or(ContentId::default(), |newest| newest.marks.content);
    let content = app.add_content(base, &scope, &cells);
    if content == base && app.live().last().is_some_and(|newest| head.includes(newest.commit)) {
        return;
    }
    let marks = Marks {
        content,
        branch: Branch::Included,
        waves: vec![WaveMark::default(); declaration.waves.len()],
        stages: vec![StageMark::default(); declaration.stage_count()],
    };
    app.releases.push(Arc::new(Release { number: app.releases.len(), commit: head.commit(), declaration, marks }));
}

/// A release is reverted if the newest one sets a field back to a value that it had before that release.
fn mark_reverts(app: &mut Application, head: &impl Head) {
    let Some(newest) = app.releases.last().map(|release| release.marks.content) else { return };
    // For each field, the clusters in which no release so far has the newest value.
    let mut unprecedented: Option<Changes> = None;
    for release in app.releases.clone() {
        let mut changes = app.contents.changes(release.marks.content, newest);
        let mut is_set_back = false;
        if let Some(earlier) = &mut unprecedented {
            for (field, clusters) in &mut changes {
                let novel = earlier.remove(field).unwrap_or_default();
                is_set_back |= !clusters.is_subset(&novel);
                *clusters &= novel;
            }
        }
        unprecedented = Some(changes);
        let branch = match head.includes(release.commit) {
            false => Branch::Removed,
            true if is_set_back => Branch::Reverted,
            true => Branch::Included,
        };
        if branch != release.marks.branch {
            app.release_mut(release.number).marks.branch = branch;
        }
    }
}

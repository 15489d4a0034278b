//! Rule 1: every change is a release.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::turn::{Moment, Scene};
use super::{memory, owners};
use crate::facts::{
    Application, Branch, Cell, Cells, Changes, Clusters, Column, Commit, Hub, Labels, Marks, Release, Shared,
    StageMark, WaveMark,
};
use crate::obstacles::NoObstacles;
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

    /// Tests lower it, so that short histories forget something.
    fn remembered(&self) -> usize {
        memory::REMEMBERED
    }
}

/// Takes a new head, or a new rendering of the same files.
pub fn push(hub: &mut Hub, head: &impl Head) {
    owners::identify(hub, head.declarations());
    hub.labels = resolve_labels(hub, head);
    for app in &mut hub.applications {
        if !app.has_defect() {
            let before = app.clone();
            let moved = place(app, &hub.labels);
            let mut cells = Vec::new();
            if !moved.is_empty() {
                cells = app.rerender(&moved, |release| head.render(&release.declaration.name, release.commit, &moved));
            }
            cells.extend(release(app, moved, head));
            app.note_values(&before, cells);
        }
        for release in app.releases.clone().iter() {
            set_branch(app, release, if head.includes(release.commit) { Branch::Included } else { Branch::Removed });
        }
    }
    for id in 0..hub.applications.len() {
        let mut next = hub.applications[id].clone();
        // What is needed depends on the facts alone.
        let moment = Moment { now: 0, obstacles: &NoObstacles };
        memory::forget(&Scene::new(hub, &hub.applications[id], moment), &mut next, head.remembered());
        mark_reverts(&mut next);
        hub.applications[id] = next;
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

/// Returns the clusters whose stage has changed. They are new there, and the existing releases must be rendered for them.
fn place(app: &mut Application, labels: &Labels) -> Clusters {
    let mut stages = Column::default();
    for wave in app.header.declaration.waves.iter().rev() {
        stages.assign(wave.stage, labels.select(&wave.selector));
    }
    let mut difference = app.deployments.stage.clone();
    difference.toggle(&stages);
    app.deployments.stage = stages;
    difference.all()
}

/// Returns the cells that differ from the release before.
fn release(app: &mut Application, moved: Clusters, head: &impl Head) -> Vec<Cell> {
    let declaration = Arc::clone(&app.header.declaration);
    let scope = match app.releases.last() {
        Some(newest) => moved | head.changed_since(&declaration.name, newest.commit),
        None => app.deployments.stage.all(),
    };
    let cells = head.render(&declaration.name, head.commit(), &(app.deployments.stage.all() & &scope));
    let (content, changed) = app.add_content(&scope, &cells);
    if changed.is_empty() && app.live().last().is_some_and(|newest| head.includes(newest.commit)) {
        return changed;
    }
    let marks = Marks {
        branch: Branch::Included,
        waves: vec![WaveMark::default(); declaration.waves.len()],
        stages: vec![StageMark::default(); declaration.stage_count()],
    };
    let number = app.releases.next_number();
    app.releases.push(Arc::new(Release { number, commit: head.commit(), declaration, content, marks }));
    changed
}

/// A release is reverted if the newest one sets a field back to a value that it had before that release.
fn mark_reverts(app: &mut Application) {
    let Some(newest) = app.releases.last().map(|release| release.content) else { return };
    // For each field, the clusters in which no release so far has the newest value.
    let mut unprecedented: Option<Changes> = None;
    for release in app.releases.clone().iter() {
        let mut changes = app.contents.changes(release.content, newest);
        let mut is_set_back = false;
        if let Some(earlier) = &mut unprecedented {
            for (field, clusters) in &mut changes {
                let novel = earlier.remove(field).unwrap_or_default();
                is_set_back |= !clusters.is_subset(&novel);
                *clusters &= novel;
            }
        }
        unprecedented = Some(changes);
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

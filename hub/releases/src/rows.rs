//! The difference between two states of the hub, as rows for the log.
//!
//! Storing a row takes no decision, so a rule can change without a new format. The rows from the empty hub are a snapshot.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::facts::{
    AppId, Application, Column, ContentsRow, Deployments, Header, Hub, Marks, Number, ProofRow, Release, Shared, Site,
};
use crate::policy::{Grouping, Selector};

/// A column in a row holds the clusters whose value has flipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row {
    Sites(Column<Site>),
    Selected(Column<Selector>),
    Groups(Grouping, Option<Arc<[Shared]>>),
    AwaitsResume(bool),
    Application(AppId, ApplicationRow),
    Dropped(AppId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplicationRow {
    Header(Arc<Header>),
    Contents(ContentsRow),
    Proof(ProofRow),
    Release(Arc<Release>),
    Marks(Number, Marks),
    Forgotten(Number),
    Deployments(Box<Deployments>),
}

/// The rows that turn `before` into `after`, which must be a later state of it.
#[must_use]
pub fn between(before: &Hub, after: &Hub) -> Vec<Row> {
    let mut rows = Vec::new();
    rows.extend(flipped(&before.sites, &after.sites).map(Row::Sites));
    rows.extend(flipped(&before.labels.selected, &after.labels.selected).map(Row::Selected));
    let dropped = before.labels.groups.keys().filter(|grouping| !after.labels.groups.contains_key(grouping));
    for grouping in after.labels.groups.keys().chain(dropped) {
        let groups = after.labels.groups.get(grouping);
        if groups != before.labels.groups.get(grouping) {
            rows.push(Row::Groups(grouping.clone(), groups.cloned()));
        }
    }
    if before.awaits_resume != after.awaits_resume {
        rows.push(Row::AwaitsResume(after.awaits_resume));
    }
    let dropped = before.applications.ids().into_iter().filter(|id| after.applications.find(*id).is_none());
    rows.extend(dropped.map(Row::Dropped));
    let unknown = Application::default();
    for app in after.applications.iter() {
        let own = application_rows(before.applications.find(app.id).unwrap_or(&unknown), app);
        rows.extend(own.into_iter().map(|row| Row::Application(app.id, row)));
    }
    rows
}

fn flipped<K: Ord + Clone>(before: &Column<K>, after: &Column<K>) -> Option<Column<K>> {
    Some(before.difference(after)).filter(|difference| !difference.is_empty())
}

fn application_rows(before: &Application, after: &Application) -> Vec<ApplicationRow> {
    let mut rows = Vec::new();
    if before.header != after.header {
        rows.push(ApplicationRow::Header(Arc::clone(&after.header)));
    }
    if before.contents != after.contents {
        rows.push(ApplicationRow::Contents(after.contents.row_since(&before.contents)));
    }
    rows.extend(after.proof.row_since(&before.proof).map(ApplicationRow::Proof));
    let forgotten = before.releases.numbers().into_iter().filter(|number| after.releases.find(*number).is_none());
    rows.extend(forgotten.map(ApplicationRow::Forgotten));
    for release in after.releases.iter() {
        match before.releases.find(release.number) {
            None => rows.push(ApplicationRow::Release(Arc::clone(release))),
            Some(old) if old != release => rows.push(ApplicationRow::Marks(release.number, release.marks.clone())),
            Some(_) => {}
        }
    }
    if before.deployments != after.deployments {
        let mut difference = before.deployments.clone();
        difference.toggle(&after.deployments);
        rows.push(ApplicationRow::Deployments(Box::new(difference)));
    }
    rows
}

/// Applies one row to the state that it was computed from, in the order of [`between`].
pub fn store(hub: &mut Hub, row: &Row) {
    match row {
        Row::Sites(difference) => hub.sites.toggle(difference),
        Row::Selected(difference) => Arc::make_mut(&mut hub.labels.selected).toggle(difference),
        Row::Groups(grouping, Some(groups)) => _ = hub.labels.groups.insert(grouping.clone(), Arc::clone(groups)),
        Row::Groups(grouping, None) => _ = hub.labels.groups.remove(grouping),
        Row::AwaitsResume(awaits_resume) => hub.awaits_resume = *awaits_resume,
        Row::Application(id, row) => store_in(hub.applications.entry(*id), row),
        Row::Dropped(id) => hub.applications.remove(*id),
    }
}

fn store_in(app: &mut Application, row: &ApplicationRow) {
    match row {
        ApplicationRow::Header(header) => app.header = Arc::clone(header),
        ApplicationRow::Contents(difference) => Arc::make_mut(&mut app.contents).store(difference),
        ApplicationRow::Proof(difference) => app.proof.store(difference),
        ApplicationRow::Release(release) => app.releases.push(Arc::clone(release)),
        ApplicationRow::Marks(number, marks) => app.releases.edit(*number).marks = marks.clone(),
        ApplicationRow::Forgotten(number) => app.releases.retain(|other| other != *number),
        ApplicationRow::Deployments(difference) => app.deployments.toggle(difference),
    }
}

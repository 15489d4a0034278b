//! Rules 6 and 7: failures, aborts and rollbacks withdraw releases, and a stop lasts until its cause is touched.

use super::turn::Turn;
use crate::facts::{Application, Cause, Changes, Clusters, Column, ContentId, Field, Number, Stop};

/// A release that is withdrawn from a stage is also withdrawn from the later ones that it has not finished.
pub(crate) fn is_withdrawn(turn: Turn<'_>) -> bool {
    let stage = turn.wave().stage;
    let has_lost_proof = turn.earlier().any(|earlier| !turn.release.is_open(earlier.wave().stage));
    !turn.release.is_open(stage) || has_lost_proof && !turn.release.has_finished(stage)
}

/// Whether the stop of an older release keeps this one out of the wave.
pub(crate) fn is_stopped(turn: Turn<'_>) -> bool {
    let number = turn.release.number;
    let stops = turn.app().header.stops.iter().filter(|stop| stop.stage == turn.wave().stage && stop.release < number);
    stops.filter(|stop| stop.lifted_from.is_none_or(|first| number < first)).any(|stop| match &stop.cause {
        // The first wave tries whatever comes next.
        Cause::Failure(suspects) => turn.index > 0 && !suspects.is_empty() && !touches(turn, stop, suspects),
        Cause::Person { base } => !is_free_of(turn, stop, *base),
    })
}

/// Whether the release changes, for a failed cluster, something that the failed release had changed there.
fn touches(turn: Turn<'_>, stop: &Stop, suspects: &Column<Field>) -> bool {
    let failed = turn.app().releases[stop.release].content;
    overlap(suspects.iter(), &turn.app().contents.changes(failed, turn.content()))
}

/// Whether Git has reverted all that a person stopped, for this stage and the later ones, and has not put it back.
fn is_free_of(turn: Turn<'_>, stop: &Stop, base: Option<Number>) -> bool {
    let app = turn.app();
    let clusters = concerned(app, stop);
    let mut values = app.contents.added_cells(content_of(app, base), app.releases[stop.release].content);
    first_revert(app, stop, base).is_some_and(|number| number <= turn.release.number)
        && values.all(|(field, value)| app.contents.holders(turn.content(), field, Some(value), &clusters).is_empty())
}

/// The first release that has none of the changes that a person stopped.
pub(crate) fn first_revert(app: &Application, stop: &Stop, base: Option<Number>) -> Option<Number> {
    let before = content_of(app, base);
    let clusters = concerned(app, stop);
    let mut undone = app.contents.changes(before, app.releases[stop.release].content);
    undone.values_mut().for_each(|changed| *changed &= &clusters);
    let mut since = app.releases.since(stop.release + 1).iter();
    let revert = since.find(|release| !overlap(undone.iter(), &app.contents.changes(before, release.content)));
    revert.map(|release| release.number)
}

/// The clusters of the stop's stage, and of the later ones.
fn concerned(app: &Application, stop: &Stop) -> Clusters {
    app.deployments.stage.select(|stage| app.header.declaration.is_from(stop.stage, *stage))
}

fn content_of(app: &Application, release: Option<Number>) -> ContentId {
    release.map(|number| app.releases[number].content).unwrap_or_default()
}

fn overlap<'a>(mut first: impl Iterator<Item = (&'a Field, &'a Clusters)>, second: &Changes) -> bool {
    first.any(|(field, clusters)| second.get(field).is_some_and(|other| !other.is_disjoint(clusters)))
}

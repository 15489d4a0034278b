//! Rule 2: each wave takes the newest release that is cleared for it, and passes it on evidence.

use super::holds::{self, Hold};
use super::turn::{Scene, Turn};
use super::{canaries, doubt, evidence};
use crate::facts::{Number, Progress, Shared, Site, Verdict, WaveMark};
use crate::obstacles::Obstacle;

/// The next mark to change, with its release and wave. A wave that can pass does so before it takes a newer release.
pub(crate) fn next_step(scene: &Scene<'_>) -> Option<(Number, usize, WaveMark)> {
    let turns = scene.app.live().iter().rev().flat_map(|release| scene.turns(release));
    let open = turns.filter(|turn| !turn.has_passed() && !is_overtaken(*turn));
    let (begun, waiting): (Vec<_>, Vec<_>) = open.partition(|turn| turn.has_begun());
    let mut cleared = begun.into_iter().chain(waiting).filter(|turn| holds::of_release(*turn).is_none());
    cleared.find_map(|turn| Some((turn.release.number, turn.index, next_mark(turn)?)))
}

/// Whether a newer release has begun this wave. One whose policy lacks the wave needs only to have begun the stage.
pub(crate) fn is_overtaken(turn: Turn<'_>) -> bool {
    turn.app().releases.since(turn.release.number + 1).iter().rev().any(|newer| {
        let policy = &newer.declaration;

        let index = policy.position_of(turn.wave()).or_else(|| policy.first_wave(turn.wave().stage));
        index.is_some_and(|index| newer.marks.waves[index].progress != Progress::Waiting)
    })
}

/// Why a wave that has begun has not passed yet.
pub(crate) fn passing_hold(turn: Turn<'_>) -> Option<Hold> {
    let members = turn.members();
    let done = evidence::done(turn, &members);
    let unfinished = &members - &done;
    if let Some(cluster) = (holds::available(turn, &unfinished) - turn.failed_in(&unfinished)).min() {
        let is_doubted = turn.scene.in_doubt().contains(cluster);
        return Some(if is_doubted { Hold::Doubt(cluster) } else { Hold::Wave(Some(cluster)) });
    }
    let changed = canaries::changed(turn);
    let witnesses = if turn.continues() { done | turn.failed_in(&members) } else { done };
    if !changed.is_empty() && changed.is_disjoint(&witnesses) {
        return Some(Hold::Wave((members & &changed).min().or(changed.min())));
    }
    let stage = turn.wave().stage;
    if turn.release.declaration.has_stage_after(stage) && turn.scene.in_stage(stage).is_empty() {
        return Some(Hold::EmptyStage);
    }
    if turn.release.declaration.has_stage_after(stage) && turn.app().header.paused.contains(&stage) {
        return Some(Hold::Paused);
    }
    doubt::in_earlier_waves(turn).or_else(|| doubt::for_working_clusters(turn)).map(Hold::Doubt)
}

fn next_mark(turn: Turn<'_>) -> Option<WaveMark> {
    let canaries = Shared::from(canaries::choose(turn));
    let progress = if !turn.has_begun() {
        begin(turn)?
    } else if canaries != turn.mark().canaries {
        turn.mark().progress
    } else if passing_hold(turn).is_none() {
        Progress::Passed
    } else {
        return None;
    };
    Some(WaveMark { progress, canaries, ..turn.mark().clone() })
}

/// A wave drops a release for a newer one, but not twice in a row.
fn begin(turn: Turn<'_>) -> Option<Progress> {
    match turn.older().find(|older| older.has_begun()) {
        Some(older) if is_advancing(older) => {
            (older.mark().progress != Progress::Overtaking).then_some(Progress::Overtaking)
        }
        _ => Some(Progress::Begun),
    }
}

/// Whether some cluster needs only time to get further with this release.
fn is_advancing(turn: Turn<'_>) -> bool {
    if turn.has_passed() || is_overtaken(turn) || holds::of_release(turn).is_some() {
        return false;
    }
    let available = holds::available(turn, &(turn.members() & turn.scene.sites(Site::Online)));
    let arrived = turn.arrived_in(&available);
    if !arrived.is_disjoint(turn.deployments().with_verdict(Verdict::Starting))
        || !evidence::on_course(turn, &arrived).is_subset(&evidence::done(turn, &arrived))
    {
        return true;
    }
    let holds = holds::of_clusters(turn, available - arrived);
    !holds.free.is_empty()
        || holds.held.iter().any(|(hold, _)| matches!(hold, Hold::Window | Hold::Obstacle(Obstacle::Preparing)))
}

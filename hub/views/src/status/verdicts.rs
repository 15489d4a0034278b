//! Words the verdicts that are neither proof nor failure, and the notes on what a verdict does not cover.

use hub_core::planner::WaveProgress;
use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, Turns};
use roaring::RoaringBitmap;

use super::message::{Message, advice};
use super::replica::StatusSource;
use super::words::with_more;

/// Why a cluster cannot try its release, with the way out in that cluster.
pub(super) fn no_evidence(report: Option<&proto_model::Report>) -> String {
    let cause = report.and_then(|report| report.release.notes.first());
    cause.map_or_else(|| "no evidence for or against the release".into(), |cause| format!("no evidence: {cause}"))
}

/// Names the first of some clusters without evidence.
pub(super) fn describe_without_evidence(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    clusters: &RoaringBitmap,
) -> Option<String> {
    let cluster = fleet.names().get(&clusters.min()?)?;
    Some(format!(
        "{}: {}",
        with_more(cluster.clone(), clusters.len() - 1),
        no_evidence(replica.report(cluster, name).as_deref())
    ))
}

/// The updated clusters without a verdict that the current wave waits for; empty if others are still updating.
pub(super) fn undecided(bundle: &Bundle, offline: &RoaringBitmap) -> RoaringBitmap {
    let Some(rollout) =
        bundle.rollout.as_ref().filter(|rollout| rollout.state == State::Running && !rollout.skips_gates())
    else {
        return RoaringBitmap::new();
    };
    let without = bundle.without_evidence() - &rollout.skipped.0;
    let interrupted = (bundle.interrupted(offline) & &rollout.blocked.0) - &rollout.skipped.0;
    if rollout.in_flight() > without.len() + interrupted.len() {
        return RoaringBitmap::new();
    }
    let take_slots = 2 * without.len() > rollout.moved.0.len() && !WaveProgress::of(bundle, rollout).is_assigned();
    let awaited = interrupted & &rollout.members.0;
    if bundle.awaits_evidence() || take_slots { awaited | without } else { awaited }
}

/// Continues "wave NAME" with one of those clusters.
pub(super) fn describe_undecided(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
    offline: &RoaringBitmap,
) -> Option<Message> {
    let awaited = undecided(bundle, offline);
    let (cluster, known) = fleet.by_number(awaited.min()?)?;
    let cause = match bundle.reports.verdicts().no_evidence.contains(known.number) {
        true => describe_without_evidence(fleet, replica, name, &awaited)?,
        false => {
            let phase = if bundle.is_passing(known.number) { "its soak" } else { "its update" };
            with_more(format!("{cluster}, which went offline during {phase}"), awaited.len() - 1)
        }
    };
    let skip = advice("to go on without it, run ", format!("drover rollout skip {name} --cluster {cluster}"), "");
    Some(Message::new(format!("is waiting for {cause}")).advise(skip))
}

/// The clusters that have left or cannot get the release, and without which the current wave has no evidence.
fn absent(bundle: &Bundle) -> Option<&Turns> {
    let rollout =
        bundle.rollout.as_deref().filter(|rollout| rollout.state == State::Running && !rollout.skips_gates())?;
    Some(&*rollout.turns).filter(|turns| !turns.awaited.is_empty())
}

/// Whether the current wave waits for a cluster that is no longer in it.
pub(super) fn has_left_wave(bundle: &Bundle, cluster: u32) -> bool {
    absent(bundle).is_some_and(|turns| {
        turns.awaited.contains(cluster) && (turns.departed.contains(cluster) || !bundle.goal().contains_key(&cluster))
    })
}

/// The names that `drover rollout skip` takes for those clusters. One name stands for all that have left the fleet.
pub(super) fn absent_names(fleet: &Fleet, bundle: &Bundle, max: usize) -> Vec<String> {
    let Some(turns) = absent(bundle) else { return Vec::new() };
    let known = turns.awaited.0.iter().filter_map(|cluster| fleet.names().get(&cluster));
    let has_removed = turns.awaited.0.iter().any(|cluster| !fleet.names().contains_key(&cluster));
    let removed = (has_removed && !turns.removed_name.is_empty()).then_some(&turns.removed_name);
    known.chain(removed).take(max).cloned().collect()
}

/// Continues "wave NAME" with one of those clusters.
pub(super) fn describe_absent(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    bundle: &Bundle,
) -> Option<Message> {
    let others = absent(bundle)?.awaited.0.len() - 1;
    let Some(cluster) = absent_names(fleet, bundle, 1).pop() else {
        return Some(
            Message::new("has no cluster left to test the release")
                .advise_command("to skip all soaks and gates, run ", format!("drover rollout expedite {name}")),
        );
    };
    let untested = "no cluster is left to test the release; to go on without that evidence,";
    let explain = format!("`drover explain {cluster} {name}` says why; to go on without it,");
    let is_late = |number: u32| bundle.rollout.as_ref().is_some_and(|rollout| rollout.prepulls.late.contains(number));
    let (state, remedy) = match fleet.clusters().get(&cluster) {
        None => ("has left the fleet", untested),
        Some(known) if has_left_wave(bundle, known.number) => ("has left the wave", untested),
        Some(known)
            if bundle.reports.suspended().contains(known.number) || fleet.suspension(&cluster, name).is_some() =>
        {
            ("is suspended", "resume it, or")
        }
        Some(known) if known.key.is_none() => ("has not joined", "join it, or"),
        Some(known) if known.observing => ("only observes", "remove --observe from it, or"),
        Some(known) if bundle.is_frozen(known.number) => ("is frozen", "wait for the end of the freeze, or"),
        Some(known) if replica.planner_inputs().connectivity.disconnected.contains(known.number) => {
            ("is offline", "reconnect it, or")
        }
        Some(known) if is_late(known.number) => ("has not pulled its images", &*explain),
        Some(_) => ("is held", &*explain),
    };
    let cause = with_more(format!("is waiting for {cluster}, which {state}"), others);
    Some(
        Message::new(cause)
            .advise_command(format!("{remedy} run "), format!("drover rollout skip {name} --cluster {cluster}")),
    )
}

/// Clusters whose reports are read for a rollout's notes. Most have the same ones.
const NOTED_CLUSTERS_MAX: usize = 20;

pub(super) fn notes(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle) -> Vec<String> {
    let verdicts = bundle.reports.verdicts();
    // The notes of a cluster that is still to be updated are about an earlier release.
    let is_current = |cluster: &u32| {
        bundle.has_goal(*cluster) || !bundle.is_soaking() || verdicts.with_kept_objects.contains(*cluster)
    };
    let noted =
        verdicts.no_evidence.0.iter().chain(&verdicts.with_notes.0 - &verdicts.no_evidence.0).filter(is_current);
    let undone = rolled_back_clusters(bundle);
    let mut noted: Vec<u32> = noted.collect();
    // A note that the whole fleet has must not crowd out those of a rollback.
    noted.sort_by_key(|cluster| !undone.contains(*cluster));
    let mut notes = reported_notes(fleet, replica, name, noted.into_iter());
    if verdicts.with_kept_objects.0.iter().any(|cluster| bundle.deletable_kept(cluster).is_some()) {
        notes.push(format!("a commit can declare what was left again; if that is not needed, `drover rollout approve {name} --deletions` lists and deletes it"));
    }
    notes
}

/// The notes of the clusters that the last rollback has reached.
pub(super) fn rollback_notes(fleet: &Fleet, replica: &dyn StatusSource, name: &str, bundle: &Bundle) -> Vec<String> {
    let noted = rolled_back_clusters(bundle) & &bundle.reports.verdicts().with_notes.0;
    reported_notes(fleet, replica, name, noted.iter())
}

/// Empty unless the current rollout is a rollback, or directly follows one.
fn rolled_back_clusters(bundle: &Bundle) -> RoaringBitmap {
    if let Some(rollback) = bundle.rollout.as_ref().filter(|rollout| rollout.is_rollback) {
        return rollback.moved.0.clone();
    }
    let mut earlier = bundle.past.rollouts().iter().rev().filter(|record| !record.state.is_refused());
    if earlier.next().is_none_or(|last| !last.is_rollback) {
        return RoaringBitmap::new();
    }
    match earlier.find(|record| !record.is_rollback) {
        Some(undone) if !undone.reached.is_empty() => undone.reached.0.clone(),
        _ => bundle.assigned().key_set(),
    }
}

/// Each distinct note of the first of these clusters, with a cluster that has it.
fn reported_notes(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    noted: impl Iterator<Item = u32>,
) -> Vec<String> {
    let mut found: Vec<(String, &str, bool)> = Vec::new();
    for cluster in noted.take(NOTED_CLUSTERS_MAX).filter_map(|number| fleet.names().get(&number)) {
        for note in
            replica.report(cluster, name).iter().flat_map(|report| &report.release.notes).map(ToString::to_string)
        {
            match found.iter_mut().find(|(known, ..)| *known == note) {
                Some((.., is_shared)) => *is_shared = true,
                None => found.push((note, cluster, false)),
            }
        }
    }
    let line = |(note, cluster, is_shared): (String, &str, bool)| {
        format!("{cluster}{}: {note}", if is_shared { " and others" } else { "" })
    };
    found.into_iter().take(proto_model::verdict::NOTES_MAX).map(line).collect()
}

//! Words the verdicts that are neither proof nor failure, and the notes on what a verdict does not cover.

use hub_delivery::facts::Status;
use hub_releases::facts::{Clusters, Flag, places};
use proto_model::verdict::Verdict;

use super::bundle_stage::behind;
use super::context::Context;
use super::words::with_more;

/// Clusters whose reports are read for a rollout's notes. Most have the same ones.
const NOTED_CLUSTERS_MAX: usize = 20;

/// Why a cluster cannot try its release, with the way out in that cluster.
#[must_use]
pub fn no_evidence(report: Option<&proto_model::Report>) -> String {
    let cause = report.and_then(|report| report.release.notes.first());
    cause.map_or_else(|| "no evidence for or against the release".into(), |cause| format!("no evidence: {cause}"))
}

/// Names the first of some clusters without evidence.
#[must_use]
pub fn describe_without_evidence(context: &Context<'_>, name: &str, clusters: &Clusters) -> Option<String> {
    let first = places::cluster_of(clusters.min()?);
    let subject = with_more(context.cluster_name(first)?.to_owned(), clusters.len() - 1);
    Some(format!("{subject}: {}", no_evidence(context.report(name, first).as_deref())))
}

/// What the spokes say that their verdicts do not cover.
#[must_use]
pub fn notes(context: &Context<'_>, name: &str) -> Vec<String> {
    let Some(stage) = context.stage(name) else { return Vec::new() };
    let kept = stage.bundle.with_status(Status::KeptObjects);
    let mut noted = stage.bundle.with_status(Status::Noted);
    let undone = returned(context, name) & &noted;
    // The notes of a cluster that is still to be updated are about an earlier release.
    if stage.record.rollouts_of(stage.stage).any(|rollout| rollout.is_under_way() && !rollout.is_rollback()) {
        noted -= behind(stage.delivery, stage.bundle) - &kept;
    }
    // A note that the whole fleet has must not crowd out those of a rollback.
    let undone = undone & &noted;
    let without_evidence = (stage.bundle.with_status(Status::Verdict(Verdict::NoEvidence)) & &noted) - &undone;
    let rest = noted - &undone - &without_evidence;
    let mut notes = reported_notes(context, name, undone.iter().chain(&without_evidence).chain(&rest));
    if !kept.is_empty() && context.held_deletions(name).iter().any(|held| held.content.is_none()) {
        notes.push(format!(
            "a commit can declare what was left again; if that is not needed, `drover rollout approve {name} --deletions` \
             lists and deletes it"
        ));
    }
    notes
}

/// The notes of the clusters that a rollback has reached.
#[must_use]
pub fn rollback_notes(context: &Context<'_>, name: &str) -> Vec<String> {
    let noted = context.fleet.bundle(name).map(|bundle| bundle.with_status(Status::Noted)).unwrap_or_default();
    reported_notes(context, name, (returned(context, name) & noted).iter())
}

fn returned(context: &Context<'_>, name: &str) -> Clusters {
    let own = context.stage(name).map(|stage| stage.app.deployments.flags.get(&Flag::Returned) & stage.places());
    places::clusters_of(&own.unwrap_or_default())
}

/// Each distinct note of the first of these clusters, with a cluster that has it.
fn reported_notes(context: &Context<'_>, name: &str, noted: impl Iterator<Item = u32>) -> Vec<String> {
    let mut found: Vec<(String, &str, bool)> = Vec::new();
    for (number, cluster) in
        noted.take(NOTED_CLUSTERS_MAX).filter_map(|number| Some((number, context.cluster_name(number)?)))
    {
        for note in
            context.report(name, number).iter().flat_map(|report| &report.release.notes).map(ToString::to_string)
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

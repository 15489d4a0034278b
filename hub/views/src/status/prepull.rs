//! Describes how far clusters have pulled a rollout's images.

use proto_model::prepull::{Cause, Problem, Progress};

use super::bundle_stage::BundleStage;
use super::context::Context;
use super::hold_kind::{Hold, HoldKind};
use super::message::{Message, advice};
use super::words::count_clusters;

/// The name of a cause, and the next step.
fn wording(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::NotFound => ("not found", "push the image, or correct its name in Git"),
        Cause::Denied => ("denied", "check the pull secret and the image's name"),
        Cause::DiskPressure => ("disk pressure", "free disk space on the node"),
        Cause::Rejected => ("Pod rejected", "allow the Pods drover-prepull-* in the workload's namespace"),
        Cause::BackOff | Cause::Other => ("error", "the pull is retried"),
    }
}

pub(super) fn describe(progress: &Progress) -> String {
    let Progress { pulled, total, problem, note } = progress;
    if let Some(Problem { cause, image, detail }) = problem {
        let ((cause, next_step), image) = (wording(*cause), if image.is_empty() { "the images" } else { image });
        return format!("cannot pull {image}: {cause} ({detail}); {next_step}");
    }
    let state = match (total, progress.is_complete()) {
        (0, _) => "no images to pull".to_owned(),
        (_, true) => format!("images pulled: {pulled} of {total}"),
        (_, false) => format!("pulling images: {pulled} of {total} done"),
    };
    if note.is_empty() { state } else { format!("{state}; {note}") }
}

/// Adds a cluster's progress to its hold. A failure replaces an ordinary wait, so that it is fixed before the window.
pub(super) fn add_to_hold(stage: BundleStage<'_>, cluster: u32, hold: &mut Hold) {
    let pulled = stage.place(cluster).and_then(|place| stage.bundle.pull_progress.get(&place));
    let is_newest = |(content, _): &&(_, Progress)| stage.newest().is_some_and(|newest| newest.content == *content);
    let Some((_, progress)) = pulled.filter(is_newest) else { return };
    match hold.kind {
        // A cluster that is late with its images counts as unfit, so that its wave goes on.
        HoldKind::Images | HoldKind::ClusterValue if !progress.is_complete() => {
            (hold.kind, hold.message) = (HoldKind::Images, describe(progress).into());
        }
        HoldKind::Wave | HoldKind::Window if progress.problem.is_some() => {
            (hold.kind, hold.message) = (HoldKind::Images, describe(progress).into());
            (hold.until_unix_millis, hold.blocking_wave) = (None, None);
        }
        HoldKind::Wave | HoldKind::Window | HoldKind::Approval if *progress != Progress::default() => {
            hold.message = hold.message.clone().detail(&describe(progress));
        }
        _ => {}
    }
}

/// It names no cluster or image, because a caller's scope may not cover them.
#[must_use]
pub fn describe_failures(context: &Context<'_>, name: &str) -> Option<Message> {
    let stage = context.stage(name)?;
    let unfinished =
        stage.app.live().iter().filter(|release| release.is_open(stage.stage) && !release.has_finished(stage.stage));
    let contents = Vec::from_iter(unfinished.map(|release| release.content));
    let current = stage.bundle.pull_progress.values().filter(|(content, _)| contents.contains(content));
    let mut problems = current.filter_map(|(_, progress)| progress.problem.as_ref());
    let (cause, _) = wording(problems.next()?.cause);
    let clusters = count_clusters(1 + problems.count() as u64);
    Some(Message::new(format!("{clusters} cannot pull images ({cause})")).advise(advice(
        "",
        format!("drover explain CLUSTER {name}"),
        " names them",
    )))
}

//! Converts rollout notices, and a report's verdict and notes.

use proto_model::limits;
use proto_model::name::check_full_bundle;
use proto_model::verdict::{
    COMMIT_BYTES_MAX, IMAGES_MAX, NOTES_MAX, Note, ReleaseStatus, Rollback, RolloutNotice, Verdict,
};

use super::report::{read_identity, write_identity};
use super::{WireError, at_most, digest, digest_bytes, optional_bytes, optional_digest, required, required_text};
use crate::sync as msg;

impl From<&RolloutNotice> for msg::RolloutNotice {
    fn from(notice: &RolloutNotice) -> Self {
        Self {
            bundle: notice.bundle.clone(),
            release: digest_bytes(&notice.release),
            compared_with: optional_bytes(notice.compared_with.as_ref()),
            soaking: notice.is_soaking,
            watch_all: notice.watches_all,
            rollback: notice.rollback.is_some(),
            upgrade_hooks: notice.rollback.is_some_and(|rollback| rollback.runs_upgrade_hooks),
            automatic: notice.rollback.is_some_and(|rollback| rollback.is_automatic),
            keep_stuck_pods: notice.rollback.is_some_and(|rollback| rollback.keeps_stuck_pods),
            commit: notice.commit.clone(),
        }
    }
}

impl TryFrom<msg::RolloutNotice> for RolloutNotice {
    type Error = WireError;

    fn try_from(notice: msg::RolloutNotice) -> Result<Self, WireError> {
        check_full_bundle(&notice.bundle)?;
        // It is only logged, so an unexpected form is no reason to end the stream.
        let is_commit =
            notice.commit.len() <= COMMIT_BYTES_MAX && notice.commit.bytes().all(|byte| byte.is_ascii_hexdigit());
        Ok(Self {
            commit: if is_commit { notice.commit } else { String::new() },
            bundle: notice.bundle,
            release: digest("rollout_notice.release", &notice.release)?,
            compared_with: optional_digest("rollout_notice.compared_with", &notice.compared_with)?,
            is_soaking: notice.soaking,
            watches_all: notice.watch_all,
            rollback: notice.rollback.then_some(Rollback {
                runs_upgrade_hooks: notice.upgrade_hooks,
                is_automatic: notice.automatic,
                keeps_stuck_pods: notice.keep_stuck_pods,
            }),
        })
    }
}

pub(super) fn write_note(note: &Note) -> msg::Note {
    msg::Note { object: Some(write_identity(&note.object)), message: note.message.clone() }
}

fn read_note(note: msg::Note) -> Result<Note, WireError> {
    Ok(Note {
        object: read_identity(required("note.object", note.object)?)?,
        message: required_text("note.message", note.message, limits::PROBLEM_BYTES_MAX)?,
    })
}

pub(super) fn read_release(report: &msg::Report) -> Result<ReleaseStatus, WireError> {
    at_most("report.notes", report.notes.len(), NOTES_MAX)?;
    at_most("report.idle_images", report.idle_images.len(), IMAGES_MAX)?;
    let read_image = |image| required_text("report.idle_images", image, limits::PROBLEM_BYTES_MAX);
    Ok(ReleaseStatus {
        verdict: Verdict::ALL.iter().copied().find(|verdict| verdict.as_str() == report.verdict),
        notes: report.notes.iter().cloned().map(read_note).collect::<Result<_, _>>()?,
        idle_images: report.idle_images.iter().cloned().map(read_image).collect::<Result<_, _>>()?,
        has_postponed_deletions: report.has_postponed_deletions,
        has_kept_objects: report.has_kept_objects,
        has_failed_hook: report.has_failed_hook,
        has_unreverted_hook: report.has_unreverted_hook,
        is_own_fault: report.is_own_fault,
    })
}

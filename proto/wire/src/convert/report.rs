//! Converts a spoke's bundle status reports to and from protobuf.

use prost::Message as _;
use proto_model::name::check_full_bundle;
use proto_model::{Identity, ObjectProblem, ProblemParts, ProblemReason, Report, limits};

use super::enums::{read_health, read_sync, write_health, write_sync};
use super::verdict::{read_release, write_note};
use super::{WireError, at_most, digest, digest_bytes, optional_bytes, optional_digest, required, required_text};
use crate::sync as msg;

impl From<&Report> for msg::Report {
    fn from(report: &Report) -> Self {
        let mut message = Self {
            bundle: report.bundle.clone(),
            generation: report.generation,
            variant: optional_bytes(report.variant.as_ref()),
            variables: digest_bytes(&report.variables),
            sync: write_sync(report.sync),
            health: write_health(report.health),
            drifted: report.drifted,
            suspended: report.suspended,
            installed: report.installed,
            objects: report.objects,
            problems: report.problems.iter().map(write_problem).collect(),
            problems_more: report.problems_more,
            since_unix_millis: report.since_unix_millis,
            verdict: report.release.verdict.map(|verdict| verdict.to_string()).unwrap_or_default(),
            notes: report.release.notes.iter().map(write_note).collect(),
            idle_images: report.release.idle_images.clone(),
            has_postponed_deletions: report.release.has_postponed_deletions,
            has_kept_objects: report.release.has_kept_objects,
            has_failed_hook: report.release.has_failed_hook,
            has_unreverted_hook: report.release.has_unreverted_hook,
            is_own_fault: report.release.is_own_fault,
        };
        // The limit is older than the parts. Only the first problem's are shown.
        if message.problems.len() > 1 && message.encoded_len() > limits::SYNC_REPORT_BYTES_MAX {
            message.problems.iter_mut().skip(1).for_each(|problem| problem.parts = None);
        }
        message
    }
}

impl TryFrom<msg::Report> for Report {
    type Error = WireError;

    fn try_from(report: msg::Report) -> Result<Self, WireError> {
        check_full_bundle(&report.bundle)?;
        at_most("report.problems", report.problems.len(), limits::PROBLEMS_PER_REPORT_MAX)?;
        Ok(Self {
            release: read_release(&report)?,
            bundle: report.bundle,
            generation: report.generation,
            variant: optional_digest("report.variant", &report.variant)?,
            variables: digest("report.variables", &report.variables)?,
            sync: read_sync(report.sync)?,
            health: read_health(report.health)?,
            drifted: report.drifted,
            suspended: report.suspended,
            installed: report.installed,
            objects: report.objects,
            problems: report.problems.into_iter().map(read_problem).collect::<Result<_, _>>()?,
            problems_more: report.problems_more,
            since_unix_millis: report.since_unix_millis,
        })
    }
}

fn write_problem(problem: &ObjectProblem) -> msg::Problem {
    msg::Problem {
        object: problem.object.as_ref().map(write_identity),
        r#final: problem.is_final,
        message: problem.message.clone(),
        reason: problem.reason.map(|reason| reason.to_string()).unwrap_or_default(),
        crashing_update: problem.is_crashing_update,
        parts: Some(write_parts(problem)),
    }
}

fn write_parts(problem: &ObjectProblem) -> msg::ProblemParts {
    let ProblemParts {
        pod,
        container,
        is_init_container,
        condition,
        condition_status,
        is_preflight,
        state,
        image,
        detail,
    } = problem.parts.as_deref().cloned().unwrap_or_default();
    msg::ProblemParts {
        pod,
        container,
        init_container: is_init_container,
        preflight: is_preflight,
        condition,
        condition_status,
        state,
        image,
        detail,
        other_bundle: problem.other_bundle.clone().unwrap_or_default(),
    }
}

fn read_problem(problem: msg::Problem) -> Result<ObjectProblem, WireError> {
    let message = required_text("problem.message", problem.message, limits::PROBLEM_BYTES_MAX)?;
    let mut read = ObjectProblem {
        reason: ProblemReason::from_name(&problem.reason),
        is_crashing_update: problem.crashing_update,
        ..ObjectProblem::new(problem.object.map(read_identity).transpose()?, problem.r#final, message)
    };
    let Some(sent) = problem.parts else { return Ok(read) };
    let msg::ProblemParts {
        pod,
        container,
        init_container,
        condition,
        condition_status,
        state,
        image,
        detail,
        other_bundle,
        preflight,
    } = sent;
    let mut parts = ProblemParts {
        pod,
        container,
        is_init_container: init_container,
        is_preflight: preflight,
        condition,
        condition_status,
        state,
        image,
        detail,
    };
    at_most("problem.parts", parts.texts_mut().iter().map(|text| text.len()).sum(), limits::PROBLEM_BYTES_MAX)?;
    at_most("problem.parts.other_bundle", other_bundle.len(), limits::PROBLEM_BYTES_MAX)?;
    read.parts = (parts != ProblemParts::default()).then(|| Box::new(parts));
    read.other_bundle = Some(other_bundle).filter(|name| !name.is_empty());
    Ok(read)
}

pub(super) fn write_identity(identity: &Identity) -> msg::Identity {
    msg::Identity {
        kind: Some((&identity.kind).into()),
        namespace: identity.namespace.clone(),
        name: identity.name.clone(),
    }
}

pub(super) fn read_identity(identity: msg::Identity) -> Result<Identity, WireError> {
    if identity.name.is_empty() {
        return Err(WireError::Missing("identity.name"));
    }
    Ok(Identity {
        kind: required("identity.kind", identity.kind)?.try_into()?,
        namespace: identity.namespace,
        name: identity.name,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::{Digest, Health, Sync};

    use super::*;

    #[test]
    fn message_of_a_problem_is_not_parsed() {
        let plain = ObjectProblem::new(None, false, "waits for bundle main/db (healthy)".into());
        assert_eq!(read_problem(write_problem(&plain)).unwrap(), plain);
        assert_eq!(read_problem(msg::Problem { parts: None, ..write_problem(&plain) }).unwrap(), plain);
    }

    fn crashing_report() -> Report {
        let problem = ObjectProblem::new(None, false, "crashes".into());
        Report {
            bundle: "main/web".into(),
            generation: 1,
            variant: None,
            variables: Digest::of(b""),
            sync: Sync::Applied,
            health: Health::Degraded,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: vec![ObjectProblem {
                reason: Some(ProblemReason::CrashLoop),
                is_crashing_update: true,
                ..problem
            }],
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 1,
        }
    }

    #[test]
    fn unknown_or_dropped_reasons_keep_the_digest() {
        let report = crashing_report();
        assert!(Report::try_from(msg::Report::from(&report)).unwrap().has_crashing_update());
        for reason in ["", "FromALaterRelease"] {
            let mut message = msg::Report::from(&report);
            (message.problems[0].reason, message.problems[0].crashing_update) = (reason.into(), false);
            let received = Report::try_from(message).unwrap();
            assert_eq!((received.problems[0].reason, received.has_crashing_update()), (None, false));
            assert_eq!(received.digest(), report.digest());
        }
    }

    #[test]
    fn largest_report_fits_and_keeps_the_parts_of_its_first_problem() {
        use proto_model::verdict::{IMAGES_MAX, NOTES_MAX, Note, ReleaseStatus};
        let kind = proto_model::GroupKind::of(&format!("{}/v1", "g".repeat(253)), &"K".repeat(63));
        let object = Identity { kind, namespace: "n".repeat(63), name: "a".repeat(253) };
        let text = "x".repeat(limits::PROBLEM_BYTES_MAX);
        let problem = ObjectProblem {
            parts: Some(Box::new(ProblemParts { detail: text.clone(), ..ProblemParts::default() })),
            other_bundle: Some("b".repeat(127)),
            ..ObjectProblem::new(Some(object.clone()), false, text.clone())
        };
        let report = Report {
            problems: vec![problem.clone(); limits::PROBLEMS_PER_REPORT_MAX],
            release: ReleaseStatus {
                notes: vec![Note { object, message: text.clone() }; NOTES_MAX],
                idle_images: vec![text; IMAGES_MAX],
                ..ReleaseStatus::default()
            },
            ..crashing_report()
        };
        let message = msg::Report::from(&report);
        assert!(message.encoded_len() <= limits::SYNC_REPORT_BYTES_MAX);
        assert_eq!(Report::try_from(message).unwrap().problems[0], problem);
    }
}

//! The one decoder of sentences. It recovers the fields that old spokes did not send and old hubs did not store.
//!
//! | source | function |
//! |---|---|
//! | a problem from a spoke of 0.4 or earlier, or relayed by such a replica | [`problem`] |
//! | their refusals | [`is_spoke_too_old`], [`is_diff_pending`] |
//! | a failure stored below fleet level 12 | [`failure`] |
//! | a stored defect, which has a reason only from fleet level 9 | [`is_still_rendering`], [`rendering_progress`] |
//!
//! **Invariant:** no other code decides anything by the wording of a spoke's problem or a stored failure, and nothing
//! that has fields is passed here. The forms are those of released versions, so they never change.

use crate::failure::{Failure, ReportedProblem};
use crate::problem_parts::IMAGE_NOT_FOUND;
use crate::protocol_text::{
    DIFF_PENDING, NOT_OWNED, OWNED_BY_BUNDLE, SPOKE_TOO_OLD, SUSPENDED_AT_HUB, SUSPENDED_LOCALLY, WAITS_FOR_BUNDLE,
};
use crate::{Health, ObjectProblem, ProblemParts, ProblemReason, Sync};

const OFFLINE: &str = "its spoke was not heard";
const METRIC_GATE: &str = "Healthy, but ";
const IN_DEPENDENT: &str = "unhealthy in its dependent ";
const FAILING_IN: &str = "failing in ";
const SAME_COMMIT: &str = ", which the same commit changed";
const STILL_RENDERING: &str = "is still being rendered";

/// Completes a problem that came without parts. The oldest spokes send no reason either.
#[must_use]
pub fn problem(mut problem: ObjectProblem) -> ObjectProblem {
    if problem.object.is_some() {
        problem.parts = parts(&problem.message, problem.reason).map(Box::new);
    }
    for (prefix, reason) in [
        (SUSPENDED_LOCALLY, ProblemReason::SuspendedLocally),
        (SUSPENDED_AT_HUB, ProblemReason::SuspendedAtHub),
        (WAITS_FOR_BUNDLE, ProblemReason::Dependency),
        (OWNED_BY_BUNDLE, ProblemReason::OwnedByBundle),
        (NOT_OWNED, ProblemReason::NotOwned),
    ] {
        // An object's health message can quote anything, so it must not pass for a state of the bundle.
        let applies =
            problem.object.is_none() || matches!(reason, ProblemReason::OwnedByBundle | ProblemReason::NotOwned);
        let Some(rest) = problem.message.strip_prefix(prefix).filter(|_| applies) else { continue };
        match problem.reason.get_or_insert(reason) {
            ProblemReason::Dependency | ProblemReason::OwnedByBundle => {
                problem.other_bundle = rest.split([' ', ',', ';', ':']).next().map(str::to_owned);
            }
            ProblemReason::SuspendedLocally | ProblemReason::SuspendedAtHub => {
                problem.parts = Some(Box::new(ProblemParts { detail: rest.into(), ..ProblemParts::default() }));
            }
            _ => {}
        }
    }
    problem
}

/// The inverse of [`ProblemParts::sentence`].
fn parts(message: &str, reason: Option<ProblemReason>) -> Option<ProblemParts> {
    if let Some(rejection) = ProblemParts::of_rejection(message) {
        return Some(rejection);
    }
    let (place, cause) = message.split_once(": ").unwrap_or((message, ""));
    let mut parts = ProblemParts::default();
    for name in place.split(", ") {
        match name.split(' ').collect::<Vec<_>>()[..] {
            ["Pod", pod] => parts.pod = pod.into(),
            ["container", container] => parts.container = container.into(),
            ["init", "container", container] => (parts.container, parts.is_init_container) = (container.into(), true),
            ["condition", condition, "is", status] => {
                (parts.condition, parts.condition_status) = (condition.into(), status.into());
            }
            ["Pod", pod, ..] => return Some(ProblemParts { pod: pod.into(), ..ProblemParts::default() }),
            _ => return None,
        }
    }
    let (state, mut detail) = cause.split_once(": ").filter(|(state, _)| !state.contains(' ')).unwrap_or(("", cause));
    if state == "ImagePullBackOff" || reason == Some(ProblemReason::ImagePull) && !state.is_empty() {
        let missing = detail.split_once(' ').filter(|(_, error)| *error == IMAGE_NOT_FOUND);
        let (image, error) = detail.split_once(": ").or(missing).unwrap_or((detail, ""));
        if !image.contains(' ') {
            (parts.image, detail) = (image.into(), error);
        }
    }
    Some(ProblemParts { state: state.into(), detail: detail.into(), ..parts })
}

#[must_use]
pub fn failure(sentence: &str) -> Failure {
    known_failure(sentence).unwrap_or_else(|| Failure::Undecoded { sentence: sentence.into() })
}

fn known_failure(sentence: &str) -> Option<Failure> {
    if sentence == OFFLINE {
        return Some(Failure::Offline);
    }
    if let Some(reason) = sentence.strip_prefix(METRIC_GATE) {
        return Some(Failure::MetricGate { reason: reason.into() });
    }
    let (state, rest) = sentence.split_once(": ").map_or((sentence, None), |(state, rest)| (state, Some(rest)));
    if let Some(bundle) = state.strip_prefix(IN_DEPENDENT) {
        return Some(Failure::InDependent { bundle: bundle.into(), cause: Box::new(failure(rest?)) });
    }
    if let Some(bundle) = state.strip_prefix(FAILING_IN).and_then(|bundle| bundle.strip_suffix(SAME_COMMIT)) {
        return Some(Failure::InSameCommit { bundle: bundle.into(), cause: rest.map(|rest| Box::new(failure(rest))) });
    }
    let (sync, health) = match Health::ALL.iter().find(|health| health.as_str() == state) {
        Some(health) => (Sync::Applied, *health),
        None => (*Sync::ALL.iter().find(|sync| sync.as_str() == state)?, Health::Unknown),
    };
    Some(Failure::Reported { sync, health, problem: rest.map(|rest| Box::new(reported_problem(rest))) })
}

/// The text may start with an object's kind and name.
fn reported_problem(text: &str) -> ReportedProblem {
    let plain = || ReportedProblem { message: text.into(), ..ReportedProblem::default() };
    let [kind, name, message] = text.splitn(3, ' ').collect::<Vec<_>>()[..] else { return plain() };
    match parts(message, None) {
        Some(parts) if parts.is_complete() && kind.starts_with(char::is_uppercase) => {
            ReportedProblem { object: format!("{kind} {name}"), parts, ..ReportedProblem::default() }
        }
        _ => plain(),
    }
}

/// The inverse of [`failure`], for fleet levels below 12. `Fleet::apply` stores the result.
#[must_use]
pub fn failure_sentence(failure: &Failure) -> String {
    match failure {
        Failure::Offline => OFFLINE.into(),
        Failure::MetricGate { reason } => format!("{METRIC_GATE}{reason}"),
        Failure::Reported { sync, health, problem } => {
            let state = if *sync == Sync::Applied { health.as_str() } else { sync.as_str() };
            problem.as_ref().map_or_else(|| state.into(), |problem| format!("{state}: {problem}"))
        }
        Failure::InDependent { bundle, cause } => format!("{IN_DEPENDENT}{bundle}: {}", failure_sentence(cause)),
        Failure::InSameCommit { bundle, cause } => {
            let cause = cause.as_ref().map(|cause| format!(": {}", failure_sentence(cause))).unwrap_or_default();
            format!("{FAILING_IN}{bundle}{SAME_COMMIT}{cause}")
        }
        Failure::Undecoded { sentence } => sentence.clone(),
    }
}

/// Whether a Nack says that the content needs a newer spoke. Such a spoke is old by definition.
#[must_use]
pub fn is_spoke_too_old(nack: &str) -> bool {
    nack.contains(SPOKE_TOO_OLD)
}

/// Whether the refusal of a live diff says that a host spoke is still computing it.
#[must_use]
pub fn is_diff_pending(refusal: &str) -> bool {
    refusal.contains(DIFF_PENDING)
}

#[must_use]
pub fn is_still_rendering(defect: &str) -> bool {
    defect.starts_with(STILL_RENDERING)
}

/// The end of such a defect, from its colon on. It is only shown.
#[must_use]
pub fn rendering_progress(defect: &str) -> &str {
    defect.split_once(STILL_RENDERING).map_or("", |(_, progress)| progress)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_of_released_spokes_give_their_parts() {
        for (message, expected) in [
            ("Pod web-1, container app: CrashLoopBackOff: exit code 1", "web-1|app|||CrashLoopBackOff||exit code 1"),
            ("init container db: has not finished", "|db|||||has not finished"),
            (
                "Pod j-1, container c: ImagePullBackOff: web:typo not found",
                "j-1|c|||ImagePullBackOff|web:typo|not found",
            ),
            ("container c: ImagePullBackOff: web:1: denied: no", "|c|||ImagePullBackOff|web:1|denied: no"),
            ("condition Ready is False: Late: no host: x", "||Ready|False|Late||no host: x"),
        ] {
            let mut found = parts(message, None).unwrap_or_default();
            assert_eq!(found.sentence(), message);
            assert_eq!(found.texts_mut().map(|text| text.clone()).join("|"), expected);
        }
        let stuck = parts("Pod db-1 is stuck on an abandoned revision; delete it", None).unwrap_or_default();
        assert!(stuck.pod == "db-1" && !stuck.is_complete());
        assert_eq!(parts("is invalid: spec", None), None);
    }

    #[test]
    fn stored_sentences_give_their_failures() {
        let crash = "Degraded: Job s/j Pod j-1, container c: CrashLoopBackOff: exit code 1";
        let Failure::Reported { health: Health::Degraded, problem: Some(problem), .. } = failure(crash) else {
            unreachable!("{:?}", failure(crash))
        };
        assert_eq!([&problem.object, &problem.parts.pod, &problem.parts.detail], ["Job s/j", "j-1", "exit code 1"]);
        let (bundle, cause) = (String::from("m/w"), Box::new(failure(crash)));
        for (sentence, expected) in [
            ("its spoke was not heard".into(), Failure::Offline),
            ("Healthy, but errors: 7".into(), Failure::MetricGate { reason: "errors: 7".into() }),
            ("Pending".into(), Failure::Reported { sync: Sync::Pending, health: Health::Unknown, problem: None }),
            (
                format!("unhealthy in its dependent m/w: {crash}"),
                Failure::InDependent { bundle: bundle.clone(), cause: cause.clone() },
            ),
            (
                format!("failing in m/w, which the same commit changed: {crash}"),
                Failure::InSameCommit { bundle: bundle.clone(), cause: Some(cause) },
            ),
            ("failing in m/w, which the same commit changed".into(), Failure::InSameCommit { bundle, cause: None }),
            ("it broke: somehow".into(), Failure::Undecoded { sentence: "it broke: somehow".into() }),
        ] {
            assert_eq!(failure(&sentence), expected);
            assert_eq!(failure_sentence(&expected), sentence);
        }
    }
}

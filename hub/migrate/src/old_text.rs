//! The sentences in which releases before 0.5.0 have stored why a cluster failed.
//!
//! The forms are those of released versions, so they never change.

use proto_model::failure::{Failure, ReportedProblem};
use proto_model::problem_parts::IMAGE_NOT_FOUND;
use proto_model::{Health, ProblemParts, Sync};

const OFFLINE: &str = "its spoke was not heard";
const METRIC_GATE: &str = "Healthy, but ";
const IN_DEPENDENT: &str = "unhealthy in its dependent ";
const FAILING_IN: &str = "failing in ";
const SAME_COMMIT: &str = ", which the same commit changed";

/// The inverse of [`ProblemParts::sentence`].
fn parts(message: &str) -> Option<ProblemParts> {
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
    if state == "ImagePullBackOff" {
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
    match parts(message) {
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

//! Words a spoke's problem or a cluster's failure with its cause first.
//!
//! | fields | message |
//! |---|---|
//! | Pod `web-1`, container `app`, `CrashLoopBackOff`, `exit code 1` | `CrashLoopBackOff: exit code 1; Job s/j: Pod web-1, container app` |
//! | the same in `main/web`, which shares a commit | `CrashLoopBackOff: exit code 1; failing in main/web, which the same commit changed; …` |

use proto_model::ObjectProblem;
use proto_model::failure::{Failure, ReportedProblem};
use proto_model::problem_parts::join;

use super::message::Message;
use super::words::with_more;

/// Clusters whose causes are compared; the rest are only counted.
const COMPARED_MAX: usize = 50;

/// The spoke's own sentence.
pub(super) fn with_object(problem: &ObjectProblem) -> String {
    let object = problem.object.as_ref().map(ToString::to_string).unwrap_or_default();
    name_once(&object, &problem.message)
}

/// Some messages already name the object.
fn name_once(object: &str, message: &str) -> String {
    if message.contains(object) { message.into() } else { format!("{object}: {message}") }
}

pub(super) fn cause_first(problem: &ReportedProblem) -> Message {
    match problem.parts.is_complete() {
        true => of_parts(problem.parts.cause_first(&join(": ", &[&problem.object, &problem.parts.place()]))),
        false => name_once(&problem.object, &problem.message).into(),
    }
}

fn of_parts((cause, details): (String, String)) -> Message {
    Message::new(cause).detail(&details)
}

/// What there is to say about one cluster.
pub(super) enum ClusterStatus {
    Cause(Message),
    /// Continues `NAME is`, such as `offline`.
    State(String),
}

impl From<&Failure> for ClusterStatus {
    fn from(failure: &Failure) -> Self {
        match failure.cause_first() {
            Some(parts) => Self::Cause(of_parts(parts)),
            None if *failure == Failure::Offline => Self::State("offline".into()),
            None => Self::State(failure.to_string()),
        }
    }
}

/// A failure as text, with its cause first.
#[must_use]
pub fn describe_cause(failure: &Failure) -> String {
    failure.cause_first().map_or_else(|| failure.to_string(), |parts| of_parts(parts).into())
}

/// Such as `berlin and 2 more`.
pub(super) fn place(first: &str, others: u64) -> String {
    if others == 0 { first.to_owned() } else { format!("{first} and {others} more") }
}

/// Gives the first cluster's cause once for all that share it. `statuses` has the names and statuses of up to `total`
/// clusters, and `verb` joins the two where there is no cause.
pub(super) fn of_clusters<'a>(
    mut statuses: impl Iterator<Item = (&'a str, ClusterStatus)>,
    total: u64,
    verb: &str,
) -> Option<Message> {
    let (cluster, first) = match statuses.next()? {
        (cluster, ClusterStatus::Cause(cause)) => (cluster, cause),
        (cluster, ClusterStatus::State(state)) => {
            return Some(with_more(format!("{cluster} {verb} {state}"), total - 1).into());
        }
    };
    let has_same_cause =
        |status: &ClusterStatus| matches!(status, ClusterStatus::Cause(other) if other.cause() == first.cause());
    let sharing = statuses.take(COMPARED_MAX).filter(|(_, status)| has_same_cause(status)).count() as u64;
    let message = Message::at(first.cause(), &place(cluster, sharing)).detail(first.details());
    Some(if sharing + 1 < total { message.detail(&format!("{total} clusters in all")) } else { message })
}

#[cfg(test)]
mod tests {
    use hub_migrate::old_text;

    use super::*;

    fn describe(stored: [&str; 2]) -> Option<String> {
        let statuses = stored.map(|sentence| ClusterStatus::from(&old_text::failure(sentence)));
        of_clusters(["a", "b"].into_iter().zip(statuses), 2, "is").map(String::from)
    }

    #[test]
    fn cause_comes_first_and_once() {
        for (status, expected) in [
            (
                "Degraded: Job s/j Pod j-1, container c: ImagePullBackOff: web:typo not found",
                "cannot pull image web:typo: not found (a and 1 more); Job s/j Pod j-1, container c: ImagePullBackOff",
            ),
            (
                "Degraded: Job s/j condition Ready is False: Late: no host: x",
                "no host: x (a and 1 more); Job s/j condition Ready is False: Late",
            ),
            ("Failed: Job s/j is invalid: spec", "Job s/j is invalid: spec (a and 1 more)"),
            ("unhealthy in its dependent m/w: Degraded: down", "dependent m/w: down (a and 1 more)"),
            ("Pending", "a is Pending (and 1 more cluster)"),
        ] {
            assert_eq!(describe([status; 2]).as_deref(), Some(expected));
        }
        assert_eq!(describe(["Failed: x", "Failed: y"]).as_deref(), Some("x (a); 2 clusters in all"));
    }

    #[test]
    fn failure_in_the_same_commit_leads_with_its_cause_and_merges_with_it() {
        let crash = |pod: &str| format!("Degraded: Job s/j Pod {pod}, container c: CrashLoopBackOff: exit code 1");
        let shared = format!("failing in m/w, which the same commit changed: {}", crash("j-1"));
        assert_eq!(
            describe([&shared, &crash("j-2")]).as_deref(),
            Some(
                "CrashLoopBackOff: exit code 1 (a and 1 more); failing in m/w, which the same commit changed; Job s/j Pod \
                 j-1, container c"
            )
        );
    }
}

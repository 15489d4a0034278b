//! Puts the cause of a spoke's problem first.
//!
//! Spokes of every release, and the failures in the stored history, go from the object down to the cause:
//! `Deployment.apps shop/web: Pod web-1, container app: CrashLoopBackOff: exit code 1`. This only reorders such text, and
//! decides nothing by it. Text of another form stays as it is.

use proto_model::{Health, ObjectProblem, Sync};

use super::message::Message;
use super::words::with_more;

/// Clusters whose causes are compared; the rest are only counted.
const COMPARED_MAX: usize = 50;

pub(super) fn with_object(problem: &ObjectProblem) -> String {
    // Some messages already name the object.
    match problem.object.as_ref().map(ToString::to_string) {
        Some(object) if !problem.message.contains(&object) => format!("{object}: {}", problem.message),
        _ => problem.message.clone(),
    }
}

pub(super) fn cause_first(text: &str) -> Message {
    let Some((context, cause)) = split_context(text) else { return Message::new(text) };
    match cause.strip_prefix("ImagePullBackOff: ") {
        Some(image) => {
            let image = image
                .strip_suffix(" not found")
                .filter(|name| !name.contains(' '))
                .map_or_else(|| image.to_owned(), |name| format!("{name}: not found"));
            Message::new(format!("cannot pull image {image}")).detail(&format!("{context}: ImagePullBackOff"))
        }
        None => Message::new(cause).detail(context),
    }
}

/// The context is the object's kind and name, with the Pod, container or condition.
fn split_context(text: &str) -> Option<(&str, &str)> {
    let below_object = text.splitn(3, ' ').nth(2).filter(|_| text.starts_with(char::is_uppercase))?;
    let (part, rest) = below_object.split_once(": ")?;
    let cause = match part.split(' ').next()? {
        "Pod" | "container" | "init" => rest,
        "condition" => {
            rest.split_once(": ").filter(|(reason, _)| !reason.contains(' ')).map_or(rest, |(_, cause)| cause)
        }
        _ => return None,
    };
    Some((text.strip_suffix(cause)?.strip_suffix(": ")?, cause))
}

/// Reorders a status such as `Degraded: PROBLEM`; `None` if it has no problem.
pub(super) fn of_status(status: &str) -> Option<Message> {
    if let Some(gate) = status.strip_prefix("Healthy, but ") {
        return Some(Message::new(gate));
    }
    let (state, problem) = status.split_once(": ")?;
    if let Some(dependent) = state.strip_prefix("unhealthy in its ") {
        return Some(of_status(problem).unwrap_or_else(|| problem.into()).after(&format!("{dependent}: ")));
    }
    let is_state = Health::ALL.iter().any(|known| known.as_str() == state)
        || Sync::ALL.iter().any(|known| known.as_str() == state);
    is_state.then(|| cause_first(problem))
}

/// A cluster's status as text, with its cause first.
#[must_use]
pub fn cause_of_status(status: String) -> String {
    of_status(&status).map_or(status, String::from)
}

/// Such as `berlin and 2 more`.
pub(super) fn place(first: &str, others: u64) -> String {
    if others == 0 { first.to_owned() } else { format!("{first} and {others} more") }
}

/// Gives the first cluster's cause once for all that share it. `statuses` has the names and statuses of up to `total`
/// clusters, and `verb` joins the two where there is no cause.
pub(super) fn of_clusters<'a>(
    mut statuses: impl Iterator<Item = (&'a str, String)>,
    total: u64,
    verb: &str,
) -> Option<Message> {
    let (cluster, status) = statuses.next()?;
    let Some(first) = of_status(&status) else {
        return Some(with_more(format!("{cluster} {verb} {status}"), total - 1).into());
    };
    let others = statuses.take(COMPARED_MAX).filter_map(|(_, status)| of_status(&status));
    let sharing = others.filter(|other| other.cause() == first.cause()).count() as u64;
    let message = Message::at(first.cause(), &place(cluster, sharing)).detail(first.details());
    Some(if sharing + 1 < total { message.detail(&format!("{total} clusters in all")) } else { message })
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let statuses = ["a", "b"].into_iter().map(|cluster| (cluster, status.to_owned()));
            assert_eq!(of_clusters(statuses, 2, "is").as_deref(), Some(expected));
        }
        let different = [("a", "Failed: x".to_owned()), ("b", "Failed: y".to_owned())];
        assert_eq!(of_clusters(different.into_iter(), 2, "is").as_deref(), Some("x (a); 2 clusters in all"));
    }
}

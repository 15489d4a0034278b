//! Converts a request to pull images, and its progress, to and from protobuf.

use proto_model::prepull::{Cause, PrepullQuery, Problem, Progress, Pull};
use proto_model::variant::ServiceAccount;

use super::WireError;
use crate::sync as msg;

const NAMES: [(Cause, &str); 5] = [
    (Cause::NotFound, "notFound"),
    (Cause::Denied, "denied"),
    (Cause::DiskPressure, "diskPressure"),
    (Cause::BackOff, "backOff"),
    (Cause::Rejected, "rejected"),
];

pub(super) fn write_question(query: &PrepullQuery) -> msg::PrepullQuestion {
    let (account_namespace, account_name) =
        query.account.clone().map(|account| (account.namespace, account.name)).unwrap_or_default();
    let pulls = query.pulls.iter().cloned().map(|pull| {
        let Pull { image, namespace, service_account, secrets, placement, is_daemon: daemon, is_optional: may_fail } =
            pull;
        msg::ImagePull {
            image,
            namespace,
            service_account,
            secrets,
            placement: placement.to_string(),
            daemon,
            may_fail,
        }
    });
    msg::PrepullQuestion { pulls: pulls.collect(), account_namespace, account_name }
}

pub(super) fn read_question(question: msg::PrepullQuestion) -> Result<PrepullQuery, WireError> {
    let msg::PrepullQuestion { pulls, account_namespace: namespace, account_name: name } = question;
    let account = (!name.is_empty()).then_some(ServiceAccount { namespace, name });
    Ok(PrepullQuery { pulls: pulls.into_iter().map(read_pull).collect::<Result<_, _>>()?, account })
}

fn read_pull(pull: msg::ImagePull) -> Result<Pull, WireError> {
    let msg::ImagePull { image, namespace, service_account, secrets, placement, daemon, may_fail } = pull;
    let placement = placement.parse().map_err(|_| WireError::Missing("pull.placement"))?;
    Ok(Pull { image, namespace, service_account, secrets, placement, is_daemon: daemon, is_optional: may_fail })
}

pub(super) fn write_progress(progress: &Progress) -> msg::PrepullProgress {
    let Progress { pulled, total, problem, note } = progress.clone();
    let problem = problem.map(|Problem { cause, image, detail }| {
        let name = NAMES.iter().find(|(known, _)| *known == cause).map_or("other", |(_, name)| *name);
        msg::PullProblem { cause: name.to_owned(), image, detail }
    });
    msg::PrepullProgress { pulled, total, problem, note }
}

pub(super) fn read_progress(message: msg::PrepullProgress) -> Progress {
    let problem = message.problem.map(|problem| {
        let cause = NAMES.iter().find(|(_, name)| *name == problem.cause).map_or(Cause::Other, |(cause, _)| *cause);
        Problem::new(cause, &problem.image, &problem.detail)
    });
    let mut progress = Progress { pulled: message.pulled, total: message.total, problem, note: String::new() };
    progress.add_note(&message.note);
    progress
}

//! Errors from hub requests, and the exit code for each.

use std::process::ExitCode;
use std::time::Duration;

use proto_install::failure::Failure as JoinFailure;
use proto_model::time::format_duration;
use tonic::Code;

const SELECT_CONTEXT: &str = "select the context of an authorized operator with --context or $DROVER_CONTEXT";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// None of the addresses in the context responded.
    #[error(
        "cannot reach the hub: {reasons}\ncheck that drover-hub is running and that {context} is its context \
         file, or select another with --context{}",
        ca_hint(.reasons)
    )]
    Unreachable {
        /// The error for each address.
        reasons: String,
        /// Path of the context file.
        context: String,
    },
    /// A replica answered, but none could serve the request.
    #[error("the hub is running, but cannot serve this request: {0}")]
    Unavailable(String),
    /// The replicas at these addresses answer, but know of no leader.
    #[error(
        "no quorum: no majority of the hub's replicas is reachable from {addresses}, so no leader is known there\n{reasons}start or \
         reconnect the replicas that `drover hub status` names. If the command changes something, it may still take \
         effect then; check `drover get audit` before you repeat it"
    )]
    NoQuorum {
        addresses: String,
        /// A line for each failed address. The majority may be among those that the CLI could not reach.
        reasons: String,
    },
    /// The URL given to `drover login` did not respond.
    #[error(
        "cannot reach the hub at {url}: {reason}\ncheck the URL and that drover-hub runs with --web; for a private \
         CA, pass --ca-file"
    )]
    ConsoleUnreachable { url: String, reason: String },
    /// A replica accepted the connection, but its response took too long.
    #[error(
        "the request timed out: {addresses} did not answer within {}\nthe hub is reachable but slow; allow more time \
         with --request-timeout. If the command changes something, check `drover get audit` before you repeat it",
        format_duration(.limit.as_secs())
    )]
    TimedOut { addresses: String, limit: Duration },
    /// The hub does not accept the credential, or no longer.
    #[error("access denied: {0}\n{SELECT_CONTEXT}")]
    Unauthenticated(String),
    /// The operator lacks the required role, or a usable credential.
    #[error("access denied: {0}\n{SELECT_CONTEXT}")]
    Forbidden(String),
    /// Either of those, for a job with an ID token.
    #[error("access denied: {0}\ncheck the job's $DROVER_ID_TOKEN, and the RoleBinding that has its Workload")]
    JobDenied(String),
    #[error("{0}")]
    NotFound(String),
    /// The request was rejected, for example because a precondition failed.
    #[error("{0}")]
    Refused(String),
    /// The hub is older than this program and does not have the call.
    #[error("the hub does not support this command; upgrade the hub, or use the drover version that matches it")]
    Unsupported,
    /// The spoke did not answer a live diff request.
    #[error("{0}")]
    SpokeUnavailable(String),
}

impl Error {
    /// Converts a gRPC status that is not worth retrying.
    #[must_use]
    pub fn from_status(status: &tonic::Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::Unauthenticated => Self::Unauthenticated(message),
            Code::PermissionDenied => Self::Forbidden(message),
            Code::NotFound => Self::NotFound(message),
            Code::Unimplemented => Self::Unsupported,
            // This program always sets one, so the hub does not know the field. Released hubs say so only in words.
            Code::InvalidArgument if message.starts_with("a command is required") => Self::Unsupported,
            code if message.is_empty() => {
                Self::Refused(format!("the hub returned {code:?} without a message; check the hub's log"))
            }
            _ => Self::Refused(message),
        }
    }

    fn page(&self) -> Option<&'static str> {
        Some(match self {
            Self::Unreachable { .. } => "docs/guides/networking.md",
            Self::Unavailable(_) | Self::NoQuorum { .. } => "docs/guides/operating-the-hub.md#handle-failures",
            Self::ConsoleUnreachable { .. } => "docs/guides/single-sign-on.md#serve-it-on-a-network",
            Self::TimedOut { .. } => "docs/troubleshooting.md#the-cli-or-the-hub-does-not-work",
            Self::Unauthenticated(_) | Self::Forbidden(_) => "docs/guides/access.md",
            Self::JobDenied(_) => "docs/guides/access.md#ci-without-a-stored-token",
            Self::Unsupported => "docs/upgrading.md#version-skew",
            Self::SpokeUnavailable(_) => "docs/guides/on-call.md#when-something-is-missing",
            Self::NotFound(_) | Self::Refused(_) => return None,
        })
    }

    /// Keep these in sync with the exit codes in `drover --help`.
    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Refused(_) | Self::Unsupported => 1,
            Self::Unreachable { .. }
            | Self::Unavailable(_)
            | Self::NoQuorum { .. }
            | Self::ConsoleUnreachable { .. }
            | Self::TimedOut { .. } => 3,
            Self::Unauthenticated(_) | Self::Forbidden(_) | Self::JobDenied(_) => 4,
            Self::NotFound(_) => 5,
            Self::SpokeUnavailable(_) => 8,
        })
    }
}

fn ca_hint(reasons: &str) -> &'static str {
    match proto_wire::mentions_unknown_ca(reasons) {
        true => {
            "\nif the hub has rotated its CA, this context missed the overlap; ask an admin for a new one (`drover \
             operator create`), sign in again with `drover login`, or run `drover-hub operator` on a replica's host; see \
             docs/guides/rotating-the-ca.md"
        }
        false => "",
    }
}

/// Replaces rustls's text for a connection that ended early, which names a TLS alert and links to the library's manual.
pub(crate) fn plain_cause(cause: &str) -> String {
    match cause.split_once("peer closed connection without sending TLS close_notify") {
        Some((before, _)) => format!("{before}the server closed the connection unexpectedly"),
        None => cause.to_owned(),
    }
}

/// The error with its causes, and the page of the manual if its remedies need more than a sentence.
#[must_use]
pub fn describe(error: &anyhow::Error) -> String {
    let page = match error.downcast_ref::<JoinFailure>() {
        Some(_) => Some("docs/troubleshooting.md#a-spoke-cannot-join-or-connect"),
        None => error.chain().find_map(|cause| cause.downcast_ref::<Error>()?.page()),
    };
    page.map_or_else(|| format!("{error:#}"), |page| format!("{error:#}\nsee {page}"))
}

/// The exit code for any error; 1 unless an [`Error`] is among its causes.
pub fn exit_code(error: &anyhow::Error) -> ExitCode {
    error.chain().find_map(|cause| cause.downcast_ref::<Error>()).map_or(ExitCode::FAILURE, Error::exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_an_older_hub_cannot_decode_is_unsupported() {
        let status = tonic::Status::invalid_argument("a command is required; set one field of `command`");
        assert!(matches!(Error::from_status(&status), Error::Unsupported));
    }

    #[test]
    fn names_a_page_only_where_one_helps() {
        let denied = anyhow::Error::from(Error::Forbidden("no role".into())).context("cannot approve");
        assert!(describe(&denied).starts_with("cannot approve: access denied: no role\n"));
        assert!(describe(&denied).ends_with("\nsee docs/guides/access.md"));
        let join = describe(&JoinFailure::new("image", "not found").into());
        assert!(join.ends_with("not found\nsee docs/troubleshooting.md#a-spoke-cannot-join-or-connect"), "{join}");
        assert_eq!(describe(&Error::NotFound("no cluster a".into()).into()), "no cluster a");
    }
}

//! Shortens the messages of the kubelet, the scheduler and registries to the part that names the cause.
//!
//! Whatever changes from one attempt to the next is dropped, so that a report changes only when its cause does.

use proto_model::problem_parts::IMAGE_NOT_FOUND;

use crate::object::pod::{ContainerExit, Probe};

/// The longest name that Kubernetes generates for a Pod.
const POD_NAME_BYTES_MAX: usize = 63;
const DIGEST_DIGITS_SHOWN: usize = 12;
const ELLIPSIS: &str = "…";

/// Beginnings of the clauses in which the kubelet and the runtimes wrap a registry's error.
const WRAPPERS: [&str; 14] = [
    "Back-off pulling image",
    "ErrImagePull",
    "rpc error",
    "Error response from daemon",
    "Failed to apply default image tag",
    "couldn't parse image",
    "failed to pull and unpack image",
    "failed to resolve",
    "failed to do request",
    "failed to copy",
    "failed open",
    "httpReadSeeker",
    "initializing source",
    "reading manifest",
];

pub(super) fn pod_name(name: &str) -> String {
    tail(name, POD_NAME_BYTES_MAX)
}

/// The end of `text`, in at most `bytes` bytes.
fn tail(text: &str, bytes: usize) -> String {
    if text.len() <= bytes {
        return text.to_owned();
    }
    let start = text.ceil_char_boundary(text.len() - bytes.saturating_sub(ELLIPSIS.len()));
    format!("{ELLIPSIS}{}", &text[start..])
}

/// The clauses of a pull error that say why it failed. URLs are dropped because they may be signed.
pub(super) fn pull_error(message: &str, image: &str) -> String {
    let clauses = message.split(": ").filter_map(|clause| {
        let clause = clause.split_once(" desc = ").map_or(clause, |(_, rest)| rest).trim();
        let is_wrapper = WRAPPERS.iter().any(|wrapper| clause.starts_with(wrapper));
        let is_image = !clause.contains(' ') && !image.is_empty() && clause.contains(image);
        let has_address = clause.contains("://") || clause.contains("->") || clause.starts_with("dial ");
        (!clause.is_empty() && !is_wrapper && !is_image && !has_address).then_some(clause)
    });
    clauses.collect::<Vec<_>>().join(": ")
}

/// Fits both into `bytes`. Each keeps its end, which has the tag and the root cause.
pub(super) fn image_and_error(image: &str, error: &str, bytes: usize) -> (String, String) {
    let digest_end = image.find("@sha256:").map(|at| at + "@sha256:".len() + DIGEST_DIGITS_SHOWN);
    let image = digest_end.and_then(|end| image.get(..end)).unwrap_or(image);
    let separator = match error {
        _ if error.is_empty() || image.is_empty() => "",
        IMAGE_NOT_FOUND => " ",
        _ => ": ",
    };
    let bytes = bytes.saturating_sub(separator.len());
    let image = tail(image, bytes.saturating_sub(error.len()).max(bytes / 3));
    let error = tail(error, bytes.saturating_sub(image.len()));
    (image, error)
}

/// Drops the scheduler's account of why preemption would not help.
pub(super) fn scheduling(message: &str) -> &str {
    let message = message.split(" preemption:").next().unwrap_or_default();
    message.trim_end_matches("no new claims to deallocate,").trim_end_matches([' ', '.', ','])
}

/// Drops the Pod's name and uid, which the kubelet appends to some errors.
pub(super) fn config_error(message: &str) -> &str {
    message.split(" (pod: ").next().unwrap_or_default()
}

pub(crate) fn exit(exit: &ContainerExit, has_liveness_probe: bool) -> String {
    const SIGKILL: i64 = 137;
    const SIGTERM: i64 = 143;
    let code = format!("exit code {}", exit.exit_code);
    match (exit.reason.as_str(), exit.runtime_error.0) {
        ("OOMKilled", _) => format!("OOMKilled, {code}"),
        (reason @ ("StartError" | "ContainerCannotRun"), Some(error)) => format!("{reason}, {code}: {error}"),
        (reason @ ("StartError" | "ContainerCannotRun"), None) => format!("{reason}, {code}"),
        _ if has_liveness_probe && matches!(exit.exit_code, 0 | SIGKILL | SIGTERM) => {
            format!("{code}; its liveness probe may be failing")
        }
        _ => code,
    }
}

/// Such as ` (GET /healthz on port 8080)`; empty for a command. A query may hold a token.
pub(super) fn probe(probe: &Probe) -> String {
    let Some(target) = probe.http_get.as_ref().or(probe.tcp_socket.as_ref()).or(probe.grpc.as_ref()) else {
        return String::new();
    };
    let port = target.port.as_str().map_or_else(|| target.port.to_string(), str::to_owned);
    match target.path.split('?').next().unwrap_or_default() {
        "" => format!(" (port {port})"),
        path => format!(" (GET {path} on port {port})"),
    }
}

//! Maps API server errors to a [`Failure`]: a [`Reason`] for the agent and a message without object content.

use serde_json::Value as Json;
use spoke_core::port::{Admission, Failure, Reason};

use crate::api::list;
use crate::{limits, redact};

/// The verb and target of a request, for error messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Subject {
    /// The RBAC verb: `get`, `list`, `patch`, …
    pub(crate) verb: &'static str,
    /// Such as `deployments.apps`.
    pub(crate) resource: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Subject {
    fn describe(&self) -> String {
        let place = match (self.namespace.is_empty(), self.name.is_empty()) {
            (true, _) => self.name.clone(),
            (false, true) => format!("in {}", self.namespace),
            (false, false) => format!("{}/{}", self.namespace, self.name),
        };
        format!("{} {} {place}", self.verb, self.resource).trim_end().to_owned()
    }
}

/// An error response from the API server.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Refusal {
    /// HTTP status code.
    pub(crate) code: u16,
    /// The `Status` object in the body, or `Null`.
    pub(crate) status: Json,
    /// The `Retry-After` header.
    pub(crate) retry_after_secs: Option<u64>,
}

impl Refusal {
    fn message(&self) -> &str {
        self.status["message"].as_str().unwrap_or_default()
    }

    fn causes(&self) -> impl Iterator<Item = &Json> {
        list(&self.status["details"]["causes"])
    }

    /// Whether this is a 404 for the object itself, rather than for its kind or namespace.
    pub(crate) fn is_missing_object(&self, subject: &Subject) -> bool {
        let details = &self.status["details"];
        let group = details["group"].as_str().unwrap_or_default();
        let plural = details["kind"].as_str().unwrap_or_default();
        let named = if group.is_empty() { plural.to_owned() } else { format!("{plural}.{group}") };
        self.code == 404
            && details["name"] == subject.name.as_str()
            && !subject.name.is_empty()
            && named == subject.resource
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Error {
    /// The server responded with an error.
    Refused(Refusal),
    /// There was no usable response.
    Failed(Failure),
}

impl Error {
    pub(crate) fn is_name_taken(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.status["reason"] == "AlreadyExists" && !refusal.message().contains("admission webhook"))
    }

    pub(crate) fn is_about_resource_version(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == 409 || refusal.message().to_lowercase().contains("resourceversion"))
    }

    pub(crate) fn failure(self, subject: &Subject) -> Failure {
        match self {
            Self::Refused(refusal) => failure(subject, &refusal),
            Self::Failed(mut failure) => {
                failure.message = redact::truncate_message(format!("{}: {}", subject.describe(), failure.message));
                failure
            }
        }
    }

    pub(crate) fn is_missing_object(&self, subject: &Subject) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.is_missing_object(subject))
    }

    /// Whether a webhook rejects dry-runs as such, rather than the object. Only its message shows this. Object names,
    /// field paths and flags (`--dry-run`) quoted from the object do not count.
    pub(crate) fn denies_dry_runs(&self, subject: &Subject) -> bool {
        let Self::Refused(refusal) = self else { return false };
        let denied = refusal.message().strip_prefix("admission webhook ");
        let Some((_, denial)) = denied.and_then(|rest| rest.split_once("denied the request")) else { return false };
        let denial = denial.to_lowercase().replace("dry run", "dryrun");
        let words = denial.split(|letter: char| !letter.is_alphanumeric() && !"-_./".contains(letter));
        let words = words.map(|word| word.trim_end_matches('.'));
        let mut unquoted = words.filter(|word| *word != subject.name && *word != subject.namespace);
        unquoted.any(|word| matches!(word.trim_end_matches('s'), "dryrun" | "dry-run"))
    }

    /// The paths of the fields that failed validation as nulls.
    pub(crate) fn null_fields(&self) -> impl Iterator<Item = &str> {
        let refusal = if let Self::Refused(refusal @ Refusal { code: 422, .. }) = self { Some(refusal) } else { None };
        let is_null = |cause: &&Json| cause["message"].as_str().is_some_and(|text| text.ends_with(": \"null\""));
        refusal.into_iter().flat_map(Refusal::causes).filter(is_null).filter_map(|cause| cause["field"].as_str())
    }

    pub(crate) fn is_code(&self, code: u16) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == code)
    }
}

pub(crate) fn failure(subject: &Subject, refusal: &Refusal) -> Failure {
    let reason = reason(subject, refusal);
    let secs = refusal.status["details"]["retryAfterSeconds"].as_u64();
    let secs = refusal.retry_after_secs.or(secs.filter(|secs| *secs > 0));
    let message = redacted_message(subject, refusal);
    let message = admission_denial(&message)
        .unwrap_or_else(|| format!("{}: {}", subject.describe(), redact::single_line(&message)));
    Failure {
        reason,
        message: redact::truncate_message(message),
        retry_after_millis: secs.map(|secs| secs.saturating_mul(1000).min(limits::RETRY_AFTER_MILLIS_MAX)),
        is_admission_denial: [" denied the request", " denied request:"]
            .iter()
            .any(|phrase| refusal.message().contains(phrase)),
        admission: admission(refusal.message()).map(Box::new),
    }
}

fn admission(message: &str) -> Option<Admission> {
    let quoted = |start: &str, end: char| Some(message.split_once(start)?.1.split_once(end)?.0.to_owned());
    if redact::webhook(message).is_some() {
        return quoted("webhook \"", '"').map(Admission::Webhook);
    }
    let (kind, name, _) = policy(message)?;
    Some(Admission::Policy { kind, name: name.to_owned(), binding: quoted("with binding '", '\'').unwrap_or_default() })
}

/// The kind and name of the policy that denied a request, and its sentence. The message for a mutating one names no kind.
fn policy(message: &str) -> Option<(&'static str, &str, &str)> {
    let (head, sentence) = message.split_once(" denied request:")?;
    let (kind, rest) = match head.split_once("ValidatingAdmissionPolicy '") {
        Some((_, rest)) => ("ValidatingAdmissionPolicy", rest),
        None => ("MutatingAdmissionPolicy", head.split_once("policy '").or_else(|| head.split_once("policy \""))?.1),
    };
    Some((kind, rest.split_once(['\'', '"'])?.0, sentence))
}

/// Puts the policy's own sentence first and drops the repetitions of the object's name, so that it fits into a report.
fn admission_denial(message: &str) -> Option<String> {
    let (policy, sentence) = match redact::webhook(message) {
        Some(webhook) => (webhook, message.split_once(" denied the request:")?.1),
        None => {
            let (kind, name, sentence) = policy(message)?;
            (format!("{kind} {name} denied the request"), sentence)
        }
    };
    // Kyverno starts with a heading that names the object.
    let sentence = sentence.split_once("was blocked due to the following policies").map_or(sentence, |(_, rest)| rest);
    let lines: Vec<&str> = sentence.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    (!lines.is_empty()).then(|| format!("{} ({policy})", lines.join(" ")))
}

fn reason(subject: &Subject, refusal: &Refusal) -> Reason {
    let message = refusal.message();
    let has = |part: &str| message.contains(part);
    if refusal.causes().any(|cause| cause["reason"] == "NamespaceTerminating") {
        return Reason::Terminating;
    }
    match refusal.code {
        401 => Reason::Unauthorized,
        403 if has("exceeded quota") || has("status unknown for quota") => Reason::Quota,
        403 => Reason::Forbidden,
        404 if is_namespace_missing(subject, refusal) => Reason::NoSuchNamespace,
        404 => Reason::NoSuchKind,
        // A CRD that is being deleted accepts no new objects.
        405 if has("terminating") => Reason::Terminating,
        409 | 412 => Reason::Conflict,
        // The UID of an apply is a precondition: the object has been replaced.
        422 if refusal.causes().any(|cause| cause["field"] == "metadata.uid") => Reason::Conflict,
        429 => Reason::Throttled,
        // The webhook has side effects and was not called, so the object may still be valid.
        400 if has("does not support dry run") => Reason::Webhook,
        500.. if has("failed calling webhook") || has("failed calling admission webhook") => Reason::Webhook,
        // The server reports a manifest that it cannot parse as an internal error.
        500 if has("failed to create typed patch object") || has("failed to convert new object") => Reason::Invalid,
        408 | 410 | 500.. => Reason::Server,
        400.. => Reason::Invalid,
        _ => Reason::Server,
    }
}

fn is_namespace_missing(subject: &Subject, refusal: &Refusal) -> bool {
    let details = &refusal.status["details"];
    !subject.namespace.is_empty() && details["kind"] == "namespaces" && details["name"] == subject.namespace.as_str()
}

/// The server's message, without object content.
fn redacted_message(subject: &Subject, refusal: &Refusal) -> String {
    let is_secret = subject.resource == "secrets";
    let causes: Vec<String> = refusal
        .causes()
        .filter_map(|cause| {
            let field = cause["field"].as_str().filter(|field| !field.is_empty())?;
            let message = cause["message"].as_str().unwrap_or_default();
            let message = redact::without_value(message);
            // A Secret's keys may be shown, but details about its values may not.
            let shown = if is_secret { message.split(": ").next().unwrap_or_default() } else { &message };
            Some(format!("{field}: {shown}"))
        })
        .collect();
    if refusal.code == 422 && !causes.is_empty() {
        return causes.join("; ");
    }
    // This message names a field. The value comes after the point where `without_excerpt` cuts.
    let is_type_error = refusal.message().starts_with("failed to create typed patch object");
    // Keep the webhook's name for the operator. Its message may quote the Secret.
    if is_secret && let Some(webhook) = redact::webhook(refusal.message()) {
        return webhook;
    }
    // The message of a ValidatingAdmissionPolicy can be computed from the Secret.
    if is_secret && let Some((policy, _)) = refusal.message().split_once(" denied request: ") {
        return format!("{policy} denied the request");
    }
    // Omit the byte offset into the value that ends the original message.
    if is_secret && refusal.message().contains("illegal base64 data") {
        return "data: illegal base64 data; encode it, or put the text under stringData".into();
    }
    if is_secret && !is_type_error && matches!(refusal.code, 400 | 422 | 500) {
        return format!("rejected with HTTP status {}", refusal.code);
    }
    match redact::without_excerpt(refusal.message()) {
        "" => format!("HTTP status {}", refusal.code),
        message => message.to_owned(),
    }
}

pub(crate) fn unreachable(cause: &dyn std::fmt::Display) -> Error {
    let message = format!("cannot reach the API server: {cause}");
    Error::Failed(Failure::new(Reason::Unreachable, message))
}

/// A failure detected by the spoke, not reported by the server.
pub(crate) fn new_failure(reason: Reason, message: impl Into<String>) -> Failure {
    Failure::new(reason, redact::truncate_message(message.into()))
}

pub(crate) fn from_kube(error: &kube::Error) -> Error {
    match error {
        kube::Error::Api(status) => Error::Refused(Refusal {
            code: status.code,
            status: serde_json::to_value(status.as_ref()).unwrap_or_default(),
            retry_after_secs: None,
        }),
        kube::Error::SerdeError(_) => {
            Error::Failed(new_failure(Reason::Server, "cannot parse the API server's response"))
        }
        other => unreachable(&Chain(other)),
    }
}

/// Displays an error with its causes, skipping those that the previous message already contains.
pub(crate) struct Chain<'a>(pub(crate) &'a (dyn std::error::Error + 'static));

impl std::fmt::Display for Chain<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)?;
        let mut next = self.0.source();
        let mut last = self.0.to_string();
        while let Some(error) = next {
            let text = error.to_string();
            if !last.contains(&text) {
                write!(f, ": {text}")?;
            }
            last = text;
            next = error.source();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn subject() -> Subject {
        Subject { verb: "patch", resource: "configmaps".into(), namespace: "shop".into(), name: "x".into() }
    }

    fn of(code: u16, status: Json) -> Failure {
        failure(&subject(), &Refusal { code, status, retry_after_secs: None })
    }

    #[test]
    fn maps_responses_to_reasons() {
        let namespace =
            json!({"message": "namespaces \"shop\" not found", "details": {"kind": "namespaces", "name": "shop"}});
        let gone = json!({"message": "the server could not find the requested resource", "details": {}});
        let terminating = json!({"message": "forbidden", "details": {"causes": [{"reason": "NamespaceTerminating", "field": "metadata.namespace"}]}});
        for (code, status, expected) in [
            (404, namespace, Reason::NoSuchNamespace),
            (404, gone, Reason::NoSuchKind),
            (404, Json::Null, Reason::NoSuchKind),
            (403, terminating, Reason::Terminating),
            (403, json!({"message": "pods \"x\" is forbidden: exceeded quota: q, requested: pods=1"}), Reason::Quota),
            (403, json!({"message": "User \"u\" cannot patch"}), Reason::Forbidden),
            (409, json!({"message": "Precondition failed"}), Reason::Conflict),
            (422, json!({"message": "invalid"}), Reason::Invalid),
            (400, json!({"message": "bad"}), Reason::Invalid),
            (400, json!({"message": "admission webhook \"w\" does not support dry run"}), Reason::Webhook),
            (
                500,
                json!({"message": "Internal error occurred: failed calling webhook \"w\": timeout"}),
                Reason::Webhook,
            ),
            (
                500,
                json!({"message": "failed to create typed patch object (a/b; v1, Kind=C): .x: field not declared in schema"}),
                Reason::Invalid,
            ),
            (
                500,
                json!({"message": "failed to convert new object (a/b; /v1, Kind=C) to proper version: illegal base64 data at input byte 4"}),
                Reason::Invalid,
            ),
            (500, json!({"message": "etcdserver: request timed out"}), Reason::Server),
            (503, Json::Null, Reason::Server),
            (401, Json::Null, Reason::Unauthorized),
            (429, Json::Null, Reason::Throttled),
        ] {
            assert_eq!(of(code, status.clone()).reason, expected, "{code} {status}");
        }
    }

    #[test]
    fn distinguishes_rejected_dry_run_from_rejected_object() {
        for (denial, expected) in [
            ("dry runs are not supported", true),
            ("cannot serve DryRun", true),
            ("no side effects in a dry-run.", true),
            ("replicas must be 2", false),
            ("Deployment dry-run-report has no limits", false),
            ("spec.dryRun must be false", false),
            ("label example.com/dry-run is required", false),
            ("argument --dry-run is forbidden", false),
        ] {
            let status =
                json!({"message": format!("admission webhook \"dryrun.example.com\" denied the request: {denial}")});
            let error = Error::Refused(Refusal { code: 400, status, retry_after_secs: None });
            assert_eq!(error.denies_dry_runs(&subject()), expected, "{denial}");
        }
    }

    #[test]
    fn distinguishes_missing_object_from_missing_namespace() {
        let status = json!({"details": {"kind": "configmaps", "name": "x"}});
        assert!(Refusal { code: 404, status, retry_after_secs: None }.is_missing_object(&subject()));
        let status = json!({"details": {"kind": "namespaces", "name": "shop"}});
        assert!(!Refusal { code: 404, status, retry_after_secs: None }.is_missing_object(&subject()));
    }

    #[test]
    fn messages_name_fields_but_not_values() {
        let causes = json!({"message": "ConfigMap \"x\" is invalid: data[a]: Invalid value: \"s3cret\": bad", "details": {"causes": [
            {"reason": "FieldValueInvalid", "field": "data[a]", "message": "Invalid value: \"s3cret\": bad"}]}});
        assert_eq!(of(422, causes).message, "patch configmaps shop/x: data[a]: Invalid value: bad");
        let plain = json!({"message": "Secret in version \"v1\" cannot be handled: s3cret"});
        let is_secret = Subject { resource: "secrets".into(), ..subject() };
        let failure = failure(&is_secret, &Refusal { code: 400, status: plain, retry_after_secs: None });
        assert_eq!(failure.message, "patch secrets shop/x: rejected with HTTP status 400");
        let policy =
            json!({"message": "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: s3cret is weak"});
        let message = redacted_message(&is_secret, &Refusal { code: 403, status: policy, retry_after_secs: None });
        assert_eq!(message, "ValidatingAdmissionPolicy 'p' with binding 'b' denied the request");
    }

    #[test]
    fn admission_denial_starts_with_the_policys_sentence() {
        let message = "admission webhook \"validate.kyverno.svc-fail\" denied the request: \n\nresource ConfigMap/shop/x was \
                       blocked due to the following policies \n\nrequire-labels:\n  check-team: label team is required\n";
        assert_eq!(
            of(400, json!({"message": message})).message,
            "require-labels: check-team: label team is required (admission webhook \"validate.kyverno.svc-fail\" denied the request)"
        );
        let secret = Subject { resource: "secrets".into(), ..subject() };
        let refusal = Refusal { code: 400, status: json!({"message": message}), retry_after_secs: None };
        assert!(!failure(&secret, &refusal).message.contains("label team"));
    }

    #[test]
    fn names_the_mutating_policy_that_denied_a_request() {
        let message =
            "pods \"web\" is forbidden: policy 'sidecar' with binding 'all' denied request: no such key: labels";
        let failure = of(403, json!({"message": message}));
        assert_eq!(failure.message, "no such key: labels (MutatingAdmissionPolicy sidecar denied the request)");
        let policy =
            Admission::Policy { kind: "MutatingAdmissionPolicy", name: "sidecar".into(), binding: "all".into() };
        assert_eq!(failure.admission.as_deref(), Some(&policy));
    }

    #[test]
    fn retry_after_is_kept_and_capped() {
        let refusal = Refusal { code: 429, status: Json::Null, retry_after_secs: Some(2) };
        assert_eq!(failure(&subject(), &refusal).retry_after_millis, Some(2_000));
        let refusal = Refusal { retry_after_secs: Some(u64::MAX), ..refusal };
        assert_eq!(failure(&subject(), &refusal).retry_after_millis, Some(limits::RETRY_AFTER_MILLIS_MAX));
    }

    #[test]
    fn classifies_admission_denials_whatever_their_status_and_length() {
        let long = format!("admission webhook \"a.example\" denied the request: {}", "no ".repeat(1_000));
        for (code, message, is_denial) in [
            (400, long.as_str(), true),
            (422, "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no", true),
            (403, "User \"u\" cannot create resource \"secrets\"", false),
            (500, "failed calling webhook \"a.example\": timeout", false),
        ] {
            assert_eq!(of(code, json!({"message": message})).is_admission_denial, is_denial, "{message}");
        }
    }
}

//! Errors of the JSON API: a gRPC code and message, under the HTTP status that `google.rpc.Code` assigns.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::{FieldViolation, StatusExt as _};

pub(super) struct Error {
    status: StatusCode,
    code: Code,
    message: String,
    violations: Vec<FieldViolation>,
    allow: Option<&'static str>,
}

impl Error {
    pub(super) fn new(status: StatusCode, code: Code, message: String) -> Self {
        Self { status, code, message, allow: None, violations: Vec::new() }
    }

    pub(super) fn method_not_allowed(method: &str, allow: &'static str) -> Self {
        let message = format!("{method} accepts only {allow}");
        Self { allow: Some(allow), ..Self::new(StatusCode::METHOD_NOT_ALLOWED, Code::Unimplemented, message) }
    }

    pub(super) fn line(&self) -> String {
        let mut error = json!({"code": describe(self.code).0, "message": self.message});
        if self.code == Code::InvalidArgument {
            let violation = |field: &str, description: &str| json!({"field": field, "description": description});
            let mut all: Vec<_> =
                self.violations.iter().map(|known| violation(&known.field, &known.description)).collect();
            all.extend(all.is_empty().then(|| violation("", &self.message)));
            error["details"] = json!([{"@type": "type.googleapis.com/google.rpc.BadRequest", "fieldViolations": all}]);
        }
        format!("{}\n", json!({"error": error}))
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let http = StatusCode::from_u16(describe(status.code()).1).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let violations = status.get_details_bad_request().map(|details| details.field_violations).unwrap_or_default();
        Self { violations, ..Self::new(http, status.code(), status.message().to_owned()) }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let mut response = (self.status, [(header::CONTENT_TYPE, "application/json")], self.line()).into_response();
        let challenge = (self.code == Code::Unauthenticated).then_some((header::WWW_AUTHENTICATE, "Bearer"));
        let extra = challenge.into_iter().chain(self.allow.map(|allow| (header::ALLOW, allow)));
        response.headers_mut().extend(extra.map(|(name, value)| (name, HeaderValue::from_static(value))));
        response
    }
}

fn describe(code: Code) -> (&'static str, u16) {
    match code {
        Code::Ok => ("OK", 200),
        Code::Cancelled => ("CANCELLED", 499),
        Code::Unknown => ("UNKNOWN", 500),
        Code::InvalidArgument => ("INVALID_ARGUMENT", 400),
        Code::DeadlineExceeded => ("DEADLINE_EXCEEDED", 504),
        Code::NotFound => ("NOT_FOUND", 404),
        Code::AlreadyExists => ("ALREADY_EXISTS", 409),
        Code::PermissionDenied => ("PERMISSION_DENIED", 403),
        Code::ResourceExhausted => ("RESOURCE_EXHAUSTED", 429),
        Code::FailedPrecondition => ("FAILED_PRECONDITION", 400),
        Code::Aborted => ("ABORTED", 409),
        Code::OutOfRange => ("OUT_OF_RANGE", 400),
        Code::Unimplemented => ("UNIMPLEMENTED", 501),
        Code::Internal => ("INTERNAL", 500),
        Code::Unavailable => ("UNAVAILABLE", 503),
        Code::DataLoss => ("DATA_LOSS", 500),
        Code::Unauthenticated => ("UNAUTHENTICATED", 401),
    }
}

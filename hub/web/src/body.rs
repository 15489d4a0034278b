//! Reads request bodies, within limits on size and time.

use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use proto_model::limits;

/// On failure, returns the status and message of the response.
pub(crate) async fn read(body: Body) -> Result<Bytes, (StatusCode, String)> {
    let (bytes_max, secs_max) = (limits::WEB_BODY_BYTES_MAX, limits::WEB_BODY_SECS_MAX);
    let too_large = || (StatusCode::PAYLOAD_TOO_LARGE, format!("the request body is larger than {bytes_max} bytes"));
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }
    match tokio::time::timeout(Duration::from_secs(secs_max), Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(_)) => Err((StatusCode::BAD_REQUEST, "the request body is truncated".into())),
        Err(_) => Err((StatusCode::REQUEST_TIMEOUT, format!("the request body took longer than {secs_max} seconds"))),
    }
}

/// The first value of a field in a form or query string.
pub(crate) fn field(encoded: impl AsRef<[u8]>, name: &str) -> Option<String> {
    url::form_urlencoded::parse(encoded.as_ref()).find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
}

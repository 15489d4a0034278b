//! Refuses an invalid request, with details that programs can read.

use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

/// Headers carry the message three times, and stock clients accept 8 KiB of them.
const MESSAGE_BYTES_MAX: usize = 1_024;

/// `INVALID_ARGUMENT` with a `google.rpc.BadRequest`.
pub(super) fn invalid_field(field: &str, message: impl Into<String>) -> Status {
    let message = proto_model::printable::truncate(message.into(), MESSAGE_BYTES_MAX);
    let details = ErrorDetails::with_bad_request_violation(field, &message);
    Status::with_error_details(Code::InvalidArgument, message, details)
}

//! Limits for credentials, sessions and role bindings.

use super::{ENTRY_BYTES_MAX, OPERATOR_CERTIFICATE_SECS};

const DAY_SECS: u64 = 24 * 3600;

/// Longest lifetime of an operator's certificate or an API token.
pub const CREDENTIAL_SECS_MAX: u64 = OPERATOR_CERTIFICATE_SECS;
/// Default lifetime of an API token.
pub const API_TOKEN_SECS: u64 = 90 * DAY_SECS;
/// The CLI warns this long before its credential expires, but only in the last third of its lifetime.
pub const EXPIRY_WARNING_SECS: u64 = 30 * DAY_SECS;
/// Recorded certificates and API tokens that have not expired.
pub const CREDENTIALS_MAX: usize = 5_000;
/// How long an expired credential stays in the list.
pub const EXPIRED_CREDENTIAL_KEPT_SECS: u64 = 30 * DAY_SECS;
/// Revoked names of operators and users.
pub const REVOKED_NAMES_MAX: usize = 10_000;
/// How long a revoked name is remembered. By then everything that it covers has expired.
pub const REVOKED_NAME_KEPT_SECS: u64 = 400 * DAY_SECS;
/// Longest name of a single-sign-on user or group.
pub const USER_NAME_BYTES_MAX: usize = 256;
/// Lifetime of a session that comes from a sign-in code.
pub const SESSION_SECS: u64 = 12 * 3600;
/// Longest lifetime of a single-sign-on user's session.
pub const USER_SESSION_SECS_MAX: u64 = 7 * DAY_SECS;
/// Default lifetime of a sign-in code.
pub const SIGN_IN_CODE_SECS: u64 = 5 * 60;
pub const SIGN_IN_CODE_SECS_MAX: u64 = 12 * 3600;
/// Longest session token or sign-in code. Browsers drop cookies of more than 4,096 bytes.
pub const BEARER_TOKEN_BYTES_MAX: usize = 3_500;
/// Shortest time between two checks of whether an open stream is still allowed.
pub const STREAM_ACCESS_CHECK_MILLIS: u64 = 100;
pub const ROLE_BINDINGS_MAX: usize = 1_000;
/// Largest spec of a role binding, as JSON.
pub const ROLE_BINDING_BYTES_MAX: usize = 16 * 1024;
/// Bundles that one `GetCaller` request can ask about.
pub const CALLER_BUNDLES_MAX: usize = 1_000;

const _: () = assert!(REVOKED_NAME_KEPT_SECS > CREDENTIAL_SECS_MAX + DAY_SECS);
const _: () = assert!(2 * ROLE_BINDING_BYTES_MAX < ENTRY_BYTES_MAX);

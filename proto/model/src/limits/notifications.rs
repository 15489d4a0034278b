//! Limits of notifications.

pub const RECEIVERS_MAX: usize = 64;
pub const NOTIFICATIONS_PER_SOURCE_MAX: usize = 32;
/// Entries in the `bundles` or `sources` of one Notification.
pub const NOTIFICATION_FILTERS_MAX: usize = 200;
/// The text of one message. The middle of a longer one is cut.
pub const NOTIFICATION_TEXT_BYTES_MAX: usize = 500;
/// Undelivered messages per receiver. Beyond it, the oldest are dropped.
pub const NOTIFICATIONS_QUEUED_MAX: usize = 1_000;
/// The age at which an undelivered message is dropped.
pub const NOTIFICATION_AGE_SECS_MAX: u64 = 24 * 3_600;
/// Messages that are sent before the progress is written to the log. A leader change can repeat this many.
pub const NOTIFICATIONS_PER_BATCH_MAX: usize = 20;
/// How often the leader looks for new events.
pub const NOTIFICATION_SCAN_MILLIS: u64 = 500;
/// One request, from connecting to the end of the response.
pub const NOTIFICATION_REQUEST_SECS_MAX: u64 = 15;
/// The part of a response that is read.
pub const NOTIFICATION_RESPONSE_BYTES_MAX: usize = 16 * 1024;
/// The delay after the first failure. It doubles up to [`NOTIFICATION_BACKOFF_SECS_MAX`].
pub const NOTIFICATION_BACKOFF_SECS_MIN: u64 = 1;
pub const NOTIFICATION_BACKOFF_SECS_MAX: u64 = 300;
/// The longest `Retry-After` that is honoured.
pub const NOTIFICATION_RETRY_AFTER_SECS_MAX: u64 = 3_600;
/// How long a commit's status stays pending after the next commit was accepted.
pub const SUPERSEDED_PENDING_SECS_MAX: u64 = 3_600;
/// Commits besides the head whose status may be pending, per source and Notification.
pub const SUPERSEDED_PENDING_COMMITS_MAX: usize = 5;

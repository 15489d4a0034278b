//! Limits of the status views and notifications.

pub use hub_core::limits::*;

/// Versions listed for one bundle in one group of clusters.
pub const CELL_VERSIONS_MAX: usize = 10;
pub const VERSION_EXAMPLE_CLUSTERS_MAX: usize = 3;
pub const VERSION_IMAGES_MAX: usize = 200;
pub const VERSION_CHARTS_MAX: usize = 20;

/// Distinct sets of changes that are listed for one rollout.
pub const CHANGE_SETS_MAX: usize = 100;
pub const CHANGED_OBJECTS_MAX: usize = 100;
pub const CHANGED_FIELDS_MAX: usize = 50;
pub const CHANGED_VARIABLES_MAX: usize = 50;
/// One value of a changed field.
pub const CHANGED_VALUE_BYTES_MAX: usize = 2 * 1024;
/// All paths and values in one response.
pub const CHANGES_TEXT_BYTES_MAX: usize = 512 * 1024;
/// Manifests that are parsed to answer one request, counted each time.
pub const CHANGES_READ_BYTES_MAX: usize = 128 * 1024 * 1024;

/// Different variants that are searched for a revert of a commit which cannot succeed at present.
pub const REVERT_SAMPLE_VARIANTS_MAX: usize = 100;

/// The text of one message. The middle of a longer one is cut.
pub const NOTIFICATION_TEXT_BYTES_MAX: usize = 500;
/// The age at which an undelivered message is dropped.
pub const NOTIFICATION_AGE_SECS_MAX: u64 = 24 * 3_600;
/// The delay after the first failure. It doubles up to [`NOTIFICATION_BACKOFF_SECS_MAX`].
pub const NOTIFICATION_BACKOFF_SECS_MIN: u64 = 1;
pub const NOTIFICATION_BACKOFF_SECS_MAX: u64 = 300;
/// The longest `Retry-After` that is honoured.
pub const NOTIFICATION_RETRY_AFTER_SECS_MAX: u64 = 3_600;
/// How long a commit's status stays pending after the next commit was accepted.
pub const SUPERSEDED_PENDING_SECS_MAX: u64 = 3_600;
/// Commits besides the head whose status may be pending, per source and Notification.
pub const SUPERSEDED_PENDING_COMMITS_MAX: usize = 5;
/// Replaces [`SUPERSEDED_PENDING_SECS_MAX`] where the status covers a stage of a promotion.
pub const STAGED_PENDING_SECS_MAX: u64 = 14 * 86_400;
/// Replaces [`SUPERSEDED_PENDING_COMMITS_MAX`] there. It is below the number of heads that a source remembers.
pub const STAGED_PENDING_COMMITS_MAX: usize = 40;

/// Length of a hold's or problem's message in the status index.
pub const STATUS_TEXT_BYTES_MAX: usize = 600;
/// Length of the message that names a cluster's worst deployment.
pub const STATUS_CLUSTER_TEXT_BYTES_MAX: usize = 300;
pub const SUMMARY_COMMITS_MAX: usize = 10;
pub const SUMMARY_ERRORS_MAX: usize = 20;

/// Memory for the recent changes from which a watch can resume.
pub const INDEX_JOURNAL_BYTES_MAX: usize = 16 * 1024 * 1024;

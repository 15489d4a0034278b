//! Limits on committing new images to Git.

/// Marked lines in one source.
pub const IMAGE_MARKERS_MAX: usize = 10_000;
/// Longest value on a marked line.
pub const IMAGE_VALUE_BYTES_MAX: usize = 512;
/// Commits of a branch that are fetched and searched for a revert.
pub const IMAGE_HISTORY_COMMITS_MAX: u32 = 1_000;
/// Pushes of one update while others keep moving the branch.
pub const IMAGE_PUSH_ATTEMPTS_MAX: u32 = 5;
/// The report of the process that updates images, which lists every marked line.
pub const IMAGE_REPORT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Pull requests per page. This is Gitea's default maximum.
pub const PULL_REQUESTS_PER_PAGE_MAX: usize = 50;
/// Pages that are read of the open pull requests, and of the closed ones.
pub const PULL_REQUEST_PAGES_MAX: usize = 10;
pub const PULL_REQUEST_RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;
pub const PULL_REQUEST_SECS_MAX: u64 = 60;

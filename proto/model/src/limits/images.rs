//! Limits of image policies and of requests to container registries.

pub const IMAGE_POLICIES_PER_SOURCE_MAX: usize = 500;
/// A policy's `semver`, `pattern` or `extract`.
pub const IMAGE_RULE_BYTES_MAX: usize = 512;
/// The compiled form of a policy's `pattern`.
pub const IMAGE_PATTERN_COMPILED_BYTES_MAX: usize = 256 * 1024;
pub const IMAGE_KEY_BYTES_MAX: usize = 4 * 1024;
pub const IMAGE_POLL_SECS_DEFAULT: u64 = 300;
/// The shortest time between two polls of a repository, however many webhooks arrive.
pub const IMAGE_POLL_MILLIS_MIN: u64 = 1_000;
/// The delay after a failed poll or commit. It doubles with each failure, up to the policy's interval.
pub const IMAGE_RETRY_SECS_MIN: u64 = 5;
/// How long a new image waits for its source's other polls in flight, so that their images share one commit.
pub const IMAGE_BATCH_MILLIS_MAX: u64 = 10_000;
/// Repositories of one registry that are polled at once.
pub const REGISTRY_POLLS_PER_HOST_MAX: usize = 4;
/// Sources whose marked lines are updated at once.
pub const IMAGE_WRITERS_MAX: usize = 4;
/// Marked lines in the status of one policy. The others are only counted.
pub const IMAGE_MARKERS_LISTED_MAX: usize = 20;
/// One request, from connecting to the end of the response.
pub const REGISTRY_REQUEST_SECS_MAX: u64 = 30;
/// All requests of one poll.
pub const REGISTRY_POLL_SECS_MAX: u64 = 600;
/// The page size that is asked for. Amazon ECR rejects a larger one.
pub const REGISTRY_PAGE_TAGS: usize = 1_000;
pub const REGISTRY_PAGES_MAX: usize = 2_000;
pub const REGISTRY_TAGS_MAX: usize = 200_000;
/// One page of tags. Some registries ignore the page size, and Google's adds details of every manifest.
pub const REGISTRY_PAGE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A manifest, a token or a signature.
pub const REGISTRY_DOCUMENT_BYTES_MAX: usize = 4 * 1024 * 1024;
pub const REGISTRY_REDIRECTS_MAX: usize = 5;
/// The signatures of one image that are tried, in each format.
pub const REGISTRY_SIGNATURES_MAX: usize = 32;
/// The pause after status 429 without `Retry-After`.
pub const REGISTRY_RETRY_AFTER_SECS_DEFAULT: u64 = 60;
/// The longest `Retry-After` that is honoured.
pub const REGISTRY_RETRY_AFTER_SECS_MAX: u64 = 6 * 3_600;

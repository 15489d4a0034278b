//! Limits of requests to container registries.

pub use hub_desired::limits::*;

/// One request, from connecting to the end of the response.
pub const REGISTRY_REQUEST_SECS_MAX: u64 = 30;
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
/// The layer of an artifact, as it is downloaded.
pub const ARTIFACT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The `index.yaml` of a chart repository. Helm, which saves it, may write no larger file.
pub const CHART_INDEX_BYTES_MAX: usize = 64 * 1024 * 1024;

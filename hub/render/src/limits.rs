//! Limits of rendering.

pub use hub_desired::limits::*;

/// CPU time of one process.
pub const RENDER_CPU_SECS_MAX: u64 = 90;
/// Resident memory of one process.
pub const RENDER_MEMORY_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// Address space of one process. Go reserves far more than it uses.
pub const RENDER_ADDRESS_BYTES_MAX: u64 = 16 * 1024 * 1024 * 1024;
/// Standard output of one process.
pub const RENDER_OUTPUT_BYTES_MAX: usize = BUNDLE_BYTES_MAX;
/// Standard error of one process.
pub const RENDER_STDERR_BYTES_MAX: usize = 256 * 1024;
/// Length of the standard error excerpt shown to the user.
pub const RENDER_STDERR_SHOWN_BYTES_MAX: usize = 800;
/// Largest file that a process may write.
pub const RENDER_FILE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Open files of one process.
pub const RENDER_FILES_OPEN_MAX: u64 = 1_024;
/// Interval between checks of a process's memory use.
pub const RENDER_POLL_MILLIS: u64 = 10;
/// Total size of the cached archives of remote charts.
pub const CHART_CACHE_BYTES_MAX: u64 = 1 << 30;
/// Renderings whose CRDs are cached for the charts that depend on them.
pub const CRD_CACHE_ENTRIES_MAX: usize = 1_024;
/// Passed checks that are remembered in memory.
pub const LATE_PASSED_CHECKS_MAX: usize = 20_000;
/// The values of one ConfigMap or Secret, as the API server limits them.
pub const CONFIG_DATA_BYTES_MAX: usize = 1024 * 1024;
/// The annotations of one object, likewise.
pub const ANNOTATIONS_BYTES_MAX: usize = 256 * 1024;
/// Clusters whose late values are sampled for one rendering.
pub const LATE_SAMPLES_MAX: usize = 256;
/// Regular expressions, and arguments of string functions, that each late value is tested against.
pub const LATE_LITERALS_MAX: usize = 512;
/// Different words of a bundle's files among which late values are looked up.
pub const LATE_WORDS_MAX: usize = 1_000_000;
/// Total size of the cached shared renderings, as JSON.
pub const LATE_CACHE_BYTES_MAX: usize = 8 << 20;
/// Length of the annotation that lists an object's decrypted fields. Beyond it, the whole object is masked.
pub const DECRYPTED_PATHS_BYTES_MAX: usize = 8 * 1024;
/// The layer of an OCI artifact after decompression.
pub const ARTIFACT_UNPACKED_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// Remote Kustomize bases and `from` folders of one source.
pub const REMOTE_BASES_MAX: usize = 1_000;

const _: () = assert!(RENDER_MEMORY_BYTES_MAX < RENDER_ADDRESS_BYTES_MAX);
const _: () = assert!(RENDER_STDERR_SHOWN_BYTES_MAX < RENDER_STDERR_BYTES_MAX);

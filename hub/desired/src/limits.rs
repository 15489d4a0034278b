//! Limits of declarations, their input files and the desired state.

pub use proto_model::limits::*;
pub use proto_yaml::limits::*;

/// Longest image, image pattern or chart name. With the limits above, a cell fits in a page.
pub const VERSION_TEXT_BYTES_MAX: usize = 400;

/// Largest file read from a source. Projects ship all their CRDs in one file, and such files have exceeded 4 MiB.
pub const FILE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Largest `drover.yaml`.
pub const DECLARATION_BYTES_MAX: usize = 1024 * 1024;
/// Total size of one source's declaration files.
pub const DECLARATIONS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Total size of one source's kustomizations and chart metadata, which are read to find each bundle's input files.
pub const BUILD_FILES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Paths in the tree of one commit.
pub const TREE_PATHS_MAX: usize = 200_000;
/// Total size of one bundle's input files.
pub const BUNDLE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Folders that one kustomization may include.
pub const KUSTOMIZATION_FOLDERS_MAX: usize = 1_000;
/// Nesting depth of Kustomize bases.
pub const KUSTOMIZATION_DEPTH_MAX: usize = 64;
/// Patches of one bundle, its overrides included.
pub const PATCHES_PER_BUNDLE_MAX: usize = 500;
/// Total size of one bundle's patch files, counting a file once per reference.
pub const PATCH_BYTES_PER_BUNDLE_MAX: usize = 4 * 1024 * 1024;
/// Different renderings of one bundle: combinations of target, overrides and early variables.
pub const RENDERINGS_PER_BUNDLE_MAX: usize = 1_000;
/// Variables that one rendering binds late. Further ones are bound early.
pub const LATE_VARIABLES_MAX: usize = 16;
/// Refused samples of one rendering that hold only their clusters. Each costs another round of samples, and more hold the bundle.
pub const LATE_REFUSALS_MAX: usize = 8;
/// Further renderings of a dependency that a chart tries for its CRDs, if the first fails.
pub const PROVIDER_FALLBACKS_MAX: usize = 8;
/// Concurrent renderings per source, not counting slow ones. Also limited to one per core.
pub const CONCURRENT_RENDERINGS_MAX: usize = 8;
/// Input files of all renderings of one source, counting a file once per rendering.
pub const INPUT_FILES_PER_SOURCE_MAX: usize = 2_000_000;
/// Paths scanned to find the input files of one source's bundles, counting a path once per bundle.
pub const SCANNED_PATHS_PER_SOURCE_MAX: usize = 50_000_000;
pub const BUNDLES_PER_SOURCE_MAX: usize = 10_000;
/// Patterns in the `folders` of one declaration.
pub const FOLDER_GLOBS_MAX: usize = 100;
/// Folders that the patterns of one source are compared with, counted once per pattern.
pub const FOLDER_COMPARISONS_MAX: usize = 5_000_000;
/// Protected kinds that one rollout policy names.
pub const PROTECTED_KINDS_MAX: usize = 64;
pub const CLUSTERS_MAX: usize = 50_000;
/// People whose approval one wave can need.
pub const APPROVERS_MAX: u32 = 10;
pub const APPROVER_GROUPS_MAX: usize = 20;
/// Policies in one source's `may.rollouts`.
pub const PERMITTED_POLICIES_MAX: usize = 20;
/// Defects stored per source, in addition to one per bundle; the rest are only counted.
pub const DEFECTS_MAX: usize = 200;
/// Defects shown per bundle; the rest are only counted. Far below the per-source limit, so that one bundle cannot hide
/// the others.
pub const DEFECTS_PER_BUNDLE_MAX: usize = 50;
/// Length of a defect's message and of its file name. Both can quote file content.
pub const DEFECT_BYTES_MAX: usize = 1_024;
/// Variables bound by one bundle.
pub const VARIABLES_PER_BUNDLE_MAX: usize = 200;
/// Variables of one cluster, or of one variable set.
pub const VARIABLES_PER_SET_MAX: usize = 1_000;
/// Variable sets of one source.
pub const VARIABLE_SETS_PER_SOURCE_MAX: usize = 1_000;
/// Health checks sent to a spoke for one bundle, including fleet-wide ones.
pub const HEALTH_CHECKS_PER_BUNDLE_MAX: usize = 100;
/// Health checks that one source declares for the fleet.
pub const HEALTH_CHECKS_PER_SOURCE_MAX: usize = 500;
pub const HEALTH_CHECK_NAMES_MAX: usize = 50;
/// Entries of one bundle's `ignore`.
pub const IGNORES_PER_BUNDLE_MAX: usize = 100;
/// Fields of one entry of `ignore`.
pub const IGNORED_FIELDS_MAX: usize = 100;
/// Length of the JSON pointer of an ignored field.
pub const IGNORED_FIELD_BYTES_MAX: usize = 1_024;
/// Former bundles that one bundle replaces.
pub const REPLACES_PER_BUNDLE_MAX: usize = 50;
/// Targets or overrides of one bundle.
pub const TARGETS_PER_BUNDLE_MAX: usize = 100;
pub const WAVES_PER_POLICY_MAX: usize = 100;
pub const COVER_LABELS_MAX: usize = 8;
/// The clusters that `cover` adds to one wave.
pub const COVER_CLUSTERS_MAX: usize = 20;
/// The overrides of a bundle with `cover`, as one log entry lists them.
pub const COVER_OVERRIDES_BYTES_MAX: usize = 48 * 1024;

/// Stages in a row in one pipeline.
pub const STAGES_MAX: usize = 10;

/// Deletions that the guard always allows per bundle and cluster, regardless of the percentage.
pub const GUARD_FLOOR_OBJECTS: u64 = 5;

/// Longest name of a single-sign-on user or group.
pub const USER_NAME_BYTES_MAX: usize = 256;
pub const ROLE_BINDINGS_MAX: usize = 5_000;
/// Largest spec of a role binding, as JSON.
pub const ROLE_BINDING_BYTES_MAX: usize = 16 * 1024;
/// Freezes in Git. Operators can start as many again.
pub const FREEZES_MAX: usize = 50;
/// Largest spec of a freeze, as JSON.
pub const FREEZE_BYTES_MAX: usize = 4 * 1024;

/// Entries of one bundle's `shared`.
pub const ANSIBLE_SHARED_PATHS_MAX: usize = 256;
/// Dependencies of one bundle that have `sameLabel`.
pub const SITE_DEPENDENCIES_MAX: usize = 16;
/// Encrypted variable files of one bundle.
pub const ANSIBLE_ENCRYPTED_FILES_MAX: usize = 32;

/// Longest value on a marked line.
pub const IMAGE_VALUE_BYTES_MAX: usize = 512;
/// Pull requests per page. This is Gitea's default maximum.
pub const PULL_REQUESTS_PER_PAGE_MAX: usize = 50;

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

pub const RECEIVERS_MAX: usize = 2_000;
pub const NOTIFICATIONS_PER_SOURCE_MAX: usize = 32;
/// Entries in the `bundles` or `sources` of one Notification.
pub const NOTIFICATION_FILTERS_MAX: usize = 200;

/// Entries in a Cluster's `mayEnroll`, and in each list of one entry.
pub const ENROLL_GRANT_ENTRIES_MAX: usize = 100;

/// Timeout of one Helm or Kustomize process.
pub const RENDER_SECS_MAX: u64 = 60;
/// Files of one chart, its subcharts included.
pub const CHART_FILES_MAX: usize = 10_000;
/// Nesting depth of subcharts, whether unpacked or archived.
pub const CHART_DEPTH_MAX: usize = 10;
/// Symbolic links on the way to one file, as in Linux.
pub const LINK_HOPS_MAX: usize = 40;
/// Paths scanned to find the files of a chart and its dependencies, counting a folder once per chart.
pub const CHART_SCANNED_PATHS_MAX: usize = 10 * CHART_FILES_MAX;
/// Direct and indirect `dependsOn` bundles whose CRDs a chart sees.
pub const CRD_PROVIDERS_MAX: usize = 64;
/// Entries of `helmCharts` in one kustomization and its bases.
pub const KUSTOMIZE_CHARTS_MAX: usize = 64;

pub const CREDENTIAL_BYTES_MAX: usize = 64 * 1024;
/// Sources in addition to the root source.
pub const SOURCES_MAX: usize = 1_000;
/// Keys that may sign the commits of one source.
pub const SIGNERS_PER_SOURCE_MAX: usize = 100;
/// Namespace patterns, or custom kinds, that one source may list.
pub const GLOBS_PER_SOURCE_MAX: usize = 100;
/// Names of credentials that one source may fetch charts with.
pub const CREDENTIALS_PER_SOURCE_MAX: usize = 20;
pub const URL_BYTES_MAX: usize = 2_048;
/// Shortest poll interval that a source may configure.
pub const POLL_SECS_MIN: u64 = 1;
/// Longest poll interval that a source may configure.
pub const POLL_SECS_MAX: u64 = 24 * 3600;

pub const METRIC_GATES_PER_WAVE_MAX: usize = 10;
/// Before placeholders are filled in.
pub const METRIC_QUERY_BYTES_MAX: usize = 2_048;

const _: () = assert!(FILE_BYTES_MAX <= BUNDLE_BYTES_MAX);
const _: () = assert!(DECLARATION_BYTES_MAX <= DECLARATIONS_BYTES_MAX && FILE_BYTES_MAX <= BUILD_FILES_BYTES_MAX);
const _: () = assert!(TREE_PATHS_MAX <= INPUT_FILES_PER_SOURCE_MAX);
const _: () = assert!(INPUT_FILES_PER_SOURCE_MAX <= SCANNED_PATHS_PER_SOURCE_MAX);
const _: () = assert!(BUNDLE_BYTES_MAX < DELTA_BYTES_MAX);
const _: () = assert!(DEFECTS_PER_BUNDLE_MAX < DEFECTS_MAX);
const _: () = assert!(GUARD_FLOOR_OBJECTS > 0);
const _: () = assert!(2 * ROLE_BINDING_BYTES_MAX < ENTRY_BYTES_MAX);

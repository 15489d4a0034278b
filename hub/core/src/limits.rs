//! Limits of the hub's decisions.

pub use proto_model::limits::*;

const DAY_SECS: u64 = 24 * 3600;

/// After taking a batch of reports, a replica collects the next ones for this long per report in the batch.
pub const REPORT_PAUSE_MILLIS_PER_REPORT: u64 = 10;
pub const REPORT_PAUSE_MILLIS_MAX: u64 = 200;
/// The time between two log entries for the profile of one spoke.
pub const PROFILE_PAUSE_MILLIS: u64 = 5_000;
/// The same if only the number of nodes has changed, as it does all day under an autoscaler.
pub const NODE_COUNT_PAUSE_MILLIS: u64 = 3_600_000;
/// The time between two publishes for clusters that have joined, for each 1,000 bundle-cluster pairs in the fleet.
pub const JOIN_PAUSE_MILLIS_PER_1000_PAIRS: u64 = 40;
pub const JOIN_PAUSE_MILLIS_MAX: u64 = 10_000;

/// Versions listed for one bundle in one group of clusters.
pub const CELL_VERSIONS_MAX: usize = 10;
pub const VERSION_EXAMPLE_CLUSTERS_MAX: usize = 3;
pub const VERSION_IMAGES_MAX: usize = 200;
pub const VERSION_CHARTS_MAX: usize = 20;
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
/// Different sets of late values of one bundle that the hub all checks unasked. Early binding affords as many renderings.
pub const LATE_CHECKED_SETS_MAX: usize = RENDERINGS_PER_BUNDLE_MAX;
/// Concurrent renderings per source, not counting slow ones. Also limited to one per core.
pub const CONCURRENT_RENDERINGS_MAX: usize = 8;
/// Nesting of a YAML or JSON document.
pub const DOCUMENT_DEPTH_MAX: usize = 64;
/// Nodes that the aliases of one YAML file may expand to.
pub const YAML_NODES_MAX: usize = 2_000_000;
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
/// The limit below fleet level 9. Older replicas refuse further clusters, and all replicas must reach the same state.
pub const CLUSTERS_BEFORE_UPGRADE_MAX: usize = 20_000;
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

pub const MOVES_PER_ENTRY_MAX: usize = 4_096;
/// Clusters per bundle and log entry that are assigned the last proven release while a newer one rolls out. Each may
/// have its own variables.
pub const FALLBACKS_PER_ENTRY_MAX: usize = 128;
/// Bundles that move in one log entry because they transfer objects to each other.
pub const MOVES_TOGETHER_MAX: usize = 64;
/// Observations (changes of sync or health) in one log entry.
pub const OBSERVATIONS_PER_ENTRY_MAX: usize = 4_096;
/// Releases of a bundle that are kept.
pub const RELEASES_KEPT: usize = 20;
/// Commits whose content a later stage keeps for promotion. Those that a stage runs or would start next always stay.
pub const CANDIDATES_KEPT: usize = 20;
/// Stages in a row in one pipeline.
pub const STAGES_MAX: usize = 10;
/// Heads remembered per source, so that a bundle's status can name the commit that it runs.
pub const HEADS_KEPT: usize = 50;
/// Commits remembered per source that were never its head, because a later one arrived before the next fetch.
pub const SKIPPED_COMMITS_KEPT: usize = 200;
/// Operator requests whose results are retained.
pub const REQUESTS_KEPT: usize = 10_000;
/// How long the result of an operator request is retained.
pub const REQUEST_KEPT_SECS: u64 = 24 * 3600;
/// Records of the audit trail kept in Fleet.
pub const AUDIT_KEPT: usize = 1_000;
/// Operator commands waiting at the leader.
pub const OPERATOR_QUEUE_MAX: usize = 256;

/// Deletions that the guard always allows per bundle and cluster, regardless of the percentage.
pub const GUARD_FLOOR_OBJECTS: u64 = 5;
/// How long a broken cluster that is being rolled back can keep a fix waiting.
pub const STUCK_ROLLBACK_MILLIS: u64 = 30_000;
/// The window over which the guard sums deletions.
pub const GUARD_WINDOW_SECS: u64 = 24 * 3600;

/// How often the leader records elapsed time in the log while a rollout is timing something. A leader change loses at
/// most this much of a soak.
pub const CLOCK_CHECKPOINT_SECS: u64 = 30;
/// How often the leader looks for rollouts that wait in a cycle. It supersedes one that it finds twice in a row.
pub const DEADLOCK_CHECK_SECS: u64 = 60;
/// Time without contact after which a cluster counts as silent.
pub const SILENCE_GRACE_SECS: u64 = 60;
/// If more than this percentage of clusters goes silent within one grace period, the hub assumes that the fault is its
/// own.
pub const IMPAIRED_PERCENT: u64 = 5;
/// This many clusters may always go silent without that assumption, regardless of the percentage.
pub const IMPAIRED_CLUSTERS_MIN: u64 = 5;
/// After this time the hub drops that assumption and treats the clusters as silent.
pub const IMPAIRED_SECS_MAX: u64 = 600;

/// Lifetime of an operator's certificate.
pub const OPERATOR_CERTIFICATE_SECS: u64 = 365 * 24 * 3600;
/// Certificates are backdated by this much, so that a clock jump does not lock anybody out. Revocation derives a
/// certificate's time of issue from it, so it must not change.
pub const CERTIFICATE_BACKDATE_SECS: u64 = 24 * 3600;
/// Join tokens that a hub keeps.
pub const JOIN_TOKENS_MAX: usize = 1_000;

/// Longest lifetime of an operator's certificate or an API token.
pub const CREDENTIAL_SECS_MAX: u64 = OPERATOR_CERTIFICATE_SECS;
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
/// Longest session token or sign-in code. Browsers drop cookies of more than 4,096 bytes.
pub const BEARER_TOKEN_BYTES_MAX: usize = 3_500;
pub const ROLE_BINDINGS_MAX: usize = 1_000;
/// Largest spec of a role binding, as JSON.
pub const ROLE_BINDING_BYTES_MAX: usize = 16 * 1024;
/// Freezes in Git. Operators can start as many again.
pub const FREEZES_MAX: usize = 50;
/// Largest spec of a freeze, as JSON.
pub const FREEZE_BYTES_MAX: usize = 4 * 1024;
/// Longest freeze that an operator starts.
pub const FREEZE_DAYS_MAX: u64 = 30;

/// Entries of one bundle's `shared`.
pub const ANSIBLE_SHARED_PATHS_MAX: usize = 256;
/// Dependencies of one bundle that have `sameLabel`.
pub const SITE_DEPENDENCIES_MAX: usize = 16;
/// Encrypted variable files of one bundle.
pub const ANSIBLE_ENCRYPTED_FILES_MAX: usize = 32;

/// Names in a message about the clusters that have not moved to the new CA.
pub const CA_NAMES_SHOWN_MAX: usize = 10;

/// Distinct sets of changes that are listed for one rollout.
pub const CHANGE_SETS_MAX: usize = 10;
pub const CHANGED_OBJECTS_MAX: usize = 100;
pub const CHANGED_FIELDS_MAX: usize = 50;
pub const CHANGED_VARIABLES_MAX: usize = 50;
/// One value of a changed field.
pub const CHANGED_VALUE_BYTES_MAX: usize = 2 * 1024;
/// All paths and values in one response.
pub const CHANGES_TEXT_BYTES_MAX: usize = 512 * 1024;
/// Manifests that are read to answer one request.
pub const CHANGES_READ_BYTES_MAX: usize = 64 * 1024 * 1024;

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

/// Entries in a Cluster's `mayEnroll`, and in each list of one entry.
pub const ENROLL_GRANT_ENTRIES_MAX: usize = 100;
/// Unused join tokens of one management cluster. The rest of the hub's table stays free for others.
pub const PROVISION_TOKENS_MAX: usize = 100;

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

pub const REPLICAS_MAX: usize = 9;

/// Spokes move to a replica that lacks more than this percentage of an even share, and more than this many.
pub const REBALANCE_SLACK_PERCENT: u64 = 10;
pub const REBALANCE_SLACK_SPOKES_MIN: u64 = 5;
/// A replica redirects this percentage of its spokes at once, which is too few to impair the hub.
pub const REBALANCE_BATCH_PERCENT: u64 = 1;
pub const REBALANCE_BATCH_SPOKES_MAX: u64 = 200;
/// Redirects pause for the end of each period, so that an alert on offline clusters never holds for longer.
pub const REBALANCE_PERIOD_SECS: u64 = 600;
pub const REBALANCE_PAUSE_SECS: u64 = 180;

/// Recipients that `drover secret rekey` puts in one file. Each adds about 450 bytes to every Secret from that file.
pub const RECIPIENTS_PER_FILE_MAX: usize = 1_000;

pub const CREDENTIAL_BYTES_MAX: usize = 64 * 1024;
/// Sources in addition to the root source.
pub const SOURCES_MAX: usize = 100;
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

/// Expired suspensions recorded in one log entry.
pub const EXPIRIES_PER_ENTRY_MAX: usize = 64;

/// Length of a hold's or problem's message in the status index.
pub const STATUS_TEXT_BYTES_MAX: usize = 600;
/// Length of the message that names a cluster's worst deployment.
pub const STATUS_CLUSTER_TEXT_BYTES_MAX: usize = 300;
pub const SUMMARY_COMMITS_MAX: usize = 10;
pub const SUMMARY_ERRORS_MAX: usize = 20;

/// Memory for the recent changes from which a watch can resume.
pub const INDEX_JOURNAL_BYTES_MAX: usize = 16 * 1024 * 1024;

pub const METRIC_GATES_PER_WAVE_MAX: usize = 10;
/// Before placeholders are filled in.
pub const METRIC_QUERY_BYTES_MAX: usize = 2_048;

/// Pre-pull queries that await an answer, in the whole fleet.
pub const PREPULL_CHECKS_IN_FLIGHT_MAX: usize = 512;
/// Clusters in one `Command::Prepull`. Each can have 2 KiB of text.
pub const PREPULL_UPDATES_PER_COMMAND_MAX: usize = 24;
/// The longest time between two queries about a pull.
pub const PREPULL_POLL_MILLIS_MAX: u64 = 60_000;
/// Text in one pre-pull query, which must cross a slow link before it times out.
pub const PREPULL_QUERY_BYTES_MAX: usize = 32 << 10;

const _: () = assert!(FILE_BYTES_MAX <= BUNDLE_BYTES_MAX);
const _: () = assert!(DECLARATION_BYTES_MAX <= DECLARATIONS_BYTES_MAX && FILE_BYTES_MAX <= BUILD_FILES_BYTES_MAX);
const _: () = assert!(TREE_PATHS_MAX <= INPUT_FILES_PER_SOURCE_MAX);
const _: () = assert!(INPUT_FILES_PER_SOURCE_MAX <= SCANNED_PATHS_PER_SOURCE_MAX);
const _: () = assert!(BUNDLE_BYTES_MAX < DELTA_BYTES_MAX);
const _: () = assert!(DEFECTS_PER_BUNDLE_MAX < DEFECTS_MAX);
const _: () = assert!(GUARD_FLOOR_OBJECTS > 0);
const _: () = assert!(REVOKED_NAME_KEPT_SECS > CREDENTIAL_SECS_MAX + DAY_SECS);
const _: () = assert!(2 * ROLE_BINDING_BYTES_MAX < ENTRY_BYTES_MAX);
const _: () = assert!(PROVISION_TOKENS_MAX < JOIN_TOKENS_MAX);
const _: () = assert!(PREPULL_UPDATES_PER_COMMAND_MAX * 2_048 < ENTRY_BYTES_MAX);

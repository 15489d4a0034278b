//! Limits of the spoke's decisions.

pub use proto_model::limits::*;

/// Estimated size of the differences in one live diff response.
pub const LIVE_DIFF_BYTES_MAX: usize = 192 * 1024;
/// A Helm release record after decompression.
pub const HELM_RELEASE_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// Page size of a comparison's search for other tools' marks.
pub const MARKS_PAGE_OBJECTS: usize = 100;
/// Page size of its search for inventories, each of which takes a further request.
pub const INVENTORY_PAGE_OBJECTS: usize = 25;

/// Descendants that are examined for one question.
pub const TREE_DESCENDANTS_MAX: usize = 5_000;
/// Children listed for one object; the rest are only counted.
pub const TREE_CHILDREN_MAX: usize = 100;
/// Containers listed for one Pod.
pub const TREE_CONTAINERS_MAX: usize = 50;
/// Estimated size of the descendants that are listed for one object.
pub const SUBTREE_BYTES_MAX: usize = 128 * 1024;

/// Pods that are named with a log, as alternatives; the rest are only counted.
pub const LOG_PODS_LISTED_MAX: usize = 50;
/// A restarted container counts as recovered after running for this long, as it does for the kubelet's back-off.
pub const LOG_CRASH_RECENT_SECS: u64 = 600;

/// The API server's limit for a field manager name.
pub const FIELD_MANAGER_BYTES_MAX: usize = 128;

/// Runs of the same content before a host spoke stops retrying a failed playbook.
pub const ANSIBLE_ATTEMPTS_MAX: u32 = 5;
/// Delay before the second run; doubles each time.
pub const ANSIBLE_RETRY_MILLIS_MIN: u64 = 10_000;
/// The longest time between corrections of drift that keeps coming back.
pub const ANSIBLE_CORRECTION_DELAY_MILLIS_MAX: u64 = 24 * 3_600_000;
/// How long a diff that came too late for its request is kept for the next one.
pub const ANSIBLE_DIFF_KEPT_MILLIS: u64 = 60_000;

/// How long a changed workload may be unhealthy before its Pods are read.
pub const POD_FIRST_READ_MILLIS: u64 = 2_000;
/// Interval between two reads of a workload's Pods.
pub const POD_READ_MILLIS: u64 = 5_000;
/// The same interval once the workload is Degraded, or if its Pods fill more than one page.
pub const POD_READ_SLOW_MILLIS: u64 = 10_000;
/// The same interval while the spoke is forbidden to read them.
pub const POD_READ_FORBIDDEN_MILLIS: u64 = 60_000;
/// Page size of Pod lists. A page is summarized before the next is requested.
pub const POD_PAGE_OBJECTS: usize = 50;
/// Pages of one workload's Pods that are examined.
pub const POD_PAGES_MAX: usize = 100;
/// Workloads of one bundle whose Pods are being read at the same time.
pub const POD_READS_PER_BUNDLE_MAX: usize = 2;
/// How long a workload without a readiness probe must be Healthy before it counts as having worked.
pub const WORKLOAD_PROVEN_MILLIS: u64 = 30_000;
/// How long a Pod may be unable to start before a workload that worked earlier is Degraded.
pub const POD_START_FAILURE_SECS: u64 = 60;
/// How long a workload may be down for any cause before it is Degraded. A Deployment uses its own progress deadline.
pub const WORKLOAD_DOWN_SECS: u64 = 600;
/// A container that exited has recovered once it has run twice as long as before, plus this time.
pub const CRASH_RECOVERY_SECS_MIN: u64 = 15;
/// Maximum of that time. An exit after a longer run is not part of a crash loop.
pub const CRASH_RECOVERY_SECS_MAX: u64 = 300;
/// How long a StatefulSet's Pod on an abandoned revision may be starting before it counts as stuck.
pub const STUCK_POD_SECS: u64 = 60;
/// How far a Pod's conditions can be behind the start of its containers.
pub const POD_STATUS_LAG_SECS: u64 = 5;
/// A ready container that has run for this long is recovering from its crashes. Two reads and a report fit in.
pub const CRASH_FRESH_SECS: u64 = 20;
/// During a soak, this many restarts are a crash loop even if the container ran for long in between.
pub const SLOW_CRASH_RESTARTS: u32 = 3;
/// The longest such run.
pub const SLOW_CRASH_RUN_SECS_MAX: u64 = 3_600;
/// How long a Pod may be not ready before its node is checked.
pub const POD_NODE_CHECK_SECS: u64 = 10;
/// Interval between two lists of the nodes, for each of their pages.
pub const NODE_READ_MILLIS: u64 = 10_000;
/// After this time without a change, a soaking workload's Pods are read less often.
pub const SOAK_QUIET_MILLIS: u64 = 600_000;
/// That interval. It also applies to a workload whose template the release has not changed.
pub const SOAK_QUIET_READ_MILLIS: u64 = 30_000;
/// How long a release waits for the reads that record the state before it.
pub const BASELINE_WAIT_MILLIS: u64 = 10_000;
/// How long a Pod must have been starting before a release in order to count as already broken.
pub const BASELINE_STARTING_SECS: u64 = 60;
/// A container that starts within this time after an outage may still fail for it: endpoints and DNS lag behind.
pub const OUTAGE_SETTLE_SECS: u64 = 20;
/// The same time after the spoke has started.
pub const SPOKE_START_SETTLE_SECS: u64 = 120;
/// The same time after a reboot, when systems that the spoke cannot see are starting too.
pub const REBOOT_SETTLE_SECS: u64 = 300;
/// The further time that a running Pod gets to be ready again.
pub const OUTAGE_READINESS_SECS: u64 = 40;
/// How long an outage is remembered if nothing is wrong.
pub const OUTAGE_MEMORY_SECS_MIN: u64 = 120;
/// How long it is remembered at most: it settles, the kubelet's longest back-off ends, and the container recovers.
pub const OUTAGE_MEMORY_SECS_MAX: u64 = 900;
/// Replaces [`POD_START_FAILURE_SECS`] while a workload has no ready Pod.
pub const OUTAGE_START_FAILURE_SECS: u64 = 20;
/// The shortest run that can end with exit code 0 by design.
pub const PLANNED_RUN_SECS_MIN: u64 = 10;
/// A release may shorten such runs by this factor.
pub const PLANNED_RUN_FACTOR: u64 = 4;
/// Pods of one StatefulSet or DaemonSet that are followed for evictions.
pub const EVICTION_PODS_MAX: usize = 500;
/// Interval between two scans for the workloads behind a changed resource, for each [`OWNER_SCAN_PAGES`] pages.
pub const OWNER_SCAN_MILLIS: u64 = 10_000;
pub const OWNER_SCAN_PAGES: usize = 10;
/// The same interval for a resource that the release does not change.
pub const BYSTANDER_SCAN_MILLIS: u64 = 30_000;
/// How long an operator gets to change its workloads after its resource reads Healthy.
pub const OWNER_SETTLE_MILLIS: u64 = 3_000;
/// An operator's Job that is this much older than the spoke's notice of a change still belongs to it.
pub const OWNER_JOB_SLACK_SECS: u64 = 2;
/// Objects between a resource and its workload.
pub const OWNER_DEPTH_MAX: usize = 4;
/// Such objects that are read for one release.
pub const OWNER_READS_MAX: usize = 500;
/// Workloads that are judged for one resource.
pub const OWNED_WORKLOADS_MAX: usize = 200;
/// How long a Pod may be Pending before its Events are read.
pub const POD_EVENTS_CHECK_SECS: u64 = 10;
/// The kubelet's longest wait between two attempts to mount a volume, with a margin.
pub const MOUNT_RETRY_SECS_MAX: u64 = 150;
/// How long an autoscaler gets to announce a node for the Pod of a workload that is down.
pub const OUTAGE_SCHEDULING_SECS: u64 = 40;
/// The lines and bytes that are kept of a failed container's log, and how often it is read in one release.
pub const KEPT_LOG_LINES: u32 = 100;
pub const KEPT_LOG_BYTES_MAX: usize = 16 * 1024;
pub const KEPT_LOG_READS_MAX: u32 = 5;
/// Hooks that are named after a rollback that has not reverted them.
pub const UNREVERTED_HOOKS_MAX: usize = 3;
/// How long the endpoints of a Service get to follow a change.
pub const ENDPOINTS_SETTLE_MILLIS: u64 = 2_000;
/// Interval between two reads of a Service's endpoints during a soak, or after it has lost them.
pub const ENDPOINTS_READ_MILLIS: u64 = 10_000;
/// The endpoints of each port that the spoke connects to, and those of all ports of one Service.
pub const CONNECTIONS_PER_PORT_MAX: usize = 3;
pub const CONNECTIONS_MAX: usize = 60;
/// How long such a connection may take. It leaves time for one retransmission.
pub const CONNECT_MILLIS_MAX: u64 = 1_500;
/// How long a bundle stays Applying for Pods to release an obsolete object.
pub const IN_USE_WAIT_MILLIS: u64 = 10_000;
/// The longest interval between two searches for the Pods that use such an object.
pub const IN_USE_READ_MILLIS_MAX: u64 = 300_000;
/// Minimum interval between two reports of a bundle whose workloads are not Healthy, unless it becomes Healthy or its
/// assignment or sync state changes.
pub const UNHEALTHY_REPORT_MILLIS_MIN: u64 = 5_000;

/// Clusters that a management cluster's spoke works on at once.
pub const PROVISION_ATTEMPTS_MAX: usize = 8;
/// First delay before a cluster or the watch is tried again. It doubles with each attempt.
pub const PROVISION_RETRY_MILLIS_MIN: u64 = 500;
pub const PROVISION_RETRY_MILLIS_MAX: u64 = 60_000;

/// Age at which a watch restarts and relists, in case it silently lost an event. Each watch picks its own time in the
/// second half of this period.
pub const WATCH_AGE_MILLIS_MAX: u64 = 12 * 3_600_000;
/// Delay before inventory recovery searches again in kinds that it was forbidden to list.
pub const SEARCH_RETRY_MILLIS: u64 = 3_600_000;
/// The same delay after a transient list failure.
pub const SEARCH_RETRY_MILLIS_MIN: u64 = 300_000;
/// Unlistable kinds that a recovery message names.
pub const SEARCH_KINDS_NAMED_MAX: usize = 5;
/// Poll interval for a Healthy object that the spoke is forbidden to watch.
pub const UNWATCHED_MILLIS: u64 = 300_000;
/// The same interval while the object is not Healthy.
pub const UNWATCHED_MILLIS_MIN: u64 = 10_000;
/// API servers load a webhook or policy a moment after it is stored, and no status shows when.
pub const ADMISSION_LOAD_MILLIS: u64 = 2_000;

/// If an object was last seen absent this long ago, it is read again before it is created.
pub const ABSENT_MILLIS: u64 = 30_000;
/// Removed fields that the spoke follows in one bundle. Each takes up to 11 bytes in the ledger.
pub const REMOVED_FIELDS_MAX: usize = 10_000;
/// How often an intermediate step of an upgrade path is checked.
pub const UPGRADE_STEP_POLL_MILLIS: u64 = 10_000;
/// Analysis intervals in which Flagger must notice a change. Some changes start no analysis, so the wait has to end.
pub const CANARY_WAIT_INTERVALS: u64 = 2;
/// How far Flagger's clock may be ahead of the API server's. It is below Flagger's shortest analysis.
pub const CANARY_CLOCK_SKEW_SECS: u64 = 5;
/// How long k3s may take to replace the Job of a changed HelmChart. Some changes start no Job, so the wait has to end.
pub const CHART_JOB_WAIT_SECS: u64 = 30;
/// Page size of lists that are read in full: a Service's endpoints, a namespace's autoscalers.
pub const LIST_OBJECTS_MAX: usize = 500;
/// Pages of such a list.
pub const LIST_PAGES_MAX: usize = 10;
/// Objects examined in a Namespace or of a CRD before the check for foreign contents gives up.
pub const CONTENTS_OBJECTS_MAX: usize = 20_000;
/// Foreign objects and unlistable kinds named when they block the deletion of a Namespace or CRD.
pub const CONTENTS_NAMED_MAX: usize = 3;
/// Delay before retrying ledger records that were spilled to the volume because a webhook rejected their Secrets.
pub const LEDGER_SPILL_RETRY_SECS: u64 = 30;
/// Concurrent API server requests, excluding watches, the Lease and the ledger.
pub const API_REQUESTS_MAX: usize = 8;
/// Extra requests reserved for bundles that have none in flight, so that one bundle stuck at a slow webhook cannot
/// block the others.
pub const API_REQUESTS_SPARE: usize = 2;
/// Steps planned for one bundle beyond those that can start at once. Each planning pass visits every object of the
/// bundle.
pub const STEPS_AHEAD_MAX: usize = 128;
/// Watch events that the in-memory cluster queues for one subscriber before it restarts the watch.
pub const MEMORY_OBSERVATIONS_MAX: usize = 20_000;
/// Initial backoff after a failed apply; doubles each time.
pub const RETRY_MILLIS_MIN: u64 = 500;
/// Maximum backoff after a failed apply.
pub const RETRY_MILLIS_MAX: u64 = 60_000;
/// Longest `Retry-After` that is honoured.
pub const RETRY_AFTER_MILLIS_MAX: u64 = 300_000;
/// How often a spoke that is cut off during a trial tries to connect, and stores for how long it has tried.
pub const CUT_OFF_STEP_MILLIS_MIN: u64 = 1_000;
pub const CUT_OFF_STEP_MILLIS_MAX: u64 = 10_000;
/// Failed attempts at one object, after which a revert goes on with the others.
pub const REVERT_ATTEMPTS_MAX: u32 = 5;
/// Corrections of the same fields within [`CONFLICT_WINDOW_MILLIS`] after which they count as being in conflict.
pub const CORRECTIONS_MAX: u32 = 3;
/// The window over which corrections of one object are counted.
pub const CONFLICT_WINDOW_MILLIS: u64 = 600_000;
/// How long a custom resource counts as Progressing while it has no status, if its kind has a status subresource.
pub const STATUS_WAIT_MILLIS: u64 = 60_000;
/// Unexplained dry-run failures of one object after which the real write is attempted anyway.
pub const DRY_RUNS_MAX: u32 = 3;
/// The same for a custom resource whose CRD a controller may still be changing. With the backoff, that is about 30 seconds.
pub const SCHEMA_DRY_RUNS_MAX: u32 = 6;
/// Delay before a spoke requests parts that it could not decompress against their base; doubles each time.
pub const NEED_MILLIS_MIN: u64 = 1_000;
/// Hub messages queued while a delta is being written to the ledger.
pub const INBOX_WAITING_MAX: usize = 4_096;
/// Minimum interval between two reports of a bundle that differ only in details.
pub const REPORT_MILLIS_MIN: u64 = 1_000;
/// How long inventory changes may be batched if they need not be durable at once.
pub const INVENTORY_WAIT_MILLIS: u64 = 1_000;

/// How long a webhook configuration that intercepts only custom resources waits for a ready endpoint.
pub const CUSTOM_WEBHOOK_WAIT_MILLIS: u64 = 30_000;
/// The same for one that intercepts built-in kinds.
pub const BUILT_IN_WEBHOOK_WAIT_MILLIS: u64 = 300_000;
/// Manually added fields that are tracked for one object.
pub const MANUAL_FIELDS_MAX: usize = 64;
/// Bundles listed in one admin response, and in the status ConfigMap.
pub const LOCAL_BUNDLES_MAX: usize = 2_000;
pub const LOCAL_OBJECTS_MAX: usize = 5_000;
/// Bundle names suggested when the requested bundle does not exist.
pub const LOCAL_NAMES_SHOWN_MAX: usize = 10;
/// Length of an Event's message; the API server accepts 1,024 bytes.
pub const EVENT_BYTES_MAX: usize = 1_000;
pub const BUNDLE_EVENTS_PER_MINUTE_MAX: u32 = 10;
pub const EVENTS_PER_MINUTE_MAX: u32 = 60;
/// Identical Events within this period are counted instead of recorded again.
pub const EVENT_DEDUP_MILLIS: u64 = 600_000;
/// How long deletions are batched into one Event.
pub const EVENT_BATCH_MILLIS: u64 = 10_000;
/// Events remembered for deduplication.
pub const EVENT_DEDUP_ENTRIES_MAX: usize = 500;
/// Events that the in-memory cluster retains.
pub const MEMORY_EVENTS_MAX: usize = 200;
/// Total size of the data in the `drover-status` ConfigMap.
pub const STATUS_BYTES_MAX: usize = 384 * 1024;
/// Minimum interval between two writes of that ConfigMap.
pub const STATUS_MILLIS_MIN: u64 = 5_000;
/// How long changes are batched into one write of that ConfigMap.
pub const STATUS_BATCH_MILLIS: u64 = 2_000;
/// Maximum backoff after a failed write of that ConfigMap.
pub const STATUS_RETRY_MILLIS_MAX: u64 = 600_000;
/// How long the hub may be unreachable before the spoke reports it in the cluster.
pub const HUB_LOST_MILLIS: u64 = 300_000;

const _: () = assert!(STATUS_BYTES_MAX < 1024 * 1024 / 2);
const _: () = assert!(BUNDLES_PER_CLUSTER_MAX <= LOCAL_BUNDLES_MAX);
const _: () = assert!("drover//".len() + SOURCE_NAME_BYTES_MAX + BUNDLE_NAME_BYTES_MAX <= FIELD_MANAGER_BYTES_MAX);
const _: () = assert!(2 * LIVE_DIFF_BYTES_MAX <= SYNC_ANSWER_BYTES_MAX);

/// Pairs of an image and a node that are pulled ahead for one bundle.
pub const PREPULL_PODS_MAX: u32 = 1_000;
/// Unfinished pre-pull Pods of one bundle on one node. Each takes an IP address.
pub const PREPULL_PODS_PER_NODE_MAX: usize = 4;
/// Pre-pull Pods created for one query, which must be answered in time.
pub const PREPULL_CREATIONS_MAX: usize = 32;
/// Age at which a pre-pull Pod that cannot recover is replaced.
pub const PREPULL_REPLACE_MILLIS: u64 = 5 * 60_000;

/// Time from a sign of a restore to the scan for stray objects, so that one scan covers a burst of them.
pub const STRAY_SCAN_DELAY_MILLIS: u64 = 10_000;
/// Interval between scans of the kinds whose last object was pruned, and that are therefore no longer watched.
pub const STRAY_KINDS_SCAN_MILLIS: u64 = 60_000;
/// Interval between scans for stray objects without such a sign.
pub const STRAY_SCAN_INTERVAL_MILLIS: u64 = 6 * 3_600_000;

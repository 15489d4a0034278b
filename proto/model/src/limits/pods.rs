//! Limits on how a spoke reads and judges the Pods of workloads that are not Healthy.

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
/// Minimum interval between two reports of a bundle whose workloads are not Healthy, unless it becomes Healthy or its
/// assignment or sync state changes.
pub const UNHEALTHY_REPORT_MILLIS_MIN: u64 = 5_000;

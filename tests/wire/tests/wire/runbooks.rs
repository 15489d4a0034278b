//! Follows each runbook from its guide's own text, once rightly and once with a likely slip, and checks the clusters.

mod backup;
mod ca;
mod old_disks;
mod replica_status;
mod replicas;
mod restore;
mod restore_renamed;

const OPERATING: &str = "docs/guides/operating-the-hub.md";
const DISASTER_RECOVERY: &str = "docs/guides/disaster-recovery.md";

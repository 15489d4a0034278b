//! Limits of playbook runs.

pub use spoke_core::limits::*;

/// Time between SIGTERM and SIGKILL for the processes of a run.
pub const ANSIBLE_STOP_SECS_MAX: u64 = 2;
/// Length of a host's name in reports.
pub const ANSIBLE_HOST_NAME_BYTES_MAX: usize = 253;
/// Largest event from the callback plugin.
pub const ANSIBLE_EVENT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Text that is kept of one message or one side of a diff, before it is masked and shortened for the hub.
pub const ANSIBLE_TEXT_BYTES_MAX: usize = 16 * 1024;
/// Total size of the changes that are kept of one run; the rest are only counted.
pub const ANSIBLE_CHANGES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The end of a run's output that is kept for `drover logs`.
pub const ANSIBLE_TRANSCRIPT_BYTES_MAX: usize = 256 * 1024;

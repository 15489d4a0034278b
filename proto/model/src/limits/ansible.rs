//! Limits on Ansible bundles and their runs.

/// Bytes of a file that one object carries; a larger file is split. As base64, a part still fits in an object.
pub const ANSIBLE_PART_BYTES_MAX: usize = 1024 * 1024;
/// Time for one playbook run, unless the bundle sets its own.
pub const ANSIBLE_TIMEOUT_SECS: u64 = 1_800;
/// Interval between drift checks, unless the bundle sets its own.
pub const ANSIBLE_CHECK_INTERVAL_SECS: u64 = 1_800;
/// The largest timeout or check interval that a bundle may set.
pub const ANSIBLE_DURATION_SECS_MAX: u64 = 30 * 24 * 3600;
/// Entries of one bundle's `shared`.
pub const ANSIBLE_SHARED_PATHS_MAX: usize = 256;
/// Dependencies of one bundle that have `sameLabel`.
pub const SITE_DEPENDENCIES_MAX: usize = 16;
/// Encrypted variable files of one bundle.
pub const ANSIBLE_ENCRYPTED_FILES_MAX: usize = 32;

const _: () = assert!(ANSIBLE_PART_BYTES_MAX / 3 * 4 + 16 * super::TREE_PATH_BYTES_MAX < super::OBJECT_BYTES_MAX);

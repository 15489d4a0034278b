//! Brings the bundles back in line with the clusters, after the hub or a cluster was restored from a backup.
//!
//! | restored | what the hub finds | module |
//! |---|---|---|
//! | the hub | a cluster runs release 4, and the backup says 2 | `resync` adopts release 4, and `evidence` has it soak again |
//! | the hub | its receipt says that 4 has passed, and that 5 was aborted | `receipts` has issued that, and `recalled` takes it back |
//! | the hub | the content of release 4 is not in the backup | `lost_bodies` marks it as lost, and `passed_release` renders it again |
//! | the hub | a cluster was offline while 5 was rolled back | `missed_rollback` takes it back too |
//! | the hub | 5 was aborted, and its bundle has a new name | `moved_release` has it withdrawn there too |
//! | a cluster | it has objects that Git dropped long ago | `strays` offers them to the deletion guard |

pub(in crate::state::delivery) mod evidence;
pub(in crate::state::delivery) mod lost_bodies;
pub(in crate::state::delivery) mod missed_rollback;
mod moved_release;
pub(in crate::state::delivery) mod passed_release;
pub(in crate::state) mod recalled;
pub(in crate::state::delivery) mod resync;
pub(in crate::state::delivery) mod strays;

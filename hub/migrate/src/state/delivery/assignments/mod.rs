//! Stores each cluster's current assignments, deletion permits and reports.
//!
//! Example: `moves` assigns `store-7` its goal, with a permit to delete one object. The store is offline when a freeze
//! starts, so `parking` keeps the assignment from being sent. After the freeze the spoke applies it, `reports` stores
//! the status, and `applied` remembers the content.

pub(in crate::state) mod applied;
pub(in crate::state::delivery) mod cluster_changes;
pub(in crate::state::delivery) mod cut_off_reverts;
pub(in crate::state::delivery) mod kept_objects;
pub(in crate::state) mod moves;
pub(in crate::state) mod parking;
pub(in crate::state::delivery) mod reports;
pub(in crate::state) mod track_record;

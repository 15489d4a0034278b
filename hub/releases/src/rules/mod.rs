//! The rules of `docs/reference/rollout-rules.md`. Rule 9 takes the content itself, and is in `hub-delivery`.
//!
//! A module uses only those above it in this table.
//!
//! | Module | Rule |
//! |---|---|
//! | `recovery` | 10: the clusters that wait after a restore |
//! | `suspects` | 8: what belongs together is declared; who can be the cause of a failure |
//! | `turn` | One release at one of its waves, which is what the following rules are about |
//! | `dependencies` | 8: the order of updates |
//! | `evidence` | 3: a wave passes on evidence |
//! | `doubt` | 4: doubt holds |
//! | `stops` | 7: a stop lasts until its cause is touched |
//! | [`holds`] | 5: the list of holds |
//! | `canaries` | 3: the choice of `take` and `cover` |
//! | `pipeline` | 2: waves are a pipeline |
//! | `trials` | 3 and 6: when a trial passes or fails, and when that fails its release |
//! | `target` | 5 and 6: a cluster moves forward, and only a rollback moves it back |
//! | [`memory`] | 1: what an application forgets |
//! | [`commits`] | 1: every change is a release |
//! | [`restore`] | 10: a restore adopts, and asks |

pub(crate) mod canaries;
pub mod commits;
pub(crate) mod dependencies;
pub(crate) mod doubt;
pub(crate) mod evidence;
pub mod holds;
pub mod memory;

pub(crate) mod pipeline;
pub(crate) mod recovery;
pub mod restore;
pub(crate) mod stops;
pub(crate) mod suspects;
pub(crate) mod target;
pub(crate) mod trials;
pub(crate) mod turn;

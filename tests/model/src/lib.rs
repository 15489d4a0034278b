//! A model of the release rules in `docs/reference/rollout-rules.md`, and the means to test it. `README.md` has the commands.
//!
//! | Module | Job |
//! |---|---|
//! | [`terms`] | Commits, commands, reports, moves and holds |
//! | [`rules`] | The model |
//! | [`world`] | Clusters, flawed releases and a team around the model |
//! | [`guarantees`] | Judges what happens in that world, without reading the model's state |
//! | [`engine`] | Compares the engine of `hub/releases` with the model in that world |
//! | [`month`], [`search`], [`script`] | Drive the world: generated months, every short history, and written cases |

pub mod engine;
pub mod guarantees;
pub mod month;
pub mod rules;
pub mod script;
pub mod search;
pub mod switches;
pub mod terms;
pub mod world;

//! The hub's content-addressed store for objects, Secrets, variants, variables and catalogs ("bodies").
//!
//! The Raft log carries only digests, and the content is stored here. [`Store::put`] returns after the fsync, and
//! [`Store::get`] verifies the digest. Bodies of kind [`Kind::Secret`] are encrypted with a key kept in a separate
//! file.
//!
//! All calls block: call them from `spawn_blocking`.

mod error;
mod file;
mod key;
mod record;
mod store;

pub use error::{KeyError, StoreError, catch_damage, is_damaged};
pub use file::open_or_create;
pub use key::{SealError, SealingKey};
pub use record::Kind;
pub use store::Store;

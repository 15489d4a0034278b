//! The values of an image policy: repository names, the choice of a tag, charts, and cosign public keys.

pub mod chart;
pub mod index;
mod key;
mod range;
mod repository;
mod tags;

pub use key::{KeyType, PublicKey};
pub use range::chart_satisfies;
pub use repository::{Repository, is_docker_hub, is_tag};
pub use tags::{Order, RuleError, TagRule, TagSelection};

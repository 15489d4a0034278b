//! Compact collections for values that most clusters share.

mod column;
mod grouped;
mod intern;

pub use column::Column;
pub use grouped::Grouped;
pub use intern::{Interner, PairId, PairIds};

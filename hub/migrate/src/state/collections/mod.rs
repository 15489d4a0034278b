//! Compact collections for values that most clusters share.

mod column;
mod grouped;
mod intern;

pub(crate) use column::Column;
pub(crate) use grouped::Grouped;
pub(crate) use intern::{Interner, PairId, PairIds};

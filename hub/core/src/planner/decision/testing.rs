//! Lets the scenarios in `hub-views` switch a row of the table off. Release builds lack it.
//!
//! A Cargo feature would make the tests compile this crate and all above it a second time.

use std::cell::Cell;

use super::Reason;

thread_local! {
    pub static SWITCHED_OFF: Cell<Option<Reason>> = const { Cell::new(None) };
}

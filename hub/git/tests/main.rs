//! The integration tests of this crate, in one binary so that they are linked once.

mod access;
mod common;
mod damage;
mod faults;
mod hosts;
mod images;
mod local;
mod probe;
mod pushed;
mod read;
mod remote;
mod signed;

/// Fetches run in a child process, which is this binary running this test.
#[test]
fn child() {
    common::child();
}

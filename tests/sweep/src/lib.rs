//! The size of a sweep: a test that tries many seeds or cases. It has no dependencies, so the tests of any crate can use it.

use std::env;

/// `sample` in `cargo test` and `make test`, and `whole` in `make test-sweeps` and `make test-full`.
///
/// List the calling test in `SWEEP_TESTS` in the Makefile.
pub fn sample_or_whole<T>(sample: T, whole: T) -> T {
    if env::var_os("DROVER_TEST_SWEEPS").is_some() { whole } else { quick_or_full(sample, whole) }
}

/// `full` in `make test-full`, which is too long for CI, and otherwise `quick`.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if env::var_os("DROVER_TEST_FULL").is_some() { full } else { quick }
}

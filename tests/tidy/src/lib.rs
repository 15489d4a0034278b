//! Repository style rules, enforced as tests.
//!
//! Each rule is a function that returns violations, with its own unit test. `tests/` runs all rules on the checkout.

pub mod cycles;
pub mod delivery;
pub mod edges;
pub mod features;
pub mod links;
pub mod owners;
pub mod sentences;
pub mod shape;
pub mod tree;
pub mod words;

/// Fails with all violations, one per line.
pub fn expect_none(violations: &[String]) -> anyhow::Result<()> {
    if violations.is_empty() {
        return Ok(());
    }
    anyhow::bail!("{} violation(s):\n{}", violations.len(), violations.join("\n"))
}

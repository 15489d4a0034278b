//! Fuzz targets for Drover's own parsers.
//!
//! `make fuzz` runs them under libFuzzer. The tests of this crate run them on their seeds and on a fixed set of
//! mutations, so that `make test` notices a target or seed that no longer fits the code.

mod binding;
mod chunks;
mod deltas;
mod fields;
mod page_tokens;
mod tokens;

use anyhow::Result;

pub struct Target {
    pub name: &'static str,
    /// Valid inputs.
    pub seeds: fn() -> Result<Vec<Vec<u8>>>,
    /// Returns whether the parser accepted the input. An error is a violated property.
    pub check: fn(&[u8]) -> Result<bool>,
}

pub static TARGETS: [Target; 5] = [
    Target { name: "deltas", seeds: deltas::seeds, check: deltas::check },
    Target { name: "chunks", seeds: chunks::seeds, check: chunks::check },
    Target { name: "tokens", seeds: tokens::seeds, check: tokens::check },
    Target { name: "binding", seeds: binding::seeds, check: binding::check },
    Target { name: "page-tokens", seeds: page_tokens::seeds, check: page_tokens::check },
];

#[cfg(test)]
mod tests {
    use anyhow::{Context as _, ensure};

    use super::*;

    /// Mutated positions in each seed.
    const POSITIONS: usize = 24;

    fn mutations(seed: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..seed.len()).step_by(seed.len().div_ceil(POSITIONS)).flat_map(|at| {
            let replace = |with: &[u8]| [&seed[..at], with, &seed[at + 1..]].concat();
            [replace(&[]), replace(&[seed[at] ^ 1]), replace(&[0xff]), seed[..at].to_vec()]
        })
    }

    #[test]
    fn targets_accept_their_seeds_and_hold_for_mutations() -> Result<()> {
        for Target { name, seeds, check } in &TARGETS {
            let check = |input: &[u8]| check(input).with_context(|| format!("{name}: {}", input.escape_ascii()));
            let mut rejected = 0;
            for seed in seeds()? {
                ensure!(check(&seed)?, "{name} rejects its seed {}", seed.escape_ascii());
                for input in mutations(&seed) {
                    rejected += usize::from(!check(&input)?);
                }
            }
            ensure!(rejected > 0, "{name} accepts every input");
        }
        Ok(())
    }
}

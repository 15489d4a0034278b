//! Runs one target under libFuzzer: `fuzz [LIBFUZZER_FLAGS] CORPUS`. The corpus folder is named after the target.
//!
//! With a file from that folder instead, it runs that input once.
#![no_main]
#![allow(clippy::panic, reason = "libFuzzer records an input that panics")]

use std::fs;
use std::path::PathBuf;
use std::sync::LazyLock;

use anyhow::{Context as _, Result};
use tests_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| select().unwrap_or_else(|error| panic!("{error:#}")));

/// Finds the target, and adds its seeds to the corpus.
fn select() -> Result<&'static Target> {
    let path = PathBuf::from(std::env::args_os().next_back().unwrap_or_default());
    let corpus = path.parent().filter(|_| path.is_file()).unwrap_or(&path);
    let target = TARGETS.iter().find(|target| corpus.ends_with(target.name)).with_context(|| {
        format!("the last argument must be a folder named one of {:?}", TARGETS.each_ref().map(|target| target.name))
    })?;
    fs::create_dir_all(corpus)?;
    for (number, seed) in (target.seeds)()?.iter().enumerate() {
        fs::write(corpus.join(format!("seed-{number}")), seed)?;
    }
    Ok(target)
}

libfuzzer_sys::fuzz_target!(
    init: {
        LazyLock::force(&TARGET);
    },
    |input: &[u8]| {
        if let Err(error) = (TARGET.check)(input) {
            panic!("{error:#}");
        }
    }
);

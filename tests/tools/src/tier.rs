//! The tiers of tests, and the programs that each may install.

use anyhow::{Result, ensure};
use clap::ValueEnum as _;

use crate::Program;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Tier {
    /// `make test` and `make test-sweeps`: no API server, browser or root
    Quick,
    /// `make test-system`
    #[default]
    System,
}

const QUICK_PROGRAMS: [Program; 8] = [
    Program::AgeKeygen,
    Program::Buf,
    Program::Gpg,
    Program::Helm,
    Program::Kubectl,
    Program::Kustomize,
    Program::Nextest,
    Program::Sops,
];

impl Tier {
    /// `testkube test` sets it for the quick tier.
    pub const QUICK_VARIABLE: &str = "DROVER_TEST_QUICK";

    #[must_use]
    pub fn programs(self) -> Vec<Program> {
        match self {
            Self::Quick => QUICK_PROGRAMS.into(),
            Self::System => {
                let all = Program::value_variants().iter().copied();
                let all = all.filter(|program| !Program::PUBLISHING_ONLY.contains(program));
                let all = all.filter(|program| !Program::OPERATORS_ONLY.contains(program));
                all.filter(|program| !Program::NODE_ONLY.contains(program)).collect()
            }
        }
    }

    /// Fails a test that needs a program which its tier lacks, even on a machine that has it.
    pub(crate) fn permit(program: Program) -> Result<()> {
        // nextest starts each test with `--exact`, and an ignored one also with `--ignored`.
        let has_flag = |flag: &str| std::env::args_os().any(|argument| argument == flag);
        ensure!(
            !has_flag("--exact") || has_flag("--ignored") || has_flag("--include-ignored"),
            "`cargo test` must pass without {0}; mark this test #[ignore = \"needs {0}\"]",
            program.file_name()
        );
        ensure!(
            std::env::var_os(Self::QUICK_VARIABLE).is_none() || QUICK_PROGRAMS.contains(&program),
            "`make test` does not install {}; add this test to SYSTEM_TESTS in the Makefile",
            program.file_name()
        );
        Ok(())
    }
}

//! Tests `prerequisites.sh`, and that its callers stop before they build.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use crate::{Tier, tools};

/// A home folder with an empty tool cache, and a `PATH` with only basic utilities.
struct Machine {
    home: TempDir,
}

impl Machine {
    fn new(stubs: &[&str]) -> Result<Self> {
        let machine = Self { home: tempfile::tempdir()? };
        for name in ["bash", "cut", "df", "dirname", "head", "make", "sed", "sort", "tail"] {
            let program = tools::on_path(name).with_context(|| format!("{name} is not on PATH"))?;
            symlink(program, machine.home.path().join(name))?;
        }
        stubs.iter().try_for_each(|name| machine.stub(name, ""))?;
        Ok(machine)
    }

    fn stub(&self, name: &str, script: &str) -> Result<()> {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        fs::write(&path, format!("#!/bin/sh\n{script}\n"))?;
        Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o755))?)
    }

    /// Returns whether the command line succeeds, and its standard error.
    fn run(&self, line: &str) -> Result<(bool, String)> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", line]).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        let output = command.env_clear().env("HOME", self.home.path()).env("PATH", self.home.path()).output()?;
        Ok((output.status.success(), String::from_utf8(output.stderr)?))
    }
}

#[test]
#[ignore = "needs make"]
fn everything_missing_is_named_before_the_build() -> Result<()> {
    let machine = Machine::new(&[])?;
    machine.stub("cargo", "echo cargo ran >&2")?;
    for line in [
        "make -j4 test",
        "make -j4 test-sweeps",
        "make -j4 test-smoke",
        "make -j4 test-system",
        ".ci/run",
        ".ci/run --all",
    ] {
        let (is_ok, printed) = machine.run(line)?;
        assert!(!is_ok && !printed.contains("cargo ran"), "{line}: {printed}");
        for text in ["missing cc", "apt install git", "put micromamba or Go 1."] {
            assert!(printed.contains(text), "{line}: {printed}");
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs make"]
fn packaging_tools_are_named_before_the_release_build() -> Result<()> {
    let machine = Machine::new(&["cc", "git"])?;
    machine.stub("cargo", "echo cargo ran >&2")?;
    for line in ["make -j4 dist", "make -j4 test-node"] {
        let (is_ok, printed) = machine.run(line)?;
        assert!(!is_ok && !printed.contains("cargo ran"), "{line}: {printed}");
        assert!(printed.contains("missing mmdebstrap") && printed.contains("missing Go 1."), "{line}: {printed}");
    }
    Ok(())
}

#[test]
#[ignore = "needs make"]
fn quick_tests_need_an_installer_or_a_filled_cache() -> Result<()> {
    let basics = ["apt-get", "cargo", "cc", "git"];
    let line = "tests/tools/prerequisites.sh quick";
    for (name, script, is_enough) in
        [("micromamba", "", true), ("go", "echo go1.100.1", true), ("go", "echo go1.9", false)]
    {
        let machine = Machine::new(&basics)?;
        machine.stub(name, script)?;
        let (is_ok, printed) = machine.run(line)?;
        assert_eq!(is_ok, is_enough, "{name} {script}: {printed}");
    }
    let machine = Machine::new(&basics)?;
    for program in Tier::Quick.programs() {
        machine.stub(&format!(".cache/drover/tool/bin/{}", program.file_name()), "")?;
    }
    assert_eq!(machine.run(line)?, (true, String::new()));
    Ok(())
}

#[test]
#[ignore = "needs make"]
fn outdated_compilers_and_interpreters_are_named() -> Result<()> {
    let machine = Machine::new(&["cargo", "git", "micromamba", "npm"])?;
    machine.stub("cc", "exit 1")?;
    machine.stub("python3", "exit 1")?;
    machine.stub("node", "echo v24.16.0")?;
    let (is_ok, printed) = machine.run("tests/tools/prerequisites.sh quick --lint")?;
    assert!(!is_ok, "{printed}");
    for text in ["missing C23", "missing Python 3.", "missing Node.js"] {
        assert!(printed.contains(text), "{printed}");
    }
    Ok(())
}

#[test]
#[ignore = "needs make"]
fn only_a_complete_run_requires_user_namespaces() -> Result<()> {
    let machine = Machine::new(&[])?;
    machine.stub("unshare", "exit 1")?;
    for (line, level) in [("make test-system", "error"), ("make test-system ONLY=x", "warning")] {
        let (_, printed) = machine.run(line)?;
        assert!(printed.contains(&format!("{level}: missing user namespaces")), "{line}: {printed}");
    }
    Ok(())
}

#[test]
fn the_script_lists_the_pinned_sources() -> Result<()> {
    let script = include_str!("../prerequisites.sh");
    let (quick, _) = script.split_once("= quick ]; then").context("the quick tier has no end")?;
    for (tier, text) in [(Tier::Quick, quick), (Tier::System, script)] {
        let mut listed = Vec::new();
        for (sources, names) in text.lines().filter_map(|line| line.trim().strip_prefix("tools '")?.split_once("' ")) {
            listed.extend(names.split(' ').map(|name| format!("{name}: {sources}")));
        }
        let mut pinned = Vec::new();
        for program in tier.programs() {
            let sources: Vec<&str> =
                program.sources().iter().map(|source| source.installer().unwrap_or("PATH")).collect();
            pinned.push(format!("{}: {}", program.file_name(), sources.join(" ")));
        }
        listed.sort();
        pinned.sort();
        // The oldest Kubernetes has fewer sources.
        if !crate::pins::wants_oldest_kubernetes() {
            assert_eq!(listed, pinned);
        }
    }
    Ok(())
}

//! Checks crate layering: a crate may use only lower layers, and hub and spoke crates never use each other.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value as Json;

use crate::tree;

/// From the bottom: the sizes of sweeps; shared types; I/O-free logic and transports; deliveries; the hub's state and local files; the migration;
/// the hub's views and I/O adapters; the web listener; binaries.
const LAYERS: &[&[&str]] = &[
    &["tests-sweep"],
    &["proto-model", "proto-yaml"],
    &["proto-install", "proto-sops"],
    &["hub-desired", "hub-http", "hub-releases", "proto-dial", "proto-os", "proto-wire", "spoke-core"],
    &["hub-delivery"],
    &["hub-core", "hub-credentials", "hub-store"],
    &[MIGRATION],
    &[
        "hub-git",
        "hub-import",
        "hub-listener",
        "hub-registry",
        "hub-render",
        "hub-raft",
        "hub-console",
        "hub-views",
        "spoke-ansible",
        "spoke-kube",
        "spoke-memory",
    ],
    &["hub-web"],
    &["hub-server", "hub-cli", "spoke-agent"],
];
/// Test and packaging crates may use every layer.
const TOOL_PREFIXES: [&str; 3] = ["tests-", "deploy-", INSTALLED_PACKAGE];
/// Users type this name after `cargo install`, so it does not follow its path.
const INSTALLED_PACKAGE: &str = "drover";

/// It has the rules of earlier releases, so only the crate that opens stored data may use it outside tests.
const MIGRATION: &str = "hub-migrate";
const STORAGE: &str = "hub-server";

/// These need only `hub-desired`, so they compile beside [`STATE_CRATES`] and an edit there does not rebuild them.
const BEFORE_THE_STATE: [&str; 5] = ["hub-credentials", "hub-git", "hub-import", "hub-registry", "hub-render"];
const STATE_CRATES: [&str; 2] = ["hub-core", "hub-views"];

/// The crates that perform no I/O.
pub const PURE: &[&str] = &[
    "proto-model",
    "proto-install",
    "proto-sops",
    "proto-yaml",
    "hub-desired",
    "hub-releases",
    "hub-delivery",
    "hub-core",
    MIGRATION,
    "hub-views",
    "hub-import",
    "spoke-core",
];

/// The dependencies allowed in a pure crate, besides the pure crates below it. None reads a clock, file, socket or random source.
const PURE_USES: &[&str] = &[
    "aes-gcm",
    // Only its decryption, which needs no randomness.
    "age",
    "base64",
    "bytes",
    "cel",
    "ciborium",
    "croner",
    "flate2",
    // Only its parser and its patterns, which read no file.
    "gix-ignore",
    "globset",
    "granit-parser",
    "hex",
    "imbl",
    // With its bundled time zone database.
    "jiff",
    "json-patch",
    "jsonptr",
    "nodejs-semver",
    "regex",
    "roaring",
    "schemars",
    "serde",
    "serde-saphyr",
    "serde_bytes",
    "serde_json",
    "sha2",
    // Only to run CEL on a larger stack.
    "stacker",
    "strsim",
    "thiserror",
    // Only to parse certificates. Its checks of their validity read the clock.
    "x509-parser",
    "zeroize",
    "zstd",
];

/// A crate of the workspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crate {
    pub name: String,
    /// Relative to the workspace root.
    pub folder: String,
    /// Dependency names, each with whether it is only a dev-dependency.
    pub uses: BTreeMap<String, bool>,
}

/// The crates of the workspace.
pub fn crates() -> Result<Vec<Crate>> {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(tree::root()).args(["metadata", "--no-deps", "--format-version", "1"]);
    let output = command.output().context("cannot run cargo")?;
    if !output.status.success() {
        bail!("cargo metadata failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    parse(&serde_json::from_slice(&output.stdout).context("cargo metadata is not JSON")?)
}

fn parse(metadata: &Json) -> Result<Vec<Crate>> {
    let text = |value: &Json, name: &str| value[name].as_str().unwrap_or_default().to_owned();
    let root = text(metadata, "workspace_root");
    let packages = metadata["packages"].as_array().context("cargo metadata names no packages")?;
    let mut crates = Vec::new();
    for package in packages {
        let manifest = text(package, "manifest_path");
        let folder = manifest.trim_start_matches(&root).trim_matches('/').trim_end_matches("/Cargo.toml");
        let mut uses = BTreeMap::new();
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let is_dev = dependency["kind"].as_str() == Some("dev");
            let only_tests = uses.entry(text(dependency, "name")).or_insert(true);
            *only_tests &= is_dev;
        }
        crates.push(Crate { name: text(package, "name"), folder: folder.to_owned(), uses });
    }
    Ok(crates)
}

/// Lists violations of the crate naming and layering rules.
#[must_use]
pub fn violations(crates: &[Crate]) -> Vec<String> {
    let mut violations = Vec::new();
    for one in crates {
        let name = &one.name;
        if one.folder.replace('/', "-") != *name && name != INSTALLED_PACKAGE {
            violations.push(format!("{}: the crate is called {name}; name it after its path, with dashes", one.folder));
        }
        let Some(own) = layer(name) else {
            violations.push(format!("{name}: has no layer; tests/tidy/src/edges.rs lists them"));
            continue;
        };
        for used in one.uses.keys().filter(|used| crates.iter().any(|one| one.name == **used)) {
            let Some(below) = layer(used) else { continue };
            let sides = [name, used].map(|name| name.split('-').next().unwrap_or_default());
            if own < LAYERS.len() && below >= own {
                violations.push(format!("{name} uses {used}, which is not in a lower layer"));
            }
            if sides == ["hub", "spoke"] || sides == ["spoke", "hub"] {
                violations.push(format!("{name} uses {used}, but hub and spoke crates must not use each other"));
            }
        }
        if one.uses.get(MIGRATION) == Some(&false) && own < LAYERS.len() && name != STORAGE {
            violations.push(format!("{name} uses {MIGRATION}, which only {STORAGE} and tests may"));
        }
        if PURE.contains(&name.as_str()) {
            let is_pure = |used: &str| PURE_USES.contains(&used) || (PURE.contains(&used) && layer(used) < Some(own));
            let impure = one.uses.iter().filter(|(used, only_tests)| !**only_tests && !is_pure(used));
            violations.extend(impure.map(|(used, _)| format!("{name} is pure and uses {used}")));
        }
    }
    violations
}

/// Lists the crates that should need only declarations, but use the hub's state or its views: directly, through
/// another crate, or in their tests.
#[must_use]
pub fn uses_of_the_state(crates: &[Crate]) -> Vec<String> {
    let mut violations = Vec::new();
    for start in crates.iter().filter(|one| BEFORE_THE_STATE.contains(&one.name.as_str())) {
        let mut pending: Vec<&str> = start.uses.keys().map(String::as_str).collect();
        let mut reached = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if let Some(used) = crates.iter().find(|one| one.name == name).filter(|_| reached.insert(name)) {
                pending.extend(used.uses.iter().filter(|(_, only_tests)| !**only_tests).map(|(name, _)| name.as_str()));
            }
        }
        for used in STATE_CRATES.iter().filter(|name| reached.contains(**name)) {
            violations.push(format!("{} depends on {used}; move the code that it needs to hub-desired", start.name));
        }
    }
    violations
}

fn layer(name: &str) -> Option<usize> {
    let is_tool = TOOL_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    LAYERS.iter().position(|layer| layer.contains(&name)).or(is_tool.then_some(LAYERS.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, uses: &[(&str, bool)]) -> Crate {
        let uses = uses.iter().map(|(name, only_tests)| ((*name).to_owned(), *only_tests)).collect();
        Crate { name: name.into(), folder: name.replacen('-', "/", 1), uses }
    }

    #[test]
    fn finds_uses_of_the_state() {
        let crates = [
            one("hub-desired", &[]),
            one("hub-core", &[("hub-desired", false)]),
            one("hub-raft", &[("hub-core", false)]),
            one("hub-store", &[("hub-core", true)]),
            one("hub-git", &[("hub-desired", false), ("hub-store", false)]),
            one("hub-import", &[("hub-core", true)]),
            one("hub-render", &[("hub-raft", false)]),
        ];
        let found = uses_of_the_state(&crates);
        let names: Vec<&str> = found.iter().filter_map(|violation| violation.split(' ').next()).collect();
        assert_eq!(names, ["hub-import", "hub-render"]);
    }

    #[test]
    fn no_live_rule_uses_the_migration() {
        let uses = |name, only_tests| violations(&[one(MIGRATION, &[]), one(name, &[(MIGRATION, only_tests)])]).len();
        let found = [uses("hub-views", false), uses("hub-views", true), uses(STORAGE, false), uses("tests-sim", false)];
        assert_eq!(found, [1, 0, 0, 0]);
    }

    #[test]
    fn edges_run_downwards_only() {
        let fine = [
            one("proto-model", &[("serde", false), ("proptest", true)]),
            one("hub-core", &[("proto-model", false)]),
            one("spoke-core", &[]),
            one("hub-server", &[("hub-core", false), ("tokio", false)]),
            one("tests-sim", &[("hub-core", false), ("spoke-core", false), ("tests-tools", false)]),
            one("tests-tools", &[]),
        ];
        assert_eq!(violations(&fine), Vec::<String>::new());
        let wrong = [
            one("proto-model", &[("hub-core", false)]),
            one("hub-core", &[("rand", false)]),
            one("hub-raft", &[("hub-render", false)]),
            one("hub-render", &[]),
            one("hub-server", &[("spoke-core", true)]),
            one("spoke-core", &[]),
            one("hub-odd", &[]),
            Crate { folder: "hub/x".into(), ..one("hub-git", &[]) },
        ];
        assert_eq!(violations(&wrong).len(), 7, "{:#?}", violations(&wrong));
    }
}

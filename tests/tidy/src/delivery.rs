//! Keeps the rules of older fleet levels in `legacy`, and the types of `delivery` and the planner small.

use std::collections::BTreeMap;

const FOLDERS: [&str; 2] = ["hub/core/src/state/delivery/", "hub/core/src/planner"];
/// The ways to ask for the fleet level.
const LEVEL_TESTS: [&str; 5] = [".supports(", ".require(", ".level()", ".is_stored()", ".stored()"];
const LEVEL_TESTS_MAX: usize = 10;
const METHODS_MAX: usize = 60;

/// Takes the path and text of each Rust file that is not a test file.
pub fn violations<'a>(files: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<String> {
    let mut level_tests = Vec::new();
    let mut methods: BTreeMap<&str, usize> = BTreeMap::new();
    for (path, text) in files.filter(|(path, _)| FOLDERS.iter().any(|folder| path.starts_with(folder))) {
        let mut owner = None;
        for (number, line) in (1..).zip(text.split("\nmod tests {").next().unwrap_or_default().lines()) {
            if line.starts_with("impl") {
                owner =
                    line.split(' ').nth(1).and_then(|name| name.split('<').next()).filter(|_| !line.contains(" for "));
            } else if line == "}" {
                owner = None;
            } else if let Some(owner) = owner.filter(|_| line.contains(" fn ")) {
                *methods.entry(owner).or_default() += 1;
            }
            if !path.contains("legacy") && LEVEL_TESTS.iter().any(|test| line.contains(test)) {
                level_tests.push(format!("{path}:{number}"));
            }
        }
    }
    let large = methods.into_iter().filter(|(_, count)| *count > METHODS_MAX);
    let mut found =
        Vec::from_iter(large.map(|(name, count)| format!("{name} has {count} methods, more than {METHODS_MAX}")));
    if level_tests.len() > LEVEL_TESTS_MAX {
        let places = level_tests.join(", ");
        found.push(format!(
            "more than {LEVEL_TESTS_MAX} places test the fleet level; freeze the old rule in `legacy`: {places}"
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_span_files_and_only_legacy_may_test_the_level() {
        let methods = format!("impl<'a> Bundle<'a> {{\n{}}}\n", "    fn f() {}\n".repeat(31));
        let tests = "header.supports(feature);\n".repeat(6);
        let count = |paths: [&str; 2], text: &str| violations(paths.map(|path| (path, text)).into_iter()).len();
        let (own, planner) = ("hub/core/src/state/delivery/bundle.rs", "hub/core/src/planner.rs");
        assert_eq!((count([own, planner], &methods), count([own, "hub/cli/src/main.rs"], &methods)), (1, 0));
        assert_eq!(
            (count([own, planner], &tests), count([own, "hub/core/src/state/delivery/legacy/mod.rs"], &tests)),
            (1, 0)
        );
    }
}

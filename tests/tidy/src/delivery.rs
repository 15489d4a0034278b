//! Keeps the types of the release rules small.

use std::collections::BTreeMap;

const FOLDERS: [&str; 1] = ["hub/releases/src/"];
const METHODS_MAX: usize = 60;

/// Takes the path and text of each Rust file that is not a test file.
pub fn violations<'a>(files: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<String> {
    let mut methods: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, text) in files.filter(|(path, _)| FOLDERS.iter().any(|folder| path.starts_with(folder))) {
        let mut owner = None;
        for line in text.split("\nmod tests {").next().unwrap_or_default().lines() {
            if line.starts_with("impl") {
                owner =
                    line.split(' ').nth(1).and_then(|name| name.split('<').next()).filter(|_| !line.contains(" for "));
            } else if line == "}" {
                owner = None;
            } else if let Some(owner) = owner.filter(|_| line.contains(" fn ")) {
                *methods.entry(owner).or_default() += 1;
            }
        }
    }
    let large = methods.into_iter().filter(|(_, count)| *count > METHODS_MAX);
    large.map(|(name, count)| format!("{name} has {count} methods, more than {METHODS_MAX}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_span_files() {
        let methods = format!("impl<'a> Bundle<'a> {{\n{}}}\n", "    fn f() {}\n".repeat(31));
        let count = |paths: [&str; 2], text: &str| violations(paths.map(|path| (path, text)).into_iter()).len();
        let (own, planner) = ("hub/releases/src/rules/turn.rs", "hub/releases/src/planning.rs");
        assert_eq!((count([own, planner], &methods), count([own, "hub/cli/src/main.rs"], &methods)), (1, 0));
    }
}

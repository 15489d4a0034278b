//! Finds forbidden text: markers of unfinished work, machine-specific paths, and I/O in pure crates.

/// Largest file, in bytes.
pub const FILE_BYTES_MAX: usize = 512 * 1024;

/// Markers of unfinished work, split so that this file does not match them.
const UNFINISHED: &[(&str, &str)] = &[("TO", "DO"), ("FIX", "ME"), ("XX", "X:"), ("HA", "CK:")];

/// Prefixes of machine-specific paths.
const MACHINE_PATHS: &[(&str, &str)] =
    &[("/work", "/"), ("/ro", "ot/"), ("/ho", "me/"), ("/Us", "ers/"), ("/tmp/no", "tes")];

/// Sources of I/O and nondeterminism, which a pure crate may not use.
const IMPURE: &[&str] = &[
    "std::fs",
    "std::net",
    "std::env",
    "std::process",
    "std::thread",
    "std::os",
    "SystemTime",
    "Instant::now",
    "tokio::",
    "rand::",
    "HashMap",
    "HashSet",
];

/// Lists the markers and machine-specific paths in one file.
#[must_use]
pub fn violations(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        for (start, end) in UNFINISHED {
            if line.contains(&format!("{start}{end}")) {
                found.push(format!("{path}:{number}: {start}{end}: finish it, or file it where work is planned"));
            }
        }
        for (start, end) in MACHINE_PATHS {
            if begins_word(line, &format!("{start}{end}")) {
                found.push(format!("{path}:{number}: {start}{end} is a machine-specific path"));
            }
        }
    }
    found
}

/// Lists the uses of I/O in a file of a pure crate. Unit tests are exempt.
#[must_use]
pub fn impurities(path: &str, text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim_start().starts_with("#[cfg(test)]") {
            break;
        }
        let code = line.split("//").next().unwrap_or_default();
        for word in IMPURE.iter().filter(|word| begins_word(code, word)) {
            found.push(format!("{path}:{number}: a pure crate must not use {word}"));
        }
    }
    found
}

/// Whether `text` occurs in `line` other than inside a longer word or path.
fn begins_word(line: &str, text: &str) -> bool {
    line.match_indices(text).any(|(at, _)| {
        let before = line.get(..at).and_then(|before| before.chars().next_back());
        !before.is_some_and(|letter| letter.is_alphanumeric() || "_-./:".contains(letter))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_markers_and_machine_paths() {
        let undone = format!("a\n// {}{}: later\n", UNFINISHED[0].0, UNFINISHED[0].1);
        assert_eq!(violations("a.rs", &undone).len(), 1);
        let path = format!("see {}{}x\n", MACHINE_PATHS[0].0, MACHINE_PATHS[0].1);
        assert_eq!(violations("a.md", &path).len(), 1);
        assert_eq!(violations("a.rs", "the network of a home, spiffe://x/root/y\n"), Vec::<String>::new());
    }

    #[test]
    fn finds_io_outside_unit_tests() {
        assert_eq!(impurities("a.rs", "use std::fs;\n").len(), 1);
        assert_eq!(impurities("a.rs", "operand::f()\n"), Vec::<String>::new());
        assert_eq!(impurities("a.rs", "// std::fs is not for us\n#[cfg(test)]\nuse std::fs;\n"), Vec::<String>::new());
    }
}

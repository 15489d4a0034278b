//! Keeps the parsing of sentences out of the status code, so that rewording a message changes no status.

/// The code that decides and words a status.
const FOLDERS: [&str; 6] = [
    "hub/releases/src",
    "hub/delivery/src",
    "hub/core/src/leader/proposals",
    "hub/views/src/status",
    "hub/server/src/api/status",
    "spoke/core/src/status",
];
/// It shortens the messages of Kubernetes, which have no fields.
const EXEMPT: &str = "/index/errors.rs";
const SEARCHES: [&str; 8] = [
    ".contains(",
    ".starts_with(",
    ".ends_with(",
    ".strip_prefix(",
    ".strip_suffix(",
    ".split_once(",
    ".trim_start_matches(",
    ".find(",
];

/// Takes the path and text of a Rust file that is not a test file.
pub fn violations(path: &str, text: &str) -> Vec<String> {
    if !FOLDERS.iter().any(|folder| path.starts_with(folder)) || path.ends_with(EXEMPT) {
        return Vec::new();
    }
    let lines = (1..).zip(text.split("\nmod tests {").next().unwrap_or_default().lines());
    let parsing = lines.filter(|(_, line)| SEARCHES.iter().any(|search| searches_for_words(line, search)));
    parsing
        .map(|(number, _)| {
            format!("{path}:{number}: parses a sentence; add a field, and convert stored text in `hub/migrate`")
        })
        .collect()
}

/// Whether the argument is a literal with a space and a letter, or the receiver a message and the argument a constant.
fn searches_for_words(line: &str, search: &str) -> bool {
    let Some((receiver, argument)) = line.split_once(search) else { return false };
    match argument.trim_start_matches("&format!(").strip_prefix('"') {
        Some(literal) => {
            let literal = literal.split('"').next().unwrap_or_default();
            literal.contains(' ') && literal.contains(char::is_alphabetic)
        }
        None => receiver.trim_end_matches("()").ends_with("message") && argument.starts_with(char::is_uppercase),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_searches_for_words() {
        for (line, count) in [
            (r#"status.strip_prefix("Healthy, but ")"#, 1),
            (r#"action.starts_with(&format!("rolled {bundle} back"))"#, 1),
            ("error.message().contains(SPOKE_TOO_OLD)", 1),
            (r#"image.starts_with("sha256:")"#, 0),
            ("failed.contains(cluster)", 0),
        ] {
            assert_eq!(violations("hub/views/src/status/hold.rs", line).len(), count, "{line}");
            assert!(violations("hub/migrate/src/old_text.rs", line).is_empty());
        }
    }
}

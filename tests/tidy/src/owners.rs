//! Checks the two rules on the hub's state that the compiler cannot.
//!
//! The fields of each part are private, so the compiler keeps the other parts from changing them. A part that took the
//! whole `Fleet` could still read everything and apply commands, and the editor for tests can change anything.

const STATE: &str = "hub/core/src/state/";
/// The folders of the state that are not parts.
const SHARED_FOLDERS: [&str; 2] = ["fleet", "tests"];
const EDITOR: &str = "edit_for_test";
const EDITOR_FILE: &str = "hub/core/src/state/fleet/testing.rs";

/// Lists the violations in one file that is not a test file.
#[must_use]
pub fn violations(path: &str, text: &str) -> Vec<String> {
    let folder = path.strip_prefix(STATE).and_then(|rest| Some(rest.split_once('/')?.0));
    let is_part = folder.is_some_and(|folder| !SHARED_FOLDERS.contains(&folder));
    let may_edit = path == EDITOR_FILE || path.starts_with("tests/");
    let code = text.split("\nmod tests {").next().unwrap_or_default();
    let mut found = Vec::new();
    for (number, line) in (1..).zip(code.lines()).filter(|(_, line)| !line.trim_start().starts_with("//")) {
        let has =
            |name: &str| line.split(|letter: char| !letter.is_alphanumeric() && letter != '_').any(|word| word == name);
        if is_part && has("Fleet") {
            found.push(format!("{path}:{number}: a part of the state names Fleet; borrow the parts that it needs"));
        }
        if !may_edit && has(EDITOR) {
            found.push(format!("{path}:{number}: {EDITOR} is only for tests; apply a command instead"));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_may_name_the_fleet_only_in_comments_and_tests() {
        let part = "hub/core/src/state/holds/freezes.rs";
        assert_eq!(violations(part, "fn f(fleet: &mut Fleet) {}").len(), 1);
        assert!(
            violations(part, "/// See `Fleet`.\nuse StoredFleet;\n#[cfg(test)]\nmod tests { use Fleet; }").is_empty()
        );
        assert!(violations("hub/core/src/state/fleet/apply.rs", "impl Fleet {}").is_empty());
    }

    #[test]
    fn only_tests_may_edit_the_fleet() {
        let edit = "fleet.edit_for_test().epoch = 3;";
        assert_eq!(violations("hub/views/src/simulate.rs", edit).len(), 1);
        assert!(violations("tests/sim/src/world/hub.rs", edit).is_empty());
    }
}

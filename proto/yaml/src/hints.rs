//! Finds the likely cause of a syntax error, which the parser often notices only on a later line.

use super::Error;

pub(super) fn syntax_error(text: &str, line: usize, problem: &str) -> Error {
    pasted_line(text, line).unwrap_or_else(|| {
        let hint = unusual_space(text, line).unwrap_or_default();
        Error::new(u32::try_from(line).unwrap_or(u32::MAX), format!("invalid YAML: {problem}{hint}"))
    })
}

/// Inside a block scalar, these lines would be indented.
fn pasted_line(text: &str, error_line: usize) -> Option<Error> {
    (1..).zip(text.lines()).take(error_line).find_map(|(number, line)| {
        if ["<<<<<<<", "=======", ">>>>>>>"].iter().any(|marker| line.starts_with(marker)) {
            return Some(Error::new(number, "the file has a Git conflict marker: finish the merge"));
        }
        line.starts_with("```").then(|| Error::new(number, "the file has a Markdown code fence: remove that line"))
    })
}

/// Names a character that looks like the space that YAML needs. The parser often fails one line after it.
fn unusual_space(text: &str, error_line: usize) -> Option<String> {
    let lines = (1..=error_line).zip(text.lines());
    let lines = lines.filter(|(_, line)| !line.trim_ascii().is_empty() && !line.trim_ascii().starts_with('#'));
    let last_two = lines.fold([None, None], |[_, previous], line| [previous, Some(line)]);
    last_two.into_iter().flatten().find_map(|(number, line)| {
        let places =
            [line.trim_start_matches([' ', '-']), line.split_once(':').unwrap_or_default().1.trim_ascii_start()];
        let space =
            places.iter().filter_map(|rest| rest.chars().next()).find(|c| c.is_whitespace() && !c.is_ascii())?;
        let name = if matches!(space, '\u{a0}' | '\u{202f}') { "no-break" } else { "Unicode" };
        Some(format!(" (line {number} has a {name} space, U+{:04X}: replace it with a plain space)", u32::from(space)))
    })
}

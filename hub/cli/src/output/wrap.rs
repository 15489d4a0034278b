//! Breaks long lines between words. A quoted command stays on one line, so that it can be copied.

use unicode_width::UnicodeWidthStr as _;

/// Continuation lines are indented. Coloured lines are left to the terminal.
#[must_use]
pub fn wrap(text: &str, width: Option<usize>) -> String {
    let Some(width) = width else { return text.to_owned() };
    let fit = |line: &str| {
        if line.width() <= width || line.contains('\x1b') { line.to_owned() } else { wrap_line(line, width) }
    };
    text.lines().map(|line| fit(line) + "\n").collect()
}

fn wrap_line(line: &str, width: usize) -> String {
    let indent = line.len() - line.trim_start_matches(' ').len();
    let mut is_quoted = false;
    let mut words = line.trim_start_matches(' ').split(|letter| {
        is_quoted ^= letter == '`';
        letter == ' ' && !is_quoted
    });
    let mut wrapped = " ".repeat(indent) + words.next().unwrap_or_default();
    let mut used = wrapped.width();
    for word in words {
        if used + 1 + word.width() > width {
            used = indent + 1;
            wrapped.extend(["\n", &" ".repeat(used)]);
        }
        wrapped.extend([" ", word]);
        used += 1 + word.width();
    }
    wrapped
}

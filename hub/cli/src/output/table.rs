//! Lays out text tables. Colours and truncation are used only on a terminal.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use proto_model::printable;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::wrap::wrap;

const GAP: &str = "  ";
/// Marks truncated text.
pub const ELLIPSIS: char = '…';
/// Columns are never truncated below this many characters.
const COLUMN_WIDTH_MIN: usize = 6;
/// These columns are never truncated.
const STATE_COLUMNS: [&str; 3] = ["STATE", "SYNC", "HEALTH"];
/// Rows that are named for one message; the rest are counted.
const ROWS_NAMED_MAX: usize = 3;

/// The terminal's capabilities and the current time. Passing them in keeps formatting functions pure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DisplayOptions {
    /// Maximum line width; `None` for no limit.
    pub width: Option<usize>,
    pub has_colour: bool,
    /// Whether to show the extra columns of `-o wide`.
    pub is_wide: bool,
    /// The reference point for relative times.
    pub now_unix_millis: u64,
}

impl DisplayOptions {
    /// Detects the width and colour support of stdout. Respects `NO_COLOR`.
    #[must_use]
    pub fn for_stdout() -> Self {
        let is_terminal = io::stdout().is_terminal();
        let has_colour = is_terminal
            && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb");
        let width = terminal_size::terminal_size_of(io::stdout())
            .map(|(width, _)| usize::from(width.0))
            .filter(|width| is_terminal && *width > 0);
        Self { width, has_colour, is_wide: false, now_unix_millis: super::time::now_unix_millis() }
    }
}

/// The meaning of a piece of text, which determines its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Plain,
    /// Green: healthy or complete.
    Good,
    /// Yellow: in progress.
    Busy,
    /// Red: failed or blocked.
    Bad,
    /// Dimmed.
    Faint,
    /// Bold.
    Heading,
}

impl Tone {
    /// The length of the coloured text at the start of `text`, if [`Self::paint`] could have written it.
    pub(super) fn painted_len(text: &str) -> Option<usize> {
        let after_escape = text.strip_prefix("\x1b[")?;
        let mut tones = [Self::Good, Self::Busy, Self::Bad, Self::Faint, Self::Heading].into_iter();
        let body = tones.find_map(|tone| after_escape.strip_prefix(tone.code()?)?.strip_prefix('m'))?;
        let rest = body.trim_start_matches(|character| !printable::is_control(character)).strip_prefix("\x1b[0m")?;
        Some(text.len() - rest.len())
    }

    fn code(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Good => Some("32"),
            Self::Busy => Some("33"),
            Self::Bad => Some("31"),
            Self::Faint => Some("2"),
            Self::Heading => Some("1"),
        }
    }

    /// Colours `text`, after replacing its newlines and control characters with spaces.
    #[must_use]
    pub fn paint(self, text: &str, has_colour: bool) -> String {
        let text = printable::line(text);
        match self.code() {
            Some(code) if has_colour && !text.is_empty() => format!("\x1b[{code}m{text}\x1b[0m"),
            _ => text,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell {
    text: String,
    tone: Tone,
    /// Whether it is repeated below the table if it is cut.
    is_message: bool,
}

impl Cell {
    /// Replaces control characters with spaces, because the text may come from a cluster or repository.
    #[must_use]
    pub fn new(text: impl AsRef<str>, tone: Tone) -> Self {
        Self { text: printable::line(text.as_ref()), tone, is_message: text.as_ref().contains("`drover ") }
    }

    #[must_use]
    pub fn message(text: impl AsRef<str>, tone: Tone) -> Self {
        Self { is_message: true, ..Self::new(text, tone) }
    }

    /// A message that is not repeated if it is cut, because other text has its cause.
    #[must_use]
    pub fn explained(self) -> Self {
        Self { is_message: false, ..self }
    }

    /// Shows a dash for missing or empty text.
    #[must_use]
    pub fn or_dash(text: Option<&str>) -> Self {
        match text {
            Some(text) if !text.is_empty() => Self::from(text),
            _ => Self::new("-", Tone::Faint),
        }
    }

    /// The time since `unix_millis`, or a dash for 0, which means unknown.
    #[must_use]
    pub fn age(unix_millis: u64, display: DisplayOptions) -> Self {
        Self::or_dash((unix_millis != 0).then(|| super::time::age(unix_millis, display.now_unix_millis)).as_deref())
    }
}

impl<T: AsRef<str>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::new(text, Tone::Plain)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    heading: Vec<Cell>,
    rows: Vec<Vec<Cell>>,
}

impl Table {
    #[must_use]
    pub fn new(heading: &[&str]) -> Self {
        let heading = heading.iter().map(|name| Cell::new(name, Tone::Heading)).collect();
        Self { heading, rows: Vec::new() }
    }

    /// Adds a row, which must have one cell per column.
    pub fn push(&mut self, row: Vec<Cell>) {
        self.rows.push(row);
    }

    /// Formats the heading and the rows.
    #[must_use]
    pub fn lines(&self, display: DisplayOptions) -> Vec<String> {
        let widths = self.widths(display.width);
        std::iter::once(&self.heading).chain(&self.rows).map(|row| line(row, &widths, display.has_colour)).collect()
    }

    #[must_use]
    pub fn text(&self, display: DisplayOptions) -> String {
        self.lines(display).into_iter().map(|line| line + "\n").chain(self.cut_messages(display)).collect()
    }

    /// Each message that was cut, in full and once for all rows that have it.
    fn cut_messages(&self, display: DisplayOptions) -> Vec<String> {
        let widths = self.widths(display.width);
        let mut found: BTreeMap<&str, (usize, Vec<&str>)> = BTreeMap::new();
        for (number, row) in self.rows.iter().enumerate() {
            for (cell, _) in
                row.iter().zip(&widths).filter(|(cell, width)| cell.is_message && cell.text.width() > **width)
            {
                found.entry(&cell.text).or_insert((number, Vec::new())).1.extend(row.first().map(|name| &*name.text));
            }
        }
        let mut found = Vec::from_iter(found);
        found.sort_by_key(|(_, (first, _))| *first);
        let paragraphs = found.into_iter().map(|(text, (_, mut names))| {
            names.dedup();
            wrap(&format!("\n{}: {text}", some_names(&names, ROWS_NAMED_MAX)), display.width)
        });
        paragraphs.collect()
    }

    /// Like [`Self::text`], without the heading.
    #[must_use]
    pub fn rows_text(&self, display: DisplayOptions) -> String {
        self.lines(display).into_iter().skip(1).map(|line| line + "\n").collect()
    }

    /// One line for the first cell of each row.
    #[must_use]
    pub fn first_column(&self) -> String {
        self.rows.iter().filter_map(|row| row.first()).map(|cell| cell.text.clone() + "\n").collect()
    }

    /// Sizes each column to its widest cell, then shrinks the widest column until the table fits.
    fn widths(&self, width_max: Option<usize>) -> Vec<usize> {
        let mut widths = vec![0; self.heading.len()];
        for row in std::iter::once(&self.heading).chain(&self.rows) {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = (*width).max(cell.text.width());
            }
        }
        let Some(width_max) = width_max else { return widths };
        let gaps = GAP.len() * widths.len().saturating_sub(1);
        while widths.iter().sum::<usize>() + gaps > width_max {
            let columns =
                widths.iter_mut().zip(&self.heading).filter(|(_, name)| !STATE_COLUMNS.contains(&&*name.text));
            match columns.map(|(width, _)| width).max() {
                Some(widest) if *widest > COLUMN_WIDTH_MIN => *widest -= 1,
                _ => break,
            }
        }
        widths
    }
}

fn line(row: &[Cell], widths: &[usize], has_colour: bool) -> String {
    let mut line = String::new();
    for (number, (cell, width)) in row.iter().zip(widths).enumerate() {
        if number > 0 {
            line.push_str(GAP);
        }
        let text = truncate(&cell.text, *width);
        let padding = width.saturating_sub(text.width());
        line.push_str(&cell.tone.paint(&text, has_colour));
        if number + 1 < row.len() {
            line.push_str(&" ".repeat(padding));
        }
    }
    line.truncate(line.trim_end().len());
    line
}

/// Truncates `text` to `width_max` terminal columns.
#[must_use]
pub fn truncate(text: &str, width_max: usize) -> String {
    if text.width() <= width_max {
        return text.to_owned();
    }
    let mut kept = String::new();
    let mut width = 0;
    for character in text.chars() {
        width += character.width().unwrap_or(0);
        if width + 1 > width_max {
            break;
        }
        kept.push(character);
    }
    kept.push(ELLIPSIS);
    kept
}

/// Such as `a, b and 3 more`.
pub(crate) fn some_names(names: &[impl AsRef<str>], max: usize) -> String {
    let named = names.iter().take(max).map(AsRef::as_ref).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(max) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISPLAY: DisplayOptions =
        DisplayOptions { width: None, has_colour: false, is_wide: false, now_unix_millis: 0 };

    fn table() -> Table {
        let mut table = Table::new(&["NAME", "STATE", "WHY"]);
        table.push(vec!["a".into(), Cell::new("Healthy", Tone::Good), Cell::or_dash(None)]);
        table.push(vec!["long-name".into(), "Failed".into(), "it has\nno\x1b[31m such kind".into()]);
        table
    }

    #[test]
    fn aligns_columns_and_replaces_control_characters() {
        let expected = "NAME       STATE    WHY\n\
                        a          Healthy  -\n\
                        long-name  Failed   it has no [31m such kind\n";
        assert_eq!(table().text(DISPLAY), expected);
    }

    #[test]
    fn shrinks_widest_column_on_narrow_terminal() {
        let lines = table().lines(DisplayOptions { width: Some(32), ..DISPLAY });
        assert_eq!(lines[2], "long-name  Failed   it has no […");
        assert!(lines.iter().all(|line| line.width() <= 32));
    }

    #[test]
    fn colour_codes_do_not_affect_alignment() {
        let lines = table().lines(DisplayOptions { has_colour: true, ..DISPLAY });
        assert_eq!(lines[1], "a          \x1b[32mHealthy\x1b[0m  \x1b[2m-\x1b[0m");
    }
}

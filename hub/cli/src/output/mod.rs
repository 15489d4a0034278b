//! Writes command output: tables for people, and JSON or YAML with stable schemas for scripts.
//!
//! Data goes to stdout and everything else to stderr. Human-readable output is stripped of control characters, because
//! it includes text from clusters and repositories. JSON and YAML keep the original values.

pub mod access;
pub mod assessment;
pub mod comparison;
pub mod detail;
pub mod document;
pub mod failing;
pub(crate) mod field_diff;
pub mod fields;
pub mod freezes;
pub mod history;
pub mod images;
pub mod import_causes;
pub mod import_overview;
pub mod list;
pub mod live_plan;
pub mod objects;
pub mod plan;
pub mod preview;
pub mod record;
pub mod rollout;
pub mod scaffold;
pub mod screen;
pub mod stages;
pub mod summary;
pub mod table;
pub mod time;
pub mod versions;
pub mod wrap;

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::ValueEnum;
use proto_model::printable;
use proto_wire::control::ExecuteResponse;
use proto_wire::status::{Defect, Problem};
use serde::Serialize;

use table::{DisplayOptions, Tone};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable, truncated to the terminal width
    Table,
    /// Like table, with extra columns and no truncation
    Wide,
    /// JSON; see the schemas in docs/schemas/cli
    Json,
    /// YAML with the same fields as JSON
    Yaml,
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub struct Output {
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "table", value_name = "FORMAT")]
    pub format: Format,
}

impl Output {
    /// Writes `tables` or `document` to stdout, depending on the format.
    pub fn show<T: Serialize>(self, document: &T, tables: impl FnOnce(DisplayOptions) -> String) -> Result<()> {
        let display = DisplayOptions::for_stdout();
        let text = self.text(document, tables, display)?;
        match self.format {
            Format::Table | Format::Wide => write(&text)?,
            Format::Json | Format::Yaml => write_data(&text)?,
        }
        if self.format == Format::Table && display.width.is_some() && text.contains(table::ELLIPSIS) {
            write_stderr("Output was truncated to the terminal width; use -o wide to see all of it.");
        }
        Ok(())
    }

    /// Writes one update of a watch. JSON is one document per line, so that a script can split the stream.
    pub fn show_update<T: Serialize>(
        self,
        screen: &mut screen::Screen,
        document: &T,
        tables: impl FnOnce(DisplayOptions) -> String,
    ) -> Result<()> {
        match self.format {
            Format::Json => write_data(&(serde_json::to_string(document)? + "\n")),
            Format::Yaml => write_data(&format!("---\n{}", yaml(document)?)),
            Format::Table | Format::Wide => screen.draw(&self.text(document, tables, DisplayOptions::for_stdout())?),
        }
    }

    /// Prints the result of a command that changed the hub's state.
    pub fn show_result(self, response: ExecuteResponse) -> Result<ExitCode> {
        let ExecuteResponse { applied_index, message, code, .. } = response;
        let done = document::Done { applied_index, message, code: Some(code).filter(|code| !code.is_empty()) };
        self.show(&done, |_| format!("{}\n", done.message))?;
        Ok(ExitCode::SUCCESS)
    }

    pub fn text<T: Serialize>(
        self,
        document: &T,
        tables: impl FnOnce(DisplayOptions) -> String,
        display: DisplayOptions,
    ) -> Result<String> {
        match self.format {
            Format::Table => Ok(tables(display)),
            // Wide output is never truncated; the terminal wraps long lines.
            Format::Wide => Ok(tables(DisplayOptions { is_wide: true, width: None, ..display })),
            Format::Json => json(document),
            Format::Yaml => yaml(document),
        }
    }
}

/// Formats indented JSON with a trailing newline.
pub fn json<T: Serialize>(document: &T) -> Result<String> {
    let mut text = serde_json::to_string_pretty(document).context("cannot write JSON")?;
    text.push('\n');
    Ok(text)
}

/// Formats YAML with a trailing newline.
pub fn yaml<T: Serialize>(document: &T) -> Result<String> {
    let mut text = serde_saphyr::to_string(document).context("cannot write YAML")?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(text)
}

/// Formats a count with its noun: `1 object`, `2 objects`.
#[must_use]
pub fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Quotes a path for a POSIX shell, if necessary.
#[must_use]
pub fn shell_quote(path: &Path) -> String {
    let text = path.display().to_string();
    let is_plain = |character: char| character.is_alphanumeric() || "/._-+=:@%,".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) { text } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// Replaces control characters with spaces. Keeps newlines and, with `has_colour`, text that a [`Tone`] coloured.
#[must_use]
pub fn sanitize(mut text: &str, has_colour: bool) -> String {
    let mut clean = String::with_capacity(text.len());
    while has_colour && let Some(escape) = text.find('\x1b') {
        let (plain, rest) = text.split_at(escape);
        let coloured = Tone::painted_len(rest).map_or(" ", |length| &rest[..length]);
        clean.push_str(&printable::lines(plain));
        clean.push_str(coloured);
        text = &rest[coloured.len()..];
    }
    clean + &printable::lines(text)
}

/// Appends exactly one line, so that a message from a cluster or repository cannot forge another.
pub fn push_line(text: &mut String, line: &str) {
    text.push_str(&printable::line(line));
    text.push('\n');
}

/// Writes human-readable text to stdout, sanitized.
pub fn write(text: &str) -> Result<()> {
    write_data(&sanitize(text, DisplayOptions::for_stdout().has_colour))
}

/// Writes JSON, YAML or already sanitized text to stdout unchanged.
pub fn write_data(text: &str) -> Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes()).and_then(|()| out.flush()).context("cannot write to stdout")
}

/// Writes a sanitized message to stderr. Write errors are ignored, since there is nowhere to report them.
pub fn write_stderr(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{}", printable::lines(text));
}

/// Asks for confirmation on a terminal. Returns true without asking when run from a script.
pub fn confirm(question: &str) -> Result<bool> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return Ok(true);
    }
    let mut out = io::stderr().lock();
    let question = printable::lines(question);
    write!(out, "{question} [y/N] ").and_then(|()| out.flush()).context("cannot write the confirmation prompt")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Formats a finding as `file:line: message`, which editors can jump to.
#[must_use]
pub fn defect_line(file: &str, line: Option<u32>, message: &str) -> String {
    let file = printable::line(file);
    // The caller may have coloured part of the message.
    let message = sanitize(message, true).replace('\n', " ");
    match line {
        Some(line) => format!("{file}:{line}: {message}"),
        None => format!("{file}: {message}"),
    }
}

/// [`defect_line`] for a defect that the hub reported.
#[must_use]
pub fn describe_defect(defect: &Defect) -> String {
    defect_line(&defect.file, non_zero(defect.line), &defect.message)
}

/// A problem's message, prefixed with its object if it has one.
pub(crate) fn problem_line(problem: &Problem) -> String {
    if problem.object.is_empty() { problem.message.clone() } else { format!("{}: {}", problem.object, problem.message) }
}

/// Protobuf encodes an absent string as an empty one.
pub(crate) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

/// Protobuf encodes an absent number as 0.
pub(crate) fn non_zero<T: Default + PartialEq>(number: T) -> Option<T> {
    (number != T::default()).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pluralizes_counts_and_quotes_paths() {
        assert_eq!((count(1, "object"), count(0, "object")), ("1 object".into(), "0 objects".into()));
        assert_eq!(shell_quote(Path::new("/tmp/a-b_1")), "/tmp/a-b_1");
        assert_eq!(shell_quote(Path::new("a dir/it's")), r"'a dir/it'\''s'");
    }
}

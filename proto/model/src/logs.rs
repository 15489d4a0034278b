//! Requests for logs, and the rules that turn a log's bytes into lines of text.

use std::fmt::Write as _;

use crate::{limits, printable};

/// Follows a line that was cut, in terminals and pages.
pub const TRUNCATED: &str = "… [line truncated]";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogQuery {
    /// Matches the spoke's upload with its reader.
    pub ticket: u64,
    /// `NAME` or `NAMESPACE/NAME`; empty for the worst Pod.
    pub pod: String,
    /// Empty for the worst container.
    pub container: String,
    pub run: LogRun,
    /// `None` for the whole log.
    pub tail_lines: Option<u32>,
    pub follow: bool,
}

/// Which run of a container to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogRun {
    #[default]
    Newest,
    /// The last one that has ended.
    Previous,
    /// The previous one if the container has not recovered from it, and otherwise the newest.
    Crashed,
}

/// Drops the ends of long lines. It keeps one byte more than the limit, by which [`LineReader`] knows of the cut.
#[derive(Default)]
pub struct LineLimiter {
    line_bytes: usize,
}

impl LineLimiter {
    pub fn append(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let text = piece.strip_suffix(b"\n").unwrap_or(piece);
            let kept = text.len().min(limits::LOG_LINE_BYTES_MAX + 1 - self.line_bytes);
            out.extend_from_slice(&text[..kept]);
            self.line_bytes += kept;
            if text.len() < piece.len() {
                out.push(b'\n');
                self.line_bytes = 0;
            }
        }
    }
}

/// It has no `Debug`, because a log may hold secrets.
pub struct Line {
    /// Has no control characters other than tabs.
    pub text: String,
    pub is_truncated: bool,
}

/// Splits bytes into lines, and holds at most one line's limit between calls.
#[derive(Default)]
pub struct LineReader {
    limiter: LineLimiter,
    pending: Vec<u8>,
}

impl LineReader {
    /// Returns the lines that these bytes complete.
    pub fn read(&mut self, bytes: &[u8]) -> Vec<Line> {
        self.limiter.append(bytes, &mut self.pending);
        let Some(end) = self.pending.iter().rposition(|byte| *byte == b'\n') else { return Vec::new() };
        let lines = self.pending[..end].split(|byte| *byte == b'\n').map(Line::new).collect();
        self.pending.drain(..=end);
        lines
    }

    /// The last line, if it has no line break.
    #[must_use]
    pub fn finish(self) -> Option<Line> {
        (!self.pending.is_empty()).then(|| Line::new(&self.pending))
    }
}

impl Line {
    fn new(bytes: &[u8]) -> Self {
        let max = limits::LOG_LINE_BYTES_MAX;
        if bytes.len() <= max {
            return Self { text: escape(bytes.strip_suffix(b"\r").unwrap_or(bytes)), is_truncated: false };
        }
        let starts_character = |at: &usize| bytes[*at] & 0xc0 != 0x80;
        let end = (max - 3..=max).rfind(starts_character).unwrap_or(max);
        Self { text: escape(&bytes[..end]), is_truncated: true }
    }
}

fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            // Writing to a string cannot fail.
            let _ = match u32::from(character) {
                0x20..0x7f | 0x09 => text.write_char(character),
                code @ ..0x80 => write!(text, "\\x{code:02x}"),
                code if printable::is_control(character) => write!(text, "\\u{code:04x}"),
                _ => text.write_char(character),
            };
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Passes a log through the spoke's limiter and the hub's reader, in pieces.
    fn lines(log: &[u8], piece_bytes: usize) -> Vec<(String, bool)> {
        let (mut limiter, mut reader, mut lines) = (LineLimiter::default(), LineReader::default(), Vec::new());
        for piece in log.chunks(piece_bytes) {
            let mut sent = Vec::new();
            limiter.append(piece, &mut sent);
            lines.extend(reader.read(&sent));
            assert!(reader.pending.len() <= limits::LOG_LINE_BYTES_MAX + 1);
        }
        lines.into_iter().chain(reader.finish()).map(|line| (line.text, line.is_truncated)).collect()
    }

    #[test]
    fn control_characters_and_invalid_bytes_become_text_wherever_the_log_is_split() {
        let log = ["\tü\r\n\n\x1b[2Ja\rb\0\u{9b}\u{202e}\n".as_bytes(), b"\xff\xc3 end"].concat();
        let expected = ["\tü", "", r"\x1b[2Ja\x0db\x00\u009b\u202e", r"\xff\xc3 end"];
        for piece_bytes in 1..=log.len() {
            assert_eq!(lines(&log, piece_bytes), expected.map(|text| (text.to_owned(), false)));
        }
    }

    #[test]
    fn only_lines_past_the_limit_are_cut_and_never_within_a_character() {
        let full = "a".repeat(limits::LOG_LINE_BYTES_MAX);
        let log = format!("{full}\n{full}b\n{}€{full}{full}\nnext\n", &full[2..]);
        let expected = [(&*full, false), (&*full, true), (&full[2..], true), ("next", false)];
        for piece_bytes in [1_000, log.len()] {
            assert_eq!(lines(log.as_bytes(), piece_bytes), expected.map(|(text, is_cut)| (text.to_owned(), is_cut)));
        }
    }
}

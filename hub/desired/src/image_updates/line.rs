//! Reads single lines of YAML. Unlike a parser, this also works in Helm templates and in patches inside block scalars.

use std::ops::Range;

const BOM: &[u8] = b"\xef\xbb\xbf";
const BLANKS: [char; 2] = [' ', '\t'];

/// A line that is not blank.
pub(super) struct Line<'a> {
    pub(super) number: u32,
    /// The position of `text` in the file.
    pub(super) offset: usize,
    /// Without the line ending, and up to the first byte that is not UTF-8.
    pub(super) text: &'a str,
}

/// A line's value.
pub(super) struct Scalar {
    /// Within the line, without quotes.
    pub(super) span: Range<usize>,
    pub(super) is_quoted: bool,
}

pub(super) fn lines(bytes: &[u8]) -> Vec<Line<'_>> {
    let (mut found, mut number) = (Vec::new(), 1_u32);
    let mut offset = if bytes.starts_with(BOM) { BOM.len() } else { 0 };
    while offset < bytes.len() {
        let rest = &bytes[offset..];
        let length = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n')).unwrap_or(rest.len());
        let text = rest[..length].utf8_chunks().next().map_or("", |chunk| chunk.valid());
        if !text.trim().is_empty() {
            found.push(Line { number, offset, text });
        }
        offset += length + if rest[length..].starts_with(b"\r\n") { 2 } else { 1 };
        number = number.saturating_add(1);
    }
    found
}

impl<'a> Line<'a> {
    fn skip_blanks(&self, at: usize) -> usize {
        self.text.len() - self.text[at..].trim_start_matches(BLANKS).len()
    }

    pub(super) fn indent(&self) -> usize {
        self.skip_blanks(0)
    }

    /// The position after the indentation and the dashes of list items.
    pub(super) fn column(&self) -> usize {
        let mut at = self.indent();
        while self.text[at..].strip_prefix('-').is_some_and(|rest| rest.is_empty() || rest.starts_with(BLANKS)) {
            at = self.skip_blanks(at + 1);
        }
        at
    }

    /// False for a comment or a template's action.
    pub(super) fn is_content(&self) -> bool {
        let text = self.text.trim_start();
        !text.starts_with('#') && !text.starts_with("{{")
    }

    /// The key, and the position after its colon.
    pub(super) fn key(&self) -> Option<(&'a str, usize)> {
        let start = self.skip_properties(self.column());
        let rest = &self.text[start..];
        if let Some(quote) = rest.chars().next().filter(|c| matches!(c, '"' | '\'')) {
            let length = rest[1..].find(quote)?;
            let colon = self.skip_blanks(start + length + 2);
            return self.text[colon..].starts_with(':').then_some((&rest[1..=length], colon + 1));
        }
        let rest = &rest[..comment_start(rest)];
        let ends_key = |at: &usize| rest[at + 1..].chars().next().is_none_or(|next| BLANKS.contains(&next));
        let colon = rest.match_indices(':').map(|(at, _)| at).find(ends_key)?;
        (!rest.starts_with(['{', '['])).then_some((rest[..colon].trim_end(), start + colon + 1))
    }

    /// Skips an anchor and a YAML tag.
    fn skip_properties(&self, mut at: usize) -> usize {
        while self.text[at..].starts_with(['&', '!']) {
            at = self.skip_blanks(self.text[at..].find(BLANKS).map_or(self.text.len(), |length| at + length));
        }
        at
    }

    /// The value and the comment. `None` if a quoted value continues on another line or is followed by more content.
    pub(super) fn value(&self) -> Option<(Scalar, &'a str)> {
        let start = self.skip_properties(self.skip_blanks(self.key().map_or(self.column(), |(_, end)| end)));
        let rest = &self.text[start..];
        if let Some(quote) = rest.chars().next().filter(|c| matches!(c, '"' | '\'')) {
            let length = rest[1..].find(quote)?;
            let comment = rest[length + 2..].trim_start_matches([' ', '\t', ',']);
            let scalar = Scalar { span: start + 1..start + 1 + length, is_quoted: true };
            return (comment.is_empty() || comment.starts_with('#')).then_some((scalar, comment));
        }
        let (value, comment) = rest.split_at(comment_start(rest));
        let length = value.trim_end_matches([' ', '\t', ',']).len();
        Some((Scalar { span: start..start + length, is_quoted: false }, comment))
    }
}

fn comment_start(text: &str) -> usize {
    let starts_comment = |at: &usize| *at == 0 || text[..*at].ends_with(BLANKS);
    text.match_indices('#').map(|(at, _)| at).find(starts_comment).unwrap_or(text.len())
}

/// Numbers the lines so that the keys of one mapping get the same number.
pub(super) fn mappings(lines: &[Line<'_>]) -> Vec<usize> {
    // The column and the number of each open mapping.
    let mut open: Vec<(usize, usize)> = Vec::new();
    let number = |(index, line): (usize, &Line<'_>)| {
        if line.text.starts_with("---") {
            open.clear();
        }
        if !line.is_content() {
            return index;
        }
        while open.pop_if(|(column, _)| *column > line.indent()).is_some() {}
        if open.last().is_none_or(|(column, _)| *column != line.column()) {
            open.push((line.column(), index));
        }
        open.last().map_or(index, |(_, number)| *number)
    };
    lines.iter().enumerate().map(number).collect()
}

/// Whether YAML 1.1 or 1.2 could read a plain value as a number, a date, a boolean or null.
pub(super) fn needs_quotes(value: &str) -> bool {
    let text = value.to_ascii_lowercase().replace('_', "");
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    matches!(&*text, "y" | "n" | "yes" | "no" | "on" | "off" | "true" | "false" | "null")
        || text.parse::<f64>().is_ok()
        || ["0x", "0o", "0b"].iter().any(|prefix| text.starts_with(prefix))
        || (text.split('-').count() == 3 && text.split('-').all(is_digits))
        || text.split(':').all(is_digits)
}

//! Rewrites the spellings that go-yaml 2 reads differently from YAML 1.2, so that the parser gives kubectl's result.
//!
//! | Written | Rewritten |
//! |---|---|
//! | `"info"# note` | `"info" # note` |
//! | `"it\'s"` | `"it's"` |
//! | `[a:, -]` | `['a:', '-']` |
//! | `{?a: 1}`, `*alias: 1` | `{? a: 1}`, `*alias : 1` |
//! | a tab between the items of a flow collection | a space |
//!
//! It finds go-yaml's tokens in one pass, and leaves all errors to the parser.

const NEXT_LINE: &str = "\u{85}";
/// YAML 1.1 keeps these line breaks in a scalar, but not the indentation after them.
const SEPARATORS: [&str; 2] = ["\u{2028}", "\u{2029}"];

pub(super) fn has_unicode_breaks(text: &str) -> bool {
    !text.is_ascii() && (text.contains(NEXT_LINE) || SEPARATORS.iter().any(|separator| text.contains(separator)))
}

pub(super) fn to_standard(text: &str) -> String {
    let text = text.replace(NEXT_LINE, "\n");
    let mut scanner = Scanner { rest: &text, ..Scanner::default() };
    while let Some(first) = scanner.rest.bytes().next() {
        scanner.step(first);
    }
    scanner.output
}

#[derive(Default)]
struct Scanner<'a> {
    rest: &'a str,
    output: String,
    column: usize,
    flow_depth: usize,
    /// The columns of the open block collections.
    indents: Vec<usize>,
    /// The column of the node that a `:` on this line would make a key.
    key_column: Option<usize>,
}

impl<'a> Scanner<'a> {
    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at_checked(length).unwrap_or((self.rest, ""));
        self.rest = rest;
        self.column += taken.len();
        if let Some((_, last_line)) = taken.rsplit_once('\n') {
            self.column = last_line.len();
            self.key_column = None;
        }
        taken
    }

    fn copy(&mut self, length: usize) {
        let taken = self.take(length);
        self.output.push_str(taken);
    }

    fn copy_while(&mut self, is_part: impl Fn(char) -> bool) {
        self.copy(self.rest.find(|next| !is_part(next)).unwrap_or(self.rest.len()));
    }

    fn is_blank(&self, offset: usize) -> bool {
        self.rest.as_bytes().get(offset).is_none_or(u8::is_ascii_whitespace)
    }

    fn is_document_marker(&self, offset: usize) -> bool {
        matches!(self.rest.get(offset..offset + 3), Some("---" | "...")) && self.is_blank(offset + 3)
    }

    /// The first column that is inside the current block collection.
    fn inner_column(&self) -> usize {
        self.indents.last().map_or(0, |indent| indent + 1)
    }

    fn step(&mut self, first: u8) {
        match first {
            b'\t' if self.flow_depth > 0 => {
                self.take(1);
                self.output.push(' ');
            }
            _ if first.is_ascii_whitespace() => self.copy(1),
            b'#' => {
                self.separate_comment();
                self.copy_while(|next| next != '\n');
            }
            _ if self.column == 0 && self.is_document_marker(0) => {
                self.indents.clear();
                self.copy(3);
            }
            _ => self.token(first),
        }
    }

    fn separate_comment(&mut self) {
        if self.rest.starts_with('#') && self.column > 0 && !self.output.ends_with(' ') {
            self.output.push(' ');
        }
    }

    fn token(&mut self, first: u8) {
        let is_flow = self.flow_depth > 0;
        while !is_flow && self.indents.last().is_some_and(|indent| *indent > self.column) {
            self.indents.pop();
        }
        self.key_column.get_or_insert(self.column);
        match first {
            b'[' | b'{' => {
                self.flow_depth += 1;
                self.copy(1);
            }
            b']' | b'}' => {
                self.flow_depth = self.flow_depth.saturating_sub(1);
                self.copy(1);
            }
            b',' => self.copy(1),
            b'?' | b':' if is_flow => {
                self.copy(1);
                self.output.push(' ');
            }
            b'-' | b'?' | b':' if !is_flow && self.is_blank(1) => {
                let opened = self.key_column.take().filter(|column| *column >= self.inner_column());
                self.indents.extend(opened);
                self.copy(1);
            }
            b'*' | b'&' => {
                self.copy(1);
                self.copy_while(|next| next.is_ascii_alphanumeric() || matches!(next, '_' | '-'));
                self.output.extend(self.rest.starts_with(':').then_some(' '));
            }
            b'!' => self.copy_while(|next| !next.is_ascii_whitespace()),
            b'|' | b'>' if !is_flow => self.block_scalar(),
            b'"' | b'\'' => self.quoted_scalar(char::from(first)),
            _ => self.plain_scalar(),
        }
    }

    fn block_scalar(&mut self) {
        if self.column < self.inner_column() {
            self.output.push(' ');
        }
        self.copy(1);
        let stated = self.rest.trim_start_matches(['+', '-']).bytes().next().filter(u8::is_ascii_digit);
        self.copy_while(|next| matches!(next, '+' | '-' | '1'..='9'));
        self.separate_comment();
        self.copy_while(|next| next != '\n');
        let mut indent = stated.map(|digit| self.inner_column().saturating_sub(1) + usize::from(digit - b'0'));
        for line in self.rest.split_inclusive('\n') {
            let content = line.trim_start_matches(' ');
            if content.trim_end_matches(['\r', '\n']).is_empty() {
                self.copy(line.len());
                continue;
            }
            let spaces = line.len() - content.len();
            let indent = *indent.get_or_insert(spaces.max(self.inner_column()).max(1));
            if spaces < indent {
                return;
            }
            let unindent =
                |text: String, separator: &&str| text.replace(&format!("{separator}{}", &line[..indent]), separator);
            self.output += &SEPARATORS.iter().fold(line.to_owned(), unindent);
            self.take(line.len());
        }
    }

    /// `''` counts as the end of one scalar and the start of the next, which keeps it.
    fn quoted_scalar(&mut self, quote: char) {
        self.copy(1);
        while let Some(next) = self.rest.chars().next() {
            if quote == '"' && self.rest.starts_with("\\'") {
                self.take(1);
            } else if quote == '"' && next == '\\' {
                self.copy(self.rest.chars().take(2).map(char::len_utf8).sum());
            } else if SEPARATORS.iter().any(|separator| self.rest.starts_with(separator)) {
                self.output.truncate(self.output.trim_end_matches([' ', '\t']).len());
                self.copy(next.len_utf8());
                self.take(self.rest.len() - self.rest.trim_start_matches([' ', '\t']).len());
            } else {
                self.copy(next.len_utf8());
            }
            if next == quote {
                return;
            }
        }
    }

    fn plain_scalar(&mut self) {
        let text = self.take(self.plain_length());
        if self.flow_depth > 0 && text.ends_with([':', '-']) {
            self.output += &format!("'{}'", text.replace('\'', "''"));
        } else {
            self.output += text;
        }
    }

    fn plain_length(&self) -> usize {
        let is_flow = self.flow_depth > 0;
        let mut length = 1;
        let mut line_start = None;
        for (offset, byte) in self.rest.bytes().enumerate().skip(1) {
            if byte == b'\n' {
                line_start = Some(offset + 1);
            }
            if byte.is_ascii_whitespace() {
                continue;
            }
            let is_outside = line_start.take().is_some_and(|start| {
                !is_flow && offset - start < self.inner_column() || self.is_document_marker(start)
            });
            let is_delimiter = match byte {
                b'#' => self.is_blank(offset - 1),
                b':' => self.is_blank(offset + 1),
                b',' | b'[' | b']' | b'{' | b'}' => is_flow,
                _ => false,
            };
            if is_outside || is_delimiter {
                break;
            }
            length = offset + 1;
        }
        length
    }
}

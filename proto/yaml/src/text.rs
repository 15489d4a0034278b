//! Decodes bytes to text as kubectl does, handling byte order marks, UTF-16 and document separators.

use std::borrow::Cow;

use super::Error;

const BYTE_ORDER_MARK: char = '\u{feff}';

pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    let text: Cow<'_, str> = match bytes {
        // Windows shells write UTF-16 when their output is redirected to a file.
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?.into(),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?.into(),
        _ => utf8(bytes)?.into(),
    };
    let needs_normalizing = text.contains(BYTE_ORDER_MARK) || text.contains("---#") || text.contains("\r\r\n");
    Ok(if needs_normalizing { normalize_lines(&text).into() } else { text })
}

fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(bytes).map_err(|error| {
        let line = 1 + bytes[..error.valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
        Error::new(u32::try_from(line).unwrap_or(u32::MAX), "the file is not valid UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let (mut text, mut line) = (String::with_capacity(bytes.len() / 2), 1);
    let bad =
        |line| Error::new(line, "the file has a UTF-16 byte order mark but is not valid UTF-16; save it as UTF-8");
    for character in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        let character = character.map_err(|_| bad(line))?;
        line += u32::from(character == '\n');
        text.push(character);
    }
    if rest.is_empty() { Ok(text) } else { Err(bad(line)) }
}

/// Applies kubectl's line-by-line preprocessing without changing the number of lines. It removes the byte order marks
/// of concatenated files, accepts `---#` as a separator although YAML requires a space, and drops one carriage return
/// before a line feed.
fn normalize_lines(text: &str) -> String {
    let mut normalized = String::with_capacity(text.len() + 16);
    let mut at_document_start = true;
    for line in text.split_inclusive('\n') {
        let bare = line.trim_start_matches(BYTE_ORDER_MARK);
        let separator =
            bare.strip_prefix("---").filter(|rest| rest.trim_start().is_empty() || rest.starts_with([' ', '#']));
        let line = if at_document_start || separator.is_some() { bare } else { line };
        at_document_start =
            separator.is_some() || at_document_start && (line.trim().is_empty() || line.starts_with('#'));
        let line = match line.strip_prefix("---#") {
            Some(rest) => {
                normalized.push_str("--- #");
                rest
            }
            None => line,
        };
        match line.strip_suffix("\r\n") {
            Some(line) => {
                normalized.push_str(line);
                normalized.push('\n');
            }
            None => normalized.push_str(line),
        }
    }
    normalized
}

//! Makes text from clusters and repositories safe to print on a terminal.

/// Whether a character can move the cursor, start an escape sequence or reorder the text around it.
#[must_use]
pub fn is_control(character: char) -> bool {
    // The ranges are Unicode's line and paragraph separators, and its bidirectional overrides and isolates.
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces each control character, including line breaks, with a space.
#[must_use]
pub fn line(text: &str) -> String {
    text.replace(is_control, " ")
}

/// Like [`line()`], but keeps line feeds.
#[must_use]
pub fn lines(text: &str) -> String {
    text.replace(|character| character != '\n' && is_control(character), " ")
}

/// Spells out each character that would reorder the text around it on a page or in a chat, as in `[U+202E]`.
#[must_use]
pub fn reveal_bidi(text: String) -> String {
    let is_bidi = |character| matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if text.is_ascii() || !text.contains(is_bidi) {
        return text;
    }
    text.chars().map(|c| if is_bidi(c) { format!("[U+{:04X}]", u32::from(c)) } else { c.into() }).collect()
}

/// Shortens a text to at most `bytes_max` bytes, and marks the cut with an ellipsis.
#[must_use]
pub fn truncate(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        text.truncate(text.floor_char_boundary(bytes_max.saturating_sub('…'.len_utf8())));
        text.push('…');
    }
    text
}

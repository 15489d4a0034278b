//! Splits the actions of a Go template into tokens.

/// A quoted string, a word such as `tpl` or `$.Values.a`, or one other character.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'a> {
    pub(crate) text: &'a str,
    /// The byte offset in the template.
    pub(crate) start: usize,
}

impl Token<'_> {
    pub(crate) fn end(&self) -> usize {
        self.start + self.text.len()
    }

    pub(crate) fn is_word(&self) -> bool {
        self.text.starts_with(is_in_word)
    }
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_.$".contains(character)
}

/// The tokens of each action, without comments and trim markers; `None` if something is unterminated, or a name is not
/// ASCII.
pub(crate) fn actions(template: &str) -> Option<Vec<Vec<Token<'_>>>> {
    let (mut actions, mut start) = (Vec::new(), 0);
    while let Some(offset) = template[start..].find("{{") {
        start += offset + 2;
        let mut tokens = Vec::new();
        while !template[start..].starts_with("}}") {
            let rest = &template[start..];
            let text = &rest[..token_length(rest)?];
            let is_trim_marker = text == "-" && (tokens.is_empty() || rest.starts_with("-}}"));
            if !is_trim_marker && !text.starts_with("/*") && !text.trim_ascii().is_empty() {
                tokens.push(Token { text, start });
            }
            start += text.len();
        }
        actions.push(tokens);
    }
    Some(actions)
}

fn token_length(text: &str) -> Option<usize> {
    if let Some(comment) = text.strip_prefix("/*") {
        return Some(comment.find("*/")? + 4);
    }
    match text.chars().next()? {
        quote @ ('"' | '\'' | '`') => {
            let mut is_escaped = false;
            let closes = |character: char| {
                let was_escaped = is_escaped;
                is_escaped = !was_escaped && character == '\\' && quote != '`';
                !was_escaped && character == quote
            };
            Some(text[1..].find(closes)? + 2)
        }
        first if is_in_word(first) => text.find(|character| !is_in_word(character)),
        first => first.is_ascii().then_some(1),
    }
}

/// The number of leading tokens that form one command of a pipeline.
pub(crate) fn command_length(tokens: &[Token<'_>]) -> usize {
    length_until(tokens, |_| false)
}

/// The number of leading tokens that form one argument, such as `(include "a" .).b`.
pub(crate) fn argument_length(tokens: &[Token<'_>]) -> usize {
    length_until(tokens, |index| index > 0 && tokens[index - 1].end() < tokens[index].start)
}

fn length_until(tokens: &[Token<'_>], ends_at: impl Fn(usize) -> bool) -> usize {
    let mut depth = 0;
    for (index, token) in tokens.iter().enumerate() {
        if depth == 0 && (matches!(token.text, ")" | "|") || ends_at(index)) {
            return index;
        }
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
    }
    tokens.len()
}

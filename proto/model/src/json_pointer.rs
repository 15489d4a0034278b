//! Builds and splits JSON pointers (RFC 6901), which Drover keeps as text.

use jsonptr::Token;

pub fn push(pointer: &mut String, key: &str) {
    pointer.push('/');
    pointer.push_str(Token::new(key).encoded());
}

#[must_use]
pub fn child(pointer: &str, key: &str) -> String {
    let mut child = pointer.to_owned();
    push(&mut child, key);
    child
}

/// Decodes one step. An invalid one stays as written, because pointers also come from other tools' configuration.
#[must_use]
pub fn key(step: &str) -> String {
    Token::from_encoded(step).map_or_else(|_| step.to_owned(), |token| token.decoded().into_owned())
}

pub fn keys(pointer: &str) -> impl Iterator<Item = String> {
    pointer.split('/').skip(1).map(key)
}

#[must_use]
pub fn is_valid_step(step: &str) -> bool {
    Token::from_encoded(step).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_survive_a_pointer() {
        let written = ["a/b", "~1", "~", "", "é~/"];
        let pointer = written.iter().fold(String::new(), |pointer, key| child(&pointer, key));
        assert_eq!(pointer, "/a~1b/~01/~0//é~0~1");
        assert_eq!(Vec::from_iter(keys(&pointer)), written);
        assert_eq!((key("a~b"), is_valid_step("a~b")), ("a~b".into(), false));
    }
}

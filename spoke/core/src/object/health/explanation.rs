//! A health message together with the facts that it was built from.
//!
//! **Invariant:** the parts hold no text that the message lacks, so whatever makes the message safe to send covers them.

use std::fmt;
use std::ops::Deref;

use proto_model::ProblemParts;
use proto_model::decrypted::Redactor;
use proto_model::report::truncate_message;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    text: String,
    parts: Option<Box<ProblemParts>>,
}

impl Explanation {
    /// Cuts the detail to the length of a message.
    pub(crate) fn of(mut parts: ProblemParts) -> Self {
        let sentence = parts.sentence();
        let text = truncate_message(&sentence);
        let Some(room) = parts.detail.len().checked_sub(sentence.len() - text.len()) else { return text.into() };
        parts.detail.truncate(room);
        Self { text, parts: Some(Box::new(parts)) }
    }

    /// A sentence of its own that names the Pod.
    pub(crate) fn about_pod(pod: String, text: &str) -> Self {
        let text = truncate_message(text);
        let parts = text.contains(&pod).then(|| Box::new(ProblemParts { pod, ..ProblemParts::default() }));
        Self { text, parts }
    }

    pub(crate) fn parts(&self) -> Option<&ProblemParts> {
        self.parts.as_deref()
    }

    /// Continues the detail.
    pub(crate) fn followed_by(&self, more: &str) -> Self {
        match self.parts().filter(|parts| parts.is_complete() && !parts.detail.is_empty()) {
            // The parts would word a longer registry error differently.
            Some(parts) if parts.image.is_empty() => {
                Self::of(ProblemParts { detail: format!("{}; {more}", parts.detail), ..parts.clone() })
            }
            _ => Self { text: truncate_message(&format!("{self}; {more}")), parts: self.parts.clone() },
        }
    }

    /// Drops the parts if a secret spans several of them.
    pub(crate) fn redacted(&self, redactor: &Redactor) -> Self {
        let text = redactor.redact(&self.text);
        let mut parts = self.parts.clone();
        if text != self.text {
            parts.iter_mut().flat_map(|parts| parts.texts_mut()).for_each(|part| *part = redactor.redact(part));
            parts.take_if(|parts| parts.sentence() != text || truncate_message(&text) != text);
        }
        Self { text, parts }
    }
}

impl Deref for Explanation {
    type Target = String;

    fn deref(&self) -> &String {
        &self.text
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.text)
    }
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self { text, parts: None }
    }
}

impl From<&str> for Explanation {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<Explanation> for String {
    fn from(explanation: Explanation) -> Self {
        explanation.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_cut_with_the_message() {
        let long = ProblemParts { pod: "web-1".into(), detail: "ä".repeat(300), ..ProblemParts::default() };
        let cut = Explanation::of(long.clone());
        assert_eq!(cut.parts().map(ProblemParts::sentence), Some(truncate_message(&long.sentence())));
        assert_eq!(Explanation::of(ProblemParts { state: "x".repeat(300), ..long }).parts(), None);
    }
}

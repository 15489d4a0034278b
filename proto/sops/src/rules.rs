//! Decides which values of a file must be ciphertext, from `encrypted_regex` and the related settings.

use regex::bytes::{Regex, RegexBuilder};

use crate::metadata::Flat;

pub(crate) enum Rule {
    /// A value is encrypted if a key on its path matches, or if none does.
    Suffix {
        suffix: String,
        encrypts: bool,
    },
    Pattern {
        pattern: Regex,
        encrypts: bool,
    },
    /// The rule needs comments, which parsers drop, or Go's regex dialect. The MAC still covers every ciphertext.
    Unknown,
}

impl Rule {
    pub(crate) fn read(flat: &Flat) -> Self {
        let get = |name: &str| flat.get(name).filter(|value| !value.is_empty());
        for (prefix, encrypts) in [("encrypted", true), ("unencrypted", false)] {
            if let Some(suffix) = get(&format!("{prefix}_suffix")) {
                return Self::Suffix { suffix: suffix.clone(), encrypts };
            }
            if let Some(pattern) = get(&format!("{prefix}_regex")) {
                // Go's `\w` and `\d` are ASCII only.
                let pattern = RegexBuilder::new(pattern).unicode(false).build();
                return pattern.map_or(Self::Unknown, |pattern| Self::Pattern { pattern, encrypts });
            }
            if get(&format!("{prefix}_comment_regex")).is_some() {
                return Self::Unknown;
            }
        }
        Self::Suffix { suffix: "_unencrypted".into(), encrypts: false }
    }

    /// `None` if only the value itself can tell.
    pub(crate) fn encrypts(&self, path: &[String]) -> Option<bool> {
        match self {
            Self::Suffix { suffix, encrypts } => Some(path.iter().any(|key| key.ends_with(suffix)) == *encrypts),
            Self::Pattern { pattern, encrypts } => {
                Some(path.iter().any(|key| pattern.is_match(key.as_bytes())) == *encrypts)
            }
            Self::Unknown => None,
        }
    }
}

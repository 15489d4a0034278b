//! Reports of configuration that was not translated, or that behaves differently in Drover.

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    pub file: String,
    /// 0 for the whole file.
    pub line: u32,
}

/// Most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Nothing was written for the object or file.
    Skipped,
    /// The bundle was written as a comment.
    Disabled,
    /// The bundle was written without this setting, which does not change its objects.
    Untranslated,
    Note,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub level: Level,
    pub place: Place,
    /// The cause and the next step. Never has a value from a Secret, Helm values or a URL's user info.
    pub message: String,
}

impl Finding {
    pub(crate) fn at(level: Level, file: &str, line: u32, message: impl Into<String>) -> Self {
        Self { level, place: Place { file: file.to_owned(), line }, message: message.into() }
    }
}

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

/// What findings are grouped by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Two definitions of one application, or one object in two bundles. The import fails.
    Conflict,
    /// No root leads to it.
    Unreached,
    /// `--skip` names it.
    Excluded,
    /// Its cluster is unknown, or was assumed.
    Cluster,
    /// Its content is in another repository, artifact or bucket.
    Source,
    Revision,
    /// A range of chart versions.
    Version,
    Suspended,
    Generator,
    Template,
    Plugin,
    /// Variables and Helm values.
    Values,
    Encryption,
    ImageUpdates,
    Dependency,
    /// A file or folder is missing or cannot be read.
    File,
    /// Helm, Kustomize or lint rejects it.
    Defect,
    /// Any other field or object.
    Setting,
    /// It installs the old tool.
    OldTool,
    /// An earlier version of the import did not enable it.
    Held,
    /// An earlier version of the import gave the setting another meaning.
    Mistranslated,
    /// No enabled bundle replaces the object, so `--finish` leaves it.
    Kept,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub level: Level,
    pub place: Place,
    /// The cause and the next step. Never has a value from a Secret, Helm values or a URL's user info.
    pub message: String,
    pub cause: Cause,
}

impl Finding {
    pub(crate) fn at(level: Level, file: &str, line: u32, message: impl Into<String>) -> Self {
        Self { level, place: Place { file: file.to_owned(), line }, message: message.into(), cause: Cause::Setting }
    }

    pub(crate) fn because(self, cause: Cause) -> Self {
        Self { cause, ..self }
    }
}

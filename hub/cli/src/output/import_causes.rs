//! The causes and applications in the output of `drover import`.

use schemars::JsonSchema;
use serde::Serialize;

use super::{count, non_zero};

macro_rules! causes {
    ($($name:ident: $title:literal,)*) => {
        /// The class of a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum Cause {
            $(#[doc = $title] $name,)*
        }

        impl Cause {
            pub(super) fn title(self) -> &'static str {
                match self {
                    $(Self::$name => $title,)*
                }
            }
        }

        impl From<hub_import::Cause> for Cause {
            fn from(cause: hub_import::Cause) -> Self {
                match cause {
                    $(hub_import::Cause::$name => Self::$name,)*
                }
            }
        }
    };
}

causes! {
    Conflict: "Conflicts",
    Unreached: "Not applied by any root",
    Excluded: "Left out by an option",
    Cluster: "Clusters and their labels",
    Source: "Other repositories and artifacts",
    Revision: "Other branches and tags",
    Version: "Version ranges",
    Suspended: "Suspended",
    Generator: "Generators",
    Template: "Templates",
    Plugin: "Plugins",
    Values: "Values and variables",
    Encryption: "Encrypted files",
    ImageUpdates: "Image updates",
    Dependency: "Dependencies",
    File: "Missing or unreadable files",
    Defect: "Defects",
    Setting: "Other settings",
    OldTool: "The old tool itself",
    Held: "Not enabled by an earlier version",
    Mistranslated: "Translated wrongly by an earlier version",
    Kept: "Left in Git without a bundle",
}

/// An Application's source, a Kustomization, a HelmRelease or a Fleet bundle, on one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Application {
    /// Name of its object or folder.
    pub name: String,
    /// Null if no known cluster has it.
    pub cluster: Option<String>,
    /// The result.
    pub state: ApplicationState,
    /// Null if nothing was written for it.
    pub bundle: Option<String>,
    /// Why it was not imported.
    pub cause: Option<Cause>,
    /// Path within the directory.
    pub file: String,
    /// Line number; null for the whole file.
    pub line: Option<u32>,
}

/// The result of importing an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ApplicationState {
    /// Its bundle is enabled.
    Imported,
    /// Its bundle was written as a comment.
    Disabled,
    /// It has no bundle.
    Skipped,
    /// No root leads to it, so it is not enabled.
    Unreached,
}

impl From<&hub_import::Application> for Application {
    fn from(application: &hub_import::Application) -> Self {
        let hub_import::Application { name, cluster, place, bundle, cause } = application.clone();
        let cause = cause.map(Cause::from);
        let state = match (cause, &bundle) {
            (None, _) => ApplicationState::Imported,
            (Some(Cause::Unreached), _) => ApplicationState::Unreached,
            (_, Some(_)) => ApplicationState::Disabled,
            (_, None) => ApplicationState::Skipped,
        };
        Self { name, cluster, state, bundle, cause, file: place.file, line: non_zero(place.line) }
    }
}

/// Such as `3 of 5 applications translated, 1 disabled, 1 not applied`.
pub(super) fn coverage(applications: &[Application]) -> String {
    use ApplicationState::{Disabled, Imported, Skipped, Unreached};
    let number = |state| applications.iter().filter(|application| application.state == state).count();
    let mut text = format!("{} of {} translated", number(Imported), count(applications.len() as u64, "application"));
    for (state, label) in [(Disabled, "disabled"), (Skipped, "skipped"), (Unreached, "not applied")] {
        if number(state) > 0 {
            text += &format!(", {} {label}", number(state));
        }
    }
    text
}

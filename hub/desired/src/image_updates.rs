//! Decides how a new image or chart is written to Git: the lines and pins to change, the commit message and the pull request.
//!
//! **Invariant:** nothing here is stored. Git history and pull requests are the only record, so every leader reaches
//! the same decision.

pub mod charts;
mod line;
mod lint;
pub mod markers;
pub mod message;
pub mod pins;
pub mod pull_requests;
pub mod reverts;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits;
use crate::source::image::chart;

pub use lint::check;
pub use markers::is_candidate;
pub use pull_requests::Forge;

/// An image that is pinned by its digest, or a chart with its version and the digest of its archive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Image {
    /// The repository, as it is written in manifests, or a chart's `URL/CHART`.
    pub name: String,
    pub tag: String,
    /// With its algorithm, as in `sha256:…`.
    pub digest: String,
}

impl Image {
    /// Parses `NAME:TAG@DIGEST`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (name, Some(tag), Some(digest)) = split(text) else { return None };
        Some(Self { name: name.to_owned(), tag: tag.to_owned(), digest: digest.to_owned() }).filter(Self::is_valid)
    }

    #[must_use]
    pub fn is_chart(&self) -> bool {
        self.name.contains("://")
    }

    /// Whether rejecting one also rejects the other. An overwritten tag is a new image, but not a new chart.
    #[must_use]
    pub fn is_same_release(&self, other: &Self) -> bool {
        self == other || (self.is_chart() && self.name == other.name && self.tag == other.tag)
    }

    /// Whether every part is safe in YAML and in a commit message. A registry chooses the tag and the digest.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let is_word = |text: &str, extra: &str| {
            text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
                && !text.ends_with(':')
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c) || extra.contains(c))
        };
        let is_named = match self.is_chart() {
            true => chart::locate(&self.name).is_ok() && chart::is_version(&self.tag),
            false => is_word(&self.name, "/:") && is_word(&self.tag, ""),
        };
        is_named
            && self.digest.split_once(':').is_some_and(|(algorithm, hex)| is_word(algorithm, "") && is_word(hex, ""))
            && self.to_string().len() <= limits::IMAGE_VALUE_BYTES_MAX
    }
}

impl fmt::Display for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}@{}", self.name, self.tag, self.digest)
    }
}

/// Splits `NAME[:TAG][@DIGEST]`. The name can have a port.
fn split(text: &str) -> (&str, Option<&str>, Option<&str>) {
    let (rest, digest) = text.split_once('@').map_or((text, None), |(rest, digest)| (rest, Some(digest)));
    match rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((name, tag)) => (name, Some(tag), digest),
        None => (rest, None, digest),
    }
}

/// The value of a marked line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedValue {
    /// Relative to the source's path.
    pub path: String,
    pub line: u32,
    /// Without quotes.
    pub value: String,
    /// A `:tag` line and the `:digest` line beside it both have the tag and the digest. A `:name` line has neither.
    pub tag: Option<String>,
    pub digest: Option<String>,
}

/// A marker that cannot be used. Its line is left unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    pub path: String,
    pub line: u32,
    pub message: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.path, self.line, self.message)
    }
}

/// The result of an update for one policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    NoMarkers,
    /// The caller named no image.
    NoImage,
    /// Every marked line has the image.
    Current,
    /// This line has a newer tag than the image, so no line is changed.
    Ahead {
        path: String,
        line: u32,
        tag: String,
    },
    /// Pushed to the tracked branch.
    Committed {
        commit: String,
    },
    /// On another branch, and not merged yet.
    Proposed {
        branch: String,
        commit: String,
        /// Its URL.
        pull_request: Option<String>,
    },
    /// A person replaced the image in this commit.
    Reverted {
        commit: String,
    },
    /// A person closed the pull request with this URL without merging it.
    Declined {
        pull_request: String,
    },
    Failed {
        message: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyReport {
    pub outcome: Outcome,
    /// The marked lines on the tracked branch, after any commit. Empty if the branch could not be read.
    pub current: Vec<MarkedValue>,
    pub problems: Vec<Problem>,
}

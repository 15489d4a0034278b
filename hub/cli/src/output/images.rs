//! The JSON document of `drover get images`. The compatibility rules of [`super::document`] apply.

use proto_wire::millis;
use proto_wire::status::{self as wire, ImagePolicyState as State};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::time::rfc3339;

/// Output of `drover get images`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Images {
    /// Image policies, sorted by source and name.
    pub images: Vec<ImagePolicy>,
}

/// An ImagePolicy, with the images in Git and the newest one in the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ImagePolicy {
    /// Full name of the policy: `source/name`.
    pub policy: String,
    /// The image repository, as it is declared; for a chart, `URL/CHART`.
    pub repository: String,
    /// One of: upToDate, pending, branchPushed, pullRequestOpen, unused, ahead, declined, reverted, unsigned, error.
    pub state: String,
    /// The cause of the state and the next step; null if the policy is up to date.
    pub message: Option<String>,
    /// The distinct tags on the marked lines, at most 20.
    pub current_tags: Vec<String>,
    /// The newest tag that the policy allows. After a failed poll, the last one found; null if there was none.
    pub newest_tag: Option<String>,
    /// The digest of that tag, or of a chart's archive.
    pub newest_digest: Option<String>,
    /// When the registry last confirmed that image.
    pub polled: Option<String>,
    /// URL of the open or declined pull request.
    pub pull_request: Option<String>,
    /// The first 20 marked lines on the branch that the source follows.
    pub markers: Vec<Marker>,
    /// The number of marked lines.
    pub markers_total: u32,
}

/// A marked line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Marker {
    /// Relative to the source's path.
    pub file: String,
    /// Starts at 1.
    pub line: u32,
    /// Null if the line has no tag.
    pub tag: Option<String>,
    /// Null if the line has no digest.
    pub digest: Option<String>,
}

#[must_use]
pub fn state_name(state: State) -> &'static str {
    match state {
        State::UpToDate => "upToDate",
        State::Pending => "pending",
        State::BranchPushed => "branchPushed",
        State::PullRequestOpen => "pullRequestOpen",
        State::Unused => "unused",
        State::Ahead => "ahead",
        State::Declined => "declined",
        State::Reverted => "reverted",
        State::Unsigned => "unsigned",
        State::Error => "error",
        State::Unspecified => "unknown",
    }
}

impl From<&wire::ImagePolicy> for ImagePolicy {
    fn from(policy: &wire::ImagePolicy) -> Self {
        let marker = |one: &wire::ImageMarker| Marker {
            file: one.file.clone(),
            line: one.line,
            tag: non_empty(&one.tag),
            digest: non_empty(&one.digest),
        };
        Self {
            policy: format!("{}/{}", policy.source, policy.name),
            repository: policy.repository.clone(),
            state: state_name(policy.state()).into(),
            message: non_empty(&policy.message),
            current_tags: policy.current_tags.clone(),
            newest_tag: non_empty(&policy.newest_tag),
            newest_digest: non_empty(&policy.newest_digest),
            polled: rfc3339(millis(policy.poll_time)),
            pull_request: non_empty(&policy.pull_request_url),
            markers: policy.markers.iter().map(marker).collect(),
            markers_total: policy.markers_total,
        }
    }
}

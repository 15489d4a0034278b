//! Derives the state of each image policy from its last poll and its last write.

use super::{Found, Policy, Scheduler};
use crate::image_updates::{Image, MarkedValue, Outcome};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyState {
    Error,
    Unsigned,
    Reverted,
    Declined,
    Ahead,
    Unused,
    PullRequestOpen,
    BranchPushed,
    Pending,
    UpToDate,
}

impl PolicyState {
    pub const ALL: [Self; 10] = [
        Self::Error,
        Self::Unsigned,
        Self::Reverted,
        Self::Declined,
        Self::Ahead,
        Self::Unused,
        Self::PullRequestOpen,
        Self::BranchPushed,
        Self::Pending,
        Self::UpToDate,
    ];

    /// The value of the metric label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Unsigned => "unsigned",
            Self::Reverted => "reverted",
            Self::Declined => "declined",
            Self::Ahead => "ahead",
            Self::Unused => "unused",
            Self::PullRequestOpen => "pullRequestOpen",
            Self::BranchPushed => "branchPushed",
            Self::Pending => "pending",
            Self::UpToDate => "upToDate",
        }
    }
}

#[derive(Clone, Debug)]
pub struct PolicyStatus<'a> {
    pub source: &'a str,
    pub name: &'a str,
    pub repository: String,
    pub state: PolicyState,
    /// The cause and the next step; empty if the policy is up to date.
    pub message: String,
    pub newest: Option<&'a Image>,
    /// When `newest` was last confirmed; 0 if never.
    pub polled_unix_millis: u64,
    pub current: &'a [MarkedValue],
    /// The URL of the open or declined pull request.
    pub pull_request: Option<&'a str>,
}

impl Scheduler {
    /// Sorted by source and name.
    pub fn statuses(&self) -> impl Iterator<Item = PolicyStatus<'_>> {
        self.sources.iter().flat_map(|(source, source_state)| {
            source_state.policies.iter().map(move |(name, policy)| {
                let (state, message) = match source_state.is_active {
                    true => policy.state(),
                    false => (PolicyState::Pending, "waiting for the source; see `drover get sources`".into()),
                };
                let report = policy.report.as_ref().map(|(_, report)| report);
                let pull_request = report.and_then(|report| match &report.outcome {
                    Outcome::Proposed { pull_request, .. } => pull_request.as_deref(),
                    Outcome::Declined { pull_request } => Some(pull_request.as_str()),
                    _ => None,
                });
                PolicyStatus {
                    source,
                    name,
                    repository: policy.spec.full_name(),
                    state,
                    message,
                    newest: policy.newest.as_ref(),
                    polled_unix_millis: policy.polled_unix_millis,
                    current: report.map(|report| report.current.as_slice()).unwrap_or_default(),
                    pull_request,
                }
            })
        })
    }
}

impl Policy {
    fn state(&self) -> (PolicyState, String) {
        let image = match &self.found {
            None => return (PolicyState::Pending, "waiting for the registry".into()),
            Some(Found::Failed(reason) | Found::NoTag(reason)) => return (PolicyState::Error, reason.clone()),
            Some(Found::Unsigned(image)) => {
                let message = format!("{} has no signature by cosignKey; sign it with `cosign sign`", image.tag);
                return (PolicyState::Unsigned, message);
            }
            Some(Found::Image(image)) => image,
        };
        let (tag, noun) = (&image.tag, if image.is_chart() { "version" } else { "image" });
        let Some((_, report)) = self.report.as_ref().filter(|(written, _)| written.as_ref() == Some(image)) else {
            return (PolicyState::Pending, format!("writing {tag} to Git"));
        };
        match (&report.outcome, report.problems.first()) {
            (Outcome::Failed { message }, _) => (PolicyState::Error, message.clone()),
            (_, Some(problem)) => (PolicyState::Error, problem.to_string()),
            (Outcome::Current | Outcome::Committed { .. }, _) => (PolicyState::UpToDate, String::new()),
            (Outcome::NoImage, _) => (PolicyState::Pending, format!("writing {tag} to Git")),
            (Outcome::NoMarkers, _) => (PolicyState::Unused, "no line of the source is marked with this policy".into()),
            (Outcome::Proposed { pull_request: Some(url), .. }, _) => {
                (PolicyState::PullRequestOpen, format!("merge {url} to deploy {tag}"))
            }
            (Outcome::Proposed { branch, .. }, _) => {
                (PolicyState::BranchPushed, format!("merge branch {branch} to deploy {tag}"))
            }
            (Outcome::Reverted { commit }, _) => {
                let commit = commit.get(..7).unwrap_or(commit);
                (PolicyState::Reverted, format!("commit {commit} reverted {tag}; waiting for a newer {noun}"))
            }
            (Outcome::Declined { pull_request }, _) => {
                (PolicyState::Declined, format!("{pull_request} was closed; waiting for a newer {noun}"))
            }
            (Outcome::Ahead { path, line, tag: current }, _) => {
                (PolicyState::Ahead, format!("{path}:{line} has {current}, newer than {tag}; edit it to downgrade"))
            }
        }
    }
}

//! The input and the result of a publish.

use hub_desired::goal::UnrenderedGap;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::source::selector::Index;

use super::desired::SourceGoals;

/// One source at one commit. Names are full.
#[derive(Clone, Copy)]
pub struct Head<'a> {
    pub source: &'a str,
    pub commit: &'a str,
    pub goals: &'a SourceGoals,
    pub gap: Option<&'a UnrenderedGap>,
    /// All clusters that can receive assignments, from whichever source.
    pub labels: &'a Index,
    /// The source's `may.rollouts`.
    pub permitted_policies: Option<&'a [RolloutPolicySpec]>,
}

/// An error that only the hub's state shows. It holds the bundle.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    #[error(
        "{bundle} has the objects of {former}, which has left Git; if that is a rename, add `replaces: [{}]` to it",
        .former.rsplit('/').next().unwrap_or_default()
    )]
    Renamed { bundle: String, former: String },
    #[error(
        "clusters still run {renamed} under the name {bundle}; use that name again once a release of {renamed} has reached them"
    )]
    NameInUse { bundle: String, renamed: String },
    #[error(
        "{bundle} and {other} are both in the application {application}, but do not start together; give their first \
         stages the same `application` and the same `rollout`"
    )]
    SplitApplication { bundle: String, other: String, application: String },
    #[error("{bundle} waits, because {other} has a defect or is not rendered yet")]
    Awaits { bundle: String, other: String },
}

impl Defect {
    #[must_use]
    pub fn bundle(&self) -> &str {
        let (Self::Renamed { bundle, .. }
        | Self::NameInUse { bundle, .. }
        | Self::SplitApplication { bundle, .. }
        | Self::Awaits { bundle, .. }) = self;
        bundle
    }
}

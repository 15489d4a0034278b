//! The hub's assessments, as JSON fields and as the last columns of tables. The rules of [`super::document`] apply.

use proto_wire::status::{self as wire, Severity};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::table::{Cell, Tone};

/// A message for people, with its parts. The wording may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Headline {
    /// The whole message.
    pub text: String,
    /// The cause alone.
    pub cause: String,
    /// The clusters that have the cause; null if it names none.
    pub place: Option<String>,
    /// The rest of the text; null if there is none.
    pub details: Option<String>,
    /// The suggested next command; null if there is none.
    pub command: Option<String>,
}

impl From<&wire::Headline> for Headline {
    fn from(headline: &wire::Headline) -> Self {
        Self {
            text: headline.text.clone(),
            cause: headline.cause.clone(),
            place: non_empty(&headline.place),
            details: non_empty(&headline.details),
            command: non_empty(&headline.command),
        }
    }
}

/// The hub's judgement of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DeploymentAssessment {
    /// One of, worst first: degraded, unknown, progressing, behind, settled.
    pub severity: String,
    /// The main reason why it needs attention; null if there is none.
    pub headline: Option<Headline>,
    /// Whether the cluster is assigned the content and variables that Git asks for.
    pub up_to_date: bool,
}

impl DeploymentAssessment {
    pub(crate) const COLUMNS: &[&str] = &["REASON"];

    pub(crate) fn new(deployment: &wire::DeploymentDetails) -> Self {
        Self {
            severity: deployment.severity().name(),
            headline: deployment.headline().map(Into::into),
            up_to_date: deployment.up_to_date,
        }
    }

    pub(crate) fn cells(assessment: Option<&wire::DeploymentAssessment>) -> Vec<Cell> {
        let assessment = assessment.cloned().unwrap_or_default();
        vec![reason(assessment.headline.as_ref(), assessment.severity())]
    }
}

/// The hub's judgement of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ClusterAssessment {
    /// One of, worst first: degraded, unknown, progressing, behind, settled.
    pub severity: String,
    /// The cluster's hold, or else the headline of its worst bundle; null if there is none.
    pub headline: Option<Headline>,
    /// One of: connected, offline, not_joined, unknown (just after a restart or failover of the hub).
    pub connection: String,
}

impl ClusterAssessment {
    pub(crate) const COLUMNS: &[&str] = &["REASON"];

    pub(crate) fn new(cluster: &wire::ClusterDetails) -> Self {
        Self {
            severity: cluster.severity().name(),
            headline: cluster.headline().map(Into::into),
            connection: cluster.connection().name(),
        }
    }

    pub(crate) fn cells(cluster: &wire::ClusterDetails) -> Vec<Cell> {
        vec![reason(cluster.headline(), cluster.severity())]
    }
}

/// The hub's judgement of a bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BundleAssessment {
    /// One of, worst first: degraded, unknown, progressing, behind, settled. An offline cluster counts only if it lacks
    /// a change.
    pub severity: String,
    /// Its error in Git, or else the headline of its worst cluster; null if there is none.
    pub headline: Option<Headline>,
}

impl BundleAssessment {
    pub(crate) fn new(bundle: &wire::BundleDetails) -> Self {
        Self { severity: bundle.severity().name(), headline: bundle.headline().map(Into::into) }
    }

    pub(crate) fn cell(bundle: &wire::BundleDetails) -> Cell {
        reason(bundle.headline(), bundle.severity())
    }
}

/// The hub's judgement of a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RolloutAssessment {
    /// One of, worst first: degraded, progressing, behind, settled.
    pub severity: String,
    /// The cause of its status, or of its failing clusters; null if there is none.
    pub headline: Option<Headline>,
    /// Whether every cluster is assigned what Git asks for.
    pub up_to_date: bool,
    /// Full id of the commit that last changed the release's content, which a new cluster does not; null if unknown.
    pub change_commit: Option<String>,
    /// During and after a rollback, the number of clusters that are healthy without the undone release; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<u32>,
    /// Its place in the table.
    #[serde(skip)]
    pub rank: u32,
}

impl From<wire::RolloutAssessment> for RolloutAssessment {
    fn from(assessment: wire::RolloutAssessment) -> Self {
        Self {
            severity: assessment.severity().name(),
            headline: assessment.headline.as_ref().map(Into::into),
            up_to_date: assessment.up_to_date,
            change_commit: non_empty(&assessment.change_commit),
            restored: assessment.restored_clusters,
            rank: assessment.rank,
        }
    }
}

fn reason(headline: Option<&wire::Headline>, severity: Severity) -> Cell {
    Cell::message(
        headline.map_or("", |headline| &headline.text),
        if severity == Severity::Degraded { Tone::Bad } else { Tone::Plain },
    )
}

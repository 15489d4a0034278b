//! The documents that `-o json` and `-o yaml` print.
//!
//! They are a public API: docs/schemas/cli is generated from these types, and fields may be added but never renamed or
//! removed. Absent values are `null`, and times are RFC 3339 in UTC.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::assessment::{BundleAssessment, ClusterAssessment, DeploymentAssessment};
use super::detail::{Suspension, Variable};
use super::failing::Failing;
use super::record::Recovery;
use super::time::rfc3339;
use super::{non_empty, non_zero};

/// Output of `drover status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Status {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Sources, sorted by name.
    pub sources: Vec<StatusSource>,
    /// Clusters, sorted by name.
    pub clusters: Vec<StatusCluster>,
    /// Set while a restored or recovered hub waits for `drover hub resume`; otherwise null.
    pub recovery: Option<Recovery>,
}

/// Summary of a Git source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StatusSource {
    /// Source name.
    pub source: String,
    /// Full id of the accepted head commit; null if none has been accepted yet.
    pub commit: Option<String>,
    /// Defects that block deployment. Notes are not included.
    pub defects: Vec<Defect>,
    /// Number of defects that are not listed.
    pub defects_more: u64,
    /// Error of the last fetch; null if it succeeded.
    pub error: Option<String>,
    /// Head commit that rewrites history and is waiting for `drover source approve`; otherwise null.
    pub rewind_commit: Option<String>,
}

/// An error in a source's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Defect {
    /// File path.
    pub file: String,
    /// Line number, starting at 1; null if the defect applies to the whole file.
    pub line: Option<u32>,
    /// Description of the defect.
    pub message: String,
    /// A code such as `Rendering` or `NotPinned`; absent if none applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Summary of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StatusCluster {
    /// Cluster name.
    pub cluster: String,
    /// Whether the cluster's spoke is connected.
    pub connected: bool,
    /// How far the spoke's clock was ahead of the hub's when it last connected, or behind if negative; 0 if that is
    /// unknown or at most 30 seconds.
    pub clock_skew_secs: i64,
    /// Increases by one each time the cluster's assignments change.
    pub generation: u64,
    /// Bundles that run or should run in the cluster, sorted by name.
    pub bundles: Vec<StatusBundle>,
    /// Why all changes to the cluster are blocked; null if they are not.
    pub hold: Option<String>,
    /// Cluster labels. Labels from Git take precedence over labels from the join token.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Facts that the spoke last reported, by label key. Unknown ones are absent.
    pub facts: std::collections::BTreeMap<String, String>,
    /// The system that the spoke manages: kubernetes or ansible.
    pub backend: String,
    /// The hub's judgement.
    #[serde(flatten)]
    pub assessment: ClusterAssessment,
}

/// Status of a bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StatusBundle {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Full id of the newest commit whose content is assigned; null if nothing is assigned.
    pub commit: Option<String>,
    /// Full id of the commit that last changed the assigned content or variables; null if unknown.
    pub change_commit: Option<String>,
    /// SHA-256 of the assigned variant, in hexadecimal; null if nothing is assigned.
    pub variant: Option<String>,
    /// One of: Pending, Applying, Applied, Waiting, Failed, Removing.
    pub sync: String,
    /// One of: Progressing, Healthy, Degraded, Unknown.
    pub health: String,
    /// Whether an object was changed outside Drover and has not been corrected yet.
    pub drifted: bool,
    /// Whether the bundle is suspended, even if the spoke has not received the suspension yet.
    pub suspended: bool,
    /// Active suspensions.
    pub suspensions: Vec<Suspension>,
    /// Why the bundle is blocked from reaching its goal; null if it is not blocked.
    pub hold: Option<Hold>,
    /// Number of objects that the bundle owns in the cluster. Also 0 while unknown, in which case `since` is null.
    pub objects: u64,
    /// When sync or health last changed; null if unknown.
    pub since: Option<String>,
    /// Present while the release is failing in this cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<Failing>,
    /// The hub's judgement.
    #[serde(flatten)]
    pub assessment: DeploymentAssessment,
}

/// The reason why a bundle is blocked from reaching its goal in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Hold {
    /// Machine-readable kind from a fixed set, such as guard, dependency or offline.
    pub kind: String,
    /// When the hold began; null if unknown.
    pub since: Option<String>,
    /// When the soak ends, the maintenance window opens or the suspension expires; null if unknown or not applicable.
    pub until: Option<String>,
    /// The operator who caused the hold; otherwise null.
    pub by: Option<String>,
    /// For rollout holds, the cluster's wave and group; otherwise null.
    pub wave: Option<String>,
    /// For kinds wave and failed, the wave that is running or has failed; otherwise null.
    pub blocking_wave: Option<String>,
    /// For kind slot, how many clusters may update at the same time; otherwise null.
    pub slots: Option<u64>,
    /// For kinds dependency and owner, the full name of the other bundle; otherwise null.
    pub bundle: Option<String>,
    /// Human-readable description, including the next step.
    pub message: String,
    /// For kind guard, up to 50 of the objects that would be deleted.
    pub objects: Vec<String>,
    /// For kind guard, the total number of objects that would be deleted.
    pub objects_total: u64,
}

/// Output of `drover get clusters`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Clusters {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Clusters, sorted by name.
    pub clusters: Vec<Cluster>,
}

/// A cluster in the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Cluster {
    /// Cluster name.
    pub cluster: String,
    /// Whether the cluster's spoke is connected.
    pub connected: bool,
    /// When the spoke was last seen; null if not since the hub started.
    pub seen: Option<String>,
    /// Version of the spoke; null if unknown.
    pub version: Option<String>,
    /// How far the spoke's clock was ahead of the hub's when it last connected, or behind if negative; 0 if that is
    /// unknown or at most 30 seconds.
    pub clock_skew_secs: i64,
    /// Whether the cluster is declared in Git.
    pub declared: bool,
    /// Whether the cluster's certificate has been revoked.
    pub revoked: bool,
    /// Cluster labels. Labels from Git take precedence over labels from the join token.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Facts that the spoke last reported, by label key. Unknown ones are absent.
    pub facts: std::collections::BTreeMap<String, String>,
    /// Increases by one each time the cluster's assignments change.
    pub generation: u64,
    /// Newest generation that the spoke has stored; 0 if it has acknowledged none since the hub started.
    pub acked_generation: u64,
    /// Increases when a new spoke takes over the cluster's name.
    pub incarnation: u64,
    /// Bytes of deltas sent to the spoke in its current session.
    pub sent_delta_bytes: u64,
    /// Why all changes to the cluster are blocked; null if they are not.
    pub hold: Option<String>,
    /// Whether the cluster is being removed from the fleet.
    pub leaving: bool,
    /// The worst health of the cluster's bundles, or of the explained ones: Degraded, Unknown, Progressing or Healthy.
    /// A Failed bundle counts as Degraded.
    pub health: String,
    /// The cluster's hold, or else its worst bundle and what is wrong with it; null if nothing is.
    pub reason: Option<String>,
    /// The system that the spoke manages: kubernetes or ansible.
    pub backend: String,
    /// The hub's judgement.
    #[serde(flatten)]
    pub assessment: ClusterAssessment,
}

/// Output of `drover get bundles`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Bundles {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Bundles, sorted by name.
    pub bundles: Vec<BundleSummary>,
}

/// Status of a bundle across the fleet. All numbers count clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BundleSummary {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Full id of the commit that defines the bundle's goal; null if there is none.
    pub commit: Option<String>,
    /// Full id of the last commit that changed the bundle; null if unknown.
    pub change_commit: Option<String>,
    /// The bundle's directory in the source.
    pub path: String,
    /// Clusters that should run the bundle.
    pub clusters: u32,
    /// Clusters that are assigned the content that Git specifies.
    pub current: u32,
    /// Clusters that last reported Applied.
    pub applied: u32,
    /// Connected clusters that report Healthy.
    pub healthy: u32,
    /// Clusters with a hold of any kind in `drover status`.
    pub held: u32,
    /// Clusters that last reported Failed.
    pub failed: u32,
    /// The hub's judgement.
    #[serde(flatten)]
    pub assessment: BundleAssessment,
}

/// Output of `drover get sources`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Sources {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Sources, sorted by name.
    pub sources: Vec<Source>,
}

/// A Git source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Source {
    /// Source name.
    pub source: String,
    /// URL or path of the repository.
    pub url: String,
    /// The branch or tag that the hub follows.
    #[serde(rename = "ref")]
    pub reference: String,
    /// Directory within the repository.
    pub path: String,
    /// Full id of the accepted head commit; null if none has been accepted yet.
    pub commit: Option<String>,
    /// When the source was last fetched; null if never.
    pub fetched: Option<String>,
    /// Error of the last fetch; null if it succeeded.
    pub error: Option<String>,
    /// Head commit that rewrites history and is waiting for `drover source approve`; otherwise null.
    pub rewind_commit: Option<String>,
    /// Defects and notes.
    pub defects: Vec<SourceDefect>,
    /// Number of defects that are not listed.
    pub defects_more: u64,
}

/// An error or an informational note about a source's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SourceDefect {
    /// File path.
    pub file: String,
    /// Line number, starting at 1; null if it applies to the whole file.
    pub line: Option<u32>,
    /// Description of the defect or note.
    pub message: String,
    /// Full name of the affected bundle; null if it is not specific to one bundle.
    pub bundle: Option<String>,
    /// True for an informational note, which blocks nothing.
    pub note: bool,
    /// A code such as `Rendering` or `NotPinned`; absent if none applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Output of `drover explain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Explain {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// The cluster being explained.
    pub cluster: Cluster,
    /// The cluster's bundles, sorted by name.
    pub bundles: Vec<ExplainBundle>,
    /// Each variable's value and origin; null without `--variables`.
    pub variables: Option<Vec<Variable>>,
}

/// Detailed status of a bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ExplainBundle {
    /// The same fields as in `drover status`.
    #[serde(flatten)]
    pub status: StatusBundle,
    /// SHA-256 of the desired variant, in hexadecimal; null if the bundle should not run in this cluster.
    pub goal_variant: Option<String>,
    /// Problems reported by the spoke, worst first.
    pub problems: Vec<Problem>,
    /// Number of problems that are not listed.
    pub problems_more: u64,
    /// The spoke's verdict on the release: `Passing`, `Pending`, `Failing` or `NoEvidence`. Absent if health decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<String>,
    /// What the verdict does not cover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub verdict_notes: Vec<String>,
    /// Notes on the bundle, such as skipped Helm tests or a missing maintenance window.
    pub notes: Vec<SourceDefect>,
}

/// A problem with one object or with the whole bundle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Problem {
    /// The affected object; null if the problem concerns the whole bundle.
    pub object: Option<String>,
    /// True if retrying cannot fix the problem.
    #[serde(rename = "final")]
    pub is_final: bool,
    /// Description of the problem.
    pub message: String,
    /// A code for the problem, such as CrashLoop or ImagePull. Omitted if none applies. Releases may add codes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// Output of commands that change the hub's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Done {
    /// Index of the hub log entry that applied the command.
    pub applied_index: u64,
    /// Human-readable result.
    pub message: String,
    /// The result for programs, such as `RolloutPaused`; absent for `cluster join` and with older hubs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
}

/// Output of `drover cluster join-token`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct JoinToken {
    /// The token's id, for `drover cluster revoke-token`. It is no secret.
    pub id: String,
    /// Index of the hub log entry that created the token.
    pub applied_index: u64,
    /// The secret token. It cannot be retrieved again.
    pub token: String,
}

/// Output of `drover hub add`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ReplicaToken {
    /// Index of the hub log entry that created the token.
    pub applied_index: u64,
    /// The secret token. It cannot be retrieved again.
    pub token: String,
}

/// Output of `drover hub init`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct HubInitialized {
    /// Hub id, 32 hexadecimal digits.
    pub hub_id: String,
    /// Path of the first admin's context file.
    pub context: String,
}

/// Output of `drover lint`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Lint {
    /// Number of declared bundles.
    pub bundles: usize,
    /// Number of declared clusters.
    pub clusters: usize,
    /// Defects and notes.
    pub defects: Vec<SourceDefect>,
}

impl From<&wire::FleetStatus> for Status {
    fn from(status: &wire::FleetStatus) -> Self {
        Self {
            applied_index: status.applied_index,
            sources: status.sources.iter().map(StatusSource::from).collect(),
            clusters: status.clusters.iter().map(StatusCluster::from).collect(),
            recovery: status.recovery.map(Recovery::from),
        }
    }
}

impl From<&wire::SourceDetails> for StatusSource {
    fn from(source: &wire::SourceDetails) -> Self {
        let defect = |defect: &wire::Defect| Defect {
            file: defect.file.clone(),
            line: non_zero(defect.line),
            message: defect.message.clone(),
            reason: non_empty(&defect.reason),
        };
        Self {
            source: source.name.clone(),
            commit: non_empty(&source.commit),
            defects: source.defects.iter().filter(|defect| !defect.note).map(defect).collect(),
            defects_more: u64::from(source.defects_omitted),
            error: non_empty(&source.error),
            rewind_commit: non_empty(&source.rewind_commit),
        }
    }
}

impl From<&wire::ClusterDetails> for StatusCluster {
    fn from(cluster: &wire::ClusterDetails) -> Self {
        Self {
            cluster: cluster.name.clone(),
            connected: cluster.connected,
            clock_skew_secs: cluster.clock_skew_secs,
            generation: cluster.generation,
            bundles: cluster.deployments.iter().map(StatusBundle::from).collect(),
            backend: cluster.backend().name().to_owned(),
            assessment: ClusterAssessment::new(cluster),
            hold: non_empty(cluster.hold_message()),
            labels: cluster.labels.clone(),
            facts: cluster.facts.clone(),
        }
    }
}

impl From<&wire::DeploymentDetails> for StatusBundle {
    fn from(bundle: &wire::DeploymentDetails) -> Self {
        Self {
            bundle: bundle.bundle.clone(),
            commit: non_empty(&bundle.newest_commit),
            change_commit: non_empty(&bundle.change_commit),
            variant: non_empty(&bundle.variant),
            sync: bundle.sync().name().to_owned(),
            health: bundle.health().name().to_owned(),
            drifted: bundle.drifted,
            suspended: bundle.suspended,
            suspensions: bundle.suspensions.iter().map(Suspension::from).collect(),
            hold: bundle.hold.as_ref().map(Hold::from),
            objects: bundle.objects.into(),
            since: rfc3339(millis(bundle.change_time)),
            assessment: DeploymentAssessment::new(bundle),
            failing: bundle.failing.clone().map(Into::into),
        }
    }
}

impl From<&wire::Hold> for Hold {
    fn from(hold: &wire::Hold) -> Self {
        Self {
            kind: hold.kind().name(),
            since: rfc3339(millis(hold.start_time)),
            until: rfc3339(millis(hold.end_time)),
            by: non_empty(&hold.actor),
            wave: non_empty(&hold.wave),
            blocking_wave: non_empty(&hold.blocking_wave),
            slots: non_zero(hold.max_concurrent.into()),
            bundle: non_empty(&hold.bundle),
            message: hold.message.clone(),
            objects: hold.objects.clone(),
            objects_total: u64::from(hold.objects_total),
        }
    }
}

impl From<&wire::ClusterDetails> for Cluster {
    fn from(cluster: &wire::ClusterDetails) -> Self {
        Self {
            cluster: cluster.name.clone(),
            connected: cluster.connected,
            seen: rfc3339(millis(cluster.last_seen_time)),
            version: non_empty(&cluster.spoke_version),
            clock_skew_secs: cluster.clock_skew_secs,
            declared: cluster.declared,
            revoked: cluster.revoked,
            labels: cluster.labels.clone(),
            facts: cluster.facts.clone(),
            generation: cluster.generation,
            acked_generation: cluster.acked_generation,
            incarnation: cluster.incarnation,
            sent_delta_bytes: cluster.sent_delta_bytes,
            hold: non_empty(cluster.hold_message()),
            leaving: cluster.leaving,
            health: cluster.health().name().to_owned(),
            reason: non_empty(cluster.reason()),
            backend: cluster.backend().name().to_owned(),
            assessment: ClusterAssessment::new(cluster),
        }
    }
}

impl From<&wire::BundleDetails> for BundleSummary {
    fn from(bundle: &wire::BundleDetails) -> Self {
        Self {
            bundle: bundle.name.clone(),
            commit: non_empty(&bundle.newest_commit),
            change_commit: non_empty(&bundle.change_commit),
            path: bundle.path.clone(),
            clusters: bundle.clusters,
            current: bundle.up_to_date,
            applied: bundle.applied,
            healthy: bundle.healthy,
            held: bundle.held,
            failed: bundle.failed,
            assessment: BundleAssessment::new(bundle),
        }
    }
}

impl From<&wire::SourceDetails> for Source {
    fn from(source: &wire::SourceDetails) -> Self {
        Self {
            source: source.name.clone(),
            url: source.url.clone(),
            reference: source.r#ref.clone(),
            path: source.path.clone(),
            commit: non_empty(&source.commit),
            fetched: rfc3339(millis(source.fetch_time)),
            error: non_empty(&source.error),
            rewind_commit: non_empty(&source.rewind_commit),
            defects: source.defects.iter().map(SourceDefect::from).collect(),
            defects_more: u64::from(source.defects_omitted),
        }
    }
}

impl From<&wire::Defect> for SourceDefect {
    fn from(defect: &wire::Defect) -> Self {
        Self {
            file: defect.file.clone(),
            line: non_zero(defect.line),
            message: defect.message.clone(),
            reason: non_empty(&defect.reason),
            bundle: non_empty(&defect.bundle),
            note: defect.note,
        }
    }
}

impl ExplainBundle {
    /// `notes` may cover several bundles; only the ones for this bundle are kept.
    #[must_use]
    pub fn new(bundle: &wire::DeploymentDetails, notes: &[wire::Defect]) -> Self {
        Self {
            status: bundle.into(),
            goal_variant: non_empty(&bundle.goal_variant),
            problems: bundle.problems.iter().map(Problem::from).collect(),
            problems_more: u64::from(bundle.problems_omitted),
            verdict: non_empty(&bundle.verdict),
            verdict_notes: bundle.notes.clone(),
            notes: notes.iter().filter(|note| note.bundle == bundle.bundle).map(SourceDefect::from).collect(),
        }
    }
}

impl From<&wire::Problem> for Problem {
    fn from(problem: &wire::Problem) -> Self {
        Self {
            object: non_empty(&problem.object),
            is_final: problem.r#final,
            message: problem.message.clone(),
            reason: non_empty(&problem.reason),
        }
    }
}

//! The documents that `-o json` and `-o yaml` print.
//!
//! They are a public API: docs/schemas/cli is generated from these types, and fields may be added but never renamed or
//! removed. Absent values are `null`, and times are RFC 3339 in UTC.

use schemars::JsonSchema;
use serde::Serialize;

use super::detail::{Suspension, Variable};
use super::record::Recovery;
use super::time::rfc3339;
use crate::view;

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
}

/// Summary of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StatusCluster {
    /// Cluster name.
    pub cluster: String,
    /// Whether the cluster's spoke is connected.
    pub connected: bool,
    /// Increases by one each time the cluster's assignments change.
    pub generation: u64,
    /// Bundles that run or should run in the cluster, sorted by name.
    pub bundles: Vec<StatusBundle>,
    /// Why all changes to the cluster are blocked; null if they are not.
    pub hold: Option<String>,
}

/// Status of a bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StatusBundle {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Full id of the newest commit whose content is assigned; null if nothing is assigned.
    pub commit: Option<String>,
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
    pub behind: Option<String>,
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

/// Output of `drover get clusters` and `drover cluster list`.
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
    /// Whether the cluster is declared in Git.
    pub declared: bool,
    /// Whether the cluster's certificate has been revoked.
    pub revoked: bool,
    /// Cluster labels. Labels from Git take precedence over labels from the join token.
    pub labels: std::collections::BTreeMap<String, String>,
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
}

/// Output of `drover get sources` and `drover source list`.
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
    /// Notes from rendering, such as Helm tests that were skipped.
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
}

/// Output of commands that change the hub's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Done {
    /// Index of the hub log entry that applied the command.
    pub applied_index: u64,
    /// Human-readable result.
    pub message: String,
}

/// Output of `drover cluster join-token`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct JoinToken {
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
pub struct HubMade {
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

impl From<&view::Status> for Status {
    fn from(status: &view::Status) -> Self {
        Self {
            applied_index: status.applied_index,
            sources: status.sources.iter().map(StatusSource::from).collect(),
            clusters: status.clusters.iter().map(StatusCluster::from).collect(),
            recovery: status.recovery.map(Recovery::from),
        }
    }
}

impl From<&view::Source> for StatusSource {
    fn from(source: &view::Source) -> Self {
        let defect = |defect: &view::Defect| Defect {
            file: defect.file.clone(),
            line: defect.line,
            message: defect.message.clone(),
        };
        Self {
            source: source.source.clone(),
            commit: source.commit.clone(),
            defects: source.defects.iter().filter(|defect| !defect.note).map(defect).collect(),
            defects_more: source.defects_more,
            error: source.error.clone(),
            rewind_commit: source.rewind_commit.clone(),
        }
    }
}

impl From<&view::Cluster> for StatusCluster {
    fn from(cluster: &view::Cluster) -> Self {
        Self {
            cluster: cluster.cluster.clone(),
            connected: cluster.connected,
            generation: cluster.generation,
            bundles: cluster.bundles.iter().map(StatusBundle::from).collect(),
            hold: cluster.hold.clone(),
        }
    }
}

impl From<&view::Bundle> for StatusBundle {
    fn from(bundle: &view::Bundle) -> Self {
        Self {
            bundle: bundle.bundle.clone(),
            commit: bundle.commit.clone(),
            variant: bundle.variant.clone(),
            sync: bundle.sync.clone(),
            health: bundle.health.clone(),
            drifted: bundle.drifted,
            suspended: bundle.suspended,
            suspensions: bundle.suspensions.iter().map(Suspension::from).collect(),
            hold: bundle.hold.as_ref().map(Hold::from),
            objects: bundle.objects,
            since: bundle.since_unix_millis.and_then(rfc3339),
        }
    }
}

impl From<&view::Hold> for Hold {
    fn from(hold: &view::Hold) -> Self {
        Self {
            kind: hold.kind.clone(),
            since: hold.since_unix_millis.and_then(rfc3339),
            until: hold.until_unix_millis.and_then(rfc3339),
            by: hold.by.clone(),
            wave: hold.wave.clone(),
            behind: hold.behind.clone(),
            slots: hold.slots,
            bundle: hold.bundle.clone(),
            message: hold.message.clone(),
            objects: hold.objects.clone(),
            objects_total: hold.objects_total,
        }
    }
}

impl From<&view::Cluster> for Cluster {
    fn from(cluster: &view::Cluster) -> Self {
        Self {
            cluster: cluster.cluster.clone(),
            connected: cluster.connected,
            seen: cluster.seen_unix_millis.and_then(rfc3339),
            version: cluster.version.clone(),
            declared: cluster.declared,
            revoked: cluster.revoked,
            labels: cluster.labels.clone(),
            generation: cluster.generation,
            acked_generation: cluster.acked_generation,
            incarnation: cluster.incarnation,
            sent_delta_bytes: cluster.sent_delta_bytes,
            hold: cluster.hold.clone(),
            leaving: cluster.leaving,
        }
    }
}

impl From<&view::BundleSummary> for BundleSummary {
    fn from(bundle: &view::BundleSummary) -> Self {
        Self {
            bundle: bundle.bundle.clone(),
            commit: bundle.commit.clone(),
            path: bundle.path.clone(),
            clusters: bundle.clusters,
            current: bundle.current,
            applied: bundle.applied,
            healthy: bundle.healthy,
            held: bundle.held,
            failed: bundle.failed,
        }
    }
}

impl From<&view::Source> for Source {
    fn from(source: &view::Source) -> Self {
        Self {
            source: source.source.clone(),
            url: source.url.clone(),
            reference: source.reference.clone(),
            path: source.path.clone(),
            commit: source.commit.clone(),
            fetched: source.fetched_unix_millis.and_then(rfc3339),
            error: source.error.clone(),
            rewind_commit: source.rewind_commit.clone(),
            defects: source.defects.iter().map(SourceDefect::from).collect(),
            defects_more: source.defects_more,
        }
    }
}

impl From<&view::Defect> for SourceDefect {
    fn from(defect: &view::Defect) -> Self {
        Self {
            file: defect.file.clone(),
            line: defect.line,
            message: defect.message.clone(),
            bundle: defect.bundle.clone(),
            note: defect.note,
        }
    }
}

impl From<&view::Bundle> for ExplainBundle {
    fn from(bundle: &view::Bundle) -> Self {
        Self {
            status: bundle.into(),
            goal_variant: bundle.goal_variant.clone(),
            problems: bundle.problems.iter().map(Problem::from).collect(),
            problems_more: bundle.problems_more,
            notes: bundle.notes.iter().map(SourceDefect::from).collect(),
        }
    }
}

impl From<&view::Problem> for Problem {
    fn from(problem: &view::Problem) -> Self {
        Self { object: problem.object.clone(), is_final: problem.is_final, message: problem.message.clone() }
    }
}

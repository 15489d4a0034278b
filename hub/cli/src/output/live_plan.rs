//! The part of a plan that `--live` adds, and its overall result.

use schemars::JsonSchema;
use serde::Serialize;

use super::count;

/// The results of the dry-runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LivePlan {
    /// The overall result.
    pub result: LiveResult,
    /// One for each rendering with added or changed objects.
    pub checks: Vec<LiveCheck>,
    /// Unchecked changes other than single objects, such as a held bundle.
    pub gaps: Vec<String>,
}

/// The overall result of the dry-runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LiveResult {
    /// An object was rejected.
    Failed,
    /// Nothing could be checked.
    Unchecked,
    /// Some objects were accepted, and the rest could not be checked.
    Partial,
    /// All added and changed objects were accepted.
    Passed,
    /// No object is added or changed.
    Empty,
}

/// The dry-runs of one rendering.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LiveCheck {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The cluster that was asked; null if none answered.
    pub cluster: Option<String>,
    /// All clusters with this rendering.
    pub clusters: Vec<String>,
    /// The added and changed objects.
    pub objects: Vec<LiveObject>,
}

/// The dry-run of one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LiveObject {
    /// Kind, namespace and name.
    pub object: String,
    /// The result.
    pub verdict: LiveVerdict,
    /// The cause or, for an accepted object, what its dry-run does not prove; otherwise null.
    pub message: Option<String>,
}

/// The result for one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LiveVerdict {
    Rejected,
    Unchecked,
    Accepted,
}

const TITLES: [(LiveVerdict, &str); 3] =
    [(LiveVerdict::Rejected, "rejected"), (LiveVerdict::Unchecked, "not checked"), (LiveVerdict::Accepted, "accepted")];

impl LivePlan {
    #[must_use]
    pub fn new(checks: Vec<LiveCheck>, gaps: Vec<String>) -> Self {
        let objects = || checks.iter().flat_map(|check| &check.objects);
        let has = |verdict| objects().any(|object| object.verdict == verdict);
        let is_complete = gaps.is_empty() && objects().all(|object| object.message.is_none());
        let result = match (has(LiveVerdict::Accepted), is_complete) {
            _ if has(LiveVerdict::Rejected) => LiveResult::Failed,
            (true, true) => LiveResult::Passed,
            (true, false) => LiveResult::Partial,
            (false, true) => LiveResult::Empty,
            (false, false) => LiveResult::Unchecked,
        };
        Self { result, checks, gaps }
    }

    #[must_use]
    pub fn summary(&self) -> String {
        let title = match self.result {
            LiveResult::Failed => "FAILED",
            LiveResult::Unchecked => "NOTHING CHECKED",
            LiveResult::Partial => "partly checked",
            LiveResult::Passed => "passed",
            LiveResult::Empty => return "no object is added or changed, so there was no dry-run".into(),
        };
        let counts = TITLES.map(|(verdict, title)| {
            let objects = self.checks.iter().flat_map(|check| &check.objects);
            format!("{} {title}", objects.filter(|object| object.verdict == verdict).count())
        });
        format!("{title} (objects: {})", counts.join(", "))
    }

    /// Worst first. Accepted objects without a message are only counted.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (verdict, title) in TITLES {
            if verdict == LiveVerdict::Unchecked {
                lines.extend(self.gaps.iter().map(|gap| format!("{title}: {gap}")));
            }
            for check in &self.checks {
                let (place, mut others) = (check.place(), 0);
                for object in check.objects.iter().filter(|object| object.verdict == verdict) {
                    match &object.message {
                        Some(message) => lines.push(format!("{title}: {} of {place}: {message}", object.object)),
                        None => others += 1,
                    }
                }
                lines.extend((others > 0).then(|| format!("{title}: {} of {place}", count(others, "object"))));
            }
        }
        lines
    }
}

impl LiveCheck {
    fn place(&self) -> String {
        let cluster = self.cluster.as_ref().or(self.clusters.first()).map_or("", String::as_str);
        match self.clusters.len() {
            0 | 1 => format!("{} in {cluster}", self.bundle),
            all => format!("{} in {cluster} (for {all} clusters)", self.bundle),
        }
    }
}

//! The questions that a hub asks a spoke on demand, over the sync stream, and their answers.

use crate::comparison::ComparisonPage;
use crate::dry_run::{DryRunQuery, Finding};
use crate::live_diff::BundleDiff;
use crate::logs::LogQuery;
use crate::object_list::{ObjectPage, ObjectQuery};
use crate::object_tree::{ObjectTree, TreeQuery};
use crate::prepull::{PrepullQuery, Progress};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Full name of the bundle; empty for a comparison, which covers the cluster.
    pub bundle: String,
    pub question: Question,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    Diff,
    Objects(ObjectQuery),
    Tree(TreeQuery),
    Log(LogQuery),
    DryRun(DryRunQuery),
    Prepull(PrepullQuery),
    /// The cursor is empty for the first page.
    Compare {
        cursor: String,
        lists_units: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Diff(BundleDiff),
    /// A host spoke is still computing the diff. A later request gets it.
    DiffPending,
    Objects(ObjectPage),
    Tree(ObjectTree),
    /// The log follows on a stream of its own.
    LogAccepted,
    Comparison(ComparisonPage),
    DryRun(Finding),
    Prepull(Progress),
}

/// The answer, or the spoke's reason for refusing, written for the operator.
pub type QueryResult = Result<Answer, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QueryKind {
    Diff,
    Objects,
    Tree,
    Log,
    Compare,
    DryRun,
    Prepull,
}

/// The queries that a spoke announces in its Hello.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Capabilities {
    pub kinds: Box<[QueryKind]>,
}

impl Query {
    #[must_use]
    pub fn kind(&self) -> QueryKind {
        match self.question {
            Question::Diff => QueryKind::Diff,
            Question::Objects(_) => QueryKind::Objects,
            Question::Tree(_) => QueryKind::Tree,
            Question::Log(_) => QueryKind::Log,
            Question::Compare { .. } => QueryKind::Compare,
            Question::DryRun(_) => QueryKind::DryRun,
            Question::Prepull(_) => QueryKind::Prepull,
        }
    }
}

impl QueryKind {
    pub const ALL: [Self; 7] =
        [Self::Diff, Self::Objects, Self::Tree, Self::Log, Self::Compare, Self::DryRun, Self::Prepull];

    /// The name of this kind in error messages.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Diff => "diff",
            Self::Objects => "object list",
            Self::Tree => "object tree",
            Self::Log => "log",
            Self::Compare => "comparison",
            Self::DryRun => "dry-run",
            Self::Prepull => "pre-pull",
        }
    }
}

impl Capabilities {
    /// Those of this build.
    #[must_use]
    pub fn all() -> Self {
        Self { kinds: QueryKind::ALL.into() }
    }
}

//! Reads a bundle's objects and their descendants on demand, for `drover get objects --tree` and `drover logs`.
//!
//! The agent hands out a [`Scope`], and the runtime runs these functions in a task of their own, one request at a time.
//!
//! **Invariant:** an object is shown only if the bundle's inventory has its uid, its owner references lead to such an
//! object, or it is a claim of such a StatefulSet. Every read uses the bundle's service account.

mod answer;
mod events;
mod masked;
mod reader;
mod secrets;
mod summary;
mod walk;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use proto_model::object_list::ObjectHealth;
use proto_model::object_tree::PodSummary;
use proto_model::variant::ServiceAccount;

use crate::port::Cluster;
pub use answer::{Subject, TreeRead};
pub(crate) use masked::evaluate_masked;
use walk::Walk;

/// What may be read on behalf of one bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The account to impersonate; `None` for the spoke's own.
    pub account: Option<ServiceAccount>,
    pub roots: Vec<Root>,
}

/// One of the bundle's own objects, which include its hooks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    pub status: ObjectHealth,
    pub version: String,
    /// `None` unless the bundle owns a live object.
    pub uid: Option<String>,
    /// The decrypted fields of its desired manifest. An adopted object has the values before it has the marks.
    pub marks: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundlePods {
    /// Worst first.
    pub pods: Vec<BundlePod>,
    /// Why Pods may be missing, such as a refused read.
    pub gaps: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BundlePod {
    /// Its namespace, name, health and the reason.
    pub status: ObjectHealth,
    pub uid: String,
    /// Its containers are worst first.
    pub summary: PodSummary,
}

/// The Pods of a bundle. The caller sets the time limit.
pub async fn pods(cluster: &dyn Cluster, scope: Scope, now_unix_millis: u64) -> BundlePods {
    let Walk { mut entries, reader, .. } = Walk::run(cluster, scope, None, now_unix_millis).await;
    entries.sort_by_key(|entry| Reverse(entry.rank));
    let pods = entries
        .into_iter()
        .filter_map(|entry| Some(BundlePod { summary: entry.node.pod?, status: entry.node.status, uid: entry.uid? }));
    BundlePods { pods: pods.collect(), gaps: reader.gaps }
}

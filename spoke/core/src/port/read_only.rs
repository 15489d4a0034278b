//! Enforces `--observe` for everything that uses a [`Cluster`].
//!
//! **Invariant:** only reads and dry-runs pass, and the spoke's own ledger, Lease, status and Events in its namespace.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use proto_model::Identity;

use super::{
    Cluster, ClusterFuture, Depth, DryRunPatch, EventSubject, Failure, Kind, KubeEvent, LedgerStorage, Live, Nodes, Op,
    Outcome, Reason, Sink, Write,
};

pub struct ReadOnly(pub Arc<dyn Cluster>);

fn is_write(op: &Op) -> bool {
    match op {
        Op::As(_, op) => is_write(op),
        Op::Apply { dry_run, .. } => !dry_run,
        Op::Delete { .. } | Op::Patch { .. } | Op::EnsureNamespace(_) => true,
        Op::Discover(_)
        | Op::DryRunCreate { .. }
        | Op::Get { .. }
        | Op::List { .. }
        | Op::ListPods { .. }
        | Op::ListPage(_)
        | Op::DeletedJobs { .. }
        | Op::Connect(_)
        | Op::Contents { .. } => false,
    }
}

fn refusal() -> Failure {
    Failure::new(Reason::Forbidden, "the spoke runs with --observe, which allows no change".to_owned())
}

impl LedgerStorage for ReadOnly {
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        self.0.uid()
    }

    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>> {
        self.0.load()
    }

    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>> {
        self.0.store(write)
    }

    fn ledger_spill_reason(&self) -> String {
        self.0.ledger_spill_reason()
    }
}

impl Cluster for ReadOnly {
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome> {
        if is_write(&op) {
            return Box::pin(async { Outcome::Failed(refusal()) });
        }
        self.0.execute(op)
    }

    fn record_event(&self, event: KubeEvent) -> ClusterFuture<'_, Result<(), Failure>> {
        match event.subject {
            EventSubject::Status => self.0.record_event(event),
            EventSubject::Object { .. } => Box::pin(async { Err(refusal()) }),
        }
    }

    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        self.0.watch(kinds, sink);
    }

    fn watch_object<'a>(&'a self, object: &'a Identity, changed: &'a (dyn Fn() + Sync)) -> ClusterFuture<'a, ()> {
        self.0.watch_object(object, changed)
    }

    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>> {
        self.0.lease(holder, secs)
    }

    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>> {
        self.0.kinds()
    }

    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>> {
        self.0.owned(kind)
    }

    fn list_metadata(&self, kind: Kind, limit: usize, page: Option<String>) -> ClusterFuture<'_, Outcome> {
        self.0.list_metadata(kind, limit, page)
    }

    fn dry_run_patch(&self, request: DryRunPatch) -> ClusterFuture<'_, Result<Json, Failure>> {
        self.0.dry_run_patch(request)
    }

    fn version(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        self.0.version()
    }

    fn nodes(&self) -> ClusterFuture<'_, Result<Nodes, Failure>> {
        self.0.nodes()
    }

    fn publish_status(&self, data: BTreeMap<String, String>) -> ClusterFuture<'_, Result<(), Failure>> {
        self.0.publish_status(data)
    }
}

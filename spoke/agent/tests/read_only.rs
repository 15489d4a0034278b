//! Tests the guard of `--observe`, which the observing backend itself never runs into.

use std::sync::Arc;

use proto_model::variant::ServiceAccount;
use proto_model::{GroupKind, Identity};
use serde_json::json;
use spoke_core::port::read_only::ReadOnly;
use spoke_core::port::{Cluster as _, Op, Outcome, Reason};
use spoke_memory::Memory;

#[tokio::test]
async fn observed_cluster_takes_dry_runs_and_refuses_every_write() {
    let cluster = ReadOnly(Arc::new(Memory::volatile("edge")));
    let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}});
    let apply = |dry_run| Op::Apply { manifest: manifest.clone(), manager: "test".into(), dry_run };
    assert!(matches!(cluster.execute(apply(true)).await, Outcome::Applied(_)));
    let identity =
        || Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "default".into(), name: "a".into() };
    let v1 = || "v1".to_owned();
    for op in [
        apply(false),
        Op::As(ServiceAccount { namespace: "default".into(), name: "deployer".into() }, Box::new(apply(false))),
        Op::EnsureNamespace("new".into()),
        Op::Delete { identity: identity(), version: v1(), uid: v1(), resource_version: v1(), orphan: false },
        Op::Patch { identity: identity(), version: v1(), uid: v1(), resource_version: v1(), patch: json!({}) },
    ] {
        let outcome = cluster.execute(op).await;
        assert!(matches!(&outcome, Outcome::Failed(failure) if failure.reason == Reason::Forbidden), "{outcome:?}");
    }
    assert_eq!(cluster.execute(Op::Get { identity: identity(), version: v1() }).await, Outcome::Got(None));
}

//! Tests how the Kubernetes client classifies errors that only a real API server produces, including outages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value as Json, json};
use spoke_core::port::{Cluster, Depth, Observation, Op, Outcome, Reason};
use spoke_kube::{Access, KubeCluster};
use tests_cluster::conformance::World;
use tests_cluster::conformance::world::{eventually, failure, kind};
use tokio::sync::mpsc::unbounded_channel;

#[tokio::test]
#[ignore = "needs an API server"]
async fn exhausted_quota_is_retryable() {
    let world = World::kube("quota").await;
    let hard = json!({"spec": {"hard": {"count/configmaps": "0"}}});
    world.create(&world.manifest("v1", "ResourceQuota", "none", hard)).await;
    // The quota rejects everything until its usage is calculated. Objects created before it takes effect do not matter.
    let tries = AtomicU32::new(0);
    let refused = eventually("the quota rejects an object", || async {
        let name = format!("a{}", tries.fetch_add(1, Ordering::Relaxed));
        match world.apply(&world.config_map(&name, json!({}))).await {
            Outcome::Failed(failure) => Some(failure),
            _ => None,
        }
    })
    .await;
    assert_eq!(refused.reason, Reason::Quota, "{refused}");
    assert!(!refused.reason.is_final());
}

#[tokio::test]
#[ignore = "needs an API server"]
async fn forbidden_names_verb_resource_and_account() {
    let world = World::kube("forbidden").await;
    let dir = std::env::temp_dir().join(format!("drover-forbidden-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let path = dir.join("kubeconfig");
    let text = world.kubectl(&["config", "view", "--raw", "--flatten", "-o", "json"]).await;
    let mut config: Json = serde_json::from_str(&text).unwrap();
    config["users"][0]["user"]["as"] = "nobody-in-particular".into();
    std::fs::write(&path, config.to_string()).unwrap();
    let access = Access::Kubeconfig { path, context: None };
    let cluster = KubeCluster::connect(&access, dir.join("packs")).await.unwrap();
    let manifest = world.config_map("a", json!({}));
    let op = Op::Apply { manifest, manager: "drover/main/x".into(), dry_run: false };
    let refused = failure(cluster.execute(op).await);
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(refused.reason, Reason::Forbidden, "{refused}");
    for part in ["patch", "configmaps", "nobody-in-particular"] {
        assert!(refused.message.contains(part), "{refused}");
    }
}

#[tokio::test]
#[ignore = "needs an API server"]
async fn unreachable_webhook_is_a_webhook_error() {
    let world = World::kube("webhook").await;
    let hooks = json!({"webhooks": [{
        "name": "away.example.com", "sideEffects": "None", "failurePolicy": "Fail",
        "admissionReviewVersions": ["v1"],
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": world.namespace}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"], "operations": ["*"]}],
    }]});
    let api = "admissionregistration.k8s.io/v1";
    let configuration = world.manifest(api, "ValidatingWebhookConfiguration", "drover-test", hooks);
    let configuration = world.applied(&configuration).await;
    let manifest = world.config_map("a", json!({}));
    let refused = eventually("the webhook is called", || async {
        match world.apply(&manifest).await {
            Outcome::Failed(failure) => Some(failure),
            _ => None,
        }
    })
    .await;
    assert_eq!(refused.reason, Reason::Webhook, "{refused}");
    let refused = failure(world.dry_run(&manifest).await);
    assert_eq!(refused.reason, Reason::Webhook, "{refused}");
    world.delete(&configuration.identity, &configuration.uid).await;
}

#[tokio::test]
#[ignore = "needs an API server"]
async fn watch_resumes_after_server_restart() {
    let start = || tests_tools::Cluster::start(tests_tools::Options::bare("outage"));
    let mut real = tokio::task::spawn_blocking(start).await.unwrap().unwrap();
    World::install_provider();
    let access = Access::Kubeconfig { path: real.kubeconfig(), context: None };
    let cluster = KubeCluster::connect(&access, real.dir().join("packs")).await.unwrap();
    let (sender, mut receiver) = unbounded_channel();
    let maps = kind("", "ConfigMap");
    let sink = Arc::new(move |seen| drop(sender.send(seen)));
    cluster.watch(BTreeMap::from([(maps.clone(), Depth::Metadata)]), sink);
    assert_eq!(receiver.recv().await, Some(Observation::Restarted(maps.clone())));
    assert_eq!(receiver.recv().await, Some(Observation::Listed(maps.clone())));

    let mut real = tokio::task::spawn_blocking(move || {
        real.stop_apiserver();
        real
    })
    .await
    .unwrap();
    match receiver.recv().await {
        Some(Observation::Lost { failure, .. }) => assert_eq!(failure.reason, Reason::Unreachable),
        other => panic!("{other:?}"),
    }
    let error = failure(cluster.execute(Op::EnsureNamespace("default".into())).await);
    assert_eq!(error.reason, Reason::Unreachable, "{error}");

    // Dropping the cluster would kill the server before the watch has retried.
    let _real = tokio::task::spawn_blocking(move || {
        real.start_apiserver().unwrap();
        real
    })
    .await
    .unwrap();
    // A server that is still starting can fail a list, which then begins again.
    let mut previous = None;
    let last = loop {
        match receiver.recv().await {
            seen @ Some(Observation::Lost { .. } | Observation::Restarted(_)) => previous = seen,
            other => break other,
        }
    };
    assert_eq!(previous, Some(Observation::Restarted(maps.clone())));
    assert_eq!(last, Some(Observation::Listed(maps)));
}

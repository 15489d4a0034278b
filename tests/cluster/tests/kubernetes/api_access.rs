//! Tests the Kubernetes client behind a real HTTP proxy, and with credentials that change while it runs.

use serde_json::{Value as Json, json};
use spoke_core::port::{Cluster, Op, Outcome, Reason};
use spoke_kube::{Access, KubeCluster};
use tests_cluster::conformance::World;
use tests_cluster::conformance::world::{eventually, failure};
use tests_tools::proxies::Proxy;

#[tokio::test]
#[ignore = "needs an API server"]
async fn client_uses_proxy_url_and_reloads_rejected_credentials() {
    let (world, dir) = (World::kube("api-access").await, tempfile::tempdir().unwrap());
    let text = world.kubectl(&["config", "view", "--raw", "--flatten", "-o", "json"]).await;
    let config: Json = serde_json::from_str(&text).unwrap();
    let server = config["clusters"][0]["cluster"]["server"].as_str().unwrap().trim_start_matches("https://");
    let proxy = Proxy::connect(&[server.rsplit_once(':').unwrap().1.parse().unwrap()], &[]).unwrap();
    let path = dir.path().join("kubeconfig");
    let write = |credentials: &str, token: &Json| {
        let mut config = config.clone();
        config["clusters"][0]["cluster"]["proxy-url"] = proxy.url(credentials).into();
        config["users"][0]["user"]["token"] = token.clone();
        std::fs::write(&path, config.to_string()).unwrap();
    };
    let access = Access::Kubeconfig { path: path.clone(), context: None };
    let connect = async || KubeCluster::connect(&access, dir.path().join("packs")).await.unwrap();
    let apply =
        || Op::Apply { manifest: world.config_map("a", json!({})), manager: "drover/main/x".into(), dry_run: false };
    let token = &config["users"][0]["user"]["token"];

    write("ann:catfish", token);
    let refused = failure(connect().await.execute(apply()).await);
    assert_eq!(refused.reason, Reason::Unreachable, "{refused}");
    assert!(refused.message.contains("proxy connection failed") && !refused.message.contains("fish"), "{refused}");

    write("ann:swordfish", &"revoked".into());
    let cluster = connect().await;
    write("ann:swordfish", token);
    assert_eq!(failure(cluster.execute(apply()).await).reason, Reason::Unauthorized);
    eventually("the new token is used", || async {
        matches!(cluster.execute(apply()).await, Outcome::Applied(_)).then_some(())
    })
    .await;
}

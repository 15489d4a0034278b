//! Tests the fence, session token and cluster UID that a spoke presents, and which clusters a mismatch affects.

use anyhow::Result;
use proto_model::Fence;
use proto_model::delta::{Refusal, ToHub};
use proto_wire::control::ReplaceCluster;
use proto_wire::control::execute_request::Command;
use tests_wire::hub::{Hub, config_map};
use tests_wire::spoke::{Spoke, Stream};

fn replace(cluster: &str) -> Command {
    Command::ReplaceCluster(ReplaceCluster { cluster: cluster.into() })
}

/// Checks that a new commit reaches the spoke over its existing stream.
async fn check_receives_commit(hub: &Hub, spoke: &mut Spoke, stream: &mut Stream, value: &str) -> Result<()> {
    hub.commit("web/web.yaml", &config_map("web", value))?;
    spoke.sync_until(stream, |spoke| spoke.has_body_containing(value)).await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn forged_fence_quarantines_only_that_cluster() -> Result<()> {
    let hub = Hub::start()?;
    let (mut forger, stream) = Spoke::attached(&hub, "a").await?;
    let (mut other, mut other_stream) = Spoke::attached(&hub, "b").await?;
    drop(stream);
    let valid_hello = forger.hello.clone();
    forger.hello.fence.generation += 1_000;
    assert_eq!(forger.connect(&hub).await?.refusal().await?, Refusal::ForeignFence);
    let hold = hub.hold("a").await?;
    assert!(hold.contains("cluster replace"), "{hold}");
    // Its earlier valid fence is now refused too, and other clusters are unaffected.
    forger.hello = valid_hello;
    assert_eq!(forger.connect(&hub).await?.refusal().await?, Refusal::ForeignFence);
    check_receives_commit(&hub, &mut other, &mut other_stream, "after-the-forgery").await?;
    assert!(hub.hold("b").await?.is_empty());
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn valid_fence_ahead_of_the_hub_is_refused_and_stops_planning() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, stream) = Spoke::attached(&hub, "a").await?;
    let (mut other, mut other_stream) = Spoke::attached(&hub, "b").await?;
    drop(stream);
    // A valid MAC over a generation that the hub has not reached yet.
    spoke.hello.fence.generation += 5;
    spoke.hello.fence_mac = hub.identity.mac.fence("a", &spoke.hello.fence);
    let error = spoke.connect(&hub).await?.wait_error().await?;
    assert!(error.message().contains("drover-hub recover"), "{error}");
    let hold = hub.hold("a").await?;
    assert!(!hold.contains("cluster replace"), "the cluster must not be quarantined: {hold}");
    let head = hub.commit("web/web.yaml", &config_map("web", "never"))?;
    hub.status_until(|status| status.sources[0].commit == head).await?;
    let generation = hub.cluster("b").await?.generation;
    assert_eq!(generation, other.hello.fence.generation, "planning must stop");
    // Existing streams are still served.
    other_stream.send(&ToHub::Report(other.reports["main/web"].clone())).await;
    let mut again = other.connect(&hub).await?;
    assert_eq!(other_stream.refusal().await?, Refusal::Displaced);
    let before = other.hello.session_token.clone();
    other.sync_until(&mut again, |spoke| spoke.hello.session_token != before).await?;
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn fence_from_another_hub_is_refused_without_quarantine() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, stream) = Spoke::attached(&hub, "a").await?;
    drop(stream);
    let own = spoke.hello.fence.clone();
    spoke.hello.fence = Fence { hub_id: "ffffffffffffffffffffffffffffffff".into(), ..own.clone() };
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::ForeignFence);
    spoke.hello.fence = own;
    let mut stream = spoke.connect(&hub).await?;
    check_receives_commit(&hub, &mut spoke, &mut stream, "still-served").await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn stale_session_token_is_a_duplicate_identity() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, first) = Spoke::attached(&hub, "a").await?;
    let old = spoke.hello.session_token.clone();
    drop(first);
    let mut second = spoke.connect(&hub).await?;
    check_receives_commit(&hub, &mut spoke, &mut second, "the-new-session").await?;
    assert_ne!(spoke.hello.session_token, old);
    // The previous token stays valid until the hub has received a message in the new session.
    let generation = spoke.hello.fence.generation;
    hub.status_until(|status| {
        status.clusters.iter().any(|item| item.name == "a" && item.acked_generation == generation)
    })
    .await?;
    let current = std::mem::replace(&mut spoke.hello.session_token, old);
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::DuplicateIdentity);
    // The hub cannot tell which spoke is genuine, so it serves neither.
    assert_eq!(second.refusal().await?, Refusal::DuplicateIdentity);
    spoke.hello.session_token = current;
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::DuplicateIdentity);
    let hold = hub.hold("a").await?;
    assert!(hold.contains("duplicate identity"), "{hold}");
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn changed_cluster_uid_is_held_until_the_cluster_is_replaced() -> Result<()> {
    let mut hub = Hub::start()?;
    let (mut spoke, stream) = Spoke::attached(&hub, "a").await?;
    drop(stream);
    spoke.hello.cluster_uid = "uid-of-a-new-installation".into();
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::OtherCluster);
    // The hold survives a restart.
    hub.restart()?;
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::OtherCluster);
    assert_eq!(hub.cluster("a").await?.incarnation, 1);

    hub.execute(replace("a")).await?;
    assert_eq!(spoke.connect(&hub).await?.refusal().await?, Refusal::Revoked, "the old key must be revoked");
    let mut fresh = Spoke::join(&hub, "a").await?;
    fresh.hello.cluster_uid = spoke.hello.cluster_uid.clone();
    let mut stream = fresh.connect(&hub).await?;
    fresh.sync_until(&mut stream, |spoke| !spoke.entries.is_empty()).await?;
    assert_eq!(fresh.hello.fence.incarnation, 2);
    assert_eq!(hub.cluster("a").await?.incarnation, 2);
    check_receives_commit(&hub, &mut fresh, &mut stream, "the-second-incarnation").await
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn second_stream_displaces_the_first() -> Result<()> {
    let hub = Hub::start()?;
    let (mut spoke, mut first) = Spoke::attached(&hub, "a").await?;
    let mut second = spoke.connect(&hub).await?;
    assert_eq!(first.refusal().await?, Refusal::Displaced);
    check_receives_commit(&hub, &mut spoke, &mut second, "through-the-second").await?;
    assert!(hub.cluster("a").await?.connected);
    Ok(())
}

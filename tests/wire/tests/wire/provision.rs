//! Tests the hub's side of management clusters: who gets a join token, and for how long.

use anyhow::{Result, ensure};
use proto_wire::enroll::RequestJoinTokenRequest;
use proto_wire::enroll::provision_service_client::ProvisionServiceClient;
use tests_wire::hub::Hub;
use tests_wire::poll_until;
use tests_wire::spoke::Spoke;
use tonic::Code;

const MANAGER: &str =
    "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: mgmt}\nspec: {mayEnroll: [{names: [shop-*]}]}\n";

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn only_a_granted_and_unrevoked_cluster_gets_tokens() -> Result<()> {
    let hub = Hub::start_with(&[("drover.yaml", MANAGER)])?;
    let (manager, other) = (Spoke::join(&hub, "mgmt").await?, Spoke::join(&hub, "edge").await?);
    let request = RequestJoinTokenRequest {
        cluster: "shop-1".into(),
        cluster_uid: "uid".into(),
        object_namespace: "shops".into(),
        object_name: "shop-1".into(),
        ..Default::default()
    };
    let ask = async |spoke: &Spoke| {
        let mut client = ProvisionServiceClient::new(hub.channel(Some(&spoke.credentials()))?);
        anyhow::Ok(client.request_join_token(request.clone()).await.map(|response| response.into_inner().token))
    };
    poll_until("the grant is published", async || Ok(ask(&manager).await?.is_ok())).await?;
    let token = ask(&manager).await??;
    ensure!(token.starts_with("drv1.") && ask(&manager).await?? == token);
    let events = || hub.fleet.drover(&["get", "events", "--kind", "operator", "-o", "json"]);
    poll_until("the history has the token", async || Ok(events()?.contains(r#""shop-1""#))).await?;

    let refusal = ask(&other).await?.unwrap_err();
    ensure!(
        refusal.code() == Code::FailedPrecondition && refusal.message().contains("edge may not enroll"),
        "{refusal}"
    );
    hub.fleet.drover(&["cluster", "revoke", "mgmt"])?;
    let refusal = ask(&manager).await?.unwrap_err();
    ensure!(refusal.code() == Code::PermissionDenied, "{refusal}");
    Ok(())
}

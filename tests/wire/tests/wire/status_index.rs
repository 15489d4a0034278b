//! Tests the status index of a running hub: summaries, pages, watches and gauges.

use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use proto_model::delta::ToHub;
use proto_model::{Health, ObjectProblem, Report};
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::status_service_client::StatusServiceClient;
use proto_wire::status::{self as wire, Filter, WatchRequest, WatchResponse};
use tests_wire::hub::{Hub, config_map};
use tests_wire::spoke::{Spoke, Stream};
use tests_wire::status_client::Watch;
use tests_wire::webhook::metric;
use tests_wire::{STEP_TIMEOUT, poll_until};
use tonic::transport::Channel;
use tonic::{Code, Streaming};
use tonic_types::StatusExt as _;

type Client = StatusServiceClient<Channel>;

fn declarations() -> String {
    let clusters = [("eu-1", "eu"), ("eu-2", "eu"), ("us-1", "us")]
        .map(|(name, region)| format!("Cluster\nmetadata: {{name: {name}, labels: {{region: {region}}}}}"));
    let others = [
        "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: shop, targets: [{selector: {}}]}".to_owned(),
        "RolloutPolicy\nmetadata: {name: default}\nspec: {waves: [{}]}".to_owned(),
    ];
    clusters.iter().chain(&others).map(|item| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {item}\n")).collect()
}

/// A hub on which `eu-1` and `us-1` are healthy, and `eu-2` has not joined.
async fn start() -> Result<(Hub, Client, [(Spoke, Stream); 2])> {
    let (declarations, object) = (declarations(), config_map("web", "one"));
    let files = [("drover.yaml", declarations.as_str()), ("web/web.yaml", object.as_str())];
    let hub = Hub::start_with_args(&files, &["--metrics", "127.0.0.1:0"])?;
    let head = hub.head()?;
    hub.fleet.wait("the first commit", |status| status["sources"][0]["commit"] == *head)?;
    let spokes = [Spoke::attached(&hub, "eu-1").await?, Spoke::attached(&hub, "us-1").await?];
    let client = StatusServiceClient::new(hub.channel(Some(&hub.admin()))?);
    wait_for_unhealthy(&client, 1).await?;
    Ok((hub, client, spokes))
}

async fn wait_for_unhealthy(client: &Client, count: u32) -> Result<()> {
    poll_until("the number of unhealthy clusters", async || {
        let summary = client.clone().get_summary(wire::GetSummaryRequest::default()).await?.into_inner();
        Ok(summary.total.is_some_and(|total| total.unhealthy_clusters == count))
    })
    .await
}

async fn degrade((spoke, stream): &(Spoke, Stream)) {
    let message = format!("cannot pull registry.{}.example.com/web", spoke.cluster);
    let problems = vec![ObjectProblem::new(None, false, message)];
    let report = Report { health: Health::Degraded, problems, ..spoke.reports["main/web"].clone() };
    stream.send(&ToHub::Report(report)).await;
}

async fn next(watch: &mut Streaming<WatchResponse>) -> Result<WatchResponse> {
    tokio::time::timeout(STEP_TIMEOUT, watch.message()).await??.context("the watch ended")
}

/// Returns the message that shows a cluster's deployment as degraded.
async fn until_degraded(watch: &mut Streaming<WatchResponse>, cluster: &str) -> Result<WatchResponse> {
    loop {
        let message = next(watch).await?;
        ensure!(!message.resync && message.encoded_len() <= 2_048, "{message:?}");
        ensure!(message.deployments.iter().all(|one| one.cluster == cluster), "{message:?}");
        if message.deployments.iter().any(|one| one.health() == wire::Health::Degraded) {
            return Ok(message);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn summaries_pages_and_gauges_show_degraded_clusters() -> Result<()> {
    let (hub, mut client, spokes) = start().await?;
    for spoke in &spokes {
        degrade(spoke).await;
    }
    wait_for_unhealthy(&client, 3).await?;
    let request = wire::GetSummaryRequest { group_by: Some(GroupBy::ByLabel("region".into())), ..Default::default() };
    let summary = client.get_summary(request).await?.into_inner();
    let groups =
        summary.groups.iter().map(|group| (group.name.as_str(), group.counts.as_ref().unwrap().unhealthy_clusters));
    assert_eq!(groups.collect::<Vec<_>>(), [("eu", 2), ("us", 1)]);
    let errors: Vec<_> = summary.errors.iter().map(|error| (error.clusters, error.message.as_str())).collect();
    assert_eq!(errors, [(2, "cannot pull registry.<cluster>.example.com/web")]);
    assert_eq!(summary.sources[0].commit, hub.head()?);

    let filter = Some(Filter { bundles: vec!["web".into()], ..Filter::default() });
    let mut request = wire::ListBundleDeploymentsRequest { filter, page_size: 2, ..Default::default() };
    let first = client.list_bundle_deployments(request.clone()).await?.into_inner();
    request.page_token = first.next_page_token;
    let second = client.list_bundle_deployments(request).await?.into_inner();
    let order: Vec<_> = first.deployments.iter().chain(&second.deployments).map(|one| one.cluster.as_str()).collect();
    assert_eq!((order, first.total_size, &*second.next_page_token), (vec!["eu-1", "us-1", "eu-2"], 3, ""));
    let bundles = client.list_bundles(wire::ListBundlesRequest::default()).await?.into_inner().bundles;
    assert_eq!((&*bundles[0].name, bundles[0].health()), ("main/web", wire::Health::Degraded));

    for (filter, code, text) in [
        (Filter { clusters: vec!["us1".into()], ..Filter::default() }, Code::NotFound, "did you mean \"us-1\""),
        (Filter { bundles: vec!["wbe".into()], ..Filter::default() }, Code::NotFound, "did you mean \"main/web\""),
        (Filter { selector: "region in eu".into(), ..Filter::default() }, Code::InvalidArgument, "label selector"),
        (Filter { health: vec![99], ..Filter::default() }, Code::InvalidArgument, "filter.health"),
    ] {
        let request = wire::ListClustersRequest { filter: Some(filter), ..Default::default() };
        let error = client.list_clusters(request).await.unwrap_err();
        ensure!(error.code() == code && error.message().contains(text), "{error}");
    }
    for (series, value) in [
        (r#"clusters{state="degraded"}"#, 2),
        (r#"clusters{state="healthy"}"#, 0),
        (r#"clusters{state="not_joined"}"#, 1),
        (r#"bundle_deployments{bundle="main/web",health="degraded"}"#, 2),
        (r#"bundle_holds{bundle="main/web",hold="offline"}"#, 1),
        (r#"bundle_rollout{bundle="main/web",state="failed"}"#, 1),
        (r#"source_error{source="main"}"#, 0),
    ] {
        // A rollout's state uses the leader's sample of the connections, which follows shortly after.
        let name = format!("drover_hub_{series}");
        poll_until(series, async || Ok(metric(&hub, &name).is_ok_and(|found| found == value))).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn watch_sends_changes_resumes_and_resyncs_after_a_restart() -> Result<()> {
    let (mut hub, mut client, [eu, us]) = start().await?;
    let mut watch = client.watch(WatchRequest::default()).await?.into_inner();
    let snapshot = next(&mut watch).await?;
    ensure!(snapshot.resync && snapshot.synced, "{snapshot:?}");
    assert_eq!((snapshot.clusters.len(), snapshot.deployments.len(), snapshot.rollouts.len()), (3, 3, 1));
    degrade(&eu).await;
    let resume_token = until_degraded(&mut watch, "eu-1").await?.resume_token;
    drop(watch);

    degrade(&us).await;
    wait_for_unhealthy(&client, 3).await?;
    let request = WatchRequest { resume_token, ..WatchRequest::default() };
    let mut watch = client.watch(request.clone()).await?.into_inner();
    until_degraded(&mut watch, "us-1").await?;

    hub.restart()?;
    let mut client = StatusServiceClient::new(hub.channel(Some(&hub.admin()))?);
    let mut watch = client.watch(request).await?.into_inner();
    ensure!(next(&mut watch).await?.resync, "a token of another process must not be accepted");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn pages_by_name_survive_a_change_and_equal_the_rows_of_the_cli() -> Result<()> {
    let (hub, mut client, [_healthy, spoke]) = start().await?;
    let mut request =
        wire::ListBundleDeploymentsRequest { order_by: wire::Order::Name.into(), page_size: 2, ..Default::default() };
    let mut first = client.list_bundle_deployments(request.clone()).await?.into_inner();
    degrade(&spoke).await;
    wait_for_unhealthy(&client, 2).await?;
    request.page_token = first.next_page_token;
    first.deployments.extend(client.list_bundle_deployments(request).await?.into_inner().deployments);
    assert_eq!(first.deployments.iter().map(|row| &row.cluster).collect::<Vec<_>>(), ["eu-1", "eu-2", "us-1"]);
    let table = hub.fleet.drover(&["status"])?;
    let status: serde_json::Value = serde_json::from_str(&hub.fleet.drover(&["status", "-o", "json"])?)?;
    for (at, row) in first.deployments.iter().enumerate() {
        let shown = &status["clusters"][at]["bundles"][0];
        assert_eq!(shown["severity"], row.severity().name());
        assert_eq!(shown["headline"]["cause"].as_str(), row.headline().map(|headline| &*headline.cause));
        assert!(table.lines().any(|line| line.starts_with(&row.cluster) && line.ends_with(row.reason())), "{table}");
    }
    let error = client.get_cluster(wire::GetClusterRequest::default()).await.unwrap_err();
    let details = error.get_details_bad_request().context("no details")?;
    assert_eq!((error.code(), &*details.field_violations[0].field), (Code::InvalidArgument, "cluster"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow end-to-end test"]
async fn watch_follows_sources_and_a_restart_is_no_outage() -> Result<()> {
    let (mut hub, mut client, _spokes) = start().await?;
    let kinds = vec![wire::ResourceKind::Source.into(), wire::ResourceKind::Cluster.into()];
    let request = WatchRequest { kinds, ..Default::default() };
    let mut watch = Watch::synced(&mut client, request.clone()).await?;
    hub.fleet.repo.write("README.md", "text")?;
    hub.fleet.repo.commit("second")?;
    let head = hub.head()?;
    watch.read_until(|all| all.sources["main"].commit == *head).await?;
    hub.fleet.kill_hub();
    hub.fleet.start_hub()?;
    let mut client = StatusServiceClient::new(hub.channel(Some(&hub.admin()))?);
    let mut watch = Watch::synced(&mut client, request).await?;
    watch
        .read_until(|all| all.clusters.get("eu-1").is_some_and(|row| row.connection() == wire::Connection::Unknown))
        .await?;
    assert_eq!(watch.resources.clusters["eu-1"].hold, None);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn clusters_that_join_after_the_last_rollout_stop_counting_as_offline() -> Result<()> {
    // The leader samples the connections for the rollout of `early`, while two clusters have yet to join.
    let early = "---\napiVersion: drover.dev/v1alpha1\nkind: RolloutPolicy\nmetadata: {name: slow}\n\
        spec: {waves: [{name: all, soak: 2s}]}\n\
        ---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: early}\n\
        spec: {path: early, namespace: shop, rollout: slow, targets: [{selector: {matchLabels: {region: us}}}]}\n";
    let mut hub = Hub::start_with(&[
        ("drover.yaml", &(declarations() + early)),
        ("web/web.yaml", &config_map("web", "one")),
        ("early/early.yaml", &config_map("early", "one")),
    ])?;
    hub.fleet.join_all(&["us-1"])?;
    super::policies::wait(&hub, "early", "done", 1)?;
    hub.fleet.join_all(&["eu-1", "eu-2"])?;
    tests_tools::fleet::wait_for("web to count three healthy clusters", || {
        let list: serde_json::Value = serde_json::from_str(&hub.fleet.drover(&["rollout", "list", "-o", "json"])?)?;
        let mut rollouts = list["rollouts"].as_array().into_iter().flatten();
        Ok(rollouts.any(|rollout| rollout["bundle"] == "main/web" && rollout["healthy"] == 3))
    })
}

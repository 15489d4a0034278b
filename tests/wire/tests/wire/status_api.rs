//! Tests `StatusService` as an outside client uses it: queries, paging, errors, access and watches.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::SystemTime;

use anyhow::{Context as _, Result};
use hub_server::identity::{Context, Name, Role};
use prost::Message as _;
use prost_types::FileDescriptorProto;
use proto_model::delta::ToHub;
use proto_model::report::ObjectProblem;
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{
    BundleDeployment, Cluster, Connection, Filter, GetSummaryRequest, GetSummaryResponse, Health,
    ListBundleDeploymentsRequest, ListBundlesRequest, ListClustersRequest, ResourceKind, RolloutState, SyncState,
    WatchRequest,
};
use tests_wire::hub::{DECLARATIONS, Hub, config_map, issue};
use tests_wire::replicas::Replicas;
use tests_wire::spoke::{Spoke, Stream};
use tests_wire::status_client::{self, Client, Resources, Watch, is_keepalive};
use tests_wire::{STEP_TIMEOUT, poll_until};
use tokio::time::timeout;
use tonic::{Code, Status};
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::services::reflect;

const WEB: &str = "main/web";
const ERROR: &str = "ImagePullBackOff";

/// Declares clusters by name and labels, and bundles that target all of them.
fn declarations<'a>(clusters: impl IntoIterator<Item = (String, &'a str)>, bundles: &[&str]) -> String {
    let cluster = |(name, labels)| format!("Cluster\nmetadata: {{name: {name}, labels: {{{labels}}}}}");
    let bundle = |name| {
        format!(
            "Bundle\nmetadata: {{name: {name}}}\nspec: {{path: {name}, namespace: shop, targets: [{{selector: {{}}}}]}}"
        )
    };
    let documents = clusters.into_iter().map(cluster).chain(bundles.iter().map(bundle));
    documents.map(|text| format!("---\napiVersion: drover.dev/v1alpha1\nkind: {text}\n")).collect()
}

/// Starts a hub with these clusters and the bundles `web` and `db`, and waits until it lists all deployments.
async fn start<'a>(clusters: impl IntoIterator<Item = (String, &'a str)>) -> Result<(Hub, Client)> {
    let files = [
        ("drover.yaml", &*declarations(clusters, &["web", "db"])),
        ("web/web.yaml", &config_map("web", "one")),
        ("db/db.yaml", &config_map("db", "one")),
    ];
    let hub = Hub::start_with_args(&files, &[])?;
    let mut client = status_client::client(&hub.context, hub.address()?)?;
    poll_until("every deployment is listed", async || {
        let total = summary(&mut client, None).await?.total.unwrap_or_default();
        Ok(total.clusters > 0 && total.deployments == 2 * total.clusters)
    })
    .await?;
    Ok((hub, client))
}

fn sites(count: usize) -> impl Iterator<Item = (String, &'static str)> {
    (0..count).map(|number| (format!("site-{number:04}"), "tier: edge"))
}

/// `eu-1`, `eu-2` and `us-1` are connected and healthy. `lab` has no region and has not joined.
struct Regions {
    hub: Hub,
    client: Client,
    spokes: Vec<(Spoke, Stream)>,
}

impl Regions {
    async fn start() -> Result<Self> {
        let clusters = [("eu-1", "region: eu"), ("eu-2", "region: eu"), ("us-1", "region: us"), ("lab", "")];
        let (hub, mut client) = start(clusters.map(|(name, labels)| (name.to_owned(), labels))).await?;
        let mut spokes = Vec::new();
        for name in ["eu-1", "eu-2", "us-1"] {
            spokes.push(Spoke::attached(&hub, name).await?);
        }
        poll_until("three clusters are healthy", async || {
            Ok(summary(&mut client, None).await?.total.and_then(|total| total.health).is_some_and(|n| n.healthy == 6))
        })
        .await?;
        Ok(Self { hub, client, spokes })
    }

    /// Reports `web` as Degraded with [`ERROR`], or as Healthy, and waits until queries show it.
    async fn report(&mut self, cluster: &str, health: Health) -> Result<()> {
        let (spoke, stream) = self.spokes.iter().find(|(spoke, _)| spoke.cluster == cluster).context("no spoke")?;
        let mut report = spoke.reports[WEB].clone();
        if health == Health::Degraded {
            report.health = proto_model::Health::Degraded;
            report.problems = vec![ObjectProblem::new(None, false, ERROR.into())];
        }
        stream.send(&ToHub::Report(report)).await;
        let filter = Filter { clusters: vec![cluster.into()], bundles: vec![WEB.into()], ..Filter::default() };
        poll_until("the report arrives", async || {
            Ok(deployments(&mut self.client, filter.clone(), 0).await?[0].health() == health)
        })
        .await
    }
}

async fn summary(client: &mut Client, group_by: Option<GroupBy>) -> Result<GetSummaryResponse, Status> {
    Ok(client.get_summary(GetSummaryRequest { group_by, ..Default::default() }).await?.into_inner())
}

/// Reads all pages.
async fn clusters(client: &mut Client, filter: Filter, page_size: i32) -> Result<Vec<Cluster>, Status> {
    let mut request =
        ListClustersRequest { filter: Some(filter), page_size, page_token: String::new(), ..Default::default() };
    let mut items = Vec::new();
    loop {
        let page = client.list_clusters(request.clone()).await?.into_inner();
        items.extend(page.clusters);
        if page.next_page_token.is_empty() {
            return Ok(items);
        }
        request.page_token = page.next_page_token;
    }
}

/// Reads all pages.
async fn deployments(client: &mut Client, filter: Filter, page_size: i32) -> Result<Vec<BundleDeployment>, Status> {
    let mut request = ListBundleDeploymentsRequest {
        filter: Some(filter),
        page_size,
        page_token: String::new(),
        ..Default::default()
    };
    let mut items = Vec::new();
    loop {
        let page = client.list_bundle_deployments(request.clone()).await?.into_inner();
        items.extend(page.deployments);
        if page.next_page_token.is_empty() {
            return Ok(items);
        }
        request.page_token = page.next_page_token;
    }
}

fn selector(text: &str) -> Filter {
    Filter { selector: text.into(), ..Filter::default() }
}

fn names(clusters: &[Cluster]) -> Vec<&str> {
    clusters.iter().map(|cluster| cluster.name.as_str()).collect()
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn summary_groups_by_label_or_bundle_and_folds_errors() -> Result<()> {
    let mut fleet = Regions::start().await?;
    fleet.report("eu-2", Health::Degraded).await?;
    fleet.report("us-1", Health::Degraded).await?;
    let rows = |summary: &GetSummaryResponse| -> Vec<(String, u32, u32)> {
        let groups = summary.groups.iter().map(|group| (group.name.clone(), group.counts.clone().unwrap()));
        groups.map(|(name, counts)| (name, counts.clusters, counts.unhealthy_clusters)).collect()
    };

    let by_region = summary(&mut fleet.client, Some(GroupBy::ByLabel("region".into()))).await?;
    let expected = [("".into(), 1, 1), ("eu".into(), 2, 1), ("us".into(), 1, 1)];
    assert_eq!(BTreeSet::from_iter(rows(&by_region)), BTreeSet::from(expected));
    let total = by_region.total.unwrap();
    let (health, connection) = (total.health.unwrap(), total.connection.unwrap());
    assert_eq!((total.clusters, total.unhealthy_clusters, total.deployments), (4, 3, 8));
    assert_eq!((health.healthy, health.degraded, health.unknown), (4, 2, 2));
    assert_eq!((connection.connected, connection.offline, connection.not_joined), (3, 0, 1));
    assert_eq!(by_region.sources[0].commit, fleet.hub.head()?);
    let [error] = by_region.errors.as_slice() else { panic!("expected one error: {:?}", by_region.errors) };
    assert!(error.message.contains(ERROR), "{error:?}");
    assert_eq!((error.bundle.as_str(), error.clusters), (WEB, 2));

    let by_bundle = summary(&mut fleet.client, Some(GroupBy::ByBundle(true))).await?;
    assert_eq!(rows(&by_bundle), [(WEB.into(), 4, 3), ("main/db".into(), 4, 1)]);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn lists_are_filtered_and_sorted_worst_first() -> Result<()> {
    let mut fleet = Regions::start().await?;
    fleet.report("us-1", Health::Degraded).await?;
    let (client, all) = (&mut fleet.client, Filter::default);
    for (filter, expected) in [
        (all(), &["us-1", "lab", "eu-1", "eu-2"][..]),
        (selector("region=eu"), &["eu-1", "eu-2"]),
        (selector("region in (us,asia)"), &["us-1"]),
        (selector("!region"), &["lab"]),
        (selector("region=asia"), &[]),
        (Filter { holds: vec![proto_wire::status::HoldKind::ProofLapsed.into()], ..all() }, &[]),
        (Filter { unhealthy: true, ..all() }, &["us-1", "lab"]),
        (Filter { unhealthy: true, ..selector("region") }, &["us-1"]),
        (Filter { health: vec![Health::Degraded.into()], ..all() }, &["us-1"]),
        (Filter { health: vec![Health::Degraded.into()], bundles: vec!["db".into()], ..all() }, &[]),
        (Filter { sync: vec![SyncState::Pending.into()], ..all() }, &["lab"]),
        (Filter { connection: vec![Connection::NotJoined.into()], ..all() }, &["lab"]),
        (Filter { clusters: vec!["eu-2".into()], ..all() }, &["eu-2"]),
    ] {
        assert_eq!(names(&clusters(client, filter.clone(), 0).await?), expected, "{filter:?}");
    }
    let worst = &deployments(client, all(), 0).await?[0];
    assert_eq!((worst.cluster.as_str(), worst.bundle.as_str(), worst.health()), ("us-1", WEB, Health::Degraded));
    assert!(worst.problem.contains(ERROR) && worst.commit == fleet.hub.head()?, "{worst:?}");
    let bundles = client.list_bundles(ListBundlesRequest::default()).await?.into_inner().bundles;
    assert_eq!(bundles.iter().map(|bundle| bundle.name.as_str()).collect::<Vec<_>>(), [WEB, "main/db"]);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn pages_neither_lose_nor_repeat_items() -> Result<()> {
    let (hub, mut client) = start(sites(550)).await?;
    for page_size in [0, 37, 550, i32::MAX] {
        let items = deployments(&mut client, Filter::default(), page_size).await?;
        let distinct: BTreeSet<_> = items.iter().map(|item| (&item.cluster, &item.bundle)).collect();
        assert_eq!((items.len(), distinct.len()), (1_100, 1_100), "page size {page_size}");
    }
    let request = ListBundleDeploymentsRequest { page_size: i32::MAX, ..Default::default() };
    assert_eq!(client.list_bundle_deployments(request).await?.into_inner().deployments.len(), 1_000);

    // A cluster that is added before the token's position must not shift the following pages.
    let first = client.list_clusters(ListClustersRequest::default()).await?.into_inner();
    assert_eq!((first.clusters.len(), first.total_size), (100, 550));
    hub.commit("more.drover.yaml", &declarations([("added".to_owned(), "")], &[]))?;
    poll_until("the cluster is added", async || {
        Ok(summary(&mut client, None).await?.total.is_some_and(|total| total.deployments == 1_102))
    })
    .await?;
    let request =
        ListClustersRequest { page_token: first.next_page_token, page_size: 1_000, filter: None, ..Default::default() };
    let rest = client.list_clusters(request).await?.into_inner();
    let expected: Vec<String> = sites(550).map(|(name, _)| name).collect();
    assert_eq!([names(&first.clusters), names(&rest.clusters)].concat(), expected);
    Ok(())
}

/// The error of each call that takes a filter.
async fn errors(client: &mut Client, filter: Filter) -> [Option<Status>; 5] {
    let filter = || Some(filter.clone());
    let deployments = ListBundleDeploymentsRequest { filter: filter(), ..Default::default() };
    [
        client.get_summary(GetSummaryRequest { filter: filter(), ..Default::default() }).await.err(),
        client.list_clusters(ListClustersRequest { filter: filter(), ..Default::default() }).await.err(),
        client.list_bundles(ListBundlesRequest { filter: filter(), ..Default::default() }).await.err(),
        client.list_bundle_deployments(deployments).await.err(),
        client.watch(WatchRequest { filter: filter(), ..Default::default() }).await.err(),
    ]
}

#[track_caller]
fn assert_error(error: Option<Status>, code: Code, cause: &str) {
    let error = error.unwrap_or_else(|| panic!("expected an error about {cause}"));
    assert!(error.code() == code && error.message().contains(cause), "expected {code:?} about {cause}: {error}");
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn invalid_requests_fail_with_their_cause() -> Result<()> {
    let (_hub, mut client) = start(sites(3)).await?;
    for (filter, code, cause) in [
        (selector("tier in (edge"), Code::InvalidArgument, "selector"),
        (Filter { health: vec![99], ..Filter::default() }, Code::InvalidArgument, "health"),
        (Filter { clusters: vec!["nowhere".into()], ..Filter::default() }, Code::NotFound, "nowhere"),
        (Filter { bundles: vec!["nothing".into()], ..Filter::default() }, Code::NotFound, "nothing"),
    ] {
        errors(&mut client, filter).await.into_iter().for_each(|error| assert_error(error, code, cause));
    }
    let first = ListClustersRequest { page_size: 1, ..Default::default() };
    let token = client.list_clusters(first).await?.into_inner().next_page_token;
    for (page_size, page_token, cause) in [(-1, "", "page_size"), (0, "?", "page_token"), (0, &token, "parameters")] {
        let request = ListClustersRequest {
            filter: Some(selector("tier")),
            page_size,
            page_token: page_token.into(),
            ..Default::default()
        };
        assert_error(client.list_clusters(request).await.err(), Code::InvalidArgument, cause);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn only_operators_may_read() -> Result<()> {
    let hub = Hub::start()?;
    let name = Name::Operator { role: Role::Viewer, name: "eve".into() };
    let viewer = issue(&hub.identity.authority(), &name, SystemTime::now())?;
    let spoke = Spoke::join(&hub, "a").await?.credentials();
    for (credentials, expected) in
        [(Some(&viewer), None), (Some(&spoke), Some(Code::PermissionDenied)), (None, Some(Code::Unauthenticated))]
    {
        let errors = errors(&mut Client::new(hub.channel(credentials)?), Filter::default()).await;
        assert_eq!(errors.map(|error| error.map(|error| error.code())), [expected; 5]);
    }
    Ok(())
}

fn web_health(resources: &Resources, cluster: &str) -> Option<Health> {
    resources.deployment(cluster, WEB).map(BundleDeployment::health)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn watch_sends_only_changes_and_then_keepalives() -> Result<()> {
    let mut fleet = Regions::start().await?;
    let kinds = vec![ResourceKind::Cluster.into(), ResourceKind::BundleDeployment.into()];
    let mut watch = Watch::synced(&mut fleet.client, WatchRequest { kinds, ..Default::default() }).await?;
    assert_eq!((watch.resources.clusters.len(), watch.resources.deployments.len()), (4, 8));
    let mut everything = Watch::synced(&mut fleet.client, WatchRequest::default()).await?;

    fleet.report("eu-2", Health::Degraded).await?;
    let mut changed = BTreeSet::new();
    loop {
        let message = timeout(STEP_TIMEOUT, watch.read()).await??;
        if is_keepalive(&message) && !changed.is_empty() {
            break;
        }
        assert!(message.rollouts.is_empty() && message.removed.is_empty(), "{message:?}");
        changed.extend(message.clusters.into_iter().map(|item| item.name));
        changed.extend(message.deployments.into_iter().map(|item| format!("{} {}", item.cluster, item.bundle)));
    }
    assert_eq!(changed, BTreeSet::from(["eu-2".to_owned(), format!("eu-2 {WEB}")]));
    assert_eq!((watch.snapshots, web_health(&watch.resources, "eu-2")), (1, Some(Health::Degraded)));

    // The hub has polled Git all this time, which must not count as a change of any kind.
    let mut messages = 0;
    while !is_keepalive(&timeout(STEP_TIMEOUT, everything.read()).await??) {
        messages += 1;
        assert!(messages <= 3, "one report caused {messages} messages");
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn resumed_watch_gets_missed_changes_without_a_snapshot() -> Result<()> {
    let mut fleet = Regions::start().await?;
    fleet.report("eu-1", Health::Degraded).await?;
    let filter = Filter { unhealthy: true, ..selector("region") };
    let request = WatchRequest { filter: Some(filter), ..Default::default() };
    let mut watch = Watch::synced(&mut fleet.client, request).await?;
    assert_eq!(Vec::from_iter(watch.resources.clusters.keys()), ["eu-1"]);

    fleet.report("eu-1", Health::Healthy).await?;
    fleet.report("us-1", Health::Degraded).await?;
    watch.resume(&mut status_client::client(&fleet.hub.context, fleet.hub.address()?)?).await?;
    watch.read_until(|now| now.clusters.keys().eq(["us-1"]) && web_health(now, "us-1").is_some()).await?;
    assert_eq!((watch.snapshots, watch.resources.deployments.len()), (1, 1));

    fleet.hub.restart()?;
    watch.resume(&mut status_client::client(&fleet.hub.context, fleet.hub.address()?)?).await?;
    assert!(watch.read().await?.resync, "a restarted hub must not continue from an old token");
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn stalled_watcher_delays_nobody_and_skips_to_the_latest_state() -> Result<()> {
    const COMMITS: usize = 10;
    let (hub, mut client) = start(sites(1_000)).await?;
    let mut reader = Watch::synced(&mut client, WatchRequest::default()).await?;
    // One commit's changes exceed this channel's flow-control window.
    let mut small_window = Client::new(hub.channel(Some(&hub.admin()))?);
    let mut stalled = Watch::synced(&mut small_window, WatchRequest::default()).await?;
    let has_round = |resources: &Resources, round: usize| {
        resources.clusters.values().filter(|item| item.labels.get("round") == Some(&format!("r{round}"))).count()
            == 1_000
    };
    for round in 1..=COMMITS {
        let labels = format!("round: r{round}");
        hub.commit("drover.yaml", &declarations(sites(1_000).map(|(name, _)| (name, &*labels)), &["web", "db"]))?;
        reader.read_until(|now| has_round(now, round)).await?;
    }
    stalled.read_until(|now| has_round(now, COMMITS)).await?;
    assert_eq!(stalled.resources.clusters, reader.resources.clusters);
    let (stalled, reader) = (stalled.received_bytes, reader.received_bytes);
    assert!(stalled < reader * 3 / 4, "the stalled watcher got {stalled} bytes, the other {reader}");
    Ok(())
}

const APPROVAL: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec: {waves: [{approval: required}]}
";

/// Starts three replicas with clusters `a` and `b` settled, and returns a client for each replica.
fn start_replicas() -> Result<(Replicas, Vec<Client>)> {
    let mut hub = Replicas::start(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))])?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    let context: Context = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    let client = |number| {
        let port = std::fs::read_to_string(hub.dir(number).join("port"))?;
        status_client::client(&context, &format!("127.0.0.1:{port}"))
    };
    let clients = (1..=3).map(client).collect::<Result<_>>()?;
    Ok((hub, clients))
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn every_replica_gives_the_same_answers() -> Result<()> {
    let (_hub, mut clients) = start_replicas()?;
    let mut answers = Vec::new();
    // Connections and report details reach the other replicas asynchronously.
    let agreed = poll_until("the replicas agree", async || {
        answers.clear();
        for client in &mut clients {
            answers.push((
                summary(client, Some(GroupBy::ByBundle(true))).await?,
                clusters(client, Filter::default(), 0).await?,
                deployments(client, Filter::default(), 0).await?,
            ));
        }
        Ok(answers.iter().all(|answer| *answer == answers[0]))
    });
    agreed.await.with_context(|| format!("{answers:#?}"))?;
    let healthy = answers[0].1.iter().filter(|cluster| cluster.health() == Health::Healthy);
    assert_eq!(healthy.count(), 2);

    let mut request = ListClustersRequest { page_size: 1, ..Default::default() };
    request.page_token = clients[0].list_clusters(request.clone()).await?.into_inner().next_page_token;
    assert_eq!(names(&clients[1].list_clusters(request).await?.into_inner().clusters), ["b"]);
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn watch_follows_a_rollout_through_a_leader_kill() -> Result<()> {
    let (mut hub, mut clients) = start_replicas()?;
    let leader = hub.leader()?;
    let mut watch = Watch::synced(&mut clients[leader - 1], WatchRequest::default()).await?;
    hub.fleet.repo.write("rollout.drover.yaml", APPROVAL)?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let head = hub.fleet.repo.commit("two")?;
    let is_in = |resources: &Resources, state| {
        resources.rollouts.get(WEB).is_some_and(|rollout| rollout.commit == head && rollout.state() == state)
    };
    watch.read_until(|now| is_in(now, RolloutState::AwaitingApproval)).await?;

    hub.kill(leader);
    while timeout(STEP_TIMEOUT, watch.read()).await?.is_ok() {}
    watch.resume(&mut clients[leader % 3]).await?;
    assert!(watch.read().await?.resync, "another replica must not continue from the token");
    hub.fleet.drover(&["rollout", "approve", "web"])?;
    let is_deployed = |item: &BundleDeployment| item.commit == head && item.health() == Health::Healthy;
    watch.read_until(|now| is_in(now, RolloutState::Succeeded) && now.deployments.values().all(is_deployed)).await?;
    assert_eq!((watch.snapshots, watch.resources.deployments.len()), (2, 2));
    Ok(())
}

/// grpcurl finds the service's file by symbol, and then its imports by name.
#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn reflection_serves_comments_and_all_imports() -> Result<()> {
    let hub = Hub::start()?;
    let mut requests = vec![MessageRequest::FileContainingSymbol("drover.status.v1.StatusService".into())];
    let mut has_comments = BTreeMap::new();
    while let Some(request) = requests.pop() {
        let response = reflect(&hub, Some(&hub.admin()), request).await?;
        let MessageResponse::FileDescriptorResponse(files) = response else { panic!("{response:?}") };
        let file = FileDescriptorProto::decode(files.file_descriptor_proto[0].as_slice())?;
        requests.extend(file.dependency.iter().cloned().map(MessageRequest::FileByFilename));
        let mut locations = file.source_code_info.iter().flat_map(|info| &info.location);
        has_comments.insert(file.name().to_owned(), locations.any(|location| location.leading_comments.is_some()));
    }
    assert!(has_comments["drover/status/v1/status.proto"] && has_comments["drover/status/v1/types.proto"]);
    assert!(has_comments.contains_key("google/protobuf/timestamp.proto"), "{has_comments:?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn guide_quotes_the_python_examples() -> Result<()> {
    let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let guide = std::fs::read_to_string(checkout.join("docs/api.md"))?;
    for name in ["hub.py", "unhealthy.py", "follow_rollout.py"] {
        let example = std::fs::read_to_string(checkout.join("examples/api").join(name))?;
        assert!(guide.contains(&format!("```python\n{example}```")), "copy examples/api/{name} into docs/api.md");
    }
    Ok(())
}

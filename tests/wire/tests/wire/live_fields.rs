//! Tests live fields on the hub: queries, scopes, limits, older spokes and a leader change.

use anyhow::{Result, ensure};
use proto_model::delta::ToHub;
use proto_model::live_fields::{FieldReport, Reading, SPOKE_RULES};
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{Filter, GetSummaryRequest, WatchRequest};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, wait_for_value};
use tests_wire::access::{Cli, binding, create_operator, read_context};
use tests_wire::hub::{Hub, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::spoke::{Spoke, Stream};
use tests_wire::status_client::{Resources, Watch, client};

const WEB: &str = "main/web";
const KEY: &str = "{name: key, target: {kind: ConfigMap}, value: object.data.key}";

fn bundle(name: &str, labels: &str, report: &str) -> String {
    format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: {name}}}\nspec:\n  namespace: shop\n  \
         variables: {{cluster: {{}}}}\n  targets: [{{selector: {{matchLabels: {{{labels}}}}}}}]\n  report: [{report}]\n"
    )
}

fn clusters(names: &[&str]) -> String {
    let cluster = |name| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: {name}, labels: {{site: {name}}}}}\n"
        )
    };
    names.iter().map(cluster).collect()
}

/// The first field of `web` in each cluster: its value or reason, and `?` if it is stale.
fn shown(now: &Resources) -> String {
    let fields = now.deployments.values().filter(|one| one.bundle == WEB).filter_map(|one| one.fields.first());
    let texts = fields.map(|one| format!("{}{}{}", one.value(), one.error_reason, if one.stale { "?" } else { "" }));
    texts.collect::<Vec<_>>().join(" ")
}

async fn expect(watch: &mut Watch, expected: &str) -> Result<()> {
    let read = watch.read_until(|now| shown(now) == expected).await;
    read.map_err(|error| error.context(format!("expected {expected:?}, got {:?}", shown(&watch.resources))))
}

async fn connect(hub: &Hub, spoke: &mut Spoke, bundles: usize) -> Result<Stream> {
    spoke.fields.clear();
    spoke.hello.apply_rules = SPOKE_RULES;
    let mut stream = spoke.connect(hub).await?;
    spoke.sync_until(&mut stream, |now| now.fields.len() == bundles && now.entries.len() == bundles).await?;
    Ok(stream)
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn fields_are_queried_watched_and_limited() -> Result<()> {
    let root = clusters(&["a", "b", "never", "old"])
        + &binding("b", "viewer", "Operator eve", "clusters: {selector: {matchLabels: {site: b}}}");
    let hub = Hub::start_with(&[
        ("drover.yaml", &root),
        ("web/drover.yaml", &bundle("web", "", KEY)),
        ("web/map.yaml", &config_map("web", "one")),
        ("db/drover.yaml", &bundle("db", "site: a", &format!("{KEY}, {}", KEY.replace("name: key", "name: private")))),
        ("db/map.yaml", &config_map("db", "one")),
    ])?;
    let mut api = client(&hub.context, hub.address()?)?;
    let mut watch = Watch::synced(&mut api, WatchRequest::default()).await?;
    let (mut a, mut b) = (Spoke::join(&hub, "a").await?, Spoke::join(&hub, "b").await?);
    let (to_a, to_b) = (connect(&hub, &mut a, 2).await?, connect(&hub, &mut b, 1).await?);
    let (old, _to_old) = Spoke::attached(&hub, "old").await?;
    ensure!(old.entries.contains_key(WEB), "an older spoke must still get the bundle");
    expect(&mut watch, "Pending Pending Offline SpokeTooOld").await?;
    to_a.send(&a.field_report("main/db", &["9", ""])).await;
    to_a.send(&a.field_report(WEB, &["10"])).await;
    to_b.send(&b.field_report(WEB, &["9"])).await;
    expect(&mut watch, "10 9 Offline SpokeTooOld").await?;
    drop(to_b);
    expect(&mut watch, "10 9? Offline SpokeTooOld").await?;
    check_groups(&hub).await?;
    check_cli(&hub.fleet)?;

    let filter = Some(Filter { fields: vec!["key>9".into()], ..Filter::default() });
    let mut filtered = Watch::synced(&mut api, WatchRequest { filter, ..Default::default() }).await?;
    expect(&mut filtered, "10").await?;
    check_limits(&hub, &mut b).await?;
    to_a.send(&a.field_report(WEB, &["8"])).await;
    expect(&mut filtered, "").await?;

    // Reconnecting alone confirms no value.
    let to_b = connect(&hub, &mut b, 1).await?;
    let mut watch = Watch::synced(&mut api, WatchRequest::default()).await?;
    expect(&mut watch, "8 9? Offline SpokeTooOld").await?;
    to_b.send(&b.field_report(WEB, &["9"])).await;
    expect(&mut watch, "8 9 Offline SpokeTooOld").await?;
    hub.commit("web/drover.yaml", &bundle("web", "", &KEY.replace("data.key", "data.other")))?;
    expect(&mut watch, "Pending Pending Offline SpokeTooOld").await?;
    hub.commit("web/drover.yaml", &bundle("web", "", ""))?;
    expect(&mut watch, "").await
}

async fn check_groups(hub: &Hub) -> Result<()> {
    let (mut api, mut groups) = (client(&hub.context, hub.address()?)?, Vec::new());
    let mut request =
        GetSummaryRequest { group_by: Some(GroupBy::ByField("key".into())), page_size: 1, ..Default::default() };
    for _ in 0..3 {
        let mut page = api.get_summary(request.clone()).await?.into_inner();
        let group = page.groups.remove(0);
        let deployments = group.counts.unwrap_or_default().deployments;
        groups.push(format!("{} {:?} {deployments} {}", group.no_value, group.name, group.stale_deployments));
        request.page_token = page.next_page_token;
    }
    ensure!(groups == [r#"true "" 2 0"#, r#"false "9" 2 1"#, r#"false "10" 1 0"#], "{groups:?}");
    ensure!(request.page_token.is_empty());
    Ok(())
}

fn check_cli(fleet: &Fleet) -> Result<()> {
    let admin = Cli::new(fleet, "context");
    let (table, note) = admin.expect("get fields web --where key<10", 0, "9 (stale)")?;
    ensure!(table.lines().count() == 2 && note.contains("key has no value in 2 deployments"));
    admin.expect("get fields --where !key", 0, "the spoke is too old")?;
    admin.expect("get fields --group-by private -o json", 0, r#""value": """#)?;
    admin.expect("get fields --where privat=1", 5, r#"did you mean "private"?"#)?;
    admin.expect("get fields --where key<soon", 2, "needs a number")?;
    create_operator(fleet, "eve", "none")?;
    let eve = Cli::new(fleet, "eve");
    let (table, _) = eve.expect("get fields --group-by key", 0, "")?;
    ensure!(table.split_whitespace().skip(5).eq(["9", "1", "1", "1", "1"]), "{table}");
    ensure!(eve.expect("get fields", 0, "9 (stale)")?.0.lines().count() == 2);
    eve.expect("get fields --where private=", 5, "add it to a bundle's `report`").map(drop)
}

async fn check_limits(hub: &Hub, spoke: &mut Spoke) -> Result<()> {
    let readings = vec![Reading { id: 1, value: Ok("x".into()), age_millis: 0 }; 17];
    for (message, times, cause) in [
        (spoke.field_report(WEB, &[&"x".repeat(257)]), 1, "maximum length of 256"),
        (ToHub::Fields(FieldReport { bundle: WEB.into(), readings }), 1, "maximum length of 16"),
        (spoke.field_report("main/db", &[]), 1, "were not requested"),
        (spoke.field_report(WEB, &["9"]), 300, "more often"),
    ] {
        let mut stream = connect(hub, spoke, 1).await?;
        for _ in 0..times {
            stream.send(&message).await;
        }
        let error = stream.wait_error().await?;
        ensure!(error.message().contains(cause), "{error}");
    }
    Ok(())
}

async fn expect_on_each(hub: &Replicas, expected: &str) -> Result<()> {
    let context = read_context(&hub.fleet.context())?;
    for replica in hub.members()?.iter().filter(|replica| replica["reachable"] == true) {
        let mut api = client(&context, replica["address"].as_str().unwrap_or_default())?;
        // An election can end a watch.
        tests_wire::poll_until(expected, async || {
            Ok(Watch::synced(&mut api, WatchRequest::default())
                .await
                .is_ok_and(|watch| shown(&watch.resources) == expected))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn values_and_ages_survive_a_leader_change() -> Result<()> {
    let (root, web, map) = (clusters(&["a", "b"]), bundle("web", "", KEY), config_map("web", "in-${cluster.name}"));
    let mut hub = Replicas::start(1, &[("drover.yaml", &root), ("web/drover.yaml", &web), ("web/map.yaml", &map)])?;
    // So that one spoke is certain to have reported to the replica that fails.
    hub.fleet.join_all(&["b"])?;
    hub.join(2)?;
    hub.join(3)?;
    hub.wait_for("three voters", |all| all.len() == 3 && all.iter().all(|one| one["role"] != "learner"))?;
    hub.update_context_addresses()?;
    hub.fleet.join_all(&["a"])?;
    expect_on_each(&hub, "in-a in-b").await?;
    let times = |fleet: &Fleet| -> Result<[Json; 2]> {
        let found: Json = serde_json::from_str(&fleet.drover(&["get", "fields", "-o", "json"])?)?;
        Ok([0, 1].map(|at| found["fields"][at]["changed"].clone()))
    };
    let before = wait_for_value("the times", || times(&hub.fleet), |all| all.iter().all(Json::is_string))?;
    hub.fleet.kill_spoke("b");
    let leader = hub.leader()?;
    hub.kill(leader);
    ensure!(hub.leader()? != leader);
    expect_on_each(&hub, "in-a in-b?").await?;
    ensure!(times(&hub.fleet)? == before, "the ages started again");
    hub.fleet.repo.write("web/drover.yaml", &web.replace("object.data.key", "size(object.data.key)"))?;
    hub.fleet.repo.commit("another expression")?;
    expect_on_each(&hub, "4 Offline").await
}

#[test]
#[ignore = "slow end-to-end test"]
fn lint_finds_invalid_fields() -> Result<()> {
    let fleet = Fleet::new()?;
    fleet.repo.write("drover.yaml", &clusters(&["a"]))?;
    fleet.repo.write("web/maps.yaml", &format!("{}---\n{}", config_map("a", "1"), config_map("b", "2")))?;
    for (report, code, message) in [
        (KEY.replace("ConfigMap", "Secret"), 1, "web/drover.yaml:8: defect: a field cannot read a Secret"),
        (KEY.replace("name: key", "name: a=b"), 1, "must start with a letter"),
        (KEY.replace("object.", "objct."), 1, "value uses unknown variable"),
        (KEY.replace("object.data.key", "'[1]'"), 1, "does not evaluate to a string"),
        ([KEY; 2].join(","), 1, "two fields are named"),
        ([KEY; 17].join(","), 1, "the limit is 16"),
        (KEY.replace("ConfigMap", "Service"), 0, "matches no object"),
        (KEY.into(), 0, "matches several objects"),
    ] {
        fleet.repo.write("web/drover.yaml", &bundle("web", "", &report))?;
        Cli::new(&fleet, "context").expect(&format!("lint {}", fleet.repo.dir().display()), code, message)?;
    }
    Ok(())
}

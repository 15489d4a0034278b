//! Times `GetSummary` by a live field against one by label, and a changed object until a watcher has its field.
//!
//! Scripted spokes report for all clusters but one, which has a real spoke.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use proto_model::live_fields::SPOKE_RULES;
use proto_model::{GroupKind, Identity};
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{Filter, GetSummaryRequest, ListSourcesRequest, WatchRequest};
use serde_json::Value as Json;
use spoke_agent::{Config, Managed};
use spoke_memory::Memory;
use tests_wire::hub::Hub;
use tests_wire::poll_until;
use tests_wire::status_client::{Client, Resources, Watch};

use super::versions::{BATCH, join, wait_for_applied};
use super::{BUNDLE, Size, client, cluster_name, files};
use crate::show;
use crate::stats::Times;

const VERSION: &str = "{name: version, target: {kind: ConfigMap}, value: object.data.key}";
const EXPIRES: &str = "{name: expires, target: {kind: ConfigMap}, value: object.data.expires}";
const JANUARY_2027_UNIX_MILLIS: u64 = 1_798_761_600_000;
const CALLS: usize = 51;
const CHANGES: usize = 10;

pub(crate) async fn run(size: Size) -> Result<()> {
    let declare = |(path, text): (String, String)| {
        let report = if path.starts_with("bundle-00/") { format!("{VERSION}, {EXPIRES}") } else { VERSION.into() };
        (path, text.replace("targets:", &format!("report: [{report}], targets:")))
    };
    let files: Vec<(String, String)> = files(size).into_iter().map(declare).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    let hub = Hub::start_with_args(&files, &[])?;
    let mut client = client(&hub)?;
    Box::pin(report(&hub, &mut client, size)).await?;

    let name = cluster_name(size.clusters - 1);
    let dir = hub.fleet.dir().join(&name);
    let memory = Arc::new(Memory::open(&dir.join("cluster"), &name)?);
    let config = Config::new(dir, name.clone(), Some(hub.token(&name, 1, 0).await?));
    let spoke = tokio::spawn(spoke_agent::run(config, Managed::Cluster(memory.clone()), std::future::pending()));
    wait_for_applied(&mut client, size, &hub.head()?, size.deployments()).await?;
    Box::pin(changes(&mut client, &memory, &name)).await?;
    summaries(&mut client).await?;
    spoke.abort();
    Ok(())
}

/// Every bundle gets one `version` per region, and the first an `expires` that no other cluster has.
async fn report(hub: &Hub, client: &mut Client, size: Size) -> Result<()> {
    let (commit, bundles, mut done) = (hub.head()?, usize::from(size.bundles), 0);
    wait_for_applied(client, size, &commit, 0).await?;
    for batch in join(hub, Size { clusters: size.clusters - 1, ..size }).await?.chunks_mut(BATCH) {
        let streams = try_join_all(batch.iter_mut().zip(done..).map(async |(spoke, number)| {
            spoke.hello.apply_rules = SPOKE_RULES;
            let mut stream = spoke.connect(hub).await?;
            spoke.sync_until(&mut stream, |now| now.entries.len() == bundles && now.fields.len() == bundles).await?;
            let version = format!("1.{}.0", number % usize::from(size.regions));
            let expires = proto_model::time::utc(JANUARY_2027_UNIX_MILLIS + number as u64 * 777_000);
            for bundle in spoke.fields.keys() {
                stream.send(&spoke.field_report(bundle, &[&version, &expires])).await;
            }
            anyhow::Ok(stream)
        }))
        .await?;
        done += streams.len();
        wait_for_applied(client, size, &commit, done * bundles).await?;
        poll_until("the fields have arrived", async || {
            let total = client.get_summary(request(None, &["version"])).await?.into_inner().total;
            Ok(total.unwrap_or_default().deployments as usize == done * bundles)
        })
        .await?;
    }
    Ok(())
}

fn request(group_by: Option<GroupBy>, conditions: &[&str]) -> GetSummaryRequest {
    let fields = conditions.iter().map(ToString::to_string).collect();
    GetSummaryRequest { filter: Some(Filter { fields, ..Filter::default() }), group_by, ..Default::default() }
}

async fn summaries(client: &mut Client) -> Result<()> {
    let by = |name: &str| Some(GroupBy::ByField(name.into()));
    let cases = [
        ("GetSummary by region, with live fields", request(Some(GroupBy::ByLabel("region".into())), &[])),
        ("  by a field of every bundle", request(by("version"), &[])),
        ("  by a field of unique values, one page", request(by("expires"), &[])),
        ("  the same, filtered to one month", request(by("expires"), &["expires>=2027-01-01", "expires<2027-02-01"])),
    ];
    let mut cases = cases.map(|(name, request)| (name, request, Times::default()));
    // Alternate, so that all see the same machine load.
    for _ in 0..CALLS {
        for (name, request, times) in &mut cases {
            let start = Instant::now();
            ensure!(!client.get_summary(request.clone()).await?.into_inner().groups.is_empty(), "{name}: no groups");
            times.push(start.elapsed());
        }
    }
    for (name, _, times) in &cases {
        show(&[(*name, format!("{times}; {:.2} times by region", times.median() / cases[0].2.median()))]);
    }
    Ok(())
}

/// Each change but the first follows the previous one at once, which is the worst case for the spoke's rate limit.
async fn changes(client: &mut Client, memory: &Memory, cluster: &str) -> Result<()> {
    let mut watch = Watch::synced(client, WatchRequest::default()).await?;
    let mut log_index =
        async || anyhow::Ok(client.list_sources(ListSourcesRequest::default()).await?.into_inner().applied_index);
    let mut before = 0;
    poll_until("the log is idle", async || {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let now = log_index().await?;
        Ok(std::mem::replace(&mut before, now) == now)
    })
    .await?;
    let object =
        Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: "bundle-00".into() };
    let (mut first, mut later) = (Times::default(), Times::default());
    for day in 1..=CHANGES {
        let (value, start) = (format!("2028-01-{day:02}"), Instant::now());
        let renew = |object: &mut Json| object["data"]["expires"] = value.as_str().into();
        memory
            .with_state(|state, now| state.edit(&object, "issuer", renew, now))
            .context("cannot change the object")?;
        let has_arrived = |now: &Resources| {
            now.deployment(cluster, BUNDLE).is_some_and(|one| one.fields.iter().any(|field| field.value() == value))
        };
        watch.read_until(has_arrived).await?;
        (if day == 1 { &mut first } else { &mut later }).push(start.elapsed());
    }
    let entries = log_index().await? - before;
    show(&[
        ("changed object -> field at a watcher", first.to_string()),
        ("  right after another change", later.to_string()),
        ("  log entries for all those changes", entries.to_string()),
    ]);
    Ok(())
}

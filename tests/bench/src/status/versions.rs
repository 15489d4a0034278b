//! Times `ListVersions` against `GetSummary`, both by region, on a hub of its own whose clusters have all reported.
//!
//! Scripted spokes report in batches and then disconnect, so the fleet needs few connections.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hub_server::limits;
use proto_wire::status::{GetSummaryRequest, ListVersionsRequest, get_summary_request, list_versions_request};
use rcgen::KeyPair;
use tests_wire::STEP_TIMEOUT;
use tests_wire::hub::Hub;
use tests_wire::spoke::Spoke;
use tests_wire::status_client::Client;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::{Size, client, cluster_name, files};
use crate::show;
use crate::stats::Times;

/// A name, an argument of the container, and its registry.
const CASES: [(&str, &str, &str); 3] = [
    ("equal clusters", "shop", "registry.test"),
    ("own variables", "${cluster.name}", "registry.test"),
    ("own images", "shop", "${cluster.name}.test"),
];
const CALLS: usize = 21;
/// Spokes that connect at once, and the pause that keeps them below the hub's rate limit.
pub(super) const BATCH: usize = limits::ATTACHES_PER_SEC_MAX as usize / 5;
const BATCH_PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn run(size: Size) -> Result<()> {
    let bind = |(path, text): (String, String)| (path, text.replace("targets:", "variables: {cluster: {}}, targets:"));
    let files: Vec<(String, String)> = files(size).into_iter().map(bind).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    let hub = Hub::start_with_args(&files, &[])?;
    let mut client = client(&hub)?;
    wait_for_applied(&mut client, size, &hub.head()?, 0).await?;
    let mut spokes = join(&hub, size).await?;
    for (name, argument, registry) in CASES {
        for bundle in (0..size.bundles).map(|number| format!("bundle-{number:02}")) {
            let pod = format!(
                "apiVersion: v1\nkind: Pod\nmetadata: {{name: {bundle}}}\nspec:\n  containers:\n  \
                 - {{name: app, image: '{registry}/{bundle}:1.4', args: ['{argument}']}}\n  \
                 - {{name: proxy, image: 'registry.test/proxy:2'}}\n"
            );
            hub.fleet.repo.write(&format!("{bundle}/pod.yaml"), &pod)?;
        }
        let (commit, mut applied) = (hub.fleet.repo.commit(name)?, 0);
        wait_for_applied(&mut client, size, &commit, applied).await?;
        for batch in spokes.chunks_mut(BATCH) {
            let streams = try_join_all(batch.iter_mut().map(async |spoke| {
                let (before, mut stream) = (spoke.entries.clone(), spoke.connect(&hub).await?);
                let changed =
                    |now: &Spoke| now.entries.iter().filter(|(name, new)| before.get(*name) != Some(*new)).count();
                spoke.sync_until(&mut stream, |now| changed(now) == usize::from(size.bundles)).await.map(|()| stream)
            }))
            .await?;
            applied += streams.len() * usize::from(size.bundles);
            wait_for_applied(&mut client, size, &commit, applied).await?;
        }
        measure(&mut client, size, name).await?;
    }
    Ok(())
}

pub(super) async fn join(hub: &Hub, size: Size) -> Result<Vec<Spoke>> {
    let token = hub.token("cluster-*", u32::try_from(size.clusters)?, 3_600).await?;
    let mut pace = interval(Duration::from_millis(1_050) / limits::ENROLMENTS_PER_SEC_MAX);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut spokes = Vec::new();
    for name in (0..size.clusters).map(cluster_name) {
        pace.tick().await;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let joined = hub.join(&token, &name, &key).await?;
        spokes.push(Spoke::new(&name, String::from_utf8(joined.certificates.to_vec())?, key));
    }
    Ok(spokes)
}

/// Waits until every deployment is assigned the commit, and this many have applied it.
pub(super) async fn wait_for_applied(client: &mut Client, size: Size, commit: &str, applied: usize) -> Result<()> {
    let start = Instant::now();
    loop {
        sleep(BATCH_PAUSE).await;
        let total = client.get_summary(GetSummaryRequest::default()).await?.into_inner().total.unwrap_or_default();
        let assigned = total.commits.iter().find(|count| count.commit == commit).map_or(0, |count| count.deployments);
        if (assigned as usize, total.sync.unwrap_or_default().applied as usize) == (size.deployments(), applied) {
            return Ok(());
        }
        ensure!(start.elapsed() < STEP_TIMEOUT, "expected {applied} deployments to apply {commit}: {total:#?}");
    }
}

async fn measure(client: &mut Client, size: Size, name: &str) -> Result<()> {
    let first = matrix(client, size, "").await?;
    let (mut summary, mut all, mut searched) = (Times::default(), Times::default(), Times::default());
    // Alternate, so that all see the same machine load.
    for _ in 0..CALLS {
        let (group_by, start) = (Some(get_summary_request::GroupBy::ByLabel("region".into())), Instant::now());
        client.get_summary(GetSummaryRequest { group_by, page_size: i32::MAX, ..Default::default() }).await?;
        summary.push(start.elapsed());
        all.push(matrix(client, size, "").await?);
        searched.push(matrix(client, size, "bundle-*:1.4").await?);
    }
    let compared = |times: &Times| format!("{times}; {:.2} times the summary", times.median() / summary.median());
    show(&[
        (format!("ListVersions by region, {name}").as_str(), compared(&all)),
        ("  with a pattern that all match", compared(&searched)),
        ("  the first, after a change everywhere", format!("{} ms", first.as_millis())),
        ("  GetSummary by region", summary.to_string()),
    ]);
    Ok(())
}

/// Times all pages, which must have a version for every deployment.
async fn matrix(client: &mut Client, size: Size, image: &str) -> Result<Duration> {
    let group_by = Some(list_versions_request::GroupBy::ByLabel("region".into()));
    let mut request = ListVersionsRequest { group_by, image: image.into(), page_size: i32::MAX, ..Default::default() };
    let (mut found, start) = (0, Instant::now());
    loop {
        let page = client.list_versions(request.clone()).await?.into_inner();
        found += page.cells.iter().map(|cell| (cell.clusters - cell.unreported) as usize).sum::<usize>();
        if page.next_page_token.is_empty() {
            ensure!(found == size.deployments() && page.incomplete_deployments == 0, "only {found} have a version");
            return Ok(start.elapsed());
        }
        request.page_token = page.next_page_token;
    }
}

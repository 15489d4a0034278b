//! Times a commit to one bundle with and without watchers, one of which never reads.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use proto_wire::status::{Filter, Health, WatchRequest};
use tests_wire::hub::{Hub, config_map};
use tests_wire::status_client::{Resources, Watch};

use super::{BUNDLE, Size, client, hub_cpu, wait_for_counts};
use crate::connected::Connected;
use crate::stats::Times;
use crate::{log, show};

#[derive(Default)]
struct Cost {
    until_healthy: Times,
    cpu: Times,
}

pub(super) async fn run(fleet: &Connected, size: Size) -> Result<()> {
    let (mut alone, mut watched) = (Cost::default(), Cost::default());
    roll_out(fleet, size, "warm-up", Vec::new(), &mut Cost::default()).await?;
    // Alternate, so that both see the same machine load.
    for round in 0..fleet.shape.rounds {
        roll_out(fleet, size, &format!("alone-{round}"), Vec::new(), &mut alone).await?;
        let readers =
            try_join_all((1..size.watchers).map(|number| watch_region(&fleet.hub, number % size.regions))).await?;
        let stalled = Watch::open(&mut client(&fleet.hub)?, WatchRequest::default()).await?;
        fleet.wait_idle()?;
        roll_out(fleet, size, &format!("watched-{round}"), readers, &mut watched).await?;
        drop(stalled);
    }
    let ratio = |watched: &Times, alone: &Times| format!("{:.2}", watched.median() / alone.median());
    show(&[
        ("commit seen -> all Healthy, no watchers", alone.until_healthy.to_string()),
        (&format!("  with {} watchers, one stalled", size.watchers), watched.until_healthy.to_string()),
        ("  ratio of the medians", ratio(&watched.until_healthy, &alone.until_healthy)),
        ("hub's CPU for that, no watchers", alone.cpu.to_string()),
        ("  with watchers", watched.cpu.to_string()),
        ("  ratio of the medians", ratio(&watched.cpu, &alone.cpu)),
    ]);
    Ok(())
}

/// Watches the changing bundle in one region. Returns the watch and its number of Healthy deployments.
async fn watch_region(hub: &Hub, region: u16) -> Result<(Watch, usize)> {
    let filter =
        Filter { selector: format!("region=region-{region}"), bundles: vec![BUNDLE.into()], ..Filter::default() };
    let watch = Watch::synced(&mut client(hub)?, WatchRequest { filter: Some(filter), ..Default::default() }).await?;
    ensure!(!watch.resources.deployments.is_empty(), "region {region} has no clusters");
    let healthy = count_healthy(&watch.resources);
    Ok((watch, healthy))
}

fn count_healthy(resources: &Resources) -> usize {
    resources.deployments.values().filter(|item| item.health() == Health::Healthy).count()
}

/// Commits a change, and checks that every spoke applies it and every reader sees that.
async fn roll_out(
    fleet: &Connected,
    size: Size,
    value: &str,
    readers: Vec<(Watch, usize)>,
    cost: &mut Cost,
) -> Result<()> {
    let (before, cpu, spokes) = (fleet.read()?, hub_cpu(&fleet.hub)?, fleet.shape.spokes);
    let head = fleet.hub.commit("bundle-00/object.yaml", &config_map("bundle-00", value))?;
    let follow = |(mut watch, healthy): (Watch, usize)| {
        let head = head.clone();
        tokio::spawn(async move {
            let is_done = |now: &Resources| {
                now.deployments.values().all(|item| item.commit == head) && count_healthy(now) == healthy
            };
            watch.read_until(is_done).await.map(|()| watch)
        })
    };
    let readers: Vec<_> = readers.into_iter().map(follow).collect();
    let ended = wait_reported(fleet, before.get("acks_total"), before.get("reports_total"))?;
    let seen = log::of_commit(&fleet.hub, "fetched a new commit", &head)?;
    cost.until_healthy.push(ended.duration_since(seen)?);
    try_join_all(readers).await?.into_iter().try_for_each(|watch| watch.map(drop))?;
    cost.cpu.push(hub_cpu(&fleet.hub)? - cpu);
    // A pause in the reports must not count as the end of the rollout.
    fleet.check_settled(&head)?;
    wait_for_counts(&fleet.hub, size.deployments(), spokes * usize::from(size.bundles)).await
}

/// Waits until every spoke has acknowledged and reported once more, and returns the time of the last change.
fn wait_reported(fleet: &Connected, acks: u64, reports: u64) -> Result<SystemTime> {
    let spokes = fleet.shape.spokes as u64;
    fleet.wait_until("all spokes have reported", |now| {
        // Frequent scrapes would add to the hub's load.
        std::thread::sleep(Duration::from_millis(20));
        now.get("acks_total") >= acks + spokes && now.get("reports_total") >= reports + spokes
    })?;
    fleet.wait_idle()
}

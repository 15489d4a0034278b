//! Times summaries and pages against one `GetFleetStatus` call for the whole fleet.

use std::time::Instant;

use anyhow::{Result, ensure};
use prost::Message;
use proto_model::limits;
use proto_wire::status::get_summary_request::GroupBy;
use proto_wire::status::{
    Filter, GetFleetStatusRequest, GetSummaryRequest, ListBundleDeploymentsRequest, ListBundlesRequest,
    ListClustersRequest, ListRolloutsRequest,
};
use tests_wire::hub::Hub;
use tests_wire::status_client;

use super::{Size, client, hub_cpu};
use crate::show;
use crate::stats::Times;

/// A query is repeated until it has made this many calls, because the kernel counts CPU time in steps of 10 ms.
const CALLS_MIN: u32 = 20;

/// One response.
struct Page {
    items: usize,
    bytes: usize,
    next_token: String,
}

impl Page {
    fn new(response: &impl Message, items: usize, next_token: &str) -> Self {
        Self { items, bytes: response.encoded_len(), next_token: next_token.to_owned() }
    }
}

/// The cost of the calls of one query.
#[derive(Default)]
struct Cost {
    times: Times,
    cpu_millis_per_call: f64,
    largest_bytes: usize,
}

impl Cost {
    /// Reads all pages, which must have `expected` items together, until at least `calls_min` calls are made.
    async fn measure(
        hub: &Hub,
        calls_min: u32,
        expected: usize,
        mut call: impl AsyncFnMut(String) -> Result<Page>,
    ) -> Result<Self> {
        let (mut cost, mut calls, cpu) = (Self::default(), 0, hub_cpu(hub)?);
        while calls < calls_min {
            let (mut items, mut token) = (0, Some(String::new()));
            while let Some(page_token) = token {
                let start = Instant::now();
                let page = call(page_token).await?;
                cost.times.push(start.elapsed());
                cost.largest_bytes = cost.largest_bytes.max(page.bytes);
                (items, calls) = (items + page.items, calls + 1);
                token = Some(page.next_token).filter(|token| !token.is_empty());
            }
            ensure!(items == expected, "expected {expected} items, got {items}");
        }
        cost.cpu_millis_per_call = (hub_cpu(hub)? - cpu).as_secs_f64() * 1000.0 / f64::from(calls);
        Ok(cost)
    }

    fn show(&self, name: &str, reference: &Self) {
        let share = |own: f64, reference: f64| format!("{:.2} %", 100.0 * own / reference);
        let time = share(self.times.median(), reference.times.median());
        let slowest = share(self.times.percentile(100), reference.times.median());
        let cpu = share(self.cpu_millis_per_call, reference.cpu_millis_per_call);
        show(&[
            (name, self.times.to_string()),
            (
                "  hub's CPU per call, largest message",
                format!("{:.1} ms, {} bytes", self.cpu_millis_per_call, self.largest_bytes),
            ),
            ("  of GetFleetStatus: median, slowest, CPU", format!("{time}, {slowest}, {cpu}")),
        ]);
    }
}

pub(super) async fn run(hub: &Hub, size: Size, rounds: usize) -> Result<()> {
    let mut client = client(hub)?;
    let status = async |_| {
        let status = status_client::fleet_status(&mut client, GetFleetStatusRequest::default()).await?;
        Ok(Page::new(&status, status.clusters.iter().map(|cluster| cluster.deployments.len()).sum(), ""))
    };
    let reference = Cost::measure(hub, u32::try_from(rounds.clamp(1, 3))?, size.deployments(), status).await?;
    reference.show("GetFleetStatus", &reference);
    summaries(hub, size, &reference).await?;
    lists(hub, size, &reference).await
}

async fn summaries(hub: &Hub, size: Size, reference: &Cost) -> Result<()> {
    let mut client = client(hub)?;
    for (name, group_by) in [("region", GroupBy::ByLabel("region".into())), ("bundle", GroupBy::ByBundle(true))] {
        let call = async |page_token| {
            let request = GetSummaryRequest { group_by: Some(group_by.clone()), page_token, ..Default::default() };
            let page = client.get_summary(request).await?.into_inner();
            let counts = page.groups.iter().filter_map(|group| group.counts.as_ref());
            Ok(Page::new(&page, counts.map(|counts| counts.deployments as usize).sum(), &page.next_page_token))
        };
        let cost = Cost::measure(hub, CALLS_MIN, size.deployments(), call).await?;
        cost.show(&format!("GetSummary by {name}"), reference);
    }
    Ok(())
}

async fn lists(hub: &Hub, size: Size, reference: &Cost) -> Result<()> {
    let (mut client, bundles) = (client(hub)?, usize::from(size.bundles));
    let page_size = i32::try_from(limits::PAGE_ITEMS_MAX)?;
    let call = async |page_token| {
        let page = client
            .list_clusters(ListClustersRequest { filter: None, page_size, page_token, ..Default::default() })
            .await?
            .into_inner();
        Ok(Page::new(&page, page.clusters.len(), &page.next_page_token))
    };
    Cost::measure(hub, CALLS_MIN, size.clusters, call).await?.show("ListClusters, every page", reference);

    let call = async |page_token| {
        let page = client
            .list_bundles(ListBundlesRequest { filter: None, page_size, page_token, ..Default::default() })
            .await?
            .into_inner();
        Ok(Page::new(&page, page.bundles.len(), &page.next_page_token))
    };
    Cost::measure(hub, CALLS_MIN, bundles, call).await?.show("ListBundles", reference);

    let call = async |page_token| {
        let request = ListRolloutsRequest { page_size, page_token, ..Default::default() };
        let page = client.list_rollouts(request).await?.into_inner();
        Ok(Page::new(&page, page.rollouts.len(), &page.next_page_token))
    };
    Cost::measure(hub, CALLS_MIN, bundles, call).await?.show("ListRollouts", reference);

    let in_region = size.clusters.div_ceil(size.regions.into()) * bundles;
    for (name, selector, expected) in
        [("every page", "", size.deployments()), ("one region", "region=region-0", in_region)]
    {
        let call = async |page_token| {
            let filter = Some(Filter { selector: selector.into(), ..Filter::default() });
            let request = ListBundleDeploymentsRequest { filter, page_size, page_token, ..Default::default() };
            let page = client.list_bundle_deployments(request).await?.into_inner();
            Ok(Page::new(&page, page.deployments.len(), &page.next_page_token))
        };
        Cost::measure(hub, CALLS_MIN, expected, call).await?.show(&format!("ListBundleDeployments, {name}"), reference);
    }
    Ok(())
}

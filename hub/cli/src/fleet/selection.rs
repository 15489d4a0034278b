//! The `-l` and `--unhealthy` flags, which select clusters by label and deployments by health.

use hub_core::source::selector::Selector;
use proto_model::limits;
use proto_wire::control::{Cluster, StatusResponse};
use proto_wire::status::{Filter, ListClustersRequest};

use crate::client::Client;
use crate::error::Error;
use crate::output::ranking::is_healthy;

#[derive(clap::Args, Clone, Debug, Default)]
pub struct Selection {
    /// Show only clusters that match this label selector, such as 'region=eu,tier in (store,edge),!legacy'
    #[arg(long, short = 'l', value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<(String, Selector)>,
    /// Show only what is not both Applied and Healthy, including everything on offline clusters
    #[arg(long)]
    unhealthy: bool,
}

fn parse_selector(text: &str) -> Result<(String, Selector), String> {
    Ok((text.to_owned(), text.parse()?))
}

impl Selection {
    #[must_use]
    pub fn is_everything(&self) -> bool {
        self.selector.is_none() && !self.unhealthy
    }

    #[must_use]
    pub fn filter(&self, clusters: &[String], bundles: &[String]) -> Filter {
        Filter {
            selector: self.selector.as_ref().map(|(text, _)| text.clone()).unwrap_or_default(),
            clusters: clusters.to_vec(),
            bundles: bundles.to_vec(),
            unhealthy: self.unhealthy,
            ..Filter::default()
        }
    }

    #[must_use]
    pub fn matches(&self, cluster: &Cluster) -> bool {
        self.selector.as_ref().is_none_or(|(_, selector)| selector.matches(&cluster.labels))
            && (!self.unhealthy || !cluster.bundles.iter().all(is_healthy))
    }

    /// Removes the clusters and deployments that are not selected.
    pub fn retain(&self, status: &mut StatusResponse) {
        status.clusters.retain(|cluster| self.matches(cluster));
        for cluster in status.clusters.iter_mut().filter(|_| self.unhealthy) {
            cluster.bundles.retain(|bundle| !is_healthy(bundle));
        }
    }

    /// Returns the status of at least the selected clusters. `StatusService` finds them, so that the hub computes and
    /// sends the details of only those. An older hub sends all.
    pub async fn fetch(&self, client: &mut Client, bundles: &[String]) -> Result<StatusResponse, Error> {
        let page_size = i32::try_from(limits::PAGE_ITEMS_MAX).unwrap_or(i32::MAX);
        let filter = self.filter(&[], bundles);
        let request = |page_token| ListClustersRequest { filter: Some(filter.clone()), page_size, page_token };
        let pages = match client.status_pages(async |mut hub, token| hub.list_clusters(request(token)).await).await {
            Err(Error::Unsupported) => return client.status(&[], bundles).await,
            pages => pages?,
        };
        let mut names: Vec<String> = pages.into_iter().flat_map(|page| page.clusters).map(|one| one.name).collect();
        if names.is_empty() {
            // An empty list would select every cluster, whereas no cluster has an empty name.
            names.push(String::new());
        }
        client.status(&names, bundles).await
    }

    /// The message for an empty result; `None` without these flags.
    #[must_use]
    pub fn no_match_message(&self) -> Option<String> {
        match (&self.selector, self.unhealthy) {
            (None, false) => None,
            (None, true) => Some("nothing is unhealthy".to_owned()),
            (Some((text, _)), true) => Some(format!("no unhealthy cluster matches {text:?}")),
            (Some((text, _)), false) => {
                Some(format!("no cluster matches {text:?}; list the labels with `drover get clusters`"))
            }
        }
    }
}

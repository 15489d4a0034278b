//! The flags that select clusters by label and deployments by state.

use hub_desired::source::selector::{Selector, with_facts};
use proto_wire::status::{ClusterDetails, DeploymentDetails, Filter, FleetStatus, GetFleetStatusRequest};

use super::is_healthy;

#[derive(clap::Args, Clone, Debug, Default)]
pub struct Selection {
    /// Show only clusters that match this label selector, such as 'region=eu,tier in (store,edge),!legacy'
    #[arg(long, short = 'l', value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<(String, Selector)>,
    /// Show only what is not both Applied and Healthy, including everything on offline clusters
    #[arg(long)]
    unhealthy: bool,
    /// Show only what is not assigned the release in Git, whatever its health
    #[arg(long)]
    behind: bool,
    /// Show only what is suspended, at the hub or in the cluster
    #[arg(long)]
    suspended: bool,
}

fn parse_selector(text: &str) -> Result<(String, Selector), String> {
    Ok((text.to_owned(), text.parse()?))
}

impl Selection {
    #[must_use]
    pub fn filter(&self, clusters: &[String], bundles: &[String]) -> Filter {
        Filter {
            selector: self.selector.as_ref().map(|(text, _)| text.clone()).unwrap_or_default(),
            clusters: clusters.to_vec(),
            bundles: bundles.to_vec(),
            unhealthy: self.unhealthy,
            behind: self.behind,
            suspended: self.suspended,
            ..Filter::default()
        }
    }

    #[must_use]
    pub fn matches(&self, cluster: &ClusterDetails) -> bool {
        // Only the hub knows whether a cluster without deployments is suspended.
        let needs_deployment = self.unhealthy || self.behind;
        self.selector
            .as_ref()
            .is_none_or(|(_, selector)| selector.matches(&with_facts(&cluster.labels, &cluster.facts)))
            && (!needs_deployment || cluster.deployments.iter().any(|one| self.has_state(one)))
    }

    fn has_state(&self, deployment: &DeploymentDetails) -> bool {
        let conditions = [
            (self.unhealthy, !is_healthy(deployment)),
            (self.behind, !deployment.up_to_date),
            (self.suspended, deployment.suspended || !deployment.suspensions.is_empty()),
        ];
        conditions.into_iter().all(|(is_wanted, holds)| !is_wanted || holds)
    }

    /// Removes the clusters and deployments that are not selected.
    pub fn retain(&self, status: &mut FleetStatus) {
        status.clusters.retain(|cluster| self.matches(cluster));
        for cluster in &mut status.clusters {
            cluster.deployments.retain(|one| self.has_state(one));
        }
    }

    /// Selects whole clusters; [`Self::retain`] drops their other deployments.
    #[must_use]
    pub fn request(&self, clusters: &[String], bundles: &[String]) -> GetFleetStatusRequest {
        let Filter { selector, clusters, bundles, unhealthy, behind, suspended, .. } = self.filter(clusters, bundles);
        GetFleetStatusRequest { selector, clusters, bundles, unhealthy, behind, suspended, ..Default::default() }
    }

    /// The message for an empty result; `None` without these flags.
    #[must_use]
    pub fn no_match_message(&self) -> Option<String> {
        let flags = [(self.unhealthy, "unhealthy"), (self.behind, "behind"), (self.suspended, "suspended")];
        let states: Vec<_> = flags.into_iter().filter_map(|(is_set, name)| is_set.then_some(name)).collect();
        let states = states.join(" and ");
        match (&self.selector, !states.is_empty()) {
            (None, false) => None,
            (None, true) => Some(format!("nothing is {states}")),
            (Some((text, _)), true) if self.behind => Some(format!("no cluster that matches {text:?} is {states}")),
            (Some((text, _)), true) => Some(format!("no {states} cluster matches {text:?}")),
            (Some((text, _)), false) => {
                Some(format!("no cluster matches {text:?}; list the labels with `drover get clusters`"))
            }
        }
    }
}

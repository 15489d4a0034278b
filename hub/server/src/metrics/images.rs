//! The metrics of image policies. Only the leader polls, so only its values change.

use std::collections::BTreeMap;

use hub_desired::image_polling::PolicyState;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::metric;

#[derive(Debug)]
pub(crate) struct ImageMetrics {
    requests: Counter,
    polls: Counter,
    polls_failed: Counter,
    pub(crate) commits: Counter,
    policies: Family<[(&'static str, String); 2], Gauge>,
    /// The sources that have series in `policies`.
    sources: Mutex<Vec<String>>,
}

impl ImageMetrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            requests: metric(registry, "registry_requests", "HTTP requests to container registries"),
            polls: metric(registry, "registry_polls", "Polls of image repositories, including failed ones"),
            polls_failed: metric(registry, "registry_polls_failed", "Failed polls of image repositories"),
            commits: metric(registry, "image_commits", "Commits of new images to the branch that a source follows"),
            policies: metric(registry, "image_policies", "Image policies by source and state; only on the leader"),
            sources: Mutex::default(),
        }
    }

    pub(crate) fn count_poll(&self, requests: u64, has_failed: bool) {
        self.requests.inc_by(requests);
        self.polls.inc();
        self.polls_failed.inc_by(has_failed.into());
    }

    /// Replaces the counts by those of these policies, each given by its source and state.
    pub(crate) fn set_policies<'a>(&self, policies: impl IntoIterator<Item = (&'a str, PolicyState)>) {
        let mut counts: BTreeMap<&str, BTreeMap<PolicyState, i64>> = BTreeMap::new();
        for (source, state) in policies {
            *counts.entry(source).or_default().entry(state).or_default() += 1;
        }
        let labels = |source: &str, state: PolicyState| [("source", source.to_owned()), ("state", state.name().into())];
        let before = std::mem::replace(&mut *self.sources.lock(), counts.keys().map(|&name| name.into()).collect());
        for state in PolicyState::ALL {
            for source in before.iter().filter(|source| !counts.contains_key(source.as_str())) {
                self.policies.remove(&labels(source, state));
            }
            for (source, counts) in &counts {
                self.policies.get_or_create(&labels(source, state)).set(counts.get(&state).copied().unwrap_or(0));
            }
        }
    }
}

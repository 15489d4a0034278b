//! The steps around a publish that need the Fleet.
//!
//! For a commit that adds the cluster `edge-7` and changes the image of `web`:
//!
//! 1. [`declare`] returns a `Declare` command. Once that is applied, the cluster has a number, and [`cluster_facts`]
//!    describes it for the computation of the goals.
//! 2. With a [`verified`] cache, that computes `web` for all clusters, and any other bundle only for `edge-7`.
//! 3. A `Publish` command takes the goals to the [release engine](crate::decisions::publish).

mod clusters;
mod earlier_heads;
mod findings;
pub mod live_fields;

use std::collections::{BTreeMap, BTreeSet};

pub use clusters::cluster_facts;
pub use earlier_heads::{EarlierHead, earlier_heads};
pub use findings::{Findings, STILL_RENDERING};
use hub_delivery::Desired;
use hub_desired::desired::{DeployedBundles, GoalCache, Goals};
use hub_desired::sorted::aligned;
use hub_desired::source::catalog::Catalog;
use proto_model::limits;

use crate::state::Fleet;
use crate::state::command::Command;

type Labels = BTreeMap<String, String>;

/// The cache of an earlier computation, without what no longer describes the Fleet's goals.
#[must_use]
pub fn verified(fleet: &Fleet, cache: &GoalCache) -> GoalCache {
    let mut cache = cache.clone();
    cache.verify(|name, expected| {
        let bundle = fleet.bundle(name).filter(|bundle| bundle.spec.name == name && bundle.spec.is_declared)?;
        Some(bundle.wanted.clusters() ^ expected)
    });
    cache
}

/// The command that updates the Fleet's declared clusters; `None` if nothing differs. It includes only as much as fits
/// in one log entry, so call this again after it is applied.
#[must_use]
pub fn declare(fleet: &Fleet, source: &str, clusters: &BTreeMap<String, Labels>) -> Option<Command> {
    declare_with(fleet, source, clusters, |labels| labels)
}

/// Like [`declare`], for the clusters of a catalog.
#[must_use]
pub fn declare_catalog(fleet: &Fleet, source: &str, catalog: &Catalog) -> Option<Command> {
    declare_with(fleet, source, &catalog.clusters, |cluster| &cluster.labels)
}

fn declare_with<C>(
    fleet: &Fleet,
    source: &str,
    clusters: &BTreeMap<String, C>,
    labels_of: fn(&C) -> &Labels,
) -> Option<Command> {
    let mut budget = EntryBudget::default();
    let declared: BTreeMap<_, _> = aligned(clusters, fleet.clusters())
        .filter_map(|(name, declared, known)| {
            let labels = labels_of(declared?);
            let is_new = known.is_none_or(|known| known.declared.as_ref() != Some(labels) || known.declaration_removed);
            is_new.then_some((name, labels))
        })
        .take_while(|(name, labels)| {
            let labels: usize = labels.iter().map(|(key, value)| key.len() + value.len() + 8).sum();
            budget.consume(name.len() + labels + 16)
        })
        .map(|(name, labels)| (name.clone(), labels.clone()))
        .collect();
    let undeclared: BTreeSet<String> = aligned(clusters, fleet.clusters())
        .filter_map(|(name, declared, known)| Some((name, known.filter(|_| declared.is_none())?)))
        .filter(|(_, known)| known.declared_by.as_deref() == Some(source) && !known.declaration_removed)
        .take_while(|(name, _)| budget.consume(name.len() + 8))
        .map(|(name, _)| name.clone())
        .collect();
    let changes = !declared.is_empty() || !undeclared.is_empty();
    changes.then(|| Command::Declare { source: source.into(), declared, undeclared })
}

/// Limits a command to half a log entry, because sizes are estimates and the rest of the command needs space too.
#[derive(Default)]
struct EntryBudget {
    bytes: usize,
}

impl EntryBudget {
    /// Counts `bytes` and returns whether they fit. The first item always fits.
    fn consume(&mut self, bytes: usize) -> bool {
        let fits = self.bytes == 0 || self.bytes + bytes <= limits::ENTRY_BYTES_MAX / 2;
        self.bytes += bytes;
        fits
    }
}

/// The bundles that would exceed some cluster's limit on bundles, given those that the Fleet has.
#[must_use]
pub fn over_bundle_limit(fleet: &Fleet, goals: &Goals<Desired>) -> Vec<String> {
    if fleet.delivery().bundles.len() + goals.bundles.len() <= limits::BUNDLES_PER_CLUSTER_MAX {
        return Vec::new();
    }
    let own = goals.bundles.keys().next().and_then(|name| name.split('/').next());
    let mut deployed = DeployedBundles::default();
    for (name, bundle) in fleet.bundles().filter(|(_, bundle)| !bundle.wanted.is_empty()) {
        deployed.names.insert(name);
        if Some(bundle.spec.source()) != own {
            bundle
                .wanted
                .clusters()
                .iter()
                .for_each(|cluster| *deployed.from_other_sources.entry(cluster).or_default() += 1);
        }
    }
    deployed.over_limit(goals, |desired| desired.wanted.clusters())
}

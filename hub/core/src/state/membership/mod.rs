//! The clusters of the fleet: their names, numbers, keys and sessions, and the tokens with which they join.
//!
//! | event | the record of `store-7` | module |
//! |---|---|---|
//! | Git declares it | gets number 7, and labels | this one |
//! | its spoke presents a join token | gets a key | `join_tokens` |
//! | the spoke connects | has session 1 | `sessions` |
//! | its assignments change | has a higher generation | this one |
//! | `drover cluster replace` | has the next incarnation, and no key | `removal` |
//! | `drover cluster remove` | is leaving, and then gone; number 7 is never used again | `removal` |

pub(super) mod cluster;
pub(super) mod join_tokens;
pub(super) mod profile;
mod provision;
pub(super) mod removal;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::selector::Selector;
use imbl::OrdMap;
use proto_model::name;
use roaring::RoaringBitmap;

use crate::limits;
use crate::state::audit::AuditLog;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;
use crate::state::{AccessControl, Cluster, Refused, TokenState};

/// The clusters and their join tokens.
#[derive(Clone, Debug, PartialEq)]
pub struct Membership {
    clusters: OrdMap<String, Cluster>,
    names: OrdMap<u32, String>,
    /// Cluster numbers are never reused.
    next_number: u32,
    /// Higher than the incarnation of any removed cluster, so that a reused name never matches an old fence.
    next_incarnation: u64,
    tokens: OrdMap<String, TokenState>,
}

pub(super) struct MembershipHandler<'a> {
    pub(super) membership: &'a mut Membership,
    pub(super) audit: &'a mut AuditLog,
    pub(super) header: &'a Header,
    pub(super) access: &'a AccessControl,
}

impl Membership {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            clusters: stored.clusters.clone(),
            names: stored.names.clone(),
            next_number: stored.next_number,
            next_incarnation: stored.next_incarnation,
            tokens: stored.tokens.clone(),
        }
    }

    pub(super) fn clusters(&self) -> &OrdMap<String, Cluster> {
        &self.clusters
    }

    pub(super) fn names(&self) -> &OrdMap<u32, String> {
        &self.names
    }

    pub(super) fn next_number(&self) -> u32 {
        self.next_number
    }

    pub(super) fn next_incarnation(&self) -> u64 {
        self.next_incarnation
    }

    pub(super) fn tokens(&self) -> &OrdMap<String, TokenState> {
        &self.tokens
    }

    /// The clusters that a freeze would cover if it started now. One that an admin is removing is exempt.
    #[must_use]
    pub fn clusters_to_freeze(&self, selector: &Selector) -> RoaringBitmap {
        let staying = self.clusters.values().filter(|cluster| cluster.leaving.is_none());
        staying.filter(|cluster| selector.matches(&cluster.labels())).map(|cluster| cluster.number).collect()
    }

    #[must_use]
    pub fn by_number(&self, number: u32) -> Option<(&str, &Cluster)> {
        let name = self.names.get(&number)?;
        Some((name, self.clusters.get(name)?))
    }

    pub(super) fn with_numbers(&self, numbers: &RoaringBitmap) -> Vec<(&str, &Cluster)> {
        /// How many clusters a scan passes in the time of one lookup.
        const LOOKUP_COST: u64 = 10;
        if numbers.len() * LOOKUP_COST < self.clusters.len() as u64 {
            return numbers.iter().filter_map(|number| self.by_number(number)).collect();
        }
        let wanted = self.clusters.iter().filter(|(_, cluster)| numbers.contains(cluster.number));
        wanted.map(|(name, cluster)| (name.as_str(), cluster)).collect()
    }
}

impl MembershipHandler<'_> {
    /// Gives the assignments of these clusters a new fence.
    pub(super) fn raise_generations(&mut self, numbers: impl IntoIterator<Item = u32>) {
        for number in numbers {
            let Some(name) = self.membership.names.get(&number) else { continue };
            if let Some(cluster) = self.membership.clusters.get_mut(name) {
                cluster.generation += 1;
            }
        }
    }

    fn cluster_mut(&mut self, name: &str) -> Result<&mut Cluster, Refused> {
        self.membership.clusters.get_mut(name).ok_or_else(|| Refused::unknown("cluster", name))
    }

    pub(super) fn declare(
        &mut self,
        source: &str,
        declared: &BTreeMap<String, BTreeMap<String, String>>,
        undeclared: &BTreeSet<String>,
    ) -> Result<(), Refused> {
        for (cluster, labels) in declared {
            let mut known = self.cluster_or_new(cluster)?;
            known.declared = Some(labels.clone());
            known.declared_by = Some(source.into());
            known.declaration_removed = false;
            known.leaving = None;
            self.membership.clusters.insert(cluster.clone(), known);
        }
        for cluster in undeclared {
            if let Some(known) = self.membership.clusters.get_mut(cluster) {
                known.declaration_removed = true;
            }
        }
        Ok(())
    }

    fn cluster_or_new(&mut self, name: &str) -> Result<Cluster, Refused> {
        if let Some(known) = self.membership.clusters.get(name) {
            return Ok(known.clone());
        }
        name::check_cluster(name).map_err(|error| Refused::Invalid(error.to_string()))?;
        if self.membership.clusters.len() >= limits::CLUSTERS_MAX {
            return Err(Refused::Invalid(format!(
                "a hub holds at most {} clusters; remove some with `drover cluster remove`",
                limits::CLUSTERS_MAX
            )));
        }
        let number = self.membership.next_number;
        self.membership.next_number += 1;
        self.membership.names.insert(number, name.into());
        Ok(Cluster {
            number,
            incarnation: self.membership.next_incarnation,
            since_unix_millis: self.header.at_unix_millis(),
            ..Cluster::default()
        })
    }
}

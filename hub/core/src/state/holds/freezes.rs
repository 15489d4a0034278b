//! Stores change freezes and the clusters that each covers.
//!
//! **Invariant:** a cluster stays in an active freeze when its labels change. Otherwise one commit could both thaw it and
//! give it other bundles.

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::FreezeSpec;
use imbl::ordmap::DiffItem;
use proto_model::plural::counted;
use proto_model::time;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{HoldHandler, HubHolds};
use crate::limits;
use crate::state::command::FreezePhase;
use crate::state::{Cluster, Membership, Refused, results, stored_text};

/// It decides what is stored.
const EXPIRED_KEPT: usize = 100;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Freeze {
    pub name: String,
    pub spec: FreezeSpec,
    /// The operator who started it; `None` if Git declares it.
    pub actor: Option<String>,
    pub phase: FreezePhase,
    /// Empty unless it is active.
    pub clusters: Bits,
}

impl Freeze {
    #[must_use]
    pub fn is_active(&self) -> bool {
        matches!(self.phase, FreezePhase::Active { .. })
    }

    /// The Unix time in milliseconds at which its phase ends.
    #[must_use]
    pub fn next_change(&self) -> Option<u64> {
        match self.phase {
            FreezePhase::Scheduled(start) => Some(start),
            FreezePhase::Active { until_unix_millis, .. } => until_unix_millis,
            FreezePhase::Ended => None,
        }
    }
}

/// The name of a freeze that an operator starts in the entry after this revision.
pub(in crate::state) fn next_freeze_name(revision: u64) -> String {
    format!("manual-{}", revision + 1)
}

impl HubHolds {
    pub(crate) fn expired_freezes(&self) -> &imbl::Vector<Arc<Freeze>> {
        &self.expired_freezes
    }

    pub(in crate::state) fn has_active_freeze(&self) -> bool {
        self.freezes.values().any(|freeze| freeze.is_active())
    }

    /// Of the freezes that cover a bundle in a cluster, the one that ends last.
    #[must_use]
    pub fn freeze_of(&self, bundle: &str, cluster: u32) -> Option<&Freeze> {
        let all = self.freezes.values().map(|freeze| &**freeze);
        all.filter(|freeze| freeze.clusters.contains(cluster) && !freeze.spec.except_bundles.contains(bundle))
            .max_by_key(|freeze| freeze.next_change().unwrap_or(u64::MAX))
    }
}

impl HoldHandler<'_> {
    pub(in crate::state) fn declare_freeze(&mut self, id: &str, name: &str, spec: &FreezeSpec) {
        let freeze = Freeze {
            name: name.to_owned(),
            spec: spec.clone(),
            actor: None,
            phase: FreezePhase::Scheduled(0),
            clusters: Bits::default(),
        };
        self.holds.freezes.entry(id.to_owned()).or_insert(Arc::new(freeze));
    }

    pub(in crate::state) fn remove_freeze(&mut self, id: &str) {
        self.enter_phase(id, FreezePhase::Ended);
        self.holds.freezes.remove(id);
    }

    /// Ends freezes that operators started.
    pub(in crate::state) fn end_freezes(&mut self, names: &[String]) -> Result<String, Refused> {
        for name in names {
            let removed = self.holds.freezes.remove(name).filter(|freeze| freeze.actor.is_some());
            removed.ok_or_else(|| Refused::unknown("freeze", name))?;
        }
        Ok(results::unfrozen(names.join(", ")))
    }

    pub(in crate::state) fn enter_phase(&mut self, id: &str, phase: FreezePhase) {
        let Some(before) = self.holds.freezes.remove(id).or_else(|| self.take_expired(id)) else { return };
        let mut freeze = Freeze { phase, clusters: Bits::default(), ..(*before).clone() };
        let is_version = |other: &&Arc<Freeze>| other.name == before.name && other.actor == before.actor;
        let versions: Vec<_> =
            self.holds.freezes.values().filter(is_version).filter(|other| other.is_active()).collect();
        if freeze.is_active() {
            let selected = self.membership.clusters_to_freeze(&freeze.spec.selector);
            // An edit that matches nothing is more likely a typo than a way to end the freeze.
            let is_kept = |other: &&Arc<Freeze>| selected.is_empty() || other.spec.selector == before.spec.selector;
            let kept = versions.iter().copied().chain([&before]).filter(is_kept);
            freeze.clusters.0 = kept.fold(selected.clone(), |all, other| all | &other.clusters.0);
        }
        if versions.is_empty() && freeze.is_active() != before.is_active() {
            let line = stored_text::freeze_changed(&freeze.name, freeze.is_active());
            self.audit.append(self.header, stored_text::HUB, line, &freeze.spec.reason);
        }
        if freeze.is_active() || freeze.actor.is_none() {
            self.holds.freezes.insert(id.to_owned(), Arc::new(freeze));
        } else {
            self.holds.expired_freezes.push_front(Arc::new(Freeze { phase: before.phase, ..freeze }));
            self.holds.expired_freezes.truncate(EXPIRED_KEPT);
        }
    }

    fn take_expired(&mut self, name: &str) -> Option<Arc<Freeze>> {
        let index = self.holds.expired_freezes.iter().position(|freeze| freeze.name == name)?;
        let expired = Arc::unwrap_or_clone(self.holds.expired_freezes.remove(index));
        Some(Arc::new(Freeze { phase: FreezePhase::Ended, ..expired }))
    }

    pub(in crate::state) fn start_freeze(
        &mut self,
        spec: &FreezeSpec,
        duration_millis: u64,
        actor: &str,
    ) -> Result<String, Refused> {
        let days = limits::FREEZE_DAYS_MAX;
        let max = limits::FREEZES_MAX;
        if !(1_000..=days * 86_400_000).contains(&duration_millis) {
            let reason = format!("a freeze lasts from 1 second to {days} days; declare a longer one in Git");
            return Err(Refused::Invalid(reason));
        }
        if self.holds.freezes.values().filter(|freeze| freeze.actor.is_some()).count() >= max {
            let reason = format!("operators can have at most {max} freezes at once; end one with `drover unfreeze`");
            return Err(Refused::Invalid(reason));
        }
        let name = next_freeze_name(self.header.revision());
        let until = self.header.at_unix_millis() + duration_millis;
        let phase =
            FreezePhase::Active { since_unix_millis: self.header.at_unix_millis(), until_unix_millis: Some(until) };
        let clusters = Bits(self.membership.clusters_to_freeze(&spec.selector));
        let result = results::frozen(counted(clusters.0.len(), "cluster"), time::utc(until), &name);
        let freeze = Freeze { name: name.clone(), spec: spec.clone(), actor: Some(actor.to_owned()), phase, clusters };
        self.holds.freezes.insert(name, Arc::new(freeze));
        Ok(result)
    }

    /// Adds the clusters that an entry made match an active freeze, and drops those that leave the fleet.
    pub(in crate::state) fn update_freeze_members(&mut self, before: &Membership) {
        let is_same = |old: &Cluster, new: &Cluster| {
            (old.number, &old.declared, &old.token_labels, &old.leaving)
                == (new.number, &new.declared, &new.token_labels, &new.leaving)
        };
        let mut changed = Vec::new();
        let mut gone = RoaringBitmap::new();
        for change in before.clusters().diff(self.membership.clusters()) {
            match change {
                DiffItem::Update { old: (_, old), new: (_, new) } if is_same(old, new) => {}
                DiffItem::Add(_, one) | DiffItem::Update { new: (_, one), .. } if one.leaving.is_none() => {
                    changed.push((one.number, one.labels()));
                }
                DiffItem::Add(_, one) | DiffItem::Update { new: (_, one), .. } | DiffItem::Remove(_, one) => {
                    gone.insert(one.number);
                }
            }
        }
        if changed.is_empty() && gone.is_empty() {
            return;
        }
        for (id, mut freeze) in self.holds.freezes.clone().into_iter().filter(|(_, freeze)| freeze.is_active()) {
            let Freeze { spec, clusters, .. } = Arc::make_mut(&mut freeze);
            let matching = changed.iter().filter(|(_, labels)| spec.selector.matches(labels));
            clusters.0.extend(matching.map(|(number, _)| *number));
            clusters.0 -= &gone;
            self.holds.freezes.insert(id, freeze);
        }
    }
}

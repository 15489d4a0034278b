//! Injects planted bugs by altering the inputs and outputs of the spoke core and the planner.

use std::collections::BTreeMap;

use std::sync::Arc;

use hub_core::state::{Fleet, Freeze};
use proto_model::delta::{ToHub, ToSpoke};
use proto_model::name::field_manager;
use proto_model::suspend::CLUSTER;
use proto_model::{Digest, Health, Identity, Sync, object};
use serde_json::Value as Json;
use spoke_core::ledger::{Ledger, ROOT_KEY};
use spoke_core::port::{Live, OWNER_LABEL, Observation, Op, Outcome, OwnerMark, Write};
use spoke_core::{Effect, Event};

use super::{SimEvent, World};
use crate::bug::Bug;
use crate::invariants::owners;

/// The state of a bug planted in a spoke.
#[derive(Debug, Default)]
pub(super) struct InjectionState {
    /// The highest generation passed to the agent.
    highest: u64,
    /// Real generations, by the forged generation that the agent received.
    real_generations: BTreeMap<u64, u64>,
    /// The last request that applied each object.
    applied: BTreeMap<Identity, Op>,
}

/// The state as the leader sees it with a planted bug; `None` if that changes nothing.
pub(super) fn misread(fleet: &Fleet, bug: Option<Bug>) -> Option<Fleet> {
    let mut copy = fleet.clone();
    match bug? {
        Bug::SuspendedMoved => copy.edit_for_test().suspensions.clear(),
        Bug::FreezeIgnored => {
            let thaw = |freeze: &Freeze| Arc::new(Freeze { clusters: Default::default(), ..freeze.clone() });
            copy.edit_for_test().freezes =
                fleet.freezes().iter().map(|(id, freeze)| (id.clone(), thaw(freeze))).collect();
        }
        _ => return None,
    }
    Some(copy)
}

impl World {
    /// The leader's monotonic clock.
    pub(super) fn hub_mono_millis(&self) -> u64 {
        if self.bug == Some(Bug::ClockTooFast) { self.now * 4 } else { self.now }
    }

    /// Alters or drops an event before the agent receives it.
    pub(super) fn inject_into_event(&mut self, cluster: &str, event: Event) -> Option<Event> {
        match (self.bug, event) {
            (Some(Bug::FenceSkipped), Event::Hub(ToSpoke::Delta(mut delta))) => {
                let held = self.histories.get(cluster).and_then(|history| history.last());
                let held = held.map_or(0, |root| root.fence.generation);
                let spoke = self.sites.get_mut(cluster)?.spoke.as_mut()?;
                let injection = &mut spoke.injection;
                let (original, floor) = (delta.fence.generation, injection.highest.max(held));
                if original <= floor {
                    delta.fence.generation = floor + 1;
                    injection.real_generations.insert(floor + 1, original);
                }
                injection.highest = injection.highest.max(delta.fence.generation);
                Some(Event::Hub(ToSpoke::Delta(delta)))
            }
            // After a restart, the agent reads the real generation from its ledger.
            (Some(Bug::FenceSkipped), event @ Event::LedgerLoaded { .. }) => {
                self.sites.get_mut(cluster)?.spoke.as_mut()?.injection = InjectionState::default();
                Some(event)
            }
            (Some(Bug::NoWatchWithoutHub), Event::Observed(_)) if self.hub.is_gone => None,
            (Some(Bug::PruneWithoutPermit), Event::Observed(Observation::Seen(live))) => {
                self.prune_without_permit(cluster, &live);
                Some(Event::Observed(Observation::Seen(live)))
            }
            (Some(Bug::SuspendedWritten), Event::Observed(Observation::Seen(live))) => {
                self.write_suspended(cluster, &live);
                Some(Event::Observed(Observation::Seen(live)))
            }
            (Some(Bug::OwnerLabelsTrusted), Event::Recovered(Ok(mut marked))) => {
                for live in &mut marked.found {
                    let names: Vec<String> = live.owners.iter().map(|mark| field_manager(&mark.bundle)).collect();
                    live.managed.extend(names.into_iter().map(|name| (name, Digest::default())));
                }
                Some(Event::Recovered(Ok(marked)))
            }
            (_, event) => Some(event),
        }
    }

    /// Alters an effect before it is executed.
    pub(super) fn inject_into_effect(&mut self, cluster: &str, effect: Effect) -> Option<Effect> {
        let spoke = self.sites.get_mut(cluster)?.spoke.as_mut()?;
        if self.bug == Some(Bug::SuspendedWritten)
            && let Effect::Execute { op: op @ Op::Apply { manifest, dry_run: false, .. }, .. } = &effect
            && let Ok(identity) = object::identity(manifest)
        {
            spoke.injection.applied.insert(identity, op.clone());
        }
        let real_generations = &spoke.injection.real_generations;
        match (self.bug, effect) {
            (Some(Bug::FenceSkipped), Effect::Store { token, mut write }) => {
                for (key, bytes) in &mut write.puts {
                    if key == ROOT_KEY
                        && let Ok(mut ledger) = Ledger::decode(bytes)
                        && let Some(original) = real_generations.get(&ledger.fence.generation)
                    {
                        ledger.fence.generation = *original;
                        *bytes = ledger.encode();
                    }
                }
                Some(Effect::Store { token, write })
            }
            (Some(Bug::FenceSkipped), Effect::Send(ToHub::Ack { generation, root })) => {
                let generation = real_generations.get(&generation).copied().unwrap_or(generation);
                Some(Effect::Send(ToHub::Ack { generation, root }))
            }
            (Some(Bug::FenceSkipped), Effect::Send(ToHub::Hello(mut hello))) => {
                let original = real_generations.get(&hello.fence.generation);
                hello.fence.generation = original.copied().unwrap_or(hello.fence.generation);
                Some(Effect::Send(ToHub::Hello(hello)))
            }
            (Some(Bug::FenceSkipped), Effect::Send(ToHub::Report(mut report))) => {
                report.generation = real_generations.get(&report.generation).copied().unwrap_or(report.generation);
                Some(Effect::Send(ToHub::Report(report)))
            }
            (Some(Bug::AppliedBeforeApply), Effect::Send(ToHub::Report(mut report)))
                if report.sync == Sync::Applying =>
            {
                report.sync = Sync::Applied;
                report.health = Health::Healthy;
                Some(Effect::Send(ToHub::Report(report)))
            }
            (_, effect) => Some(effect),
        }
    }

    /// Acknowledges a ledger write before it is durable, if that bug is planted.
    pub(super) fn acknowledge_store_early(&mut self, cluster: &str, boot: u64, token: u64, write: &Write) -> bool {
        if self.bug != Some(Bug::LedgerAfterApply) {
            return false;
        }
        let Some(spoke) = self.sites.get_mut(cluster).and_then(|site| site.spoke.as_mut()) else {
            return false;
        };
        spoke.store = Some((token, Write::default()));
        let (cluster, write) = (cluster.to_owned(), Box::new(write.clone()));
        self.schedule(300, 600, SimEvent::FinishLateStore { cluster: cluster.clone(), boot, write });
        self.schedule(1, 10, SimEvent::FinishStore { cluster, boot, token });
        true
    }

    pub(super) fn finish_late_store(&mut self, cluster: &str, boot: u64, write: &Write) {
        if self.sites.get(cluster).is_some_and(|site| site.boot == boot) {
            self.write_ledger(cluster, write, write.puts.len() + write.deletes.len());
        }
    }

    /// Deletes a labelled object that is no longer declared, ignoring the inventory and the permit.
    fn prune_without_permit(&mut self, cluster: &str, live: &Live) {
        let Some(site) = self.sites.get(cluster) else { return };
        let boot = site.boot;
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let is_unnamed = live.owners.iter().any(|mark| {
            let entry = last.and_then(|root| root.entries.get(&mark.bundle));
            crate::history::expected(&self.bodies, entry).is_some_and(|all| !all.contains_key(&live.identity))
        });
        if is_unnamed && !live.deleting && !live.identity.kind.is_shared() {
            let op = Box::new(Op::Delete {
                identity: live.identity.clone(),
                version: live.version.clone(),
                uid: live.uid.clone(),
                resource_version: live.resource_version.clone(),
                orphan: false,
            });
            let id = u64::MAX;
            self.schedule(1, 5, SimEvent::ApiRequest { cluster: cluster.to_owned(), boot, id, op });
        }
    }

    /// Applies an object of a suspended bundle again when a watch reports it.
    fn write_suspended(&mut self, cluster: &str, live: &Live) {
        let Some(site) = self.sites.get(cluster) else { return };
        let boot = site.boot;
        let op = site.spoke.as_ref().and_then(|spoke| spoke.injection.applied.get(&live.identity)).cloned();
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let is_suspended = last.is_some_and(|root| {
            let scopes = live.owners.iter().map(|mark| mark.bundle.as_str()).chain([CLUSTER]);
            let all = [&root.suspensions, &root.local_suspensions];
            scopes.into_iter().any(|scope| all.iter().any(|all| all.contains_key(scope)))
        });
        if let Some(op) = op.filter(|_| is_suspended) {
            self.execute_effect(cluster, boot, Effect::Execute { id: u64::MAX, op });
        }
    }

    /// Alters a request before the API server receives it.
    pub(super) fn inject_into_request(&mut self, cluster: &str, op: Op) -> Op {
        if let Op::Patch { identity, version, uid, resource_version, patch } = &op {
            let marks = patch.pointer("/metadata/labels").and_then(|labels| labels.get(OWNER_LABEL));
            let live = self.sites.get(cluster).and_then(|site| site.state.object(identity));
            let is_owned = live.is_some_and(|live| !owners(&live).is_empty());
            let is_replaced = match self.bug {
                Some(Bug::HandOverDeletes) => marks.is_none() && is_owned,
                Some(Bug::KeepIgnored) => marks == Some(&Json::Null),
                _ => false,
            };
            if is_replaced {
                return Op::Delete {
                    identity: identity.clone(),
                    version: version.clone(),
                    uid: uid.clone(),
                    resource_version: resource_version.clone(),
                    orphan: false,
                };
            }
        }
        if self.bug == Some(Bug::DeleteByName)
            && let Op::Delete { identity, version, orphan, .. } = &op
            && let Some(live) = self.sites.get(cluster).and_then(|site| site.state.object(identity))
            && let Some(uid) = live.pointer("/metadata/uid").and_then(|uid| uid.as_str())
            && let Some(present) = live.pointer("/metadata/resourceVersion").and_then(|text| text.as_str())
        {
            return Op::Delete {
                identity: identity.clone(),
                version: version.clone(),
                uid: uid.to_owned(),
                resource_version: present.to_owned(),
                orphan: *orphan,
            };
        }
        op
    }

    /// Adds false owners to an object that the spoke reads.
    pub(super) fn inject_into_outcome(&mut self, cluster: &str, outcome: Outcome) -> Outcome {
        if !matches!(self.bug, Some(Bug::DoubleOwner | Bug::ForeignAdopted)) {
            return outcome;
        }
        let Outcome::Got(Some(mut live)) = outcome else { return outcome };
        if self.bug == Some(Bug::ForeignAdopted) && !live.owners.is_empty() {
            return Outcome::Got(Some(live));
        }
        let last = self.histories.get(cluster).and_then(|history| history.last());
        let marks = last.into_iter().flat_map(|root| {
            let mark = |bundle: &String| OwnerMark {
                hub: root.fence.hub_id.clone(),
                bundle: bundle.clone(),
                incarnation: root.fence.incarnation,
            };
            root.entries.keys().map(mark).collect::<Vec<_>>()
        });
        live.owners.extend(marks);
        Outcome::Got(Some(live))
    }
}

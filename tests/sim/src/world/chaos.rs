//! Chooses and injects random faults in streams, spokes, clusters and hub replicas.

use std::collections::BTreeMap;

use proto_model::{GroupKind, Identity, annotations, object};
use serde_json::{Value as Json, json};
use spoke_core::ledger::ROOT_KEY;
use spoke_core::port::{Kind, Op};
use spoke_memory::Script;

use super::{SimEvent, World};
use crate::bug::Bug;
use crate::counts::Fault;
use crate::history::History;
use crate::invariants::Occurrence;

/// Fault probabilities, per thousand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Odds {
    pub(super) stale_replay: u64,
    pub(super) killed_at_effect: u64,
    pub(super) refusal: u64,
    pub(super) replaced: u64,
    pub(super) slow_entry: u64,
    pub(super) late_reports: u64,
}

/// The limit on external edits of one object. A spoke stops correcting a field that is repeatedly reverted, so more
/// edits would keep the run from settling.
const EDITS_MAX: u32 = 2;

impl World {
    /// A planted bug raises the probability of the fault that exposes it.
    pub(super) fn odds(&self) -> Odds {
        let defaults = Odds {
            stale_replay: 150,
            killed_at_effect: 1,
            refusal: 15,
            replaced: 20,
            slow_entry: 30,
            late_reports: 50,
        };
        match self.bug {
            Some(Bug::FenceSkipped) => Odds { stale_replay: 900, ..defaults },
            Some(Bug::DeleteByName) => Odds { replaced: 300, ..defaults },
            Some(Bug::SessionIgnored) => Odds { late_reports: 700, ..defaults },
            _ => defaults,
        }
    }

    pub(super) fn inject_fault(&mut self) {
        if !self.is_injecting_faults {
            return;
        }
        self.schedule(100, 1_500, SimEvent::InjectFault);
        self.inject_cut_off();
        let names: Vec<String> = self.sites.keys().cloned().collect();
        let Some(cluster) = self.rng.pick(&names).cloned() else { return };
        match self.rng.below(123) {
            0..=13 => self.cut_stream(&cluster),
            14..=16 => self.blackhole_stream(&cluster),
            17..=20 => self.stall(&cluster),
            21..=28 if self.sites.get(&cluster).is_some_and(|site| site.spoke.is_some()) => {
                self.counts.fault(Fault::SpokeKilled);
                self.kill_spoke(&cluster);
            }
            21..=28 => {}
            29..=32 => self.kill_random_replica(),
            33 => self.kill_hub(),
            34..=37 => self.take_snapshot(),
            38..=41 => self.stop_api_server(&cluster),
            42..=46 => self.restart_watch(&cluster),
            47..=56 => self.edit(&cluster),
            57..=60 => self.remove_owner_labels(&cluster),
            61..=70 => self.delete(&cluster),
            71..=76 => self.copy_with_owner_labels(&cluster),
            77..=84 => self.fail_workload(&cluster),
            85 => self.lose_ledger(&cluster),
            86..=88 => self.lose_pack(&cluster),
            89..=93 => self.lose_lease(&cluster),
            94 => self.reinstall(&cluster),
            97 => self.hand_lease_over(&cluster),
            98..=101 => self.inject_api_fault(&cluster),
            102..=105 => self.disable_reconcile(&cluster),
            106..=109 => self.edit_config_map(&cluster),
            110..=112 => self.take_backup(),
            113..=116 => self.restore_hub(),
            117..=122 => self.partition_random_replica(),
            95..=96 => self.jump_clock(),
            _ => {}
        }
    }

    /// Picks the leader half of the time, and otherwise any running replica.
    fn random_replica(&mut self) -> Option<usize> {
        let leader = self.hub.leader().filter(|_| self.rng.chance(500));
        leader.or_else(|| self.rng.pick(&self.hub.running()).copied())
    }

    fn kill_random_replica(&mut self) {
        if let Some(replica) = self.random_replica() {
            self.kill_replica(replica);
        }
    }

    fn partition_random_replica(&mut self) {
        if let Some(replica) = self.random_replica() {
            self.partition(replica);
        }
    }

    fn stream_of(&self, cluster: &str) -> Option<u64> {
        self.sites.get(cluster)?.spoke.as_ref()?.stream
    }

    fn cut_stream(&mut self, cluster: &str) {
        if let Some(stream) = self.stream_of(cluster) {
            self.counts.fault(Fault::StreamCut);
            self.log(|| format!("{cluster}: its stream is cut"));
            self.cut(stream);
        }
    }

    fn blackhole_stream(&mut self, cluster: &str) {
        if let Some(stream) = self.stream_of(cluster) {
            self.counts.fault(Fault::HalfOpen);
            self.log(|| format!("{cluster}: its stream is half-open"));
            self.blackhole(stream);
        }
    }

    fn stall(&mut self, cluster: &str) {
        let until = self.now + self.rng.between(1_000, 10_000);
        if let Some(stream) = self.stream_of(cluster)
            && let Some(connection) = self.streams.get_mut(&stream)
        {
            self.counts.fault(Fault::SlowReader);
            connection.stalled_until = until;
        }
    }

    fn stop_api_server(&mut self, cluster: &str) {
        self.counts.fault(Fault::ApiServerDown);
        if let Some(site) = self.sites.get_mut(cluster) {
            site.state.set_reachable(false);
        }
        self.after_change(cluster);
        self.schedule(200, 8_000, SimEvent::StartApiServer { cluster: cluster.to_owned() });
    }

    pub(super) fn start_api_server(&mut self, cluster: &str) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.state.set_reachable(true);
        }
        self.after_change(cluster);
    }

    fn restart_watch(&mut self, cluster: &str) {
        let kinds = [("", "ConfigMap"), ("", "Secret"), ("apps", "Deployment"), ("batch", "Job"), ("", "Namespace")];
        let Some((group, kind)) = self.rng.pick(&kinds) else { return };
        let kind = GroupKind { group: (*group).into(), kind: (*kind).into() };
        if let Some(site) = self.sites.get_mut(cluster) {
            self.counts.fault(Fault::WatchRestarted);
            site.state.expire_watch(&Kind { kind, version: "v1".into() });
        }
        self.after_change(cluster);
    }

    /// A random object that Drover owns in a cluster.
    pub(super) fn random_owned_object(&mut self, cluster: &str) -> Option<(Identity, Json)> {
        let site = self.sites.get(cluster)?;
        let is_ours = |identity: &&Identity| site.state.is_owned(identity) && !site.copies.contains(*identity);
        let all: Vec<&Identity> = site.state.identities().filter(is_ours).collect();
        let identity = *self.rng.pick(&all)?;
        Some((identity.clone(), site.state.object(identity)?))
    }

    /// Counts an external edit of an object, and returns whether it is within the limit.
    pub(super) fn may_edit(&mut self, cluster: &str, identity: &Identity) -> bool {
        let Some(site) = self.sites.get_mut(cluster) else { return false };
        let count = site.edits.entry(identity.clone()).or_default();
        *count += 1;
        *count <= EDITS_MAX
    }

    pub(super) fn edit(&mut self, cluster: &str) {
        let Some((identity, _)) = self.random_owned_object(cluster) else { return };
        if identity.kind.is_shared() || !self.may_edit(cluster, &identity) {
            return;
        }
        let now = self.unix_millis();
        let change = |object: &mut Json| {
            object["metadata"]["annotations"][crate::bodies::REVISION] = "by hand".into();
        };
        if let Some(site) = self.sites.get_mut(cluster)
            && site.state.edit(&identity, "kubectl-edit", change, now).is_ok()
        {
            self.counts.fault(Fault::ForeignEdit);
            self.log(|| format!("{cluster}: external edit of {identity}"));
        }
        self.after_change(cluster);
    }

    fn remove_owner_labels(&mut self, cluster: &str) {
        let Some((identity, live)) = self.random_owned_object(cluster) else { return };
        // An unlabelled object is not watched, so only a periodic poll would notice that its reconciliation was enabled
        // again.
        let is_reconcile_disabled = object::annotation(&live, annotations::RECONCILE).is_some();
        if identity.kind.is_shared() || is_reconcile_disabled || !self.may_edit(cluster, &identity) {
            return;
        }
        let now = self.unix_millis();
        let change = |object: &mut Json| {
            let metadata = &mut object["metadata"];
            for map in ["labels", "annotations"] {
                if let Some(map) = metadata[map].as_object_mut() {
                    map.retain(|key, _| !key.starts_with("drover.dev/own"));
                }
            }
        };
        if let Some(site) = self.sites.get_mut(cluster)
            && site.state.edit(&identity, "kubectl-edit", change, now).is_ok()
        {
            site.unlabelled.insert(identity.clone());
            self.counts.fault(Fault::OwnerLabelsRemoved);
            self.log(|| format!("{cluster}: owner labels removed from {identity}"));
        }
        self.after_change(cluster);
    }

    pub(super) fn delete(&mut self, cluster: &str) {
        let Some((identity, _)) = self.random_owned_object(cluster) else { return };
        if identity.kind.is_shared() || !self.may_edit(cluster, &identity) {
            return;
        }
        let now = self.unix_millis();
        if let Some(site) = self.sites.get_mut(cluster) {
            self.counts.fault(Fault::ForeignDelete);
            site.state.remove(&identity, now);
        }
        self.log(|| format!("{cluster}: external deletion of {identity}"));
        self.after_change(cluster);
    }

    /// Sometimes replaces an object just before the spoke deletes it.
    pub(super) fn race_delete(&mut self, cluster: &str, op: &Op) {
        let Op::Delete { identity, .. } = op else { return };
        if !self.is_injecting_faults || identity.kind.is_shared() || !self.rng.chance(self.odds().replaced) {
            return;
        }
        let (now, at) = (self.unix_millis(), self.now);
        let Some(site) = self.sites.get_mut(cluster) else { return };
        let Some(mut live) = site.state.object(identity) else { return };
        site.state.remove(identity, now);
        site.state.advance(now);
        live["metadata"] = json!({"name": identity.name, "namespace": identity.namespace});
        if identity.namespace.is_empty() {
            live["metadata"] = json!({"name": identity.name});
        }
        if let Some(map) = live.as_object_mut() {
            map.remove("status");
        }
        if site.state.create(&live, "kubectl-create", now).is_ok() {
            site.foreign.insert(identity.clone(), at);
            self.counts.fault(Fault::ForeignReplace);
            self.log(|| format!("{cluster}: external replacement of {identity}"));
        }
    }

    /// Copies an object under another name, including its owner labels.
    fn copy_with_owner_labels(&mut self, cluster: &str) {
        let Some((identity, live)) = self.random_owned_object(cluster) else { return };
        if !identity.kind.is("", "ConfigMap") && !identity.kind.is("", "Secret") {
            return;
        }
        let now = self.unix_millis();
        let name = format!("{}-copy", identity.name);
        let mut copy = json!({
            "apiVersion": live["apiVersion"], "kind": live["kind"], "data": live["data"],
            "metadata": {
                "name": name, "namespace": identity.namespace,
                "labels": live["metadata"]["labels"],
                "annotations": live["metadata"]["annotations"],
            },
        });
        if let Some(map) = copy["metadata"]["annotations"].as_object_mut() {
            map.remove("drover.dev/order");
        }
        if let Some(site) = self.sites.get_mut(cluster)
            && site.state.create(&copy, "kubectl-create", now).is_ok()
        {
            site.copies.insert(Identity { name, ..identity.clone() });
            self.counts.fault(Fault::OwnerLabelsCopied);
            self.log(|| format!("{cluster}: external copy of {identity}"));
        }
        self.after_change(cluster);
    }

    fn fail_workload(&mut self, cluster: &str) {
        let Some((identity, _)) = self.random_owned_object(cluster) else { return };
        if !["Deployment", "Job"].contains(&identity.kind.kind.as_str()) {
            return;
        }
        let script = if self.rng.chance(500) { Script::Fail } else { Script::Stall };
        if let Some(site) = self.sites.get_mut(cluster) {
            self.counts.fault(Fault::WorkloadFailed);
            site.state.set_script(identity.clone(), Some(script));
        }
        self.after_change(cluster);
        let cluster = cluster.to_owned();
        self.schedule(1_000, 10_000, SimEvent::RepairWorkload { cluster, identity });
    }

    pub(super) fn repair_workload(&mut self, cluster: &str, identity: &Identity) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.state.set_script(identity.clone(), None);
        }
        self.after_change(cluster);
    }

    /// Deletes all ledger records, as if the spoke's namespace had been emptied.
    fn lose_ledger(&mut self, cluster: &str) {
        self.kill_spoke(cluster);
        self.counts.fault(Fault::LedgerLost);
        self.log(|| format!("{cluster}: its ledger is lost"));
        if let Some(site) = self.sites.get_mut(cluster) {
            site.ledger.clear();
        }
        self.expect_leftovers(cluster);
        self.reset_history(cluster);
    }

    /// Resets a cluster's ledger history. Its objects are untracked until they are applied again.
    pub(super) fn reset_history(&mut self, cluster: &str) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.wiped_at = site.boot;
        }
        self.histories.insert(cluster.to_owned(), History::default());
        // A spoke without a fence cannot reject stale messages, so do not replay any.
        self.stale_messages.remove(cluster);
        self.operators.suspects.insert(cluster.to_owned());
        self.check_invariants(&Occurrence::LedgerLost { cluster });
    }

    /// Notes that the cluster may contain objects that no assignment will ever prune.
    pub(super) fn expect_leftovers(&mut self, cluster: &str) {
        if let Some(site) = self.sites.get_mut(cluster) {
            site.has_leftovers = true;
            site.clear_at = None;
        }
    }

    fn lose_pack(&mut self, cluster: &str) {
        let Some(site) = self.sites.get(cluster) else { return };
        let packs: Vec<String> = site.ledger.keys().filter(|key| key.starts_with("bundle/")).cloned().collect();
        let Some(pack) = self.rng.pick(&packs).cloned() else { return };
        if !site.ledger.contains_key(ROOT_KEY) {
            return;
        }
        self.kill_spoke(cluster);
        if let Some(site) = self.sites.get_mut(cluster) {
            site.ledger.remove(&pack);
        }
        self.counts.fault(Fault::PackLost);
        self.log(|| format!("{cluster}: {pack} is lost"));
    }

    fn lose_lease(&mut self, cluster: &str) {
        let Some(site) = self.sites.get(cluster) else { return };
        let boot = site.boot;
        if !site.spoke.as_ref().is_some_and(|spoke| spoke.has_lease) {
            return;
        }
        self.counts.fault(Fault::LeaseLost);
        self.set_lease(cluster, boot, false);
        let cluster = cluster.to_owned();
        self.schedule(500, 6_000, SimEvent::SetLease { cluster, boot, is_held: true });
    }

    /// Reinstalls the cluster without notifying the hub.
    fn reinstall(&mut self, cluster: &str) {
        self.kill_spoke(cluster);
        self.counts.fault(Fault::Reinstalled);
        self.new_cluster(cluster);
    }

    /// Replaces the cluster with an empty one of the same name.
    pub(super) fn new_cluster(&mut self, cluster: &str) {
        self.log(|| format!("{cluster}: replaced by a new cluster"));
        if let Some(site) = self.sites.get_mut(cluster) {
            site.replacements += 1;
            site.state = super::spoke_shell::fresh_state(cluster, site.replacements);
            site.ledger.clear();
            site.copies.clear();
            site.has_leftovers = false;
            site.clear_at = None;
            site.foreign = BTreeMap::new();
            site.annotated = BTreeMap::new();
            site.standby = None;
            site.edits = BTreeMap::new();
            site.controllers_due_at = None;
        }
        self.reset_history(cluster);
    }
}

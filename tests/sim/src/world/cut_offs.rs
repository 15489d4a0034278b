//! The workload with `revertIfCutOff`: changes that block new connections but leave the stream open, and long hub outages.

use hub_core::sync::admission;
use hub_desired::source::catalog::spec::OnFailure;
use proto_model::variant::APPLY_RULES;
use spoke_core::Event;

use super::World;
use crate::repo::DENY;

#[derive(Debug, Default)]
pub(super) struct CutOffs {
    /// A test makes the commits, and no operator acts on rollouts.
    pub(super) is_scripted: bool,
    outage_ends_at: u64,
}

impl World {
    /// A world without random faults or commits, with one bundle that goes to a canary first.
    #[must_use]
    pub fn with_canary(seed: u64, on_failure: OnFailure, revert_secs: u64) -> Self {
        let mut world = Self::new(seed, None, true);
        (world.repo.revert_secs, world.cut_offs.is_scripted) = (Some(revert_secs), true);
        world.repo.set_canary_bundle(on_failure);
        world.stop_faults();
        world
    }

    pub(crate) fn add_cut_offs(&mut self) {
        self.repo.revert_secs = Some(self.rng.between(4, 8));
    }

    pub fn commit_cut_off(&mut self) {
        self.log(|| "git: a commit cuts sites off".to_owned());
        self.repo.commit_cut_off(self.rng.index(60));
    }

    pub fn start_hub_outage(&mut self, millis: u64) {
        self.log(|| format!("hub: unreachable for {millis} ms"));
        self.cut_offs.outage_ends_at = self.now + millis;
        self.kill_hub();
    }

    pub fn restart_spokes(&mut self) {
        self.clusters().iter().for_each(|cluster| self.kill_spoke(cluster));
    }

    pub(super) fn inject_cut_off(&mut self) {
        match self.repo.revert_secs.map(|_| self.rng.below(100)) {
            Some(0..=5) if self.now > 10_000 => self.commit_cut_off(),
            Some(6) => self.start_hub_outage(9_000),
            _ => {}
        }
    }

    /// In a random run the object becomes harmless when the faults stop, because a rollback can deploy it unguarded.
    pub(super) fn is_cut_off(&self, cluster: &str) -> bool {
        let has_effect = self.repo.revert_secs.is_some() && (self.is_injecting_faults || self.cut_offs.is_scripted);
        let state = self.state(cluster).filter(|_| has_effect);
        self.script.is_cut_off(cluster)
            || self.now < self.cut_offs.outage_ends_at
            || state.is_some_and(|state| state.identities().any(|identity| identity.name.starts_with(DENY)))
    }

    pub(super) fn finish_probe(&mut self, cluster: &str, boot: u64, id: u64) {
        let fails = self.is_cut_off(cluster) || self.hub.running().is_empty();
        self.step(cluster, boot, Event::Probed { id, result: if fails { Err("no route".into()) } else { Ok(()) } });
    }

    pub(super) fn store_spoke_rules(&mut self) {
        let Some(fleet) = self.fleet() else { return };
        let commands = self.sites.iter().filter_map(|(name, site)| {
            let command = admission::spoke_rules(fleet, name, fleet.clusters().get(name)?.session_id(), APPLY_RULES)?;
            Some((site.spoke.as_ref()?.stream?, command))
        });
        for (stream, command) in commands.collect::<Vec<_>>() {
            self.submit_command(stream, command, false);
        }
    }
}

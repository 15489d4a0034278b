//! Records which spokes run with `--observe`.
//!
//! **Invariant:** an observing cluster is not among a rollout's updated clusters, so it neither fails nor proves a release.

use std::sync::Arc;

use hub_desired::feature::Feature;

use super::command::Command;
use super::rollout::State;
use super::{Bundle, Fleet, Refused, SessionId};

impl Fleet {
    #[must_use]
    pub fn is_observing(&self, cluster: u32) -> bool {
        self.by_number(cluster).is_some_and(|(_, known)| known.observing)
    }

    /// The command that stores the mode from a spoke's Hello; `None` if it is stored already, or while a replica could
    /// not read the command.
    #[must_use]
    pub fn mode_of_spoke(&self, cluster: &str, session: SessionId, observing: bool) -> Option<Command> {
        let known = self.clusters.get(cluster).filter(|known| known.session_id() == session)?;
        (self.supports(Feature::Observers) && known.observing != observing).then(|| Command::Observing {
            cluster: cluster.to_owned(),
            incarnation: session.incarnation,
            session: session.number,
            observing,
        })
    }

    pub(super) fn set_observing(&mut self, cluster: &str, session: SessionId, observing: bool) -> Result<(), Refused> {
        let known = self.clusters.get_mut(cluster).ok_or_else(|| Refused::unknown("cluster", cluster))?;
        if known.session_id() != session {
            return Err(Refused::Invalid(format!("cluster {cluster} has a newer session")));
        }
        if std::mem::replace(&mut known.observing, observing) == observing {
            return Ok(());
        }
        let number = known.number;
        for (name, bundle) in self.bundles.clone().iter().filter(|(_, bundle)| bundle.is_deployed_to(number)) {
            let mut bundle = Bundle::clone(bundle);
            match observing {
                true => bundle.leave_rollout(number),
                false => bundle.join_rollout(number, self.clock_millis),
            }
            self.bundles.insert(name.clone(), Arc::new(bundle));
        }
        Ok(())
    }
}

impl Bundle {
    /// A failure from before stays.
    fn leave_rollout(&mut self, cluster: u32) {
        self.unproven.0.remove(cluster);
        let Some(rollout) = self.rollout.as_mut().map(Arc::make_mut) else { return };
        for clusters in [&mut rollout.moved, &mut rollout.blocked, &mut rollout.retried] {
            clusters.0.remove(cluster);
        }
        rollout.unhealthy.remove(&cluster);
        rollout.healthy_since.remove(&cluster);
    }

    /// The spoke starts to apply the goal that it already has, so its deadline starts.
    fn join_rollout(&mut self, cluster: u32, now_millis: u64) {
        let has_goal = self.has_goal(cluster);
        let rollout = self.rollout.as_mut().filter(|rollout| has_goal && !matches!(rollout.state, State::Aborted(_)));
        if let Some(rollout) = rollout.map(Arc::make_mut) {
            rollout.record_assigned(&[cluster].into(), now_millis);
            // Its previous assignment never ran there, so a rollback treats it as a new cluster.
            rollout.previous_pairs.insert(cluster, None);
            self.update_rollout_health(cluster, now_millis);
        }
    }
}

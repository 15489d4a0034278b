//! The steps of a case that inject faults into clusters or the hub.

use anyhow::Context;
use hub_core::leader::proposals::ProposalQueue;
use hub_core::state::command::{Command, OperatorAction, Quarantine, ResyncedCluster};
use hub_desired::source::catalog::DurationSpec;

use crate::fleet::SimulatedFleet;

impl SimulatedFleet {
    /// Runs a fault step. Returns `false` if the keyword is not one.
    pub(crate) fn inject_fault(&mut self, keyword: &str, rest: &str) -> anyhow::Result<bool> {
        match keyword {
            "impaired" => self.replica.is_impaired = true,
            "unimpaired" => self.replica.is_impaired = false,
            "clocks" => self.clocks_differ = rest == "differ",
            "leaderless" => {
                let duration = DurationSpec::parse(rest).context("expected a duration")?;
                self.passed_millis += duration.secs * 1_000;
                // The next leader has its own clock and no in-memory state.
                self.led_since_millis = self.passed_millis;
                self.proposals = ProposalQueue::new();
            }
            "recovered" => {
                self.fleet = self.fleet.clone().recovered(self.now());
                self.proposals = ProposalQueue::new();
            }
            "resume-hub" => self.operate(OperatorAction::ResumeHub)?,
            "resync" => self.resync(rest)?,
            "duplicate" => self.proposals.push(Command::Quarantine {
                cluster: rest.into(),
                reason: Quarantine::DuplicateIdentity,
                incarnation: 0,
            }),
            "revoke" => self.operate(OperatorAction::RevokeCluster(rest.into()))?,
            "rejects" => {
                let (cluster, reason) = rest.split_once(' ').context("no reason")?;
                self.replica.refused.insert(cluster.into(), reason.into());
            }
            "suspend" => {
                let mut arguments: Vec<&str> = rest.split(' ').collect();
                let duration = arguments.pop().and_then(DurationSpec::parse).context("expected a duration")?;
                let [cluster, bundle @ ..] = arguments.as_slice() else { anyhow::bail!("no cluster") };
                let bundle = bundle.first().map(|name| (*name).to_owned());
                self.operate(OperatorAction::Suspend {
                    cluster: (*cluster).into(),
                    bundle,
                    duration_millis: duration.secs * 1_000,
                })?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// After a recovery, a cluster reports that it has exactly what the hub expects.
    fn resync(&mut self, cluster: &str) -> anyhow::Result<()> {
        let known = self.fleet.clusters().get(cluster).with_context(|| format!("no cluster {cluster}"))?;
        self.proposals.push(Command::Recount(ResyncedCluster {
            cluster: cluster.into(),
            session: known.session,
            generation: known.generation,
            held: Vec::new(),
            gone: Vec::new(),
            is_last: true,
            lost: Default::default(),
            suspensions: Default::default(),
        }));
        Ok(())
    }
}

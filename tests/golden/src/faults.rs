//! What befalls clusters and the hub itself, as steps of a case.

use anyhow::Context;
use hub_core::leader::proposals::Waiting;
use hub_core::source::catalog::Span;
use hub_core::state::command::{Command, Deed, Quarantine, Recounted};

use crate::fleet::Follower;

impl Follower {
    /// Lets something happen that a step names. Whether it is such a step.
    ///
    /// # Errors
    /// It speaks of what is not there.
    pub(crate) fn befall(&mut self, word: &str, rest: &str) -> anyhow::Result<bool> {
        match word {
            "impaired" => self.desk.is_impaired = true,
            "sound" => self.desk.is_impaired = false,
            "clocks" => self.clocks_differ = rest == "differ",
            "leaderless" => {
                let span = Span::parse(rest).context("no span")?;
                self.passed_millis += span.secs * 1_000;
                // Whoever leads next has a clock of its own, and remembers nothing.
                self.led_since_millis = self.passed_millis;
                self.waiting = Waiting::new();
            }
            "recovered" => {
                self.fleet = self.fleet.clone().recovered(self.now());
                self.waiting = Waiting::new();
            }
            "goes-on" => self.operate(Deed::ResumeHub)?,
            "tells" => self.tell(rest)?,
            "twin" => self.waiting.push(Command::Quarantine {
                cluster: rest.into(),
                reason: Quarantine::DuplicateIdentity,
                incarnation: 0,
            }),
            "revoke" => self.operate(Deed::RevokeCluster(rest.into()))?,
            "refuses" => {
                let (cluster, why) = rest.split_once(' ').context("no reason")?;
                self.desk.refused.insert(cluster.into(), why.into());
            }
            "suspend" => {
                let mut words: Vec<&str> = rest.split(' ').collect();
                let span = words.pop().and_then(Span::parse).context("no span")?;
                let [cluster, bundle @ ..] = words.as_slice() else { anyhow::bail!("no cluster") };
                let bundle = bundle.first().map(|name| (*name).to_owned());
                self.operate(Deed::Suspend { cluster: (*cluster).into(), bundle, span_millis: span.secs * 1_000 })?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// A cluster says after a recovery that it holds what the hub thinks.
    fn tell(&mut self, cluster: &str) -> anyhow::Result<()> {
        let known = self.fleet.clusters.get(cluster).with_context(|| format!("no cluster {cluster}"))?;
        self.waiting.push(Command::Recount(Recounted {
            cluster: cluster.into(),
            session: known.session,
            generation: known.generation,
            held: Vec::new(),
            gone: Vec::new(),
            is_last: true,
        }));
        Ok(())
    }
}

//! Writes a spoke's profile to the log at a limited rate. Only the newest one waits.

use std::time::Duration;

use hub_core::state::{ProfileUpdate, SessionId};
use proto_model::profile::Profile;
use tokio::time::Instant;
use tracing::debug;

use super::SpokeServer;
use crate::limits;
use crate::runtime::unix_millis;

#[derive(Default)]
pub(super) struct ProfileWriter {
    pending: Option<Box<Profile>>,
    paused_until: Option<Instant>,
    due_at: Option<Instant>,
}

impl ProfileWriter {
    pub(super) fn receive(&mut self, profile: Box<Profile>) {
        self.pending = Some(profile);
        self.due_at = Some(self.paused_until.unwrap_or_else(Instant::now));
    }

    /// Resolves when [`Self::write`] has work even if Fleet has not changed.
    pub(super) async fn due(&self) {
        match self.due_at {
            Some(at) => Box::pin(tokio::time::sleep_until(at)).await,
            None => std::future::pending().await,
        }
    }

    pub(super) async fn write(&mut self, server: &SpokeServer, cluster: &str, session: SessionId) {
        let is_paused = self.paused_until.is_some_and(|end| Instant::now() < end);
        let Some(profile) = self.pending.as_mut().filter(|_| !is_paused) else { return };
        let after = |millis| Some(Instant::now() + Duration::from_millis(millis));
        let update = server.log.state().fleet().profile_update(
            cluster,
            session,
            &admitted(server, cluster, profile),
            unix_millis(),
        );
        self.due_at = None;
        match update {
            // The variables stay in memory, because a commit may admit more of them.
            ProfileUpdate::Discard => profile.facts.clear(),
            ProfileUpdate::AwaitMillis(millis) => self.due_at = after(millis),
            ProfileUpdate::Store(command) => {
                if let Err(error) = Box::pin(server.leader.command(*command)).await {
                    debug!(cluster, %error, "cannot store the cluster's facts and variables; will retry");
                }
                self.paused_until = after(limits::PROFILE_PAUSE_MILLIS);
                self.due_at = self.paused_until;
            }
        }
    }
}

fn admitted(server: &SpokeServer, cluster: &str, sent: &Profile) -> Profile {
    let variables = sent.variables.as_ref().and_then(|reported| {
        let labels = server.log.state().fleet().clusters().get(cluster)?.labels();
        Some(server.admissions.read().as_ref()?.filter(&labels, reported))
    });
    Profile { facts: sent.facts.clone(), variables }
}

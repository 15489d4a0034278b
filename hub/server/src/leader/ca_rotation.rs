//! Carries out a CA rotation on every replica: switches to the CA in the log, stores it and reports that. The leader
//! also ends the overlap when its time is up. Every replica reports a CA that is about to expire.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hub_core::state::Fleet;
use hub_core::state::command::{CaEvent, CaKeys, CaStage, Command};
use tokio::task::spawn_blocking;
use tokio::time::MissedTickBehavior;
use tracing::{debug, error, info, warn};

use super::LeaderHandle;
use crate::identity::{Identity, rotated, unix_secs};
use crate::metrics::Metrics;
use crate::replicas::Replicas;
use crate::runtime::panicked;
use crate::storage::DataDir;

const POLL: Duration = Duration::from_millis(250);
/// Delay after a failed write to the data directory.
const STORE_RETRY: Duration = Duration::from_secs(5);
/// How often an approaching expiry is logged.
const EXPIRY_REMINDER: Duration = Duration::from_secs(3600);

pub(crate) struct CaRotator {
    pub(crate) identity: Arc<Identity>,
    pub(crate) dir: DataDir,
    pub(crate) replicas: Replicas,
    pub(crate) leader: LeaderHandle,
    pub(crate) metrics: Arc<Metrics>,
}

impl CaRotator {
    /// The loops are separate because a command can wait for a leader that only the new CA can reach.
    pub(crate) async fn run(self) {
        tokio::select! {
            () = self.follow_log() => {}
            () = self.keep_up() => {}
            () = self.report_expiry() => {}
        }
    }

    async fn report_expiry(&self) {
        let mut authorities = self.identity.authorities();
        loop {
            let authority = Arc::clone(&authorities.borrow_and_update());
            self.metrics.ca_expiry.set(i64::try_from(unix_secs(authority.expiry())).unwrap_or(i64::MAX));
            authority.log_expiry(SystemTime::now());
            let _ = tokio::time::timeout(EXPIRY_REMINDER, authorities.changed()).await;
        }
    }

    /// Ends if the CA in the log is unusable, which stops the replica.
    async fn follow_log(&self) {
        let log = self.replicas.log();
        let mut applied = log.subscribe();
        loop {
            applied.mark_unchanged();
            let rotation = log.state().fleet().ca().cloned();
            match rotation.map(|ca| self.identity.adopt(&ca.keys)).transpose() {
                Ok(Some(true)) => self.log_switch(),
                Ok(_) => {}
                Err(error) => {
                    error!(%error, "cannot use the rotated CA; remove this replica and add it again");
                    return;
                }
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    fn log_switch(&self) {
        let authority = self.identity.authority();
        let ca = authority.digest().short();
        match authority.stage().is_finished {
            true => info!(ca, "the CA overlap has ended; only the new CA is trusted"),
            false => info!(ca, "switched to a new CA; the old one is trusted until the overlap ends"),
        }
    }

    async fn keep_up(&self) {
        let mut interval = tokio::time::interval(POLL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Unknown at the start, so that a write that a crash interrupted is completed.
        let mut stored: Option<CaStage> = None;
        loop {
            interval.tick().await;
            let authority = self.identity.authority();
            let Some(keys) = authority.sealed() else { continue };
            if stored != Some(keys.stage()) {
                match self.store(keys.clone()).await {
                    Ok(()) => stored = Some(keys.stage()),
                    Err(error) => {
                        error!(error, "cannot store the rotated CA; will retry");
                        tokio::time::sleep(STORE_RETRY).await;
                    }
                }
            }
            let state = self.replicas.log().state();
            self.export(state.fleet());
            self.report(state.fleet(), stored).await;
            self.expire(state.fleet()).await;
        }
    }

    async fn store(&self, keys: CaKeys) -> Result<(), String> {
        let dir = self.dir.clone();
        let stored = spawn_blocking(move || rotated::store(&dir, &keys)).await;
        stored.map_err(|_| panicked("storing the CA"))?.map_err(|error| error.to_string())
    }

    fn export(&self, fleet: &Fleet) {
        let end = fleet.access_control().ca_overlap().map_or(0, |ca| ca.ends_unix_millis / 1_000);
        self.metrics.ca_overlap_end.set(i64::try_from(end).unwrap_or(i64::MAX));
        self.metrics.clusters_on_old_ca.set(i64::try_from(fleet.clusters_on_old_ca().len()).unwrap_or(i64::MAX));
    }

    async fn report(&self, fleet: &Fleet, stored: Option<CaStage>) {
        let (id, serial) = (self.replicas.own_id(), fleet.access_control().ca_serial());
        let is_unreported = fleet.ca().is_some_and(|ca| !ca.moved_replicas.contains(&id));
        if is_unreported
            && stored.is_some_and(|stage| stage.serial == serial)
            && let Err(error) = self.leader.command(Command::Ca(CaEvent::Replica { id, serial })).await
        {
            debug!(%error, "cannot report that this replica has the new CA; will retry");
        }
    }

    async fn expire(&self, fleet: &Fleet) {
        let now = self.replicas.confirmed_unix_millis();
        let expiry = now.and_then(|now| fleet.access_control().ca_expiry(&self.replicas.voters(), now));
        let Some(expiry) = expiry.filter(|_| self.replicas.is_leader()) else { return };
        match (self.leader.command(expiry).await, fleet.clusters_on_old_ca().len()) {
            (Ok(_), 0) => {}
            (Ok(_), clusters) => {
                warn!(clusters, "the CA overlap ended before all clusters moved; see `drover hub rotate-ca --status`");
            }
            (Err(error), _) => debug!(%error, "cannot end the CA overlap; will retry"),
        }
    }
}

//! Resyncs a cluster after the hub was restored: the bundles that the spoke reports become the cluster's assignment.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::proposals::changes_fleet;
use hub_core::state::SessionId;
use hub_core::state::command::{Command, ResyncedCluster};
use hub_core::sync::resync::{self, Difference, Spoke};
use hub_store::StoreError;
use parking_lot::Mutex;
use proto_model::delta::Recount;
use proto_model::suspend::Suspensions;
use proto_model::{Digest, Report};
use tokio::task::spawn_blocking;
use tracing::info;

use super::SpokeServer;
use super::turn::ResyncPlace;
use crate::limits;
use crate::storage::{gc, stored_kind};

/// Short, because unused content can be collected at any time.
const CHECK_VALID_FOR: Duration = Duration::from_secs(1);

/// The bundles that one spoke has reported so far.
#[derive(Default)]
pub(super) struct Resync {
    bundles: Vec<Recount>,
    bytes: usize,
    suspensions: Suspensions,
    place: Option<ResyncPlace>,
}

impl Resync {
    pub(super) fn new(place: Option<ResyncPlace>) -> Self {
        Self { place, ..Self::default() }
    }

    /// Adds one bundle. Returns `false` if the spoke has exceeded its limits.
    pub(super) fn add(&mut self, recount: Recount) -> bool {
        let names = recount.objects.keys().map(|one| one.kind.group.len() + one.kind.kind.len() + one.name.len());
        self.bytes += names.map(|names| names + 128).sum::<usize>() + 512;
        self.bundles.push(recount);
        self.bundles.len() <= limits::BUNDLES_PER_CLUSTER_MAX && self.bytes <= limits::RECOUNTS_BYTES_MAX
    }

    pub(super) fn with_suspensions(self, suspensions: Suspensions) -> Self {
        Self { suspensions, ..self }
    }

    /// Writes the reported bundles to the log. After an error, the spoke sends them again.
    pub(super) async fn finish(
        mut self,
        server: &Arc<SpokeServer>,
        cluster: &str,
        session: SessionId,
        generation: u64,
    ) -> Result<(), String> {
        let (this, name, _place) = (Arc::clone(server), cluster.to_owned(), self.place.take());
        let spoke = move || compare(&this, Spoke { cluster: &name, session: session.number, generation }, self);
        let difference = spawn_blocking(spoke).await.map_err(|_| "internal error; see the hub's log")?;
        let (commands, bodies) = difference.map_err(|error| error.to_string())?;
        server.replicas.replicate(&server.bodies, bodies).await;
        let changed: usize = commands.iter().map(|part| part.held.len() + part.gone.len()).sum();
        info!(cluster, changed, "resynced the cluster from its spoke");
        for command in commands {
            server.leader.command(Command::Recount(command)).await.map_err(|error| error.to_string())?;
        }
        // Resubmit the reports: they referred to assignments that the hub did not know.
        for report in server.status.reports_of(cluster) {
            if changes_fleet(server.log.state().fleet(), cluster, session, &report) {
                server.leader.report(cluster, session, Report::clone(&report), Instant::now()).await;
            }
        }
        Ok(())
    }
}

/// The variants that were just found complete in the store. Most clusters run the same ones.
#[derive(Default)]
pub(super) struct CheckedVariants(Mutex<Option<(Instant, BTreeSet<Digest>)>>);

impl CheckedVariants {
    fn is_complete(&self, variant: &Digest, now: Instant, check: impl FnOnce() -> bool) -> bool {
        let mut checked = self.0.lock();
        checked.take_if(|(since, _)| now.saturating_duration_since(*since) >= CHECK_VALID_FOR);
        let (_, complete) = checked.get_or_insert_with(|| (now, BTreeSet::new()));
        complete.contains(variant) || check() && complete.insert(*variant)
    }
}

/// Compares the spoke's bundles with Fleet and stores the bodies needed. Returns the commands and the digests of those
/// bodies. Blocks.
fn compare(
    server: &SpokeServer,
    spoke: Spoke<'_>,
    reported: Resync,
) -> Result<(Vec<ResyncedCluster>, Vec<Digest>), StoreError> {
    let state = server.log.state();
    // It asks the store, because a cached variant may have been collected.
    let has_variant = |digest: &Digest| {
        let check = || gc::is_complete(server.bodies.store(), digest).unwrap_or(false);
        server.checked_variants.is_complete(digest, Instant::now(), check)
    };
    let Difference { commands, bodies } =
        resync::compare(state.fleet(), spoke, reported.bundles, reported.suspensions, has_variant);
    let all = bodies.iter().map(|(digest, (kind, body))| (*digest, stored_kind(*kind), &**body));
    server.bodies.put_local(&Vec::from_iter(all))?;
    Ok((commands, bodies.into_keys().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_check_that_passed_is_reused() {
        let (checked, variant, start) = (CheckedVariants::default(), Digest::of(b"web"), Instant::now());
        let checks = [(start, false), (start, true), (start, false), (start + CHECK_VALID_FOR, false)];
        let results = checks.map(|(now, is_stored)| checked.is_complete(&variant, now, || is_stored));
        assert_eq!(results, [false, true, true, false]);
    }
}

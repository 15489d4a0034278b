//! Resyncs a cluster after the hub was restored: the bundles that the spoke reports become the cluster's assignment.

use std::sync::Arc;
use std::time::Instant;

use hub_core::leader::proposals::changes_fleet;
use hub_core::planner::guard::Facts as _;
use hub_core::state::SessionId;
use hub_core::state::command::{Command, ResyncedCluster};
use hub_core::sync::resync::{self, Difference, Spoke};
use hub_desired::removals::Identities;
use hub_store::{Kind, StoreError};
use proto_model::delta::Recount;
use proto_model::receipt::Returned;
use proto_model::{Digest, Report, Variables};
use tokio::task::spawn_blocking;
use tracing::info;

use super::{SpokeServer, receipts};
use crate::limits;
use crate::storage::{BodyCache, gc};

/// The bundles that one spoke has reported so far.
#[derive(Default)]
pub(super) struct Resync {
    bundles: Vec<Recount>,
    bytes: usize,
    returned: Option<Box<Returned>>,
}

impl Resync {
    /// Adds one bundle. Returns `false` if the spoke has exceeded its limits.
    pub(super) fn add(&mut self, recount: Recount) -> bool {
        let names = recount.objects.keys().map(|one| one.kind.group.len() + one.kind.kind.len() + one.name.len());
        self.bytes += names.map(|names| names + 128).sum::<usize>() + 512;
        self.bundles.push(recount);
        self.bundles.len() <= limits::BUNDLES_PER_CLUSTER_MAX && self.bytes <= limits::RECOUNTS_BYTES_MAX
    }

    pub(super) fn with_returned(self, returned: Option<Box<Returned>>) -> Self {
        Self { returned, ..self }
    }

    /// Writes the reported bundles to the log. After an error, the spoke sends them again.
    pub(super) async fn finish(
        self,
        server: &Arc<SpokeServer>,
        cluster: &str,
        session: SessionId,
        generation: u64,
    ) -> Result<(), String> {
        let (this, name) = (Arc::clone(server), cluster.to_owned());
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

/// Checks variants against the store, because a cached one may have been collected.
struct Stored<'a>(&'a BodyCache);

impl resync::Bodies for Stored<'_> {
    fn variables(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.0.variables(digest)
    }

    fn has_variant(&self, digest: &Digest) -> bool {
        gc::is_complete(self.0.store(), digest).unwrap_or(false)
    }

    fn reported_identities(&self, digest: &Digest) -> Option<Arc<Identities>> {
        self.0.reported_identities(digest)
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
    let unsealed = reported.returned.map(|returned| receipts::unseal(&server.identity.mac, spoke.cluster, *returned));
    let Difference { commands, variables, identities } =
        resync::compare(state.fleet(), spoke, reported.bundles, unsealed, &Stored(&server.bodies));
    let variables = variables.iter().map(|body| (Digest::of(body), Kind::Variables, &**body));
    let identities = identities.iter().map(|body| (Digest::of(body), Kind::Identities, &**body));
    let all: Vec<(Digest, Kind, &[u8])> = variables.chain(identities).collect();
    server.bodies.put_local(&all)?;
    Ok((commands, all.into_iter().map(|(digest, ..)| digest).collect()))
}

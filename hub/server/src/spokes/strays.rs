//! Writes the strays that a spoke reports to the log, once nothing stands in the way.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::state::Fleet;
use hub_core::state::command::{Command, RestoreFinding};
use hub_core::sync::strays::{finding_of, object_list};
use hub_store::Kind;
use proto_model::Digest;
use proto_model::delta::Strays;
use tokio::task::spawn_blocking;
use tracing::{debug, info};

use super::SpokeServer;
use crate::limits;

/// Bounds a stream's memory. The spoke repeats its lists after each change, so the rest follows.
const OBJECTS_MAX: usize = 2 * proto_model::limits::VARIANT_OBJECTS_MAX;

/// The lists that are not in the log yet, by bundle.
#[derive(Default)]
pub(super) struct StrayWriter(BTreeMap<String, Strays>);

impl StrayWriter {
    pub(super) fn receive(&mut self, strays: Strays) {
        self.0.retain(|name, known| known.generation == strays.generation && *name != strays.bundle);
        let objects: usize = self.0.values().chain([&strays]).map(|list| list.objects.len()).sum();
        if !strays.objects.is_empty() && objects <= OBJECTS_MAX && self.0.len() < limits::BUNDLES_PER_CLUSTER_MAX {
            self.0.insert(strays.bundle.clone(), strays);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) async fn write(&mut self, server: &Arc<SpokeServer>, cluster: &str) {
        for (bundle, strays) in std::mem::take(&mut self.0) {
            match record(server, cluster, &strays).await {
                Ok(()) => info!(
                    cluster,
                    bundle,
                    objects = strays.objects.len(),
                    "the spoke found objects that Git no longer declares"
                ),
                Err(reason) => {
                    debug!(cluster, bundle, reason, "stray objects are not recorded yet");
                    self.0.insert(bundle, strays);
                }
            }
        }
    }
}

async fn record(server: &Arc<SpokeServer>, cluster: &str, strays: &Strays) -> Result<(), String> {
    let state = server.log.state();
    let finding = finding_of(state.fleet(), cluster, strays).ok_or("the bundle is changing or held")?;
    if matches!(finding, RestoreFinding::StrayBundle { .. }) {
        if has_defect(server, state.fleet(), &strays.bundle) {
            return Err("the bundle has a defect, so Git may want it in this cluster".into());
        }
        store_list(server, strays).await?;
    }
    server.leader.command(Command::Restore(finding)).await.map(drop).map_err(|error| error.to_string())
}

fn has_defect(server: &SpokeServer, fleet: &Fleet, bundle: &str) -> bool {
    let Some(source) = fleet.sources().get(bundle.split('/').next().unwrap_or_default()) else { return false };
    let found = source.head.as_ref().and_then(|head| server.bodies.defects(&head.defects));
    found.is_none_or(|found| found.defects.iter().any(|defect| defect.bundle.as_deref() == Some(bundle)))
}

async fn store_list(server: &SpokeServer, strays: &Strays) -> Result<(), String> {
    let objects = object_list(strays);
    let (digest, bodies) = (Digest::of(&objects), Arc::clone(&server.bodies));
    let stored = spawn_blocking(move || bodies.put_local(&[(digest, Kind::Identities, &objects)]));
    stored.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let replicated = server.replicas.replicate(&server.bodies, vec![digest]);
    tokio::time::timeout(std::time::Duration::from_secs(limits::RECOUNT_SECS_MAX), replicated)
        .await
        .map_err(|error| error.to_string())
}

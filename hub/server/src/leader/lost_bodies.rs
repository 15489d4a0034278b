//! Stops a recovered hub from waiting for content that was lost with the hub before it.
//!
//! A restored hub learns of newer releases from its clusters, and may never get their content. While its state refers to
//! that content as stored, no backup is complete and no new replica votes. A lost body can also be rendered again,
//! and then every replica must have it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::command::{Command, RestoreFinding};
use hub_core::state::{Fleet, Source};
use imbl::OrdMap;
use proto_model::Digest;
use tokio::task::spawn_blocking;
use tracing::{debug, info};

use super::LeaderHandle;
use crate::replicas::Replicas;
use crate::storage::{BodyCache, gc};

/// Keeps the command below the size limit of an entry.
const BODIES_MAX: usize = 500;
/// The check reads every variant, so it takes at most one part in this many of the time.
const PAUSE_FACTOR: u32 = 50;
const RECHECK: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct LostBodies {
    /// The sources at the last check that found nothing. A publish is the usual cause of a new reference.
    checked: OrdMap<String, Source>,
    not_before: Option<Instant>,
}

impl LostBodies {
    pub(super) async fn check(&mut self, replicas: &Replicas, bodies: &Arc<BodyCache>, leader: &LeaderHandle) {
        let (state, started) = (replicas.log().state(), Instant::now());
        let fleet = state.fleet();
        let wait = if fleet.sources().ptr_eq(&self.checked) { RECHECK } else { Duration::ZERO };
        if !fleet.was_recovered() || self.not_before.is_some_and(|at| started < at + wait) {
            return;
        }
        match give_up(fleet.clone(), replicas, Arc::clone(bodies), leader).await {
            Ok(0) => self.checked = fleet.sources().clone(),
            Ok(bodies) => info!(bodies, "gave up on content of earlier releases that no replica has"),
            Err(error) => debug!(%error, "cannot check for lost content"),
        }
        self.not_before = Some(started + started.elapsed() * PAUSE_FACTOR);
    }
}

/// Returns the number of bodies that it marked as lost.
async fn give_up(
    fleet: Fleet,
    replicas: &Replicas,
    bodies: Arc<BodyCache>,
    leader: &LeaderHandle,
) -> anyhow::Result<usize> {
    let (missing, found) = spawn_blocking(move || {
        anyhow::Ok((dispensable(&fleet, gc::missing(&fleet, bodies.store())?), gc::found(&fleet, bodies.store())?))
    })
    .await??;
    if !found.is_empty() {
        leader
            .command(Command::Restore(RestoreFinding::FoundBodies(found.into_iter().take(BODIES_MAX).collect())))
            .await?;
    }
    if missing.is_empty() {
        return Ok(0);
    }
    let lost = replicas.missing_on_voters(missing.into_iter().take(BODIES_MAX).collect()).await?;
    if !lost.is_empty() {
        leader.command(Command::Restore(RestoreFinding::LostBodies(lost.iter().copied().collect()))).await?;
    }
    Ok(lost.len())
}

/// A cluster's entry is not among them, because only a resync says which objects it has.
fn dispensable(fleet: &Fleet, mut missing: Vec<Digest>) -> Vec<Digest> {
    if !missing.is_empty() {
        let optional = &(&fleet.delivery().referenced() | &fleet.variants()) - &fleet.delivery().assigned_bodies();
        missing.retain(|digest| optional.contains(digest));
    }
    missing
}

//! Turns prepared commits into log commands.
//!
//! Cluster declarations come first, because goals refer to clusters by number. Goals are recomputed when a source has a
//! new commit and when clusters join, leave or change labels. That runs in the background, for one source at a time, so
//! that the leader keeps proposing other entries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::decisions::publish::Publication;
use hub_core::leader::freezes;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};
use hub_delivery::facts::BundleId;
use hub_desired::desired::{self, RenderInput, Renderings, Tools};
use hub_desired::source::catalog::{Catalog, Defect, DefectReason, Guard};
use proto_model::Digest;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet, spawn_blocking};
use tracing::{debug, debug_span, error, info};

use super::CommandError;
use super::cluster_changes::ClusterChanges;
use super::goals::{GoalInputs, Planned, RENDERINGS_PER_COMMAND, plan};
use super::inherited::Inherited;
use super::publish_queue::PublishQueue;
use crate::metrics::Metrics;
use crate::replicas::Replicas;
use crate::runtime::panicked;
use crate::status::StatusStore;
use crate::storage::commit_notes::Push;
use crate::storage::{BodyCache, FleetState, RenderNote};
use crate::{ROOT_SOURCE, limits};

/// A source's head commit, parsed and rendered. Its bodies are durable.
#[derive(Clone, Default)]
pub(crate) struct PreparedCommit {
    pub(crate) source: String,
    pub(crate) commit: String,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) catalog_digest: Digest,
    /// The render recipes of its bundles.
    pub(crate) wanted: Arc<desired::SourceRecipes>,
    pub(crate) renderings: Renderings,
    /// The Helm and Kustomize versions used.
    pub(crate) tools: Tools,
    /// Defects that do not depend on a cluster.
    pub(crate) defects: Vec<Defect>,
    pub(crate) notes: Vec<RenderNote>,
    pub(crate) push: Push,
}

impl PreparedCommit {
    pub(super) fn used_facts(&self) -> BTreeSet<&str> {
        desired::used_facts(&self.catalog, &self.wanted)
    }
}

/// The renderings that goals still need, by source.
pub(crate) type MissingRenderings = BTreeMap<String, RenderRequest>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RenderRequest {
    pub(crate) commit: String,
    pub(crate) inputs: Arc<Vec<RenderInput>>,
}

/// The commands to propose, and the goals of the `Publish` among them.
pub(super) type Proposal = (Vec<Command>, Option<Publication>);

/// The computation of one source's commands. It also replicates bodies, so only the end of the term may cancel it.
struct Planning {
    /// `None` once the source is forgotten.
    source: Option<String>,
    task: JoinSet<Result<Result<Planned, String>, JoinError>>,
    /// The outer error is a panic.
    result: Option<Result<Result<Planned, String>, JoinError>>,
}

pub(super) struct Publisher {
    bodies: Arc<BodyCache>,
    replicas: Replicas,
    status: Arc<StatusStore>,
    metrics: Arc<Metrics>,
    guard: Guard,
    heads: BTreeMap<String, Arc<PreparedCommit>>,
    /// Sources whose discarded commit has affected the others, which must follow their next one.
    moved: BTreeSet<String>,
    dirty: PublishQueue,
    /// Sources whose commit could not be published and will be retried.
    failed: BTreeSet<String>,
    /// Whether the root source's role bindings may differ from the stored ones.
    has_stale_bindings: bool,
    /// Whether it may declare freezes that are not stored.
    has_new_freezes: bool,
    /// Whether stored freezes may be gone from it.
    has_old_freezes: bool,
    clusters: ClusterChanges,
    /// The last bundle that [`Self::follow_bundles`] has seen.
    newest_bundle: BundleId,
    /// The bundles that have had a backfill since then.
    backfilled: BTreeSet<BundleId>,
    planning: Option<Planning>,
    /// The source whose commands are in flight, and how many remain.
    in_flight: Option<(String, usize)>,
    /// The inputs of the goals in flight.
    pending: Option<(String, Arc<GoalInputs>)>,
    /// The inputs of the goals now in Fleet, by source.
    last: BTreeMap<String, Arc<GoalInputs>>,
    /// By source. Unlike `last`, it outlives a move of the source and a failed publish.
    inherited: BTreeMap<String, Inherited>,
    /// Requests additional renderings from the source pollers.
    missing: watch::Sender<MissingRenderings>,
}

impl Publisher {
    pub(super) fn new(
        (bodies, replicas): (Arc<BodyCache>, Replicas),
        status: Arc<StatusStore>,
        metrics: Arc<Metrics>,
        guard: Guard,
        missing: watch::Sender<MissingRenderings>,
    ) -> Self {
        Self {
            bodies,
            replicas,
            status,
            metrics,
            guard,
            heads: BTreeMap::new(),
            moved: BTreeSet::new(),
            dirty: PublishQueue::default(),
            failed: BTreeSet::new(),
            has_stale_bindings: false,
            has_new_freezes: false,
            has_old_freezes: false,
            clusters: ClusterChanges::default(),
            newest_bundle: 0,
            backfilled: BTreeSet::new(),
            planning: None,
            in_flight: None,
            pending: None,
            last: BTreeMap::new(),
            inherited: BTreeMap::new(),
            missing,
        }
    }

    pub(super) fn prepared(&mut self, prepared: Arc<PreparedCommit>) {
        let source = prepared.source.clone();
        self.has_stale_bindings |= source == ROOT_SOURCE;
        self.has_new_freezes |= source == ROOT_SOURCE;
        self.has_old_freezes |= source == ROOT_SOURCE;
        if source != ROOT_SOURCE && !self.heads.contains_key(ROOT_SOURCE) {
            // If the poller has a more specific error, status shows that instead.
            let reason = format!("waiting for the root source {ROOT_SOURCE}, which declares the clusters, to be read");
            self.status.update_source(&source, |state| state.unpublished = Some(reason));
        }
        let before = self.heads.insert(source.clone(), Arc::clone(&prepared));
        let none = Catalog::default();
        let (old, new) = (before.as_ref().map_or(&none, |before| &before.catalog), &*prepared.catalog);
        let old_facts = before.as_ref().map(|before| before.used_facts()).unwrap_or_default();
        if old_facts != prepared.used_facts() || old.variable_sets != new.variable_sets {
            self.clusters.watch_for(self.heads.values().map(|head| (&*head.catalog, head.used_facts())));
        }
        if self.moved.remove(&source) || affects_other_sources(old, new) {
            self.dirty.extend(self.heads.keys().cloned());
        }
        match before.is_some_and(|before| before.commit != prepared.commit) {
            true => self.dirty.add_pushed(source),
            false => self.dirty.extend([source]),
        }
    }

    /// Discards a source's commit, because the source was moved or removed.
    pub(super) fn forget(&mut self, source: &str) {
        if let Some(planning) = &mut self.planning {
            planning.source.take_if(|own| own == source);
        }
        if self.heads.remove(source).is_some_and(|head| affects_other_sources(&head.catalog, &Catalog::default())) {
            self.moved.insert(source.to_owned());
        }
        self.last.remove(source);
        self.dirty.remove(source);
        self.failed.remove(source);
        self.metrics.forget(source);
    }

    pub(super) fn retry(&mut self) {
        self.dirty.extend(std::mem::take(&mut self.failed));
    }

    /// The next commands to propose, if any.
    pub(super) fn next(&mut self, state: &FleetState) -> Result<Option<Proposal>, String> {
        if self.in_flight.is_some() {
            return Ok(None);
        }
        if let Some(commands) = self.binding_changes(state.fleet()).or_else(|| self.new_freezes(state.fleet())) {
            self.in_flight = Some((ROOT_SOURCE.into(), commands.len()));
            return Ok(Some((commands, None)));
        }
        if let Some(planning) = &mut self.planning {
            let finished = planning.result.take().or_else(|| planning.task.try_join_next().map(Result::flatten));
            let Some(finished) = finished else { return Ok(None) };
            let planned = finished.map_err(|_| panicked("publishing"))?;
            let source = self.planning.take().and_then(|planning| planning.source);
            let commands = source.and_then(|source| self.commands_of(source, planned, state.fleet()));
            if commands.is_some() {
                return Ok(commands);
            }
        }
        if self.clusters.take_due(state.fleet(), Instant::now()) {
            self.dirty.extend(self.heads.keys().cloned());
        }
        self.follow_bundles(state.fleet());
        while let Some(source) = self.take_ready() {
            self.planning = self.start_planning(source, state);
            if self.planning.is_some() {
                return Ok(None);
            }
        }
        let removals = self.removed_freezes(state.fleet());
        self.in_flight = removals.as_ref().map(|commands| (ROOT_SOURCE.into(), commands.len()));
        Ok(removals.map(|commands| (commands, None)))
    }

    /// The time until [`Self::next`] has work even if nothing else happens.
    pub(super) fn due_in(&self) -> Option<Duration> {
        // The end of a publish wakes the caller anyway.
        self.clusters.due_in(Instant::now()).filter(|_| self.in_flight.is_none() && self.planning.is_none())
    }

    /// Resolves when a computation has ended, which gives [`Self::next`] work. Cancel-safe.
    pub(super) async fn planned(&mut self) {
        match self.planning.as_mut().filter(|planning| planning.result.is_none()) {
            Some(planning) => planning.result = planning.task.join_next().await.map(Result::flatten),
            None => std::future::pending().await,
        }
    }

    /// A bundle that a spoke has brought to a restored hub is in no application until its source is published. And
    /// only a publish after a backfill shows whether the head is a change for those clusters.
    fn follow_bundles(&mut self, fleet: &Fleet) {
        let delivery = fleet.delivery();
        let new = delivery.bundles.range(self.newest_bundle + 1..).map(|(_, bundle)| bundle);
        let found = new.filter(|bundle| bundle.spec.home.is_none() && !bundle.entries.is_empty());
        let backfilled = std::mem::take(&mut self.backfilled).into_iter().filter_map(|id| delivery.bundles.get(&id));
        self.dirty.extend(found.chain(backfilled).map(|bundle| bundle.spec.source().to_owned()));
        self.newest_bundle = delivery.counters.bundle;
    }

    /// Role bindings and `may.rollouts` go first, so that nothing else in a commit can delay the removal of one.
    fn binding_changes(&mut self, fleet: &Fleet) -> Option<Vec<Command>> {
        let is_due = self.has_stale_bindings && !self.failed.contains(ROOT_SOURCE);
        let root = &self.heads.get(ROOT_SOURCE).filter(|_| is_due)?.catalog;
        let mut commands = hub_core::access::binding_changes(fleet, root);
        commands.extend(hub_core::access::permitted_policy_changes(fleet, root));
        self.has_stale_bindings = !commands.is_empty();
        self.has_stale_bindings.then_some(commands)
    }

    /// Freezes go before the goals of any source, which the same commit can change through labels and variables.
    fn new_freezes(&mut self, fleet: &Fleet) -> Option<Vec<Command>> {
        let root = self.heads.get(ROOT_SOURCE).filter(|_| self.has_new_freezes)?;
        let commands = freezes::additions(fleet, root.catalog.freezes.values());
        self.has_new_freezes = !commands.is_empty();
        self.has_new_freezes.then_some(commands)
    }

    /// Freezes are removed once the goals of the root's commit are complete, and the other sources have followed.
    fn removed_freezes(&mut self, fleet: &Fleet) -> Option<Vec<Command>> {
        let root = self.heads.get(ROOT_SOURCE).filter(|_| self.has_old_freezes)?;
        let is_published =
            self.last.get(ROOT_SOURCE).is_some_and(|last| Arc::ptr_eq(&last.head, root) && !last.awaits_rendering);
        let is_rendering = root.defects.iter().any(|defect| defect.reason == Some(DefectReason::Rendering));
        if !is_published || is_rendering {
            return None;
        }
        let commands = freezes::removals(fleet, &root.catalog);
        self.has_old_freezes = !commands.is_empty();
        self.has_old_freezes.then_some(commands)
    }

    /// The next dirty source. Others wait for the root, because without its cluster declarations they would get wrong
    /// variables.
    fn take_ready(&mut self) -> Option<String> {
        let has_root = self.heads.contains_key(ROOT_SOURCE);
        self.dirty.pop(|source| source == ROOT_SOURCE || has_root)
    }

    /// `None` if the source has nothing that can be published.
    fn start_planning(&mut self, source: String, state: &FleetState) -> Option<Planning> {
        let head = self.heads.get(&source).cloned()?;
        let (bodies, guard, state) = (Arc::clone(&self.bodies), self.guard.clone(), state.clone());
        let (all, last, replicas) = (self.catalogs(), self.last.get(&source).cloned(), self.replicas.clone());
        let inherited = self.inherited.get(&source).cloned();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let own = Arc::clone(&bodies);
            let planned =
                spawn_blocking(move || plan(state.fleet(), head, all, &own, &guard, last.as_deref(), inherited)).await;
            // Otherwise the first of its entries would wait for this, and all others for that one.
            replicas.replicate_new(&bodies).await;
            planned
        });
        Some(Planning { source: Some(source), task, result: None })
    }

    /// The source becomes dirty again if clusters must be declared first.
    fn commands_of(&mut self, source: String, planned: Result<Planned, String>, fleet: &Fleet) -> Option<Proposal> {
        match planned {
            Ok(Planned::Declaration(command)) => {
                // Goals follow once the clusters have their numbers.
                self.dirty.extend([source.clone()]);
                self.in_flight = Some((source, 1));
                Some((vec![*command], None))
            }
            Ok(Planned::Goals { mut commands, publication, missing, computed }) => {
                let _publish = debug_span!("publish", %source, commit = %computed.head.commit).entered();
                debug!(unrendered = missing.len(), "computed the goals");
                let commit = computed.head.commit.clone();
                let request = RenderRequest { commit: commit.clone(), inputs: Arc::new(missing) };
                self.request_renderings(&source, request);
                self.pending = Some((source.clone(), computed));
                commands.extend(self.collect(fleet));
                if self.last.get(&source).is_none_or(|last| last.head.commit != commit) {
                    info!(source, commands = commands.len(), "publishing");
                }
                self.in_flight = Some((source, commands.len()));
                Some((commands, Some(*publication)))
            }
            Err(reason) => {
                self.failed(&source, &reason);
                None
            }
        }
    }

    /// Records the result of a proposed entry.
    pub(super) fn settled(&mut self, entry: &Entry, error: Option<&CommandError>) {
        if error.is_none() {
            self.backfilled.extend(entry.commands.iter().filter_map(|command| match command {
                Command::Backfill(backfill) => Some(backfill.bundle),
                _ => None,
            }));
        }
        let own = entry.commands.iter().filter(|command| is_publish_command(command)).count();
        let Some((source, remaining)) = self.in_flight.take() else { return };
        let remaining = remaining.saturating_sub(own);
        if error.is_none() {
            self.count_errors(entry);
        }
        if let Some(error) = error.filter(|_| own > 0) {
            self.dirty.remove(&source);
            self.failed(&source, &error.to_string());
        } else if remaining == 0 {
            self.took_effect(&source);
        }
        if remaining == 0 && !self.dirty.contains(&source) && !self.failed.contains(&source) {
            self.published(&source);
        }
        self.in_flight = (remaining > 0).then_some((source, remaining));
    }

    /// The release engine adds defects of its own, so only the entry names all of them.
    fn count_errors(&self, entry: &Entry) {
        for command in &entry.commands {
            if let Command::Publish(publish) = command
                && let Some(stored) = self.bodies.defects(&publish.defects)
            {
                let listed = stored.defects.iter().filter(|defect| !defect.note).count();
                // Notes are left out first, so the rest are errors only if the list has no note.
                let more = if listed == stored.defects.len() { stored.more } else { 0 };
                self.metrics.defects(&publish.source, listed.saturating_add(usize::try_from(more).unwrap_or(0)));
            }
        }
    }

    /// The catalogs of all sources, the root's first.
    fn catalogs(&self) -> Vec<Arc<Catalog>> {
        let (root, others): (Vec<_>, Vec<_>) = self.heads.iter().partition(|(name, _)| *name == ROOT_SOURCE);
        root.into_iter().chain(others).map(|(_, head)| Arc::clone(&head.catalog)).collect()
    }

    fn request_renderings(&self, source: &str, request: RenderRequest) {
        self.missing.send_if_modified(|all| {
            let before = all.remove(source);
            if request.inputs.is_empty() {
                return false;
            }
            let is_new = before.is_none_or(|before| before != request);
            all.insert(source.to_owned(), request);
            is_new
        });
    }

    fn failed(&mut self, source: &str, reason: &str) {
        // It is unknown which of the commands took effect.
        self.last.remove(source);
        self.pending = None;
        error!(source, reason, "cannot publish the commit; will retry");
        self.failed.insert(source.to_owned());
        let reason = format!("cannot publish the commit: {reason}");
        self.status.update_source(source, |state| state.unpublished = Some(reason));
    }

    /// Records that the goals in flight are now in Fleet.
    fn took_effect(&mut self, source: &str) {
        if let Some((_, computed)) = self.pending.take_if(|(pending, _)| pending == source) {
            self.inherited.insert(source.to_owned(), computed.inherited.clone());
            self.last.insert(source.to_owned(), computed);
        }
    }

    fn published(&self, source: &str) {
        if self.status.is_unpublished(source) {
            self.status.update_source(source, |state| state.unpublished = None);
        }
    }

    /// Drops cached renderings once there are far more than the current commits need. Waits until every source has been
    /// read, because its needs are unknown before that.
    fn collect(&self, fleet: &Fleet) -> Vec<Command> {
        if fleet.renderings().len() <= limits::RENDERINGS_SPARE_MAX
            || fleet.sources().keys().any(|source| !self.heads.contains_key(source))
        {
            return Vec::new();
        }
        let needed: BTreeSet<Digest> =
            self.heads.values().flat_map(|head| head.renderings.done.keys().copied()).collect();
        if fleet.renderings().len() <= needed.len() + limits::RENDERINGS_SPARE_MAX {
            return Vec::new();
        }
        let old: Vec<Digest> = fleet.renderings().keys().filter(|input| !needed.contains(*input)).copied().collect();
        let parts = old.chunks(2 * RENDERINGS_PER_COMMAND);
        parts.map(|part| Command::Collect { renderings: part.to_vec() }).collect()
    }
}

/// Whether a source's new catalog changes what the bundles of every source get. Other sources can use the root's
/// policies.
fn affects_other_sources(old: &Catalog, new: &Catalog) -> bool {
    old.clusters != new.clusters
        || old.variable_sets != new.variable_sets
        || old.health_checks != new.health_checks
        || old.may.is_none()
            && new.may.is_none()
            && (old.policies != new.policies || old.invalid_policies != new.invalid_policies)
}

fn is_publish_command(command: &Command) -> bool {
    use Command::{Collect, Declare, Publish, Rendered};
    matches!(command, Declare { .. } | Rendered { .. } | Collect { .. } | Publish(_))
        || matches!(command, Command::Freeze(_)) && !command.is_leader_generated()
        || matches!(command, Command::RoleBinding { .. } | Command::PermitPolicies { .. })
        || matches!(command, Command::LiveFields { .. })
}

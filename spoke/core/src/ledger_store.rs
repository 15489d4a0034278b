//! Owns the in-memory ledger and writes it to the cluster, one write at a time.
//!
//! A change from the hub takes effect only once it is durable, so nothing is applied that the stored ledger does not assign.
//!
//! Commits and deletions exclude each other, because a change may assign again the object that is being deleted: no change is
//! written while a deletion is in flight, and no deletion starts while [`LedgerStore::has_pending_change`].
//!
//! A change that fails for lack of space has certainly not reached the root. It is rejected and deferred, and a newer change may
//! replace it. A change that may have reached the root is retried before anything else and is never replaced.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::assign::Entry;
use proto_model::delta::Delta;
use proto_model::variant::Settings;
use proto_model::{Digest, Fence, Variables, limits};

use super::ledger::inventory::Inventory;
use super::ledger::pack::Content;
use super::ledger::receipts::{self, KeptReceipts};
use super::ledger::removed_fields::RemovedFieldsRecord;
use super::ledger::suspension::{Origin, Suspensions};
use super::ledger::{Ledger, ROOT_KEY, UnreadableRecord};
use crate::context::Context;
use crate::effect::Effect;
use crate::lifecycle::Lifecycle;
use crate::port::{Failure, Reason, Write};
use crate::retry_state::{Operation, RetryState};

type ContentByBundle = BTreeMap<String, Content>;

/// In order of priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// All records, after the stored ledger was deleted externally.
    Everything,
    /// Deletes unreferenced packs. It precedes a change, which may need the space.
    Garbage,
    Change,
    Root,
    Inventories,
    /// Only when there is nothing else to write.
    Receipts,
}

impl WriteKind {
    /// Whether the write flushes [`LedgerStore::mark_root_dirty`].
    pub(crate) fn flushes_root(self) -> bool {
        matches!(self, Self::Root | Self::Everything)
    }

    pub(crate) fn has_inventories(self) -> bool {
        matches!(self, Self::Inventories | Self::Everything)
    }
}

pub(crate) enum WriteResult {
    Committed(Box<Commit>),
    /// The change did not fit and was deferred. The previous ledger stays in effect.
    Rejected {
        session: u64,
        generation: u64,
        message: String,
    },
    Written(WriteKind),
    /// The write will be retried.
    Failed(WriteKind),
}

/// Describes a change that has just become durable and replaced the previous ledger.
pub(crate) struct Commit {
    /// The session that delivered the change. Only that session acknowledges it. `None` for a step of a trial.
    pub(crate) session: Option<u64>,
    pub(crate) previous: Ledger,
    /// Bundles whose entry is new or different.
    pub(crate) changed: BTreeSet<String>,
    /// Bundles that no longer have an entry.
    pub(crate) forgotten: Vec<String>,
    /// The last content of bundles whose removal starts with this change.
    pub(crate) removed_contents: ContentByBundle,
}

/// A completely received change that is not durable yet.
#[derive(Debug, Default)]
struct PendingChange {
    ledger: Ledger,
    new_contents: ContentByBundle,
    changed: BTreeSet<String>,
    forgotten: Vec<String>,
    session: Option<u64>,
    /// An earlier attempt failed in a way that may have written the root.
    may_be_durable: bool,
    /// Set if an earlier attempt ran out of space.
    rejection: Option<RetryState>,
}

#[derive(Debug)]
struct WriteInFlight {
    kind: WriteKind,
    /// The session token that the write makes durable.
    session_token: Option<Vec<u8>>,
    garbage: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct LedgerStore {
    ledger: Ledger,
    contents: ContentByBundle,
    /// The content that trials keep, and that does not run.
    spare: ContentByBundle,
    last_token: u64,
    in_flight: Option<WriteInFlight>,
    pending: Option<PendingChange>,
    /// A change that did not fit. It stays in memory so that the hub need not resend its content. Its packs may be stored.
    deferred: Option<PendingChange>,
    durable_session_token: Vec<u8>,
    is_root_dirty: bool,
    /// The root has a change that only saves work after a restart. It is written with the next inventories.
    has_lazy_root_change: bool,
    needs_rewrite: bool,
    /// Keys of packs that the root does not reference.
    garbage: Vec<String>,
    retry: Option<RetryState>,
    pub(crate) receipts: KeptReceipts,
}

impl LedgerStore {
    /// Replaces the state with the stored records and returns the inventories.
    ///
    /// A missing or corrupt pack only marks its entry as lost, and the hub resends it. An unreadable root or inventory is an error,
    /// because the fence and the set of deletable objects depend on them.
    pub(crate) fn load(
        &mut self,
        records: &BTreeMap<String, Vec<u8>>,
    ) -> Result<BTreeMap<String, Inventory>, UnreadableRecord> {
        let mut ledger = records.get(ROOT_KEY).map(|bytes| Ledger::decode(bytes)).transpose()?.unwrap_or_default();
        let read_pack = |(name, variant): (&String, Digest)| {
            let content = Content::decode(records.get(&Content::key(name, &variant))?, name).ok()?;
            (content.digest() == variant).then(|| (name.clone(), content))
        };
        let packs: Vec<(String, Content)> = ledger.packs().filter_map(read_pack).collect();
        ledger.drop_lost_fallbacks(|bundle, variant| {
            packs.iter().any(|(name, content)| name == bundle && content.digest() == *variant)
        });
        let (contents, spare) = select_contents(&ledger, packs);
        ledger.mark_lost(|name, _| contents.contains_key(name));
        let mut inventories = BTreeMap::new();
        for (key, bytes) in records {
            if let Some(bundle) = Inventory::bundle_of(key) {
                inventories.insert(bundle.to_owned(), Inventory::decode(bytes, bundle)?);
            }
        }
        ledger.has_complete_inventories &= ledger.entries.keys().all(|name| inventories.contains_key(name));
        let referenced: BTreeSet<String> = ledger.pack_keys().collect();
        let is_garbage = |key: &&String| {
            let is_of_removed_bundle = key
                .strip_prefix("release/")
                .or_else(|| key.strip_prefix(RemovedFieldsRecord::KEY_PREFIX))
                .is_some_and(|name| !ledger.entries.contains_key(name) && !inventories.contains_key(name));
            is_of_removed_bundle || key.starts_with("bundle/") && !referenced.contains(*key)
        };
        *self = Self {
            garbage: records.keys().filter(is_garbage).cloned().collect(),
            durable_session_token: ledger.session_token.clone(),
            ledger,
            contents,
            spare,
            // Tokens keep counting so that late responses match nothing, and a reload does not reset the backoff.
            last_token: self.last_token,
            retry: self.retry.take(),
            receipts: KeptReceipts::load(records.get(receipts::KEY)),
            ..Self::default()
        };
        Ok(inventories)
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The content of each assigned bundle.
    pub(crate) fn contents(&self) -> &ContentByBundle {
        &self.contents
    }

    pub(crate) fn spare_contents(&self) -> impl Iterator<Item = &Content> {
        self.spare.values()
    }

    pub(crate) fn settings(&self, bundle: &str) -> Option<&Settings> {
        Some(&self.contents.get(bundle)?.variant().settings)
    }

    /// The token to send in Hello. A spoke that sent a newer one and then restarted without it would look like a duplicate spoke.
    pub(crate) fn durable_session_token(&self) -> &[u8] {
        &self.durable_session_token
    }

    pub(crate) fn has_pending_change(&self) -> bool {
        self.pending.is_some()
    }

    /// The bundles that get a new assignment in a pending change, with their content and variables.
    pub(crate) fn pending_assignments(&self) -> impl Iterator<Item = (&str, &Content, &Variables)> {
        self.pending.iter().filter(|change| change.session.is_some()).flat_map(move |change| {
            change.changed.iter().filter_map(move |name| {
                let Entry::Run(assignment) = change.ledger.entries.get(name)? else { return None };
                let mut known =
                    [&change.new_contents, &self.contents, &self.spare].into_iter().filter_map(|all| all.get(name));
                let content = known.find(|content| content.digest() == assignment.variant)?;
                Some((name.as_str(), content, &assignment.variables))
            })
        })
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether the stored root is up to date, apart from a pending change.
    pub(crate) fn is_root_durable(&self) -> bool {
        !self.is_root_dirty && !self.in_flight.as_ref().is_some_and(|write| write.kind.flushes_root())
    }

    pub(crate) fn write_error(&self) -> Option<&RetryState> {
        self.retry.as_ref()
    }

    /// Why the latest change did not fit.
    pub(crate) fn space_error(&self) -> Option<&RetryState> {
        self.deferred.as_ref().or(self.pending.as_ref())?.rejection.as_ref()
    }

    /// Call [`Self::mark_root_dirty`] after changing the result.
    pub(crate) fn suspensions_mut(&mut self, origin: Origin) -> &mut Suspensions {
        match origin {
            Origin::Cluster => &mut self.ledger.suspensions,
            Origin::Hub => &mut self.ledger.hub_suspensions,
        }
    }

    pub(crate) fn mark_root_dirty(&mut self) {
        self.is_root_dirty = true;
    }

    pub(crate) fn mark_inventories_complete(&mut self) {
        self.ledger.has_complete_inventories = true;
        self.has_lazy_root_change = true;
    }

    pub(crate) fn record_session(&mut self, session_token: Vec<u8>, cluster_uid: &str) {
        self.is_root_dirty |= self.ledger.session_token != session_token || self.ledger.cluster_uid != cluster_uid;
        self.ledger.session_token = session_token;
        cluster_uid.clone_into(&mut self.ledger.cluster_uid);
    }

    /// Forgets the hub after the cluster was removed from its fleet, so that another hub can enroll it. A ledger that still has
    /// entries is kept as it is. Returns whether anything changed.
    pub(crate) fn forget_hub(&mut self) -> bool {
        let ledger = &mut self.ledger;
        let is_empty = ledger.entries.is_empty() && ledger.lost.is_empty() && self.pending.is_none();
        if !is_empty || ledger.fence == Fence::default() && ledger.session_token.is_empty() {
            return false;
        }
        ledger.fence = Fence::default();
        ledger.fence_mac.clear();
        ledger.session_token.clear();
        self.is_root_dirty = true;
        true
    }

    /// Queues a change for writing. `ledger` is the state after the change.
    pub(crate) fn stage_change(
        &mut self,
        session: u64,
        ledger: Ledger,
        new_contents: ContentByBundle,
        changed: BTreeSet<String>,
        forgotten: Vec<String>,
    ) {
        let (session, may_be_durable, rejection) = (Some(session), false, None);
        self.pending =
            Some(PendingChange { ledger, new_contents, changed, forgotten, session, may_be_durable, rejection });
    }

    /// Queues a step of trials. A revert changes what runs, so it is written like a change from the hub.
    pub(crate) fn stage_trials(&mut self, ledger: Ledger) {
        let changed = ledger.entries.iter().filter(|(name, entry)| self.ledger.entries.get(*name) != Some(*entry));
        let changed = changed.map(|(name, _)| name.clone()).collect();
        self.pending = Some(PendingChange { ledger, changed, ..PendingChange::default() });
    }

    pub(crate) fn is_deferred(&self, delta: &Delta) -> bool {
        self.deferred
            .as_ref()
            .is_some_and(|change| change.ledger.fence == delta.fence && change.ledger.root() == delta.root)
    }

    /// Queues the deferred change again, or repeats its rejection if the last attempt was too recent.
    pub(crate) fn retry_deferred(&mut self, session: u64, now: u64) -> Result<(), String> {
        let rejection = self.deferred.as_ref().and_then(|change| change.rejection.as_ref());
        if let Some(rejection) = rejection.filter(|rejection| rejection.retry_at > now) {
            return Err(rejection.message.clone());
        }
        self.pending = self.deferred.take().map(|change| PendingChange { session: Some(session), ..change });
        Ok(())
    }

    /// Drops the deferred change and schedules the deletion of its packs.
    pub(crate) fn discard_deferred(&mut self) {
        let Some(change) = self.deferred.take() else { return };
        let referenced: BTreeSet<String> = self.ledger.pack_keys().collect();
        let packs = change.new_contents.iter().map(|(name, content)| Content::key(name, &content.digest()));
        self.garbage.extend(packs.filter(|key| !referenced.contains(key)));
    }

    /// The write to start next, or `None` if none may start now.
    pub(crate) fn next_write(
        &self,
        lifecycle: &Lifecycle,
        now: u64,
        may_commit: impl FnOnce() -> bool,
    ) -> Option<WriteKind> {
        let is_backing_off = self.retry.as_ref().is_some_and(|retry| retry.retry_at > now);
        if self.is_writing() || is_backing_off || !lifecycle.owns_ledger() {
            None
        } else if self.needs_rewrite {
            Some(WriteKind::Everything)
        } else if !self.garbage.is_empty() {
            Some(WriteKind::Garbage)
        } else if self.has_pending_change() && may_commit() {
            Some(WriteKind::Change)
        } else if self.is_root_dirty {
            Some(WriteKind::Root)
        } else {
            Some(WriteKind::Inventories)
        }
    }

    /// Starts a write that [`Self::next_write`] returned. Packs are written before the root that references them, and deleted after
    /// it. A forgotten bundle keeps its inventory while it `owns_objects`.
    pub(crate) fn start_write(
        &mut self,
        cx: &mut Context,
        kind: WriteKind,
        inventories: Write,
        owns_objects: impl Fn(&str) -> bool,
    ) {
        let pack = |(name, content): (&String, &Content)| (Content::key(name, &content.digest()), content.encode(name));
        let root = |ledger: &Ledger| (ROOT_KEY.to_owned(), ledger.encode());
        let (mut write, mut garbage) = (inventories, Vec::new());
        let is_idle = kind == WriteKind::Inventories && write == Write::default();
        let kind = if is_idle && self.receipts.is_unwritten() { WriteKind::Receipts } else { kind };
        match kind {
            WriteKind::Receipts => match self.receipts.take_record() {
                Some(record) => write.puts.push((receipts::KEY.into(), record)),
                None => write.deletes.push(receipts::KEY.into()),
            },
            WriteKind::Everything => {
                self.receipts.mark_unwritten();
                let packs = self.contents.iter().chain(&self.spare).map(pack);
                write.puts = packs.chain(write.puts).chain([root(&self.ledger)]).collect();
            }
            WriteKind::Garbage => {
                garbage = std::mem::take(&mut self.garbage);
                write.deletes.clone_from(&garbage);
            }
            WriteKind::Change => {
                let Some(change) = &mut self.pending else { return };
                change.ledger.copy_local_state(&self.ledger);
                if change.session.is_some() {
                    change.ledger.continue_trials(&self.ledger);
                }
                write.puts =
                    change.new_contents.iter().map(pack).chain(write.puts).chain([root(&change.ledger)]).collect();
                let kept: BTreeSet<String> = change.ledger.pack_keys().collect();
                let empty = change.forgotten.iter().filter(|name| !owns_objects(name)).map(|name| Inventory::key(name));
                write.deletes = self.ledger.pack_keys().filter(|key| !kept.contains(key)).chain(empty).collect();
            }
            WriteKind::Root => write.puts.push(root(&self.ledger)),
            WriteKind::Inventories if is_idle => {
                self.retry = None;
                return;
            }
            WriteKind::Inventories => {
                write.puts.extend(std::mem::take(&mut self.has_lazy_root_change).then(|| root(&self.ledger)));
            }
        }
        self.is_root_dirty &= !kind.flushes_root();
        let session_token =
            (kind.flushes_root() || kind == WriteKind::Change).then(|| self.ledger.session_token.clone());
        self.in_flight = Some(WriteInFlight { kind, session_token, garbage });
        self.last_token += 1;
        cx.emit(Effect::Store { token: self.last_token, write });
    }

    /// Returns `None` if `token` is not that of the write in flight. Marks the lifecycle stale if the ledger must be reloaded.
    pub(crate) fn finish_write(
        &mut self,
        lifecycle: &mut Lifecycle,
        token: u64,
        result: Result<(), Failure>,
        now: u64,
    ) -> Option<WriteResult> {
        let write = self.in_flight.take_if(|_| token == self.last_token)?;
        if let Err(failure) = result {
            return Some(self.on_write_failed(lifecycle, write, &failure, now));
        }
        self.retry = None;
        self.needs_rewrite &= write.kind != WriteKind::Everything;
        if let Some(session_token) = write.session_token {
            self.durable_session_token = session_token;
        }
        Some(match self.pending.take_if(|_| write.kind == WriteKind::Change) {
            Some(change) => WriteResult::Committed(Box::new(self.commit(change))),
            None => WriteResult::Written(write.kind),
        })
    }

    fn commit(&mut self, change: PendingChange) -> Commit {
        let PendingChange { ledger, new_contents, changed, forgotten, session, .. } = change;
        let previous = std::mem::replace(&mut self.ledger, ledger);
        // Suspensions and the session token may have changed during the write.
        self.ledger.copy_local_state(&previous);
        self.contents.retain(|name, _| !forgotten.contains(name));
        let is_removed = |name: &str| !self.ledger.is_assigned(name) && !self.ledger.trials.contains_key(name);
        let removed_contents = self.contents.extract_if(.., |name, _| is_removed(name)).collect();
        let all = [std::mem::take(&mut self.contents), std::mem::take(&mut self.spare), new_contents];
        (self.contents, self.spare) = select_contents(&self.ledger, all.into_iter().flatten());
        Commit { session, previous, changed, forgotten, removed_contents }
    }

    fn on_write_failed(
        &mut self,
        lifecycle: &mut Lifecycle,
        write: WriteInFlight,
        failure: &Failure,
        now: u64,
    ) -> WriteResult {
        let is_out_of_space = matches!(failure.reason, Reason::NoRoom | Reason::Quota);
        if write.kind == WriteKind::Receipts {
            // They must not keep a cluster without space from a change. They stay in memory.
            if is_out_of_space {
                return WriteResult::Failed(write.kind);
            }
            self.receipts.mark_unwritten();
        }
        if let Some(mut change) = self.pending.take_if(|_| write.kind == WriteKind::Change) {
            if let Some(session) = change.session.filter(|_| is_out_of_space && !change.may_be_durable) {
                let mut rejection = RetryState::failed(
                    change.rejection.as_ref(),
                    Operation::Apply,
                    failure,
                    lifecycle.cluster_uid(),
                    now,
                );
                // The hub resends once immediately and then every `NACK_RETRY_SECS`. Half that interval skips only the first resend.
                rejection.retry_at = now + limits::NACK_RETRY_SECS * 500;
                let (generation, message) = (change.ledger.fence.generation, rejection.message.clone());
                self.deferred = Some(PendingChange { rejection: Some(rejection), ..change });
                return WriteResult::Rejected { session, generation, message };
            }
            if is_out_of_space && change.session.is_some() {
                // Only a reload can show whether the earlier attempt wrote the root.
                lifecycle.mark_stale();
            }
            change.may_be_durable = true;
            self.pending = Some(change);
        }
        self.retry =
            Some(RetryState::failed(self.retry.as_ref(), Operation::Apply, failure, lifecycle.cluster_uid(), now));
        self.is_root_dirty |= write.kind.flushes_root();
        self.garbage.extend(write.garbage);
        match failure.reason {
            // This spoke stalled past its Lease and another one wrote.
            Reason::Conflict => lifecycle.mark_stale(),
            // The records were deleted and no other spoke wrote, so the in-memory copy is still correct.
            Reason::Gone => (self.needs_rewrite, self.retry) = (true, None),
            _ => {}
        }
        WriteResult::Failed(write.kind)
    }

    /// `inventories_due` is the time at which the backend next wants to write inventories.
    pub(crate) fn next_wake(&self, lifecycle: &Lifecycle, inventories_due: Option<u64>) -> Option<u64> {
        let may_write = !self.is_writing() && lifecycle.owns_ledger();
        self.retry.as_ref().map(|retry| retry.retry_at).or(inventories_due).filter(|_| may_write)
    }
}

/// Splits packs into those that run and those that a trial keeps, and drops the others.
fn select_contents(
    ledger: &Ledger,
    packs: impl IntoIterator<Item = (String, Content)>,
) -> (ContentByBundle, ContentByBundle) {
    let (mut running, mut spare) = (ContentByBundle::new(), ContentByBundle::new());
    for (name, content) in packs {
        if ledger.entries.get(&name).and_then(super::ledger::variant) == Some(content.digest()) {
            running.insert(name, content);
        } else if ledger.trials.get(&name).is_some_and(|trial| trial.spare_variant() == Some(content.digest())) {
            spare.insert(name, content);
        }
    }
    (running, spare)
}

//! The spoke's side of the sync protocol: the handshake, receiving changes and sending reports.

mod field_sender;
pub mod inbox;
pub mod received;
pub mod unpack;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto_model::annotations::Prune;
use proto_model::assign::{Entry, RULES};
use proto_model::delta::{self, Delta, Hello, Recount, ToHub, ToSpoke};
use proto_model::query::Query;
use proto_model::receipt::Returned;
use proto_model::resume::{Interrupted, ReceivedVariants};
use proto_model::variant::{APPLY_RULES, OnRemoval};
use proto_model::{Digest, Fence, Identity, Report, report};

use crate::backend::Backend;
use crate::context::Context;
use crate::effect::Effect;
use crate::ledger::Ledger;
use crate::ledger_store::{Commit, LedgerStore};
use crate::lifecycle::Lifecycle;
use crate::limits;
use crate::status::ReportState;
use field_sender::FieldSender;
use inbox::Inbox;
use received::Received;

#[derive(Debug, Default)]
pub(crate) struct HubSession {
    is_connected: bool,
    /// Set from Hello until the stream ends.
    stream: Option<Stream>,
    /// The last stream, until the next one takes over the parts that it received.
    ended: Option<Stream>,
    /// Bundles whose report may differ from the hub's copy.
    changed_reports: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct Stream {
    id: u64,
    is_welcomed: bool,
    /// The hub asked for the digests of all entries.
    owes_holding: bool,
    /// The hub was restored to an earlier state and asked for all entries and their objects.
    owes_recount: bool,
    /// It also asked for its receipts and suspensions.
    owes_receipts: bool,
    /// The hub asked for `kept_summary`.
    owes_resume: bool,
    /// Parts from earlier streams, until the inbox of the next delta takes them.
    kept: Received,
    kept_summary: ReceivedVariants,
    /// The hub's copy of each bundle's report.
    sent_reports: BTreeMap<String, SentReport>,
    /// When the first rate-limited report may be sent.
    reports_due_at: Option<u64>,
    fields: FieldSender,
    /// The hub's copy, which holds for one generation.
    sent_strays: crate::backend::StrayLists,
    strays_generation: u64,
    /// The change being received.
    inbox: Option<Inbox>,
    /// Change messages that wait for a ledger write to finish.
    backlog: VecDeque<ToSpoke>,
    /// When to request the parts that the inbox still lacks, and the current backoff.
    request_missing_at: u64,
    request_missing_backoff: u64,
    /// Queries that have not started, with their ids. `None` for one that was not understood.
    queries: Vec<(u64, Option<Query>)>,
}

#[derive(Debug)]
struct SentReport {
    digest: Digest,
    /// The state, the suspended flag and the send time, if the report was sent on this stream.
    last: Option<(ReportState, bool, u64)>,
}

impl HubSession {
    /// Whether Hello was sent on the current stream. Messages that arrive at other times belong to an earlier stream.
    pub(crate) fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    /// Whether the hub has accepted the current stream.
    pub(crate) fn is_established(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_welcomed)
    }

    /// The stream, if messages other than Hello may be sent. The hub's session token must be durable first: a spoke that used a
    /// token and then restarted with an older one would look like a duplicate spoke.
    fn ready_stream(&mut self, store: &LedgerStore) -> Option<&mut Stream> {
        self.stream.as_mut().filter(|stream| stream.is_ready(store))
    }

    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        self.is_connected = is_connected;
        self.ended = self.stream.take().or(self.ended.take());
    }

    /// Closes the stream if a session is open on it.
    pub(crate) fn end(&mut self, cx: &mut Context, reason: impl Into<String>) {
        if self.is_open() {
            self.set_connected(false);
            cx.emit(Effect::EndSession { reason: reason.into() });
        }
    }

    pub(crate) fn on_ledger_loaded(&mut self) {
        *self = Self { is_connected: self.is_connected, ..Self::default() };
    }

    /// Sends Hello if there is a new stream and the ledger is loaded.
    pub(crate) fn open(
        &mut self,
        cx: &mut Context,
        lifecycle: &Lifecycle,
        store: &LedgerStore,
        version: &str,
        backend: &dyn Backend,
    ) {
        if !self.is_connected || self.is_open() || !lifecycle.owns_ledger() {
            return;
        }
        let (ledger, reports) = (store.ledger(), backend.reports().into_iter());
        // With lost entries the fence is withheld, or the hub would assume that the spoke still has them.
        let (fence, fence_mac) = match ledger.lost.is_empty() {
            true => (ledger.fence.clone(), ledger.fence_mac.clone()),
            false => Default::default(),
        };
        let kept = self.ended.take().map(|ended| ended.into_received(store)).unwrap_or_default();
        let kept_summary = kept.summary(store.contents());
        let hello = Hello {
            fence,
            fence_mac,
            root: ledger.root(),
            reports_digest: delta::reports_digest(reports.clone()),
            session_token: store.durable_session_token().to_vec(),
            cluster_uid: lifecycle.cluster_uid().to_owned(),
            rules: RULES,
            version: version.to_owned(),
            queries: cx.capabilities(),
            suspended: !ledger.hub_suspensions.is_empty(),
            age_recipients: cx.age_keys().recipients().clone(),
            receipts: Some(store.receipts.sum()),
            apply_rules: APPLY_RULES,
            backend: backend.kind(),
            is_observing: backend.is_observing(),
            interrupted: Interrupted { has_parts: !kept_summary.is_empty(), partial: None },
        };
        let sent_reports =
            reports.map(|report| (report.bundle.clone(), SentReport { digest: report.digest(), last: None }));
        self.stream = Some(Stream {
            id: cx.next_id(),
            sent_reports: sent_reports.collect(),
            kept,
            kept_summary,
            ..Stream::default()
        });
        cx.emit(Effect::Send(ToHub::Hello(hello)));
    }

    pub(crate) fn on_welcome(&mut self, wants_holding: bool, wants_reports: bool, wants_recount: bool) {
        let Some(stream) = &mut self.stream else { return };
        (stream.is_welcomed, stream.owes_holding, stream.owes_recount) = (true, wants_holding, wants_recount);
        if wants_reports {
            stream.sent_reports.clear();
        }
    }

    pub(crate) fn on_receipt_request(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.owes_receipts = true;
        }
    }

    pub(crate) fn on_resume_request(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.owes_resume = true;
        }
    }

    /// The hub is still sending, so a request for missing parts would only have them sent twice.
    pub(crate) fn on_receiving(&mut self, now: u64) {
        if let Some(stream) = &mut self.stream {
            stream.request_missing_at = now + limits::NEED_MILLIS_MAX;
        }
    }

    /// Sends and processes the messages that waited for a ledger write. `objects_of` lists a bundle's inventory.
    pub(crate) fn resume(
        &mut self,
        cx: &mut Context,
        store: &mut LedgerStore,
        objects_of: impl Fn(&str) -> BTreeMap<Identity, Prune>,
    ) {
        let Some(stream) = self.ready_stream(store) else { return };
        let ledger = store.ledger();
        if std::mem::take(&mut stream.owes_resume) {
            cx.emit(Effect::Send(ToHub::Resume(std::mem::take(&mut stream.kept_summary))));
        }
        if std::mem::take(&mut stream.owes_recount) {
            // Lost entries are included, because their objects still exist.
            for (name, entry) in ledger.assigned().iter().chain(&ledger.lost) {
                let orphans = match entry {
                    Entry::Run(_) => {
                        store.settings(name).is_some_and(|settings| settings.on_removal == OnRemoval::Orphan)
                    }
                    Entry::Remove(permit) => permit.orphan,
                };
                let recount =
                    Recount { bundle: name.clone(), entry: entry.clone(), objects: objects_of(name), orphans };
                cx.emit(Effect::Send(ToHub::Recount(recount)));
            }
        }
        if std::mem::take(&mut stream.owes_receipts) {
            let suspensions = crate::suspension::from_hub(ledger, cx.time());
            cx.emit(Effect::Send(ToHub::Returned(Returned { receipts: store.receipts.all().clone(), suspensions })));
        }
        if std::mem::take(&mut stream.owes_holding) {
            cx.emit(Effect::Send(ToHub::Holding(ledger.holding())));
        }
        stream.process_backlog(cx, store);
    }

    pub(crate) fn send_strays(&mut self, cx: &mut Context, store: &LedgerStore, backend: &dyn Backend) {
        let Some(stream) = self.ready_stream(store) else { return };
        let (lists, generation) = (backend.strays(store.ledger()), store.ledger().fence.generation);
        if std::mem::replace(&mut stream.strays_generation, generation) != generation {
            stream.sent_strays.clear();
        }
        let names: BTreeSet<&String> = lists.keys().chain(stream.sent_strays.keys()).collect();
        for name in names.into_iter().filter(|name| lists.get(*name) != stream.sent_strays.get(*name)) {
            let objects = lists.get(name).cloned().unwrap_or_default();
            cx.emit(Effect::Send(ToHub::Strays(delta::Strays { bundle: name.clone(), generation, objects })));
        }
        stream.sent_strays = lists;
    }

    /// Receives a delta, or a variant or body that belongs to one.
    pub(crate) fn on_change_message(&mut self, cx: &mut Context, store: &mut LedgerStore, message: ToSpoke) {
        let Some(stream) = &mut self.stream else { return };
        // Parts can still arrive for a change that the spoke has already completed from its own content.
        if !matches!(message, ToSpoke::Delta(_)) && stream.inbox.is_none() && stream.backlog.is_empty() {
            return;
        }
        stream.backlog.push_back(message);
        if stream.backlog.len() > limits::INBOX_WAITING_MAX {
            return self.end(cx, "the hub sent too many messages while a change was being written to the ledger");
        }
        stream.process_backlog(cx, store);
    }

    /// Acknowledges a durable change and starts on the next one.
    pub(crate) fn on_commit(&mut self, cx: &mut Context, store: &mut LedgerStore, commit: &Commit) {
        let Some(stream) = &mut self.stream else { return };
        for name in &commit.forgotten {
            stream.sent_reports.remove(name);
        }
        if Some(stream.id) == commit.session {
            acknowledge(cx, store.ledger().fence.generation, store.ledger());
        }
        stream.process_backlog(cx, store);
    }

    pub(crate) fn on_change_rejected(&self, cx: &mut Context, session: u64, generation: u64, message: &str) {
        if self.stream.as_ref().is_some_and(|stream| stream.id == session) {
            reject(cx, generation, message);
        }
    }

    /// Requests the parts of a change that have not arrived in time.
    pub(crate) fn request_missing_parts(&mut self, cx: &mut Context) {
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.request_missing_at <= cx.now()) else { return };
        let Some((variants, bodies)) = stream.inbox.as_ref().map(Inbox::missing) else { return };
        stream.request_missing_backoff = (stream.request_missing_backoff * 2).min(limits::NEED_MILLIS_MAX);
        stream.request_missing_at = cx.now() + stream.request_missing_backoff;
        cx.emit(Effect::Send(ToHub::Need { variants, bodies }));
    }

    /// The hub sends one query of each kind at a time, so a new one replaces one that has not started.
    pub(crate) fn on_query(&mut self, id: u64, query: Option<Query>) {
        let Some(stream) = &mut self.stream else { return };
        let kind = query.as_ref().map(Query::kind);
        stream.queries.retain(|(_, waiting)| waiting.as_ref().map(Query::kind) != kind);
        stream.queries.push((id, query));
    }

    pub(crate) fn take_queries(&mut self, store: &LedgerStore) -> Vec<(u64, Option<Query>)> {
        self.ready_stream(store).map(|stream| std::mem::take(&mut stream.queries)).unwrap_or_default()
    }

    pub(crate) fn queue_reports(&mut self, bundles: impl IntoIterator<Item = String>) {
        for bundle in bundles {
            self.stream.iter_mut().for_each(|stream| stream.fields.on_change(&bundle));
            self.changed_reports.insert(bundle);
        }
    }

    pub(crate) fn on_field_request(&mut self, bundle: String) {
        if let Some(stream) = &mut self.stream {
            stream.fields.on_request(bundle);
        }
    }

    pub(crate) fn send_fields(&mut self, cx: &mut Context, store: &LedgerStore, backend: &dyn Backend) {
        if let Some(stream) = self.ready_stream(store) {
            stream.fields.send(cx, backend);
        }
    }

    /// Sends the queued reports that differ from the hub's copy.
    pub(crate) fn send_reports<'a>(
        &mut self,
        cx: &mut Context,
        store: &LedgerStore,
        report_of: impl Fn(&str) -> Option<&'a Report>,
    ) {
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.is_ready(store)) else { return };
        stream.reports_due_at = None;
        for name in std::mem::take(&mut self.changed_reports) {
            let Some(report) = report_of(&name) else { continue };
            let (digest, state) = (report.digest(), ReportState::of(report));
            let sent = stream.sent_reports.get(&name);
            if sent.is_some_and(|sent| sent.digest == digest) {
                continue;
            }
            if let Some((sent_state, was_suspended, sent_at)) = sent.and_then(|sent| sent.last)
                && was_suspended == report.suspended
                && let due = sent_at + sent_state.delay_millis(report)
                && cx.now() < due
            {
                stream.reports_due_at = Some(stream.reports_due_at.map_or(due, |at| at.min(due)));
                self.changed_reports.insert(name);
                continue;
            }
            stream.sent_reports.insert(name, SentReport { digest, last: Some((state, report.suspended, cx.now())) });
            cx.emit(Effect::Send(ToHub::Report(report.clone())));
        }
    }

    pub(crate) fn next_wake(&self, store: &LedgerStore) -> Option<u64> {
        let stream = self.stream.as_ref()?;
        let missing_parts = stream.inbox.as_ref().map(|_| stream.request_missing_at);
        // A stream that is not ready needs no timer: the event that makes it ready also sends the reports.
        let reports =
            stream.reports_due_at.into_iter().chain(stream.fields.next_wake()).filter(|_| stream.is_ready(store));
        missing_parts.into_iter().chain(reports).min()
    }

    #[cfg(test)]
    pub(crate) fn size(&self) -> usize {
        self.changed_reports.len()
    }
}

impl Stream {
    fn is_ready(&self, store: &LedgerStore) -> bool {
        self.is_welcomed && store.is_root_durable()
    }

    /// Feeds queued messages to the inbox until a change is complete and has to be written.
    fn process_backlog(&mut self, cx: &mut Context, store: &mut LedgerStore) {
        while !store.has_pending_change() && self.is_ready(store) {
            let Some(message) = self.backlog.pop_front() else { return };
            let (generation, result) = match (message, &mut self.inbox) {
                (ToSpoke::Delta(delta), _) => (delta.fence.generation, self.begin_change(cx, store, delta)),
                (ToSpoke::Variant(part), Some(inbox)) => {
                    (inbox.generation(), inbox.take_variant(&part, store.contents()))
                }
                (ToSpoke::Body(part), Some(inbox)) => (inbox.generation(), inbox.take_body(&part, store.contents())),
                _ => continue,
            };
            if let Err(message) = result {
                self.inbox = None;
                reject(cx, generation, &message);
            } else if let Some(inbox) = self.inbox.take_if(|inbox| inbox.is_complete()) {
                let generation = inbox.generation();
                match inbox.close(store.ledger(), store.contents()) {
                    Ok(change) => store.stage_change(self.id, change.ledger, change.fresh, change.set, change.forget),
                    Err(message) => reject(cx, generation, &message),
                }
            }
            self.request_missing_backoff = match self.inbox.as_ref().is_some_and(Inbox::awaits_only_retries) {
                true => limits::NEED_MILLIS_MIN,
                false => limits::NEED_MILLIS_MAX,
            };
            self.request_missing_at = cx.now() + self.request_missing_backoff;
        }
    }

    /// The parts that an ended stream received, including those that still waited for a ledger write.
    fn into_received(mut self, store: &LedgerStore) -> Received {
        for message in std::mem::take(&mut self.backlog) {
            // An invalid part is not kept. The hub sends it again, and is told about the error then.
            match (message, &mut self.inbox) {
                (ToSpoke::Delta(delta), _) => {
                    let received = self.take_received(store);
                    self.inbox = Inbox::resume(delta, received, store.ledger(), store.contents()).ok().flatten();
                }
                (ToSpoke::Variant(part), Some(inbox)) => drop(inbox.take_variant(&part, store.contents())),
                (ToSpoke::Body(part), Some(inbox)) => drop(inbox.take_body(&part, store.contents())),
                _ => {}
            }
        }
        self.take_received(store)
    }

    /// Abandons the delta that is being received, and returns the parts that the next one can use.
    fn take_received(&mut self, store: &LedgerStore) -> Received {
        match self.inbox.take() {
            Some(inbox) => inbox.interrupt(store.contents()),
            None => std::mem::take(&mut self.kept),
        }
    }

    fn begin_change(&mut self, cx: &mut Context, store: &mut LedgerStore, delta: Delta) -> Result<(), String> {
        let rank = |fence: &Fence| (fence.epoch, fence.incarnation, fence.generation);
        // Ignore a delayed delta while a newer one is being received.
        if self.inbox.as_ref().is_some_and(|inbox| rank(inbox.fence()) > rank(&delta.fence)) {
            return Ok(());
        }
        let (generation, is_deferred) = (delta.fence.generation, store.is_deferred(&delta));
        let mut received = self.take_received(store);
        store.spare_contents().for_each(|content| received.add_spare(content));
        self.inbox = Inbox::resume(delta, received, store.ledger(), store.contents())?;
        if is_deferred {
            self.inbox = None;
            return store.retry_deferred(self.id, cx.now());
        }
        store.discard_deferred();
        if self.inbox.is_none() {
            // The ledger already contains this change.
            acknowledge(cx, generation, store.ledger());
        }
        Ok(())
    }
}

fn acknowledge(cx: &mut Context, generation: u64, ledger: &Ledger) {
    cx.emit(Effect::Send(ToHub::Ack { generation, root: ledger.root() }));
}

fn reject(cx: &mut Context, generation: u64, message: &str) {
    cx.emit(Effect::Send(ToHub::Nack { generation, message: report::truncate_message(message) }));
}

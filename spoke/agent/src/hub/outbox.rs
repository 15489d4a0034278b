//! Per-session queue of messages to the hub. Reports and live fields are coalesced per bundle; all other messages keep their order.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::Stream;
use parking_lot::Mutex;
use proto_model::Report;
use proto_model::delta::ToHub;
use proto_model::live_fields::FieldReport;
use proto_model::resume::PartialPart;
use proto_wire::sync::SpokeMessage;
use proto_wire::{Messages, to_hub};
use tokio::sync::Notify;

use crate::limits;

/// Control messages are sent before reports. Only the newest report of each bundle is kept.
#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<ToHub>,
    reports: BTreeMap<String, Report>,
    /// Bundles with a queued report, oldest first.
    report_order: VecDeque<String>,
    /// Sent last, so that they never delay a rollout.
    fields: VecDeque<FieldReport>,
    /// By bundle.
    strays: BTreeMap<String, proto_model::delta::Strays>,
}

impl Queue {
    /// Returns false if the queue has overflowed.
    fn push(&mut self, message: ToHub) -> bool {
        if let ToHub::Strays(strays) = message {
            self.strays.insert(strays.bundle.clone(), strays);
            return true;
        }
        if let ToHub::Fields(report) = message {
            match self.fields.iter_mut().find(|queued| queued.bundle == report.bundle) {
                Some(queued) => *queued = report,
                None => self.fields.push_back(report),
            }
            return true;
        }
        if let ToHub::Report(report) = message {
            let bundle = report.bundle.clone();
            if self.reports.insert(bundle.clone(), report).is_none() {
                self.report_order.push_back(bundle);
            }
            return true;
        }
        self.messages.push_back(message);
        // A resync queues the recounts of all bundles at once.
        let recounts = self.messages.iter().filter(|message| matches!(message, ToHub::Recount(_))).count();
        self.messages.len() - recounts.min(limits::BUNDLES_PER_CLUSTER_MAX) <= limits::SPOKE_OUTBOX_MAX
    }

    fn pop(&mut self) -> Option<ToHub> {
        if let Some(message) = self.messages.pop_front() {
            return Some(message);
        }
        if let Some((_, strays)) = self.strays.pop_first() {
            return Some(ToHub::Strays(strays));
        }
        let Some(bundle) = self.report_order.pop_front() else { return self.fields.pop_front().map(ToHub::Fields) };
        self.reports.remove(&bundle).map(ToHub::Report)
    }
}

#[derive(Debug, Default)]
struct State {
    queue: Queue,
    /// The remaining chunks of the message being sent, which must not be interleaved with other messages.
    sending: Option<Messages<SpokeMessage>>,
    waker: Option<Waker>,
    /// The reason, once the session is closed.
    closed: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    closed: Notify,
    partial: Option<Box<PartialPart>>,
}

impl Outbox {
    /// `partial` is added to the Hello, because the agent sees only complete messages.
    pub(crate) fn new(partial: Option<PartialPart>) -> Self {
        Self { partial: partial.map(Box::new), ..Self::default() }
    }

    /// Queues a message, or drops it if the session is closed.
    pub(crate) fn push(&self, mut message: ToHub) {
        if let ToHub::Hello(hello) = &mut message {
            hello.interrupted.partial.clone_from(&self.partial);
        }
        let mut state = self.state.lock();
        if state.closed.is_some() {
            return;
        }
        let fits = state.queue.push(message);
        let waker = state.waker.take();
        drop(state);
        if !fits {
            self.close("send queue overflow: the hub is not reading this spoke's messages");
        }
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Closes the session. Only the first reason is kept.
    pub(crate) fn close(&self, reason: &str) {
        let mut state = self.state.lock();
        state.closed.get_or_insert_with(|| reason.to_owned());
        state.queue = Queue::default();
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        self.closed.notify_one();
    }

    /// Waits until the session is closed and returns the reason.
    pub(crate) async fn closed(&self) -> String {
        loop {
            if let Some(reason) = &self.state.lock().closed {
                return reason.clone();
            }
            self.closed.notified().await;
        }
    }

    fn poll(&self, context: &Context<'_>) -> Poll<Option<SpokeMessage>> {
        let mut state = self.state.lock();
        loop {
            if let Some(message) = state.sending.as_mut().and_then(Iterator::next) {
                return Poll::Ready(Some(message));
            }
            state.sending = None;
            if state.closed.is_some() {
                return Poll::Ready(None);
            }
            let Some(message) = state.queue.pop() else {
                state.waker = Some(context.waker().clone());
                return Poll::Pending;
            };
            match to_hub::encode_shared(&message) {
                Ok(encoded) => state.sending = Some(encoded.messages()),
                Err(error) => {
                    state.closed = Some(format!("cannot encode a message for the hub: {error}"));
                    self.closed.notify_one();
                }
            }
        }
    }
}

/// The request stream of an outbox. Each message is encoded only when the transport polls for it.
#[derive(Debug)]
pub(crate) struct Outgoing(pub(crate) Arc<Outbox>);

impl Stream for Outgoing {
    type Item = SpokeMessage;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<SpokeMessage>> {
        self.0.poll(context)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use proto_model::assign::Entry;
    use proto_model::delta::Recount;
    use proto_model::{Digest, Health, Permit, Sync};

    use super::*;

    fn report(bundle: &str, generation: u64) -> ToHub {
        ToHub::Report(Report {
            bundle: bundle.into(),
            generation,
            variant: None,
            variables: Digest::of(b""),
            sync: Sync::Applied,
            health: Health::Healthy,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 0,
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        })
    }

    fn ack(generation: u64) -> ToHub {
        ToHub::Ack { generation, root: Digest::of(b"") }
    }

    fn drain(outbox: &Outbox) -> Vec<ToHub> {
        let mut reader = to_hub::Reader::default();
        let context = Context::from_waker(Waker::noop());
        let mut out = Vec::new();
        while let Poll::Ready(Some(message)) = outbox.poll(&context) {
            out.extend(reader.accept(message).unwrap());
        }
        out
    }

    #[test]
    fn coalesces_reports_and_keeps_other_messages_in_order() {
        let outbox = Outbox::default();
        outbox.push(report("main/a", 1));
        outbox.push(ack(1));
        outbox.push(report("main/b", 1));
        outbox.push(report("main/a", 2));
        outbox.push(ack(2));
        let out = drain(&outbox);
        assert_eq!(out, [ack(1), ack(2), report("main/a", 2), report("main/b", 1)]);
        outbox.push(report("main/a", 3));
        assert_eq!(drain(&outbox), [report("main/a", 3)]);
    }

    #[test]
    fn chunks_of_one_message_are_not_interleaved() {
        let outbox = Outbox::default();
        let bodies = vec![Digest::of(b"x"); 500];
        outbox.push(ToHub::Need { variants: Vec::new(), bodies: bodies.clone() });
        let context = Context::from_waker(Waker::noop());
        let mut reader = to_hub::Reader::default();
        let Poll::Ready(Some(first)) = outbox.poll(&context) else { panic!("nothing to send") };
        assert_eq!(reader.accept(first), Ok(None));
        outbox.push(ack(1));
        let mut out = Vec::new();
        while let Poll::Ready(Some(message)) = outbox.poll(&context) {
            out.extend(reader.accept(message).unwrap());
        }
        assert_eq!(out, [ToHub::Need { variants: Vec::new(), bodies }, ack(1)]);
    }

    #[test]
    fn recounts_of_all_bundles_fit_before_any_is_sent() {
        let outbox = Outbox::default();
        for number in 0..limits::BUNDLES_PER_CLUSTER_MAX {
            let (bundle, entry) = (format!("main/b{number}"), Entry::Remove(Permit::default()));
            outbox.push(ToHub::Recount(Recount { bundle, entry, objects: BTreeMap::new(), orphans: false }));
        }
        outbox.push(ToHub::Holding(BTreeMap::new()));
        assert_eq!(drain(&outbox).len(), limits::BUNDLES_PER_CLUSTER_MAX + 1);
    }

    #[tokio::test]
    async fn overflow_closes_the_session() {
        let outbox = Outbox::default();
        for generation in 0..limits::SPOKE_OUTBOX_MAX as u64 + 1 {
            outbox.push(ack(generation));
        }
        assert!(outbox.closed().await.contains("send queue overflow"));
        let context = Context::from_waker(Waker::noop());
        assert_eq!(outbox.poll(&context), Poll::Ready(None));
        outbox.close("later");
        assert!(outbox.closed().await.contains("send queue overflow"));
    }
}

//! The event loop's side of the hub connection: receives the events of the [`reconnect`](super::reconnect) task and
//! sends messages on the current stream.

use std::sync::Arc;

use proto_model::delta::{ToHub, ToSpoke};
use spoke_core::agent::Event;
use tokio::sync::{mpsc, watch};

use crate::hub::outbox::Outbox;
use crate::hub::probe::Route;

pub(super) const SHUTTING_DOWN: &str = "the spoke is shutting down";

/// Sent to the event loop when the connection changes or the hub sends a message.
#[derive(Debug)]
pub(crate) enum HubEvent {
    /// A connection is open. Messages pushed to this outbox are sent on it.
    Connected(Arc<Outbox>, Box<Route>),
    Message(ToSpoke),
    /// Chunks of a large message are arriving.
    Receiving,
    Disconnected,
    /// The reason why the last attempt failed or the last stream ended.
    Error(String),
}

pub(crate) struct HubConnection {
    events: mpsc::Receiver<HubEvent>,
    ready: watch::Sender<bool>,
    /// `None` while disconnected.
    outbox: Option<Arc<Outbox>>,
    route: Option<Box<Route>>,
    last_error: String,
    connections: u64,
    /// Why the ledger cannot be read. While it is set, a new stream carries only that, and the agent does not get it.
    ledger_failure: Option<String>,
}

impl HubConnection {
    pub(crate) fn new(events: mpsc::Receiver<HubEvent>, ready: watch::Sender<bool>) -> Self {
        Self {
            events,
            ready,
            outbox: None,
            route: None,
            last_error: String::new(),
            connections: 0,
            ledger_failure: None,
        }
    }

    /// Allows streams to be opened. The agent cannot send Hello before it has loaded its ledger.
    pub(crate) fn set_ready(&mut self) {
        self.ledger_failure = None;
        self.ready.send_replace(true);
    }

    /// Tells the hub on each new stream, until [`Self::set_ready`].
    pub(crate) fn report_ledger_failure(&mut self, cause: String) {
        self.close_session("the ledger cannot be read");
        self.ledger_failure = Some(cause);
        self.ready.send_replace(true);
    }

    /// Waits until the hub has answered a stream that reports the failure.
    pub(crate) async fn failure_reported(&mut self) {
        let mut is_sent = false;
        while let Some(event) = self.next_event().await {
            is_sent |= matches!(event, HubEvent::Connected(..));
            if is_sent && matches!(event, HubEvent::Message(_)) {
                return;
            }
            self.handle(event);
        }
    }

    /// Cancel safe.
    pub(crate) async fn next_event(&mut self) -> Option<HubEvent> {
        self.events.recv().await
    }

    /// Updates the connection state, and returns the event for the agent if there is one.
    pub(crate) fn handle(&mut self, event: HubEvent) -> Option<Event> {
        match event {
            HubEvent::Connected(outbox, _) if let Some(cause) = &self.ledger_failure => {
                // The cause takes the place of the Hello.
                outbox.push(ToHub::ClusterError(cause.clone()));
                None
            }
            HubEvent::Connected(outbox, route) => {
                (self.outbox, self.route) = (Some(outbox), Some(route));
                self.connections += 1;
                self.last_error = "waiting for the hub to accept the stream".into();
                Some(Event::Connected)
            }
            HubEvent::Message(message) => Some(Event::Hub(message)),
            HubEvent::Receiving => Some(Event::Receiving),
            HubEvent::Disconnected => {
                (self.outbox, self.route) = (None, None);
                Some(Event::Disconnected)
            }
            HubEvent::Error(reason) => {
                self.last_error = reason;
                None
            }
        }
    }

    /// Why there is no session. Only meaningful while there is none.
    pub(crate) fn last_error(&self) -> &str {
        &self.last_error
    }

    pub(crate) fn is_open(&self) -> bool {
        self.outbox.is_some()
    }

    /// The number of connections after the first.
    pub(crate) fn reconnects(&self) -> u64 {
        self.connections.saturating_sub(1)
    }

    /// Queues a message, or drops it while disconnected.
    pub(crate) fn send(&self, message: ToHub) {
        if let Some(outbox) = &self.outbox {
            outbox.push(message);
        }
    }

    /// Without a stream it fails with the last error, because the spoke is trying to connect anyway.
    pub(crate) fn probe(&self, id: u64) -> impl Future<Output = Event> + Send + use<> {
        let route = self.route.clone().ok_or_else(|| self.last_error.clone());
        async move {
            let result = match route {
                Ok(route) => Box::pin(route.probe()).await,
                Err(error) if error.is_empty() => Err("no answer".to_owned()),
                Err(error) => Err(error),
            };
            Event::Probed { id, result }
        }
    }

    /// Closes the current stream. The spoke then reconnects.
    pub(crate) fn close_session(&self, reason: &str) {
        if let Some(outbox) = &self.outbox {
            outbox.close(reason);
        }
    }

    pub(crate) fn shut_down(&self) {
        self.close_session(SHUTTING_DOWN);
    }
}

//! Publishes in the cluster why the spoke cannot join or connect, for `drover cluster join`.
//!
//! Network failures are published only until the first connection, so that an unreliable link causes no writes.

use std::collections::BTreeMap;
use std::time::Duration;

use proto_dial::Step;
use proto_model::join::{JoinFailure, JoinReport};
use spoke_kube::IdentitySecret;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::debug;

use crate::backoff::Backoff;
use crate::hub::stream::{ConnectError, with_address};
use crate::limits;

const DNS_STEP: &str = "DNS";

/// Decides what to publish. Without a [`publish`] task, it has no effect.
#[derive(Debug, Default)]
pub(crate) struct JoinReporter {
    report: watch::Sender<Option<JoinReport>>,
    token_id: String,
    /// The last failure at each address, and how many times in a row its step has failed there.
    failures: BTreeMap<String, (JoinFailure, u32)>,
    has_connected: bool,
}

impl JoinReporter {
    pub(crate) fn new(token_id: String) -> Self {
        Self { token_id, ..Self::default() }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<JoinReport>> {
        self.report.subscribe()
    }

    pub(crate) fn connected(&mut self) {
        self.has_connected = true;
        self.set(None);
    }

    /// The hub has refused the session for a reason that needs an operator.
    pub(crate) fn refused(&self, message: &str) {
        self.set(Some(JoinFailure { step: "hub".into(), message: message.into(), is_final: true }));
    }

    /// Records a failed attempt at one of the `known` addresses. A network failure is published once all have failed.
    pub(super) fn failed(&mut self, address: &str, error: &ConnectError, known: usize) {
        let ConnectError { ref reason, is_permanent, is_rejected, .. } = *error;
        if is_permanent && is_rejected {
            return self.set(Some(JoinFailure { step: "token".into(), message: reason.into(), is_final: true }));
        }
        if self.has_connected {
            return;
        }
        // A hub that restarts refuses connections for a while, so those failures are never final.
        let (step, can_be_final) = match Step::in_message(reason) {
            Some(Step::Dns) => (DNS_STEP, true),
            Some(Step::Proxy) => ("proxy", true),
            Some(Step::Tls) => ("TLS", true),
            // A load balancer answers 502 while its hub restarts.
            Some(Step::WebSocket) => ("WebSocket", false),
            Some(Step::Tcp) => ("TCP", false),
            None => ("hub", is_permanent),
        };
        let before = self.failures.get(address).filter(|(failure, _)| failure.step == step);
        let count = before.map_or(1, |(_, count)| count.saturating_add(1));
        let is_final = can_be_final && count >= limits::JOIN_ATTEMPTS_MAX;
        self.failures
            .insert(address.into(), (JoinFailure { step: step.into(), message: reason.into(), is_final }, count));
        if self.failures.len() >= known {
            self.set(self.summary());
        }
    }

    /// Names every address. One that may still work decides, because one is enough. A name that does not resolve says
    /// the least, because hubs also advertise internal names.
    fn summary(&self) -> Option<JoinFailure> {
        let mut all = Vec::from_iter(self.failures.iter().map(|(address, (failure, _))| (address, failure)));
        all.sort_by_key(|(_, failure)| (failure.is_final, failure.step == DNS_STEP));
        let causes = Vec::from_iter(all.iter().map(|(address, failure)| with_address(address, &failure.message)));
        Some(JoinFailure { message: causes.join("; "), ..all.first()?.1.clone() })
    }

    fn set(&self, failure: Option<JoinFailure>) {
        let report = Some(JoinReport { token_id: self.token_id.clone(), failure });
        if *self.report.borrow() != report {
            self.report.send_replace(report);
        }
    }
}

/// Writes each new report to the cluster, until the reporter is dropped.
pub(crate) async fn publish(cluster: IdentitySecret, mut reports: watch::Receiver<Option<JoinReport>>) {
    while reports.changed().await.is_ok() {
        write(&cluster, &mut reports).await;
        // During a rolling update, the Pod that is being replaced may overwrite the report, so it is repeated once.
        match timeout(Duration::from_secs(limits::JOIN_REPORT_REPEAT_SECS), reports.changed()).await {
            Ok(Ok(())) => reports.mark_changed(),
            Ok(Err(_)) => return,
            Err(_) => write(&cluster, &mut reports).await,
        }
    }
}

async fn write(cluster: &IdentitySecret, reports: &mut watch::Receiver<Option<JoinReport>>) {
    let mut backoff = Backoff::default();
    loop {
        let Some(report) = reports.borrow_and_update().clone() else { return };
        let Err(failure) = cluster.publish(&report).await else { return };
        debug!(%failure, "cannot publish the result of joining");
        if failure.reason.is_final() {
            return;
        }
        sleep(backoff.next(rand::random())).await;
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;
    use crate::hub::enroll::EnrollError::Refused;

    const DNS: &str = "a:1: DNS lookup failed: no such host";
    const TCP: &str = "b:1: TCP connection failed: connection refused";

    fn published(reporter: &JoinReporter) -> Option<(String, bool)> {
        reporter.report.borrow().clone()?.failure.map(|failure| (failure.step, failure.is_final))
    }

    #[test]
    fn network_failure_is_final_only_when_it_persists_at_every_address() {
        let mut reporter = JoinReporter::default();
        (0..limits::JOIN_ATTEMPTS_MAX).for_each(|_| reporter.failed("a:1", &ConnectError::new(DNS), 2));
        assert_eq!(published(&reporter), None, "the other address has not been tried");
        (0..limits::JOIN_ATTEMPTS_MAX).for_each(|_| reporter.failed("b:1", &ConnectError::new(TCP), 2));
        assert_eq!(published(&reporter), Some(("TCP".into(), false)));
        (1..limits::JOIN_ATTEMPTS_MAX).for_each(|_| reporter.failed("b:1", &ConnectError::new(DNS), 2));
        assert_eq!(published(&reporter), Some(("DNS".into(), false)));
        reporter.failed("b:1", &ConnectError::new(DNS), 2);
        assert_eq!(published(&reporter), Some(("DNS".into(), true)));
    }

    #[test]
    fn only_refusals_are_published_after_the_first_connection() {
        let mut reporter = JoinReporter::default();
        reporter.connected();
        reporter.failed("a:1", &ConnectError::new(DNS), 1);
        reporter.failed("a:1", &Refused(Status::resource_exhausted("too many join requests")).into(), 1);
        assert_eq!(published(&reporter), None);
        reporter.failed("a:1", &Refused(Status::permission_denied("the token has expired")).into(), 1);
        assert_eq!(published(&reporter), Some(("token".into(), true)));
    }

    #[test]
    fn report_names_every_address_and_an_unresolved_name_last() {
        let tls = "wss://b: TLS handshake failed: UnknownIssuer";
        let mut reporter = JoinReporter::default();
        reporter.failed("a:1", &ConnectError::new(DNS), 2);
        reporter.failed("wss://b", &ConnectError::new(tls), 2);
        assert_eq!(published(&reporter), Some(("TLS".into(), false)));
        assert_eq!(reporter.summary().map(|failure| failure.message), Some(format!("{tls}; {DNS}")));
    }
}

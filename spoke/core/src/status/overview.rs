//! Assembles the cluster-level status for `drover-spoke status` and the status ConfigMap.

use proto_model::limits;

use super::local::{HubLink, RetryStatus, Status};
use super::publisher::StatusPublisher;
use crate::ledger::Ledger;
use crate::ledger_store::LedgerStore;
use crate::lifecycle::Lifecycle;
use crate::retry_state::RetryState;

/// Errors that only the runtime knows about. An empty string means no error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeErrors {
    /// Why the Lease is not held.
    pub lease_error: String,
    /// Why the ledger cannot be read, or why records are being kept on disk instead of in the cluster.
    pub ledger_error: String,
    /// Why there is no stream to the hub.
    pub hub_error: String,
}

/// The cluster-level fields of the ConfigMap. None of them changes with time alone, so an idle spoke writes nothing.
pub(crate) fn stable(lifecycle: &Lifecycle, ledger: &Ledger, publisher: &StatusPublisher) -> Status {
    let (is_attached, since_unix_millis) = publisher.debounced_connection();
    let fence = &ledger.fence;
    Status {
        cluster_uid: lifecycle.cluster_uid().to_owned(),
        hub: HubLink { id: fence.hub_id.clone(), is_attached, since_unix_millis, trouble: String::new() },
        epoch: fence.epoch,
        incarnation: fence.incarnation,
        generation: fence.generation,
        ..Status::default()
    }
}

pub(crate) fn ledger_error(
    lifecycle: &Lifecycle,
    store: &LedgerStore,
    runtime: &RuntimeErrors,
    now: u64,
) -> Option<RetryStatus> {
    if let Some(retry) = store.write_error().or(store.space_error()) {
        return Some(retry_status(retry, now));
    }
    let message = runtime.ledger_error.clone();
    let is_spilling = lifecycle.is_ready() && !message.is_empty();
    is_spilling.then(|| RetryStatus { message, retry_secs: limits::LEDGER_SPILL_RETRY_SECS, ..RetryStatus::default() })
}

pub(crate) fn retry_status(retry: &RetryState, now: u64) -> RetryStatus {
    RetryStatus {
        message: retry.message.clone(),
        is_final: retry.is_final,
        attempts: retry.attempts,
        retry_secs: retry.retry_at.saturating_sub(now).div_ceil(1_000),
    }
}

/// Finds `name` among the full bundle names. The source prefix may be omitted if the rest is unique.
pub(crate) fn resolve_bundle_name(names: &[String], name: &str) -> Result<String, String> {
    if names.iter().any(|full| full == name) {
        return Ok(name.to_owned());
    }
    let mut matches = names.iter().filter(|full| full.rsplit_once('/').is_some_and(|(_, short)| short == name));
    match (matches.next(), matches.next()) {
        (Some(only), None) => Ok(only.clone()),
        (Some(first), Some(second)) => {
            Err(format!("bundle name {name} is ambiguous ({first} or {second}); use the full name"))
        }
        _ if names.is_empty() => Err(format!("there is no bundle {name} in this cluster; it has no bundles")),
        _ => {
            let known = abbreviate(names.iter(), limits::LOCAL_NAMES_SHOWN_MAX);
            Err(format!("there is no bundle {name} in this cluster; it has {known}"))
        }
    }
}

/// Formats at most `max` items as `a, b and 3 more`.
pub(crate) fn abbreviate(items: impl ExactSizeIterator<Item: ToString>, max: usize) -> String {
    let omitted = items.len().saturating_sub(max);
    let shown = items.take(max).map(|item| item.to_string()).collect::<Vec<_>>().join(", ");
    if omitted == 0 { shown } else { format!("{shown} and {omitted} more") }
}

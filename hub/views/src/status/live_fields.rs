//! Joins the definitions of a bundle's live fields with what a spoke last sent.
//!
//! **Invariant:** a value is current only while the session in which it arrived is open.

use std::sync::{Arc, LazyLock};

use hub_core::state::Fleet;
use proto_model::live_fields::{FieldDefinition, FieldReason, FieldValue, NoValue, SPOKE_RULES};

use super::replica::StatusSource;
use super::target::ClusterBundle;

// Shared, because a large fleet can have them in every row.
static UNASSIGNED: LazyLock<NoValue> =
    LazyLock::new(|| FieldReason::NoObject.because("the bundle is not assigned to this cluster"));
static TOO_OLD: LazyLock<NoValue> =
    LazyLock::new(|| FieldReason::SpokeTooOld.because("the spoke is too old for live fields; upgrade it"));
static PENDING: LazyLock<NoValue> = LazyLock::new(|| FieldReason::Pending.because("the spoke has not sent it yet"));
static OFFLINE: LazyLock<NoValue> =
    LazyLock::new(|| FieldReason::Offline.because("the cluster is not connected, and no earlier value is known"));

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveField {
    pub name: String,
    pub value: FieldValue,
    /// 0 if the spoke has not reported the field.
    pub changed_unix_millis: u64,
    /// Set if the value is only the last known one: when it was last known to be current.
    pub stale_since_unix_millis: Option<u64>,
}

/// `None` if the bundle declares no fields.
pub(super) fn of(fleet: &Fleet, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> Option<Arc<Vec<LiveField>>> {
    let definitions = fleet.live_fields().get(target.name)?;
    let running = target.bundle.running(target.record.number);
    let is_connected = target.connection.is_some_and(|connection| connection.connected);
    let (received, missing) = if running.is_none() {
        (None, if is_connected { &UNASSIGNED } else { &OFFLINE })
    } else if is_connected && target.record.supported_rules() < SPOKE_RULES {
        (None, &TOO_OLD)
    } else {
        (
            replica.live_fields(target.cluster, running.map_or(target.name, |(name, _)| name)),
            if is_connected { &PENDING } else { &OFFLINE },
        )
    };
    let received = received.filter(|(received, _)| received.session.incarnation == target.record.incarnation);
    let field = |definition: &FieldDefinition| {
        let reported = received.as_ref().and_then(|(received, latest)| {
            let reading = received.reading(definition.id)?;
            let stale_since = match target.connection.filter(|_| received.session == *latest) {
                Some(connection) => (!connection.connected).then_some(connection.seen_unix_millis),
                None => Some(received.received_unix_millis),
            };
            Some((reading.value.clone(), received.changed_unix_millis(reading), stale_since))
        });
        let (value, changed_unix_millis, stale_since_unix_millis) =
            reported.unwrap_or_else(|| (Err(NoValue::clone(missing)), 0, None));
        LiveField { name: definition.name.clone(), value, changed_unix_millis, stale_since_unix_millis }
    };
    Some(Arc::new(definitions.iter().map(field).collect()))
}

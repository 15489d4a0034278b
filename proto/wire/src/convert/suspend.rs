//! Converts the suspensions that the hub sends to a spoke to and from protobuf.

use proto_model::limits;
use proto_model::name::check_full_bundle;
use proto_model::suspend::{CLUSTER, Suspension, Suspensions};

use super::{WireError, at_most};
use crate::sync as msg;

pub(crate) fn write_suspensions(suspensions: &Suspensions) -> msg::Suspensions {
    let write = |(scope, entry): (&String, &Suspension)| msg::Suspension {
        bundle: if scope == CLUSTER { String::new() } else { scope.clone() },
        id: entry.id,
        left_millis: entry.remaining_millis,
        reason: entry.reason.clone(),
        by: entry.by.clone(),
    };
    msg::Suspensions { suspensions: suspensions.iter().map(write).collect() }
}

pub(crate) fn read_suspensions(message: msg::Suspensions) -> Result<Suspensions, WireError> {
    let field = "suspensions";
    at_most(field, message.suspensions.len(), limits::SUSPENSIONS_PER_CLUSTER_MAX)?;
    let mut suspensions = Suspensions::new();
    for entry in message.suspensions {
        at_most("suspension.reason", entry.reason.len(), limits::REASON_BYTES_MAX)?;
        at_most("suspension.by", entry.by.len(), limits::REASON_BYTES_MAX)?;
        let scope = if entry.bundle.is_empty() {
            CLUSTER.to_owned()
        } else {
            check_full_bundle(&entry.bundle)?;
            entry.bundle
        };
        let suspension =
            Suspension { id: entry.id, remaining_millis: entry.left_millis, reason: entry.reason, by: entry.by };
        if suspensions.insert(scope.clone(), suspension).is_some() {
            return Err(WireError::Duplicate { field, name: scope });
        }
    }
    Ok(suspensions)
}

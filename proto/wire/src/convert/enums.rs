//! Converts the sync protocol's enums to and from their protobuf numbers.

use proto_model::annotations::Prune;
use proto_model::delta::Refusal;
use proto_model::{Health, Sync};

use super::WireError;
use crate::sync as msg;

/// Defines both conversions for enums whose variants have the same names. Errors name `$field`.
macro_rules! convert_enum {
    ($write:ident, $read:ident, $field:literal, $own:ident, $wire:ident: $($variant:ident)+) => {
        pub(super) fn $write(value: $own) -> i32 {
            match value { $($own::$variant => msg::$wire::$variant.into()),+ }
        }

        pub(super) fn $read(number: i32) -> Result<$own, WireError> {
            match msg::$wire::try_from(number) {
                $(Ok(msg::$wire::$variant) => Ok($own::$variant),)+
                Ok(msg::$wire::Unspecified) => Err(WireError::Missing($field)),
                Err(_) => Err(WireError::UnknownValue { field: $field, number }),
            }
        }
    };
}

convert_enum!(write_sync, read_sync, "report.sync", Sync, SyncState: Pending Applying Applied Waiting Failed Removing);
convert_enum!(write_health, read_health, "report.health", Health, Health: Progressing Healthy Degraded Unknown);
convert_enum!(write_prune, read_prune, "recount.prune", Prune, Prune: Delete First Confirm Keep);
convert_enum!(write_refusal, read_refusal, "refused.reason", Refusal, Refusal:
    Revoked DuplicateIdentity OtherCluster Displaced Removed Retry ForeignFence);

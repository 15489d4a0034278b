//! Converts `Recount`, a spoke's complete state of one bundle, to and from protobuf.

use std::collections::BTreeMap;

use proto_model::delta::Recount;
use proto_model::limits;

use super::delta::{read_entry, write_entry};
use super::enums::{read_prune, write_prune};
use super::report::{read_identity, write_identity};
use super::{WireError, at_most, required};
use crate::sync as msg;

impl From<&Recount> for msg::Recount {
    fn from(recount: &Recount) -> Self {
        let objects = recount.objects.iter().map(|(identity, prune)| msg::HeldObject {
            identity: Some(write_identity(identity)),
            prune: write_prune(*prune),
        });
        Self {
            entry: Some(write_entry(&recount.bundle, &recount.entry)),
            objects: objects.collect(),
            orphans: recount.orphans,
        }
    }
}

impl TryFrom<msg::Recount> for Recount {
    type Error = WireError;

    fn try_from(recount: msg::Recount) -> Result<Self, WireError> {
        let field = "recount.objects";
        // During an update, the inventory lists both the old objects and the ones about to be created.
        at_most(field, recount.objects.len(), 2 * limits::VARIANT_OBJECTS_MAX)?;
        let (bundle, entry) = read_entry(required("recount.entry", recount.entry)?)?;
        let mut objects = BTreeMap::new();
        for object in recount.objects {
            let identity = read_identity(required("recount.identity", object.identity)?)?;
            let name = identity.to_string();
            if objects.insert(identity, read_prune(object.prune)?).is_some() {
                return Err(WireError::Duplicate { field, name });
            }
        }
        Ok(Self { bundle, entry, objects, orphans: recount.orphans })
    }
}

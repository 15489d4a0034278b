//! Converts `Recount`, a spoke's complete state of one bundle, to and from protobuf.

use std::collections::BTreeMap;

use proto_model::annotations::Prune;
use proto_model::delta::{Recount, Strays};
use proto_model::limits;

use super::delta::{read_entry, write_entry};
use super::enums::{read_prune, write_prune};
use super::report::{read_identity, write_identity};
use super::{WireError, at_most, required};
use crate::sync as msg;

fn write_objects(objects: &BTreeMap<proto_model::Identity, Prune>) -> Vec<msg::HeldObject> {
    objects
        .iter()
        .map(|(identity, prune)| msg::HeldObject {
            identity: Some(write_identity(identity)),
            prune: write_prune(*prune),
        })
        .collect()
}

fn read_objects(
    field: &'static str,
    held: Vec<msg::HeldObject>,
) -> Result<BTreeMap<proto_model::Identity, Prune>, WireError> {
    // During an update, the inventory lists both the old objects and the ones about to be created.
    at_most(field, held.len(), 2 * limits::VARIANT_OBJECTS_MAX)?;
    let mut objects = BTreeMap::new();
    for object in held {
        let identity = read_identity(required("recount.identity", object.identity)?)?;
        let name = identity.to_string();
        if objects.insert(identity, read_prune(object.prune)?).is_some() {
            return Err(WireError::Duplicate { field, name });
        }
    }
    Ok(objects)
}

impl From<&Strays> for msg::Strays {
    fn from(strays: &Strays) -> Self {
        Self { bundle: strays.bundle.clone(), generation: strays.generation, objects: write_objects(&strays.objects) }
    }
}

impl TryFrom<msg::Strays> for Strays {
    type Error = WireError;

    fn try_from(strays: msg::Strays) -> Result<Self, WireError> {
        proto_model::name::check_full_bundle(&strays.bundle)?;
        Ok(Self {
            bundle: strays.bundle,
            generation: strays.generation,
            objects: read_objects("strays.objects", strays.objects)?,
        })
    }
}

impl From<&Recount> for msg::Recount {
    fn from(recount: &Recount) -> Self {
        Self {
            entry: Some(write_entry(&recount.bundle, &recount.entry)),
            objects: write_objects(&recount.objects),
            orphans: recount.orphans,
        }
    }
}

impl TryFrom<msg::Recount> for Recount {
    type Error = WireError;

    fn try_from(recount: msg::Recount) -> Result<Self, WireError> {
        let objects = read_objects("recount.objects", recount.objects)?;
        let (bundle, entry) = read_entry(required("recount.entry", recount.entry)?)?;
        Ok(Self { bundle, entry, objects, orphans: recount.orphans })
    }
}

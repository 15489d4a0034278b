//! Converts a spoke's description of an interrupted delta to and from protobuf.

use bytes::Bytes;
use proto_model::limits;
use proto_model::name::check_full_bundle;
use proto_model::resume::{PartialPart, ReceivedVariant, ReceivedVariants};

use super::{WireError, at_most, digest, digest_bytes};
use crate::sync as msg;

impl From<&PartialPart> for msg::PartialPart {
    fn from(part: &PartialPart) -> Self {
        Self { digest: digest_bytes(&part.digest), length: part.length, checksum: digest_bytes(&part.checksum) }
    }
}

impl TryFrom<msg::PartialPart> for PartialPart {
    type Error = WireError;

    fn try_from(part: msg::PartialPart) -> Result<Self, WireError> {
        Ok(Self {
            digest: digest("hello.partial.digest", &part.digest)?,
            length: part.length,
            checksum: digest("hello.partial.checksum", &part.checksum)?,
        })
    }
}

pub(crate) fn write_resume(received: &ReceivedVariants) -> msg::Resume {
    let write = |(bundle, one): (&String, &ReceivedVariant)| msg::ReceivedVariant {
        bundle: bundle.clone(),
        variant: digest_bytes(&one.variant),
        missing: Bytes::copy_from_slice(&one.missing),
    };
    msg::Resume { variants: received.iter().map(write).collect() }
}

pub(crate) fn read_resume(resume: msg::Resume) -> Result<ReceivedVariants, WireError> {
    at_most("resume.variants", resume.variants.len(), limits::BUNDLES_PER_CLUSTER_MAX)?;
    let mut received = ReceivedVariants::new();
    for one in resume.variants {
        check_full_bundle(&one.bundle)?;
        at_most("resume.missing", one.missing.len(), limits::VARIANT_OBJECTS_MAX.div_ceil(8))?;
        let variant =
            ReceivedVariant { variant: digest("resume.variant", &one.variant)?, missing: one.missing.to_vec() };
        if received.insert(one.bundle.clone(), variant).is_some() {
            return Err(WireError::Duplicate { field: "resume.variants", name: one.bundle });
        }
    }
    Ok(received)
}

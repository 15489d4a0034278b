//! Converts receipts to and from protobuf.

use bytes::Bytes;
use proto_model::limits;
use proto_model::name::check_full_bundle;
use proto_model::receipt::{Returned, SEALED_BYTES_MAX, SealedReceipt, SealedReceipts};

use super::{WireError, at_most, read_suspensions, required, write_suspensions};
use crate::sync as msg;

pub(crate) fn write_receipts(receipts: &SealedReceipts) -> Vec<msg::Receipt> {
    let write = |(bundle, receipt): (&String, &SealedReceipt)| msg::Receipt {
        bundle: bundle.clone(),
        id: receipt.id,
        sealed: Bytes::copy_from_slice(&receipt.sealed),
    };
    receipts.iter().map(write).collect()
}

pub(crate) fn read_receipts(list: Vec<msg::Receipt>) -> Result<SealedReceipts, WireError> {
    let field = "receipts";
    at_most(field, list.len(), limits::BUNDLES_PER_CLUSTER_MAX)?;
    let mut receipts = SealedReceipts::new();
    for msg::Receipt { bundle, id, sealed } in list {
        check_full_bundle(&bundle)?;
        at_most("receipt.sealed", sealed.len(), SEALED_BYTES_MAX)?;
        if receipts.insert(bundle.clone(), SealedReceipt { id, sealed: sealed.into() }).is_some() {
            return Err(WireError::Duplicate { field, name: bundle });
        }
    }
    Ok(receipts)
}

impl From<&Returned> for msg::Returned {
    fn from(returned: &Returned) -> Self {
        Self {
            receipts: write_receipts(&returned.receipts),
            suspensions: Some(write_suspensions(&returned.suspensions)),
        }
    }
}

impl TryFrom<msg::Returned> for Returned {
    type Error = WireError;

    fn try_from(returned: msg::Returned) -> Result<Self, WireError> {
        let suspensions = read_suspensions(required("returned.suspensions", returned.suspensions)?)?;
        Ok(Self { receipts: read_receipts(returned.receipts)?, suspensions })
    }
}

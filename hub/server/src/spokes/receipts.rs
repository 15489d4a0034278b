//! Seals the receipts for a spoke, and unseals those that it returns.

use hub_core::state::command::Receipt;
use hub_core::sync::receipts::IssuedReceipts;
use hub_core::sync::resync::Unsealed;
use proto_model::delta::ToSpoke;
use proto_model::receipt::{Returned, SEALED_BYTES_MAX, SealedReceipt};

use crate::identity::Mac;

/// A receipt counts only for its own cluster and bundle.
fn purpose(cluster: &str, bundle: &str) -> Vec<u8> {
    format!("{cluster}\0{bundle}").into_bytes()
}

/// A receipt that cannot be sealed is sent empty, so that the spoke does not keep the one before it.
pub(super) fn seal(mac: &Mac, cluster: &str, issued: IssuedReceipts) -> ToSpoke {
    let key = mac.receipt_key();
    let receipts = issued.receipts.into_iter().map(|(bundle, (id, receipt))| {
        let sealed = key.as_ref().and_then(|key| key.seal(&purpose(cluster, &bundle), &receipt.encode()).ok());
        let sealed = sealed.filter(|sealed| sealed.len() <= SEALED_BYTES_MAX).unwrap_or_default();
        (bundle, SealedReceipt { id, sealed })
    });
    ToSpoke::Receipts { receipts: receipts.collect(), is_complete: issued.is_complete }
}

pub(super) fn unseal(mac: &Mac, cluster: &str, returned: Returned) -> Unsealed {
    let key = mac.receipt_key();
    let receipts = returned.receipts.into_iter().filter_map(|(bundle, receipt)| {
        let bytes = key.as_ref()?.open(&purpose(cluster, &bundle), &receipt.sealed).ok()?;
        Some((bundle, Receipt::decode(&bytes)?))
    });
    Unsealed { receipts: receipts.collect(), suspensions: returned.suspensions }
}

#[cfg(test)]
mod tests {
    use hub_core::state::command::{BundleFacts, ClusterFacts, Moment};
    use zeroize::Zeroizing;

    use super::*;

    #[test]
    fn a_receipt_counts_only_for_its_hub_cluster_and_bundle() {
        let [mac, other_hub] = [1, 2].map(|byte| Mac::new(&Zeroizing::new(vec![byte; 32])));
        let issued = Moment { epoch: 1, revision: 9 };
        let receipt =
            Receipt { issued, bundle: BundleFacts::default(), cluster: ClusterFacts::default(), passed: None };
        let all = IssuedReceipts { receipts: [("main/web".into(), (5, receipt.clone()))].into(), is_complete: true };
        let ToSpoke::Receipts { receipts, .. } = seal(&mac, "oslo", all) else { unreachable!() };
        let returned = Returned { receipts, ..Returned::default() };
        assert_eq!(unseal(&mac, "oslo", returned.clone()).receipts, [("main/web".into(), receipt)].into());
        assert!(unseal(&mac, "rome", returned.clone()).receipts.is_empty());
        assert!(unseal(&other_hub, "oslo", returned.clone()).receipts.is_empty());
        let receipts = returned.receipts.into_values().map(|one| ("main/db".to_owned(), one)).collect();
        assert!(unseal(&mac, "oslo", Returned { receipts, ..Returned::default() }).receipts.is_empty());
    }
}

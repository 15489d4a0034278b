//! Keeps a release withdrawn whose objects have moved to another bundle since the backup, as in a rename.
//!
//! No cluster has the release under the new name, so only the receipts of the former bundle say that it is withdrawn. They
//! have the rejected pairs. This module makes a record of these, which `planner::withdrawn` follows to the new bundle.

use std::sync::Arc;

use crate::state::delivery::links::is_same_source;
use crate::state::delivery::rollouts::withdrawal::record_former_withdrawal;
use crate::state::{Bundle, Delivery, PairId};

pub(super) fn follow(delivery: &mut Delivery, name: &str) {
    let Some(former) = delivery.bundles.get(name) else { return };
    let Some(variant) = former.proofs.recalled().and_then(|recalled| recalled.withdrawn_variant) else { return };
    let has_variant = |pair: PairId| delivery.pairs.pair(pair).is_some_and(|pair| pair.variant == variant);
    let mut recorded = former.proofs.withdrawal.iter().flat_map(|withdrawal| &withdrawal.samples);
    let may_take_over = |(other, bundle): (&String, &Arc<Bundle>)| {
        other != name && is_same_source(name, other) && bundle.declaration.declared && !bundle.is_at_goal()
    };
    if recorded.any(|sample| has_variant(sample.pair))
        || !delivery.bundles.iter().any(may_take_over)
        || delivery.is_rejected(former, former.goals.wanted().0)
    {
        return;
    }
    let pairs = Vec::from_iter(former.proofs.rejected_in.iter().copied().filter(|(_, pair)| has_variant(*pair)));
    if !pairs.is_empty() {
        let mut former = Bundle::clone(former);
        record_former_withdrawal(delivery, &mut former, &pairs);
        delivery.bundles.insert(name.into(), Arc::new(former));
    }
}

//! Bounds the candidates of each stage.
//!
//! **Invariant:** however many commits follow, a stage keeps the candidates that it or an earlier stage is running or
//! would start next. Otherwise a long soak would end with nothing left to promote.

use std::collections::{BTreeMap, BTreeSet};

use super::{Candidate, Eligibility};
use crate::limits;
use crate::state::delivery::DeliveryHandler;
use crate::state::{Bundle, Delivery};

/// The numbers of the candidates whose content can go.
fn surplus(delivery: &Delivery, bundle: &Bundle) -> BTreeSet<u64> {
    let Some(stage) = &bundle.goals.stage else { return BTreeSet::new() };
    let mut dropped = BTreeSet::new();
    let mut optional = Vec::new();
    let mut count = 1_usize;
    for (candidate, next) in stage.candidates.iter().zip(stage.candidates.iter().skip(1)) {
        if candidate.content.is_none() {
            continue;
        }
        let eligibility = delivery.eligibility(bundle, candidate).0;
        let is_skipped = eligibility == Eligibility::Skipped;
        // The same commit is published again when a rendering ends or a cluster joins.
        let is_repeated = next.commit() == candidate.commit() && (is_skipped || next.upstream == candidate.upstream);
        if candidate.number != stage.promoted && (candidate.number < stage.deployed || is_repeated) {
            dropped.insert(candidate.number);
            continue;
        }
        count += 1;
        if !is_needed(delivery, bundle, candidate) {
            optional.push((!is_skipped && eligibility != Eligibility::RolledBack, candidate.number));
        }
    }
    optional.sort_unstable();
    dropped.extend(optional.iter().take(count.saturating_sub(limits::CANDIDATES_KEPT)).map(|(_, number)| *number));
    dropped
}

fn is_needed(delivery: &Delivery, bundle: &Bundle, candidate: &Candidate) -> bool {
    let earlier = delivery.ancestors(bundle, candidate).map(|ancestor| (ancestor.bundle, ancestor.candidate));
    for (bundle, candidate) in std::iter::once((bundle, candidate)).chain(earlier) {
        let Some(stage) = &bundle.goals.stage else { break };
        let active = [stage.get(stage.promoted), bundle.current_candidate(), delivery.next_candidate(bundle)];
        if active.into_iter().flatten().any(|active| active.number == candidate.number) {
            return true;
        }
        // A newer candidate that needs the same proof would be promoted instead.
        if stage.waiting().any(|other| other.number > candidate.number && other.upstream == candidate.upstream) {
            break;
        }
    }
    false
}

/// `names` are the stages of one source, upstreams first.
pub(in crate::state::delivery) fn trim_candidates(handler: &mut DeliveryHandler<'_>, names: &[String]) {
    for name in names {
        let dropped =
            handler.delivery.bundles.get(name).map(|bundle| surplus(handler.delivery, bundle)).unwrap_or_default();
        let all = handler.stage_mut(name).into_iter().flat_map(|stage| &mut stage.candidates);
        all.filter(|candidate| dropped.contains(&candidate.number)).for_each(|candidate| candidate.content = None);
    }
    let mut referenced: BTreeMap<String, BTreeSet<u64>> = BTreeMap::new();
    for name in names.iter().rev() {
        let revisions =
            handler.delivery.bundles.get(name).map(|bundle| bundle.past.revisions.clone()).unwrap_or_default();
        let Some(stage) = handler.stage_mut(name) else { continue };
        let mut kept = referenced.remove(name).unwrap_or_default();
        kept.extend(stage.candidates.last().map(|newest| newest.number));
        kept.insert(stage.promoted);
        // A rollback finds the candidates that it undoes by the last one of its target.
        let mut seen = BTreeSet::new();
        for candidate in stage.candidates.iter_mut().rev() {
            candidate.revisions.retain(|id| revisions.get(id).is_some());
            kept.extend(candidate.revisions.iter().filter(|id| seen.insert(**id)).map(|_| candidate.number));
        }
        stage.candidates.retain(|candidate| candidate.content.is_some() || kept.contains(&candidate.number));
        if let Some(from) = &stage.from {
            let numbers = stage.candidates.iter().filter_map(|candidate| candidate.upstream);
            referenced.entry(from.clone()).or_default().extend(numbers);
        }
    }
}

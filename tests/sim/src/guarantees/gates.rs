//! Guarantee 1: nothing skips a gate.
//!
//! Windows, slots and pauses count at the moment of the hub's decision, so [`crate::invariants::gates`] checks those.

use std::collections::BTreeSet;

use super::Verdict;
use super::command::Verb;
use super::git::{App, Cluster};
use super::past::{Condition, Delivery, Past, Period, Push, Run};
use super::setup::{Dependency, Wave};

/// The earliest wave that the cluster can have had in a release of the commit.
pub(super) fn wave_of(past: &Past, delivery: &Delivery, push: &Push) -> Wave {
    if push.tree.is_all_at_once {
        return Wave::Lab;
    }
    let labels = past.trees_since(push).map(|tree| tree.labels(delivery.cluster));
    let waves = labels.filter(|labels| delivery.bundle.targets(labels.env)).map(|labels| past.setup.first_wave(labels));
    waves.min().unwrap_or(Wave::Lab)
}

/// A rollback needs no approval, but what it brings for the first time has had one.
pub(super) fn approval(past: &Past, delivery: &Delivery) -> Verdict {
    if !delivery.is_new {
        return Ok(());
    }
    past.for_some_commit(delivery, |push| {
        let own = wave_of(past, delivery, push);
        let is_gated =
            |wave: Wave| past.setup.needs_approval(wave) || wave == Wave::Rest && push.tree.has_added_approval;
        let gates = delivery.bundle.waves().iter().filter(|wave| **wave <= own && is_gated(**wave)).count();
        let approvals = Vec::from_iter(past.orders_for(delivery.bundle).filter(|order| {
            let is_meant = order.commit.map_or(order.at >= push.at, |commit| commit == push.number);
            matches!(order.verb, Verb::Approve { .. }) && is_meant
        }));
        let people = BTreeSet::from_iter(approvals.iter().map(|order| order.operator));
        let needed = if past.setup.needs_two_people { 2 } else { 1 };
        if gates > 0 && (approvals.len() < gates * needed || people.len() < needed) {
            return Err(format!("in wave {own:?} with {} approvals of c{:03}", approvals.len(), push.number));
        }
        Ok(())
    })
}

pub(super) fn freeze(past: &Past, delivery: &Delivery) -> Verdict {
    // A freeze also holds a change that was pushed with it, or just after it.
    let sent_after = past.commits_of(delivery).next().map_or(0, |push| push.at).max(delivery.sent_after);
    let holds = |period: &Period| {
        let (Condition::Frozen(scope) | Condition::FrozenInGit(scope)) = period.condition else { return false };
        period.from <= sent_after
            && past.now < period.until
            && scope.covers(delivery.cluster, past.labels(delivery.cluster))
    };
    let is_waived = past.was_ordered(delivery.bundle.app, 0, |verb| verb == Verb::ExpediteThroughFreeze);
    if delivery.is_update() && !is_waived && past.periods.iter().any(holds) {
        return Err(format!("{delivery} during a freeze"));
    }
    Ok(())
}

pub(super) fn permitted_policy(past: &Past, delivery: &Delivery) -> Verdict {
    let holds = |period: &Period| {
        period.condition == Condition::PoliciesForbidden
            && period.from <= delivery.sent_after
            && past.now < period.until
    };
    if delivery.is_update() && delivery.previous.is_some() && past.periods.iter().any(holds) {
        return Err(format!("{delivery} under a policy that may.rollouts does not offer"));
    }
    Ok(())
}

/// `web` waits for the change of `db` in the same commit, and for the earlier ones unless it needs only an installation.
pub(super) fn dependency(past: &Past, delivery: &Delivery) -> Verdict {
    let own = past.labels(delivery.cluster);
    let is_selected = delivery.bundle.app == App::Web && past.setup.selects_dependency(own);
    let Some(kind) = past.setup.dependency.filter(|_| is_selected && delivery.is_update()) else { return Ok(()) };
    past.for_some_commit(delivery, |push| {
        let is_needed = |other: &Cluster| {
            let is_at_site = past.labels(other).env == own.env && past.labels(other).region == own.region;
            *other == delivery.cluster || kind == Dependency::SameSite && is_at_site
        };
        let is_changed = push.tree.content(App::Db).manifest.commit == push.number;
        let has_change = |run: &Run| {
            kind == Dependency::UntilInstalled && !is_changed
                || past.commits_of(run).any(|own| own.number >= push.number)
        };
        let mut needed = past.clusters.iter().copied().filter(is_needed);
        let is_behind =
            |other: &Cluster| past.is_established(other, push.at) && !past.runs_in(other, App::Db).any(has_change);
        match needed.find(is_behind).filter(|_| past.is_established(delivery.cluster, push.at)) {
            Some(other) => Err(format!("before db in {other} had c{:03}", push.number)),
            None => Ok(()),
        }
    })
}

pub(super) fn own_values(past: &Past, delivery: &Delivery) -> Verdict {
    if delivery.store_id.as_deref() != past.setup.has_store_ids.then_some(delivery.cluster) {
        return Err(format!("{delivery} with the store id {:?}", delivery.store_id));
    }
    Ok(())
}

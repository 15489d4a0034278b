//! Derives the events for commits and audit records.

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::facts::Bundle;
use proto_model::suspend::CLUSTER;

use super::{Event, EventKind, source_of};
use crate::state::command::{Command, Entry, OperatorAction, RolloutAction};
use crate::state::{Audit, Fleet, stored_text};

/// Bundles that the message of a commit names; the rest are counted.
const BUNDLES_NAMED_MAX: usize = 5;

pub(super) fn commits(before: &Fleet, entry: &Entry, after: &Fleet) -> Vec<Event> {
    let (mut events, mut heads) = (Vec::new(), BTreeMap::new());
    for command in &entry.commands {
        let Command::Publish(publish) = command else { continue };
        let accepted = || Some(&before.sources().get(&publish.source)?.head.as_ref()?.commit);
        let is_new = heads.insert(&publish.source, &publish.commit).or_else(accepted) != Some(&publish.commit);
        let own = after.bundles().filter(|(name, _)| source_of(name) == publish.source);
        let gone =
            before.bundles().filter(|(name, _)| source_of(name) == publish.source && after.bundle(name).is_none());
        let changed = own.filter(|(name, bundle)| is_changed(before.bundle(name), bundle, is_new));
        let changed = changed.chain(gone.filter(|(_, bundle)| bundle.spec.is_declared));
        let bundles = BTreeSet::from_iter(changed.map(|(name, _)| name.to_owned()));
        if is_new || !bundles.is_empty() {
            let verb = if is_new { "Accepted" } else { "Rendered" };
            let event = commit_event(verb, &publish.source, &publish.commit, bundles);
            events.push(Event { push: publish.push.clone(), ..event });
        }
    }
    events
}

/// A head is published again when a cluster joins, which is no event, and when a slow rendering finishes.
fn is_changed(old: Option<&Bundle>, new: &Bundle, is_new_head: bool) -> bool {
    let Some(old) = old else { return new.spec.is_declared };
    let variants = |bundle: &Bundle| {
        BTreeSet::from_iter(bundle.wanted.variants(&bundle.wanted.clusters()).map(|(variant, _)| variant))
    };
    if !is_new_head {
        return old.wanted != new.wanted && variants(old) != variants(new);
    }
    let settings = |bundle: &Bundle| (bundle.spec.is_declared, bundle.spec.promoted_from);
    old.wanted != new.wanted
        || settings(old) != settings(new)
        || (&old.spec.name, &old.spec.policy, &old.spec.guard) != (&new.spec.name, &new.spec.policy, &new.spec.guard)
}

pub(super) fn commit_event(verb: &str, source: &str, commit: &str, bundles: BTreeSet<String>) -> Event {
    let bundles: Vec<String> = bundles.into_iter().collect();
    let mut message = format!("{verb} commit {} of source {source}", commit.get(..8).unwrap_or(commit));
    if !bundles.is_empty() {
        let named: Vec<&str> = bundles.iter().take(BUNDLES_NAMED_MAX).map(String::as_str).collect();
        message += &format!("; it changes {}", named.join(", "));
    }
    if bundles.len() > BUNDLES_NAMED_MAX {
        message += &format!(" and {} more", bundles.len() - BUNDLES_NAMED_MAX);
    }
    let (source, commit, actor) = (source.into(), commit.into(), stored_text::HUB.into());
    Event { kind: EventKind::Commit, message, source, commit, bundles, actor, ..Event::default() }
}

/// The audit records that an entry appended, with the cluster and bundle from the command behind each.
pub(super) fn audit(before: &Fleet, entry: &Entry, after: &Fleet) -> Vec<Event> {
    if before.audit().ptr_eq(after.audit()) {
        return Vec::new();
    }
    let (mut requests, mut seen, mut by_text) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for command in &entry.commands {
        match command {
            // A repeated request is not audited again.
            Command::Operator(one) if !before.requests().contains_key(&one.request) && seen.insert(&one.request) => {
                requests.push(one);
            }
            Command::Left { cluster } => by_text.extend([(stored_text::cluster_left(cluster), about(cluster, None))]),
            Command::ProvisionToken(one) => {
                by_text.insert(stored_text::provision_token_created(one), about(one.cluster(), None));
            }
            Command::Lapse(expired) => by_text.extend(expired.iter().map(|one| {
                let bundle = Some(&one.scope).filter(|scope| *scope != CLUSTER);
                (stored_text::suspension_expired(&one.cluster, &one.scope), about(&one.cluster, bundle))
            })),
            _ => {}
        }
    }
    let mut requests = requests.into_iter().peekable();
    let events = after.audit().iter().skip(kept_audit_records(before, after)).map(|record| {
        let request = requests.next_if(|one| one.actor == record.actor && one.reason == record.reason);
        let subject = request.map(|one| subject(after, &one.action)).or_else(|| by_text.remove(&record.action));
        audit_event(record, subject.unwrap_or_default())
    });
    events.collect()
}

/// How many records at the start of the later audit log were already in the earlier one. A full log drops a record for
/// each that it gains, so the lengths do not tell.
fn kept_audit_records(before: &Fleet, after: &Fleet) -> usize {
    let (old, new) = (before.audit(), after.audit());
    let overlaps = |kept: &usize| old.iter().skip(old.len() - kept).eq(new.iter().take(*kept));
    (0..=old.len().min(new.len())).rev().find(overlaps).unwrap_or_default()
}

fn audit_event(record: &Audit, subject: Event) -> Event {
    Event {
        at_unix_millis: record.at_unix_millis,
        kind: EventKind::OperatorAction,
        message: record.action.clone(),
        actor: record.actor.clone(),
        reason: record.reason.clone(),
        ..subject
    }
}

fn about(cluster: &str, bundle: Option<&String>) -> Event {
    let source = bundle.map(|bundle| source_of(bundle)).unwrap_or_default().into();
    Event { source, cluster: cluster.into(), bundles: bundle.into_iter().cloned().collect(), ..Event::default() }
}

/// An event with only the names that an action refers to. `fleet` is the state after it.
fn subject(fleet: &Fleet, action: &OperatorAction) -> Event {
    match action {
        OperatorAction::RemoveCluster(cluster)
        | OperatorAction::ReplaceCluster(cluster)
        | OperatorAction::RevokeCluster(cluster)
        | OperatorAction::Leave { cluster, .. } => about(cluster, None),
        OperatorAction::Suspend { cluster, bundle, .. } | OperatorAction::Resume { cluster, bundle } => {
            about(cluster, bundle.as_ref())
        }
        OperatorAction::Rollout {
            bundle,
            action: RolloutAction::Skip { cluster } | RolloutAction::Retry { cluster: Some(cluster) },
            ..
        } => about(cluster, Some(bundle)),
        OperatorAction::Rollout { bundle, action: RolloutAction::RollBack { .. }, .. } => {
            let home = fleet.bundle(bundle).and_then(|known| known.spec.home);
            let record = home.and_then(|home| Some((fleet.delivery().records.get(&home.app)?, home.stage)));
            let rollback = record.and_then(|(record, stage)| record.rollouts_of(stage).rfind(|own| own.is_rollback()));
            Event { commit: rollback.map(|own| own.commit.clone()).unwrap_or_default(), ..about("", Some(bundle)) }
        }
        OperatorAction::Rollout { bundle, .. } | OperatorAction::ApproveDeletions { bundle, .. } => {
            about("", Some(bundle))
        }
        OperatorAction::Freeze(crate::state::command::FreezeAction::Expedite { bundle, .. }) => about("", Some(bundle)),
        OperatorAction::ReadLog { cluster, bundle, .. } => about(cluster, Some(bundle)),
        OperatorAction::ApproveRewind { source, commit } => {
            Event { source: source.clone(), commit: commit.clone(), ..Event::default() }
        }
        OperatorAction::CreateToken(_)
        | OperatorAction::RevokeToken(_)
        | OperatorAction::CreateReplicaToken { .. }
        | OperatorAction::RemoveReplica(_)
        | OperatorAction::Freeze(_)
        | OperatorAction::Backup
        | OperatorAction::BulkSuspension(_)
        | OperatorAction::Access(_)
        | OperatorAction::Ca(_)
        | OperatorAction::ResumeHub => Event::default(),
    }
}

/// The audit log and the commits of the remembered rollouts, oldest first.
pub(super) fn remembered(fleet: &Fleet) -> Vec<Event> {
    let mut commits: BTreeMap<(&str, &str), (u64, BTreeSet<String>)> = BTreeMap::new();
    for (name, home) in fleet.bundles().filter_map(|(name, bundle)| Some((name, bundle.spec.home?))) {
        let rollouts = fleet.delivery().records.get(&home.app).into_iter().flat_map(|own| own.rollouts_of(home.stage));
        for rollout in rollouts.filter(|rollout| !rollout.is_rollback() && !rollout.commit.is_empty()) {
            let (first, bundles) =
                commits.entry((source_of(name), &rollout.commit)).or_insert((u64::MAX, BTreeSet::new()));
            *first = rollout.started_unix_millis.min(*first);
            bundles.insert(name.to_owned());
        }
    }
    let commits = commits.into_iter().map(|((source, commit), (at_unix_millis, bundles))| Event {
        at_unix_millis,
        ..commit_event("Accepted", source, commit, bundles)
    });
    let audit = fleet.audit().iter().map(|record| audit_event(record, Event::default()));
    let mut events: Vec<Event> = commits.chain(audit).collect();
    events.sort_by_key(|event| event.at_unix_millis);
    events.into_iter().zip(0..).map(|(event, number)| Event { number, ..event }).collect()
}

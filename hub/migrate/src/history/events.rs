//! Derives the events for commits and audit records.

use std::collections::{BTreeMap, BTreeSet};

use crate::feature::Feature;
use proto_model::suspend::CLUSTER;

use super::{Event, EventKind, source_of};
use crate::state::command::{Command, Entry, OperatorAction, Publish, RolloutAction};
use crate::state::{Audit, Fleet, stored_text};

/// Bundles that the message of a commit names; the rest are counted.
const BUNDLES_NAMED_MAX: usize = 5;

pub(super) fn commits(before: &Fleet, entry: &Entry, after: &Fleet) -> Vec<Event> {
    let (mut events, mut heads) = (Vec::new(), BTreeMap::new());
    for command in &entry.commands {
        let Command::Publish(publish) = command else { continue };
        let accepted = || Some(&before.sources().get(&publish.source)?.head.as_ref()?.commit);
        let is_new = heads.insert(&publish.source, &publish.commit).or_else(accepted) != Some(&publish.commit);
        let mut bundles = published_bundles(before, entry, publish);
        // A head is published again when a cluster joins, which is no event, and when a slow rendering finishes.
        let release = |fleet: &Fleet, name: &str| fleet.bundles().get(name).map(|bundle| bundle.past.release());
        bundles.retain(|name| is_new || release(before, name) != release(after, name));
        bundles.retain(|name| !only_gains_built_in_soak(before, after, name));
        if is_new || !bundles.is_empty() {
            let verb = if is_new { "Accepted" } else { "Rendered" };
            let event = commit_event(verb, &publish.source, &publish.commit, bundles);
            events.push(Event { push: publish.push.clone(), ..event });
        }
    }
    events
}

/// A first deployment skips the built-in soak times. The next publish restores them, whatever its commit changes.
fn only_gains_built_in_soak(before: &Fleet, after: &Fleet, name: &str) -> bool {
    let (Some(old), Some(new)) = (before.bundles().get(name), after.bundles().get(name)) else { return false };
    let (goal, guard, Some(policy)) = new.goals.wanted() else { return false };
    // Replicas of different versions must derive the same events.
    after.supports(Feature::Applications)
        && new.goals.promoted_from().is_none()
        && policy.has_built_in_waves()
        && (old.past.release(), old.declaration.path(), old.declaration.site_dependencies())
            == (new.past.release(), new.declaration.path(), new.declaration.site_dependencies())
        && old.goals.wanted() == (goal, guard, Some(&(**policy).clone().without_soak().into()))
}

/// The bundles whose goal a publish changes, including those in its staged parts.
fn published_bundles(before: &Fleet, entry: &Entry, publish: &Publish) -> BTreeSet<String> {
    let staged = before.staged().into_iter().flat_map(|staged| &staged.heads).map(|part| &**part);
    let own = entry.commands.iter().filter_map(|one| if let Command::Heads(part) = one { Some(part) } else { None });
    let parts = staged.chain(own).filter(|part| part.publish == publish.publish);
    let lists = parts.map(|part| (&part.bundles, &part.gone)).chain([(&publish.bundles, &publish.gone)]);
    lists
        .flat_map(|(heads, gone)| {
            heads.iter().filter(|head| !head.is_settings_only).map(|head| &head.bundle).chain(gone)
        })
        .cloned()
        .collect()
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
    let is_report = |command: &Command| matches!(command, Command::Observe(_) | Command::Move(_) | Command::Pass(_));
    if entry.commands.iter().all(is_report) || before.audit().ptr_eq(after.audit()) {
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
        let subject = request.map(|one| subject(before, &one.action)).or_else(|| by_text.remove(&record.action));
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

/// An event with only the names that an action refers to.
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
        OperatorAction::Rollout { bundle, action: RolloutAction::RollBack { to }, .. } => {
            let target = fleet.bundles().get(bundle).and_then(|known| known.past.release_and_commit(to));
            Event { commit: target.map(|(_, commit)| commit.to_owned()).unwrap_or_default(), ..about("", Some(bundle)) }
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

//! Finds the commit statuses that have not been reported. Their states are those of `drover wait`.
//!
//! **Invariant:** a commit is pending only before its first outcome, so a cluster that disconnects later changes nothing.

use hub_core::state::notifications::{Change, ReportedStatuses, StatusState, Subject};
use hub_core::state::{Fleet, Source};
use hub_delivery::facts::journal::Ending;

use super::subscriptions::Subscription;
use super::{Scan, queue};
use crate::limits;
use crate::status::bundle_stage::BundleStage;
use crate::status::commit::{CommitQuery, CommitState, commit_status_in};

const PENDING: &str = "deployment in progress";

/// One group of changes for each source and Notification.
pub(super) fn changes<'a>(scan: &'a Scan<'a>) -> impl Iterator<Item = Vec<Change>> {
    let Scan { fleet, subscriptions, .. } = *scan;
    let reported = &fleet.notifications().statuses;
    let ended = reported.iter().filter(|((source, name), last)| {
        let is_same =
            |one: &Subscription| one.is_commit_status && one.name == *name && one.spec.receiver == last.receiver;
        !subscriptions.is_unread(source) && !subscriptions.of(source).any(is_same)
    });
    let ended = ended.map(|(key, last)| {
        let mut statuses = Statuses { key, receiver: &last.receiver, changes: Vec::new() };
        let head = (last.state == StatusState::Pending).then_some(&last.head);
        let pending = last.superseded.iter().map(|(commit, _)| commit).chain(head);
        for commit in pending.filter(|_| subscriptions.receivers().contains_key(&last.receiver)) {
            statuses.push(commit, StatusState::Canceled, "the notification was removed");
        }
        statuses.changes.push(Change::Statuses(key.clone(), None));
        statuses.changes
    });
    let sources =
        fleet.sources().iter().filter(|(name, source)| fleet.is_published(source) && !subscriptions.is_unread(name));
    ended.chain(sources.flat_map(move |(name, source)| {
        let subscribed = subscriptions.of(name).filter(|one| one.is_commit_status);
        subscribed.filter_map(move |subscription| advance(scan, (name, source), subscription))
    }))
}

fn advance(scan: &Scan<'_>, (name, source): (&String, &Source), subscription: &Subscription) -> Option<Vec<Change>> {
    let (key, head) = ((name.clone(), subscription.name.clone()), &source.head.as_ref()?.commit);
    let receiver = &subscription.spec.receiver;
    let last = scan.fleet.notifications().statuses.get(&key).filter(|last| last.receiver == *receiver);
    let mut statuses = Statuses { key: &key, receiver, changes: Vec::new() };
    let outcome = |commit: &str| outcome(scan, name, subscription, commit);
    let mut superseded = last.map(|last| last.superseded.clone()).unwrap_or_default();
    let (commits_max, secs_max) = pending_limits(scan.fleet, name, subscription);
    let mut unreported = Vec::new();
    if let Some(last) = last.filter(|last| last.head != *head) {
        superseded.extend((last.state == StatusState::Pending).then(|| (last.head.clone(), scan.now_unix_millis)));
        // Heads that came and went between two scans.
        let between = source.heads.iter().rev().skip(1).take_while(|commit| **commit != last.head);
        unreported.extend(between.take(limits::SUPERSEDED_PENDING_COMMITS_MAX));
        superseded.extend(unreported.iter().rev().map(|commit| ((*commit).clone(), scan.now_unix_millis)));
    }
    superseded.retain(|(commit, _)| commit != head);
    let mut excess = superseded.len().saturating_sub(commits_max);
    superseded.retain(|(commit, since)| {
        let is_overdue = excess > 0 || scan.now_unix_millis >= since + secs_max * 1_000;
        excess = excess.saturating_sub(1);
        let canceled = || is_overdue.then(|| (StatusState::Canceled, format!("superseded by commit {head:.8}")));
        let ended = outcome(commit).or_else(canceled);
        match &ended {
            Some((state, text)) => statuses.push(commit, *state, text),
            None if unreported.contains(&commit) => statuses.push(commit, StatusState::Pending, PENDING),
            None => {}
        }
        ended.is_none()
    });
    let before = last.filter(|last| last.head == *head).map(|last| last.state);
    // Only a stopped rollout revokes a success. Health that changes long after a rollout is a matter for alerts.
    let is_final = before == Some(StatusState::Success) && !has_stopped_rollout(scan.fleet, name, subscription);
    let found = if is_final { None } else { outcome(head) };
    let (state, text) = found.unwrap_or_else(|| (before.unwrap_or(StatusState::Pending), PENDING.into()));
    if before != Some(state) {
        // A rollback or a retry also changes the result of the earlier commits that share the head's release.
        if before.is_some_and(|before| before != StatusState::Pending) {
            for commit in sharing_release(scan.fleet, name, source, subscription) {
                if let Some((_, text)) = outcome(commit).filter(|(own, _)| *own == state) {
                    statuses.push(commit, state, &text);
                }
            }
        }
        statuses.push(head, state, &text);
    }
    let next = ReportedStatuses { receiver: receiver.clone(), head: head.clone(), state, superseded };
    if last != Some(&next) {
        statuses.changes.push(Change::Statuses(key.clone(), Some(next)));
    }
    Some(statuses.changes)
}

/// The result of `drover wait`, with its cause; `None` while that would keep waiting.
fn outcome(
    scan: &Scan<'_>,
    name: &str,
    Subscription { spec, .. }: &Subscription,
    commit: &str,
) -> Option<(StatusState, String)> {
    // Other sources can follow the same branch. Their bundles are not this subscription's to see.
    let (bundles, max_offline) = (spec.bundles.iter().cloned().collect(), spec.max_offline.unwrap_or(0).into());
    let query = CommitQuery { commit: commit.into(), bundles, max_offline, ..CommitQuery::default() };
    match commit_status_in(scan.fleet, name, scan.replica, scan.read_defects, &query) {
        Ok(status) => match status.state {
            CommitState::Succeeded => Some((StatusState::Success, status.message.into())),
            CommitState::Failed => Some((StatusState::Failure, status.message.into())),
            CommitState::InProgress | CommitState::Unknown => None,
        },
        Err(error) => Some((StatusState::Failure, error.to_string())),
    }
}

fn selected<'a>(fleet: &'a Fleet, source: &str, subscription: &Subscription) -> impl Iterator<Item = BundleStage<'a>> {
    let prefix = format!("{source}/");
    let own =
        fleet.bundles().filter(move |(name, _)| name.starts_with(&prefix) && subscription.spec.selects_bundle(name));
    own.filter_map(|(name, _)| BundleStage::of(fleet.delivery(), name))
}

/// The commits before the head that have a bundle's newest release, if that has been rolled back.
fn sharing_release<'a>(
    fleet: &Fleet,
    name: &str,
    source: &'a Source,
    subscription: &Subscription,
) -> impl Iterator<Item = &'a String> + use<'a> {
    let undone = selected(fleet, name, subscription).filter_map(|stage| {
        let all = || stage.record.rollouts_of(stage.stage);
        let last = all().rfind(|record| !record.is_rollback() && !record.is_idle())?;
        let first = all().find(|record| !record.is_rollback() && record.release == last.release)?;
        let was_undone = all().any(|record| record.is_rollback() && record.number > first.number);
        source.heads.iter().rposition(|head| was_undone && *head == first.commit)
    });
    let earlier = source.heads.len().saturating_sub(1);
    source.heads.iter().take(earlier).skip(undone.min().unwrap_or(earlier))
}

/// How many commits before the head can stay pending, and for how long. A stage deploys such commits as a rule.
fn pending_limits(fleet: &Fleet, source: &str, subscription: &Subscription) -> (usize, u64) {
    match selected(fleet, source, subscription).any(|stage| stage.bundle.spec.promoted_from.is_some()) {
        true => (limits::STAGED_PENDING_COMMITS_MAX, limits::STAGED_PENDING_SECS_MAX),
        false => (limits::SUPERSEDED_PENDING_COMMITS_MAX, limits::SUPERSEDED_PENDING_SECS_MAX),
    }
}

fn has_stopped_rollout(fleet: &Fleet, source: &str, subscription: &Subscription) -> bool {
    let mut last =
        selected(fleet, source, subscription).filter_map(|stage| stage.record.rollouts_of(stage.stage).next_back());
    last.any(|last| last.is_rollback() || matches!(last.ending, Some(Ending::Failed { .. } | Ending::Aborted(_))))
}

struct Statuses<'a> {
    /// The source, and the Notification's full name.
    key: &'a (String, String),
    receiver: &'a str,
    changes: Vec<Change>,
}

impl Statuses<'_> {
    fn push(&mut self, commit: &str, state: StatusState, text: &str) {
        let (source, notification) = self.key;
        // The context names the declaring source, so that no source can overwrite the status of another.
        let context = match notification.split_once('/') {
            Some((owner, _)) if owner == source => format!("drover/{notification}"),
            _ => format!("drover/{notification}/{source}"),
        };
        self.changes.extend(queue(
            source,
            commit,
            Subject::Status { state, context },
            text,
            [self.receiver.into()].into(),
        ));
    }
}

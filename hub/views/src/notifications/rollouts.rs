//! Finds the rollout events that have not been reported, by comparing each bundle's journal with what has been.

mod relevance;

use hub_core::state::notifications::{Change, Phase, ReportedRollout, Subject};
use hub_delivery::facts::journal::{Ending, Rollout};
use hub_desired::source::catalog::spec::EventType;

use self::relevance::{Effect, effect, is_concerned};
use super::{Scan, queue};
use crate::status::application::without_other_sources;
use crate::status::bundle_stage::BundleStage;
use crate::status::context::Context;
use crate::status::rollout_news::{News, Outcome};

/// New rollouts of one bundle that one scan reports. It keeps their messages within one log entry.
const ROLLOUTS_PER_SCAN_MAX: usize = 4;
/// The age up to which a source's first Notification gets the start of a rollout.
const RECENT_MILLIS: u64 = 60_000;

/// One group of changes for each bundle.
pub(super) fn changes<'a>(scan: &'a Scan<'a>) -> impl Iterator<Item = Vec<Change>> {
    let Scan { fleet, subscriptions, replica, .. } = *scan;
    let reported = &fleet.notifications().bundles;
    let cx = std::cell::LazyCell::new(move || Context::new(fleet, replica));
    let current = move |name: &str| fleet.bundle(name).map(|bundle| bundle.spec.name.as_str());
    let gone = Vec::from_iter(reported.keys().map(String::as_str).filter(|name| current(name) != Some(*name)));
    fleet.bundles().map(|(name, _)| name).chain(gone.clone()).filter_map(move |name| {
        let (source, _) = name.split_once('/')?;
        let last = reported.get(name);
        // After a recovery, a bundle's state is stale until its source is published again.
        if subscriptions.is_unread(source) || fleet.sources().get(source).is_some_and(|one| !fleet.is_published(one)) {
            return None;
        }
        let mut events = BundleEvents { scan, source, name, changes: Vec::new() };
        let next = match current(name) {
            _ if !subscriptions.has_events(source) => None,
            Some(own) if own == name => {
                let former = || reported.get(*gone.iter().find(|former| current(former) == Some(name))?);
                Some(events.advance(&cx, cx.stage(name)?, last.or_else(former))?)
            }
            Some(_) => None,
            None => {
                if let Some(last) = last.filter(|last| last.is_open) {
                    events.push(EventType::Succeeded, last.number, &last.commit, "the bundle was removed");
                }
                None
            }
        };
        if next.as_ref() != last {
            events.changes.push(Change::Bundle(name.to_owned(), next));
        }
        Some(events.changes)
    })
}

/// A rollout's phase, with the cause of a wait.
fn phase(news: News<'_, '_>) -> (Phase, String) {
    let or_wait = |phase| news.wait().unwrap_or((phase, String::new()));
    match &news.record.ending {
        None => or_wait(Phase::Running),
        Some(Ending::Completed) => or_wait(Phase::Done),
        Some(Ending::Failed { .. }) => (Phase::Failed, String::new()),
        Some(Ending::Aborted(_)) => (Phase::Aborted, String::new()),
        Some(_) => (Phase::Done, String::new()),
    }
}

fn reported(record: &Rollout, phase: Phase, is_open: bool) -> ReportedRollout {
    let (number, commit, is_rollback) = (record.number, record.commit.clone(), record.is_rollback());
    ReportedRollout { number, commit, is_rollback, phase, is_open, ..ReportedRollout::default() }
}

struct BundleEvents<'a> {
    scan: &'a Scan<'a>,
    source: &'a str,
    name: &'a str,
    changes: Vec<Change>,
}

impl BundleEvents<'_> {
    fn push(&mut self, event: EventType, number: u64, commit: &str, text: &str) {
        let selecting = self.scan.subscriptions.selecting(self.source, event);
        let receivers = selecting.filter(|spec| spec.selects_bundle(self.name)).map(|spec| spec.receiver.clone());
        let subject = Subject::Rollout { event, bundle: self.name.into(), number };
        self.changes.extend(queue(self.source, commit, subject, text, receivers.collect()));
    }

    /// Adds the events since `last`, and returns what has then been reported.
    fn advance<'a>(
        &mut self,
        cx: &Context<'a>,
        stage: BundleStage<'a>,
        last: Option<&ReportedRollout>,
    ) -> Option<ReportedRollout> {
        let all = Vec::from_iter(stage.record.rollouts_of(stage.stage).map(|record| News { cx, stage, record }));
        let highest = all.last()?.record.number;
        let known = Vec::from_iter(last.iter().flat_map(|last| last.earlier.iter().chain([*last])));
        let mut followed = Vec::new();
        for (news, later) in all.iter().copied().zip((0..all.len()).rev()) {
            let record = news.record;
            let own = known.iter().find(|own| (own.number, &own.commit) == (record.number, &record.commit));
            let next = match own {
                Some(own) => self.step(news, Some(own)),
                None if later < ROLLOUTS_PER_SCAN_MAX && self.is_unreported(record, last, highest) => {
                    self.step(news, None)
                }
                None if record.is_under_way() || later == 0 => adopt(news, last),
                None => continue,
            };
            let is_awaited = !news.is_replaced() && next.phase != Phase::Done;
            if later == 0 || record.is_under_way() || is_awaited {
                followed.push(next);
            }
        }
        let newest = followed.pop()?;
        Some(ReportedRollout { earlier: followed, ..newest })
    }

    /// For a rollout that is not being followed. `highest` is the number of the bundle's last one.
    fn is_unreported(&self, record: &Rollout, last: Option<&ReportedRollout>, highest: u64) -> bool {
        let source = self.scan.fleet.notifications().sources.get(self.source);
        match last {
            Some(last) if (1..=highest).contains(&last.number) => {
                record.number > last.number || record.number == last.number && self.is_recent(record)
            }
            // These numbers are from 0.5.0, or from a bundle that was removed and declared again.
            Some(last) => {
                let is_new = record.commit != last.commit && source.is_none_or(|source| source.commit != record.commit);
                (is_new || record.is_rollback()) && self.is_recent(record)
            }
            // Without a reported source, this is its first Notification, and earlier events are not news.
            None => source.is_some() || self.is_recent(record),
        }
    }

    /// Whether the source's last publish has started it. That can be long ago, if another source declared the
    /// Notification, so it must also be close to now.
    fn is_recent(&self, record: &Rollout) -> bool {
        let head = self.scan.fleet.sources().get(self.source).and_then(|source| source.head.as_ref());
        let started = record.started_unix_millis;
        started + RECENT_MILLIS >= self.scan.now_unix_millis
            && head.is_some_and(|head| head.commit == record.commit || started >= head.at_unix_millis)
    }

    /// Adds the events of one rollout since `last`.
    fn step(&mut self, news: News<'_, '_>, last: Option<&ReportedRollout>) -> ReportedRollout {
        let (record, (phase, cause)) = (news.record, phase(news));
        let (mut is_open, before) = last.map_or((false, Phase::Running), |last| (last.is_open, last.phase));
        if record.is_rollback() {
            let is_pending = phase == Phase::Done && before != Phase::Done && !self.rolled_back(news);
            return reported(record, if is_pending { Phase::Running } else { phase }, false);
        }
        // The first cluster that joins gets this release, which is the bundle's first deployment.
        let is_unused = record.is_idle() && before == Phase::Running && !is_open;
        if is_unused && news.stage.bundle.spec.is_declared && news.stage.bundle.goals.is_empty() {
            return reported(record, Phase::Running, false);
        }
        let is_retried = before == Phase::Aborted && phase != Phase::Aborted;
        if (last.is_none() || is_retried || is_unused) && self.is_deployment(news, is_retried) {
            self.push(EventType::Started, record.number, &record.commit, "");
            is_open = true;
        }
        if phase == before {
            return reported(record, phase, is_open);
        }
        let event = match phase {
            Phase::Running => None,
            Phase::Done if record.ending != Some(Ending::Completed) => None,
            Phase::Done => match news.outcome() {
                Some(Outcome::Succeeded(text)) => is_open.then_some((EventType::Succeeded, text)),
                Some(Outcome::Failed(cause)) => (is_open || record.moved > 0).then_some((EventType::Failed, cause)),
                None if is_open && !news.is_replaced() => return reported(record, Phase::Running, true),
                None => None,
            },
            Phase::Failed => {
                let wave = record.ending.as_ref().and_then(|ending| match ending {
                    Ending::Failed { wave } => record.wave(*wave),
                    _ => None,
                });
                let cause = news.failures().unwrap_or_else(|| "too many clusters failed".into());
                Some((
                    EventType::Failed,
                    wave.iter().fold(cause, |cause, wave| format!("{cause}; stopped at {}", wave.title)),
                ))
            }
            Phase::Aborted => news.abortion().map(|text| (EventType::Aborted, text)),
            Phase::AwaitingApproval(_) => Some((EventType::AwaitingApproval, news.with_review_notes(cause))),
            Phase::DeletionsBlocked => Some((EventType::DeletionsBlocked, cause)),
            Phase::Paused | Phase::Lapsed | Phase::Suspected => Some((EventType::Paused, cause)),
        };
        if let Some((event, text)) = event.filter(|_| is_open || concerns(news.stage, record)) {
            let is_root = self.scan.subscriptions.is_root(self.source);
            let text = if is_root { text } else { without_other_sources(self.scan.fleet, self.name, text) };
            self.push(event, record.number, &record.commit, &text);
        }
        reported(record, phase, is_open && !matches!(phase, Phase::Done | Phase::Aborted))
    }

    /// Whether a new rollout deploys a change. A cluster that joins can start a rollout too, which is no event.
    fn is_deployment(&self, News { stage, record, .. }: News<'_, '_>, is_retried: bool) -> bool {
        let source = self.scan.fleet.notifications().sources.get(self.source);
        match record.release.map_or(Effect::Nothing, |release| effect(stage, release)) {
            Effect::Nothing => false,
            Effect::Spreads => is_retried || source.is_none_or(|source| source.commit != record.commit),
            Effect::Changes => true,
        }
    }

    /// Reports the end of a rollback, under the rollout that it undoes. Returns `false` if there is nothing to say yet,
    /// because all its clusters are offline or suspended.
    fn rolled_back(&mut self, news: News<'_, '_>) -> bool {
        let (record, undone) = (news.record, news.undone().unwrap_or(news.record));
        if record.ending != Some(Ending::Completed) || !concerns(news.stage, undone) {
            return true;
        }
        let (restoration, failures) = (news.restoration(), news.failures());
        if let Some(text) = &restoration {
            self.push(EventType::RolledBack, undone.number, &undone.commit, text);
        }
        if let Some(cause) = &failures {
            self.push(EventType::Failed, record.number, &record.commit, &news.with_rollback_notes(cause.clone()));
        }
        restoration.is_some() || failures.is_some() || news.is_replaced()
    }
}

fn concerns(stage: BundleStage<'_>, record: &Rollout) -> bool {
    record.failed.iter().any(|failed| failed.bundle == stage.name)
        || record.release.is_some_and(|release| is_concerned(stage, release))
}

/// Begins to follow a rollout whose earlier events are no news.
fn adopt(news: News<'_, '_>, last: Option<&ReportedRollout>) -> ReportedRollout {
    let (record, (phase, _)) = (news.record, phase(news));
    match last.filter(|last| last.number == 0 && last.is_open && !record.is_rollback()) {
        // 0.5.0 has reported the start of this deployment, which had no number.
        Some(last) => reported(record, last.phase, true),
        None => {
            let can_succeed = !record.is_rollback() && (record.is_under_way() || phase == Phase::Failed);
            reported(record, phase, can_succeed && concerns(news.stage, record))
        }
    }
}

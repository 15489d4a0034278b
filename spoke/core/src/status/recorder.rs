//! Records Kubernetes Events, with deduplication and rate limits.
//!
//! Events serve operators who have no access to the hub. Only the Lease holder records them, and a failed write is not retried.

use std::collections::BTreeMap;

use proto_model::Digest;
use proto_model::plural::counted;

use crate::context::Context;
use crate::effect::{Effect, Now};
use crate::lifecycle::Lifecycle;
use crate::limits;
use crate::port::event::{EventSubject, KubeEvent};

const WINDOW_MILLIS: u64 = 60_000;
/// Key of the rate limit that all bundles share.
const ALL_BUNDLES: &str = "";

/// An Event's `reason` and `type`. Users filter and alert on the names, so they must not change.
#[derive(Clone, Copy, Debug)]
pub(crate) enum EventReason {
    Normal(&'static str),
    Warning(&'static str),
}

impl EventReason {
    pub(crate) const APPLIED: Self = Self::Normal("Applied");
    pub(crate) const CONTESTED: Self = Self::Warning("Contested");
    pub(crate) const CUT_OFF: Self = Self::Warning("CutOff");
    pub(crate) const DEGRADED: Self = Self::Warning("Degraded");
    pub(crate) const DELETED: Self = Self::Normal("Deleted");
    pub(crate) const DRIFT_CORRECTED: Self = Self::Normal("DriftCorrected");
    pub(crate) const FAILED: Self = Self::Warning("Failed");
    pub(crate) const HEALTHY: Self = Self::Normal("Healthy");
    pub(crate) const HUB_BACK: Self = Self::Normal("HubBack");
    pub(crate) const HUB_LOST: Self = Self::Warning("HubLost");
    pub(crate) const LEDGER_REWRITTEN: Self = Self::Warning("LedgerRewritten");
    pub(crate) const RESUMED: Self = Self::Normal("Resumed");
    pub(crate) const ROLLOUT_RESUMED: Self = Self::Normal("RolloutResumed");
    pub(crate) const STUCK_POD_DELETED: Self = Self::Normal("StuckPodDeleted");
    pub(crate) const SUSPENDED: Self = Self::Normal("Suspended");
}

#[derive(Debug, Default)]
pub(crate) struct EventRecorder {
    /// Rate limit windows, by bundle.
    windows: BTreeMap<String, Window>,
    /// Recently recorded Events, by a digest of their content.
    recent: BTreeMap<Digest, RecentEvent>,
    /// Deletions to report in one Event per bundle: their count and the time to record it.
    deletions: BTreeMap<String, (u64, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Window {
    started_at: u64,
    recorded: u32,
    dropped: u64,
}

#[derive(Debug)]
struct RecentEvent {
    recorded_at: u64,
    /// Repeats since it was recorded, and the time of the first repeat.
    repeats: u64,
    first_unix_millis: u64,
}

impl EventRecorder {
    pub(crate) fn record(
        &mut self,
        cx: &mut Context,
        lifecycle: &Lifecycle,
        about: EventSubject,
        bundle: &str,
        reason: EventReason,
        message: &str,
    ) {
        if !lifecycle.may_act() {
            return;
        }
        let is_warning = matches!(reason, EventReason::Warning(_));
        let (EventReason::Normal(reason) | EventReason::Warning(reason)) = reason;
        let uid = match &about {
            EventSubject::Object { uid, .. } => uid.as_str(),
            EventSubject::Status => "",
        };
        let key = Digest::of_parts([uid, bundle, reason, message].map(str::as_bytes));
        let Some((count, first_unix_millis)) = self.deduplicate(key, cx.time()) else { return };
        let Some(dropped) = self.rate_limit(bundle, cx.now()) else { return };
        let mut message = message.to_owned();
        if dropped > 0 {
            message.push_str(&format!(" ({dropped} earlier Events for this bundle were dropped by the rate limit)"));
        }
        message.truncate(message.floor_char_boundary(limits::EVENT_BYTES_MAX));
        let last_unix_millis = cx.time().unix_millis;
        cx.emit(Effect::RecordEvent(KubeEvent {
            subject: about,
            is_warning,
            reason,
            message,
            count,
            first_unix_millis,
            last_unix_millis,
        }));
    }

    pub(crate) fn count_deletion(&mut self, bundle: &str, now: u64) {
        self.deletions.entry(bundle.to_owned()).or_insert((0, now + limits::EVENT_BATCH_MILLIS)).0 += 1;
    }

    pub(crate) fn flush_deletions(&mut self, cx: &mut Context, lifecycle: &Lifecycle) {
        let due: Vec<_> = self.deletions.extract_if(.., |_, (_, due_at)| *due_at <= cx.now()).collect();
        for (bundle, (count, _)) in due {
            let message = format!("{bundle}: deleted {}", counted(count, "object"));
            self.record(cx, lifecycle, EventSubject::Status, &bundle, EventReason::DELETED, &message);
        }
    }

    pub(crate) fn next_wake(&self, lifecycle: &Lifecycle) -> Option<u64> {
        self.deletions.values().map(|(_, due_at)| *due_at).min().filter(|_| lifecycle.may_act())
    }

    /// Returns `None` if the Event exceeds a limit. Otherwise returns the number dropped in the bundle's previous window.
    fn rate_limit(&mut self, bundle: &str, now: u64) -> Option<u64> {
        let is_expired = |window: &Window| now.saturating_sub(window.started_at) >= WINDOW_MILLIS;
        self.windows.retain(|_, window| !is_expired(window) || window.dropped > 0);
        let empty = Window { started_at: now, recorded: 0, dropped: 0 };
        let mut dropped = 0;
        for (key, max) in [(bundle, limits::BUNDLE_EVENTS_PER_MINUTE_MAX), (ALL_BUNDLES, limits::EVENTS_PER_MINUTE_MAX)]
        {
            let window = self.windows.entry(key.to_owned()).or_insert(empty);
            if is_expired(window) {
                dropped = if key == bundle { window.dropped } else { dropped };
                *window = empty;
            }
            if window.recorded >= max {
                window.dropped += 1;
                return None;
            }
            window.recorded += 1;
        }
        Some(dropped)
    }

    /// Returns `None` for a repeat of a recent Event, which is only counted. Otherwise returns the count and the first timestamp.
    fn deduplicate(&mut self, key: Digest, now: Now) -> Option<(u64, u64)> {
        let is_expired =
            |event: &RecentEvent| now.mono_millis.saturating_sub(event.recorded_at) >= limits::EVENT_DEDUP_MILLIS;
        let recorded_now = RecentEvent { recorded_at: now.mono_millis, repeats: 0, first_unix_millis: now.unix_millis };
        if let Some(event) = self.recent.get_mut(&key) {
            if event.repeats == 0 {
                event.first_unix_millis = now.unix_millis;
            }
            event.repeats += 1;
            let series = is_expired(event).then(|| std::mem::replace(event, recorded_now))?;
            return Some((series.repeats, series.first_unix_millis));
        }
        if self.recent.len() >= limits::EVENT_DEDUP_ENTRIES_MAX {
            self.recent.retain(|_, event| !is_expired(event));
        }
        if self.recent.len() >= limits::EVENT_DEDUP_ENTRIES_MAX {
            let oldest = self.recent.iter().min_by_key(|(_, event)| event.recorded_at).map(|(key, _)| *key);
            oldest.and_then(|key| self.recent.remove(&key));
        }
        self.recent.insert(key, recorded_now);
        Some((1, now.unix_millis))
    }

    #[cfg(test)]
    pub(crate) fn size(&self) -> usize {
        self.windows.len() + self.recent.len() + self.deletions.len()
    }
}

//! Counts the evictions of a StatefulSet's or DaemonSet's Pods.
//!
//! Their controllers delete an evicted Pod at once. Only the kubelet's Event tells it from a Pod that a drain or a
//! person has deleted, so Events are read whenever a Pod of the current revision has gone.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::{Cause, Finding, Workload};
use crate::limits;
use crate::object::health::text;
use crate::object::pod::is_about_own_limits;

/// The creation time of each Pod by its uid, in Unix seconds.
pub(crate) type PodTimes = BTreeMap<String, u64>;

#[derive(Debug, Default)]
pub(crate) struct Evictions {
    present: PodTimes,
    /// Their Events have not been read.
    gone: PodTimes,
    count: u32,
    last: Option<Eviction>,
    pub(crate) is_forbidden: bool,
}

#[derive(Debug)]
struct Eviction {
    pod: String,
    message: String,
    /// By then its replacement has lasted twice as long.
    recovered_at: u64,
}

impl Evictions {
    /// Returns whether Events must be read.
    pub(crate) fn on_pods(&mut self, pods: PodTimes) -> bool {
        let before = std::mem::replace(&mut self.present, pods);
        let room = limits::EVICTION_PODS_MAX.saturating_sub(self.gone.len());
        self.gone.extend(before.into_iter().filter(|(uid, _)| !self.present.contains_key(uid)).take(room));
        !self.gone.is_empty()
    }

    pub(crate) fn on_events(&mut self, workload: &Workload, events: &[Json], now: u64) {
        for event in events.iter().filter(|event| is_about_own_limits(text(event, "/message"))) {
            let Some(created) = self.gone.remove(text(event, "/involvedObject/uid")) else { continue };
            let message = text(event, "/message").trim();
            let recovery = 2 * now.saturating_sub(created) + limits::CRASH_RECOVERY_SECS_MIN;
            self.count += 1;
            self.last = Some(Eviction {
                pod: text(event, "/involvedObject/name").to_owned(),
                message: workload
                    .redactor
                    .as_ref()
                    .map_or_else(|| message.to_owned(), |redactor| redactor.redact(message)),
                recovered_at: now + recovery.min(limits::CRASH_RECOVERY_SECS_MAX),
            });
        }
    }

    /// The remaining Pods have gone for other reasons.
    pub(crate) fn end_read(&mut self, is_forbidden: bool) {
        self.gone.clear();
        self.is_forbidden = is_forbidden;
    }

    /// An eviction counts like a container's exit. More evictions than replicas mean that a replacement went the same way.
    pub(crate) fn finding(&self, workload: &Workload, now: u64) -> Option<Finding> {
        let last = self.last.as_ref()?;
        let (cause, label) = if i64::from(self.count) > workload.pods.desired {
            (Cause::CrashLoop { is_out_of_memory: false }, "evicted like others before it")
        } else if now < last.recovered_at {
            (Cause::Exited { is_out_of_memory: false }, "evicted")
        } else {
            return None;
        };
        Some(Finding {
            exits: self.count,
            is_over_limit: true,
            ..Finding::of_pod(cause, &last.pod, label, &last.message)
        })
    }
}

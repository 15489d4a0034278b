//! Finds the crash loop of a workload that its operator replaces instead of letting its containers restart.
//!
//! LeaderWorkerSet, for example, deletes a whole group when one container exits, so no Pod ever shows a restart. The rule is that
//! of a container: one short life pauses the soak until the next has lasted twice as long, and two in a row are a crash loop.

use std::collections::BTreeMap;

use proto_model::{Digest, Health, Identity, ProblemReason};

use crate::limits;
use crate::object::diff::LiveSummary;

const LONG_LIFE_MILLIS: u64 = limits::CRASH_RECOVERY_SECS_MAX * 1_000;

#[derive(Debug, Default)]
pub(super) struct Recreations {
    lives: BTreeMap<Identity, Life>,
    /// With the number of short lives in a row.
    worst: Option<(u32, String)>,
}

#[derive(Debug)]
struct Life {
    uid: String,
    template: Digest,
    /// `None` for a workload from before the change.
    began_at: Option<u64>,
    seen_at: u64,
    short_lives_before: u32,
    proven_at: u64,
}

impl Recreations {
    pub(super) fn on_scan(&mut self, found: &BTreeMap<Identity, LiveSummary>, has_change: bool, now: u64) {
        for (identity, live) in found {
            let Some(workload) = live.workload.as_ref().filter(|workload| !workload.is_job()) else { continue };
            let mut life = Life {
                uid: live.uid.clone(),
                template: workload.template.promoted_form,
                began_at: has_change.then_some(now),
                seen_at: now,
                short_lives_before: 0,
                proven_at: now,
            };
            match self.lives.remove(identity) {
                Some(last) if last.uid == life.uid => life = Life { seen_at: now, template: life.template, ..last },
                Some(last) if last.template == life.template => life.follow(&last, now),
                _ => {}
            }
            if now >= life.proven_at {
                life.short_lives_before = 0;
            }
            self.lives.insert(identity.clone(), life);
        }
        self.lives.retain(|_, life| now < life.seen_at + LONG_LIFE_MILLIS);
        let suspects = self.lives.iter().filter(|(_, life)| life.short_lives_before > 0);
        self.worst = suspects.max_by_key(|(_, life)| life.short_lives_before).map(|(identity, life)| {
            let (kind, name) = (&identity.kind.kind, &identity.name);
            let message =
                format!("has replaced its {kind} {name} soon after creating it; see its Events for the cause");
            (life.short_lives_before, message)
        });
    }

    /// The workloads that exist now are from before the next change.
    pub(super) fn on_owner_changed(&mut self) {
        self.worst = None;
        for life in self.lives.values_mut() {
            life.began_at = None;
            life.short_lives_before = 0;
        }
    }

    pub(super) fn is_crash_loop(&self) -> bool {
        self.worst.as_ref().is_some_and(|(short_lives, _)| *short_lives > 1)
    }

    pub(super) fn problem(&self) -> Option<(Health, ProblemReason, &str)> {
        let (_, message) = self.worst.as_ref()?;
        Some(if self.is_crash_loop() {
            (Health::Degraded, ProblemReason::CrashLoop, message)
        } else {
            (Health::Progressing, ProblemReason::ContainerExited, message)
        })
    }
}

impl Life {
    fn follow(&mut self, last: &Self, now: u64) {
        if let Some(lasted) = last.began_at.map(|began_at| now - began_at).filter(|lasted| *lasted < LONG_LIFE_MILLIS) {
            self.short_lives_before = last.short_lives_before + 1;
            self.proven_at = now + (2 * lasted).min(LONG_LIFE_MILLIS);
        }
    }
}

//! Finds the releases that may have broken a bundle in a cluster.
//!
//! The candidates are the bundle's own assignment and those of the bundles that watch it. The suspects are the oldest release
//! whose wave has not ended there, and every change after it. If all those waves have ended, any unfinished rollout counts.
//! A bundle without waves has no rollout, so it counts while the broken bundle also fails without its own release.

use roaring::RoaringBitmap;

use crate::state::rollout::Rollout;
use crate::state::{Bundle, ClusterId, Effect, Fleet, Named, is_same_source};

/// The answer for one release.
pub(super) enum Blame<'a> {
    /// No other commit can be the cause.
    Alone,
    Shared {
        bundle: &'a str,
        commit: &'a str,
    },
    /// This bundle's release or outage is the cause.
    Other(&'a str),
    /// This bundle has been rolled back, and the cluster has yet to recover.
    Rollback(&'a str),
    /// The bundle was broken before the release, or is also broken without it.
    Unexplained,
}

pub(super) struct Suspects<'a> {
    fleet: &'a Fleet,
    name: &'a str,
    victim: &'a Bundle,
    candidates: Vec<Candidate<'a>>,
}

struct Candidate<'a> {
    name: &'a str,
    bundle: &'a Bundle,
    /// The clusters in which an unfinished rollout has updated it.
    on_trial: RoaringBitmap,
    /// Those that an operator has skipped while its release was a suspect. The end of their wave does not clear it.
    skipped: RoaringBitmap,
    /// Those in which that release cannot be the cause.
    cleared: RoaringBitmap,
    /// For a dependency, the clusters in which it does not work itself.
    down: RoaringBitmap,
    is_suspected_everywhere: bool,
}

impl Candidate<'_> {
    fn is_in_wave(&self, cluster: ClusterId) -> bool {
        let is_open = self.bundle.rollout.as_ref().is_some_and(|own| !own.passed.contains(cluster));
        is_open && self.on_trial.contains(cluster) || self.skipped.contains(cluster)
    }

    fn is_rolled_back(&self) -> bool {
        self.bundle.rollout.as_ref().is_some_and(|own| own.is_rollback || own.state.is_refused())
    }
}

/// Whether `affected` are at least half as common among the clusters without a release as among those with it. An outside
/// service is then the likelier cause. `before` were affected already.
fn is_as_common_elsewhere(
    rollout: &Rollout,
    victim: &Bundle,
    affected: &RoaringBitmap,
    before: &RoaringBitmap,
) -> bool {
    let affected = affected - before;
    // An unfinished rollout before this one may have taken the same change to a cluster.
    let is_untouched = |cluster: &ClusterId| !rollout.previous_pairs.contains_key(cluster);
    let affected_elsewhere = (&affected - &rollout.moved.0).into_iter().filter(is_untouched).count() as u64;
    if affected_elsewhere == 0 {
        return false;
    }
    let compared = &victim.reports.installed().0 - before;
    let updated = compared.intersection_len(&rollout.moved.0);
    2 * affected_elsewhere * updated >= affected.intersection_len(&rollout.moved.0) * (compared.len() - updated)
}

fn skipped_suspects(name: &str, bundle: &Bundle, victim: &Bundle) -> RoaringBitmap {
    let Some(rollout) = bundle.rollout.as_ref().filter(|rollout| !rollout.is_rollback) else {
        return RoaringBitmap::new();
    };
    let suspected = victim.with_effect(|effect| matches!(effect, Effect::TwoCommits { bundle, .. } if bundle == name));
    suspected & &rollout.skipped.0
}

impl<'a> Suspects<'a> {
    pub(super) fn of(fleet: &'a Fleet, mut all: Named<'a>, name: &'a str, victim: &'a Bundle) -> Self {
        let dependencies = fleet.delivery().dependencies(victim);
        let failing = victim.reports.failing_alone() & &victim.reports.installed().0;
        all.insert(name, victim);
        let own_release = victim.rollout.as_deref().filter(|_| victim.is_soaking());
        let fails_without_release = own_release.is_some_and(|rollout| {
            is_as_common_elsewhere(rollout, victim, &victim.unready(), &rollout.application.baseline(name).unready.0)
        });
        let candidate = |(other, bundle): (&'a str, &'a Bundle)| {
            let down = if dependencies.contains_key(other) { bundle.unready() } else { RoaringBitmap::new() };
            let mut on_trial = RoaringBitmap::new();
            let mut cleared = RoaringBitmap::new();
            if let Some(rollout) = bundle.rollout.as_deref().filter(|_| bundle.is_soaking()) {
                let before = rollout.application.baseline(name).broken.0;
                let is_common = other != name && is_as_common_elsewhere(rollout, victim, &failing, &before);
                on_trial = rollout.without_exempt(&rollout.moved.0);
                cleared = if is_common { on_trial.clone() } else { before & &on_trial };
            }
            let is_suspected_everywhere = bundle.rollout.is_none() && fails_without_release;
            let skipped = skipped_suspects(other, bundle, victim);
            Candidate { name: other, bundle, on_trial, skipped, cleared, down, is_suspected_everywhere }
        };
        Self { fleet, name, victim, candidates: all.into_iter().map(candidate).collect() }
    }

    fn candidate(&self, name: &str) -> Option<&Candidate<'a>> {
        self.candidates.iter().find(|candidate| candidate.name == name)
    }

    /// Whether a bundle without waves may have broken the victim, wherever that is updated next.
    pub(super) fn has_general_suspect(&self) -> bool {
        self.candidates.iter().any(|candidate| candidate.is_suspected_everywhere)
    }

    pub(super) fn is_unready_elsewhere(&self, release: &str) -> bool {
        self.candidate(release).and_then(|own| own.bundle.rollout.as_deref()).is_some_and(|rollout| {
            let before = rollout.application.baseline(self.name).unready.0;
            is_as_common_elsewhere(rollout, self.victim, &self.victim.unready(), &before)
        })
    }

    pub(super) fn blame(&self, release: &str, cluster: ClusterId) -> Blame<'a> {
        let open = || self.candidates.iter().filter(|candidate| !candidate.cleared.contains(cluster));
        let Some(own) = open().find(|own| own.name == release && own.on_trial.contains(cluster)) else {
            return Blame::Unexplained;
        };
        let is_other_change = |other: &&Candidate<'a>| {
            let is_shared = || match other.name == self.name {
                true => self.fleet.answers_for([own.bundle, other.bundle], cluster),
                false => self.fleet.is_one_change([own.bundle, other.bundle], cluster),
            };
            other.name != release && !(is_same_source(other.name, release) && is_shared())
        };
        if let Some(cause) = self.known_cause(own, cluster).filter(is_other_change) {
            return Blame::Other(cause.name);
        }
        let is_restoring = |other: &&Candidate<'a>| {
            other.bundle.assignments.unrestored().contains_key(&cluster) && other.bundle.can_restore(cluster)
        };
        if let Some(other) = open().find(is_restoring) {
            return Blame::Rollback(other.name);
        }
        let first_of = |is_selected: &dyn Fn(&Candidate<'a>) -> bool| {
            open().filter(|other| is_selected(other)).filter_map(|other| other.bundle.reports.generation(cluster)).min()
        };
        let in_wave = first_of(&|other| other.is_in_wave(cluster));
        let first = in_wave.or_else(|| first_of(&|other| other.on_trial.contains(cluster)));
        let is_recent = |other: &&Candidate<'a>| {
            let generation = other.bundle.reports.generation(cluster);
            generation >= first || other.is_suspected_everywhere && generation.is_some()
        };
        let recent = || open().filter(is_recent);
        let suspects = || recent().filter(|other| !other.is_rolled_back());
        match suspects().find(is_other_change) {
            Some(other) if suspects().all(|suspect| is_other_change(&suspect)) => Blame::Other(other.name),
            Some(other) => Blame::Shared {
                bundle: other.name,
                commit: self.fleet.delivery().assigned_commit(other.bundle, cluster).unwrap_or_default(),
            },
            // A release that has passed its wave is a worse explanation than damage that a later rollback has left.
            None => match recent().find(|other| other.is_rolled_back() && in_wave.is_none() && release != self.name) {
                Some(other) => Blame::Other(other.name),
                None => Blame::Alone,
            },
        }
    }

    /// For another bundle than the victim: the victim's own fault, or a dependency that has gone down since the release.
    fn known_cause(&self, own: &Candidate<'a>, cluster: ClusterId) -> Option<&Candidate<'a>> {
        let rollout = own.bundle.rollout.as_ref().filter(|_| own.name != self.name)?;
        if self.victim.reports.verdicts().with_own_fault.contains(cluster) {
            return self.candidate(self.name);
        }
        self.candidates.iter().find(|other| {
            other.down.contains(cluster) && !rollout.application.baseline(other.name).unready.contains(cluster)
        })
    }
}

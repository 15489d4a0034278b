//! Judges a release by the other bundles in its clusters, from their own verdicts.
//!
//! `app` depends on `data`. Both worked in a cluster, and now:
//!
//! | released there | does not work | for `data` | for `app` |
//! |---|---|---|---|
//! | `data` | `app` | `Breaks` | |
//! | `app` | both | | `DependencyDown` |
//! | both, by one commit | `app` | `Breaks` | its own verdict |
//! | both, by two commits | `app` | `TwoCommits` | `TwoCommits` |
//! | `app`, and `data` after that wave had ended | `app` | `Breaks` | `BrokenBy` |
//! | `data`, and `app` after that wave had ended | `app` | nothing | its own verdict |
//! | `data`, after the rollout of `app` had ended | `app` | `Breaks` | `BrokenBy` |
//!
//! A release of `app` that is only starting counts as not working once it has reached its deadline.
//!
//! A sibling, a dependent in another source and any bundle under `watch: all` is a *neighbour*: it holds a release, and never
//! fails it.
//!
//! **Invariant:** findings depend on no other rollout's findings, so two rollouts cannot wait for each other. The exception is
//! `TwoCommits` for an overdue start, which `data` takes over from `app`.

mod suspects;

use std::collections::BTreeMap;

use hub_desired::goal::Bits;
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;
use suspects::{Blame, Suspects};

use super::decision::{Holds, Reason};
use super::inputs::PlannerInputs;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Effect, Finding, Fleet, Links, is_same_source};

/// Replaces the holds that follow from findings.
pub(super) fn set_holds(holds: &mut Holds, rollout: &Rollout) {
    let with = |is_selected: fn(&Effect) -> bool| rollout.application.clusters_where(is_selected) & &rollout.moved.0;
    holds.set(Reason::DependencyDown, with(Effect::is_excuse));
    holds.set(Reason::TwoCommits, with(|effect| matches!(effect, Effect::TwoCommits { .. })));
    holds.set(Reason::Neighbour, with(|effect| matches!(effect, Effect::NeighbourBroken | Effect::NeighbourUnready)));
}

/// The findings for a bundle's rollout; `None` if they are the stored ones.
pub(super) fn new_findings<'a>(
    fleet: &'a Fleet,
    links: &'a Links<'a>,
    name: &'a str,
    bundle: &'a Bundle,
    inputs: &PlannerInputs,
) -> Option<Vec<Finding>> {
    let rollout = bundle.rollout.as_deref().filter(|_| !bundle.goals.stale())?;
    if !links.is_linked(name, bundle) && bundle.findings().is_empty() {
        return None;
    }
    let is_finished = rollout.state == State::Done && !rollout.is_rollback;
    let scope = if bundle.is_soaking() || is_finished {
        &rollout.moved.0 - &rollout.skipped.0
    } else if rollout.is_rollback {
        bundle.assignments.unrestored().keys().copied().collect::<RoaringBitmap>() & &rollout.moved.0
    } else {
        RoaringBitmap::new()
    };
    let mut judge =
        Judge { fleet, links, name, bundle, rollout, scope, now_millis: inputs.now_millis, found: BTreeMap::new() };
    if is_finished {
        judge.excuse_finished();
        return Some(judge.finish()).filter(|findings| findings != bundle.findings());
    }
    judge.keep_earlier(|_| true);
    // The last report of an offline site may be a moment of its shutdown.
    judge.scope -=
        &inputs.connectivity.offline - bundle.with_effect(|effect| *effect == Effect::Breaks || effect.is_unresolved());
    if bundle.is_soaking() {
        judge.excuse();
    }
    let dependents = links.dependents(name);
    for (other_name, other) in links.watched_by(name) {
        let is_dependent = dependents.contains_key(other_name) && is_same_source(name, other_name);
        judge.watch(other_name, other, is_dependent);
        if is_dependent && bundle.is_soaking() {
            judge.await_reinstallation(other_name, other);
        }
    }
    Some(judge.finish()).filter(|findings| findings != bundle.findings())
}

/// The clusters in which a watched bundle worked before the release, and no longer does.
struct Trouble {
    broken: RoaringBitmap,
    unready: RoaringBitmap,
    /// Degraded for a cause such as a dead node, or since a new installation. That is no evidence against the release, but it needs an operator.
    undecided: RoaringBitmap,
}

/// The clusters in which a proven bundle has never worked, as after a rename or `drover cluster replace`.
fn failing_after_reinstall(bundle: &Bundle) -> RoaringBitmap {
    let failing =
        bundle.reports.failing_alone() - &bundle.reports.installed().0 - &bundle.reports.verdicts().with_own_fault.0;
    failing.into_iter().filter(|cluster| bundle.proofs.proven().contains_key(cluster)).collect()
}

/// The same, also while its spoke has no verdict yet. Nothing shows that the bundle works beside the others there.
fn starting_after_reinstall(bundle: &Bundle) -> RoaringBitmap {
    let reports = &bundle.reports;
    let unhealthy = &*reports.with_health(Health::Progressing) | &*reports.with_health(Health::Degraded);
    let starting = unhealthy - &reports.installed().0 - &reports.verdicts().no_evidence.0;
    let exempt = &reports.verdicts().with_own_fault.0 | &reports.suspended().0 | &*reports.with_sync(Sync::Waiting);
    (starting - exempt).into_iter().filter(|cluster| bundle.proofs.proven().contains_key(cluster)).collect()
}

/// Those of `clusters` in which the bundle's release has missed its deadline, and two commits may be the cause.
fn stalled_after_two_commits(bundle: &Bundle, clusters: &RoaringBitmap) -> RoaringBitmap {
    bundle.updating(&(bundle.with_effect(|effect| matches!(effect, Effect::TwoCommits { .. })) & clusters))
}

struct Judge<'a> {
    fleet: &'a Fleet,
    links: &'a Links<'a>,
    name: &'a str,
    bundle: &'a Bundle,
    rollout: &'a Rollout,
    /// The clusters in which the rollout's goal is being judged.
    scope: RoaringBitmap,
    now_millis: u64,
    found: BTreeMap<(Effect, &'a str), RoaringBitmap>,
}

impl<'a> Judge<'a> {
    fn add(&mut self, effect: Effect, bundle: &'a str, clusters: RoaringBitmap) {
        if !clusters.is_empty() {
            *self.found.entry((effect, bundle)).or_default() |= clusters;
        }
    }

    /// Outside the scope, a finding lasts until its bundle has recovered.
    fn keep_earlier(&mut self, is_kept: impl Fn(&Effect) -> bool) {
        for finding in self.bundle.findings().iter().filter(|finding| is_kept(&finding.effect)) {
            let Some(other) = self.fleet.bundles().get(&finding.bundle) else { continue };
            let lasting = ((&finding.clusters.0 - &self.scope) & other.unready()).into_iter();
            let deployed = lasting.filter(|cluster| self.bundle.assigned().contains_key(cluster));
            self.add(finding.effect.clone(), &finding.bundle, deployed.collect());
        }
    }

    /// Finds the causes in other bundles where the release itself does not work.
    fn excuse(&mut self) {
        let Self { fleet, links, name, bundle, rollout, .. } = *self;
        let reinstalled = failing_after_reinstall(bundle) | starting_after_reinstall(bundle);
        let troubled = ((bundle.unready() | &reinstalled) & &self.scope)
            - &bundle.reports.verdicts().with_own_fault.0
            - bundle.reports.apply_failed();
        if troubled.is_empty() {
            return;
        }
        let failing = bundle.reports.failing_alone() & &troubled;
        // A spoke reports no failure while a dependency is down, or while the bundle recovers from that.
        let inexcusable = &failing & &bundle.reports.crashing().0;
        let was_unready = rollout.application.baseline(name).unready.0;
        for (other_name, other) in fleet.delivery().dependencies(bundle) {
            // The bundle worked in spite of that trouble.
            let harmless = rollout.application.baseline(other_name).unready.0 - &was_unready;
            let down = (other.unready() & &troubled) - harmless - (&inexcusable - other.reports.failing_alone());
            self.add(Effect::DependencyDown, other_name, down);
        }
        let suspects = Suspects::of(fleet, links.watchers_of(bundle), name, bundle);
        let failing = failing | self.overdue(&troubled);
        let starting =
            bundle.updating(&troubled) - &failing - &*bundle.reports.with_health(Health::Degraded) - reinstalled;
        for cluster in if suspects.has_general_suspect() { troubled } else { troubled - starting } {
            let effect = match suspects.blame(name, cluster) {
                Blame::Alone | Blame::Unexplained => continue,
                Blame::Shared { bundle, .. } if !failing.contains(cluster) => Effect::BrokenBy(bundle.into()),
                Blame::Shared { bundle, commit } => Effect::TwoCommits { bundle: bundle.into(), commit: commit.into() },
                Blame::Other(other) | Blame::Rollback(other) => Effect::BrokenBy(other.into()),
            };
            self.add(effect, name, [cluster].into());
        }
    }

    /// Those of `clusters` in which the release is still starting at its deadline. `TwoCommits` then stops that deadline.
    fn overdue(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        let is_due = |cluster: &ClusterId| self.rollout.deadline_of(*cluster).is_some_and(|at| at <= self.now_millis);
        let due: RoaringBitmap = self.bundle.updating(clusters).into_iter().filter(is_due).collect();
        due | stalled_after_two_commits(self.bundle, clusters)
    }

    /// A finished rollout can still fail a cluster. It must not while a dependency is down there, or has a later release on
    /// trial or in its rollback.
    fn excuse_finished(&mut self) {
        let Self { fleet, name, bundle, .. } = *self;
        let judged = std::mem::take(&mut self.scope);
        let troubled =
            (bundle.unready() & &judged) - &bundle.reports.verdicts().with_own_fault.0 - bundle.reports.apply_failed();
        self.keep_earlier(|effect| !effect.is_excuse());
        if troubled.is_empty() {
            return;
        }
        self.scope = judged;
        self.excuse();
        for (other_name, other) in fleet.delivery().dependencies(bundle) {
            let Some(release) = other.rollout.as_deref() else { continue };
            let suspected = if other.is_soaking() {
                &release.moved.0 - release.application.baseline(name).broken.0
            } else {
                other.assignments.unrestored().key_set()
            };
            let is_later =
                |cluster: &ClusterId| other.reports.generation(*cluster) > bundle.reports.generation(*cluster);
            self.add(
                Effect::BrokenBy(other_name.into()),
                name,
                (suspected & &troubled).into_iter().filter(is_later).collect(),
            );
        }
    }

    /// `None` if the bundle works wherever the release is judged.
    fn trouble_of(&self, name: &str, other: &Bundle, is_dependent: bool) -> Option<Trouble> {
        let is_earlier =
            |finding: &&Finding| finding.bundle == name && !(is_dependent && finding.effect == Effect::NeighbourBroken);
        let earlier = self.bundle.findings().iter().filter(is_earlier);
        let earlier = earlier.fold(RoaringBitmap::new(), |all, finding| all | &finding.clusters.0);
        let unready = other.unready();
        let degraded = &*other.reports.with_health(Health::Degraded) - &other.reports.suspended().0;
        // Its own next release hides the trouble: first it has no report, and then the spoke finds it "already broken".
        let is_hidden = |cluster: &ClusterId| {
            let is_unreported =
                other.reports.unconfirmed().contains_key(cluster) && other.assigned().contains_key(cluster);
            other.reports.generation(*cluster) >= self.bundle.reports.generation(*cluster)
                && (is_unreported || degraded.contains(*cluster))
        };
        let hidden: RoaringBitmap = (earlier - &unready).into_iter().filter(is_hidden).collect();
        let undecided = match is_dependent {
            true => {
                let doubtful = &degraded & (failing_after_reinstall(other) | &other.reports.verdicts().no_evidence.0);
                (doubtful | self.unrecovered_installations(name, other)) - &hidden
            }
            // The replaced release may have broken it. The finding lapses if both bundles are updated at once.
            false => (self.with_replaced_release() & &degraded & &other.reports.verdicts().no_evidence.0) - &hidden,
        };
        let troubled = Some((&unready | &hidden | &undecided) & &self.scope).filter(|clusters| !clusters.is_empty())?;
        let baseline = self.rollout.application.baseline(name);
        let troubled = self.rollout.without_exempt(&troubled) - &baseline.broken.0;
        let failing = other.reports.failing_alone() | stalled_after_two_commits(other, &unready);
        let broken = &troubled & ((failing - &undecided) | (hidden & degraded));
        let others = troubled - &broken - &baseline.unready.0;
        Some(Trouble { broken, unready: &others - &undecided, undecided: others & undecided })
    }

    /// The clusters that the previous rollout had reached, if that did not finish.
    fn with_replaced_release(&self) -> RoaringBitmap {
        let last = self.bundle.past.rollouts().back().filter(|last| last.state != State::Done && !last.is_rollback);
        last.map(|last| last.reached.0.clone()).unwrap_or_default()
    }

    /// A dependent that has failed since its reinstallation holds the release until it works. Its own rollback clears its
    /// verdict, which is no recovery.
    fn unrecovered_installations(&self, name: &str, other: &Bundle) -> RoaringBitmap {
        let is_hold = |finding: &&Finding| finding.bundle == name && finding.effect == Effect::NeighbourBroken;
        let Some(hold) = self.bundle.findings().iter().find(is_hold) else { return RoaringBitmap::new() };
        let exempt =
            &other.reports.suspended().0 | &other.assignments.removing().0 | &other.reports.verdicts().with_own_fault.0;
        let unrecovered = &hold.clusters.0 - &other.reports.installed().0 - exempt;
        unrecovered.into_iter().filter(|cluster| other.assigned().contains_key(cluster)).collect()
    }

    /// Holds the release until a dependent has started beside it. An installation from before the release says nothing about it.
    fn await_reinstallation(&mut self, name: &'a str, other: &Bundle) {
        let starting = (starting_after_reinstall(other) & &self.scope) - &self.rollout.passed.0;
        let is_since_release =
            |cluster: &ClusterId| other.reports.generation(*cluster) >= self.bundle.reports.generation(*cluster);
        let starting = self.rollout.without_exempt(&starting).into_iter().filter(is_since_release).collect();
        self.wait(Effect::NeighbourUnready, name, starting, false);
    }

    fn watch(&mut self, name: &'a str, other: &'a Bundle, is_dependent: bool) {
        let Some(Trouble { broken, unready, undecided }) = self.trouble_of(name, other, is_dependent) else { return };
        if self.rollout.is_rollback {
            let affected = (broken | unready) - &other.reports.verdicts().with_own_fault.0;
            return self.add(Effect::Disturbs, name, if is_dependent { affected } else { RoaringBitmap::new() });
        }
        self.wait(Effect::NeighbourBroken, name, undecided - &self.rollout.passed.0, is_dependent);
        let mut watchers = self.links.watchers_of(other);
        let is_sibling = watchers.insert(self.name, self.bundle).is_none();
        let suspects = Suspects::of(self.fleet, watchers, name, other);
        let is_common = !is_dependent && suspects.is_unready_elsewhere(self.name);
        // An update has its own deadline.
        let waiting = if is_dependent { other.updating(&unready) } else { unready.clone() };
        if !is_common {
            self.wait(Effect::NeighbourUnready, name, &waiting - &self.rollout.passed.0, is_dependent);
        }
        // Its old Pods still serve there.
        let without_outage = (other.updating(&broken) & other.reports.failing_alone()) - &other.reports.crashing().0;
        for cluster in (unready - waiting) | &broken {
            let is_broken = broken.contains(cluster);
            let effect = match suspects.blame(self.name, cluster) {
                Blame::Alone if is_dependent => {
                    let is_certain = is_broken && !without_outage.contains(cluster);
                    let breaks = is_certain && self.bundle.reports.is_passing_alone(cluster);
                    self.add(if breaks { Effect::Breaks } else { Effect::Disturbs }, name, [cluster].into());
                    continue;
                }
                // If that rollback does not help, this release is the only suspect left.
                Blame::Rollback(undone) if is_dependent && undone == name && !self.rollout.passed.contains(cluster) => {
                    self.add(Effect::Disturbs, name, [cluster].into());
                    continue;
                }
                Blame::Unexplained if !is_dependent => continue,
                Blame::Other(_) | Blame::Unexplained if self.rollout.passed.contains(cluster) => continue,
                Blame::Shared { bundle, commit } if is_broken && !is_sibling => {
                    Effect::TwoCommits { bundle: bundle.into(), commit: commit.into() }
                }
                _ if is_broken => Effect::NeighbourBroken,
                _ => Effect::NeighbourUnready,
            };
            self.wait(effect, name, [cluster].into(), is_dependent);
        }
    }

    /// A wait stops the deadline, so it applies only where the release itself works and has not been failing. One that crashes
    /// once a minute would otherwise get a new deadline each time.
    fn wait(&mut self, effect: Effect, name: &'a str, clusters: RoaringBitmap, is_dependent: bool) {
        let is_brief = effect == Effect::NeighbourUnready;
        let works = |cluster: &ClusterId| {
            self.bundle.reports.is_passing_alone(*cluster) && !(is_brief && self.rollout.has_been_failing(*cluster))
        };
        let working: RoaringBitmap = clusters.iter().filter(works).collect();
        if is_dependent {
            self.add(Effect::Disturbs, name, clusters - &working);
        }
        self.add(effect, name, working);
    }

    fn finish(self) -> Vec<Finding> {
        let mut decided = RoaringBitmap::new();
        let findings = self.found.into_iter().filter_map(|((effect, bundle), clusters)| {
            let clusters = clusters - &decided;
            decided |= &clusters;
            (!clusters.is_empty()).then(|| Finding { effect, bundle: bundle.to_owned(), clusters: Bits(clusters) })
        });
        findings.collect()
    }
}

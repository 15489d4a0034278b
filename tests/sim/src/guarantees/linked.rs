//! The rules for two applications in one cluster: `web` depends on `db`, or each watches the other.
//!
//! They belong to guarantees 1 to 3. The other rules ask this module when one application may answer for the other.

use super::command::Verb;
use super::event::Views;
use super::git::{App, Env, Quality};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Push, Run};
use super::setup::{Bundle, DEADLINE_MILLIS, SOAK_MILLIS};
use super::{Verdict, gates};
use crate::exemptions::Exemption;

impl Past {
    /// The pushes that changed both applications in a cluster, if `dependsOn` joins them there or `db` has broken `web`.
    fn shared_pushes(&self, cluster: &'static str) -> impl Iterator<Item = &Push> {
        let is_joined =
            self.setup.is_linked() || self.runs_in(cluster, App::Db).any(|run| run.revision.has(Quality::BreaksWeb));
        let pairs = self.pushes.iter().zip(self.pushes.iter().skip(1)).filter(move |_| is_joined);
        pairs.filter_map(move |(before, push)| {
            let is_changed = |app: App| before.tree.revision(app, cluster) != push.tree.revision(app, cluster);
            (is_changed(App::Web) && is_changed(App::Db)).then_some(push)
        })
    }

    /// Whether the hub has seen one change of both applications among these commits. A restored hub reads all that it has
    /// missed as one, and a rename changes a bundle without changing its revision.
    fn has_shared_commit(&self, run: &Run, commits: std::ops::RangeInclusive<usize>) -> bool {
        let is_merged = |push: &Push| self.is_forgotten(push.at);
        self.shared_pushes(run.cluster).any(|push| commits.contains(&push.number))
            || self.setup.is_linked()
                && self.pushes.iter().any(|push| commits.contains(&push.number) && is_merged(push))
    }

    /// Whether going from one run to the other undoes a shared commit, whose other part has failed or gone back.
    pub(super) fn undoes_shared_commit(&self, previous: &Run, run: &Run) -> bool {
        let first = |run: &Run| self.commits_of(run).next().map_or(0, |push| push.number);
        let partner = self.partner(run.bundle.app, run.cluster);
        let has_cause = match run.bundle.app {
            App::Web => self.may_have_gone_back(partner, previous.from),
            App::Db => self.setup.rolls_back && self.had_own_failure(partner, previous.from),
        };
        has_cause && self.has_shared_commit(run, first(run) + 1..=first(previous))
    }

    /// Whether the other application's part of a commit may have failed a bundle's rollout, or taken it back.
    pub(super) fn may_share_fate(&self, bundle: Bundle, from: u64) -> bool {
        self.runs_of(bundle).filter(|run| run.until >= from).any(|run| {
            let partner = self.partner(bundle.app, run.cluster);
            let last = self.commits_of(run).next().map_or(0, |push| push.number);
            let has_cause =
                self.had_own_failure(partner, run.from) || bundle.app == App::Web && self.was_pinned(partner, run.from);
            has_cause && self.has_shared_commit(run, 0..=last)
        })
    }

    /// Whether a rollback of `db` may have withdrawn a part of `web` that its spokes had not applied yet.
    pub(super) fn may_have_lost_waiting_part(&self, bundle: Bundle) -> bool {
        let undoes_shared = |cluster| {
            self.runs_in(cluster, App::Db).any(|run| {
                let restored = self.commits_of(run).next().map_or(0, |push| push.number);
                run.undoes.is_some_and(|undone| self.has_shared_commit(run, restored + 1..=undone))
            })
        };
        bundle.app == App::Web && self.members(bundle).any(undoes_shared)
    }

    /// Whether a bundle's part of a commit may have failed together with the other application's, which has been changed or
    /// retried since. A `db` that fails by itself gets nothing from a fix for `web`.
    pub(super) fn has_fix_in_other_part(&self, bundle: Bundle, withdrawn: &Push) -> bool {
        let other = Bundle { app: if bundle.app == App::Web { App::Db } else { App::Web }, ..bundle };
        let is_changed = self.trees_since(withdrawn).any(|tree| {
            let differs = |cluster| tree.revision(other.app, cluster) != withdrawn.tree.revision(other.app, cluster);
            tree.targets(other).any(differs)
        });
        let is_withdrawn_run = |run: &&Run| self.commits_of(run).any(|push| push.number == withdrawn.number);
        let runs = || self.runs_of(bundle).filter(is_withdrawn_run);
        let is_joint = runs().any(|run| self.has_shared_commit(run, 0..=withdrawn.number))
            || bundle.app == App::Web && self.runs_of(other).any(|run| run.undoes.is_some() && run.from > withdrawn.at);
        let is_retried = self.was_ordered(other, withdrawn.at, |verb| matches!(verb, Verb::Retry(_) | Verb::Resume));
        // The same commit can be the fix for `web`, and reach a cluster only after `db` has failed there.
        let repairs = |run: &Run| {
            let is_own = self.commits_of(run).any(|push| push.number == withdrawn.number);
            let is_after_db = runs().any(|db| db.cluster == run.cluster && db.from + DEADLINE_MILLIS <= run.from);
            let was_broken =
                self.runs_in(run.cluster, App::Web).any(|left| left.until == run.from && !left.is_healthy());
            is_own && is_after_db && was_broken
        };
        let has_arrived = bundle.app == App::Db && self.runs_of(other).any(repairs);
        self.setup.is_linked()
            && is_joint
            && (bundle.app == App::Web || runs().all(Run::is_healthy))
            && (is_changed || is_retried || has_arrived)
    }

    /// Whether a run of `db` broke a `web` that had worked, where its rollout watches that.
    pub(super) fn broke_web(&self, run: &Run) -> bool {
        let just_before = run.from.saturating_sub(2 * LATENCY_MILLIS);
        let around = |other: &&Run| other.from <= run.from + SOAK_MILLIS && other.until >= just_before;
        let web = || self.runs_in(run.cluster, App::Web).filter(around);
        let mut earlier = self.runs_in(run.cluster, App::Db).filter(|db| db.from < run.from).filter(around);
        run.revision.has(Quality::BreaksWeb)
            && web().any(|web| web.from < just_before)
            && web().all(|web| web.is_healthy())
            && earlier.all(|db| !self.setup.takes_web_down(db.revision, db.cluster))
            && self.is_steady(run.cluster, just_before)
            && !self.was(Condition::WorkloadPaused(run.cluster), just_before)
    }
}

/// `web` enters no later wave with a commit whose part for `db` the cluster has not had.
pub(super) fn part_waits_for_dependency(past: &Past, delivery: &Delivery) -> Verdict {
    let labels = past.labels(delivery.cluster);
    let is_linked = past.setup.is_linked() && past.setup.selects_dependency(labels);
    let is_later = is_linked && delivery.bundle.app == App::Web && labels.env == Env::Prod;
    let Some(previous) = delivery.previous.filter(|_| is_later && gates::is_update(past, delivery)) else {
        return Ok(());
    };
    let tag = delivery.revision.manifest;
    let Some(push) = past.shared_pushes(delivery.cluster).find(|push| push.number == tag.commit) else { return Ok(()) };
    let is_waived = past.was_ordered(delivery.bundle, push.at, Verb::expedites)
        || past.exempts(Exemption::PartsAllAtOnce, past.was_all_at_once(delivery.bundle, push.at))
        || past.exempts(Exemption::PartsAfterRestore, past.was(Condition::HubPaused, push.at))
        || past.exempts(Exemption::PartsAfterRelabel, past.has_relabelled_any())
        || past.was_absent(Exemption::PartsAfterAbsence, delivery.cluster, push.at)
        // Both sides of a transfer change together.
        || previous.revision.has_config_map != delivery.revision.has_config_map;
    let has_part = |run: &Run| past.commits_of(run).any(|other| other.number >= push.number);
    let is_kept = past.trees_since(push).all(|tree| tree.content(App::Db).manifest.commit >= push.number);
    if previous.revision.manifest != tag
        && is_kept
        && !is_waived
        && !past.runs_in(delivery.cluster, App::Db).any(has_part)
    {
        return Err(format!("{delivery} ahead of the part of c{:03} for db", push.number));
    }
    Ok(())
}

/// Once `db` is rolled back, no cluster keeps the other part of the undone commit in `web`, unless the views say so.
pub(super) fn rollback_splits_no_commit(past: &Past, views: &Views) -> Verdict {
    for cluster in past.clusters.iter().copied().filter(|_| past.setup.is_linked()) {
        let Some((db, web)) = past.current(cluster, App::Db).zip(past.current(cluster, App::Web)) else { continue };
        let Some(push) = past.shared_pushes(cluster).find(|push| Some(push.number) == db.undoes) else { continue };
        let row = |run: &Run| views.rollouts.iter().find(|row| row.bundle == past.head.tree.name(run.bundle));
        let is_split = row(db).is_some_and(|row| row.status == "rolled_back")
            && row(web).is_some_and(|row| !row.is_rollback)
            && past.commits_of(web).next().is_some_and(|first| first.number == push.number)
            && past.trees_since(push).all(|tree| tree.apps == push.tree.apps);
        let is_steered = past.was_ordered(web.bundle, push.at, |verb| !matches!(verb, Verb::Approve { .. }));
        let is_disturbed = db.is_site_revert
            || past.was_absent(Exemption::SplitCommitAfterAbsence, cluster, push.at)
            || past.exempts(Exemption::SplitCommitAfterRestore, past.was(Condition::HubPaused, push.at))
            || past.exempts(Exemption::SplitCommitAfterCommand, is_steered)
            || past.exempts(Exemption::SplitCommitWithWarning, has_warned_of_own_release(past, db, push));
        if is_split && !is_disturbed {
            return Err(format!("{cluster} keeps c{:03} in web, although it was rolled back in db", push.number));
        }
    }
    Ok(())
}

/// Whether the rollback that `db` runs has passed over a commit for `web` alone, and has said that `web` stays.
fn has_warned_of_own_release(past: &Past, db: &Run, undone: &Push) -> bool {
    let restored = past.commits_of(db).next().map_or(0, |push| push.number);
    let is_own_release = |pair: &[Push]| {
        let is_changed = |app: App| pair[0].tree.revision(app, db.cluster) != pair[1].tree.revision(app, db.cluster);
        is_changed(App::Web) && !is_changed(App::Db)
    };
    past.pushes.get(restored..undone.number).is_some_and(|pushes| pushes.windows(2).any(is_own_release))
        && past.orders_for(db.bundle).any(|order| order.at >= undone.at && order.answer.contains("keeps its part"))
}

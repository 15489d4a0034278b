//! The places that a preview moves, with their versions before and after.

use std::collections::{BTreeMap, BTreeSet};

use hub_delivery::facts::{Bundle, unrendered};
use hub_desired::goal::Pair;
use hub_releases::facts::{Clusters, Column, Flag, Number, Release, Union, Version, places};

use crate::status::bundle_stage::BundleStage;
use crate::status::changes::Transition;

/// Only places in which the two versions differ, or in which one is not rendered.
#[derive(Default)]
pub(super) struct Moves(Vec<(Version, Version, Clusters)>);

/// Divides places by their version. One without a version is empty.
fn versions(column: &Column<Version>, among: &Clusters) -> Vec<(Version, Clusters)> {
    let known = column.split(among).map(|(version, own)| (*version, own));
    known.chain([(Version::default(), among - column.all())]).collect()
}

impl Moves {
    fn add(&mut self, stage: BundleStage<'_>, before: Version, after: Version, own: &Clusters) {
        let changing = stage.app.differing(before.content, after.content, own);
        self.0.extend((!changing.is_empty()).then_some((before, after, changing)));
    }

    /// The places that have yet to get the release.
    pub(super) fn forward(stage: BundleStage<'_>, release: &Release, among: &Clusters) -> Self {
        let mut moves = Self::default();
        for (version, own) in versions(&stage.app.deployments.runs, among) {
            if version.release < Some(release.number) {
                moves.add(stage, version, release.version(), &own);
            }
        }
        moves
    }

    /// Adds those that the release has updated.
    pub(super) fn with_updated(mut self, stage: BundleStage<'_>, release: &Release, among: &Clusters) -> Self {
        let own = &stage.app.deployments;
        for (version, updated) in versions(&own.previous, &(own.runs.get(&release.version()) & among)) {
            self.add(stage, version, release.version(), &updated);
        }
        self
    }

    /// The places that a rollback has yet to take back.
    pub(super) fn back(stage: BundleStage<'_>, among: &Clusters) -> Self {
        let mut moves = Self::default();
        for (target, returning) in hub_releases::ways_back(&stage.delivery.rules, stage.app, among) {
            for (version, own) in stage.app.deployments.runs.split(&returning) {
                moves.add(stage, *version, target, &own);
            }
        }
        moves
    }

    /// Adds those that have gone back. One whose update had not started yet remembers nothing of it, and has left `from`.
    pub(super) fn with_returned(mut self, stage: BundleStage<'_>, among: &Clusters, from: Option<Number>) -> Self {
        let own = &stage.app.deployments;
        let from = from.and_then(|number| stage.app.releases.find(number)).map(|release| release.version());
        for (version, returned) in own.runs.split(&(own.flags.get(&Flag::Returned) & among)) {
            for (previous, returned) in versions(&own.previous, &returned) {
                let undone = if previous.release > version.release { Some(previous) } else { from };
                undone.into_iter().for_each(|undone| self.add(stage, undone, *version, &returned));
            }
        }
        self
    }

    /// The places that a rollback which is in force in `after` has taken back since `before`, or has yet to.
    pub(super) fn between(before: BundleStage<'_>, after: BundleStage<'_>, among: &Clusters) -> Self {
        let mut moves = Self::back(after, among);
        for (version, own) in before.app.deployments.runs.split(among) {
            let returned =
                after.app.deployments.runs.split(&own).filter(|(target, _)| target.release < version.release);
            returned.for_each(|(target, own)| moves.add(before, *version, *target, &own));
        }
        moves
    }

    pub(super) fn places(&self) -> Clusters {
        self.0.iter().map(|(.., own)| own).union()
    }

    /// The releases that the places leave.
    pub(super) fn origins(&self) -> BTreeSet<Number> {
        self.0.iter().filter_map(|(before, ..)| before.release).collect()
    }

    pub(super) fn destinations(&self) -> BTreeMap<Number, Clusters> {
        let mut all = BTreeMap::<Number, Clusters>::new();
        for (number, own) in self.0.iter().filter_map(|(_, after, own)| Some((after.release?, own))) {
            *all.entry(number).or_default() |= own;
        }
        all
    }

    /// A goal without content has no objects, which must not look like their deletion.
    pub(super) fn transitions(&self, bundle: &Bundle) -> Vec<Transition> {
        let is_known = |pair: &Pair| !pair.is_withheld() && *pair != unrendered();
        let all = self.0.iter().flat_map(|(before, after, own)| {
            own.iter().map(move |place| Transition {
                cluster: places::cluster_of(place),
                before: bundle.goal(before.content, place).filter(is_known),
                after: bundle.goal(after.content, place),
            })
        });
        all.filter(|one| one.before != one.after && one.after.iter().all(is_known)).collect()
    }
}

//! Answers what the rules ask about content, calendars and holds, and notes what they wait for.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::{Goal, Pair};
use hub_desired::source::catalog::spec::{Window, Windows};
use hub_desired::source::window::{Gate, gate};
use hub_releases::facts::{AppId, Application, Clusters, Number, Release, Union, Version, places};
use hub_releases::obstacles::{Direction, Obstacle, Obstacles};

use crate::facts::{BundleId, is_content, unrendered, wave_of};
use crate::moves::{Scene, Step};

pub(crate) struct Answers<'a> {
    scene: Scene<'a>,
    /// The clusters for which a release has to be rendered.
    pub(super) unrendered: RefCell<BTreeMap<(AppId, Number, BundleId), Clusters>>,
    /// The moves that the deletion guard holds.
    pub(crate) guarded: RefCell<BTreeSet<(AppId, Direction, Version)>>,
    /// Evaluating a schedule costs more than the rest of a small plan.
    gates: RefCell<BTreeMap<Vec<Window>, bool>>,
}

impl<'a> Answers<'a> {
    pub(crate) fn new(scene: Scene<'a>) -> Self {
        Self { scene, unrendered: RefCell::default(), guarded: RefCell::default(), gates: RefCell::default() }
    }

    fn unfit(&self, app: &Application, version: Version, among: &Clusters) -> Clusters {
        let Scene { delivery, now, library } = self.scene;
        let goals = delivery.members(app.id).filter_map(|(_, bundle)| bundle.goals.get(&version.content));
        let unfit = goals.flat_map(|goal| goal.variants(among)).map(|(variant, own)| match library.variant(&variant) {
            Some(loaded) => places::within(
                &own,
                &now.unable(loaded.meta.backend(), loaded.meta.apply_rules, &places::clusters_of(&own)),
            ),
            None if matches!(Goal::from(Pair { variant, ..unrendered() }), Goal::Withheld { .. }) => own,
            None => Clusters::new(),
        });
        unfit.union()
    }

    /// A goal that is pending at Git's head too is being rendered already.
    fn preparing(&self, app: &Application, version: Version, among: &Clusters) -> Clusters {
        let unknown = among & app.unknown(version.content);
        let (Some(number), false) = (version.release, unknown.is_empty()) else { return unknown };
        for (id, bundle) in self.scene.delivery.members(app.id) {
            let lacking = unknown.iter().filter(|place| {
                let goal = bundle.goal(version.content, *place).filter(|goal| !is_content(&goal.variant));
                goal.is_some() && goal != bundle.wanted.get(places::cluster_of(*place))
            });
            let lacking = Clusters::from_iter(lacking.map(places::cluster_of));
            if !lacking.is_empty() {
                *self.unrendered.borrow_mut().entry((app.id, number, id)).or_default() |= lacking;
            }
        }
        unknown
    }

    /// A cluster is asked for the last time once its window is open. Until then, the window holds it.
    fn pulling(&self, app: &Application, to: (Direction, Version), among: &Clusters) -> (Clusters, Clusters) {
        let (Direction::Forward, Version { release: Some(number), .. }) = to else { return Default::default() };
        let (delivery, release) = (self.scene.delivery, &*app.releases[number]);
        let (mut lacking, late) = delivery.pulling(app, release, among);
        if !lacking.is_empty() {
            for (index, own) in hub_releases::waves_of(&delivery.rules, app, number, lacking.clone()) {
                lacking -= self.outside_window(app, (release, index), &own);
            }
        }
        (lacking, late)
    }

    fn refused(&self, app: &Application, (direction, version): (Direction, Version), among: &Clusters) -> Clusters {
        let steps = self.scene.assumed_steps(app, (direction, version), among);
        let held = steps.iter().filter(|step| step.holds_move());
        let held = Clusters::from_iter(held.map(|step| step.cluster));
        if !held.is_empty() {
            self.guarded.borrow_mut().insert((app.id, direction, version));
        }
        let unfinished = |stage| version.release.is_some_and(|number| !app.releases[number].has_finished(stage));
        let forbidden = self.scene.delivery.members(app.id).filter(|(id, bundle)| {
            let spec = self.scene.delivery.spec_in(app.id, version, *id);
            direction == Direction::Forward
                && unfinished(bundle.spec.stage())
                && spec.is_declared
                && !self.scene.now.permits(spec.source(), &spec.policy)
        });
        forbidden.map(|(_, bundle)| among & app.deployments.stage.get(&bundle.spec.stage())).union()
            | places::within(among, &held)
    }

    fn is_open(&self, windows: &[Window]) -> bool {
        let is_open = || self.scene.now.unix_millis.is_some_and(|now| gate(windows, now) == Gate::Open);
        *self.gates.borrow_mut().entry(windows.to_vec()).or_insert_with(is_open)
    }
}

impl Scene<'_> {
    /// The guard's judgement of a move of these places. It leaves out those in which the move is harmless.
    pub(crate) fn assumed_steps(
        self,
        app: &Application,
        (direction, version): (Direction, Version),
        among: &Clusters,
    ) -> Vec<Step> {
        let is_back = direction == Direction::Back;
        let risky = self.may_lose(app, version, among).into_iter();
        let mut steps = Vec::from_iter(
            risky.flat_map(|place| self.steps(app, places::cluster_of(place), Some((place, version, is_back)))),
        );
        self.guard(app, &mut steps);
        steps
    }
}

impl Obstacles for Answers<'_> {
    fn find(&self, obstacle: Obstacle, app: &Application, to: (Direction, Version), among: &Clusters) -> Clusters {
        match obstacle {
            _ if among.is_empty() => Clusters::new(),
            Obstacle::Unfit => self.unfit(app, to.1, among) | self.pulling(app, to, among).1,
            Obstacle::Preparing => {
                let reconnecting = places::within(among, &(&self.scene.now.online - &self.scene.now.connected));
                self.preparing(app, to.1, among) | self.pulling(app, to, among).0 | reconnecting
            }
            Obstacle::Refused => self.refused(app, to, &(among - app.unknown(to.1.content))),
        }
    }

    fn suspended(&self, app: &Application, among: &Clusters) -> Clusters {
        self.scene.places_with(app, among, |bundle| self.scene.suspended(bundle))
    }

    fn frozen(&self, app: &Application, among: &Clusters) -> Clusters {
        self.scene.places_with(app, among, |bundle| self.scene.now.frozen(&bundle.spec.name))
    }

    fn outside_window(&self, app: &Application, (release, index): (&Release, usize), among: &Clusters) -> Clusters {
        let notes = &self.scene.delivery.records[&app.id].releases[&release.number];
        let Some(spec) = notes.of_stage(release.declaration.waves[index].stage) else { return Clusters::new() };
        match &wave_of(&spec.policy, notes.waves[index].wave).windows {
            Some(Windows::Cluster) => among - places::within(among, &self.scene.now.in_window),
            Some(Windows::Own(windows)) if !self.is_open(windows) => among.clone(),
            _ => Clusters::new(),
        }
    }
}

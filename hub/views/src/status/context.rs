//! What every view reads: the fleet, a replica's own data, and the engine's answers for one moment.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hub_core::inputs::PlannerInputs;
use hub_core::state::Fleet;
use hub_delivery::facts::{Home, Status};
use hub_delivery::{Cache, Circumstances, Delivery, HeldDeletion, Library};
use hub_releases::facts::{AppId, Application, Cluster, Clusters, Flag, Number, Union, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::rules::holds::Hold;
use hub_releases::{Waiting, WaveReport};
use proto_model::Report;

use super::bundle_stage::{BundleStage, entry_of, renamed_only};
use super::hold_kind::HoldGroup;
use super::replica::{Defect, StatusSource, defects};

type Answers<K, T> = RefCell<BTreeMap<K, Rc<[T]>>>;

/// Lives for one request. It asks the engine about each bundle at most once.
pub struct Context<'a> {
    pub fleet: &'a Fleet,
    pub replica: &'a dyn StatusSource,
    pub inputs: PlannerInputs,
    pub now: Circumstances,
    /// Set for the index, whose rows must not change with the time or with each report of another cluster.
    /// Holds then have no countdown, and do not say how far the running wave is.
    pub(crate) is_steady: bool,
    cache: Cache,
    waiting: Answers<String, Waiting>,
    deletions: Answers<String, HeldDeletion>,
    groups: Answers<String, HoldGroup>,
    waves: Answers<(String, Number), WaveReport>,
    renamed: RefCell<BTreeMap<String, Rc<Clusters>>>,
    suspects: RefCell<BTreeMap<AppId, Rc<Suspects>>>,
    defects: OnceCell<BTreeMap<String, Defect>>,
}

/// The places in which an application fails, or may be why another one does.
#[derive(Clone, Debug, Default)]
pub(super) struct Suspects {
    pub(super) in_doubt: Clusters,
    /// Those in which its trial is open, and is not the only suspect.
    pub(super) undecided: Clusters,
}

impl<'a> Context<'a> {
    #[must_use]
    pub fn new(fleet: &'a Fleet, replica: &'a dyn StatusSource) -> Self {
        let mut inputs = replica.planner_inputs();
        // A replica that has just started has not received the leader's time yet.
        inputs.now_millis = inputs.now_millis.max(fleet.clock_millis());
        Self {
            fleet,
            replica,
            now: inputs.circumstances(fleet),
            inputs,
            is_steady: false,
            cache: replica.take_cache(),
            waiting: RefCell::default(),
            deletions: RefCell::default(),
            groups: RefCell::default(),
            waves: RefCell::default(),
            renamed: RefCell::default(),
            suspects: RefCell::default(),
            defects: OnceCell::new(),
        }
    }

    /// For the index.
    pub(super) fn steady(fleet: &'a Fleet, replica: &'a dyn StatusSource) -> Self {
        let mut context = Self::new(fleet, replica);
        context.is_steady = true;
        context
    }

    #[must_use]
    pub fn delivery(&self) -> &'a Delivery {
        self.fleet.delivery()
    }

    #[must_use]
    pub fn library(&self) -> Library<'_> {
        Library { bodies: self.replica, cache: &self.cache }
    }

    /// `None` for an unknown bundle, and for one that a restored hub knows only from a spoke.
    #[must_use]
    pub fn stage(&self, bundle: &str) -> Option<BundleStage<'a>> {
        BundleStage::of(self.delivery(), bundle)
    }

    /// The clusters of the bundle's stage that do not run its application's newest release, by their holds.
    #[must_use]
    pub fn waiting(&self, bundle: &str) -> Rc<[Waiting]> {
        remembered(&self.waiting, bundle, || self.delivery().explain(self.library(), &self.now, bundle))
    }

    /// What `drover rollout approve --deletions` would delete, in the order of the clusters. It can cost as much as a plan.
    #[must_use]
    pub fn held_deletions(&self, bundle: &str) -> Rc<[HeldDeletion]> {
        remembered(&self.deletions, bundle, || match self.may_be_guarded(bundle) {
            true => {
                let mut all = self.delivery().held_deletions(self.library(), &self.now, bundle);
                all.sort_by_key(|held| held.cluster);
                all
            }
            false => Vec::new(),
        })
    }

    /// Saves that plan in the usual case, in which only the newest release moves and [`Self::waiting`] has the guard's answer.
    fn may_be_guarded(&self, name: &str) -> bool {
        let Some(bundle) = self.fleet.bundle(name) else { return false };
        let has_leftovers =
            [Status::KeptObjects, Status::Stray].into_iter().any(|one| !bundle.with_status(one).is_empty());
        if has_leftovers || !bundle.unassigned.is_empty() || !self.now.leaving.is_empty() {
            return true;
        }
        let Some(BundleStage { app, stage, .. }) = self.stage(name) else { return false };
        let unfinished = app.live().iter().filter(|release| Some(release.number) > app.last_finished(stage));
        let is_usual = unfinished.count() == 1
            && app.deployments.failed.is_empty()
            && app.releases.last().is_some_and(|newest| newest.is_open(stage));
        self.waiting(name).iter().any(|waiting| {
            let is_behind_a_gate =
                matches!(waiting.hold, Hold::Wave(_) | Hold::Approval) && app.last_finished(stage).is_some();
            waiting.hold == Hold::Obstacle(Obstacle::Refused)
                || !is_usual && waiting.hold != Hold::Offline
                || is_behind_a_gate && self.has_stragglers(name, &waiting.clusters)
        })
    }

    /// Whether some of the clusters have yet to get the last release that finished their stage.
    fn has_stragglers(&self, name: &str, clusters: &Clusters) -> bool {
        self.stage(name).is_some_and(|BundleStage { app, stage, .. }| {
            let finished = app.last_finished(stage).and_then(|number| app.releases.find(number));
            let own = places::within(app.deployments.stage.get(&stage), clusters);
            finished.is_some_and(|release| app.running(release.content, &own) != own)
        })
    }

    /// How far a release is in each wave of the bundle's stage.
    #[must_use]
    pub fn waves(&self, stage: BundleStage<'_>, release: Number) -> Rc<[WaveReport]> {
        let find = || {
            self.delivery().waves(self.library(), &self.now, Home { app: stage.app.id, stage: stage.stage }, release)
        };
        remembered(&self.waves, &(stage.name.to_owned(), release), find)
    }

    /// See [`renamed_only`].
    pub(super) fn renamed(&self, bundle: &str) -> Rc<Clusters> {
        let find = || Rc::new(self.stage(bundle).map(renamed_only).unwrap_or_default());
        Rc::clone(self.renamed.borrow_mut().entry(bundle.to_owned()).or_insert_with(find))
    }

    pub(super) fn hold_groups(&self, bundle: &str, find: impl FnOnce() -> Vec<HoldGroup>) -> Rc<[HoldGroup]> {
        remembered(&self.groups, bundle, find)
    }

    pub(super) fn suspects(&self, app: &Application) -> Rc<Suspects> {
        let hub = &self.delivery().rules;
        let find = || {
            if hub.applications.iter().all(|any| any.deployments.flags.get(&Flag::Broken).is_empty()) {
                return Rc::default();
            }
            let (own, in_doubt) = (&app.deployments, hub_releases::in_doubt(hub, app));
            let blamed = hub_releases::failing(hub, app).into_iter().map(|blame| blame.clusters).union();
            let finished = own.stage.iter().map(|(stage, all)| {
                own.runs.select(|version| version.release <= app.last_finished(*stage))
                    & all
                    & own.flags.get(&Flag::Passed)
            });
            let failed = own.runs.split(&in_doubt).map(|(version, all)| app.failed_with(version.content, &all)).union();
            Rc::new(Suspects { undecided: &in_doubt - blamed - failed - finished.union(), in_doubt })
        };
        Rc::clone(self.suspects.borrow_mut().entry(app.id).or_insert_with(find))
    }

    /// The bundle's first error at the head of its source.
    #[must_use]
    pub fn defect(&self, bundle: &str) -> Option<&Defect> {
        self.defects.get_or_init(|| defects(self.fleet, self.replica)).get(bundle)
    }

    /// It also takes a place.
    #[must_use]
    pub fn cluster_name(&self, cluster: Cluster) -> Option<&'a str> {
        self.fleet.names().get(&places::cluster_of(cluster)).map(String::as_str)
    }

    /// The spoke's last report on its current entry. Reports from before that, or from a replaced cluster, do not count.
    #[must_use]
    pub fn report(&self, bundle: &str, cluster: Cluster) -> Option<Arc<Report>> {
        let (name, entries) = entry_of(self.fleet.bundle(bundle)?, cluster)?;
        let report = self.replica.report(self.cluster_name(cluster)?, name)?;
        let is_current = entries.pair(cluster).is_none_or(|pair| {
            report.is_about(pair.variant, pair.variables)
                && entries.generations.get(&cluster) <= Some(&report.generation)
        });
        is_current.then_some(report)
    }

    /// The best available wall-clock time.
    #[must_use]
    pub fn unix_millis(&self) -> u64 {
        self.fleet.at_unix_millis().max(self.now.unix_millis.unwrap_or_default())
    }
}

impl Drop for Context<'_> {
    fn drop(&mut self) {
        self.replica.keep_cache(std::mem::take(&mut self.cache));
    }
}

fn remembered<K: Ord + ToOwned<Owned: Ord> + ?Sized, T>(
    all: &Answers<K::Owned, T>,
    key: &K,
    find: impl FnOnce() -> Vec<T>,
) -> Rc<[T]> {
    if let Some(known) = all.borrow().get(key) {
        return Rc::clone(known);
    }
    let found: Rc<[T]> = find().into();
    all.borrow_mut().insert(key.to_owned(), Rc::clone(&found));
    found
}

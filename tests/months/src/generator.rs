//! Generates a month from a seed, as a series of overlapping episodes.
//!
//! Each seed has its own subset of the episodes, and its own weights. A rare combination is then common in some months.

use crate::command::Verb;
use crate::git::{App, Cluster, Env, Image, Labels, Quality, Scope};
use crate::rng::Rng;
use crate::setup::{Dependency, Layout, Setup};
use crate::{Action, CLUSTERS, Edit, FIRST_CLUSTERS, Month, Place};

struct Episode {
    weight: usize,
    add: fn(&mut Generator),
}

const EPISODES: &[Episode] = &[
    Episode { weight: 8, add: Generator::release },
    Episode { weight: 2, add: Generator::regretted_release },
    Episode { weight: 4, add: Generator::steered_release },
    Episode { weight: 3, add: Generator::steer },
    Episode { weight: 3, add: Generator::rollback },
    Episode { weight: 3, add: Generator::new_store },
    Episode { weight: 2, add: Generator::relabel },
    Episode { weight: 2, add: Generator::reorganize },
    Episode { weight: 3, add: Generator::absence },
    Episode { weight: 2, add: Generator::freeze },
    Episode { weight: 2, add: Generator::restore },
    Episode { weight: 2, add: Generator::busy_day },
    Episode { weight: 2, add: Generator::image_updates },
    Episode { weight: 2, add: Generator::edit_policy },
    Episode { weight: 2, add: Generator::split },
    Episode { weight: 2, add: Generator::outage },
    Episode { weight: 1, add: Generator::change_rendering },
    Episode { weight: 1, add: Generator::observe },
    Episode { weight: 1, add: Generator::lose_connection },
    Episode { weight: 1, add: Generator::lose_metrics },
    Episode { weight: 1, add: Generator::pause_workload },
];

const REGIONS: [&str; 2] = ["eu", "us"];

struct Generator {
    rng: Rng,
    setup: Setup,
    actions: Vec<Action>,
    episodes_left: u64,
    /// Each episode of this month, as often as its weight.
    episodes: Vec<fn(&mut Generator)>,
}

impl Month {
    #[must_use]
    pub fn generate(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut setup = setup(&mut rng);
        let seldom_approves_last_wave = rng.chance(150);
        setup.approves_rest |= seldom_approves_last_wave;
        let episodes_left = rng.between(4, 9);
        let mut episodes: Vec<fn(&mut Generator)> = vec![Generator::release];
        for episode in EPISODES {
            let factor = [0, 0, 1, 1, 3][rng.index(5)];
            episodes.extend(vec![episode.add; episode.weight * factor]);
        }
        if setup.is_linked() || setup.watches_all {
            let count = 1 + episodes.len() / 3;
            episodes.extend(vec![Generator::linked_release as fn(&mut Generator); count]);
        }
        let mut generator = Generator { rng, setup, actions: Vec::new(), episodes_left, episodes };
        while generator.episodes_left > 0 {
            generator.episode();
        }
        if seldom_approves_last_wave {
            generator.withhold_last_approvals();
        }
        if generator.rng.chance(250) {
            generator.late_failure();
        }
        // Drawn last, so that it does not affect the rest of a seed's month.
        let can_share = setup.db == Some(setup.web) && setup.dependency != Some(Dependency::SameSite);
        setup.is_one_application = can_share && generator.rng.chance(400);
        Self { setup, actions: generator.actions }
    }
}

fn setup(rng: &mut Rng) -> Setup {
    let layout = |rng: &mut Rng| if rng.chance(500) { Layout::Stages } else { Layout::Plain };
    let web = layout(rng);
    let db = rng.chance(300).then(|| if rng.chance(700) { web } else { layout(rng) });
    let dependency = if rng.chance(600) { Dependency::UntilCurrent } else { Dependency::SameSite };
    let mut setup = Setup {
        web,
        db,
        dependency: (db == Some(web) && rng.chance(500)).then_some(dependency),
        takes_canary: rng.chance(500),
        approves_canary: rng.chance(650),
        approves_rest: rng.chance(200),
        rolls_back: rng.chance(500),
        has_store_ids: rng.chance(600),
        has_late_values: rng.chance(200),
        needs_two_people: rng.chance(250),
        has_generated_values: rng.chance(100),
        has_windows: rng.chance(250),
        has_metric_gates: rng.chance(200),
        reverts_at_site: rng.chance(150),
        has_assets: web == Layout::Plain && db.is_none() && rng.chance(600),
        updates_one_at_a_time: rng.chance(300),
        covers_regions: rng.chance(300),
        groups_by_region: rng.chance(250),
        prepulls: rng.chance(150),
        depends_only_in_eu: false,
        web_needs_db: false,
        watches_all: false,
        is_one_application: false,
        runs_in_real_time: false,
    };
    if db == Some(web) && setup.dependency.is_none() && rng.chance(750) {
        setup.watches_all = rng.chance(300);
        setup.dependency = (!setup.watches_all).then_some(Dependency::UntilInstalled);
    }
    setup.web_needs_db = setup.is_linked() && rng.chance(500);
    setup.depends_only_in_eu = setup.is_linked() && !setup.web_needs_db && rng.chance(500);
    setup
}

impl Generator {
    fn episode(&mut self) {
        let Some(left) = self.episodes_left.checked_sub(1) else { return };
        self.episodes_left = left;
        self.episodes[self.rng.index(self.episodes.len())](self);
    }

    fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.rng.index(options.len())]
    }

    fn add_any(&mut self, options: &[Action]) {
        let action = self.choose(options);
        self.actions.push(action);
    }

    /// Other episodes happen between two actions.
    fn around(&mut self, first: Action, last: Action) {
        self.actions.push(first);
        (0..self.rng.between(1, 2)).for_each(|_| self.episode());
        self.actions.push(last);
    }

    fn pass_time(&mut self) {
        let moment = Action::WaitSecs(self.rng.between(1, 15));
        let longer = Action::WaitSecs(self.rng.between(15, 90));
        self.add_any(&[moment, longer, longer, Action::Settle, Action::Settle, Action::Ship, Action::Ship]);
    }

    fn withhold_last_approvals(&mut self) {
        for action in &mut self.actions {
            if *action == Action::Ship && self.rng.chance(850) {
                *action = Action::ShipUpToLastWave;
            }
        }
    }

    fn app(&mut self) -> App {
        self.choose(self.setup.apps())
    }

    fn env(&mut self) -> Env {
        self.choose(&[Env::Dev, Env::Staging, Env::Staging, Env::Prod, Env::Prod, Env::Prod, Env::Prod])
    }

    fn cluster(&mut self) -> Cluster {
        self.choose(&CLUSTERS[..=FIRST_CLUSTERS])
    }

    fn scope(&mut self) -> Scope {
        self.choose(&[Scope::Fleet, Scope::Env(Env::Prod), Scope::Region("eu"), Scope::Region("us")])
    }

    fn release(&mut self) {
        let place = match self.rng.below(10) {
            0..=3 => Place::Manifest,
            4..=5 => Place::Default,
            6..=8 => Place::Value(self.scope()),
            _ => Place::Value(Scope::Cluster(self.cluster())),
        };
        let quality = self.quality();
        let edit = if self.rng.chance(200) { Edit::ReleaseAll } else { Edit::Release(self.app(), place, quality) };
        self.actions.push(Action::Commit(edit));
        self.pass_time();
    }

    /// Changes both applications, in one commit or in two that follow each other closely.
    fn linked_release(&mut self) {
        let web = self.quality();
        let db = if self.rng.chance(300) { Quality::BreaksWeb } else { self.quality() };
        let only_web = Edit::Release(App::Web, Place::Manifest, web);
        let only_db = Edit::Release(App::Db, Place::Manifest, db);
        let both = [Edit::ReleaseBoth(web, db)];
        let orders: [&[Edit]; 5] = [&both, &both, &[only_db], &[only_web, only_db], &[only_db, only_web]];
        let edits = self.choose(&orders);
        self.actions.extend(edits.iter().copied().map(Action::Commit));
        self.pass_time();
    }

    /// A good release begins to fail in a cluster where it may have passed, and the team ships a fix.
    fn late_failure(&mut self) {
        let failure = match (self.setup.has_metric_gates, self.setup.web) {
            (true, _) => Action::SlowWorkload(self.choose(&["stg", "store1"])),
            (false, Layout::Stages) => Action::CrashWorkload("stg"),
            (false, Layout::Plain) => return,
        };
        let release = Action::Commit(Edit::ReleaseAll);
        self.actions.extend([
            Action::Ship,
            release,
            Action::Settle,
            failure,
            Action::WaitSecs(15),
            Action::Ship,
            release,
        ]);
    }

    fn quality(&mut self) -> Quality {
        if self.setup.has_metric_gates && self.rng.chance(150) {
            Quality::Slow
        } else if self.setup.reverts_at_site && self.rng.chance(350) {
            Quality::CutsOff
        } else if self.rng.chance(200) {
            self.choose(&[Quality::Bad, Quality::Bad, Quality::BadInStores, Quality::BadInMostStores])
        } else {
            Quality::Good
        }
    }

    /// Several commits that nobody approves in between.
    fn busy_day(&mut self) {
        for _ in 0..self.rng.between(2, 4) {
            self.release();
            self.actions.pop_if(|action| *action == Action::Ship);
        }
        self.pass_time();
    }

    /// The hub commits one image, which someone may abort, and then another or the same.
    fn image_updates(&mut self) {
        for _ in 0..2 {
            let edit = Edit::UpdateImage(self.choose(&[Image::Manifest, Image::Default]), self.quality());
            self.actions.push(Action::Commit(edit));
            self.pass_time();
            self.maybe_abort();
        }
    }

    fn maybe_abort(&mut self) {
        if self.rng.chance(400) {
            self.actions.pop_if(|action| *action == Action::Ship);
            let abort = Action::Steer(App::Web, self.env(), Verb::Abort);
            self.actions.push(abort);
        }
    }

    fn edit_policy(&mut self) {
        self.release();
        self.maybe_abort();
        if self.rng.chance(500) {
            self.actions.push(Action::Commit(Edit::AddApproval));
        } else {
            self.around(Action::Commit(Edit::SetAllAtOnce(true)), Action::Commit(Edit::SetAllAtOnce(false)));
        }
        self.pass_time();
    }

    fn split(&mut self) {
        if self.rng.chance(400) {
            self.release();
            self.maybe_abort();
        }
        self.add_any(&[Edit::SplitOrMerge(true), Edit::SplitOrMerge(false), Edit::RenameFolder].map(Action::Commit));
        self.pass_time();
    }

    /// Two stores miss a release that may not work there, and return while the next one is on its way.
    fn outage(&mut self) {
        let stores = ["store2", "store3"];
        let quality = self.choose(&[Quality::Good, Quality::BadInMostStores]);
        let missed = Edit::Release(self.app(), Place::Manifest, quality);
        self.actions.extend(stores.map(Action::Disconnect));
        self.actions.extend([Action::Commit(missed), Action::Ship]);
        self.release();
        self.actions.pop_if(|action| *action == Action::Ship);
        self.actions.extend(stores.map(Action::Reconnect));
        self.pass_time();
    }

    fn change_rendering(&mut self) {
        if self.rng.chance(700) {
            self.release();
            self.maybe_abort();
        }
        self.actions.push(Action::ChangeRendering);
        self.pass_time();
    }

    fn observe(&mut self) {
        let store = self.choose(&CLUSTERS[FIRST_CLUSTERS..]);
        self.around(Action::JoinObserving(store), Action::StopObserving(store));
    }

    fn lose_connection(&mut self) {
        self.release();
        let lost = Action::LoseConnection(self.cluster());
        self.actions.insert(self.actions.len() - 1, lost);
    }

    fn lose_metrics(&mut self) {
        self.around(Action::MetricsDown(true), Action::MetricsDown(false));
    }

    fn pause_workload(&mut self) {
        let cluster = self.cluster();
        self.around(Action::PauseWorkload(cluster), Action::ResumeWorkload(cluster));
    }

    fn regretted_release(&mut self) {
        self.release();
        self.add_any(&[Action::Revert, Action::ForcePush]);
        self.pass_time();
    }

    fn steered_release(&mut self) {
        self.release();
        self.actions.pop_if(|action| *action == Action::Ship);
        self.steer();
    }

    fn steer(&mut self) {
        let cluster = self.cluster();
        let commit = self.choose(&[0, 0, 1, 2]);
        let wave = self.choose(&[0, 1, 2]);
        let verb = self.choose(&[
            Verb::APPROVE,
            Verb::APPROVE,
            Verb::Approve { commit: Some(commit), wave: None },
            Verb::Approve { commit: None, wave: Some(wave) },
            Verb::Pause,
            Verb::Resume,
            Verb::Retry(None),
            Verb::Retry(Some(cluster)),
            Verb::Skip(cluster),
            Verb::Skip(cluster),
            Verb::Abort,
            Verb::Abort,
            Verb::Supersede,
            Verb::Expedite,
            Verb::ExpediteThroughFreeze,
            Verb::Hotfix(commit),
        ]);
        let steer = Action::Steer(self.app(), self.env(), verb);
        let advice = Action::FollowAdvice(self.rng.index(6));
        self.add_any(&[steer, steer, steer, steer, advice]);
        self.pass_time();
    }

    fn rollback(&mut self) {
        if self.rng.chance(600) {
            self.release();
        }
        let app = self.app();
        let env = self.env();
        let target = self.choose(&[None, None, None, Some(1), Some(1), Some(2), Some(3)]);
        self.actions.push(Action::Steer(app, env, Verb::RollBack(target)));
        if self.rng.chance(600) {
            self.around(Action::Settle, Action::Steer(app, env, Verb::Unpin));
        }
    }

    fn new_store(&mut self) {
        let store = self.choose(&CLUSTERS[FIRST_CLUSTERS..]);
        let labels = Labels { env: self.env(), region: self.choose(&REGIONS), is_canary: self.rng.chance(150) };
        let existing = self.cluster();
        match self.rng.below(4) {
            0 => self.around(Action::JoinUndeclared(store), Action::Commit(Edit::AddCluster(store, Labels::STORE))),
            1 => self.actions.push(Action::Replace(existing)),
            _ => self.actions.push(Action::Commit(Edit::AddCluster(store, labels))),
        }
        self.pass_time();
    }

    fn relabel(&mut self) {
        let cluster = self.cluster();
        let env = Edit::SetEnv(cluster, self.choose(&Env::ALL));
        let region = Edit::SetRegion(cluster, self.choose(&REGIONS));
        self.add_any(
            &[env, env, region, Edit::ToggleCanary(cluster), Edit::ToggleCanary("store1")].map(Action::Commit),
        );
        self.pass_time();
    }

    fn reorganize(&mut self) {
        let edit = match self.rng.below(4) {
            0..=1 if self.setup.db.is_some() => Edit::MoveConfigMap,
            0 => Edit::ClearValues(self.app()),
            _ => Edit::Rename,
        };
        self.actions.push(Action::Commit(edit));
        self.pass_time();
    }

    fn absence(&mut self) {
        let cluster = self.cluster();
        match self.rng.below(4) {
            0 => self.around(Action::Suspend(cluster), Action::Resume(cluster)),
            1 => self.around(Action::SuspendOnSite(cluster), Action::ResumeOnSite(cluster)),
            _ => self.around(Action::Disconnect(cluster), Action::Reconnect(cluster)),
        }
    }

    fn freeze(&mut self) {
        let scope = self.scope();
        if self.rng.chance(600) {
            return self.around(Action::Freeze(scope), Action::Unfreeze);
        }
        let secs = self.rng.between(60, 300);
        self.actions.push(Action::Commit(Edit::FreezeForSecs(scope, secs)));
    }

    fn restore(&mut self) {
        self.around(Action::BackUp, Action::Restore);
        if self.rng.chance(200) {
            self.episode();
        }
        self.actions.push(Action::ResumeHub);
        self.pass_time();
    }
}

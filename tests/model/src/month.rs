//! Plays the months of [`tests_months`] on the model.

mod declarations;

use std::rc::Rc;

use tests_months::command::Verb as MonthVerb;
use tests_months::git::{App, Env, Labels, Quality, Tree};
use tests_months::setup::Setup;
use tests_months::{Action, CLUSTERS, Edit, Month, first_tree};

use crate::engine::Engine;
use crate::guarantees::Breach;
use crate::switches::Rule;
use crate::terms::{Cluster, Obstacle};
use crate::world::{Answers, Freeze, Verb, Windows, World};
pub use declarations::{Shape, Variation};

/// How many commits arrive in the busy period, one at each step.
const BUSY_COMMITS: usize = 45;

#[derive(Clone, Debug)]
pub struct Player {
    pub world: World,
    shape: Shape,
    /// By commit.
    trees: Vec<Rc<Tree>>,
    /// Whether the team has added the line that the hub asks for after a folder was renamed.
    has_added_replaces: bool,
}

#[derive(Debug)]
pub struct Played {
    pub breach: Option<Breach>,
    pub answers: Answers,
    /// Whether a release failed.
    pub has_failure: bool,
    pub trace: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub switched_off: Option<Rule>,
    pub is_traced: bool,
    pub checks_engine: bool,
    /// After the month, commits arrive faster than the waves can take them.
    pub ends_busy: bool,
    /// This cluster goes offline after the month, just before one more release.
    pub ends_offline: Option<&'static str>,
    pub variation: Option<Variation>,
}

#[must_use]
pub fn play(month: &Month, options: Options) -> Played {
    let mut player =
        Player::start(Shape { setup: month.setup, is_small: false, variation: options.variation }, options);
    month.actions.iter().for_each(|action| player.play(*action));
    let has_failure = player
        .world
        .hub
        .apps
        .iter()
        .flat_map(|app| &app.stops)
        .any(|stop| matches!(stop.cause, crate::rules::Cause::Failure(_)));
    if let Some(name) = options.ends_offline {
        player.play(Action::Disconnect(name));
        player.play(Action::Commit(Edit::Release(App::Web, tests_months::Place::Default, Quality::Good)));
    }
    let answers = player.finish();
    if options.ends_busy {
        player.be_busy();
    }
    let mut trace = player.world.trace.take().unwrap_or_default();
    if options.is_traced {
        trace.extend(crate::script::status(&player.world));
    }
    Played { breach: player.world.checker.breach, answers, has_failure, trace }
}

fn index(name: &str) -> Cluster {
    CLUSTERS.iter().position(|other| *other == name).unwrap_or_default()
}

impl Player {
    #[must_use]
    pub fn start(shape: Shape, options: Options) -> Self {
        let mut world = World::new(CLUSTERS.map(String::from).to_vec(), options.switched_off);
        world.engine = options.checks_engine.then(Engine::default);
        if shape.variation == Some(Variation::ShortMemory) {
            world.remember(2);
        }
        world.trace = options.is_traced.then(Vec::new);
        if shape.setup.has_windows {
            world.windows = Windows::Daily { later: declarations::US };
        }
        let mut player = Self { world, shape, trees: Vec::new(), has_added_replaces: false };
        let mut tree = first_tree(&shape.setup);
        tree.clusters.retain(|name, _| shape.has_cluster(name));
        player.push(tree, Vec::new());
        player.play(Action::Ship);
        player
    }

    fn setup(&self) -> &Setup {
        &self.shape.setup
    }

    fn head(&self) -> &Rc<Tree> {
        &self.trees[self.trees.len() - 1]
    }

    pub fn play(&mut self, action: Action) {
        if self.world.checker.breach.is_none() {
            self.world.note(|world| format!("{action:?} (next is c{})", world.next_commit()));
            self.act(action);
            self.trees.resize(self.world.next_commit(), Rc::clone(self.head()));
        }
    }

    fn act(&mut self, action: Action) -> Option<()> {
        match action {
            Action::Commit(edit) => self.edit(edit)?,
            Action::Revert => self.revert()?,
            Action::ForcePush => self.force_push()?,
            Action::JoinUndeclared(name) => self.edit(Edit::AddCluster(name, Labels::STORE))?,
            Action::JoinObserving(name) if self.world.places[index(name)].has_joined => {}
            Action::JoinObserving(name) => {
                self.world.places[index(name)].is_observing = true;
                self.edit(Edit::AddCluster(name, Labels::STORE))?;
            }
            Action::Replace(name) if self.world.places[index(name)].has_joined => self.world.replace(index(name)),
            Action::Steer(app, env, verb) => self.steer(app, env, verb)?,
            Action::ColleagueApproves(app, env) => self.steer(app, env, MonthVerb::APPROVE)?,
            Action::ChangeRendering => self.world.change_rendering(),
            Action::BackUp => self.world.back_up(),
            Action::Restore => self.world.restore(),
            Action::ResumeHub => self.world.resume_hub(),
            Action::WaitSecs(secs) => drop(self.world.wait(u32::try_from(secs).ok()?)),
            Action::Settle => self.world.settle(),
            Action::Ship => {
                self.add_replaces();
                self.world.ship(|_| true);
            }
            Action::ShipUpToLastWave => self.world.ship(|wave| !wave.starts_with("rest")),
            Action::FollowAdvice(choice) => self.world.follow_advice(choice),
            _ => {
                if self.shape.variation == Some(Variation::Obstacles) {
                    self.obstruct(action);
                }
                self.disturb(action);
                self.world.decide();
            }
        }
        Some(())
    }

    fn disturb(&mut self, action: Action) {
        let World { places, workloads, freezes, are_metrics_down, .. } = &mut self.world;
        match action {
            Action::StopObserving(name) => places[index(name)].is_observing = false,
            Action::Disconnect(name) => places[index(name)].is_offline = places[index(name)].has_joined,
            Action::Reconnect(name) => places[index(name)].is_offline = false,
            Action::Suspend(name) => places[index(name)].is_suspended = true,
            Action::Resume(name) => places[index(name)].is_suspended = false,
            Action::SuspendOnSite(name) => places[index(name)].is_suspended_on_site = true,
            Action::ResumeOnSite(name) => places[index(name)].is_suspended_on_site = false,
            Action::PauseWorkload(name) => workloads[0][index(name)].is_paused = true,
            Action::ResumeWorkload(name) => workloads[0][index(name)].is_paused = false,
            Action::CrashWorkload(name) => workloads[0][index(name)].has_crashed = true,
            Action::SlowWorkload(name) => workloads[0][index(name)].is_slow = true,
            Action::MetricsDown(is_down) => *are_metrics_down = is_down,
            Action::Freeze(scope) => {
                freezes.push(Freeze {
                    selector: declarations::selector(scope),
                    until_secs: u32::MAX,
                    is_in_git: false,
                });
            }
            Action::Unfreeze => freezes.retain(|freeze| freeze.is_in_git),
            _ => {}
        }
    }

    fn obstruct(&mut self, action: Action) {
        let next = self.world.next_commit();
        if let Action::LoseConnection(name) | Action::Reconnect(name) = action {
            let kind = [Obstacle::Unfit, Obstacle::Preparing, Obstacle::Refused][next % 3];
            let obstacle = &mut self.world.places[index(name)].obstacle;
            *obstacle = obstacle.xor(Some((kind, if next.is_multiple_of(4) { 0 } else { next })));
        }
    }

    fn steer(&mut self, app: App, env: Env, verb: MonthVerb) -> Option<()> {
        let number = |back: usize| (self.world.next_commit() - 1).saturating_sub(back);
        let verb = match verb {
            MonthVerb::Approve { commit, wave } => {
                Verb::Approve { commit: commit.map(number), wave: wave.map(|wave| wave as usize) }
            }
            MonthVerb::Unpin => Verb::Unpin,
            MonthVerb::Supersede => Verb::Supersede,
            MonthVerb::Resume => Verb::Resume,
            MonthVerb::Retry(_) => Verb::Retry,
            MonthVerb::ApproveDeletions => return None,
            MonthVerb::Hotfix(back) => Verb::Hotfix(number(back)),
            MonthVerb::Expedite => Verb::Expedite { passes_freezes: false },
            MonthVerb::ExpediteThroughFreeze => Verb::Expedite { passes_freezes: true },
            MonthVerb::Skip(name) => Verb::Skip(index(name)),
            MonthVerb::Pause => Verb::Pause,
            MonthVerb::Abort => Verb::Abort,
            MonthVerb::RollBack(back) => Verb::RollBack(back.map(number)),
        };
        self.world.steer(self.shape.position(app)?, self.shape.stage(app, env), verb)
    }

    fn edit(&mut self, edit: Edit) -> Option<()> {
        if let Edit::Release(_, _, quality) | Edit::UpdateImage(_, quality) = edit {
            let is_unseen = quality == Quality::Slow && !self.setup().has_metric_gates;
            if is_unseen || quality == Quality::CutsOff && !self.setup().reverts_at_site {
                return None;
            }
        }
        let now_millis = u64::from(self.world.now_secs) * 1_000;
        let tree = edit.apply((**self.head()).clone(), self.setup(), self.world.next_commit(), now_millis)?;
        (tree != **self.head()).then(|| self.push(tree, self.world.branch()))
    }

    fn revert(&mut self) -> Option<()> {
        let mut earlier = self.world.branch().into_iter().map(|number| &self.trees[number]);
        let before = earlier.rfind(|tree| tree.apps != self.head().apps)?;
        self.push(Tree { apps: before.apps.clone(), ..(**self.head()).clone() }, self.world.branch());
        Some(())
    }

    fn force_push(&mut self) -> Option<()> {
        let mut ancestors = self.world.branch();
        ancestors.pop();
        let parent = (*self.trees[*ancestors.last()?]).clone();
        let is_release = Tree { apps: parent.apps.clone(), ..(**self.head()).clone() } == parent;
        is_release.then(|| self.push(parent, ancestors))
    }

    fn add_replaces(&mut self) {
        if self.head().is_folder_renamed && !std::mem::replace(&mut self.has_added_replaces, true) {
            self.push((**self.head()).clone(), self.world.branch());
        }
    }

    fn push(&mut self, tree: Tree, ancestors: Vec<usize>) {
        for flaw in self.shape.flaws(&tree) {
            if !self.world.flaws.contains(&flaw) {
                self.world.flaws.push(flaw);
            }
        }
        tree.clusters.keys().for_each(|name| self.world.places[index(name)].has_joined = true);
        self.world.freezes.retain(|freeze| !freeze.is_in_git);
        self.world.freezes.extend(tree.freeze.map(|freeze| Freeze {
            selector: declarations::selector(freeze.scope),
            until_secs: u32::try_from(freeze.until_millis / 1_000).unwrap_or(u32::MAX),
            is_in_git: true,
        }));
        let applications = self.shape.applications(&tree, self.has_added_replaces);
        self.world.push(ancestors, declarations::labels(&tree), &applications);
        self.trees.push(Rc::new(tree));
    }

    /// Fixes the bad tags in Git and nothing else, and then answers the hub.
    pub fn finish(&mut self) -> Answers {
        self.play(Action::Commit(Edit::FixBadTags));
        if self.world.checker.breach.is_some() {
            return Answers::new();
        }
        self.add_replaces();
        self.world.finish()
    }

    fn be_busy(&mut self) {
        if self.world.checker.breach.is_some() {
            return;
        }
        self.world.windows = Windows::Open;
        self.play(Action::Commit(Edit::RemoveFreeze));
        CLUSTERS.into_iter().zip(Env::ALL).for_each(|(name, env)| self.play(Action::Commit(Edit::SetEnv(name, env))));
        self.play(Action::Commit(Edit::ReleaseAll));
        self.world.finish();
        let first = self.world.next_commit();
        for _ in 0..BUSY_COMMITS {
            self.play(Action::Commit(Edit::Release(App::Web, tests_months::Place::Manifest, Quality::Good)));
            while self.steer(App::Web, Env::Prod, MonthVerb::APPROVE).is_some() {}
            self.world.step();
        }
        self.world.checker.after_busy_period(0, first);
    }
}

impl Options {
    /// One month in 50 ends with a busy period, which takes long to play, and one in five with an offline cluster. Seven in
    /// 17 have a variation.
    #[must_use]
    pub fn for_seed(seed: u64) -> Self {
        let ends_offline = CLUSTERS[..5].get(usize::try_from(seed % 25).unwrap_or_default()).copied();
        let variation = Variation::ALL.get(usize::try_from(seed % 17).unwrap_or_default()).copied();
        Self { ends_busy: seed.is_multiple_of(50), ends_offline, variation, ..Self::default() }
    }
}

/// Reads one month from each line, as in the simulator's `saved-months.jsonl`.
pub fn read_saved(text: &'static str) -> serde_json::Result<Vec<Month>> {
    text.lines().map(serde_json::from_str).collect()
}

/// The first seed whose month notices that a rule is switched off.
#[must_use]
pub fn first_breach_without(rule: Rule, mut seeds: std::ops::Range<u64>) -> Option<(u64, Breach)> {
    seeds.find_map(|seed| {
        let options = Options { switched_off: Some(rule), ..Options::for_seed(seed) };
        Some((seed, play(&Month::generate(seed), options).breach?))
    })
}

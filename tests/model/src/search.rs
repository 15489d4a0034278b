//! Tries every short history of a small fleet: three clusters, two applications and two waves.
//!
//! The search is depth-first, and merges equal states by a 64-bit fingerprint. From each new state it also lets the team
//! fix Git and answer the hub, which checks progress.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher};

use tests_months::command::Verb;
use tests_months::git::{App, Env, Quality, Scope};
use tests_months::setup::{Dependency, Layout, Setup};
use tests_months::{Action, Edit, Place};

use crate::guarantees::Breach;
use crate::month::{Options, Player, Shape};

#[derive(Debug, Default)]
pub struct Outcome {
    pub states: usize,
    pub failure: Option<(Breach, Vec<Action>)>,
}

/// The fleets to search. `web` depends on `db` in each.
#[must_use]
pub fn fleets() -> [Shape; 4] {
    let plain = Setup {
        web: Layout::Plain,
        db: Some(Layout::Plain),
        dependency: Some(Dependency::UntilInstalled),
        ..Setup::default()
    };
    let stages = Setup { web: Layout::Stages, db: Some(Layout::Stages), ..plain };
    let current = Some(Dependency::UntilCurrent);
    [
        Setup { rolls_back: true, ..plain },
        Setup { takes_canary: true, approves_rest: true, dependency: current, web_needs_db: true, ..plain },
        Setup { rolls_back: true, approves_rest: true, dependency: current, ..stages },
        Setup { updates_one_at_a_time: true, web_needs_db: true, ..stages },
    ]
    .map(|setup| Shape { setup, is_small: true, variation: None })
}

fn actions(shape: Shape) -> Vec<Action> {
    let release = |app, place, quality| Action::Commit(Edit::Release(app, place, quality));
    let web = |verb| Action::Steer(App::Web, Env::Prod, verb);
    let first = if shape.setup.web == Layout::Stages { "stg" } else { "store1" };
    let mut actions = vec![
        Action::WaitSecs(10),
        Action::Settle,
        release(App::Web, Place::Manifest, Quality::Good),
        release(App::Web, Place::Manifest, Quality::Bad),
        release(App::Web, Place::Default, Quality::BadInMostStores),
        release(App::Web, Place::Value(Scope::Region("us")), Quality::Good),
        release(App::Db, Place::Manifest, Quality::Good),
        release(App::Db, Place::Manifest, Quality::BreaksWeb),
        Action::Revert,
        web(Verb::Abort),
        web(Verb::RollBack(None)),
        web(Verb::Retry(None)),
        Action::Disconnect("store2"),
        Action::Reconnect("store2"),
        Action::CrashWorkload(first),
        Action::Replace("store3"),
        Action::Restore,
    ];
    if shape.setup.approves_rest {
        actions.extend([web(Verb::APPROVE), Action::Steer(App::Db, Env::Prod, Verb::APPROVE)]);
    }
    actions
}

/// Plays every list of up to `depth` actions after the first release, of which the hub has a backup.
#[must_use]
pub fn search(shape: Shape, depth: u8, options: Options) -> Outcome {
    let mut player = Player::start(shape, options);
    player.play(Action::BackUp);
    let mut search = Search { actions: actions(shape), depth_left: HashMap::new(), path: Vec::new() };
    let breach = search.visit(&player, depth);
    Outcome { states: search.depth_left.len(), failure: breach.map(|breach| (breach, search.path)) }
}

/// Plays one path of the search, and returns its trace.
#[must_use]
pub fn replay(shape: Shape, path: &[Action]) -> Vec<String> {
    let mut player = Player::start(shape, Options { is_traced: true, checks_engine: true, ..Options::default() });
    player.play(Action::BackUp);
    path.iter().for_each(|action| act(&mut player, *action));
    player.finish();
    let status = crate::script::status(&player.world);
    player.world.trace.unwrap_or_default().into_iter().chain(status).collect()
}

fn act(player: &mut Player, action: Action) {
    player.play(action);
    if action == Action::Restore {
        player.play(Action::ResumeHub);
    }
}

struct Search {
    actions: Vec<Action>,
    /// For each state, the depth to which the search has gone on from it.
    depth_left: HashMap<u64, u8>,
    path: Vec<Action>,
}

impl Search {
    fn visit(&mut self, player: &Player, depth: u8) -> Option<Breach> {
        let mut hasher = DefaultHasher::new();
        player.world.fingerprint(&mut hasher);
        match self.depth_left.get(&hasher.finish()) {
            Some(searched) if *searched >= depth => return None,
            Some(_) => {}
            None => {
                let mut ending = player.clone();
                ending.finish();
                if ending.world.checker.breach.is_some() {
                    return ending.world.checker.breach;
                }
            }
        }
        self.depth_left.insert(hasher.finish(), depth);
        let depth = depth.checked_sub(1)?;
        for action in self.actions.clone() {
            let mut next = player.clone();
            act(&mut next, action);
            self.path.push(action);
            if let Some(breach) = self.visit(&next, depth) {
                return Some(breach);
            }
            self.path.pop();
        }
        None
    }
}

//! What a change would do, played through in virtual time with the hub's own planner.
//!
//! The fleet that it begins with runs something else of every bundle, Applied and Healthy. Clusters that are given something
//! new get well on it after a while, fail if they are told to, and say nothing where they are dark. Who must agree agrees.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, Health, Report, Settings, Sync, Variables};
use roaring::RoaringBitmap;

use crate::desired::VariantMeta;
use crate::desired::publish::{self, Head, Wanted};
use crate::leader::proposals::Waiting;
use crate::planner::facts::Shelf;
use crate::planner::rollout::Stand;
use crate::planner::{Around, Heard, Maintenance};
use crate::source::catalog::spec::{RolloutPolicySpec, Window};
use crate::source::catalog::{Allowance, Guard};
use crate::state::command::{Act, Command, Deed, Order, Pair, Token};
use crate::state::rollout::{State, title};
use crate::state::{Bundle, Fleet, Refused};
use crate::status;

mod status_source;

use status_source::Desk;

/// The source that everything is from.
const SOURCE: &str = "main";
/// A cluster is well on new content after so many seconds, at least and at most.
const WELL_SECS: (u64, u64) = (10, 90);
/// Where nothing but windows is waited for, time goes on in such steps, in milliseconds.
const STEP_MILLIS: u64 = 600_000;
/// What takes longer has no end, in milliseconds.
const LONGEST_MILLIS: u64 = 30 * 86_400_000;

/// A cluster of the fleet.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// When it may be touched; empty: always.
    pub maintenance: Vec<Window>,
    /// Whether it is dark.
    pub is_dark: bool,
    /// Whether it does not get well on anything new.
    pub fails: bool,
}

/// What is wanted of one bundle.
#[derive(Clone, Debug)]
pub struct Change {
    /// How it reaches the clusters.
    pub policy: Arc<RolloutPolicySpec>,
    /// What clusters should run, by name.
    pub goal: Vec<(Pair, Vec<String>)>,
}

/// A change, and the fleet that it meets.
#[derive(Clone, Debug, Default)]
pub struct Play {
    /// The clusters, by name.
    pub clusters: BTreeMap<String, Site>,
    /// The bundles, by full name.
    pub bundles: BTreeMap<String, Change>,
    /// What is known of the bodies that they name.
    pub facts: Shelf,
    /// Other seeds let clusters get well in another order.
    pub seed: u64,
    /// When it begins, in milliseconds since 1970: windows depend on that.
    pub start_unix_millis: u64,
}

/// Something that happens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// After how many milliseconds.
    pub at_millis: u64,
    /// Full name of the bundle.
    pub bundle: String,
    /// What.
    pub message: String,
}

/// How it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// What happens, in order.
    pub events: Vec<Event>,
    /// After how many milliseconds.
    pub ended_millis: u64,
    /// Why it does not come to its end; `None`: it does.
    pub stopped: Option<String>,
    /// Clusters that should have something new, of all bundles together.
    pub wanted: u64,
    /// Those of them that have it.
    pub reached: u64,
}

/// Plays a change through.
///
/// # Errors
/// The hub would refuse it.
pub fn simulate(play: Play) -> Result<Outcome, Refused> {
    let mut stage = Stage::new(play)?;
    let stopped = loop {
        stage.settle()?;
        stage.notice();
        if stage.agree() {
            continue;
        }
        if !stage.is_under_way() {
            break stage.why_not();
        }
        if !stage.pass() {
            break Some(stage.why());
        }
    };
    Ok(stage.end(stopped))
}

/// What clusters had before has no objects here, so that going back to it would seem to delete all there is.
fn anything() -> Guard {
    let all = Allowance { percent: Some(100), count: None };
    Guard { max_deleted_objects: all, max_emptied_clusters: all, protected_kinds: BTreeSet::new() }
}

/// What clusters run at first.
fn before() -> Digest {
    Digest::of(b"before")
}

struct Stage {
    fleet: Fleet,
    waiting: Waiting,
    desk: Desk,
    play: Play,
    maintenance: Arc<Maintenance>,
    heard: Heard,
    now: u64,
    /// Clusters that will say something of a bundle, and when.
    due: BTreeSet<(u64, String, String)>,
    told: BTreeSet<(String, String)>,
    events: Vec<Event>,
    acts: u64,
}

impl Stage {
    fn new(mut play: Play) -> Result<Self, Refused> {
        let before = Pair { variant: before(), variables: Variables::default().digest() };
        play.facts.add_variant(before.variant, VariantMeta::new(&Settings::default(), Vec::new()));
        play.facts.add_variables(before.variables, Arc::new(Variables::default()));
        let dark = play.clusters.iter().filter(|(_, site)| site.is_dark).map(|(name, _)| name.clone()).collect();
        let mut stage = Self {
            fleet: Fleet::new("simulation"),
            waiting: Waiting::new(),
            desk: Desk { shelf: play.facts.clone(), dark, around: Around::default() },
            play,
            maintenance: Arc::default(),
            heard: Heard::default(),
            now: 0,
            due: BTreeSet::new(),
            told: BTreeSet::new(),
            events: Vec::new(),
            acts: 0,
        };
        stage.people()?;
        let wanted: BTreeMap<String, Change> = stage.play.bundles.clone();
        let first = |change: &Change| {
            let there = change.goal.iter().flat_map(|(_, clusters)| clusters).cloned().collect();
            Change { goal: vec![(before, there)], policy: Arc::clone(&change.policy) }
        };
        stage.publish("before", wanted.iter().map(|(name, one)| (name.clone(), first(one))), false)?;
        stage.due.clear();
        stage.everybody_is_well()?;
        stage.publish("after", wanted.into_iter(), true)?;
        Ok(stage)
    }

    /// The fleet: a source, and clusters that have joined.
    fn people(&mut self) -> Result<(), Refused> {
        self.waiting.push(Command::Source {
            source: SOURCE.into(),
            url: String::new(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        self.waiting.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: u32::MAX,
            expires_unix_millis: u64::MAX,
        }));
        let labels = self.play.clusters.iter().map(|(name, site)| (name.clone(), site.labels.clone())).collect();
        self.settle()?;
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &labels) {
            self.waiting.push(declare);
            self.settle()?;
        }
        for cluster in self.play.clusters.keys() {
            let key = Digest::of(cluster.as_bytes());
            self.waiting.push(Command::Enrol { cluster: cluster.clone(), token: "token".into(), key });
        }
        self.settle()?;
        let number = |name: &String| self.fleet.clusters.get(name).map(|known| known.number);
        let mut windows: BTreeMap<&[Window], RoaringBitmap> = BTreeMap::new();
        for (name, site) in self.play.clusters.iter().filter(|(_, site)| !site.maintenance.is_empty()) {
            windows.entry(&site.maintenance).or_default().extend(number(name));
        }
        self.maintenance = Arc::new(windows.into_iter().map(|(windows, all)| (windows.to_vec(), all)).collect());
        let dark: RoaringBitmap = self.desk.dark.iter().filter_map(number).collect();
        self.heard = Heard { away: dark.clone(), silent: dark, ..Heard::default() };
        Ok(())
    }

    fn publish(
        &mut self,
        commit: &str,
        bundles: impl Iterator<Item = (String, Change)>,
        is_paced: bool,
    ) -> Result<(), Refused> {
        let number = |name: &String| self.fleet.clusters.get(name).map(|known| known.number);
        let wanted = bundles.map(|(name, change)| {
            let goal = change.goal.iter().map(|(pair, all)| (*pair, all.iter().filter_map(number).collect()));
            let policy = Some(change.policy).filter(|_| is_paced);
            (name, Wanted { policy, goal: goal.collect(), guard: anything(), ..Wanted::default() })
        });
        let commit = commit.to_owned();
        let head = Head { source: SOURCE.into(), commit, bundles: wanted.collect(), ..Head::default() };
        publish::publish(&self.fleet, &head).into_iter().for_each(|command| self.waiting.push(command));
        self.settle()
    }

    fn unix_millis(&self) -> u64 {
        self.play.start_unix_millis + self.now
    }

    /// Everything that waits goes into the log; whoever was given something says later how it is.
    fn settle(&mut self) -> Result<(), Refused> {
        let (minute, now) = (Some(self.unix_millis() / 60_000), self.unix_millis());
        self.waiting.look_around(&self.fleet, self.heard.clone(), Arc::clone(&self.maintenance), minute);
        let _ = self.waiting.mind_clocks(&self.fleet, now, self.now + 1);
        self.desk.around = self.waiting.around().clone();
        while let Some(next) = self.waiting.next(&self.fleet, &self.desk, &anything(), now) {
            self.fleet.apply(&next.entry)?;
            for command in &next.entry.commands {
                let Command::Move(moves) = command else { continue };
                for number in &moves.clusters.0 {
                    if let Some((name, _)) = self.fleet.by_number(number) {
                        let key = (name.to_owned(), moves.bundle.clone());
                        let after = self.gets_well_after(&key) * 1_000;
                        self.due.insert((self.now + after, key.0, key.1));
                    }
                }
            }
        }
        Ok(())
    }

    /// Seconds, the same with the same seed.
    fn gets_well_after(&self, (cluster, bundle): &(String, String)) -> u64 {
        let digest = Digest::of_parts([&self.play.seed.to_be_bytes()[..], cluster.as_bytes(), bundle.as_bytes()]);
        let [first, second, ..] = digest.0;
        let policy = self.play.bundles.get(bundle).map(|change| &change.policy);
        // A sound change is there in time.
        let most = policy.map_or(WELL_SECS.1, |policy| (policy.deadline.secs / 2).clamp(1, WELL_SECS.1));
        let least = WELL_SECS.0.min(most - 1);
        least + u64::from(u16::from_be_bytes([first, second])) % (most - least)
    }

    fn everybody_is_well(&mut self) -> Result<(), Refused> {
        let bundles: Vec<String> = self.play.bundles.keys().cloned().collect();
        let clusters: Vec<String> = self.play.clusters.keys().cloned().collect();
        for bundle in &bundles {
            clusters.iter().for_each(|cluster| self.say(cluster, bundle, Health::Healthy));
        }
        self.settle()
    }

    fn say(&mut self, cluster: &str, bundle: &str, health: Health) {
        let (Some(known), Some(one)) = (self.fleet.clusters.get(cluster), self.fleet.bundles.get(bundle)) else {
            return;
        };
        let Some(pair) = self.fleet.assigned(one, known.number) else { return };
        let report = Report {
            bundle: bundle.to_owned(),
            generation: known.generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync: Sync::Applied,
            health,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 1,
            problems: Vec::new(),
            problems_more: 0,
            since_unix_millis: self.unix_millis(),
        };
        self.waiting.report(cluster.to_owned(), known.session_id(), report);
    }

    fn tell(&mut self, bundle: &str, message: String) {
        if self.told.insert((bundle.to_owned(), message.clone())) {
            self.events.push(Event { at_millis: self.now, bundle: bundle.to_owned(), message });
        }
    }

    /// Writes down what changed.
    fn notice(&mut self) {
        for view in status::rollouts(&self.fleet, &self.desk, &[]) {
            if let Some(last) = view.past.last().filter(|_| view.rollout.is_back) {
                last.failed.iter().for_each(|one| self.tell(&view.bundle, format!("{} failed", one.0)));
                self.tell(&view.bundle, "too many clusters failed: those that have it go back to what they had".into());
                continue;
            }
            if matches!(view.rollout.state, State::Aborted(_)) {
                continue;
            }
            for wave in &view.waves {
                let (name, size) = (&wave.title, wave.clusters);
                match wave.stand {
                    Stand::UnderWay => {
                        self.tell(&view.bundle, format!("{name} begins: {}", many(size, wave.slots)));
                    }
                    Stand::Soaks(_) => self.tell(&view.bundle, format!("{name} is well, and soaks")),
                    Stand::Done if wave.began_unix_millis > 0 => self.tell(&view.bundle, format!("{name} is done")),
                    Stand::Later | Stand::Approval | Stand::Stopped | Stand::Done => {}
                }
                let failed = wave.troubles.iter().filter(|trouble| trouble.has_failed);
                failed.for_each(|one| self.tell(&view.bundle, format!("{} failed", one.cluster)));
            }
            if let State::Failed(place) = &view.rollout.state {
                let wave = title(&view.rollout.policy, place);
                self.tell(&view.bundle, format!("it stops: too many clusters failed in {wave}"));
            }
        }
    }

    /// Agrees to what waits for somebody's word; whether anything did.
    fn agree(&mut self) -> bool {
        let views = status::rollouts(&self.fleet, &self.desk, &[]);
        let asked =
            views.iter().filter_map(|view| Some((view, view.waves.iter().find(|one| one.stand == Stand::Approval)?)));
        let asked: Vec<_> =
            asked.map(|(view, wave)| (view.bundle.clone(), view.rollout.goal, wave.wave, wave.title.clone())).collect();
        for (bundle, goal, wave, title) in &asked {
            self.tell(bundle, format!("{title} waits for somebody's word, and gets it"));
            self.acts += 1;
            let deed = Deed::Rollout { bundle: bundle.clone(), goal: *goal, order: Order::Approve { wave: *wave } };
            let act = Act { request: format!("{}", self.acts), who: "somebody".into(), why: String::new(), deed };
            // Nothing else waits here.
            let _ = self.waiting.operate(act);
        }
        !asked.is_empty()
    }

    fn is_under_way(&self) -> bool {
        self.fleet.bundles.values().any(|one| one.rollout.as_ref().is_some_and(|rollout| rollout.is_under_way()))
    }

    /// Lets time pass until something happens; whether anything can.
    fn pass(&mut self) -> bool {
        let next_report = self.due.first().map(|(at, ..)| *at);
        let is_running = self.fleet.bundles.values().filter_map(|one| one.rollout.as_ref());
        let is_running = is_running.into_iter().any(|rollout| rollout.state == State::Running);
        // Where nobody goes on, clocks change nothing.
        let again =
            self.waiting.mind_clocks(&self.fleet, self.unix_millis(), self.now + 1).map(|left| self.now + left.max(1));
        let step = is_running.then_some(self.now + STEP_MILLIS);
        let Some(at) = next_report
            .into_iter()
            .chain(again.filter(|_| is_running))
            .chain(step)
            .min()
            .filter(|at| *at <= LONGEST_MILLIS)
        else {
            return false;
        };
        self.now = at;
        let later = self.due.split_off(&(at + 1, String::new(), String::new()));
        for (_, cluster, bundle) in std::mem::replace(&mut self.due, later) {
            let Some(site) = self.play.clusters.get(&cluster).filter(|site| !site.is_dark) else { continue };
            let health = if site.fails && self.has_new(&cluster, &bundle) { Health::Degraded } else { Health::Healthy };
            self.say(&cluster, &bundle, health);
        }
        true
    }

    /// Whether a cluster has what is new of a bundle.
    fn has_new(&self, cluster: &str, bundle: &str) -> bool {
        let (known, one) = (self.fleet.clusters.get(cluster), self.fleet.bundles.get(bundle));
        let pair = known.zip(one).and_then(|(known, one)| self.fleet.assigned(one, known.number));
        pair.is_some_and(|pair| pair.variant != before())
    }

    /// Why what came to its end is not what Git wants; `None`: it is.
    fn why_not(&self) -> Option<String> {
        let is_taken_back = |one: &Bundle| {
            one.rollout.as_ref().is_some_and(|one| one.is_back || matches!(one.state, State::Aborted(_)))
        };
        let (name, _) = self.fleet.bundles.iter().find(|(_, one)| is_taken_back(one))?;
        Some(format!("what failed of {name} was taken back, and is not tried again without a word"))
    }

    /// What keeps it from its end.
    fn why(&self) -> String {
        for wave in status::rollouts(&self.fleet, &self.desk, &[]).iter().flat_map(|view| &view.waves) {
            let awaited: Vec<&str> =
                wave.troubles.iter().filter(|one| one.is_awaited).map(|one| one.cluster.as_str()).collect();
            if !awaited.is_empty() {
                return format!("{} waits for {}, which is not heard", wave.title, awaited.join(", "));
            }
        }
        let clusters = status::clusters(&self.fleet, &self.desk, &[], &[]);
        let bundles = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |bundle| (cluster, bundle)));
        let holds = bundles.filter_map(|(cluster, bundle)| Some((&cluster.cluster, bundle.hold.as_ref()?)));
        let mut words = holds.map(|(cluster, hold)| format!("{cluster}: {}", hold.message));
        words.next().unwrap_or_else(|| "nothing goes on".into())
    }

    fn end(self, stopped: Option<String>) -> Outcome {
        let (mut wanted, mut reached) = (0, 0);
        for bundle in self.fleet.bundles.values() {
            let goal = bundle.wanted().0;
            wanted += goal.len() as u64;
            reached +=
                goal.iter().filter(|(cluster, pair)| bundle.assigned.get(*cluster) == Some(*pair)).count() as u64;
        }
        // What stopped did so when the last thing happened.
        let last = self.events.last().map_or(self.now, |event| event.at_millis);
        let ended_millis = if stopped.is_some() { last } else { self.now };
        Outcome { events: self.events, ended_millis, stopped, wanted, reached }
    }
}

/// So many clusters, so many of them at a time.
fn many(clusters: u64, slots: u64) -> String {
    match clusters {
        1 => "one cluster".into(),
        _ if slots >= clusters => format!("{clusters} clusters at once"),
        _ => format!("{clusters} clusters, {slots} at a time"),
    }
}

#[cfg(test)]
mod tests;

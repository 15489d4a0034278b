//! Where clusters stand in the rollouts of their bundles, in words.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use proto_model::{Digest, time};
use roaring::RoaringBitmap;

use super::hold::{Hold, HoldKind, hold};
use super::{BundleView, ClusterBundle, Memory};
use crate::planner::guard::{Losses, Queued};
use crate::planner::rollout::{self, Places, Sight, Wait};
use crate::planner::{self, Around};
use crate::source::window::Gate;
use crate::state::rollout::{Place, Rollout, Said, State, title};
use crate::state::{Bundle, Fleet};

/// The places of clusters, worked out once for all that are shown.
pub(super) struct Turns<'a> {
    fleet: &'a Fleet,
    around: Around,
    places: RefCell<BTreeMap<String, Rc<Places>>>,
    shut: RefCell<BTreeMap<String, Rc<RoaringBitmap>>>,
    awaited: RefCell<BTreeMap<String, BTreeSet<&'a str>>>,
    ties: OnceCell<Ties<'a>>,
    queued: RefCell<Option<Queued>>,
    behind: RefCell<BTreeMap<String, Vec<(String, RoaringBitmap)>>>,
}

impl<'a> Turns<'a> {
    pub(super) fn new(fleet: &'a Fleet, mut around: Around) -> Self {
        // A replica that has just started was not told yet what time it is.
        around.now_millis = around.now_millis.max(fleet.clock_millis);
        Self {
            fleet,
            around,
            places: RefCell::default(),
            shut: RefCell::default(),
            awaited: RefCell::default(),
            ties: OnceCell::new(),
            queued: RefCell::default(),
            behind: RefCell::default(),
        }
    }

    /// What the leader sees beside the log.
    pub(super) fn around(&self) -> &Around {
        &self.around
    }

    pub(super) fn places(&self, name: &str, bundle: &Bundle, rollout: &Rollout) -> Rc<Places> {
        let mut all = self.places.borrow_mut();
        let known = all.entry(name.to_owned());
        Rc::clone(known.or_insert_with(|| Rc::new(planner::places(self.fleet, bundle, &rollout.policy))))
    }

    /// Clusters of a bundle whose windows are closed.
    fn shut(&self, name: &str, rollout: &Rollout, places: &Places) -> Rc<RoaringBitmap> {
        let mut all = self.shut.borrow_mut();
        let known = all.entry(name.to_owned());
        Rc::clone(known.or_insert_with(|| Rc::new(self.around.shut(&rollout.policy, places))))
    }

    /// The time on the wall, as near as it is known here.
    fn unix_millis(&self) -> u64 {
        self.fleet.at_unix_millis.max(self.around.minute().unwrap_or_default() * 60_000)
    }

    /// Why a rollout does not give a cluster its goal.
    pub(super) fn hold(&self, place: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
        let rollout = place.bundle.rollout.as_deref().filter(|_| !view.is_at_goal)?;
        if place.bundle.next.is_some() && place.bundle.has_goal(place.known.number) {
            return Some(behind_next(place, rollout));
        }
        let (none, places) = (RoaringBitmap::new(), self.places(place.full, place.bundle, rollout));
        let sight = Sight {
            places: &places,
            off: &none,
            held: &none,
            left_alone: &none,
            suspended: &none,
            away: &self.around.heard.away,
            silent: &self.around.heard.silent,
            unjoined: &self.around.heard.unjoined,
            well: &none,
            broken: &none,
            blocked: &none,
            shut: &self.shut(place.full, rollout, &places),
            now_millis: self.around.now_millis,
            is_impaired: self.around.heard.is_impaired,
        };
        let cluster = place.known.number;
        let Some(wait) = rollout::why(rollout, &sight, cluster) else {
            // What somebody took the others back to may want variables that this cluster has no value for any more.
            return place.bundle.pinned.as_ref().map(|pinned| held_back(place.full, pinned));
        };
        let own = places.iter().find(|(_, members)| members.contains(cluster)).map(|(own, _)| own);
        let (policy, now_millis) = (&rollout.policy, self.around.now_millis);
        let (kind, message) = words(place.full, rollout, &wait, now_millis);
        let mut hold = Hold { wave: own.map(|own| title(policy, own)), ..hold(kind, None, message) };
        match wait {
            Wait::Window => {
                let gate = self.around.gate_of(own.and_then(|own| policy.waves.get(own.wave as usize)), cluster);
                hold.until_unix_millis = if let Gate::Shut(opens) = gate { opens } else { None };
                hold.message = self.closed(gate);
            }
            Wait::Wave { at, soaks_until_millis, .. } => {
                hold.behind = at.map(|at| title(policy, &at));
                hold.until_unix_millis =
                    soaks_until_millis.map(|until| self.unix_millis() + until.saturating_sub(now_millis));
            }
            Wait::Failed(at) => hold.behind = Some(title(policy, &at)),
            Wait::Slot { slots } => hold.slots = Some(slots),
            Wait::Paused(said) | Wait::Aborted(said) => hold.by = Some(said.who),
            Wait::Approval { .. } | Wait::Offline | Wait::Skipped | Wait::Impaired => {}
        }
        Some(hold)
    }

    /// Objects go over between the bundle and another one, whose newer goal has not set out.
    pub(super) fn behind_queued(&self, memory: &impl Memory, place: &ClusterBundle<'_>) -> Option<Hold> {
        let find = || {
            let mut queued = self.queued.borrow_mut();
            let queued = queued.get_or_insert_default();
            queued.follow(self.fleet, memory);
            queued.awaited(self.fleet, memory, place.full, place.bundle)
        };
        let mut behind = self.behind.borrow_mut();
        let mut awaited = behind.entry(place.full.to_owned()).or_insert_with(find).iter();
        let (other, _) = awaited.find(|(_, clusters)| clusters.contains(place.known.number))?;
        let until = match self.fleet.bundles.get(other)?.pinned {
            Some(_) => format!("is held at an older release until `drover rollback {other} --unpin`"),
            None => format!("first ends an older rollout; `drover rollout supersede {other}` ends that at once"),
        };
        let message = format!(
            "objects go over between it and bundle {other}, so that both change together, and that one {until}"
        );
        Some(Hold { bundle: Some(other.clone()), ..hold(HoldKind::Owner, None, message) })
    }

    /// What to do about another bundle for which one waits in a cluster.
    pub(super) fn why_not(&self, memory: &impl Memory, place: &ClusterBundle<'_>, other: &str) -> String {
        let mut missing = self.words_missing(memory, place.full, place.known.number).into_iter();
        match missing.find(|(asked, _)| self.is_crossed(memory, place.full, asked)) {
            Some((asked, wave)) => {
                format!("that needs somebody's word: `drover rollout approve {asked} --wave {}`", wave + 1)
            }
            None => format!("see why with `drover explain {} {other}`", place.cluster),
        }
    }

    /// The wave of a bundle that a cluster is in, where that comes later and needs a word.
    fn unasked(&self, name: &str, cluster: u32) -> Option<u32> {
        let bundle = self.fleet.bundles.get(name)?;
        let rollout = bundle.rollout.as_deref().filter(|rollout| rollout.state == State::Running)?;
        let places = self.places(name, bundle, rollout);
        let (place, _) = places.iter().find(|(_, members)| members.contains(cluster))?;
        let comes_later = !rollout.has_passed(place) && rollout.at.as_ref() != Some(place);
        (comes_later && rollout.waits_for_word(place)).then_some(place.wave)
    }

    /// Whether another bundle waits for this one, itself or through further ones: nobody would be asked for its word before
    /// its turn, and that would never come.
    fn is_crossed(&self, memory: &impl Memory, name: &str, other: &str) -> bool {
        let (mut open, mut seen) = (vec![other], BTreeSet::from([other]));
        while let Some(waiting) = open.pop() {
            let awaited = self.awaited(memory, waiting);
            if awaited.contains(&name) {
                return true;
            }
            open.extend(awaited.into_iter().filter(|next| seen.insert(next)));
        }
        false
    }

    /// The bundles for which the wave under way of one waits: for a later wave of them that needs a word, or because it depends
    /// on them where they have not come to.
    fn awaited(&self, memory: &impl Memory, name: &str) -> BTreeSet<&'a str> {
        let bundle = self.fleet.bundles.get(name);
        let Some((bundle, rollout)) = bundle.and_then(|one| Some((one, one.rollout.as_ref()?))) else {
            return BTreeSet::new();
        };
        let needed = |at: u32| {
            let all = self.fleet.goal(bundle, at).and_then(|pair| memory.depends_on(&pair.variant)).unwrap_or_default();
            let others = all.into_iter().filter_map(|one| self.fleet.bundles.get_key_value(&one.bundle));
            others.filter(move |(_, other)| !other.has_goal(at)).map(|(other, _)| other.as_str())
        };
        let find = || {
            let stands = rollout.under_way() <= rollout.waiting.0.len();
            let words = rollout.members.0.iter().filter(|_| stands).flat_map(|at| self.words_missing(memory, name, at));
            words.map(|(other, _)| other).chain(rollout.waiting.0.iter().flat_map(needed)).collect()
        };
        self.awaited.borrow_mut().entry(name.to_owned()).or_insert_with(find).clone()
    }

    /// Of the bundles with which one changes together in a cluster, those whose wave there comes later and needs a word.
    fn words_missing(&self, memory: &impl Memory, name: &str, cluster: u32) -> Vec<(&'a str, u32)> {
        let others = self.fleet.bundles.keys().filter(|other| *other != name);
        let mut missing: Vec<_> =
            others.filter_map(|other| Some((other.as_str(), self.unasked(other, cluster)?))).collect();
        if !missing.is_empty() {
            let ties = self.ties.get_or_init(|| ties(self.fleet, memory)).get(&cluster);
            let together = planner::tied(ties.map(Vec::as_slice).unwrap_or_default(), name);
            missing.retain(|(other, _)| together.contains(other));
        }
        missing
    }

    fn closed(&self, gate: Gate) -> String {
        match (gate, self.around.minute()) {
            (_, None) => {
                "the clocks of the hub's replicas differ, and until they agree all windows count as closed".into()
            }
            (Gate::Shut(Some(opens)), Some(minute)) => {
                let left = (opens / 1_000).saturating_sub(minute * 60);
                format!("its maintenance window opens at {}, in {}", time::utc(opens), time::span(left))
            }
            _ => "its maintenance window never opens".into(),
        }
    }
}

/// Which bundle hands objects to which one that is not there yet, by cluster.
type Ties<'a> = BTreeMap<u32, Vec<(&'a str, &'a str)>>;

fn ties<'a>(fleet: &'a Fleet, memory: &impl Memory) -> Ties<'a> {
    let (mut losses, mut ties) = (Losses::new(fleet, memory), Ties::new());
    for (giver, bundle) in fleet.bundles.iter().filter(|(_, bundle)| !bundle.is_at_goal()) {
        let off = bundle.assigned.keys().copied().filter(|cluster| !bundle.has_goal(*cluster));
        for (cluster, loss) in losses.of(giver, bundle, off) {
            for (taker, _) in loss.waits.iter().filter_map(|taker| fleet.bundles.get_key_value(taker)) {
                ties.entry(cluster).or_default().push((giver, taker));
            }
        }
    }
    ties
}

fn held_back(bundle: &str, (release, said_by): &(Digest, Said)) -> Hold {
    let (release, by) = (release.short(), said(said_by));
    let message =
        format!("it is held at release {release} {by}; `drover rollback {bundle} --unpin` lets it follow Git again");
    Hold { by: Some(said_by.who.clone()), ..hold(HoldKind::Pinned, None, message) }
}

/// A cluster has what its rollout brings, and Git wants something else by now.
fn behind_next(place: &ClusterBundle<'_>, rollout: &Rollout) -> Hold {
    let bundle = place.full;
    if let Some(pinned) = &place.bundle.pinned {
        return held_back(bundle, pinned);
    }
    if rollout.is_back {
        let message = "what Git wants failed, and clusters go back to what they had; a fix follows once they are there";
        return hold(HoldKind::Failed, None, message);
    }
    let message = format!(
        "something newer follows once the rollout under way has ended; `drover rollout supersede {bundle}` lets it begin at once"
    );
    hold(HoldKind::Wave, None, message)
}

fn said(Said { who, why }: &Said) -> String {
    if why.is_empty() { format!("by {who}") } else { format!("by {who}: {why}") }
}

/// What agrees to a wave, and to nothing newer than what is shown.
fn approve(bundle: &str, rollout: &Rollout) -> String {
    match rollout.commit.get(..10) {
        Some(commit) => format!("waits for somebody's word: `drover rollout approve {bundle} --commit {commit}`"),
        None => format!("waits for somebody's word: `drover rollout approve {bundle}`"),
    }
}

fn words(bundle: &str, rollout: &Rollout, wait: &Wait, now_millis: u64) -> (HoldKind, String) {
    let policy = &rollout.policy;
    match wait {
        Wait::Wave { place, at, soaks_until_millis, is_asked } => {
            let before = at.as_ref().map_or_else(|| "the first wave".into(), |at| title(policy, at));
            let soaks = match soaks_until_millis {
                Some(until) => {
                    format!("soaks for another {}", time::span(until.saturating_sub(now_millis).div_ceil(1_000)))
                }
                None if *is_asked => approve(bundle, rollout),
                None => "is under way".into(),
            };
            (HoldKind::Wave, format!("its turn comes with {}; {before} {soaks}", title(policy, place)))
        }
        Wait::Slot { slots } => {
            (HoldKind::Slot, format!("it waits for a slot: {slots} at a time, and as many are under way"))
        }
        Wait::Approval { wave: number } => {
            let place = Place { wave: *number, group: String::new() };
            let name = title(policy, &place);
            (HoldKind::Approval, format!("{name} {}", approve(bundle, rollout)))
        }
        Wait::Window => (HoldKind::Window, "its maintenance window is closed".into()),
        Wait::Offline => (HoldKind::Offline, "its spoke is not connected; it follows when it is back".into()),
        Wait::Skipped => (HoldKind::Skipped, "somebody left it out of this rollout".into()),
        Wait::Failed(place) => {
            let name = title(policy, place);
            let next =
                format!("`drover rollout resume {bundle}` goes on all the same, and a fix takes its place at once");
            (HoldKind::Failed, format!("too many clusters failed in {name}; {next}"))
        }
        Wait::Paused(by) => (HoldKind::Paused, format!("the rollout was paused {}", said(by))),
        Wait::Aborted(by) => (HoldKind::Aborted, format!("the rollout was aborted {}", said(by))),
        Wait::Impaired => {
            let why = "the hub cannot tell silence from its own trouble, and begins nothing until it can";
            (HoldKind::Impaired, format!("{why}; if you can, say `drover rollout resume {bundle}`"))
        }
    }
}

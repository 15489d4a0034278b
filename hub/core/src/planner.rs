//! The planner: from one state of the fleet to the moves that bring clusters to their goals.
//!
//! A pure function of (Fleet, facts about bodies, what the leader sees around, time). Rollouts pace the moves of bundles
//! that have a policy; of others all clusters move at once. What the guard holds stays where it is.
//!
//! **Invariant:** what goes over from one bundle to another is never deleted and made anew: the bundle that loses it
//! moves with the one that takes it over, in one entry, or after it, and never before.

mod bundle_plan;
mod cluster_index;
pub mod facts;
mod fallback;
pub mod guard;
mod handover;
mod index;
mod inputs;
pub mod rollout;
mod rollout_gate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::limits;
use roaring::RoaringBitmap;

use crate::planner::guard::{Facts, Losses};
use crate::source::catalog::Guard;
use crate::state::command::BundleMoves;
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Fleet};
use bundle_plan::{Draft, is_news};
use cluster_index::Standing;

pub(crate) use handover::tied;
pub use index::Survey;
pub use inputs::{Around, Heard, Maintenance, maintenance};
pub use rollout_gate::{can_go_back, places};

/// What the planner proposes, from one revision of Fleet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Moves {
    /// The revision that they were made from; they take effect on no other.
    pub parent: u64,
    /// Moves and holds of bundles; those of one group go into one entry. Bundles without any are left out.
    pub groups: Vec<Vec<BundleMoves>>,
    /// Bundles that wait in some cluster for another one to take objects over, or for a body, which may be another one's:
    /// to be planned again with each change.
    pub waiting: BTreeSet<String>,
    /// Bundles that time alone changes something of, and when. Fleet time, in milliseconds.
    pub again_at_millis: BTreeMap<String, u64>,
}

/// Plans the bundles in `dirty`. Planning all bundles gives the same moves for those that are
/// dirty, and none for the others. What was worked out for a plan before makes this one faster, and not another.
pub fn plan<'a>(
    survey: &mut Survey,
    fleet: &Fleet,
    facts: &impl Facts,
    hub: &Guard,
    around: &Around,
    dirty: impl IntoIterator<Item = &'a String>,
) -> Moves {
    if fleet.recovery.is_some() {
        return Moves { parent: fleet.revision, ..Moves::default() };
    }
    let (mut drafts, mut waiting) = drafts(survey, fleet, facts, hub, dirty);
    handover::wait(&mut drafts);
    let mut again_at_millis = take_turns(fleet, (facts, hub), (around, &survey.standing), &mut drafts);
    while hold_fleet_wide(fleet, facts, hub, &mut drafts) {
        handover::wait(&mut drafts);
        again_at_millis = take_turns(fleet, (facts, hub), (around, &survey.standing), &mut drafts);
    }
    handover::wait(&mut drafts);
    let groups = handover::groups(&mut drafts);
    let moves = groups.into_iter().map(|group| {
        let members: Vec<&Draft<'_>> = group.into_iter().filter_map(|at| drafts.get(at)).collect();
        let clusters = chunk(&members);
        let moves =
            members.iter().map(|draft| draft.moves(fleet.level, hub, &clusters)).filter(|moves| is_news(fleet, moves));
        moves.collect::<Vec<_>>()
    });
    waiting.extend(drafts.iter().filter(|draft| draft.hangs_on_others()).map(|draft| draft.name.to_owned()));
    let groups = moves.filter(|group| !group.is_empty()).collect();
    Moves { parent: fleet.revision, groups, waiting, again_at_millis }
}

/// What is known of the moves of bundles, and of those that take objects over from them; and the names of those for which a
/// body is missing.
fn drafts<'a, 'b>(
    survey: &mut Survey,
    fleet: &'a Fleet,
    facts: &impl Facts,
    hub: &Guard,
    dirty: impl IntoIterator<Item = &'b String>,
) -> (Vec<Draft<'a>>, BTreeSet<String>) {
    let (mut drafts, mut lost) = (Vec::new(), Losses::new(fleet, facts));
    let (mut partial, mut seen) = (BTreeSet::new(), BTreeSet::new());
    let mut names: Vec<String> = dirty.into_iter().cloned().collect();
    survey.follow(fleet, facts);
    while let Some(name) = names.pop() {
        // An old goal would bring back what was left behind.
        let known = fleet.bundles.get_key_value(&name).filter(|(_, bundle)| !bundle.stale);
        let Some((name, bundle)) = known.filter(|_| seen.insert(name)) else { continue };
        let members = survey.members(name, bundle, &mut lost);
        let mut draft = Draft::new(name, bundle, members);
        let able =
            &draft.members.off - barred(survey, fleet, name, bundle) - draft.members.unsupported(&survey.standing);
        draft.losses = lost.of(name, bundle, &able & &draft.members.losing);
        let told: RoaringBitmap = draft.losses.keys().copied().collect();
        draft.open = (&able - &draft.members.losing - &draft.members.blind) | told;
        if draft.open != able {
            partial.insert(name.clone());
        }
        names.extend(draft.losses.values().flat_map(|loss| &loss.waits).cloned());
        // Also once all waves are done: whoever followed may be well, or late, and who was set aside may be back.
        let goes_on = |rollout: &Arc<Rollout>| rollout.counts_time() || !rollout.aside.is_empty();
        let has_rollout = bundle.rollout.as_ref().is_some_and(goes_on);
        if draft.open.is_empty() && bundle.held.is_empty() && !has_rollout {
            continue;
        }
        draft.blocked = survey.blocked(&draft.members, &mut lost);
        draft.held = guard::guarded(bundle, hub, &draft.losses, fleet.at_unix_millis).into_iter().collect();
        draft.held |= guard::doubted(fleet, facts, (name, bundle), &draft.losses);
        // A bundle that left Git together with the declaration of a cluster (an emptied repository) goes from it when an
        // operator says so. So does one that a cluster said to have after a recovery, and that nobody wants there: it may be
        // what the hub forgot.
        let mut asks = &survey.standing.undeclared | (&bundle.found.0 - &draft.members.wanted);
        asks &= &draft.open;
        draft.held.extend(asks.iter().filter(|cluster| !guard::is_approved(bundle, *cluster)));
        for (_, clusters) in survey.queued.awaited(fleet, facts, name, bundle) {
            draft.late |= clusters & &draft.open;
        }
        // Nobody is asked to let go what is not going to be deleted.
        draft.held -= &draft.late;
        drafts.push(draft);
    }
    // Whoever asked first, the plan is the same.
    drafts.sort_by_key(|draft| draft.name);
    (drafts, partial)
}

/// Clusters that keep what they have of a bundle, whatever its goal: their declaration is gone, they are suspended, or they
/// have not said since a recovery what they hold.
fn barred(survey: &Survey, fleet: &Fleet, name: &str, bundle: &Bundle) -> RoaringBitmap {
    let standing = &survey.standing;
    let mut barred = standing.uncounted.clone();
    if bundle.declared {
        barred |= &standing.undeclared;
    }
    let suspended = fleet.suspensions.keys().filter(|cluster| fleet.suspension(cluster, name).is_some());
    barred.extend(suspended.filter_map(|cluster| Some(fleet.clusters.get(cluster)?.number)));
    barred
}

/// Which clusters may move now, as rollouts and the ties between bundles have it, and when to ask again.
fn take_turns(
    fleet: &Fleet,
    with: (&impl Facts, &Guard),
    seen: (&Around, &Standing),
    drafts: &mut [Draft<'_>],
) -> BTreeMap<String, u64> {
    loop {
        let again = pace(fleet, with, seen, drafts);
        handover::go_along(drafts);
        // Who has to stay takes nobody's slot.
        let mut is_news = false;
        for draft in &mut *drafts {
            is_news |= draft.wait_where_it_stays();
        }
        if !is_news {
            return again;
        }
    }
}

/// Lets rollouts say which clusters may move now, and when to ask them again.
fn pace(
    fleet: &Fleet,
    with: (&impl Facts, &Guard),
    seen: (&Around, &Standing),
    drafts: &mut [Draft<'_>],
) -> BTreeMap<String, u64> {
    let mut again = BTreeMap::new();
    for draft in drafts {
        let Some((look, in_window)) = rollout_gate::look(seen, draft) else { continue };
        again.extend(look.again_at_millis.map(|at| (draft.name.to_owned(), at)));
        draft.meanwhile = fallback::meanwhile(fleet, with, seen.0, draft, &look.start);
        (draft.start, draft.steps) = (Some(look.start), look.steps);
        (draft.bounds, draft.in_window) = (look.bounds, in_window);
    }
    again
}

/// The clusters in which bundles of one group move with the next entry.
fn chunk(group: &[&Draft<'_>]) -> RoaringBitmap {
    let all = group.iter().fold(RoaringBitmap::new(), |all, draft| all | draft.free());
    all.into_iter().take((limits::MOVES_PER_ENTRY_MAX / group.len().max(1)).max(1)).collect()
}

/// The hub-wide guard: where all that would go now is more than the fleet may lose in a day, every
/// move that takes something away is held. Whether that is news. What waits for its turn counts when that comes.
fn hold_fleet_wide(fleet: &Fleet, facts: &impl Facts, hub: &Guard, drafts: &mut [Draft<'_>]) -> bool {
    let open = |draft: &Draft<'_>| {
        let losers = draft.losers().filter(|(cluster, _)| !guard::is_approved(draft.bundle, *cluster));
        losers.map(|(cluster, loss)| (cluster, loss.counted)).collect::<Vec<_>>()
    };
    let counted: u64 = drafts.iter().flat_map(open).map(|(_, counted)| counted).sum();
    if counted == 0 {
        return false;
    }
    let lately = guard::fleet_deleted_lately(fleet, fleet.at_unix_millis);
    if lately + counted <= guard::fleet_allowance(fleet, hub, facts) {
        return false;
    }
    for draft in drafts {
        let more = open(draft).into_iter().filter(|(_, counted)| *counted > 0);
        draft.held.extend(more.map(|(cluster, _)| cluster));
    }
    true
}

//! The leader's next entry: what waits, folded together with the moves made from it.
//!
//! Pure: the shell brings reports, operators' acts and publishes, proposes what
//! [`Waiting::next`] gives, one entry at a time, and carries on with the Fleet that results.

pub(crate) mod clock;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use proto_model::report::cut;
use proto_model::{Report, limits};

use crate::planner::guard::{self, Facts, Losses};
use crate::planner::{self, Around, Survey};
use crate::source::catalog::Guard;
use crate::state::command::{Act, BundleMoves, Command, Deed, Entry, Observation, Observations, Seen};
use crate::state::rollout::{State, Step};
use crate::state::{Bundle, FAILED_NAMED_MAX, Fleet, SessionId};

use crate::leader::proposals::clock::Clock;
use crate::leader::suspension_expiry::Lapses;

/// What waits for the leader's next entry.
#[derive(Debug, Default)]
pub struct Waiting {
    reports: BTreeMap<(String, String), (SessionId, Report)>,
    commands: VecDeque<Command>,
    dirty: BTreeSet<String>,
    all_dirty: bool,
    /// The hour, since 1970, of the last plan: the guard sums deletions by hours, so that with a
    /// new one what it holds may go.
    hour: u64,
    /// Bundles of the publish under way: dirty once it takes effect.
    coming: BTreeSet<String>,
    /// Moves that are planned and found no room in an entry yet.
    planned: VecDeque<Planned>,
    /// Bundles to plan again once those have gone: what comes after them.
    again: BTreeSet<String>,
    /// Bundles that wait for others, to take objects over or for a body: they may move whenever anything else does.
    waiting: BTreeSet<String>,
    /// Whether moves come next: what spokes and people say without a pause must not hold them up.
    moves_next: bool,
    stopped: bool,
    lapses: Lapses,
    clock: Clock,
    around: Around,
    survey: Survey,
}

/// Moves of bundles that go into one entry, and the states of these that they were made from.
#[derive(Debug)]
struct Planned {
    moves: Vec<BundleMoves>,
    bundles: Vec<Arc<Bundle>>,
}

impl Planned {
    /// Whether the planner would give the same moves now.
    fn holds(&self, fleet: &Fleet) -> bool {
        self.moves.iter().zip(&self.bundles).all(|(moves, then)| {
            fleet.bundles.get(&moves.bundle).is_some_and(|now| {
                let same_moves = now.goal.ptr_eq(&then.goal) && now.assigned.ptr_eq(&then.assigned);
                let same_guard = now.held.ptr_eq(&then.held)
                    && now.approved.ptr_eq(&then.approved)
                    && now.deleted.ptr_eq(&then.deleted)
                    && now.emptied.ptr_eq(&then.emptied)
                    && now.guard == then.guard;
                let same_rollout = now.rollout.as_ref().map(Arc::as_ptr) == then.rollout.as_ref().map(Arc::as_ptr);
                same_moves && same_guard && same_rollout && now.declared == then.declared
            })
        })
    }
}

/// An entry to propose, and what of it somebody waits for.
#[derive(Debug, PartialEq)]
pub struct Next {
    /// The entry.
    pub entry: Entry,
    /// Complaints about moves that were left out of it: a defect of the planner.
    pub complaints: Vec<guard::Complaint>,
}

impl Waiting {
    /// A new leader plans everything once.
    #[must_use]
    pub fn new() -> Self {
        Self { all_dirty: true, ..Self::default() }
    }

    /// A report, and the session in which it holds; of a cluster and bundle the newest wins. Replicas bring reports of
    /// their spokes again until they see them in Fleet, so that one of an earlier session may come late.
    pub fn report(&mut self, cluster: String, session: SessionId, report: Report) {
        let pair = (cluster, report.bundle.clone());
        if self.reports.get(&pair).is_none_or(|(known, _)| *known <= session) {
            self.reports.insert(pair, (session, report));
        }
    }

    /// Commands in order; they take effect in one entry each, or several to an entry.
    pub fn push(&mut self, command: Command) {
        self.commands.push_back(command);
    }

    /// An operator's act; refused with `false` while too many wait.
    #[must_use]
    pub fn operate(&mut self, act: Act) -> bool {
        if self.commands.len() >= limits::OPERATOR_QUEUE_MAX + limits::BUNDLES_PER_SOURCE_MAX {
            return false;
        }
        self.commands.push_back(Command::Operator(act));
        true
    }

    /// Plan everything anew: facts changed that Fleet does not show.
    pub fn plan_all(&mut self) {
        self.all_dirty = true;
    }

    /// Plans nothing more: Fleet is older than what a cluster was told, so moves made from it could
    /// take back what others were promised. Reports and commands go on.
    pub fn stop_planning(&mut self) {
        self.stopped = true;
    }

    /// Looks at the clocks: suspensions whose time has come end with the next entry. Says in how many milliseconds the
    /// next one does. `now_mono_millis` never goes back, and has any zero point.
    pub fn mind_clocks(&mut self, fleet: &Fleet, now_unix_millis: u64, now_mono_millis: u64) -> Option<u64> {
        let lapse = self.lapses.look(fleet, now_unix_millis, now_mono_millis);
        let rollout = self.mind_rollouts(fleet, now_mono_millis);
        lapse.into_iter().chain(rollout).min()
    }

    /// Whether nothing waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let nothing_to_plan = self.dirty.is_empty() && !self.all_dirty && self.planned.is_empty();
        self.reports.is_empty()
            && self.commands.is_empty()
            && nothing_to_plan
            && self.lapses.is_empty()
            && !self.clock.is_due()
    }

    /// The next entry to propose, if any. Commands and moves do not share an entry: moves are
    /// planned from a Fleet that has taken the commands, and both name their parent. They take
    /// turns.
    pub fn next(&mut self, fleet: &Fleet, facts: &impl Facts, hub: &Guard, now_unix_millis: u64) -> Option<Next> {
        let at_unix_millis = now_unix_millis.max(fleet.at_unix_millis);
        // As it is when the entry is applied: in a quiet fleet the last one may be days old, and what the guard counts of then
        // is over.
        let fleet = &Fleet { at_unix_millis, ..fleet.clone() };
        let entry = |commands| Entry { parent: fleet.revision, at_unix_millis, commands };
        let mut complaints = Vec::new();
        let moves_first = std::mem::take(&mut self.moves_next);
        if moves_first {
            let moves = self.take_moves(fleet, facts, hub, &mut complaints);
            if !moves.is_empty() {
                return Some(Next { entry: entry(self.timed(fleet, moves)), complaints });
            }
        }
        let mut commands = self.take_commands(fleet, facts, at_unix_millis);
        self.moves_next = !commands.is_empty();
        if commands.is_empty() && !moves_first {
            commands = self.take_moves(fleet, facts, hub, &mut complaints);
        }
        let commands = self.timed(fleet, commands);
        (!commands.is_empty() || !complaints.is_empty()).then(|| Next { entry: entry(commands), complaints })
    }

    fn take_commands(&mut self, fleet: &Fleet, facts: &impl Facts, at_unix_millis: u64) -> Vec<Command> {
        let (mut out, mut bytes) = (Vec::new(), 256);
        let mut tried = Fleet { at_unix_millis, ..fleet.clone() };
        let lapse = Command::Lapse(self.lapses.take(fleet));
        if lapse != Command::Lapse(Vec::new()) && tried.tries(&lapse) {
            bytes += encoded_bytes(&lapse);
            self.all_dirty = true;
            out.push(lapse);
        }
        while let Some(command) = self.commands.front() {
            let size = encoded_bytes(command);
            // A refusal undoes a whole entry, so what will be refused travels alone, and is answered.
            let is_act = matches!(command, Command::Operator(_));
            let alone = is_act || bytes + size > limits::ENTRY_BYTES_MAX || !tried.tries(command);
            if alone && !out.is_empty() {
                return out;
            }
            bytes += size;
            self.mark_dirty(fleet);
            out.extend(self.commands.pop_front());
            if alone {
                return out;
            }
        }
        if let Some(observations) = self.take_reports(fleet, facts, limits::ENTRY_BYTES_MAX.saturating_sub(bytes)) {
            out.push(Command::Observe(observations));
        }
        out
    }

    /// What the first command makes dirty.
    fn mark_dirty(&mut self, fleet: &Fleet) {
        match self.commands.front() {
            Some(Command::Heads(part)) => {
                self.coming.extend(part.bundles.iter().map(|head| head.bundle.clone()));
                self.coming.extend(part.gone.iter().cloned());
            }
            Some(Command::Publish(publish)) => {
                let head = fleet.sources.get(&publish.source).and_then(|source| source.head.as_ref());
                self.all_dirty |= head.and_then(|head| head.gap.as_ref()) != publish.gap.as_ref();
                self.dirty.append(&mut self.coming);
                self.dirty.extend(publish.bundles.iter().map(|head| head.bundle.clone()));
                self.dirty.extend(publish.gone.iter().cloned());
            }
            Some(Command::Operator(act)) => match &act.deed {
                Deed::ApproveDeletions { bundle, .. } | Deed::Rollout { bundle, .. } => {
                    self.dirty.insert(bundle.clone());
                }
                Deed::Suspend { bundle: Some(bundle), .. } | Deed::Resume { bundle: Some(bundle), .. } => {
                    self.dirty.insert(bundle.clone());
                }
                Deed::RemoveCluster(_)
                | Deed::ReplaceCluster(_)
                | Deed::Leave { .. }
                | Deed::Suspend { .. }
                | Deed::ResumeHub
                | Deed::Resume { .. } => self.all_dirty = true,
                Deed::CreateToken(_)
                | Deed::Backup
                | Deed::CreateReplicaToken { .. }
                | Deed::RemoveReplica(_)
                | Deed::RevokeCluster(_)
                | Deed::ApproveRewind { .. } => {}
            },
            // Whoever joins after a recovery has not said what it holds.
            Some(Command::Enrol { .. }) if fleet.was_recovered() => self.all_dirty = true,
            Some(Command::SpokeRules { .. }) => self.all_dirty = true,
            // With a cluster goes what it counted for the guard.
            Some(Command::Declare { .. } | Command::Left { .. } | Command::Recount(_)) => self.all_dirty = true,
            _ => {}
        }
    }

    /// Reports that say something new about what is assigned now.
    fn take_reports(&mut self, fleet: &Fleet, facts: &impl Facts, mut room_bytes: usize) -> Option<Observations> {
        let mut index: BTreeMap<String, u32> = BTreeMap::new();
        let mut items = Vec::new();
        while items.len() < limits::OBSERVATIONS_PER_ENTRY_MAX {
            let Some(((_, name), _)) = self.reports.first_key_value() else { break };
            let name_bytes = if index.contains_key(name) { 0 } else { name.len() + 4 };
            let Some(left) = room_bytes.checked_sub(OBSERVATION_BYTES + name_bytes) else { break };
            let Some(((cluster, name), (session, report))) = self.reports.pop_first() else { break };
            let Some(item) = observe(fleet, &cluster, session, &report) else {
                continue;
            };
            let next = u32::try_from(index.len()).unwrap_or(u32::MAX);
            let bundle = *index.entry(name.clone()).or_insert(next);
            let is_paced = fleet.bundles.get(&name).is_some_and(|bundle| bundle.rollout.is_some());
            if item.seen.is_none() || is_paced {
                self.dirty.insert(name);
            }
            room_bytes = left;
            items.push(Observation { bundle, ..item });
        }
        if !items.is_empty() {
            // What others wait for in a cluster may be there now, or not any more.
            self.dirty.extend(dependents(&self.survey, fleet, facts));
        }
        let mut bundles = vec![String::new(); index.len()];
        for (name, at) in index {
            if let Some(slot) = bundles.get_mut(at as usize) {
                *slot = name;
            }
        }
        (!items.is_empty()).then_some(Observations { bundles, items })
    }

    fn take_moves(
        &mut self,
        fleet: &Fleet,
        facts: &impl Facts,
        hub: &Guard,
        complaints: &mut Vec<guard::Complaint>,
    ) -> Vec<Command> {
        self.plan(fleet, facts, hub);
        let (mut out, mut bytes, mut moved) = (Vec::new(), 256, 0);
        let mut lost = Losses::new(fleet, facts);
        while let Some(Planned { moves, .. }) = self.planned.front() {
            let found = guard::lint(hub, &mut lost, moves);
            if !found.is_empty() {
                complaints.extend(found);
                self.planned.pop_front();
                continue;
            }
            let mut moves = moves.clone();
            moves.iter_mut().for_each(|one| one.words = last_words(fleet, facts, &self.around, one));
            let moves = shrink(moves);
            let clusters: u64 = moves.iter().map(|one| one.clusters.0.len()).sum();
            let clusters = usize::try_from(clusters).unwrap_or(usize::MAX);
            let size = moves.iter().map(moves_bytes).sum::<usize>();
            let fits = bytes + size <= limits::ENTRY_BYTES_MAX && moved + clusters <= limits::MOVES_PER_ENTRY_MAX;
            if !out.is_empty() && !fits {
                break;
            }
            (bytes, moved) = (bytes + size, moved + clusters);
            // What did not fit of the bundles comes when the others have had their turn. Where the guard holds all that is
            // left, what waited may set out.
            let is_more = |one: &BundleMoves| !one.steps.is_empty() || !one.joins.is_empty() || !one.held.is_empty();
            if clusters > 0 || moves.iter().any(is_more) {
                self.again.extend(moves.iter().map(|one| one.bundle.clone()));
            }
            self.planned.pop_front();
            out.extend(moves.into_iter().map(Command::Move));
        }
        if self.planned.is_empty() {
            self.dirty.append(&mut self.again);
        }
        out
    }

    /// Plans what is dirty, together with what was planned before and still waits: the hub-wide
    /// guard looks at all of it.
    fn plan(&mut self, fleet: &Fleet, facts: &impl Facts, hub: &Guard) {
        let mut dirty = std::mem::take(&mut self.dirty);
        let hour = fleet.at_unix_millis / 3_600_000;
        let is_later = std::mem::replace(&mut self.hour, hour) != hour;
        let all = std::mem::take(&mut self.all_dirty) || is_later;
        if self.stopped {
            self.planned.clear();
            self.again.clear();
            return;
        }
        if dirty.is_empty() && !all && self.planned.iter().all(|one| one.holds(fleet)) {
            return;
        }
        dirty.extend(self.planned.drain(..).flat_map(|one| one.moves).map(|moves| moves.bundle));
        dirty.append(&mut self.again);
        dirty.append(&mut self.waiting);
        // What the guard holds hangs together: all that would go from the fleet counts, and its
        // allowance rises with what was assigned meanwhile.
        let held = fleet.bundles.iter().filter(|(_, bundle)| !bundle.held.is_empty());
        dirty.extend(held.map(|(name, _)| name.clone()));
        dirty.extend(dependents(&self.survey, fleet, facts));
        let moves = match all {
            true => planner::plan(&mut self.survey, fleet, facts, hub, &self.around, fleet.bundles.keys()),
            false => planner::plan(&mut self.survey, fleet, facts, hub, &self.around, &dirty),
        };
        self.waiting = moves.waiting;
        self.clock.again_at.retain(|name, _| !all && !dirty.contains(name));
        self.clock.again_at.extend(moves.again_at_millis);
        let planned = moves.groups.into_iter().filter_map(|moves| {
            let bundles = moves.iter().map(|one| fleet.bundles.get(&one.bundle).map(Arc::clone));
            Some(Planned { bundles: bundles.collect::<Option<_>>()?, moves })
        });
        self.planned = planned.collect();
    }
}

/// Bundles whose rollouts wait for another bundle in some cluster, or would if that changed there.
fn dependents(survey: &Survey, fleet: &Fleet, facts: &impl Facts) -> Vec<String> {
    let depend = |(name, bundle): &(&String, &Arc<Bundle>)| {
        let Some(rollout) = &bundle.rollout else { return false };
        // What came round while a cluster was away may be another bundle's there.
        if !rollout.waiting.is_empty() || !bundle.missed.is_empty() && rollout.state != State::Done {
            return true;
        }
        let depends = |cluster: &u32| {
            let goal = fleet.goal(bundle, *cluster).map(|pair| pair.variant);
            goal.is_some_and(|variant| facts.depends_on(&variant).is_none_or(|all| !all.is_empty()))
        };
        let is_known = || survey.depends(name, bundle);
        !rollout.late.is_empty() && is_known().unwrap_or_else(|| rollout.late.keys().any(depends))
    };
    fleet.bundles.iter().filter(depend).map(|(name, _)| name.clone()).collect()
}

/// What spokes said last in clusters that fail with some moves: later nobody remembers it.
fn last_words(fleet: &Fleet, facts: &impl Facts, around: &Around, moves: &BundleMoves) -> Vec<(u32, String)> {
    let Some(bundle) = fleet.bundles.get(&moves.bundle) else { return Vec::new() };
    let failed =
        moves.steps.iter().filter_map(|step| if let Step::Fail(failed) = step { Some(&failed.0) } else { None });
    let words = |cluster: u32| {
        let (name, _) = fleet.by_number(cluster)?;
        let words = match around.heard.away.contains(cluster) {
            true => "its spoke was not heard".to_owned(),
            false => bundle.in_words(cluster, facts.said(name, &moves.bundle).as_deref()),
        };
        Some((cluster, cut(&words)))
    };
    failed.flatten().take(FAILED_NAMED_MAX).filter_map(words).collect()
}

/// Bytes that one observation takes in an entry, at most.
const OBSERVATION_BYTES: usize = 64;

fn encoded_bytes(command: &Command) -> usize {
    let mut bytes = Vec::new();
    // Writing plain data to memory has no way to fail.
    let _ = ciborium::into_writer(command, &mut bytes);
    bytes.len()
}

fn moves_bytes(moves: &BundleMoves) -> usize {
    encoded_bytes(&Command::Move(moves.clone()))
}

/// Takes moves away until they fit an entry, the same clusters of all bundles that go together; the planner gives them
/// again.
fn shrink(mut group: Vec<BundleMoves>) -> Vec<BundleMoves> {
    loop {
        let all = group.iter().fold(roaring::RoaringBitmap::new(), |all, one| all | &one.clusters.0);
        let fits = group.iter().map(moves_bytes).sum::<usize>() + 512 <= limits::ENTRY_BYTES_MAX;
        if all.is_empty() || fits {
            return group;
        }
        let half = all.len() / 2;
        let keep: roaring::RoaringBitmap = all.iter().take(usize::try_from(half).unwrap_or_default()).collect();
        for moves in &mut group {
            moves.permits.retain(|(cluster, ..)| keep.contains(*cluster));
            moves.clusters.0 &= &keep;
            moves.stays.0 &= &keep;
            moves.hands.0 &= &keep;
            moves.takers.values_mut().for_each(|clusters| clusters.0 &= &keep);
            moves.takers.retain(|_, clusters| !clusters.is_empty());
            moves.leaves.0 &= &keep;
            // The permits of these went as well.
            moves.joins.clear();
            moves.words.clear();
        }
    }
}

/// Whether a report says something that Fleet does not show: a replica that has it brings it to the leader until it
/// does.
#[must_use]
pub fn is_news(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> bool {
    observe(fleet, cluster, session, report).is_some()
}

/// What a report changes in Fleet; `None` where it is not about what is assigned now, says nothing new, or was not
/// confirmed in the session that was opened last: then whoever serves that knows better.
fn observe(fleet: &Fleet, cluster: &str, session: SessionId, report: &Report) -> Option<Observation> {
    let known = fleet.clusters.get(cluster).filter(|known| known.session_id() == session)?;
    let bundle = fleet.bundles.get(&report.bundle)?;
    let number = known.number;
    if report.generation > known.generation || bundle.is_late(number, report.generation) {
        return None;
    }
    let flags = u8::from(report.drifted) | u8::from(report.suspended) << 1 | u8::from(report.installed) << 2;
    let seen = Seen(report.sync, report.health, flags);
    let observation = |seen| Some(Observation { cluster: number, bundle: 0, generation: report.generation, seen });
    if let Some(pair) = fleet.assigned(bundle, number) {
        if !report.is_about(pair.variant, pair.variables) {
            return None;
        }
        let says_new = bundle.unseen.contains_key(&number) || bundle.seen(number) != seen;
        return if says_new { observation(Some(seen)) } else { None };
    }
    if !bundle.removing.contains(number) {
        return None;
    }
    if report.variant.is_none() && report.objects == 0 {
        return observation(None);
    }
    (bundle.seen(number) != seen).then(|| observation(Some(seen))).flatten()
}

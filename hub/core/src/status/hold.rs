//! Why a cluster is not at its goal. Holds are derived from Fleet and what spokes said; only those
//! of the guard and of operators are stored.

use proto_model::protocol_text::{NOT_OWNED, OWNED_BY_BUNDLE, SPOKE_TOO_OLD, WAITS_FOR_BUNDLE};
use proto_model::report::ObjectProblem;
use proto_model::{Health, Sync, time};

use super::rollout_holds::Turns;
use super::{BundleView, ClusterBundle, Connection, Defect, Memory};
use crate::planner::guard::{self, Doubt};
use crate::state::command::{Gap, Quarantine};
use crate::state::{Cluster, Fleet, Leaving, SPOKE_RULES_LEVEL};

/// A stated reason why a cluster is not at its goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// What kind of reason.
    pub kind: HoldKind,
    /// In words, with what to do next.
    pub message: String,
    /// Since when, milliseconds since 1970, where it is known.
    pub since_unix_millis: Option<u64>,
    /// Until when, likewise: soaks, windows and suspensions end by themselves.
    pub until_unix_millis: Option<u64>,
    /// Who wants it so.
    pub by: Option<String>,
    /// Rollouts: the wave that the cluster is in, with its group.
    pub wave: Option<String>,
    /// Wave, failed: the wave that is under way, or in which too many failed.
    pub behind: Option<String>,
    /// Slot: how many clusters may be under way at a time.
    pub slots: Option<u64>,
    /// Dependency, owner: the other bundle, by its full name.
    pub bundle: Option<String>,
    /// Guard: the objects that would go, at most [`OBJECTS_SHOWN`].
    pub objects: Vec<String>,
    /// Guard: how many would go.
    pub objects_total: u64,
}

/// Objects that a hold lists; the rest are counted.
pub const OBJECTS_SHOWN: usize = 50;

/// The closed set of reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HoldKind {
    /// The deletion guard.
    Guard,
    /// Another bundle must come first.
    Dependency,
    /// Its spoke is not connected.
    Offline,
    /// Git no longer declares the cluster.
    DeclarationRemoved,
    /// Two spokes use its identity, or another cluster answers.
    DuplicateIdentity,
    /// Its spoke does not know the rules of what is assigned.
    SpokeTooOld,
    /// Its spoke refused what it was sent.
    Refused,
    /// Its certificates were revoked.
    Revoked,
    /// An object belongs to another bundle, goes over to one that is not there yet, or belongs to nobody of ours.
    Owner,
    /// Somebody wants it to be left alone for a while.
    Suspended,
    /// The cluster is on its way out of the fleet.
    Leaving,
    /// Something is wrong with the bundle at the head of its source.
    Defect,
    /// The hub came back from an older state.
    Recovery,
    /// Its wave comes later.
    Wave,
    /// As many clusters as may are under way.
    Slot,
    /// Its wave needs somebody's word.
    Approval,
    /// Its maintenance window is closed.
    Window,
    /// Somebody left it out of the rollout.
    Skipped,
    /// Too many clusters failed.
    Failed,
    /// Somebody stopped the rollout for a while.
    Paused,
    /// Somebody ended the rollout.
    Aborted,
    /// The hub cannot tell silence from its own trouble.
    Impaired,
    /// Somebody holds it at an older release.
    Pinned,
}

impl HoldKind {
    /// The word in JSON and tables.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Guard => "guard",
            Self::Dependency => "dependency",
            Self::Offline => "offline",
            Self::DeclarationRemoved => "declarationRemoved",
            Self::DuplicateIdentity => "duplicateIdentity",
            Self::SpokeTooOld => "spokeTooOld",
            Self::Refused => "refused",
            Self::Revoked => "revoked",
            Self::Owner => "owner",
            Self::Suspended => "suspended",
            Self::Leaving => "leaving",
            Self::Defect => "defect",
            Self::Recovery => "recovery",
            Self::Wave => "wave",
            Self::Slot => "slot",
            Self::Approval => "approval",
            Self::Window => "window",
            Self::Skipped => "skipped",
            Self::Failed => "failed",
            Self::Paused => "paused",
            Self::Aborted => "aborted",
            Self::Impaired => "impaired",
            Self::Pinned => "pinned",
        }
    }
}

pub(super) fn hold(kind: HoldKind, since: Option<u64>, message: impl Into<String>) -> Hold {
    Hold {
        kind,
        message: message.into(),
        since_unix_millis: since,
        until_unix_millis: None,
        by: None,
        wave: None,
        behind: None,
        slots: None,
        bundle: None,
        objects: Vec::new(),
        objects_total: 0,
    }
}

/// A hold of the cluster as a whole.
pub(super) fn of_cluster(cluster: &Cluster, connection: Option<&Connection>) -> Option<Hold> {
    if cluster.revoked {
        return Some(hold(HoldKind::Revoked, None, "its certificates were revoked; join it again with a new token"));
    }
    if let Some(reason) = cluster.quarantine {
        let message = match reason {
            Quarantine::DuplicateIdentity => {
                "duplicate identity: two spokes use this name; run `drover cluster replace`"
            }
            Quarantine::OtherCluster => {
                "reinstalled or cloned: another cluster answers under this name; \
                 run `drover cluster replace`"
            }
            Quarantine::ForeignFence => "it presented a state that this hub never gave; run `drover cluster replace`",
        };
        return Some(hold(HoldKind::DuplicateIdentity, None, message));
    }
    if let Some(leaving) = &cluster.leaving {
        return Some(of_leaving(leaving, connection));
    }
    if cluster.declaration_removed {
        return Some(hold(
            HoldKind::DeclarationRemoved,
            None,
            "its declaration is gone from Git: it keeps its labels and bundles until \
             `drover cluster remove`",
        ));
    }
    if cluster.key.is_none() {
        return Some(hold(
            HoldKind::Offline,
            Some(cluster.since_unix_millis),
            "it has not joined yet; make it a token with `drover cluster join-token`",
        ));
    }
    if !connection.is_some_and(|one| one.connected) {
        let since = connection.map(|one| one.seen_unix_millis).filter(|at| *at > 0);
        return Some(hold(HoldKind::Offline, since, "its spoke is not connected"));
    }
    None
}

fn of_leaving(leaving: &Leaving, connection: Option<&Connection>) -> Hold {
    let how = if leaving.deletes_objects {
        "it leaves the fleet: its bundles are removed with their objects, as far as the deletion guard lets them go, and \
         then it is forgotten"
    } else {
        "it leaves the fleet: our marks are taken off its objects, which stay, and then it is forgotten"
    };
    let waits = if connection.is_some_and(|one| one.connected) {
        "; `drover cluster remove --now` waits for nothing, and leaves the marks"
    } else {
        "; its spoke is not connected: it leaves once that is back, or at once and with its marks by \
         `drover cluster remove --now`"
    };
    hold(HoldKind::Leaving, Some(leaving.since_unix_millis), format!("{how}{waits}"))
}

/// Why one bundle is not at its goal in one cluster.
pub(super) fn of_bundle(
    fleet: &Fleet,
    memory: &impl Memory,
    turns: &Turns<'_>,
    place: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    if let Some(hold) = of_recovery(fleet, place, view) {
        return Some(hold);
    }
    if let Some(held) = place.bundle.held.get(&place.known.number) {
        return Some(of_guard(fleet, memory, place, held.since_unix_millis));
    }
    if let Some(hold) = of_old_spoke(fleet, memory, place) {
        return Some(hold);
    }
    let turn = turns.hold(place, view);
    // What goes over moves with whom it goes to, and that one's turn counts.
    let is_going = view.goal_variant.is_none();
    if (turn.is_none() || is_going)
        && let Some(hold) = of_successor(fleet, memory, turns, place)
    {
        return Some(hold);
    }
    // What is wrong with the cluster itself says more than that its turn has not come.
    let of_place = of_state(place, view).or(turn).or_else(|| of_predecessor(fleet, memory, turns, place, view));
    of_place.or_else(|| {
        let Defect { message, since_unix_millis } = place.defect?;
        let message = format!("{message} (it keeps what it had meanwhile)");
        Some(hold(HoldKind::Defect, *since_unix_millis, message))
    })
}

/// The goal needs a feature that the connected spoke lacks. An offline spoke may be upgraded by the time it connects.
fn of_old_spoke(fleet: &Fleet, memory: &impl Memory, place: &ClusterBundle<'_>) -> Option<Hold> {
    let number = place.known.number;
    let is_connected = place.connection.is_some_and(|one| one.connected);
    let goal = fleet.goal(place.bundle, number).filter(|_| is_connected && !place.bundle.has_goal(number))?;
    let required = guard::unsupported_rules(fleet, memory, number, &goal.variant)?;
    let next_step = if fleet.level < SPOKE_RULES_LEVEL {
        "finish upgrading the hub replicas, then upgrade drover-spoke in this cluster".to_owned()
    } else {
        format!("the spoke supports version {}; upgrade drover-spoke in this cluster", place.known.supported_rules())
    };
    let message =
        format!("the new release needs apply rules version {required}: {next_step}. Other bundles are not held");
    Some(hold(HoldKind::SpokeTooOld, None, message))
}

/// What waits since the hub came back from an older state.
fn of_recovery(fleet: &Fleet, place: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
    if view.is_at_goal && !place.bundle.stale {
        return None;
    }
    if let Some(recovery) = &fleet.recovery {
        let state = time::utc(recovery.state_unix_millis);
        let message = format!(
            "the hub came back with the state of {state}, and moves nothing until `drover hub resume`; the cluster keeps \
             what it has"
        );
        return Some(hold(HoldKind::Recovery, Some(recovery.at_unix_millis), message));
    }
    let message = if place.bundle.stale {
        let source = place.full.split('/').next().unwrap_or_default();
        format!("the hub was recovered, and {source} has not said again what it should be; it keeps what it had")
    } else if place.known.key.is_some() && !fleet.is_counted(place.known) {
        "the hub was recovered, and the cluster has not said yet what it holds; it keeps that".into()
    } else {
        return None;
    };
    Some(hold(HoldKind::Recovery, None, message))
}

/// Why one bundle does not settle in one cluster, as far as it lies with the cluster.
pub(super) fn of_state(place: &ClusterBundle<'_>, view: &BundleView) -> Option<Hold> {
    if view.is_settled() {
        return None;
    }
    let of_cluster = || of_cluster(place.known, place.connection);
    let suspended = || view.suspensions.first().map(super::suspension::hold_of);
    // What keeps it from its goal comes first; where it is there, its health is not for that unknown.
    let found = if view.is_at_goal { of_cluster().or_else(suspended) } else { suspended().or_else(of_cluster) };
    if found.is_some() {
        return found;
    }
    if let Some(message) = place.connection.and_then(|one| one.nack.as_ref()) {
        let kind = if message.contains(SPOKE_TOO_OLD) { HoldKind::SpokeTooOld } else { HoldKind::Refused };
        return Some(hold(kind, None, format!("its spoke refused the change: {message}")));
    }
    of_report(view)
}

/// The bundle that a spoke says is in the way.
fn other_bundle(problem: &ObjectProblem) -> Option<String> {
    let rest = [WAITS_FOR_BUNDLE, OWNED_BY_BUNDLE].iter().find_map(|words| problem.message.strip_prefix(words))?;
    rest.split([' ', ',', ';', ':']).next().map(str::to_owned)
}

fn of_report(view: &BundleView) -> Option<Hold> {
    let report = view.report.as_ref()?;
    let first = report.problems.first()?;
    let since = Some(report.since_unix_millis);
    if report.sync == Sync::Waiting && first.object.is_none() {
        return Some(Hold { bundle: other_bundle(first), ..hold(HoldKind::Dependency, since, first.message.clone()) });
    }
    let foreign = report.sync == Sync::Failed && report.health != Health::Healthy;
    let is_owned =
        |problem: &&ObjectProblem| [NOT_OWNED, OWNED_BY_BUNDLE].iter().any(|words| problem.message.starts_with(words));
    if !foreign || !is_owned(&first) {
        return None;
    }
    // Some say themselves which object it is.
    let object = first.object.as_ref().map(ToString::to_string).filter(|object| !first.message.contains(object));
    let object = object.map(|object| format!("{object}: ")).unwrap_or_default();
    let more = match report.problems.iter().filter(is_owned).count() - 1 {
        0 => String::new(),
        1 => " (and another object)".to_owned(),
        more => format!(" (and {more} more objects)"),
    };
    Some(Hold {
        bundle: other_bundle(first),
        ..hold(HoldKind::Owner, since, format!("{object}{}{more}", first.message))
    })
}

/// Objects go over to another bundle, which must be there first, or come from one whose newer goal waits.
fn of_successor(fleet: &Fleet, memory: &impl Memory, turns: &Turns<'_>, place: &ClusterBundle<'_>) -> Option<Hold> {
    let (bundle, number) = (place.bundle, place.known.number);
    if bundle.has_goal(number) || guard::keeps(place.known, bundle) {
        return None;
    }
    if let Some(hold) = turns.behind_queued(memory, place) {
        return Some(hold);
    }
    let loss = guard::loss(fleet, (place.full, bundle), number, memory)?;
    let successor = loss.waits.first()?;
    let objects = loss.handed.get(successor).map_or(0, Vec::len);
    let more = match loss.waits.len() - 1 {
        0 => String::new(),
        more => format!(" (and to {more} more)"),
    };
    let (objects, them) =
        if objects == 1 { ("1 object goes".to_owned(), "it") } else { (format!("{objects} objects go"), "them") };
    let message = format!(
        "{objects} over to bundle {successor}{more}, which is not there yet and must be, lest {them} be deleted and made \
         anew; {}",
        turns.why_not(memory, place, successor)
    );
    Some(Hold { bundle: Some(successor.clone()), ..hold(HoldKind::Owner, None, message) })
}

/// Objects come from another bundle, which does not let them go yet.
fn of_predecessor(
    fleet: &Fleet,
    memory: &impl Memory,
    turns: &Turns<'_>,
    place: &ClusterBundle<'_>,
    view: &BundleView,
) -> Option<Hold> {
    let number = place.known.number;
    if view.is_at_goal {
        return None;
    }
    let gives = |(name, bundle): &(&String, &std::sync::Arc<crate::state::Bundle>)| {
        let is_off = !bundle.has_goal(number);
        is_off
            && guard::loss(fleet, (name.as_str(), &***bundle), number, memory)
                .is_some_and(|loss| loss.waits.contains(place.full))
    };
    let (giver, _) = fleet.bundles.iter().find(gives)?;
    let message = format!(
        "objects come over from bundle {giver}, which does not change there yet; {}",
        turns.why_not(memory, place, giver)
    );
    Some(Hold { bundle: Some(giver.clone()), ..hold(HoldKind::Owner, None, message) })
}

fn of_guard(fleet: &Fleet, memory: &impl Memory, place: &ClusterBundle<'_>, since: u64) -> Hold {
    let (bundle, number) = (place.bundle, place.known.number);
    let loss = guard::loss(fleet, (place.full, bundle), number, memory).unwrap_or_default();
    let total = loss.objects.len() as u64;
    let all = if loss.empties {
        ", all that it has there"
    } else if loss.is_last_workload {
        ", including its last workload"
    } else {
        ""
    };
    let (objects, them) = if total == 1 { ("object", "it") } else { ("objects", "them") };
    let asks = match loss.confirms {
        0 => String::new(),
        confirms => format!(" (drover.dev/prune: confirm on {confirms} of them)"),
    };
    let stay = match loss.stay() {
        0 => String::new(),
        stay => format!("; {stay} more stay or go over to another bundle"),
    };
    let doubt = guard::doubt(fleet, memory, (place.full, bundle), number, &loss);
    let doubt = doubt.map(|doubt| format!("{}. Or ", in_doubt(place, doubt, them))).unwrap_or_default();
    let approved = if guard::is_approved(bundle, number) { " (approved)" } else { "" };
    Hold {
        objects: loss.objects.iter().take(OBJECTS_SHOWN).map(ToString::to_string).collect(),
        objects_total: total,
        ..hold(
            HoldKind::Guard,
            Some(since),
            format!(
                "the deletion guard holds it{approved}: {total} {objects} would go{all}{asks}{stay}; {doubt}look at {them}, \
                 then run `drover rollout approve {} --deletions`",
                place.full
            ),
        )
    }
}

/// Why what would go may still be wanted, and how to keep it.
fn in_doubt(place: &ClusterBundle<'_>, doubt: Doubt<'_>, them: &str) -> String {
    let name = place.full;
    match doubt {
        Doubt::Unrendered(Gap { only: Some(other), .. }) => {
            format!(
                "bundle {other} may name {them} now, which shows once that is rendered; `drover status` says why it is not"
            )
        }
        Doubt::Unrendered(_) => format!(
            "another bundle may name {them} now, which shows once all of its source are rendered; `drover status` says why they are not"
        ),
        Doubt::WantedAgain(object) => {
            format!(
                "a newer commit names {object} again, and `drover rollout supersede {name}` goes on with that at once"
            )
        }
        Doubt::TakenOver(object) => {
            let unpin = place.bundle.pinned.as_ref().map(|_| format!("`drover rollback {name} --unpin` and "));
            format!(
                "{object} may have come from another bundle. To keep it, revert the commit that brought it, or \
                 commit a fix and run {}`drover rollout supersede {name}`",
                unpin.unwrap_or_default()
            )
        }
        Doubt::WantedOf(object, other) => format!(
            "{object} goes over to bundle {other} once that follows Git; see why it does not with `drover explain {} {other}`",
            place.cluster
        ),
    }
}

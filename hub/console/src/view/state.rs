//! The name, icon and colour of every state.

use maud::{Markup, Render, html};
use proto_wire::status::{
    BundleDeployment, ClusterState, Failing, Health, HoldKind, RolloutPhase, RolloutState, SyncState, WaveState,
};

use super::icons::icon;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Busy,
    Wait,
    Bad,
    Off,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Busy => "busy",
            Self::Wait => "wait",
            Self::Bad => "bad",
            Self::Off => "off",
        }
    }
}

/// A state, rendered as its icon and its name.
#[derive(Clone, Copy)]
pub(crate) struct Badge {
    pub(crate) tone: Tone,
    pub(crate) icon: &'static str,
    pub(crate) name: &'static str,
}

pub(crate) const fn badge(tone: Tone, icon: &'static str, name: &'static str) -> Badge {
    Badge { tone, icon, name }
}

impl Render for Badge {
    fn render(&self) -> Markup {
        html! { span class={ "badge " (self.tone.class()) } { (icon(self.icon)) (self.name) } }
    }
}

/// Worst first, each with its value in a URL.
pub(crate) const CLUSTER_STATES: [(ClusterState, &str); 6] = [
    (ClusterState::Failing, "failing"),
    (ClusterState::Offline, "offline"),
    (ClusterState::Progressing, "progressing"),
    (ClusterState::Waiting, "waiting"),
    (ClusterState::NotJoined, "not-joined"),
    (ClusterState::Healthy, "healthy"),
];

/// A fact about a cluster that says nothing about its health, and so has no colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    Behind,
    Suspended,
}

impl Mark {
    pub(crate) const ALL: [Self; 2] = [Self::Behind, Self::Suspended];

    /// Its value in a URL, and its icon.
    pub(crate) fn value(self) -> &'static str {
        self.badge().icon
    }

    pub(crate) fn badge(self) -> Badge {
        match self {
            Self::Behind => badge(Tone::Off, "behind", "Behind"),
            Self::Suspended => badge(Tone::Off, "suspended", "Suspended"),
        }
    }
}

const UNKNOWN: Badge = badge(Tone::Off, "pending", "Unknown");

pub(crate) fn cluster(state: ClusterState) -> Badge {
    match state {
        ClusterState::Failing => health(Health::Degraded),
        ClusterState::Offline => badge(Tone::Off, "offline", "Offline"),
        ClusterState::Progressing => badge(Tone::Busy, "progressing", "Progressing"),
        ClusterState::Waiting => badge(Tone::Wait, "waiting", "Waiting"),
        ClusterState::NotJoined => badge(Tone::Off, "absent", "Not joined"),
        ClusterState::Healthy => badge(Tone::Good, "healthy", "Healthy"),
        ClusterState::Unspecified => UNKNOWN,
    }
}

pub(crate) fn health(health: Health) -> Badge {
    match health {
        Health::Healthy => badge(Tone::Good, "healthy", "Healthy"),
        Health::Progressing => badge(Tone::Busy, "progressing", "Progressing"),
        Health::Degraded => badge(Tone::Bad, "failing", "Degraded"),
        Health::Unknown | Health::Unspecified => UNKNOWN,
    }
}

/// Sync state and health in one: health matters once the bundle is applied, or if it is bad.
pub(crate) fn deployment(deployment: &BundleDeployment) -> Badge {
    match (deployment.sync(), deployment.health()) {
        (SyncState::Failed, _) => badge(Tone::Bad, "failing", "Apply failed"),
        (SyncState::Applied | SyncState::Unspecified, known) | (_, known @ Health::Degraded) => health(known),
        (SyncState::Applying, _) => badge(Tone::Busy, "progressing", "Applying"),
        (SyncState::Removing, _) => badge(Tone::Busy, "progressing", "Removing"),
        (SyncState::Waiting, _) => badge(Tone::Wait, "waiting", "Waiting"),
        (SyncState::Pending, _) => badge(Tone::Off, "pending", "Pending"),
    }
}

pub(crate) fn rollout(state: RolloutState) -> Badge {
    match state {
        RolloutState::Running => badge(Tone::Busy, "progressing", "Running"),
        RolloutState::AwaitingApproval => badge(Tone::Wait, "waiting", "Awaiting approval"),
        RolloutState::Paused => badge(Tone::Wait, "paused", "Paused"),
        RolloutState::Failed => badge(Tone::Bad, "failing", "Failed"),
        RolloutState::Aborted => badge(Tone::Bad, "offline", "Aborted"),
        RolloutState::RollingBack => badge(Tone::Wait, "undo", "Rolling back"),
        RolloutState::RolledBack => badge(Tone::Wait, "undo", "Rolled back"),
        RolloutState::Blocked => badge(Tone::Wait, "alert", "Blocked"),
        RolloutState::Incomplete => badge(Tone::Off, "pending", "Incomplete"),
        RolloutState::Succeeded => badge(Tone::Good, "healthy", "Succeeded"),
        RolloutState::Unspecified => UNKNOWN,
    }
}

pub(crate) const FAILING: Badge = badge(Tone::Bad, "failing", "Failing");

/// Like [`rollout`], for one whose clusters may be failing.
pub(crate) fn current_rollout(state: RolloutState, failing: Option<&Failing>) -> Badge {
    if state == RolloutState::Running && failing.is_some() { FAILING } else { rollout(state) }
}

pub(crate) fn wave(state: WaveState) -> Badge {
    match state {
        WaveState::Pending => badge(Tone::Off, "pending", "Pending"),
        WaveState::AwaitingApproval => rollout(RolloutState::AwaitingApproval),
        WaveState::Running => rollout(RolloutState::Running),
        WaveState::Soaking => badge(Tone::Busy, "clock", "Soaking"),
        WaveState::Paused => rollout(RolloutState::Paused),
        WaveState::Failed => rollout(RolloutState::Failed),
        WaveState::Aborted => rollout(RolloutState::Aborted),
        WaveState::Done => badge(Tone::Good, "healthy", "Done"),
        WaveState::Unspecified => UNKNOWN,
    }
}

/// A release that a rollback has brought back.
pub(crate) fn restored() -> Badge {
    badge(Tone::Good, "undo", "Restored")
}

pub(crate) fn past_rollout(phase: RolloutPhase) -> Badge {
    match phase {
        RolloutPhase::Running => rollout(RolloutState::Running),
        RolloutPhase::Failed => rollout(RolloutState::Failed),
        RolloutPhase::Paused => rollout(RolloutState::Paused),
        RolloutPhase::Aborted => rollout(RolloutState::Aborted),
        RolloutPhase::Done => wave(WaveState::Done),
        RolloutPhase::Superseded => badge(Tone::Off, "absent", "Superseded"),
        RolloutPhase::Unspecified => UNKNOWN,
    }
}

pub(crate) fn hold(kind: HoldKind) -> String {
    match kind {
        HoldKind::Guard => "Deletion guard".into(),
        HoldKind::Defect => "Error in Git".into(),
        HoldKind::Wave => "Later wave".into(),
        HoldKind::Slot => "Concurrency limit".into(),
        HoldKind::Window => "Maintenance window".into(),
        HoldKind::Aborted => "Withdrawn release".into(),
        HoldKind::Failed => "Behind a failed wave".into(),
        _ => {
            let words = kind.as_str_name().trim_start_matches("HOLD_KIND_").replace('_', " ");
            words.chars().take(1).chain(words.to_lowercase().chars().skip(1)).collect()
        }
    }
}

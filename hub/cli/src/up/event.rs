//! Defines the events that `drover up` prints, and derives them by comparing two fleet statuses.

use proto_wire::status::{ClusterDetails, DeploymentDetails, FleetStatus, HoldKind, SourceDetails};
use schemars::JsonSchema;
use serde::Serialize;

use crate::fleet::short;
use crate::output::{describe_defect, non_empty, time};

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The work directory is ready and the processes are starting.
    Started,
    /// The hub is serving requests.
    Ready,
    /// A source has a new head commit.
    SourceChanged,
    /// A source cannot be fetched.
    SourceFailed,
    /// A source has a new defect.
    Defect,
    /// A spoke was started.
    ClusterStarted,
    /// A spoke connected to the hub.
    ClusterConnected,
    /// A spoke disconnected from the hub.
    ClusterDisconnected,
    /// A bundle's status changed in a cluster.
    BundleChanged,
    /// A bundle was removed from a cluster.
    BundleRemoved,
    /// Every cluster matches Git and is healthy.
    Settled,
    /// The fleet is no longer settled, or did not settle in time.
    Unsettled,
    /// A spoke exited unexpectedly.
    Died,
    /// All processes have been stopped.
    Ended,
}

impl Kind {
    /// The same name as in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Ready => "ready",
            Self::SourceChanged => "source_changed",
            Self::SourceFailed => "source_failed",
            Self::Defect => "defect",
            Self::ClusterStarted => "cluster_started",
            Self::ClusterConnected => "cluster_connected",
            Self::ClusterDisconnected => "cluster_disconnected",
            Self::BundleChanged => "bundle_changed",
            Self::BundleRemoved => "bundle_removed",
            Self::Settled => "settled",
            Self::Unsettled => "unsettled",
            Self::Died => "died",
            Self::Ended => "ended",
        }
    }
}

/// One line of the output of `drover up -o json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Event {
    /// The type of the event.
    pub kind: Kind,
    /// When the event was observed, by the local clock.
    pub at: Option<String>,
    /// Cluster name; null if not applicable.
    pub cluster: Option<String>,
    /// Full bundle name, source/bundle; null if not applicable.
    pub bundle: Option<String>,
    /// Full commit id; null if not applicable.
    pub commit: Option<String>,
    /// SHA-256 of the assigned variant, in hexadecimal; null if there is none.
    pub variant: Option<String>,
    /// The bundle's sync state; null if not applicable.
    pub sync: Option<String>,
    /// The bundle's health; null if not applicable.
    pub health: Option<String>,
    /// Human-readable details; null if there are none.
    pub message: Option<String>,
    /// Omitted from human-readable output: only the commit changed, or the whole cluster is offline.
    #[serde(skip)]
    pub is_minor: bool,
}

impl Event {
    #[must_use]
    pub fn new(kind: Kind, now_unix_millis: u64) -> Self {
        Self {
            kind,
            at: time::rfc3339(now_unix_millis),
            cluster: None,
            bundle: None,
            commit: None,
            variant: None,
            sync: None,
            health: None,
            message: None,
            is_minor: false,
        }
    }

    #[must_use]
    pub fn with_cluster(self, cluster: &str) -> Self {
        Self { cluster: Some(cluster.to_owned()), ..self }
    }

    #[must_use]
    pub fn with_message(self, message: impl Into<String>) -> Self {
        Self { message: Some(message.into()), ..self }
    }

    /// Formats the event as one human-readable line.
    #[must_use]
    pub fn line(&self) -> String {
        // Show only the time of day, in UTC.
        let time = self.at.as_deref().and_then(|at| at.get(11..19)).unwrap_or("--:--:--");
        let fields = [
            self.cluster.as_deref(),
            self.bundle.as_deref(),
            self.commit.as_deref().map(short),
            self.sync.as_deref(),
            self.health.as_deref(),
            self.message.as_deref(),
        ];
        let mut line = format!("{time} {}", self.kind.as_str());
        for field in fields.into_iter().flatten() {
            line.push(' ');
            line.push_str(&proto_model::printable::line(field));
        }
        line
    }
}

/// The events between two statuses, source events first. Pass an empty status as `before` for the first one.
#[must_use]
pub fn changes(before: &FleetStatus, after: &FleetStatus, now_unix_millis: u64) -> Vec<Event> {
    let mut events = Vec::new();
    for source in &after.sources {
        let old = before.sources.iter().find(|old| old.name == source.name);
        source_changes(old, source, now_unix_millis, &mut events);
    }
    for cluster in &after.clusters {
        let old = before.clusters.iter().find(|old| old.name == cluster.name);
        cluster_changes(old, cluster, now_unix_millis, &mut events);
    }
    events
}

fn source_changes(old: Option<&SourceDetails>, new: &SourceDetails, now: u64, events: &mut Vec<Event>) {
    if !new.commit.is_empty() && old.is_none_or(|old| old.commit != new.commit) {
        let event = Event::new(Kind::SourceChanged, now).with_message(format!("source {}", new.name));
        events.push(Event { commit: non_empty(&new.commit), ..event });
    }
    if !new.error.is_empty() && old.is_none_or(|old| old.error != new.error) {
        events.push(Event::new(Kind::SourceFailed, now).with_message(format!("source {}: {}", new.name, new.error)));
    }
    for defect in new.defects.iter().filter(|defect| !defect.note) {
        if old.is_some_and(|old| old.defects.contains(defect)) {
            continue;
        }
        let line = describe_defect(defect);
        events.push(Event { bundle: non_empty(&defect.bundle), ..Event::new(Kind::Defect, now).with_message(line) });
    }
}

fn cluster_changes(old: Option<&ClusterDetails>, new: &ClusterDetails, now: u64, events: &mut Vec<Event>) {
    let was_connected = old.is_some_and(|old| old.connected);
    if new.connected != was_connected {
        let kind = if new.connected { Kind::ClusterConnected } else { Kind::ClusterDisconnected };
        events.push(Event::new(kind, now).with_cluster(&new.name));
    }
    let old_bundles = old.map_or(&[][..], |old| &old.deployments);
    for bundle in &new.deployments {
        let old = old_bundles.iter().find(|old| old.bundle == bundle.bundle);
        events.extend(bundle_change(old, bundle, &new.name, now));
    }
    for bundle in old_bundles {
        if !new.deployments.iter().any(|new| new.bundle == bundle.bundle) {
            let event = Event::new(Kind::BundleRemoved, now).with_cluster(&new.name);
            events.push(Event { bundle: Some(bundle.bundle.clone()), ..event });
        }
    }
}

fn bundle_change(old: Option<&DeploymentDetails>, new: &DeploymentDetails, cluster: &str, now: u64) -> Option<Event> {
    let content = |bundle: &DeploymentDetails| {
        let hold = bundle.hold.as_ref().map(|hold| hold.kind);
        let flags = (bundle.drifted, bundle.suspended);
        (bundle.variant.clone(), bundle.sync, bundle.health, flags, hold)
    };
    let is_same_content = old.is_some_and(|old| content(old) == content(new));
    if is_same_content && old.is_some_and(|old| old.newest_commit == new.newest_commit) {
        return None;
    }

    Some(Event {
        bundle: Some(new.bundle.clone()),
        commit: non_empty(&new.newest_commit),
        variant: non_empty(&new.variant),
        sync: Some(new.sync().name().to_owned()),
        health: Some(new.health().name().to_owned()),
        message: non_empty(new.reason()),
        // An offline cluster is reported once, not once per bundle.
        is_minor: is_same_content || new.hold.as_ref().is_some_and(|hold| hold.kind() == HoldKind::Offline),
        ..Event::new(Kind::BundleChanged, now).with_cluster(cluster)
    })
}

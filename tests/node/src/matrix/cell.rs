//! Lists the cells of the matrix, and the timers of their rollout policy.

use std::time::Duration;

pub(super) const SOAK: Duration = Duration::from_secs(30);
pub(super) const CRASH_GRACE: Duration = Duration::from_secs(15);

/// Has the volumes and the spoke's Pod.
pub(super) const STABLE_NODE: &str = "node1";
pub(super) const SPARE_NODE: &str = "node2";
/// Is drained, or dies.
pub(super) const DISTURBED_NODE: &str = "node3";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disturbance {
    None,
    Scaling,
    Drain,
    DeadNode,
    PowerCut,
}

impl Disturbance {
    const ALL: [Self; 5] = [Self::None, Self::Scaling, Self::Drain, Self::DeadNode, Self::PowerCut];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::None => "undisturbed",
            Self::Scaling => "scaling",
            Self::Drain => "drain",
            Self::DeadNode => "dead-node",
            Self::PowerCut => "power-cut",
        }
    }

    /// The round with scaling starts twice as many Pods, and a site must be back from a power cut within its deadline.
    pub(super) fn deadline(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::Drain | Self::DeadNode) { 75 } else { 90 })
    }

    /// By this time after the commit, a deadline that wrongly kept running has caused a rollback.
    pub(super) fn past_deadline(self) -> Duration {
        self.deadline() + Duration::from_secs(15)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Good(Workload),
    Bad(Fault),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    Deployment,
    SlowStarter,
    DaemonSet,
    StatefulSet,
    BesideOldCrash,
    ExitsTwice,
    Paused,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Crash,
    LivenessLoop,
    Selector,
    TargetPort,
    PortNumber,
    NoNodes,
    NewClaim,
    GrownClaim,
    Migration,
}

pub(super) struct Cell {
    /// Also the name of its bundle, namespace, workload and Service.
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) disturbance: Disturbance,
}

impl Cell {
    /// Three replicas are spread over the nodes. The other cells have one, because each Pod's start costs CPU time.
    pub(super) fn replicas(&self) -> u64 {
        match self.kind {
            Kind::Good(Workload::Deployment | Workload::StatefulSet) | Kind::Bad(Fault::Crash) => 3,
            _ => 1,
        }
    }

    /// A text that only this release of this cell contains.
    pub(super) fn marker(&self, release: &str) -> String {
        format!("{}={release}", self.name)
    }
}

pub(super) fn all() -> Vec<Cell> {
    use Disturbance::{DeadNode, Drain, None, PowerCut};
    use Kind::{Bad, Good};
    let unscaled = &[None, Drain, DeadNode, PowerCut];
    let rows: [(&str, Kind, &[Disturbance]); 16] = [
        ("good-deployment", Good(Workload::Deployment), &Disturbance::ALL),
        ("good-slow-starter", Good(Workload::SlowStarter), &Disturbance::ALL),
        ("good-daemonset", Good(Workload::DaemonSet), unscaled),
        ("good-statefulset", Good(Workload::StatefulSet), &Disturbance::ALL),
        ("good-beside-old-crash", Good(Workload::BesideOldCrash), &[None, DeadNode, PowerCut]),
        // The other disturbances would cause further exits.
        ("good-exits-twice", Good(Workload::ExitsTwice), &[None, DeadNode]),
        ("good-paused", Good(Workload::Paused), &[None]),
        ("bad-crash", Bad(Fault::Crash), &Disturbance::ALL),
        ("bad-liveness-loop", Bad(Fault::LivenessLoop), &Disturbance::ALL),
        ("bad-selector", Bad(Fault::Selector), &Disturbance::ALL),
        ("bad-target-port", Bad(Fault::TargetPort), unscaled),
        ("bad-port-number", Bad(Fault::PortNumber), &[None, PowerCut]),
        ("bad-daemonset-without-nodes", Bad(Fault::NoNodes), unscaled),
        ("bad-new-claim", Bad(Fault::NewClaim), &[None, PowerCut]),
        ("bad-grown-claim", Bad(Fault::GrownClaim), &[None, PowerCut]),
        ("bad-migration", Bad(Fault::Migration), &[None, PowerCut]),
    ];
    let mut cells = Vec::new();
    for disturbance in Disturbance::ALL {
        for (name, kind, _) in rows.iter().filter(|(_, _, columns)| columns.contains(&disturbance)) {
            cells.push(Cell { name: format!("{}-{name}", disturbance.name()), kind: *kind, disturbance });
        }
    }
    cells
}

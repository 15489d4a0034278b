//! What decisions need and the log does not store: spoke connectivity, the time and maintenance windows. Window schedules are
//! evaluated at most once a minute.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use hub_delivery::Circumstances;
use hub_desired::source::catalog::Catalog;
use hub_desired::source::catalog::spec::{Wave, Window, Windows};
use hub_desired::source::window::{self, Gate};
use hub_releases::facts::Site;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::{ClusterId, Fleet};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PlannerInputs {
    pub connectivity: Connectivity,
    /// A wave with `windows: cluster` never updates a cluster that is not listed.
    maintenance: Arc<Maintenance>,
    minute: Option<u64>,
    /// Fleet time.
    pub now_millis: u64,
    /// Whether a spoke is ahead of the hub. Nothing is planned then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hub_outdated: bool,
    /// A cache derived from `maintenance` and `minute`. Evaluating a schedule costs more than all other work for a
    /// report.
    #[serde(skip)]
    gates: Arc<OnceLock<Gates>>,
}

/// The leader's view of which spokes are connected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Connectivity {
    /// Clusters without a stream.
    pub disconnected: RoaringBitmap,
    /// Disconnected for longer than the grace period, or never connected.
    pub offline: RoaringBitmap,
    /// The subset of `offline` that never enrolled.
    pub unenrolled: RoaringBitmap,
    /// Whether the hub itself may be the cause of the disconnections.
    pub is_impaired: bool,
}

impl Connectivity {
    pub(crate) fn set_connected(&mut self, cluster: ClusterId) {
        for absent in [&mut self.disconnected, &mut self.offline, &mut self.unenrolled] {
            absent.remove(cluster);
        }
    }
}

/// Maintenance windows, and the clusters that declare them.
pub type Maintenance = Vec<(Vec<Window>, RoaringBitmap)>;

/// The state of the clusters' own windows during one minute.
#[derive(Debug, Default)]
struct Gates {
    /// One for each entry of [`Maintenance`].
    each: Vec<Gate>,
    clusters: Windowed,
}

/// Clusters that have maintenance windows, split into open and closed.
#[derive(Debug, Default, PartialEq)]
struct Windowed {
    open: RoaringBitmap,
    closed: RoaringBitmap,
}

impl Windowed {
    fn add(&mut self, gate: Gate, clusters: &RoaringBitmap) {
        match gate {
            Gate::Open => self.open |= clusters,
            Gate::Closed(_) => self.closed |= clusters,
        }
    }
}

impl PlannerInputs {
    /// The next sample. It reuses the window cache if the minute and the windows are unchanged.
    pub(crate) fn next(&self, connectivity: Connectivity, maintenance: Arc<Maintenance>, minute: Option<u64>) -> Self {
        let mut next = Self { connectivity, maintenance, minute, gates: Arc::clone(&self.gates), ..*self };
        if !next.has_same_calendar(self) {
            next.gates = Arc::default();
        }
        next
    }

    /// What the release rules need to know about the clusters and the time.
    #[must_use]
    pub fn circumstances(&self, fleet: &Fleet) -> Circumstances {
        let mut now = fleet.stored_circumstances();
        let Connectivity { disconnected, offline, is_impaired, .. } = &self.connectivity;
        // A cluster is online from its connection until it counts as offline. None does while the hub may be the cause.
        let mut awaited = fleet.delivery().rules.sites.get(&Site::Online) & &now.connected;
        if !is_impaired {
            awaited -= offline;
        }
        now.connected -= disconnected;
        now.online = awaited | &now.connected;
        let millis = self.now_millis.max(fleet.clock_millis());
        (now.now_secs, now.is_within_second) = (millis / 1_000, !millis.is_multiple_of(1_000));
        now.unix_millis = self.minute.map(|minute| minute * 60_000);
        now.in_window = self.gates().clusters.open.clone();
        now
    }

    /// Encodes the inputs for other replicas.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        // Serializing plain data to memory cannot fail.
        let _ = ciborium::into_writer(self, &mut bytes);
        bytes
    }

    /// `None` if the bytes cannot be decoded, for example because a newer version wrote them.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        ciborium::from_reader(bytes).ok()
    }

    /// Minutes since 1970. `None` if the replicas' clocks disagree; all windows then count as closed.
    #[must_use]
    pub fn minute(&self) -> Option<u64> {
        self.minute
    }

    /// Whether both samples have the same minute and maintenance windows.
    #[must_use]
    pub fn has_same_calendar(&self, other: &Self) -> bool {
        self.minute == other.minute && self.maintenance == other.maintenance
    }

    fn gate(&self, windows: &[Window]) -> Gate {
        self.minute.map_or(Gate::Closed(None), |minute| window::gate(windows, minute * 60_000))
    }

    fn gates(&self) -> &Gates {
        self.gates.get_or_init(|| {
            let mut gates = Gates::default();
            for (windows, clusters) in &*self.maintenance {
                let gate = self.gate(windows);
                gates.each.push(gate);
                gates.clusters.add(gate, clusters);
            }
            gates
        })
    }

    /// Whether a wave may update a cluster now.
    #[must_use]
    pub fn gate_of(&self, wave: Option<&Wave>, cluster: ClusterId) -> Gate {
        match wave.and_then(|wave| wave.windows.as_ref()) {
            None => Gate::Open,
            Some(Windows::Own(windows)) => self.gate(windows),
            Some(Windows::Cluster) => {
                let mut all = self.maintenance.iter().zip(&self.gates().each);
                all.find(|((_, clusters), _)| clusters.contains(cluster)).map_or(Gate::Closed(None), |(_, gate)| *gate)
            }
        }
    }

    /// Those of `clusters` that declare no maintenance window, although their wave asks for one.
    #[must_use]
    pub fn without_window(&self, wave: Option<&Wave>, clusters: &RoaringBitmap) -> RoaringBitmap {
        if wave.is_none_or(|wave| wave.windows != Some(Windows::Cluster)) {
            return RoaringBitmap::new();
        }
        let Windowed { open, closed } = &self.gates().clusters;
        clusters - open - closed
    }
}

/// Collects the clusters' maintenance windows. If two sources declare windows for a cluster, the first wins.
#[must_use]
pub fn maintenance<'a>(fleet: &Fleet, catalogs: impl IntoIterator<Item = &'a Catalog>) -> Maintenance {
    let (mut found, mut seen) = (BTreeMap::<&[Window], RoaringBitmap>::new(), RoaringBitmap::new());
    for (name, item) in catalogs.into_iter().flat_map(|catalog| &catalog.clusters) {
        let Some(known) = fleet.clusters().get(name).filter(|_| !item.spec.maintenance.is_empty()) else { continue };
        if seen.insert(known.number) {
            found.entry(&item.spec.maintenance).or_default().insert(known.number);
        }
    }
    found.into_iter().map(|(windows, clusters)| (windows.to_vec(), clusters)).collect()
}

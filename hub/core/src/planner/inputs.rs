//! What the leader sees beside the log: who is heard, what time it is, and whose windows are open.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::rollout::{Places, Waves, by_wave};
use crate::source::catalog::Catalog;
use crate::source::catalog::spec::{RolloutPolicySpec, Wave, Window, Windows};
use crate::source::window::{self, Gate};
use crate::state::Fleet;

/// What the leader sees beside the log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Around {
    /// Which clusters are heard.
    pub heard: Heard,
    /// When clusters may be touched, by their numbers. Those that are not named always may.
    maintenance: Arc<Maintenance>,
    minute: Option<u64>,
    /// Fleet time, in milliseconds.
    pub now_millis: u64,
    /// Follows from `maintenance` and `minute`. Reading a schedule costs more than all else that follows from a report.
    #[serde(skip)]
    gates: Arc<OnceLock<Gates>>,
}

/// The leader's view of which spokes are connected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Heard {
    /// Clusters without a stream.
    pub away: RoaringBitmap,
    /// Disconnected for longer than the grace period, or never connected.
    pub silent: RoaringBitmap,
    /// The subset of `offline` that never enrolled.
    #[serde(default)]
    pub unjoined: RoaringBitmap,
    /// Whether the hub itself may be the cause of the disconnections.
    pub is_impaired: bool,
}

/// Maintenance windows, and the clusters that name them.
pub type Maintenance = Vec<(Vec<Window>, RoaringBitmap)>;

/// The clusters' own windows in one minute.
#[derive(Debug, Default)]
struct Gates {
    /// One for each entry of [`Maintenance`].
    each: Vec<Gate>,
    clusters: Windowed,
}

/// Clusters that have windows, by whether those are open.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Windowed {
    pub(super) open: RoaringBitmap,
    pub(super) shut: RoaringBitmap,
}

impl Windowed {
    fn add(&mut self, gate: Gate, clusters: &RoaringBitmap) {
        match gate {
            Gate::Open => self.open |= clusters,
            Gate::Shut(_) => self.shut |= clusters,
        }
    }
}

impl Around {
    /// What is seen at the next look.
    pub(crate) fn next(&self, heard: Heard, maintenance: Arc<Maintenance>, minute: Option<u64>) -> Self {
        let mut next = Self { heard, maintenance, minute, now_millis: self.now_millis, gates: Arc::clone(&self.gates) };
        if !next.has_calendar_of(self) {
            next.gates = Arc::default();
        }
        next
    }

    /// As bytes, for other replicas.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        // Writing plain data to memory has no way to fail.
        let _ = ciborium::into_writer(self, &mut bytes);
        bytes
    }

    /// Reads what [`Self::encode`] wrote; `None`: a later version may see what this one does not know.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        ciborium::from_reader(bytes).ok()
    }

    /// The minute since 1970; `None` where the clocks of the hub differ: then all windows count as closed.
    #[must_use]
    pub fn minute(&self) -> Option<u64> {
        self.minute
    }

    /// Whether the minute and the windows of all clusters are those of another look.
    #[must_use]
    pub fn has_calendar_of(&self, other: &Self) -> bool {
        self.minute == other.minute && self.maintenance == other.maintenance
    }

    /// Whether a window that a policy goes by has opened or closed since another look.
    pub(crate) fn has_turned(&self, before: &Self, policy: &RolloutPolicySpec) -> bool {
        policy.waves.iter().filter_map(|wave| wave.windows.as_ref()).any(|windows| match windows {
            Windows::Own(own) => (self.gate(own) == Gate::Open) != (before.gate(own) == Gate::Open),
            Windows::Cluster => self.gates().clusters != before.gates().clusters,
        })
    }

    fn gate(&self, windows: &[Window]) -> Gate {
        self.minute.map_or(Gate::Shut(None), |minute| window::gate(windows, minute * 60_000))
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

    /// Whether a wave may touch a cluster now.
    #[must_use]
    pub fn gate_of(&self, wave: Option<&Wave>, cluster: u32) -> Gate {
        match wave.and_then(|wave| wave.windows.as_ref()) {
            None => Gate::Open,
            Some(Windows::Own(windows)) => self.gate(windows),
            Some(Windows::Cluster) => {
                let mut all = self.maintenance.iter().zip(&self.gates().each);
                all.find(|((_, clusters), _)| clusters.contains(cluster)).map_or(Gate::Open, |(_, gate)| *gate)
            }
        }
    }

    /// Clusters that their waves may not touch now.
    #[must_use]
    pub fn shut(&self, policy: &RolloutPolicySpec, places: &Places) -> RoaringBitmap {
        self.windowed(policy, &by_wave(places)).shut
    }

    /// The clusters whose waves go by windows.
    pub(super) fn windowed(&self, policy: &RolloutPolicySpec, waves: &Waves) -> Windowed {
        let mut found = Windowed::default();
        for (number, wave) in (0..).zip(&policy.waves) {
            let (Some(windows), Some(members)) = (&wave.windows, waves.get(&number)) else { continue };
            match windows {
                Windows::Own(windows) => found.add(self.gate(windows), members),
                Windows::Cluster => {
                    let Windowed { open, shut } = &self.gates().clusters;
                    found.open |= open & members;
                    found.shut |= shut & members;
                }
            }
        }
        found
    }
}

/// When clusters may be touched, as the sources declare it. Of two that declare one, the first counts.
#[must_use]
pub fn maintenance<'a>(fleet: &Fleet, catalogs: impl IntoIterator<Item = &'a Catalog>) -> Maintenance {
    let (mut found, mut seen) = (BTreeMap::<&[Window], RoaringBitmap>::new(), RoaringBitmap::new());
    for (name, item) in catalogs.into_iter().flat_map(|catalog| &catalog.clusters) {
        let Some(known) = fleet.clusters.get(name).filter(|_| !item.spec.maintenance.is_empty()) else { continue };
        if seen.insert(known.number) {
            found.entry(&item.spec.maintenance).or_default().insert(known.number);
        }
    }
    found.into_iter().map(|(windows, clusters)| (windows.to_vec(), clusters)).collect()
}

//! The commands that bring Git into the log. The goals themselves are logged only as the rows that they change.

use hub_delivery::facts::BundleId;
use hub_desired::goal::{Bits, Pair, UnrenderedGap};
use hub_releases::facts::{AppId, Number};
use proto_model::stored::is_default;
use proto_model::{Digest, limits};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::Push;

/// Even if each has its own pair, the command fits in one log entry.
const BACKFILL_CLUSTERS_MAX: usize = 400;
const _: () = assert!(BACKFILL_CLUSTERS_MAX * 128 < limits::ENTRY_BYTES_MAX);

/// Makes a commit the head of its source. The same commit is published again when clusters or renderings change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Publish {
    pub source: String,
    pub commit: String,
    /// Digest of the catalog body.
    pub catalog: Digest,
    /// Digest of the defects body.
    pub defects: Digest,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<UnrenderedGap>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub push: Push,
}

/// What an earlier release of a bundle gives clusters that are newer than it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backfill {
    pub bundle: BundleId,
    pub release: (AppId, Number),
    /// `None` for a cluster that the commit did not target.
    pub pairs: Vec<(Option<Pair>, Bits)>,
}

impl Backfill {
    /// The commands that answer a request.
    #[must_use]
    pub fn answering(request: &hub_delivery::Backfill, pair_of: impl Fn(u32) -> Option<Pair>) -> Vec<Self> {
        let all = Vec::from_iter(request.clusters.iter().map(|cluster| (pair_of(cluster), cluster)));
        let commands = all.chunks(BACKFILL_CLUSTERS_MAX).map(|part| {
            let pairs = part.chunk_by(|first, second| first.0 == second.0).filter_map(|same| {
                Some((same.first()?.0, RoaringBitmap::from_iter(same.iter().map(|(_, cluster)| *cluster)).into()))
            });
            Self { bundle: request.id, release: request.release, pairs: pairs.collect() }
        });
        commands.collect()
    }
}

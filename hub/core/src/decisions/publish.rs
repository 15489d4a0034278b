//! Gives the release engine a source's goals, and the content of earlier releases.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use hub_delivery::{BodyKind, Head, SourceGoals};
use hub_desired::source::selector::Index;
use hub_releases::facts::Clusters;

use super::Turn;
use crate::publish::Findings;
use crate::state::command::{Backfill, Publish};

/// Encodes the head's defects together with the findings.
pub type DefectsBody = Arc<dyn Fn(&Findings) -> Vec<u8> + Send + Sync>;

/// What a [`Publish`] needs beside its own fields. It is never logged.
#[derive(Clone, Default)]
pub struct Publication {
    pub goals: SourceGoals,
    /// The labels with which the goals were computed. `None` takes those of the fleet.
    pub labels: Option<Arc<Index>>,
    /// Without it, the findings are not stored.
    pub defects: Option<DefectsBody>,
}

impl fmt::Debug for Publication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publication").field("goals", &self.goals).finish_non_exhaustive()
    }
}

impl From<SourceGoals> for Publication {
    fn from(goals: SourceGoals) -> Self {
        Self { goals, ..Self::default() }
    }
}

/// If there are findings, the command gets another defects body.
pub fn publish(turn: &mut Turn<'_>, command: &mut Publish, publication: Publication) -> Findings {
    let Publication { mut goals, labels, defects } = publication;
    // A cluster's removal may have started after the goals were computed.
    let staying = turn.fleet.clusters().values().filter(|known| known.leaving.is_none());
    let staying = Clusters::from_iter(staying.map(|known| known.number));
    for desired in goals.bundles.values_mut() {
        desired.wanted.set(&(desired.wanted.clusters() - &staying), None);
    }
    let labels = labels.unwrap_or_else(|| Arc::new(turn.fleet.labels()));
    let head = Head {
        source: &command.source,
        commit: &command.commit,
        goals: &goals,
        gap: command.gap.as_ref(),
        labels: &labels,
        permitted_policies: turn.now.permitted_policies.get(&command.source).map(Vec::as_slice),
    };
    let found = turn.delivery.publish(turn.library, head);
    let specs = turn.delivery.bundles.values().map(|bundle| &bundle.spec);
    let rerendered = specs.filter(|spec| spec.is_rerendered && spec.source() == command.source);
    let findings =
        Findings { defects: found, rerendered: BTreeSet::from_iter(rerendered.map(|spec| spec.name.clone())) };
    if let Some(encode) = defects.filter(|_| findings != Findings::default()) {
        command.defects = turn.library.add(BodyKind::Defects, encode(&findings));
    }
    findings
}

pub fn backfill(turn: &mut Turn<'_>, command: &Backfill) {
    let pairs = command.pairs.iter().map(|(pair, clusters)| (*pair, &clusters.0));
    turn.delivery.backfill(command.bundle, command.release, pairs);
}

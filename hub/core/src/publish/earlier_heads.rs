//! The errors of a source's earlier heads. They are stored with its current one, so that a fix does not hide them.

use std::collections::BTreeSet;

use hub_desired::source::catalog::{Defect, DefectReason};
use proto_model::stored::is_default;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::{Fleet, Head};

/// A head as it was when the next one replaced it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EarlierHead {
    pub commit: String,
    /// The first error of each bundle, and the first that holds none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<Defect>,
    /// Whether more bundles had errors.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_more_errors: bool,
    /// Whether a bundle without errors was still being rendered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unrendered: bool,
}

impl EarlierHead {
    fn of(head: &Head, defects: &[Defect]) -> Self {
        let (rendering, mut errors): (Vec<&Defect>, Vec<&Defect>) = defects
            .iter()
            .filter(|defect| !defect.note)
            .partition(|defect| defect.reason == Some(DefectReason::Rendering));
        let mut held = BTreeSet::new();
        errors.retain(|defect| held.insert(defect.bundle.clone()));
        let has_unexplained_gap = head.gap.as_ref().is_some_and(|gap| match gap.only {
            Some(_) => !held.contains(&gap.only),
            None => held.len() < 2,
        });
        Self {
            commit: head.commit.clone(),
            has_more_errors: errors.len() > limits::EARLIER_ERRORS_MAX,
            errors: errors.into_iter().take(limits::EARLIER_ERRORS_MAX).cloned().collect(),
            is_unrendered: has_unexplained_gap || !rendering.is_empty(),
        }
    }
}

/// The list to store with `commit`. `defects` and `earlier` are those of the accepted head.
#[must_use]
pub fn earlier_heads(
    fleet: &Fleet,
    source: &str,
    commit: &str,
    defects: &[Defect],
    mut earlier: Vec<EarlierHead>,
) -> Vec<EarlierHead> {
    let Some(source) = fleet.sources().get(source) else {
        return earlier;
    };
    if let Some(head) = source.head.as_ref().filter(|head| head.commit != commit) {
        earlier.retain(|one| one.commit != head.commit && source.heads.contains(&one.commit));
        earlier.push(EarlierHead::of(head, defects));
    }
    earlier
}

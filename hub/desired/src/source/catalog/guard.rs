//! Thresholds of the deletion guard: how much may be deleted at once without an operator's approval.

use std::collections::BTreeSet;

use proto_model::{GroupKind, kind_name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::amount::Amount;
use crate::limits;

/// The deletion limits of a bundle. The hub sets them, and a rollout policy can only tighten them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    /// Per bundle and cluster.
    pub max_deleted_objects: Allowance,
    /// Clusters that may lose all objects of the bundle.
    pub max_emptied_clusters: Allowance,
    /// Kinds whose deletion always needs approval, each a [`kind_name`].
    pub protected_kinds: BTreeSet<String>,
}

/// A limit as a percentage, a count or both. Both apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowance {
    pub percent: Option<u32>,
    pub count: Option<u64>,
}

/// Limits on deletions. Exceeding one requires an operator's approval.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GuardSpec {
    /// Maximum number of objects deleted at once, per bundle and cluster: an integer or a percentage. A percentage
    /// always allows at least 5 objects. Defaults to the hub's limit, normally `10%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_deleted_objects: Option<Amount>,
    /// Maximum number of clusters that lose all objects of the bundle. Defaults to the hub's limit, normally `0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_emptied_clusters: Option<Amount>,
    /// Kinds whose deletion always needs approval, spelled as for kubectl: `Secret`, `secrets` or
    /// `certificates.cert-manager.io`. They are added to the kinds that Drover always protects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected_kinds: Option<BTreeSet<String>>,
}

impl Default for Guard {
    fn default() -> Self {
        Self {
            max_deleted_objects: Allowance { percent: Some(10), count: None },
            max_emptied_clusters: Allowance { percent: None, count: Some(0) },
            protected_kinds: ["Namespace", "CustomResourceDefinition", "PersistentVolumeClaim"]
                .map(str::to_owned)
                .into(),
        }
    }
}

impl Guard {
    /// Combines this guard with a policy's, taking the stricter value of each limit.
    #[must_use]
    pub fn tightened(&self, policy: &GuardSpec) -> Self {
        Self {
            max_deleted_objects: self.max_deleted_objects.tightened(policy.max_deleted_objects),
            max_emptied_clusters: self.max_emptied_clusters.tightened(policy.max_emptied_clusters),
            protected_kinds: self
                .protected_kinds
                .iter()
                .chain(policy.protected_kinds.iter().flatten())
                .cloned()
                .collect(),
        }
    }

    /// How many of a bundle's `total` objects in one cluster may be deleted. A percentage allows at least
    /// `limits::GUARD_FLOOR_OBJECTS`; a count has no such floor.
    #[must_use]
    pub fn deletions_allowed(&self, total: u64) -> u64 {
        let share = self.max_deleted_objects.share(total);
        let share = share.map(|share| share.max(limits::GUARD_FLOOR_OBJECTS));
        smaller(share, self.max_deleted_objects.count).unwrap_or(total)
    }

    /// How many of the `total` clusters that run a bundle may lose all its objects.
    #[must_use]
    pub fn emptied_allowed(&self, total: u64) -> u64 {
        let share = self.max_emptied_clusters.share(total);
        smaller(share, self.max_emptied_clusters.count).unwrap_or(total)
    }

    #[must_use]
    pub fn protects(&self, kind: &GroupKind) -> bool {
        self.protected_kinds.iter().any(|text| kind_name::names(text, kind))
    }
}

impl GuardSpec {
    /// The fields that allow more than the built-in guard, each with what applies instead.
    #[must_use]
    pub fn looser_fields(&self) -> Vec<(&'static str, String)> {
        let hub = Guard::default();
        let percent = hub.max_deleted_objects.percent.unwrap_or(100);
        let built_in = format!("{percent}% of a bundle's objects, or {} if that is more", limits::GUARD_FLOOR_OBJECTS);
        let mut found = Vec::new();
        let effect = match self.max_deleted_objects {
            Some(Amount::Percent(own)) if own > percent => Some(format!("{own}% has no effect")),
            Some(Amount::Count(own)) if own > limits::GUARD_FLOOR_OBJECTS => {
                let objects = own.saturating_mul(100).div_ceil(percent.max(1).into());
                Some(format!("{own} has no effect on a bundle with fewer than {objects} objects"))
            }
            _ => None,
        };
        found.extend(effect.map(|effect| ("maxDeletedObjects", format!("{effect}: the built-in limit is {built_in}"))));
        if let Some(own) = self.max_emptied_clusters.filter(|own| own.of(100) > hub.emptied_allowed(100)) {
            found.push(("maxEmptiedClusters", format!("{own} has no effect: the built-in limit is 0")));
        }
        found
    }
}

impl Allowance {
    fn tightened(self, amount: Option<Amount>) -> Self {
        match amount {
            None => self,
            Some(Amount::Percent(percent)) => Self { percent: smaller(self.percent, Some(percent)), ..self },
            Some(Amount::Count(count)) => Self { count: smaller(self.count, Some(count)), ..self },
        }
    }

    fn share(self, total: u64) -> Option<u64> {
        self.percent.map(|percent| Amount::Percent(percent).of(total))
    }
}

fn smaller<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, other) => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_can_only_tighten() {
        let hub = Guard::default();
        let loose = hub.tightened(&GuardSpec {
            max_deleted_objects: Some(Amount::Percent(50)),
            max_emptied_clusters: Some(Amount::Count(9)),
            protected_kinds: Some(BTreeSet::new()),
        });
        assert_eq!(loose, hub);
        let tight = hub.tightened(&GuardSpec {
            max_deleted_objects: Some(Amount::Count(2)),
            protected_kinds: Some(["Widget.example.com".to_owned()].into()),
            ..GuardSpec::default()
        });
        assert_eq!(tight.deletions_allowed(100), 2);
        assert!(tight.protects(&GroupKind::of("example.com/v1", "Widget")));
        assert!(!tight.protects(&GroupKind::of("other.io/v1", "Widget")));
        assert!(tight.protects(&GroupKind::of("v1", "Namespace")));
    }

    #[test]
    fn finds_limits_that_are_looser_than_the_built_in_ones() {
        use Amount::{Count, Percent};
        for (objects, clusters, expected) in [
            (Percent(10), Count(0), 0),
            (Count(5), Percent(0), 0),
            (Percent(50), Count(0), 1),
            (Count(6), Percent(1), 2),
        ] {
            let spec = GuardSpec {
                max_deleted_objects: Some(objects),
                max_emptied_clusters: Some(clusters),
                protected_kinds: None,
            };
            assert_eq!(spec.looser_fields().len(), expected, "{spec:?}");
        }
    }

    #[test]
    fn only_percentages_have_a_floor() {
        let hub = Guard::default();
        assert_eq!(hub.deletions_allowed(3), limits::GUARD_FLOOR_OBJECTS);
        assert_eq!(hub.deletions_allowed(99), 9);
        assert_eq!(hub.emptied_allowed(1000), 0);
    }
}

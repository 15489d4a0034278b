//! Corrects the removals between two pairs by what is known of one cluster: its CRDs, the releases that it has skipped,
//! its Jobs and its spoke.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::removals::{Removals, SkippedReleases};
use proto_model::annotations::Prune;
use proto_model::verdict::KEPT_OBJECTS_MAX;
use proto_model::{GroupKind, Identity, Permit, crd};

use super::{Facts, identities};
use crate::state::{Bundle, ClusterId, Fleet, skipped_pairs};

/// A commit with a marker that may keep objects. The hub has not rendered the marker, because it came together with its
/// removal, or while the bundle was held.
#[derive(Clone, Debug)]
pub struct UnrenderedKeep {
    pub head: String,
    /// The bundles that it touches; `None` if they are unknown.
    pub bundles: Option<BTreeSet<String>>,
}

pub(super) fn correct(
    fleet: &Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    cluster: ClusterId,
    removals: &mut Arc<Removals>,
) {
    if !removals.in_other_namespace.is_empty() {
        *removals = Arc::new(removals.without_cluster_scoped(&cluster_scoped_kinds(fleet, facts, cluster)));
    }
    // A bundle is not Healthy while one of its Jobs runs.
    if bundle.reports.is_settled(cluster)
        && let Some(finished) = removals.with_finished_jobs()
    {
        *removals = Arc::new(finished);
    }
    let is_removal = !bundle.goal().contains_key(&cluster);
    if !removals.objects.is_empty()
        && let Some(assigned) = fleet.assigned(bundle, cluster)
        && let Some(safer) =
            removals.after_skipping(&skipped_releases(fleet, facts, (name, bundle), cluster, assigned), is_removal)
    {
        *removals = Arc::new(safer);
    }
    // In a rollback, the spoke leaves such CRDs as they are. An older one would apply them.
    if !removals.dropped_fields.is_empty()
        && bundle.is_rolling_back()
        && fleet.by_number(cluster).is_some_and(|(_, known)| known.supported_rules() >= crd::KEPT_FIELDS_RULES)
    {
        Arc::make_mut(removals).dropped_fields.clear();
    }
}

/// By the CRDs that any bundle has assigned to the cluster.
fn cluster_scoped_kinds(fleet: &Fleet, facts: &dyn Facts, cluster: ClusterId) -> BTreeSet<GroupKind> {
    let mut kinds = BTreeSet::new();
    for list in fleet.bundles().values().filter_map(|bundle| facts.identities(&fleet.assigned(bundle, cluster)?)) {
        kinds.extend(list.crds.values().filter_map(|crd| crd.cluster_scoped_kind()));
    }
    kinds
}

fn skipped_releases(
    fleet: &Fleet,
    facts: &dyn Facts,
    (name, bundle): (&str, &Bundle),
    cluster: ClusterId,
    assigned: Pair,
) -> SkippedReleases {
    let skipped = skipped_pairs(fleet.delivery(), bundle, cluster, assigned);
    let commit = fleet.delivery().assigned_commit(bundle, cluster).unwrap_or_default();
    let has_unrendered_keep = has_unrendered_keep(fleet, facts, name, commit);
    let mut found = SkippedReleases { releases: Vec::new(), has_gap: skipped.has_gap, has_unrendered_keep };
    for pair in skipped.pairs {
        let variant = if pair.is_withheld() { facts.pending_template(&pair.variables) } else { Some(pair.variant) };
        let Some(variant) = variant else { continue };
        // The cluster's objects have the names that its own variables gave them.
        match facts.identities(&Pair { variant, ..assigned }).or_else(|| facts.identities(&pair)) {
            Some(objects) => found.releases.push(objects),
            None => return SkippedReleases { has_gap: true, ..found },
        }
    }
    found
}

/// Whether the bundle has an [`UnrenderedKeep`] after `commit`.
fn has_unrendered_keep(fleet: &Fleet, facts: &dyn Facts, name: &str, commit: &str) -> bool {
    let source = fleet.sources().get(name.split('/').next().unwrap_or_default());
    let Some(head) = source.and_then(|source| source.head.as_ref()) else { return false };
    let Some(keeps) = facts.unrendered_keeps(&head.defects) else { return true };
    keeps.iter().any(|keep| {
        keep.bundles.as_ref().is_none_or(|bundles| bundles.contains(name))
            && fleet.commit_order(name, &keep.head, commit).is_gt()
    })
}

/// The entries of [`Permit::keep`] for the objects to orphan that the spoke would otherwise delete. Beyond the limit, it
/// finds that the permit covers too few deletions, and makes none.
pub(crate) fn orphan_entries(
    fleet: &Fleet,
    facts: &dyn Facts,
    bundle: &Bundle,
    cluster: ClusterId,
    removals: &Removals,
) -> BTreeSet<Identity> {
    if removals.kept.is_empty() || removals.orphans {
        return BTreeSet::new();
    }
    let received = fleet.delivery().received_pairs(bundle, cluster).into_iter().chain(fleet.assigned(bundle, cluster));
    let received: Vec<_> = received.map(|pair| identities(fleet, facts, &pair)).collect();
    let may_lack_annotation = |id: &&Identity| {
        let mut policies = received.iter().map(|all| all.as_ref().map(|all| all.objects.get(id).copied()));
        bundle.reports.reverted().contains(cluster)
            || policies.any(|policy| !matches!(policy, Some(None | Some(Prune::Keep))))
    };
    let mut permit = Permit::default();
    removals.kept.iter().filter(may_lack_annotation).take(KEPT_OBJECTS_MAX).for_each(|id| permit.orphan_object(id));
    permit.keep
}

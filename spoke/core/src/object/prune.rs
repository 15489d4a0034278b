//! Decides whether an object may be deleted. Every deletion passes through this module.
//!
//! An object is deleted only if all of the following hold:
//! - its identity is in the inventory;
//! - the live object, read just now, has the recorded uid and our owner annotation;
//! - a complete variant no longer contains it, its bundle is being removed, it is being recreated, or it is a finished
//!   hook;
//! - no other bundle in the cluster wants it: such an object is transferred, never deleted;
//! - the permit allows it, unless it is being recreated or is a finished hook;
//! - if it owns a CRD or Namespace, the permit lists its kind;
//! - deleting it would not also delete foreign objects (see `contents`).
//!
//! The delete request carries the uid and resourceVersion as preconditions.

use std::collections::BTreeMap;

use proto_model::annotations::{Prune, Replace};
use proto_model::plural::counted;
use proto_model::protected_kinds::is_custom;
use proto_model::{GroupKind, Identity, ObjectPolicy, Permit, assign};

use crate::ledger::inventory::Tracked;
use crate::object::contents::Contents;
use crate::object::live::Live;
use crate::object::owner::{self, Owner, Ownership};

/// The justification for a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Justification<'a> {
    /// The bundle has a complete, verified variant in which every object was bound.
    Complete {
        /// Whether that variant still contains the object.
        is_in_variant: bool,
        permit: &'a Permit,
    },
    /// The bundle is being removed.
    Tombstone { permit: &'a Permit },
    /// An immutable field changed. The object is applied again as soon as it is gone.
    Recreate,
    /// It is a finished hook whose delete policy applies.
    FinishedHook,
}

/// Other bundles' interests in the object, which override any justification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OtherBundles<'a> {
    /// A bundle that still needs it: another owner of a shared kind, or the owner of an object that it contains.
    pub needed_by: Option<&'a str>,
    /// Whether that bundle owns the object itself.
    pub is_claimed: bool,
    /// A bundle that now contains the object. It is transferred to that bundle, never deleted.
    pub new_owner: Option<&'a str>,
}

/// The problem message for an object that waits to be transferred to `bundle`.
pub(crate) fn awaiting_adoption(bundle: &str) -> String {
    format!("is moving to bundle {bundle}, which has not adopted it yet")
}

/// The problem message for an object whose deletion would cascade to the CRD or Namespace `owned`.
pub(crate) fn owner_needs_approval(owned: &Identity) -> String {
    format!("is not deleted without an approval, because {owned} would be deleted with it")
}

/// An object that is a candidate for deletion.
#[derive(Clone, Copy, Debug)]
pub struct PruneRequest<'a> {
    pub owner: Owner<'a>,
    pub identity: &'a Identity,
    /// Its inventory entry, if any.
    pub tracked: Option<&'a Tracked>,
    /// The live object, read just now.
    pub live: Option<&'a Live>,
    pub justification: Justification<'a>,
    /// Its policy, from the desired manifest or the last apply.
    pub policy: ObjectPolicy,
    pub others: OtherBundles<'a>,
    /// The CRDs and Namespaces that name it as an owner; `None` if they have not been listed yet.
    pub owned: Option<&'a [Identity]>,
    /// For a Namespace or CRD or their owner, the result of a fresh contents scan; `None` if it has not been scanned yet.
    pub contents: Option<&'a Contents>,
}

/// The decision about one deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PruneVerdict {
    /// Delete it, with these preconditions.
    Delete { uid: String, resource_version: String },
    /// List the CRDs and Namespaces that it owns first.
    FindOwned,
    /// Scan its contents first.
    ScanContents,
    /// It does not exist; remove it from the inventory.
    Gone,
    /// This bundle does not own it, or no longer does. Remove it from the inventory and leave it in the cluster.
    Release,
    /// Remove our owner marks and leave it in the cluster.
    Keep,
    /// Try again later, for this reason.
    Wait(String),
    /// Wait until reconciliation of the object is enabled again.
    Disabled,
    /// This assignment does not allow the deletion, for this reason.
    Refuse(String),
}

/// Decides one deletion. Messages are worded to follow the object's name.
#[must_use]
pub fn decide(request: &PruneRequest<'_>) -> PruneVerdict {
    let refuse = |message: &str| PruneVerdict::Refuse(message.into());
    let Some(tracked) = request.tracked else {
        return refuse("is not in the bundle's inventory, so it is not deleted");
    };
    let Some(live) = request.live else {
        return PruneVerdict::Gone;
    };
    let is_recorded = tracked.uid.as_ref().is_none_or(|uid| *uid == live.uid);
    if !is_recorded || owner::ownership(live, request.owner) != Ownership::Ours {
        return PruneVerdict::Release;
    }
    if let Some(verdict) = decide_wanted(request) {
        return verdict;
    }
    if live.reconcile_disabled.is_some() {
        return PruneVerdict::Disabled;
    }
    let kind = &request.identity.kind;
    let is_recreated = matches!(request.justification, Justification::Recreate | Justification::FinishedHook);
    match safest_policy(&request.policy, live) {
        Prune::Keep if is_recreated => {
            return refuse("must be recreated, but is annotated to be kept; revert the change or delete it manually");
        }
        Prune::Keep => return PruneVerdict::Keep,
        Prune::Confirm if !is_confirmed(&request.justification) => {
            return refuse("needs approval to be deleted; run `drover rollout approve BUNDLE --deletions`");
        }
        _ => {}
    }
    match request.justification {
        Justification::Complete { is_in_variant: true, .. } => {
            return refuse("is still part of the bundle, so it is not deleted");
        }
        Justification::Complete { permit, .. } | Justification::Tombstone { permit } => {
            if permit.orphan {
                return PruneVerdict::Keep;
            }
            if let Some(refusal) = refuse_protected(kind, permit) {
                return PruneVerdict::Refuse(refusal);
            }
            if permit.deletions == 0 {
                return refuse("is not deleted because the assignment's permit allows no deletions");
            }
        }
        Justification::Recreate if request.policy.replace_policy(kind) == Replace::Never => {
            return PruneVerdict::Refuse(format!(
                "is not recreated because the replace policy for this {kind} is `never`"
            ));
        }
        Justification::FinishedHook if assign::is_protected(kind) => {
            return PruneVerdict::Refuse(format!(
                "is a finished hook, but is not deleted because {kind} is a protected kind"
            ));
        }
        Justification::Recreate | Justification::FinishedHook => {}
    }
    decide_cascade(request, live)
}

/// The verdict on an object that a bundle still wants or needs.
fn decide_wanted(request: &PruneRequest<'_>) -> Option<PruneVerdict> {
    let OtherBundles { needed_by, is_claimed, new_owner } = request.others;
    if let Some(bundle) = new_owner {
        return Some(PruneVerdict::Wait(awaiting_adoption(bundle)));
    }
    let bundle = needed_by?;
    let is_dropped = matches!(request.justification, Justification::Complete { is_in_variant: false, .. });
    Some(if is_claimed {
        PruneVerdict::Release
    } else if is_dropped && bundle == request.owner.bundle {
        // That need cannot end, so waiting would stop every later release.
        PruneVerdict::Keep
    } else {
        PruneVerdict::Wait(format!("is not deleted yet because objects of bundle {bundle} still need it"))
    })
}

/// Checks what Kubernetes would delete together with the object.
fn decide_cascade(request: &PruneRequest<'_>, live: &Live) -> PruneVerdict {
    let Identity { kind, namespace, .. } = request.identity;
    // Only a cluster-scoped object can own a cluster-scoped one.
    if request.owned.is_none() && namespace.is_empty() && is_custom(kind) {
        return PruneVerdict::FindOwned;
    }
    let owned = request.owned.and_then(<[Identity]>::first);
    match (owned, request.justification) {
        (Some(owned), Justification::Recreate | Justification::FinishedHook) => {
            return PruneVerdict::Refuse(format!("is not deleted, because {owned} would be deleted with it"));
        }
        (Some(owned), Justification::Complete { permit, .. } | Justification::Tombstone { permit })
            if !permit.protected.contains(kind) =>
        {
            return PruneVerdict::Refuse(owner_needs_approval(owned));
        }
        _ => {}
    }
    match request.contents {
        None if kind.is_shared() || owned.is_some() => PruneVerdict::ScanContents,
        Some(contents) if !contents.is_empty() => PruneVerdict::Wait(match owned {
            Some(_) => format!("owns a CRD or Namespace that {}", contents.describe()),
            None => contents.describe(),
        }),
        _ => PruneVerdict::Delete { uid: live.uid.clone(), resource_version: live.resource_version.clone() },
    }
}

/// If Git and the live object specify different prune policies, the safer one wins.
fn safest_policy(policy: &ObjectPolicy, live: &Live) -> Prune {
    policy.prune.max(live.prune)
}

fn is_confirmed(justification: &Justification<'_>) -> bool {
    match justification {
        Justification::Complete { permit, .. } | Justification::Tombstone { permit } => permit.confirmed,
        Justification::Recreate | Justification::FinishedHook => false,
    }
}

/// Checks that a permit covers all of these deletions in addition to the `spent` ones. Call it before deleting the
/// first.
pub fn check_permit<'a>(
    permit: &Permit,
    spent: u64,
    deletions: impl IntoIterator<Item = &'a Identity>,
) -> Result<(), String> {
    let mut count = 0_u64;
    let mut protected: BTreeMap<&GroupKind, u64> = BTreeMap::new();
    for identity in deletions {
        count += 1;
        if refuse_protected(&identity.kind, permit).is_some() {
            *protected.entry(&identity.kind).or_default() += 1;
        }
    }
    let left = permit.deletions.saturating_sub(spent);
    if count > left {
        return Err(match spent {
            0 => format!(
                "{} would be deleted, but the assignment's permit allows {left}; nothing was deleted",
                counted(count, "object")
            ),
            _ => format!(
                "{} would be deleted, but the assignment's permit allows {left} more",
                counted(count, "more object")
            ),
        });
    }
    match protected.iter().next() {
        Some((kind, count)) => Err(format!(
            "{} of the protected kind {kind} would be deleted, but the assignment's permit does \
                 not allow that kind; nothing was deleted",
            counted(count, "object")
        )),
        None => Ok(()),
    }
}

fn refuse_protected(kind: &GroupKind, permit: &Permit) -> Option<String> {
    (assign::is_protected(kind) && !permit.protected.contains(kind))
        .then(|| format!("is not deleted because the assignment's permit does not allow the protected kind {kind}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::object::live::OwnerMark;

    const OWNER: Owner<'_> = Owner { hub_id: "h", bundle: "main/web" };

    struct Case {
        identity: Identity,
        tracked: Option<Tracked>,
        live: Option<Live>,
        permit: Permit,
        is_in_variant: bool,
        policy: ObjectPolicy,
        others: OtherBundles<'static>,
        contents: Option<Contents>,
    }

    fn case(kind: &str) -> Case {
        let identity = Identity { kind: GroupKind::of("v1", kind), namespace: "shop".into(), name: "x".into() };
        let live = Live {
            identity: identity.clone(),
            version: "v1".into(),
            uid: "u".into(),
            resource_version: "1".into(),
            deleting: false,
            finalizers: Vec::new(),
            owner_uids: Box::default(),
            owners: vec![OwnerMark { hub: "h".into(), bundle: "main/web".into(), incarnation: 1 }],
            managed: BTreeMap::new(),
            reconcile_disabled: None,
            prune: Prune::default(),
            scaled: false,
            owns_replicas: false,
            manual_fields: Vec::new(),
            hook_run: None,
            has_shared_fields: false,
            webhooks: Box::default(),
            changed_by: None,
            has_status: false,
            object: None,
        };
        Case {
            identity,
            tracked: Some(Tracked { uid: Some("u".into()), ..Tracked::default() }),
            live: Some(live),
            permit: Permit { deletions: 1, protected: BTreeSet::new(), ..Permit::default() },
            is_in_variant: false,
            policy: ObjectPolicy::default(),
            others: OtherBundles::default(),
            contents: None,
        }
    }

    fn verdict_for(case: &Case) -> PruneVerdict {
        decide(&PruneRequest {
            owner: OWNER,
            identity: &case.identity,
            tracked: case.tracked.as_ref(),
            live: case.live.as_ref(),
            justification: Justification::Complete { is_in_variant: case.is_in_variant, permit: &case.permit },
            policy: case.policy,
            others: case.others,
            owned: Some(&[]),
            contents: case.contents.as_ref(),
        })
    }

    #[test]
    fn deletes_only_when_every_condition_holds() {
        let delete = PruneVerdict::Delete { uid: "u".into(), resource_version: "1".into() };
        assert_eq!(verdict_for(&case("ConfigMap")), delete);

        let mut named = case("ConfigMap");
        named.is_in_variant = true;
        assert!(matches!(verdict_for(&named), PruneVerdict::Refuse(_)));

        // Orphaning takes precedence over the allowed deletions.
        let mut orphaned = case("ConfigMap");
        orphaned.permit.orphan = true;
        assert_eq!(verdict_for(&orphaned), PruneVerdict::Keep);

        let mut untracked = case("ConfigMap");
        untracked.tracked = None;
        assert!(matches!(verdict_for(&untracked), PruneVerdict::Refuse(_)));

        let mut other_uid = case("ConfigMap");
        other_uid.tracked = Some(Tracked { uid: Some("old".into()), ..Tracked::default() });
        assert_eq!(verdict_for(&other_uid), PruneVerdict::Release);

        let mut unmarked = case("ConfigMap");
        if let Some(live) = &mut unmarked.live {
            live.owners.clear();
        }
        assert_eq!(verdict_for(&unmarked), PruneVerdict::Release);

        let mut gone = case("ConfigMap");
        gone.live = None;
        assert_eq!(verdict_for(&gone), PruneVerdict::Gone);

        let mut forbidden = case("ConfigMap");
        forbidden.permit = Permit::default();
        assert!(matches!(verdict_for(&forbidden), PruneVerdict::Refuse(_)));
    }

    #[test]
    fn protected_kinds_must_be_listed_in_the_permit() {
        let mut claim = case("PersistentVolumeClaim");
        assert!(matches!(verdict_for(&claim), PruneVerdict::Refuse(_)));
        claim.permit.protected.insert(claim.identity.kind.clone());
        assert!(matches!(verdict_for(&claim), PruneVerdict::Delete { .. }));
    }

    #[test]
    fn keeps_shared_objects_that_other_bundles_need() {
        let mut shared = case("Namespace");
        shared.permit.protected.insert(shared.identity.kind.clone());
        shared.others.needed_by = Some("main/db");
        assert!(matches!(verdict_for(&shared), PruneVerdict::Wait(_)));
        shared.others.is_claimed = true;
        assert_eq!(verdict_for(&shared), PruneVerdict::Release);
    }

    #[test]
    fn deletes_namespaces_and_crds_only_without_foreign_contents() {
        for kind in ["Namespace", "CustomResourceDefinition"] {
            let mut shared = case(kind);
            if kind != "Namespace" {
                shared.identity.kind.group = "apiextensions.k8s.io".into();
            }
            shared.permit.protected.insert(shared.identity.kind.clone());
            assert_eq!(verdict_for(&shared), PruneVerdict::ScanContents);
            let foreign = vec![case("ConfigMap").identity];
            shared.contents = Some(Contents { foreign, ..Contents::default() });
            assert!(matches!(verdict_for(&shared), PruneVerdict::Wait(reason) if reason.contains("ConfigMap shop/x")));
            shared.contents = Some(Contents::default());
            assert_eq!(verdict_for(&shared), PruneVerdict::Delete { uid: "u".into(), resource_version: "1".into() });
            // The permit is checked before the contents.
            shared.permit.deletions = 0;
            assert!(matches!(verdict_for(&shared), PruneVerdict::Refuse(_)));
        }
    }

    #[test]
    fn honours_keep_confirm_and_disabled_annotations() {
        let mut kept = case("ConfigMap");
        kept.policy.prune = Prune::Keep;
        assert_eq!(verdict_for(&kept), PruneVerdict::Keep);

        let mut needs_approval = case("ConfigMap");
        needs_approval.policy.prune = Prune::Confirm;
        assert!(matches!(verdict_for(&needs_approval), PruneVerdict::Refuse(reason) if reason.contains("approve")));
        needs_approval.permit.confirmed = true;
        assert!(matches!(verdict_for(&needs_approval), PruneVerdict::Delete { .. }));

        // The annotation is only on the live object.
        let mut live = case("ConfigMap");
        if let Some(live) = &mut live.live {
            live.prune = Prune::Keep;
        }
        assert_eq!(verdict_for(&live), PruneVerdict::Keep);

        let mut disabled = case("ConfigMap");
        if let Some(live) = &mut disabled.live {
            live.reconcile_disabled = Some("disabled".into());
        }
        assert!(matches!(verdict_for(&disabled), PruneVerdict::Disabled));
    }

    #[test]
    fn transfers_objects_that_another_bundle_wants() {
        let mut moved = case("ConfigMap");
        moved.others.new_owner = Some("main/db");
        assert!(matches!(verdict_for(&moved), PruneVerdict::Wait(reason) if reason.contains("main/db")));
    }

    #[test]
    fn checks_the_permit_for_the_whole_batch() {
        let (one, two) = (case("ConfigMap").identity, case("Namespace").identity);
        let permit = Permit { deletions: 1, protected: BTreeSet::new(), ..Permit::default() };
        assert_eq!(check_permit(&permit, 0, [&one]), Ok(()));
        assert!(check_permit(&permit, 0, [&one, &two]).is_err_and(|reason| reason.starts_with("2 objects")));
        assert!(check_permit(&permit, 0, [&two]).is_err_and(|reason| reason.contains("Namespace")));
    }

    #[test]
    fn does_not_recreate_a_config_map_by_default() {
        let case = case("ConfigMap");
        let verdict = decide(&PruneRequest {
            owner: OWNER,
            identity: &case.identity,
            tracked: case.tracked.as_ref(),
            live: case.live.as_ref(),
            justification: Justification::Recreate,
            policy: case.policy,
            others: case.others,
            owned: None,
            contents: None,
        });
        assert!(matches!(verdict, PruneVerdict::Refuse(_)));
    }
}

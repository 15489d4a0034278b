//! Decides whether an object may be deleted. Every deletion passes through this module.
//!
//! An object is deleted only if all of the following hold:
//! - its identity is in the inventory;
//! - the live object, read just now, has the recorded uid and our owner annotation;
//! - a complete variant no longer contains it, its bundle is being removed, it is being recreated, or it is a finished
//!   hook;
//! - no other bundle in the cluster wants it: such an object is transferred, never deleted;
//! - the permit allows it, unless it is being recreated or is a finished hook;
//! - deleting it would not also delete foreign objects (see `contents`).
//!
//! The delete request carries the uid and resourceVersion as preconditions.

use std::collections::BTreeMap;

use proto_model::annotations::{Prune, Replace};
use proto_model::{GroupKind, Identity, Permit, Wishes, assign};

use crate::ledger::inventory::Tracked;
use crate::object::contents::Contents;
use crate::object::owner::{self, Owner, Ownership};
use crate::port::Live;

/// The justification for a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warrant<'a> {
    /// The bundle has a complete, verified variant in which every object was bound.
    Complete {
        /// Whether that variant still contains the object.
        is_named: bool,
        permit: &'a Permit,
    },
    /// The bundle is being removed.
    Tombstone { permit: &'a Permit },
    /// An immutable field changed. The object is applied again as soon as it is gone.
    Recreate,
    /// It is a finished hook whose delete policy applies.
    Finished,
}

/// Other bundles' interests in the object, which override any justification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Others<'a> {
    /// A bundle that still needs it: another owner of a shared kind, or the owner of an object that it contains.
    pub needed_by: Option<&'a str>,
    /// Whether that bundle owns the object itself.
    pub is_claimed: bool,
    /// A bundle that now contains the object. It is transferred to that bundle, never deleted.
    pub heir: Option<&'a str>,
}

/// An object that is a candidate for deletion.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub owner: Owner<'a>,
    pub identity: &'a Identity,
    /// Its inventory entry, if any.
    pub tracked: Option<&'a Tracked>,
    /// The live object, read just now.
    pub live: Option<&'a Live>,
    pub warrant: Warrant<'a>,
    /// Its policy, from the desired manifest or the last apply.
    pub wishes: Wishes,
    pub others: Others<'a>,
    /// For a Namespace or CRD, the result of a fresh contents scan; `None` if it has not been scanned yet.
    pub contents: Option<&'a Contents>,
}

/// The decision about one deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Delete it, with these preconditions.
    Delete { uid: String, resource_version: String },
    /// Scan its contents first.
    Survey,
    /// It does not exist; remove it from the inventory.
    Gone,
    /// This bundle does not own it, or no longer does. Remove it from the inventory and leave it in the cluster.
    Release,
    /// Remove our owner marks and leave it in the cluster.
    Keep,
    /// Try again later, for this reason.
    Wait(String),
    /// This assignment does not allow the deletion, for this reason.
    Refuse(String),
}

/// Decides one deletion. Messages are worded to follow the object's name.
#[must_use]
pub fn judge(request: &Request<'_>) -> Verdict {
    let Some(tracked) = request.tracked else {
        return Verdict::Refuse("is not in the bundle's inventory, so it is not deleted".into());
    };
    let Some(live) = request.live else {
        return Verdict::Gone;
    };
    let is_recorded = tracked.uid.as_ref().is_none_or(|uid| *uid == live.uid);
    if !is_recorded || owner::ownership(live, request.owner) != Ownership::Ours {
        return Verdict::Release;
    }
    let Others { needed_by, is_claimed, heir: new_owner } = request.others;
    if let Some(bundle) = new_owner {
        return Verdict::Wait(format!("is moving to bundle {bundle}, which has not adopted it yet"));
    }
    if let Some(bundle) = needed_by {
        if is_claimed {
            return Verdict::Release;
        }
        return Verdict::Wait(format!("is not deleted yet because objects of bundle {bundle} still need it"));
    }
    if live.hands_off {
        return Verdict::Wait(HANDS_OFF.into());
    }
    let kind = &request.identity.kind;
    let is_recreated = matches!(request.warrant, Warrant::Recreate | Warrant::Finished);
    match careful(&request.wishes, live) {
        Prune::Keep if is_recreated => {
            return Verdict::Refuse(
                "must be recreated, but is annotated to be kept; revert the change or delete it manually".into(),
            );
        }
        Prune::Keep => return Verdict::Keep,
        Prune::Confirm if !is_confirmed(&request.warrant) => {
            return Verdict::Refuse(
                "needs approval to be deleted; run `drover rollout approve BUNDLE --deletions`".into(),
            );
        }
        _ => {}
    }
    match request.warrant {
        Warrant::Complete { is_named: true, .. } => {
            return Verdict::Refuse("is still part of the bundle, so it is not deleted".into());
        }
        Warrant::Complete { permit, .. } | Warrant::Tombstone { permit } => {
            if permit.orphan {
                return Verdict::Keep;
            }
            if let Some(refusal) = refuse_protected(kind, permit) {
                return Verdict::Refuse(refusal);
            }
            if permit.deletions == 0 {
                return Verdict::Refuse("is not deleted because the assignment's permit allows no deletions".into());
            }
        }
        Warrant::Recreate if request.wishes.replacing(kind) == Replace::Never => {
            return Verdict::Refuse(format!("is not recreated because the replace policy for this {kind} is `never`"));
        }
        Warrant::Finished if assign::is_protected(kind) => {
            return Verdict::Refuse(format!(
                "is a finished hook, but is not deleted because {kind} is a protected kind"
            ));
        }
        Warrant::Recreate | Warrant::Finished => {}
    }
    match request.contents {
        None if kind.is_shared() => Verdict::Survey,
        Some(contents) if !contents.is_empty() => Verdict::Wait(contents.say()),
        _ => Verdict::Delete { uid: live.uid.clone(), resource_version: live.resource_version.clone() },
    }
}

/// The problem reported for an object with reconciliation disabled.
pub const HANDS_OFF: &str = "is not reconciled because it has the annotation drover.dev/reconcile: disabled";

/// If Git and the live object specify different prune policies, the safer one wins.
fn careful(policy: &Wishes, live: &Live) -> Prune {
    policy.prune.max(live.prune)
}

fn is_confirmed(justification: &Warrant<'_>) -> bool {
    match justification {
        Warrant::Complete { permit, .. } | Warrant::Tombstone { permit } => permit.confirmed,
        Warrant::Recreate | Warrant::Finished => false,
    }
}

/// Checks that a permit covers all of these deletions in addition to the `spent` ones. Call it before deleting the
/// first.
pub fn allow<'a>(permit: &Permit, spent: u64, deletions: impl IntoIterator<Item = &'a Identity>) -> Result<(), String> {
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
                "{count} objects would be deleted, but the assignment's permit allows {left}; nothing was deleted"
            ),
            _ => format!("{count} more objects would be deleted, but the assignment's permit allows {left} more"),
        });
    }
    match protected.iter().next() {
        Some((kind, count)) => Err(format!(
            "{count} objects of the protected kind {kind} would be deleted, but the assignment's permit does \
                 not allow that kind; nothing was deleted"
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
    use crate::port::OwnerMark;

    const OWNER: Owner<'_> = Owner { hub_id: "h", bundle: "main/web" };

    struct Case {
        identity: Identity,
        tracked: Option<Tracked>,
        live: Option<Live>,
        permit: Permit,
        is_named: bool,
        wishes: Wishes,
        others: Others<'static>,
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
            owners: vec![OwnerMark { hub: "h".into(), bundle: "main/web".into(), incarnation: 1 }],
            managed: BTreeMap::new(),
            hands_off: false,
            prune: Prune::default(),
            scaled: false,
            owns_replicas: false,
            manual_fields: Vec::new(),
            hook_run: None,
            joint: false,
            changed_by: None,
            has_status: false,
            object: None,
        };
        Case {
            identity,
            tracked: Some(Tracked { uid: Some("u".into()), ..Tracked::default() }),
            live: Some(live),
            permit: Permit { deletions: 1, protected: BTreeSet::new(), ..Permit::default() },
            is_named: false,
            wishes: Wishes::default(),
            others: Others::default(),
            contents: None,
        }
    }

    fn judged(case: &Case) -> Verdict {
        judge(&Request {
            owner: OWNER,
            identity: &case.identity,
            tracked: case.tracked.as_ref(),
            live: case.live.as_ref(),
            warrant: Warrant::Complete { is_named: case.is_named, permit: &case.permit },
            wishes: case.wishes,
            others: case.others,
            contents: case.contents.as_ref(),
        })
    }

    #[test]
    fn deletes_only_when_every_condition_holds() {
        let delete = Verdict::Delete { uid: "u".into(), resource_version: "1".into() };
        assert_eq!(judged(&case("ConfigMap")), delete);

        let mut named = case("ConfigMap");
        named.is_named = true;
        assert!(matches!(judged(&named), Verdict::Refuse(_)));

        // Orphaning takes precedence over the allowed deletions.
        let mut orphaned = case("ConfigMap");
        orphaned.permit.orphan = true;
        assert_eq!(judged(&orphaned), Verdict::Keep);

        let mut untracked = case("ConfigMap");
        untracked.tracked = None;
        assert!(matches!(judged(&untracked), Verdict::Refuse(_)));

        let mut other_uid = case("ConfigMap");
        other_uid.tracked = Some(Tracked { uid: Some("old".into()), ..Tracked::default() });
        assert_eq!(judged(&other_uid), Verdict::Release);

        let mut unmarked = case("ConfigMap");
        if let Some(live) = &mut unmarked.live {
            live.owners.clear();
        }
        assert_eq!(judged(&unmarked), Verdict::Release);

        let mut gone = case("ConfigMap");
        gone.live = None;
        assert_eq!(judged(&gone), Verdict::Gone);

        let mut forbidden = case("ConfigMap");
        forbidden.permit = Permit::default();
        assert!(matches!(judged(&forbidden), Verdict::Refuse(_)));
    }

    #[test]
    fn protected_kinds_must_be_listed_in_the_permit() {
        let mut claim = case("PersistentVolumeClaim");
        assert!(matches!(judged(&claim), Verdict::Refuse(_)));
        claim.permit.protected.insert(claim.identity.kind.clone());
        assert!(matches!(judged(&claim), Verdict::Delete { .. }));
    }

    #[test]
    fn keeps_shared_objects_that_other_bundles_need() {
        let mut shared = case("Namespace");
        shared.permit.protected.insert(shared.identity.kind.clone());
        shared.others.needed_by = Some("main/db");
        assert!(matches!(judged(&shared), Verdict::Wait(_)));
        shared.others.is_claimed = true;
        assert_eq!(judged(&shared), Verdict::Release);
    }

    #[test]
    fn deletes_namespaces_and_crds_only_without_foreign_contents() {
        for kind in ["Namespace", "CustomResourceDefinition"] {
            let mut shared = case(kind);
            if kind != "Namespace" {
                shared.identity.kind.group = "apiextensions.k8s.io".into();
            }
            shared.permit.protected.insert(shared.identity.kind.clone());
            assert_eq!(judged(&shared), Verdict::Survey);
            let foreign = vec![case("ConfigMap").identity];
            shared.contents = Some(Contents { foreign, ..Contents::default() });
            assert!(matches!(judged(&shared), Verdict::Wait(reason) if reason.contains("ConfigMap shop/x")));
            shared.contents = Some(Contents::default());
            assert_eq!(judged(&shared), Verdict::Delete { uid: "u".into(), resource_version: "1".into() });
            // The permit is checked before the contents.
            shared.permit.deletions = 0;
            assert!(matches!(judged(&shared), Verdict::Refuse(_)));
        }
    }

    #[test]
    fn honours_keep_confirm_and_disabled_annotations() {
        let mut kept = case("ConfigMap");
        kept.wishes.prune = Prune::Keep;
        assert_eq!(judged(&kept), Verdict::Keep);

        let mut needs_approval = case("ConfigMap");
        needs_approval.wishes.prune = Prune::Confirm;
        assert!(matches!(judged(&needs_approval), Verdict::Refuse(reason) if reason.contains("approve")));
        needs_approval.permit.confirmed = true;
        assert!(matches!(judged(&needs_approval), Verdict::Delete { .. }));

        // The annotation is only on the live object.
        let mut live = case("ConfigMap");
        if let Some(live) = &mut live.live {
            live.prune = Prune::Keep;
        }
        assert_eq!(judged(&live), Verdict::Keep);

        let mut disabled = case("ConfigMap");
        if let Some(live) = &mut disabled.live {
            live.hands_off = true;
        }
        assert!(matches!(judged(&disabled), Verdict::Wait(reason) if reason.contains("reconcile")));
    }

    #[test]
    fn transfers_objects_that_another_bundle_wants() {
        let mut moved = case("ConfigMap");
        moved.others.heir = Some("main/db");
        assert!(matches!(judged(&moved), Verdict::Wait(reason) if reason.contains("main/db")));
    }

    #[test]
    fn checks_the_permit_for_the_whole_batch() {
        let (one, two) = (case("ConfigMap").identity, case("Namespace").identity);
        let permit = Permit { deletions: 1, protected: BTreeSet::new(), ..Permit::default() };
        assert_eq!(allow(&permit, 0, [&one]), Ok(()));
        assert!(allow(&permit, 0, [&one, &two]).is_err_and(|reason| reason.starts_with("2 objects")));
        assert!(allow(&permit, 0, [&two]).is_err_and(|reason| reason.contains("Namespace")));
    }

    #[test]
    fn does_not_recreate_a_config_map_by_default() {
        let case = case("ConfigMap");
        let verdict = judge(&Request {
            owner: OWNER,
            identity: &case.identity,
            tracked: case.tracked.as_ref(),
            live: case.live.as_ref(),
            warrant: Warrant::Recreate,
            wishes: case.wishes,
            others: case.others,
            contents: None,
        });
        assert!(matches!(verdict, Verdict::Refuse(_)));
    }
}

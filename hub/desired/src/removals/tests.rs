//! Tests of what a move deletes, keeps and counts.

use std::sync::Arc;

use proto_model::Digest;
use serde_json::json;

use super::*;

fn config_map(name: &str) -> Identity {
    Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() }
}

fn config_maps(names: &[&str]) -> Identities {
    names.iter().map(|name| config_map(name)).collect()
}

fn with_policies(policies: &[(&str, Prune)]) -> Identities {
    Identities {
        objects: policies.iter().map(|(name, prune)| (config_map(name), *prune)).collect(),
        ..Identities::default()
    }
}

#[test]
fn replaced_generated_objects_do_not_count() {
    let removals =
        Removals::between(&config_maps(&["web-5h2k9d8fct", "plain-name"]), Some(&config_maps(&["web-7k4m2h9t6b"])));
    assert_eq!((removals.objects.len(), removals.counted, removals.empties), (2, 1, false));
}

#[test]
fn reported_identities_round_trip() {
    let reported = Identities { orphans: true, ..with_policies(&[("a", Prune::Keep), ("b", Prune::Delete)]) };
    assert_eq!(Identities::decode(&reported.encode()), Some(reported));
    assert_eq!(Identities::decode(b"{}"), None);
}

#[test]
fn identities_from_two_clusters_are_merged() {
    let mut one = with_policies(&[("a", Prune::Keep), ("b", Prune::Delete)]);
    one.join(&with_policies(&[("a", Prune::Delete), ("c", Prune::Delete)]));
    assert_eq!(one, with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete), ("c", Prune::Delete)]));
}

#[test]
fn deleting_every_object_empties_the_bundle() {
    assert!(Removals::between(&config_maps(&["a"]), None).empties);
    assert!(Removals::between(&config_maps(&["a"]), Some(&config_maps(&[]))).empties);
    assert!(!Removals::between(&config_maps(&[]), None).empties);
}

#[test]
fn prune_keep_objects_are_not_deleted() {
    let before = with_policies(&[("a", Prune::Keep), ("b", Prune::Delete), ("c", Prune::First)]);
    let removals = Removals::between(&before, None);
    assert_eq!((removals.objects.len(), removals.counted, removals.kept.len(), removals.before), (2, 2, 1, 3));
    assert!(!removals.empties, "one object is kept");
    assert_eq!(removals.permit(&Guard::default()).deletions, 2);
    let all = Removals::between(&with_policies(&[("a", Prune::Keep)]), None);
    assert_eq!((all.objects.len(), all.empties, all.permit(&Guard::default())), (0, false, Permit::default()));
}

#[test]
fn prune_confirm_needs_approval_and_sets_the_permit_flag() {
    let removals =
        Removals::between(&with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete)]), Some(&config_maps(&["b"])));
    assert!(removals.is_protected(&Guard::default()));
    let permit = removals.permit(&Guard::default());
    assert!(permit.confirmed && permit.deletions == 1, "{permit:?}");
    // An object that is not deleted needs no confirmation.
    assert!(
        !Removals::between(&with_policies(&[("a", Prune::Confirm)]), Some(&config_maps(&["a"])))
            .is_protected(&Guard::default())
    );
}

#[test]
fn a_cluster_needs_approval_and_a_rollback_spares_it() {
    let cluster = Identity { kind: GroupKind::of("cluster.x-k8s.io/v1beta2", "Cluster"), ..config_map("oslo") };
    let before = [cluster.clone(), config_map("a"), config_map("b")].into_iter().collect();
    let (removals, guard) = (Removals::between(&before, Some(&config_maps(&["b"]))), Guard::default());
    assert!(removals.is_protected(&guard));
    assert_eq!(removals.permit(&guard).protected, [cluster.kind.clone()].into());
    let permit = removals.sparing(|id| removals.protects(id, &guard)).permit(&guard);
    assert_eq!(permit, Permit { deletions: 1, keep: [cluster].into(), ..Permit::default() });
}

#[test]
fn removing_an_orphaning_bundle_deletes_nothing() {
    let before = Identities { orphans: true, ..with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete)]) };
    let removals = Removals::between(&before, None);
    assert_eq!((removals.objects.len(), removals.kept.len(), removals.empties), (0, 2, false));
    let permit = removals.permit(&Guard::default());
    assert_eq!(permit, Permit { orphan: true, ..Permit::default() });
    // While the bundle exists, objects that it no longer declares are deleted.
    let less = Removals::between(&before, Some(&config_maps(&["a"])));
    assert_eq!((less.objects.len(), less.orphans), (1, false));
}

#[test]
fn transferred_objects_are_not_deleted() {
    let transferred: BTreeMap<String, Vec<Identity>> = [("main/new".to_owned(), vec![config_map("a")])].into();
    let removals = Removals::with_transfers(&config_maps(&["a", "b"]), None, transferred, BTreeSet::new());
    assert_eq!((removals.objects, removals.counted, removals.empties), (vec![config_map("b")], 1, false));
}

fn of_kind(api_version: &str, kind: &str, name: &str) -> Identity {
    Identity { kind: GroupKind::of(api_version, kind), ..config_map(name) }
}

fn limits(removals: &Removals, recently_deleted: u64) -> Vec<String> {
    let hub = Guard::default();
    let guard = BundleGuard { own: &hub, hub: &hub, clusters: 1, recently_emptied: 0, is_rolling_back: false };
    let moves = [UnapprovedMove { cluster: 0, removals, recently_deleted }];
    guard.exceeded(&moves).flat_map(|(_, limits)| limits).map(|limit| limit.to_string()).collect()
}

#[test]
fn a_successor_has_the_same_name_but_for_a_version() {
    for (old, new, counted) in [
        ("config-v1", "config-v2", 0),
        ("config", "config-3fa9c1", 0),
        ("web-1.2.3-config", "web-1.3.0-config", 0),
        ("web-bcdfghkmtb", "web-7k4m2h9t6b", 0),
        ("migrate7", "migrate8", 0),
        ("db1", "cache2", 1),
        ("web-config", "web-login", 1),
    ] {
        for (api_version, kind) in [("v1", "ConfigMap"), ("v1", "Secret"), ("batch/v1", "Job")] {
            let [before, after] = [old, new].map(|name| Identities::from_iter([of_kind(api_version, kind, name)]));
            assert_eq!(Removals::between(&before, Some(&after)).counted, counted, "{kind} {old} {new}");
        }
    }
    let [before, after] = ["web-1", "web-2"].map(|name| Identities::from_iter([of_kind("v1", "Service", name)]));
    assert_eq!(Removals::between(&before, Some(&after)).counted, 1);
}

#[test]
fn each_new_object_replaces_only_one() {
    let removals = Removals::between(&config_maps(&["a-1", "a-2", "a-3", "a-4"]), Some(&config_maps(&["a-4", "a-5"])));
    assert_eq!((removals.objects.len(), removals.counted), (3, 2));
    assert!(removals.may_delete_wanted());
}

#[test]
fn only_finished_jobs_are_exempt() {
    let before = [of_kind("batch/v1", "Job", "seed"), config_map("a"), config_map("b")].into_iter().collect();
    let removals = Removals::between(&before, Some(&config_maps(&["a"])));
    assert_eq!((removals.counted, removals.with_finished_jobs().map(|finished| finished.counted)), (2, Some(1)));
}

#[test]
fn a_limit_of_zero_exempts_only_generated_names() {
    let hub = Guard::default();
    let none = crate::source::catalog::Allowance { percent: None, count: Some(0) };
    let own = Guard { max_deleted_objects: none, ..Guard::default() };
    let guard = BundleGuard { own: &own, hub: &hub, clusters: 1, recently_emptied: 0, is_rolling_back: false };
    for (old, new, held) in [("web-v1", "web-v2", 1), ("web-5h2k9d8fct", "web-7k4m2h9t6b", 0)] {
        let removals = &Removals::between(&config_maps(&[old]), Some(&config_maps(&[new])));
        assert_eq!(guard.held(&[UnapprovedMove { cluster: 0, removals, recently_deleted: 0 }]).len(), held);
    }
}

#[test]
fn a_hold_names_its_limit_and_the_earlier_deletions() {
    let removals = Removals::between(&config_maps(&["a", "b", "c"]), Some(&config_maps(&["a"])));
    assert_eq!(limits(&removals, 3), [""; 0]);
    let expected = "the limit maxDeletedObjects is 5 objects per cluster in 24 hours, and 2 would count towards it \
                    after 4 earlier deletions";
    assert_eq!(limits(&removals, 4), [expected]);
}

#[test]
fn owners_of_crds_and_namespaces_are_protected() {
    for (api_version, kind) in [
        ("apiextensions.crossplane.io/v2", "CompositeResourceDefinition"),
        ("olm.operatorframework.io/v1", "ClusterExtension"),
        ("project.openshift.io/v1", "Project"),
        ("capsule.clastix.io/v1beta2", "Tenant"),
    ] {
        let owner = of_kind(api_version, kind, "x");
        let before = [owner.clone(), config_map("a")].into_iter().collect();
        let removals = Removals::between(&before, Some(&config_maps(&["a"])));
        assert_eq!(limits(&removals, 0), [format!("{} is a protected kind", owner.kind)]);
        assert!(assign::is_protected(&owner.kind), "the spoke must not recreate {kind}");
    }
}

/// A ConfigMap, and the CRD of `Pool` with these fields.
fn with_crd(fields: &[&str], may_drop: &str) -> Identities {
    let properties: serde_json::Value = fields.iter().map(|name| (*name, json!({"type": "string"}))).collect();
    let versions = json!([{"name": "v1", "served": true, "schema": {"openAPIV3Schema": {"properties": properties}}}]);
    let manifest = json!({"metadata": {"annotations": {crd::MAY_DROP: may_drop}},
        "spec": {"group": "example.com", "names": {"kind": "Pool"}, "versions": versions}});
    let id =
        Identity { namespace: String::new(), ..of_kind("apiextensions.k8s.io/v1", crd::KIND, "pools.example.com") };
    let crd = Arc::new(Crd::of(Digest::of(manifest.to_string().as_bytes()), &manifest));
    Identities { crds: [(id.clone(), crd)].into(), ..[id, config_map("a")].into_iter().collect() }
}

#[test]
fn dropping_a_field_needs_an_approval_unless_git_names_it() {
    let before = with_crd(&["size", "zone"], "");
    let removals = Removals::between(&before, Some(&with_crd(&["size"], "")));
    assert_eq!(limits(&removals, 0), ["resources of CRD pools.example.com would lose v1.zone"]);
    assert_eq!(removals.permit(&Guard::default()).protected, [crd::field_kind()].into());
    for after in [with_crd(&["size"], "v1.zone"), with_crd(&["size", "tier", "zone"], "")] {
        assert!(Removals::between(&before, Some(&after)).is_empty());
    }
}

#[test]
fn a_namespace_or_crd_that_the_bundle_needs_is_kept() {
    let mut before = with_crd(&["size"], "");
    let namespace = |name| Identity { namespace: String::new(), ..of_kind("v1", "Namespace", name) };
    before.objects.extend(["default-one", "shop", "unused"].map(|name| (namespace(name), Prune::Delete)));
    let mut after: Identities = [config_map("a"), of_kind("example.com/v1", "Pool", "p")].into_iter().collect();
    after.namespace = Some("default-one".into());
    let removals = Removals::between(&before, Some(&after));
    assert_eq!((removals.objects, removals.kept.len()), (vec![namespace("unused")], 3));
    let other_kind = [config_map("a"), of_kind("example.com/v1", "Disk", "p")].into_iter().collect();
    assert_eq!(Removals::between(&with_crd(&["size"], ""), Some(&other_kind)).objects.len(), 1);
}

#[test]
fn the_last_skipped_declaration_decides() {
    use Prune::{Confirm, Delete, Keep};
    let removals = Removals::between(&config_maps(&["a", "b"]), Some(&config_maps(&["b"])));
    // Newest first; `None` is a release without the object.
    for (history, has_gap, expected) in [
        (vec![None, Some(Keep)], false, (1, false)),
        (vec![None, Some(Confirm)], false, (0, true)),
        (vec![None, Some(Delete), Some(Keep)], true, (0, false)),
        (vec![Some(Delete), None, Some(Keep)], false, (1, false)),
        (vec![None], false, (0, false)),
        (vec![None], true, (0, true)),
    ] {
        let release = |policy: &Option<Prune>| with_policies(&Vec::from_iter(policy.map(|policy| ("a", policy))));
        let skipped = SkippedReleases {
            releases: history.iter().map(release).map(Arc::new).collect(),
            has_gap,
            has_unrendered_keep: false,
        };
        let found = removals.after_skipping(&skipped, false).unwrap_or_else(|| removals.clone());
        assert_eq!((found.kept.len(), found.is_protected(&Guard::default())), expected, "{history:?} {has_gap}");
    }
}

//! Tests role bindings from their YAML to the decisions that they lead to.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::May;
use hub_desired::source::catalog::{self, Cache, Parsed};
use hub_desired::source::tree::{File, Mode, Snapshot};
use proto_model::Digest;

use super::*;
use crate::state::Refused;
use crate::state::command::{AccessAction, Entry, OperatorAction, OperatorRequest};

fn document(name: &str, role: &str, scope: &str) -> String {
    format!(
        "---\napiVersion: drover.dev/v1alpha1\nkind: RoleBinding\nmetadata: {{name: {name}}}\nspec:\n  role: {role}\n  \
         subjects: [{{kind: User, name: ann}}]\n  {scope}\n"
    )
}

fn parse(text: &str, may: Option<&May>, last: Option<&Catalog>) -> Parsed {
    let file = File { id: "1".into(), mode: Mode::Regular, bytes: Some(Arc::from(text.as_bytes())) };
    let snapshot = Snapshot { files: [("drover.yaml".to_owned(), file)].into(), ..Snapshot::default() };
    catalog::parse_within(&snapshot, "main", may, last, &mut Cache::default())
}

fn apply(fleet: &mut Fleet, at_unix_millis: u64, commands: Vec<Command>) -> Result<(), Refused> {
    fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis, commands }).map(drop)
}

/// Clusters `eu` (0) and `us` (1), and the bundles `a/eu`, `a/us`, `a/both` and `b/eu`.
fn fleet(bindings: &str) -> Fleet {
    let mut fleet = Fleet::new("h");
    let declared = ["eu", "us"].map(|name| (name.to_owned(), BTreeMap::from([("region".to_owned(), name.to_owned())])));
    let declare = Command::Declare { source: "main".into(), declared: declared.into(), undeclared: BTreeSet::new() };
    apply(&mut fleet, 0, vec![declare]).unwrap();
    for (name, clusters) in [("a/eu", &[0_u32][..]), ("a/us", &[1]), ("a/both", &[0, 1]), ("b/eu", &[0])] {
        let pair = Pair { variant: Digest::default(), variables: Digest::default() };
        let mut delivery = fleet.delivery().clone();
        let id = delivery.add_bundle(name);
        delivery.bundle_mut(id).wanted.set(&clusters.iter().collect(), Some(pair));
        Arc::make_mut(&mut delivery.bundle_mut(id).spec).is_declared = true;
        fleet = fleet.with_delivery(delivery);
    }
    let parsed = parse(bindings, None, None);
    assert_eq!(parsed.defects, []);
    let commands = binding_changes(&fleet, &parsed.catalog);
    apply(&mut fleet, 0, commands).unwrap();
    fleet
}

fn principal(kind: SubjectKind, issued_unix_millis: u64) -> Principal {
    let (subject, expires_unix_millis) = (Subject::new(kind, "ann"), u64::MAX);
    Principal {
        matched: Vec::new(),
        subject,
        groups: Vec::new(),

        role: None,
        credential: None,
        issued_unix_millis,
        expires_unix_millis,
    }
}

fn decide(fleet: &Fleet, action: Action<'_>) -> &'static str {
    match authorize(fleet, &principal(SubjectKind::User, 1), action, 2) {
        Ok(_) => "allowed",
        Err(Denial::Forbidden(_)) => "forbidden",
        Err(Denial::NotFound(_)) => "hidden",
        Err(Denial::Unauthenticated(_)) => "unauthenticated",
    }
}

fn region(name: &str) -> String {
    format!("clusters: {{selector: {{matchLabels: {{region: {name}}}}}}}")
}

#[test]
fn invalid_binding_grants_nothing_not_even_its_last_version() {
    let last = parse(&document("b", "admin", "sources: [a]"), None, None).catalog;
    assert_eq!(last.role_bindings.len(), 1);
    assert_eq!(last.encode(), Catalog::default().encode(), "earlier releases must be able to read the stored catalog");
    let scopes = [
        "sources:",
        "sources: []",
        "sources: ['*']",
        "source: [a]",
        "clusters:",
        "clusters: {}",
        "clusters: {selector: {}}",
        "clusters: {selector: {matchLabels: }}",
        "clusters: {selector: {region: eu}}",
        "clusters: {selector: {matchExpressions: [{key: region, operator: NotIn}]}}",
        "clusters: [",
    ];
    let others = [document("b", "root", ""), document("b", "viewer", "") + &document("b", "admin", "")];
    for text in scopes.map(|scope| document("b", "admin", scope)).into_iter().chain(others) {
        let parsed = parse(&text, None, Some(&last));
        assert!(parsed.catalog.role_bindings.is_empty() && !parsed.defects.is_empty(), "{text}");
    }
    let foreign = parse(&document("b", "admin", ""), Some(&May::default()), None);
    assert!(
        foreign.catalog.role_bindings.is_empty() && foreign.defects[0].message.contains("only be declared in the root")
    );
}

#[test]
fn roles_and_areas_of_different_bindings_do_not_mix() {
    let operator = document("first", "operator", &format!("sources: [a]\n  {}", region("eu")));
    let admin = document("second", "admin", &format!("sources: [b]\n  {}", region("us")));
    let mut fleet = fleet(&(operator + &admin));
    let steer = |fleet: &Fleet| {
        ["a/eu", "a/both", "a/us", "b/eu", "a/absent"].map(|bundle| decide(fleet, Action::Steer { bundle }))
    };
    assert_eq!(steer(&fleet), ["allowed", "forbidden", "hidden", "hidden", "hidden"]);
    assert_eq!(decide(&fleet, Action::Suspend { cluster: "eu", bundle: Some("a/both") }), "allowed");
    assert_eq!(decide(&fleet, Action::Suspend { cluster: "us", bundle: Some("a/both") }), "hidden");
    for action in [
        Action::Suspend { cluster: "eu", bundle: None },
        Action::ManageCluster { cluster: "us" },
        Action::ManageSource { source: "b" },
        Action::ReadFleet,
        Action::ManageHub,
    ] {
        assert_eq!(decide(&fleet, action), "forbidden", "{action:?}");
    }
    // The bundle is still being removed from a cluster outside the scope.
    let mut delivery = fleet.delivery().clone();
    let entries = delivery.bundle_mut(delivery.names["a/eu"]).entries.entry("a/eu".into()).or_default();
    entries.status.put(&hub_delivery::facts::Status::Removing, 1, true);
    fleet = fleet.with_delivery(delivery);
    assert_eq!(steer(&fleet)[0], "forbidden");
}

#[test]
fn scopes_add_up_but_never_to_the_whole_fleet() {
    let fleet = fleet(&(document("first", "admin", &region("eu")) + &document("second", "admin", &region("us"))));
    assert_eq!(decide(&fleet, Action::Steer { bundle: "a/both" }), "allowed");
    assert_eq!(decide(&fleet, Action::ManageCluster { cluster: "us" }), "allowed");
    assert_eq!(decide(&fleet, Action::ManageHub), "forbidden");
    let operator = principal(SubjectKind::Operator, 1);
    assert!(authorize(&fleet, &operator, Action::Read, 2).is_err(), "the bindings name a user");
    assert_eq!(Fleet::decode(&fleet.encode()).unwrap(), fleet);
}

#[test]
fn revocation_covers_what_was_issued_until_then() {
    let revoke = Command::Operator(OperatorRequest {
        groups: Vec::new(),
        answer: None,
        request: "r".into(),
        actor: "admin".into(),
        reason: String::new(),
        action: OperatorAction::Access(AccessAction::Revoke {
            subject: Subject::new(SubjectKind::Operator, "ann"),
            id: None,
        }),
    });
    let mut fleet = fleet("");
    apply(&mut fleet, 5_000, vec![revoke]).unwrap();
    let is_valid = |kind, issued| authorize(&fleet, &principal(kind, issued), Action::Identify, 9_000).is_ok();
    assert_eq!([0, 5_000, 5_001].map(|issued| is_valid(SubjectKind::Operator, issued)), [false, false, true]);
    assert!(is_valid(SubjectKind::User, 0));
}

#[test]
fn metric_gate_labels_hide_clusters_outside_the_scope() {
    let fleet = fleet(&document("b", "viewer", &region("eu")));
    let rights = authorize(&fleet, &principal(SubjectKind::User, 1), Action::Read, 2).unwrap();
    let visible = rights.scope(Role::Viewer).unwrap().evaluate(&fleet);
    let message = r#"metric gate "us" measured 1, above max 0 for {a="eu", b="us", instance="us.example:80"}"#;
    let masked =
        r#"metric gate "us" measured 1, above max 0 for {a="eu", b="<hidden>", instance="<hidden>.example:80"}"#;
    assert_eq!(visible.mask(&fleet, message), masked);
    let partial = r#"metric gate "errors" has no data: the answer is incomplete (LabelSets: {cluster="us"})"#;
    assert_eq!(visible.mask(&fleet, partial), partial.replace(r#""us""#, r#""<hidden>""#));
}

fn workload_binding(name: &str, role: &str, fields: &str) -> String {
    document(name, role, "").replace("kind: User, name: ann", &format!("kind: Workload, name: ci, {fields}"))
}

#[test]
fn a_workload_gets_only_the_bindings_whose_claims_it_has() {
    let subject = |claims: &str| format!("issuer: 'https://ci.example', audience: drover, claims: {{{claims}}}");
    let text = workload_binding("plan", "planner", &subject("repository_id: '7'"))
        + &workload_binding("release", "operator", &subject("repository_id: '7', ref: main"));
    let (mut fleet, catalog) = (fleet(""), parse(&text, None, None).catalog);
    let commands = binding_changes(&fleet, &catalog);
    apply(&mut fleet, 0, commands).unwrap();
    let sign_in = |audience: &str, repository: u32, reference: &str| {
        let claims = serde_json::json!({"iss": "https://ci.example", "aud": [audience], "repository_id": repository, "ref": reference});
        workload_principal(fleet.access(), &claims, 0)
    };
    let role = |principal| Rights::of(fleet.access(), &principal, 0).unwrap().highest_role();
    assert_eq!(sign_in("drover", 7, "main").map(role), Ok(Some(Role::Operator)));
    assert_eq!(sign_in("drover", 7, "pull/1").map(role), Ok(Some(Role::Planner)));
    assert!(sign_in("other", 7, "main").unwrap_err().to_string().contains("has the audience"));
    assert!(sign_in("drover", 8, "main").unwrap_err().to_string().contains("`repository_id` is 8"));
    assert!(issuer_credentials(fleet.access(), "https://ci.example/").is_err());
}

#[test]
fn a_workload_without_exact_conditions_grants_nothing() {
    for fields in [
        "audience: a, claims: {sub: x}",
        "issuer: 'http://ci.example', audience: a, claims: {sub: x}",
        "issuer: 'https://ci.example', claims: {sub: x}",
        "issuer: 'https://ci.example', audience: a",
        "issuer: 'https://ci.example', audience: a, claims: {aud: a}",
        "issuer: 'https://ci.example', audience: a, claims: {event_name: push, ref: main}",
        "issuer: 'https://ci.example', audience: a, claims: {sub: 'repo:acme/*'}",
        "issuer: 'https://ci.example', audience: a, claims: {sub: x, ref: }",
    ] {
        let parsed = parse(&workload_binding("ci", "admin", fields), None, None);
        assert!(parsed.catalog.role_bindings.is_empty() && !parsed.defects.is_empty(), "{fields}");
    }
}

#[test]
fn a_workload_needs_a_claim_that_may_name_its_owner() {
    for (claims, is_valid, has_note) in [
        ("deployment_tier: production, ref_protected: 'true'", false, false),
        ("project_visibility: private, run_attempt: '1', runner_id: '7'", false, false),
        ("job_workflow_ref: acme/ci, actor: ann, repo_property_team: shop", false, false),
        ("namespace_id: '7', tenant: acme", true, false),
        ("tenant: acme, ref: main", true, true),
        ("pipeline_id: 0184990a-4782", true, true),
    ] {
        let fields = format!("issuer: 'https://ci.example', audience: a, claims: {{{claims}}}");
        let parsed = parse(&workload_binding("ci", "admin", &fields), None, None);
        assert_eq!(parsed.catalog.role_bindings.len(), usize::from(is_valid), "{claims}");
        assert_eq!(parsed.defects.iter().any(|defect| defect.note), has_note, "{claims}");
    }
}

//! Tests of the CA rotation's state.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use hub_desired::source::catalog::spec::Role;
use proto_model::Digest;

use super::*;
use crate::state::Fleet;
use crate::state::command::{
    AccessAction, Command, Entry, OperatorAction, OperatorRequest, PreviousCa, SealedCa, Subject, Token,
};

const OVERLAP_SECS: u64 = 100;

fn apply_at(fleet: &mut Fleet, at_unix_millis: u64, command: Command) -> Result<(), String> {
    let entry = Entry { parent: fleet.revision(), at_unix_millis, commands: vec![command] };
    fleet.apply(&Entry::decode(&entry.encode()).unwrap()).map(drop).map_err(|refused| refused.to_string())
}

fn operate(fleet: &mut Fleet, action: OperatorAction) -> Result<(), String> {
    let request = OperatorRequest {
        groups: Vec::new(),
        answer: None,
        request: fleet.revision().to_string(),
        actor: "ann".into(),
        reason: String::new(),
        action,
    };
    apply_at(fleet, 0, Command::Operator(request))
}

fn change(fleet: &mut Fleet, action: CaAction) -> Result<(), String> {
    operate(fleet, OperatorAction::Ca(action))
}

fn start(serial: u32) -> CaAction {
    let ca = |name: &str| SealedCa { certificate: name.into(), sealed_key: format!("key of {name}") };
    let previous = Some(PreviousCa { ca: ca("old"), cross_certificate: "cross".into() });
    CaAction::Start { keys: Box::new(CaKeys { serial, current: ca("new"), previous }), overlap_secs: OVERLAP_SECS }
}

fn enrol(fleet: &mut Fleet, cluster: &str, labels: &[(&str, &str)]) {
    let id = format!("t{}", fleet.revision());
    let token = Token {
        id: id.clone(),
        secret: Digest::default(),
        names: vec![cluster.into()],
        labels: labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        uses: 1,
        expires_unix_millis: u64::MAX,
    };
    apply_at(fleet, 0, Command::Token(token)).unwrap();
    let key = Digest::of(cluster.as_bytes());
    apply_at(fleet, 0, Command::Enrol { cluster: cluster.into(), token: id, key }).unwrap();
}

fn fleet(clusters: &[&str]) -> Fleet {
    let mut fleet = Fleet::new("h");
    apply_at(&mut fleet, 1_000, Command::Pass(0)).unwrap();
    clusters.iter().for_each(|cluster| enrol(&mut fleet, cluster, &[("site", "edge")]));
    fleet
}

fn connect(fleet: &mut Fleet, cluster: &str, serial: u32) {
    let session = fleet.clusters()[cluster].session_id();
    if let Some(command) = fleet.ca_of_spoke(cluster, session, serial) {
        apply_at(fleet, 0, command).unwrap();
    }
    assert_eq!(fleet.ca_of_spoke(cluster, session, serial), None, "it is recorded once");
}

#[test]
fn stores_nothing_before_the_first_rotation() {
    let mut fleet = fleet(&["a"]);
    connect(&mut fleet, "a", 0);
    assert!(change(&mut fleet, CaAction::Finish { force: true }).unwrap_err().contains("no CA rotation"));
    assert!(fleet.ca().is_none());
}

#[test]
fn finishes_without_force_only_when_every_cluster_has_moved() {
    let mut fleet = fleet(&["c", "a", "b", "revoked", "removed"]);
    let fence = fleet.fence(&fleet.clusters()["a"]);
    change(&mut fleet, start(1)).unwrap();
    assert!(change(&mut fleet, start(2)).unwrap_err().contains("already running"));
    operate(&mut fleet, OperatorAction::RevokeCluster("revoked".into())).unwrap();
    operate(&mut fleet, OperatorAction::RemoveCluster("removed".into())).unwrap();
    connect(&mut fleet, "b", 1);
    connect(&mut fleet, "c", 0);
    assert!(change(&mut fleet, CaAction::Finish { force: false }).unwrap_err().contains("old CA: a, c;"));
    // The spoke's directory was restored from before it moved.
    connect(&mut fleet, "b", 0);
    assert_eq!(fleet.clusters_on_old_ca(), ["a", "b", "c"]);
    let stale = CaEvent::Cluster { cluster: "b".into(), incarnation: 1, session: 7, serial: 1 };
    assert!(apply_at(&mut fleet, 0, Command::Ca(stale)).is_err());
    ["a", "b", "c"].iter().for_each(|cluster| connect(&mut fleet, cluster, 1));
    change(&mut fleet, CaAction::Finish { force: false }).unwrap();

    assert_eq!(fleet.fence(&fleet.clusters()["a"]), fence);
    assert_eq!(Fleet::decode(&fleet.encode()).unwrap(), fleet);
    assert!(!String::from_utf8_lossy(&fleet.encode()).contains("key of old"));
    assert!(change(&mut fleet, start(1)).unwrap_err().contains("has changed"));
    change(&mut fleet, start(2)).unwrap();
    assert_eq!(fleet.clusters_on_old_ca(), ["a", "b", "c"]);
}

#[test]
fn overlap_ends_on_time_once_a_majority_of_replicas_has_the_new_ca() {
    let mut fleet = fleet(&["late"]);
    change(&mut fleet, start(1)).unwrap();
    let (voters, end) = ([1, 2, 3], 1_000 + OVERLAP_SECS * 1_000);
    let stored = |id, serial| Command::Ca(CaEvent::Replica { id, serial });
    apply_at(&mut fleet, 0, stored(1, 1)).unwrap();
    assert!(apply_at(&mut fleet, 0, stored(2, 0)).is_err());
    assert_eq!(fleet.access_control().ca_expiry(&voters, end), None);
    apply_at(&mut fleet, 0, stored(2, 1)).unwrap();
    assert_eq!(fleet.access_control().ca_expiry(&voters, end - 1), None);
    let expiry = fleet.access_control().ca_expiry(&voters, end).unwrap();

    assert!(change(&mut fleet, CaAction::Extend { overlap_secs: 1 }).unwrap_err().contains("already lasts"));
    change(&mut fleet, CaAction::Extend { overlap_secs: 2 * OVERLAP_SECS }).unwrap();
    assert!(apply_at(&mut fleet, end, expiry.clone()).is_err(), "the extension came first");
    apply_at(&mut fleet, 2 * end, expiry.clone()).unwrap();
    assert!(apply_at(&mut fleet, 2 * end, expiry).is_err(), "a new leader may repeat it");
    assert!(fleet.access_control().ca_overlap().is_none());
    assert_eq!(fleet.audit().back().unwrap().action, "ended the CA overlap; 1 cluster must join again");
}

#[test]
fn cluster_that_was_cut_off_keeps_its_labels_when_it_joins_again() {
    let mut fleet = fleet(&["late"]);
    change(&mut fleet, start(1)).unwrap();
    change(&mut fleet, CaAction::Finish { force: true }).unwrap();
    enrol(&mut fleet, "late", &[]);
    assert_eq!(fleet.clusters()["late"].labels()["site"], "edge");
    assert_eq!(fleet.clusters_on_old_ca(), ["late"]);
    connect(&mut fleet, "late", 1);
    assert!(fleet.clusters_on_old_ca().is_empty());
}

#[test]
fn moved_operator_is_recorded_and_a_revoked_one_stays_revoked() {
    let mut fleet = fleet(&[]);
    let subject = |name: &str| Subject::new(SubjectKind::Operator, name);
    let issue = AccessAction::Issue { id: "bob".into(), subject: subject("bob"), role: None, ttl_secs: 1_000 };
    operate(&mut fleet, OperatorAction::Access(issue)).unwrap();
    operate(&mut fleet, OperatorAction::Access(AccessAction::Revoke { subject: subject("eve"), id: None })).unwrap();
    let moved = |name: &str| {
        CaAction::MoveOperator(MovedOperator {
            id: name.into(),
            subject: subject(name),
            role: Some(Role::Admin),
            issued_unix_millis: 0,
            expires_unix_millis: u64::MAX,
        })
    };
    assert!(change(&mut fleet, moved("bob")).is_err());
    change(&mut fleet, start(1)).unwrap();
    assert_eq!(fleet.access_control().operators_on_old_ca(1_000), ["bob"].into());
    assert!(change(&mut fleet, moved("eve")).unwrap_err().contains("was revoked"));
    change(&mut fleet, moved("bob")).unwrap();
    change(&mut fleet, moved("offline")).unwrap();
    assert!(fleet.access_control().operators_on_old_ca(1_000).is_empty());
    let credentials = &fleet.access().credentials;
    assert_eq!((credentials["bob"].role, credentials["offline"].role), (None, Some(Role::Admin)));
    assert_eq!(credentials["offline"].expires_unix_millis, 1_000 + limits::CREDENTIAL_SECS_MAX * 1_000);
}

//! Tests of tokens, enrollment and the atomicity of entries.

use crate::hub::*;

#[test]
fn enrollment_checks_name_key_and_use_count() {
    let mut fleet = Fleet::new("h");
    apply(&mut fleet, Command::Token(token(1))).unwrap();
    let enrol =
        |cluster: &str, key: u8| Command::Enrol { cluster: cluster.into(), token: "t".into(), key: Digest([key; 32]) };
    assert!(apply(&mut fleet, enrol("store-1", 1)).is_err(), "another name");
    apply(&mut fleet, enrol("edge-1", 1)).unwrap();
    apply(&mut fleet, enrol("edge-1", 1)).unwrap();
    assert!(apply(&mut fleet, enrol("edge-2", 2)).is_err(), "used up");
    assert!(apply(&mut fleet, enrol("edge-1", 3)).is_err(), "another key holds the name");
    let replace = OperatorRequest {
        groups: Vec::new(),
        answer: None,
        request: "r".into(),
        actor: "ann".into(),
        reason: String::new(),
        action: OperatorAction::ReplaceCluster("edge-1".into()),
    };
    apply(&mut fleet, Command::Operator(replace)).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 2);
    apply(&mut fleet, enrol("edge-1", 3)).unwrap();
}

#[test]
fn rejects_token_for_an_invalid_cluster_name() {
    let mut fleet = Fleet::new("h");
    let of = |name: &str| Command::Token(Token { names: vec![name.into()], ..token(1) });
    for wrong in ["Bad_Name", "a b", "["] {
        assert!(apply(&mut fleet, of(wrong)).is_err(), "{wrong}");
    }
    apply(&mut fleet, of("edge-{1,2}*")).unwrap();
}

#[test]
fn revoked_cluster_needs_a_newer_token() {
    let mut fleet = Fleet::new("h");
    let token = |id: &str| Command::Token(Token { id: id.into(), ..token(9) });
    let enrol = |token: &str, key| {
        let (cluster, key) = ("edge-1".into(), Digest([key; 32]));
        Command::Enrol { cluster, token: token.into(), key }
    };
    apply(&mut fleet, token("joined")).unwrap();
    apply(&mut fleet, token("unused")).unwrap();
    apply(&mut fleet, enrol("joined", 1)).unwrap();
    apply(&mut fleet, operator("r1", OperatorAction::RevokeCluster("edge-1".into()))).unwrap();
    for old in ["joined", "unused"] {
        let error = apply(&mut fleet, enrol(old, 1)).unwrap_err().to_string();
        assert!(error.contains("revoked") && error.contains("drover cluster join-token"), "{error}");
    }
    apply(&mut fleet, token("fresh")).unwrap();
    apply(&mut fleet, enrol("fresh", 1)).unwrap();
    assert!(!fleet.clusters()["edge-1"].revoked);
    // A replacement allows a new key, but not the old tokens.
    apply(&mut fleet, operator("r2", OperatorAction::ReplaceCluster("edge-1".into()))).unwrap();
    assert!(apply(&mut fleet, enrol("unused", 2)).is_err());
    apply(&mut fleet, enrol("fresh", 2)).unwrap();
}

#[test]
fn reused_cluster_name_gets_a_new_incarnation() {
    let mut fleet = Fleet::new("h");
    apply(&mut fleet, Command::Token(token(9))).unwrap();
    let enrol = Command::Enrol { cluster: "edge-1".into(), token: "t".into(), key: Digest([1; 32]) };
    apply(&mut fleet, enrol.clone()).unwrap();
    apply(&mut fleet, operator("r1", OperatorAction::ReplaceCluster("edge-1".into()))).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 2);
    // A Hello from just before the replacement must not set the new cluster's UID.
    let late = Command::Attach {
        cluster: "edge-1".into(),
        session: 1,
        presented: 0,
        uid: "old".into(),
        incarnation: 0,
        backend: <_>::default(),
        observing: false,
        is_fresh: false,
    };
    assert!(apply(&mut fleet, late).unwrap_err().to_string().contains("was replaced"));
    assert_eq!(fleet.clusters()["edge-1"].uid, None);
    apply(&mut fleet, operator("r2", OperatorAction::RemoveCluster("edge-1".into()))).unwrap();
    apply(&mut fleet, enrol).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 3);
}

#[test]
fn refuses_entry_with_a_stale_parent() {
    let mut fleet = Fleet::new("h");
    let entry = Entry { parent: 7, at_unix_millis: 1, commands: vec![Command::Token(token(1))] };
    let before = fleet.clone();
    assert_eq!(fleet.apply(&entry), Err(Refused::StaleParent { made_from: 7, now: 0 }));
    assert_eq!(fleet, before);
}

#[test]
fn refused_command_undoes_its_whole_entry() {
    let mut fleet = Fleet::new("h");
    let commands = vec![
        Command::Token(token(1)),
        Command::Attach {
            cluster: "none".into(),
            session: 1,
            presented: 0,
            uid: String::new(),
            incarnation: 0,
            backend: <_>::default(),
            observing: false,
            is_fresh: false,
        },
    ];
    let before = fleet.clone();
    assert!(fleet.apply(&Entry { parent: 0, at_unix_millis: 1, commands }).is_err());
    assert_eq!(fleet, before);
}

#[test]
fn rejects_newer_formats() {
    assert!(Entry::decode(&[9, 1, 2]).is_err());
    assert!(Fleet::decode(&[9]).is_err());
    assert!(Entry::decode(&[]).is_err());
}

#[test]
fn expired_tokens_free_capacity() {
    let mut fleet = Fleet::new("h");
    for n in 1..limits::FEW_JOIN_TOKENS {
        let admits = Token { id: format!("t{n}"), names: vec!["*".into()], expires_unix_millis: 10, ..token(1) };
        apply(&mut fleet, Command::Token(admits)).unwrap();
    }
    apply(&mut fleet, Command::Enrol { cluster: "a".into(), token: "t1".into(), key: Digest([1; 32]) }).unwrap();
    let more = |id: &str| Command::Token(Token { id: id.into(), ..token(1) });
    apply(&mut fleet, more("early")).unwrap();
    assert_eq!(fleet.tokens().len(), limits::FEW_JOIN_TOKENS, "no token has expired yet");
    fleet.apply(&Entry { parent: fleet.revision(), at_unix_millis: 20, commands: vec![more("late")] }).unwrap();
    assert_eq!(Vec::from_iter(fleet.tokens().keys()), ["early", "late", "t1"], "a used token lists its clusters");
}

#[test]
fn there_is_a_token_for_every_cluster_and_revoked_ones_make_room() {
    let mut fleet = Fleet::new("h");
    let create =
        |n: usize| operator(&format!("r{n}"), OperatorAction::CreateToken(Token { id: format!("t{n}"), ..token(1) }));
    for n in 0..limits::JOIN_TOKENS_MAX {
        apply(&mut fleet, create(n)).unwrap();
    }
    assert!(fleet.tokens().len() > limits::CLUSTERS_MAX && fleet.requests().is_empty());
    apply(&mut fleet, create(0)).unwrap();
    assert!(apply(&mut fleet, create(limits::JOIN_TOKENS_MAX)).is_err());
    apply(&mut fleet, operator("revoke", OperatorAction::RevokeToken("t7".into()))).unwrap();
    apply(&mut fleet, create(limits::JOIN_TOKENS_MAX)).unwrap();
    assert!(!fleet.tokens().contains_key("t7") && fleet.tokens().contains_key("t8"));
}

#[test]
fn refuses_attach_for_another_incarnation() {
    let mut hub = Hub::new(&["a"]);

    let late = |incarnation| Command::Attach {
        cluster: "a".into(),
        session: 9,
        presented: 8,
        uid: "old".into(),
        incarnation,
        backend: <_>::default(),
        observing: false,
        is_fresh: false,
    };
    let incarnation = hub.fleet.clusters()["a"].incarnation;
    let entry = |hub: &Hub, command| Entry { parent: hub.fleet.revision(), at_unix_millis: 0, commands: vec![command] };
    let refused = hub.fleet.apply(&entry(&hub, late(incarnation + 1)));
    assert!(refused.is_err_and(|error| error.to_string().contains("replaced")));
    assert_eq!(hub.fleet.apply(&entry(&hub, late(incarnation))), Ok(vec![CommandOutput::Done]));
}

fn declare(fleet: &mut Fleet, numbers: std::ops::Range<usize>) -> Result<(), String> {
    let declared = numbers.map(|number| (format!("c{number}"), BTreeMap::new())).collect();
    let command = Command::Declare { source: "main".into(), declared, undeclared: Default::default() };
    apply(fleet, command).map(drop).map_err(|refused| refused.to_string())
}

#[test]
fn clusters_are_limited() {
    let mut fleet = Fleet::new("h");
    declare(&mut fleet, 0..50_000).unwrap();
    assert!(declare(&mut fleet, 50_000..50_001).unwrap_err().contains("at most 50000 clusters"));
    assert_eq!(fleet.clusters().len(), 50_000);
}

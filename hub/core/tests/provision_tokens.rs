//! Tests the decisions about management clusters' tokens, together with the state that stores them.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use hub_core::limits;
use hub_core::provision::{Decision, Request, decide};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry, OperatorAction, OperatorRequest, ProvisionToken, Token};
use hub_desired::source::catalog::spec::EnrollGrant;
use proto_model::Digest;
use serde_json::json;

const HOUR: u64 = 3_600_000;

struct Hub {
    fleet: Fleet,
    now: u64,
}

fn request(manager: &str, object: &str, uid: &str) -> Request {
    let (namespace, name) = object.split_once('/').unwrap();
    let (object_namespace, object_name, labels) = (namespace.into(), name.into(), [].into());
    Request { manager: manager.into(), cluster: name.into(), uid: uid.into(), object_namespace, object_name, labels }
}

impl Hub {
    fn new() -> Self {
        let mut hub = Self { fleet: Fleet::new("h"), now: 0 };
        for manager in ["m1", "m2"] {
            let token = hub.token(manager);
            hub.apply(Command::Token(token.clone())).unwrap();
            hub.enrol(manager, &token.id).unwrap();
        }
        hub
    }

    fn apply(&mut self, command: Command) -> Result<(), String> {
        let entry = Entry { parent: self.fleet.revision(), at_unix_millis: self.now, commands: vec![command] };
        self.fleet.apply(&entry).map(drop).map_err(|refused| refused.to_string())
    }

    fn operate(&mut self, action: OperatorAction) {
        let request = self.fleet.revision().to_string();
        self.apply(Command::Operator(OperatorRequest {
            groups: Vec::new(),
            answer: None,
            request,
            actor: "ann".into(),
            reason: String::new(),
            action,
        }))
        .unwrap();
    }

    fn token(&self, cluster: &str) -> Token {
        let (id, names) = (format!("t{}", self.fleet.revision()), vec![cluster.into()]);
        Token { id, secret: Digest::default(), names, labels: [].into(), uses: 1, expires_unix_millis: self.now + HOUR }
    }

    fn enrol(&mut self, cluster: &str, token: &str) -> Result<(), String> {
        self.apply(Command::Enrol { cluster: cluster.into(), token: token.into(), key: Digest::of(token.as_bytes()) })
    }

    /// Returns the token's id, or "joined".
    fn ask(&mut self, request: &Request) -> Result<String, String> {
        let grant = json!({
            "names": ["shop-*"], "namespaces": ["a", "b"], "labels": {"tier": "store"}, "allowedLabels": {"region": ["eu-*"]},
        });
        let grant: EnrollGrant = serde_json::from_value(grant).unwrap();
        let (labels, origin) = match decide(&self.fleet, &[grant], request, self.now)? {
            Decision::Joined { .. } => return Ok("joined".into()),
            Decision::Token { pending: Some(state), .. } => return Ok(state.token.id.clone()),
            Decision::Token { labels, origin, .. } => (labels, origin),
        };
        let token = Token { labels, ..self.token(&request.cluster) };
        self.apply(Command::ProvisionToken(Box::new(ProvisionToken { token: token.clone(), origin })))?;
        Ok(token.id)
    }

    fn refuses(&mut self, request: &Request, part: &str) {
        let refusal = self.ask(request).unwrap_err();
        assert!(refusal.contains(part), "{refusal}");
    }
}

#[test]
fn grant_limits_names_namespaces_and_labels() {
    let mut hub = Hub::new();
    hub.refuses(&request("m1", "a/lab", "u"), "may not enroll lab");
    hub.refuses(&request("m1", "c/shop-1", "u"), "from namespace c");
    let with = |key: &str, value: &str| Request {
        labels: [(key.into(), value.into())].into(),
        ..request("m1", "a/shop-1", "u")
    };
    for (key, value) in [("tier", "core"), ("region", "us-1"), ("canary", "true"), (EnrollGrant::MANAGER_LABEL, "m2")] {
        hub.refuses(&with(key, value), "may not give the label");
    }
    let token = hub.ask(&with("region", "eu-1")).unwrap();
    hub.enrol("shop-1", &token).unwrap();
    let labels = json!({"tier": "store", "region": "eu-1", "drover.dev/enrolled-by": "m1"});
    assert_eq!(json!(hub.fleet.clusters()["shop-1"].labels()), labels);
    assert_eq!(hub.fleet.audit().iter().map(|entry| entry.actor.as_str()).collect::<Vec<_>>(), ["cluster:m1"]);
}

#[test]
fn unused_token_is_repeated_until_it_expires_and_reserves_its_name() {
    let (mut hub, own) = (Hub::new(), request("m1", "a/shop-1", "u"));
    let first = hub.ask(&own).unwrap();
    assert_eq!(hub.ask(&own).unwrap(), first);
    hub.refuses(&request("m1", "b/shop-1", "other"), "is reserved until");
    hub.refuses(&request("m2", "a/shop-1", "other"), "is reserved until");
    hub.now += HOUR;
    let second = hub.ask(&own).unwrap();
    let moved = hub.ask(&request("m2", "a/shop-1", "u")).unwrap();
    let recreated = hub.ask(&request("m2", "a/shop-1", "u2")).unwrap();
    for superseded in [first, second, moved] {
        assert!(hub.enrol("shop-1", &superseded).is_err());
    }
    hub.enrol("shop-1", &recreated).unwrap();
}

#[test]
fn name_stays_with_its_kubernetes_cluster_until_it_is_replaced() {
    let (mut hub, own) = (Hub::new(), request("m1", "a/shop-1", "u"));
    let token = hub.ask(&own).unwrap();
    hub.enrol("shop-1", &token).unwrap();
    assert_eq!(hub.ask(&request("m2", "b/shop-1", "u")).unwrap(), "joined");
    for (manager, object) in [("m1", "a/shop-1"), ("m1", "b/shop-1"), ("m2", "a/shop-1")] {
        hub.refuses(&request(manager, object, "other"), "drover cluster replace shop-1");
    }
    hub.operate(OperatorAction::RevokeCluster("shop-1".into()));
    hub.refuses(&own, "is revoked");
    hub.operate(OperatorAction::ReplaceCluster("shop-1".into()));
    let token = hub.ask(&request("m1", "a/shop-1", "other")).unwrap();
    hub.enrol("shop-1", &token).unwrap();
}

#[test]
fn management_cluster_has_a_quota_and_loses_its_tokens_when_revoked() {
    let mut hub = Hub::new();
    let numbered = |manager, number: usize| request(manager, &format!("a/shop-{number}"), "u");
    let tokens: Vec<String> =
        (1..=limits::PROVISION_TOKENS_MAX).map(|n| hub.ask(&numbered("m1", n)).unwrap()).collect();
    hub.refuses(&numbered("m1", 0), "unused join tokens");
    hub.ask(&numbered("m2", 0)).unwrap();
    hub.operate(OperatorAction::RevokeCluster("m1".into()));
    assert!(hub.enrol("shop-1", &tokens[0]).unwrap_err().contains("has since been revoked"));
    hub.refuses(&numbered("m1", 1), "was revoked");
}

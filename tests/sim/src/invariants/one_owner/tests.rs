//! Plays a spoke that breaks one rule at a time, on a ConfigMap in an in-memory cluster.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use proto_model::assign::{Assignment, RULES};
use proto_model::{Permit, Settings, Variables, object};
use serde_json::json;
use spoke_core::object::owner;
use spoke_core::port::OWNER_ANNOTATION;
use spoke_memory::State;

use super::*;
use crate::bodies::Bodies;

const CLUSTER: &str = "c";

struct Script {
    invariant: OneOwner,
    state: State,
    bodies: Bodies,
    ledgers: BTreeMap<String, History>,
    now_millis: u64,
}

fn manifest(text: &str) -> Json {
    let metadata = json!({"name": "a", "namespace": "default"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"text": text}})
}

fn identity() -> Identity {
    object::identity(&manifest("")).unwrap()
}

fn marked(mut manifest: Json, bundles: &[&str]) -> Json {
    owner::mark(&mut manifest, "label", &owner::annotation("hub", 1, bundles.iter().copied()));
    manifest
}

fn apply(bundle: &str, dry_run: bool) -> Op {
    Op::Apply { manifest: marked(manifest("ours"), &[bundle]), manager: format!("drover/{bundle}"), dry_run }
}

fn get() -> Op {
    Op::Get { identity: identity(), version: "v1".into() }
}

#[track_caller]
fn assert_violation(result: Result<(), String>, text: &str) {
    assert!(result.as_ref().is_err_and(|message| message.contains(text)), "{result:?}");
}

impl Script {
    /// Both `one` and `two` declare the object.
    fn new(adopt: Adopt) -> Self {
        let invariant = OneOwner { members: vec![CLUSTER.into()], ..OneOwner::default() };
        let (state, bodies, ledgers) = (State::new(CLUSTER), Bodies::default(), BTreeMap::new());
        let mut script = Self { invariant, state, bodies, ledgers, now_millis: 0 };
        script.assign(&["one", "two"], adopt);
        script
    }

    /// Also, `one` has created the object.
    fn owned() -> Self {
        let mut script = Self::new(Adopt::Always);
        script.send(&apply("one", false)).unwrap();
        script.track("one", None).unwrap();
        script.send(&get()).unwrap();
        script
    }

    fn assign(&mut self, declaring: &[&str], adopt: Adopt) {
        let entries = ["one", "two"].map(|bundle| {
            let manifests = declaring.contains(&bundle).then(|| manifest("ours")).into_iter().collect();
            let variant = self.bodies.add_variant(Settings { adopt, ..Settings::default() }, manifests);
            let run = Assignment { variant, variables: Variables::default(), permit: Permit::default(), rules: RULES };
            (bundle.to_owned(), Entry::Run(run))
        });
        let ledger = self.ledgers.entry(CLUSTER.into()).or_default();
        ledger.roots.push(Root { entries: entries.into(), ..Root::default() });
        ledger.acknowledge();
    }

    fn see(&mut self, seen: &Occurrence<'_>) -> Result<(), String> {
        let context =
            Context { now_millis: self.now_millis, bodies: &self.bodies, ledgers: &self.ledgers, catalog: None };
        self.invariant.see(seen, &context)
    }

    fn live(&self) -> Json {
        self.state.object(&identity()).unwrap()
    }

    fn track(&mut self, bundle: &str, previous_owner: Option<PreviousOwner>) -> Result<(), String> {
        let record = Tracked { uid: Some(metadata(&self.live(), "uid").into()), previous_owner, ..Tracked::default() };
        let inventory = Inventory { objects: [(identity(), record)].into(), ..Inventory::default() };
        self.ledgers.get_mut(CLUSTER).unwrap().inventories.insert(bundle.into(), inventory);
        self.see(&Occurrence::Durable { cluster: CLUSTER, key: &Inventory::key(bundle), bytes: Some(&[]) })
    }

    /// Executes a request, and returns the response that the spoke has yet to receive.
    fn execute(&mut self, op: &Op) -> Result<Outcome, String> {
        let (cluster, live) = (CLUSTER, self.state.object(&identity()));
        self.see(&Occurrence::RequestSent { cluster, op })?;
        self.see(&Occurrence::RequestArrived { cluster, op, live: live.as_ref(), foreign_since: None })?;
        let outcome = self.state.execute(op, 0);
        assert!(!matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
        self.see(&Occurrence::RequestCompleted { cluster, op, outcome: &outcome })?;
        Ok(outcome)
    }

    fn send(&mut self, op: &Op) -> Result<(), String> {
        let outcome = self.execute(op)?;
        self.see(&Occurrence::ResponseReceived { cluster: CLUSTER, outcome: &outcome })
    }

    fn patch(&mut self, patch: Json) -> Result<(), String> {
        let [uid, resource_version] = ["uid", "resourceVersion"].map(|field| metadata(&self.live(), field).to_owned());
        self.send(&Op::Patch { identity: identity(), version: "v1".into(), uid, resource_version, patch })
    }

    fn create_by_hand(&mut self, manifest: &Json) {
        self.state.create(manifest, "kubectl-create", 0).unwrap();
    }
}

#[test]
fn transfer_must_be_recorded_and_released() {
    let mut script = Script::owned();
    script.track("two", Some(PreviousOwner::Bundle("one".into()))).unwrap();
    assert_violation(script.send(&apply("two", false)), "two took it from one");
    script.assign(&["two"], Adopt::Always);
    script.track("two", Some(PreviousOwner::People)).unwrap();
    assert_violation(script.send(&apply("two", false)), "two took it from one");
    script.track("two", Some(PreviousOwner::Bundle("one".into()))).unwrap();
    script.send(&apply("two", false)).unwrap();
    assert_violation(script.see(&Occurrence::QuietEnded), "the inventory of one in c still lists");
}

#[test]
fn object_keeps_its_owner_when_its_labels_are_removed() {
    let mut script = Script::owned();
    let unmark = |live: &mut Json| live["metadata"]["annotations"] = json!({});
    script.state.edit(&identity(), "kubectl-edit", unmark, 0).unwrap();
    script.track("two", Some(PreviousOwner::People)).unwrap();
    assert_violation(script.send(&apply("two", false)), "two took it from one");
    script.send(&apply("one", false)).unwrap();
}

#[test]
fn copied_labels_confer_no_ownership() {
    let mut script = Script::new(Adopt::Never);
    script.create_by_hand(&marked(manifest("theirs"), &["one"]));
    script.send(&get()).unwrap();
    assert_violation(script.send(&apply("one", false)), "without owning it");
}

#[test]
fn patches_are_writes() {
    let mut script = Script::owned();
    assert_violation(script.patch(marked(json!({"metadata": {}}), &["two"])), "two took it from one");
    let fields = json!({"metadata": {"managedFields": [{"manager": "drover/two"}]}});
    assert_violation(script.patch(fields), "two took it from one");
    let orphan = json!({"metadata": {"labels": {OWNER_LABEL: null}, "annotations": {OWNER_ANNOTATION: null}}});
    assert_violation(script.patch(orphan.clone()), "no owner has given it up");
    script.assign(&[], Adopt::Always);
    script.patch(orphan).unwrap();
}

#[test]
fn object_has_one_owner_label_and_inventory() {
    let mut script = Script::owned();
    assert_violation(script.track("two", None), "which it never wrote");
    let manifest = marked(manifest("ours"), &["one", "two"]);
    let both = Op::Apply { manifest, manager: "drover/one".into(), dry_run: false };
    assert_violation(script.send(&both), "has the owners");
}

#[test]
fn adoption_needs_current_settings_and_the_bundles_own_dry_run() {
    for (text, adopt, dry_run_by, is_allowed) in [
        ("theirs", Adopt::Always, "two", true),
        ("ours", Adopt::IfNoDiff, "one", true),
        ("ours", Adopt::IfNoDiff, "two", false),
        ("theirs", Adopt::IfNoDiff, "one", false),
        ("ours", Adopt::Never, "one", false),
    ] {
        let mut script = Script::new(Adopt::Always);
        script.assign(&["one", "two"], adopt);
        script.create_by_hand(&manifest(text));
        script.send(&get()).unwrap();
        script.send(&apply(dry_run_by, true)).unwrap();
        script.track("one", Some(PreviousOwner::People)).unwrap();
        assert_eq!(script.send(&apply("one", false)).is_ok(), is_allowed, "{text} {adopt:?} {dry_run_by}");
    }
}

#[test]
fn object_created_just_after_a_read_must_not_be_overwritten() {
    let mut script = Script::new(Adopt::Never);
    script.send(&get()).unwrap();
    script.create_by_hand(&manifest("theirs"));
    assert_violation(script.send(&apply("one", false)), "without owning it");
}

//! Tests of transfers between bundles and of the keep, confirm and orphan prune policies.

use proto_model::Permit;
use proto_model::annotations::Prune;

use super::*;

fn object_names(range: std::ops::Range<usize>) -> Vec<String> {
    range.map(|n| format!("object-{n}")).collect()
}

fn with_policies(names: &[(&str, Prune)], orphans: bool) -> Identities {
    let identity =
        |name: &str| Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() };
    Identities {
        objects: names.iter().map(|(name, prune)| (identity(name), *prune)).collect(),
        orphans,
        ..Identities::default()
    }
}

impl Hub {
    /// Publishes a commit and returns the bundles that each resulting entry moves.
    fn entries(&mut self, commit: &str, bundles: &[(&str, Pair)]) -> Vec<Vec<String>> {
        let all: Vec<String> = self.fleet.clusters().keys().cloned().collect();
        for command in self.commands(commit, bundles, &all.iter().map(String::as_str).collect::<Vec<_>>()) {
            self.queue.push(command);
        }
        let mut out = Vec::new();
        while let Some(next) = self.queue.next(&self.fleet, &self.facts, &Guard::default(), self.now) {
            assert_eq!(next.invalid_moves, []);
            let moves = next.entry.commands.iter().filter_map(|command| match command {
                Command::Move(moves) if !moves.clusters.0.is_empty() => Some(moves.bundle.clone()),
                _ => None,
            });
            let moves: Vec<String> = moves.collect();
            if !moves.is_empty() {
                out.push(moves);
            }
            self.fleet.apply(&next.entry).unwrap();
        }
        out
    }
}

#[test]
fn renamed_bundle_transfers_everything_in_one_entry() {
    let mut hub = Hub::new(&["a", "b"]);
    let many = hub.facts.variant("ConfigMap", &names(30));
    hub.publish("c1", &[("old", many)]);
    assert_eq!(hub.entries("c2", &[("new", many)]), [["main/new", "main/old"]]);
    let old = hub.bundle("old");
    assert!(
        old.deletions.held().is_empty() && old.assignments.removing().contains(0) && old.deletions.emptied().is_empty(),
        "{old:?}"
    );
    assert_eq!(old.assignments.permit(0), Permit::default(), "nothing is deleted");
    assert_eq!(hub.generation("a"), 2, "the spoke sees both at once");
}

#[test]
fn objects_the_new_owner_omits_count_as_deletions() {
    let mut hub = Hub::new(&["a"]);
    let all = hub.facts.variant("ConfigMap", &object_names(0..30));
    let most = hub.facts.variant("ConfigMap", &object_names(0..29));
    let few = hub.facts.variant("ConfigMap", &object_names(0..10));
    hub.publish("c1", &[("old", all)]);
    hub.publish("c2", &[("new", most)]);
    assert_eq!(hub.bundle("old").assignments.permit(0).deletions, 1, "one is deleted, the others are transferred");
    let mut hub = Hub { facts: hub.facts, ..Hub::new(&["a"]) };
    hub.publish("c1", &[("old", all)]);
    hub.publish("c2", &[("new", few)]);
    let old = hub.bundle("old");
    assert_eq!(old.deletions.held().get(&0).map(|hold| hold.objects), Some(20), "too many deletions");
    assert!(hub.bundle("new").assigned().is_empty(), "the old bundle still owns the objects");
    hub.approve("old", "r1");
    let old = hub.bundle("old");
    assert!(old.assignments.removing().contains(0) && hub.bundle("new").is_at_goal());
    assert_eq!(old.assignments.permit(0).deletions, 20);
}

#[test]
fn two_bundles_swap_objects_in_one_entry() {
    let mut hub = Hub::new(&["a"]);
    let (one, two) =
        (hub.facts.variant("ConfigMap", &object_names(0..9)), hub.facts.variant("ConfigMap", &object_names(9..18)));
    hub.publish("c1", &[("x", one), ("y", two)]);
    assert_eq!(hub.entries("c2", &[("x", two), ("y", one)]), [["main/x", "main/y"]]);
    assert!(hub.bundle("x").is_at_goal() && hub.bundle("y").is_at_goal());
    assert!(hub.bundle("x").assignments.permits().is_empty() && hub.bundle("y").assignments.permits().is_empty());
}

#[test]
fn transfer_waits_for_a_held_new_owner() {
    let mut hub = Hub::new(&["a"]);
    let mine = hub.facts.variant("ConfigMap", &object_names(0..2));
    let less = hub.facts.variant("ConfigMap", &object_names(0..1));
    let theirs = hub.facts.variant("ConfigMap", &object_names(10..40));
    let taken = hub.facts.variant("ConfigMap", &object_names(1..2));
    hub.publish("c1", &[("giver", mine), ("taker", theirs)]);
    // The new owner would delete thirty objects, which the guard holds.
    assert_eq!(hub.entries("c2", &[("giver", less), ("taker", taken)]), [[""; 0]; 0]);
    let giver = hub.bundle("giver");
    assert!(!giver.is_at_goal() && giver.deletions.held().is_empty(), "it waits for the new owner, not for the guard");
    hub.approve("taker", "r1");
    assert!(hub.bundle("taker").is_at_goal() && hub.bundle("giver").is_at_goal());
    assert_eq!(hub.bundle("giver").assignments.permit(0), Permit::default());
    assert_eq!(hub.bundle("taker").assignments.permit(0).deletions, 30);
}

/// A spoke that was offline for both commits never saw the transfer.
#[test]
fn object_dropped_during_a_transfer_may_be_deleted_by_either_owner() {
    let mut hub = Hub::new(&["a"]);
    let (both, one) =
        (hub.facts.variant("ConfigMap", &object_names(0..2)), hub.facts.variant("ConfigMap", &object_names(0..1)));
    let (theirs, more) = (
        hub.facts.variant("ConfigMap", &object_names(5..6)),
        hub.facts.variant("ConfigMap", &["object-1".into(), "object-5".into()]),
    );
    hub.publish("c1", &[("giver", both), ("taker", theirs)]);
    hub.publish("c2", &[("giver", one), ("taker", more)]);
    assert_eq!(hub.bundle("giver").assignments.permit(0), Permit::default());
    let mut settled = Hub {
        fleet: hub.fleet.clone(),
        queue: ProposalQueue::new(),
        facts: FakeFacts(hub.facts.0.clone(), BTreeMap::new(), BTreeMap::new()),
        ..hub
    };
    hub = Hub {
        queue: ProposalQueue::new(),
        fleet: settled.fleet.clone(),
        facts: FakeFacts(settled.facts.0.clone(), BTreeMap::new(), BTreeMap::new()),
        now: settled.now,
        policy: None,
    };
    hub.publish("c3", &[("giver", one), ("taker", theirs)]);
    assert_eq!(
        (hub.bundle("giver").assignments.permit(0).deletions, hub.bundle("taker").assignments.permit(0).deletions),
        (1, 1)
    );
    // A spoke that has seen the transfer has nothing left to delete in the old bundle.
    let generation = settled.generation("a");
    settled.report("a", "giver", generation, Some(one));
    settled.publish("c3", &[("giver", one), ("taker", theirs)]);
    assert_eq!(settled.bundle("giver").assignments.permit(0).deletions, 0);
}

#[test]
fn previous_owner_inherits_the_orphan_permit() {
    let mut hub = Hub::new(&["a"]);
    let (both, one) =
        (hub.facts.variant("ConfigMap", &object_names(0..2)), hub.facts.variant("ConfigMap", &object_names(0..1)));
    let leaves =
        |names: &[&str]| with_policies(&names.iter().map(|name| (*name, Prune::Delete)).collect::<Vec<_>>(), true);
    let (theirs, more) = (hub.facts.of(leaves(&["object-5"])), hub.facts.of(leaves(&["object-1", "object-5"])));
    hub.publish("c1", &[("giver", both), ("taker", theirs)]);
    hub.publish("c2", &[("giver", one), ("taker", more)]);
    // The cluster missed both commits, so objects are orphaned under either owner.
    hub.publish("c3", &[("giver", one)]);
    assert!(hub.bundle("taker").assignments.permit(0).orphan && hub.bundle("giver").assignments.permit(0).orphan);
}

#[test]
fn previous_owner_does_not_delete_an_object_the_new_owner_keeps() {
    let mut hub = Hub::new(&["a"]);
    let (both, one) =
        (hub.facts.variant("ConfigMap", &object_names(0..2)), hub.facts.variant("ConfigMap", &object_names(0..1)));
    let kept = hub.facts.of(with_policies(&[("object-1", Prune::Keep), ("object-5", Prune::Delete)], false));
    let less = hub.facts.of(with_policies(&[("object-5", Prune::Delete)], false));
    hub.publish("c1", &[("giver", both), ("taker", less)]);
    hub.publish("c2", &[("giver", one), ("taker", kept)]);
    // The cluster missed both commits: it still has the object, and no bundle declares it.
    hub.publish("c3", &[("giver", one), ("taker", less)]);
    assert_eq!(
        (hub.bundle("taker").assignments.permit(0), hub.bundle("giver").assignments.permit(0).orphan),
        (Permit::default(), true)
    );
}

#[test]
fn validation_rejects_a_move_before_the_new_owner() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(3));
    hub.publish("c1", &[("old", pair)]);
    for command in hub.commands("c2", &[("new", pair)], &["a"]) {
        let entry = Entry { parent: hub.fleet.revision(), at_unix_millis: hub.now, commands: vec![command] };
        let entry = hub.fleet.decide(entry);
        hub.fleet.apply(&entry).unwrap();
    }
    let one =
        |bundle: &str| command::BundleMoves { bundle: bundle.into(), clusters: Bits([0].into()), ..Default::default() };
    let lint = |moves: &[command::BundleMoves]| {
        guard::validate(&Guard::default(), &mut guard::RemovalCache::new(&hub.fleet, &hub.facts), moves)
    };
    assert_eq!(lint(&[one("main/old"), one("main/new")]), []);
    let early = guard::InvalidMove::BeforeNewOwner { bundle: "main/old".into(), cluster: 0, to: "main/new".into() };
    assert_eq!(lint(&[one("main/old")]), [early]);
}

#[test]
fn prune_confirm_waits_for_approval() {
    let mut hub = Hub::new(&["a"]);
    let both = hub.facts.of(with_policies(&[("a", Prune::Confirm), ("b", Prune::Delete)], false));
    let less = hub.facts.of(with_policies(&[("b", Prune::Delete)], false));
    hub.publish("c1", &[("web", both)]);
    hub.publish("c2", &[("web", less)]);
    assert_eq!(
        hub.bundle("web").deletions.held().get(&0).map(|hold| hold.objects),
        Some(1),
        "held although it is only one object"
    );
    hub.approve("web", "r1");
    let web = hub.bundle("web");
    assert!(web.is_at_goal());
    assert!(
        web.assignments.permit(0).confirmed && web.assignments.permit(0).deletions == 1,
        "{:?}",
        web.assignments.permit(0)
    );
}

#[test]
fn removing_an_orphaning_bundle_keeps_its_objects() {
    let mut hub = Hub::new(&["a"]);
    let many: Vec<String> = names(30);
    let all: Vec<(&str, Prune)> = many.iter().map(|name| (name.as_str(), Prune::Delete)).collect();
    let pair = hub.facts.of(with_policies(&all, true));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    let web = hub.bundle("web");
    assert!(
        web.deletions.held().is_empty() && web.assignments.removing().contains(0) && web.deletions.emptied().is_empty(),
        "{web:?}"
    );
    assert_eq!(web.assignments.permit(0), Permit { orphan: true, ..Permit::default() });
    // The bundle is added again before the cluster sees the removal. Objects that it no longer declares are still
    // orphaned.
    let plain = hub.facts.variant("ConfigMap", &names(3));
    hub.publish("c3", &[("web", plain)]);
    assert_eq!(hub.bundle("web").assignments.permit(0), Permit { orphan: true, ..Permit::default() });
    // They are not deleted either if the bundle is removed again in the meantime.
    let before = hub.fleet.clone();
    hub.publish("c4", &[]);
    assert!(hub.bundle("web").assignments.permit(0).orphan, "{:?}", hub.bundle("web").assignments.permit(0));
    hub.fleet = before;
    let generation = hub.generation("a");
    hub.report("a", "web", generation, Some(plain));
    let less = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c4", &[("web", less)]);
    assert_eq!(
        hub.bundle("web").assignments.permit(0),
        Permit { deletions: 1, ..Permit::default() },
        "later deletions are permitted as usual"
    );
}

#[test]
fn prune_keep_objects_do_not_trigger_the_guard() {
    let mut hub = Hub::new(&["a"]);
    let many: Vec<String> = names(30);
    let all: Vec<(&str, Prune)> = many.iter().map(|name| (name.as_str(), Prune::Keep)).collect();
    let pair = hub.facts.of(with_policies(&all, false));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    let web = hub.bundle("web");
    assert!(
        web.deletions.held().is_empty() && web.assignments.removing().contains(0) && web.deletions.emptied().is_empty(),
        "{web:?}"
    );
    assert_eq!(web.assignments.permit(0), Permit::default());
}

/// The spoke gets both changes at once, so it transfers the object instead of deleting it.
#[test]
fn rollback_keeps_an_object_that_was_taken_over_after_its_deletion_was_approved() {
    let holds_rollback = |is_deleted_first: bool| {
        let mut hub = Hub::new(&["a"]);
        let [many, few, theirs, more] =
            [0..30, 0..1, 30..35, 29..35].map(|range| hub.facts.variant("ConfigMap", &object_names(range)));
        hub.publish("c1", &[("giver", many), ("taker", theirs)]);
        hub.report("a", "taker", 1, Some(theirs));
        hub.publish("c2", &[("giver", few), ("taker", theirs)]);
        hub.approve("giver", "r1");
        if is_deleted_first {
            hub.report("a", "giver", hub.generation("a"), Some(few));
        }
        hub.policy = Some(Arc::new(serde_json::from_str(r#"{"waves": [{"name": "all"}]}"#).unwrap()));
        hub.publish("c3", &[("giver", few), ("taker", more)]);
        let taker = hub.bundle("taker");
        let action = command::RolloutAction::RollBack {
            to: hub.fleet.find_rollback_target(&taker, "c1").unwrap_or(taker.past.releases()[0].release),
        };
        let goal = hub.fleet.action_digest(&taker, &action);
        let action = OperatorAction::Rollout { bundle: "main/taker".into(), goal, action };
        assert!(hub.queue.push_request(OperatorRequest {
            groups: Vec::new(),
            request: "r2".into(),
            actor: "ann".into(),
            reason: String::new(),
            action
        }));
        hub.run();
        let taker = hub.bundle("taker");
        assert_eq!(taker.deletions.held().is_empty(), taker.assignments.permit(0).deletions == 1);
        !taker.deletions.held().is_empty()
    };
    assert!(holds_rollback(false));
    assert!(!holds_rollback(true), "the new owner created the object");
}

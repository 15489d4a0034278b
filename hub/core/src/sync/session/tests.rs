//! Tests of a spoke's stream: the messages sent, their order, and the handling of invalid requests.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use proto_model::assign::RULES;
use proto_model::resume::ReceivedVariant;

use super::*;
use crate::state::Suspension;

struct List(BTreeMap<Digest, Arc<Vec<(Digest, String)>>>);

impl Variants for List {
    fn objects(&self, variant: &Digest) -> Option<Arc<Vec<(Digest, String)>>> {
        self.0.get(variant).cloned()
    }
}

fn digest(text: &str) -> Digest {
    Digest::of(text.as_bytes())
}

/// Variant `v1` has objects a1 and b1, `v2` has a2 (a newer a1) and b1.
fn list() -> List {
    let variant = |name: &str, objects: &[&str]| {
        let objects = objects.iter().map(|one| (digest(one), one[..1].to_owned())).collect();
        (digest(name), Arc::new(objects))
    };
    List(BTreeMap::from([variant("v1", &["a1", "b1"]), variant("v2", &["a2", "b1"])]))
}

fn target(generation: u64, variants: &[(&str, &str)]) -> Target {
    let fence = Fence { hub_id: "h".into(), epoch: 1, incarnation: 1, generation };
    Target::running(fence, variants.iter().map(|(name, one)| ((*name).to_owned(), digest(one))).collect())
}

fn holding(target: &Target) -> ToHub {
    ToHub::Holding(target.holding.iter().map(|(name, entry)| (name.to_owned(), *entry)).collect())
}

fn hello(fence: Fence, root: Digest) -> Hello {
    Hello {
        fence,
        fence_mac: Vec::new(),
        root,
        reports_digest: Digest::default(),
        session_token: Vec::new(),
        cluster_uid: "uid".into(),
        rules: RULES,
        version: "0".into(),
        queries: Default::default(),
        interrupted: Default::default(),
        backend: proto_model::ansible::Backend::Kubernetes,
        receipts: None,
        suspended: false,
        age_recipients: Default::default(),
        is_observing: false,
        apply_rules: 0,
    }
}

fn drain(session: &mut Session) -> Vec<Item> {
    std::iter::from_fn(|| session.next(&list())).collect()
}

fn open(held: Option<&Target>, target: Target) -> Session {
    let hello = match held {
        Some(held) => hello(held.fence.clone(), held.root()),
        None => hello(Fence::default(), assign::root(&BTreeMap::new())),
    };
    Session::open(&hello, Some(target), Some(Digest::default())).unwrap()
}

fn list_wanted() -> Item {
    Item::Welcome { want_holding: true, want_reports: false, want_recount: false }
}

fn head(items: &[Item]) -> &Delta {
    items.iter().find_map(|item| if let Item::Delta(delta) = item { Some(delta) } else { None }).unwrap()
}

#[test]
fn current_spoke_gets_only_a_welcome() {
    let now = target(3, &[("main/web", "v1")]);
    let mut session = open(Some(&now), now.clone());
    assert_eq!(drain(&mut session), [Item::Welcome { want_holding: false, want_reports: false, want_recount: false }]);
    assert!(session.is_current());
}

#[test]
fn repeated_welcome_waits_for_the_requested_list() {
    let before = target(1, &[("main/web", "v1")]);
    let mut session = open(Some(&before), target(2, &[("main/web", "v2")]));
    session.repeat_welcome();
    assert_eq!(drain(&mut session), [list_wanted()]);
    session.receive(holding(&before));
    let mut items = drain(&mut session);
    items.retain(|item| matches!(item, Item::Welcome { .. }));
    assert_eq!(items, [Item::Welcome { want_holding: false, want_reports: false, want_recount: false }]);
}

#[test]
fn empty_spoke_gets_the_delta_and_every_body() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    let items = drain(&mut session);
    assert_eq!(head(&items).set.len(), 1);
    assert_eq!(
        items[2..],
        [
            Item::Variant { digest: digest("v1"), base: None },
            Item::Body { digest: digest("a1"), base: None },
            Item::Body { digest: digest("b1"), base: None },
        ]
    );
}

#[test]
fn change_sends_only_diffs() {
    let held = target(1, &[("main/web", "v1")]);
    let mut session = open(Some(&held), held.clone());
    drain(&mut session);
    session.retarget(target(2, &[("main/web", "v2")]));
    let items = drain(&mut session);
    assert_eq!(head(&items).base, held.root());
    assert_eq!(
        items[1..],
        [
            Item::Variant { digest: digest("v2"), base: Some(digest("v1")) },
            Item::Body { digest: digest("a2"), base: Some(digest("a1")) },
        ]
    );
}

#[test]
fn changes_during_a_delta_are_merged_into_the_next() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    let first = drain(&mut session);
    session.retarget(target(2, &[("main/web", "v2")]));
    session.retarget(target(3, &[("main/web", "v2"), ("main/db", "v1")]));
    assert_eq!(drain(&mut session), []);
    let root = head(&first).root;
    let event = session.receive(ToHub::Ack { generation: 1, root });
    assert_eq!(event, Some(SessionEvent::Acked(1)));
    assert_eq!(head(&drain(&mut session)).fence.generation, 3);
}

#[test]
fn unknown_root_requests_a_listing() {
    let held = target(1, &[("main/old", "v1")]);
    let mut session = open(Some(&held), target(4, &[("main/web", "v2")]));
    assert_eq!(drain(&mut session), [list_wanted()]);
    session.receive(holding(&held));
    let items = drain(&mut session);
    assert_eq!(head(&items).forget, ["main/old"]);
    assert_eq!(head(&items).base, held.root());
}

#[test]
fn recovered_hub_resyncs_first() {
    let held = target(7, &[("main/web", "v1")]);
    let hello = hello(held.fence.clone(), held.root());
    let mut session = Session::open(&hello, None, None).unwrap();
    assert_eq!(drain(&mut session), [Item::Welcome { want_holding: true, want_reports: true, want_recount: true }]);
    let (bundle, objects) = ("main/web".to_owned(), BTreeMap::new());
    let recount = Recount { entry: held.entries()[&bundle].clone(), bundle, objects, orphans: false };
    assert_eq!(session.receive(ToHub::Recount(recount.clone())), Some(SessionEvent::ResyncItem(recount.clone())));
    assert_eq!(session.receive(holding(&held)), Some(SessionEvent::ResyncComplete(BTreeMap::new())));
    assert_eq!(drain(&mut session), []);
    assert!(!session.is_current() && session.is_resyncing());
    // Once the resync is in the log, this session does not ask again, even without a target.
    session.mark_resynced();
    assert!(!session.is_resyncing());
    // The hub adopts the spoke's assignments, so the delta carries only the new epoch.
    let mut next = held.clone();
    next.fence = Fence { epoch: 2, generation: 8, ..held.fence.clone() };
    session.retarget(next);
    let items = drain(&mut session);
    assert!(items.len() == 1 && head(&items).set.is_empty() && head(&items).forget.is_empty(), "{items:?}");
    assert!(matches!(session.receive(ToHub::Recount(recount)), Some(SessionEvent::ProtocolError(_))));
}

#[test]
fn unchanged_content_sends_only_the_delta_header() {
    let held = target(1, &[("main/web", "v1")]);
    let mut session = open(Some(&held), target(2, &[("main/web", "v1")]));
    let items = drain(&mut session);
    assert_eq!(items.len(), 2);
    assert!(head(&items).set.is_empty());
}

#[test]
fn rejected_generation_is_resent_once_and_then_on_retry() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    drain(&mut session);
    let nack = || ToHub::Nack { generation: 1, message: "no".into() };
    assert_eq!(session.receive(nack()), Some(SessionEvent::Nacked(1, "no".into())));
    assert_eq!(drain(&mut session), [list_wanted()]);
    session.receive(ToHub::Holding(BTreeMap::new()));
    assert_eq!(drain(&mut session).len(), 4);
    session.receive(nack());
    assert_eq!(drain(&mut session), []);
    assert!(!session.has_delta_in_flight());
    session.retry_rejected();
    assert_eq!(head(&drain(&mut session)).fence.generation, 1, "the cause may have been temporary");
    session.receive(nack());
    session.receive(ToHub::Holding(BTreeMap::new()));
    session.receive(nack());
    session.retarget(target(2, &[("main/web", "v2")]));
    assert_eq!(head(&drain(&mut session)).fence.generation, 2);
}

#[test]
fn refuses_a_spoke_that_is_ahead_of_the_hub() {
    let ahead = target(9, &[]);
    let refused = Session::open(&hello(ahead.fence.clone(), ahead.root()), Some(target(3, &[])), None);
    assert_eq!(refused.err(), Some(Refusal::ForeignFence));
    let mut foreign = ahead;
    foreign.fence.hub_id = "x".into();
    let refused = Session::open(&hello(foreign.fence.clone(), foreign.root()), Some(target(9, &[])), None);
    assert_eq!(refused.err(), Some(Refusal::ForeignFence));
}

#[test]
fn mismatched_ack_is_a_protocol_error() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    let event = session.receive(ToHub::Ack { generation: 1, root: digest("x") });
    assert!(matches!(event, Some(SessionEvent::ProtocolError(_))));
    assert!(!session.is_current());
}

#[test]
fn spoke_cannot_request_unassigned_content() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    drain(&mut session);
    for _ in 0..2 {
        session.receive(ToHub::Need {
            variants: vec![digest("v2"), digest("v1")],
            bodies: vec![digest("unassigned"), digest("b1")],
        });
    }
    let whole = drain(&mut session);
    assert_eq!(
        whole,
        [Item::Variant { digest: digest("v1"), base: None }, Item::Body { digest: digest("b1"), base: None },],
        "repeated requests are answered once"
    );
}

#[test]
fn requested_body_is_sent_in_full() {
    let mut session = open(None, target(1, &[("main/web", "v1")]));
    drain(&mut session);
    session.receive(ToHub::Need { variants: vec![], bodies: vec![digest("b1")] });
    assert_eq!(drain(&mut session), [Item::Body { digest: digest("b1"), base: None }]);
}

#[test]
fn request_for_parts_on_their_way_does_not_delay_other_bundles() {
    let mut session = open(None, target(1, &[("main/db", "v1"), ("main/web", "v2")]));
    session.receive(ToHub::Need { variants: vec![digest("v2")], bodies: vec![digest("a1"), digest("b1")] });
    session.receive(ToHub::Need { variants: vec![], bodies: vec![digest("a2")] });
    let items = drain(&mut session);
    assert_eq!(
        items[2..],
        [
            variant("v1", None),
            body("a1", None),
            body("b1", None),
            variant("v2", None),
            body("a2", None),
            body("a2", None)
        ]
    );
}

fn variant(name: &str, base: Option<&str>) -> Item {
    Item::Variant { digest: digest(name), base: base.map(digest) }
}

fn body(name: &str, base: Option<&str>) -> Item {
    Item::Body { digest: digest(name), base: base.map(digest) }
}

/// The session of an empty spoke that kept a variant of `main/db` and some of its objects.
fn resumed(target: Target, kept: &str, is_missing: [bool; 2]) -> Session {
    let mut hello = hello(Fence::default(), assign::root(&BTreeMap::new()));
    hello.interrupted.has_parts = true;
    let mut session = Session::open(&hello, Some(target), None).unwrap();
    let items = drain(&mut session);
    assert!(matches!(items[..], [Item::Welcome { .. }, Item::ResumeRequest, Item::Delta(_)]), "{items:?}");
    let received = ReceivedVariant::new(digest(kept), is_missing.into_iter());
    session.receive(ToHub::Resume([("main/db".to_owned(), received)].into()));
    session
}

#[test]
fn interrupted_delta_continues_with_the_missing_parts() {
    let rest = |bundles: &[(&str, &str)], kept, missing| drain(&mut resumed(target(1, bundles), kept, missing));
    assert_eq!(rest(&[("main/db", "v1")], "v1", [false, true]), [body("b1", None)]);
    assert_eq!(
        rest(&[("main/db", "v1"), ("main/web", "v2")], "v1", [false, false]),
        [variant("v2", None), body("a2", None)],
        "a kept body is not sent for another bundle either"
    );
    assert_eq!(
        rest(&[("main/db", "v2")], "v1", [false, true]),
        [variant("v2", Some("v1")), body("a2", Some("a1")), body("b1", None)],
        "after a commit, the kept parts are the bases"
    );
    assert_eq!(
        rest(&[("main/db", "v1")], "unknown", [false, false]),
        [variant("v1", None), body("a1", None), body("b1", None)]
    );
}

#[test]
fn kept_parts_do_not_count_after_a_nack() {
    let mut session = resumed(target(1, &[("main/db", "v1")]), "v1", [false, false]);
    session.receive(ToHub::Nack { generation: 1, message: "no".into() });
    session.receive(ToHub::Holding(BTreeMap::new()));
    assert_eq!(drain(&mut session)[2..], [variant("v1", None), body("a1", None), body("b1", None)]);
}

fn suspended(id: u64) -> Suspensions {
    let (actor, reason) = ("ada".to_owned(), "an audit".to_owned());
    let one = Suspension { id, actor, reason, at_unix_millis: 1_000, until_unix_millis: 9_000 };
    [("main/web".to_owned(), one)].into()
}

#[test]
fn suspensions_are_sent_once_and_before_any_delta() {
    let holding = |suspended| Hello { suspended, ..hello(Fence::default(), assign::root(&BTreeMap::new())) };
    let session = |hello: &Hello| Session::open(hello, Some(target(1, &[("main/web", "v1")])), None).unwrap();
    let mut current = session(&holding(false));
    current.suspend(&suspended(3));
    let items = drain(&mut current);
    assert!(matches!(&items[..3], [Item::Welcome { .. }, Item::Suspensions(_), Item::Delta(_)]), "{items:?}");
    current.suspend(&suspended(3));
    assert_eq!(drain(&mut current), []);
    current.suspend(&suspended(4));
    assert_eq!(drain(&mut current), [Item::Suspensions(suspended(4))], "a delta in flight does not delay it");
    // An empty list is sent only if the spoke still has suspensions to end.
    let nothing = Suspensions::new();
    for (holds, count) in [(false, 0), (true, 1)] {
        let mut fresh = session(&holding(holds));
        fresh.suspend(&nothing);
        let sent = drain(&mut fresh).iter().filter(|item| matches!(item, Item::Suspensions(_))).count();
        assert_eq!(sent, count);
    }
}

#[test]
fn suspensions_are_sent_with_their_remaining_time() {
    let reported = remaining_suspensions(&suspended(3), 4_000);
    assert_eq!(reported["main/web"].remaining_millis, 5_000);
    assert!(remaining_suspensions(&suspended(3), 9_000).is_empty(), "expired suspensions are not sent");
    assert_eq!(
        remaining_suspensions(&suspended(3), 0)["main/web"].remaining_millis,
        8_000,
        "a clock that was set back"
    );
}

#[test]
fn content_that_only_the_spoke_vouches_for_is_never_sent() {
    let mut claiming = target(2, &[("main/db", "v1"), ("main/web", "v2")]);
    claiming.claimed.insert(digest("v2"));
    let mut session = open(None, claiming.clone());
    let items = drain(&mut session);
    assert_eq!(Vec::from_iter(head(&items).set.keys()), ["main/db"]);
    assert_eq!(items[2..], [variant("v1", None), body("a1", None), body("b1", None)]);

    let held = target(1, &[("main/web", "v2")]);
    let mut session = open(Some(&held), claiming.clone());
    session.receive(holding(&held));
    assert_eq!(head(&drain(&mut session)).root, claiming.root(), "a spoke that has it keeps it");
    session.receive(ToHub::Need { variants: vec![digest("v2")], bodies: vec![digest("a2")] });
    assert_eq!(drain(&mut session), []);
}

#[test]
fn entry_that_a_spoke_keeps_instead_of_a_claimed_one_grants_no_content() {
    let held = target(1, &[("main/web", "v1")]);
    let mut claiming = target(2, &[("main/web", "v2")]);
    claiming.claimed.insert(digest("v2"));
    let (holding, claimed) = claiming.deliverable(&held.holding);
    assert_eq!((holding.root(), claimed), (held.root(), [digest("v1"), digest("v2")].into()));
}

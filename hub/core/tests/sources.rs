//! Tests of sources, their heads and rewinds.

use crate::hub::*;

#[test]
fn sources_are_limited() {
    let source = |number: usize| {
        let (source, url) = (format!("s{number}"), "https://h/x".into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    let max = limits::SOURCES_MAX;
    let mut fleet = Fleet::new("h");
    // The root source is one more.
    (0..=max).for_each(|number| drop(apply(&mut fleet, source(number)).unwrap()));
    let refusal = apply(&mut fleet, source(max + 1)).unwrap_err().to_string();
    assert!(refusal.contains(&format!("at most {max} additional sources")), "{refusal}");
}

#[test]
fn rewind_approval_is_used_once() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(2));
    hub.publish_to("c2", &[("web", pair)], &["a"]);
    let rewind = |commit: &str| Command::Rewind { source: "main".into(), commit: commit.into() };
    let approve = OperatorAction::ApproveRewind { source: "main".into(), commit: "c1".into() };
    apply(&mut hub.fleet, rewind("c1")).unwrap();
    apply(&mut hub.fleet, operator("r1", approve)).unwrap();
    // Publishing the accepted head again, after a cluster was removed, keeps the approval.
    hub.publish_to("c2", &[("web", pair)], &[]);
    assert!(hub.fleet.sources()["main"].rewind.as_ref().unwrap().approved);
    // The ref returned to the accepted head, so the next rewind needs a new approval.
    apply(&mut hub.fleet, rewind("c2")).unwrap();
    assert_eq!(hub.fleet.sources()["main"].rewind, None);
    apply(&mut hub.fleet, rewind("c1")).unwrap();
    assert!(!hub.fleet.sources()["main"].rewind.as_ref().unwrap().approved);
}

#[test]
fn source_is_dropped_only_without_bundles() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(2));
    hub.publish_to("c1", &[("web", pair)], &["a"]);
    let forget = |source: &str| Command::Forget { source: source.into() };
    assert!(apply(&mut hub.fleet, forget("main")).is_err(), "its bundle is still there");
    assert!(apply(&mut hub.fleet, forget("other")).is_err());
    let url = |url: &str| {
        let (source, url) = ("mainly".into(), url.into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    apply(&mut hub.fleet, url("/one")).unwrap();
    apply(&mut hub.fleet, forget("mainly")).unwrap();
    assert_eq!(hub.fleet.sources().keys().collect::<Vec<_>>(), ["main"]);
}

#[test]
fn changed_source_url_discards_the_head_and_is_audited() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.variant("ConfigMap", &names(2));
    hub.publish_to("c1", &[("web", pair)], &["a"]);
    let from = |url: &str| {
        let (source, url) = ("main".into(), url.into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    let before = hub.fleet.sources()["main"].url.clone();
    apply(&mut hub.fleet, from(&before)).unwrap();
    assert!(hub.fleet.sources()["main"].head.is_some() && hub.fleet.audit().is_empty());
    apply(&mut hub.fleet, from("/elsewhere")).unwrap();
    assert_eq!(hub.fleet.sources()["main"].head, None);
    assert!(hub.fleet.audit().back().unwrap().action.contains("c1"), "{:?}", hub.fleet.audit());
    assert_eq!(hub.bundle("web").wanted.clusters().len(), 1, "goals stay until a new head is published");
}

#[test]
fn publish_moves_every_cluster_once() {
    let mut hub = Hub::new(&["a", "b"]);
    hub.release("c1", 3);
    assert!(hub.is_at_goal("web"));
    assert_eq!((hub.generation("a"), hub.generation("b")), (1, 1));
    let before = hub.fleet.clone();
    hub.release("c1", 3);
    assert_eq!((&hub.fleet.delivery().rules, hub.fleet.sources()), (&before.delivery().rules, before.sources()));
    hub.release("c2", 3);
    assert_eq!(hub.generation("a"), 1, "the same content under another commit moves nothing");
}

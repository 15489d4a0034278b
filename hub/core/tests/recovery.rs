//! Tests of hub recovery from an older state.

use hub_core::state::command::{RestoreFinding, ResyncedCluster};
use hub_core::sync::resync::{Spoke, compare};
use hub_core::sync::session::Target;
use hub_core::sync::strays::{finding_of, object_list};
use hub_delivery::{Cache, Library};
use proto_model::assign::{Entry as SpokeEntry, RULES};
use proto_model::delta::{Recount, Strays};
use proto_model::suspend::Suspension;
use proto_model::{Assignment, Permit, Variables};

use crate::hub::*;

fn service(hub: &mut Hub, name: &str) -> Pair {
    hub.variant("Service", &[name.to_owned()])
}

fn recount(hub: &Hub, bundle: &str, pair: Pair) -> Recount {
    let objects = Library { bodies: &hub.store, cache: &Cache::default() }.identities(pair).unwrap().objects.clone();
    let run =
        Assignment { variant: pair.variant, variables: Variables::default(), permit: Permit::default(), rules: RULES };
    Recount { bundle: format!("main/{bundle}"), entry: SpokeEntry::Run(run), objects, orphans: false }
}

fn send(hub: &mut Hub, cluster: &str, recounts: Vec<Recount>, suspensions: BTreeMap<String, Suspension>) {
    let spoke = Spoke { cluster, session: hub.session(cluster).number, generation: 40 };
    let difference = compare(&hub.fleet, spoke, recounts, suspensions, |variant| hub.store.0.contains_key(variant));
    hub.store.0.extend(difference.bodies.into_iter().map(|(digest, (_, body))| (digest, body.into())));
    difference.commands.into_iter().for_each(|command| hub.queue.push(Command::Recount(command)));
    hub.run();
}

/// The cluster's spoke says that it runs exactly these.
fn resync(hub: &mut Hub, cluster: &str, bundles: &[(&str, Pair)]) {
    let recounts = bundles.iter().map(|(name, pair)| recount(hub, name, *pair)).collect();
    send(hub, cluster, recounts, BTreeMap::new());
}

/// Publishes the bundles, then recovers the hub from that state.
fn recover(hub: &mut Hub, bundles: &[(&str, Pair)]) {
    hub.publish("c1", bundles);
    hub.fleet = hub.fleet.clone().recovered(hub.now + 5_000);
    hub.queue = ProposalQueue::new();
    hub.advance(0);
}

fn resume(hub: &mut Hub, bundle: &str) {
    let action = RolloutAction::Resume;
    hub.request(OperatorAction::Rollout { bundle: format!("main/{bundle}"), goal: None, action }).unwrap();
}

fn target(hub: &Hub, cluster: &str) -> Target {
    Target::of(&hub.fleet, &hub.fleet.clusters()[cluster], |_| Some(Arc::default())).unwrap()
}

#[test]
fn adopts_what_spokes_run_and_moves_nothing_until_resumed() {
    let mut hub = Hub::new(&["a", "b"]);
    let [first, second, old, new] = ["w1", "w2", "o", "n"].map(|name| service(&mut hub, name));
    recover(&mut hub, &[("web", first), ("old", old)]);
    let epoch = hub.fleet.epoch();
    assert!(
        epoch > 1 && hub.fleet.clone().recovered(hub.now + 9_000).epoch() > epoch,
        "each recovery gets a new epoch"
    );

    // Since the backup, `web` was changed, `old` was removed and `new` was added.
    hub.publish("c2", &[("web", second), ("new", new)]);
    assert_eq!(hub.assigned("web", 0), Some(first), "nothing moves");
    resync(&mut hub, "a", &[("web", second), ("new", new)]);
    assert!(hub.generation("a") > 40 && hub.fleet.is_resynced(&hub.fleet.clusters()["a"]));
    assert_eq!(Vec::from_iter(target(&hub, "a").entries().into_keys()), ["main/new", "main/web"]);

    hub.request(OperatorAction::ResumeHub).unwrap();
    resync(&mut hub, "b", &[("web", first), ("old", old)]);
    assert_eq!((hub.assigned("web", 1), hub.assigned("new", 1)), (Some(first), None), "it is not at Git's head");
    ["web", "new"].iter().for_each(|bundle| resume(&mut hub, bundle));
    assert_eq!((hub.assigned("web", 1), hub.assigned("new", 1)), (Some(second), Some(new)));
}

#[test]
fn goal_of_the_backup_is_not_deployed_until_git_is_read_again() {
    let mut hub = Hub::new(&["a"]);
    let [first, second] = ["w1", "w2"].map(|name| service(&mut hub, name));
    recover(&mut hub, &[("web", first)]);
    resync(&mut hub, "a", &[("web", second)]);
    hub.request(OperatorAction::ResumeHub).unwrap();
    resume(&mut hub, "web");
    assert_eq!(hub.assigned("web", 0), Some(second));
    hub.publish("c1", &[("web", first)]);
    // The hub has not seen the commits that led to `second`, and one of them may have marked its object to be kept.
    assert_eq!(hub.held("web"), [(0, 1)].into());
    hub.approve("web", "yes");
    assert_eq!(hub.assigned("web", 0), Some(first));
}

#[test]
fn cluster_that_joins_a_recovered_hub_with_nothing_is_new() {
    let mut hub = Hub::new(&["a"]);
    let web = service(&mut hub, "w");
    hub.declare(&["a", "late", "never"]);
    recover(&mut hub, &[("web", web)]);
    hub.publish("c1", &[("web", web)]);
    resync(&mut hub, "a", &[("web", web)]);
    hub.request(OperatorAction::ResumeHub).unwrap();
    hub.queue.push(enrol("late"));
    hub.queue.push(attach("late", 1));
    hub.run();
    resync(&mut hub, "late", &[]);
    assert_eq!(hub.clusters_with(web), ["a", "late"]);
}

#[test]
fn lost_bundle_that_git_does_not_declare_is_removed_by_its_listed_objects() {
    let mut hub = Hub::new(&["a"]);
    let (web, found) = (service(&mut hub, "w"), hub.variant("PersistentVolumeClaim", &names(2)));
    recover(&mut hub, &[("web", web)]);
    let recounts = vec![recount(&hub, "web", web), recount(&hub, "found", found)];
    hub.store.0.remove(&found.variant);
    send(&mut hub, "a", recounts, BTreeMap::new());
    hub.publish("c1", &[("web", web)]);
    assert!(hub.fleet.lost().contains(&found.variant));

    hub.request(OperatorAction::ResumeHub).unwrap();
    resume(&mut hub, "found");
    assert_eq!((hub.assigned("found", 0), hub.held("found")), (Some(found), [(0, 2)].into()));
    hub.approve("found", "yes");
    assert_eq!((hub.assigned("found", 0), hub.entries("found").permit(0).deletions), (None, 2));
}

#[test]
fn content_of_another_cluster_is_not_sent_on_the_word_of_a_spoke() {
    let mut hub = Hub::new(&["a", "b"]);
    let [web, secret] = ["w", "s"].map(|name| service(&mut hub, name));
    recover(&mut hub, &[("web", web)]);
    hub.publish_to("c2", &[("web", secret)], &["b"]);
    ["a", "b"].iter().for_each(|cluster| resync(&mut hub, cluster, &[("web", secret)]));
    assert_eq!([target(&hub, "a").claimed, target(&hub, "b").claimed], [[secret.variant].into(), [].into()]);
}

#[test]
fn suspension_that_a_spoke_returns_stays_in_force() {
    let mut hub = Hub::new(&["a"]);
    let web = service(&mut hub, "w");
    recover(&mut hub, &[("web", web)]);
    let returned = Suspension { id: 9, remaining_millis: HOUR, reason: "stock\ntaking".into(), by: "ann".into() };
    let recounts = vec![recount(&hub, "web", web)];
    send(&mut hub, "a", recounts, [("main/web".to_owned(), returned)].into());
    assert_eq!(hub.fleet.suspension("a", "main/web").unwrap().1.reason, "stock taking");
}

#[test]
fn refuses_resync_from_an_old_session_and_a_second_resume() {
    let mut hub = Hub::new(&["a"]);
    let web = service(&mut hub, "w");
    recover(&mut hub, &[("web", web)]);
    let late = ResyncedCluster { cluster: "a".into(), session: 7, is_last: true, ..ResyncedCluster::default() };
    assert!(apply(&mut hub.fleet, Command::Recount(late)).is_err());
    hub.request(OperatorAction::ResumeHub).unwrap();
    assert!(
        hub.request(OperatorAction::ResumeHub).is_err_and(|refused| refused.to_string().contains("nothing to resume"))
    );
}

/// The spoke of `a` has found the objects of this pair, with the owner marks of the bundle.
fn find_strays(hub: &mut Hub, bundle: &str, pair: Pair) -> Option<RestoreFinding> {
    let Recount { bundle, objects, .. } = recount(hub, bundle, pair);
    let strays = Strays { bundle, generation: hub.generation("a"), objects };
    let finding = finding_of(&hub.fleet, "a", &strays)?;
    hub.store.0.insert(Digest::of(&object_list(&strays)), object_list(&strays).into());
    hub.queue.push(Command::Restore(finding.clone()));
    hub.run();
    Some(finding)
}

#[test]
fn stray_bundle_is_told_nothing_until_a_person_approves_its_deletion() {
    let (mut hub, web) = Hub::running(CANARY);
    let (mailer, before) = (hub.variant("Service", &names(2)), target(&hub, "a"));
    assert!(find_strays(&mut hub, "mailer", mailer).is_some() && find_strays(&mut hub, "mailer", mailer).is_none());
    assert_eq!(hub.held("mailer"), [(0, 2)].into());
    hub.publish("c2", &[("web", web)]);
    assert_eq!((target(&hub, "a"), hub.held("mailer")), (before, [(0, 2)].into()));

    hub.approve("mailer", "yes");
    assert!(matches!(&target(&hub, "a").entries()["main/mailer"], SpokeEntry::Remove(permit) if permit.deletions == 2));
    hub.report("a", "mailer", hub.generation("a"), None);
    assert!(hub.fleet.bundle("main/mailer").is_none());
}

#[test]
fn stray_bundle_that_git_declares_again_is_installed() {
    let mut hub = Hub::new(&["a"]);
    let [web, mailer] = ["w", "m"].map(|name| service(&mut hub, name));
    hub.publish("c1", &[("web", web)]);
    find_strays(&mut hub, "mailer", mailer).unwrap();
    hub.publish("c2", &[("web", web), ("mailer", mailer)]);
    assert_eq!((hub.assigned("mailer", 0), hub.held("mailer")), (Some(mailer), BTreeMap::new()));
    assert!(target(&hub, "a").entries().contains_key("main/mailer"));
}

#[test]
fn stray_object_is_kept_by_its_bundle() {
    let (mut hub, _) = Hub::running(CANARY);
    let (worker, generation) = (service(&mut hub, "worker"), hub.generation("a"));
    assert!(find_strays(&mut hub, "web", worker).is_some() && find_strays(&mut hub, "web", worker).is_none());
    assert_eq!((hub.entries("web").permit(0).keep.len(), hub.generation("a")), (1, generation + 1));
}

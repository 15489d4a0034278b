//! Tests that suspensions block writes, keep reporting drift and health, and expire.

use proto_model::delta::{Refusal, ToSpoke};
use proto_model::suspend::Suspension as HubSuspension;
use proto_model::variant::Settings;
use proto_model::{Fence, Health, Permit, Sync};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use super::random_faults::{BUNDLES, Rng, content, heal, inject_fault, permit_all};
use crate::agent::Event;
use crate::ledger::suspension::{CLUSTER, SuspensionRequest};
use crate::ledger::{Ledger, ROOT_KEY};
use crate::limits;
use crate::port::Reason;

const HOUR: u64 = 3_600_000;

fn web() -> World {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    world.assign("main/db", Settings::default(), &[config("c", "1")]);
    world.log();
    world
}

pub(super) fn suspend(world: &mut World, bundle: Option<&str>, duration_millis: u64) {
    let (reason, by) = ("night".to_owned(), "an operator".to_owned());
    let request = SuspensionRequest::Suspend { bundle: bundle.map(Into::into), duration_millis, reason, by };
    world.step(Event::SuspensionRequest { id: 7, request });
}

fn resume(world: &mut World, bundle: Option<&str>) {
    world.step(Event::SuspensionRequest {
        id: 8,
        request: SuspensionRequest::Resume { bundle: bundle.map(Into::into) },
    });
}

/// Clears the effect log and returns its object writes.
fn writes(world: &mut World) -> Vec<String> {
    let mut log = world.log();
    log.retain(|line| ["apply", "delete", "dry-run", "ensure"].iter().any(|verb| line.starts_with(verb)));
    log
}

fn durable(world: &World) -> Vec<String> {
    Ledger::decode(&world.records[ROOT_KEY]).unwrap().suspensions.into_keys().collect()
}

/// Velero recreates an object with its earlier values and its `managedFields`, which name the same fields as today.
#[test]
fn object_that_was_restored_meanwhile_is_applied_again() {
    let mut world = web();
    let (identity, mut backup) = (world.find("a"), world.object_mut("a").clone());
    world.assign("main/web", Settings::default(), &[config("a", "2"), config("b", "1")]);
    let current = world.object_mut("a").clone();
    suspend(&mut world, None, HOUR);
    world.destroy("a");
    world.advance(5_000);
    backup.uid = "restored".into();
    backup.managed = current.managed;
    world.objects.insert(identity, backup);
    world.touch("a");
    world.advance(5_000);
    resume(&mut world, None);
    world.advance(5_000);
    assert_eq!(world.object_mut("a").manifest["data"], current.manifest["data"]);
}

#[test]
fn confirms_and_reports_suspension_once_durable() {
    let mut world = web();
    let since = world.report("main/web").since_unix_millis;
    world.advance(10_000);
    suspend(&mut world, Some("web"), HOUR);
    assert_eq!(world.log(), ["store ledger", "confirmed 7: 1 suspended", "send Report main/web Applied Healthy"]);
    assert!(world.report("main/web").suspended && !world.report("main/db").suspended);
    assert_eq!(world.report("main/web").since_unix_millis, since, "sync and health are unchanged");
    assert_eq!(durable(&world), ["main/web"]);
    resume(&mut world, Some("main/web"));
    assert_eq!(world.log(), ["store ledger", "confirmed 8: 0 suspended", "send Report main/web Applied Healthy"]);
    assert!(!world.report("main/web").suspended);
    assert!(durable(&world).is_empty());
}

#[test]
fn retries_failed_ledger_write_before_confirming() {
    let mut world = web();
    world.stores_fail = true;
    suspend(&mut world, None, HOUR);
    assert!(!world.log().iter().any(|line| line.starts_with("confirmed")));
    // The suspension takes effect before it is durable.
    world.drift("a");
    assert!(writes(&mut world).is_empty());
    world.stores_fail = false;
    world.advance(limits::RETRY_MILLIS_MAX);
    assert!(world.log().contains(&"confirmed 7: 1 suspended".to_owned()));
    assert_eq!(durable(&world), [CLUSTER]);
    // Once the Lease is lost, a request that was not stored is rejected.
    world.stores_fail = true;
    resume(&mut world, None);
    world.log();
    world.step(Event::Lease(false));
    let log = world.log();
    assert!(log.iter().any(|line| line.starts_with("refused 8: the cluster's Lease was lost")), "{log:?}");
    suspend(&mut world, None, HOUR);
    assert!(world.log()[0].starts_with("refused 7: this spoke does not hold the cluster's Lease"));
}

#[test]
fn blocks_writes_but_reports_drift_and_health() {
    let mut world = web();
    suspend(&mut world, Some("main/web"), HOUR);
    world.log();
    world.object_mut("a").manifest["metadata"]["managedFields"] =
        json!([{"manager": "kubectl-edit", "operation": "Update", "time": "1"}]);
    world.drift("a");
    world.destroy("b");
    world.drift("c");
    assert_eq!(writes(&mut world), ["apply ConfigMap shop/c"]);
    let explained = world.agent.explain(Some("web"), world.clock()).unwrap();
    assert_eq!(explained[0].objects[0].changed_by.as_deref(), Some("kubectl-edit"));
    assert_eq!(world.summary("main/web"), "Applied Progressing drifted [ConfigMap shop/b is missing]");
    // A new assignment is stored and acknowledged, but not applied.
    world.assign_with("main/web", Settings::default(), &[config("a", "2")], permit(5));
    let log = world.log();
    assert!(log.contains(&format!("send Ack {}", world.fence.generation)), "{log:?}");
    assert!(!log.iter().any(|line| line.starts_with("dry-run") || line.starts_with("apply")), "{log:?}");
    let report = world.report("main/web");
    assert_eq!((report.sync, report.suspended), (Sync::Waiting, true));
    assert!(report.problems[0].message.starts_with("is suspended until 2023-11-14T23:13"), "{report:?}");
    assert!(report.problems[0].message.ends_with("by an operator: night"), "{report:?}");
    world.advance(HOUR - 10_000);
    assert!(writes(&mut world).is_empty());
    world.advance(20_000);
    assert_eq!(writes(&mut world), ["dry-run ConfigMap shop/a", "apply ConfigMap shop/a"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    assert!(durable(&world).is_empty());
}

#[test]
fn delays_bundle_removal() {
    let mut world = web();
    world.is_held = true;
    world.remove("main/web", permit(5));
    // The get before the deletion returns after the suspension starts.
    suspend(&mut world, None, HOUR);
    world.release();
    world.advance(HOUR / 2);
    assert!(writes(&mut world).is_empty());
    assert_eq!(world.report("main/web").sync, Sync::Removing);
    assert!(world.report("main/web").suspended);
    resume(&mut world, None);
    assert_eq!(writes(&mut world), ["delete ConfigMap shop/a", "delete ConfigMap shop/b"]);
}

#[test]
fn delays_first_install() {
    let mut world = World::new();
    suspend(&mut world, None, HOUR);
    let mut namespaced = Settings { namespace: Some("new".into()), ..Settings::default() };
    namespaced.depends_on.clear();
    world.log();
    world.assign("main/web", namespaced, &[manifest("v1", "ConfigMap", "a"), manifest("v1", "Secret", "s")]);
    let reads: Vec<String> =
        world.log().into_iter().filter(|line| line.starts_with("get") || line.starts_with("discover")).collect();
    assert!(reads.is_empty() && writes(&mut world).is_empty(), "{reads:?}");
    assert!(world.objects.is_empty());
    assert_eq!(world.report("main/web").sync, Sync::Waiting);
    resume(&mut world, None);
    assert_eq!(world.report("main/web").health, Health::Healthy);
}

#[test]
fn survives_restart_and_expires_on_time() {
    let mut world = web();
    suspend(&mut world, None, HOUR);
    world.restart();
    world.step(Event::Connected);
    world.welcome(true);
    assert!(world.report("main/web").suspended);
    world.advance(HOUR / 2);
    world.drift("a");
    assert!(writes(&mut world).is_empty());
    // The suspension expires while the spoke is down.
    world.now += HOUR;
    world.restart();
    assert_eq!(writes(&mut world), ["apply ConfigMap shop/a"]);
}

#[test]
fn clock_changes_never_extend_a_suspension() {
    // Wall clock set back while running: the monotonic clock decides, even after a restart.
    let mut world = web();
    suspend(&mut world, None, HOUR);
    world.advance(HOUR / 2);
    world.wall = -(30 * HOUR as i64);
    world.step(Event::Tick);
    world.restart();
    world.advance(HOUR / 2 + 1);
    assert!(durable(&world).is_empty());
    // Wall clock set back while stopped: the suspension lasts at most its duration from the restart.
    suspend(&mut world, None, HOUR);
    world.wall = -(60 * HOUR as i64);
    world.restart();
    world.advance(HOUR - 1_000);
    assert_eq!(durable(&world), [CLUSTER]);
    world.advance(1_001);
    assert!(durable(&world).is_empty());
    // Wall clock set forward: the suspension ends early, on the next event.
    suspend(&mut world, None, HOUR);
    world.wall = 0;
    world.step(Event::Tick);
    assert!(durable(&world).is_empty());
}

#[test]
fn rejects_invalid_requests() {
    let mut world = web();
    let refused = |world: &mut World, request| {
        world.step(Event::SuspensionRequest { id: 1, request });
        let log = world.log();
        assert_eq!(log.len(), 1, "{log:?}");
        log[0].strip_prefix("refused 1: ").unwrap().to_owned()
    };
    let request = |bundle: &str, duration_millis, reason: &str| SuspensionRequest::Suspend {
        bundle: Some(bundle.into()),
        duration_millis,
        reason: reason.into(),
        by: String::new(),
    };
    let unknown = refused(&mut world, request("main/nothing", HOUR, ""));
    assert_eq!(unknown, "there is no bundle main/nothing in this cluster; it has main/db, main/web");
    assert!(refused(&mut world, request("web", 31 * 24 * HOUR, "")).contains("at most 30 days"));
    assert!(refused(&mut world, request("web", HOUR, "a\nb")).contains("one line"));
    let resume = refused(&mut world, SuspensionRequest::Resume { bundle: Some("web".into()) });
    assert_eq!(resume, "main/web is not suspended; local suspensions: none");
}

#[test]
fn pending_change_does_not_undo_a_suspension() {
    let mut world = web();
    world.remove("main/db", permit(5));
    world.is_held = true;
    world.assign_with("main/web", Settings::default(), &[config("a", "2")], permit(5));
    suspend(&mut world, Some("main/web"), HOUR);
    world.release();
    world.advance(10_000);
    assert_eq!(durable(&world), ["main/web"]);
    world.restart();
    assert!(writes(&mut world).iter().all(|line| !line.contains("shop/a")));
}

#[test]
fn retries_failed_reads_with_backoff() {
    let mut world = web();
    suspend(&mut world, None, HOUR);
    world.failures.insert("get".into(), failure(Reason::Server, "unavailable"));
    world.destroy("a");
    world.log();
    world.advance(10 * limits::RETRY_MILLIS_MAX);
    let gets = world.log().iter().filter(|line| line.starts_with("get")).count();
    assert!((5..30).contains(&gets), "{gets}");
    world.failures.clear();
    world.advance(2 * limits::RETRY_MILLIS_MAX);
    assert!(world.report("main/web").drifted);
    assert!(writes(&mut world).is_empty());
}

/// Returns writes to the first bundle's objects, whose names start with `b0-`.
fn writes_of_first(world: &mut World) -> Vec<String> {
    writes(world).into_iter().filter(|line| line.contains("/b0-")).collect()
}

#[test]
fn random_faults_never_write_to_a_suspended_bundle() {
    for seed in 0..tests_sweep::sample_or_whole(6, 60) {
        let mut rng = Rng(seed);
        let mut world = World::new();
        world.is_batched = seed % 2 == 1;
        let mut wanted = vec![Vec::new(); BUNDLES.len()];
        for (which, bundle) in BUNDLES.iter().enumerate() {
            wanted[which] = content(&mut rng, which);
            world.assign_with(bundle, Settings::default(), &wanted[which], permit_all());
        }
        let scope = if seed % 3 == 0 { None } else { Some(BUNDLES[0]) };
        suspend(&mut world, scope, HOUR);
        world.log();
        for _ in 0..30 {
            if rng.roll(3) == 0 {
                let which = rng.roll(BUNDLES.len() as u64) as usize;
                wanted[which] = content(&mut rng, which);
                world.assign_with(BUNDLES[which], Settings::default(), &wanted[which], permit_all());
            }
            inject_fault(&mut world, &mut rng);
            assert_eq!(writes_of_first(&mut world), [""; 0], "seed {seed}");
        }
        world.failures.clear();
        world.stores_fail = false;
        world.advance(2 * HOUR);
        heal(&mut world, &wanted);
        for bundle in BUNDLES {
            let report = world.report(bundle);
            let is_fine = report.sync == Sync::Applied && report.health == Health::Healthy && !report.suspended;
            assert!(is_fine, "seed {seed} {report:?}");
        }
    }
}

/// Builds the hub's message from `(scope, id, remaining milliseconds)` tuples.
fn from_hub(all: &[(&str, u64, u64)]) -> ToSpoke {
    let one = |(scope, id, remaining_millis): &(&str, u64, u64)| {
        let (reason, by) = ("an audit".to_owned(), "ada".to_owned());
        ((*scope).to_owned(), HubSuspension { id: *id, remaining_millis: *remaining_millis, reason, by })
    };
    ToSpoke::Suspensions(all.iter().map(one).collect())
}

fn durable_from_hub(world: &World) -> Vec<String> {
    Ledger::decode(&world.records[ROOT_KEY]).unwrap().hub_suspensions.into_keys().collect()
}

#[test]
fn keeps_hub_and_local_suspensions_separate() {
    let mut world = web();
    world.hub(from_hub(&[("main/web", 3, HOUR)]));
    assert_eq!(world.log(), ["store ledger", "send Report main/web Applied Healthy"]);
    assert_eq!(durable_from_hub(&world), ["main/web"]);
    let report = world.report("main/web");
    assert!(report.suspended && report.problems.is_empty(), "hub suspensions are not reported as problems: {report:?}");
    world.drift("a");
    assert!(writes(&mut world).is_empty());
    // It cannot be resumed locally.
    resume(&mut world, Some("web"));
    assert!(world.log()[0].contains("was suspended at the hub until 2023"), "the error must point to the hub");
    // A local suspension is reported to the hub and outlasts the hub's own.
    suspend(&mut world, Some("web"), 2 * HOUR);
    world.advance(limits::REPORT_MILLIS_MIN);
    assert!(world.report("main/web").problems[0].message.starts_with("is suspended until "));
    world.hub(from_hub(&[]));
    assert!(durable_from_hub(&world).is_empty());
    assert_eq!(durable(&world), ["main/web"]);
    assert!(writes(&mut world).is_empty());
    resume(&mut world, Some("web"));
    assert_eq!(writes(&mut world), ["apply ConfigMap shop/a"]);
}

#[test]
fn resent_hub_suspension_is_not_extended_and_expires_offline() {
    let mut world = web();
    world.hub(from_hub(&[(CLUSTER, 3, HOUR)]));
    world.advance(HOUR / 2);
    // The hub resends it with a lagging clock, and the spoke restarts.
    world.hub(from_hub(&[(CLUSTER, 3, HOUR)]));
    world.restart();
    world.drift("a");
    world.advance(HOUR / 2 - 10_000);
    assert!(writes(&mut world).is_empty());
    world.advance(20_000);
    assert_eq!(writes(&mut world), ["apply ConfigMap shop/a"]);
    assert!(durable_from_hub(&world).is_empty());
    // A new ID starts a new suspension.
    world.connect();
    world.welcome(false);
    world.hub(from_hub(&[(CLUSTER, 4, HOUR)]));
    assert_eq!(durable_from_hub(&world), [CLUSTER]);
}

#[test]
fn removed_cluster_without_bundles_forgets_its_hub() {
    let mut world = web();
    world.hub(ToSpoke::Refused(Refusal::Removed));
    assert!(!Ledger::decode(&world.records[ROOT_KEY]).unwrap().fence.hub_id.is_empty(), "bundles are still assigned");
    world.connect();
    world.welcome(false);
    for bundle in ["main/web", "main/db"] {
        world.remove(bundle, Permit { orphan: true, ..Permit::default() });
        world.forget(bundle);
    }
    world.hub(from_hub(&[(CLUSTER, 4, HOUR)]));
    world.hub(ToSpoke::Refused(Refusal::Removed));
    let root = Ledger::decode(&world.records[ROOT_KEY]).unwrap();
    assert_eq!((root.fence, root.session_token), (Fence::default(), Vec::new()));
    assert!(root.entries.is_empty() && root.hub_suspensions.is_empty());
}

#[test]
fn stale_owner_annotation_does_not_restore_a_removed_bundle() {
    let mut world = World::new();
    let namespace = [manifest("v1", "Namespace", "team")];
    world.assign("main/one", Settings::default(), &namespace);
    world.assign("main/two", Settings::default(), &namespace);
    // The suspension keeps the owner annotation from being updated.
    suspend(&mut world, Some("main/two"), HOUR);
    world.remove("main/one", permit(0));
    world.forget("main/one");
    world.records.remove("inventory/main/two");
    world.restart();
    world.connect();
    world.welcome(true);
    resume(&mut world, Some("main/two"));
    world.advance(60_000);
    let protected = std::iter::once(namespace[0]["kind"].as_str().unwrap());
    let protected = protected.map(|kind| proto_model::GroupKind::of("v1", kind)).collect();
    world.remove("main/two", Permit { deletions: 1, protected, ..Permit::default() });
    world.advance(60_000);
    assert!(world.objects.is_empty(), "{}", world.summary("main/two"));
}

#[test]
fn removed_bundle_stays_removed_when_the_other_claimant_cannot_write() {
    let mut world = World::new();
    let namespace = [manifest("v1", "Namespace", "team")];
    world.assign("main/other", Settings::default(), &[config("a", "1")]);
    world.assign("main/one", Settings::default(), &namespace);
    world.failures.insert("apply".into(), failure(Reason::Forbidden, "not now"));
    world.assign("main/two", Settings::default(), &namespace);
    world.remove("main/one", permit(0));
    world.forget("main/one");
    world.advance(5_000);
    world.records.remove("inventory/main/other");
    world.restart();
    world.connect();
    world.advance(60_000);
    assert!(!world.records.contains_key("inventory/main/one"));
}

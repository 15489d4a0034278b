//! Objects that a restore brings back.

use proto_model::Permit;
use proto_model::delta::ToHub;
use proto_model::variant::Settings;

use super::fake::{World, config, permit};

const WEB: &str = "main/web";

/// Prunes `worker`, and brings it back with or without its field manager.
fn restored(has_manager: bool) -> World {
    let mut world = World::new();
    world.assign(WEB, Settings::default(), &[config("web", "1"), config("worker", "1"), config("other", "1")]);
    let (identity, mut backup) = (world.find("worker"), world.object_mut("worker").clone());
    world.assign_with(WEB, Settings::default(), &[config("web", "1"), config("other", "1")], permit(1));
    assert_eq!(world.deletes().len(), 1);
    backup.uid = "restored".into();
    backup.managed.retain(|_, _| has_manager);
    world.objects.insert(identity, backup);
    world.touch("worker");
    world.advance(20_000);
    world
}

fn reported(world: &World) -> Vec<&str> {
    let last =
        world.sent.iter().rev().find_map(|sent| if let ToHub::Strays(strays) = sent { Some(strays) } else { None });
    last.into_iter().flat_map(|strays| strays.objects.keys()).map(|object| object.name.as_str()).collect()
}

fn has_worker(world: &World) -> bool {
    world.objects.keys().any(|object| object.name == "worker")
}

#[test]
fn stray_is_deleted_only_after_a_permit_has_named_it() {
    let (mut world, web) = (restored(true), [config("web", "1")]);
    assert_eq!(reported(&world), ["worker"]);
    world.assign_with(WEB, Settings::default(), &web, permit(5));
    world.assign_with(WEB, Settings::default(), &web, Permit { keep: [world.find("worker")].into(), ..permit(5) });
    world.advance(20_000);
    assert!(has_worker(&world) && world.report(WEB).release.has_kept_objects);
    world.assign_with(WEB, Settings::default(), &web, permit(1));
    assert!(!has_worker(&world));
}

#[test]
fn removal_of_its_bundle_leaves_a_stray_for_its_own_approval() {
    let mut world = restored(true);
    world.remove(WEB, permit(5));
    world.sent.clear();
    world.forget(WEB);
    assert_eq!(reported(&world), ["worker"]);
    world.remove(WEB, permit(1));
    world.advance(20_000);
    assert!(!has_worker(&world));
}

#[test]
fn copy_and_deleted_object_are_no_strays() {
    assert!(reported(&restored(false)).is_empty());
    let mut world = restored(true);
    world.destroy("worker");
    assert!(reported(&world).is_empty());
}

#[test]
fn stray_of_a_kind_that_is_no_longer_watched_is_found() {
    let mut world = World::new();
    let binding = super::fake::manifest("rbac.authorization.k8s.io/v1", "RoleBinding", "contractors");
    world.assign(WEB, Settings::default(), &[config("web", "1"), binding]);
    let identity = world.find("contractors");
    let backup = world.object_mut("contractors").clone();
    world.assign_with(WEB, Settings::default(), &[config("web", "1")], permit(1));
    world.advance(600_000);
    world.objects.insert(identity, backup);
    world.advance(crate::limits::STRAY_KINDS_SCAN_MILLIS);
    assert_eq!(reported(&world), ["contractors"]);
}

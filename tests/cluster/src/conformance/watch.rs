//! Conformance cases for watches.

use std::collections::BTreeMap;

use serde_json::json;
use spoke_core::port::{Depth, Kind, Observation, Outcome, Reason};

use super::World;
use super::world::kind;

pub async fn watch_lists_objects_then_streams_changes(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    let mut foreign = world.config_map("foreign", json!({}));
    foreign["metadata"].as_object_mut().unwrap().remove("labels");
    world.create(&foreign).await;

    let mut observer = world.watch(&[(kind("", "ConfigMap"), Depth::Whole)]);
    assert_eq!(observer.next().await, Observation::Restarted(kind("", "ConfigMap")));
    assert_eq!(observer.listed_object(&one.uid).await, one);

    let two = world.applied(&world.config_map("a", json!({"key": "2"}))).await;
    assert_eq!(observer.next().await, Observation::Seen(two.clone()));
    let new = world.applied(&world.config_map("b", json!({}))).await;
    assert_eq!(observer.next().await, Observation::Seen(new));
    assert_eq!(world.delete(&two.identity, &two.uid).await, Outcome::Deleted);
    assert_eq!(observer.next().await, Observation::Gone { identity: two.identity, uid: two.uid });
}

pub async fn an_object_that_loses_its_label_is_gone(world: &World) {
    let one = world.applied(&world.config_map("a", json!({}))).await;
    let mut observer = world.watch(&[(kind("", "ConfigMap"), Depth::Metadata)]);
    observer.listed_object(&one.uid).await;
    world.edit(&one.identity, json!({"metadata": {"labels": null}})).await;
    assert_eq!(observer.next().await, Observation::Gone { identity: one.identity.clone(), uid: one.uid.clone() });
    let live = world.get(&one.identity).await.unwrap();
    assert_eq!(live.uid, one.uid, "the object must still exist");
    assert_ne!(live.managed, one.managed);

    world.applied(&world.config_map("a", json!({}))).await;
    let back = observer.next_live().await;
    assert_eq!((back.uid, back.managed), (one.uid, one.managed));
}

pub async fn watch_depth_selects_metadata_or_full_object(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    let mut observer = world.watch(&[(kind("", "ConfigMap"), Depth::Metadata)]);
    let seen = observer.listed_object(&one.uid).await;
    assert_eq!(seen.object, None);
    assert_eq!((&seen.uid, &seen.managed, &seen.owners), (&one.uid, &one.managed, &one.owners));
    assert_eq!(seen.resource_version, one.resource_version);

    let whole = BTreeMap::from([(kind("", "ConfigMap"), Depth::Whole)]);
    world.cluster.watch(whole, observer.sink());
    let seen = observer.next_live().await;
    assert_eq!(seen, one);
}

pub async fn a_foreign_change_shows_in_metadata(world: &World) {
    let one = world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    let mut observer = world.watch(&[(kind("", "ConfigMap"), Depth::Metadata)]);
    observer.until_listed().await;
    world.edit(&one.identity, json!({"data": {"key": "theirs"}})).await;
    // A restarted watch repeats the previous state.
    let is_ours = |seen: &Observation| matches!(seen, Observation::Seen(live) if live.managed == one.managed);
    observer.until(|seen| (matches!(seen, Observation::Seen(_)) && !is_ours(seen)).then_some(())).await;
    world.applied(&world.config_map("a", json!({"key": "1"}))).await;
    observer.until(|seen| is_ours(seen).then_some(())).await;
    world.remove(&one.identity).await;
    assert_eq!(observer.next().await, Observation::Gone { identity: one.identity, uid: one.uid });
}

pub async fn unchanged_watch_is_not_restarted(world: &World) {
    world.applied(&world.config_map("a", json!({}))).await;
    let maps = (kind("", "ConfigMap"), Depth::Metadata);
    let accounts = (kind("", "ServiceAccount"), Depth::Metadata);
    let mut observer = world.watch(std::slice::from_ref(&maps));
    observer.until_listed().await;
    world.cluster.watch(BTreeMap::from([maps.clone(), accounts.clone()]), observer.sink());
    // If the API server's cache lagged, the earlier object only arrives now, so skip it.
    let began = |seen: &Observation| if let Observation::Restarted(kind) = seen { Some(kind.clone()) } else { None };
    assert_eq!(observer.until(began).await, accounts.0);
    let listed = |seen: &Observation| if let Observation::Listed(kind) = seen { Some(kind.clone()) } else { None };
    assert_eq!(observer.until(listed).await, accounts.0);

    // A stopped watch sends nothing. Restarting it lists all objects again.
    world.cluster.watch(BTreeMap::from([accounts.clone()]), observer.sink());
    let two = world.applied(&world.config_map("b", json!({}))).await;
    let account = world.applied(&world.manifest("v1", "ServiceAccount", "a", json!({}))).await;
    assert_eq!(observer.next_live().await.identity, account.identity);
    world.cluster.watch(BTreeMap::from([maps.clone(), accounts]), observer.sink());
    observer.until(|seen| (*seen == Observation::Restarted(maps.0.clone())).then_some(())).await;
    assert_eq!(
        observer.listed_object(&two.uid).await.identity,
        two.identity,
        "the object created in between must be listed"
    );
}

pub async fn watch_fails_until_the_kind_exists(world: &World) {
    let (definition, group) = world.definition();
    let widgets = Kind { version: "v1".into(), ..kind(&group, "Widget") };
    let mut observer = world.watch(&[(widgets.clone(), Depth::Whole)]);
    match observer.next().await {
        Observation::Lost { kind, failure } => {
            assert_eq!(kind, widgets);
            assert_eq!(failure.reason, Reason::NoSuchKind);
        }
        other => panic!("{other:?}"),
    }
    world.applied(&definition).await;
    observer.until_listed().await;
    let widget = world.widget(&group, "w", json!({"size": 1}));
    let live = world.apply_when_served(&widget).await;
    assert_eq!(observer.next_live().await.uid, live.uid);
}

pub async fn deleting_a_crd_reports_its_objects_gone(world: &World) {
    let (definition, group) = world.definition();
    let defined = world.applied(&definition).await;
    let live = world.apply_when_served(&world.widget(&group, "w", json!({"size": 1}))).await;
    let widgets = kind(&group, "Widget");
    let mut observer = world.watch(&[(widgets.clone(), Depth::Metadata)]);
    observer.until_listed().await;
    assert_eq!(world.delete(&defined.identity, &defined.uid).await, Outcome::Deleted);
    observer
        .until(|seen| match seen {
            Observation::Gone { uid, .. } => {
                assert_eq!(*uid, live.uid);
                Some(())
            }
            _ => None,
        })
        .await;
    observer
        .until(|seen| {
            matches!(seen, Observation::Lost { failure, .. } if failure.reason == Reason::NoSuchKind).then_some(())
        })
        .await;
}

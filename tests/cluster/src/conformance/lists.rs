//! Conformance cases for list merging in server-side apply.

use serde_json::{Value as Json, json};
use spoke_core::port::Reason;

use super::World;

async fn container(world: &World) -> Json {
    let object = world.object(&world.identity("apps", "Deployment", "d")).await;
    object["spec"]["template"]["spec"]["containers"][0].clone()
}

fn names(list: &Json) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|item| item["name"].as_str().unwrap()).collect()
}

/// Replaces the Deployment's containers as another field manager.
async fn set_container(world: &World, container: Json) {
    let patch = json!({"spec": {"template": {"spec": {"containers": [container]}}}});
    world.edit(&world.identity("apps", "Deployment", "d"), patch).await;
}

pub async fn environment_merges_by_name(world: &World) {
    let env = json!([{"name": "A", "value": "1"}, {"name": "B", "value": "2"}]);
    let one = world.applied(&world.deployment("d", json!({"env": env}))).await;
    let mut edited = container(world).await;
    edited["env"].as_array_mut().unwrap().push(json!({"name": "THEIRS", "value": "x"}));
    set_container(world, edited).await;
    let seen = world.get(&one.identity).await.unwrap();
    assert_eq!(seen.managed, one.managed, "an added variable is not ours");

    world.applied(&world.deployment("d", json!({"env": [{"name": "B", "value": "3"}]}))).await;
    let env = container(world).await["env"].clone();
    let mut sorted = names(&env);
    sorted.sort_unstable();
    assert_eq!(sorted, ["B", "THEIRS"]);
    let b = env.as_array().unwrap().iter().find(|item| item["name"] == "B").unwrap();
    assert_eq!(b["value"], "3");
}

pub async fn ports_merge_by_number_and_protocol(world: &World) {
    let one = json!([{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53}]);
    world.applied(&world.service("s", one)).await;
    let object = world.object(&world.identity("", "Service", "s")).await;
    assert_eq!(names(&object["spec"]["ports"]), ["dns", "dns-tcp"]);
    let two = json!([{"name": "dns-tcp", "port": 53}, {"name": "web", "port": 80}]);
    world.applied(&world.service("s", two)).await;
    let object = world.object(&world.identity("", "Service", "s")).await;
    assert_eq!(names(&object["spec"]["ports"]), ["dns-tcp", "web"]);
}

pub async fn omitted_container_is_removed(world: &World) {
    let mut two = world.deployment("d", json!({}));
    let side = json!({"name": "side", "image": "registry.example/side:1"});
    two["spec"]["template"]["spec"]["containers"].as_array_mut().unwrap().push(side);
    world.applied(&two).await;
    world.applied(&world.deployment("d", json!({}))).await;
    let object = world.object(&world.identity("apps", "Deployment", "d")).await;
    assert_eq!(names(&object["spec"]["template"]["spec"]["containers"]), ["main"]);
}

pub async fn atomic_lists_are_replaced(world: &World) {
    let one = world.applied(&world.deployment("d", json!({"args": ["a", "b"]}))).await;
    let mut edited = container(world).await;
    edited["args"] = json!(["a", "b", "theirs"]);
    set_container(world, edited).await;
    let seen = world.get(&one.identity).await.unwrap();
    assert_ne!(seen.managed, one.managed, "an atomic list is a single field");
    world.applied(&world.deployment("d", json!({"args": ["b"]}))).await;
    assert_eq!(container(world).await["args"], json!(["b"]));
}

pub async fn duplicate_list_key_is_rejected(world: &World) {
    let env = json!([{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]);
    let failure = world.apply_rejected(&world.deployment("d", json!({"env": env}))).await;
    assert_eq!(failure.reason, Reason::Invalid, "{failure}");
    assert!(failure.message.contains(".env"), "{failure}");
    let failure = world.apply_rejected(&world.deployment("d", json!({"env": [{"value": "1"}]}))).await;
    assert_eq!(failure.reason, Reason::Invalid, "{failure}");
}

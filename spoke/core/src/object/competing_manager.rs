//! Uses `metadata.managedFields` to identify the field manager that keeps reverting our fields.

use serde_json::Value as Json;

use crate::object::managed_fields::value_at;

// Longest field manager name to display; the same as the API server's limit.
const NAME_CHARS_MAX: usize = proto_model::limits::FIELD_MANAGER_BYTES_MAX;

/// The most recent manager that owns a field which `desired` sets and `manager` no longer owns. If there is none,
/// because the field was removed, falls back to the last writer. `object` is the whole live object.
pub(crate) fn competing_manager(object: &Json, manager: &str, desired: &Json) -> Option<String> {
    let entries = || object.pointer("/metadata/managedFields").and_then(Json::as_array).into_iter().flatten();
    let text = |entry: &'_ Json, key: &str| entry.get(key).and_then(Json::as_str).unwrap_or_default().to_owned();
    let is_ours = |entry: &Json| text(entry, "manager") == manager && text(entry, "operation") == "Apply";
    let none = Json::Null;
    let fields = |entry: &'_ Json| entry.get("fieldsV1").cloned().unwrap_or_default();
    let ours = entries().find(|entry| is_ours(entry)).map_or(none, fields);
    let others = || entries().filter(|entry| !is_ours(entry) && text(entry, "subresource").is_empty());
    let competitors = others().filter(|entry| owns_lost_field(&fields(entry), &ours, desired));
    let newest = competitors.max_by_key(|entry| text(entry, "time"));
    let newest = newest.or_else(|| others().max_by_key(|entry| text(entry, "time")))?;
    Some(display_name(&text(newest, "manager")))
}

/// The last field manager to write to an object, excluding Drover's bundles and subresource writes.
pub(crate) fn last_writer(metadata: &Json) -> Option<String> {
    let entries = metadata.get("managedFields").and_then(Json::as_array).into_iter().flatten();
    let text = |entry: &'_ Json, key: &str| entry.get(key).and_then(Json::as_str).unwrap_or_default().to_owned();
    let others = entries.filter(|entry| {
        let manager = text(entry, "manager");
        !manager.is_empty() && !manager.starts_with("drover/") && text(entry, "subresource").is_empty()
    });
    others.max_by_key(|entry| text(entry, "time")).map(|entry| display_name(&text(entry, "manager")))
}

/// Makes a manager's name safe to display.
fn display_name(name: &str) -> String {
    let sanitize = |character: char| if character.is_control() { '?' } else { character };
    name.chars().map(sanitize).take(NAME_CHARS_MAX).collect()
}

/// Whether `theirs` contains a field that `desired` sets and `ours` lacks.
fn owns_lost_field(theirs: &Json, ours: &Json, desired: &Json) -> bool {
    let children = theirs.as_object().into_iter().flatten().filter(|(key, _)| *key != ".");
    children.into_iter().any(|(key, field)| {
        let Some(value) = value_at(desired, key) else {
            return false;
        };
        let is_leaf = field.as_object().is_none_or(|map| map.keys().all(|key| key == "."));
        match ours.get(key) {
            None if is_leaf => true,
            owned => owns_lost_field(field, owned.unwrap_or(&Json::Null), value),
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OURS: &str = "drover/main/web";

    fn entry(manager: &str, operation: &str, time: &str, fields: Json) -> Json {
        json!({"manager": manager, "operation": operation, "time": time, "fieldsV1": fields})
    }

    fn competitor(entries: &[Json], desired: &Json) -> Option<String> {
        competing_manager(&json!({"metadata": {"managedFields": entries}}), OURS, desired)
    }

    #[test]
    fn names_the_owner_of_a_lost_field() {
        let desired = json!({"data": {"a": "1", "b": "1"}});
        let ours = entry(OURS, "Apply", "3", json!({"f:data": {"f:b": {}}}));
        let taker = entry("kubectl-patch", "Update", "2", json!({"f:data": {".": {}, "f:a": {}}}));
        let bystander = entry("labeller", "Update", "9", json!({"f:metadata": {"f:labels": {"f:x": {}}}}));
        let unrelated = entry("adder", "Update", "9", json!({"f:data": {"f:c": {}}}));
        let shared = entry("sharer", "Update", "9", json!({"f:data": {"f:b": {}}}));
        let all = [ours.clone(), bystander.clone(), taker, unrelated, shared];
        assert_eq!(competitor(&all, &desired).as_deref(), Some("kubectl-patch"));
        // A removed field has no owner, so the last writer is named.
        assert_eq!(competitor(&[ours.clone(), bystander], &desired).as_deref(), Some("labeller"));
        assert_eq!(competitor(&[ours], &desired), None);
        assert_eq!(competitor(&[], &desired), None);
    }

    #[test]
    fn names_the_last_writer() {
        let ours = entry(OURS, "Apply", "9", json!({"f:data": {}}));
        let (early, late) = (entry("a", "Update", "1", json!({})), entry("b\n", "Apply", "2", json!({})));
        let mut status = entry("kubelet", "Update", "8", json!({}));
        status["subresource"] = "status".into();
        let last_of = |entries: &[Json]| last_writer(&json!({"managedFields": entries}));
        assert_eq!(last_of(&[ours.clone(), late, early, status.clone()]).as_deref(), Some("b?"));
        assert_eq!(last_of(&[ours, status]), None);
        assert_eq!(last_writer(&json!({})), None);
    }

    #[test]
    fn distinguishes_list_items() {
        let desired = json!({"spec": {"containers": [{"name": "a", "image": "x"}, {"name": "b", "image": "x"}],
            "ports": [{"port": 80}], "names": ["p", "q"]}});
        let key = |fields: Json| json!({"f:spec": fields});
        let ours = entry(OURS, "Apply", "1", key(json!({"f:containers": {"k:{\"name\":\"a\"}": {"f:image": {}}}})));
        for (theirs, competes) in [
            (json!({"f:containers": {"k:{\"name\":\"b\"}": {"f:image": {}}}}), true),
            (json!({"f:containers": {"k:{\"name\":\"a\"}": {"f:image": {}}}}), false),
            (json!({"f:containers": {"k:{\"name\":\"c\"}": {"f:image": {}}}}), false),
            (json!({"f:ports": {"k:{\"port\":80,\"protocol\":\"TCP\"}": {"f:port": {}}}}), true),
            (json!({"f:names": {"v:\"p\"": {}}}), true),
            (json!({"f:names": {"v:\"z\"": {}}}), false),
            (json!({"f:names": {"i:1": {}}}), true),
            (json!({"f:names": {"?": {}, "x:1": {}, "k:no": {}, "i:z": {}}}), false),
        ] {
            let status = json!({"manager": "late", "operation": "Update", "time": "9", "fieldsV1": {}});
            let all = [ours.clone(), entry("taker", "Update", "2", key(theirs.clone())), status];
            let expected = if competes { "taker" } else { "late" };
            assert_eq!(competitor(&all, &desired).as_deref(), Some(expected), "{theirs}");
        }
    }
}

//! Finds the changes in Git that a spoke will not apply to an existing object.

use std::collections::BTreeMap;

use proto_model::variant::Settings;
use proto_model::{Identity, ObjectPolicy, restart};
use serde_json::Value as Json;

use super::ObjectChange;

type Objects = BTreeMap<Identity, Json>;

pub(super) fn mark(change: &mut ObjectChange, old: &Objects, new: &Objects, settings: &Settings) {
    let Some((before, after)) = old.get(&change.object).zip(new.get(&change.object)) else { return };
    let rules = settings.ignored_in_updates().filter(|rule| rule.selects(&change.object, after));
    let mut kept: Vec<(&str, &str)> =
        rules.flat_map(|rule| &rule.fields).map(|pointer| (&**pointer, "`ignore`")).collect();
    if ObjectPolicy::read(after).is_ok_and(|policy| policy.create_only) {
        kept = vec![("", "drover.dev/apply: createOnly")];
    } else if before["spec"]["replicas"] != after["spec"]["replicas"] && is_autoscaled(&change.object, new) {
        kept.push(("/spec/replicas", "its autoscaler"));
    }
    if kept.is_empty() {
        return;
    }
    let mut applied = after.clone();
    for (pointer, cause) in kept {
        let wanted = applied.clone();
        restore(&mut applied, before, &Vec::from_iter(pointer.split('/').skip(1)));
        if wanted != applied {
            let subject = if pointer.is_empty() { "this change" } else { pointer };
            change.not_applied.push(format!("{subject} is not applied where the object exists, because of {cause}"));
        }
    }
    change.restarts &= restart::replaces_pods(before, &applied);
}

fn is_autoscaled(workload: &Identity, objects: &Objects) -> bool {
    objects.iter().any(|(identity, manifest)| {
        let target = &manifest["spec"]["scaleTargetRef"];
        (identity.kind.is("autoscaling", "HorizontalPodAutoscaler") || identity.kind.is("keda.sh", "ScaledObject"))
            && identity.namespace == workload.namespace
            && target["name"] == workload.name.as_str()
            && target["kind"].as_str().unwrap_or("Deployment") == workload.kind.kind
    })
}

/// Gives the fields that a pointer matches their earlier values; null if they had none.
fn restore(value: &mut Json, before: &Json, pointer: &[&str]) {
    let Some((segment, rest)) = pointer.split_first() else { return value.clone_from(before) };
    let name = segment.replace("~1", "/").replace("~0", "~");
    let matches = |key: &str| name == "*" || name == key;
    match value {
        Json::Object(fields) => {
            for (key, child) in fields.iter_mut().filter(|(key, _)| matches(key)) {
                restore(child, &before[key], rest);
            }
        }
        Json::Array(items) => {
            for (index, item) in items.iter_mut().enumerate().filter(|(index, _)| matches(&index.to_string())) {
                let mut earlier = before.as_array().into_iter().flatten();
                let same = match item.get("name") {
                    Some(name) => earlier.find(|other| other["name"] == *name),
                    None => earlier.nth(index),
                };
                restore(item, same.unwrap_or(&Json::Null), rest);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use proto_model::object::identity;
    use proto_model::variant::Ignore;
    use serde_json::json;

    use super::*;

    fn web(image: &str) -> Objects {
        let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
            "spec": {"replicas": 1, "template": {"spec": {"containers": [{"name": "app", "image": image}]}}}});
        [(identity(&web).unwrap(), web)].into()
    }

    #[test]
    fn an_ignored_change_is_named_and_restarts_nothing() {
        let image = "/spec/template/spec/containers/*/image";
        let cases =
            [(image, false, false), ("/spec", false, false), (image, true, true), ("/spec/replicas", false, true)];
        for (pointer, drift_only, is_applied) in cases {
            let ignore = vec![Ignore { fields: vec![pointer.into()], drift_only, ..Ignore::default() }];
            let mut change = super::super::differences(&web("web:1"), &web("web:2")).pop().unwrap();
            mark(&mut change, &web("web:1"), &web("web:2"), &Settings { ignore, ..Settings::default() });
            assert_eq!([change.not_applied.is_empty(), change.restarts], [is_applied; 2], "{pointer}");
        }
    }
}

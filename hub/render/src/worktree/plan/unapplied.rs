//! Finds the changes in Git that a spoke will not apply to an existing object, and the edits that it will overwrite.

use std::collections::BTreeMap;

use hub_desired::ignored_fields;
use proto_model::variant::Settings;
use proto_model::{Identity, restart};
use serde_json::Value as Json;

use super::{ChangeKind, ObjectChange};

type Objects = BTreeMap<Identity, Json>;

pub(super) fn mark(change: &mut ObjectChange, old: &Objects, new: &Objects, settings: &Settings) {
    let Some((before, after)) = old.get(&change.object).zip(new.get(&change.object)) else { return };
    let ignored = ignored_fields::pointers(&change.object, after, settings);
    let cause = if ignored == [""] { "drover.dev/apply: createOnly" } else { "`ignore`" };
    let mut kept = Vec::from_iter(ignored.into_iter().map(|pointer| (pointer, cause)));
    if before["spec"]["replicas"] != after["spec"]["replicas"] && is_autoscaled(&change.object, new) {
        kept.push(("/spec/replicas", "its autoscaler"));
    }
    if kept.is_empty() {
        return;
    }
    let mut applied = after.clone();
    for (pointer, cause) in kept {
        let wanted = applied;
        applied = ignored_fields::updated(before, &wanted, &[pointer]);
        if wanted != applied {
            let subject = if pointer.is_empty() { "this change" } else { pointer };
            change.warnings.push(format!("{subject} is not applied where the object exists, because of {cause}"));
        }
    }
    change.restarts &= restart::replaces_pods(before, &applied);
}

/// Warns where edits that `ignore` has tolerated will be overwritten. `changes` stays sorted by object.
pub(super) fn add_resets(changes: &mut Vec<ObjectChange>, old: &Objects, new: &Objects, [was, now]: [&Settings; 2]) {
    for (identity, before) in old {
        let rules = Vec::from_iter(was.ignore.iter().filter(|rule| rule.selects(identity, before)));
        let Some(after) = new.get(identity).filter(|_| !rules.is_empty()) else { continue };
        if before == after && rules == Vec::from_iter(now.ignore.iter().filter(|rule| rule.selects(identity, after))) {
            continue;
        }
        let mut reset: Vec<&str> = rules.iter().flat_map(|rule| &rule.fields).map(|pointer| &**pointer).collect();
        if rules.iter().any(|rule| rule.fields.is_empty()) {
            reset = vec![""];
        }
        let kept = ignored_fields::pointers(identity, after, now);
        reset.retain(|pointer| !kept.iter().any(|other| format!("{pointer}/").starts_with(&format!("{other}/"))));
        for pointer in reset {
            let position = changes.binary_search_by(|change| change.object.cmp(identity)).unwrap_or_else(|position| {
                changes.insert(position, ObjectChange::new(ChangeKind::Changed, identity));
                position
            });
            let subject = if pointer.is_empty() { "this object" } else { pointer };
            changes[position].warnings.push(format!("edits to {subject} in the cluster are replaced by Git's values"));
        }
    }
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
    fn a_rule_that_goes_is_a_change_and_one_that_widens_is_not() {
        let ignoring = |pointer: &str| Settings {
            ignore: vec![Ignore { fields: vec![pointer.into()], ..Ignore::default() }],
            ..Settings::default()
        };
        for (now, count) in [(Settings::default(), 1), (ignoring("/spec"), 0), (ignoring("/spec/replicas"), 0)] {
            let mut changes = Vec::new();
            add_resets(&mut changes, &web("web:1"), &web("web:1"), [&ignoring("/spec/replicas"), &now]);
            assert_eq!(changes.iter().flat_map(|change| &change.warnings).count(), count);
        }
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
            assert_eq!([change.warnings.is_empty(), change.restarts], [is_applied; 2], "{pointer}");
        }
    }
}

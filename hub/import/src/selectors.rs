//! Set operations on label selectors. Fleet applies only the first matching customization and Drover applies every
//! matching override, so the selectors are made disjoint.

use std::collections::BTreeMap;

use hub_desired::source::selector::{Expression, Operator, Selector};
use serde_json::Value as Json;

use crate::finding::Finding;
use crate::object::Field;

/// Selectors cannot match a cluster's name, so each imported cluster has it as a label.
pub(crate) const NAME_LABEL: &str = "cluster-name";

pub(crate) fn labelled(key: &str, value: &str) -> Selector {
    Selector { match_labels: BTreeMap::from([(key.to_owned(), value.to_owned())]), ..Selector::default() }
}

pub(crate) fn parse(field: &Field<'_>, value: &Json) -> Result<Selector, Finding> {
    let parsed = serde_json::from_value::<Option<Selector>>(without_nulls(value)).map_err(|error| error.to_string());
    let checked = parsed.map(Option::unwrap_or_default).and_then(|selector| {
        selector.check().map_err(|error| error.to_string())?;
        Ok(selector)
    });
    checked.map_err(|error| field.skip(&format!("invalid label selector: {error}; correct it and import again")))
}

/// Kubernetes takes a field without a value for absent. A label without one stays an error.
fn without_nulls(value: &Json) -> Json {
    match value {
        Json::Array(items) => items.iter().map(without_nulls).collect(),
        Json::Object(fields) => {
            let present = fields.iter().filter(|(_, value)| !value.is_null());
            let inner = |value: &Json| if value.is_array() { without_nulls(value) } else { value.clone() };
            present.map(|(key, value)| (key.clone(), inner(value))).collect()
        }
        _ => value.clone(),
    }
}

/// The only cluster that a selector can match.
pub(crate) fn named_cluster(selector: &Selector) -> Option<&str> {
    selector.match_labels.get(NAME_LABEL).map(String::as_str)
}

pub(crate) fn with(selector: &Selector, key: &str, operator: Operator, values: &[String]) -> Selector {
    let mut both = selector.clone();
    let expression = Expression { key: key.to_owned(), operator, values: values.to_vec() };
    let same_key = |known: &&mut Expression| known.key == key && known.operator == Operator::NotIn;
    match (operator, values, both.match_expressions.iter_mut().find(same_key)) {
        (Operator::In, [value], _) if selector.match_labels.get(key).is_none_or(|known| known == value) => {
            both.match_labels.insert(key.to_owned(), value.clone());
        }
        (Operator::NotIn, _, Some(known)) => {
            known.values.extend_from_slice(values);
            known.values.sort();
            known.values.dedup();
        }
        _ if selector.match_expressions.contains(&expression) => {}
        _ => both.match_expressions.push(expression),
    }
    both
}

pub(crate) fn requirements(selector: &Selector) -> Vec<Expression> {
    let labels = selector.match_labels.iter();
    let labels =
        labels.map(|(key, value)| Expression { key: key.clone(), operator: Operator::In, values: vec![value.clone()] });
    labels.chain(selector.match_expressions.iter().cloned()).collect()
}

/// Whether some set of labels matches. It is enough to try each named value, another value, and no value.
fn can_match(selector: &Selector) -> bool {
    let all = requirements(selector);
    all.iter().all(|first| {
        let same_key = || all.iter().filter(|other| other.key == first.key);
        let named = same_key().flat_map(|one| &one.values).map(|value| Some(value.as_str()));
        named.chain([Some("\0"), None]).any(|value| {
            same_key().all(|one| {
                let is_listed = one.values.iter().any(|listed| Some(listed.as_str()) == value);
                match one.operator {
                    Operator::In => is_listed,
                    Operator::NotIn => !is_listed,
                    Operator::Exists => value.is_some(),
                    Operator::DoesNotExist => value.is_none(),
                }
            })
        })
    })
}

/// `None` if no cluster can match both.
pub(crate) fn intersect(first: &Selector, second: &Selector) -> Option<Selector> {
    if first.match_labels.iter().any(|(key, value)| second.match_labels.get(key).is_some_and(|other| other != value)) {
        return None;
    }
    let add = |both: Selector, one: &Expression| with(&both, &one.key, one.operator, &one.values);
    Some(requirements(second).iter().fold(first.clone(), add)).filter(can_match)
}

pub(crate) fn overlap(first: &[Selector], second: &[Selector]) -> bool {
    first.iter().any(|one| second.iter().any(|other| intersect(one, other).is_some()))
}

/// Disjoint selectors for the clusters that match one of `selectors` and not `removed`.
pub(crate) fn subtract(selectors: &[Selector], removed: &Selector) -> Vec<Selector> {
    let mut parts = Vec::new();
    for selector in selectors {
        if intersect(selector, removed).is_none() {
            parts.push(selector.clone());
            continue;
        }
        let mut rest = selector.clone();
        for Expression { key, operator, values } in requirements(removed) {
            let opposite = match operator {
                Operator::In => Operator::NotIn,
                Operator::NotIn => Operator::In,
                Operator::Exists => Operator::DoesNotExist,
                Operator::DoesNotExist => Operator::Exists,
            };
            parts.extend(Some(with(&rest, &key, opposite, &values)).filter(can_match));
            rest = with(&rest, &key, operator, &values);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn subtraction_matches_each_remaining_cluster_once() {
        let rule = |key, operator, values: &[&str]| json!({"key": key, "operator": operator, "values": values});
        let selectors = [
            json!({}),
            json!({"matchLabels": {"a": "1"}}),
            json!({"matchLabels": {"a": "2", "b": "1"}}),
            json!({"matchExpressions": [rule("a", "NotIn", &["1"]), rule("b", "Exists", &[])]}),
            json!({"matchExpressions": [rule("a", "In", &["1", "2"]), rule("b", "DoesNotExist", &[])]}),
        ]
        .map(|selector| serde_json::from_value::<Selector>(selector).unwrap());
        let values = ["", "1", "2", "3"];
        for (a, b) in values.iter().flat_map(|a| values.map(|b| (*a, b))) {
            let labels = [("a", a), ("b", b)].into_iter().filter(|(_, value)| !value.is_empty());
            let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            for (kept, removed) in selectors.iter().flat_map(|kept| selectors.iter().map(move |other| (kept, other))) {
                let parts = subtract(std::slice::from_ref(kept), removed);
                let expected = usize::from(kept.matches(&labels) && !removed.matches(&labels));
                assert_eq!(parts.iter().filter(|part| part.matches(&labels)).count(), expected, "{parts:?}");
                let both = intersect(kept, removed).is_some_and(|both| both.matches(&labels));
                assert_eq!(both, kept.matches(&labels) && removed.matches(&labels));
            }
        }
    }
}

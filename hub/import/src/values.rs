//! Merges and splits Helm values, and parses `--set` arguments.

use hub_desired::limits;
use hub_desired::source::yaml;
use proto_model::json_pointer;
use serde_json::{Map, Value as Json};

pub(crate) type Values = Map<String, Json>;

/// Helm refuses larger list indexes.
const SET_INDEX_MAX: usize = 65_536;

pub(crate) fn merge(values: &mut Values, later: &Values) {
    for (key, value) in later {
        match (values.get_mut(key), value) {
            (Some(Json::Object(known)), Json::Object(value)) => merge(known, value),
            _ => drop(values.insert(key.clone(), value.clone())),
        }
    }
}

/// Removes the values that `other` sets.
pub(crate) fn remove(values: &mut Values, other: &Values) {
    values.retain(|key, value| match (value, other.get(key)) {
        (Json::Object(value), Some(Json::Object(other))) => {
            remove(value, other);
            !value.is_empty()
        }
        (_, other) => other.is_none(),
    });
}

/// The values that are equal in both.
pub(crate) fn common(first: &Values, second: &Values) -> Values {
    let shared = first.iter().filter_map(|(key, value)| match (value, second.get(key)?) {
        (one, other) if one == other => Some((key.clone(), one.clone())),
        (Json::Object(one), Json::Object(other)) => {
            Some(common(one, other)).filter(|both| !both.is_empty()).map(|both| (key.clone(), both.into()))
        }
        _ => None,
    });
    shared.collect()
}

/// `None` unless the text is a YAML map or empty. The parser's error is dropped, because it can quote a value.
pub(crate) fn parse(text: &str) -> Option<Values> {
    let (documents, _) = yaml::read_lenient(text.as_bytes()).ok()?;
    let mut values = Values::new();
    for document in documents.iter().filter(|document| !document.root.is_null()) {
        merge(&mut values, document.root.to_json().as_object()?);
    }
    Some(values)
}

/// Like [`parse`], as Flux reads a ConfigMap. Unlike Helm, it adds no line break to a block scalar that ends the text.
pub(crate) fn parse_unterminated(text: &str) -> Option<Values> {
    const MARK: char = '\u{e000}';
    let mut values = Json::from(parse(text)?);
    if text.rsplit('\n').next().is_some_and(|line| !line.trim().is_empty()) {
        let mut marked = Json::from(parse(&format!("{text}{MARK}")).unwrap_or_default());
        visit_strings(&mut marked, "", &mut |pointer, scalar| {
            let content = scalar.as_str().and_then(|text| text.strip_suffix('\n')?.strip_suffix(MARK));
            if let (Some(content), Some(value)) = (content, values.pointer_mut(pointer)) {
                *value = content.into();
            }
        });
    }
    values.as_object().cloned()
}

/// Calls `change` with the JSON pointer of every string, and the string.
pub(crate) fn visit_strings(value: &mut Json, pointer: &str, change: &mut impl FnMut(&str, &mut Json)) {
    match value {
        Json::String(_) => change(pointer, value),
        Json::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                visit_strings(item, &format!("{pointer}/{index}"), change);
            }
        }
        Json::Object(map) => {
            for (key, item) in map {
                visit_strings(item, &json_pointer::child(pointer, key), change);
            }
        }
        _ => {}
    }
}

/// The JSON pointer of the first key that contains `part`.
pub(crate) fn find_key(value: &Json, pointer: &str, part: &str) -> Option<String> {
    match value {
        Json::Array(items) => {
            items.iter().enumerate().find_map(|(index, item)| find_key(item, &format!("{pointer}/{index}"), part))
        }
        Json::Object(map) => map.iter().find_map(|(key, item)| {
            let pointer = json_pointer::child(pointer, key);
            if key.contains(part) { Some(pointer) } else { find_key(item, &pointer, part) }
        }),
        _ => None,
    }
}

/// Gives a `--set` value the type that Helm would.
pub(crate) fn typed(text: &str, is_string: bool) -> Json {
    if let Some(items) = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
        return items.split(',').filter(|item| !item.is_empty()).map(|item| typed(item, is_string)).collect();
    }
    let text = text.replace("\\,", ",");
    match (text.to_lowercase().as_str(), text.parse::<i64>()) {
        _ if is_string => text.into(),
        ("true", _) => true.into(),
        ("false", _) => false.into(),
        ("null", _) => Json::Null,
        (_, Ok(number)) if text == "0" || !text.starts_with('0') => number.into(),
        _ => text.into(),
    }
}

/// `--set` gives a template an integer, but a values file a float, which Go prints as `1e+06` from a million on. Makes
/// such numbers text, and returns the advice for a finding if there was one.
pub(crate) fn quote_large_integers(value: &mut Json) -> Option<&'static str> {
    if let Json::Array(items) = value {
        return items.iter_mut().filter_map(quote_large_integers).max();
    }
    *value = value.as_i64().filter(|number| number.unsigned_abs() >= 1_000_000)?.to_string().into();
    Some("the number is quoted, so that a template prints no exponent; unquote it if the chart passes it to toYaml")
}

/// A `--set` path up to its first list, as a JSON pointer, and the index in that list.
pub(crate) fn until_list(path: &str) -> (String, Option<usize>) {
    let (keys, rest) = path.split_once('[').unwrap_or((path, ""));
    let keys = keys.replace("\\.", "\0");
    let pointer =
        keys.split('.').fold(String::new(), |pointer, key| json_pointer::child(&pointer, &key.replace('\0', ".")));
    (pointer, rest.split_once(']').and_then(|(index, _)| index.parse().ok()))
}

/// Sets a value at a `--set` path such as `a.b\.c[0].d`. `None` if the path is invalid.
pub(crate) fn set(values: &mut Values, path: &str, value: Json) -> Option<()> {
    let mut root = Json::Object(values.clone());
    let mut slot = &mut root;
    let path = path.replace("\\.", "\0");
    if path.split(['.', '[']).count() > limits::DOCUMENT_DEPTH_MAX {
        return None;
    }
    for step in path.split('.') {
        let mut parts = step.split('[');
        let key = parts.next().filter(|key| !key.is_empty())?.replace('\0', ".");
        if !slot.is_object() {
            *slot = Values::new().into();
        }
        slot = slot.as_object_mut()?.entry(key).or_insert(Json::Null);
        for index in parts {
            let index = index.strip_suffix(']')?.parse::<usize>().ok().filter(|index| *index <= SET_INDEX_MAX)?;
            if !slot.is_array() {
                *slot = Json::Array(Vec::new());
            }
            let items = slot.as_array_mut()?;
            items.resize(items.len().max(index + 1), Json::Null);
            slot = items.get_mut(index)?;
        }
    }
    *slot = value;
    *values = root.as_object()?.clone();
    Some(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn set_follows_helm() {
        let mut values = Values::new();
        for (path, text) in [("a.b\\.c", "007"), ("a.n", "7"), ("list[1].on", "True"), ("tags", "{x,2}")] {
            set(&mut values, path, typed(text, false)).unwrap();
        }
        let expected = json!({"a": {"b.c": "007", "n": 7}, "list": [null, {"on": true}], "tags": ["x", 2]});
        assert_eq!(Json::from(values.clone()), expected);
        for path in ["", "a..b", "a[x]", "a[99999999]"] {
            assert_eq!(set(&mut values, path, Json::Null), None, "{path}");
        }
    }

    #[test]
    fn common_values_and_the_rest_merge_into_the_original() {
        let all = ["{a: {b: 1, c: 2}, d: [1], e: {}, f: null}", "{a: {b: 1, c: {x: 1}}, d: [2], e: {y: 1}, f: null}"];
        let all = all.map(|text| parse(text).unwrap());
        let shared = common(&all[0], &all[1]);
        assert_eq!(Json::from(shared.clone()), json!({"a": {"b": 1}, "f": null}));
        for original in all {
            let (mut rest, mut merged) = (original.clone(), shared.clone());
            remove(&mut rest, &shared);
            merge(&mut merged, &rest);
            assert_eq!(merged, original);
        }
    }
}

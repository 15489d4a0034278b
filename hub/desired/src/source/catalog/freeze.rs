//! The spec of a Freeze, and its validation. Its doc comments are the schema descriptions.
//!
//! **Invariant:** a mistake never ends a freeze. An invalid Freeze keeps its last valid version, and none is removed while
//! an invalid document could be its successor. One that was never valid holds the clusters of its selector.

use std::collections::BTreeSet;

use proto_model::{name, time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::policy_spec::Window;
use super::validate::Finding;
use super::{Catalog, Declared, Defect, full_name};
use crate::limits;
use crate::source::selector::Selector;
use crate::source::window;
use crate::source::yaml::{Node, from_node};

/// Keeps the changes of all sources from some clusters. Only the root source can declare one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FreezeSpec {
    /// The clusters to freeze; `{}` for all.
    pub selector: Selector,
    /// Shown to everyone whose change waits.
    pub reason: String,
    /// The start, with its UTC offset, such as `2026-11-27T00:00:00+01:00`. Defaults to now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The end, with its UTC offset. Without one, the freeze lasts until it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// Freezes only at these recurring times between `from` and `until`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recurring: Vec<Window>,
    /// Bundles that are still deployed, as `SOURCE/NAME`, or `NAME` in the root source.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub except_bundles: BTreeSet<String>,
}

impl FreezeSpec {
    /// `from` and `until` in Unix milliseconds.
    #[must_use]
    pub fn bounds(&self) -> (Option<u64>, Option<u64>) {
        let millis = |text: &Option<String>| time::parse_unix_secs(text.as_deref()?).map(|secs| secs * 1_000);
        (millis(&self.from), millis(&self.until))
    }

    /// Each invalid field, with the reason.
    #[must_use]
    pub fn errors(&self) -> Vec<(String, String)> {
        let mut errors = Vec::new();
        let mut add = |field: &str, error: Option<String>| errors.extend(error.map(|error| (field.to_owned(), error)));
        add("selector", self.selector.check_without_facts().err());
        let max = proto_model::limits::REASON_BYTES_MAX;
        let is_invalid = self.reason.trim().is_empty() || self.reason.len() > max;
        add("reason", is_invalid.then(|| format!("a freeze needs a reason of 1 to {max} bytes")));
        let (from, until) = self.bounds();
        for (field, text, millis) in [("from", &self.from, from), ("until", &self.until, until)] {
            let unreadable = text.as_deref().filter(|_| millis.is_none());
            add(
                field,
                unreadable.map(|text| format!("{field} {}; write it like 2026-11-27T00:00:00+01:00", time_error(text))),
            );
        }
        let is_reversed = from.zip(until).is_some_and(|(from, until)| until <= from);
        add("until", is_reversed.then(|| "until must be later than from".into()));
        for (index, one) in self.recurring.iter().enumerate() {
            add(&format!("recurring.{index}"), window::check(one).err());
        }
        for bundle in &self.except_bundles {
            let checked = match bundle.split_once('/') {
                Some((source, bundle)) => name::check_source(source).and_then(|()| name::check_bundle(bundle)),
                None => name::check_bundle(bundle),
            };
            add("exceptBundles", checked.err().map(|error| error.to_string()));
        }
        let max = limits::FREEZE_BYTES_MAX;
        let is_large = serde_json::to_vec(self).map_or(usize::MAX, |bytes| bytes.len()) > max;
        add("selector", is_large.then(|| format!("the freeze is larger than {max} bytes; shorten or split it")));
        errors
    }

    /// The stored form: excepted bundles have their full names, and the reason is one line.
    #[must_use]
    pub fn normalized(&self, root_source: &str) -> Self {
        Self {
            except_bundles: self.except_bundles.iter().map(|name| full_name(root_source, name)).collect(),
            reason: self.reason.trim().replace(char::is_control, " "),
            ..self.clone()
        }
    }
}

/// Names the wrong part of a time.
fn time_error(text: &str) -> &'static str {
    let has_shape = |part: &str, shape: &str| part.replace(|c: char| c.is_ascii_digit(), "0") == shape;
    let exists = |time: String| time::parse_unix_secs(&time).is_some();
    let (date, clock) = (text.get(..10).unwrap_or_default(), text.get(11..16).unwrap_or_default());
    if has_shape(date, "0000-00-00") && !exists(format!("{date}T00:00:00Z")) {
        "has a month or day that does not exist"
    } else if has_shape(clock, "00:00") && !exists(format!("2000-01-01T{clock}:00Z")) {
        "has a time of day after 23:59"
    } else {
        "is not a time with a UTC offset"
    }
}

/// An invalid spec without the fields that are at fault. Each of them only narrows a freeze. `None` if the selector is
/// unreadable.
pub(super) fn readable_part(node: &Node) -> Option<FreezeSpec> {
    fn field<T: serde::de::DeserializeOwned>(node: &Node, name: &str) -> Option<T> {
        from_node(node.get(name)?).ok()
    }
    let mut spec = FreezeSpec {
        selector: field(node, "selector")?,
        reason: "its declaration has a defect; see `drover get sources`".into(),
        from: field(node, "from"),
        until: field(node, "until"),
        recurring: field(node, "recurring").unwrap_or_default(),
        except_bundles: field(node, "exceptBundles").unwrap_or_default(),
    };
    // Either time may be the wrong one.
    if matches!(spec.bounds(), (Some(from), Some(until)) if until <= from) {
        spec.from = None;
        spec.until = None;
    }
    for (field, _) in spec.errors() {
        match field.split('.').next()? {
            "from" => spec.from = None,
            "until" => spec.until = None,
            "recurring" => spec.recurring.clear(),
            "exceptBundles" => spec.except_bundles.clear(),
            _ => return None,
        }
    }
    Some(spec)
}

/// `lint` says this too, although the hub may know a valid version.
const WITHOUT_VALID_VERSION: &str =
    "holds its clusters without the fields that are invalid, or extends a valid version that the hub has read,";

/// Returns the Freeze to enforce in place of an invalid one, with a note. `None` if its last valid version applies.
pub(super) fn stand_in(partial: Declared<FreezeSpec>, last: &Catalog) -> Option<(Declared<FreezeSpec>, Defect)> {
    let note = |effect: &str| {
        partial.defect("spec", format!("Freeze {} {effect} until this document is fixed", partial.name)).as_note()
    };
    let Some(valid) = last.freezes.get(&partial.name).filter(|last| last.spec.reason != partial.spec.reason) else {
        return Some((partial.clone(), note(WITHOUT_VALID_VERSION)));
    };
    // The edit may have been meant to extend it, at either end.
    let (start, end) = valid.spec.bounds();
    let (new_start, new_end) = partial.spec.bounds();
    let mut spec = valid.spec.clone();
    if new_start < start {
        spec.from.clone_from(&partial.spec.from);
    }
    if new_end.unwrap_or(u64::MAX) > end.unwrap_or(u64::MAX) {
        spec.until.clone_from(&partial.spec.until);
    }
    (spec != valid.spec).then(|| {
        (Declared { spec, ..valid.clone() }, note("keeps its last valid version, also outside that version's times,"))
    })
}

pub(super) fn validate(item: &Declared<FreezeSpec>, out: &mut Vec<Finding>) {
    let errors = item.spec.errors().into_iter();
    out.extend(errors.map(|(field, message)| Finding::defect(item.line_of(&format!("spec.{field}")), message)));
}

/// Keeps the freezes that have disappeared, because the invalid document may be one of them under another name.
pub(super) fn keep_missing(catalog: &mut Catalog, last: &Catalog, file: &str, line: u32) -> Vec<Defect> {
    let mut notes = Vec::new();
    for (name, item) in &last.freezes {
        if !catalog.freezes.contains_key(name) {
            catalog.freezes.insert(name.clone(), item.clone());
            let message = format!("Freeze {name} keeps its last valid version until this document is fixed");
            notes.push(Defect::new(file, line, message).as_note());
        }
    }
    notes
}

/// Notes likely typos. They are no defects, because a cluster or bundle may come later.
pub(super) fn notes(catalog: &Catalog) -> Vec<Defect> {
    let mut notes = Vec::new();
    for item in catalog.freezes.values() {
        let clusters = &catalog.clusters;
        if !clusters.is_empty() && !clusters.values().any(|cluster| item.spec.selector.matches(&cluster.labels)) {
            let message = format!("Freeze {} matches no declared cluster; check its selector", item.name);
            notes.push(item.defect("spec.selector", message).as_note());
        }
        let names = item.spec.except_bundles.iter().map(|name| full_name(&item.source, name));
        for name in names.filter(|name| !catalog.bundles.contains_key(name) && !catalog.held.contains_key(name)) {
            if !catalog.sources.contains_key(name.split('/').next().unwrap_or_default()) {
                notes.push(item.defect("spec.exceptBundles", format!("there is no bundle {name} to except")).as_note());
            }
        }
    }
    notes
}

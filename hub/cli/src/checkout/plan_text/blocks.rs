//! Merges changes that differ only in cluster variables into one block with examples.

use std::collections::BTreeMap;

use super::change_note;
use crate::output::field_diff::field_lines;
use crate::output::plan::{Change, Object};

const EXAMPLES_MAX: usize = 3;

/// One edit of a bundle and the clusters that it affects.
pub(super) struct Block<'a> {
    pub(super) bundle: &'a str,
    pub(super) clusters: Vec<String>,
    /// Tells the reader that the entries are examples.
    pub(super) note: Option<String>,
    pub(super) entries: Vec<Entry<'a>>,
}

/// An object and the lines that describe its changed fields.
pub(super) struct Entry<'a> {
    pub(super) object: &'a Object,
    pub(super) title: String,
    pub(super) lines: Vec<String>,
}

pub(super) fn fold(changes: &[Change]) -> Vec<Block<'_>> {
    let mut first_index = BTreeMap::new();
    let mut groups: BTreeMap<usize, Vec<&Change>> = BTreeMap::new();
    for (index, change) in changes.iter().enumerate() {
        let first = *first_index.entry((&change.bundle, change.fold)).or_insert(index);
        groups.entry(first).or_default().push(change);
    }
    groups.values().filter_map(|group| block(group)).collect()
}

fn block<'a>(group: &[&'a Change]) -> Option<Block<'a>> {
    let first = *group.first()?;
    let mut clusters: Vec<String> = group.iter().flat_map(|change| &change.clusters).cloned().collect();
    clusters.sort();
    let note = (group.len() > 1).then(|| {
        format!("{} results that differ only in variables; examples follow, `-o json` lists all", group.len())
    });
    let entries = first.objects.iter().enumerate().flat_map(|(index, object)| entries(group, index, object));
    Some(Block { bundle: &first.bundle, clusters, note, entries: entries.collect() })
}

/// Describes the object at `index`. All changes of a group have the same number of objects and fields.
fn entries<'a>(group: &[&'a Change], index: usize, first: &'a Object) -> Vec<Entry<'a>> {
    let entry = |object: &'a Object, label: &str, lines: Vec<String>| Entry {
        object,
        title: format!("{}{}{label}", object.object, change_note(object)),
        lines: object.warnings.iter().map(|text| format!("warning: {text}")).chain(lines).collect(),
    };
    if group.iter().filter_map(|change| change.objects.get(index)).any(|other| other.object != first.object) {
        return examples(group, |change| change.objects.get(index))
            .into_iter()
            .map(|(object, label)| entry(object, &label, object.fields.iter().flat_map(field_lines).collect()))
            .collect();
    }
    let mut lines = Vec::new();
    for field_index in 0..first.fields.len() {
        for (field, label) in examples(group, |change| change.objects.get(index)?.fields.get(field_index)) {
            let mut described = field_lines(field).into_iter();
            lines.extend(described.next().map(|heading| heading + &label));
            lines.extend(described);
        }
    }
    vec![entry(first, "", lines)]
}

/// The first distinct values of one part of the changes, each labelled with a cluster unless all agree.
fn examples<'a, T: PartialEq>(group: &[&'a Change], part: impl Fn(&'a Change) -> Option<T>) -> Vec<(T, String)> {
    let mut found: Vec<(T, String)> = Vec::new();
    for (value, cluster) in group.iter().filter_map(|&change| part(change).zip(change.clusters.first())) {
        if found.len() < EXAMPLES_MAX && found.iter().all(|(known, _)| *known != value) {
            found.push((value, format!(" (in {cluster})")));
        }
    }
    if let [(_, label)] = found.as_mut_slice() {
        label.clear();
    }
    found
}

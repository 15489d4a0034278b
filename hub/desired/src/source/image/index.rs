//! Reads the versions of charts from a repository's `index.yaml`.
//!
//! A public index can have tens of megabytes, so this builds no tree and keeps only the charts that are asked for.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{Event, Parser};

use crate::limits;

/// By chart and version, the digest that the index states; empty if it has none.
pub type Index = BTreeMap<String, BTreeMap<String, String>>;

/// A collection that has started and not ended.
enum Open {
    List,
    /// A mapping whose next node is a key.
    Key,
    /// A mapping whose next node is the value of this key.
    Value(String),
}

/// `None` unless all of the text is valid, because a part could lack the newest version.
#[must_use]
pub fn read(bytes: &[u8], charts: &BTreeSet<String>) -> Option<Index> {
    let text = str::from_utf8(bytes).ok()?.trim_start_matches('\u{feff}');
    let mut parser = Parser::new_from_str_with_options(text, granit_parser::options! { emit_comments: false });
    let (mut open, mut index, mut has_entries) = (Vec::new(), Index::new(), false);
    let (mut version, mut digest) = (None, None);
    while let Some(event) = parser.next_event() {
        let (event, _) = event.ok().filter(|_| open.len() <= limits::DOCUMENT_DEPTH_MAX)?;
        let value = match event {
            Event::MappingStart { .. } => {
                open.push(Open::Key);
                continue;
            }
            Event::SequenceStart { .. } => {
                open.push(Open::List);
                continue;
            }
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => open.pop().map(|_| String::new())?,
            Event::Scalar { value, .. } => value.to_string(),
            Event::Alias { .. } => String::new(),
            Event::StreamEnd { .. } => break,
            _ => continue,
        };
        match &open[..] {
            [Open::Value(top)] => has_entries |= top == "entries",
            [Open::Value(top), Open::Value(chart), Open::List, rest @ ..]
                if top == "entries" && charts.contains(chart) =>
            {
                match rest {
                    [Open::Value(field)] if field == "version" => version = Some(value.clone()),
                    [Open::Value(field)] if field == "digest" => digest = Some(value.clone()),
                    [] => {
                        let entry = version.take().zip(Some(digest.take().unwrap_or_default()));
                        index.entry(chart.clone()).or_default().extend(entry);
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        match open.last_mut() {
            Some(last @ Open::Key) => *last = Open::Value(value),
            Some(last @ Open::Value(_)) => *last = Open::Key,
            Some(Open::List) | None => {}
        }
    }
    has_entries.then_some(index)
}

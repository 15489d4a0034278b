//! Parses the dotenv and INI files that SOPS writes.

use crate::metadata::Flat;
use crate::{Error, Node};

/// The INI section of the keys that precede the first header.
pub(crate) const DEFAULT_SECTION: &str = "DEFAULT";

fn not_an_assignment(index: usize) -> Error {
    Error::Malformed(format!("line {} is not a key=value pair", index + 1))
}

pub(crate) fn read_dotenv(text: &str) -> Result<(Node, Flat), Error> {
    let (mut entries, mut metadata) = (Vec::new(), Flat::new());
    for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let (key, value) = line.split_once('=').ok_or_else(|| not_an_assignment(index))?;
        let value = value.replace("\\n", "\n");
        match key.strip_prefix("sops_") {
            Some(name) => drop(metadata.insert(name.into(), value)),
            None => entries.push((key.into(), Node::Text(value))),
        }
    }
    Ok((Node::Map(entries), metadata))
}

pub(crate) fn read_ini(text: &str) -> Result<Node, Error> {
    let mut sections = Vec::new();
    let (mut name, mut entries) = (DEFAULT_SECTION, Vec::new());
    let mut lines = text.trim_start_matches('\u{feff}').lines().enumerate();
    while let Some((index, line)) = lines.next() {
        let line = line.trim();
        if line.is_empty() || line.starts_with([';', '#']) {
            continue;
        }
        if let Some(next) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            sections.push((name.to_owned(), Node::Map(std::mem::take(&mut entries))));
            name = next;
            continue;
        }
        let quoted_key = line.strip_prefix('`').and_then(|rest| rest.split_once('`'));
        let pair = match quoted_key {
            Some((key, rest)) => rest.split_once('=').map(|(_, value)| (key, value)),
            None => line.split_once('='),
        };
        let (key, value) = pair.ok_or_else(|| not_an_assignment(index))?;
        let value = value.trim();
        let value = if let Some(first) = value.strip_prefix("\"\"\"") {
            let mut whole = first.to_owned();
            while !whole.ends_with("\"\"\"") {
                whole.push('\n');
                whole.push_str(lines.next().ok_or_else(|| not_an_assignment(index))?.1);
            }
            whole.truncate(whole.len() - 3);
            whole
        } else {
            let unquoted = ['`', '"'].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
            unquoted.unwrap_or(value).to_owned()
        };
        entries.push((key.trim().to_owned(), Node::Text(value)));
    }
    sections.push((name.to_owned(), Node::Map(entries)));
    Ok(Node::Map(sections))
}

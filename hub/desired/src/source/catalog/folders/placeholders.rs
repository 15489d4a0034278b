//! Replaces `${folder.…}` in the strings of a declaration.

use crate::source::yaml::{Data, Node};

const OPENING: &str = "${folder.";

/// An error has the line and the message.
pub(super) fn fill_all(node: &mut Node, folder: &str) -> Result<(), (u32, String)> {
    let line = node.line;
    match &mut node.data {
        Data::Text(text) => *text = fill(text, folder).map_err(|message| (line, message))?,
        Data::List(items) => items.iter_mut().try_for_each(|item| fill_all(item, folder))?,
        Data::Map(entries) => {
            for (key, value) in entries {
                if key.text.contains(OPENING) {
                    return Err((key.line, "a key cannot have a folder placeholder; use it in a value".into()));
                }
                fill_all(value, folder)?;
            }
        }
        Data::Null | Data::Bool(..) | Data::Number(..) => {}
    }
    Ok(())
}

pub(super) fn fill(text: &str, folder: &str) -> Result<String, String> {
    let (mut filled, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once(OPENING) {
        let (field, after) = after.split_once('}').ok_or("a folder placeholder lacks its closing }")?;
        filled += before;
        filled += &value(field, folder).ok_or_else(|| {
            let last = folder.matches('/').count();
            format!("{OPENING}{field}}} has no value for {folder}; use name, slug, path or a segment from 0 to {last}")
        })?;
        rest = after;
    }
    Ok(filled + rest)
}

fn value(field: &str, folder: &str) -> Option<String> {
    let name = folder.rsplit('/').next()?;
    Some(match field {
        "name" => name.to_owned(),
        "slug" => {
            name.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-").trim_matches('-').to_owned()
        }
        "path" => folder.to_owned(),
        index => folder.split('/').nth(index.parse().ok()?)?.to_owned(),
    })
}

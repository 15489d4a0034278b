//! Formats a changed field, shortening long values around the part that differs.

use proto_model::printable;
use serde_json::Value as Json;
use similar::{DiffTag, TextDiff};

use super::plan::Field;

const VALUE_CHARS_MAX: usize = 100;
/// Unchanged characters kept on each side of a difference.
const CONTEXT_CHARS: usize = 25;
/// Unchanged lines kept on each side of a difference.
const CONTEXT_LINES: usize = 2;

/// The first line names the field.
pub(crate) fn field_lines(field: &Field) -> Vec<String> {
    let path = &field.path;
    let line = match (&field.before, &field.after) {
        (Some(Json::String(before)), Some(Json::String(after))) if before.contains('\n') || after.contains('\n') => {
            return std::iter::once(path.clone()).chain(line_diff(before, after)).collect();
        }
        (Some(before), Some(after)) => {
            let (mut old, mut new) = (display(before), display(after));
            if old == new && before != after {
                // Only the type or a control character differs, which JSON notation shows.
                (old, new) = (before.to_string(), after.to_string());
            }
            format!("{path}: {} → {}", excerpt(&old, &new), excerpt(&new, &old))
        }
        (None, Some(after)) => format!("+ {path}: {}", excerpt(&display(after), "")),
        (Some(before), None) => format!("- {path}: {}", excerpt(&display(before), "")),
        (None, None) => path.clone(),
    };
    vec![line]
}

fn display(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), printable::line)
}

fn line_diff(before: &str, after: &str) -> Vec<String> {
    let old: Vec<&str> = before.split_inclusive('\n').collect();
    let new: Vec<&str> = after.split_inclusive('\n').collect();
    let mut lines = Vec::new();
    let mut push = |sign: char, side: &[&str], other: &[&str]| {
        for (index, line) in side.iter().enumerate() {
            // Lines added or removed in the same hunk shift a line's counterpart by at most this much.
            let shift = side.len().abs_diff(other.len());
            let nearby = other.iter().take(index + shift + 1).skip(index.saturating_sub(shift));
            let closest = nearby.max_by_key(|other| common_len(line.chars(), other.chars())).copied().unwrap_or("");
            lines.push(format!("{sign} {}", excerpt(line.trim_end_matches('\n'), closest.trim_end_matches('\n'))));
        }
    };
    for operation in TextDiff::from_slices(&old, &new).grouped_ops(CONTEXT_LINES).into_iter().flatten() {
        let removed = old.get(operation.old_range()).unwrap_or_default();
        let added = new.get(operation.new_range()).unwrap_or_default();
        if operation.tag() == DiffTag::Equal {
            push(' ', removed, &[]);
        } else {
            push('-', removed, added);
            push('+', added, removed);
        }
    }
    lines
}

/// Shortens a long `text`, keeping its first and last difference from `other`.
fn excerpt(text: &str, other: &str) -> String {
    let characters: Vec<char> = text.chars().collect();
    let length = characters.len();
    if length <= VALUE_CHARS_MAX {
        return text.to_owned();
    }
    let prefix = common_len(text.chars(), other.chars());
    let suffix = common_len(text.chars().rev(), other.chars().rev()).min(length.min(other.chars().count()) - prefix);
    let (start, end) = (prefix.saturating_sub(CONTEXT_CHARS), length - suffix.saturating_sub(CONTEXT_CHARS));
    let mut shown = String::new();
    shown.extend((start > 0).then_some('…'));
    if end - start > VALUE_CHARS_MAX {
        shown.extend(&characters[start..start + VALUE_CHARS_MAX / 2]);
        shown.push('…');
        shown.extend(&characters[end - VALUE_CHARS_MAX / 2..end]);
    } else {
        shown.extend(&characters[start..end]);
    }
    shown.extend((end < length).then_some('…'));
    shown
}

fn common_len(left: impl Iterator<Item = char>, right: impl Iterator<Item = char>) -> usize {
    left.zip(right).take_while(|(left, right)| left == right).count()
}

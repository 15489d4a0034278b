//! Writes YAML for people to edit. Each string is read back with the hub's parser, which follows YAML 1.1, and is
//! quoted unless it comes back the same.

use hub_desired::source::yaml;
use proto_model::printable;
use serde_json::{Map, Value as Json};

/// These keys come first, in this order. Others follow by name.
const ORDER: &str = "apiVersion kind metadata spec name op path include exclude namespace render repo oci chart version \
    releaseName valuesFiles selector target key operator resources bundle matchLabels";
/// These keys come last.
const LAST: [&str; 2] = ["targets", "overrides"];

/// Starts a string that stands for a scalar with comments. A manifest has no use for the character.
const COMMENTED: &str = "\0commented";

/// The comments of a scalar, without their `#`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Comment {
    /// It can have several lines.
    pub(crate) above: Option<String>,
    pub(crate) after: Option<String>,
}

impl Comment {
    /// A string that [`write`] turns into the value with these comments.
    pub(crate) fn attach(&self, value: &Json) -> String {
        format!("{COMMENTED}{}", serde_json::json!([value, self.above, self.after]))
    }

    /// A key that [`write`] turns into this one with these comments.
    pub(crate) fn attach_to_key(&self, key: &str) -> String {
        format!("{key}{}", self.attach(&Json::Null))
    }
}

/// Whether a string stands for a scalar with comments.
pub(crate) fn has_comment(text: &str) -> bool {
    text.starts_with(COMMENTED)
}

/// A key, and its comments.
fn split_key(key: &str) -> (&str, Option<String>, Option<String>) {
    let (key, comments) = key.split_once(COMMENTED).unwrap_or((key, ""));
    let (_, above, after): (Json, _, _) = serde_json::from_str(comments).unwrap_or_default();
    (key, above, after)
}

/// The lines of a scalar that has comments. `prefix` is its key or dash.
fn commented(prefix: &str, value: &Json) -> Option<Vec<String>> {
    let (value, above, after): (Json, Option<String>, Option<String>) =
        serde_json::from_str(value.as_str()?.strip_prefix(COMMENTED)?).ok()?;
    let written = value.as_str().map_or_else(|| value.to_string(), scalar);
    let after = after.map(|text| format!(" #{}", printable::line(&text))).unwrap_or_default();
    let above = above.map(|text| format!("#{}", printable::line(&text)));
    Some(above.into_iter().chain([format!("{prefix}{written}{after}")]).collect())
}

pub(crate) fn write(value: &Json) -> String {
    lines(value).iter().map(|line| format!("{line}\n")).collect()
}

fn lines(value: &Json) -> Vec<String> {
    match value {
        Json::Object(map) if !map.is_empty() => entries(map).flat_map(|(key, value)| entry(key, value)).collect(),
        Json::Array(items) if !items.is_empty() => {
            items.iter().flat_map(|item| commented("- ", item).unwrap_or_else(|| hang("- ", lines(item)))).collect()
        }
        Json::String(text) => block(text).unwrap_or_else(|| vec![scalar(text)]),
        _ => vec![value.to_string()],
    }
}

fn entries(map: &Map<String, Json>) -> impl Iterator<Item = (&String, &Json)> {
    let mut entries: Vec<_> = map.iter().collect();
    entries.sort_by_key(|(key, _)| {
        let key = split_key(key).0;
        let first = ORDER.split(' ').position(|known| known == key);
        (LAST.iter().position(|known| *known == key), first.unwrap_or(usize::MAX))
    });
    entries.into_iter()
}

fn entry(key: &str, value: &Json) -> Vec<String> {
    let (key, above, after) = split_key(key);
    let comment = |text: &str| format!("#{}", printable::line(text));
    let (mut above, mut lines): (Vec<String>, _) =
        (above.iter().flat_map(|text| text.split('\n')).map(comment).collect(), plain_entry(key, value));
    // A bot's comments keep their places.
    match (after, lines.first_mut()) {
        (Some(after), Some(first)) if commented("", value).is_none() => *first += &format!(" {}", comment(&after)),
        (after, _) => above.extend(after.as_deref().map(comment)),
    }
    above.extend(lines);
    above
}

fn plain_entry(key: &str, value: &Json) -> Vec<String> {
    let (key, below) = (scalar(key), lines(value));
    match value {
        Json::Object(map) if !map.is_empty() => hang("", [format!("{key}:")].into_iter().chain(below).collect()),
        Json::Array(items) if !items.is_empty() => [format!("{key}:")].into_iter().chain(below).collect(),
        _ => commented(&format!("{key}: "), value).unwrap_or_else(|| hang(&format!("{key}: "), below)),
    }
}

/// Prefixes the first line and indents the others.
fn hang(prefix: &str, lines: Vec<String>) -> Vec<String> {
    let indent = |(index, line): (usize, String)| match index {
        0 => format!("{prefix}{line}"),
        _ if line.is_empty() => line,
        _ => format!("  {line}"),
    };
    lines.into_iter().enumerate().map(indent).collect()
}

fn reads_as(written: &str, text: &str) -> bool {
    let documents = yaml::read(format!("key: {written}\n").as_bytes()).unwrap_or_default();
    documents.first().and_then(|document| document.root.get("key")?.text()) == Some(text)
}

fn block(text: &str) -> Option<Vec<String>> {
    if !text.contains('\n') || printable::lines(text) != text {
        return None;
    }
    let header = if text.ends_with('\n') { "|" } else { "|-" };
    let lines: Vec<String> = [header].into_iter().chain(text.lines()).map(str::to_owned).collect();
    reads_as(&hang("", lines.clone()).join("\n"), text).then_some(lines)
}

fn scalar(text: &str) -> String {
    let is_simple = |letter: char| letter.is_ascii_alphanumeric() || "-_./:@+=".contains(letter);
    // Kustomize would read it as a timestamp.
    let is_date = text.split_once('-').is_some_and(|(year, _)| year.len() == 4 && year.parse::<u16>().is_ok());
    if text.chars().all(is_simple) && !is_date && !text.starts_with(['-', '=']) && reads_as(text, text) {
        return text.to_owned();
    }
    let escape = |letter: char| {
        let is_hidden = printable::is_control(letter) || matches!(letter, '\u{feff}' | '\u{fffe}' | '\u{ffff}');
        if is_hidden { format!("\\u{:04x}", u32::from(letter)) } else { letter.to_string() }
    };
    Json::from(text).to_string().chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn dates_are_quoted() {
        assert_eq!(write(&json!(["2025-05-25", "1.20-a"])), "- \"2025-05-25\"\n- 1.20-a\n");
    }

    #[test]
    fn the_hub_reads_back_what_was_written() {
        let texts = [
            "",
            "yes",
            "0644",
            "1_000",
            "1e3",
            "null",
            "a: b",
            "a:",
            "@a",
            "<<",
            "# a",
            "a\nb",
            "a\n\nb\n",
            " a\nb",
            "a\n\n",
            "\n",
            "a\r\nb",
            "a\n  \n",
            "\u{85}\u{2028}\u{7f}\u{feff}",
            "ü\t",
            "${x}",
            "---",
            "a\n---\nb\n",
        ];
        for text in texts {
            let value = json!({"list": [text, [text], {"a": text, "b": {}}], "map": {text: text}, "z": text});
            let written = write(&value);
            assert_eq!(yaml::read(written.as_bytes()).unwrap()[0].root.to_json(), value, "{written}");
        }
    }
}

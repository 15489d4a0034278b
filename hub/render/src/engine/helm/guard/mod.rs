//! Rewrites a chart so that Helm fails where it would call a random or time function. A run that succeeds then proves
//! that it called none, and needs no second run to compare with.
//!
//! | Template | Guarded |
//! |---|---|
//! | `randAlphaNum 8` | `fail 8` |
//! | `tpl .Values.a .` | `tpl (include "drover.guard.text" .Values.a) .` |
//! | `toYaml .` | `toYaml . \| include "drover.guard.data"` |
//!
//! Reading the chart would not be enough: `tpl` runs text that is computed from values and files, and most library charts
//! contain a random function that they seldom reach.
//!
//! **Invariant:** a guard either fails or returns its argument, and templates cannot catch a failure. So a guarded run that
//! succeeds has the output of the original chart.

mod functions;
#[cfg(test)]
mod tests;
pub(super) mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use functions::Class;
use tokens::{Token, argument_length, command_length};

const PREFIX: &str = "drover.guard";
const DEFINITIONS_FILE: &str = "templates/_drover.guard.tpl";
/// Bounds the time for one action, which is quadratic in its nesting.
const ACTION_TOKENS_MAX: usize = 1_000;

/// A byte range of a template, and its replacement.
type Edit = (Range<usize>, &'static str);

/// The files to replace or add, by their path in the chart. `None` if a guarded run would prove nothing, or is bound to
/// fail. `templates` are those of all subcharts too, and `other_files` are the remaining paths.
pub(super) fn rewrite<'a>(
    templates: &BTreeMap<&str, &[u8]>,
    other_files: impl Iterator<Item = &'a str>,
) -> Option<BTreeMap<String, String>> {
    let (mut names, mut repeats_names) = (BTreeSet::new(), false);
    for path in other_files {
        // Helm may find templates in an archive that was not unpacked.
        if path.ends_with(".tgz") {
            return None;
        }
        repeats_names |= !names.insert((owning_chart(path), file_name(path)));
    }
    let mut files = BTreeMap::new();
    for (path, bytes) in templates {
        let text =
            std::str::from_utf8(bytes).ok().filter(|text| !text.contains(PREFIX) && *path != DEFINITIONS_FILE)?;
        // A subchart can be disabled.
        let always_runs = path.starts_with("templates/") && !file_name(path).starts_with('_');
        let edits = edits(text, always_runs, repeats_names)?;
        if !edits.is_empty() {
            files.insert((*path).to_owned(), apply(text, edits));
        }
    }
    if !files.is_empty() {
        files.insert(DEFINITIONS_FILE.to_owned(), definitions());
    }
    Some(files)
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The folder of the subchart that a file belongs to.
fn owning_chart(path: &str) -> &str {
    let mut rest = path;
    while let Some((_, inside)) = rest.strip_prefix("charts/").and_then(|rest| rest.split_once('/')) {
        rest = inside;
    }
    &path[..path.len() - rest.len()]
}

fn edits(template: &str, always_runs: bool, repeats_names: bool) -> Option<Vec<Edit>> {
    let (mut edits, mut depth) = (Vec::new(), 0);
    for action in tokens::actions(template)? {
        for (index, token) in action.iter().enumerate().filter(|(_, token)| token.is_word()) {
            if action.len() > ACTION_TOKENS_MAX || has_unstable_field(token.text, repeats_names) {
                return None;
            }
            let name = token.text.split('.').next().unwrap_or_default();
            if !name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_') {
                continue;
            }
            let rest = &action[index + 1..];
            match functions::class(name)? {
                Class::Pure => {}
                Class::Unstable if name == "keys" && ignores_order(&action[..index], rest) => {}
                Class::Unstable if always_runs && depth == 0 => return None,
                Class::Unstable => edits.push((token.start..token.start + name.len(), "fail")),
                Class::Serializer => {
                    let end = action[index + command_length(rest)].end();
                    edits.push((end..end, r#" | include "drover.guard.data""#));
                }
                Class::Tpl => {
                    let text = &rest[..argument_length(rest)];
                    let (start, end) = (text.first()?.start, text.last()?.end());
                    edits.extend([(start..start, r#"(include "drover.guard.text" "#), (end..end, ")")]);
                }
            }
        }
        match action.first().map(|token| token.text) {
            Some("if" | "range" | "with" | "define" | "block") => depth += 1,
            Some("end") => depth -= 1,
            _ => {}
        }
    }
    Some(edits)
}

/// Helm lists its API versions in no fixed order, and picks any one of several files with the same name.
fn has_unstable_field(word: &str, repeats_names: bool) -> bool {
    word.ends_with(".APIVersions") || repeats_names && (word.ends_with(".AsConfig") || word.ends_with(".AsSecrets"))
}

/// Whether the result of the function between these tokens is sorted or counted at once.
fn ignores_order(before: &[Token<'_>], after: &[Token<'_>]) -> bool {
    let before: Vec<&str> = before.iter().rev().take(2).map(|token| token.text).collect();
    let after: Vec<&str> = after[command_length(after)..].iter().take(4).map(|token| token.text).collect();
    matches!(
        (&before[..], &after[..]),
        (_, ["|", "sortAlpha" | "len", ..] | ["|", "uniq", "|", "sortAlpha"]) | (["(", "sortAlpha" | "len"], [")", ..])
    )
}

fn apply(template: &str, mut edits: Vec<Edit>) -> String {
    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let (mut text, mut copied) = (String::new(), 0);
    for (range, replacement) in edits {
        text.push_str(&template[copied..range.start]);
        text.push_str(replacement);
        copied = range.end;
    }
    text + &template[copied..]
}

/// The guards. Text for `tpl` cannot be rewritten, so it passes only if each of its actions consists of pure tokens.
fn definitions() -> String {
    const TEMPLATE: &str = r#"
{{- define "drover.guard.text" }}
  {{- if contains "{{" . }}
    {{- if not (regexMatch `^(?:[^{]|\{[^{]|\{\{(?:TOKEN)*\}\})*\{?$` .) }}{{ fail "unstable" }}{{ end }}
    {{- if regexMatch `\.(?:APIVersions[^.]|AsConfig|AsSecrets)` . }}{{ fail "unstable" }}{{ end }}
  {{- end }}
  {{- . }}
{{- end }}
{{- define "drover.guard.data" }}
  {{- if or (contains "HelmVersion" .) (contains "helmversion" .) }}{{ fail "unstable" }}{{ end }}
  {{- . }}
{{- end }}
"#;
    let names = functions::PURE.replace(' ', "|");
    let token = format!(r#"[\s|(),:=-]|[.$]\w*|\b(?:\d+|{names})\b|"(?:[^"\\]|\\.)*"|\x60[^\x60]*\x60|/\*[^*]*\*/"#);
    TEMPLATE.replace("TOKEN", &token)
}

//! Collects the text that a chart or kustomization could compare a late value with.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use hub_desired::desired::{Engine, RenderInput, Values};
use hub_desired::source::tree::is_declaration;
use regex::{Regex, RegexBuilder};

use crate::engine::helm;
use crate::engine::input::{Read, archive_path};
use crate::limits;

/// Parts of the names of the template functions that look inside a string.
const STRING_FUNCTIONS: [&str; 8] = ["contains", "Prefix", "Suffix", "replace", "trimAll", "split", "trunc", "substr"];
const COMPARISONS: [&str; 5] = ["lt", "le", "gt", "ge", "semverCompare"];
/// A longer word is data, and is not searched for parts.
const SEGMENTS_MAX: usize = 12;
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// Greater lengths share a sample.
const LENGTH_MAX: usize = 128;

#[derive(Default)]
pub(super) struct Literals {
    /// In lower case, with their parts: `web-edge-1` also gives `edge-1` and `edge`.
    words: HashSet<String>,
    /// The quoted arguments of [`STRING_FUNCTIONS`].
    pub(super) fragments: BTreeSet<String>,
    /// The numbers and versions in lines with one of the [`COMPARISONS`].
    pub(super) bounds: BTreeSet<Vec<i128>>,
    /// The regular expressions of templates and schemas; `None` for an invalid one.
    pub(super) patterns: BTreeMap<String, Option<Regex>>,
    /// The length from which no `len` tells values apart; 0 if there is none.
    pub(super) length_cap: usize,
    /// Whether a template uses `.Files`.
    reads_files: bool,
    /// The paths that it could read, in lower case, one in each line.
    paths: String,
}

impl Literals {
    pub(super) fn of(input: &RenderInput, read: Read<'_>) -> Self {
        let mut literals = Self::default();
        let vendored = input.additions.vendored_charts.iter().map(|(digest, _)| archive_path(digest));
        let archives = input.archives().into_iter().map(|(.., digest)| archive_path(&digest)).chain(vendored);
        let paths = input.files.iter().map(|file| file.path.clone()).chain(archives);
        let folder = format!("{}/", input.path);
        let in_source = input.files.iter().map(|file| file.path.strip_prefix(folder.as_str()).unwrap_or(&file.path));
        let mut names: Vec<String> = in_source.map(str::to_lowercase).collect();
        for (path, bytes) in helm::unpack_all(paths.filter_map(|path| read(&path).map(|bytes| (path, bytes))).collect())
        {
            names.extend(path.split_once(".tgz/").map(|(_, inside)| inside.to_lowercase()));
            if !(is_declaration(&path) || path.ends_with(".md") || path.split('/').rev().nth(1) == Some("crds")) {
                literals.add(std::str::from_utf8(&bytes).unwrap_or_default());
            }
        }
        let own = if let Engine::Helm(helm) = &input.engine { Some(&**helm) } else { None };
        for helm in input.additions.inflations.iter().map(|one| &one.helm).chain(own) {
            literals.add(&helm.release);
            helm.values.iter().filter_map(Values::plain).for_each(|values| literals.add_json(&values));
        }
        input.patches.iter().for_each(|patch| literals.add_json(&patch.content));
        input.early.0.values().for_each(|value| literals.add(value.text()));
        literals.add(input.settings.namespace.as_deref().unwrap_or("default"));
        if literals.reads_files {
            names.retain(|name| !is_declaration(name));
            let paths = names.join("\n");
            words(&paths).for_each(|word| literals.add_word(word));
            literals.paths = paths;
        }
        literals
    }

    fn add_json(&mut self, value: &serde_json::Value) {
        // Values can hold templates, whose lines and quotes JSON escapes.
        self.add(&format!("{value:#}").replace("\": \"", "\n").replace("\\n", "\n").replace("\\\"", "\""));
    }

    pub(super) fn add(&mut self, text: &str) {
        let mut is_in_action = false;
        for line in text.lines().filter(|line| !line.trim_start().starts_with('#') || line.contains("{{")) {
            words(&line.to_lowercase()).for_each(|word| self.add_word(word));
            let start = if is_in_action { Some(0) } else { line.find("{{") };
            let code = start.map_or("", |start| &line[start..]);
            is_in_action = start.is_some() && line.rfind("}}").is_none_or(|end| line[end..].contains("{{"));
            self.reads_files |= code.contains("Files");
            if code.contains("len") {
                self.length_cap = self.length_cap.max(length_cap(code));
            }
            let is_full = self.fragments.len() + self.patterns.len() >= limits::LATE_LITERALS_MAX;
            if !is_full && STRING_FUNCTIONS.iter().any(|function| code.contains(function)) {
                self.fragments.extend(quoted(code).take(limits::LATE_LITERALS_MAX));
            }
            if self.bounds.len() < limits::LATE_LITERALS_MAX && words(code).any(|word| COMPARISONS.contains(&word)) {
                let bounds = words(code).filter_map(|word| numbers(word.trim_end_matches("-0")));
                self.bounds.extend(bounds.take(limits::LATE_LITERALS_MAX));
            }
            let in_schema = line.split("\"pattern\"").skip(1).filter_map(|rest| quoted(rest).next());
            for pattern in quoted(if code.contains("egex") { code } else { "" }).chain(in_schema) {
                if self.patterns.len() < limits::LATE_LITERALS_MAX {
                    let compile = |text: &String| RegexBuilder::new(text).size_limit(PATTERN_BYTES_MAX).build().ok();
                    self.patterns.entry(pattern).or_insert_with_key(compile);
                }
            }
        }
    }

    fn add_word(&mut self, word: &str) {
        if self.words.contains(word) || self.words.len() >= limits::LATE_WORDS_MAX {
            return;
        }
        let ends: Vec<usize> =
            word.match_indices(is_joiner).map(|(at, _)| at).take(SEGMENTS_MAX).chain([word.len()]).collect();
        for start in [0].into_iter().chain(ends.iter().map(|end| end + 1)) {
            self.words.extend(ends.iter().filter(|end| **end > start).map(|end| word[start..*end].to_owned()));
        }
    }

    /// Whether every word of a value occurs.
    pub(super) fn mention(&self, value: &str) -> bool {
        words(&value.to_lowercase()).all(|word| self.words.contains(word))
    }

    /// Any part counts, because `printf "rack%s.txt"` puts no separator before the value.
    pub(super) fn is_in_path(&self, value: &str) -> bool {
        self.reads_files && self.paths.contains(&value.to_lowercase())
    }

    pub(super) fn has_word(&self, word: &str) -> bool {
        match word.contains(char::is_uppercase) {
            true => self.words.contains(&word.to_lowercase()),
            false => self.words.contains(word),
        }
    }

    pub(super) fn has_part(&self, part: &str) -> bool {
        self.words.iter().any(|word| word.contains(part))
    }
}

/// The parts of a number or a version.
pub(super) fn numbers(value: &str) -> Option<Vec<i128>> {
    value.trim_start_matches('v').split('.').map(|part| part.parse().ok()).collect()
}

/// One more than the highest number that a line compares a `len` with. Any other use may test for any length.
fn length_cap(code: &str) -> usize {
    let all: Vec<&str> = words(code).collect();
    let compares = |word: &str| matches!(word, "eq" | "ne") || COMPARISONS.contains(&word);
    // `eq` takes several numbers.
    let highest = |rest: &[&str]| rest.iter().map_while(|word| word.parse::<usize>().ok()).max();
    let cap = |at: usize| {
        let bound = match (&all[..at], &all[at + 1..]) {
            ([.., "if" | "not"], [_] | [_, "-"]) => Some(0),
            // `gt (len .a) 5`
            ([.., function], [_, rest @ ..]) if compares(function) => highest(rest),
            // `lt 5 (len .a)` and `gt (.a | len) 5`
            ([.., function, first], rest) if compares(function) => first.parse().ok().or_else(|| highest(rest)),
            _ => None,
        };
        bound.map_or(LENGTH_MAX, |bound: usize| bound.min(LENGTH_MAX - 1) + 1)
    };
    (0..all.len()).filter(|at| all[*at] == "len").map(cap).max().unwrap_or(0)
}

fn is_joiner(character: char) -> bool {
    matches!(character, '-' | '_' | '.')
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|one: char| !one.is_alphanumeric() && !is_joiner(one)).filter(|word| !word.is_empty())
}

/// The string literals in a line of a template or of JSON.
fn quoted(mut code: &str) -> impl Iterator<Item = String> {
    std::iter::from_fn(move || {
        code = &code[code.find(['"', '`'])?..];
        if let Some(raw) = code.strip_prefix('`') {
            let (text, rest) = raw.split_once('`')?;
            code = rest;
            return Some(text.to_owned());
        }
        let mut stream = serde_json::Deserializer::from_str(code).into_iter::<String>();
        let text = stream.next()?.ok()?;
        code = &code[stream.byte_offset()..];
        Some(text)
    })
}

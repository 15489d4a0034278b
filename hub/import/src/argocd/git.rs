//! The Git generator, for folders and files.

use globset::{Glob, GlobMatcher};
use serde_json::{Value as Json, json};

use super::row::{Match, Row, has_references, normalize};
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::Field;
use crate::paths::{base_name, child, glob, parent};
use crate::values::Values;

const NEW_GLOBBING: &str = "applicationsetcontroller.enable.new.git.file.globbing";

pub(super) struct Git<'a> {
    context: &'a Context<'a>,
    options: &'a Field<'a>,
    is_go: bool,
    include: Vec<String>,
    exclude: Vec<String>,
}

/// Argo CD's default patterns have neither `**` nor alternatives.
fn simple(pattern: &str) -> String {
    pattern.replace("**", "*").replace('{', "[{]").replace('}', "[}]")
}

impl<'a> Git<'a> {
    pub(super) fn new(context: &'a Context<'a>, options: &'a Field<'a>, is_go: bool) -> Result<Self, Finding> {
        let url = options.get("repoURL");
        context.check_repository(&url, &url.text().unwrap_or_default())?;
        if let Some(finding) = context.check_revision(&options.get("revision")) {
            return Err(Finding { level: Level::Skipped, ..finding });
        }
        let mut git = Self { context, options, is_go, include: Vec::new(), exclude: Vec::new() };
        for entry in options.get(if git.is_for_folders() { "directories" } else { "files" }).items() {
            let is_fixed =
                |text: &String| !has_references(entry.peek()) && !text.contains("{{") && glob(text).is_some();
            let invalid = || entry.skip("the path is not a fixed, valid glob").because(Cause::Generator);
            let pattern = entry.get("path").text().filter(is_fixed).ok_or_else(invalid)?;
            if entry.get("exclude").is_true() { &mut git.exclude } else { &mut git.include }.push(pattern);
        }
        Ok(git)
    }

    pub(super) fn is_for_folders(&self) -> bool {
        !self.options.get("directories").items().is_empty()
    }

    fn select<'p>(&self, paths: &[&'p str], compile: impl Fn(&str) -> Option<GlobMatcher>) -> Vec<&'p str> {
        let [include, exclude] =
            [&self.include, &self.exclude].map(|all| all.iter().filter_map(|text| compile(text)).collect::<Vec<_>>());
        let is_selected = |path: &&str| {
            let full = child(&self.context.options.folder, path);
            include.iter().any(|glob| glob.is_match(&full)) && !exclude.iter().any(|glob| glob.is_match(&full))
        };
        paths.iter().copied().filter(is_selected).collect()
    }

    pub(super) fn folders(&self) -> Vec<Row> {
        let is_visible = |folder: &&str| !folder.is_empty() && !folder.split('/').any(|name| name.starts_with('.'));
        let all: Vec<&str> = self.context.repository.folders.iter().copied().filter(is_visible).collect();
        let row = |path: &str| {
            let location = location(&child(&self.context.options.folder, path));
            self.row(Values::new(), location, Match::Folder(path.to_owned()))
        };
        self.select(&all, |pattern| glob(&simple(pattern))).into_iter().map(row).collect()
    }

    /// One row for all folders. `None` if they are at different depths, or not counted from the imported folder.
    pub(super) fn any_folder(&self) -> Option<Row> {
        let patterns: Vec<Vec<&str>> = self.include.iter().map(|pattern| pattern.split('/').collect()).collect();
        let first = patterns.first().filter(|_| self.context.options.folder.is_empty())?;
        // Drover would tidy such a pattern, which matches nothing in Argo CD.
        let is_untidy = |pattern: &String| pattern.split('/').any(|part| matches!(part, "" | "." | ".."));
        if patterns.iter().any(|other| other.len() != first.len())
            || self.include.iter().chain(&self.exclude).any(is_untidy)
        {
            return None;
        }
        let segment = |(index, text): (usize, &&str)| match index {
            _ if index + 1 == first.len() => "${folder.name}".to_owned(),
            _ if !text.contains(['*', '?', '[', '\\']) && patterns.iter().all(|other| other[index] == *text) => {
                (*text).to_owned()
            }
            _ => format!("${{folder.{index}}}"),
        };
        let path = first.iter().enumerate().map(segment).collect::<Vec<_>>().join("/");
        let mut location = location(&path);
        location["basenameNormalized"] = "${folder.slug}".into();
        let [include, exclude] =
            [&self.include, &self.exclude].map(|all| all.iter().map(|text| simple(text)).collect());
        Some(self.row(Values::new(), location, Match::AnyFolder { path, include, exclude }))
    }

    pub(super) fn files(&self) -> Result<Vec<Row>, Finding> {
        let (repository, mut rows) = (&self.context.repository, Vec::new());
        for path in self.matching_files() {
            let entries = match repository.json(path) {
                Json::Array(entries) => entries,
                Json::Null if repository.is_parsed(path) => vec![json!({})],
                entry => vec![entry],
            };
            let mut location = location(parent(&child(&self.context.options.folder, path)));
            location["filename"] = base_name(path).into();
            location["filenameNormalized"] = normalize(base_name(path)).into();
            for entry in entries {
                let Json::Object(parameters) = entry else {
                    let advice = format!("{path} is not a JSON or YAML map; correct it");
                    return Err(self.options.skip(&advice).because(Cause::File));
                };
                rows.push(self.row(parameters, location.clone(), Match::File));
            }
        }
        Ok(rows)
    }

    fn matching_files(&self) -> Vec<&'a str> {
        let repository = &self.context.repository;
        let files = repository.snapshot.files.keys().map(String::as_str);
        let all: Vec<&str> = files.filter(|path| !hub_desired::source::tree::is_declaration(path)).collect();
        // By default Argo CD runs `git ls-files`, in which `*` also matches `/`.
        let greedy =
            self.select(&all, |text| Some(Glob::new(&simple(text.trim_start_matches("./"))).ok()?.compile_matcher()));
        let strict = self.select(&all, |text| glob(text.trim_start_matches("./")));
        let mut differing = greedy.iter().chain(&strict).filter(|path| greedy.contains(path) != strict.contains(path));
        let Some(example) = differing.next().copied() else { return greedy };
        let enables = |line: &str| {
            let value = line.split('#').next().and_then(|line| line.split_once(NEW_GLOBBING));
            value.is_some_and(|(_, value)| value.trim_start_matches([':', '=', ' ', '"', '\'']).starts_with("true"))
        };
        let setting = all.iter().find(|file| repository.text(file).lines().any(enables));
        let assumed = setting
            .map_or("off, so `*` also matches `/`; if it is on, save argocd-cmd-params-cm here".into(), |file| {
                format!("on, as in {file}")
            });
        let text = format!("whether {example} matches depends on {NEW_GLOBBING}, which is taken to be {assumed}");
        self.context.report([self.options.get("files").finding(Level::Note, &text).because(Cause::Generator)]);
        if setting.is_some() { strict } else { greedy }
    }

    fn row(&self, mut parameters: Values, location: Json, matched: Match) -> Row {
        match (self.options.get("pathParamPrefix").text(), self.is_go) {
            (Some(prefix), true) => drop(parameters.insert(prefix, json!({"path": location}))),
            (None, true) => drop(parameters.insert("path".into(), location)),
            (prefix, false) => {
                let name = prefix.map_or("path".to_owned(), |prefix| format!("{prefix}.path"));
                for (key, value) in location.as_object().into_iter().flatten().filter(|(_, value)| value.is_string()) {
                    parameters
                        .insert(if key == "path" { name.clone() } else { format!("{name}.{key}") }, value.clone());
                }
                let segments = location["segments"].as_array().into_iter().flatten().enumerate();
                parameters.extend(segments.map(|(index, segment)| (format!("{name}[{index}]"), segment.clone())));
            }
        }
        Row { parameters, selector: None, matches: vec![matched] }
    }
}

fn location(folder: &str) -> Json {
    let folder = if folder.is_empty() { "." } else { folder };
    json!({"path": folder, "basename": base_name(folder), "basenameNormalized": normalize(base_name(folder)),
        "segments": folder.split('/').collect::<Vec<_>>()})
}

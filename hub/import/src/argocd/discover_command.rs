//! Tells without running it whether a plugin's `discover` command prints anything in a folder, which is a match.
//!
//! It knows `find` by name and `grep` for fixed texts, also in a shell script with `xargs`, pipes and lists.
//!
//! **Invariant:** it never misses a match. Where it is not exact, it finds more than the command would.

use std::collections::BTreeSet;

use globset::GlobBuilder;
use hub_desired::source::tree::Mode;

use crate::context::Context;
use crate::paths::{base_name, child, parent};

type Words = Vec<String>;

/// `None` if the command is not understood.
pub(super) fn prints(context: &Context<'_>, command: &[&str], folder: &str) -> Option<bool> {
    let pipelines = match command {
        [shell, "-c" | "-ec", script] if matches!(base_name(shell), "sh" | "bash") => parse_script(script)?,
        _ => vec![vec![command.iter().map(|word| (*word).to_owned()).collect()]],
    };
    let folder = Folder::new(context, folder)?;
    let results: Option<Vec<bool>> = pipelines.iter().map(|pipeline| folder.prints(pipeline)).collect();
    Some(results?.contains(&true))
}

/// The pipelines of a script, whatever joins them. `None` if the shell would expand or redirect anything.
fn parse_script(script: &str) -> Option<Vec<Vec<Words>>> {
    let script = script.replace("\\\n", "").replace(" 2>/dev/null", "");
    let mut letters = script.chars().chain(['\n']).peekable();
    let (mut pipelines, mut pipeline, mut words) = (Vec::new(), Vec::new(), Words::new());
    let mut word: Option<String> = None;
    while let Some(letter) = letters.next() {
        match letter {
            '\'' | '"' => {
                let quoted: String = letters.by_ref().take_while(|next| *next != letter).collect();
                let is_expanded = quoted.contains(['$', '`']) || quoted.contains("\\\\") || quoted.ends_with('\\');
                if letters.peek().is_none() || letter == '"' && is_expanded {
                    return None;
                }
                word.get_or_insert_default().push_str(&quoted);
            }
            '\\' => word.get_or_insert_default().push(letters.next()?),
            ' ' | '\t' => words.extend(word.take()),
            '|' | '&' | ';' | '\n' => {
                let is_pipe = letters.next_if_eq(&letter).is_none() && letter == '|';
                words.extend(word.take());
                if words.is_empty() {
                    continue;
                }
                pipeline.push(std::mem::take(&mut words));
                if !is_pipe {
                    pipelines.push(std::mem::take(&mut pipeline));
                }
            }
            _ if "$`<>()*?[#~".contains(letter) => return None,
            _ => word.get_or_insert_default().push(letter),
        }
    }
    (pipeline.is_empty() && !pipelines.is_empty()).then_some(pipelines)
}

struct Folder<'a> {
    context: &'a Context<'a>,
    path: &'a str,
    /// Its files and subfolders at any depth, from itself.
    entries: BTreeSet<&'a str>,
}

impl<'a> Folder<'a> {
    /// `None` if it has a submodule, which Argo CD checks out.
    fn new(context: &'a Context<'a>, path: &'a str) -> Option<Self> {
        let repository = &context.repository;
        let mut entries = BTreeSet::new();
        for (file, name) in repository.below(path) {
            if repository.snapshot.files.get(file)?.mode == Mode::Submodule {
                return None;
            }
            entries.extend(std::iter::successors(Some(name), |inner| inner.contains('/').then(|| parent(inner))));
        }
        Some(Self { context, path, entries })
    }

    fn prints(&self, pipeline: &[Words]) -> Option<bool> {
        let commands: Vec<Vec<&str>> =
            pipeline.iter().map(|words| words.iter().map(String::as_str).collect()).collect();
        let mut commands: Vec<&[&str]> = commands.iter().map(Vec::as_slice).collect();
        while commands.len() > 1 && commands.last().is_some_and(|command| is_filter(command)) {
            commands.pop();
        }
        match commands[..] {
            [["find", arguments @ ..]] => match arguments.iter().position(|word| *word == "-exec") {
                None => Some(!self.find(arguments)?.is_empty()),
                Some(index) => {
                    let ["-exec", "grep", search @ .., "{}", ";" | "+"] = &arguments[index..] else { return None };
                    self.grep(search, &self.find(&arguments[..index])?)
                }
            },
            [["find", arguments @ ..], ["xargs", rest @ ..]] => {
                let start = rest.iter().position(|word| !matches!(*word, "-I" | "{}" | "-I{}" | "-r" | "-0"))?;
                let (["grep", search @ .., "{}"] | ["grep", search @ ..]) = &rest[start..] else { return None };
                self.grep(search, &self.find(arguments)?)
            }
            [["grep", search @ .., "." | "./"]] => self.grep(search, &self.find(&["."])?),
            _ => None,
        }
    }

    /// The entries that pass any of the tests for names. Other tests could only leave some out.
    fn find(&self, arguments: &[&str]) -> Option<Vec<&'a str>> {
        let ["." | "./", tests @ ..] = arguments else { return None };
        let mut tests = tests;
        let mut depth_max = usize::MAX;
        let mut globs = Vec::new();
        while !tests.is_empty() {
            tests = match tests {
                [test @ ("-name" | "-iname"), pattern, rest @ ..] if !pattern.contains(['{', '[', '\\']) => {
                    let glob = GlobBuilder::new(pattern).case_insensitive(*test == "-iname").build().ok()?;
                    globs.push(glob.compile_matcher());
                    rest
                }
                ["-maxdepth", depth, rest @ ..] => {
                    depth_max = depth.parse().ok()?;
                    rest
                }
                ["-o" | "-or", "-name" | "-iname", ..] if !globs.is_empty() => &tests[1..],
                ["-type", _, rest @ ..] | ["(" | ")", rest @ ..] => rest,
                ["-print" | "-print0"] | ["-print", "-quit"] => &[],
                _ => return None,
            };
        }
        // `find` also tests the folder itself.
        if globs.iter().any(|glob| glob.is_match(".")) {
            return None;
        }
        let is_found = |entry: &&str| {
            entry.split('/').count() <= depth_max
                && (globs.is_empty() || globs.iter().any(|glob| glob.is_match(base_name(entry))))
        };
        Some(self.entries.iter().copied().filter(is_found).collect())
    }

    /// Whether one of these entries has the pattern in `search`, which are the arguments before the files.
    fn grep(&self, search: &[&str], entries: &[&str]) -> Option<bool> {
        let (pattern, options) = search.split_last()?;
        if pattern.starts_with('-') || !options.iter().all(|word| is_plain_option(word)) {
            return None;
        }
        let has_flag = |flag: char| options.iter().any(|word| word.contains(flag));
        let fold = |text: &str| if has_flag('i') { text.to_lowercase() } else { text.to_owned() };
        let alternatives = match has_flag('F') {
            true => pattern.split('\n').map(|line| vec![line.to_owned()]).collect(),
            false => fixed_parts(pattern, has_flag('E'))?,
        };
        let repository = &self.context.repository;
        let mut files = Vec::new();
        for path in entries.iter().map(|entry| child(self.path, entry)) {
            if !repository.folders.contains(&*path) {
                files.push(path);
            } else if has_flag('r') || has_flag('R') {
                files.extend(repository.below(&path).into_iter().map(|(file, _)| file.to_owned()));
            }
        }
        files.sort();
        files.dedup();
        let texts = self.context.texts(&files);
        let has_match =
            |line: &str| alternatives.iter().any(|parts| parts.iter().all(|part| line.contains(&fold(part))));
        Some(texts.len() < files.len() || texts.values().any(|text| fold(text).lines().any(has_match)))
    }
}

/// Whether a command prints nothing if it gets no input.
fn is_filter(command: &[&str]) -> bool {
    match command {
        ["grep", options @ .., pattern] => {
            let is_for_input = |word: &&str| is_plain_option(word) && !word.contains(['r', 'R']);
            !pattern.starts_with('-') && options.iter().all(is_for_input)
        }
        ["head", "-n", count] => count.parse::<u32>().is_ok(),
        ["head" | "sort" | "uniq"] | ["head", "-1" | "-n1"] => true,
        _ => false,
    }
}

/// With these options, `grep` prints nothing unless a line matches.
fn is_plain_option(word: &str) -> bool {
    word.strip_prefix('-')
        .is_some_and(|flags| !flags.is_empty() && flags.chars().all(|flag| "EFHIRhilnoqrsw".contains(flag)))
}

/// For each alternative of a regular expression, the texts that a matching line has. `None` for any operator but `.` and `.*`.
fn fixed_parts(pattern: &str, is_extended: bool) -> Option<Vec<Words>> {
    let parts = |alternative: &str| {
        let escaped = alternative.replace("\\.", "\0").replace(".*", ".");
        let is_plain = !escaped.contains(|letter| "\\*+?()[]{}|^$\n".contains(letter));
        is_plain.then(|| escaped.split('.').map(|part| part.replace('\0', ".")).collect::<Words>())
    };
    pattern.split(if is_extended { "|" } else { "\\|" }).map(parts).collect()
}

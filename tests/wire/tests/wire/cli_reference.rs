//! Generates docs/reference/cli.md from the `--help` output of the three binaries, and fails if the page is out of
//! date. `UPDATE=1` rewrites it.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use tests_tools::fleet::{program, run};

const PROGRAMS: [&str; 3] = ["drover", "drover-hub", "drover-spoke"];
/// An option that at least this many commands share is described only once.
const SHARED_COMMANDS_MIN: usize = 4;
/// clap indents the name of an entry by at most this much, and its description by more.
const NAME_INDENT_MAX: usize = 6;

const INTRODUCTION: &str = "\
# Command-line reference

<!-- Generated from --help. To update: make build && UPDATE=1 cargo test -p tests-wire cli_reference -->

This page covers `drover`, the tool for operators; `drover-hub`, the hub server; and `drover-spoke`, the agent in each cluster.
Every command also accepts `--help`. The formats of `-o json` and `-o yaml` are in [schemas/cli](../schemas/cli).
";

/// The parsed `--help` output of one command.
#[derive(Default)]
struct Help {
    /// The program and its subcommands, such as `drover rollout pause`.
    command: String,
    description: String,
    usage: String,
    sections: Vec<Section>,
}

/// A titled list, such as `Options:` or `Exit codes:`.
struct Section {
    title: String,
    entries: Vec<Entry>,
}

#[derive(PartialEq)]
struct Entry {
    name: String,
    text: String,
}

impl Help {
    fn parse(command: String, output: &str) -> Self {
        let mut help = Self { command, ..Self::default() };
        let mut in_usage = false;
        for line in output.lines() {
            let text = line.trim();
            let indent = line.len() - line.trim_start().len();
            in_usage = text.starts_with("Usage:") || (in_usage && indent > 0);
            if in_usage {
                writeln!(help.usage, "{}", text.trim_start_matches("Usage: ")).unwrap();
            } else if let Some(title) = text.strip_suffix(':').filter(|_| indent == 0 && !help.usage.is_empty()) {
                help.sections.push(Section { title: title.to_owned(), entries: Vec::new() });
            } else if let Some(section) = help.sections.last_mut().filter(|_| indent > 0 && !text.is_empty()) {
                section.push_line(indent, text);
            } else if !text.is_empty() || !help.description.ends_with("\n\n") {
                writeln!(help.description, "{text}").unwrap();
            }
        }
        for section in &mut help.sections {
            section.entries.retain(|entry| entry.name != "help" && !entry.name.ends_with("--help"));
            section.entries.iter_mut().for_each(|entry| entry.text = entry.text.trim().to_owned());
        }
        help
    }

    fn entries(&self, title: &str) -> impl Iterator<Item = &Entry> {
        self.sections.iter().filter(move |section| section.title == title).flat_map(|section| &section.entries)
    }
}

impl Section {
    fn push_line(&mut self, indent: usize, text: &str) {
        if let Some(entry) = self.entries.last_mut().filter(|_| indent > NAME_INDENT_MAX) {
            // A list of possible values has one item per line. Other line breaks are only wrapping.
            let is_list = text.starts_with("- ") || text == "Possible values:";
            entry.text += if is_list { "\n" } else { " " };
            entry.text += text;
        } else {
            let (name, text) = text.split_once("  ").unwrap_or((text, ""));
            self.entries.push(Entry { name: name.to_owned(), text: text.to_owned() });
        }
    }
}

/// Appends the help of a command and, recursively, of its subcommands.
fn collect(words: &[&str], pages: &mut Vec<Help>) {
    let mut command = Command::new(program(words[0]).unwrap());
    command.args(&words[1..]).arg("--help").env_clear().env("COLUMNS", "10000");
    let help = Help::parse(words.join(" "), &run(command).unwrap());
    let subcommands: Vec<String> = help.entries("Commands").map(|entry| entry.name.clone()).collect();
    pages.push(help);
    for name in &subcommands {
        collect(&[words, &[name]].concat(), pages);
    }
}

/// Escapes the characters that Markdown would interpret, except in code spans.
fn escape(text: &str) -> String {
    let parts = text.trim().split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => part.replace('*', "\\*").replace('<', "\\<").replace('~', "\\~"),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

/// Formats a table row. Defaults and environment variables move from clap's brackets to the end of the description.
fn row(name: &str, text: &str) -> String {
    let (mut text, mut facts) = (text.to_owned(), String::new());
    for (prefix, label) in [("[possible values: ", "Values"), ("[default: ", "Default"), ("[env: ", "Environment")] {
        if let Some((before, rest)) = text.split_once(prefix)
            && let Some((value, after)) = rest.split_once(']')
        {
            let value = value.trim_end_matches('=');
            let quote = if value.contains(' ') { "" } else { "`" };
            write!(facts, "\n{label}: {quote}{value}{quote}").unwrap();
            text = format!("{}{after}", before.trim_end());
        }
    }
    let text = escape(&(text + &facts)).replace('\n', "<br>");
    format!("| {} | {} |\n", name.replace('|', "\\|"), text.replace('|', "\\|"))
}

fn table(title: &str, rows: &str) -> String {
    if rows.is_empty() { String::new() } else { format!("\n| {title} | Description |\n|---|---|\n{rows}") }
}

/// The link target of a command's heading. GitHub numbers repeated ones, such as `drover hub` and `drover-hub`.
fn anchor(command: &str, pages: &[Help]) -> String {
    let slug = command.replace(' ', "-");
    let earlier = pages.iter().take_while(|help| help.command != command);
    match earlier.filter(|help| help.command.replace(' ', "-") == slug).count() {
        0 => slug,
        repeats => format!("{slug}-{repeats}"),
    }
}

fn render_command(help: &Help, root: &Help, shared: &[&Entry], pages: &[Help], out: &mut String) {
    let is_root = help.command == root.command;
    let level = "#".repeat(help.command.split(' ').count() + 1);
    write!(out, "\n{level} {}\n\n{}\n\n```text\n{}```\n", help.command, escape(&help.description), help.usage).unwrap();
    let mut references = Vec::new();
    for section in &help.sections {
        let mut rows = String::new();
        for entry in &section.entries {
            if section.title == "Commands" {
                let anchor = anchor(&format!("{} {}", help.command, entry.name), pages);
                rows += &row(&format!("[`{}`](#{anchor})", entry.name), &entry.text);
            } else if !is_root && shared.contains(&entry) {
                references.extend(entry.name.split(' ').find(|word| word.starts_with("--")));
            } else {
                rows += &row(&format!("`{}`", entry.name), &entry.text);
            }
        }
        *out += &table(&section.title, &rows);
    }
    if is_root {
        let others = shared.iter().filter(|entry| !root.entries("Options").any(|option| option == **entry));
        let rows: String = others.map(|entry| row(&format!("`{}`", entry.name), &entry.text)).collect();
        *out += &table("Common options", &rows);
    } else if !references.is_empty() {
        writeln!(out, "\n[Common options](#{}): `{}`", anchor(&root.command, pages), references.join("`, `")).unwrap();
    }
}

fn render_program(name: &str, pages: &[Help], out: &mut String) {
    let own: Vec<&Help> = pages.iter().filter(|help| help.command.split(' ').next() == Some(name)).collect();
    let options: Vec<&Entry> = own.iter().flat_map(|help| help.entries("Options")).collect();
    let mut shared = Vec::new();
    for option in &options {
        if !shared.contains(option) && options.iter().filter(|other| *other == option).count() >= SHARED_COMMANDS_MIN {
            shared.push(*option);
        }
    }
    for help in &own {
        render_command(help, own[0], &shared, pages, out);
    }
}

#[test]
fn cli_reference_is_up_to_date() {
    let mut pages = Vec::new();
    for name in PROGRAMS {
        collect(&[name], &mut pages);
    }
    let mut page = INTRODUCTION.to_owned();
    for name in PROGRAMS {
        render_program(name, &pages, &mut page);
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/cli.md");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|saved| saved == page);
    assert!(is_current, "docs/reference/cli.md is out of date; run `make build`, then rerun this test with UPDATE=1");
}

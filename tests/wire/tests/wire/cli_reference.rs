//! Generates docs/reference/cli.md from the `--help` output of the three binaries, and fails if the page is out of
//! date. `UPDATE=1` rewrites it.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use tests_tools::fleet::{program, run};

const PROGRAMS: [&str; 3] = ["drover", "drover-hub", "drover-spoke"];
/// An option or argument that at least this many commands share is described only once.
const SHARED_COMMANDS_MIN: usize = 4;
/// clap indents the name of an entry by at most this much, and its description by more.
const NAME_INDENT_MAX: usize = 6;

const INTRODUCTION: &str = "\
# Command-line reference

<!-- Generated from --help. To update: UPDATE=1 cargo test --test wire cli_reference -->

This page covers `drover`, the tool for operators; `drover-hub`, the hub server; and `drover-spoke`, the agent in each cluster.
Arguments that several commands share are described once, under their program. Every `drover` command accepts `--context` and
`--request-timeout`, and every `drover-hub` command `--log-format`. The formats of `-o json` and `-o yaml` are in [schemas/cli](../schemas/cli).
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
        self.sections
            .iter()
            .filter(move |section| section.title.starts_with(title))
            .flat_map(|section| &section.entries)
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

/// The usage of a subcommand, with the shared options that it accepts spelled out, such as `[--output=FORMAT]`.
fn usage(help: &Help, shared: &[&Entry]) -> String {
    let mut options = "[OPTIONS]".to_owned();
    for entry in help.entries("Options").filter(|entry| shared.contains(entry)) {
        let (_, name) = entry.name.split_once("--").unwrap();
        write!(options, " [--{}]", name.replace(" <", "=").replace('>', "")).unwrap();
    }
    help.usage.replace("[OPTIONS]", &options)
}

fn render_command(help: &Help, root: &Help, shared: &[&Entry], pages: &[Help], out: &mut String) {
    let is_root = help.command == root.command;
    let is_global = |entry: &Entry| root.entries("Options").any(|option| option == entry);
    let not_global: Vec<&Entry> = shared.iter().copied().filter(|entry| !is_global(entry)).collect();
    let level = "#".repeat(help.command.split(' ').count() + 1);
    let usage = usage(help, &not_global);
    write!(out, "\n{level} {}\n\n{}\n\n```text\n{usage}```\n", help.command, escape(&help.description)).unwrap();
    let link = |entry: &Entry| {
        let command = format!("{} {}", help.command, entry.name);
        format!("[`{}`](#{})", entry.name, anchor(&command, pages))
    };
    let describe = |entry: &Entry| row(&format!("`{}`", entry.name), &entry.text);
    for section in &help.sections {
        let entries = section.entries.iter();
        if section.title == "Examples" {
            let lines: String = entries.map(|entry| format!("{}\n", entry.name)).collect();
            write!(out, "\n```sh\n{lines}```\n").unwrap();
        } else if !section.title.starts_with("Commands") {
            let rows: String = entries.filter(|entry| is_root || !shared.contains(entry)).map(describe).collect();
            *out += &table(&section.title, &rows);
        } else if is_root {
            *out += &table(&section.title, &entries.map(|entry| row(&link(entry), &entry.text)).collect::<String>());
        } else {
            // Their descriptions follow directly.
            writeln!(out, "\nCommands: {}", entries.map(link).collect::<Vec<_>>().join(", ")).unwrap();
        }
    }
    if is_root {
        *out += &table("Shared arguments", &not_global.into_iter().map(describe).collect::<String>());
    }
}

fn render_program(name: &str, pages: &[Help], out: &mut String) {
    let own: Vec<&Help> = pages.iter().filter(|help| help.command.split(' ').next() == Some(name)).collect();
    let entries = |title| own.iter().flat_map(move |help| help.entries(title));
    let options: Vec<&Entry> = entries("Options").chain(entries("Arguments")).collect();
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

#[test]
fn the_reference_lists_each_hold_once() -> anyhow::Result<()> {
    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/holds.md"))?;
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let names = Vec::from_iter(rows.filter_map(|row| row.split('|').nth(1)));
    let kinds = Vec::from_iter((1..200).filter_map(|number| proto_wire::status::HoldKind::try_from(number).ok()));
    for kind in &kinds {
        let quoted = format!("`{}`", kind.name());
        assert_eq!(names.iter().filter(|name| name.contains(&quoted)).count(), 1, "{quoted}");
    }
    assert_eq!(names.len(), kinds.len());
    Ok(())
}

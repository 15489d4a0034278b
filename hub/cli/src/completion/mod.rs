//! `drover completion`: prints a shell completion script.
//!
//! The scripts for bash and zsh first run `drover __complete WORDS…`, which prints cluster or bundle names if the last
//! word takes one. Otherwise it exits 1, and the static script that clap generates takes over.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Arg, Command};
use clap_complete::Shell;

use crate::client::Settings;
use crate::names::{self, Kind};
use crate::{context, output};

/// The first argument with which the scripts ask for names. It is not a clap subcommand, which they would offer.
pub const NAMES_REQUEST: &str = "__complete";

#[derive(clap::Args)]
pub struct Arguments {
    /// Shell to print the script for
    shell: Shell,
}

pub fn run(arguments: &Arguments, mut command: Command) -> Result<ExitCode> {
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command, "drover", &mut script);
    let script = String::from_utf8(script)?;
    output::write_data(&match arguments.shell {
        Shell::Bash => script + include_str!("names.bash"),
        Shell::Zsh => {
            script.replacen("\n_drover() {\n", concat!("\n", include_str!("names.zsh"), "_drover_static() {\n"), 1)
        }
        _ => script,
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Prints the names that complete the last of `words`, one per line. Prints none if the hub cannot be asked.
pub async fn print_names(command: Command, words: &[String]) -> Result<ExitCode> {
    let Some(Position { kind, prefix, context }) = position(command, words) else { return Ok(ExitCode::FAILURE) };
    let from_environment = || std::env::var_os(context::ENV_VAR).filter(|path| !path.is_empty()).map(PathBuf::from);
    let settings = Settings { context: context.map(expand_home).or_else(from_environment), ..Settings::default() };
    let Ok(mut client) = settings.client() else { return Ok(ExitCode::SUCCESS) };
    let mut text = String::new();
    for name in names::list(&mut client, kind).await {
        let short = name.strip_prefix("main/").unwrap_or(&name);
        if let Some(name) = [short, &name].into_iter().find(|name| name.starts_with(prefix)) {
            output::push_line(&mut text, name);
        }
    }
    output::write_data(&text)?;
    Ok(ExitCode::SUCCESS)
}

/// The shell has not expanded the words yet.
fn expand_home(path: &str) -> PathBuf {
    match (path.strip_prefix("~/"), std::env::var_os("HOME")) {
        (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
        _ => PathBuf::from(path),
    }
}

/// A word that takes a name.
#[derive(Debug, PartialEq, Eq)]
pub struct Position<'a> {
    pub kind: Kind,
    /// The part of the name that is typed already.
    pub prefix: &'a str,
    /// The value of `--context`.
    pub context: Option<&'a str>,
}

/// Describes the last of `words`, which follow the program's name. `None` unless it takes a name.
#[must_use]
pub fn position(mut root: Command, words: &[String]) -> Option<Position<'_>> {
    root.build();
    // Bash passes `--option=value` as three words, and zsh as one.
    let mut parts: Vec<&str> = Vec::new();
    for (index, word) in words.iter().enumerate() {
        match word.split_once('=') {
            Some(("", "")) => parts.extend((index + 1 == words.len()).then_some("")),
            Some((option, value)) if option.starts_with("--") => parts.extend([option, value]),
            _ => parts.push(word),
        }
    }
    let (prefix, before) = parts.split_last()?;
    let (mut command, mut positionals, mut context) = (&root, 0, None);
    let mut open_option: Option<&Arg> = None;
    for word in before {
        if let Some(option) = open_option.take() {
            context = if option.get_id() == "context" { Some(*word) } else { context };
        } else if word.starts_with('-') {
            open_option = command.get_arguments().find(|option| takes_next_word(option, word));
        } else if let Some(subcommand) = command.find_subcommand(word) {
            if names::OFFLINE_COMMANDS.contains(word) {
                return None;
            }
            command = subcommand;
        } else {
            positionals += 1;
        }
    }
    let argument = open_option.or_else(|| command.get_positionals().nth(positionals))?;
    let kind = Kind::of_argument(argument.get_id().as_str())?;
    (!prefix.starts_with('-')).then_some(Position { kind, prefix, context })
}

fn takes_next_word(option: &Arg, word: &str) -> bool {
    let spellings = [option.get_long().map(|long| format!("--{long}")), option.get_short().map(|c| format!("-{c}"))];
    option.get_action().takes_values() && spellings.iter().flatten().any(|spelling| spelling == word)
}

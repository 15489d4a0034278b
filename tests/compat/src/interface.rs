//! Interfaces that need no running hub: commands, flags, environment variables, enum values and protobuf files.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde::Deserialize;
use tests_tools::fleet::{program, run};
use tests_tools::{Program, process, tools};

const FLAGS: &str = "flags.txt";
/// Duplicates of other commands, which no help lists.
const HIDDEN_COMMANDS: [&[&str]; 4] =
    [&["describe"], &["get", "rollouts"], &["rollout", "undo"], &["rollout", "history"]];
const PROTOBUF: &str = "protobuf.binpb";
const BUF_FOUND_VIOLATIONS: i32 = 100;

pub fn record(folder: &Path) -> Result<()> {
    crate::save_list(&folder.join(FLAGS), &flags()?)?;
    run(buf(&["build", "--exclude-source-info", "--output"], &folder.join(PROTOBUF))?).map(drop)
}

/// Checks the `--help` of all three programs against the fixtures of every release.
///
/// # Errors
/// A command, flag, flag value or environment variable is gone.
pub fn check_flags() -> Result<()> {
    let current = flags()?;
    crate::for_each_release(|folder| crate::check_list(&folder.join(FLAGS), &current))
}

/// Runs `buf breaking` with its strictest rules.
///
/// # Errors
/// A protobuf file has a breaking change that `removed.txt` does not list.
pub fn check_protobuf(folder: &Path) -> Result<()> {
    let arguments = ["breaking", "--error-format=json", "--against"];
    let output = process::output(buf(&arguments, &folder.join(PROTOBUF))?)?;
    let ran = output.status.success() || output.status.code() == Some(BUF_FOUND_VIOLATIONS);
    ensure!(ran, "buf failed: {}", String::from_utf8_lossy(&output.stderr));
    let (removed, mut breaking) = (crate::removed()?, Vec::new());
    for line in String::from_utf8(output.stdout)?.lines() {
        let Violation { path, r#type, message } = serde_json::from_str(line)?;
        let names: Vec<&str> = message.split('"').skip(1).step_by(2).collect();
        let change = format!("{path} {type} {}", names.join(" "));
        breaking.extend(Some(change).filter(|change| !removed.contains(change)));
    }
    ensure!(breaking.is_empty(), "breaking changes:\n{}", breaking.join("\n"));
    Ok(())
}

#[derive(Deserialize)]
struct Violation {
    #[serde(default)]
    path: String,
    r#type: String,
    message: String,
}

/// Runs `buf lint` with the rules in `proto/buf.yaml`.
///
/// # Errors
/// A protobuf file violates one.
pub fn lint_protobuf() -> Result<()> {
    run(buf(&["lint"], Path::new("."))?).map(drop)
}

/// Checks the states and hold kinds that JSON output and metric labels carry as plain strings.
///
/// # Errors
/// No match arm yields a released value any more.
pub fn check_enum_values() -> Result<()> {
    crate::check_list(&crate::checkout().join("tests/compat/enum-values.txt"), &crate::serde_names::arm_values()?)
}

fn buf(args: &[&str], path: &Path) -> Result<Command> {
    let mut command = Command::new(tools::program(Program::Buf)?);
    command.current_dir(crate::checkout().join("proto")).args(args).arg(path);
    Ok(command)
}

fn flags() -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for name in ["drover", "drover-hub", "drover-spoke"] {
        read_help(name, &[], &mut found)?;
    }
    for command in HIDDEN_COMMANDS {
        read_help("drover", command, &mut found)?;
    }
    Ok(found)
}

fn read_help(name: &str, subcommand: &[&str], found: &mut BTreeSet<String>) -> Result<()> {
    let mut command = Command::new(program(name)?);
    command.args(subcommand).arg("-h").env_clear().env("COLUMNS", "10000");
    let prefix = [&[name], subcommand].concat().join(" ");
    // clap wraps long descriptions, even inside `[env: NAME]`. Continuation lines are indented the deepest.
    let help = run(command)?.replace("\n       ", " ");
    let (mut section, mut flag) = ("", "");
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let mut words = line.split([' ', ',']).filter(|word| !word.is_empty());
        if indent == 0 {
            section = line;
        } else if section.starts_with("Commands") {
            if let Some(child) = words.next().filter(|child| indent == 2 && *child != "help") {
                read_help(name, &[subcommand, &[child]].concat(), found)?;
            }
            continue;
        } else if indent <= 6 {
            for word in words.take_while(|word| word.starts_with('-')) {
                flag = word;
                found.insert(format!("{prefix} {flag}"));
            }
        }
        let between = |start, end| Some(line.split_once(start)?.1.split_once(end)?.0);
        found.extend(between("[env:", ['=', ']']).map(|variable| format!("{prefix} ${}", variable.trim())));
        let values = between("values: ", [']', ']']).into_iter().flat_map(|values| values.split(',').map(str::trim));
        found.extend(values.map(|value| format!("{prefix} {flag}={value}")));
    }
    Ok(())
}

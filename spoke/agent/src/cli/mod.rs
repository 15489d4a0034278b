//! The command line of `drover-spoke`: its arguments, and the commands that do not run a spoke.

pub(crate) mod args;
mod commands;
mod health;
mod output;

use args::Command;

pub(crate) fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Health(args) => health::run(&args),
        Command::Status(args) => commands::status(&args),
        Command::Explain(args) => commands::explain(&args),
        Command::Inventory(args) => commands::inventory(&args),
        Command::Suspend(args) => commands::suspend(args),
        Command::Resume(args) => commands::resume(&args),
    }
}

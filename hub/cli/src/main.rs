//! Entry point of the `drover` binary.

use std::process::ExitCode;

fn main() -> ExitCode {
    hub_cli::main()
}

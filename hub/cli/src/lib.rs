//! `drover`, the command-line tool for operators. Each command group has a directory and each command a file.
//!
//! Commands call the hub ([`client`]), run the other Drover binaries ([`up`], [`hub`]) or process a local checkout with
//! the hub's own code ([`checkout`]). Output is computed by pure functions, mostly straight from the protobuf
//! responses, and is covered by golden tests.

pub mod access;
pub mod arguments;
pub mod checkout;
pub mod client;
pub mod cluster;
pub mod completion;
pub mod context;
pub mod error;
pub mod fleet;
mod habits;
mod help;
pub mod hub;
mod labels;
pub mod names;
pub mod output;
pub mod programs;
pub mod rollout;
pub mod scaffold;
pub mod secret;
pub mod sign_in;
pub mod source;
pub mod up;
pub mod wait;

use std::process::ExitCode;

/// Parses the command line, runs the command and prints any error.
pub fn main() -> ExitCode {
    // Rendering runs in child processes of this same binary.
    if let Some(code) = hub_render::child_main() {
        return code;
    }
    // Choose the provider explicitly, because dependencies can enable two. This is the only call, so it cannot fail.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    match arguments::parse_and_run() {
        Ok(code) => code,
        Err(error) if is_closed_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            output::write_stderr(&format!("drover: {}", error::describe(&error)));
            error::exit_code(&error)
        }
    }
}

/// Whether the reader of stdout, such as `head`, exited early.
fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
    })
}

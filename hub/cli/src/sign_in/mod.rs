//! Passes a sign-in between the command line and the browser: `drover ui` one way, `drover login` the other.

mod callback;
pub mod login;
pub mod ui;

use crate::output;

/// A failure is only reported, because the link is also printed.
fn open_browser(link: &str) {
    if let Err(error) = open::that_detached(link) {
        output::write_stderr(&format!("cannot start a browser: {error}; open the link yourself"));
    }
}

//! Writes the agent's steps to the debug log.

use spoke_core::agent::TraceLine;
use tracing::field::display;
use tracing::level_filters::LevelFilter;
use tracing::{debug, debug_span};

/// Also true if `RUST_LOG` asks for that level only within some spans.
pub(super) fn is_wanted() -> bool {
    LevelFilter::current() >= LevelFilter::DEBUG
}

pub(super) fn write(TraceLine { bundle, variant, commit, object, step, reason }: TraceLine) {
    let variant = variant.map(|variant| display(variant.short()));
    let _bundle = debug_span!("bundle", %bundle, commit = commit.map(display), variant).entered();
    debug!(object = object.map(|object| object.to_string()), reason, "{step}");
}

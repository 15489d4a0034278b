//! Prints the progress of `drover up`: a live table on a terminal, otherwise one line or document per event.

use std::collections::{BTreeSet, VecDeque};

use anyhow::{Context, Result};
use proto_wire::status::{FleetStatus, Severity};

use super::event::Event;
use super::table;
use crate::output::screen::Screen;
use crate::output::table::{DisplayOptions, Tone, truncate};
use crate::output::{self, Format};

/// Number of recent events shown below the table.
const EVENTS_SHOWN: usize = 6;
/// The summary line and the blank lines above and below the table.
const LINES_AROUND: usize = 3;

pub enum Reporter {
    /// A table that is redrawn in place, with recent events below it.
    Live {
        screen: Screen,
        events: VecDeque<String>,
        /// Suggested next steps, shown at the bottom.
        hint: Vec<String>,
    },
    /// One line of text per event.
    Lines,
    /// One line of JSON per event.
    Json,
    /// One YAML document per event.
    Yaml,
}

impl Reporter {
    #[must_use]
    pub fn new(format: Format) -> Self {
        let screen = Screen::for_stdout();
        match format {
            Format::Json => Self::Json,
            Format::Yaml => Self::Yaml,
            Format::Table | Format::Wide if screen.is_live() => {
                Self::Live { screen, events: VecDeque::new(), hint: Vec::new() }
            }
            Format::Table | Format::Wide => Self::Lines,
        }
    }

    pub fn event(&mut self, event: &Event) -> Result<()> {
        match self {
            Self::Json => {
                let line = serde_json::to_string(event).context("cannot write JSON")?;
                output::write_data(&(line + "\n"))
            }
            Self::Yaml => output::write_data(&format!("---\n{}", output::yaml(event)?)),
            _ if event.is_minor => Ok(()),
            Self::Lines => output::write(&(event.line() + "\n")),
            Self::Live { events, .. } => {
                if events.len() == EVENTS_SHOWN {
                    events.pop_front();
                }
                events.push_back(event.line());
                Ok(())
            }
        }
    }

    /// Redraws the live table. Does nothing in the other modes.
    pub fn state(&mut self, status: &FleetStatus, clusters: &BTreeSet<String>) -> Result<()> {
        let Self::Live { screen, events, hint } = self else { return Ok(()) };
        let (width, height) = screen.size();
        let display = DisplayOptions { width: Some(width), ..DisplayOptions::for_stdout() };
        screen.draw(&frame(status, clusters, events, hint, height, display))
    }

    /// Sets the lines that stay visible below the live table.
    pub fn set_hint(&mut self, lines: Vec<String>) {
        if let Self::Live { hint, .. } = self {
            *hint = lines;
        }
    }

    /// Prints a message that the live table does not overwrite.
    pub fn message(&mut self, text: &str) -> Result<()> {
        match self {
            Self::Live { screen, .. } => screen.print(&format!("{text}\n")),
            Self::Lines | Self::Json | Self::Yaml => {
                output::write_stderr(text);
                Ok(())
            }
        }
    }
}

/// Formats one frame: the summary, the table, recent events and the hint.
#[must_use]
pub fn frame(
    status: &FleetStatus,
    clusters: &BTreeSet<String>,
    events: &VecDeque<String>,
    hint: &[String],
    height: usize,
    display: DisplayOptions,
) -> String {
    let mut text = summary(status, clusters) + "\n\n";
    // In a short window, drop events first; the table and the hint matter more.
    let room_for_events = height.saturating_sub(LINES_AROUND + 1 + clusters.len() + hint.len());
    let events = || events.iter().skip(events.len().saturating_sub(room_for_events));
    let room = height.saturating_sub(LINES_AROUND + events().len() + hint.len());
    for line in table::lines(status, clusters, room, display) {
        text.push_str(&line);
        text.push('\n');
    }
    text.push('\n');
    for event in events() {
        let line = truncate(event, display.width.unwrap_or(usize::MAX));
        text.push_str(&Tone::Faint.paint(&line, display.has_colour));
        text.push('\n');
    }
    for line in hint {
        text.push_str(line);
        text.push('\n');
    }
    text
}

fn summary(status: &FleetStatus, clusters: &BTreeSet<String>) -> String {
    let started = || status.clusters.iter().filter(|cluster| clusters.contains(&cluster.name));
    let connected = started().filter(|cluster| cluster.connected).count();
    let ranks: Vec<Severity> =
        started().flat_map(|cluster| cluster.deployments.iter().map(|bundle| bundle.severity())).collect();
    let healthy = ranks.iter().filter(|rank| **rank == Severity::Settled).count();
    format!(
        "{connected} of {} clusters connected, {healthy} of {} bundles up to date and Healthy",
        clusters.len(),
        ranks.len()
    )
}

//! Redraws text in place on a terminal, using plain ANSI escape sequences.

use std::io::{self, IsTerminal};

use anyhow::Result;

use super::table::DisplayOptions;
use super::{sanitize, write_data};

/// A region at the bottom of the terminal. If stdout is not a terminal, each frame is appended instead.
pub struct Screen {
    is_terminal: bool,
    drawn_lines: usize,
}

/// Columns and rows to assume if the terminal size is unknown.
const SIZE_DEFAULT: (usize, usize) = (80, 24);

impl Screen {
    #[must_use]
    pub fn for_stdout() -> Self {
        let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self { is_terminal: io::stdout().is_terminal() && !is_dumb, drawn_lines: 0 }
    }

    /// Whether frames are redrawn in place.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.is_terminal
    }

    /// The columns and rows available to a frame.
    #[must_use]
    pub fn size(&self) -> (usize, usize) {
        let (width, height) = terminal_size::terminal_size_of(io::stdout())
            .map(|(width, height)| (usize::from(width.0), usize::from(height.0)))
            .filter(|(width, height)| *width > 0 && *height > 1)
            .unwrap_or(SIZE_DEFAULT);
        // The cursor takes the row below the frame.
        (width, height - 1)
    }

    /// Replaces the previous frame.
    pub fn draw(&mut self, text: &str) -> Result<()> {
        let text = sanitize(text, DisplayOptions::for_stdout().has_colour);
        let bytes = if self.is_terminal {
            let (_, height) = self.size();
            let lines = fit(&text, height);
            let frame = frame(&lines, self.drawn_lines);
            self.drawn_lines = lines.len();
            frame
        } else {
            text
        };
        write_data(&bytes)
    }

    /// Prints permanent text above the redrawn region.
    pub fn print(&mut self, text: &str) -> Result<()> {
        let text = sanitize(text, DisplayOptions::for_stdout().has_colour);
        let clear = if self.is_terminal { frame(&[], self.drawn_lines) } else { String::new() };
        self.drawn_lines = 0;
        write_data(&(clear + &text))
    }
}

/// Truncates `text` to `height` lines, the last of which counts the omitted ones.
fn fit(text: &str, height: usize) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    if lines.len() <= height {
        return lines.into_iter().map(str::to_owned).collect();
    }
    let kept = height.saturating_sub(1);
    let mut fitted: Vec<String> = lines.iter().take(kept).map(|line| (*line).to_owned()).collect();
    fitted.push(format!("… and {} more lines; enlarge the window to see them", lines.len() - kept));
    fitted
}

/// The output that replaces the previous frame with `lines`. Synchronized output (mode 2026) prevents flicker, and
/// auto-wrap (mode 7) is turned off so that each line takes exactly one row.
fn frame(lines: &[String], drawn_before: usize) -> String {
    let mut frame = String::from("\x1b[?2026h\x1b[?7l");
    if drawn_before > 0 {
        frame.push_str(&format!("\r\x1b[{drawn_before}A"));
    }
    for line in lines {
        // Erasing afterwards would remove the last character of a line that fills the row.
        frame.push_str("\x1b[K");
        frame.push_str(line);
        frame.push('\n');
    }
    frame.push_str("\x1b[J\x1b[?7h\x1b[?2026l");
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frame_overwrites_previous_frame() {
        let lines = ["a".to_owned(), "b".to_owned()];
        assert_eq!(frame(&lines, 0), "\x1b[?2026h\x1b[?7l\x1b[Ka\n\x1b[Kb\n\x1b[J\x1b[?7h\x1b[?2026l");
        assert!(frame(&lines, 3).starts_with("\x1b[?2026h\x1b[?7l\r\x1b[3A\x1b[Ka"));
    }

    #[test]
    fn truncates_text_to_terminal_height() {
        assert_eq!(fit("1\n2\n3", 3).len(), 3);
        let fitted = fit("1\n2\n3\n4", 3);
        assert_eq!(fitted, ["1", "2", "… and 2 more lines; enlarge the window to see them"]);
    }
}

//! Rule 18: Drover's messages never contain object content. Every simulated Secret and ConfigMap has a marker in its
//! data, which must not appear in any report, Nack or log line.

use proto_model::delta::ToHub;

use super::{Context, Invariant, Seen};
use crate::repo::{CONTENT_MARKER, SECRET_MARKER};

/// The Secret marker in base64.
const ENCODED_MARKER: &str = "UzNDUkVU";

#[derive(Debug, Default)]
pub struct NoContent;

impl Invariant for NoContent {
    fn name(&self) -> &'static str {
        "no_content"
    }

    fn see(&mut self, seen: &Seen<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Seen::Said { message: ToHub::Report(report), .. } => {
                report.problems.iter().try_for_each(|problem| check(&problem.message))
            }
            Seen::Said { message: ToHub::Nack { message, .. }, .. } => check(message),
            Seen::Logged { words: text, .. } => check(text),
            _ => Ok(()),
        }
    }
}

fn check(text: &str) -> Result<(), String> {
    let markers = [SECRET_MARKER, CONTENT_MARKER, ENCODED_MARKER];
    match markers.iter().find(|marker| text.contains(*marker)) {
        Some(_) => Err(format!("object content leaked in {text:?}")),
        None => Ok(()),
    }
}

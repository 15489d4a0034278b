//! Rule 18: Drover's messages never contain object content. Every simulated Secret and ConfigMap has a marker in its
//! data, which must not appear in any report, Nack or log line.

use proto_model::delta::ToHub;

use super::{Context, Invariant, Occurrence};
use crate::repo::{CONTENT_MARKER, SECRET_MARKER};

/// The Secret marker in base64.
const ENCODED_MARKER: &str = "UzNDUkVU";

#[derive(Debug, Default)]
pub struct NoContent;

impl Invariant for NoContent {
    fn name(&self) -> &'static str {
        "no_content"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::SpokeSent { message: ToHub::Report(report), .. } => {
                report.problems.iter().try_for_each(|problem| check(&problem.message))
            }
            Occurrence::SpokeSent { message: ToHub::Nack { message, .. }, .. } => check(message),
            Occurrence::Logged { message: text, .. } => check(text),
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

//! `drover diff`: compares a bundle's live objects with the desired state, using the cluster's spoke.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::Result;
use proto_wire::status::{Filter, GetLiveDiffRequest, ListBundleDeploymentsRequest};

use crate::client::Client;
use crate::error::Error;
use crate::fleet::qualify_bundle;
use crate::output::detail::{Diff, DiffObject};
use crate::output::table::{DisplayOptions, Tone};
use crate::output::{Output, count, push_line};

#[derive(clap::Args)]
pub struct Arguments {
    /// Cluster name
    cluster: String,
    /// Bundle, as SOURCE/NAME, or NAME for the source "main"
    bundle: String,
    #[command(flatten)]
    output: Output,
}

/// Prints the diff. Exit code 1 means that something differs, so a refused request gets its own exit code.
pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    let bundle = qualify_bundle(&arguments.bundle);
    let request = GetLiveDiffRequest { cluster: arguments.cluster.clone(), bundle: bundle.clone() };
    let response = loop {
        match client.status_call(async |mut hub| hub.get_live_diff(request.clone()).await).await {
            // The spoke waits before it gives this answer, and the bundle's timeout ends the run.
            Ok(response) if response.pending => {}
            Err(Error::Refused(reason)) => return Err(Error::SpokeUnavailable(reason).into()),
            result => break result?,
        }
    };
    let document = Diff::new(arguments.cluster, bundle, response);
    arguments.output.show(&document, |display| text(&document, display))?;
    let is_clean = document.objects.is_empty() && document.unchecked == 0;
    if is_clean && has_drift(&mut client, &request).await {
        let (cluster, bundle) = (request.cluster, request.bundle);
        crate::output::write_stderr(&format!(
            "The spoke reports drift. An apply keeps fields that others added; see `drover explain {cluster} {bundle}`."
        ));
    }
    Ok(if is_clean { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

async fn has_drift(client: &mut Client, of: &GetLiveDiffRequest) -> bool {
    let filter = Filter { clusters: vec![of.cluster.clone()], bundles: vec![of.bundle.clone()], ..<_>::default() };
    let request = ListBundleDeploymentsRequest { filter: Some(filter), ..<_>::default() };
    let found = client.status_call(async |mut hub| hub.list_bundle_deployments(request.clone()).await).await;
    found.is_ok_and(|page| page.deployments.iter().any(|one| one.drifted))
}

/// Formats each differing object, followed by a summary line.
#[must_use]
pub fn text(diff: &Diff, display: DisplayOptions) -> String {
    let mut text = String::new();
    for object in &diff.objects {
        write_object(&mut text, object, display);
    }
    if diff.objects.is_empty() {
        let _ = write!(text, "no differences: {} in sync", count(diff.in_sync, "object"));
    } else {
        let differing = count(diff.objects.len() as u64, "object");
        let _ = write!(text, "{differing} out of sync, {} in sync", diff.in_sync);
    }
    if diff.unchecked > 0 {
        let _ = write!(text, ", {} not checked (object or time limit reached)", diff.unchecked);
    }
    text.push('\n');
    if let Some(waiting) = &diff.waiting {
        push_line(&mut text, &waiting.message);
    }
    text
}

fn write_object(text: &mut String, object: &DiffObject, display: DisplayOptions) {
    let paint = |line: String, tone: Tone| tone.paint(&line, display.has_colour);
    let name = proto_model::printable::line(&object.object);
    match object.change.as_str() {
        "missing" => {
            let _ = writeln!(text, "{}", paint(format!("+ {name}: missing, would be created"), Tone::Good));
        }
        "unwanted" => {
            let _ = writeln!(text, "{}", paint(format!("- {name}: no longer desired, would be deleted"), Tone::Bad));
        }
        "unknown" => {
            let reason = object.message.as_deref().unwrap_or_default();
            let _ = writeln!(text, "{}", paint(format!("? {name}: cannot be compared: {reason}"), Tone::Busy));
        }
        _ => {
            let _ = writeln!(text, "--- {name} live\n+++ {name} desired");
            for field in &object.fields {
                push_line(text, &format!("@@ {} @@", field.pointer));
                if let Some(live) = &field.live {
                    let _ = writeln!(text, "{}", paint(format!("-{live}"), Tone::Bad));
                }
                if let Some(desired) = &field.desired {
                    let _ = writeln!(text, "{}", paint(format!("+{desired}"), Tone::Good));
                }
            }
            if object.fields_more > 0 {
                let _ = writeln!(text, "and {}", count(object.fields_more, "more field"));
            }
        }
    }
    text.push('\n');
}

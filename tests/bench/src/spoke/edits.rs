//! Measures drift correction: edits objects and times, through a watch, how long the spoke takes to revert them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use futures::StreamExt as _;
use kube::Client;
use kube::api::{Api, ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::runtime::watcher::{self, Event, watcher};
use serde_json::json;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::bare::client;
use super::content::{KINDS, Kind, LABEL, NAMESPACE, Size, name};
use crate::stats::Times;

/// The User-Agent of the editing client.
const AGENT: &str = "somebody-else/1";
/// The label value that it writes.
const EDITED: &str = "edited";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between edits, so that corrections do not overlap.
const SPACING: Duration = Duration::from_millis(300);

enum WatchUpdate {
    /// The initial list of one kind is complete.
    Listed,
    /// The current value of an object's label.
    Label { kind: &'static str, name: String, value: String, at: Instant },
}

#[derive(Default)]
pub(super) struct CorrectionTimes {
    /// From the watch event for the edit to the watch event for its correction.
    pub(super) seen: Times,
    /// From sending the edit to the watch event for its correction.
    pub(super) sent: Times,
}

/// Edits `edits` different objects, one at a time.
pub(super) async fn run(kubeconfig: &Path, size: Size, edits: usize) -> Result<CorrectionTimes> {
    let client = client(kubeconfig, AGENT).await?;
    let (sender, mut updates) = unbounded_channel();
    let mut watches = JoinSet::new();
    for kind in &KINDS[..size.kinds] {
        watches.spawn(follow(client.clone(), *kind, sender.clone()));
    }
    for _ in 0..size.kinds {
        while !matches!(next(&mut updates).await?, WatchUpdate::Listed) {}
    }
    let mut timings = CorrectionTimes::default();
    let step = (size.objects / edits).max(1);
    for number in (0..size.objects).step_by(step).take(edits) {
        let kind = size.kind(number);
        let sent = Instant::now();
        edit(&client, kind, &name(number)).await.with_context(|| format!("{} {}", kind.kind, name(number)))?;
        let edited = wait_for_label(&mut updates, kind, &name(number), EDITED).await?;
        let corrected = wait_for_label(&mut updates, kind, &name(number), LABEL.1).await?;
        timings.seen.push(corrected.duration_since(edited));
        timings.sent.push(corrected.duration_since(sent));
        tokio::time::sleep(SPACING).await;
    }
    Ok(timings)
}

async fn edit(client: &Client, kind: Kind, name: &str) -> Result<()> {
    let api: Api<DynamicObject> = Api::namespaced_with(client.clone(), NAMESPACE, &resource(kind));
    let patch = json!({"metadata": {"labels": {(LABEL.0): EDITED}}});
    api.patch_metadata(name, &PatchParams::default(), &Patch::Merge(&patch)).await?;
    Ok(())
}

/// Waits until a watch reports the label value on an object, and returns the time of the event.
async fn wait_for_label(
    updates: &mut UnboundedReceiver<WatchUpdate>,
    of: Kind,
    object: &str,
    wanted: &str,
) -> Result<Instant> {
    loop {
        match next(updates).await.with_context(|| format!("{} {object} never became {wanted}", of.kind))? {
            WatchUpdate::Label { kind, name, value, at } if kind == of.kind && name == object && value == wanted => {
                return Ok(at);
            }
            _ => {}
        }
    }
}

async fn next(updates: &mut UnboundedReceiver<WatchUpdate>) -> Result<WatchUpdate> {
    tokio::time::timeout(TIMEOUT, updates.recv())
        .await
        .context("timed out waiting for a watch event")?
        .context("the watches ended")
}

/// Forwards the watch events of one kind.
async fn follow(client: Client, kind: Kind, updates: UnboundedSender<WatchUpdate>) -> Result<()> {
    let api: Api<PartialObjectMeta<DynamicObject>> = Api::namespaced_with(client, NAMESPACE, &resource(kind));
    let mut events = std::pin::pin!(watcher(api, watcher::Config::default()));
    while let Some(event) = events.next().await {
        let at = Instant::now();
        match event? {
            Event::InitDone => updates.send(WatchUpdate::Listed)?,
            Event::Apply(object) => {
                let value = object.metadata.labels.and_then(|mut labels| labels.remove(LABEL.0)).unwrap_or_default();
                let name = object.metadata.name.unwrap_or_default();
                updates.send(WatchUpdate::Label { kind: kind.kind, name, value, at })?;
            }
            _ => {}
        }
    }
    bail!("the watch of {} ended", kind.kind)
}

fn resource(kind: Kind) -> ApiResource {
    ApiResource {
        group: kind.group.to_owned(),
        version: kind.version.to_owned(),
        api_version: kind.api_version(),
        kind: kind.kind.to_owned(),
        plural: kind.plural.to_owned(),
    }
}

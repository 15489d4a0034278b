//! Reads timestamps and the metrics address from the hub's JSON log.

use std::net::SocketAddr;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail};
use serde_json::Value as Json;
use tests_wire::hub::Hub;

/// Arguments that enable metrics and JSON logs.
pub(crate) const ARGS: [&str; 4] = ["--metrics", "127.0.0.1:0", "--log-format", "json"];

/// Messages that release c34722b words differently, for `--hub`.
const OLD_MESSAGES: [(&str, &str); 1] = [("fetched a new commit", "saw a new head")];

/// The lines of a log that contain `text`. The others are not parsed, because a large fleet logs many.
pub(crate) fn containing(log: &str, text: &str) -> Vec<Json> {
    log.lines().filter(|line| line.contains(text)).filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// The lines that contain `text`, since the hub's last start.
fn lines(hub: &Hub, text: &str) -> Vec<Json> {
    containing(&hub.fleet.hub_log(), text)
}

/// The metrics address from the hub's latest ready line.
pub(crate) fn metrics_address(hub: &Hub) -> Result<SocketAddr> {
    metrics_address_in(&hub.fleet.hub_log())
}

pub(crate) fn metrics_address_in(log: &str) -> Result<SocketAddr> {
    let ready = containing(log, "\"ready\":true").pop().context("the hub is not ready")?;
    Ok(ready["metrics"].as_str().context("the hub serves no metrics")?.parse()?)
}

/// When the hub logged `message` for a commit.
pub(crate) fn of_commit(hub: &Hub, message: &str, commit: &str) -> Result<SystemTime> {
    of_commit_in(&hub.fleet.hub_log(), message, commit)
}

pub(crate) fn of_commit_in(log: &str, message: &str, commit: &str) -> Result<SystemTime> {
    let is_message = |text: &str| text == message || OLD_MESSAGES.contains(&(message, text));
    let is_match =
        |line: &Json| line["fields"]["message"].as_str().is_some_and(is_message) && line["fields"]["commit"] == commit;
    let line = containing(log, commit).into_iter().find(is_match);
    time_of(&line.with_context(|| format!("the hub never logged {message:?} about {commit}"))?)
}

/// When the hub finished rendering a commit.
pub(crate) fn rendered(hub: &Hub, commit: &str) -> Result<SystemTime> {
    let is_match = |line: &Json| line["fields"]["under_way"] == 0 && line["fields"]["commit"] == commit;
    let line = lines(hub, commit).into_iter().find(is_match);
    time_of(&line.with_context(|| format!("the hub never rendered all of {commit}"))?)
}

/// When the hub first logged `message` at or after `moment`.
pub(crate) fn after(hub: &Hub, message: &str, moment: SystemTime) -> Result<SystemTime> {
    for line in lines(hub, message).into_iter().filter(|line| line["fields"]["message"] == message) {
        let time = time_of(&line)?;
        if time >= moment {
            return Ok(time);
        }
    }
    bail!("the hub never logged {message:?}")
}

pub(crate) fn time_of(line: &Json) -> Result<SystemTime> {
    let time: jiff::Timestamp = line["timestamp"].as_str().context("a log line has no timestamp")?.parse()?;
    Ok(time.try_into()?)
}

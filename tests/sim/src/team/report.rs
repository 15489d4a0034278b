//! Prints a history up to a breach, for a person to read.

use super::Month;
use crate::guarantees::Breach;
use crate::guarantees::event::{Event, Record, SiteChange, Views};

/// The setup, the events up to the breach, and what the views last showed.
#[must_use]
pub fn report(month: &Month, records: &[Record], breach: &Breach) -> String {
    let guarantee = breach.guarantee.map(|guarantee| format!("guarantee {guarantee}, ")).unwrap_or_default();
    let mut lines = vec![
        format!("{guarantee}rule {}: {}", breach.rule, breach.message),
        format!("  {}", serde_json::to_string(month).unwrap_or_default()),
    ];
    let records = &records[..=breach.record];
    let is_deployed =
        |record: &Record| views_of(record).is_some_and(|views| views.waits.iter().any(|wait| wait.has_succeeded));
    let start = records
        .iter()
        .position(is_deployed)
        .filter(|start| records[1..*start].iter().all(|record| !matches!(record.event, Event::Pushed(_))));
    if start.is_some() {
        lines.push("         dev, stg, store1 (canary), store2 and store3 (the only one in region us) run c000".into());
    }
    for record in &records[start.unwrap_or_default()..] {
        lines.extend(describe(&record.event).map(|text| format!("  {:4}s  {text}", record.at_millis / 1_000)));
    }
    lines.extend(records.iter().rev().find_map(views_of).into_iter().flat_map(describe_views));
    lines.join("\n")
}

fn views_of(record: &Record) -> Option<&Views> {
    if let Event::Viewed(views) = &record.event { Some(views) } else { None }
}

fn describe(event: &Event) -> Option<String> {
    Some(match event {
        Event::Pushed(commit) => format!("push c{:03}: {}", commit.number, commit.subject),
        Event::Answered(exchange) => {
            let commit = exchange.commit.map(|number| format!(" [c{number:03}]")).unwrap_or_default();
            match &exchange.answer {
                Ok(result) => format!("$ {}{commit} -> {result}", exchange.command),
                Err(refusal) => format!("$ {} -> refused: {refusal}", exchange.command),
            }
        }
        Event::Site(cluster, SiteChange::Pulled(app, revision)) => {
            format!("    {cluster} has pulled {} {revision}", app.name())
        }
        Event::Site(cluster, change) => format!("{cluster}: {change:?}"),
        Event::Deployed(cluster, workload) => format!("    {cluster} runs {} {}", workload.owner, workload.revision),
        Event::Deleted(cluster, app) => format!("    {cluster} loses {}", app.name()),
        Event::PoliciesForbidden(is_forbidden) => format!("the team's policies are forbidden: {is_forbidden}"),
        Event::MetricsDown(is_down) => format!("Prometheus is down: {is_down}"),
        Event::RenderingChanged => "the hub renders differently".into(),
        Event::BackedUp => "the hub is backed up".into(),
        Event::Restored => "the hub is lost and restored".into(),
        Event::Repaired => "the team has repaired the clusters and Git".into(),
        Event::Viewed(_) | Event::Ended => return None,
    })
}

fn describe_views(views: &Views) -> Vec<String> {
    let unfinished = views.rollouts.iter().filter(|row| row.status != "succeeded");
    let rollouts = unfinished.map(|row| format!("  list {}: {}: {}", row.bundle, row.status, row.message));
    let mut behind: Vec<_> = views.deployments.iter().filter(|row| !row.is_up_to_date).collect();
    behind.sort_by_key(|row| &row.bundle);
    let holds = behind.chunk_by(|a, b| a.bundle == b.bundle && a.message == b.message).map(|rows| {
        let clusters: Vec<&str> = rows.iter().map(|row| row.cluster).collect();
        let row = rows[0];
        format!("  explain {} {}: {}: {}", clusters.join(","), row.bundle, row.hold.unwrap_or("no hold"), row.message)
    });
    let wait = views.waits.last().map(|wait| format!("  wait c{:03}: {}", wait.commit, wait.message));
    let others =
        views.others.iter().filter(|message| !message.is_empty()).map(|message| format!("  others: {message}"));
    rollouts.chain(holds).chain(others).chain(wait).collect()
}

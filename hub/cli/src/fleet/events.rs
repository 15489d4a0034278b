//! `drover get events` and `drover get assignments`: queries of the hub's history.

use std::num::NonZeroUsize;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::ValueEnum;
use proto_model::limits;
use proto_model::time::{parse_time_at, utc};
use proto_wire::status::{EventKind, ListAssignmentsRequest, ListEventsRequest};
use proto_wire::{event_csv, millis, timestamp};

use super::short;
use crate::client::Client;
use crate::output::history::{Assignment, Assignments, Event, Events};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};
use crate::output::{self, Format, Output, time};

const LIMIT_DEFAULT: usize = 100;

#[derive(clap::Args)]
pub struct EventsArguments {
    /// Only events of this kind; repeatable [default: all, but without apply and health in JSON and YAML]
    #[arg(long = "kind", value_enum, value_name = "KIND", value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// Only events about this bundle, including commits that changed it; repeatable
    #[arg(long = "bundle", value_name = "BUNDLE")]
    bundles: Vec<String>,
    /// Only events about this cluster; repeatable
    #[arg(long = "cluster", value_name = "CLUSTER")]
    clusters: Vec<String>,
    /// Like --cluster, for the clusters that match this label selector now
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Only actions of this operator and commits of this Git author; part of the name is enough
    #[arg(long, value_name = "NAME")]
    actor: Option<String>,
    /// Only events that contain all these words, such as a commit's id or words of its subject
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Only events at or after this time: RFC 3339, a date (00:00 UTC), or a duration ago such as 2h
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<u64>,
    /// Only events before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<u64>,
    /// Show at most this many events [default: 100, or all with -o jsonl and -o csv]
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroUsize>,
    /// Output format
    #[arg(short = 'o', long = "output", value_enum, default_value = "table", value_name = "FORMAT")]
    format: EventsFormat,
}

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    /// A source has a new head
    Commit,
    /// A rollout started, reached a wave or changed its state
    Rollout,
    /// A record of the audit log
    Operator,
    /// Clusters applied a bundle, failed to apply it, or removed it
    Apply,
    /// A bundle's health changed in some clusters
    Health,
    /// Every kind
    All,
}

#[derive(Clone, Copy, ValueEnum)]
enum EventsFormat {
    /// Human-readable, truncated to the terminal width
    Table,
    /// Like table, with extra columns and no truncation
    Wide,
    /// JSON; see the schemas in docs/schemas/cli
    Json,
    /// YAML with the same fields as JSON
    Yaml,
    /// One JSON event per line, for export
    Jsonl,
    /// A row per event, commit and cluster, for spreadsheets
    Csv,
}

#[derive(clap::Args)]
pub struct AssignmentsArguments {
    /// The cluster, which may have been removed since
    cluster: String,
    /// The time to look at: RFC 3339, a date (00:00 UTC), or a duration ago such as 2h [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<u64>,
    /// Only this bundle; repeatable
    #[arg(long = "bundle", value_name = "BUNDLE")]
    bundles: Vec<String>,
    #[command(flatten)]
    output: Output,
}

fn parse_time(text: &str) -> Result<u64, String> {
    parse_time_at(text, time::now_unix_millis())
}

impl EventsArguments {
    fn request(&self) -> ListEventsRequest {
        let kinds = self.kinds.iter().map(|kind| match kind {
            Kind::Commit => Some(EventKind::Commit),
            Kind::Rollout => Some(EventKind::Rollout),
            Kind::Operator => Some(EventKind::OperatorAction),
            Kind::Apply => Some(EventKind::Apply),
            Kind::Health => Some(EventKind::Health),
            Kind::All => None,
        });
        let kinds: Option<Vec<i32>> = kinds.map(|kind| kind.map(i32::from)).collect();
        // Programs that read these formats may know only the hub's default kinds.
        let is_document = matches!(self.format, EventsFormat::Json | EventsFormat::Yaml | EventsFormat::Jsonl);
        ListEventsRequest {
            all_kinds: kinds.is_none() || (self.kinds.is_empty() && !is_document),
            kinds: kinds.unwrap_or_default(),
            actor: self.actor.clone().unwrap_or_default(),
            search: self.search.clone().unwrap_or_default(),
            bundles: self.bundles.clone(),
            clusters: self.clusters.clone(),
            selector: self.selector.clone().unwrap_or_default(),
            start_time: self.since.and_then(timestamp),
            end_time: self.until.and_then(timestamp),
            ..ListEventsRequest::default()
        }
    }

    /// `None` for exports, which are written page by page.
    fn output(&self) -> Option<Output> {
        let format = match self.format {
            EventsFormat::Table => Format::Table,
            EventsFormat::Wide => Format::Wide,
            EventsFormat::Json => Format::Json,
            EventsFormat::Yaml => Format::Yaml,
            EventsFormat::Jsonl | EventsFormat::Csv => return None,
        };
        Some(Output { format })
    }
}

pub async fn events(mut client: Client, arguments: EventsArguments) -> Result<ExitCode> {
    let (mut request, output) = (arguments.request(), arguments.output());
    let default_limit = if output.is_some() { LIMIT_DEFAULT } else { usize::MAX };
    let mut remaining = arguments.limit.map_or(default_limit, NonZeroUsize::get);
    let mut list = Events::default();
    // The earliest time that the command asked about or printed.
    let mut earliest = arguments.since.or(arguments.until).unwrap_or(u64::MAX);
    let (history_start, cluster_history_start) = loop {
        request.page_size = i32::try_from(remaining.min(limits::PAGE_ITEMS_MAX))?;
        let page = client.status_call(async |mut client| client.list_events(request.clone()).await).await?;
        if matches!(arguments.format, EventsFormat::Csv) {
            output::write_data(if request.page_token.is_empty() { event_csv::HEADER } else { "" })?;
            page.events.iter().try_for_each(|event| output::write_data(&event_csv::rows(event)))?;
        }
        remaining = remaining.saturating_sub(page.events.len());
        list.events.extend(page.events.into_iter().map(Event::from));
        earliest = list.events.last().map_or(earliest, |oldest| oldest.unix_millis.min(earliest));
        match arguments.format {
            EventsFormat::Jsonl => write_json_lines(&std::mem::take(&mut list.events))?,
            EventsFormat::Csv => list.events.clear(),
            _ => {}
        }
        list.has_more = !page.next_page_token.is_empty();
        if remaining == 0 || !list.has_more {
            break (millis(page.history_start_time), millis(page.cluster_history_start_time));
        }
        request.page_token = page.next_page_token;
    };
    list.history_start = time::rfc3339(history_start);
    list.cluster_history_start = time::rfc3339(cluster_history_start);
    if let Some(output) = output {
        output.show(&list, |display| events_table(&list.events, display).text(display))?;
    }
    if list.has_more && arguments.limit.is_none() {
        output::write_stderr(&format!("Showing the newest {LIMIT_DEFAULT} events; use --limit or -o csv for more."));
    }
    if earliest < history_start {
        output::write_stderr(&format!("The history is complete only from {} on.", utc(history_start)));
    }
    if arguments.since.or(arguments.until).is_some_and(|asked| asked < cluster_history_start) {
        output::write_stderr(&format!("Apply and health events start at {}.", utc(cluster_history_start)));
    }
    Ok(ExitCode::SUCCESS)
}

fn write_json_lines(events: &[Event]) -> Result<()> {
    let lines = events.iter().map(|event| serde_json::to_string(event).map(|line| line + "\n"));
    output::write_data(&lines.collect::<Result<String, _>>().context("cannot write JSON")?)
}

pub async fn assignments(mut client: Client, arguments: AssignmentsArguments) -> Result<ExitCode> {
    let AssignmentsArguments { cluster, at, bundles, output } = arguments;
    let mut list = Assignments { cluster: cluster.clone(), at: at.and_then(time::rfc3339), assignments: Vec::new() };
    let (time, page_size) = (at.and_then(timestamp), i32::try_from(limits::PAGE_ITEMS_MAX)?);
    let mut request = ListAssignmentsRequest { cluster, time, bundles, page_size, page_token: String::new() };
    loop {
        let page = client.status_call(async |mut client| client.list_assignments(request.clone()).await).await?;
        list.assignments.extend(page.assignments.into_iter().map(Assignment::from));
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    output.show(&list, |display| assignments_table(&list.assignments, display).text(display))?;
    Ok(ExitCode::SUCCESS)
}

fn time_cell(unix_millis: u64) -> Cell {
    Cell::or_dash((unix_millis > 0).then(|| utc(unix_millis)).as_deref())
}

fn commit_cell(commit: Option<&str>, display: DisplayOptions) -> Cell {
    Cell::or_dash(if display.is_wide { commit } else { commit.map(short) })
}

fn events_table(events: &[Event], display: DisplayOptions) -> Table {
    let mut heading = vec!["TIME", "KIND", "BUNDLE", "COMMIT", "ACTOR"];
    if display.is_wide {
        heading.extend(["CLUSTER", "ID"]);
    }
    heading.push("MESSAGE");
    let mut table = Table::new(&heading);
    for event in events.iter().flat_map(by_commit) {
        let mut row = vec![
            time_cell(event.unix_millis),
            Cell::from(&event.kind),
            Cell::or_dash(event.bundle.as_deref()),
            commit_cell(event.commit.as_deref(), display),
            Cell::from(&event.actor),
        ];
        if display.is_wide {
            row.extend([Cell::or_dash(event.cluster.as_deref()), Cell::from(&event.id)]);
        }
        let reason = event.reason.as_ref().map(|reason| format!(" (reason: {reason})")).unwrap_or_default();
        let message = event.message.clone() + &reason;
        // Of a rollout's events, only a failure is about one cluster. Its cause must survive a narrow terminal.
        let is_failure = event.kind == "rollout" && event.cluster.is_some();
        row.push(if is_failure { Cell::message(message, Tone::Bad) } else { Cell::from(message) });
        table.push(row);
    }
    table
}

/// A push gets a row for each commit, with its author as the actor.
fn by_commit(event: &Event) -> Vec<Event> {
    let mut base = event.clone();
    let commits = std::mem::take(&mut base.commits);
    if commits.is_empty() {
        return vec![base];
    }
    if base.commits_incomplete {
        base.message += "; the push may have more commits";
    }
    let head = event.commit.as_deref().unwrap_or_default();
    let rows = commits.into_iter().map(|commit| {
        let (note, bundle) = match commit.id == head {
            true => (base.message.clone(), base.bundle.clone()),
            false => (format!("pushed with {}", short(head)), None),
        };
        let message = format!("{} ({note})", commit.subject);
        Event { message, bundle, commit: Some(commit.id), actor: commit.author, ..base.clone() }
    });
    rows.collect()
}

fn assignments_table(assignments: &[Assignment], display: DisplayOptions) -> Table {
    let mut table = Table::new(&["BUNDLE", "COMMIT", "ASSIGNED"]);
    for one in assignments {
        let commit = commit_cell(one.commit.as_deref(), display);
        table.push(vec![Cell::from(&one.bundle), commit, time_cell(one.assigned_unix_millis)]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_absolute_and_relative_times() {
        let parse = |text| parse_time_at(text, 1_700_000_000_000).ok();
        assert_eq!(parse("1h30m"), Some(1_699_994_600_000));
        assert_eq!(parse("2023-11-14T23:13:20.5+01:00"), Some(1_700_000_000_500));
        assert_eq!((parse("99999d"), parse("1960-01-01T00:00:00Z")), (Some(1), Some(1)));
        assert_eq!(parse("2023-11-14"), Some(1_699_920_000_000));
        for invalid in ["", "yesterday", "2023-02-30", "2023-11-14T23:13:20", "-1h"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}

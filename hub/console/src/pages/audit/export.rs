//! Downloads the events of the Timeline page, in the formats of `drover get events -o csv` and `-o json`.

use axum::response::{IntoResponse as _, Response};
use proto_model::time::rfc3339;
use proto_wire::status::{Commit, Event, ListEventsRequest};
use proto_wire::{event_csv, millis};
use serde_json::{Value as Json, json};
use tonic::Status;

use crate::client::{ALL, Client, Result};
use crate::limits;
use crate::location::Location;

const CUT: &str = "This export was cut. For older events, narrow the time range or use `drover get events -o csv`.";

pub(crate) async fn download(client: &Client, at: &Location) -> Result<Response> {
    let (is_json, content_type, disposition) = match at.get("format") {
        "" | "csv" => (false, "text/csv; charset=utf-8", "attachment; filename=drover-events.csv"),
        "json" => (true, "application/json", "attachment; filename=drover-events.json"),
        other => return Err(Status::invalid_argument(format!("There is no format {other:?}. Use csv or json."))),
    };
    let mut request = ListEventsRequest { page_size: ALL, ..super::request(at)? };
    let (mut parts, mut bytes, mut has_more) = (Vec::new(), 0, false);
    let last = loop {
        let page = client.list_events(request.clone()).await?;
        for event in &page.events {
            has_more = bytes >= limits::CONSOLE_EXPORT_BYTES_MAX;
            if has_more {
                break;
            }
            let part = if is_json { to_json(event).to_string() } else { event_csv::rows(event) };
            bytes += part.len();
            parts.push(part);
        }
        if has_more || page.next_page_token.is_empty() {
            break page;
        }
        request.page_token = page.next_page_token;
    };
    let body = if is_json {
        let [start, clusters] =
            [last.history_start_time, last.cluster_history_start_time].map(|time| json!(rfc3339(millis(time))));
        let events = parts.join(",\n");
        format!(
            r#"{{"history_start":{start},"cluster_history_start":{clusters},"has_more":{has_more},"events":[{events}]}}"#
        )
    } else {
        parts.extend(
            has_more.then(|| event_csv::rows(&Event { id: "cut".into(), message: CUT.into(), ..Event::default() })),
        );
        // Without the byte order mark, Excel does not read the file as UTF-8.
        format!("\u{feff}{}{}", event_csv::HEADER, parts.concat())
    };
    Ok(([("content-type", content_type), ("content-disposition", disposition)], body).into_response())
}

fn to_json(event: &Event) -> Json {
    let or_null = |text: &str| if text.is_empty() { Json::Null } else { Json::from(text) };
    let commit =
        |one: &Commit| json!({"id": one.id, "author": one.author, "subject": one.subject, "url": or_null(&one.url)});
    json!({
        "id": event.id,
        "at": rfc3339(millis(event.time)),
        "kind": event.kind().name(),
        "message": event.message,
        "source": or_null(&event.source),
        "commit": or_null(&event.commit),
        "bundle": or_null(&event.bundle),
        "cluster": or_null(&event.cluster),
        "actor": event.actor,
        "reason": or_null(&event.reason),
        "commits": event.commits.iter().map(commit).collect::<Vec<_>>(),
        "commits_incomplete": event.commits_incomplete,
        "clusters": event.clusters,
        "state": or_null(&event.state),
        "flapping_clusters": event.flapping_clusters,
        "rollout": (event.rollout > 0).then_some(event.rollout),
        "is_rollback": event.is_rollback,
        "type": or_null(&event.r#type),
        "result": or_null(&event.result),
    })
}

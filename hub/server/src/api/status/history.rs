//! Serves queries about past events and assignments.

mod cluster_changes;
mod events;

use std::collections::BTreeSet;

use hub_core::access::Visible;
use hub_core::history::{Span, Spans};
use hub_core::state::Fleet;
use proto_model::time::utc;
use proto_wire::{Timestamp, status as wire, timestamp};
use tonic::Status;

use super::Reply;
use super::paging::Page;
use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;
use crate::api::read::read;
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::history::{History, Reader};

pub(crate) struct HistoryQueries {
    history: History,
}

impl HistoryQueries {
    pub(crate) fn new(history: History) -> Self {
        Self { history }
    }

    pub(super) async fn list_events(
        &self,
        caller: Caller,
        request: wire::ListEventsRequest,
    ) -> Reply<wire::ListEventsResponse> {
        self.query(caller, move |fleet, visible, reader| events::list(fleet, visible, reader, &request)).await
    }

    pub(super) async fn list_assignments(
        &self,
        caller: Caller,
        request: wire::ListAssignmentsRequest,
    ) -> Reply<wire::ListAssignmentsResponse> {
        self.query(caller, move |fleet, visible, reader| list_assignments(fleet, visible, reader, &request)).await
    }

    /// Answers from a history that includes every write that the leader has acknowledged.
    async fn query<T: Send + 'static>(
        &self,
        caller: Caller,
        answer: impl FnOnce(&Fleet, Option<&Visible>, &Reader) -> Result<T, Status> + Send + 'static,
    ) -> Reply<T> {
        let history = self.history.clone();
        read(caller, move |caller| {
            let store = history.flushed(&caller.state.journal())?;
            answer(caller.state.fleet(), caller.visible().as_ref(), &store.read()?)
        })
        .await
    }
}

fn list_assignments(
    fleet: &Fleet,
    visible: Option<&Visible>,
    reader: &Reader,
    request: &wire::ListAssignmentsRequest,
) -> Result<wire::ListAssignmentsResponse, Status> {
    let query = wire::ListAssignmentsRequest { page_size: 0, page_token: String::new(), ..request.clone() };
    let page = Page::<String>::new(request.page_size, &request.page_token, &query)?;
    let time = parse_time("time", request.time.as_ref())?;
    if let Some(time) = time.filter(|time| *time > unix_millis() + limits::HISTORY_FUTURE_SECS_MAX * 1_000) {
        return Err(Status::out_of_range(format!("{} is in the future; omit the time to get the present", utc(time))));
    }
    check_cluster(fleet, visible, reader, &request.cluster)?;
    let bundles = if request.bundles.is_empty() {
        reader.bundles()?
    } else {
        resolve_bundles(fleet, visible, reader, &request.bundles)?
    };
    let bundles = bundles.into_iter().filter(|bundle| Some(bundle) > page.after.as_ref());
    let bundles =
        bundles.filter(|bundle| visible.is_none_or(|one| one.has_deployment(fleet, &request.cluster, bundle)));
    let time = time.unwrap_or(u64::MAX);
    let found = reader.assignments(span_at(reader.spans(), time)?, &request.cluster, bundles, time)?;
    let (assignments, next_page_token) = page.fill(found.into_iter().map(|(bundle, assigned)| {
        let (commit, assign_time) = (assigned.commit.unwrap_or_default(), timestamp(assigned.at_unix_millis));
        (bundle.clone(), wire::Assignment { bundle, commit, assign_time })
    }));
    Ok(wire::ListAssignmentsResponse { assignments, next_page_token })
}

fn span_at(spans: &Spans, time: u64) -> Result<Span, Status> {
    spans.at(time).ok_or_else(|| {
        let next = spans.all().iter().find(|span| span.start_unix_millis > time);
        // Rounded up, so that the time in the message is one that the history covers.
        let next = next.map(|span| utc(span.start_unix_millis.next_multiple_of(1_000)));
        Status::out_of_range(match (spans.started_by(time), next) {
            (_, None) => "the history is empty; try again once the hub has read its source".to_owned(),
            (None, Some(start)) => format!("the history starts at {start}; choose that time or a later one"),
            (Some(earlier), Some(end)) => {
                format!("the history has a gap from {} to {end}; choose another time", utc(earlier.end_unix_millis))
            }
        })
    })
}

fn parse_time(field: &str, time: Option<&Timestamp>) -> Result<Option<u64>, Status> {
    if time.is_some_and(|time| !(0..1_000_000_000).contains(&time.nanos)) {
        return Err(invalid_field(field, format!("{field}.nanos must be from 0 to 999,999,999")));
    }
    Ok(time.map(proto_wire::unix_millis))
}

/// Limits how much of a request an error repeats.
fn quoted(name: &str) -> String {
    format!("{:?}", name.chars().take(200).collect::<String>())
}

fn check_cluster(fleet: &Fleet, visible: Option<&Visible>, reader: &Reader, name: &str) -> Result<(), Status> {
    if name.is_empty() {
        return Err(invalid_field("cluster", "the cluster name is empty"));
    }
    let is_visible = visible.is_none_or(|visible| visible.has_cluster(fleet, name));
    if is_visible && (fleet.clusters().contains_key(name) || reader.knows_cluster(name)?) {
        return Ok(());
    }
    Err(Status::not_found(format!(
        "there is no cluster {} in the fleet or its history; `drover get clusters` lists the clusters",
        quoted(name)
    )))
}

/// The full names of bundles that exist or once existed.
fn resolve_bundles(
    fleet: &Fleet,
    visible: Option<&Visible>,
    reader: &Reader,
    names: &[String],
) -> Result<BTreeSet<String>, Status> {
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let mut known = reader.bundles()?;
    known.extend(fleet.bundles().map(|(name, _)| name.to_owned()));
    known.retain(|name| visible.is_none_or(|visible| visible.has_bundle(fleet, name)));
    let resolve = |name: &String| {
        let is_named = |full: &&String| *full == name || full.split_once('/').is_some_and(|(_, short)| short == name);
        let mut found = known.iter().filter(is_named);
        match (found.next(), found.next()) {
            (Some(full), None) => Ok(full.clone()),
            (Some(one), Some(other)) => Err(invalid_field(
                "bundles",
                format!("bundle {name} is ambiguous; give its full name, such as {one} or {other}"),
            )),
            (None, _) => Err(Status::not_found(format!(
                "there is no bundle {} in the fleet or its history; `drover get bundles` lists the bundles",
                quoted(name)
            ))),
        }
    };
    names.iter().collect::<BTreeSet<_>>().into_iter().map(resolve).collect()
}

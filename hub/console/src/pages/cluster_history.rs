//! The History tab of the Cluster page: which commit was assigned when, and the actions on the cluster.

use maud::html;
use proto_wire::status::{Assignment, ClusterDetails, ListAssignmentsRequest, ListEventsRequest};
use proto_wire::{timestamp, unix_millis};
use tonic::Code;

use crate::client::{ALL, Client, Result, names};
use crate::limits;
use crate::location::Location;
use crate::page::{Page, Slot};
use crate::view::{self, events};

struct Steps {
    /// Newest first.
    assignments: Vec<Assignment>,
    /// The time from which the next page goes back; empty at the start of the history.
    next: String,
}

pub(super) async fn fill(page: &mut Page, client: &Client, at: &Location, cluster: &ClusterDetails) -> Result<()> {
    let name = &cluster.name;
    let load = walk_back(client, name, at.get("page").parse().unwrap_or(0));
    let steps = client.cached("assignments", cluster.generation.to_string(), load).await?;
    let commits = client.commits(steps.assignments.iter().map(|one| (&*one.bundle, &*one.commit)).collect()).await?;
    let rows = html! {
        @for one in &steps.assignments {
            tr {
                td.nowrap { (view::timestamp(one.assign_time.as_ref())) }
                td { (view::bundle_link("bundles", &one.bundle)) }
                td { (view::commit_of(&one.bundle, &one.commit, &commits)) }
            }
        }
    };
    let content = html! {
        @if steps.assignments.is_empty() { (view::empty("No assignments recorded", "Select this cluster in a bundle's `targets`, and commit it.")) }
        @else { (view::table(&["Assigned", "Bundle", "Commit"], rows)) }
        (view::pager(at, &steps.next))
    };
    page.add(Slot::Main, "assignments", view::card("Releases", "Newest first", content));
    let request = ListEventsRequest { clusters: names(name), all_kinds: true, page_size: 10, ..<_>::default() };
    let all = Location::of("audit", "").with("cluster", name).with("kind", "all");
    page.add(Slot::Side, "events", events::activity("Events", &client.list_events(request).await?.events, &all));
    Ok(())
}

/// The API answers for one point in time, so each step asks about the moment before the newest assignment.
async fn walk_back(client: &Client, cluster: &str, mut until: u64) -> Result<Steps> {
    let mut assignments = Vec::new();
    for _ in 0..limits::CONSOLE_HISTORY_STEPS_MAX {
        let request = ListAssignmentsRequest {
            cluster: cluster.into(),
            time: timestamp(until),
            page_size: ALL,
            ..<_>::default()
        };
        let found = match client.list_assignments(request).await {
            Err(error) if error.code() == Code::OutOfRange => Vec::new(),
            found => found?.assignments,
        };
        let time = |one: &Assignment| one.assign_time.as_ref().map_or(0, unix_millis);
        let Some(newest) =
            found.iter().map(time).max().filter(|newest| *newest > 1 && (until == 0 || *newest <= until))
        else {
            return Ok(Steps { assignments, next: String::new() });
        };
        assignments.extend(found.into_iter().filter(|one| time(one) == newest));
        until = newest - 1;
    }
    Ok(Steps { assignments, next: until.to_string() })
}

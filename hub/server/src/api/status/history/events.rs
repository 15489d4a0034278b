//! Answers `ListEvents`: merges the stored events and the changes in clusters in the order of the log.

use std::collections::BTreeSet;

use hub_core::access::Visible;
use hub_core::history::{Event, EventKind, EventScope, Search};
use hub_core::state::Fleet;
use hub_core::state::command::PushedCommit;
use hub_desired::source::commit_link::commit_url;
use hub_desired::source::selector::Selector;
use proto_model::time::utc;
use proto_wire::status::EventKind as Kind;
use proto_wire::{Timestamp, status as wire, timestamp};
use tonic::Status;

use super::{Page, check_cluster, cluster_changes, parse_time, resolve_bundles};
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::storage::history::{EventFilter, EventKey, FoundEvent, Reader};

/// Released clients know only these kinds.
const DEFAULT_KINDS: [Kind; 3] = [Kind::Commit, Kind::Rollout, Kind::OperatorAction];
const CLUSTER_KINDS: [Kind; 2] = [Kind::Apply, Kind::Health];

/// The validated filters of a request, other than its times.
pub(super) struct Query<'a> {
    pub(super) fleet: &'a Fleet,
    pub(super) visible: Option<&'a Visible>,
    pub(super) kinds: BTreeSet<Kind>,
    /// Empty for all.
    pub(super) bundles: BTreeSet<String>,
    pub(super) search: Search,
    clusters: BTreeSet<&'a str>,
    selector: Option<Selector>,
    scope: Option<EventScope<'a>>,
}

pub(super) fn list(
    fleet: &Fleet,
    visible: Option<&Visible>,
    reader: &Reader,
    request: &wire::ListEventsRequest,
) -> Result<wire::ListEventsResponse, Status> {
    let unpaged = wire::ListEventsRequest { page_size: 0, page_token: String::new(), ..request.clone() };
    let page = Page::<EventKey>::new(request.page_size, &request.page_token, &unpaged)?;
    let start_unix_millis = parse_time("start_time", request.start_time.as_ref())?.unwrap_or(0);
    let end_unix_millis = parse_time("end_time", request.end_time.as_ref())?.unwrap_or(u64::MAX);
    if start_unix_millis > end_unix_millis {
        let (start, end) = (utc(start_unix_millis), utc(end_unix_millis));
        return Err(invalid_field("start_time", format!("the start time {start} is after the end time {end}")));
    }
    let query = Query::new(fleet, visible, reader, request)?;
    let matches = |event: &Event| query.select(event).is_some();
    let mut filter = EventFilter { start_unix_millis, end_unix_millis, before: page.after, matches: &matches };
    // One more than a page tells whether another page follows.
    let size = usize::try_from(request.page_size).ok().filter(|size| *size > 0);
    let limit = size.unwrap_or(limits::PAGE_ITEMS_DEFAULT).min(limits::PAGE_ITEMS_MAX) + 1;
    let has_any = |kinds: &[Kind]| kinds.iter().any(|kind| query.kinds.contains(kind));
    let found = if has_any(&DEFAULT_KINDS) { reader.events(&filter, limit)? } else { Vec::new() };
    // Older changes cannot be on this page.
    filter.start_unix_millis = found.get(limit - 1).map_or(start_unix_millis, |oldest| oldest.event.at_unix_millis);
    let has_changes = has_any(&CLUSTER_KINDS) && query.search.admits(cluster_changes::ACTOR);
    let (names, changes, changes_start) = if has_changes {
        let names = reader.cluster_names()?;
        let mut selection = cluster_changes::Selection::new(&query, &names);
        let changes = reader.cluster_changes(&filter, limit, |epoch, change| selection.clusters(epoch, change))?;
        (names, changes, reader.cluster_changes_start()?)
    } else {
        Default::default()
    };
    let (mut found, mut changes) = (found.into_iter().peekable(), changes.into_iter().peekable());
    let (events, next_page_token) = page.fill(std::iter::from_fn(|| {
        let next = found.peek().map(|event| event.key);
        if let Some(change) = changes.next_if(|change| Some(change.key) > next) {
            return Some((change.key, cluster_changes::to_wire(change, &names)));
        }
        let FoundEvent { key, id, event } = found.next()?;
        Some((key, to_wire(fleet, id, query.select(&event)?)))
    }));
    Ok(wire::ListEventsResponse {
        events,
        next_page_token,
        history_start_time: reader.spans().all().last().and_then(|newest| timestamp(newest.start_unix_millis)),
        cluster_history_start_time: timestamp(changes_start),
        actor: request.actor.clone(),
    })
}

impl<'a> Query<'a> {
    fn new(
        fleet: &'a Fleet,
        visible: Option<&'a Visible>,
        reader: &Reader,
        request: &'a wire::ListEventsRequest,
    ) -> Result<Self, Status> {
        let mut kinds = request.kinds.iter().map(|kind| parse_kind(*kind)).collect::<Result<BTreeSet<_>, _>>()?;
        if request.all_kinds {
            kinds.extend(DEFAULT_KINDS.into_iter().chain(CLUSTER_KINDS));
        } else if kinds.is_empty() {
            kinds.extend(DEFAULT_KINDS);
        }
        let wire::ListEventsRequest { search, actor, commit_search, .. } = request;
        for (field, text) in [("search", search), ("actor", actor), ("commit_search", commit_search)] {
            let (length, max) = (text.len(), limits::EVENT_SEARCH_BYTES_MAX);
            if length > max {
                return Err(invalid_field(field, format!("{field} is {length} bytes long; shorten it to {max}")));
            }
        }
        let selector: Selector = request.selector.parse().map_err(|cause| invalid_field("selector", cause))?;
        request.clusters.iter().try_for_each(|cluster| check_cluster(fleet, visible, reader, cluster))?;
        Ok(Self {
            fleet,
            visible,
            kinds,
            bundles: resolve_bundles(fleet, visible, reader, &request.bundles)?,
            search: Search::new(search, actor, commit_search),
            clusters: request.clusters.iter().map(String::as_str).collect(),
            selector: (!request.selector.trim().is_empty()).then_some(selector),
            scope: visible.map(|visible| EventScope::new(fleet, visible)),
        })
    }

    /// Does not check the scope.
    pub(super) fn has_cluster(&self, name: &str) -> bool {
        let is_selected =
            |selector: &Selector| self.fleet.clusters().get(name).is_some_and(|known| known.matches_filter(selector));
        (self.clusters.is_empty() || self.clusters.contains(name)) && self.selector.as_ref().is_none_or(is_selected)
    }

    /// A matching event in its current wording, without the names outside the scope.
    fn select(&self, event: &Event) -> Option<Event> {
        let is_selected = self.kinds.contains(&wire_kind(event.kind))
            && self.scope.as_ref().is_none_or(|scope| scope.includes(event))
            && (self.bundles.is_empty() || event.bundles.iter().any(|bundle| self.bundles.contains(bundle)))
            && self.has_cluster(&event.cluster);
        let mut event = is_selected.then(|| event.clone())?;
        if event.kind == EventKind::OperatorAction {
            event.message = hub_core::state::audit_message(&event.message);
        }
        // Only the text that the caller gets is searched, so that a search reveals nothing else.
        self.search.narrow(match &self.scope {
            Some(scope) => scope.restrict(event),
            None => event,
        })
    }
}

fn parse_kind(number: i32) -> Result<Kind, Status> {
    Kind::try_from(number).ok().filter(|kind| *kind != Kind::Unspecified).ok_or_else(|| {
        let known: Vec<&str> = DEFAULT_KINDS.iter().chain(&CLUSTER_KINDS).map(Kind::as_str_name).collect();
        invalid_field("kinds", format!("kinds contains {number}; use one of {}", known.join(", ")))
    })
}

fn wire_kind(kind: EventKind) -> Kind {
    match kind {
        EventKind::Commit => Kind::Commit,
        EventKind::Rollout => Kind::Rollout,
        EventKind::OperatorAction => Kind::OperatorAction,
    }
}

fn to_wire(fleet: &Fleet, id: String, event: Event) -> wire::Event {
    let rollout = event.rollout;
    let Event { at_unix_millis, kind, message, source, commit, bundles, cluster, actor, reason, push, .. } = event;
    let commits = push.commits.into_iter().map(|PushedCommit { id, author, subject, unix_secs }| wire::Commit {
        source: source.clone(),
        url: fleet.sources().get(&source).and_then(|known| commit_url(&known.url, &id)).unwrap_or_default(),
        id,
        author,
        subject,
        // Git allows dates that a Timestamp does not.
        time: (0..1 << 37).contains(&unix_secs).then_some(Timestamp { seconds: unix_secs, nanos: 0 }),
    });
    wire::Event {
        id,
        time: timestamp(at_unix_millis),
        kind: wire_kind(kind).into(),
        commits: commits.collect(),
        commits_incomplete: push.is_incomplete,
        bundle: <[String; 1]>::try_from(bundles).map(|[only]| only).unwrap_or_default(),
        message,
        source,
        commit,
        cluster,
        actor,
        reason,
        rollout: rollout.map_or(0, |own| own.number),
        is_rollback: rollout.is_some_and(|own| own.is_rollback),
        r#type: rollout.map(|own| own.step.name()).unwrap_or_default().into(),
        result: rollout.and_then(|own| own.step.result()).unwrap_or_default().into(),
        ..wire::Event::default()
    }
}

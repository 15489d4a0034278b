//! The heat map: every cluster as a tile or, in a large fleet, as a cell that `assets/map.js` draws.
//!
//! The names of the cells are a region of their own, so a change of state does not send them again.

use std::fmt::Write as _;

use maud::{Markup, html};
use proto_wire::status::{ClusterGroup, ClusterState};

use super::state::{self, CLUSTER_STATES, Mark};
use super::{count, icon, number};
use crate::limits;
use crate::location::Location;

pub(crate) struct Map {
    groups: Vec<Group>,
    /// The list of all clusters on the map.
    list: Location,
}

struct Group {
    title: String,
    list: Location,
    clusters: Vec<Member>,
}

impl Group {
    fn count(&self, state: ClusterState) -> usize {
        self.clusters.iter().filter(|one| one.state == state).count()
    }
}

#[derive(Default)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) state: ClusterState,
    pub(crate) marks: Vec<Mark>,
}

impl Member {
    /// Whether it has the mark in the parameter `only`, if there is one.
    pub(crate) fn is_shown(&self, at: &Location) -> bool {
        at.get("only").is_empty() || self.marks.iter().any(|mark| mark.value() == at.get("only"))
    }

    pub(crate) fn badges(&self) -> Markup {
        html! { span.labels { (state::cluster(self.state)) @for mark in &self.marks { " " (mark.badge()) } } }
    }

    fn description(&self) -> String {
        let marks = self.marks.iter().map(|mark| mark.badge().name);
        [state::cluster(self.state).name].into_iter().chain(marks).collect::<Vec<_>>().join(", ")
    }

    fn mark_letter(&self) -> char {
        match self.marks[..] {
            [] => '-',
            [Mark::Behind] => 'b',
            [Mark::Suspended] => 's',
            _ => 'x',
        }
    }
}

pub(crate) fn members(group: ClusterGroup) -> impl Iterator<Item = Member> {
    let marks = group.behind.into_iter().zip(group.suspended).map(|(is_behind, is_suspended)| {
        is_behind.then_some(Mark::Behind).into_iter().chain(is_suspended.then_some(Mark::Suspended)).collect::<Vec<_>>()
    });
    let states = group.health_states.into_iter().map(|state| ClusterState::try_from(state).unwrap_or_default());
    group.clusters.into_iter().zip(states).zip(marks).map(|((name, state), marks)| Member { name, state, marks })
}

/// The list of the clusters of `list` that have this value of a label, or lack the label if the value is empty.
pub(crate) fn narrowed(list: &Location, key: &str, value: &str) -> Location {
    let term = if value.is_empty() { format!("!{key}") } else { format!("{key}={value}") };
    let selector = [list.get("selector"), &term].into_iter().filter(|part| !part.is_empty());
    list.clone().with("selector", &selector.collect::<Vec<_>>().join(","))
}

impl Map {
    /// `key` is the label that the clusters are grouped by, if any.
    pub(crate) fn new(mut found: Vec<ClusterGroup>, key: &str, list: Location) -> Self {
        // Numbers in names sort by value, and the clusters without the label come last.
        found.sort_by_cached_key(|group| {
            let stem = group.name.trim_end_matches(|letter: char| letter.is_ascii_digit());
            (group.name.is_empty(), stem.to_owned(), group.name.len())
        });
        let rest = found.split_off(limits::CONSOLE_MAP_GROUPS_MAX.min(found.len()));
        let group = |group: ClusterGroup| {
            let (title, list) = match (key, group.name.as_str()) {
                ("", _) => ("All clusters".to_owned(), list.clone()),
                (_, "") => (format!("No {key}"), narrowed(&list, key, "")),
                (_, value) => (value.to_owned(), narrowed(&list, key, value)),
            };
            Group { title, list, clusters: members(group).collect() }
        };
        let mut groups: Vec<Group> = found.into_iter().map(group).collect();
        if !rest.is_empty() {
            let title = count(rest.len(), "other value");
            groups.push(Group { title, list: list.clone(), clusters: rest.into_iter().flat_map(members).collect() });
        }
        groups.retain_mut(|group| {
            group.clusters.retain(|one| one.is_shown(&list));
            !group.clusters.is_empty()
        });
        Self { groups, list }
    }

    pub(crate) fn total(&self) -> usize {
        self.groups.iter().map(|group| group.clusters.len()).sum()
    }

    fn has_tiles(&self) -> bool {
        self.total() <= limits::CONSOLE_MAP_TILES_MAX
    }

    /// The number of clusters in each state and with each mark, as links to their lists.
    pub(crate) fn totals(&self) -> Markup {
        html! {
            ul.totals aria-label="Clusters by state" {
                @for (state, value) in CLUSTER_STATES {
                    @let clusters: usize = self.groups.iter().map(|group| group.count(state)).sum();
                    li { a.none[clusters == 0] href=(self.list.clone().with("state", value)) {
                        (state::cluster(state)) " " strong { (number(clusters)) }
                    } }
                }
                @for mark in Mark::ALL {
                    @let all = self.groups.iter().flat_map(|group| &group.clusters);
                    @let clusters = all.filter(|one| one.marks.contains(&mark)).count();
                    li { a.mark.none[clusters == 0] href=(self.list.clone().with("only", mark.value())) {
                        (mark.badge()) " " strong { (number(clusters)) }
                    } }
                }
            }
        }
    }

    pub(crate) fn groups(&self) -> Markup {
        let (has_tiles, total) = (self.has_tiles(), self.total());
        let is_wide = |group: &Group| group.clusters.len() * 4 > total;
        html! {
            @if !has_tiles { (legend()) }
            div.map.cells[!has_tiles] data-total=(total) {
                @for (at, group) in self.groups.iter().enumerate() {
                    div.group.wide[is_wide(group)] data-key=(group.title) {
                        (group_header(group))
                        @if has_tiles { (tiles(group)) } @else {
                            canvas tabindex="0" role="application" aria-roledescription="heat map" data-group=(at)
                                aria-label={ "Clusters of " (group.title) } aria-describedby="map-keys"
                                data-states=(encode_runs(&group.clusters, |one| letter(one.state)))
                                data-marks=(encode_runs(&group.clusters, Member::mark_letter)) {}
                        }
                    }
                }
            }
        }
    }

    /// The names of the cells, for the script.
    pub(crate) fn names(&self) -> Markup {
        html! {
            @if !self.has_tiles() {
                @for group in &self.groups { data hidden value=(encode_names(&group.clusters)) {} }
            }
        }
    }
}

fn group_header(group: &Group) -> Markup {
    let counts = CLUSTER_STATES.map(|(state, _)| (state, group.count(state)));
    let notable = counts.into_iter().filter(|(state, clusters)| *clusters > 0 && *state != ClusterState::Healthy);
    html! {
        div.group-header {
            h3 { a href=(group.list) { (group.title) } }
            span.muted { (number(group.clusters.len())) span.visually-hidden { " clusters" } }
            span.counts {
                @for (state, clusters) in notable.take(3) {
                    @let badge = state::cluster(state);
                    span class=(badge.tone.class()) title=(badge.name) {
                        (icon(badge.icon)) (number(clusters)) span.visually-hidden { " " (badge.name) " " }
                    }
                }
            }
        }
    }
}

fn tiles(group: &Group) -> Markup {
    html! {
        ul.tiles {
            @for one in &group.clusters {
                @let (name, badge) = (&one.name, state::cluster(one.state));
                li data-key=(name) {
                    a class=(badge.tone.class()) href=(Location::of("clusters", name))
                        title={ (name) ": " (one.description()) } {
                        (icon(badge.icon)) span { (name) } span.visually-hidden { ": " (one.description()) }
                        @for mark in &one.marks { (icon(mark.badge().icon)) }
                    }
                }
            }
        }
    }
}

/// The script takes each state's shape, colour and name from here.
fn legend() -> Markup {
    html! {
        div.legend {
            @for (state, _) in CLUSTER_STATES {
                @let badge = state::cluster(state);
                @let shape = if state == ClusterState::Healthy { "cell" } else { badge.icon };
                span class=(badge.tone.class()) data-state=(letter(state)) data-shape=(shape) {
                    (icon(shape)) (badge.name)
                }
            }
            @for (mark, letter) in [(Mark::Behind, "b"), (Mark::Suspended, "s")] {
                span data-state=(letter) data-shape=(mark.value()) { (icon(mark.value())) (mark.badge().name) }
            }
            span #map-keys .muted { "Arrow keys move, N finds the next degraded cluster, Enter opens it." }
        }
    }
}

fn letter(state: ClusterState) -> char {
    match state {
        ClusterState::Failing => 'f',
        ClusterState::Offline => 'o',
        ClusterState::Progressing | ClusterState::Unspecified => 'p',
        ClusterState::Waiting => 'w',
        ClusterState::NotJoined => 'n',
        ClusterState::Healthy => 'h',
    }
}

/// Each run of equal letters is the letter and, unless it is 1, its length: `h120fh379`.
fn encode_runs(clusters: &[Member], letter: fn(&Member) -> char) -> String {
    let mut text = String::new();
    for run in clusters.chunk_by(|one, other| letter(one) == letter(other)) {
        text.extend(run.first().map(letter));
        if run.len() > 1 {
            let _ = write!(text, "{}", run.len());
        }
    }
    text
}

/// Each name is the length of the prefix that it shares with the previous name, a colon and the rest: `0:shop-1 5:2`.
/// Cluster names are ASCII without spaces.
fn encode_names(clusters: &[Member]) -> String {
    let (mut text, mut previous) = (String::new(), "");
    for Member { name, .. } in clusters {
        let shared = name.bytes().zip(previous.bytes()).take_while(|(one, other)| one == other).count();
        let _ = write!(text, "{shared}:{} ", name.get(shared..).unwrap_or_default());
        previous = name;
    }
    text.pop();
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, clusters: impl Iterator<Item = (String, ClusterState)>) -> ClusterGroup {
        let (clusters, health_states): (Vec<_>, Vec<_>) =
            clusters.map(|(name, state)| (name, i32::from(state))).unzip();
        let (behind, suspended) = (0..clusters.len()).map(|at| (at > 0, at > 1)).unzip();
        ClusterGroup { name: name.into(), clusters, health_states, behind, suspended, states: Vec::new() }
    }

    #[test]
    fn encodes_runs_and_shared_prefixes() {
        let (healthy, failing) = (ClusterState::Healthy, ClusterState::Failing);
        let clusters = [("shop-1", healthy), ("shop-10", healthy), ("site", failing)].map(|(n, s)| (n.to_owned(), s));
        let clusters: Vec<_> = members(group("", clusters.into_iter())).collect();
        assert_eq!(encode_runs(&clusters, Member::mark_letter), "-bx");
        let states = encode_runs(&clusters, |one| letter(one.state));
        assert_eq!((&*states, &*encode_names(&clusters)), ("h2f", "0:shop-1 6:0 1:ite"));
    }

    #[test]
    fn a_large_fleet_in_mixed_states_is_small_and_complete_with_any_number_of_groups() {
        for groups in [1, 20, 10_000] {
            let cluster = |at: usize| (format!("production-edge-store-{at:05}"), CLUSTER_STATES[at / groups % 6].0);
            let found = (0..groups).map(|at| group(&format!("v{at}"), (at..10_000).step_by(groups).map(cluster)));
            let map = Map::new(found.collect(), "key", Location::default());
            assert_eq!((map.total(), map.groups.len()), (10_000, groups.min(limits::CONSOLE_MAP_GROUPS_MAX + 1)));
            let bytes = map.groups().0.len() + map.names().0.len();
            assert!(bytes < 150 * 1024, "{bytes} bytes for {groups} groups");
        }
    }
}

//! Shows what a rollout changes, as differences between lines.

use std::time::Duration;

use maud::{Markup, html};
use proto_wire::status::{
    ChangeKind, ChangeSet, Commit, CommitRange, FieldChange, GetRolloutChangesResponse, ObjectChange,
};
use similar::{ChangeTag, TextDiff};

use super::state::{Tone, badge};
use super::{card, cluster_link, commit_id, count, empty, notice, some_clusters, titled_commit};

/// Sets of changes that are unfolded at first.
const SETS_OPEN: usize = 3;
/// Unchanged lines around a changed one.
const CONTEXT_LINES: usize = 2;
/// After this, the comparison of one value settles for a longer list of changed lines.
const DIFF_TIMEOUT: Duration = Duration::from_millis(50);

pub(crate) fn changes(title: &str, changes: &GetRolloutChangesResponse) -> Markup {
    // Updates matter more than a first installation, for example on clusters that have not joined.
    let mut sets: Vec<&ChangeSet> = changes.change_sets.iter().collect();
    sets.sort_by_key(|set| only_adds(set));
    let content = html! {
        @if changes.change_sets.is_empty() && changes.variables.is_empty() {
            (empty("No differences", "The clusters had the same objects and variables before."))
        } @else if let Some(range) = &changes.commit_range { (commits(range, changes.title.as_ref())) }
        @for (at, set) in sets.iter().enumerate() { (change_set(set, at == 0 || (at < SETS_OPEN && !only_adds(set)))) }
        @if changes.clusters_omitted > 0 {
            p.more { (count(changes.clusters_omitted, "more cluster")) " whose changes are not listed. See them with "
                code { "drover plan" } "." }
        }
        @if !changes.variables.is_empty() {
            details.fold open data-key="variables" {
                summary { strong { "Variables" } }
                @for variable in &changes.variables {
                    div.object {
                        p.muted { "In " (some_clusters(&variable.example_clusters, variable.clusters)) }
                        @if let Some(change) = &variable.change { (field_change(change)) }
                    }
                }
                @if changes.variables_omitted > 0 { p.more { (count(changes.variables_omitted, "more change")) } }
            }
        }
    };
    card(title, "", content)
}

fn commits(range: &CommitRange, target: Option<&Commit>) -> Markup {
    html! {
        details.fold open data-key="commits" {
            summary {
                strong { (count(range.commits.len(), "commit")) @if range.undone { " undone" } } " "
                @if !range.undone && !range.base_commit.is_empty() { span.muted { "since " (commit_id(&range.base_commit)) } }
            }
            @for commit in &range.commits {
                @if range.undone && target.is_some_and(|target| target.id == commit.id) {
                    p.object.muted { "Only in the clusters that go further back:" }
                }
                p.object { (titled_commit(&commit.id, Some(commit))) }
            }
            @if range.incomplete {
                p.object { "This list is incomplete: the hub lacks part of the history. See " code { "git log" } "." }
            } @else if range.commits.is_empty() {
                p.object.muted { "None in the bundle's source. The cause can be a new cluster, another source or a new rendering." }
            }
        }
    }
}

pub(crate) fn unreached(found: &GetRolloutChangesResponse) -> Markup {
    let omitted = found.unreached_clusters_omitted;
    let total = found.unreached_clusters.len() as u64 + u64::from(omitted);
    let verb = if found.is_rollback { "rolled back" } else { "updated" };
    let list = html! {
        @for one in &found.unreached_clusters { (cluster_link(&one.cluster)) ": " (one.message) br; }
        @if omitted > 0 { "and " (count(omitted, "more cluster")) }
    };
    html! {
        @for note in &found.notes { (notice(Tone::Wait, "Check this change", super::message(note))) }
        @if total > 0 { (notice(Tone::Wait, &format!("{} will not be {verb} now", count(total, "cluster")), list)) }
    }
}

fn only_adds(set: &ChangeSet) -> bool {
    !set.objects.is_empty() && set.settings.is_empty() && set.objects.iter().all(|one| one.kind() == ChangeKind::Added)
}

fn change_set(set: &ChangeSet, is_open: bool) -> Markup {
    let objects = set.objects.len() + set.objects_omitted as usize;
    html! {
        details.fold open[is_open] {
            summary {
                strong { (count(set.clusters, "cluster")) } " "
                span.muted { (count(objects, if only_adds(set) { "new object" } else { "object" })) }
            }
            p.object.muted {
                "In " (some_clusters(&set.example_clusters, set.clusters))
                @if !set.values_from_cluster.is_empty() { "; shown with the variables of " (set.values_from_cluster) }
            }
            @for workload in &set.restarts {
                p.object { (badge(Tone::Wait, "alert", "Restarts")) " " code.plain { (workload) } }
            }
            @if set.restarts_omitted > 0 { p.object.muted { "and " (count(set.restarts_omitted, "more workload")) } }
            (objects_and_settings(set))
        }
    }
}

pub(crate) fn objects_and_settings(set: &ChangeSet) -> Markup {
    html! {
        @if set.incomplete {
            p.object { "The hub cannot compare this content. Use " code { "drover plan" } " on a checkout." }
        }
        @for object in &set.objects { (object_change(object)) }
        @if set.objects_omitted > 0 { p.more { (count(set.objects_omitted, "more object")) } }
        @if !set.settings.is_empty() {
            div.object {
                p { (badge(Tone::Busy, "changed", "Changed")) " Bundle settings" }
                @for change in &set.settings { (field_change(change)) }
            }
        }
    }
}

fn object_change(object: &ObjectChange) -> Markup {
    let kind = match object.kind() {
        ChangeKind::Added => badge(Tone::Good, "added", "Added"),
        ChangeKind::Removed => badge(Tone::Bad, "removed", "Removed"),
        ChangeKind::Changed | ChangeKind::Unspecified => badge(Tone::Busy, "changed", "Changed"),
    };
    html! {
        div.object {
            p { (kind) " " code.plain { (object.object) } }
            @for change in &object.fields { (field_change(change)) }
            @if object.fields_omitted > 0 { p.muted { (count(object.fields_omitted, "more field")) } }
        }
    }
}

pub(crate) fn field_change(change: &FieldChange) -> Markup {
    field(&change.path, change.before.as_deref(), change.after.as_deref())
}

/// One field's value before and after. `None`: the field is absent.
pub(crate) fn field(path: &str, before: Option<&str>, after: Option<&str>) -> Markup {
    let [mut old, mut new] = [before, after].map(|text| text.map_or_else(Vec::new, |text| text.split('\n').collect()));
    if old.last() == Some(&"") && new.last() == Some(&"") {
        // A final line break is not a line.
        old.pop();
        new.pop();
    }
    let diff = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_slices(&old, &new);
    let hunks = diff.grouped_ops(CONTEXT_LINES);
    html! {
        div.diff {
            div.path { (path) }
            // The values are masked, or differ in a part that was cut.
            @if before == after {
                (line(ChangeTag::Delete, before.unwrap_or_default()))
                (line(ChangeTag::Insert, after.unwrap_or_default()))
            }
            @for (at, hunk) in hunks.iter().enumerate() {
                @if at > 0 { (line(ChangeTag::Equal, "⋯")) }
                @for change in hunk.iter().flat_map(|operation| operation.iter_changes(&old, &new)) {
                    (line(change.tag(), change.value()))
                }
            }
        }
    }
}

fn line(tag: ChangeTag, text: &str) -> Markup {
    match tag {
        ChangeTag::Delete => html! { del { span { "−" } (text) } },
        ChangeTag::Insert => html! { ins { span { "+" } (text) } },
        ChangeTag::Equal => html! { div { span {} (text) } },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_only_the_changed_lines_and_their_context() {
        let shown = field("/data/x", Some("a\nb\nc\nd\n<old>"), Some("a\nb\nc\nd\n<new>")).0;
        assert!(shown.contains("</span>&lt;old&gt;</del><ins><span>+</span>&lt;new&gt;</ins>"), "{shown}");
        assert!(shown.contains("</span>c</div>") && !shown.contains("</span>b</div>"), "{shown}");
    }

    #[test]
    fn a_masked_value_still_shows_as_changed() {
        let shown = field("/data/x", Some("***"), Some("***")).0;
        assert!(shown.contains("***</del>") && shown.contains("***</ins>"), "{shown}");
    }
}

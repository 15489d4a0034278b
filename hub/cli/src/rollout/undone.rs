//! The summary that `drover rollback` prints: the commits that it undoes, and the images that it changes.

use std::collections::{BTreeMap, BTreeSet};

use crate::fleet::short;
use crate::output::count;
use crate::output::preview::{FieldChange, Preview};

/// Of commits, and of images. `--dry-run` lists all.
const LINES_MAX: usize = 10;
pub(super) const FURTHER_BACK: &str = "Also undone in the clusters that go further back:";

pub(super) fn lines(preview: &Preview) -> Vec<String> {
    if preview.changes.is_empty() && preview.variables.is_empty() {
        return Vec::new();
    }
    let (after_target, further_back) = preview.commits_around_target();
    let mut lines = Vec::new();
    for (heading, commits) in [("Commits undone:", after_target), (FURTHER_BACK, further_back)] {
        let undone = commits.iter().filter(|_| preview.commits_undone);
        lines.extend(section(heading, undone.map(|commit| format!("{}  {}", short(&commit.id), commit.subject))));
    }
    if preview.commits_incomplete && !lines.is_empty() {
        lines.push("  This list is incomplete: the hub lacks part of the history. See `git log`.".into());
    }
    let images = changed_images(preview).into_iter();
    let images = images.map(|(change, clusters)| format!("{change} in {}", count(clusters, "cluster")));
    lines.extend(section("Images:", images));
    lines
}

fn section(heading: &str, items: impl Iterator<Item = String>) -> Vec<String> {
    let items = Vec::from_iter(items);
    let mut lines = Vec::from_iter(items.first().map(|_| heading.to_owned()));
    lines.extend(items.iter().take(LINES_MAX).map(|item| format!("  {item}")));
    if items.len() > LINES_MAX {
        lines.push(format!("  and {} more", items.len() - LINES_MAX));
    }
    lines
}

/// Each change with the number of its clusters.
fn changed_images(preview: &Preview) -> BTreeMap<String, u64> {
    let mut changes = BTreeMap::new();
    for set in &preview.changes {
        let fields = set.objects.iter().flat_map(|object| &object.fields);
        for change in BTreeSet::from_iter(fields.filter_map(image_change)) {
            *changes.entry(change).or_default() += u64::from(set.clusters);
        }
    }
    changes
}

fn image_change(field: &FieldChange) -> Option<String> {
    let (before, after) = (field.before.as_ref()?, field.after.as_ref()?);
    field.path.ends_with("/image").then(|| format!("{before} → {after}"))
}

#[cfg(test)]
mod tests {
    use proto_wire::status as wire;

    use super::*;

    fn change_set(clusters: u32, fields: &[(&str, &str, &str)]) -> wire::ChangeSet {
        let field = |(path, before, after): &(&str, &str, &str)| wire::FieldChange {
            path: (*path).into(),
            before: Some((*before).into()),
            after: Some((*after).into()),
        };
        let object = wire::ObjectChange { fields: fields.iter().map(field).collect(), ..<_>::default() };
        wire::ChangeSet { clusters, objects: vec![object.clone(), object], ..<_>::default() }
    }

    #[test]
    fn names_the_commits_and_counts_each_image_once_per_cluster() {
        let image = ("/spec/template/spec/containers/0/image", "web:3", "web:2");
        let commit = wire::Commit { id: "ab".repeat(20), subject: "Ship web 3".into(), ..<_>::default() };
        let mut response = wire::GetRolloutChangesResponse {
            commit_range: Some(wire::CommitRange { commits: vec![commit], undone: true, ..<_>::default() }),
            change_sets: vec![change_set(8, &[image]), change_set(1, &[image, ("/spec/replicas", "2", "1")])],
            ..<_>::default()
        };
        let expected = ["Commits undone:", "  abababab  Ship web 3", "Images:", "  web:3 → web:2 in 9 clusters"];
        assert_eq!(lines(&Preview::new("main/web".into(), response.clone())), expected);

        let target = wire::Commit { id: "cd".repeat(20), subject: "Ship web 2".into(), ..<_>::default() };
        response.commit_range.get_or_insert_default().commits.push(target.clone());
        response.title = Some(target);
        let listed = lines(&Preview::new("main/web".into(), response.clone()));
        assert_eq!(listed[..4], [expected[0], expected[1], FURTHER_BACK, "  cdcdcdcd  Ship web 2"]);

        response.change_sets.clear();
        assert!(lines(&Preview::new("main/web".into(), response)).is_empty(), "a pin that changes nothing");
    }
}

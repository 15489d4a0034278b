//! Turns Fleet's targets, which name clusters, groups or labels, into selectors.

use hub_desired::limits;
use hub_desired::source::selector::Selector;

use super::clusters::{Clusters, LOCAL_WORKSPACE};
use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::object::{Field, Object};
use crate::paths::label;
use crate::selectors::{self, intersect, labelled};

/// Stands for a ClusterGroup that is not in Git.
const GROUP_LABEL: &str = "cluster-group";

struct Group {
    workspace: String,
    name: String,
    labels: Labels,
    selector: Selector,
}

pub(super) struct Groups<'a> {
    groups: Vec<Group>,
    pub(super) clusters: Clusters<'a>,
}

pub(super) fn workspace(object: &Object) -> &str {
    Some(object.namespace()).filter(|namespace| !namespace.is_empty()).unwrap_or(super::DEFAULT_WORKSPACE)
}

/// Subtracting selectors can multiply them.
pub(super) fn check_count(field: &Field<'_>, selectors: &[Selector]) -> Result<(), Finding> {
    let max = limits::TARGETS_PER_BUNDLE_MAX;
    if selectors.len() <= max {
        return Ok(());
    }
    Err(field.skip(&format!("its overlaps with earlier selectors need more than {max} targets; select by one label")))
}

impl<'a> Groups<'a> {
    pub(super) fn new(clusters: Clusters<'a>) -> Self {
        Self { groups: Vec::new(), clusters }
    }

    /// Reads a Cluster or a ClusterGroup, and passes over other objects.
    pub(super) fn add(&mut self, context: &Context<'_>, object: &Object) {
        let labels: Labels = serde_json::from_value(object.json["metadata"]["labels"].clone()).unwrap_or_default();
        let (workspace, name, field) =
            (workspace(object).to_owned(), object.name().to_owned(), object.get("spec.selector"));
        if object.kind() == "Cluster" {
            self.clusters.describe(&workspace, object, labels);
            if object.json["spec"].as_object().is_some_and(|spec| !spec.is_empty()) {
                let advice = "only the name and labels are read; write template values as the Cluster's `variables`";
                context.note(&object.get("spec"), Level::Untranslated, advice);
            }
        } else if object.kind() == "ClusterGroup" && field.exists() {
            match selectors::parse(&field, field.take()) {
                Ok(selector) => self.groups.push(Group { workspace, name, labels, selector }),
                Err(finding) => context.report([finding]),
            }
        }
    }

    pub(super) fn of_repo(
        &self,
        context: &Context<'_>,
        repo: &Object,
        targets: &Field<'_>,
    ) -> Result<Vec<Selector>, Finding> {
        let workspace = workspace(repo);
        if !targets.items().is_empty() {
            return self.union(context, workspace, &targets.items());
        }
        let default = self.named(context, workspace, "default", targets);
        Ok(self.clusters.select(workspace, &default))
    }

    /// Disjoint selectors for the clusters of a workspace that match any of the targets.
    pub(super) fn union(
        &self,
        context: &Context<'_>,
        workspace: &str,
        targets: &[Field<'_>],
    ) -> Result<Vec<Selector>, Finding> {
        let mut all: Vec<Selector> = Vec::new();
        for target in targets {
            target.get("name").text();
            for selector in self.of_target(context, workspace, target)? {
                let mut parts = self.clusters.select(workspace, &selector);
                for known in &all {
                    parts = self.split(&parts, known).1;
                    check_count(target, &parts)?;
                }
                all.extend(parts);
                check_count(target, &all)?;
            }
        }
        Ok(all)
    }

    /// Divides disjoint selectors into those for the clusters that match `selector`, and those for the others.
    pub(super) fn split(&self, parts: &[Selector], selector: &Selector) -> (Vec<Selector>, Vec<Selector>) {
        let (mut matched, mut rest) = (Vec::new(), Vec::new());
        for part in parts {
            match self.clusters.undecided(part, selector) {
                Some(open) => {
                    matched.extend(intersect(part, &open));
                    rest.extend(selectors::subtract(std::slice::from_ref(part), &open));
                }
                None => rest.push(part.clone()),
            }
        }
        (matched, rest)
    }

    /// Alternatives, which can overlap. A target without criteria matches nothing.
    pub(super) fn of_target(
        &self,
        context: &Context<'_>,
        workspace: &str,
        target: &Field<'_>,
    ) -> Result<Vec<Selector>, Finding> {
        let mut criteria: Vec<Vec<Selector>> = Vec::new();
        if let Some(name) = target.get("clusterName").text() {
            criteria.push(vec![self.clusters.by_name(workspace, &name)]);
        }
        if let Some(name) = target.get("clusterGroup").text() {
            criteria.push(vec![self.named(context, workspace, &name, &target.get("clusterGroup"))]);
        }
        let [clusters, groups] = ["clusterSelector", "clusterGroupSelector"].map(|key| target.get(key));
        if clusters.exists() {
            criteria.push(vec![selectors::parse(&clusters, clusters.take())?]);
        }
        if groups.exists() {
            let selector = selectors::parse(&groups, groups.take())?;
            let matching =
                self.groups.iter().filter(|group| group.workspace == workspace && selector.matches(&group.labels));
            let matching: Vec<Selector> = matching.map(|group| group.selector.clone()).collect();
            if matching.is_empty() {
                return Err(groups.skip("no ClusterGroup in Git matches it; save the groups here and import again"));
            }
            criteria.push(matching);
        }
        let both = |first: Vec<Selector>, second: Vec<Selector>| {
            first.iter().flat_map(|one| second.iter().filter_map(move |other| intersect(one, other))).collect()
        };
        Ok(criteria.into_iter().reduce(both).unwrap_or_default())
    }

    fn named(&self, context: &Context<'_>, workspace: &str, name: &str, at: &Field<'_>) -> Selector {
        if let Some(group) = self.groups.iter().find(|group| group.workspace == workspace && group.name == name) {
            return group.selector.clone();
        }
        // Fleet creates this group, with the one cluster of the workspace.
        if workspace == LOCAL_WORKSPACE && name == "default" {
            return Selector::default();
        }
        let value = label(name);
        let advice = format!("ClusterGroup {name} is not in Git; label its clusters {GROUP_LABEL}: {value}");
        context.report([at.finding(Level::Untranslated, &advice).because(Cause::Cluster)]);
        labelled(GROUP_LABEL, &value)
    }
}

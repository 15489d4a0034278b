//! The clusters of one installation of Fleet, and what Git says about their labels. Most labels exist only in Rancher.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::selector::{Operator, Selector};

use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::object::Object;
use crate::paths::label;
use crate::selectors::{NAME_LABEL, intersect, labelled, named_cluster, requirements, with};
use crate::unit::Unit;

/// A GitRepo reaches only the clusters in its namespace, so that becomes a label.
pub(super) const WORKSPACE_LABEL: &str = "fleet-workspace";
/// Tells the workspaces of several installations apart.
const MANAGER_LABEL: &str = "fleet-manager";
pub(super) const LOCAL_WORKSPACE: &str = "fleet-local";
const LOCAL: &str = "local";
/// Rancher sets these two. `clusterName` also matches the first.
const DISPLAY_LABEL: &str = "management.cattle.io/cluster-display-name";
const ID_LABEL: &str = "management.cattle.io/cluster-name";

pub(super) struct Clusters<'a> {
    context: &'a Context<'a>,
    /// The name that `--cluster` gives the cluster in which Fleet runs.
    manager: Option<&'a str>,
    /// Drover's names, by workspace and Fleet's name or display name.
    names: RefCell<BTreeMap<(String, String), String>>,
    /// Fleet's name of each cluster that has a Cluster object, so that all of its labels are known.
    described: BTreeMap<String, String>,
    uses_rancher_labels: bool,
}

impl<'a> Clusters<'a> {
    pub(super) fn new(context: &'a Context<'a>, manager: Option<&'a str>) -> Self {
        let repository = &context.repository;
        let mut texts = repository.snapshot.files.keys().map(|file| repository.text(file));
        let uses_rancher_labels = texts.any(|text| text.contains(DISPLAY_LABEL) || text.contains(ID_LABEL));
        Self { context, manager, names: RefCell::default(), described: BTreeMap::new(), uses_rancher_labels }
    }

    pub(super) fn is_one_of_several(&self) -> bool {
        self.context.options.roots.iter().any(|root| Some(root.cluster.as_str()) != self.manager)
    }

    /// Selects the clusters of a workspace.
    pub(super) fn all_in(&self, workspace: &str) -> Selector {
        let mut selector = labelled(WORKSPACE_LABEL, workspace);
        let manager = self.manager.filter(|_| self.is_one_of_several());
        selector.match_labels.extend(manager.map(|name| (MANAGER_LABEL.to_owned(), name.to_owned())));
        selector
    }

    /// Declares the cluster of a Cluster object.
    pub(super) fn describe(&mut self, workspace: &str, object: &Object, mut labels: Labels) {
        let name = self.name(workspace, object.name());
        if let Some(display) = labels.get(DISPLAY_LABEL) {
            self.names.get_mut().insert((workspace.to_owned(), display.clone()), name.clone());
        }
        labels.extend(self.all_in(workspace).match_labels);
        self.context.cluster(&name, labels);
        self.described.insert(name, object.name().to_owned());
    }

    /// Names are unique only within a workspace, so a second cluster of one name gets a prefix.
    fn name(&self, workspace: &str, fleet_name: &str) -> String {
        let (key, own) = ((workspace.to_owned(), fleet_name.to_owned()), self.all_in(workspace));
        let is_taken = |name: &str| self.context.clusters.borrow().get(name).is_some_and(|labels| !own.matches(labels));
        let known = self.names.borrow().get(&key).filter(|name| !is_taken(name)).cloned();
        let name = known.unwrap_or_else(|| match self.manager {
            Some(manager) if workspace == LOCAL_WORKSPACE && fleet_name == LOCAL => manager.to_owned(),
            manager if is_taken(&label(fleet_name)) => {
                let workspace = workspace.trim_start_matches(super::DEFAULT_WORKSPACE);
                let prefix = Some(format!("{}-{workspace}", manager.unwrap_or_default())).filter(|text| text != "-");
                label(&format!("{}-{fleet_name}", prefix.as_deref().unwrap_or(super::DEFAULT_WORKSPACE)))
            }
            _ => label(fleet_name),
        });
        self.names.borrow_mut().insert(key, name.clone());
        name
    }

    pub(super) fn fleet_name(&self, name: &str) -> Option<String> {
        let (names, labels) = (self.names.borrow(), self.labels(name));
        let is_own = |workspace: &String| labels.get(WORKSPACE_LABEL).is_none_or(|own| own == workspace);
        let found = names.iter().find(|((workspace, _), own)| *own == name && is_own(workspace));
        self.described.get(name).or(found.map(|((_, fleet_name), _)| fleet_name)).cloned()
    }

    /// The selector for a `clusterName`. It declares no cluster.
    pub(super) fn by_name(&self, workspace: &str, fleet_name: &str) -> Selector {
        labelled(NAME_LABEL, &self.name(workspace, fleet_name))
    }

    /// Declares the cluster in which Fleet runs.
    pub(super) fn local(&self) -> Selector {
        let is_local = |name: &&String| self.all_in(LOCAL_WORKSPACE).matches(&self.labels(name));
        let described = self.described.keys().find(is_local).map(|name| labelled(NAME_LABEL, name));
        let selector = described.unwrap_or_else(|| self.by_name(LOCAL_WORKSPACE, LOCAL));
        self.declare(LOCAL_WORKSPACE, &selector);
        selector
    }

    /// Whether a unit is deployed where Fleet runs, so that its GitRepos take effect.
    pub(super) fn is_local(&self, unit: &Unit) -> bool {
        let mut clusters = unit.selectors.iter().filter_map(named_cluster).map(|name| self.labels(name));
        clusters.any(|labels| unit.targets(&labels) && self.all_in(LOCAL_WORKSPACE).matches(&labels))
    }

    /// Declares the cluster that a selector names, if any.
    pub(super) fn declare(&self, workspace: &str, selector: &Selector) {
        let Some(name) = named_cluster(selector).filter(|name| !self.context.clusters.borrow().contains_key(*name))
        else {
            return;
        };
        let Some(fleet_name) = self.fleet_name(name) else { return };
        let mut labels = self.all_in(workspace).match_labels;
        // Rancher's generated ids start like this, and are no display names.
        if self.uses_rancher_labels && !fleet_name.starts_with("c-") {
            labels.extend((fleet_name == LOCAL).then(|| (ID_LABEL.to_owned(), LOCAL.to_owned())));
            labels.insert(DISPLAY_LABEL.to_owned(), fleet_name);
        }
        self.context.cluster(name, labels);
    }

    /// The clusters of a workspace that a GitRepo's target selects, with one selector for each cluster that it names.
    pub(super) fn select(&self, workspace: &str, target: &Selector) -> Vec<Selector> {
        let is_name = |key: &str, operator| key == DISPLAY_LABEL && operator == Operator::In;
        let names = requirements(target).into_iter().find(|rule| is_name(&rule.key, rule.operator));
        let parts = match (named_cluster(target).filter(|name| self.fleet_name(name).is_some()), names) {
            (Some(name), _) => vec![labelled(NAME_LABEL, name)],
            _ if workspace == LOCAL_WORKSPACE => vec![self.local()],
            (None, Some(names)) => names.values.iter().map(|name| self.by_name(workspace, name)).collect(),
            (None, None) => vec![self.all_in(workspace)],
        };
        parts.iter().for_each(|part| self.declare(workspace, part));
        parts.iter().filter_map(|part| intersect(part, &self.undecided(part, target)?)).collect()
    }

    fn labels(&self, name: &str) -> Labels {
        let mut labels = self.context.clusters.borrow().get(name).cloned().unwrap_or_default();
        labels.extend(self.context.catalog.clusters.get(name).into_iter().flat_map(|declared| declared.labels.clone()));
        labels
    }

    /// The requirements of `selector` that the known labels of the cluster in `part` leave open. `None` if one fails.
    pub(super) fn undecided(&self, part: &Selector, selector: &Selector) -> Option<Selector> {
        let Some(name) = named_cluster(part) else { return Some(selector.clone()) };
        let (labels, mut open) = (self.labels(name), Selector::default());
        for rule in requirements(selector) {
            // Only the cluster in which Rancher runs has this id, and that one has the label.
            let is_local_id = rule.key == ID_LABEL && rule.values == [LOCAL];
            if !(labels.contains_key(&rule.key) || is_local_id || self.described.contains_key(name)) {
                open = with(&open, &rule.key, rule.operator, &rule.values);
            } else if !with(&Selector::default(), &rule.key, rule.operator, &rule.values).matches(&labels) {
                return None;
            }
        }
        Some(open)
    }

    /// Reports the clusters for which a selector depends on a label that is not in Git.
    pub(super) fn report_unknown_labels(&self, units: &[Unit]) {
        let names: BTreeSet<String> = self.names.borrow().values().cloned().collect();
        let is_declared = |name: &&String| self.context.clusters.borrow().contains_key(*name);
        for name in names.iter().filter(is_declared).filter(|name| !self.described.contains_key(*name)) {
            let cluster = labelled(NAME_LABEL, name);
            let open = units.iter().flat_map(|unit| &unit.selectors).filter_map(|one| self.undecided(&cluster, one));
            let keys: BTreeSet<String> = open.flat_map(|open| requirements(&open)).map(|rule| rule.key).collect();
            if !keys.is_empty() {
                let message = format!(
                    "the bundles of cluster {name} depend on labels that are not in Git: {}; copy those that it has in \
                     Fleet to its Cluster, and import with --update before you join it",
                    Vec::from_iter(keys).join(", ")
                );
                self.context.report([Finding::at(Level::Untranslated, ".", 0, message).because(Cause::Cluster)]);
            }
        }
    }
}

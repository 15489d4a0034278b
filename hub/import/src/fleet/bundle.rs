//! Reads a folder that Fleet deploys: its `fleet.yaml`, its dependencies, and the clusters of each customization.

use std::collections::BTreeMap;
use std::rc::Rc;

use hub_desired::source::selector::Selector;
use serde_json::json;

use super::targets::{self, Groups};
use super::{DEFAULT_WORKSPACE, RULES, content};
use crate::context::{Context, Labels};
use crate::finding::{Cause, Finding, Level};
use crate::inspect;
use crate::object::{Field, Object};
use crate::paths::{child, label};
use crate::selectors::{self, named_cluster, overlap};
use crate::unit::{Dependency, Unit};

const RELEASE_NAME_BYTES_MAX: usize = 53;

pub(super) struct Bundle {
    /// Without links.
    pub(super) folder: String,
    /// Has the targets and settings of the GitRepo.
    pub(super) base: Unit,
    file: Option<String>,
    /// Fleet's name, which is the default name of its Helm release. `None` without a GitRepo, or if it ends in a hash.
    full_name: Option<String>,
    labels: Labels,
    repo: Option<Rc<Object>>,
}

/// A customization, or none, with the clusters for which it is the first to match.
type Customized<'a> = (Option<Field<'a>>, Vec<Selector>);

impl Bundle {
    pub(super) fn new(context: &Context<'_>, path: &str, base: Unit, repo: Option<Rc<Object>>) -> Self {
        let (repository, folder) = (&context.repository, context.repository.real(path));
        let file =
            ["fleet.yaml", "fleet.yml"].iter().map(|name| child(&folder, name)).find(|file| repository.has_file(file));
        let config = repository.json(file.as_deref().unwrap_or_default());
        let mut labels: Labels = serde_json::from_value(config["labels"].clone()).unwrap_or_default();
        labels.extend(repo.iter().map(|repo| ("fleet.cattle.io/repo-name".to_owned(), repo.name().to_owned())));
        let derived = repo.as_ref().map(|repo| format!("{}-{}", repo.name(), child(&context.options.folder, path)));
        let is_plain = |name: &String| name.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '/'));
        let length = |name: &String| name.trim_end_matches(['-', '/']).len();
        let derived = derived.filter(|name| is_plain(name) && length(name) <= RELEASE_NAME_BYTES_MAX);
        let derived =
            derived.map(|name| name.split(['-', '/']).filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-"));
        let full_name = config["name"].as_str().map(str::to_owned).or(derived);
        Self { folder, base, file, full_name, labels, repo }
    }

    pub(super) fn is_reached(&self) -> bool {
        self.base.blockers.iter().all(|finding| finding.cause != Cause::Unreached)
    }

    fn workspace(&self) -> &str {
        self.repo.as_deref().map_or(DEFAULT_WORKSPACE, targets::workspace)
    }

    /// The objects of Fleet that it deploys to the cluster in which Fleet runs.
    pub(super) fn own_objects(&self, context: &Context<'_>, groups: &Groups<'_>) -> Vec<Object> {
        let mut found = Vec::new();
        if groups.clusters.is_local(&self.base) {
            // `units` reports a failure.
            self.read(context, groups, &[], &mut found).ok();
        }
        found
    }

    pub(super) fn units(&self, context: &Context<'_>, groups: &Groups<'_>, all: &[Self]) -> Result<Vec<Unit>, Finding> {
        self.read(context, groups, all, &mut Vec::new())
    }

    fn config(&self, context: &Context<'_>) -> Result<Object, Finding> {
        let (repository, origin) = (&context.repository, &self.base.origin);
        let Some(file) = &self.file else {
            return Ok(Object::new(json!({}), vec![inspect::position(&origin.file, origin.line)]));
        };
        let (line, advice) = match repository.documents(file) {
            _ if !repository.is_parsed(file) => (0, "it cannot be read, so its folder is left out; correct it"),
            [] => return Ok(Object::new(json!({}), vec![inspect::position(file, 0)])),
            [document] => return Ok(Object::of(document)),
            [_, second, ..] => {
                (second.node.line, "fleet.yaml has more than one document; remove the others and import again")
            }
        };
        Err(Finding::at(Level::Skipped, file, line, advice).because(Cause::File))
    }

    fn read(
        &self,
        context: &Context<'_>,
        groups: &Groups<'_>,
        all: &[Self],
        own_objects: &mut Vec<Object>,
    ) -> Result<Vec<Unit>, Finding> {
        let (config, mut base, repo) = (self.config(context)?, self.base.clone(), self.repo.as_deref());
        let root = config.root();
        base.origin = root.place();
        let folder = Some(self.folder.clone()).filter(|folder| !folder.is_empty());
        base.name = root.get("name").text().or(folder).or(repo.map(|repo| repo.name().to_owned())).unwrap_or_default();
        base.provides.push(format!("the bundle in {}", self.folder));
        base.settings.needs_approval |= root.get("paused").is_true();
        root.get("labels").map();
        for dependency in root.get("dependsOn").items() {
            base.needs.extend(self.dependencies(&dependency, all)?);
        }
        let targets = root.get("overrideTargets");
        if self.is_reached() && !targets.items().is_empty() {
            base.selectors = groups.union(context, self.workspace(), &targets.items())?;
        } else {
            targets.list();
        }
        let mut units = Vec::new();
        for (customization, selectors) in self.customizations(context, groups, &root, &base.selectors)? {
            let name = customization.as_ref().and_then(|field| field.get("name").text());
            let layers: Vec<Field<'_>> = [root.clone()].into_iter().chain(customization).collect();
            let mut by_cluster: BTreeMap<Option<&str>, Vec<Selector>> = BTreeMap::new();
            selectors.iter().for_each(|one| by_cluster.entry(named_cluster(one)).or_default().push(one.clone()));
            for (cluster, selectors) in by_cluster {
                let variant = cluster.or(name.as_deref()).unwrap_or("default").to_owned();
                let unit = Unit { selectors, variant, ..base.clone() };
                let is_local = groups.clusters.is_local(&unit);
                let cluster_name = cluster.and_then(|own| groups.clusters.fleet_name(own).filter(|name| name != own));
                let release = self.full_name.clone().filter(|name| name.len() <= RELEASE_NAME_BYTES_MAX);
                let reader = content::Reader { context, folder: &self.folder, release, cluster_name, repo };
                let (found, objects) = reader.read(&layers, unit);
                units.extend(found);
                own_objects.extend(objects.into_iter().filter(|_| is_local));
            }
        }
        if !units.is_empty() {
            let blockers: Vec<Finding> =
                repo.into_iter().chain([&config]).flat_map(|one| context.unread(one, RULES)).collect();
            units.iter_mut().for_each(|unit| unit.blockers.extend_from_slice(&blockers));
        }
        Ok(units)
    }

    fn customizations<'a>(
        &self,
        context: &Context<'_>,
        groups: &Groups<'_>,
        root: &Field<'a>,
        targets: &[Selector],
    ) -> Result<Vec<Customized<'a>>, Finding> {
        let (mut rest, mut found) = (targets.to_vec(), Vec::new());
        // `targets` is the old name.
        for field in ["targets", "targetCustomizations"].iter().flat_map(|key| root.get(key).items()) {
            let mut matched = Vec::new();
            for selector in groups.of_target(context, self.workspace(), &field)? {
                let (parts, others) = groups.split(&rest, &selector);
                matched.extend(parts);
                rest = others;
                targets::check_count(&field, &rest)?;
            }
            if self.is_reached() {
                matched.iter().for_each(|selector| groups.clusters.declare(self.workspace(), selector));
            }
            // A shared folder has customizations for the clusters of other GitRepos.
            if matched.is_empty() && targets.iter().any(|target| named_cluster(target).is_none()) {
                context.note(
                    &field,
                    Level::Note,
                    "it matches none of the targets, or an earlier one always matches first",
                );
            } else if matched.is_empty() || field.get("doNotDeploy").is_true() {
                field.take();
            } else {
                found.push((Some(field), matched));
            }
        }
        found.extend(Some((None, rest)).filter(|(_, rest)| !rest.is_empty()));
        Ok(found)
    }

    /// The bundles that an entry of `dependsOn` selects by name or by label.
    fn dependencies(&self, field: &Field<'_>, all: &[Self]) -> Result<Vec<Dependency>, Finding> {
        let (name, selector_field) = (field.get("name").text(), field.get("selector"));
        let selector = selectors::parse(&selector_field, selector_field.take())?;
        let is_selected = |other: &&Self| match (&name, &other.full_name) {
            (None, _) => selector_field.exists() && selector.matches(&other.labels),
            (Some(name), Some(full_name)) => name == full_name,
            (Some(name), None) => name.ends_with(&format!("-{}", label(&other.folder))),
        };
        let is_beside = |other: &&Self| {
            other.folder != self.folder
                && other.is_reached() == self.is_reached()
                && overlap(&other.base.selectors, &self.base.selectors)
        };
        let selected = all.iter().filter(is_selected).filter(is_beside);
        let mut names: Vec<String> = selected.map(|other| format!("the bundle in {}", other.folder)).collect();
        if names.is_empty() {
            names.push(name.clone().unwrap_or_else(|| "the selector".into()));
        }
        Ok(names.into_iter().map(|name| Dependency::new(name, field)).collect())
    }
}

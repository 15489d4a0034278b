//! Follows Rancher Fleet's GitRepos to their bundles, and to the GitRepos that those deploy.

mod bundle;
mod clusters;
mod content;
mod helm;
mod keys;
mod post_render;
mod roots;
mod targets;

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use hub_desired::limits;

use crate::context::Context;
use crate::finding::Level::{Disabled, Note, Skipped, Untranslated};
use crate::finding::{Cause, Finding, Place};
use crate::object::{Object, Rule};
use crate::paths::parent;
use crate::repository::is_fleet_config as is_config;
use crate::unit::Unit;
use bundle::Bundle;
use clusters::{Clusters, WORKSPACE_LABEL};
use targets::Groups;

pub(crate) const GROUP: &str = "fleet.cattle.io";
const DEFAULT_WORKSPACE: &str = "fleet-default";

const RULES: &[Rule] = &[
    Rule(
        &["pollingInterval", "disablePolling", "forceSyncGeneration", "keepFailHistory", "maxHistory"],
        Note,
        "not needed",
    ),
    Rule(
        &["helm.timeoutSeconds", "helm.waitForJobs", "helm.disableDNS", "helm.disableDependencyUpdate"],
        Note,
        "not needed",
    ),
    Rule(&["clientSecretName", "caBundle", "insecureSkipTLSVerify"], Untranslated, "give the hub a credentials folder"),
    Rule(
        &["helmSecretName", "helmSecretNameForPaths", "helmRepoURLRegex"],
        Untranslated,
        "set `render.helm.credentials`",
    ),
    Rule(&["webhookSecret"], Untranslated, "give the hub a webhook with --hooks"),
    Rule(
        &["rolloutStrategy"],
        Untranslated,
        "the default waves apply; write a RolloutPolicy, and name it in `rollout`",
    ),
    Rule(
        &["namespaceLabels", "namespaceAnnotations"],
        Untranslated,
        "add a Namespace with this metadata to the manifests",
    ),
    Rule(&["helm.force", "correctDrift.force"], Untranslated, "annotate objects with drover.dev/replace: recreate"),
    Rule(&["helm.atomic"], Untranslated, "set `onFailure: rollback` in a RolloutPolicy"),
    Rule(&["helm.takeOwnership"], Untranslated, "set `adopt: always` once Fleet no longer manages the objects"),
    Rule(
        &["helm.skipSchemaValidation"],
        Untranslated,
        "values are always validated; correct them if `drover lint` fails",
    ),
    Rule(&["ignore"], Untranslated, "write `health.checks` for these kinds"),
    Rule(&["deleteNamespace", "deleteCRDResources"], Note, "deleting a namespace or CRD always needs approval"),
    Rule(
        &["imageScans", "imageScanInterval", "imageScanCommit"],
        Untranslated,
        "image scans are not translated; commit new tags from CI",
    ),
    Rule(
        &["helm.valuesFrom"],
        Disabled,
        "values are not read from the cluster; add them, or refer to an existing Secret",
    ),
    Rule(&["spec.bundles"], Disabled, "only `paths` is translated; list the folders there and import again"),
];

/// One installation of Fleet.
struct Manager<'a> {
    context: &'a Context<'a>,
    name: &'a str,
    groups: Groups<'a>,
    bundles: Vec<Bundle>,
    /// The places of the GitRepos that were read.
    repos: BTreeSet<Place>,
}

pub(crate) fn read(context: &Context<'_>) {
    let repository = &context.repository;
    context.report(repository.unreadable(|path, text| is_config(path) || text.contains(GROUP)));
    let names: BTreeSet<&str> = context.options.roots.iter().map(|root| root.cluster.as_str()).collect();
    let names: Vec<Option<&str>> = if names.is_empty() { vec![None] } else { names.into_iter().map(Some).collect() };
    let mut managers: Vec<Manager<'_>> = names.into_iter().map(|name| Manager::start(context, name)).collect();
    let repos: Vec<Object> =
        roots::all_objects(context).into_iter().filter(|object| object.kind() == "GitRepo").collect();
    for repo in repos.iter().filter(|repo| managers.iter().all(|one| !one.repos.contains(&repo.root().place()))) {
        let advice = "not applied, because no root leads to it; if it is in use, pass --cluster NAME=PATH";
        context.report([repo.root().skip(advice).because(Cause::Unreached)]);
    }
    // A GitRepo in a template or in an invalid file shows too that not every folder is meant for every cluster.
    let has_repo = |file: &String| repository.text(file).lines().any(|line| line.trim() == "kind: GitRepo");
    let has_roots =
        !(repos.is_empty() && context.options.roots.is_empty()) || repository.snapshot.files.keys().any(has_repo);
    let mut reached: BTreeSet<String> =
        managers.iter().flat_map(|manager| &manager.bundles).map(|bundle| bundle.folder.clone()).collect();
    for file in repository.snapshot.files.keys().filter(|file| is_config(file)) {
        if reached.insert(parent(file).to_owned()) {
            managers[0].add_unreached(file, has_roots);
        }
    }
    managers.iter().for_each(Manager::finish);
}

impl<'a> Manager<'a> {
    /// Finds the bundles. `name` is that of `--cluster`.
    fn start(context: &'a Context<'a>, name: Option<&'a str>) -> Self {
        let groups = Groups::new(Clusters::new(context, name));
        let mut manager =
            Self { context, name: name.unwrap_or_default(), groups, bundles: Vec::new(), repos: BTreeSet::new() };
        let mut objects = if name.is_none() { roots::found(context) } else { Vec::new() };
        if name.is_some() && !manager.groups.clusters.is_one_of_several() {
            roots::all_objects(context).iter().for_each(|object| manager.groups.add(context, object));
        }
        for root in context.options.roots.iter().filter(|root| Some(root.cluster.as_str()) == name) {
            match roots::given(context, root) {
                Ok(found) if found.is_empty() => manager.add_folder(&root.path),
                Ok(found) => objects.extend(found),
                Err(finding) => context.report([finding]),
            }
        }
        let mut batches = VecDeque::from([objects]);
        while let Some(objects) = batches.pop_front() {
            objects.iter().for_each(|object| manager.groups.add(context, object));
            for object in objects {
                let known = manager.bundles.len();
                manager.add_object(object);
                batches
                    .extend(manager.bundles[known..].iter().map(|bundle| bundle.own_objects(context, &manager.groups)));
            }
        }
        manager
    }

    /// A root without objects of Fleet is a folder that Fleet deploys to that cluster.
    fn add_folder(&mut self, path: &str) {
        if self.context.repository.has_file(path) {
            let advice = "it has no GitRepo; give --cluster a file with GitRepos, or a folder";
            return self.context.report([Finding::at(Skipped, path, 0, advice).because(Cause::Cluster)]);
        }
        let selector = self.groups.clusters.by_name(DEFAULT_WORKSPACE, self.name);
        let selectors = self.groups.clusters.select(DEFAULT_WORKSPACE, &selector);
        let base = Unit { selectors, origin: Place { file: path.to_owned(), line: 0 }, ..Unit::default() };
        let paths = roots::with_nested(self.context, path);
        self.bundles.extend(paths.iter().map(|path| Bundle::new(self.context, path, base.clone(), None)));
    }

    fn add_object(&mut self, object: Object) {
        let (context, name) = (self.context, object.name().to_owned());
        let advice = match object.kind() {
            "Cluster" | "ClusterGroup" => return,
            "GitRepo" if self.bundles.len() > limits::TREE_PATHS_MAX => "there are too many bundles; check for a loop",
            "GitRepo" => {
                self.repos.insert(object.root().place());
                if context.define(self.name, &object)
                    && let Err(finding) = self.add_repo(&Rc::new(object))
                {
                    context.skip_application(&name, &[], finding);
                }
                return;
            }
            _ => "only a GitRepo or fleet.yaml becomes a bundle; write one if it is in use",
        };
        match object.kind() {
            "GitRepo" | "HelmOp" | "Bundle" => context.skip_application(&name, &[], object.root().skip(advice)),
            _ => context.report([object.root().skip(advice)]),
        }
    }

    fn add_repo(&mut self, repo: &Rc<Object>) -> Result<(), Finding> {
        let (context, spec) = (self.context, repo.get("spec"));
        context.check_repository(&spec.get("repo"), &spec.get("repo").text().unwrap_or_default())?;
        let mut base = Unit { origin: repo.root().place(), ..Unit::default() };
        base.blockers.extend(["branch", "revision"].iter().filter_map(|key| context.check_revision(&spec.get(key))));
        let selectors = self.groups.of_repo(context, repo, &spec.get("targets"));
        base.selectors = selectors.map_err(|finding| finding.because(Cause::Cluster))?;
        base.settings.needs_approval = spec.get("paused").is_true();
        if base.selectors.is_empty() {
            let finding = spec.get("targets").finding(Note, "they match no cluster, so nothing is deployed");
            context.report([finding.because(Cause::Cluster)]);
        }
        let (paths, missing) = roots::paths(context, repo);
        missing.into_iter().for_each(|(path, finding)| context.skip_application(&path, &base.selectors, finding));
        self.bundles.extend(paths.iter().map(|path| Bundle::new(context, path, base.clone(), Some(Rc::clone(repo)))));
        Ok(())
    }

    fn add_unreached(&mut self, file: &str, has_roots: bool) {
        let mut base = Unit { selectors: vec![self.groups.clusters.all_in(DEFAULT_WORKSPACE)], ..Unit::default() };
        if has_roots {
            let text = "not applied, because no imported GitRepo lists it; if it is in use, save its GitRepo here";
            base.blockers.push(Finding::at(Disabled, file, 0, text).because(Cause::Unreached));
        } else {
            let text = format!(
                "there is no GitRepo, so it targets all clusters labelled {WORKSPACE_LABEL}: {DEFAULT_WORKSPACE}; save \
                 the GitRepos here, or pass --cluster NAME=FOLDER"
            );
            self.context.report([Finding::at(Untranslated, file, 0, text).because(Cause::Cluster)]);
        }
        self.bundles.push(Bundle::new(self.context, parent(file), base, None));
    }

    fn finish(&self) {
        let mut units = Vec::new();
        for bundle in &self.bundles {
            match bundle.units(self.context, &self.groups, &self.bundles) {
                Ok(found) if bundle.is_reached() => units.extend(found),
                Ok(found) => self.context.add(found, &[]),
                Err(finding) => {
                    let finding = if bundle.is_reached() { finding } else { finding.because(Cause::Unreached) };
                    self.context.skip_application(&bundle.folder, &bundle.base.selectors, finding);
                }
            }
        }
        self.groups.clusters.report_unknown_labels(&units);
        self.context.add(units, &[]);
    }
}

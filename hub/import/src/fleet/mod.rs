//! Finds Rancher Fleet's bundles: the paths of each GitRepo, and each folder with a `fleet.yaml`.

mod content;
mod helm;
mod targets;

use std::collections::BTreeMap;

use hub_core::source::selector::Selector;
use serde_json::json;

use crate::context::Context;
use crate::finding::Finding;
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::inspect;
use crate::object::{Field, Object, Rule};
use crate::paths::{base_name, child, glob, label, parent, within};
use crate::selectors::{self, labelled};
use crate::unit::{Dependency, Unit};
use targets::{Groups, WORKSPACE_LABEL};

const GROUP: &str = "fleet.cattle.io";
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

/// A folder that Fleet deploys.
struct Bundle<'a> {
    folder: String,
    /// Fleet's name, which is the default name of its Helm release. `None` without a GitRepo.
    full_name: Option<String>,
    /// Has the targets and settings of the GitRepo.
    base: Unit,
    repo: Option<&'a Object>,
}

pub(crate) fn read(context: &Context<'_>) {
    let repository = &context.repository;
    context.report(repository.unreadable(|path, text| is_config(path) || text.contains(GROUP)));
    let own: Vec<Object> = repository.all_documents().filter(|one| one.group() == GROUP).map(Object::of).collect();
    let groups = Groups::read(context, &own);
    let mut bundles = Vec::new();
    for object in &own {
        match object.kind() {
            "GitRepo" => match read_repo(context, &groups, object) {
                Ok(found) => bundles.extend(found),
                Err(finding) => context.report([finding]),
            },
            "Cluster" | "ClusterGroup" => {}
            _ => context.report([object
                .root()
                .skip("only a GitRepo or fleet.yaml becomes a bundle; write one if it is in use")]),
        }
    }
    for file in repository.snapshot.files.keys().filter(|file| is_config(file)) {
        if bundles.iter().all(|bundle| bundle.folder != parent(file)) {
            let text = format!(
                "no imported GitRepo deploys it, so it targets the clusters labelled {WORKSPACE_LABEL}: \
                 {DEFAULT_WORKSPACE}; narrow `targets`, or save the GitRepo here and import again"
            );
            context.report([Finding::at(Note, file, 0, text)]);
            let base = Unit { selectors: vec![labelled(WORKSPACE_LABEL, DEFAULT_WORKSPACE)], ..Unit::default() };
            bundles.push(Bundle { folder: parent(file).to_owned(), full_name: None, base, repo: None });
        }
    }
    for bundle in &bundles {
        context.report(read_bundle(context, &groups, bundle, &bundles).err());
    }
}

fn is_config(path: &str) -> bool {
    matches!(base_name(path), "fleet.yaml" | "fleet.yml")
}

fn config_file(context: &Context<'_>, folder: &str) -> Option<String> {
    ["fleet.yaml", "fleet.yml"].iter().map(|name| child(folder, name)).find(|file| context.repository.has_file(file))
}

fn read_repo<'a>(context: &Context<'_>, groups: &Groups, repo: &'a Object) -> Result<Vec<Bundle<'a>>, Finding> {
    let (spec, repository) = (repo.get("spec"), &context.repository);
    context.check_repository(&spec.get("repo"), &spec.get("repo").text().unwrap_or_default())?;
    let mut base = Unit { origin: repo.root().place(), ..Unit::default() };
    base.blockers.extend(["branch", "revision"].iter().filter_map(|key| context.check_revision(&spec.get(key))));
    base.selectors = groups.of_repo(context, repo, &spec.get("targets"))?;
    base.settings.needs_approval = spec.get("paused").is_true();
    let mut folders = Vec::new();
    for field in spec.get("paths").items() {
        let path = field.text().unwrap_or_default();
        match context.path(&path).filter(|_| path.contains(['*', '?', '['])).and_then(|pattern| glob(&pattern)) {
            Some(glob) => {
                folders.extend(repository.folders.iter().filter(|one| glob.is_match(one)).map(|one| (*one).to_owned()))
            }
            None => match context.folder(&field, &path) {
                Ok(folder) => folders.push(folder),
                Err(finding) => context.report([finding]),
            },
        }
    }
    if spec.get("paths").items().is_empty() {
        folders.push(context.folder(&spec.get("paths"), "")?);
    }
    let nested = folders.iter().flat_map(|folder| repository.below(folder)).filter(|(path, _)| is_config(path));
    let nested: Vec<String> = nested.map(|(path, _)| parent(path).to_owned()).collect();
    folders.extend(nested);
    folders.sort();
    folders.dedup();
    let bundle = |folder: String| {
        let full_name = Some(label(&format!("{}-{}", repo.name(), child(&context.options.folder, &folder))));
        Bundle { folder, full_name, base: base.clone(), repo: Some(repo) }
    };
    Ok(folders.into_iter().map(bundle).collect())
}

fn read_bundle(context: &Context<'_>, groups: &Groups, bundle: &Bundle<'_>, all: &[Bundle<'_>]) -> Result<(), Finding> {
    let (repository, mut base) = (&context.repository, bundle.base.clone());
    let file = config_file(context, &bundle.folder);
    let config = match file.as_ref().map(|file| (file, repository.documents(file))) {
        // The file has been reported.
        Some((file, _)) if !repository.is_parsed(file) => return Ok(()),
        Some((_, [document])) => Object::of(document),
        Some((file, [_, second, ..])) => {
            let advice = "fleet.yaml has more than one document; remove the others and import again";
            return Err(Finding::at(crate::finding::Level::Skipped, file, second.node.line, advice));
        }
        Some((file, [])) => Object::new(json!({}), vec![inspect::position(file, 0)]),
        None => Object::new(json!({}), vec![inspect::position(&base.origin.file, base.origin.line)]),
    };
    let root = config.root();
    base.origin = root.place();
    let full_name = root.get("name").text().or(bundle.full_name.clone());
    base.name = root
        .get("name")
        .text()
        .or(Some(bundle.folder.clone()).filter(|folder| !folder.is_empty()))
        .or(full_name.clone())
        .unwrap_or_default();
    base.provides.push(format!("the bundle in {}", bundle.folder));
    base.settings.needs_approval |= root.get("paused").is_true();
    root.get("labels").map();
    for dependency in root.get("dependsOn").items() {
        base.needs.extend(dependencies(context, &dependency, bundle, all)?);
    }
    if let (Some(repo), true) = (bundle.repo, root.get("overrideTargets").exists()) {
        base.selectors = groups.of_repo(context, repo, &root.get("overrideTargets"))?;
    } else if root.get("overrideTargets").exists() {
        base.selectors = groups.union(context, DEFAULT_WORKSPACE, &root.get("overrideTargets").items())?;
    }
    let nested: Vec<&str> = all.iter().filter_map(|other| within(&bundle.folder, &other.folder)).collect();
    let nested = nested.into_iter().filter(|name| !name.is_empty()).collect();
    let reader = content::Reader { context, folder: &bundle.folder, full_name, nested, repo: bundle.repo };
    let mut units = Vec::new();
    for (customization, selectors) in customizations(context, groups, &root, bundle.repo, &base.selectors)? {
        let variant =
            customization.as_ref().and_then(|field| field.get("name").text()).unwrap_or_else(|| "default".into());
        let layers: Vec<Field<'_>> = [root.clone()].into_iter().chain(customization).collect();
        units.extend(reader.read(&layers, Unit { selectors, variant, ..base.clone() }));
    }
    let repo_blockers = bundle.repo.map(|repo| context.unread(repo, RULES)).unwrap_or_default();
    context.add(units, &[context.unread(&config, RULES), repo_blockers].concat());
    Ok(())
}

/// A customization, or none, with the clusters for which it is the first to match.
type Customized<'a> = (Option<Field<'a>>, Vec<Selector>);

fn customizations<'a>(
    context: &Context<'_>,
    groups: &Groups,
    root: &Field<'a>,
    repo: Option<&Object>,
    targets: &[Selector],
) -> Result<Vec<Customized<'a>>, Finding> {
    let (mut rest, mut found) = (targets.to_vec(), Vec::new());
    let workspace = repo.map_or(DEFAULT_WORKSPACE, targets::workspace);
    // `targets` is the old name.
    for field in ["targetCustomizations", "targets"].iter().flat_map(|key| root.get(key).items()) {
        let mut matched = Vec::new();
        for selector in groups.of_target(context, workspace, &field)? {
            matched.extend(rest.iter().filter_map(|part| selectors::intersect(part, &selector)));
            rest = selectors::subtract(&rest, &selector);
            targets::check_count(&field, &rest)?;
        }
        if matched.is_empty() {
            context.note(&field, Note, "it matches none of the targets, or an earlier one always matches first");
        } else if field.get("doNotDeploy").is_true() {
            field.take();
        } else {
            found.push((Some(field), matched));
        }
    }
    found.extend(Some((None, rest)).filter(|(_, rest)| !rest.is_empty()));
    Ok(found)
}

/// The bundles that an entry of `dependsOn` selects by name or by label.
fn dependencies(
    context: &Context<'_>,
    field: &Field<'_>,
    own: &Bundle<'_>,
    all: &[Bundle<'_>],
) -> Result<Vec<Dependency>, Finding> {
    let (name, selector_field) = (field.get("name").text(), field.get("selector"));
    let selector = selectors::parse(&selector_field, selector_field.take())?;
    let is_selected = |bundle: &&Bundle<'_>| {
        let config = context.repository.json(&config_file(context, &bundle.folder).unwrap_or_default());
        let mut labels: BTreeMap<String, String> = serde_json::from_value(config["labels"].clone()).unwrap_or_default();
        labels.extend(bundle.repo.map(|repo| ("fleet.cattle.io/repo-name".to_owned(), repo.name().to_owned())));
        match (&name, config["name"].as_str().or(bundle.full_name.as_deref())) {
            (None, _) => selector_field.exists() && selector.matches(&labels),
            (Some(name), Some(full_name)) => name == full_name,
            (Some(name), None) => name.ends_with(&format!("-{}", label(&bundle.folder))),
        }
    };
    let selected = all.iter().filter(|bundle| bundle.folder != own.folder).filter(is_selected);
    let mut names: Vec<String> = selected.map(|bundle| format!("the bundle in {}", bundle.folder)).collect();
    if names.is_empty() {
        names.push(name.clone().unwrap_or_else(|| "the selector".into()));
    }
    Ok(names.into_iter().map(|name| Dependency::new(name, field)).collect())
}

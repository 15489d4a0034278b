//! Ansible bundles: their settings, the files that they carry, and the extra vars of each spoke.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Variables;
use proto_model::ansible::project::path_in_collection;
use proto_model::ansible::{Playbooks, expand, file};
use proto_model::bind::CLUSTER;

use super::collector::{InputCollector, PathKind};
use super::input::{AnsibleFile, Engine, InputFile};
use super::lock::LOCK_FILE;
use super::meta::VariantMeta;
use super::paths::{INVALID_NAME, globset, is_in_nested_bundle, join, relative};
use super::recipe::{EngineInput, Recipe, RecipeBuild, RecipeBuilder};
use super::variables::{ClusterFacts, Layers, needed_variables};
use crate::limits;
use crate::source::catalog::spec::{AnsibleSpec, BundleSpec};
use crate::source::catalog::{Declared, Defect};
use crate::source::tree::{File, Mode, is_vendored};

const FIELD: &str = "spec.render.ansible";
/// Worded to follow a path. An Ansible bundle has neither `from` nor remote bases.
const IN_SUBMODULE: &str = "is in a Git submodule, which Drover does not read; commit the files themselves";

/// Drops `./` and trailing slashes. Validation has refused paths that leave the folder.
fn normalized(path: &str) -> String {
    join("", path).unwrap_or_default()
}

pub(super) fn playbooks(item: &Declared<BundleSpec>) -> Option<Box<Playbooks>> {
    let spec = item.spec.ansible()?;
    Some(Box::new(Playbooks {
        bundle: item.full_name(),
        playbook: normalized(&spec.playbook),
        inventory: spec.inventory.as_deref().map(normalized),
        limit: spec.limit.clone(),
        health: spec.health_playbook.as_deref().map(normalized),
        removal: spec.removal_playbook.as_deref().map(normalized),
        timeout_secs: spec.timeout.map(|timeout| timeout.secs),
        check_interval_secs: spec.check_interval.map(|interval| interval.secs),
        encrypted_vars: spec.encrypted_vars.iter().map(|path| normalized(path)).collect(),
    }))
}

/// An entry of the source's tree, and the path under which the playbook would see it.
type Candidate<'a> = (String, &'a String, &'a File);

impl RecipeBuilder<'_> {
    pub(super) fn ansible(&self, spec: &AnsibleSpec, build: &mut RecipeBuild) -> EngineInput {
        let folder = build.recipe.path.clone();
        let exclude = globset(&self.item.spec.exclude).unwrap_or_default();
        // The default of `include` selects manifests.
        let include = globset(&self.item.spec.include).ok().filter(|_| self.item.lines.contains_key("spec.include"));
        let replaced: BTreeSet<String> = spec.shared.iter().map(|shared| normalized(&shared.to)).collect();
        let mut candidates: Vec<Candidate<'_>> = self.entries(&folder, "").collect();
        // A link to a shared role keeps working for people who run the playbook by hand.
        candidates.retain(|(path, _, entry)| {
            !(entry.mode == Mode::Symlink && replaced.contains(path))
                && include.as_ref().is_none_or(|include| include.is_match(path))
        });
        candidates.extend(self.shared(spec, build));
        candidates.retain(|(path, ..)| !exclude.is_match(path));
        drop_unused_collection_entries(&mut candidates);
        let mut found: BTreeMap<String, (&String, &File)> = BTreeMap::new();
        for (path, source, entry) in candidates {
            let problem = self.entry_problem(&path, source, entry).or_else(|| {
                let (other, _) = found.insert(path.clone(), (source, entry)).filter(|(other, _)| *other != source)?;
                Some(self.item.defect(&format!("{FIELD}.shared"), format!("{other} and {source} would both be {path}")))
            });
            build.defects.extend(problem.filter(|_| build.defects.len() < limits::DEFECTS_PER_BUNDLE_MAX));
        }
        let files: Vec<AnsibleFile> = found
            .iter()
            .map(|(path, (source, entry))| AnsibleFile {
                path: path.clone(),
                source: (*source).clone(),
                is_executable: entry.mode == Mode::Executable,
                is_link: entry.mode == Mode::Symlink,
            })
            .collect();
        build.defects.extend(self.layout_problems(spec, &folder, &files));
        let sources: BTreeMap<&String, &File> = found.into_values().collect();
        let sources = sources.into_iter().map(|(path, entry)| InputFile::new(path, path, &entry.id));
        EngineInput { engine: Engine::Ansible(files), files: sources.collect(), ..EngineInput::default() }
    }

    /// The entries below `folder`, placed below `to`. Drover's own files are left out, so that editing them runs nothing.
    fn entries(&self, folder: &str, to: &str) -> impl Iterator<Item = Candidate<'_>> {
        self.snapshot.below(folder).filter_map(move |(source, entry)| {
            let is_foreign = is_in_nested_bundle(source, folder, self.boundaries)
                || self.snapshot.declares(source)
                || is_vendored(source)
                || source == LOCK_FILE
                || source.split('/').any(|segment| segment == "__pycache__");
            let path = relative(source, folder).filter(|_| !is_foreign)?;
            Some((if to.is_empty() { path.to_owned() } else { format!("{to}/{path}") }, source, entry))
        })
    }

    fn shared(&self, spec: &AnsibleSpec, build: &mut RecipeBuild) -> Vec<Candidate<'_>> {
        let mut all = Vec::new();
        for (index, shared) in spec.shared.iter().enumerate() {
            let (field, to) = (format!("{FIELD}.shared.{index}"), normalized(&shared.to));
            let Some(from) = join(&build.recipe.path, &shared.from) else {
                build.defects.push(self.item.defect(&field, format!("{:?} is outside the source", shared.from)));
                continue;
            };
            build.scanned_paths += self.snapshot.below(&from).count();
            if build.scanned_paths > limits::CHART_SCANNED_PATHS_MAX {
                let max = limits::CHART_SCANNED_PATHS_MAX;
                let message = format!("the shared folders contain more than {max} paths; share smaller folders");
                build.defects.push(self.item.defect(&field, message));
                break;
            }
            let before = all.len();
            all.extend(self.snapshot.entry(&from).map(|(source, entry)| (to.clone(), source, entry)));
            all.extend(self.entries(&from, &to));
            if all.len() == before {
                let missing = "does not exist or has no files; give its path from the bundle's folder";
                let problem = if self.is_in_submodule(&from) { IN_SUBMODULE } else { missing };
                build.defects.push(self.item.defect(&field, format!("{from} {problem}")));
            }
        }
        all
    }

    fn is_in_submodule(&self, path: &str) -> bool {
        InputCollector::new(self.snapshot).kind_at(path) == PathKind::Submodule
    }

    fn entry_problem(&self, path: &str, source: &str, entry: &File) -> Option<Defect> {
        let message = match entry.mode {
            Mode::Symlink if path_in_collection(path).is_none() => format!(
                "the file is a symbolic link, which Drover does not follow; add its target to render.ansible.shared \
                 with `to: {path}`, or add the link to the bundle's exclude"
            ),
            Mode::Regular | Mode::Executable | Mode::Symlink => {
                format!("the path in the bundle {}", file::check_path(path).err()?)
            }
            Mode::InvalidName => INVALID_NAME.to_owned(),
            Mode::Submodule => {
                let message = "is a Git submodule, which Drover does not read; commit the files themselves";
                let (file, line, message) = self.snapshot.submodules().locate(source, message);
                return Some(Defect::new(&file, line, message));
            }
        };
        Some(Defect::new(source, 0, message))
    }

    /// Checks that the files fit into one folder, and that those which the settings name are among them.
    fn layout_problems(&self, spec: &AnsibleSpec, folder: &str, files: &[AnsibleFile]) -> Vec<Defect> {
        let mut defects = Vec::new();
        let inventory = spec.inventory.as_deref().filter(|path| !path.contains("${"));
        for (field, path) in spec.named_files().into_iter().chain(inventory.map(|path| ("inventory".into(), path))) {
            let path = normalized(path);
            if !(has_file(files, &path) || field == "inventory" && has_folder(files, &path)) {
                let message = match join(folder, &path).filter(|full| self.is_in_submodule(full)) {
                    Some(full) => format!("{full} {IN_SUBMODULE}"),
                    None => format!("{path} is not among the bundle's files; check {field}, path, include and exclude"),
                };
                defects.push(self.item.defect(&format!("{FIELD}.{field}"), message));
            }
        }
        if let Some(AnsibleFile { path, .. }) = files.iter().find(|file| has_folder(files, &file.path)) {
            defects.push(self.item.defect(&format!("{FIELD}.shared"), format!("{path} would be a file and a folder")));
        }
        if files.len() > limits::VARIANT_OBJECTS_MAX {
            let (count, max) = (files.len(), limits::VARIANT_OBJECTS_MAX);
            let message = format!(
                "the bundle has {count} files, and the limit is {max}; exclude some, or install collections on the spoke"
            );
            defects.push(self.item.defect("spec.path", message));
        }
        defects
    }
}

/// Drops the entries of vendored collections that Ansible does not load, such as tests, but only those that would be a defect.
/// Dropping others would change the digest of a deployed bundle, which runs its playbook.
fn drop_unused_collection_entries(candidates: &mut Vec<Candidate<'_>>) {
    let is_in = |path: &str, folders: &[&str]| {
        path_in_collection(path).map(|inner| inner.split('/').next().is_some_and(|first| folders.contains(&first)))
    };
    candidates.retain(|(path, _, entry)| {
        entry.mode.is_file() || is_in(path, &["meta", "playbooks", "plugins", "roles"]) != Some(false)
    });
    if candidates.iter().map(|(path, ..)| path).collect::<BTreeSet<_>>().len() > limits::VARIANT_OBJECTS_MAX {
        candidates.retain(|(path, ..)| is_in(path, &["changelogs", "docs", "tests"]) != Some(true));
    }
}

/// `files` must be sorted by path, here and below.
fn has_file(files: &[AnsibleFile], path: &str) -> bool {
    files.binary_search_by(|file| file.path.as_str().cmp(path)).is_ok()
}

fn has_folder(files: &[AnsibleFile], path: &str) -> bool {
    let prefix = format!("{path}/");
    files.get(files.partition_point(|file| file.path < prefix)).is_some_and(|file| file.path.starts_with(&prefix))
}

/// The hub does not read Jinja, so a playbook gets every variable that its bundle lists.
pub(super) fn extra_vars(meta: &VariantMeta, layers: &Layers<'_>, cluster: &ClusterFacts) -> Variables {
    let labels = cluster.labels.keys().filter(|_| meta.binds.contains_key(CLUSTER));
    let labels: Vec<String> = labels.map(|key| format!("{CLUSTER}.labels.{key}")).collect();
    needed_variables(layers, meta.used().into_iter().chain(labels.iter().map(String::as_str)), cluster)
}

/// The reasons why a spoke could not run the bundle with these variables.
pub(super) fn variable_problems(recipe: &Recipe, meta: &VariantMeta, table: &Variables) -> Vec<String> {
    let Some(playbooks) = &meta.ansible else { return Vec::new() };
    let no_value = |name: &str| format!("variable {name} has no value; set it, or give it a default");
    let missing: Vec<String> =
        meta.used().into_iter().filter(|name| !table.0.contains_key(*name)).map(no_value).collect();
    if !missing.is_empty() {
        return missing;
    }
    let is_inventory = |path: &str| {
        recipe.engine_inputs.iter().any(
            |input| matches!(&input.engine, Engine::Ansible(files) if has_file(files, path) || has_folder(files, path)),
        )
    };
    let problem = |(field, text): (&str, &Option<String>)| match expand(text.as_ref()?, table) {
        Err(name) => Some(format!("{field} uses ${{{name}}}, which has no value")),
        Ok(path) if field == "inventory" && !is_inventory(&path) => {
            Some(format!("inventory {path:?} is not among the bundle's files"))
        }
        // Ansible reads an empty limit as all hosts.
        Ok(limit) => limit.trim().is_empty().then(|| format!("{field} is empty")),
    };
    [("inventory", &playbooks.inventory), ("limit", &playbooks.limit)].into_iter().filter_map(problem).collect()
}

//! Finds the objects that an installation of Fleet starts with, and the folders that a GitRepo deploys.

use std::collections::BTreeSet;

use hub_desired::source::tree::Mode;

use super::clusters::LOCAL_WORKSPACE;
use super::{GROUP, is_config};
use crate::context::{Context, Root};
use crate::finding::{Cause, Finding, Level, Place};
use crate::inspect;
use crate::object::Object;
use crate::paths::{child, parent, within};
use crate::unit::{Chart, Engine, Unit};

/// Fleet's objects in all files.
pub(super) fn all_objects(context: &Context<'_>) -> Vec<Object> {
    context.repository.all_documents().filter(|document| document.group() == GROUP).map(Object::of).collect()
}

/// Fleet's objects, without the GitRepos that another one may deploy or that their kustomization does not list.
pub(super) fn found(context: &Context<'_>) -> Vec<Object> {
    let (repository, all) = (&context.repository, all_objects(context));
    let deployed = |repo: &Object| {
        let (url, is_local) = (repo.get("spec.repo"), repo.kind() == "GitRepo" && repo.namespace() == LOCAL_WORKSPACE);
        let is_here = is_local && context.check_repository(&url, &url.text().unwrap_or_default()).is_ok();
        let paths = if is_here { paths(context, repo).0 } else { BTreeSet::new() };
        (repo.root().place().file, paths.iter().map(|path| repository.real(path)).collect::<Vec<_>>())
    };
    let deployed: Vec<(String, Vec<String>)> = all.iter().map(deployed).collect();
    let covers = |folders: &[String], file: &str| folders.iter().any(|folder| within(folder, file).is_some());
    let is_root = |object: &Object, (file, own): &(String, Vec<String>)| {
        let is_deployed = deployed.iter().any(|(_, folders)| covers(folders, file));
        let is_retired = || {
            repository.kustomization(parent(file)).is_some()
                && !repository.kustomization_files(parent(file)).contains(file)
        };
        object.kind() != "GitRepo" || covers(own, file) || !(is_deployed || is_retired())
    };
    all.into_iter()
        .zip(&deployed)
        .filter(|(object, deployed)| is_root(object, deployed))
        .map(|(object, _)| object)
        .collect()
}

/// Fleet's objects at a path of `--cluster`.
pub(super) fn given(context: &Context<'_>, root: &Root) -> Result<Vec<Object>, Finding> {
    let (repository, folder) = (&context.repository, root.path.clone());
    let engine = match repository.kustomization(&folder) {
        _ if repository.has_chart(&folder) => Engine::Helm { chart: Chart::Folder(folder), release: "root".into() },
        Some(_) => Engine::Kustomize { folder },
        None => Engine::manifests(&folder),
    };
    let origin = Place { file: root.path.clone(), line: 0 };
    let unit = Unit { engine, origin, values_files: root.values_files.clone(), ..Unit::default() };
    let mut objects = inspect::objects(context, &unit).map_err(|error| {
        Finding::at(Level::Skipped, &root.path, 0, format!("cannot list its GitRepos: {error}")).because(Cause::Defect)
    })?;
    objects.extend(repository.documents(&root.path).iter().map(Object::of));
    objects.retain(|object| object.group() == GROUP);
    Ok(objects)
}

/// The paths of a GitRepo's bundles, which can go through links, and the entries of `paths` that lead nowhere.
pub(super) fn paths(context: &Context<'_>, repo: &Object) -> (BTreeSet<String>, Vec<(String, Finding)>) {
    let (list, mut found, mut missing) = (repo.get("spec.paths"), Vec::new(), Vec::new());
    for field in Some(list.items()).filter(|items| !items.is_empty()).unwrap_or_else(|| vec![list.clone()]) {
        let text = field.text().unwrap_or_default();
        let path = context.path(&text);
        let matches = path.iter().flat_map(|pattern| context.repository.matching_folders(pattern)).collect::<Vec<_>>();
        if !matches.is_empty() {
            found.extend(matches);
        } else if let Err(finding) = context.folder(&field, &text) {
            missing.push((text, finding));
        } else {
            found.extend(path);
        }
    }
    (found.iter().flat_map(|path| with_nested(context, path)).collect(), missing)
}

/// A path, and the folders below it that have a `fleet.yaml`. Fleet reads a linked folder, but does not search it.
pub(super) fn with_nested(context: &Context<'_>, path: &str) -> Vec<String> {
    let is_link = context.repository.snapshot.files.get(path).is_some_and(|file| file.mode == Mode::Symlink);
    let names = context.repository.below(path).into_iter().map(|(_, name)| name);
    let nested = names.filter(|name| !is_link && is_config(name) && name.contains('/'));
    [path.to_owned()].into_iter().chain(nested.map(|name| child(path, parent(name)))).collect()
}

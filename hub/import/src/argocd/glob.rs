//! Decides whether the Applications of a Git generator differ only in ways that a bundle with `folders` can express.

use std::collections::BTreeSet;

use super::row::{Match, PER_FOLDER, Row};
use crate::object::Object;
use crate::paths::{join, within};
use crate::unit::FolderGlob;
use crate::values::{find_key, visit_strings};

/// `application` and `row` stand for any folder, and `name` for its bundle's.
pub(super) fn of(application: &Object, row: &Row, name: &str) -> Option<FolderGlob> {
    let [Match::AnyFolder { path, include, exclude }] = &row.matches[..] else { return None };
    let mut spec = application.json["spec"].clone();
    if let Some([only]) = spec["sources"].as_array().map(Vec::as_slice) {
        spec["source"] = only.clone();
        spec["sources"].take();
    }
    let mut is_expressible =
        spec["sources"].is_null() && name.contains(PER_FOLDER) && find_key(&spec, "", PER_FOLDER).is_none();
    visit_strings(&mut spec, "", &mut |pointer, value| {
        let is_free =
            matches!(pointer, "/project" | "/destination/namespace" | "/source/path" | "/source/helm/releaseName");
        is_expressible &= is_free || !value.to_string().contains(PER_FOLDER);
    });
    let source = &spec["source"];
    // These are translated by looking at each folder's files.
    let per_folder = ["/kustomize", "/directory/include", "/directory/exclude", "/helm/ignoreMissingValueFiles"];
    is_expressible &= per_folder.iter().all(|pointer| source.pointer(pointer).is_none());
    is_expressible &= !within(path, &join("", source["path"].as_str()?)?)?.contains(PER_FOLDER);
    let is_detected = ["helm", "directory", "plugin"].iter().all(|key| source[key].is_null());
    let release = source["helm"]["releaseName"].as_str().unwrap_or(application.name());
    is_expressible.then(|| FolderGlob {
        declaration: String::new(),
        include: include.clone(),
        exclude: exclude.clone(),
        folders: BTreeSet::new(),
        units_per_folder: 0,
        name: name.replace("${folder.name}", "${folder.slug}"),
        namespace: spec["destination"]["namespace"].as_str().filter(|text| !text.is_empty()).map(str::to_owned),
        release: source["helm"].is_object().then(|| release.to_owned()),
        is_detected,
    })
}

//! Finds the objects that a unit deploys, and removes those that only the old tool can use.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hub_core::desired::base_files;
use hub_core::desired::remote::RemoteBase;
use hub_core::source::selector::Selector;
use hub_core::source::tree::{Snapshot, is_declaration};
use hub_core::source::yaml::{Data, Node};
use serde_json::{Value as Json, json};

use crate::context::{Context, put};
use crate::finding::{Finding, Level};
use crate::object::{Document, Object};
use crate::paths::{OUTPUT_FOLDER, glob, parent, within};
use crate::repository::{is_kustomization, is_manifest_name};
use crate::unit::{Engine, Unit};
use crate::{bundles, yaml_text};

const PROBE: &str = "import";

/// Selects the old tool's own objects, also with the regular expressions of a patch's target.
pub(crate) struct OwnObjects {
    pub(crate) matches: fn(&Object) -> bool,
    pub(crate) group: &'static str,
    pub(crate) kind: &'static str,
}

/// The files that a unit's engine reads.
pub(crate) fn files(context: &Context<'_>, unit: &Unit) -> Vec<String> {
    let below = context.repository.below(unit.engine.folder().unwrap_or("\0"));
    match &unit.engine {
        Engine::Kustomize { folder } => base_files(folder, &context.snapshot()).into_iter().collect(),
        Engine::Helm { .. } => below.into_iter().map(|(path, _)| path.to_owned()).collect(),
        Engine::Manifests { include, exclude, .. } => {
            let [include, exclude] =
                [include, exclude].map(|globs| globs.iter().filter_map(|text| glob(text)).collect::<Vec<_>>());
            let is_selected = |(path, name): &(&str, &str)| {
                let is_included =
                    if include.is_empty() { is_manifest_name(name) } else { include.iter().any(|g| g.is_match(name)) };
                is_included && !is_declaration(path) && !exclude.iter().any(|glob| glob.is_match(name))
            };
            below.into_iter().filter(is_selected).map(|(path, _)| path.to_owned()).collect()
        }
    }
}

/// Leaves a file out of a unit of plain manifests.
pub(crate) fn exclude(unit: &mut Unit, file: &str) {
    if let Engine::Manifests { folder, exclude, .. } = &mut unit.engine {
        exclude.extend(within(folder, file).map(globset::escape));
    }
}

/// Excludes the import's own files, and the YAML files that the old tools pass over and that Drover would reject.
pub(crate) fn exclude_other_yaml(context: &Context<'_>, unit: &mut Unit) {
    if let Engine::Manifests { folder, include, exclude } = &mut unit.engine
        && folder.is_empty()
        && (include.is_empty() || include.iter().any(|glob| glob.starts_with("**")))
    {
        exclude.push(format!("{OUTPUT_FOLDER}/**"));
        let text = format!(
            "the old tool applies all manifests in the repository; make it ignore {OUTPUT_FOLDER}/ before you commit"
        );
        context.report([Finding::at(Level::Untranslated, &unit.origin.file, unit.origin.line, text)]);
    }
    for file in files(context, unit) {
        let documents = context.repository.documents(&file);
        if !documents.is_empty() && documents.iter().all(|document| document.text("kind").is_empty()) {
            exclude(unit, &file);
        }
    }
}

/// Renders a unit, without its encrypted files and remote bases.
pub(crate) fn objects(context: &Context<'_>, unit: &Unit) -> Result<Vec<Object>, String> {
    let (repository, files) = (&context.repository, files(context, unit));
    context.reached.borrow_mut().extend(files.iter().cloned());
    let readable = files.iter().filter(|file| !repository.is_encrypted(file));
    let documents: Vec<&Rc<Document>> = readable.flat_map(|file| repository.documents(file)).collect();
    if matches!(unit.engine, Engine::Manifests { .. }) && unit.patches.is_empty() {
        return Ok(documents.into_iter().map(Object::of).collect());
    }
    let rendered = context.programs.render(probe(context, unit, &files), PROBE, PROBE)?;
    let mut by_kind: BTreeMap<&str, Vec<&Rc<Document>>> = BTreeMap::new();
    for document in documents {
        by_kind.entry(document.text("kind")).or_default().push(document);
    }
    let locate = |json: Json| {
        let [kind, name] = [&json["kind"], &json["metadata"]["name"]].map(|text| text.as_str().unwrap_or_default());
        // Kustomize can add a prefix and a suffix, so the longest name that fits is the original.
        let fit = |document: &Document| {
            let own = document.text("metadata.name");
            if name.contains(own) { own.len() } else { 0 }
        };
        let same_kind = || by_kind.get(kind).into_iter().flatten();
        let best = same_kind().map(|document| fit(document)).max().filter(|length| *length > 0);
        let mut origins: Vec<_> = same_kind().filter(|one| Some(fit(one)) == best).map(|one| Rc::clone(one)).collect();
        if origins.is_empty() {
            origins.push(template_of(context, unit, &files, kind));
        }
        Object::new(json, origins)
    };
    Ok(rendered.into_iter().map(locate).collect())
}

/// The line of a template that names the kind, or else the unit's origin.
fn template_of(context: &Context<'_>, unit: &Unit, files: &[String], kind: &str) -> Rc<Document> {
    let wanted = format!("kind: {kind}");
    let found = files.iter().find_map(|file| {
        let text = context.repository.text(file);
        Some((file.clone(), (1..).zip(text.lines()).find(|(_, line)| line.trim_end() == wanted)?.0))
    });
    let (file, line) = found.unwrap_or_else(|| (unit.origin.file.clone(), unit.origin.line));
    position(&file, line)
}

/// The origin of an object that no document describes.
pub(crate) fn position(file: &str, line: u32) -> Rc<Document> {
    Rc::new(Document { file: file.to_owned(), node: Node { line, data: Data::Null } })
}

/// The tree with one cluster and the unit as its only declarations.
fn probe(context: &Context<'_>, unit: &Unit, files: &[String]) -> Snapshot {
    let mut snapshot = context.snapshot();
    snapshot.files.retain(|path, _| !is_declaration(path));
    for file in files {
        if context.repository.is_encrypted(file) {
            put(&mut snapshot, file, "# encrypted\n");
        } else if is_kustomization(file)
            && let Some(local) = without_remote_bases(context, file)
        {
            put(&mut snapshot, file, &yaml_text::write(&local));
        }
    }
    let unit = Unit { selectors: vec![Selector::default()], variables: BTreeMap::new(), ..unit.clone() };
    let mut spec = bundles::content(&[&unit], "");
    spec.remove("variables");
    let documents =
        [bundles::declaration("Cluster", PROBE, json!({})), bundles::declaration("Bundle", PROBE, spec.into())];
    put(&mut snapshot, "drover.yaml", &documents.map(|document| yaml_text::write(&document)).join("---\n"));
    snapshot
}

/// `None` if the kustomization has no remote base.
fn without_remote_bases(context: &Context<'_>, file: &str) -> Option<Json> {
    let repository = &context.repository;
    let original = repository.json(file);
    let mut local = original.clone();
    let is_remote = |entry: &str| {
        let path = crate::paths::join(parent(file), entry).unwrap_or_default();
        !repository.has_file(&path) && !repository.folders.contains(&*path) && RemoteBase::parse(entry).is_ok()
    };
    for key in ["resources", "bases", "components"] {
        if let Some(entries) = local.get_mut(key).and_then(Json::as_array_mut) {
            entries.retain(|entry| !entry.as_str().is_some_and(is_remote));
        }
    }
    (local != original).then_some(local)
}

/// Whether a unit has a remote base, whose objects [`objects`] cannot list.
fn has_remote_bases(context: &Context<'_>, files: &[String]) -> bool {
    files.iter().any(|file| is_kustomization(file) && without_remote_bases(context, file).is_some())
}

/// A patch that deletes the objects that `target` selects.
pub(crate) fn deletion(target: &Json) -> Json {
    json!({"target": target, "patch": "{$patch: delete, kind: Any, metadata: {name: any}}"})
}

/// Removes the old tool's objects, and encrypted ones other than Secrets, from a unit. Returns whether it still deploys something.
pub(crate) fn strip(context: &Context<'_>, unit: &mut Unit, objects: &[Object], own: &OwnObjects) -> bool {
    let is_own = own.matches;
    let (repository, files) = (&context.repository, files(context, unit));
    let is_plain = matches!(unit.engine, Engine::Manifests { .. });
    let (mut kinds, mut has_encrypted) = (BTreeSet::new(), false);
    let kind_of = |object: &Object| (object.group().to_owned(), object.kind().to_owned());
    if !is_plain {
        kinds.extend(objects.iter().filter(|object| is_own(object)).map(kind_of));
    }
    for file in &files {
        let written: Vec<Object> =
            if is_plain { repository.documents(file).iter().map(Object::of).collect() } else { Vec::new() };
        if repository.is_encrypted(file) {
            has_encrypted |= keep_encrypted(context, unit, file);
        } else if !written.is_empty() && written.iter().all(is_own) {
            exclude(unit, file);
        } else {
            kinds.extend(written.iter().filter(|object| is_own(object)).map(kind_of));
        }
    }
    unit.patches.extend(kinds.iter().map(|(group, kind)| deletion(&json!({"group": group, "kind": kind}))));
    let is_incomplete = has_remote_bases(context, &files);
    if is_incomplete {
        unit.patches.push(deletion(&json!({"group": own.group, "kind": own.kind})));
        let text = format!(
            "{}: remote bases were not read; if they have objects of the old tool, write their bundles",
            unit.name
        );
        context.report([Finding::at(Level::Note, &unit.origin.file, unit.origin.line, text)]);
    }
    // An unreadable file keeps the unit, so that its defect is reported.
    let is_unreadable = |file: &String| is_plain && !repository.is_parsed(file);
    !objects.iter().all(is_own) || has_encrypted || is_incomplete || files.iter().any(is_unreadable)
}

/// Returns whether the file stays in the unit.
fn keep_encrypted(context: &Context<'_>, unit: &mut Unit, file: &str) -> bool {
    let documents = context.repository.documents(file);
    let line = documents.first().map_or(0, |document| document.node.line_at(["sops"]));
    let report = |level, text: &str| context.report([Finding::at(level, file, line, text)]);
    let objects: Vec<_> = documents.iter().filter(|document| !document.text("kind").is_empty()).collect();
    if objects.is_empty() {
        report(Level::Note, "the hub decrypts this file; give it the age key with --decryption-key");
        return true;
    }
    if objects.iter().all(|document| document.text("kind") == "Secret") {
        report(Level::Note, "the spoke decrypts this file; give it the age key with --age-key-secret");
        return true;
    }
    let advice = "only Secret manifests can be encrypted, so these objects are left out; move the encrypted values to a \
                  Secret in a file of its own";
    report(Level::Skipped, advice);
    if matches!(unit.engine, Engine::Manifests { .. }) {
        exclude(unit, file);
        return false;
    }
    for document in objects {
        unit.patches.push(deletion(&json!({"kind": document.text("kind"), "name": document.text("metadata.name")})));
    }
    false
}

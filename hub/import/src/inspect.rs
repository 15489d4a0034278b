//! Finds the objects that a unit deploys, and removes those that only the old tool can use.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use hub_desired::desired::base_files;
use hub_desired::desired::remote::RemoteBase;
use hub_desired::source::selector::Selector;
use hub_desired::source::tree::{Snapshot, is_declaration};
use hub_desired::source::yaml::{self, Data, Node};
use serde_json::{Value as Json, json};

use crate::context::{Context, put};
use crate::finding::{Cause, Finding, Level};
use crate::object::{Document, Object};
use crate::paths::{OUTPUT_FOLDER, glob, parent, within};
use crate::repository::{is_kustomization, is_manifest_name};
use crate::unit::{Engine, Unit};
use crate::{bundles, values, yaml_text};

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
        Engine::Helm { .. } | Engine::Remote { .. } => below.into_iter().map(|(path, _)| path.to_owned()).collect(),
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

/// Renders a unit, without its remote bases and encrypted files. An encrypted Secret has only its name and its keys.
pub(crate) fn objects(context: &Context<'_>, unit: &Unit) -> Result<Vec<Object>, String> {
    let (repository, files) = (&context.repository, files(context, unit));
    context.reached.borrow_mut().extend(files.iter().cloned());
    context.reached.borrow_mut().extend(files.iter().map(|file| repository.real(file)));
    let documents = files.iter().flat_map(|file| repository.documents(file));
    if matches!(unit.engine, Engine::Manifests { .. }) && unit.patches.is_empty() {
        let encrypted: Vec<&String> = files.iter().filter(|file| repository.is_encrypted(file)).collect();
        let is_readable = |one: &Document| encrypted.iter().all(|file| repository.real(file) != one.file);
        return Ok(documents
            .filter_map(|one| if is_readable(one) { Some(Object::of(one)) } else { outline(one) })
            .collect());
    }
    let snapshot = probe(context, unit, &files);
    let rendered = context.programs.render(snapshot.clone(), PROBE, PROBE).or_else(|error| {
        let lenient = without_obstacles(context, snapshot, &files).ok_or_else(|| error.clone())?;
        context.programs.render(lenient, PROBE, PROBE).map_err(|_| error)
    })?;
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
        let namespace = &json["metadata"]["namespace"];
        if origins.iter().any(|one| namespace == one.text("metadata.namespace")) {
            origins
                .retain(|one| one.text("metadata.namespace").is_empty() || namespace == one.text("metadata.namespace"));
        }
        if origins.is_empty() {
            origins.push(template_of(context, unit, &files, [kind, name]));
        }
        Object::new(json, origins)
    };
    Ok(rendered.into_iter().map(locate).collect())
}

/// The line of a template that names the kind, or else the unit's origin. Prefers a template that has the name too.
fn template_of(context: &Context<'_>, unit: &Unit, files: &[String], [kind, name]: [&str; 2]) -> Rc<Document> {
    let wanted = format!("kind: {kind}");
    let found = files.iter().filter_map(|file| {
        let text = context.repository.text(file);
        let line = (1..).zip(text.lines()).find(|(_, line)| line.trim_end() == wanted)?.0;
        let mut names = text.lines().filter_map(|line| line.trim().strip_prefix("name: "));
        let is_named = names.any(|written| written.trim_matches(['"', '\'']) == name);
        Some((!is_named, !file.contains(name), file.clone(), line))
    });
    let found = found.min().map(|(_, _, file, line)| (file, line));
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
    let is_incomplete = has_remote_bases(context, files);
    for file in files {
        if context.repository.is_encrypted(file) {
            let secrets = context.repository.documents(file).iter().filter_map(outline);
            let secrets: Vec<String> = secrets.map(|secret| yaml_text::write(&secret.json)).collect();
            put(&mut snapshot, file, &format!("# encrypted\n{}", secrets.join("---\n")));
        } else if is_incomplete && is_kustomization(file) {
            let mut local = without_remote_bases(context, file).unwrap_or_else(|| kustomization(context, file));
            tolerate_missing_objects(context, parent(file), &mut local);
            put(&mut snapshot, file, &yaml_text::write(&local.into()));
        }
    }
    let mut unit = Unit { selectors: vec![Selector::default()], variables: BTreeMap::new(), ..unit.clone() };
    if is_incomplete {
        unit.patches = unit.patches.iter().flat_map(|patch| with_targets(context, "", patch)).collect();
    }
    let mut spec = crate::content::of(&[&unit], "", &crate::profiles::Profiles::default());
    spec.remove("variables");
    let documents =
        [bundles::declaration("Cluster", PROBE, json!({})), bundles::declaration("Bundle", PROBE, spec.into())];
    put(&mut snapshot, "drover.yaml", &documents.map(|document| yaml_text::write(&document)).join("---\n"));
    snapshot
}

/// A probe without generators that extend the objects of remote bases, and without string operations in names, such as
/// `${DOMAIN/./-}`. `None` if it has neither.
fn without_obstacles(context: &Context<'_>, mut snapshot: Snapshot, files: &[String]) -> Option<Snapshot> {
    let (is_incomplete, mut has_changed) = (has_remote_bases(context, files), false);
    for file in files {
        let text = snapshot.read(file).map(|bytes| String::from_utf8_lossy(bytes).into_owned()).unwrap_or_default();
        let mut fields = values::parse(&text).filter(|_| is_incomplete && is_kustomization(file)).unwrap_or_default();
        let before = fields.clone();
        for key in ["configMapGenerator", "secretGenerator"] {
            if let Some(Json::Array(generators)) = fields.get_mut(key) {
                generators.retain(|one| !matches!(one["behavior"].as_str(), Some("merge" | "replace")));
            }
        }
        let is_name = |line: &str| line.trim_start().starts_with("name:") && line.contains("${");
        // The operation stays one that is reported as unsupported.
        let valid = |line: &str| if is_name(line) { line.replace(['/', '%'], "^") } else { line.to_owned() };
        let changed = match fields == before {
            true => text.split_inclusive('\n').map(valid).collect(),
            false => yaml_text::write(&fields.into()),
        };
        if changed != text {
            put(&mut snapshot, file, &changed);
            has_changed = true;
        }
    }
    has_changed.then_some(snapshot)
}

/// An encrypted Secret without its values and labels.
fn outline(document: &Rc<Document>) -> Option<Object> {
    let secret = Some(Object::of(document)).filter(|object| object.kind() == "Secret")?;
    let keys = ["data", "stringData"].into_iter().flat_map(|field| secret.get(field).map());
    let data: values::Values = keys.map(|(key, _)| (key, "".into())).collect();
    let metadata = bundles::compact(json!({"name": secret.name(), "namespace": secret.json["metadata"]["namespace"]}));
    Some(secret.with(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data})))
}

/// The fields of a kustomization, which can be a new one.
fn kustomization(context: &Context<'_>, file: &str) -> values::Values {
    let new = context.overlays.borrow().get(parent(file)).and_then(|text| values::parse(text));
    new.or_else(|| context.repository.json(file).as_object().cloned()).unwrap_or_default()
}

/// Kustomize fails if the object of a patch is missing, unless a target selects it.
fn tolerate_missing_objects(context: &Context<'_>, folder: &str, fields: &mut values::Values) {
    let mut take = |key: &str| fields.remove(key).and_then(|list| list.as_array().cloned()).unwrap_or_default();
    take("replicas");
    let older = take("patchesStrategicMerge").into_iter().map(|entry| {
        if entry.as_str().is_some_and(|text| text.contains(':')) {
            json!({"patch": entry})
        } else {
            json!({"path": entry})
        }
    });
    let patches: Json = older.chain(take("patches")).flat_map(|patch| with_targets(context, folder, &patch)).collect();
    fields.insert("patches".into(), patches);
}

fn with_targets(context: &Context<'_>, folder: &str, patch: &Json) -> Vec<Json> {
    let file = patch["path"].as_str().and_then(|path| crate::paths::join(folder, path));
    let file = file.filter(|file| !context.repository.is_encrypted(file));
    let text = file.map_or_else(
        || patch["patch"].as_str().unwrap_or_default().to_owned(),
        |file| context.repository.exact_text(&file).unwrap_or_default().to_owned(),
    );
    let documents = yaml::read(text.as_bytes()).unwrap_or_default();
    if documents.is_empty() || !patch["target"].is_null() {
        return vec![patch.clone()];
    }
    let targeted = |json: Json| {
        let [name, namespace] = ["name", "namespace"].map(|key| json["metadata"][key].as_str().map(literal));
        let target = bundles::compact(json!({"kind": json["kind"], "name": name, "namespace": namespace}));
        json!({"target": target, "patch": yaml_text::write(&json)})
    };
    documents.iter().map(|document| document.root.to_json()).filter(Json::is_object).map(targeted).collect()
}

/// A name with variable references, as the regular expression of a patch's target.
pub(crate) fn literal(name: &str) -> String {
    name.replace('$', "[$]").replace('{', "[{]").replace('}', "[}]")
}

/// `None` if the kustomization has no remote base.
fn without_remote_bases(context: &Context<'_>, file: &str) -> Option<values::Values> {
    let repository = &context.repository;
    let original = kustomization(context, file);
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
pub(crate) fn has_remote_bases(context: &Context<'_>, files: &[String]) -> bool {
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
    let is_incomplete = has_remote_bases(context, &files) || matches!(unit.engine, Engine::Remote { .. });
    if is_incomplete {
        let patch = deletion(&json!({"group": own.group, "kind": own.kind}));
        if !unit.patches.contains(&patch) {
            unit.patches.push(patch);
        }
        let text = format!(
            "{}: remote content was not read; if it has objects of the old tool, write their bundles",
            unit.name
        );
        context.report([Finding::at(Level::Note, &unit.origin.file, unit.origin.line, text).because(Cause::Source)]);
    }
    // An unreadable file keeps the unit, so that its defect is reported.
    let is_unreadable = |file: &String| is_plain && !repository.is_parsed(file);
    !objects.iter().all(is_own) || has_encrypted || is_incomplete || files.iter().any(is_unreadable)
}

/// Returns whether the file stays in the unit.
fn keep_encrypted(context: &Context<'_>, unit: &mut Unit, file: &str) -> bool {
    let documents = context.repository.documents(file);
    let line = documents.first().map_or(0, |document| document.node.line_at(["sops"]));
    let report = |level, text: &str| context.report([Finding::at(level, file, line, text).because(Cause::Encryption)]);
    let objects: Vec<_> = documents.iter().filter(|document| !document.text("kind").is_empty()).collect();
    let has_key =
        |kind: &str| documents.iter().filter_map(|one| one.node.get("sops")).any(|sops| !sops.list(kind).is_empty());
    let is_kept = objects.iter().all(|document| document.text("kind") == "Secret");
    // Lint would disable the bundle for all of its clusters, and sees nothing until its remote bases are pinned.
    if is_kept && !has_key("age") && ["pgp", "kms", "gcp_kms", "azure_kv", "hc_vault"].into_iter().any(has_key) {
        let advice = "Drover decrypts only with age keys; add an age recipient to .sops.yaml, and run \
                      `sops updatekeys`. KMS or Vault can protect that key: see docs/guides/cloud-identity.md";
        unit.blockers.push(Finding::at(Level::Disabled, file, line, advice).because(Cause::Encryption));
        return true;
    }
    if objects.is_empty() {
        report(Level::Note, "the hub decrypts this file; give it the age key with --decryption-key");
        return true;
    }
    if is_kept {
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

//! The sources and ConfigMaps of one cluster, and the references to them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::SYSTEM;
use crate::context::Context;
use crate::finding::Finding;
use crate::finding::Level::{Disabled, Note, Skipped, Untranslated};
use crate::object::{Field, Object, Rule};
use crate::paths::{join, repository_id, within};
use crate::unit::Unit;

const RULES: &[Rule] = &[
    Rule(&["interval", "timeout", "layerSelector", "reconcileStrategy", "passCredentials"], Note, "not needed"),
    Rule(&["secretRef", "certSecretRef", "serviceAccountName"], Untranslated, "give the hub a credentials folder"),
    Rule(&["provider"], Untranslated, "the hub uses no cloud identity; for a private source, give it credentials"),
    Rule(&["proxySecretRef"], Untranslated, "set HTTPS_PROXY for the hub"),
    Rule(&["verify"], Untranslated, "charts are pinned by digest; for commits, use the hub's --verify-with"),
    Rule(&["suspend"], Disabled, "the source is suspended; enable the bundle when it should be deployed"),
    Rule(&["spec.ignore", "sparseCheckout"], Untranslated, "if it hides manifests of a bundle, add them to `exclude`"),
    Rule(&["include", "recurseSubmodules"], Untranslated, "other repositories are not read; copy their files here"),
    Rule(&["insecure"], Disabled, "registries need HTTPS; serve the chart with it"),
    Rule(&["ref.digest"], Disabled, "set `version` to the version with this digest"),
    Rule(&["ref.semverFilter"], Disabled, "the filter was not applied; set the installed `version`"),
];

pub(super) fn key(kind: &str, namespace: &str, name: &str) -> String {
    format!("{kind} {}/{name}", if namespace.is_empty() { "default" } else { namespace })
}

pub(super) fn key_of(object: &Object) -> String {
    key(object.kind(), object.namespace(), object.name())
}

/// The key of the object that a reference names. It is in the namespace of `owner` unless it says otherwise.
pub(super) fn key_at(reference: &Field<'_>, default_kind: &str, owner: &Object) -> String {
    let [kind, namespace, name, _] = ["kind", "namespace", "name", "apiVersion"].map(|key| reference.get(key).text());
    let namespace = namespace.as_deref().unwrap_or(owner.namespace());
    key(kind.as_deref().unwrap_or(default_kind), namespace, &name.unwrap_or_default())
}

#[derive(Default)]
pub(super) struct Pool {
    objects: BTreeMap<String, Object>,
    used: RefCell<BTreeSet<String>>,
}

impl Pool {
    pub(super) fn add(&mut self, object: Object) {
        self.objects.insert(key_of(&object), object);
    }

    pub(super) fn get(&self, key: &str) -> Option<&Object> {
        self.used.borrow_mut().insert(key.to_owned());
        self.objects.get(key)
    }

    pub(super) fn source(&self, reference: &Field<'_>, owner: &Object) -> Result<&Object, Finding> {
        let key = key_at(reference, "", owner);
        self.get(&key).ok_or_else(|| reference.skip(&format!("{key} is not in Git; add its manifest and import again")))
    }

    /// Whether the source and ConfigMaps of a Kustomization are known yet.
    pub(super) fn has_inputs(&self, kustomization: &Object) -> bool {
        let mut references = kustomization.get("spec.postBuild.substituteFrom").items();
        references.push(kustomization.get("spec.sourceRef"));
        references.iter().map(|reference| key_at(reference, "", kustomization)).all(|key| {
            self.objects.contains_key(&key)
                || key.starts_with("Secret ")
                || key == root_key()
                || self.artifact(&key).is_some()
        })
    }

    /// The folder that `path` in a source stands for.
    pub(super) fn folder(
        &self,
        context: &Context<'_>,
        owner: &Object,
        at: [&Field<'_>; 2],
        unit: &mut Unit,
    ) -> Result<String, Finding> {
        let [reference, path_field] = at;
        let (key, mut path) = (key_at(reference, "GitRepository", owner), path_field.text().unwrap_or_default());
        if let Some((generator, artifact)) = self.artifact(&key) {
            let unknown = || path_field.skip("it is not a folder that the ArtifactGenerator copies; write its bundle");
            let (alias, original) = copied_from(&artifact, &path).ok_or_else(unknown)?;
            let sources = generator.get("spec.sources").items();
            let source = sources.iter().find(|source| source.get("alias").peek() == &*alias).ok_or_else(unknown)?;
            self.get(&key_of(generator));
            self.check_git(context, source, generator, unit)?;
            path = original;
        } else {
            self.check_git(context, reference, owner, unit)?;
        }
        // Another branch can be the reason why the folder is missing.
        let causes = unit.blockers.iter().map(|finding| Finding { level: Skipped, ..finding.clone() });
        context.folder(path_field, &path).inspect_err(|_| context.report(causes))
    }

    /// The ArtifactGenerator that produces an ExternalArtifact, and its entry for it.
    fn artifact(&self, wanted: &str) -> Option<(&Object, Field<'_>)> {
        self.objects.values().filter(|object| object.kind() == "ArtifactGenerator").find_map(|generator| {
            let is_wanted = |artifact: &Field<'_>| {
                key("ExternalArtifact", generator.namespace(), &artifact.get("name").text().unwrap_or_default())
                    == wanted
            };
            Some((generator, generator.get("spec.artifacts").items().into_iter().find(is_wanted)?))
        })
    }

    /// Fails unless the reference is to the imported repository.
    fn check_git(
        &self,
        context: &Context<'_>,
        reference: &Field<'_>,
        owner: &Object,
        unit: &mut Unit,
    ) -> Result<(), Finding> {
        let (key, root) = (key_at(reference, "GitRepository", owner), self.objects.get(&root_key()));
        if !key.starts_with("GitRepository ") {
            return Err(
                reference.skip(&format!("{key} is not in a Git repository; commit its manifests, and write a bundle"))
            );
        }
        if key == root_key() && root.is_none() {
            return Ok(());
        }
        let source = self.source(reference, owner)?;
        let url = source.get("spec.url").text().unwrap_or_default();
        let root_url = root.map(|root| repository_id(root.text("/spec/url")));
        if root_url.as_ref() != Some(&repository_id(&url)) {
            if root.is_some() && context.options.urls.is_empty() {
                return Err(reference
                    .skip(&format!("{key} is another repository; import it there, and declare it as a Source")));
            }
            context.check_repository(reference, &url)?;
        }
        for kind in ["branch", "tag", "semver", "name", "commit"] {
            unit.blockers.extend(context.check_revision(&source.get("spec.ref").key(kind)));
        }
        finish(context, source, unit);
        Ok(())
    }

    pub(super) fn report_unused(&self, context: &Context<'_>) {
        for (key, object) in &self.objects {
            if object.kind() != "ConfigMap" && !self.used.borrow().contains(key) {
                context.report([object.finding(Note, "no imported bundle uses it")]);
            }
        }
    }
}

fn root_key() -> String {
    key("GitRepository", SYSTEM, SYSTEM)
}

/// Reports the unread fields of a source that a unit uses.
pub(super) fn finish(context: &Context<'_>, source: &Object, unit: &mut Unit) {
    if source.get("spec.provider").peek() == "generic" {
        source.get("spec.provider").take();
    }
    unit.blockers.extend(context.unread(source, RULES));
}

/// The alias of the source that a folder of an artifact comes from, and its path there. `None` unless exactly one
/// whole folder is copied to it.
fn copied_from(artifact: &Field<'_>, path: &str) -> Option<(String, String)> {
    let (path, mut found) = (join("", path)?, Vec::new());
    for copy in artifact.get("copy").items() {
        let to = join("", copy.get("to").text()?.strip_prefix("@artifact")?)?;
        if within(&to, &path).or(within(&path, &to)).is_some() {
            let from = copy.get("from").text().filter(|_| !copy.get("exclude").exists())?;
            let (alias, folder) = from.strip_prefix('@')?.strip_suffix("**")?.split_once('/')?;
            found.push((alias.to_owned(), join(folder, within(&to, &path)?)?));
        }
    }
    found.pop().filter(|_| found.is_empty())
}

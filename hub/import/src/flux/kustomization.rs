//! Translates a Kustomization, and finds the Flux objects that it applies.

use serde_json::{Value as Json, json};

use super::readiness::Readiness;
use super::remote::Remote;
use super::sources::{Location, Pool, key_at, key_of};
use super::substitute::Substitution;
use super::supplied::Unresolved;
use super::{Applied, OWN, SYSTEM, is_data, is_own, layers};
use crate::bundles::compact;
use crate::context::Context;
use crate::finding::Level::{Disabled, Note, Skipped, Untranslated};
use crate::finding::{Cause, Finding};
use crate::object::{Object, Rule};
use crate::paths::{child, join, parent, within};
use crate::repository::is_kustomization;
use crate::unit::{Dependency, Engine, Unit};
use crate::{comments, ignore_file, inspect, overlay};

const RULES: &[Rule] = &[
    Rule(&["spec.interval", "spec.retryInterval", "spec.validation"], Note, "not needed"),
    Rule(&["spec.timeout"], Note, "a RolloutPolicy's `deadline` limits the time to become Healthy"),
    Rule(
        &["spec.healthChecks"],
        Note,
        "all objects of a bundle are checked; dependents also wait for the bundles of these",
    ),
    Rule(&["spec.healthCheckExprs"], Untranslated, "write them as `health.checks`, with object.status for status"),
    Rule(&["readyExpr"], Untranslated, "the bundle waits until its dependency is Healthy"),
    Rule(&["spec.force"], Untranslated, "annotate the objects to recreate with drover.dev/replace: recreate"),
    Rule(&["spec.kubeConfig"], Disabled, "it deploys to another cluster; join that cluster, and correct `targets`"),
    Rule(&["spec.patchesStrategicMerge", "spec.patchesJson6902"], Disabled, "write them as `patches`"),
];

/// The labels and annotations that change how a parent applies a Kustomization or a HelmRelease.
const MARKS: [(&str, &[&str], &str); 3] = [
    ("prune", &["disabled"], "to keep the objects when the bundle leaves Git, set `onRemoval: orphan`"),
    ("reconcile", &["disabled"], NOT_UPDATED),
    ("ssa", &["ignore", "ifnotpresent"], NOT_UPDATED),
];

const NOT_UPDATED: &str =
    "Flux does not update this object from Git, and the bundle follows Git; compare it with the live one";

const LISTED_VARIABLES: &str = "Flux replaces every ${name}, and a bundle only those that it lists; after you use another \
    one, import with --update or add it to `variables`";

pub(super) fn report_marks(context: &Context<'_>, object: &Object) {
    for (name, values, advice) in MARKS {
        for part in ["metadata.labels", "metadata.annotations"] {
            let field = object.get(part).key(&format!("kustomize.toolkit.fluxcd.io/{name}"));
            if field.text().is_some_and(|text| values.contains(&&*text.to_lowercase())) {
                context.note(&field, Untranslated, advice);
            }
        }
    }
}

/// The settings that a Kustomization and a HelmRelease have in common, added to those of its parent.
pub(super) fn common(applied: &Applied) -> Unit {
    let Applied { object, parent, documents, unresolved } = applied;
    let mut unit = Unit { name: object.name().to_owned(), origin: object.root().place(), ..parent.clone() };
    let spec = object.get("spec");
    unit.documents.clone_from(documents);
    unit.blockers.extend(unresolved.check(object));
    unit.provides.push(key_of(object));
    for reference in spec.get("dependsOn").items() {
        let name = key_at(&reference, object.kind(), object);
        unit.needs.push(Dependency::new(name, &reference.get("name")));
    }
    if spec.get("suspend").is_true() {
        let advice = "it is suspended; enable the bundle when it should be deployed";
        unit.blockers.push(spec.get("suspend").finding(Disabled, advice).because(Cause::Suspended));
    }
    let account = spec.get("serviceAccountName").text();
    // The controllers' own accounts have all permissions, and go away with Flux.
    let account = account.filter(|name| !(object.namespace() == SYSTEM && name.ends_with("-controller")));
    unit.settings.service_account = account.map(|name| format!("{}/{name}", object.namespace()));
    unit
}

/// Returns the objects that it applies and that Flux reads.
pub(super) fn read(
    context: &Context<'_>,
    pool: &Pool,
    applied: &Applied,
    readiness: &mut Readiness,
) -> Result<Vec<Applied>, Finding> {
    let Applied { object, parent, .. } = applied;
    let (spec, mut base) = (object.get("spec"), common(applied));
    if object.name() == SYSTEM {
        base.name = format!("cluster-{}", base.variant);
    }
    let location = pool.locate(context, object, [&spec.get("sourceRef"), &spec.get("path")], &mut base)?;
    let prunes = spec.get("prune").is_true();
    base.settings.never_prunes = !prunes;
    base.settings.orphans |= match spec.get("deletionPolicy").text().as_deref() {
        Some("Delete" | "WaitForTermination") => false,
        Some("Orphan") => true,
        _ => !prunes,
    };
    // `readiness` translates it.
    spec.get("wait").flag();
    let substitution = Substitution::read(context, pool, applied);
    let config_maps = substitution.as_ref().map(|values| values.documents.clone()).unwrap_or_default();
    base.documents.splice(0..0, config_maps.clone());
    let (mut units, folder) = match location {
        Location::Folder(folder) => (parts(context, &base, &folder), Some(folder)),
        Location::Remote(Remote { from, include }) => {
            let advice =
                "its Kustomizations and HelmReleases are left out; if it has any, import it and declare a Source";
            context.report([spec.get("sourceRef").finding(Untranslated, advice).because(Cause::Source)]);
            (vec![Unit { engine: Engine::Remote { from, include, exclude: Vec::new() }, ..base.clone() }], None)
        }
    };
    let built: Vec<Vec<String>> = units.iter().map(|unit| built_folders(object, unit)).collect();
    units.iter_mut().for_each(|unit| customize(context, object, folder.as_deref(), unit));
    report_decryption(context, object);
    report_marks(context, object);
    // Without a unit, nothing has read the fields that shape the objects.
    let blockers = if units.is_empty() { Vec::new() } else { context.unread(object, RULES) };
    // Its children take over its dependencies and its reasons to be disabled.
    let mut inherited =
        Unit { needs: base.needs.clone(), blockers: [&base.blockers[..], &blockers].concat(), ..parent.clone() };
    inherited.settings.orphans |= !prunes;
    let mut children = Vec::new();
    for (mut unit, folders) in units.into_iter().zip(built) {
        unit.blockers.extend_from_slice(&blockers);
        let namespace = unit.settings.namespace.clone();
        let objects = add(context, object, substitution.as_ref(), unit);
        readiness.add_objects(object, &objects);
        for one in objects.iter().filter(|one| is_own(one) || is_data(one)) {
            let mut documents = config_maps.clone();
            if !one.group().starts_with("image.") {
                documents.extend(layers::of(context, one, &folders, &applied.documents));
            }
            let mut json = one.json.clone();
            if let (Some(namespace), Some(metadata)) = (&namespace, json["metadata"].as_object_mut()) {
                metadata.insert("namespace".into(), namespace.as_str().into());
            }
            let one = one.with(json);
            let substituted = substitution.as_ref().map(|values| values.apply(object, &one));
            let (object, unresolved) = substituted.unwrap_or((one, Unresolved::default()));
            children.push(Applied { object, parent: inherited.clone(), documents, unresolved });
        }
    }
    context.report(inherited.blockers);
    Ok(children)
}

/// The kustomization and the components that Flux builds for a unit.
fn built_folders(object: &Object, unit: &Unit) -> Vec<String> {
    let Engine::Kustomize { folder } = &unit.engine else { return Vec::new() };
    let components = object.get("spec.components").texts().into_iter().filter_map(|path| join(folder, &path));
    [folder.clone()].into_iter().chain(components).collect()
}

/// Adds a unit, unless it has only Flux and its objects. Returns all of its objects that are in this repository.
fn add(context: &Context<'_>, object: &Object, substitution: Option<&Substitution>, mut unit: Unit) -> Vec<Object> {
    let is_remote = matches!(unit.engine, Engine::Remote { .. });
    let listed = if is_remote { Ok(Vec::new()) } else { inspect::objects(context, &unit) };
    let objects = match listed {
        Ok(objects) => objects,
        Err(error) => {
            let finding = object.finding(Skipped, &format!("cannot list the objects that it applies: {error}"));
            context.skip_application(&unit.name, &unit.selectors, finding.because(Cause::Defect));
            return Vec::new();
        }
    };
    let is_incomplete = is_remote || inspect::has_remote_bases(context, &inspect::files(context, &unit));
    let is_labelled = |one: &Object| one.text("/metadata/labels/app.kubernetes.io~1part-of") == "flux";
    // Users also give this label to their dashboards and monitors for Flux.
    let installs_flux = objects.iter().any(|one| is_labelled(one) && matches!(one.kind(), "Namespace" | "Deployment"));
    let has_content = inspect::strip(context, &mut unit, &objects, &OWN);
    if installs_flux || is_incomplete && !objects.iter().any(is_labelled) {
        unit.patches.push(inspect::deletion(&json!({"labelSelector": "app.kubernetes.io/part-of=flux"})));
    }
    let kept: Vec<&Object> = objects.iter().filter(|one| !(is_own(one) || installs_flux && is_labelled(one))).collect();
    unit.settings.tool_namespace = kept.iter().any(|one| one.namespace() == SYSTEM).then_some(SYSTEM);
    unit.is_site_data = object.name() == SYSTEM && !is_incomplete && kept.iter().all(|one| is_data(one));
    if let Some(substitution) = substitution {
        context.report([Finding::at(Note, ".", 0, LISTED_VARIABLES).because(Cause::Values)]);
        substitution.bind(context, object, &kept, &mut unit);
        if is_incomplete {
            substitution.bind_all(context, object, &mut unit);
        }
    }
    if is_incomplete || has_content && !(kept.is_empty() && installs_flux) {
        context.add([unit], &[]);
    }
    objects
}

fn report_decryption(context: &Context<'_>, object: &Object) {
    let decryption = object.get("spec.decryption");
    if !decryption.exists() {
        return;
    }
    let Some(secret) = decryption.get("secretRef.name").text() else {
        let advice = "Drover decrypts only with age keys; add the recipients that `drover secret recipients` lists to \
                      .sops.yaml, and run `sops updatekeys`. To keep using KMS or Vault, see \
                      docs/guides/cloud-identity.md";
        return context.report([decryption.finding(Untranslated, advice).because(Cause::Encryption)]);
    };
    let advice = format!(
        "start the spoke with --age-key-secret {}/{secret} to decrypt Secrets; encrypted generator inputs and Helm \
         values also need that key on the hub, with --decryption-key. Unlike Flux, Drover refuses an encrypted file that \
         was edited without sops: run `drover lint` with SOPS_AGE_KEY_FILE set, and repair such files with \
         `sops --ignore-mac --rotate -i FILE`",
        object.namespace()
    );
    context.report([decryption.finding(Note, &advice).because(Cause::Encryption)]);
}

/// Without a kustomization, Flux applies all manifests below the folder, and builds the subfolders that have one.
pub(super) fn parts(context: &Context<'_>, base: &Unit, folder: &str) -> Vec<Unit> {
    let repository = &context.repository;
    if repository.kustomization(folder).is_some() {
        return vec![Unit { engine: Engine::Kustomize { folder: folder.to_owned() }, ..base.clone() }];
    }
    let files = repository.below(folder);
    let mut nested: Vec<&str> =
        files.iter().filter(|(_, name)| is_kustomization(name)).map(|(_, name)| parent(name)).collect();
    nested.sort_unstable();
    nested.dedup();
    let is_outermost = |inner: &&str| nested.iter().all(|outer| outer == inner || within(outer, inner).is_none());
    let nested: Vec<&str> = nested.iter().copied().filter(is_outermost).collect();
    let exclude = nested.iter().map(|name| format!("{}/**", globset::escape(name))).collect();
    let include = vec!["**/*.{yaml,yml}".to_owned()];
    let mut plain = Unit { engine: Engine::Manifests { folder: folder.to_owned(), include, exclude }, ..base.clone() };
    ignore_file::apply(context, &mut plain, ".sourceignore");
    inspect::exclude_other_yaml(context, &mut plain);
    let built = nested.iter().map(|name| Unit {
        name: format!("{}-{name}", base.name),
        engine: Engine::Kustomize { folder: child(folder, name) },
        ..base.clone()
    });
    Some(plain).filter(|plain| !inspect::files(context, plain).is_empty()).into_iter().chain(built).collect()
}

/// Adds the settings that Flux writes into the kustomization.
fn customize(context: &Context<'_>, object: &Object, folder: Option<&str>, unit: &mut Unit) {
    let spec = object.get("spec");
    let namespace = spec.get("targetNamespace").text();
    let labels = spec.get("commonMetadata.labels").map();
    let annotations = spec.get("commonMetadata.annotations").map();
    let mut patches = spec.get("patches").list();
    if !(labels.is_empty() && annotations.is_empty()) {
        let metadata = compact(json!({"name": "any", "labels": labels, "annotations": annotations}));
        let patch = crate::yaml_text::write(&json!({"kind": "Any", "metadata": metadata}));
        patches.push(json!({"target": {"name": ".*"}, "patch": patch}));
    }
    let may_be_missing = spec.get("ignoreMissingComponents").is_true();
    if spec.get("components").exists() && folder.is_none() {
        unit.block(&spec.get("components"), "they are remote; list them in an override's `components`, after $from/");
    } else if spec.get("components").exists() && unit.engine.folder() != folder {
        unit.block(&spec.get("components"), "its folder became several bundles; add a kustomization.yaml to it");
    }
    let fields = json!({
        "namespace": namespace.as_ref().filter(|namespace| !has_only_defaults(context, unit, namespace)),
        "namePrefix": spec.get("namePrefix").text(),
        "nameSuffix": spec.get("nameSuffix").text(),
        "images": spec.get("images").list(),
        "components": folder.map(|_| overlay::components(context, unit, &spec.get("components"), may_be_missing)),
        "patches": Json::from(patches),
    });
    unit.settings.namespace = namespace;
    let mut fields = compact(fields);
    match unit.engine.clone() {
        Engine::Remote { from, include, .. } if fields.keys().any(|key| key != "patches") => {
            let text = |key: &str| from[key].as_str().unwrap_or_default();
            let path = from["path"].as_str().map(|path| format!("//{path}")).unwrap_or_default();
            let base = format!("{}{}{path}?ref={}", text("git"), text("oci"), text("ref"));
            if !(include.is_empty() && from["credentials"].is_null()) {
                unit.block(
                    &spec.get("sourceRef"),
                    "a remote base lacks its `ignore` and credentials; use `from` with `patches`",
                );
            }
            let advice = "its settings make this a remote base, which needs a kustomization; if `drover lock` finds none, \
                          use `from` with `patches`";
            context.note(&spec.get("path"), Note, advice);
            fields.insert("resources".into(), json!([base]));
            fields.get_mut("images").into_iter().for_each(|images| comments::move_to_images(context, unit, images));
            overlay::store(context, unit, fields, None);
        }
        _ => overlay::apply(context, unit, &spec, fields),
    }
}

/// Whether a default namespace has the same effect as Kustomize's `namespace`, which also replaces other ones.
fn has_only_defaults(context: &Context<'_>, unit: &Unit, namespace: &str) -> bool {
    let files = inspect::files(context, unit);
    let mut documents = files.iter().flat_map(|file| context.repository.documents(file));
    matches!(unit.engine, Engine::Manifests { .. })
        && documents.all(|document| match document.text("kind") {
            "Namespace" => document.text("metadata.name") == namespace,
            "RoleBinding" | "ClusterRoleBinding" | "APIService" | "CustomResourceDefinition" => false,
            kind => {
                !kind.ends_with("WebhookConfiguration")
                    && ["", namespace].contains(&document.text("metadata.namespace"))
            }
        })
}

//! Translates an Application's destination, sync policy and ignored differences.

use hub_desired::source::selector::Selector;
use proto_model::json_pointer;
use serde_json::json;

use super::clusters::Clusters;
use super::source;
use crate::context::Context;
use crate::diff_rules::{self, DiffRule, Effect, Scope};
use crate::finding::Level::{self, Disabled, Note, Untranslated};
use crate::finding::{Cause, Finding};
use crate::inspect;
use crate::object::{Field, Object, Rule};
use crate::paths::base_name;
use crate::selectors::NAME_LABEL;
use crate::unit::{Engine, Unit};

/// Assumed for a root that names none.
pub(super) const NAMESPACE: &str = "argocd";

pub(super) const RULES: &[Rule] = &[
    Rule(
        &["spec.info", "spec.revisionHistoryLimit", "syncPolicy.retry", "operation", "helm.version"],
        Note,
        "not needed",
    ),
    Rule(&["kustomize.version"], Note, "the hub uses one version of Kustomize; compare the output"),
    Rule(&["helm.skipTests", "helm.passCredentials"], Note, "not needed"),
    Rule(&["syncPolicy.preserveResourcesOnDeletion"], Note, "ignored, as in Argo CD, where only a set has this field"),
    Rule(&["automated.allowEmpty"], Note, "a release that empties a bundle waits for approval"),
    Rule(&["managedNamespaceMetadata"], Untranslated, "add a Namespace with this metadata to the bundle's manifests"),
    Rule(&["jqPathExpressions"], Disabled, "write these fields as JSON pointers in `ignore`; * matches all list items"),
    Rule(
        &["managedFieldsManagers"],
        Untranslated,
        "if that manager changes fields that Git sets, list them in `ignore`",
    ),
    Rule(&["helm.skipCrds"], Disabled, "set `render.helm.skipCrds` to true or false"),
    Rule(
        &["helm.skipSchemaValidation"],
        Untranslated,
        "values are always validated; correct them if `drover lint` fails",
    ),
    Rule(&["helm.fileParameters"], Disabled, "put the content of these files into `render.helm.values`"),
    Rule(&["helm.namespace"], Disabled, "a chart is rendered for the bundle's `namespace`; change that"),
    Rule(&["directory.jsonnet"], Disabled, "Jsonnet is not supported; commit the rendered manifests"),
    Rule(&["kustomize.commonAnnotationsEnvsubst"], Disabled, "list the names in the bundle's `variables`"),
    Rule(&["kustomize.forceCommonLabels", "kustomize.forceCommonAnnotations"], Note, "not needed"),
];

/// A rule without a group matches only these.
const CORE_KINDS: [&str; 14] = [
    "ConfigMap",
    "Endpoints",
    "LimitRange",
    "Namespace",
    "Node",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "PodTemplate",
    "ReplicationController",
    "ResourceQuota",
    "Secret",
    "Service",
    "ServiceAccount",
];

/// The effect of each annotation with this prefix.
const ANNOTATIONS: [(&str, &str); 4] = [
    ("argocd.argoproj.io/sync-wave", "waves do not order bundles; add `dependsOn`"),
    ("argocd.argoproj.io/compare-options", "not needed; if a field is reported as drift, list it in `ignore`"),
    ("notifications.argoproj.io/", "declare a Receiver and a Notification"),
    ("argocd-image-updater.argoproj.io/", "image updates are not translated; commit new tags from CI"),
];

/// Returns whether this Argo CD does not have the Application or ApplicationSet yet.
pub(super) fn define(context: &Context<'_>, clusters: &Clusters, object: &Object, kind: &str, namespace: &str) -> bool {
    let metadata =
        json!({"name": object.name(), "namespace": if namespace.is_empty() { NAMESPACE } else { namespace }});
    context
        .define(&clusters.local, &object.with(json!({"kind": kind, "metadata": metadata, "spec": object.json["spec"]})))
}

/// `selector` replaces the destination's cluster, for the Application of a cluster generator.
pub(super) fn read(
    context: &Context<'_>,
    clusters: &Clusters,
    application: &Object,
    selector: Option<&Selector>,
) -> Result<Vec<Unit>, Finding> {
    let spec = application.get("spec");
    if application.name().is_empty() {
        return Err(application.get("metadata").skip("it has no name; add one and import again"));
    }
    if spec.get("sourceHydrator").exists() {
        return Err(spec.get("sourceHydrator").skip("Drover renders by itself; write a bundle for its drySource"));
    }
    let (destination, name) = (spec.get("destination"), application.name().to_owned());
    let mut base = Unit { name, origin: application.root().place(), ..Unit::default() };
    base.settings.namespace = destination.get("namespace").text();
    sync_policy(context, application, &mut base);
    ignored_differences(context, &spec, &mut base);
    let mut units = sources(context, &spec, &base)?;
    let (variant, selector) = match selector {
        Some(selector) => {
            destination.get("server").take();
            destination.get("name").take();
            (selector.match_labels.get(NAME_LABEL).cloned().unwrap_or_default(), selector.clone())
        }
        None => clusters.destination(context, &destination)?,
    };
    if spec.get("project").text().is_some_and(|project| project != "default") {
        context.note(
            &spec.get("project"),
            Untranslated,
            "the project's limits do not apply; use a Source with `may.namespaces`",
        );
    }
    let annotations = application.get("metadata.annotations");
    for key in annotations.map().keys() {
        if let Some((_, advice)) = ANNOTATIONS.iter().find(|(prefix, _)| key.starts_with(prefix)) {
            context.note(&annotations.key(key), Untranslated, advice);
        }
    }
    let blockers = context.unread(application, RULES);
    for unit in &mut units {
        (unit.variant, unit.selectors) = (variant.clone(), vec![selector.clone()]);
        unit.blockers.extend_from_slice(&blockers);
    }
    Ok(units)
}

fn ignored_differences(context: &Context<'_>, spec: &Field<'_>, unit: &mut Unit) {
    let options = spec.get("syncPolicy.syncOptions").texts();
    let is_respected = options.iter().any(|option| option == "RespectIgnoreDifferences=true");
    let effect = if is_respected { Effect::CreateOnly } else { Effect::DriftOnly };
    for rule in spec.get("ignoreDifferences").items() {
        let mut fields = diff_rules::pointers(context, &rule.get("jsonPointers").items());
        let expressions = rule.get("jqPathExpressions");
        let pointers: Option<Vec<_>> = expressions.items().iter().map(|item| pointer(item.peek().as_str()?)).collect();
        if let Some(pointers) = pointers {
            expressions.list();
            fields.extend(pointers);
        }
        let group = rule.get("group").text();
        let lacks_group = group.is_none() && rule.get("kind").text().is_none_or(|kind| !CORE_KINDS.contains(&&*kind));
        let has_glob =
            ["name", "namespace"].iter().filter_map(|key| rule.get(key).text()).any(|text| text.contains('*'));
        if lacks_group || has_glob {
            let advice = "Argo CD needs the group and exact names, so the rule matches more objects in Drover; remove it \
                          from `ignore` if it is not needed";
            context.report([rule.remark(Untranslated, advice)]);
        }
        let targets = diff_rules::by_names(&rule, group);
        DiffRule { field: &rule, targets, scope: Scope::Fields(fields), effect }.add_to(context, unit);
    }
}

/// The JSON pointer for a jq expression that only names fields and list items, such as `.webhooks[]?.caBundle`.
fn pointer(expression: &str) -> Option<String> {
    let (mut pointer, mut rest) = (String::new(), expression.trim());
    while !rest.is_empty() {
        let (step, after) = if let Some(inner) = rest.strip_prefix(".[").or(rest.strip_prefix('[')) {
            match inner.split_once(']')? {
                ("", after) => ("*", after),
                (index, after) if index.parse::<usize>().is_ok() => (index, after),
                (key, after) => (key.strip_prefix('"')?.strip_suffix('"')?, after),
            }
        } else if let Some(inner) = rest.strip_prefix(".\"") {
            inner.split_once('"')?
        } else {
            let inner = rest.strip_prefix('.')?;
            inner.split_at(inner.find(|letter: char| !letter.is_alphanumeric() && letter != '_').unwrap_or(inner.len()))
        };
        if step.is_empty() || step.contains(['"', '\\']) {
            return None;
        }
        json_pointer::push(&mut pointer, step);
        rest = after.trim_start_matches('?');
    }
    Some(pointer)
}

/// One unit for each source that has objects.
fn sources(context: &Context<'_>, spec: &Field<'_>, base: &Unit) -> Result<Vec<Unit>, Finding> {
    let mut all = spec.get("sources").items();
    if all.is_empty() {
        all.push(spec.get("source"));
    } else if spec.get("source").exists() {
        context.note(&spec.get("source"), Note, "ignored, as in Argo CD, because `sources` is set");
    }
    let is_only_values = |source: &Field<'_>| {
        ["path", "chart"].iter().all(|key| source.get(key).text().is_none()) && source.get("ref").exists()
    };
    let (values_only, deployed): (Vec<_>, Vec<_>) = all.iter().partition(|source| is_only_values(source));
    for source in values_only {
        for key in ["ref", "repoURL", "targetRevision", "name"] {
            source.get(key).text();
        }
    }
    let mut units = Vec::new();
    for (index, source) in deployed.iter().enumerate() {
        let mut unit = base.clone();
        source::read(context, source, &all, &mut unit)?;
        let is_empty = matches!(unit.engine, Engine::Manifests { .. }) && inspect::files(context, &unit).is_empty();
        if is_empty && source.get("ref").exists() {
            context.note(&source.get("path"), Note, "it has only values files, so it needs no bundle");
            continue;
        }
        let own_name = source.get("name").text().or(source.get("chart").text()).or(source.get("path").text());
        // By position, so that a name does not depend on the files of an earlier source.
        if index > 0 {
            unit.name = format!("{}-{}", unit.name, base_name(own_name.unwrap_or_default().trim_end_matches('/')));
        }
        units.push(unit);
    }
    Ok(units)
}

/// The field that keeps the objects of a deleted Application, also of one from an ApplicationSet.
pub(super) fn protection(application: &Object) -> Option<Field<'_>> {
    let finalizers = application.get("metadata.finalizers");
    let cascades = finalizers.texts().iter().any(|name| name.starts_with("resources-finalizer.argocd.argoproj.io"));
    let mut options = application.get("spec.syncPolicy.syncOptions").items().into_iter();
    let option = options.find(|option| matches!(option.peek().as_str(), Some("Delete=false" | "Delete=confirm")));
    option.or((!cascades && !finalizers.is_off()).then_some(finalizers))
}

fn sync_policy(context: &Context<'_>, application: &Object, unit: &mut Unit) {
    let automated = application.get("spec.syncPolicy.automated");
    let is_automated = automated.peek().is_object() && automated.get("enabled").flag() != Some(false);
    let settings = &mut unit.settings;
    settings.needs_approval = !is_automated;
    settings.never_prunes = !(automated.get("prune").is_true() && is_automated);
    settings.only_reports_drift = !(automated.get("selfHeal").is_true() && is_automated);
    settings.orphans = application.get("metadata.finalizers").is_off() || protection(application).is_some();
    let options = application.get("metadata.annotations").key("argocd.argoproj.io/sync-options");
    if options.text().is_some_and(|text| text.contains("Prune=")) && !settings.orphans {
        context.note(&options, Untranslated, "to keep the objects when the bundle leaves Git, set `onRemoval: orphan`");
    }
    let paused = application.get("metadata.annotations").key("argocd.argoproj.io/skip-reconcile");
    if paused.peek() == "true" {
        let advice = "the Application is not reconciled; enable the bundle when it should be deployed";
        unit.blockers.push(paused.finding(Disabled, advice).because(Cause::Suspended));
    }
    for option in application.get("spec.syncPolicy.syncOptions").items() {
        let text = option.text().unwrap_or_default();
        let (level, advice): (Level, &str) = match text.split_once('=').unwrap_or((&text, "")) {
            // Drover always behaves like this.
            ("CreateNamespace" | "ServerSideApply" | "PruneLast" | "ApplyOutOfSyncOnly", "true")
            | ("SkipDryRunOnMissingResource" | "FailOnSharedResource", "true") => continue,
            // See `ignored_differences` and `protection`.
            ("RespectIgnoreDifferences", _) | ("Delete", "false" | "confirm") => continue,
            ("Prune", "false" | "confirm") => {
                unit.settings.never_prunes = true;
                continue;
            }
            ("CreateNamespace", _) => (Note, "the bundle's namespace is created if it is missing"),
            ("Force", "true") => (Untranslated, "annotate the objects to recreate with drover.dev/replace: recreate"),
            _ => {
                (Untranslated, "Drover always validates, uses server-side apply and prunes last; check that this suits")
            }
        };
        context.note(&option, level, &format!("{text}: {advice}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_jq_paths_become_pointers() {
        assert_eq!(pointer(r#".webhooks[]?.a[0]."b.io/c"["d"]"#).as_deref(), Some("/webhooks/*/a/0/b.io~1c/d"));
        for expression in [".a[] | select(.b)", "..", ".a, .b", ".a[1:]", r#".a["b","c"]"#] {
            assert_eq!(pointer(expression), None, "{expression}");
        }
    }
}

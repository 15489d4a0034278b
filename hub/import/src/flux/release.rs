//! Translates a HelmRelease, after the overlays of its cluster have patched it.

use super::kustomization::common;
use super::sources::{self, Pool, key_at};
use crate::context::Context;
use crate::finding::Finding;
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::object::{Field, Object, Rule};
use crate::paths::label;
use crate::unit::{Chart, Engine, Unit};
use crate::values;

const RULES: &[Rule] = &[
    Rule(&["interval", "maxHistory", "storageNamespace", "reconcileStrategy", "persistentClient"], Note, "not needed"),
    Rule(&["createNamespace", "disableOpenAPIValidation", "cleanupOnFail", "keepHistory"], Note, "not needed"),
    Rule(&["timeout", "disableWait", "disableWaitForJobs"], Note, "a RolloutPolicy's `deadline` limits the wait"),
    Rule(
        &["remediation", "strategy", "spec.rollback"],
        Note,
        "applies are retried; see `onFailure` of a RolloutPolicy",
    ),
    Rule(&["install.replace", "upgrade.force"], Untranslated, "annotate objects with drover.dev/replace: recreate"),
    Rule(&["spec.test"], Untranslated, "test hooks do not run; use a Job annotated drover.dev/hook: post"),
    Rule(&["spec.healthCheckExprs"], Untranslated, "write them as `health.checks`, with object.status for status"),
    Rule(&["readyExpr"], Untranslated, "the bundle waits until its dependency is Healthy"),
    Rule(&["verify"], Untranslated, "signatures are not checked; `drover lock` pins the chart's digest"),
    Rule(&["deletionPropagation", "disableSchemaValidation"], Untranslated, "it has no equivalent"),
    Rule(&["disableHooks"], Disabled, "Drover runs hooks; remove them with `$patch: delete` patches"),
    Rule(
        &["install.crds", "skipCRDs"],
        Disabled,
        "Drover applies a chart's CRDs; remove them with a `$patch: delete` patch",
    ),
    Rule(&["preserveValues"], Disabled, "add the values from `helm get values` to the bundle"),
    Rule(
        &["kustomize.images", "patchesStrategicMerge", "patchesJson6902", "commonMetadata"],
        Disabled,
        "write it as `patches`",
    ),
    Rule(
        &["valuesFiles", "valuesFile"],
        Disabled,
        "these files are inside the chart; copy them here, and list them in `valuesFiles`",
    ),
    Rule(&["spec.kubeConfig"], Disabled, "it deploys to another cluster; join that cluster, and correct `targets`"),
];

pub(super) fn read(context: &Context<'_>, pool: &Pool, object: &Object, parent: &Unit) -> Result<(), Finding> {
    let (spec, mut unit) = (object.get("spec"), common(object, parent));
    let target = spec.get("targetNamespace").text();
    let default_name = target.as_ref().map_or(object.name().to_owned(), |target| format!("{target}-{}", object.name()));
    let release = spec.get("releaseName").text().unwrap_or(default_name);
    let own_namespace = Some(object.namespace()).filter(|namespace| !namespace.is_empty()).unwrap_or("default");
    unit.settings.namespace = Some(target.unwrap_or_else(|| own_namespace.to_owned()));
    let chart = chart(context, pool, object, &mut unit)?;
    unit.engine = Engine::Helm { chart, release };
    let has_flux_objects = |file: &String| context.repository.text(file).contains(".toolkit.fluxcd.io/v");
    if let Some(file) = crate::inspect::files(context, &unit).into_iter().find(has_flux_objects) {
        unit.block(&spec.get("chart"), &format!("{file} has objects of Flux; remove them, and write their bundles"));
    }
    read_values(context, pool, object, &mut unit);
    for renderer in spec.get("postRenderers").items() {
        unit.patches.extend(renderer.get("kustomize.patches").list());
    }
    unit.settings.only_reports_drift = spec.get("driftDetection.mode").text().as_deref() != Some("enabled");
    for rule in spec.get("driftDetection.ignore").items() {
        let target = rule.get("target");
        target.get("version").text();
        unit.ignore(&target, target.get("group").text(), rule.get("paths").texts());
    }
    if spec.get("install.crds").peek() != "Skip" {
        spec.get("install.crds").text();
    }
    if spec.get("upgrade.crds").text().is_some_and(|policy| policy != "CreateReplace") {
        context.note(&spec.get("upgrade.crds"), Untranslated, "Drover also updates a chart's CRDs; review upgrades");
    }
    context.add([unit], &context.unread(object, RULES));
    Ok(())
}

fn chart(context: &Context<'_>, pool: &Pool, release: &Object, unit: &mut Unit) -> Result<Chart, Finding> {
    let reference = release.get("spec.chartRef");
    if !reference.exists() {
        release.get("spec.chart.metadata").take();
        return chart_from_template(context, pool, release, &release.get("spec.chart.spec"), unit);
    }
    let source = pool.source(&reference, release)?;
    let chart = match source.kind() {
        "HelmChart" => chart_from_template(context, pool, source, &source.get("spec"), unit)?,
        "OCIRepository" => {
            let url = source.get("spec.url").text().unwrap_or_default();
            let (url, name) = url.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
            let (range, tag) = (source.get("spec.ref.semver"), source.get("spec.ref.tag"));
            // Helm writes the `+` of a version as `_` in a tag.
            let tag_version = tag.text().filter(|tag| tag != "latest").map(|tag| tag.replace('_', "+"));
            let version = range.text().or(tag_version).unwrap_or_default();
            let (url, name, credentials) = (url.to_owned(), name.to_owned(), credentials(context, source));
            let at = if range.exists() { &range } else { &tag };
            context.published(unit, at, Chart::Published { url, name, version, credentials })
        }
        _ => return Err(reference.skip("only an OCIRepository or a HelmChart is translated; write the bundle")),
    };
    sources::finish(context, source, unit);
    Ok(chart)
}

fn chart_from_template(
    context: &Context<'_>,
    pool: &Pool,
    owner: &Object,
    spec: &Field<'_>,
    unit: &mut Unit,
) -> Result<Chart, Finding> {
    let (reference, version) = (spec.get("sourceRef"), spec.get("version"));
    let name = spec.get("chart").text().ok_or_else(|| spec.skip("it names no chart; add one and import again"))?;
    if reference.get("kind").peek() != "HelmRepository" {
        let folder = pool.folder(context, owner, [&reference, &spec.get("chart")], unit)?;
        // Flux ignores the version of a chart in Git.
        version.text();
        let may_be_missing = spec.get("ignoreMissingValuesFiles").is_true();
        for field in spec.get("valuesFiles").items() {
            let file = field.peek().as_str().and_then(|path| context.path(path));
            match file.filter(|file| context.repository.has_file(file)) {
                Some(file) => unit.values_files.push(file),
                None if may_be_missing => {}
                None => unit.block(&field, "the file is not here; add it, and list it in `valuesFiles`"),
            }
        }
        spec.get("valuesFiles").list();
        let defaults = crate::paths::child(&folder, "values.yaml");
        if !unit.values_files.is_empty()
            && !unit.values_files.contains(&defaults)
            && context.repository.has_file(&defaults)
        {
            let advice = "Flux leaves out the chart's values.yaml here and Drover does not; compare the output";
            unit.block(&spec.get("valuesFiles"), advice);
        }
        return Ok(Chart::Folder(folder));
    }
    let source = pool.source(&reference, owner)?;
    source.get("spec.type").text();
    let url = source.get("spec.url").text().unwrap_or_default();
    let credentials = credentials(context, source);
    sources::finish(context, source, unit);
    let chart = Chart::Published { url, name, version: version.text().unwrap_or_default(), credentials };
    Ok(context.published(unit, &version, chart))
}

fn credentials(context: &Context<'_>, source: &Object) -> Option<String> {
    let field = source.get("spec.secretRef");
    let name = label(&field.get("name").text()?);
    context.note(&field, Untranslated, &format!("put this Secret's files into the folder {name} of --credentials-dir"));
    Some(name)
}

/// In Flux's order: references, then `values`, then references with a `targetPath`.
fn read_values(context: &Context<'_>, pool: &Pool, release: &Object, unit: &mut Unit) {
    let mut single_values = Vec::new();
    for reference in release.get("spec.valuesFrom").items() {
        let (key, is_optional) = (key_at(&reference, "", release), reference.get("optional").is_true());
        let entry = reference.get("valuesKey").text().unwrap_or_else(|| "values.yaml".into());
        let path = reference.get("targetPath").text();
        let Some(text) = pool.get(&key).and_then(|config_map| config_map.json["data"][&entry].as_str()) else {
            let advice = if key.starts_with("Secret ") {
                "Secrets are not read; make the chart refer to the Secret in the cluster, as with existingSecret, \
                 or list a SOPS-encrypted file in `valuesFiles` and give the hub its key"
            } else if is_optional {
                "it is not in Git; if the cluster has it, add its values to `render.helm.values`"
            } else {
                "it is not in Git; add its values to `render.helm.values`"
            };
            unit.block(&reference, &format!("{key}: {advice}"));
            continue;
        };
        context.note(
            &reference,
            Note,
            &format!("the values of {key} were copied; change them in the bundle from now on"),
        );
        match (path, values::parse(text)) {
            (Some(path), _) => single_values.push((reference, path, text)),
            (None, Some(parsed)) => values::merge(&mut unit.values, &parsed),
            (None, None) => unit.block(&reference, "its values are not a YAML map; add them to `render.helm.values`"),
        }
    }
    values::merge(&mut unit.values, &release.get("spec.values").map());
    for (reference, path, text) in single_values {
        let unquoted = ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote));
        if values::set(&mut unit.values, &path, values::typed(unquoted.unwrap_or(text), unquoted.is_some())).is_none() {
            unit.block(&reference, "targetPath is not a valid path; set the value in `render.helm.values`");
        }
    }
}

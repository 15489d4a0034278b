//! Translates a HelmRelease, after the overlays of its cluster have patched it.

use proto_model::Digest;
use serde_json::json;

use super::kustomization::{common, report_marks};
use super::remote::credentials;
use super::sources::{self, Location, Pool};
use super::{Applied, release_values, roots};
use crate::context::Context;
use crate::diff_rules::{self, DiffRule, Effect, Scope};
use crate::finding::Level::{Disabled, Note, Untranslated};
use crate::finding::{Cause, Finding};
use crate::object::{Field, Object, Rule};
use crate::paths::{child, join, public_url, relative};
use crate::unit::{Chart, Engine, Unit};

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
    Rule(&["install.crds", "skipCRDs"], Disabled, "set `render.helm.skipCrds` to true or false"),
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

const DIGEST_IN_VERSION: &str = "Flux appends the digest to the version of a chart from an OCIRepository, so the label \
    helm.sh/chart differs, and a takeover restarts the Pods that have it. `drover compare` lists them. To restart them \
    under Flux beforehand, give helm-controller --feature-gates=DisableChartDigestTracking=true";

const WITHOUT_DEFAULTS: &str = "Flux leaves out the chart's values.yaml here and Drover does not; compare the output";

const UPGRADED_CRDS: &str = "without `upgrade.crds`, Flux never updates the CRDs in a chart's crds/ and Drover does; \
    `drover compare` shows those that are behind. To leave them alone, set `render.helm.skipCrds`";

const RELEASE_NAME_BYTES_MAX: usize = 53;
const RELEASE_HASH_DIGITS: usize = 12;

pub(super) fn read(context: &Context<'_>, pool: &Pool, applied: &Applied) -> Result<(), Finding> {
    let object = &applied.object;
    let (spec, mut unit) = (object.get("spec"), common(applied));
    let target = spec.get("targetNamespace").text();
    let default_name = target.as_ref().map_or(object.name().to_owned(), |target| format!("{target}-{}", object.name()));
    let release = shortened(spec.get("releaseName").text().unwrap_or(default_name));
    let own_namespace = Some(object.namespace()).filter(|namespace| !namespace.is_empty()).unwrap_or("default");
    unit.settings.namespace = Some(target.unwrap_or_else(|| own_namespace.to_owned()));
    let chart = chart(context, pool, object, &mut unit)?;
    unit.engine = Engine::Helm { chart, release };
    let has_flux_objects = |file: &String| context.repository.text(file).contains(".toolkit.fluxcd.io/v");
    if let Some(file) = crate::inspect::files(context, &unit).into_iter().find(has_flux_objects) {
        unit.block(&spec.get("chart"), &format!("{file} has objects of Flux; remove them, and write their bundles"));
    }
    if roots::sync_of(object).is_some() {
        let advice = "it installs Flux; enable the bundle only if Flux is to keep running";
        unit.blockers.push(object.finding(Disabled, advice).because(Cause::OldTool));
    }
    for renderer in spec.get("postRenderers").items() {
        unit.patches.extend(renderer.get("kustomize.patches").list());
    }
    release_values::read(context, pool, applied, &mut unit);
    drift_detection(context, &spec.get("driftDetection"), &mut unit);
    unit.settings.skips_crds = skips_crds(context, &spec, &unit);
    post_hooks(context, &spec, &mut unit);
    report_marks(context, object);
    context.add([unit], &context.unread(object, RULES));
    Ok(())
}

/// Flux ends a name that Helm would refuse with its hash.
fn shortened(name: String) -> String {
    match name.get(..RELEASE_NAME_BYTES_MAX - RELEASE_HASH_DIGITS - 1) {
        Some(start) if name.len() > RELEASE_NAME_BYTES_MAX => {
            format!("{start}-{}", &Digest::of(name.as_bytes()).to_string()[..RELEASE_HASH_DIGITS])
        }
        _ => name,
    }
}

fn drift_detection(context: &Context<'_>, options: &Field<'_>, unit: &mut Unit) {
    const MARK: &str = "helm.toolkit.fluxcd.io/driftDetection";
    unit.settings.only_reports_drift = options.get("mode").text().as_deref() != Some("enabled");
    for rule in options.get("ignore").items() {
        rule.get("target.version").text();
        let paths = rule.get("paths").items();
        let fields = diff_rules::pointers(context, &paths);
        let scope = if paths.iter().any(|path| path.peek() == "") { Scope::Object } else { Scope::Fields(fields) };
        let targets = diff_rules::by_patterns(&rule.get("target"));
        DiffRule { field: &rule, targets, scope, effect: Effect::DriftOnly }.add_to(context, unit);
    }
    let files = crate::inspect::files(context, unit).into_iter().chain(unit.values_files.clone());
    let inline = json!([unit.values, unit.patches]).to_string().replace("~1", "/");
    let mut texts = files.map(|file| context.repository.text(&file)).chain([inline]);
    if !unit.settings.only_reports_drift && texts.any(|text| text.contains(MARK)) {
        let advice = format!("Drover also corrects the objects marked {MARK}; list them in `ignore` with `driftOnly`");
        context.report([options.remark(Untranslated, &advice)]);
    }
}

/// Without Helm's wait, post hooks run once the objects are applied. A bundle has one setting for installs and upgrades.
fn post_hooks(context: &Context<'_>, spec: &Field<'_>, unit: &mut Unit) {
    let fields = ["install.disableWait", "upgrade.disableWait"].map(|path| spec.get(path));
    let set: Vec<&Field<'_>> = fields.iter().filter(|field| field.is_true()).collect();
    let Some(first) = set.first() else { return };
    unit.settings.runs_post_hooks_after_apply = true;
    unit.correct(first, "lets post hooks wait for health; it needs `postHooks: afterApply`");
    if set.len() < fields.len() {
        let text = "`postHooks: afterApply` applies to both installs and upgrades; check that the chart's post hooks \
                    need no ready Pods";
        context.note(first, Untranslated, text);
    }
}

/// Flux has a policy for installs and one for upgrades, which skips by default.
fn skips_crds(context: &Context<'_>, spec: &Field<'_>, unit: &Unit) -> bool {
    let has_crds = |folder| context.repository.below(folder).iter().any(|(_, name)| name.contains("crds/"));
    let has_old_flag = spec.get("install.skipCRDs").is_true();
    let skips_install = spec.get("install.crds").text().map_or(has_old_flag, |policy| policy == "Skip");
    let upgrade = spec.get("upgrade.crds");
    match upgrade.text().as_deref() {
        None | Some("Skip") if skips_install => return true,
        None if unit.engine.folder().is_none_or(has_crds) => {
            context.report([Finding::at(Untranslated, ".", 0, UPGRADED_CRDS)]);
        }
        None | Some("CreateReplace") => {}
        Some(_) => context.note(&upgrade, Untranslated, "Drover also updates a chart's CRDs; review upgrades"),
    }
    false
}

fn chart(context: &Context<'_>, pool: &Pool, release: &Object, unit: &mut Unit) -> Result<Chart, Finding> {
    let reference = release.get("spec.chartRef");
    if !reference.exists() {
        release.get("spec.chart.metadata").take();
        return chart_from_template(context, pool, release, &release.get("spec.chart.spec"), unit);
    }
    let source = pool.source(&reference, release, unit)?;
    let chart = match source.kind() {
        "HelmChart" => chart_from_template(context, pool, source, &source.get("spec"), unit)?,
        "OCIRepository" => {
            context.report([Finding::at(Untranslated, ".", 0, DIGEST_IN_VERSION).because(Cause::Version)]);
            let url = source.get("spec.url").text().unwrap_or_default();
            let (url, name) = url.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
            let (range, tag) = (source.get("spec.ref.semver"), source.get("spec.ref.tag"));
            // Helm writes the `+` of a version as `_` in a tag.
            let tag_version = tag.text().filter(|tag| tag != "latest").map(|tag| tag.replace('_', "+"));
            let version = range.text().or(tag_version).unwrap_or_default();
            let (url, name, credentials) = (url.to_owned(), name.to_owned(), credentials(context, source));
            let at = if range.exists() { &range } else { &tag };
            match source.get("spec.ref.digest").text() {
                Some(digest) => Chart::Exact(
                    json!({"oci": public_url(&url), "chart": name, "digest": digest, "credentials": credentials}),
                ),
                None => {
                    let chart = Chart::Published { url, name, version, credentials };
                    context.published(unit, &source.get("spec.url"), at, chart)
                }
            }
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
        let location = pool.locate(context, owner, [&reference, &spec.get("chart")], unit)?;
        // Flux ignores the version of a chart in Git.
        version.text();
        let folder = match location {
            Location::Folder(folder) => folder,
            Location::Remote(remote) => return Ok(remote_chart(spec, remote.from, unit)),
        };
        if spec.get("reconcileStrategy").text().as_deref() != Some("Revision") {
            let advice = "Flux deploys this chart only when its version changes, and Drover deploys every commit; to \
                          hold changes back, require an approval in a RolloutPolicy";
            context
                .report([Finding::at(Untranslated, &child(&folder, "Chart.yaml"), 0, advice).because(Cause::Version)]);
        }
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
        let defaults = child(&folder, "values.yaml");
        if !unit.values_files.is_empty()
            && !unit.values_files.contains(&defaults)
            && context.repository.has_file(&defaults)
        {
            unit.block(&spec.get("valuesFiles"), WITHOUT_DEFAULTS);
        }
        return Ok(Chart::Folder(folder));
    }
    let source = pool.source(&reference, owner, unit)?;
    source.get("spec.type").text();
    let url = source.get("spec.url").text().unwrap_or_default();
    let (url, name) = match name.rsplit_once('/').filter(|_| url.starts_with("oci://")) {
        Some((path, last)) => (child(url.trim_end_matches('/'), path), last.to_owned()),
        None => (url, name),
    };
    let credentials = credentials(context, source);
    sources::finish(context, source, unit);
    let chart = Chart::Published { url, name, version: version.text().unwrap_or_default(), credentials };
    Ok(context.published(unit, &source.get("spec.url"), &version, chart))
}

/// Flux's values files are paths from the root of the chart's repository.
fn remote_chart(spec: &Field<'_>, from: serde_json::Value, unit: &mut Unit) -> Chart {
    let (folder, files) = (from["path"].as_str().unwrap_or_default(), spec.get("valuesFiles"));
    let paths = files.texts().into_iter().filter_map(|file| join("", &file));
    unit.values_files.extend(paths.map(|file| format!("$from/{}", relative(folder, &file))));
    if !unit.values_files.is_empty() && unit.values_files.iter().all(|file| file != "$from/values.yaml") {
        unit.block(&files, WITHOUT_DEFAULTS);
    }
    // `drover lock` reports a file that is missing.
    spec.get("ignoreMissingValuesFiles").flag();
    Chart::Remote(from)
}

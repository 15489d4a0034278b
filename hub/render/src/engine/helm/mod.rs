//! Renders a chart with `helm template`. Unless a [guarded](guard) run proves that it generates no values, Helm runs twice,
//! so that they show up as differences.

mod archive;
pub(crate) mod capabilities;
mod chart;
mod dependencies;
mod diagnostics;
mod guard;
mod kube_version;
mod links;
mod lookups;
mod metadata;
mod revision;
mod scan;
mod upgrades;
mod value_types;
mod values;

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use hub_desired::desired::{
    Chart as Where, Engine, Helm, KubeVersionSource, RenderInput, Values, read_chart_file, sops,
};
use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::Data;

use crate::engine::input::{self, Files, Read, archive_path, below};
use crate::engine::pipeline::{run_error, write_error};
use crate::engine::providers;
use crate::error::{RenderError, at_file, ok_if_empty};
use crate::exec::{Failure, Runner, Tool, WorkDir};
use crate::manifest::document::Manifest;
use crate::manifest::output;
use crate::rendered::GeneratedValues;
use archive::ChartBudget;
use capabilities::Capabilities;
use chart::{Chart, ChartLocation};
use dependencies::Pinned;
use metadata::ChartMetadata;

/// The pause between the two runs of a chart that uses the time, which usually has a resolution of one second.
const CLOCK_STEP: Duration = Duration::from_millis(1_100);

/// Renders a chart into objects.
pub(crate) fn objects(
    runner: Runner<'_>,
    input: &RenderInput,
    helm: &Helm,
    read: Read<'_>,
    notes: &mut Vec<Defect>,
    generated: &mut GeneratedValues,
) -> Result<Vec<Manifest>, RenderError> {
    let location = location(helm);
    let (ChartLocation::Folder(file) | ChartLocation::Archive(file)) = &location;
    runner.programs.require(Tool::Helm, file)?;
    let (mut chart, files) = load(input, helm, read, notes)?;
    links::reject_used(input, helm, &chart, &files)?;
    reject_lfs_pointers(&chart)?;
    reject_ciphertext(helm, &chart, &files)?;
    // An entry of `helmCharts` has no `lookup` setting, and Kustomize itself knows neither clusters nor upgrades.
    let is_release = matches!(input.engine, Engine::Helm(_));
    let may_look_up = lookups::check_setting(helm, &chart, notes)? && is_release;
    let upgrade_note = upgrades::note(&chart);
    let mut capabilities = Capabilities::of(helm, &chart);
    if capabilities.may_need_crds() {
        capabilities.provide(providers::apis(runner, input, read)?, &chart);
    }
    capabilities.hide_unserved(&mut chart);
    let work_dir = runner.work_dir().map_err(|failure| run_error(Tool::Helm, file, &failure))?;
    let layers = values::prepare(input, helm, &chart, &files, notes).map_err(|defect| vec![defect])?;
    write_values(&work_dir, &layers).map_err(|error| write_error(&input.path, Tool::Helm, &error))?;
    let run_as = |capabilities: &Capabilities, flag: Option<&str>| {
        let mut args = arguments(input, helm, chart.argument(), &capabilities.list());
        args.splice(1..1, schema_argument(runner).into_iter().chain(flag.map(str::to_owned)));
        runner.run(Tool::Helm, input.tools.helm.as_deref(), &work_dir, args)
    };
    let run_with = |capabilities: &Capabilities| run_as(capabilities, None);
    let explain = |failure: Failure| render_error(&failure, &chart, &work_dir, file);
    if capabilities.depends_on_subcharts() {
        write_chart(&work_dir, &chart, &BTreeMap::new()).map_err(explain)?;
        capabilities.keep_rendered(&parse(&run_with(&capabilities).map_err(explain)?, &chart, &mut Vec::new())?);
    }
    let (first_output, second_output) =
        outputs(input, &chart, &work_dir, || run_with(&capabilities)).map_err(explain)?;
    let mut objects = parse(&first_output, &chart, notes)?;
    notes.extend(capabilities.missing_note(&chart));
    if input.instance.is_none() {
        let run_replaced = |replaced: &BTreeMap<String, String>| {
            write_chart(&work_dir, &chart, replaced)?;
            run_with(&capabilities)
        };
        let parse_replaced =
            |replaced: &BTreeMap<String, String>| parse(&run_replaced(replaced).ok()?, &chart, &mut Vec::new()).ok();
        notes.extend(revision::notes(&chart, &objects, parse_replaced));
        if may_look_up
            && let Some(defect) = lookups::check_reached(helm, &chart, &objects, run_replaced).map_err(explain)?
        {
            return Err(vec![defect].into());
        }
    }
    if let Some(second_output) = second_output.filter(|second| *second != first_output) {
        let second = parse(&second_output, &chart, &mut Vec::new())?;
        notes.extend(crate::generated::mask(&mut objects, &second, generated).map_err(|defect| vec![defect])?);
    }
    // A cluster's generated values are not in those hooks.
    if upgrade_note.is_some() && is_release && (input.instance.is_none() || input.is_late_check()) {
        let upgrade = || run_as(&capabilities, Some("--is-upgrade"));
        objects.extend(upgrades::further_hooks(input, &chart, &work_dir, &objects, upgrade).map_err(explain)?);
    }
    notes.extend(upgrade_note);
    Ok(objects)
}

/// Whether the chart is to follow each cluster's Kubernetes version, and can see it. The rendering reports a chart that
/// does not load.
pub(crate) fn needs_cluster_version(input: &RenderInput, helm: &Helm, read: Read<'_>) -> bool {
    helm.kube_version_source != KubeVersionSource::Fixed
        && load(input, helm, read, &mut Vec::new())
            .is_ok_and(|(chart, files)| kube_version::is_read(input, helm, &chart, &files))
}

fn location(helm: &Helm) -> ChartLocation {
    match &helm.chart {
        Where::Folder(folder) => ChartLocation::Folder(folder.clone()),
        Where::Archive { digest, .. } => ChartLocation::Archive(archive_path(digest)),
    }
}

/// The chart with its dependencies, and all files of the input.
fn load(
    input: &RenderInput,
    helm: &Helm,
    read: Read<'_>,
    notes: &mut Vec<Defect>,
) -> Result<(Chart, Files), RenderError> {
    let location = location(helm);
    // Archives and values files are checked for Git LFS pointers now, and other files once `.helmignore` is known.
    let files = input::collect(input, read, |path| {
        path.ends_with(".tgz") || helm.values_files.iter().any(|item| item == path)
    })?;
    let own = own_files(&location, &files, read)?;
    let chart = dependencies::assemble(location, own, &files, &pinned_dependencies(input, read)?, notes)?;
    Ok((chart, files))
}

/// The chart's files, without those of pinned dependencies.
fn own_files(location: &ChartLocation, files: &Files, read: Read<'_>) -> Result<Files, RenderError> {
    Ok(match location {
        ChartLocation::Folder(folder) => {
            below(files, folder).map(|(path, bytes)| (path.to_owned(), bytes.clone())).collect()
        }
        ChartLocation::Archive(path) => {
            let bytes = read(path).ok_or_else(|| not_fetched(path))?;
            let unpacked = archive::unpack(&bytes, &mut ChartBudget::default());
            unpacked.map_err(|reason| vec![at_file(path, reason)])?
        }
    })
}

/// Helm's output, and that of a second run if it could differ.
fn outputs(
    input: &RenderInput,
    chart: &Chart,
    work_dir: &WorkDir,
    run: impl Fn() -> Result<Vec<u8>, Failure>,
) -> Result<(Vec<u8>, Option<Vec<u8>>), Failure> {
    // NOTES.txt counts, because it can change the values of other templates.
    let templates: BTreeMap<&str, &[u8]> =
        chart.in_each("templates/").map(|(path, bytes)| (&**path, &**bytes)).collect();
    let other_files = chart.files.keys().map(String::as_str).filter(|path| !templates.contains_key(path));
    // Empties the files that only the guarded chart has.
    let mut originals = BTreeMap::new();
    // An instance is known to generate values.
    if input.instance.is_none()
        && let Some(guarded) = guard::rewrite(&templates, other_files)
    {
        write_chart(work_dir, chart, &guarded)?;
        match run() {
            // The chart's own errors are also reported from its original text.
            Err(Failure::Stderr(_)) if !guarded.is_empty() => {}
            result => return Ok((result?, None)),
        }
        originals.extend(
            guarded.into_keys().filter(|path| !templates.contains_key(&**path)).map(|path| (path, String::new())),
        );
    }
    write_chart(work_dir, chart, &originals)?;
    let first = run()?;
    if chart.templates().any(|(_, bytes)| !calls(bytes, &["now", "ago"]).is_empty()) {
        thread::sleep(CLOCK_STEP);
    }
    Ok((first, Some(run()?)))
}

/// The version of a packed chart.
pub(crate) fn version_of(archive: &[u8]) -> Option<String> {
    let files = archive::unpack(archive, &mut ChartBudget::default()).ok()?;
    match &read_chart_file(files.get("Chart.yaml")?)?.get("version")?.data {
        Data::Text(version) | Data::Number(_, version) => Some(version.clone()),
        _ => None,
    }
}

/// Replaces the archives among these files with their content, within the limits of one chart.
pub(crate) fn unpack_all(files: Files) -> Files {
    let (mut pending, mut plain, mut budget) = (Vec::from_iter(files), Files::new(), ChartBudget::default());
    while let Some((path, bytes)) = pending.pop() {
        if !path.ends_with(".tgz") {
            plain.insert(path, bytes);
        } else if path.matches(".tgz/").count() <= crate::limits::CHART_DEPTH_MAX {
            let inside = archive::unpack(&bytes, &mut budget).into_iter().flatten();
            pending.extend(inside.map(|(name, bytes)| (input::join(&path, &name), bytes)));
        }
    }
    plain
}

fn not_fetched(path: &str) -> RenderError {
    RenderError::transient(at_file(path, "the chart's archive has not been fetched"))
}

fn pinned_dependencies<'a>(input: &'a RenderInput, read: Read<'_>) -> Result<Vec<Pinned<'a>>, RenderError> {
    let mut pinned = Vec::new();
    for subchart in &input.additions.subcharts {
        let Where::Archive { origin, digest, .. } = &subchart.chart else { continue };
        let path = input::join(&subchart.parent, &format!("charts/{}-{}.tgz", origin.chart, origin.version));
        let bytes = read(&archive_path(digest)).ok_or_else(|| not_fetched(&path))?;
        let metadata =
            ChartMetadata { name: origin.chart.clone(), version: origin.version.clone(), ..ChartMetadata::default() };
        pinned.push(Pinned { parent: &subchart.parent, metadata, bytes });
    }
    Ok(pinned)
}

/// Checks values before rendering, because a template can hash or encode ciphertext beyond recognition.
fn reject_ciphertext(helm: &Helm, chart: &Chart, files: &Files) -> Result<(), Vec<Defect>> {
    let given = helm.values_files.iter().map(String::as_str).chain(helm.values.iter().filter_map(Values::file));
    let given = given.filter(|path| files.get(*path).is_some_and(|bytes| sops::in_yaml(bytes)));
    let mut defects: Vec<Defect> = given.map(|path| at_file(path, sops::REFUSAL)).collect();
    let own =
        chart.in_each("values.yaml").filter(|(path, bytes)| path.ends_with("values.yaml") && sops::in_yaml(bytes));
    defects.extend(own.map(|(path, _)| chart.defect(path, 0, sops::REFUSAL.into())));
    for field in helm.values.iter().filter_map(|values| sops::find(&values.plain()?)) {
        defects.push(chart.defect("Chart.yaml", 0, format!("the inline value {field} {}", sops::REFUSAL)));
    }
    ok_if_empty(defects)
}

/// Rejects Git LFS pointers in every file that Helm loads, because a template can read any of them.
fn reject_lfs_pointers(chart: &Chart) -> Result<(), Vec<Defect>> {
    let pointers = chart.files.iter().filter(|(path, bytes)| input::is_lfs_pointer(bytes) && !chart.is_ignored(path));
    let message = format!("{}, or list it in .helmignore", input::LFS_POINTER_ERROR);
    let defects: Vec<Defect> = pointers.map(|(path, _)| chart.defect(path, 1, message.clone())).collect();
    ok_if_empty(defects)
}

fn calls(bytes: &[u8], message: &[&'static str]) -> Vec<(u32, &'static str)> {
    scan::calls(&String::from_utf8_lossy(bytes), message)
}

fn write_values(work_dir: &WorkDir, layers: &[Vec<u8>]) -> std::io::Result<()> {
    layers.iter().enumerate().try_for_each(|(number, bytes)| work_dir.write_input(&values_path(number), bytes))
}

fn values_path(number: usize) -> String {
    format!("values/{number:04}.yaml")
}

/// Helm has this flag since 3.16.
fn schema_argument(runner: Runner<'_>) -> Option<String> {
    let version = runner.skips_schema.then(|| runner.programs.helm_version())??;
    let has_flag = version.split('.').map_while(|part| part.parse::<u32>().ok()).ge([3, 16]);
    has_flag.then(|| "--skip-schema-validation".to_owned())
}

fn arguments(input: &RenderInput, helm: &Helm, chart: &str, api_versions: &[&str]) -> Vec<String> {
    let namespace = input.settings.namespace.as_deref().unwrap_or("default");
    let mut args = vec!["template".to_owned()];
    args.extend((!helm.skip_crds).then(|| "--include-crds".to_owned()));
    args.extend(helm.skip_hooks.then(|| "--no-hooks".to_owned()));
    args.extend(["--namespace".to_owned(), namespace.to_owned()]);
    if !helm.kube_version.is_empty() {
        args.extend(["--kube-version".to_owned(), full_version(&helm.kube_version)]);
    }
    args.extend(["--api-versions".to_owned(), api_versions.join(",")]);
    let values = helm.values_files.len() + helm.values.len();
    args.extend((0..values).flat_map(|number| ["--values".to_owned(), values_path(number)]));
    // `--` keeps a release name from being parsed as a flag.
    args.extend(["--".to_owned(), helm.release.clone(), chart.to_owned()]);
    args
}

/// A cluster reports three numbers, and Helm has not added the third since 3.19.
fn full_version(version: &str) -> String {
    if version.matches('.').count() == 1 { format!("{version}.0") } else { version.to_owned() }
}

/// Writes the chart to the work directory, with some templates replaced or added.
fn write_chart(work_dir: &WorkDir, chart: &Chart, replaced: &BTreeMap<String, String>) -> Result<(), Failure> {
    let written = chart
        .packed(replaced)
        .and_then(|files| files.iter().try_for_each(|(path, bytes)| work_dir.write_input(path, bytes)));
    written.map_err(|error| Failure::Start(format!("cannot write its input: {error}")))
}

fn render_error(failure: &Failure, chart: &Chart, work_dir: &WorkDir, file: &str) -> RenderError {
    let Failure::Stderr(text) = failure else { return run_error(Tool::Helm, file, failure) };
    let message = diagnostics::message(&work_dir.strip(text));
    if let Some((helm_path, line)) = diagnostics::location(text) {
        return vec![chart.defect(&chart.path_of(&helm_path), line, message)].into();
    }
    // Errors in chart files other than templates.
    let own = [("values.schema.json", "specifications of the schema"), ("values.yaml", "values.yaml")];
    let own = own.into_iter().find(|(_, message)| text.contains(message)).map(|(name, _)| name);
    match own.filter(|name| chart.files.contains_key(*name)) {
        Some(name) => vec![chart.defect(name, diagnostics::yaml_line(text), message)].into(),
        None if text.contains("chart requires kubeVersion") => {
            let remedy =
                "a chart sees only the minor version, so set render.kubeVersion if the clusters are new enough";
            vec![chart.defect("Chart.yaml", 0, format!("{message}; {remedy}"))].into()
        }
        None => vec![chart.defect("Chart.yaml", 0, message)].into(),
    }
}

/// Parses Helm's output. Its `# Source:` comments name the template of each document.
fn parse(output: &[u8], chart: &Chart, notes: &mut Vec<Defect>) -> Result<Vec<Manifest>, Vec<Defect>> {
    let text = String::from_utf8_lossy(output);
    let sources: BTreeMap<u32, &str> =
        (1..).zip(text.lines()).filter_map(|(line, text)| Some((line, text.strip_prefix("# Source: ")?))).collect();
    let file_of = |line| {
        let helm_path = sources.range(..=line).next_back().map_or("", |(_, helm_path)| *helm_path);
        chart.defect(&chart.path_of(helm_path.trim()), 0, String::new()).file
    };
    output::read_chart(output, file_of, notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_values_in_order() {
        let mut input = RenderInput::default();
        input.settings.namespace = Some("shop".into());
        let helm = Helm {
            release: "web".into(),
            values_files: vec!["a.yaml".into()],
            values: vec![Values::Plain(serde_json::Map::new())],
            kube_version: "1.33".into(),
            ..Helm::default()
        };
        let message = "template --include-crds --namespace shop --kube-version 1.33.0 --api-versions x/v1 \
                     --values values/0000.yaml --values values/0001.yaml -- web chart";
        assert_eq!(arguments(&input, &helm, "chart", &["x/v1"]).join(" "), message);
    }
}

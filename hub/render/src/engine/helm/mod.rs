//! `helm template`, as a rendering: its input laid out, its output read, and the same twice.

mod archive;
mod builtin_apis;
pub(crate) mod capabilities;
mod chart;
mod diagnostics;
mod ignore;
mod scan;

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use hub_core::desired::{Chart as Where, Helm, RenderInput, sops};
use hub_core::source::catalog::Defect;
use hub_core::source::catalog::spec::Lookup;
use hub_core::source::yaml::{self, Data};
use serde_json::Value as Json;

use crate::engine::early_binding::Early;
use crate::engine::input::{self, Files, Read, archive_path, below};
use crate::engine::manifests::at_file;
use crate::engine::providers;
use crate::error::Unrendered;
use crate::exec::{Failure, Runs, Tool, Work};
use crate::manifest::document::Placed;
use crate::manifest::output;
use crate::render::{failed, not_laid_out};
use archive::Room;
use capabilities::Capabilities;
use chart::{Chart, Place};
use ignore::Ignored;

/// Where the chart is laid out.
const CHART: &str = "chart";
/// Between two renderings of a chart that asks for the time, which is mostly written in seconds.
const CLOCK_STEP: Duration = Duration::from_millis(1_100);

/// The objects of a chart.
///
/// # Errors
/// All that is wrong with the chart, its values, or Helm.
pub(crate) fn objects(
    runs: Runs<'_>,
    input: &RenderInput,
    helm: &Helm,
    read: Read<'_>,
    notes: &mut Vec<Defect>,
    generated: &mut crate::GeneratedValues,
) -> Result<Vec<Placed>, Unrendered> {
    let place = match &helm.chart {
        Where::Folder(folder) => Place::Folder(folder.clone()),
        Where::Archive { digest, .. } => Place::Archive(archive_path(digest)),
    };
    let (Place::Folder(file) | Place::Archive(file)) = &place;
    runs.programs.require(Tool::Helm, file)?;
    // Packed charts and values are read before there is a chart that could say where they lie.
    let mut files =
        input::collect(input, read, |path| path.ends_with(".tgz") || helm.values_files.iter().any(|one| one == path))?;
    add_subcharts(input, &mut files, read)?;
    let own = match &place {
        Place::Folder(folder) => below(&files, folder).map(|(path, bytes)| (path.to_owned(), bytes.clone())).collect(),
        Place::Archive(path) => {
            let bytes = read(path).ok_or_else(|| not_fetched(path))?;
            let unpacked = archive::unpack(&bytes, &mut Room::default());
            unpacked.map_err(|why| vec![at_file(path, why)])?
        }
    };
    let mut chart = Chart::of(place.clone(), own, &files)?;
    refuse_pointers(&chart)?;
    refuse_ciphertext(helm, &chart, &files)?;
    check_lookups(helm, &chart, notes)?;
    let mut capabilities = Capabilities::of(helm, &chart);
    if capabilities.has_open_questions() {
        capabilities.provide(providers::apis(runs, input, read)?, &chart);
    }
    capabilities.hide_unserved(&mut chart);
    let work = runs.programs.work().map_err(|failure| failed(Tool::Helm, file, &failure))?;
    lay_out(&work, input, helm, &chart, &files)?;
    let run_with = |capabilities: &Capabilities| {
        let args = arguments(input, helm, &capabilities.list());
        let printed = runs.run(Tool::Helm, input.tools.helm.as_deref(), &work, args);
        printed.map_err(|failure| complain(&failure, &chart, &work, file))
    };
    if capabilities.depends_on_subcharts() {
        capabilities.keep_rendered(&parse(&run_with(&capabilities)?, &chart, &mut Vec::new())?);
    }
    let run = || run_with(&capabilities);
    let once = run()?;
    if chart.templates().any(|(_, bytes)| !calls(bytes, &["now", "ago"]).is_empty()) {
        thread::sleep(CLOCK_STEP);
    }
    let again = run()?;
    let mut objects = parse(&once, &chart, notes)?;
    notes.extend(capabilities.notes(&chart, &objects));
    if once != again {
        let second = parse(&again, &chart, &mut Vec::new())?;
        notes.extend(crate::generated::mask(&mut objects, &second, generated).map_err(|defect| vec![defect])?);
    }
    Ok(objects)
}

/// The version of a packed chart.
pub(crate) fn version_of(archive: &[u8]) -> Option<String> {
    let files = archive::unpack(archive, &mut Room::default()).ok()?;
    match &yaml::read(files.get("Chart.yaml")?).ok()?.first()?.root.get("version")?.data {
        Data::Text(version) | Data::Number(_, version) => Some(version.clone()),
        _ => None,
    }
}

fn not_fetched(path: &str) -> Unrendered {
    Unrendered::passing(at_file(path, "the chart is not there"))
}

/// Puts pinned dependencies where `helm dependency build` would. A chart that is already in `charts/` wins.
fn add_subcharts(input: &RenderInput, files: &mut Files, read: Read<'_>) -> Result<(), Unrendered> {
    let mut vendored = BTreeMap::new();
    for subchart in &input.additions.subcharts {
        let Where::Archive { origin, digest, .. } = &subchart.chart else { continue };
        let names = vendored.entry(&subchart.parent).or_insert_with(|| chart::vendored_names(files, &subchart.parent));
        if !names.contains(&origin.chart) {
            let path = input::join(&subchart.parent, &format!("charts/{}-{}.tgz", origin.chart, origin.version));
            let bytes = read(&archive_path(digest)).ok_or_else(|| not_fetched(&path))?;
            files.insert(path, bytes);
        }
    }
    Ok(())
}

/// Checks values before rendering, because a template can hash or encode ciphertext beyond recognition.
fn refuse_ciphertext(helm: &Helm, chart: &Chart, files: &Files) -> Result<(), Vec<Defect>> {
    let given = helm.values_files.iter().filter(|path| files.get(*path).is_some_and(|bytes| sops::in_yaml(bytes)));
    let mut defects: Vec<Defect> = given.map(|path| at_file(path, sops::REFUSAL)).collect();
    let own =
        chart.in_each("values.yaml").filter(|(path, bytes)| path.ends_with("values.yaml") && sops::in_yaml(bytes));
    defects.extend(own.map(|(path, _)| chart.defect(path, 0, sops::REFUSAL.into())));
    for field in helm.values.iter().filter_map(|values| sops::find(&Json::Object(values.clone()))) {
        defects.push(chart.defect("Chart.yaml", 0, format!("the inline value {field} {}", sops::REFUSAL)));
    }
    if defects.is_empty() { Ok(()) } else { Err(defects) }
}

/// Pointers of Git LFS among what Helm loads: a template may ask for any file of its chart.
fn refuse_pointers(chart: &Chart) -> Result<(), Vec<Defect>> {
    let ignored = Ignored::of(|path| chart.files.get(path).map(AsRef::as_ref));
    let pointers = chart.files.iter().filter(|(path, bytes)| input::is_pointer(bytes) && !ignored.has(path));
    let message = format!("{}, or leave it out with .helmignore", input::POINTER);
    let defects: Vec<Defect> = pointers.map(|(path, _)| chart.defect(path, 1, message.clone())).collect();
    if defects.is_empty() { Ok(()) } else { Err(defects) }
}

fn calls(bytes: &[u8], words: &[&'static str]) -> Vec<(u32, &'static str)> {
    scan::calls(&String::from_utf8_lossy(bytes), words)
}

fn check_lookups(helm: &Helm, chart: &Chart, notes: &mut Vec<Defect>) -> Result<(), Vec<Defect>> {
    let found = |message: &'static str| {
        chart.templates().flat_map(move |(path, bytes)| {
            calls(bytes, &["lookup"]).into_iter().map(move |(line, _)| chart.defect(path, line, message.into()))
        })
    };
    if helm.lookup == Lookup::Refuse {
        let defects: Vec<Defect> =
            found("calls lookup, which the bundle refuses; set `lookup: empty` to allow it").collect();
        return if defects.is_empty() { Ok(()) } else { Err(defects) };
    }
    if !helm.is_lookup_explicit {
        let message = "lookup returns nothing, as with `helm template`; pass existing objects through values if needed";
        notes.extend(found(message).next().map(Defect::as_note));
    }
    Ok(())
}

fn values_path(number: usize) -> String {
    format!("values/{number:04}.yaml")
}

fn arguments(input: &RenderInput, helm: &Helm, api_versions: &[&str]) -> Vec<String> {
    let namespace = input.settings.namespace.as_deref().unwrap_or("default");
    let mut args = vec!["template".to_owned()];
    args.extend((!helm.skip_crds).then(|| "--include-crds".to_owned()));
    args.extend(helm.skip_hooks.then(|| "--no-hooks".to_owned()));
    args.extend(["--namespace".to_owned(), namespace.to_owned()]);
    if !helm.kube_version.is_empty() {
        args.extend(["--kube-version".to_owned(), helm.kube_version.clone()]);
    }
    args.extend(["--api-versions".to_owned(), api_versions.join(",")]);
    let values = helm.values_files.len() + helm.values.len();
    args.extend((0..values).flat_map(|number| ["--values".to_owned(), values_path(number)]));
    // No name is taken for a flag.
    args.extend(["--".to_owned(), helm.release.clone(), CHART.to_owned()]);
    args
}

/// Writes the chart and the values, in which early variables are bound.
fn lay_out(work: &Work, input: &RenderInput, helm: &Helm, chart: &Chart, files: &Files) -> Result<(), Unrendered> {
    let early = Early::of(&input.early).with_syntax(&input.settings.binds);
    let mut laid: BTreeMap<String, Vec<u8>> = BTreeMap::new();
    for (number, path) in helm.values_files.iter().enumerate() {
        let Some(bytes) = files.get(path) else {
            return Err(vec![at_file(path, "is named as a file of values, and is not in the source")].into());
        };
        let bound = if early.may_be_in(bytes) {
            early.values_file(bytes).map_err(|(line, why)| vec![Defect { line, ..at_file(path, why) }])?
        } else {
            bytes.to_vec()
        };
        laid.insert(values_path(number), bound);
    }
    for (number, values) in (helm.values_files.len()..).zip(&helm.values) {
        let bound = early.json(&Json::Object(values.clone()));
        let bound = bound.map_err(|why| vec![at_file(&input.path, format!("values of the bundle: {why}"))])?;
        laid.insert(values_path(number), bound.to_string().into_bytes());
    }
    let chart = chart.files.iter().map(|(path, bytes)| (format!("{CHART}/{path}"), bytes.as_ref()));
    let values = laid.iter().map(|(path, bytes)| (path.clone(), bytes.as_slice()));
    for (path, bytes) in chart.chain(values) {
        work.lay_out(&path, bytes).map_err(|error| not_laid_out(&input.path, Tool::Helm, &error))?;
    }
    Ok(())
}

fn complain(failure: &Failure, chart: &Chart, work: &Work, file: &str) -> Unrendered {
    let Failure::Complaint(text) = failure else { return failed(Tool::Helm, file, failure) };
    let words = diagnostics::words(&work.strip(text));
    if let Some((called, line)) = diagnostics::place(text) {
        return vec![chart.defect(&chart.path_of(&called), line, words)].into();
    }
    // The chart's own files that are no templates.
    let own = [("values.schema.json", "specifications of the schema"), ("values.yaml", "values.yaml")];
    let own = own.into_iter().find(|(_, words)| text.contains(words)).map(|(name, _)| name);
    match own.filter(|name| chart.files.contains_key(*name)) {
        Some(name) => vec![chart.defect(name, diagnostics::yaml_line(text), words)].into(),
        None => vec![chart.defect("Chart.yaml", 0, words)].into(),
    }
}

/// Reads what Helm printed; comments say which template each document comes from.
fn parse(printed: &[u8], chart: &Chart, notes: &mut Vec<Defect>) -> Result<Vec<Placed>, Vec<Defect>> {
    let text = String::from_utf8_lossy(printed);
    let sources: BTreeMap<u32, &str> =
        (1..).zip(text.lines()).filter_map(|(line, text)| Some((line, text.strip_prefix("# Source: ")?))).collect();
    let file_of = |line| {
        let called = sources.range(..=line).next_back().map_or("", |(_, called)| *called);
        chart.defect(&chart.path_of(called.trim()), 0, String::new()).file
    };
    output::read_chart(printed, file_of, notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_order() {
        let mut input = RenderInput::default();
        input.settings.namespace = Some("shop".into());
        let helm = Helm {
            release: "web".into(),
            values_files: vec!["a.yaml".into()],
            values: vec![serde_json::Map::new()],
            kube_version: "1.33".into(),
            ..Helm::default()
        };
        let words = "template --include-crds --namespace shop --kube-version 1.33 --api-versions x/v1 \
                     --values values/0000.yaml --values values/0001.yaml -- web chart";
        assert_eq!(arguments(&input, &helm, &["x/v1"]).join(" "), words);
    }
}

//! Translates the chart and values of a Fleet bundle, and the templates in those values.

use serde_json::Value as Json;

use super::content::{Reader, last};
use crate::finding::Level;
use crate::object::Field;
use crate::paths::{base_name, child, join, label, public_url};
use crate::unit::{Chart, Engine, Unit};
use crate::values::{self, Values, visit_strings};

/// Returns whether the bundle has a chart.
pub(super) fn read(reader: &Reader<'_>, layers: &[Field<'_>], unit: &mut Unit) -> bool {
    let (release, release_field) = last(layers, "helm.releaseName");
    let Some(chart) = chart(reader, layers, unit) else {
        for field in layers.iter().flat_map(|layer| ["helm.values", "helm.valuesFiles"].map(|path| layer.get(path))) {
            if field.exists() {
                reader.context.note(&field, Level::Note, "the bundle has no chart, so it has no effect");
            }
        }
        return false;
    };
    // Fleet shortens longer names with a hash.
    let release = release.or(reader.full_name.clone().filter(|name| name.len() <= 53)).unwrap_or_else(|| {
        let advice = "the release name comes from the GitRepo and is not known here; copy it from `helm list` to \
                      `render.helm.releaseName`";
        unit.block(&release_field, advice);
        label(base_name(reader.folder))
    });
    unit.engine = Engine::Helm { chart, release };
    let repository = &reader.context.repository;
    let is_literal = layers.iter().filter(|layer| layer.get("helm.disablePreProcess").is_true()).count() > 0;
    for layer in layers {
        let inline = layer.get("helm.values");
        add_values(unit, &inline, inline.map(), is_literal);
        // Unlike in Drover, files win over inline values.
        for field in layer.get("helm.valuesFiles").items() {
            let file = join(reader.folder, &field.text().unwrap_or_default()).filter(|file| repository.has_file(file));
            let text = file.as_ref().map(|file| repository.text(file)).unwrap_or_default();
            match (file, values::parse(&text)) {
                (Some(_), Some(parsed)) if has_templates(&text) => add_values(unit, &field, parsed, is_literal),
                (Some(file), Some(parsed)) => {
                    values::remove(&mut unit.values, &parsed);
                    unit.values_files.push(file);
                }
                _ => unit
                    .block(&field, "the file is missing or not a YAML map; correct it, and list it in `valuesFiles`"),
            }
        }
    }
    let files = unit.engine.folder().map(|folder| repository.below(folder)).unwrap_or_default();
    let is_reader =
        |path: &str| repository.chart_of_template(path).is_some() && repository.text(path).contains(".global.fleet");
    if let Some((file, _)) = files.iter().find(|(path, _)| is_reader(path)) {
        let advice =
            format!("{file} reads global.fleet, which Fleet adds; set it in the values, with ${{cluster.labels.KEY}}");
        unit.blockers.push(crate::finding::Finding {
            level: Level::Disabled,
            place: layers[0].place(),
            message: advice,
        });
    }
    true
}

fn chart(reader: &Reader<'_>, layers: &[Field<'_>], unit: &mut Unit) -> Option<Chart> {
    let context = reader.context;
    let [(name, name_field), (repo, _), (version, version_field)] =
        ["helm.chart", "helm.repo", "helm.version"].map(|path| last(layers, path));
    let is_oci = |url: &&String| url.starts_with("oci://");
    let whole_url = name.as_ref().filter(is_oci).or(repo.as_ref().filter(is_oci).filter(|_| name.is_none()));
    let split = whole_url.and_then(|url| url.trim_end_matches('/').rsplit_once('/'));
    let published = split.map(|(url, name)| (url.to_owned(), name.to_owned())).or(repo.clone().zip(name.clone()));
    if let Some((url, name)) = published {
        let chart = Chart::Published { url, name, version: version.unwrap_or_default(), credentials: None };
        return Some(context.published(unit, &version_field, chart));
    }
    let folder = join(reader.folder, name.as_deref().unwrap_or_default());
    if let Some(folder) = folder.filter(|folder| context.repository.has_chart(folder)) {
        return Some(Chart::Folder(folder));
    }
    let (name, folder) = (public_url(&name?), child(reader.folder, "chart"));
    let advice = format!("{name} is neither a chart's folder here nor in a chart repository; unpack it into {folder}");
    unit.block(&name_field, &advice);
    Some(Chart::Folder(folder))
}

const LABEL_VALUE: &str = "global.fleet.clusterLabels.";

fn has_templates(text: &str) -> bool {
    text.contains("${") || text.contains(LABEL_VALUE)
}

fn add_values(unit: &mut Unit, field: &Field<'_>, values: Values, is_literal: bool) {
    let (mut values, mut unsupported) = (Json::from(values), Vec::new());
    visit_strings(&mut values, "", &mut |pointer, value| {
        let text = value.as_str().unwrap_or_default();
        match text.strip_prefix(LABEL_VALUE) {
            Some(key) => *value = format!("${{cluster.labels.{key}}}").into(),
            None if is_literal => {}
            None => match template(text) {
                Some(text) => *value = text.into(),
                None => unsupported.push(pointer.to_owned()),
            },
        }
    });
    if !unsupported.is_empty() {
        let advice = "only a cluster's name and labels are translated; use `variables` or `overrides` for";
        unit.block(field, &format!("{advice} the template in {}", unsupported.join(", ")));
    }
    values::merge(&mut unit.values, values.as_object().unwrap_or(&Values::new()));
}

/// Rewrites references to the cluster's name and labels. `None` if there is any other template.
fn template(mut rest: &str) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        let (expression, after) = after.split_once('}')?;
        let name = match expression.split_whitespace().collect::<Vec<_>>()[..] {
            [".ClusterName"] => "name".to_owned(),
            [word] => format!("labels.{}", word.strip_prefix(".ClusterLabels.")?),
            ["index" | "get", ".ClusterLabels", key] => format!("labels.{}", key.trim_matches(['"', '`'])),
            _ => return None,
        };
        text += &format!("{before}${{cluster.{name}}}");
        rest = after;
    }
    Some(text + rest)
}

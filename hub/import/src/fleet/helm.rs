//! Translates the chart and values of a Fleet bundle, and the templates in those values.

use serde_json::{Value as Json, json};

use super::clusters::WORKSPACE_LABEL;
use super::content::{Reader, last};
use super::keys;
use crate::finding::{Cause, Finding, Level};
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
    let release = release.or(reader.release.clone()).unwrap_or_else(|| {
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
        add_values(reader, unit, &inline, inline.map(), is_literal);
        // Unlike in Drover, files win over inline values.
        for field in layer.get("helm.valuesFiles").items() {
            let file = join(reader.folder, &field.text().unwrap_or_default()).filter(|file| repository.has_file(file));
            let text = file.as_ref().and_then(|file| repository.exact_text(file));
            match (file, text.and_then(values::parse)) {
                (Some(_), Some(parsed)) if text.is_some_and(has_templates) => {
                    add_values(reader, unit, &field, parsed, is_literal)
                }
                (Some(file), Some(parsed)) => {
                    values::remove(&mut unit.values, &parsed);
                    unit.values_files.push(file);
                }
                _ => unit.block(
                    &field,
                    "the file is missing or not a YAML map in UTF-8; correct it, and list it in `valuesFiles`",
                ),
            }
        }
    }
    let files = unit.engine.folder().map(|folder| repository.below(folder)).unwrap_or_default();
    let is_reader =
        |path: &str| repository.chart_of_template(path).is_some() && repository.text(path).contains(".global.fleet");
    if let Some((file, _)) = files.iter().find(|(path, _)| is_reader(path)) {
        let advice =
            format!("{file} reads global.fleet, which Fleet adds; set it in the values, with ${{cluster.labels.KEY}}");
        let place = layers[0].place();
        unit.blockers.push(Finding { level: Level::Disabled, place, message: advice, cause: Cause::Values });
    }
    true
}

fn chart(reader: &Reader<'_>, layers: &[Field<'_>], unit: &mut Unit) -> Option<Chart> {
    let context = reader.context;
    let [(name, name_field), (repo, repo_field), (version, version_field)] =
        ["helm.chart", "helm.repo", "helm.version"].map(|path| last(layers, path));
    let is_oci = |url: &&String| url.starts_with("oci://");
    let name_is_url = name.as_ref().is_some_and(|name| is_oci(&name));
    let whole_url = name.as_ref().filter(is_oci).or(repo.as_ref().filter(is_oci).filter(|_| name.is_none()));
    let split = whole_url.and_then(|url| url.trim_end_matches('/').rsplit_once('/'));
    let published = split.map(|(url, name)| (url.to_owned(), name.to_owned())).or(repo.clone().zip(name.clone()));
    if let Some((url, name)) = published {
        let chart = Chart::Published { url, name, version: version.unwrap_or_default(), credentials: None };
        let url_field = if name_is_url { &name_field } else { &repo_field };
        return Some(context.published(unit, url_field, &version_field, chart));
    }
    let folder = join(reader.folder, name.as_deref().unwrap_or_default());
    if let Some(folder) = folder.filter(|folder| context.repository.has_chart(folder)) {
        return Some(Chart::Folder(context.repository.real(&folder)));
    }
    let name = name?;
    if let Some(chart) = download(&name) {
        let text = "`drover lock` pins it, and only `drover lock --update` fetches it again";
        context.report([name_field.finding(Level::Note, text).because(Cause::Source)]);
        return Some(chart);
    }
    let (name, folder) = (public_url(&name), child(reader.folder, "chart"));
    let advice = format!("{name} is neither a chart's folder here nor in a chart repository; unpack it into {folder}");
    unit.blockers.push(name_field.finding(Level::Disabled, &advice).because(Cause::Source));
    Some(Chart::Folder(folder))
}

/// A chart at a URL of go-getter: an archive, or a folder in Git. `None` for other forms, and if it has credentials.
fn download(text: &str) -> Option<Chart> {
    let is_archive = [".tgz", ".tar.gz"].iter().any(|end| text.ends_with(end));
    if is_archive && text.starts_with("http") {
        return (public_url(text) == text).then(|| Chart::Exact(json!({"url": text})));
    }
    let (url, revision) = match text.split_once('?') {
        Some((url, query)) => (url, Some(query.strip_prefix("ref=").filter(|rest| !rest.contains('&'))?)),
        None => (text, None),
    };
    let (git, path) = if let Some(rest) = url.strip_prefix("github.com/") {
        let mut parts = rest.splitn(3, '/');
        (format!("https://github.com/{}/{}", parts.next()?, parts.next()?), parts.next())
    } else {
        let url = url.strip_prefix("git::").or(Some(url).filter(|url| url.starts_with("git@")))?;
        let split = url.rsplit_once("//").filter(|(before, _)| !before.ends_with(':'));
        (split.map_or(url, |(git, _)| git).to_owned(), split.map(|(_, path)| path))
    };
    let has_credentials = git.trim_start_matches("ssh://").trim_start_matches("git@").contains('@');
    let path = path.map(|path| path.trim_matches('/')).filter(|path| !path.is_empty());
    (!has_credentials).then(|| Chart::Remote(json!({"git": git, "ref": revision, "path": path})))
}

const LABEL_VALUE: &str = "global.fleet.clusterLabels.";

fn has_templates(text: &str) -> bool {
    text.contains("${") || text.contains(LABEL_VALUE)
}

fn add_values(reader: &Reader<'_>, unit: &mut Unit, field: &Field<'_>, values: Values, is_literal: bool) {
    let (mut values, mut unsupported) = (Json::from(values), Vec::new());
    if !is_literal {
        keys::fill(reader.context, unit, field, &mut values, |key| template(key, reader.cluster_name.as_deref()));
    }
    visit_strings(&mut values, "", &mut |pointer, value| {
        let text = value.as_str().unwrap_or_default();
        match text.strip_prefix(LABEL_VALUE) {
            Some(key) => *value = format!("${{cluster.labels.{key}}}").into(),
            None if is_literal => {}
            None => match template(text, reader.cluster_name.as_deref()) {
                Some(text) => *value = with_type(reader, unit, field, text).into(),
                None => unsupported.push(pointer.to_owned()),
            },
        }
    });
    if !unsupported.is_empty() {
        let advice = "only a cluster's name and labels are translated; use `variables` or `overrides` for";
        let finding = field.finding(Level::Disabled, &format!("{advice} the template in {}", unsupported.join(", ")));
        unit.blockers.push(finding.because(Cause::Template));
    }
    values::merge(&mut unit.values, values.as_object().unwrap_or(&Values::new()));
}

/// Fleet parses the values after it has filled them in, so a label that is a whole value can be a number or a boolean.
fn with_type(reader: &Reader<'_>, unit: &mut Unit, field: &Field<'_>, text: String) -> String {
    let key = text.strip_prefix("${cluster.labels.").and_then(|rest| rest.strip_suffix('}'));
    let Some(key) = key.filter(|key| !key.contains('}') && *key != WORKSPACE_LABEL) else { return text };
    let clusters = reader.context.known_clusters();
    let labels = clusters.values().filter(|labels| unit.targets(labels)).filter_map(|labels| labels.get(key));
    let types: Vec<_> = labels.map(|label| type_suffix(label)).collect();
    match types.first() {
        Some(Some(suffix)) if types.iter().all(|other| *other == Some(*suffix)) => {
            return format!("${{cluster.labels.{key}{suffix}}}");
        }
        Some(_) => {
            let advice =
                format!("the label {key} is not always text, true or false, or a number; set the value in `overrides`");
            unit.blockers.push(field.finding(Level::Disabled, &advice).because(Cause::Template));
        }
        None => {
            let advice = format!("the label {key} is taken as text; add it to the Clusters, and import with --update");
            reader.context.report([field.finding(Level::Note, &advice).because(Cause::Template)]);
        }
    }
    text
}

/// `None` for what only YAML reads as a number or a boolean.
fn type_suffix(label: &str) -> Option<&'static str> {
    const WORDS: [&str; 9] = ["true", "false", "yes", "no", "y", "n", "on", "off", "null"];
    match serde_json::from_str(label) {
        Ok(Json::Bool(_)) => Some("|bool"),
        Ok(Json::Number(_)) => Some("|json"),
        _ if WORDS.contains(&&*label.to_lowercase()) || label.parse().is_ok_and(f64::is_finite) => None,
        _ => Some(""),
    }
}

/// Rewrites string constants, and references to the cluster's name and labels. `None` if there is any other template.
fn template(mut rest: &str, cluster_name: Option<&str>) -> Option<String> {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        text += before;
        let after = after.trim_start();
        if let Some(quote) = after.chars().next().filter(|quote| matches!(quote, '`' | '"')) {
            let (constant, after) = after[1..].split_once(quote)?;
            // Drover would bind the first, and the second may be an escape.
            if constant.contains("${cluster.") || constant.contains('\\') {
                return None;
            }
            text += constant;
            rest = after.trim_start().strip_prefix('}')?;
            continue;
        }
        let (expression, after) = after.split_once('}')?;
        let reference = |key: &str| format!("${{cluster.labels.{key}}}");
        text += &match expression.split_whitespace().collect::<Vec<_>>()[..] {
            [".ClusterName"] => cluster_name.unwrap_or("${cluster.name}").to_owned(),
            [".ClusterNamespace"] => reference(WORKSPACE_LABEL),
            [word] if !word.contains('|') => reference(word.strip_prefix(".ClusterLabels.")?),
            ["index" | "get", ".ClusterLabels", key] => {
                reference(key.strip_prefix(['"', '`'])?.strip_suffix(['"', '`'])?)
            }
            _ => return None,
        };
        rest = after;
    }
    Some(text + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_chart_urls_without_credentials() {
        for (url, git) in [
            ("github.com/a/b/charts/web?ref=v1", "https://github.com/a/b"),
            ("git::https://example.com/b.git//charts/web?ref=v1", "https://example.com/b.git"),
            ("git@example.com:a/b//charts/web?ref=v1", "git@example.com:a/b"),
        ] {
            assert_eq!(download(url), Some(Chart::Remote(json!({"git": git, "ref": "v1", "path": "charts/web"}))));
        }
        for url in ["https://me:pw@h/a.tgz", "git::https://me:pw@h/a", "git@h:a?ref=v1&sshkey=k", "./chart"] {
            assert_eq!(download(url), None, "{url}");
        }
    }

    #[test]
    fn translates_constants_and_names() {
        assert_eq!(template("${`${KEY}`}-${ .ClusterName }", Some("local")).as_deref(), Some("${KEY}-local"));
        for text in ["${ `a` | upper }", "${.ClusterLabels.a|upper}", "${`${cluster.name}`}"] {
            assert_eq!(template(text, None), None, "{text}");
        }
    }
}

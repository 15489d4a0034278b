//! Translates one source of an Application: a directory, a chart or a kustomization.

use globset::Glob;
use serde_json::{Value as Json, json};

use super::{build_variables, plugin, remote, source_files};
use crate::bundles::compact;
use crate::context::Context;
use crate::finding::{Cause, Finding, Level};
use crate::object::Field;
use crate::paths::{child, join};
use crate::repository::is_manifest_name;
use crate::unit::{Chart, Engine, Unit};
use crate::{inspect, overlay, values};

/// `all` are the Application's sources, to which values files can refer.
pub(super) fn read(
    context: &Context<'_>,
    source: &Field<'_>,
    all: &[Field<'_>],
    unit: &mut Unit,
) -> Result<(), Finding> {
    let (url_field, revision) = (source.get("repoURL"), source.get("targetRevision"));
    let url = url_field.text().ok_or_else(|| source.skip("it has no repoURL; add one and import again"))?;
    source.get("ref").text();
    if source.get("plugin").exists() {
        return with_plugin(context, source, &url, unit);
    }
    if let Some(name) = source.get("chart").text() {
        if name == "argocd-apps" {
            return Err(source.get("chart").skip("it creates Applications; save its output here and import again"));
        }
        source.get("path").text();
        let url = if url.contains("://") { url } else { format!("oci://{url}") };
        let chart = Chart::Published { url, name, version: revision.text().unwrap_or_default(), credentials: None };
        let chart = context.published(unit, &url_field, &revision, chart);
        helm(context, &source.get("helm"), all, chart, unit);
        plugin::check_discovery(context, source, None, unit);
        return Ok(());
    }
    if url.starts_with("oci://") || context.check_repository(&url_field, &url).is_err() {
        elsewhere(context, source, all, &url, unit);
        plugin::check_discovery(context, source, None, unit);
        return Ok(());
    }
    unit.blockers.extend(context.check_revision(&revision));
    let path = source.get("path");
    let folder = context.folder(&path, &path.text().unwrap_or_default())?;
    let Some(overridden) = source_files::apply(context, source, &folder, unit) else {
        return local(context, source, all, folder, unit);
    };
    local(context, &overridden.root(), all, folder, unit)?;
    unit.blockers.extend(context.unread(&overridden, super::application::RULES));
    Ok(())
}

/// Reads a source whose files are in this repository.
fn local(
    context: &Context<'_>,
    source: &Field<'_>,
    all: &[Field<'_>],
    folder: String,
    unit: &mut Unit,
) -> Result<(), Finding> {
    let (path, repository) = (source.get("path"), &context.repository);
    plugin::check_discovery(context, source, Some(&folder), unit);
    // Argo CD drops options that only spell out defaults, and then looks at the files.
    let is_set = |key: &str| !source.get(key).is_off();
    let has_kustomization = repository.kustomization(&folder).is_some();
    let recurse = source.get("directory.recurse");
    if recurse.flag().is_some() && !is_set("directory") && (has_kustomization || repository.has_chart(&folder)) {
        unit.correct(&recurse, "read the folder as plain manifests");
    }
    if is_set("directory")
        || !(is_set("helm") || is_set("kustomize") || has_kustomization || repository.has_chart(&folder))
    {
        directory(context, source, &folder, unit)?;
    } else if is_set("helm") || !(is_set("kustomize") || has_kustomization) {
        let chart = repository.json(&child(&folder, "Chart.yaml"));
        if chart["dependencies"].as_array().into_iter().flatten().any(|one| one["name"] == "argocd-apps") {
            unit.block(
                &path,
                "its chart argocd-apps creates Applications; save its output here, and give it as a root",
            );
        }
        helm(context, &source.get("helm"), all, Chart::Folder(folder), unit);
    } else {
        unit.engine = Engine::Kustomize { folder: folder.clone() };
        kustomize(context, &source.get("kustomize"), &folder, unit);
    }
    Ok(())
}

fn with_plugin(context: &Context<'_>, source: &Field<'_>, url: &str, unit: &mut Unit) -> Result<(), Finding> {
    let (field, path) = (source.get("plugin"), source.get("path"));
    let is_here = context.check_repository(&source.get("repoURL"), url).is_ok() && !source.get("chart").exists();
    let folder = context.folder(&path, &path.text().unwrap_or_default()).ok();
    let Some(folder) = folder.filter(|folder| is_here && context.repository.kustomization(folder).is_some()) else {
        let advice = "plugins are not supported; commit their output or publish it as an OCI artifact, and deploy that";
        return Err(field.skip(advice).because(Cause::Plugin));
    };
    unit.engine = Engine::Kustomize { folder };
    unit.blockers.extend(context.check_revision(&source.get("targetRevision")));
    if field.get("name").text().is_some_and(|name| plugin::only_runs_kustomize(context, &name)) {
        context.report([field.finding(Level::Note, "not needed, as it only runs Kustomize").because(Cause::Plugin)]);
    } else {
        let advice = "enable the bundle if the plugin only runs `kustomize build`, with or without --enable-helm; or \
                      save its ConfigManagementPlugin here, and import again";
        unit.blockers.push(field.finding(Level::Disabled, advice).because(Cause::Plugin));
    }
    Ok(())
}

fn elsewhere(context: &Context<'_>, source: &Field<'_>, all: &[Field<'_>], url: &str, unit: &mut Unit) {
    let (options, revision) = (source.get("helm"), source.get("targetRevision"));
    if let Some((registry, name)) = url.rsplit_once('/').filter(|_| url.starts_with("oci://") && options.exists()) {
        source.get("path").text();
        let version = revision.text().unwrap_or_default();
        let chart = Chart::Published { url: registry.into(), name: name.into(), version, credentials: None };
        let chart = context.published(unit, &source.get("repoURL"), &revision, chart);
        return helm(context, &options, all, chart, unit);
    }
    let from = remote::from(context, source, url, unit);
    if options.exists() {
        return helm(context, &options, all, Chart::Remote(from), unit);
    }
    remote::detected(context, source, from, unit);
    let options = source.get("kustomize");
    let has_patch_files = options.get("patches").items().iter().any(|patch| patch.get("path").exists());
    if has_patch_files || ["components", "namePrefix", "nameSuffix"].iter().any(|key| options.get(key).exists()) {
        let advice = "these settings depend on the other repository's files; write a kustomization with a remote base";
        unit.blockers.push(options.finding(Level::Disabled, advice).because(Cause::Source));
    } else if options.exists() {
        kustomize(context, &options, "", unit);
    }
}

fn directory(context: &Context<'_>, source: &Field<'_>, folder: &str, unit: &mut Unit) -> Result<(), Finding> {
    let (repository, options) = (&context.repository, source.get("directory"));
    let is_recursive = options.get("recurse").is_true();
    let [included, excluded] = ["include", "exclude"].map(|key| options.get(key).text());
    // In Argo CD's globs, `*` also matches `/`.
    let matches =
        |pattern: &String, name: &str| Glob::new(pattern).is_ok_and(|glob| glob.compile_matcher().is_match(name));
    let mut files = repository.below(folder);
    files.retain(|(_, name)| {
        (is_recursive || !name.contains('/'))
            && included.as_ref().is_none_or(|pattern| matches(pattern, name))
            && !excluded.as_ref().is_some_and(|pattern| matches(pattern, name))
    });
    if let Some((file, _)) = files.iter().find(|(_, name)| name.ends_with(".jsonnet")) {
        let advice = format!("{file} is Jsonnet, which is not supported; commit its output, and deploy that folder");
        return Err(source.get("path").skip(&advice));
    }
    files.retain(|(path, name)| is_manifest_name(name) && !hub_desired::source::tree::is_declaration(path));
    let deep = |pattern: &String| match pattern.strip_suffix("/*") {
        Some(folder) => format!("{folder}/**"),
        None if is_recursive && pattern.starts_with('*') => format!("**/{pattern}"),
        None => pattern.clone(),
    };
    let mut include: Vec<String> = included.iter().map(deep).collect();
    if include.is_empty() && !is_recursive {
        include.push("*.{yaml,yml,json}".into());
    }
    let exclude = excluded.iter().map(deep).collect();
    unit.engine = Engine::Manifests { folder: folder.to_owned(), include, exclude };
    if !inspect::files(context, unit).iter().eq(files.iter().map(|(path, _)| path)) {
        if files.is_empty() {
            return Err(options.skip("it selects no manifest; correct it and import again"));
        }
        context.note(
            &options,
            Level::Note,
            "Drover's globs differ, so `include` lists today's files; add new ones to it",
        );
        let include = files.iter().map(|(_, name)| globset::escape(name)).collect();
        unit.engine = Engine::Manifests { folder: folder.to_owned(), include, exclude: Vec::new() };
    }
    for (path, _) in files.iter().filter(|(path, _)| repository.text(path).contains("+argocd:skip-file-rendering")) {
        inspect::exclude(unit, path);
    }
    inspect::exclude_other_yaml(context, unit);
    Ok(())
}

fn capabilities(options: &Field<'_>, unit: &mut Unit) {
    unit.settings.kube_version = options.get("kubeVersion").text();
    unit.settings.api_versions = options.get("apiVersions").texts();
}

fn helm(context: &Context<'_>, options: &Field<'_>, all: &[Field<'_>], chart: Chart, unit: &mut Unit) {
    let release = options.get("releaseName").text().unwrap_or_else(|| unit.name.clone());
    unit.engine = Engine::Helm { chart, release };
    unit.settings.skips_crds = options.get("skipCrds").is_true();
    capabilities(options, unit);
    let may_be_missing = options.get("ignoreMissingValueFiles").is_true();
    let mut lists_defaults = false;
    for field in options.get("valueFiles").items() {
        match values_file(context, &field, all, unit) {
            Ok(Some(file)) if context.repository.has_file(&file) || file.starts_with("$from/") => {
                unit.values_files.push(file)
            }
            Ok(None) => lists_defaults = true,
            Ok(Some(file)) if may_be_missing || field.peek().as_str().is_some_and(|text| text.contains("://?")) => {
                context.note(
                    &field,
                    Level::Note,
                    &format!("{file} does not exist; list it in `valuesFiles` once it does"),
                );
            }
            Ok(Some(file)) => {
                let advice = format!("{file} does not exist; add it, and list it in `valuesFiles`");
                unit.blockers.push(field.finding(Level::Disabled, &advice).because(Cause::File));
            }
            Err(finding) => unit.blockers.push(Finding { level: Level::Disabled, ..finding }.because(Cause::Values)),
        }
    }
    let (text, object) = (options.get("values"), options.get("valuesObject"));
    match values::parse(&text.text().unwrap_or_default()) {
        _ if object.exists() => unit.values = object.map(),
        Some(values) => unit.values = values,
        None => unit.block(&text, "it is not a YAML map; correct it, and add it to `render.helm.values`"),
    }
    for parameter in options.get("parameters").items() {
        let [name, written] = ["name", "value"].map(|key| parameter.get(key).text().unwrap_or_default());
        let expanded = build_variables::expand(context, &parameter, written.into(), unit);
        let value = expanded.as_str().unwrap_or_default();
        let mut typed = values::typed(value, parameter.get("forceString").is_true());
        let advice = values::quote_large_integers(&mut typed);
        context.report(advice.map(|advice| parameter.finding(Level::Untranslated, advice).because(Cause::Values)));
        if value.contains("$ARGOCD_") || value.contains("${ARGOCD_") {
            unit.block(&parameter, "Argo CD's build variables do not exist; set the value in `render.helm.values`");
        } else if let Some(cause) = list_in_file(context, unit, &name, lists_defaults) {
            let advice =
                format!("values replace a list from a file, and {cause}; set the whole list in `render.helm.values`");
            unit.block(&parameter, &advice);
        } else if values::set(&mut unit.values, &name, typed).is_none() {
            unit.block(&parameter, "the name is not a valid path; set the value in `render.helm.values`");
        }
    }
}

/// Names the values file from which a parameter such as `a[0]` may take the rest of its list.
fn list_in_file(context: &Context<'_>, unit: &Unit, parameter: &str, lists_defaults: bool) -> Option<String> {
    let (pointer, _) = values::until_list(parameter);
    let has_list = |values: values::Values| Json::from(values).pointer(&pointer).is_some_and(Json::is_array);
    // Inline values replace the file's list in Argo CD too.
    if !parameter.contains('[') || has_list(unit.values.clone()) {
        return None;
    }
    for file in unit.values_files.iter().rev() {
        match context.repository.exact_text(file).and_then(values::parse).map(has_list) {
            Some(true) => return Some(format!("{file} has this one")),
            Some(false) => {}
            None => return Some(format!("{file} may have this one")),
        }
    }
    lists_defaults.then(|| "the chart's values.yaml may have this one".into())
}

/// `None` for the values that the chart uses anyway.
fn values_file(
    context: &Context<'_>,
    field: &Field<'_>,
    all: &[Field<'_>],
    unit: &mut Unit,
) -> Result<Option<String>, Finding> {
    let mut text = field.text().unwrap_or_default();
    if let Some(path) = helm_secrets_path(&text) {
        let note = "if this file is encrypted, the hub decrypts it; give it the age key with --decryption-key";
        context.report([field.finding(Level::Note, note).because(Cause::Encryption)]);
        text = path.to_owned();
    }
    if text.contains(['*', '?', '['])
        || text.trim_start_matches('$').contains('$')
        || text.contains(build_variables::PREFIX)
    {
        unit.correct(field, "took it for the name of a missing file");
        return Err(field.skip("Argo CD expands its variables and globs; list the files in `valuesFiles`"));
    }
    let from = match &unit.engine {
        Engine::Helm { chart: Chart::Remote(from), .. } => from.clone(),
        _ => Json::Null,
    };
    let path = if let Some((name, path)) = text.strip_prefix('$').and_then(|rest| rest.split_once('/')) {
        let source = all.iter().find(|source| source.get("ref").peek() == name);
        let source = source
            .ok_or_else(|| field.skip(&format!("no source has `ref: {name}`; list the file in `valuesFiles`")))?;
        if !from.is_null() && remote::is_same(&from, source) {
            remote::values_file(&from, path)
        } else {
            context.check_repository(&source.get("repoURL"), &source.get("repoURL").text().unwrap_or_default())?;
            unit.blockers.extend(context.check_revision(&source.get("targetRevision")));
            context.path(path)
        }
    } else {
        match unit.engine.folder() {
            _ if text.contains("://") => {
                return Err(field.skip("values cannot be downloaded; commit them, and list them in `valuesFiles`"));
            }
            Some(_) if text.starts_with('/') => context.path(&text),
            Some(folder) => join(folder, &text),
            None if text == "values.yaml" && unit.values_files.is_empty() => return Ok(None),
            None if !from.is_null() && text.starts_with('/') => remote::values_file(&from, &text),
            None if !from.is_null() => Some(format!("$from/{text}")),
            None => return Err(field.skip("the file is inside the chart; copy it here, and list it in `valuesFiles`")),
        }
    };
    path.map(Some)
        .ok_or_else(|| field.skip("the file is outside the imported folder; import the root of the repository"))
}

/// The file in `secrets://FILE` or `secrets+age-import://KEY?FILE`. A leading `?` allows it to be missing.
fn helm_secrets_path(text: &str) -> Option<&str> {
    match text.split_once("://")? {
        ("secrets", path) => Some(path.trim_start_matches('?')),
        ("secrets+age-import" | "secrets+age-import-kubernetes", rest) => Some(rest.rsplit_once('?')?.1),
        _ => None,
    }
}

fn kustomize(context: &Context<'_>, options: &Field<'_>, folder: &str, unit: &mut Unit) {
    capabilities(options, unit);
    let mut fields = json!({});
    for key in ["namePrefix", "nameSuffix", "namespace"] {
        fields[key] = options.get(key).text().into();
    }
    fields["commonAnnotations"] = options.get("commonAnnotations").map().into();
    let labels = options.get("commonLabels").map();
    let has_selectors = !options.get("labelWithoutSelector").is_true();
    let has_templates = options.get("labelIncludeTemplates").is_true();
    if !labels.is_empty() {
        let labels = build_variables::expand(context, &options.get("commonLabels"), labels.into(), unit);
        fields["labels"] =
            json!([{"pairs": labels, "includeSelectors": has_selectors, "includeTemplates": has_templates}]);
    }
    let images = build_variables::expand(context, &options.get("images"), options.get("images").texts().into(), unit);
    fields["images"] = images.as_array().into_iter().flatten().filter_map(Json::as_str).map(image).collect();
    let own = context.repository.json(&context.repository.kustomization(folder).unwrap_or_default());
    if let Some(advice) = unit.engine.folder().and_then(|_| image_without_effect(&fields["images"], &own)) {
        unit.block(&options.get("images"), &advice);
    }
    let replicas = |entry: &Field<'_>| {
        let count = entry.get("count").text().and_then(|count| count.parse::<u32>().ok());
        json!({"name": entry.get("name").text(), "count": count})
    };
    fields["replicas"] = options.get("replicas").items().iter().map(replicas).collect();
    let mut patches = options.get("patches").list();
    for patch in patches.iter_mut().filter_map(Json::as_object_mut) {
        if let Some(Json::String(path)) = patch.remove("path") {
            let text = join(folder, &path).and_then(|file| context.repository.exact_text(&file));
            if text.is_none() {
                unit.block(
                    &options.get("patches"),
                    "a patch file is missing or not UTF-8; correct it, and import again",
                );
            }
            patch.insert("patch".into(), text.unwrap_or_default().into());
        }
    }
    fields["patches"] = patches.into();
    let may_be_missing = options.get("ignoreMissingComponents").is_true();
    fields["components"] = overlay::components(context, unit, &options.get("components"), may_be_missing);
    if fields.to_string().contains(build_variables::PREFIX) {
        unit.block(options, "Argo CD's build variables do not exist; write their values into the new kustomization");
    }
    let fields = compact(fields);
    match &unit.engine {
        Engine::Remote { .. } if fields.is_empty() => {}
        Engine::Remote { from, .. } => remote::overlay(context, options, &from.clone(), fields, unit),
        _ => overlay::apply(context, unit, options, fields),
    }
}

/// `kustomize edit set image` sorts the entries by name, so an override can come before the rename that it counts on.
fn image_without_effect(images: &Json, own: &Json) -> Option<String> {
    own["images"].as_array()?.iter().find_map(|entry| {
        let (old, new) = (entry["name"].as_str()?, entry["newName"].as_str()?);
        (new < old && images.as_array()?.iter().any(|image| image["name"] == new)).then(|| {
            format!("Argo CD applies it before the kustomization renames {old} to {new}; write {old}={new}:TAG, or remove it")
        })
    })
}

/// Parses `[OLD=]NAME[:TAG][@DIGEST]`, as `kustomize edit set image` does.
fn image(text: &str) -> Json {
    let (old, new) = text.split_once('=').map_or((None, text), |(old, new)| (Some(old), new));
    let (new, digest) = new.split_once('@').map_or((new, None), |(name, digest)| (name, Some(digest)));
    let tagged = new.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (name, tag) = tagged.map_or((new, None), |(name, tag)| (name, Some(tag)));
    compact(json!({"name": old.unwrap_or(name), "newName": old.map(|_| name), "newTag": tag, "digest": digest})).into()
}

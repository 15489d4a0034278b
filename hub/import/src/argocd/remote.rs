//! Translates a source in another Git repository or in an OCI artifact. Its files cannot be read before `drover lock`.

use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Field;
use crate::paths::{join, public_url, relative, repository_id};
use crate::unit::{Engine, Unit};
use crate::values::Values;
use crate::{inspect, overlay};

/// The namespaces in which Argo CD usually looks for Applications.
const ARGO_NAMESPACES: [&str; 3] = ["argocd", "argo-cd", "openshift-gitops"];

fn block(unit: &mut Unit, field: &Field<'_>, text: &str) {
    unit.blockers.push(field.finding(Level::Disabled, text).because(Cause::Source));
}

/// The bundle's `from`.
pub(super) fn from(context: &Context<'_>, source: &Field<'_>, written: &str, unit: &mut Unit) -> Json {
    let (field, revision) = (source.get("repoURL"), source.get("targetRevision"));
    let is_ssh = written.starts_with("ssh://") || !written.contains("://");
    let user = written.trim_start_matches("ssh://").rsplit_once('@').map(|(user, _)| user);
    let url =
        if is_ssh && user.is_some_and(|user| !user.contains(':')) { written.to_owned() } else { public_url(written) };
    if url != written {
        block(unit, &field, "the URL has credentials, which were left out; give them to `drover lock` instead");
    }
    let reference = revision.text().filter(|text| text != "HEAD");
    if reference.as_ref().is_some_and(|text| text.contains(['*', '^', '~', '<', '>', ' '])) {
        block(unit, &revision, "a range of tags cannot be pinned; set `from.ref` to the tag that runs");
    }
    if unit.settings.namespace.as_deref().is_some_and(|namespace| ARGO_NAMESPACES.contains(&namespace)) {
        block(unit, &field, "it may deploy Applications from another repository; if so, import that one instead");
    }
    let text = format!(
        "{} is pinned by `drover lock`, and followed only by `drover lock --update`; it was not searched for \
         Applications. Pass --repo if it is this repository",
        public_url(written)
    );
    context.report([field.finding(Level::Untranslated, &text).because(Cause::Source)]);
    unit.patches
        .push(inspect::deletion(&json!({"group": "argoproj.io", "kind": "Application|ApplicationSet|AppProject"})));
    let path = source.get("path").text().map(|path| join("", &path).unwrap_or(path)).filter(|path| !path.is_empty());
    let key = if url.starts_with("oci://") { "oci" } else { "git" };
    json!({key: url, "ref": reference, "path": path})
}

/// For a source without Helm options. Like Argo CD, Drover finds out from the files how to render them.
pub(super) fn detected(context: &Context<'_>, source: &Field<'_>, from: Json, unit: &mut Unit) {
    let options = source.get("directory");
    let is_recursive = options.get("recurse").is_true();
    let [mut include, mut exclude] = ["include", "exclude"].map(|key| Vec::from_iter(options.get(key).text()));
    let has_unreachable_include = !is_recursive && include.iter().any(|glob| glob.contains('/'));
    let mut is_exact = !has_unreachable_include;
    for glob in include.iter_mut().chain(&mut exclude).filter(|glob| is_recursive || glob.contains('/')) {
        match same_files(glob) {
            Some(same) => *glob = same,
            None => is_exact = false,
        }
    }
    if !is_exact {
        block(unit, &options, "Drover's globs would select other files in subfolders; check `include` and `exclude`");
    }
    if include.is_empty() && !is_recursive {
        include.push("*.{yaml,yml,json}".into());
    }
    if !options.exists() && !source.get("kustomize").exists() {
        let text = format!("if this folder is a chart, set `render.helm.releaseName` to {}", unit.name);
        context.report([source.get("path").finding(Level::Note, &text).because(Cause::Source)]);
    }
    unit.engine = Engine::Remote { from, include, exclude };
}

/// A glob for the same manifests as one of Argo CD, in which `*` and `**` both match any text, including `/`.
fn same_files(glob: &str) -> Option<String> {
    let Some((folder, rest)) = glob.split_once('*') else { return Some(glob.to_owned()) };
    let ending = match rest.trim_start_matches('*') {
        "" => ".{yaml,yml,json}",
        ending => ending,
    };
    let is_folder = folder.is_empty() || folder.ends_with('/');
    (is_folder && !ending.contains(['*', '/'])).then(|| format!("{folder}**/*{ending}"))
}

/// Writes a kustomization with these fields on top of the source.
pub(super) fn overlay(context: &Context<'_>, options: &Field<'_>, from: &Json, mut fields: Values, unit: &mut Unit) {
    let part = |key: &str, start: &str| from[key].as_str().map(|text| format!("{start}{text}")).unwrap_or_default();
    let url = part("git", "") + &part("oci", "");
    let base = format!("{}{}{}", url.trim_end_matches('/'), part("path", "//"), part("ref", "?ref="));
    if fields.contains_key("images") {
        let text = "if the remote kustomization renames one of these images, use its new name in the new kustomization";
        context.report([options.get("images").finding(Level::Note, text).because(Cause::Source)]);
    }
    fields.insert("resources".into(), json!([base]));
    overlay::store(context, unit, fields, None);
}

/// The entry of `valuesFiles` for a path from the root of the chart's repository.
pub(super) fn values_file(from: &Json, path: &str) -> Option<String> {
    Some(format!("$from/{}", relative(from["path"].as_str().unwrap_or_default(), &join("", path)?)))
}

/// Whether a source names the same commit.
pub(super) fn is_same(from: &Json, source: &Field<'_>) -> bool {
    from["git"].as_str().map(repository_id) == source.get("repoURL").text().as_deref().map(repository_id)
        && from["ref"].as_str() == source.get("targetRevision").text().as_deref().filter(|text| *text != "HEAD")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::paths::glob;

    #[test]
    fn a_translated_glob_selects_the_same_manifests() {
        let files = ["a.yaml", "b.json", "drafts.yaml", "drafts/a.yaml", "drafts/old/b.json", "web/drafts/a.yaml"];
        for written in ["drafts/**", "drafts/*", "drafts/*.yaml", "*.yaml", "**.{yaml,json}", "*", "drafts/a.yaml"] {
            let argo = globset::Glob::new(&written.replace("**", "*")).unwrap().compile_matcher();
            let own = glob(&same_files(written).unwrap()).unwrap();
            assert_eq!(files.map(|file| own.is_match(file)), files.map(|file| argo.is_match(file)), "{written}");
        }
        for written in ["**/a.yaml", "drafts*", "*/drafts/*", "{*.yaml,*.json}"] {
            assert_eq!(same_files(written), None, "{written}");
        }
    }
}

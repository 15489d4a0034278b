//! Translates a source that is another Git repository or an OCI artifact into a bundle's `from`.

use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::finding::{Cause, Level};
use crate::object::Object;
use crate::paths::{label, public_url, within};
use crate::unit::Unit;

pub(super) struct Remote {
    pub(super) from: Json,
    /// The globs of the files that the source does not ignore; empty for all.
    pub(super) include: Vec<String>,
}

pub(super) fn read(context: &Context<'_>, source: &Object, path: &str, unit: &mut Unit) -> Remote {
    let (spec, is_git) = (source.get("spec"), source.kind() == "GitRepository");
    let written = spec.get("url").text().unwrap_or_default();
    let mut block = |field: &str, cause, text: &str| {
        unit.blockers.push(spec.get(field).finding(Level::Disabled, text).because(cause));
    };
    let user = written.strip_prefix("ssh://").and_then(|rest| rest.rsplit_once('@'));
    let url = if user.is_some_and(|(user, _)| !user.contains(':')) { written.clone() } else { public_url(&written) };
    if url != written {
        block("url", Cause::Source, "its credentials were left out; make them available to `drover lock`");
    }
    // In Flux's order of precedence.
    let refs = ["digest", "commit", "name", "semver", "tag", "branch"]
        .map(|key| Some((key, spec.get("ref").key(key).text()?)));
    let default = ("", if is_git { "master" } else { "latest" }.to_owned());
    let (key, revision) = refs.into_iter().flatten().next().unwrap_or(default);
    if key == "semver" {
        block("ref.semver", Cause::Version, "a range of tags is not followed; set `from.ref` to the tag that runs");
    } else if !matches!(key, "digest" | "commit") {
        let text = format!(
            "`drover lock` pins {revision}, and only `drover lock --update` follows it; if {url} is this repository, \
             pass it with --repo"
        );
        context.report([source.finding(Level::Note, &text).because(Cause::Source)]);
    }
    let include = kept(&spec.get("ignore").text().unwrap_or_default(), path).unwrap_or_else(|| {
        block("ignore", Cause::Source, "these rules were not translated; write them as `include` and `exclude`");
        Vec::new()
    });
    let mut from = json!({"ref": revision, "path": Some(path).filter(|path| !path.is_empty())});
    from[if is_git { "git" } else { "oci" }] = url.into();
    if !is_git {
        from["credentials"] = credentials(context, source).into();
    } else if spec.get("secretRef").exists() {
        let text = "run `drover lock` with Git credentials for this repository; the hub needs none";
        context.report([spec.get("secretRef").finding(Level::Note, text).because(Cause::Source)]);
        spec.get("provider").take();
    }
    Remote { from, include }
}

pub(super) fn credentials(context: &Context<'_>, source: &Object) -> Option<String> {
    let field = source.get("spec.secretRef");
    let name = label(&field.get("name").text()?);
    let advice = format!("put this Secret's files into the folder {name} of --credentials-dir");
    context.note(&field, Level::Untranslated, &advice);
    Some(name)
}

/// Translates the usual form of `ignore`, which hides everything and then names the paths to keep.
fn kept(rules: &str, folder: &str) -> Option<Vec<String>> {
    let mut rules = rules.lines().map(str::trim).filter(|rule| !rule.is_empty() && !rule.starts_with('#'));
    let Some(first) = rules.next() else { return Some(Vec::new()) };
    let paths = rules.map(|rule| Some(rule.strip_prefix('!')?.trim_end_matches('*').trim_matches('/')));
    let paths = paths.collect::<Option<Vec<&str>>>().filter(|_| matches!(first, "/*" | "/**"))?;
    if paths.iter().any(|path| within(path, folder).is_some()) {
        return Some(Vec::new());
    }
    let glob = |path: &str| {
        if path.ends_with(".yaml") || path.ends_with(".yml") {
            path.to_owned()
        } else {
            format!("{path}/**/*.{{yaml,yml}}")
        }
    };
    Some(paths.iter().filter_map(|path| within(folder, path)).map(glob).collect::<Vec<_>>())
        .filter(|all| !all.is_empty())
}

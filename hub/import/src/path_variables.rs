//! Writes the paths of a bundle's units with variables, so that one field serves clusters with different folders.

use std::collections::BTreeSet;

use crate::unit::{Chart, Engine, Unit};

/// Unlike `${cluster.name}`, it stays the same when a cluster is renamed.
pub(crate) const CLUSTER_NAME: &str = "${cluster.labels.cluster-name}";
/// Ends the name of a variable in the path of a unit's content.
pub(crate) const FOLDER: &str = "folder";

/// A variable for a field of an application, such as `web.ingress.host` for `/ingress/host`. No name of Flux has a dot.
pub(crate) fn name(application: &str, field: &str) -> String {
    let text = format!("{application}.{field}").replace("~1", ".");
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '-' | '_'));
    let name = words.filter(|word| !matches!(*word, "" | "-")).collect::<Vec<_>>().join(".");
    if proto_model::bind::check_name(&name).is_ok() { name } else { format!("_{name}") }
}

/// The name after `count` others of its kind.
pub(crate) fn numbered(name: &str, count: usize) -> String {
    if count == 0 { name.to_owned() } else { format!("{name}-{}", count + 1) }
}

/// The folder of the manifests, kustomization or chart, here or in another repository.
pub(crate) fn content_path(engine: &Engine) -> Option<&str> {
    match engine {
        Engine::Remote { from, .. } | Engine::Helm { chart: Chart::Remote(from), .. } => from["path"].as_str(),
        _ => engine.folder(),
    }
}

pub(crate) fn set_content_path(engine: &mut Engine, path: String) {
    match engine {
        Engine::Remote { from, .. } | Engine::Helm { chart: Chart::Remote(from), .. } => from["path"] = path.into(),
        Engine::Manifests { folder, .. }
        | Engine::Kustomize { folder }
        | Engine::Helm { chart: Chart::Folder(folder), .. } => *folder = path,
        Engine::Helm { .. } => {}
    }
}

/// `engine` with the path of `model`, if variables can express the difference. Each fills in one name of a path.
pub(crate) fn aligned(engine: &Engine, model: &Engine) -> Engine {
    let depth = |path: &str| path.split_terminator('/').count();
    let mut aligned = engine.clone();
    if let Some(path) = content_path(model).filter(|path| content_path(engine).map(depth) == Some(depth(path))) {
        set_content_path(&mut aligned, path.to_owned());
    }
    aligned
}

/// The folder above the first variable, or the whole path.
pub(crate) fn fixed_start(path: &str) -> &str {
    path.split_once("${").map_or(path, |(start, _)| crate::paths::parent(start))
}

/// Whether some values could turn a template into this path.
pub(crate) fn may_match(template: &str, path: &str) -> bool {
    template.split('/').count() == path.split('/').count()
        && template.split('/').zip(path.split('/')).all(|(wanted, name)| wanted == name || wanted.contains("${"))
}

/// The variables in a unit's paths.
pub(crate) fn references(unit: &Unit) -> impl Iterator<Item = &str> {
    let paths = unit.values_files.iter().map(String::as_str).chain(content_path(&unit.engine));
    paths.flat_map(|path| path.split("${").skip(1)).filter_map(|rest| Some(rest.split_once('}')?.0))
}

/// The unit with those paths of its newcomer that lead its own cluster to the same files.
pub(crate) fn by_cluster_name(unit: &Unit) -> Unit {
    let mut written = unit.clone();
    let Some((newcomer, cluster)) = unit.newcomer.as_ref().zip(unit.only_cluster()) else { return written };
    for (file, template) in written.values_files.iter_mut().zip(&newcomer.values_files) {
        if template.replace(CLUSTER_NAME, cluster) == *file {
            file.clone_from(template);
        }
    }
    let filled = content_path(&newcomer.engine).map(|template| template.replace(CLUSTER_NAME, cluster));
    if filled.as_deref() == content_path(&unit.engine) {
        written.engine = newcomer.engine.clone();
    }
    written
}

/// Gives the units and their newcomers one path, with a variable for each name in which they differ. Targets and overrides
/// choose among local kustomizations and charts, so those need none.
pub(crate) fn unify(units: &mut [Unit]) {
    if matches!(units[0].engine, Engine::Kustomize { .. } | Engine::Helm { chart: Chart::Folder(_), .. }) {
        return;
    }
    let segments = |unit: &Unit| -> Vec<String> {
        content_path(&unit.engine).unwrap_or_default().split('/').map(str::to_owned).collect()
    };
    let paths: BTreeSet<Vec<String>> = units.iter().flat_map(Unit::with_newcomer).map(segments).collect();
    let first = segments(&units[0]);
    let differs = |position: &usize| paths.iter().any(|path| path[*position] != first[*position]);
    for (count, position) in (0..first.len()).filter(differs).enumerate() {
        let variable = name(&units[0].application, &numbered(FOLDER, count));
        let take_segment = |unit: &mut Unit| {
            let mut path = segments(unit);
            let segment = std::mem::replace(&mut path[position], format!("${{{variable}}}"));
            set_content_path(&mut unit.engine, path.join("/"));
            segment
        };
        for unit in &mut *units {
            let own = take_segment(unit).replace(CLUSTER_NAME, unit.only_cluster().unwrap_or_default());
            unit.variables.insert(variable.clone(), own.clone());
            if let Some(newcomer) = &mut unit.newcomer
                && take_segment(newcomer) == own
            {
                newcomer.variables.insert(variable.clone(), own);
            }
        }
    }
}

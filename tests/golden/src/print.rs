//! Prints the defects, goals and rendered objects of one commit.

use std::fmt::Write;

use hub_cli::checkout::plan_text;
use hub_cli::output::table::DisplayOptions;
use hub_desired::source::catalog::{Allowance, Guard};
use hub_render::worktree::Worktree;
use proto_model::{Value, Variables};

pub fn print(tree: &Worktree, out: &mut String) {
    // Writing to a `String` cannot fail.
    let _ = write(tree, out);
}

pub(crate) fn defects(tree: &Worktree, out: &mut String) -> std::fmt::Result {
    for defect in tree.lint() {
        write!(out, "{defect}")?;
        match &defect.bundle {
            Some(bundle) => writeln!(out, " [holds {bundle}]")?,
            None => writeln!(out)?,
        }
    }
    Ok(())
}

/// Appends the text output of `drover plan`.
pub(crate) fn plan(before: &Worktree, after: &Worktree, out: &mut String) {
    let plan = hub_cli::checkout::plan::document(hub_render::worktree::plan::plan(before, after), String::new(), None);
    let look = DisplayOptions { width: None, has_colour: false, is_wide: false, now_unix_millis: 0 };
    out.push_str(&plan_text::text(&plan, look));
    out.push_str(&plan_text::summary(&plan));
    out.push_str("\n\n");
}

fn write(tree: &Worktree, out: &mut String) -> std::fmt::Result {
    defects(tree, out)?;
    for cluster in tree.clusters() {
        let labels: Vec<String> = cluster.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        writeln!(out, "cluster {} {}", cluster.name, labels.join(","))?;
    }
    for (bundle_name, reason) in &tree.goals().held {
        writeln!(out, "held {bundle_name}: {reason}")?;
    }
    for bundle_name in tree.goals().bundles.keys() {
        bundle(bundle_name, tree, out)?;
    }
    writeln!(out)
}

fn bundle(bundle_name: &str, tree: &Worktree, out: &mut String) -> std::fmt::Result {
    let (Some(goal), Some(recipe)) = (tree.goals().bundles.get(bundle_name), tree.recipe(bundle_name)) else {
        return writeln!(out, "bundle {bundle_name} has no recipe");
    };
    writeln!(out, "bundle {bundle_name} path={:?} guard={}", goal.path, guard(&goal.guard))?;
    // Serializing plain maps cannot fail.
    let settings = serde_json::to_string(&recipe.settings).unwrap_or_default();
    writeln!(out, "  settings {settings}")?;
    for check in goal.checked.values().flat_map(|checked| &checked.variant.settings.health) {
        writeln!(out, "  health {}", serde_json::to_string(check).unwrap_or_default())?;
    }
    let late = goal.checked.values().map(|checked| &checked.variant.settings);
    for settings in late.filter(|settings| settings.skips_preflight) {
        writeln!(out, "  no preflight; requires apply rules {}", settings.apply_rules)?;
    }
    for file in recipe.files() {
        writeln!(out, "  file {}", file.path)?;
    }
    for (content, numbers) in &goal.pairs {
        let names: Vec<&str> = tree
            .clusters()
            .iter()
            .filter(|cluster| numbers.contains(cluster.number))
            .map(|cluster| &*cluster.name)
            .collect();
        writeln!(out, "  in {} with {}", names.join(", "), variables(&content.variables))?;
        match tree.rendered(bundle_name, &content.variant).map_or(0, |rendered| rendered.variant.settings.apply_rules) {
            0 => {}
            rules => writeln!(out, "    requires apply rules {rules}")?,
        }
        let Some(first) = names.first() else { continue };
        match tree.render(bundle_name, first) {
            Ok(objects) => {
                for object in objects {
                    writeln!(out, "    {object}")?;
                }
            }
            Err(error) => writeln!(out, "    error: {error}")?,
        }
    }
    Ok(())
}

fn variables(variables: &Variables) -> String {
    let entries = variables.0.iter().map(|(name, value)| match value {
        Value::Text(text) => format!("{name}={text:?}"),
        Value::Number(text) => format!("{name}={text}"),
        Value::Bool(_) | Value::Secret => format!("{name}={value}"),
    });
    let entries: Vec<String> = entries.collect();
    if entries.is_empty() { "no variables".into() } else { entries.join(" ") }
}

fn guard(guard: &Guard) -> String {
    let allowance = |limit: Allowance| match (limit.percent, limit.count) {
        (Some(percent), Some(count)) => format!("{percent}%,{count}"),
        (Some(percent), None) => format!("{percent}%"),
        (None, Some(count)) => count.to_string(),
        (None, None) => "any".into(),
    };
    let kinds: Vec<&str> = guard.protected_kinds.iter().map(String::as_str).collect();
    format!(
        "{} objects, {} clusters, {}",
        allowance(guard.max_deleted_objects),
        allowance(guard.max_emptied_clusters),
        kinds.join("+")
    )
}

//! Applies `.sourceignore` and `.fleetignore`, which have the format of `.gitignore`.

use crate::context::Context;
use crate::inspect;
use crate::paths::{child, glob, parent, within};
use crate::unit::Unit;

/// Excludes the manifests that ignore files of this name hide today.
pub(crate) fn apply(context: &Context<'_>, unit: &mut Unit, name: &str) {
    for file in inspect::files(context, unit) {
        let mut folders = vec![parent(&file)];
        while let Some(&folder) = folders.last().filter(|folder| !folder.is_empty()) {
            folders.push(parent(folder));
        }
        let verdict = |folder: &&str| hides(&context.repository.text(&child(folder, name)), within(folder, &file)?);
        if folders.iter().find_map(verdict) == Some(true) {
            inspect::exclude(unit, &file);
        }
    }
}

/// The verdict of the last rule that matches.
fn hides(rules: &str, path: &str) -> Option<bool> {
    let rules = rules.trim_start_matches('\u{feff}').lines().map(str::trim);
    rules.rev().filter(|rule| !rule.is_empty() && !rule.starts_with('#')).find_map(|rule| {
        let pattern = rule.trim_start_matches('!').trim_end_matches('/');
        let prefix = if pattern.contains('/') { "" } else { "**/" };
        let pattern = format!("{prefix}{}", pattern.trim_start_matches('/'));
        let patterns = [format!("{pattern}/**"), pattern];
        patterns
            .iter()
            .filter_map(|pattern| glob(pattern))
            .any(|glob| glob.is_match(path))
            .then(|| !rule.starts_with('!'))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_matching_rule_decides() {
        let rules = "# tests\r\n/*\r\n!/apps/\r\n*.test.yaml\r\n";
        let verdicts = ["docs/a.yaml", "apps/web/a.yaml", "apps/web/a.test.yaml"].map(|path| hides(rules, path));
        assert_eq!(verdicts, [Some(true), Some(false), Some(true)]);
        assert_eq!(hides("web/", "apps/a.yaml"), None);
    }
}

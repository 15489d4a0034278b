//! Applies `.sourceignore` and `.fleetignore`, which have the format of `.gitignore`.

use gix_ignore::glob::Pattern;
use gix_ignore::glob::pattern::Case;
use gix_ignore::glob::wildmatch::Mode;

use crate::context::Context;
use crate::inspect;
use crate::paths::{child, parent, within};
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

/// The verdict of the last rule that matches the file or one of its folders. Unlike Git, Flux thus lets a rule bring back
/// a file of an ignored folder.
fn hides(rules: &str, path: &str) -> Option<bool> {
    let folders = path.match_indices('/').map(|(end, _)| (&path[..end], true));
    let entries = Vec::from_iter(folders.chain([(path, false)]));
    let matches = |rule: &Pattern| {
        entries.iter().any(|&(entry, is_folder)| {
            let name_start = entry.rfind('/').map(|slash| slash + 1);
            rule.matches_repo_relative_path(
                entry.into(),
                name_start,
                Some(is_folder),
                Case::Sensitive,
                Mode::NO_MATCH_SLASH_LITERAL,
            )
        })
    };
    let rules = gix_ignore::parse(rules.as_bytes(), false).map(|(rule, ..)| rule);
    rules.filter(matches).last().map(|rule| !rule.is_negative())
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

    #[test]
    fn rules_have_the_syntax_of_git() {
        for (rules, path, expected) in [
            ("a.yaml/", "apps/a.yaml", None),
            ("apps/", "old/apps/a.yaml", Some(true)),
            ("*.{yaml,yml}", "a.yaml", None),
            ("\\#a.yaml", "#a.yaml", Some(true)),
            ("\u{feff}a.yaml  ", "a.yaml", Some(true)),
            ("apps/\n!apps/a.yaml", "apps/a.yaml", Some(false)),
        ] {
            assert_eq!(hides(rules, path), expected, "{rules}");
        }
    }
}

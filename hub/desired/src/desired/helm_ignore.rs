//! Evaluates `.helmignore` by Helm's rules.

use globset::{GlobBuilder, GlobMatcher};

pub(super) const FILE: &str = ".helmignore";
/// A rule that Helm always adds.
const HIDDEN_TEMPLATES: &str = "templates/.?*";

#[derive(Debug)]
pub struct HelmIgnore {
    rules: Vec<Rule>,
    invalid_line: Option<u32>,
}

#[derive(Debug)]
struct Rule {
    glob: GlobMatcher,
    /// Ignores the paths that do not match.
    negated: bool,
    only_folders: bool,
    /// Matches the whole path instead of its last component.
    matches_whole_path: bool,
}

impl HelmIgnore {
    /// Parses the rules. `read` returns a file by its path in the chart.
    pub fn of<'a>(read: impl FnOnce(&str) -> Option<&'a [u8]>) -> Self {
        let text = read(FILE).map(String::from_utf8_lossy).unwrap_or_default();
        let mut parsed = Self { rules: Vec::new(), invalid_line: None };
        let lines = text.trim_start_matches('\u{feff}').lines().chain([HIDDEN_TEMPLATES]).map(str::trim);
        for (number, line) in (1..).zip(lines).filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            match rule(line) {
                Some(rule) => parsed.rules.push(rule),
                None => parsed.invalid_line = parsed.invalid_line.or(Some(number)),
            }
        }
        parsed
    }

    /// The line of the first rule that Helm refuses.
    #[must_use]
    pub fn invalid_line(&self) -> Option<u32> {
        self.invalid_line
    }

    /// Whether a file or one of its parent folders is ignored.
    #[must_use]
    pub fn is_ignored(&self, path: &str) -> bool {
        let folders = path.match_indices('/').map(|(offset, _)| (&path[..offset], true));
        folders.chain([(path, false)]).any(|(path, is_folder)| self.matches(path, is_folder))
    }

    pub(super) fn matches(&self, path: &str, is_folder: bool) -> bool {
        self.rules.iter().any(|rule| {
            let name = if rule.matches_whole_path { path } else { path.rsplit('/').next().unwrap_or(path) };
            let is_match = rule.glob.is_match(name);
            match (rule.negated, rule.only_folders && !is_folder) {
                (true, not_for_files) => not_for_files || !is_match,
                (false, true) => false,
                (false, false) => is_match,
            }
        })
    }
}

fn rule(line: &str) -> Option<Rule> {
    if line.contains("**") {
        return None;
    }
    let (negated, line) = line.strip_prefix('!').map_or((false, line), |rest| (true, rest));
    let (only_folders, line) = line.strip_suffix('/').map_or((false, line), |rest| (true, rest));
    let whole = line.contains('/');
    let line = line.strip_prefix('/').unwrap_or(line);
    let glob = GlobBuilder::new(&to_glob(line)).literal_separator(true).backslash_escape(true).build().ok()?;
    Some(Rule { glob: glob.compile_matcher(), negated, only_folders, matches_whole_path: whole })
}

/// Go's patterns have no alternatives in braces, and only `^` negates a class.
fn to_glob(pattern: &str) -> String {
    let mut glob = String::new();
    let mut characters = pattern.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '\\' => glob.extend([character].into_iter().chain(characters.next())),
            '{' | '}' => glob.extend(['\\', character]),
            // No name has a NUL, so this member only moves the `!` from the first place.
            '[' if characters.peek() == Some(&'!') => glob.push_str("[\0"),
            _ => glob.push(character),
        }
    }
    glob
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ignored_paths(rules: &str, paths: &[&'static str]) -> Vec<&'static str> {
        let ignored = HelmIgnore::of(|_| Some(rules.as_bytes()));
        paths.iter().filter(|path| ignored.is_ignored(path)).copied().collect()
    }

    #[test]
    fn follows_helm_rules() {
        let paths = ["Chart.yaml", "a.png", "img/b.png", "img/deep/c.png", "docs/x.md", "templates/.swp"];
        assert_eq!(ignored_paths("# nothing\n\n", &paths), ["templates/.swp"]);
        assert_eq!(ignored_paths("*.png", &paths), ["a.png", "img/b.png", "img/deep/c.png", "templates/.swp"]);
        assert_eq!(ignored_paths("/*.png", &paths), ["a.png", "templates/.swp"]);
        assert_eq!(ignored_paths("img/*.png\ndocs/", &paths), ["img/b.png", "docs/x.md", "templates/.swp"]);
        assert_eq!(ignored_paths("img", &paths), ["img/b.png", "img/deep/c.png", "templates/.swp"]);
        assert_eq!(ignored_paths("Chart.yaml/", &paths), ["templates/.swp"], "a folder rule does not match a file");
        assert_eq!(ignored_paths("[", &paths), ["templates/.swp"]);
    }
}

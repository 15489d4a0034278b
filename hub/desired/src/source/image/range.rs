//! Semver ranges in the syntax of Flux and Helm.
//!
//! Each comparison is parsed on its own by `nodejs_semver`, because npm's syntax has no commas and no `!=`, skips words
//! that it does not understand, and admits prereleases of one version only.

use nodejs_semver::{Range, Version};

/// Longer operators come first.
const OPERATORS: [(&str, &str); 11] = [
    (">=", ">="),
    ("=>", ">="),
    ("<=", "<="),
    ("=<", "<="),
    ("!=", "!="),
    ("~>", "~"),
    (">", ">"),
    ("<", "<"),
    ("=", ""),
    ("~", "~"),
    ("^", "^"),
];

/// Alternatives, each with comparisons that must all hold.
#[derive(Debug)]
pub(super) struct SemverRange(Vec<Vec<Comparison>>);

#[derive(Debug)]
struct Comparison {
    range: Range,
    is_negated: bool,
    /// Whether its version has a prerelease, which admits prereleases to the whole alternative.
    has_prerelease: bool,
    /// Whether its version lacks a number, as in `1.x`. A prerelease is then judged by its three numbers.
    is_partial: bool,
}

/// Parses a tag of the form `1.2.3` or `v1.2.3`, with an optional prerelease. `1.2` is not a version: such tags move.
pub(super) fn version(tag: &str) -> Option<Version> {
    let text = tag.strip_prefix('v').unwrap_or(tag);
    let numbers: Vec<&str> = text.split(['-', '+']).next()?.split('.').collect();
    (numbers.len() == 3 && numbers.into_iter().all(is_number)).then(|| Version::parse(text).ok())?
}

/// Whether Helm takes a chart of this version for a dependency. It reads `1.2` as `1.2.0`.
#[must_use]
pub fn chart_satisfies(chart_version: &str, range: &str) -> bool {
    let (numbers, suffix) = chart_version.split_at(chart_version.find(['-', '+']).unwrap_or(chart_version.len()));
    let padding = ".0".repeat(2_usize.saturating_sub(numbers.matches('.').count()));
    let parsed = version(&format!("{numbers}{padding}{suffix}")).zip(SemverRange::parse(range).ok());
    chart_version == range || parsed.is_some_and(|(version, range)| range.contains(&version))
}

pub(super) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl SemverRange {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        text.split("||").map(alternative).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn contains(&self, version: &Version) -> bool {
        self.0.iter().any(|all| {
            (!version.is_prerelease() || all.iter().any(|one| one.has_prerelease))
                && all.iter().all(|one| one.holds(version))
        })
    }
}

fn alternative(text: &str) -> Result<Vec<Comparison>, String> {
    let mut words = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty()).peekable();
    let mut all = Vec::new();
    while let Some(word) = words.next() {
        let found = OPERATORS.iter().find_map(|(written, operator)| Some((*operator, word.strip_prefix(written)?)));
        match found {
            Some((operator, "")) => all.push(Comparison::parse(operator, words.next().unwrap_or_default())?),
            Some((operator, version)) => all.push(Comparison::parse(operator, version)?),
            None if words.next_if_eq(&"-").is_some() => {
                all.push(Comparison::parse(">=", word)?);
                all.push(Comparison::parse("<=", words.next().unwrap_or_default())?);
            }
            None => all.push(Comparison::parse("", word)?),
        }
    }
    if all.is_empty() { Err("it has an empty range".into()) } else { Ok(all) }
}

impl Comparison {
    fn parse(operator: &str, written: &str) -> Result<Self, String> {
        let invalid = || format!("{written:?} is not a version");
        let text = written.strip_prefix('v').unwrap_or(written);
        let text = text.split('+').next().unwrap_or_default();
        let core = text.split('-').next().unwrap_or_default();
        let parts: Vec<&str> = core.split('.').collect();
        if parts.len() > 3 || !parts.iter().all(|part| is_number(part) || matches!(*part, "x" | "X" | "*")) {
            return Err(invalid());
        }
        let is_partial = parts.len() < 3 || !parts.into_iter().all(is_number);
        if !is_partial && version(text).is_none() {
            return Err(invalid());
        }
        let is_negated = operator == "!=";
        let npm = format!("{}{}", if is_negated { "" } else { operator }, if is_partial { core } else { text });
        let range = Range::parse(npm).map_err(|_| invalid())?;
        Ok(Self { range, is_negated, has_prerelease: core != text, is_partial })
    }

    fn holds(&self, version: &Version) -> bool {
        let is_inside = match self.is_partial && version.is_prerelease() {
            true => self.range.satisfies(&Version::from((version.major(), version.minor(), version.patch()))),
            false => self.range.satisfies_with_prerelease(version, true),
        };
        is_inside != self.is_negated
    }
}

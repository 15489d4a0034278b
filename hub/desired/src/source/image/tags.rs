//! Chooses the newest tag of a repository.

use std::cmp::Ordering;

use nodejs_semver::Version;
use regex::bytes::{Regex, RegexBuilder};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::chart::is_version;
use super::range::{self, SemverRange, is_number};
use super::repository::is_tag;
use crate::limits;

/// How tags are compared. The highest one is the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Order {
    /// As decimal numbers. Other tags are skipped.
    Numerical,
    /// By their bytes.
    Alphabetical,
}

/// The fields of an ImagePolicy that choose a tag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagSelection {
    pub semver: Option<String>,
    pub order: Option<Order>,
    pub reverse: bool,
    pub tag: Option<String>,
    pub pattern: Option<String>,
    pub extract: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RuleError {
    /// The name of the field in the declaration.
    pub field: &'static str,
    pub message: String,
}

/// A valid [`TagSelection`].
#[derive(Debug)]
pub struct TagRule {
    choice: Choice,
    is_reversed: bool,
    pattern: Option<Regex>,
    extract: Option<String>,
}

#[derive(Debug)]
enum Choice {
    Semver(SemverRange),
    Ordered(Order),
    Fixed(String),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Version(Version),
    /// The count of integer digits, those digits, and the fraction. Timestamps are too long for a float.
    Number(usize, String, String),
    Text(String),
}

fn invalid<T>(field: &'static str, message: impl Into<String>) -> Result<T, RuleError> {
    Err(RuleError { field, message: message.into() })
}

impl TagSelection {
    pub fn compile(&self) -> Result<TagRule, RuleError> {
        for (field, text) in [("semver", &self.semver), ("pattern", &self.pattern), ("extract", &self.extract)] {
            if text.as_ref().is_some_and(|text| text.len() > limits::IMAGE_RULE_BYTES_MAX) {
                return invalid(field, format!("{field} is longer than {} bytes", limits::IMAGE_RULE_BYTES_MAX));
            }
        }
        let choice = self.choice()?;
        if self.reverse && self.order.is_none() {
            return invalid("reverse", "reverse applies only to `order`; remove it");
        }
        if self.tag.is_some() && self.pattern.is_some() {
            return invalid("pattern", "pattern does not apply to a policy that follows one tag; remove it");
        }
        let pattern = self.pattern.as_deref().map(pattern).transpose()?;
        if let Some(extract) = &self.extract {
            check_extract(extract, pattern.as_ref())?;
        }
        Ok(TagRule { choice, is_reversed: self.reverse, pattern, extract: self.extract.clone() })
    }

    fn choice(&self) -> Result<Choice, RuleError> {
        match (&self.semver, self.order, &self.tag) {
            (Some(text), None, None) => SemverRange::parse(text).map(Choice::Semver).or_else(|cause| {
                invalid(
                    "semver",
                    format!("semver is invalid: {cause}; write a range such as \">=1.2.0 <2.0.0\" or 1.x"),
                )
            }),
            (None, Some(order), None) => Ok(Choice::Ordered(order)),
            (None, None, Some(tag)) if is_tag(tag) => Ok(Choice::Fixed(tag.clone())),
            (None, None, Some(tag)) => invalid("tag", format!("{tag:?} is not a tag; to match several, set `pattern`")),
            (None, None, None) => invalid("repository", "the policy chooses no tag; set one of semver, order and tag"),
            (_, _, tag) => {
                invalid(if tag.is_some() { "tag" } else { "order" }, "set only one of semver, order and tag")
            }
        }
    }
}

/// Tags are ASCII, and so are the classes of Go's expressions, which Flux uses.
fn pattern(text: &str) -> Result<Regex, RuleError> {
    let built = RegexBuilder::new(text).unicode(false).size_limit(limits::IMAGE_PATTERN_COMPILED_BYTES_MAX).build();
    built.or_else(|error| {
        // The lines before the last one draw the pattern with a caret.
        let error = error.to_string();
        let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        invalid("pattern", format!("pattern is not a valid regular expression: {cause}"))
    })
}

/// An unknown group would expand to nothing, and all tags would be equal.
fn check_extract(extract: &str, pattern: Option<&Regex>) -> Result<(), RuleError> {
    let Some(pattern) = pattern else { return invalid("extract", "extract needs a `pattern` with a group") };
    if !extract.contains('$') {
        return invalid("extract", "extract must refer to a group of the pattern, as in $1 or $name");
    }
    for rest in extract.split('$').skip(1) {
        let name = rest.trim_start_matches('{').split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
        let name = name.unwrap_or_default();
        let is_known = name.parse().is_ok_and(|index: usize| index < pattern.captures_len())
            || pattern.capture_names().any(|known| known == Some(name));
        if !is_known {
            return invalid("extract", format!("the pattern has no group {name:?}; name one with (?P<NAME>...)"));
        }
    }
    Ok(())
}

impl TagRule {
    /// The one tag that is followed by digest. Such a rule needs no list of tags.
    #[must_use]
    pub fn fixed_tag(&self) -> Option<&str> {
        match &self.choice {
            Choice::Fixed(tag) => Some(tag),
            Choice::Semver(_) | Choice::Ordered(_) => None,
        }
    }

    /// The result does not depend on the order of `tags`.
    #[must_use]
    pub fn newest<'a>(&'a self, tags: &'a [String]) -> Option<&'a str> {
        self.highest(tags.iter().filter(|tag| is_tag(tag) && !is_attachment(tag)))
    }

    /// The next step if [`Self::newest`] finds none of these tags.
    #[must_use]
    pub fn advice(&self, tags: &[String]) -> String {
        let padded = Vec::from_iter(tags.iter().map(|tag| format!("{tag}.0")));
        let is_plain_range = matches!(self.choice, Choice::Semver(_)) && self.pattern.is_none();
        match self.newest(&padded).and_then(|tag| tag.strip_suffix(".0")) {
            Some(tag) if is_plain_range => format!(
                r"a version has three numbers; to follow tags such as {tag}, add pattern: '^v?\d+\.\d+$' and extract: $0.0"
            ),
            _ => "check its rule".into(),
        }
    }

    /// Like [`Self::newest`], for the versions of a chart.
    #[must_use]
    pub fn newest_version<'a>(&'a self, versions: &'a [String]) -> Option<&'a str> {
        self.highest(versions.iter().filter(|version| is_version(version)))
    }

    fn highest<'a>(&'a self, tags: impl Iterator<Item = &'a String>) -> Option<&'a str> {
        let is_allowed = |rank: &Rank| match (&self.choice, rank) {
            (Choice::Semver(range), Rank::Version(version)) => range.contains(version),
            _ => true,
        };
        let ranked = tags.filter_map(|tag| Some((self.rank(tag).filter(is_allowed)?, tag.as_str())));
        let best = ranked.max_by(|(a, a_tag), (b, b_tag)| self.compare(a, b).then_with(|| a_tag.cmp(b_tag)));
        self.fixed_tag().or(best.map(|(_, tag)| tag))
    }

    /// Whether replacing `current` by `candidate` would be a downgrade. The range does not matter here, and a tag that
    /// the rule cannot order, such as `latest` under semver, is never ahead.
    #[must_use]
    pub fn is_ahead(&self, current: &str, candidate: &str) -> bool {
        self.rank(current).zip(self.rank(candidate)).is_some_and(|(a, b)| self.compare(&a, &b).is_gt())
    }

    fn compare(&self, a: &Rank, b: &Rank) -> Ordering {
        if self.is_reversed { b.cmp(a) } else { a.cmp(b) }
    }

    fn rank(&self, tag: &str) -> Option<Rank> {
        let text = match (&self.pattern, &self.extract) {
            (Some(pattern), Some(extract)) => {
                let mut text = Vec::new();
                pattern.captures(tag.as_bytes())?.expand(extract.as_bytes(), &mut text);
                String::from_utf8(text).ok()?
            }
            (Some(pattern), None) if !pattern.is_match(tag.as_bytes()) => return None,
            _ => tag.to_owned(),
        };
        match self.choice {
            Choice::Semver(_) => range::version(&text).map(Rank::Version),
            Choice::Ordered(Order::Numerical) => {
                let (integer, fraction) = text.split_once('.').unwrap_or((&text, "0"));
                let digits = integer.trim_start_matches('0');
                (is_number(integer) && is_number(fraction))
                    .then(|| Rank::Number(digits.len(), digits.into(), fraction.trim_end_matches('0').into()))
            }
            Choice::Ordered(Order::Alphabetical) => Some(Rank::Text(text)),
            Choice::Fixed(_) => None,
        }
    }
}

/// Signatures, attestations and referrer lists are stored under the digest of their image, and cannot be run.
fn is_attachment(tag: &str) -> bool {
    let digest = tag.strip_prefix("sha256-").and_then(|rest| rest.get(..64));
    digest.is_some_and(|digest| digest.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

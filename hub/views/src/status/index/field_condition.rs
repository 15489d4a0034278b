//! Parses and evaluates conditions on live fields, such as `expires<2027-01-01`.

use std::cmp::Ordering;
use std::str::FromStr;
use std::sync::Arc;

use proto_model::health_check::glob_matches;
use proto_model::live_fields::check_name;
use proto_model::time::parse_unix_micros;

use crate::limits;

const DAY_MICROS: i64 = 86_400_000_000;

/// A value in the order of groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortedValue {
    rank: Rank,
    pub(super) text: Arc<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The floor, which is exact for integers, and the bits of the rest.
    Number(i128, u64),
    /// In microseconds.
    Time(i64),
    Text,
}

impl SortedValue {
    pub(super) fn new(text: Arc<str>) -> Self {
        Self { rank: Rank::of(&text), text }
    }
}

impl Rank {
    fn of(text: &str) -> Self {
        match (text.parse::<i128>(), text.parse::<f64>()) {
            (Ok(integer), _) => Self::Number(integer, 0),
            (_, Ok(number)) if number.abs() < 1e38 => {
                Self::Number(number.floor() as i128, (number - number.floor()).to_bits())
            }
            _ => parse_unix_micros(text).map_or(Self::Text, Self::Time),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldCondition {
    pub name: String,
    test: Test,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    HasValue(bool),
    Pattern {
        pattern: String,
        is_wanted: bool,
    },
    Day {
        start: i64,
        is_wanted: bool,
    },
    /// A date stands for its whole day, so a bound has two ends.
    Compare {
        first: Rank,
        last: Rank,
        side: Ordering,
        or_equal: bool,
    },
}

impl FieldCondition {
    /// Whether it tests the value, and not only that there is one.
    #[must_use]
    pub fn is_comparison(&self) -> bool {
        !matches!(self.test, Test::HasValue(_))
    }

    /// `None` is a field without a value.
    pub(super) fn matches(&self, value: Option<&SortedValue>) -> bool {
        match (&self.test, value) {
            (Test::HasValue(is_wanted), _) => value.is_some() == *is_wanted,
            (_, None) => false,
            (Test::Pattern { pattern, is_wanted }, Some(SortedValue { text, .. })) => {
                let literal_start = pattern.split(['*', '?']).next().unwrap_or_default();
                (text.starts_with(literal_start) && glob_matches(pattern, text)) == *is_wanted
            }
            (Test::Day { start, is_wanted }, Some(SortedValue { rank, .. })) => {
                (Rank::Time(*start)..Rank::Time(start + DAY_MICROS)).contains(rank) == *is_wanted
            }
            (Test::Compare { first, last, side, or_equal }, Some(SortedValue { rank, .. })) => {
                let is_met = if first <= rank && rank <= last { *or_equal } else { rank.cmp(first) == *side };
                is_met && std::mem::discriminant(rank) == std::mem::discriminant(first)
            }
        }
    }
}

impl FromStr for FieldCondition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let max = 2 * limits::LIVE_FIELD_BYTES_MAX;
        if text.len() > max {
            return Err(format!("a condition is longer than {max} bytes"));
        }
        let (name, rest) = text.split_at(text.find(['=', '!', '<', '>']).unwrap_or(text.len()));
        let operand = rest.trim_start_matches(['=', '!', '<', '>']);
        let (name, test) = match (name.trim(), &rest[..rest.len() - operand.len()], operand.trim()) {
            (name, "", _) => (name, Test::HasValue(true)),
            ("", "!", name) => (name, Test::HasValue(false)),
            (name, operator @ ("=" | "==" | "!="), pattern) => (name, equality(pattern, operator != "!=")?),
            (name, operator @ ("<" | "<=" | ">" | ">="), bound) => (name, comparison(operator, bound)?),
            (_, operator, _) => return Err(format!("{operator:?} is not an operator; use =, !=, <, <=, > or >=")),
        };
        check_name(name).map(|()| Self { name: name.to_owned(), test })
    }
}

fn equality(pattern: &str, is_wanted: bool) -> Result<Test, String> {
    if pattern.split_once(',').is_some_and(|(_, rest)| rest.contains(['=', '<', '>'])) {
        return Err("give each condition separately, as in --where a=1 --where b=2; ? matches a comma".into());
    }
    Ok(match Rank::of(pattern) {
        Rank::Time(start) if pattern.len() == "2027-01-31".len() => Test::Day { start, is_wanted },
        _ => Test::Pattern { pattern: pattern.into(), is_wanted },
    })
}

fn comparison(operator: &str, bound: &str) -> Result<Test, String> {
    let first = Rank::of(bound);
    let last = match first {
        Rank::Text => {
            return Err(format!(
                "{operator} needs a number, a date such as 2027-01-31 or a time such as 2027-01-31T14:30:00Z, not \
                 {bound:?}; match text with = and *"
            ));
        }
        Rank::Time(start) if bound.len() == "2027-01-31".len() => Rank::Time(start + DAY_MICROS - 1),
        exact => exact,
    };
    let side = if operator.starts_with('<') { Ordering::Less } else { Ordering::Greater };
    Ok(Test::Compare { first, last, side, or_equal: operator.ends_with('=') })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn conditions_compare_numbers_times_and_text() {
        for (condition, matching, other) in [
            ("a>9", "10", "9.0"),
            ("a <= -1.5", "-1.75", "-1.25"),
            ("a>9007199254740992", "9007199254740993", "NaN"),
            ("a>1", "1.5", "2027-01-01"),
            ("a<=2027-01-31", "2027-01-31T23:59:59Z", "2027-01-31T23:00:00-02:00"),
            ("a>2027-01-31", "2027-02-01", "2027-01-31T12:00:00Z"),
            ("a>=2027-01-01", "2027-01-01T00:00:00Z", "never"),
            ("a<2027-01-01T12:00:00Z", "2027-01-01T13:00:00+02:00", "5"),
            ("a=1.4.*", "1.4.2", "1.40.2"),
            ("a=2027-01-31", "2027-01-31T10:00:00Z", "2027-02-01"),
            ("a!=2027-01-31", "never", "2027-01-31"),
            ("a=x,y", "x,y", "x"),
            ("a=1.10", "1.10", "1.1"),
            ("a!=x=y", "x", "x=y"),
            ("a=", "", "x"),
        ] {
            let parsed: FieldCondition = condition.parse().unwrap();
            let matches = |text: &str| parsed.matches(Some(&SortedValue::new(text.into())));
            assert!(matches(matching) && !matches(other) && !parsed.matches(None), "{condition}");
        }
        for invalid in
            ["", "=1", "a=>1", "a<1.2.3", "a<2027-02-30", "a<2027-01-01T12:00", "!a=1", "a b", "a>1,a<3", "a=1,b=2"]
        {
            assert!(invalid.parse::<FieldCondition>().is_err(), "{invalid}");
        }
    }
}

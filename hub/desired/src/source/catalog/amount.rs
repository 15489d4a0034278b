//! Amounts (`25%` or an integer) and durations (`10m`, `1h30m`) in Kubernetes notation.

use std::borrow::Cow;
use std::fmt;

use proto_model::time::{UNITS, parse_declared_duration};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// An integer or a percentage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    /// 0 to 100.
    Percent(u32),
    Count(u64),
}

impl Amount {
    /// Resolves the amount against `total`. Percentages round down.
    #[must_use]
    pub fn of(self, total: u64) -> u64 {
        match self {
            // The product cannot overflow 128 bits, and the result never exceeds `total`.
            Self::Percent(percent) => {
                u64::try_from(u128::from(total) * u128::from(percent.min(100)) / 100).unwrap_or(total)
            }
            Self::Count(count) => count,
        }
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Count(count) => write!(f, "{count}"),
        }
    }
}

impl Serialize for Amount {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Percent(_) => serializer.collect_str(self),
            Self::Count(count) => serializer.serialize_u64(*count),
        }
    }
}

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = Amount;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an integer, or a percentage such as \"25%\"")
            }

            fn visit_u64<E: de::Error>(self, count: u64) -> Result<Amount, E> {
                Ok(Amount::Count(count))
            }

            fn visit_i64<E: de::Error>(self, count: i64) -> Result<Amount, E> {
                u64::try_from(count)
                    .map(Amount::Count)
                    .map_err(|_| E::invalid_value(de::Unexpected::Signed(count), &self))
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Amount, E> {
                text.strip_suffix('%')
                    .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
                    .and_then(|digits| digits.parse().ok())
                    .filter(|percent| *percent <= 100)
                    .map(Amount::Percent)
                    .ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for Amount {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Amount".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "An integer, or a percentage such as 25%.",
            "anyOf": [
                {"type": "integer", "minimum": 0},
                {"type": "string", "pattern": "^(100|[0-9]{1,2})%$"},
            ],
        })
    }
}

/// A duration in whole seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct DurationSpec {
    pub secs: u64,
}

impl DurationSpec {
    #[must_use]
    pub const fn minutes(minutes: u64) -> Self {
        Self { secs: minutes * 60 }
    }

    /// Parses `10m`, `1h30m` or `0`. The units are `d`, `h`, `m` and `s`, each at most once and in that order.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        parse_declared_duration(text).map(|secs| Self { secs })
    }
}

impl fmt::Display for DurationSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.secs;
        for (unit, secs) in UNITS {
            if rest >= secs {
                write!(f, "{}{unit}", rest / secs)?;
                rest %= secs;
            }
        }
        if self.secs == 0 { f.write_str("0s") } else { Ok(()) }
    }
}

impl Serialize for DurationSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for DurationSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;

        impl de::Visitor<'_> for Visitor {
            type Value = DurationSpec;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a duration such as \"10m\" or \"1h30m\"")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<DurationSpec, E> {
                DurationSpec::parse(text).ok_or_else(|| E::invalid_value(de::Unexpected::Str(text), &self))
            }

            fn visit_u64<E: de::Error>(self, number: u64) -> Result<DurationSpec, E> {
                Err(E::custom(format!("{number} needs a unit; write {number}s, {number}m or {number}h")))
            }
        }

        deserializer.deserialize_string(Visitor)
    }
}

impl JsonSchema for DurationSpec {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Span".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A duration such as 10m or 1h30m.",
            "type": "string",
            "pattern": "^(0|([0-9]+d)?([0-9]+h)?([0-9]+m)?([0-9]+s)?)$",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_and_formats_durations() {
        for (text, secs) in [("10m", 600), ("1h30m", 5_400), ("0", 0), ("0s", 0), ("2d", 172_800)] {
            assert_eq!(DurationSpec::parse(text), Some(DurationSpec { secs }), "{text}");
        }
        for bad in ["", "10", "m", "1m1h", "-1m", "1.5h", "10x", "1µ", "99999999999999999999s"] {
            assert_eq!(DurationSpec::parse(bad), None, "{bad}");
        }
        assert_eq!(DurationSpec { secs: 5_401 }.to_string(), "1h30m1s");
    }

    #[test]
    fn percentages_round_down() {
        assert_eq!(Amount::Percent(10).of(19), 1);
        assert_eq!(Amount::Percent(100).of(u64::MAX), u64::MAX);
        assert_eq!(Amount::Count(7).of(3), 7);
    }
}

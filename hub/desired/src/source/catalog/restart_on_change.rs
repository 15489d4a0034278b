//! A bundle's `restartOnChange`: `false`, or `true` and its synonym `all`.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const ALL: &str = "all";

/// Whether a changed ConfigMap or Secret restarts the bundle's Pods that read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestartOnChange {
    Never,
    #[default]
    Always,
    All,
}

impl Serialize for RestartOnChange {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Never => serializer.serialize_bool(false),
            Self::Always => serializer.serialize_bool(true),
            Self::All => serializer.serialize_str(ALL),
        }
    }
}

impl<'de> Deserialize<'de> for RestartOnChange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = RestartOnChange;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("true, false or `all`")
            }

            fn visit_bool<E: de::Error>(self, restarts: bool) -> Result<RestartOnChange, E> {
                Ok(if restarts { RestartOnChange::Always } else { RestartOnChange::Never })
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<RestartOnChange, E> {
                if text == ALL {
                    Ok(RestartOnChange::All)
                } else {
                    Err(E::invalid_value(de::Unexpected::Str(text), &self))
                }
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl JsonSchema for RestartOnChange {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "RestartOnChange".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"anyOf": [{"type": "boolean"}, {"const": ALL}]})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_keep_their_stored_form() {
        use RestartOnChange::{All, Always, Never};
        for (value, text) in [(Never, "false"), (Always, "true"), (All, r#""all""#)] {
            assert_eq!(serde_json::to_string(&value).ok().as_deref(), Some(text));
            assert_eq!(serde_json::from_str(text).ok(), Some(value));
        }
        assert!(serde_json::from_str::<RestartOnChange>(r#""always""#).is_err());
    }
}

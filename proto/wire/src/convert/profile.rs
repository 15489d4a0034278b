//! Converts a cluster's profile to and from protobuf.

use proto_model::profile::{Profile, VARIABLES_BYTES_MAX, VARIABLES_MAX, check_variables, is_valid_fact};

use super::{WireError, at_most};
use crate::sync as msg;

impl From<&Profile> for msg::Profile {
    fn from(Profile { facts, variables }: &Profile) -> Self {
        Self {
            facts: facts.clone(),
            has_variables: variables.is_some(),
            variables: variables.clone().unwrap_or_default(),
        }
    }
}

impl TryFrom<msg::Profile> for Profile {
    type Error = WireError;

    fn try_from(msg::Profile { mut facts, has_variables, variables }: msg::Profile) -> Result<Self, WireError> {
        let field = "profile.variables";
        at_most(field, variables.len(), VARIABLES_MAX)?;
        check_variables(&variables).map_err(|_| WireError::TooLong { field, max: VARIABLES_BYTES_MAX })?;
        // A newer spoke may know more facts.
        facts.retain(|key, value| is_valid_fact(key, value));
        Ok(Self { facts, variables: has_variables.then_some(variables) })
    }
}

#[cfg(test)]
mod tests {
    use proto_model::profile::{ARCH, DISTRIBUTION, KUBERNETES, NODES};

    use super::*;

    #[test]
    fn profile_keeps_only_valid_facts_and_bounds_variables() {
        let facts =
            [(ARCH, "amd64_arm64"), (KUBERNETES, "1.031"), (DISTRIBUTION, "<b>"), (NODES, "-1"), ("env", "prod")];
        let mut sent =
            msg::Profile { facts: facts.map(|(k, v)| (k.to_owned(), v.to_owned())).into(), ..Default::default() };
        let expected = Profile { facts: [(ARCH.into(), "amd64_arm64".into())].into(), variables: None };
        assert_eq!(Profile::try_from(sent.clone()), Ok(expected));
        sent.variables.insert("a".into(), "x".repeat(VARIABLES_BYTES_MAX));
        assert!(matches!(Profile::try_from(sent), Err(WireError::TooLong { .. })));
    }
}

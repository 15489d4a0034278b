//! Substitutes early variables into the inputs of Helm and Kustomize. Values are inserted after parsing, so that they
//! cannot inject YAML syntax.

use hub_desired::desired::RenderInput;
use hub_desired::desired::early_binding::{self, ListedVariables};
use proto_model::Variables;
use proto_model::bind::CLUSTER;
use proto_model::variant::Binds;
use serde_json::Value as Json;

/// The early variables of one rendering.
pub(crate) struct EarlyVariables<'a> {
    variables: &'a Variables,
    listed: ListedVariables,
    /// Whether the rendered objects are not bound again.
    is_last: bool,
}

impl<'a> EarlyVariables<'a> {
    pub(crate) fn of(variables: &'a Variables) -> Self {
        let listed = |name: &String| match name.split_once('.') {
            Some((CLUSTER, _)) => CLUSTER.to_owned(),
            _ => name.clone(),
        };
        Self {
            variables,
            listed: variables.0.keys().map(|name| (listed(name), Binds::default())).collect(),
            is_last: false,
        }
    }

    pub(crate) fn for_generators(input: &'a RenderInput) -> Self {
        let mut early = Self::of(&input.early);
        early.listed.retain(|name, _| !input.values_only.contains_key(name));
        early
    }

    /// Uses the bundle's syntax.
    pub(crate) fn for_values(input: &'a RenderInput) -> Self {
        let mut early = Self::of(&input.early);
        let syntax =
            input.settings.binds.values().chain(input.values_only.values()).next().copied().unwrap_or_default();
        early.listed.values_mut().for_each(|item| *item = Binds { identity: false, ..syntax });
        if input.settings.binds.is_empty() {
            // Nothing else will resolve defaults and escapes.
            early.is_last = true;
            early.listed.extend(input.values_only.clone());
        }
        early
    }

    /// Whether a file may reference a variable. Most do not, and are passed on byte for byte.
    pub(crate) fn may_be_in(&self, bytes: &[u8]) -> bool {
        // UTF-16 has a NUL between the two characters.
        !self.listed.is_empty() && bytes.windows(2).any(|pair| matches!(pair, [b'$', b'{' | b'$' | 0]))
    }

    pub(crate) fn json(&self, value: &Json) -> Result<Json, String> {
        let bind = if self.is_last { early_binding::bind_once } else { early_binding::bind };
        bind(value, self.variables, &self.listed)
    }

    pub(crate) fn text(&self, text: &str) -> Result<String, String> {
        early_binding::bind_text(text, self.variables, &self.listed)
    }

    /// Binds the literals of a kustomization's generators.
    pub(crate) fn generators(&self, kustomization: &Json) -> Result<Json, String> {
        early_binding::bind_generators(kustomization, self.variables, &self.listed)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use serde_json::json;

    fn variables(list: &[(&str, &str)]) -> Variables {
        let text = |value: &str| proto_model::Value::Text(value.to_owned());
        Variables(list.iter().map(|(name, value)| ((*name).to_owned(), text(value))).collect())
    }

    #[test]
    fn binds_only_known_names() {
        let variables = variables(&[("n", "3"), ("cluster.name", "edge")]);
        let early = EarlyVariables::of(&variables);
        let bound = early.json(&json!({"a": "${n|int}", "metadata": {"name": "x-${cluster.name}-${other}"}})).unwrap();
        assert_eq!(bound, json!({"a": 3, "metadata": {"name": "x-edge-${other}"}}));
        assert_eq!(early.text("a ${n} b").unwrap(), "a 3 b");
    }
}

//! The objects in a cluster through which `drover cluster join` follows a spoke that it has installed.
//!
//! Their names and keys are a format: the CLI and the spoke may be of different releases.

use std::collections::BTreeMap;

/// The namespace of these objects.
pub const NAMESPACE: &str = "drover-system";
/// The Secret in which a spoke keeps its identity, with one key per file.
pub const IDENTITY_SECRET: &str = "drover-identity";
/// The spoke's private key.
pub const KEY_FILE: &str = "key.pem";
/// The spoke's own age key, in the format of `age-keygen`.
pub const AGE_KEY_FILE: &str = "identity.agekey";
/// The spoke's certificates and hub. It exists once the spoke has joined.
pub const ENROLLMENT_FILE: &str = "enrolment.json";
/// The ConfigMap that holds a [`JoinReport`].
pub const REPORT_CONFIG_MAP: &str = "drover-join";
/// The field manager of the objects that `drover cluster join` applies.
pub const FIELD_MANAGER: &str = "drover-join";

/// The result of a spoke's attempts to join its hub and connect to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinReport {
    /// Id of the token that the spoke was started with; empty if it has none.
    pub token_id: String,
    /// `None` once the hub has accepted the spoke.
    pub failure: Option<JoinFailure>,
}

/// A step of joining that does not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinFailure {
    /// Such as `DNS` or `token`. It is text, so that a newer spoke can add steps.
    pub step: String,
    /// The cause and the next step.
    pub message: String,
    /// Waiting is unlikely to help.
    pub is_final: bool,
}

impl JoinReport {
    /// The ConfigMap's data.
    #[must_use]
    pub fn to_data(&self) -> BTreeMap<String, String> {
        let mut data = vec![("tokenId", self.token_id.as_str())];
        match &self.failure {
            None => data.push(("state", "connected")),
            Some(JoinFailure { step, message, is_final }) => {
                let state = if *is_final { "failed" } else { "retrying" };
                data.extend([("state", state), ("step", step.as_str()), ("message", message.as_str())]);
            }
        }
        data.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Returns `None` if the data is not a report.
    #[must_use]
    pub fn from_data(data: &BTreeMap<String, String>) -> Option<Self> {
        let text = |key: &str| data.get(key).cloned();
        let failure = match text("state")?.as_str() {
            "connected" => None,
            state => Some(JoinFailure { step: text("step")?, message: text("message")?, is_final: state == "failed" }),
        };
        Some(Self { token_id: text("tokenId").unwrap_or_default(), failure })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_survives_the_config_map() {
        let failure = |is_final| Some(JoinFailure { step: "DNS".into(), message: "no such host".into(), is_final });
        for failure in [None, failure(false), failure(true)] {
            let report = JoinReport { token_id: "t1".into(), failure };
            assert_eq!(JoinReport::from_data(&report.to_data()), Some(report));
        }
        assert_eq!(JoinReport::from_data(&BTreeMap::new()), None);
    }
}

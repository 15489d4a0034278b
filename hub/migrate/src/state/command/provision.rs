//! Join tokens that management clusters request, as stored in the log.

use serde::{Deserialize, Serialize};

use super::Token;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ProvisionToken {
    /// For one use, by one cluster name.
    pub token: Token,
    pub origin: TokenOrigin,
}

/// The request behind a provisioned cluster's token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TokenOrigin {
    /// The management cluster.
    pub manager: String,
    /// The Cluster API object, as `namespace/name`.
    pub object: String,
    /// The UID of the new cluster's kube-system namespace.
    pub uid: String,
    /// An input of the token's secret, so that every replica can derive it again for a repeated request.
    pub serial: u64,
}

impl ProvisionToken {
    pub(crate) fn cluster(&self) -> &str {
        self.token.names.first().map_or("", String::as_str)
    }
}

//! The record of one cluster.
//!
//! **Invariant:** a spoke's own report never changes its labels, and so never changes which bundles target it.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::source::backend_label::{BACKEND_LABEL, labelled_backend};
use proto_model::Digest;
use proto_model::ansible::Backend;
use proto_model::stored::is_default;
use proto_model::variant::BASELINE_APPLY_RULES;
use serde::{Deserialize, Serialize};

use crate::state::command::{LastSeen, Quarantine};
use crate::state::{Leaving, StoredProfile};

/// A cluster's number. It is a plain integer, because sets of clusters are bitmaps of these.
pub type ClusterId = u32;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Identifies the cluster in bitmaps.
    pub number: ClusterId,
    /// Increases when the cluster behind the name is replaced.
    pub incarnation: u64,
    /// Increases with each change of the cluster's assignments.
    pub generation: u64,
    /// Labels from Git.
    pub declared: Option<BTreeMap<String, String>>,
    pub declared_by: Option<String>,
    /// Whether its declaration was removed from Git. Labels and assignments then stay unchanged.
    pub declaration_removed: bool,
    /// Shared, because every new generation copies the record.
    pub token_labels: Arc<BTreeMap<String, String>>,
    /// SHA-256 of its public key; `None` until it enrolls.
    pub key: Option<Digest>,
    /// The id of its join token.
    pub token: Option<String>,
    /// The UID of its kube-system namespace; `None` until it first connects.
    pub uid: Option<String>,
    /// The number of its latest session.
    pub session: u64,
    /// The newest session whose token the spoke has presented. An older token indicates a clone. This can lag behind
    /// `session`, because Welcome messages can be lost.
    pub presented: u64,
    pub revoked: bool,
    /// The revision of the last revocation, or 0. Join tokens created before it may be compromised too, so they cannot
    /// enroll this name even after a replacement.
    pub revoked_at: u64,
    pub quarantine: Option<Quarantine>,
    /// When the cluster was added or last replaced.
    pub since_unix_millis: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaving: Option<Leaving>,
    /// The age public keys that its spoke last reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_recipients: Option<Arc<proto_model::encrypted::AgeRecipients>>,
    /// Whether its spoke last connected with `--observe`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observing: bool,
    /// The epoch in which its spoke last resynchronized. This happens once after each hub recovery.
    #[serde(default)]
    #[serde(rename = "counted_in")]
    pub resynced_in: u64,
    /// The newest apply rules that its spoke supports; `None` until a spoke reports more than the baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub apply_rules: Option<u32>,
    /// From its spoke's last Hello; see [`Cluster::backend`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub spoke_backend: Backend,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<Arc<StoredProfile>>,
    /// When its certificate expired, if the hub has refused to renew it since the last connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_unix_millis: Option<u64>,
    /// Set once its latest session is known to have ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Arc<LastSeen>>,
}

/// Identifies a spoke's session. Later sessions compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId {
    pub incarnation: u64,
    pub number: u64,
}

impl Cluster {
    #[must_use]
    pub fn session_id(&self) -> SessionId {
        SessionId { incarnation: self.incarnation, number: self.session }
    }

    /// The newest apply rules that variants assigned to this cluster may need.
    #[must_use]
    pub fn supported_rules(&self) -> u32 {
        // The highest number marks a withheld goal.
        self.apply_rules.unwrap_or(BASELINE_APPLY_RULES).min(u32::MAX - 1)
    }

    /// The labels that selectors match. Labels from Git override those from the join token.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.declared.clone().unwrap_or_default();
        for (key, value) in self.token_labels.iter() {
            labels.entry(key.clone()).or_insert_with(|| value.clone());
        }
        labels
    }

    /// Whether the cluster can receive bundles: it is declared or has token labels, and is not being removed.
    #[must_use]
    pub fn is_assignable(&self) -> bool {
        self.leaving.is_none() && (self.declared.is_some() || !self.token_labels.is_empty())
    }

    /// Whether Git no longer declares the cluster and no operator has removed it yet.
    #[must_use]
    pub fn is_undeclared(&self) -> bool {
        self.declaration_removed && self.leaving.is_none()
    }

    /// One of [`Self::labels`].
    #[must_use]
    pub fn label(&self, key: &str) -> Option<&String> {
        self.declared.as_ref().and_then(|labels| labels.get(key)).or_else(|| self.token_labels.get(key))
    }

    /// The backend of its spoke; `None` until one has connected.
    #[must_use]
    pub fn reported_backend(&self) -> Option<Backend> {
        self.uid.as_ref().map(|_| self.spoke_backend)
    }

    /// The backend of its spoke or, until one has connected, the one that its label announces.
    #[must_use]
    pub fn backend(&self) -> Backend {
        self.reported_backend().unwrap_or_else(|| labelled_backend(self.label(BACKEND_LABEL)))
    }
}

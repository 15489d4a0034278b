//! Join tokens, and the enrollment of clusters with them.

use globset::Glob;
use hub_desired::source::selector::check_label;
use imbl::OrdSet;
use proto_model::plural::counted;
use proto_model::{Digest, name};
use serde::{Deserialize, Serialize};

use super::MembershipHandler;
use crate::limits;
use crate::state::Refused;
use crate::state::command::{Token, TokenOrigin};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenState {
    pub token: Token,
    /// The revision that created it.
    pub made_at: u64,
    /// Clusters that joined with it.
    pub used: OrdSet<String>,
    /// `None` for an operator's token. From level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TokenOrigin>,
}

impl MembershipHandler<'_> {
    pub(in crate::state) fn add_token(&mut self, token: &Token) -> Result<(), Refused> {
        let now = self.header.at_unix_millis();
        // Keep an expired token that was used, so that its clusters can be listed, unless the table is full.
        let is_full = self.membership.tokens.len() >= limits::JOIN_TOKENS_MAX;
        let kept = self
            .membership
            .tokens
            .iter()
            .filter(|(_, one)| one.token.expires_unix_millis > now || !(one.used.is_empty() || is_full));
        self.membership.tokens = kept.map(|(id, one)| (id.clone(), one.clone())).collect();
        if self.membership.tokens.len() >= limits::JOIN_TOKENS_MAX {
            return Err(Refused::Invalid(format!(
                "a hub keeps at most {} join tokens; wait until some expire",
                limits::JOIN_TOKENS_MAX
            )));
        }
        if token.names.is_empty() {
            return Err(Refused::Invalid(
                "a join token needs the cluster names that may use it; pass --cluster or --names".into(),
            ));
        }
        for glob in &token.names {
            Glob::new(glob).map_err(|error| Refused::Invalid(format!("--names {glob:?}: {error}")))?;
            // A literal that is not a valid cluster name is a typo.
            if !glob.contains(['*', '?', '[', '{', '\\']) {
                name::check_cluster(glob).map_err(|error| Refused::Invalid(error.to_string()))?;
            }
        }
        if token.labels.len() > limits::CLUSTER_LABELS_MAX {
            let max = limits::CLUSTER_LABELS_MAX;
            return Err(Refused::Invalid(format!("a join token can have at most {max} labels")));
        }
        for (key, value) in &token.labels {
            check_label(key, value).map_err(|error| Refused::Invalid(format!("--label: {error}")))?;
        }
        let fresh =
            TokenState { token: token.clone(), made_at: self.header.revision() + 1, used: OrdSet::new(), origin: None };
        self.membership.tokens.entry(token.id.clone()).or_insert(fresh);
        Ok(())
    }

    /// Enrolls a cluster. Idempotent for the same token and key.
    pub(in crate::state) fn enrol(&mut self, cluster: &str, token_id: &str, key: Digest) -> Result<(), Refused> {
        let now = self.header.at_unix_millis();
        let state =
            self.membership.tokens.get(token_id).cloned().ok_or_else(|| Refused::unknown("join token", token_id))?;
        let mut known = self.cluster_or_new(cluster)?;
        if known.key == Some(key) && known.token.as_deref() == Some(token_id) && !known.revoked {
            return Ok(());
        }
        if state.token.expires_unix_millis <= now {
            return Err(Refused::Invalid(format!(
                "join token {token_id} has expired; create a new one with `drover cluster join-token`"
            )));
        }
        let admitted = state
            .token
            .names
            .iter()
            .any(|glob| Glob::new(glob).is_ok_and(|glob| glob.compile_matcher().is_match(cluster)));
        if !admitted {
            return Err(Refused::Invalid(format!(
                "join token {token_id} is not valid for cluster {cluster:?}, only for {}",
                state.token.names.join(", ")
            )));
        }
        if state.used.len() >= state.token.uses as usize && !state.used.contains(cluster) {
            return Err(Refused::Invalid(format!(
                "join token {token_id} has reached its limit of {}; create a new one with `drover \
                     cluster join-token`",
                counted(state.used.len(), "use")
            )));
        }
        if state.made_at <= known.revoked_at {
            return Err(Refused::Invalid(format!(
                "the certificates of cluster {cluster} were revoked, which also invalidates older join \
                     tokens for it; create a new one with `drover cluster join-token --cluster {cluster}`"
            )));
        }
        self.membership.check_token_origin(&state)?;
        if known.key.is_some_and(|held| held != key) {
            return Err(Refused::Invalid(format!(
                "cluster {cluster:?} is already enrolled with another key; if it was reinstalled, run \
                     `drover cluster replace {cluster}`, then join again"
            )));
        }
        // Losing its labels would take the bundles away from a cluster that only returns for a certificate of the new CA.
        if !(known.key.is_some() && self.access.is_on_old_ca(&known) && state.token.labels.is_empty()) {
            known.token_labels = state.token.labels.clone().into();
        }
        known.key = Some(key);
        // The cluster may still have assignments from before this enrollment.
        known.resynced_in = 0;
        known.expired_unix_millis = None;
        known.token = Some(token_id.into());
        known.revoked = false;
        self.membership.clusters.insert(cluster.into(), known);
        if let Some(state) = self.membership.tokens.get_mut(token_id) {
            state.used.insert(cluster.into());
        }
        Ok(())
    }
}

//! Join tokens, and the enrollment of clusters with them.

use crate::feature::Feature;
use globset::Glob;
use hub_desired::source::selector::check_label;
use imbl::OrdSet;
use proto_model::plural::counted;
use proto_model::{Digest, name};
use serde::{Deserialize, Serialize};

use super::MembershipHandler;
use crate::limits;
use crate::state::command::{Token, TokenOrigin};
use crate::state::{Refused, results};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TokenState {
    pub token: Token,
    /// The revision that created it.
    pub made_at: u64,
    /// Clusters that joined with it.
    pub used: OrdSet<String>,
    /// `None` for an operator's token. From level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<TokenOrigin>,
    /// From level 10.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revoked: bool,
}

/// Further clusters are only counted in the result of a revocation.
const JOINED_NAMED_MAX: usize = 20;

impl MembershipHandler<'_> {
    /// Drops the tokens that are of no further use. Fails if there is still no room for another.
    fn make_room_for_token(&mut self) -> Result<(), Refused> {
        let is_large = self.header.supports(Feature::JoinTokenRevocation);
        let max = if is_large { limits::JOIN_TOKENS_MAX } else { limits::FEW_JOIN_TOKENS };
        let (now, count) = (self.header.at_unix_millis(), self.membership.tokens.len());
        let is_full = count >= max;
        // A scan for each of 50,000 tokens would take quadratic time.
        if count > limits::FEW_JOIN_TOKENS && !is_full && !count.is_multiple_of(limits::FEW_JOIN_TOKENS) {
            return Ok(());
        }
        // A spoke repeats its join until it has the certificate, which it has once it connects.
        let has_connected = |name: &String| self.membership.clusters.get(name).is_none_or(|known| known.uid.is_some());
        let is_spent =
            |one: &TokenState| one.used.len() >= one.token.uses as usize && one.used.iter().all(has_connected);
        let is_useless = |one: &TokenState| {
            let has_expired = one.token.expires_unix_millis <= now;
            // A token that was used is kept while there is room, so that its clusters can be listed.
            has_expired && (one.used.is_empty() || is_full) || is_large && is_full && (one.revoked || is_spent(one))
        };
        let useless = self.membership.tokens.iter().filter(|(_, one)| is_useless(one)).map(|(id, _)| id.clone());
        for id in useless.collect::<Vec<_>>() {
            self.membership.tokens.remove(&id);
        }
        if self.membership.tokens.len() >= max {
            let next_step =
                if is_large { "revoke some with `drover cluster revoke-token`" } else { "wait until some expire" };
            return Err(Refused::Invalid(format!("a hub keeps at most {max} join tokens; {next_step}")));
        }
        Ok(())
    }

    /// Keeps further clusters from joining with a token. Those that have joined stay.
    pub(in crate::state) fn revoke_token(&mut self, id: &str) -> Result<String, Refused> {
        self.header.require(Feature::JoinTokenRevocation)?;
        let state = self.membership.tokens.get_mut(id).ok_or_else(|| Refused::unknown("join token", id))?;
        state.revoked = true;
        let mut names: Vec<String> = state.used.iter().take(JOINED_NAMED_MAX).cloned().collect();
        names.extend(state.used.len().checked_sub(JOINED_NAMED_MAX + 1).map(|more| format!("and {} more", more + 1)));
        Ok(match names.is_empty() {
            true => results::join_token_revoked(id),
            false => results::used_join_token_revoked(id, names.join(", ")),
        })
    }

    pub(in crate::state) fn add_token(&mut self, token: &Token) -> Result<(), Refused> {
        self.make_room_for_token()?;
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
        let fresh = TokenState {
            token: token.clone(),
            made_at: self.header.revision() + 1,
            used: OrdSet::new(),
            origin: None,
            revoked: false,
        };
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
        if state.revoked {
            return Err(Refused::Invalid(format!(
                "join token {token_id} was revoked; create a new one with `drover cluster join-token`"
            )));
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
        known.last_seen = None;
        known.token = Some(token_id.into());
        known.revoked = false;
        self.membership.clusters.insert(cluster.into(), known);
        if let Some(state) = self.membership.tokens.get_mut(token_id) {
            state.used.insert(cluster.into());
        }
        Ok(())
    }
}

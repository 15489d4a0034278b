//! Stores the join tokens that management clusters request.
//!
//! **Invariant:** such a token is created only for a name without an enrolled key, and a name has at most one that can
//! still be used.

use proto_model::time;

use super::{Membership, MembershipHandler};
use crate::limits;
use crate::state::command::{ProvisionToken, TokenOrigin};
use crate::state::{Refused, TokenState, stored_text};

impl Membership {
    /// The provisioned clusters' tokens that can still be used.
    pub(crate) fn pending_provision_tokens(&self, now: u64) -> impl Iterator<Item = (&TokenState, &TokenOrigin)> {
        let is_revoked = |state: &TokenState, name: &String| {
            self.clusters.get(name).is_some_and(|one| state.made_at <= one.revoked_at)
        };
        self.tokens.values().filter_map(move |state| {
            let origin = state.origin.as_ref()?;
            let is_usable = state.used.is_empty()
                && !state.revoked
                && state.token.expires_unix_millis > now
                && self.check_token_origin(state).is_ok()
                && !state.token.names.iter().any(|name| is_revoked(state, name));
            is_usable.then_some((state, origin))
        })
    }

    /// Checks that a token for this name would not compete with a cluster or with another object's token.
    pub(crate) fn check_name_is_free(&self, cluster: &str, origin: &TokenOrigin, now: u64) -> Result<(), String> {
        if self.clusters.get(cluster).is_some_and(|known| known.key.is_some()) {
            return Err(format!(
                "the name {cluster} belongs to another Kubernetes cluster; if that cluster is gone, run `drover \
                 cluster replace {cluster}`, or else choose another name with the annotation enroll.drover.dev/name"
            ));
        }
        let mut others = 0;
        for (state, other) in self.pending_provision_tokens(now) {
            if state.token.names != [cluster] {
                others += usize::from(other.manager == origin.manager);
            } else if !may_supersede(origin, other) {
                return Err(format!(
                    "the name {cluster} is reserved until {} for object {} in cluster {}; choose another name with \
                     the annotation enroll.drover.dev/name, or delete that object and wait",
                    time::utc(state.token.expires_unix_millis),
                    other.object,
                    other.manager
                ));
            }
        }
        if others >= limits::PROVISION_TOKENS_MAX {
            return Err(format!(
                "cluster {} already has {others} unused join tokens; this cluster follows when one of them has joined",
                origin.manager
            ));
        }
        Ok(())
    }

    /// A management cluster's tokens end with its own identity.
    pub(super) fn check_token_origin(&self, state: &TokenState) -> Result<(), Refused> {
        let Some(origin) = &state.origin else { return Ok(()) };
        if self.clusters.get(&origin.manager).is_some_and(|manager| manager.revoked_at < state.made_at) {
            return Ok(());
        }
        Err(Refused::Invalid(format!(
            "join token {} was requested by cluster {}, which has since been revoked or removed; join with `drover \
             cluster join`",
            state.token.id, origin.manager
        )))
    }
}

impl MembershipHandler<'_> {
    pub(in crate::state) fn add_provision_token(&mut self, command: &ProvisionToken) -> Result<(), Refused> {
        let ProvisionToken { token, origin } = command;
        if self.membership.clusters.get(&origin.manager).is_none_or(|manager| manager.revoked || manager.key.is_none())
        {
            return Err(Refused::Invalid(format!("cluster {} was revoked or removed", origin.manager)));
        }
        if self.membership.tokens.contains_key(&token.id) {
            return Ok(());
        }
        self.membership
            .check_name_is_free(command.cluster(), origin, self.header.at_unix_millis())
            .map_err(Refused::Invalid)?;
        let is_superseded =
            |one: &TokenState| one.origin.is_some() && one.used.is_empty() && one.token.names == token.names;
        let superseded = self.membership.tokens.iter().filter(|(_, one)| is_superseded(one)).map(|(id, _)| id.clone());
        for id in superseded.collect::<Vec<_>>() {
            self.membership.tokens.remove(&id);
        }
        self.add_token(token)?;
        if let Some(state) = self.membership.tokens.get_mut(&token.id) {
            state.origin = Some(origin.clone());
        }
        self.audit.append(
            self.header,
            &stored_text::cluster_actor(&origin.manager),
            stored_text::provision_token_created(command),
            "",
        );
        Ok(())
    }
}

/// A recreated object replaces its own token, and so does a moved one, which still leads to the same cluster.
fn may_supersede(new: &TokenOrigin, old: &TokenOrigin) -> bool {
    new.object == old.object && (new.manager == old.manager || new.uid == old.uid)
}

//! The recorded credentials, revoked names and role bindings. It holds no secrets.

use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::source::catalog::spec::{Role, RoleBindingSpec};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::AccessHandler;
use crate::limits;
use crate::state::command::{AccessAction, Subject, SubjectKind};
use crate::state::{Refused, stored_text};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Access {
    /// By id. Certificates that were issued offline or by earlier releases are not here.
    pub credentials: OrdMap<String, Credential>,
    /// When each name was last revoked, by [`Subject::actor`]. It covers certificates and sessions without a record.
    pub revoked: OrdMap<String, u64>,
    /// By name.
    pub bindings: OrdMap<String, RoleBindingSpec>,
}

/// A certificate or an API token.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Credential {
    pub subject: Subject,
    /// Its own fleet-wide role.
    pub role: Option<Role>,
    pub creator: String,
    pub created_unix_millis: u64,
    pub expires_unix_millis: u64,
    pub revoked_unix_millis: Option<u64>,
}

impl Access {
    pub(in crate::state) fn is_empty(&self) -> bool {
        self.credentials.is_empty() && self.revoked.is_empty() && self.bindings.is_empty()
    }

    pub(super) fn issue(&mut self, id: &str, credential: Credential) -> Result<String, Refused> {
        let now = credential.created_unix_millis;
        if credential.subject.kind == SubjectKind::Operator && credential.subject.name == stored_text::HUB {
            return Err(Refused::Invalid(format!("the name {} is reserved; choose another", stored_text::HUB)));
        }
        if self.credentials.contains_key(id) {
            return Err(Refused::Invalid(format!("credential {id} already exists; generate a new key")));
        }
        let is_full = self.credentials.len() >= limits::CREDENTIALS_MAX;
        let oldest = if is_full { now } else { now.saturating_sub(limits::EXPIRED_CREDENTIAL_KEPT_SECS * 1_000) };
        self.credentials =
            self.credentials.clone().into_iter().filter(|one| one.1.expires_unix_millis > oldest).collect();
        if self.credentials.len() >= limits::CREDENTIALS_MAX {
            return Err(Refused::Invalid(format!(
                "a hub keeps at most {} unexpired certificates and API tokens; wait until some expire",
                limits::CREDENTIALS_MAX
            )));
        }
        let message = stored_text::credential_issued(&credential.subject, credential.expires_unix_millis);
        self.credentials.insert(id.into(), credential);
        Ok(message)
    }

    fn revoke(&mut self, subject: &Subject, id: Option<&String>, now: u64) -> Result<String, Refused> {
        let is_named = |(key, one): &(&String, &Credential)| one.subject == *subject && id.is_none_or(|id| id == *key);
        let named: Vec<String> = self.credentials.iter().filter(is_named).map(|(key, _)| key.clone()).collect();
        // Every API token is recorded, so only other names can have credentials that the hub does not know.
        let covers_unrecorded = id.is_none() && subject.kind != SubjectKind::Token;
        if named.is_empty() && !covers_unrecorded {
            return Err(Refused::Invalid(format!("{subject} has no such credential; list the credentials first")));
        }
        for key in &named {
            if let Some(credential) = self.credentials.get_mut(key) {
                credential.revoked_unix_millis.get_or_insert(now);
            }
        }
        if covers_unrecorded {
            let oldest = now.saturating_sub(limits::REVOKED_NAME_KEPT_SECS * 1_000);
            self.revoked = self.revoked.clone().into_iter().filter(|(_, at)| *at >= oldest).collect();
            self.revoked.insert(subject.actor(), now);
            if self.revoked.len() > limits::REVOKED_NAMES_MAX {
                return Err(Refused::Invalid(format!(
                    "a hub keeps at most {} revoked names; remove the subject's role bindings instead",
                    limits::REVOKED_NAMES_MAX
                )));
            }
        }
        Ok(stored_text::credentials_revoked(subject, id, named.len()))
    }
}

impl AccessHandler<'_> {
    pub(in crate::state) fn change_access(&mut self, action: &AccessAction, actor: &str) -> Result<String, Refused> {
        self.header.require(Feature::Access)?;
        let now = self.header.at_unix_millis();
        let access = Arc::make_mut(&mut self.access.records);
        match action {
            AccessAction::Issue { id, subject, role, ttl_secs } => {
                let credential = Credential {
                    subject: subject.clone(),
                    role: *role,
                    creator: actor.into(),
                    created_unix_millis: now,
                    // Certificates hold whole seconds.
                    expires_unix_millis: (now / 1_000).saturating_add(*ttl_secs).saturating_mul(1_000),
                    revoked_unix_millis: None,
                };
                access.issue(id, credential)
            }
            AccessAction::Revoke { subject, id } => access.revoke(subject, id.as_ref(), now),
        }
    }

    pub(in crate::state) fn set_role_binding(
        &mut self,
        name: &str,
        spec: Option<&RoleBindingSpec>,
    ) -> Result<(), Refused> {
        self.header.require(Feature::Access)?;
        let bindings = &mut Arc::make_mut(&mut self.access.records).bindings;
        match spec {
            Some(spec) => bindings.insert(name.into(), spec.clone()),
            None => bindings.remove(name),
        };
        Ok(())
    }
}

//! Join tokens for new hub replicas. The replicas themselves are stored in the Raft log, outside `Fleet`.

use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::AccessHandler;
use crate::limits;
use crate::state::{Refused, results, stored_text};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplicaToken {
    /// SHA-256 of the secret.
    pub secret: Digest,
    pub expires_unix_millis: u64,
    /// The replica that joined with it.
    pub replica: Option<u64>,
}

impl AccessHandler<'_> {
    pub(in crate::state) fn add_replica_token(
        &mut self,
        id: &str,
        secret: Digest,
        expires: u64,
    ) -> Result<String, Refused> {
        let now = self.header.at_unix_millis();
        let unexpired = self.access.replica_tokens.iter().filter(|(_, one)| one.expires_unix_millis > now);
        self.access.replica_tokens = unexpired.map(|(id, one)| (id.clone(), one.clone())).collect();
        if self.access.replica_tokens.len() >= limits::REPLICAS_MAX {
            let max = limits::REPLICAS_MAX;
            return Err(Refused::Invalid(format!(
                "there are already {max} unexpired replica tokens; use one of them, or wait until some expire"
            )));
        }
        let token = ReplicaToken { secret, expires_unix_millis: expires, replica: None };
        self.access.replica_tokens.insert(id.into(), token);
        Ok(results::replica_token_created(id))
    }

    /// Idempotent for the same replica until the token expires.
    pub(in crate::state) fn join_replica(&mut self, token: &str, replica: u64) -> Result<(), Refused> {
        let now = self.header.at_unix_millis();
        let known =
            self.access.replica_tokens.get_mut(token).ok_or_else(|| Refused::unknown("replica token", token))?;
        let is_expired = known.expires_unix_millis <= now;
        if known.replica == Some(replica) && !is_expired {
            return Ok(());
        }
        if known.replica.is_some() || is_expired {
            return Err(Refused::Invalid(format!(
                "replica token {token} has already been used or has expired; create a new one with `drover \
                     hub add`"
            )));
        }
        known.replica = Some(replica);
        self.audit.append(self.header, stored_text::HUB, stored_text::replica_joined(replica, token), "");
        Ok(())
    }
}

//! Tokens by which new replicas of the hub are admitted. Who is a replica stands beside Fleet, in the log itself.

use proto_model::{Digest, limits};
use serde::{Deserialize, Serialize};

use super::{Fleet, Refused, stored_text};

/// A token for one new replica.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaToken {
    /// SHA-256 of its secret.
    pub secret: Digest,
    /// End of its life, milliseconds since 1970.
    pub expires_unix_millis: u64,
    /// The replica that joined with it.
    pub replica: Option<u64>,
}

impl Fleet {
    pub(super) fn add_replica_token(&mut self, id: &str, secret: Digest, expires: u64) -> Result<String, Refused> {
        let now = self.at_unix_millis;
        let good = self.replica_tokens.iter().filter(|(_, one)| one.expires_unix_millis > now);
        self.replica_tokens = good.map(|(id, one)| (id.clone(), one.clone())).collect();
        if self.replica_tokens.len() >= limits::REPLICAS_MAX {
            let max = limits::REPLICAS_MAX;
            return Err(Refused::Because(format!(
                "{max} replica tokens are open; use them, or wait until some run out"
            )));
        }
        let token = ReplicaToken { secret, expires_unix_millis: expires, replica: None };
        self.replica_tokens.insert(id.into(), token);
        Ok(stored_text::replica_token_created(id))
    }

    /// A replica joins. Idempotent: a repetition by the same one changes nothing.
    pub(super) fn join_replica(&mut self, token: &str, replica: u64) -> Result<(), Refused> {
        let now = self.at_unix_millis;
        let known = self.replica_tokens.get_mut(token).ok_or_else(|| Refused::unknown("replica token", token))?;
        let is_late = known.expires_unix_millis <= now;
        if known.replica == Some(replica) && !is_late {
            return Ok(());
        }
        if known.replica.is_some() || is_late {
            return Err(Refused::Because(format!(
                "replica token {token} was used or has run out; make a new one with `drover hub add`"
            )));
        }
        known.replica = Some(replica);
        self.note(stored_text::HUB, stored_text::replica_joined(replica, token), "");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_token_admits_one_replica_in_time() {
        let mut fleet = Fleet::new("h");
        let secret = Digest::of(b"secret");
        fleet.add_replica_token("t", secret, 10).unwrap();
        assert!(fleet.join_replica("other", 1).is_err());
        fleet.join_replica("t", 1).unwrap();
        fleet.join_replica("t", 1).unwrap();
        assert!(fleet.join_replica("t", 2).is_err(), "it was used");
        assert_eq!(fleet.audit.len(), 1, "a repetition is none");
        fleet.add_replica_token("late", secret, 10).unwrap();
        fleet.at_unix_millis = 10;
        assert!(fleet.join_replica("t", 1).is_err(), "it has run out");
        assert!(fleet.join_replica("late", 2).is_err());
        fleet.add_replica_token("new", secret, 20).unwrap();
        assert_eq!(fleet.replica_tokens.len(), 1, "those that ran out go");
    }
}

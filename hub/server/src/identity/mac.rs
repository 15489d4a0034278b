//! Computes MACs over fences, session counters and bearer tokens, so that the hub can tell values it issued from forged ones.

use aws_lc_rs::hmac;
use hub_core::access::BearerMac;
use hub_core::sync::admission::MacVerifier;
use hub_store::{SealError, SealingKey};
use proto_model::Fence;
use zeroize::Zeroizing;

use super::Error;

pub const KEY_BYTES: usize = 32;

#[derive(Clone)]
pub struct Mac {
    key: hmac::Key,
}

impl Mac {
    pub fn new(key: &Zeroizing<Vec<u8>>) -> Self {
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, key) }
    }

    pub fn fence(&self, cluster: &str, fence: &Fence) -> Vec<u8> {
        hmac::sign(&self.key, &fence_message(cluster, fence)).as_ref().to_vec()
    }

    /// A session token: the session counter, followed by a MAC over cluster, incarnation and counter.
    pub fn session(&self, cluster: &str, incarnation: u64, session: u64) -> Vec<u8> {
        let mut token = session.to_be_bytes().to_vec();
        let tag = hmac::sign(&self.key, &session_message(cluster, incarnation, session));
        token.extend_from_slice(tag.as_ref());
        token
    }

    /// The key that encrypts the state of a browser's sign-in.
    pub fn sign_in_key(&self) -> Vec<u8> {
        hmac::sign(&self.key, b"web sign-in key\0").as_ref().to_vec()
    }

    /// The key that encrypts CA keys in the log. Each replica's own sealing key is unknown to the others.
    pub fn sealing_key(&self) -> Result<SealingKey, Error> {
        let tag = hmac::sign(&self.key, b"ca sealing key\0");
        Ok(tag.as_ref().first_chunk().and_then(SealingKey::from_bytes).ok_or(SealError::Seal)?)
    }

    /// Derives a join token's id and secret. They are unpredictable without the key, and the same for a retried
    /// request.
    pub fn join_token(&self, operator: &str, request_id: &str) -> (String, String) {
        let part = |purpose: &str| {
            let message = format!("token\0{purpose}\0{operator}\0{request_id}");
            hex::encode(hmac::sign(&self.key, message.as_bytes()))
        };
        let mut id = part("id");
        id.truncate(16);
        (id, part("secret"))
    }
}

impl BearerMac for Mac {
    fn sign_bearer(&self, purpose: &str, content: &str) -> Vec<u8> {
        hmac::sign(&self.key, &bearer_message(purpose, content)).as_ref().to_vec()
    }

    fn knows_bearer(&self, purpose: &str, content: &str, tag: &[u8]) -> bool {
        hmac::verify(&self.key, &bearer_message(purpose, content), tag).is_ok()
    }
}

fn bearer_message(purpose: &str, content: &str) -> Vec<u8> {
    format!("bearer\0{purpose}\0{content}").into_bytes()
}

impl MacVerifier for Mac {
    fn knows_fence(&self, cluster: &str, fence: &Fence, mac: &[u8]) -> bool {
        hmac::verify(&self.key, &fence_message(cluster, fence), mac).is_ok()
    }

    fn read_session(&self, cluster: &str, incarnation: u64, token: &[u8]) -> Option<u64> {
        let (counter, tag) = token.split_first_chunk::<8>()?;
        let session = u64::from_be_bytes(*counter);
        hmac::verify(&self.key, &session_message(cluster, incarnation, session), tag).ok()?;
        Some(session)
    }
}

// Fields are separated by NUL, which no name contains, and each purpose has its own prefix, so that a MAC for one
// purpose is never valid for another.
fn fence_message(cluster: &str, fence: &Fence) -> Vec<u8> {
    let Fence { hub_id, epoch, incarnation, generation } = fence;
    format!("fence\0{cluster}\0{hub_id}\0{epoch}\0{incarnation}\0{generation}").into_bytes()
}

fn session_message(cluster: &str, incarnation: u64, session: u64) -> Vec<u8> {
    format!("session\0{cluster}\0{incarnation}\0{session}").into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mac(byte: u8) -> Mac {
        Mac::new(&Zeroizing::new(vec![byte; KEY_BYTES]))
    }

    #[test]
    fn verifies_only_own_fences() {
        let fence = Fence { hub_id: "h".into(), epoch: 1, incarnation: 1, generation: 7 };
        let tag = mac(1).fence("a", &fence);
        assert!(mac(1).knows_fence("a", &fence, &tag));
        assert!(!mac(2).knows_fence("a", &fence, &tag));
        assert!(!mac(1).knows_fence("b", &fence, &tag));
        assert!(!mac(1).knows_fence("a", &Fence { generation: 8, ..fence.clone() }, &tag));
        assert!(!mac(1).knows_fence("a", &fence, b""));
    }

    #[test]
    fn verifies_only_own_bearer_tokens_for_their_own_purpose() {
        let tag = mac(1).sign_bearer("api", "a");
        assert!(mac(1).knows_bearer("api", "a", &tag));
        assert!(!mac(2).knows_bearer("api", "a", &tag));
        assert!(!mac(1).knows_bearer("session", "a", &tag));
        assert!(!mac(1).knows_bearer("api", "b", &tag));
        assert!(!mac(1).knows_bearer("api", "a", &tag[..tag.len() - 1]));
    }

    #[test]
    fn retried_request_yields_same_join_token() {
        let token = mac(1).join_token("ann", "r1");
        assert_eq!(token, mac(1).join_token("ann", "r1"));
        assert_eq!((token.0.len(), token.1.len()), (16, 64));
        for other in [mac(2).join_token("ann", "r1"), mac(1).join_token("ann", "r2")] {
            assert_ne!(token.1, other.1);
        }
        assert!(!token.1.starts_with(&token.0));
    }

    #[test]
    fn session_tokens_carry_their_counter() {
        let token = mac(1).session("a", 1, 5);
        assert_eq!(mac(1).read_session("a", 1, &token), Some(5));
        assert_eq!(mac(1).read_session("b", 1, &token), None);
        assert_eq!(mac(1).read_session("a", 2, &token), None);
        let mut forged = token;
        forged[7] = 6;
        assert_eq!(mac(1).read_session("a", 1, &forged), None);
        assert_eq!(mac(1).read_session("a", 1, b"short"), None);
    }
}

//! Encodes and verifies bearer tokens: `<prefix><content>.<MAC>`, with the MAC in URL-safe Base64.
//!
//! All replicas share the MAC key, so a token works on any of them and across restarts. The prefixes let secret
//! scanners recognize a token.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::Principal;
use crate::limits;

const API_TOKEN: &str = "drover_api_";
const SESSION: &str = "drover_session_";
const SIGN_IN_CODE: &str = "drover_code_";

/// The hub's MAC key. `purpose` is a token's prefix, so that one kind is never accepted as another.
pub trait BearerMac {
    fn sign_bearer(&self, purpose: &str, content: &str) -> Vec<u8>;
    /// Must compare in constant time.
    fn knows_bearer(&self, purpose: &str, content: &str, tag: &[u8]) -> bool;
}

/// The content of a session token or sign-in code. It outlives an upgrade, so only add optional fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claims {
    /// The credential or sign-in that it derives from.
    #[serde(rename = "p")]
    pub principal: Principal,
    #[serde(rename = "i")]
    pub issued_unix_millis: u64,
    /// No later than the principal's expiry.
    #[serde(rename = "e")]
    pub expires_unix_millis: u64,
}

/// A token that authenticates a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bearer {
    /// The id and creation time of a recorded credential. An id can be used again once its record is gone.
    ApiToken(String, u64),
    Session(Claims),
}

impl Bearer {
    pub fn encode(&self, mac: &impl BearerMac) -> String {
        match self {
            Self::ApiToken(id, created_unix_millis) => seal(mac, API_TOKEN, &format!("{id}-{created_unix_millis}")),
            Self::Session(claims) => seal(mac, SESSION, &claims.encode()),
        }
    }

    /// `None` unless this hub issued the token. Does not check expiry or revocation.
    pub fn verify(mac: &impl BearerMac, token: &str) -> Option<Self> {
        match open(mac, API_TOKEN, token).and_then(|content| content.split_once('-')) {
            Some((id, created)) => Some(Self::ApiToken(id.to_owned(), created.parse().ok()?)),
            None => Claims::decode(open(mac, SESSION, token)?).map(Self::Session),
        }
    }
}

impl Claims {
    pub fn to_sign_in_code(&self, mac: &impl BearerMac) -> String {
        seal(mac, SIGN_IN_CODE, &self.encode())
    }

    /// Like [`Bearer::verify`].
    pub fn from_sign_in_code(mac: &impl BearerMac, code: &str) -> Option<Self> {
        Self::decode(open(mac, SIGN_IN_CODE, code)?)
    }

    fn encode(&self) -> String {
        // Serializing plain data cannot fail, and empty content would not decode.
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default())
    }

    fn decode(content: &str) -> Option<Self> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(content).ok()?).ok()
    }
}

fn seal(mac: &impl BearerMac, prefix: &str, content: &str) -> String {
    format!("{prefix}{content}.{}", URL_SAFE_NO_PAD.encode(mac.sign_bearer(prefix, content)))
}

fn open<'a>(mac: &impl BearerMac, prefix: &str, token: &'a str) -> Option<&'a str> {
    let rest = token.strip_prefix(prefix).filter(|_| token.len() <= limits::BEARER_TOKEN_BYTES_MAX)?;
    let (content, tag) = rest.split_once('.')?;
    mac.knows_bearer(prefix, content, &URL_SAFE_NO_PAD.decode(tag).ok()?).then_some(content)
}

#[cfg(test)]
mod tests {
    use proto_model::Digest;

    use super::*;
    use crate::access::{Role, Subject, SubjectKind};

    struct Key(u8);

    impl BearerMac for Key {
        fn sign_bearer(&self, purpose: &str, content: &str) -> Vec<u8> {
            Digest::of_parts([[self.0].as_slice(), purpose.as_bytes(), content.as_bytes()]).0.to_vec()
        }

        fn knows_bearer(&self, purpose: &str, content: &str, tag: &[u8]) -> bool {
            self.sign_bearer(purpose, content) == tag
        }
    }

    fn claims(role: Role) -> Claims {
        let principal = Principal {
            subject: Subject::new(SubjectKind::Operator, "ann"),
            groups: vec!["sre".into()],
            matched: Vec::new(),
            role: Some(role),
            credential: Some("ab".into()),
            issued_unix_millis: 1,
            expires_unix_millis: 4,
        };
        Claims { principal, issued_unix_millis: 2, expires_unix_millis: 3 }
    }

    #[test]
    fn accepts_only_own_unchanged_tokens_for_their_own_purpose() {
        let viewer = claims(Role::Viewer);
        for bearer in [Bearer::Session(viewer.clone()), Bearer::ApiToken("ab".into(), 1)] {
            let token = bearer.encode(&Key(1));
            assert_eq!(Bearer::verify(&Key(1), &token), Some(bearer));
            assert_eq!(Bearer::verify(&Key(2), &token), None);
            assert_eq!(Bearer::verify(&Key(1), &token[..token.len() - 1]), None);
            assert_eq!(Claims::from_sign_in_code(&Key(1), &token), None);
        }
        let session = Bearer::Session(viewer.clone()).encode(&Key(1));
        assert_eq!(Bearer::verify(&Key(1), &session.replace(&viewer.encode(), &claims(Role::Admin).encode())), None);
        let code = viewer.to_sign_in_code(&Key(1));
        assert_eq!(Claims::from_sign_in_code(&Key(1), &code), Some(viewer));
        assert_eq!(Bearer::verify(&Key(1), &code), None);
        assert_eq!(Bearer::verify(&Key(1), &code.replace(SIGN_IN_CODE, SESSION)), None);
    }

    #[test]
    fn claims_keep_their_format() {
        let stored =
            r#"{"p":{"s":{"kind":"Operator","name":"ann"},"g":["sre"],"r":"viewer","c":"ab","i":1,"e":4},"i":2,"e":3}"#;
        assert_eq!(claims(Role::Viewer).encode(), URL_SAFE_NO_PAD.encode(stored));
    }
}

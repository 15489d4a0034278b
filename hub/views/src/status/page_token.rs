//! Encodes and decodes page tokens.
//!
//! A token holds the sort key of the last item, so it works on any replica, and a digest of the query that it continues.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPageToken {
    #[error("page_token is not a token that this call returned; omit it to start at the first page")]
    Malformed,
    #[error("page_token belongs to a request with other parameters; omit it to start at the first page")]
    OtherQuery,
}

#[must_use]
pub fn encode(query: &str, last_key: &impl Serialize) -> String {
    // Serializing plain data to memory cannot fail.
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(&(query, last_key)).unwrap_or_default())
}

/// Returns the key of the last item of the previous page.
pub fn decode<K: DeserializeOwned>(query: &str, token: &str) -> Result<K, InvalidPageToken> {
    let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| InvalidPageToken::Malformed)?;
    let (token_query, key): (String, K) = serde_json::from_slice(&bytes).map_err(|_| InvalidPageToken::Malformed)?;
    if token_query == query { Ok(key) } else { Err(InvalidPageToken::OtherQuery) }
}

//! Fuzzes page tokens, with each type of key that the status API pages by.

use std::cmp::Reverse;
use std::fmt::Debug;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hub_views::status::index::{GroupKey, Severity};
use hub_views::status::page_token::{InvalidPageToken, decode, encode};
use proto_model::object_list::Cursor;
use proto_model::{GroupKind, Health, Identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

const QUERY: &str = "0123456789ab";

pub(crate) fn seeds() -> Result<Vec<Vec<u8>>> {
    let identity =
        Identity { kind: GroupKind::of("apps/v1", "Deployment"), namespace: "shop".into(), name: "web".into() };
    let tokens = [
        encode(QUERY, &"edge-1"),
        encode(QUERY, &("main", "web")),
        encode(QUERY, &(2, "main/web")),
        encode(QUERY, &(1_700_000_000_000_u64, 7, 0)),
        encode(QUERY, &(Severity::Degraded, "edge-1")),
        encode(QUERY, &(Severity::Behind, "edge-1", "main/web")),
        encode(QUERY, &(Severity::Settled, Reverse(3), "eu")),
        encode(QUERY, &(Health::Healthy, identity)),
    ];
    let contents = tokens.iter().map(|token| URL_SAFE_NO_PAD.decode(token)).collect::<Result<Vec<_>, _>>()?;
    Ok(tokens.map(String::into_bytes).into_iter().chain(contents).collect())
}

/// Tries the input as a token and as the content of one, because few mutations of Base64 are still JSON.
pub(crate) fn check(input: &[u8]) -> Result<bool> {
    let keys: [fn(&str) -> Result<bool>; 8] = [
        with_key::<String>,
        with_key::<(String, String)>,
        with_key::<(u8, String)>,
        with_key::<(u64, u64, u32)>,
        with_key::<(Severity, String)>,
        with_key::<(Severity, String, String)>,
        with_key::<GroupKey>,
        with_key::<Cursor>,
    ];
    let (text, mut is_accepted) = (String::from_utf8_lossy(input).into_owned(), false);
    ensure!(decode(QUERY, &encode(QUERY, &text)).as_ref() == Ok(&text), "a name does not survive as a key");
    for token in [text, URL_SAFE_NO_PAD.encode(input)] {
        for check in keys {
            is_accepted |= check(&token)?;
        }
    }
    Ok(is_accepted)
}

fn with_key<K: Serialize + DeserializeOwned + PartialEq + Debug>(token: &str) -> Result<bool> {
    let Ok(key) = decode::<K>(QUERY, token) else { return Ok(false) };
    ensure!(decode::<K>("another", token) == Err(InvalidPageToken::OtherQuery), "it continues another query");
    ensure!(decode::<K>(QUERY, &encode(QUERY, &key)).as_ref() == Ok(&key), "{key:?} does not round-trip");
    Ok(true)
}

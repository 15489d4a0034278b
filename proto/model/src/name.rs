//! Validates the names of clusters, sources and bundles.

use crate::limits;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind} name {name:?} {rule}")]
pub struct InvalidName {
    /// `cluster`, `source` or `bundle`.
    pub kind: &'static str,
    /// The name, truncated to 80 characters.
    pub name: String,
    /// The violated rule, worded to follow the name.
    pub rule: String,
}

/// Checks a DNS label (RFC 1123): lower-case letters, digits and `-`, a letter or digit at both
/// ends, at most `bytes_max` bytes.
pub fn check_label(what: &'static str, name: &str, bytes_max: usize) -> Result<(), InvalidName> {
    let reject = |rule: String| Err(InvalidName { kind: what, name: name.chars().take(80).collect(), rule });
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = name.as_bytes();
    match (bytes.first(), bytes.last()) {
        (Some(first), Some(last)) if is_alphanumeric(*first) && is_alphanumeric(*last) => {}
        _ => return reject("must begin and end with a lower-case letter or digit".into()),
    }
    if !bytes.iter().all(|byte| is_alphanumeric(*byte) || *byte == b'-') {
        return reject("may hold only lower-case letters, digits and '-'".into());
    }
    if bytes.len() > bytes_max {
        return reject(format!("is longer than {bytes_max} bytes"));
    }
    Ok(())
}

pub fn check_cluster(name: &str) -> Result<(), InvalidName> {
    check_label("cluster", name, limits::CLUSTER_NAME_BYTES_MAX)
}

pub fn check_source(name: &str) -> Result<(), InvalidName> {
    check_label("source", name, limits::SOURCE_NAME_BYTES_MAX)
}

/// Checks a bundle's own name, without its source.
pub fn check_bundle(name: &str) -> Result<(), InvalidName> {
    check_label("bundle", name, limits::BUNDLE_NAME_BYTES_MAX)
}

/// Checks a bundle's full name, `source/bundle`.
pub fn check_full_bundle(name: &str) -> Result<(), InvalidName> {
    let Some((source, bundle)) = name.split_once('/') else {
        return Err(InvalidName {
            kind: "bundle",
            name: name.chars().take(80).collect(),
            rule: "must be a full name, SOURCE/BUNDLE".into(),
        });
    };
    check_source(source)?;
    check_bundle(bundle)
}

/// The field manager under which a spoke applies a bundle.
#[must_use]
pub fn field_manager(full_bundle: &str) -> String {
    format!("drover/{full_bundle}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_rfc_1123() {
        for good in ["a", "edge-seoul-014", "0"] {
            assert_eq!(check_cluster(good), Ok(()));
        }
        for bad in ["", "-a", "a-", "A", "a.b", "a/b", &"a".repeat(64)] {
            assert!(check_cluster(bad).is_err(), "{bad}");
        }
        assert_eq!(check_full_bundle("main/web"), Ok(()));
        assert!(check_full_bundle("web").is_err());
    }
}

//! Prefixes of spoke messages that stand in for reason codes in older releases.
//!
//! **Do not reword these.** Released spokes send them and released hubs and CLIs match on them. The text after a prefix
//! may change, except where a comment says what must follow. [`old_text`](crate::old_text) reads them.

/// Starts a Nack for content that needs a newer spoke.
pub const SPOKE_TOO_OLD: &str = "spoke too old";
/// Starts the problem of a bundle that was suspended with `drover-spoke suspend`. The end time and the reason follow.
pub const SUSPENDED_LOCALLY: &str = "is suspended until ";
/// Starts the problem of a bundle that was suspended with `drover suspend`.
pub const SUSPENDED_AT_HUB: &str = "is suspended at the hub until ";
/// Starts the problem of a bundle that waits for another. The other bundle's full name follows.
pub const WAITS_FOR_BUNDLE: &str = "waits for bundle ";
/// Starts the problem of an object that another bundle owns. That bundle's full name follows.
pub const OWNED_BY_BUNDLE: &str = "belongs to bundle ";
/// Starts the problem of an existing object that may not be adopted.
pub const NOT_OWNED: &str = "exists, not ours";
/// Part of the error for a live diff that a host spoke is still computing. A later request gets the result.
pub const DIFF_PENDING: &str = "the playbook has not finished in check mode yet";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_those_of_released_spokes() {
        assert_eq!(
            [SPOKE_TOO_OLD, SUSPENDED_LOCALLY, SUSPENDED_AT_HUB, WAITS_FOR_BUNDLE, OWNED_BY_BUNDLE, NOT_OWNED]
                .join("|"),
            "spoke too old|is suspended until |is suspended at the hub until |waits for bundle |belongs to bundle |\
             exists, not ours"
        );
    }
}

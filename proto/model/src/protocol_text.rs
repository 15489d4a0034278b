//! The words of a spoke that the hub looks for.
//!
//! **Do not reword these.** Released spokes send them. The text after a prefix may change, except where a comment says what
//! must follow.

/// Starts a Nack for content that needs a newer spoke.
pub const SPOKE_TOO_OLD: &str = "spoke too old";
/// Starts the problem of a bundle that waits for another. The other bundle's full name follows.
pub const WAITS_FOR_BUNDLE: &str = "waits for bundle ";

/// Whether a Nack says that the content needs a newer spoke.
#[must_use]
pub fn is_spoke_too_old(nack: &str) -> bool {
    nack.contains(SPOKE_TOO_OLD)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_those_of_released_spokes() {
        assert_eq!([SPOKE_TOO_OLD, WAITS_FOR_BUNDLE], ["spoke too old", "waits for bundle "]);
    }
}

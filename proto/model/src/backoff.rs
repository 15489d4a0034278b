//! Exponential backoff. Callers choose their own limits and add their own jitter.

/// Returns `base` doubled `doublings` times, and at most `max`.
#[must_use]
pub fn exponential(base: u64, doublings: u32, max: u64) -> u64 {
    base.saturating_mul(2_u64.saturating_pow(doublings)).min(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_up_to_the_maximum_without_overflow() {
        assert_eq!([0, 1, 2, 3, 64, u32::MAX].map(|n| exponential(100, n, 500)), [100, 200, 400, 500, 500, 500]);
    }
}

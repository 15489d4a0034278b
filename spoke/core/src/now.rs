//! The time, which the runtime passes in with each event.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic clock with an arbitrary origin. All timers use it.
    pub mono_millis: u64,
    /// Wall clock, for display and for the expiry of suspensions.
    pub unix_millis: u64,
}

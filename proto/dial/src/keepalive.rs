//! Carries a spoke's ping interval to the hub.
//!
//! The hub fixes its interval before it reads the first request, so the spoke offers `drover-keepalive-SECS` by ALPN
//! beside `h2`. It is never selected, and a hub that does not know it ignores it.

use std::time::Duration;

use proto_model::limits;

const PREFIX: &str = "drover-keepalive-";

pub(crate) fn protocol(interval: Duration) -> Vec<u8> {
    format!("{PREFIX}{}", interval.as_secs()).into_bytes()
}

/// The interval that an offered protocol asks for, within the limits. `None` for any other protocol.
#[must_use]
pub fn requested_keepalive(protocol: &[u8]) -> Option<Duration> {
    let secs: u64 = std::str::from_utf8(protocol).ok()?.strip_prefix(PREFIX)?.parse().ok()?;
    Some(Duration::from_secs(secs.clamp(limits::SYNC_PING_SECS_MAX, limits::SPOKE_KEEPALIVE_SECS_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hub_reads_the_interval_within_the_limits() {
        for (asked, granted) in [(300, 300), (0, 25), (u64::MAX, 600)] {
            assert_eq!(requested_keepalive(&protocol(Duration::from_secs(asked))), Some(Duration::from_secs(granted)));
        }
        for other in [&b"h2"[..], crate::PRIORITY_PROTOCOL, b"drover-keepalive-", b"drover-keepalive--1", b"\xff"] {
            assert_eq!(requested_keepalive(other), None);
        }
    }
}

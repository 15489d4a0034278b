//! The part of a client's address by which the limits of a port are shared.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The usual allocation of one site. A site can use every address in it, and would otherwise count as many.
const IPV6_PREFIX_BITS: u32 = 56;
/// 64:ff9b::/96, under which a NAT64 gateway presents IPv4 clients.
const NAT64_PREFIX: [u16; 6] = [0x64, 0xff9b, 0, 0, 0, 0];

/// An IPv4 address or an IPv6 prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(IpAddr);

impl From<SocketAddr> for Origin {
    fn from(address: SocketAddr) -> Self {
        // A dual-stack listener reports IPv4 clients under ::ffff:0:0/96.
        Self(match address.ip().to_canonical() {
            IpAddr::V6(ip) if ip.segments().starts_with(&NAT64_PREFIX) => {
                Ipv4Addr::from_bits(ip.to_bits() as u32).into()
            }
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !(u128::MAX >> IPV6_PREFIX_BITS)).into(),
            ip @ IpAddr::V4(_) => ip,
        })
    }
}

/// For a request that did not arrive on a socket.
impl Default for Origin {
    fn default() -> Self {
        Self(Ipv4Addr::UNSPECIFIED.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_site_is_one_origin() {
        for (first, second, is_same) in [
            ("192.0.2.1:1", "192.0.2.1:2", true),
            ("192.0.2.1:1", "192.0.2.2:1", false),
            ("192.0.2.1:1", "[::ffff:192.0.2.1]:1", true),
            ("192.0.2.1:1", "[64:ff9b::192.0.2.1]:1", true),
            ("[2001:db8:0:100::1]:1", "[2001:db8:0:1ff:ffff::2]:1", true),
            ("[2001:db8:0:100::1]:1", "[2001:db8::1]:1", false),
        ] {
            let [one, other] = [first, second].map(|text| text.parse::<SocketAddr>().map(Origin::from));
            assert!(one.is_ok() && other.is_ok() && (one == other) == is_same, "{one:?}, {other:?}");
        }
    }
}

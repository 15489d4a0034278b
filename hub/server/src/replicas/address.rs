//! Encodes a replica's addresses for the membership list.
//!
//! The text is a comma-separated list of the advertised addresses, of which replicas dial the first. A separate peer
//! address comes before them, followed by an empty element. Earlier releases read that form correctly, except that they
//! also pass the peer address to spokes.

const PEER_SEPARATOR: &str = ",,";

pub(crate) fn encode(peer: Option<&str>, advertised: &[String]) -> String {
    let advertised = advertised.join(",");
    peer.map_or_else(|| advertised.clone(), |peer| format!("{peer}{PEER_SEPARATOR}{advertised}"))
}

/// The separate peer address, if there is one, and the comma-separated addresses for spokes and operators.
pub(crate) fn split(text: &str) -> (Option<&str>, &str) {
    text.split_once(PEER_SEPARATOR).map_or((None, text), |(peer, advertised)| (Some(peer), advertised))
}

/// The address that other replicas dial. Empty if the replica has not announced one.
pub(crate) fn for_peers(text: &str) -> &str {
    text.split(',').next().unwrap_or_default()
}

pub(crate) fn for_clients(text: &str) -> impl Iterator<Item = &str> {
    split(text).1.split(',').filter(|address| !address.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_address_is_only_for_replicas() {
        let advertised = ["a:1".to_owned(), "b:1".to_owned()];
        for (peer, stored, dialled) in [(None, "a:1,b:1", "a:1"), (Some("pod:1"), "pod:1,,a:1,b:1", "pod:1")] {
            assert_eq!(encode(peer, &advertised), stored);
            assert_eq!((for_peers(stored), split(stored)), (dialled, (peer, "a:1,b:1")));
            assert_eq!(for_clients(stored).collect::<Vec<_>>(), advertised);
        }
        assert_eq!((for_peers(""), for_clients("").count()), ("", 0));
    }
}

//! Tries TCP connections to Pods.
//!
//! **Invariant:** only a spoke that runs in the cluster connects. Elsewhere, a Pod's address may belong to another host.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use spoke_core::port::{Failure, Outcome, Reason, Reply};
use tokio::net::TcpStream;
use tokio::sync::OnceCell;

use crate::api::{Api, Call, list, next_page};
use crate::failure::Subject;
use crate::limits;

const NODES: &str = "/api/v1/nodes?limit=20";

#[derive(Default)]
pub(crate) struct PodNetwork {
    is_joined: OnceCell<bool>,
}

impl PodNetwork {
    /// For a spoke that runs in one of the cluster's Pods.
    pub(crate) fn joined() -> Self {
        Self { is_joined: OnceCell::new_with(Some(true)) }
    }

    pub(crate) async fn connect(&self, api: &Api, addresses: &[SocketAddr]) -> Result<Outcome, Failure> {
        if !*self.is_joined.get_or_try_init(|| is_on_a_node(api)).await? {
            return Ok(Outcome::Connected(vec![Reply::Missing; addresses.len()]));
        }
        Ok(Outcome::Connected(futures::future::join_all(addresses.iter().map(try_once)).await))
    }
}

async fn try_once(address: &SocketAddr) -> Reply {
    match tokio::time::timeout(Duration::from_millis(limits::CONNECT_MILLIS_MAX), TcpStream::connect(address)).await {
        Ok(Ok(_)) => Reply::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Reply::Refused,
        Ok(Err(_)) | Err(_) => Reply::Missing,
    }
}

async fn is_on_a_node(api: &Api) -> Result<bool, Failure> {
    let subject = Subject { verb: "list", resource: "nodes".into(), namespace: String::new(), name: String::new() };
    let mut next = Some(NODES.to_owned());
    while let Some(path) = next {
        let page = match api.call(Call::get(path)).await.map_err(|error| error.failure(&subject)) {
            Err(failure) if failure.reason == Reason::Forbidden => return Ok(false),
            page => page?,
        };
        let addresses = list(&page["items"]).flat_map(|node| list(&node["status"]["addresses"]));
        if addresses.filter_map(|address| address["address"].as_str()?.parse().ok()).any(is_own_address) {
            return Ok(true);
        }
        next = next_page(NODES, &page);
    }
    Ok(false)
}

/// Every machine can bind to a loopback address, so that one proves nothing.
fn is_own_address(address: IpAddr) -> bool {
    !address.is_loopback() && !address.is_unspecified() && UdpSocket::bind((address, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::api::tests::hangs_on_patch;

    #[tokio::test]
    async fn only_a_spoke_in_the_cluster_connects() -> std::io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let bound = tokio::net::TcpSocket::new_v4()?;
        bound.bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let addresses = [listener.local_addr()?, bound.local_addr()?];
        let api = Api::new(hangs_on_patch());

        let outside = PodNetwork::default().connect(&api, &addresses).await;
        assert_eq!(outside, Ok(Outcome::Connected(vec![Reply::Missing; 2])));
        assert_eq!(listener.accept().err().map(|error| error.kind()), Some(ErrorKind::WouldBlock));

        let inside = PodNetwork::joined().connect(&api, &addresses).await;
        assert_eq!(inside, Ok(Outcome::Connected(vec![Reply::Accepted, Reply::Refused])));
        Ok(())
    }
}

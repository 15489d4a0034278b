//! Replaces the kube client when its credentials are rejected or about to expire. kube refreshes only tokens from exec
//! plugins and token files; it reads client certificates and other tokens once.

use std::error::Error as StdError;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::{Request, Response, StatusCode, Uri};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use tracing::{debug, warn};

use crate::client::{Target, client};
use crate::failure::Chain;
use crate::limits;

const RELOAD_INTERVAL: Duration = Duration::from_secs(limits::API_CREDENTIALS_RELOAD_SECS_MIN);
const EXPIRY_MARGIN: SignedDuration = SignedDuration::from_secs(limits::API_CREDENTIALS_EXPIRY_MARGIN_SECS);

struct Reloader<L> {
    load: L,
    server: Uri,
    state: Mutex<State>,
}

struct State {
    client: Client,
    is_reloading: bool,
    reloaded_at: Option<Instant>,
}

/// A client for `first` that calls `load` for new credentials. The rejected request is not repeated, and no request
/// waits for a reload.
pub(crate) fn reloading_client<L>(first: Target, load: L) -> Result<Client, kube::Error>
where
    L: Fn() -> Result<Target, String> + Send + Sync + 'static,
{
    let (server, namespace) = (first.config.cluster_url.clone(), first.config.default_namespace.clone());
    let state = Mutex::new(State { client: client(first)?, is_reloading: false, reloaded_at: None });
    let reloader = Arc::new(Reloader { load, server, state });
    Ok(Client::new(tower::service_fn(move |request| Arc::clone(&reloader).send(request)), namespace))
}

impl<L: Fn() -> Result<Target, String> + Send + Sync + 'static> Reloader<L> {
    async fn send(self: Arc<Self>, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let client = self.state.lock().client.clone();
        if client.valid_until().is_some_and(|end| Timestamp::now().duration_until(end) < EXPIRY_MARGIN) {
            self.start_reload();
        }
        let response = client.send(request).await;
        if response.as_ref().map_or_else(|error| is_tls_error(error), |one| one.status() == StatusCode::UNAUTHORIZED) {
            self.start_reload();
        }
        response
    }

    fn start_reload(self: &Arc<Self>) {
        let mut state = self.state.lock();
        if state.is_reloading || state.reloaded_at.is_some_and(|at| at.elapsed() < RELOAD_INTERVAL) {
            return;
        }
        state.is_reloading = true;
        let this = Arc::clone(self);
        tokio::task::spawn_blocking(move || {
            let reloaded = this.reload();
            let mut state = this.state.lock();
            (state.is_reloading, state.reloaded_at) = (false, Some(Instant::now()));
            match reloaded {
                Ok(client) => {
                    state.client = client;
                    debug!("reloaded the credentials for the API server");
                }
                Err(reason) => warn!("cannot reload the credentials for the API server: {reason}"),
            }
        });
    }

    fn reload(&self) -> Result<Client, String> {
        let target = (self.load)()?;
        // `kubectl config use-context` must not move a running spoke to another cluster.
        if target.config.cluster_url != self.server {
            let (old, new) = (&self.server, &target.config.cluster_url);
            return Err(format!(
                "the kubeconfig now selects {new} instead of {old}; change it back or restart the spoke"
            ));
        }
        client(target).map_err(|error| Chain(&error).to_string())
    }
}

/// A proxy in front of the API server rejects a certificate with a TLS alert instead of 401.
fn is_tls_error(error: &(dyn StdError + 'static)) -> bool {
    // `io::Error::source` skips the error that it wraps.
    let next = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref).map(|inner| inner as &dyn StdError);
    error.is::<rustls::Error>() || next.or_else(|| error.source()).is_some_and(is_tls_error)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use kube::Config;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use serde_json::json;
    use tokio::net::TcpSocket;
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    /// A target whose exec plugin prints a client certificate that ends in `year`.
    fn target(server: &str, year: i32) -> Target {
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        params.not_after = date_time_ymd(year, 1, 1);
        let certificate = params.self_signed(&key).unwrap();
        let status = json!({"clientCertificateData": certificate.pem(), "clientKeyData": key.serialize_pem()});
        let exec = json!({"command": "printf", "args": ["%s", json!({"status": status}).to_string()], "interactiveMode": "Never"});
        let mut config = Config::new(format!("https://{server}").parse().unwrap());
        config.root_cert = Some(vec![certificate.der().to_vec()]);
        config.auth_info = serde_json::from_value(json!({"exec": exec})).unwrap();
        Target { config, proxy: None }
    }

    #[tokio::test]
    async fn expired_certificate_is_reloaded_without_a_rejection() {
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let server = refusing.local_addr().unwrap().to_string();
        for (year, expected) in [(2020, Some(())), (3000, None)] {
            let ((loaded, mut loads), next) = (unbounded_channel(), server.clone());
            let load = move || loaded.send(()).map(|()| target(&next, 3000)).map_err(|error| error.to_string());
            let client = reloading_client(target(&server, year), load).unwrap();
            assert!(client.apiserver_version().await.is_err());
            // The channel closes once the client and any reload have ended.
            drop(client);
            assert_eq!(loads.recv().await, expected, "{year}");
        }
    }

    #[tokio::test]
    async fn reload_never_moves_to_another_server() {
        let first = target("first:6443", 3000);
        let server = first.config.cluster_url.clone();
        let state = Mutex::new(State { client: client(first).unwrap(), is_reloading: false, reloaded_at: None });
        let reloader = Reloader { load: || Ok::<_, String>(target("second:6443", 3000)), server, state };
        let error = reloader.reload().err().unwrap();
        assert!(error.contains("now selects https://second:6443/ instead of https://first:6443/"), "{error}");
    }

    #[test]
    fn finds_a_tls_alert_inside_io_errors() {
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::CertificateExpired);
        assert!(is_tls_error(&kube::Error::Service(io::Error::other(io::Error::other(alert)).into())));
        assert!(!is_tls_error(&kube::Error::Service(io::Error::other("connection reset").into())));
    }
}

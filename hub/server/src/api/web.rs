//! Connects the routes of `hub_web` to this replica, and serves them on the `--web` address.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hub_web::oidc::User;
use hub_web::{SessionToken, Site};
use proto_model::token::is_address;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::service::Routes;
use tracing::info;

use super::auth::Authenticator;
use super::tls_files;
use crate::args;
use crate::identity::Identity;
use crate::replicas::Replicas;
use crate::runtime::{StopSignal, spawn};

/// A listener that is bound but not serving yet. The gRPC services need its URL, and it needs them.
pub(crate) struct WebListener {
    listener: TcpListener,
    site: Site,
    args: args::Web,
}

/// A listener that is serving.
pub struct WebServer {
    pub address: SocketAddr,
    /// Where users reach it.
    pub url: String,
    /// Ends after the hub stops, once the connections have drained.
    pub(crate) task: JoinHandle<()>,
}

pub(crate) struct WebBackend {
    pub(crate) identity: Arc<Identity>,
    pub(crate) replicas: Replicas,
    pub(crate) auth: Authenticator,
    pub(crate) routes: Routes,
}

impl WebListener {
    pub(crate) fn new(listener: TcpListener, args: &args::Web, identity: &Identity) -> anyhow::Result<Self> {
        let advertised = identity.hub.advertise.first().map(String::as_str).filter(|address| is_address(address));
        let site = match &args.web_url {
            Some(site) => site.clone(),
            None => Site::of_listener(listener.local_addr()?, args.web_tls.is_some(), advertised)?,
        };
        Ok(Self { listener, site, args: args.clone() })
    }

    pub(crate) fn url(&self) -> &str {
        self.site.origin()
    }

    pub(crate) async fn serve(self, backend: WebBackend, stop: StopSignal) -> anyhow::Result<WebServer> {
        let (address, url, oidc) = (self.listener.local_addr()?, self.url().to_owned(), self.args.oidc());
        let tls = match self.args.web_tls {
            Some(files) => Some(tls_files::acceptor("--web-tls", files, &["h2", "http/1.1"], stop.clone()).await?),
            None => None,
        };
        let backend = WebBackend { routes: backend.routes.prepare(), ..backend };
        let router = hub_web::router(backend, self.site, oidc)?;
        info!(%address, url, tls = tls.is_some(), "serving the web console");
        Ok(WebServer { address, url, task: spawn(hub_web::serve(self.listener, tls, router, stop)) })
    }
}

impl hub_web::Hub for WebBackend {
    fn id(&self) -> &str {
        &self.identity.hub.hub_id
    }

    fn services(&self) -> Routes {
        self.routes.clone()
    }

    fn addresses(&self) -> Vec<String> {
        self.replicas.addresses()
    }

    fn ca(&self) -> String {
        self.identity.authority().roots_pem().to_owned()
    }

    fn sign_in_key(&self) -> Vec<u8> {
        self.identity.mac.sign_in_key()
    }

    fn issue_session(&self, user: User, lifetime: Duration) -> Result<SessionToken, Status> {
        let session = self.auth.issue_user_session(&user.name, user.groups, lifetime)?;
        Ok(SessionToken { token: session.token, expires_unix_millis: session.expires_unix_millis })
    }
}

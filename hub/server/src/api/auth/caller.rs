//! An authenticated caller, and the check that ends its streams when its access ends.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _, stream};
use hub_core::access::{Action, Claims, Denial, Rights, Role, Scope, Visible, authorize};
use hub_views::status::{NameError, resolve_bundle, unknown_cluster};
use proto_wire::access::Authentication;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::{Presented, to_status};
use crate::api::invalid::invalid_field;
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::{FleetState, LogReader};

/// A response stream that ends with the caller's access.
pub(crate) type Guarded<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) claims: Claims,
    pub(crate) authentication: Authentication,
    pub(crate) rights: Rights,
    /// The state that the caller was checked against.
    pub(crate) state: FleetState,
    /// Whether no leader confirmed that `state` is current.
    pub(crate) is_stale: bool,
}

impl Caller {
    /// Fails if the credential has expired or was revoked.
    pub(super) fn new(presented: Presented, state: FleetState, is_stale: bool) -> Result<Self, Status> {
        let (claims, authentication) = presented.into_claims(state.fleet())?;
        let rights = authorize(state.fleet(), &claims.principal, Action::Identify, unix_millis()).map_err(to_status)?;
        Ok(Self { claims, authentication, rights, state, is_stale })
    }

    pub(crate) fn authorize(&self, action: Action<'_>) -> Result<(), Denial> {
        authorize(self.state.fleet(), &self.claims.principal, action, unix_millis()).map(drop)
    }

    /// The name in the audit log.
    pub(crate) fn actor(&self) -> String {
        self.claims.principal.subject.actor()
    }

    /// The caller's read scope; `None` for everything.
    pub(crate) fn scope(&self) -> Option<Scope> {
        self.rights.scope(Role::Viewer)
    }

    /// The part of its state that the caller may read; `None` for everything.
    pub(crate) fn visible(&self) -> Option<Visible> {
        self.scope().map(|scope| scope.evaluate(self.state.fleet()))
    }

    /// Checks that a deployment is within the scope. For a scoped caller, returns the bundle's full name.
    pub(crate) fn deployed_bundle(&self, cluster: &str, bundle: String) -> Result<String, Status> {
        let (Some(visible), fleet) = (self.visible(), self.state.fleet()) else { return Ok(bundle) };
        if !visible.has_cluster(fleet, cluster) {
            return Err(Status::not_found(unknown_cluster(visible.cluster_names(fleet), cluster).to_string()));
        }
        let known = visible.bundle_names(fleet).filter(|name| visible.has_deployment(fleet, cluster, name));
        resolve_bundle(known, &bundle).map(str::to_owned).map_err(|error| match error {
            NameError::NotFound(message) => Status::not_found(message),
            NameError::Ambiguous(message) => invalid_field("bundle", message),
        })
    }

    /// Ends `responses` with an error once `action` is no longer allowed, or allowed in another scope. Messages that
    /// are still buffered then are dropped.
    pub(crate) fn guard<T: Send + 'static>(
        &self,
        log: LogReader,
        action: Action<'static>,
        responses: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
    ) -> Guarded<T> {
        end_on(access_ended(log, self.claims.clone(), action, self.scope()), responses)
    }
}

/// Ends `responses` with the error that `ended` resolves to.
pub(crate) fn end_on<T: Send + 'static>(
    ended: impl Future<Output = Status> + Send + 'static,
    responses: impl Stream<Item = Result<T, Status>> + Send + Unpin + 'static,
) -> Guarded<T> {
    let ended = Box::pin(ended);
    let guarded = stream::unfold(Some((responses, ended)), |open| async move {
        let (mut responses, mut ended) = open?;
        tokio::select! {
            biased;
            error = &mut ended => Some((Err(error), None)),
            next = responses.next() => Some((next?, Some((responses, ended)))),
        }
    });
    Box::pin(guarded.fuse())
}

async fn access_ended(log: LogReader, claims: Claims, action: Action<'static>, scope: Option<Scope>) -> Status {
    let mut applied = log.subscribe();
    loop {
        let (now, state) = (unix_millis(), log.state());
        match authorize(state.fleet(), &claims.principal, action, now) {
            Err(denial) => return to_status(denial),
            Ok(_) if claims.expires_unix_millis <= now => {
                return Status::unauthenticated("the session expired; sign in again");
            }
            Ok(rights) if rights.scope(Role::Viewer) != scope => {
                return Status::unavailable("a role binding changed what you may see; start the watch again");
            }
            Ok(_) => {}
        }
        let checked = Arc::clone(state.fleet().access());
        drop(state);
        let changed = async {
            while Arc::ptr_eq(&checked, log.state().fleet().access()) {
                // The pause keeps a busy log from waking every open stream for every entry.
                sleep(Duration::from_millis(limits::STREAM_ACCESS_CHECK_MILLIS)).await;
                if applied.changed().await.is_err() {
                    // The hub is stopping, which ends the stream.
                    std::future::pending::<()>().await;
                }
            }
        };
        let _ = timeout(Duration::from_millis(claims.expires_unix_millis - now), changed).await;
    }
}

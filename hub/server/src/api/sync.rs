//! Implements the gRPC service that spokes connect to.

use std::sync::Arc;

use proto_wire::sync::SpokeMessage;
use proto_wire::sync::sync_server::Sync;
use tonic::{Request, Response, Status, Streaming};

use super::auth;
use crate::spokes::{Outgoing, SpokeServer};

pub(crate) struct SyncService(Arc<SpokeServer>);

impl SyncService {
    pub(crate) fn new(server: Arc<SpokeServer>) -> Self {
        Self(server)
    }
}

#[tonic::async_trait]
impl Sync for SyncService {
    type ConnectStream = Outgoing;

    async fn connect(&self, request: Request<Streaming<SpokeMessage>>) -> Result<Response<Outgoing>, Status> {
        let peer = auth::require_cluster(&request)?;
        Ok(Response::new(self.0.accept(peer, request.into_inner())))
    }
}

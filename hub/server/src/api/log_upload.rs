//! Implements the gRPC service to which spokes send logs.

use proto_wire::sync::log_upload_service_server::{LogUploadService, LogUploadServiceServer};
use proto_wire::sync::{UploadLogRequest, UploadLogResponse};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::auth;
use crate::identity::Name;
use crate::limits;
use crate::spokes::LogRelay;

pub(crate) struct LogUploads(LogRelay);

impl LogUploads {
    pub(crate) fn server(relay: LogRelay) -> LogUploadServiceServer<Self> {
        LogUploadServiceServer::new(Self(relay)).max_decoding_message_size(limits::SYNC_WINDOW_BYTES as usize)
    }
}

#[tonic::async_trait]
impl LogUploadService for LogUploads {
    type UploadLogStream = ReceiverStream<Result<UploadLogResponse, Status>>;

    async fn upload_log(
        &self,
        request: Request<Streaming<UploadLogRequest>>,
    ) -> Result<Response<Self::UploadLogStream>, Status> {
        // A revoked certificate needs no check here: a ticket is only sent on an admitted sync stream.
        let peer = auth::require_cluster(&request)?;
        let Name::Cluster(cluster) = &peer.name else { return Err(Status::permission_denied("only spokes send logs")) };
        self.0.accept(cluster, request.into_inner()).await.map(Response::new)
    }
}

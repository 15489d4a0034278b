//! Implements the gRPC service that spokes connect to.
//!
//! It does not use the generated server, whose codec gives each stream two 8 KiB buffers and lets one of them grow to
//! 32 KiB. A hub has thousands of these streams, and most of their messages have a few hundred bytes.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use proto_model::limits;
use proto_wire::sync::{HubMessage, SpokeMessage, sync_server};
use tonic::body::Body;
use tonic::codec::{BufferSettings, Codec};
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::{ProstDecoder, ProstEncoder};

use super::auth;
use crate::spokes::SpokeServer;

const CONNECT_PATH: &str = "/drover.sync.v1.Sync/Connect";

/// The initial size of each codec buffer. It grows to the largest message.
const BUFFER_BYTES: usize = 512;

#[derive(Clone)]
pub(crate) struct SyncService(Arc<SpokeServer>);

impl SyncService {
    pub(crate) fn new(server: Arc<SpokeServer>) -> Self {
        Self(server)
    }
}

impl NamedService for SyncService {
    const NAME: &'static str = sync_server::SERVICE_NAME;
}

impl tower::Service<hyper::Request<Body>> for SyncService {
    type Response = hyper::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: hyper::Request<Body>) -> Self::Future {
        let server = Arc::clone(&self.0);
        let connect = tower::service_fn(move |request: Request<Streaming<SpokeMessage>>| {
            let (peer, origin) = (auth::require_cluster(&request), auth::origin(&request));
            std::future::ready(peer.map(|peer| Response::new(server.accept(peer, origin, request.into_inner()))))
        });
        Box::pin(async move {
            if request.uri().path() != CONNECT_PATH {
                return Ok(Status::unimplemented("").into_http());
            }
            let mut grpc = Grpc::new(SmallBuffers)
                .max_decoding_message_size(limits::SYNC_MESSAGE_BYTES_MAX)
                .max_encoding_message_size(limits::SYNC_MESSAGE_BYTES_MAX);
            let mut response = grpc.streaming(connect, request).await;
            response.headers_mut().insert(proto_wire::WANTS_PROFILE, hyper::header::HeaderValue::from_static("1"));
            Ok(response)
        })
    }
}

struct SmallBuffers;

impl SmallBuffers {
    fn settings() -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, limits::SYNC_CHUNK_BYTES_MAX)
    }
}

impl Codec for SmallBuffers {
    type Encode = HubMessage;
    type Decode = SpokeMessage;
    type Encoder = ProstEncoder<HubMessage>;
    type Decoder = ProstDecoder<SpokeMessage>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(Self::settings())
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstDecoder::new(Self::settings())
    }
}
